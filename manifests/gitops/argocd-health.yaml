# Health checks for Argo CD, as a merge patch for its ConfigMap argocd-cm. See docs/kubernetes/gitops.md.
#
# A sync wave waits without a limit for Healthy or Degraded, and no later commit is applied meanwhile. So each check lists
# the states that end by themselves, and returns Progressing only for those. It never returns Suspended.
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
data:
  resource.customizations.health.kvorum.dev_KvorumCluster: |
    local os = require("os")
    local deadline = os.date("!%Y-%m-%dT%H:%M:%SZ", os.time() - 600)
    local function is_overdue(time)
      return time ~= nil and time < deadline
    end

    local status = obj.status or {}
    local conditions = {}
    for _, condition in ipairs(status.conditions or {}) do
      conditions[condition.type] = condition
    end
    local ready = conditions.Ready
    -- An operator that cannot observe the cluster does not advance observedGeneration.
    if ready ~= nil and ready.reason == "StaleView" and is_overdue(ready.lastTransitionTime) then
      return {status = "Degraded", message = ready.message}
    end
    if ready == nil or status.observedGeneration ~= obj.metadata.generation then
      local edited = obj.metadata.creationTimestamp or deadline
      for _, entry in ipairs(obj.metadata.managedFields or {}) do
        if entry.subresource == nil and (entry.time or "") > edited then
          edited = entry.time
        end
      end
      if edited < deadline then
        return {status = "Degraded", message = "No operator has reconciled this spec; check its events, and that one watches it"}
      end
      return {status = "Progressing", message = "Waiting for the operator"}
    end

    local degraded = conditions.Degraded or {}
    if degraded.status == "True" then
      return {status = "Degraded", message = degraded.message}
    end
    if status.phase == "Refused" or status.phase == "Halted" or status.phase == "Unavailable" then
      return {status = "Degraded", message = ready.message}
    end

    -- A migration that awaits its promotion is Degraded, because Healthy would start the waves that need a writable cluster.
    local imported = conditions.DataImported or {}
    local importing = {ImportPending = true, LoadingData = true, Promoting = true}
    if imported.status == "False" and not importing[imported.reason] then
      return {status = "Degraded", message = imported.message}
    end
    local is_migrating = status.migration ~= nil and imported.status == "False"
    local is_hibernated = status.phase == "Hibernated" or ready.reason == "Hibernated"
    if (ready.status == "True" or is_hibernated) and not is_migrating then
      return {status = "Healthy", message = ready.message}
    end

    local next_step = status.nextStep or {}
    if status.manualAction ~= nil or next_step.action == "FixPod" or status.phase == "Paused" or is_hibernated then
      return {status = "Degraded", message = next_step.message or ready.message}
    end
    -- The operator cannot distinguish a slow issuer from a wrong one.
    local tls = conditions.TLSReady or {}
    if tls.reason == "CertificatePending" and is_overdue(tls.lastTransitionTime) then
      return {status = "Degraded", message = tls.message}
    end
    local progressing = conditions.Progressing or {}
    local is_stalled = progressing.status == "False" and is_overdue(progressing.lastTransitionTime)
      and is_overdue(ready.lastTransitionTime)
    local transient = {
      Forming = true, NotFormed = true, ScalingOut = true, ScalingIn = true, Rolling = true, RestoringMember = true,
      Replacing = true, Maintaining = true, WaitingForSafety = true, Settled = true, Hibernating = true, Waking = true,
      Deleting = true, Rebuilding = true, StaleView = true, NoEndpoints = true, AuthPending = true,
      ConnectionSecretPending = true, VerifyingBackup = true, RestoringInPlace = true,
    }
    if (transient[ready.reason] or importing[ready.reason]) and not is_stalled then
      return {status = "Progressing", message = ready.message}
    end
    return {status = "Degraded", message = ready.message}

  resource.customizations.health.kvorum.dev_KvorumBackupSchedule: |
    local os = require("os")
    local deadline = os.date("!%Y-%m-%dT%H:%M:%SZ", os.time() - 600)
    local status = obj.status or {}
    local ready
    for _, condition in ipairs(status.conditions or {}) do
      if condition.type == "Ready" then
        ready = condition
      end
    end
    if ready == nil or status.observedGeneration ~= obj.metadata.generation then
      local edited = obj.metadata.creationTimestamp or deadline
      for _, entry in ipairs(obj.metadata.managedFields or {}) do
        if entry.subresource == nil and (entry.time or "") > edited then
          edited = entry.time
        end
      end
      if edited < deadline then
        return {status = "Degraded", message = "No operator has reconciled this spec; check its events, and that one watches it"}
      end
      return {status = "Progressing", message = "Waiting for the operator"}
    end

    -- The cluster reports these itself. Any other health would hold up a later wave that creates or corrects the cluster.
    local waiting = {
      ClusterNotFound = true, ClusterStarting = true, ClusterImporting = true, ClusterWaiting = true,
      ClusterHibernated = true, ClusterUnavailable = true, ClusterTooOld = true,
    }
    -- A backup that cannot reach a serving cluster also fails with ClusterUnavailable.
    local has_failed = (status.lastFailure or {}).message == ready.message
    if waiting[ready.reason] and not has_failed then
      return {status = "Healthy", message = ready.message}
    end
    for _, condition in ipairs(status.conditions) do
      if condition.status == "False" and not (ready.reason == "Suspended" and waiting[condition.reason]) then
        return {status = "Degraded", message = condition.message}
      end
    end
    if ready.status == "True" then
      return {status = "Healthy", message = ready.message}
    end
    if ready.reason == "FirstBackup" then
      return {status = "Progressing", message = ready.message}
    end
    return {status = "Degraded", message = ready.message}

  resource.customizations.health.kvorum.dev_KvorumBackup: |
    local os = require("os")
    local deadline = os.date("!%Y-%m-%dT%H:%M:%SZ", os.time() - 600)
    local status = obj.status or {}
    local succeeded
    for _, condition in ipairs(status.conditions or {}) do
      if condition.type == "Succeeded" then
        succeeded = condition
      end
    end
    if succeeded == nil and (obj.metadata.creationTimestamp or deadline) < deadline then
      return {status = "Degraded", message = "No operator has reconciled this resource; check that one watches it"}
    end
    if succeeded == nil then
      return {status = "Progressing", message = "Waiting for the operator"}
    end

    if status.phase == "Failed" or status.suspect ~= nil then
      return {status = "Degraded", message = succeeded.message}
    end
    if status.phase == "Succeeded" then
      return {status = "Healthy", message = succeeded.message}
    end
    local transient = {Starting = true, Running = true, ClusterStarting = true}
    -- spec.backoffLimit ends the retries.
    local will_retry = (status.lastFailure or {}).message == succeeded.message
    if transient[succeeded.reason] or will_retry then
      return {status = "Progressing", message = succeeded.message}
    end
    return {status = "Degraded", message = succeeded.message}
