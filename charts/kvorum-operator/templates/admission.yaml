{{- if .Values.deletionProtection.enabled }}
# Rejects deletion of a cluster or a schedule with spec.deletionProtection, including through namespace deletion.
# Only an explicit false lifts it. Deleting the CRD bypasses this policy.
{{ include "kvorum.policy" (list . "deletion-protection") }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [UPDATE, DELETE]
        resources: [kvorumclusters, kvorumbackupschedules]
  matchConditions:
    - name: is-protected
      expression: "oldObject.?spec.?deletionProtection.orValue(false) == true"
  variables:
    - name: command
      expression: >-
        '`kubectl patch ' + request.resource.resource + ' ' + oldObject.metadata.name + ' -n ' + request.namespace +
        ' --type=merge -p \'{"spec":{"deletionProtection":false}}\'`'
  validations:
    - expression: "request.operation != 'DELETE'"
      messageExpression: >-
        oldObject.kind + ' ' + oldObject.metadata.name + ' has spec.deletionProtection: true: to delete it, first run ' + variables.command
      message: "spec.deletionProtection is true: set it to false to delete this resource"
      reason: Forbidden
    - expression: "request.operation != 'UPDATE' || object.?spec.?deletionProtection.orValue(null) != null"
      messageExpression: >-
        'this update omits spec.deletionProtection, which is true: keep it in the manifest. To lift the protection, set it to false, or run ' +
        variables.command
      message: "this update omits spec.deletionProtection, which is true: keep it, or set it to false"
      reason: Forbidden
---
{{ include "kvorum.binding" (list . "deletion-protection") }}
---
# The chart kvorum-etcd owns the Service and the password of its cluster. It cannot know of a protection that was set with
# kubectl, so an uninstall would delete them before it is refused.
{{ include "kvorum.policy" (list . "subchart-protection") }}
spec:
  # This policy also sees the objects of unprotected clusters.
  failurePolicy: Ignore
  paramKind:
    apiVersion: kvorum.dev/v1alpha1
    kind: KvorumCluster
  matchConstraints:
    objectSelector:
      matchLabels: {app.kubernetes.io/name: kvorum-etcd}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [services, secrets]
  matchConditions:
    - name: is-protected
      expression: "params.?spec.?deletionProtection.orValue(false) == true"
    - name: has-no-owner
      expression: "oldObject.metadata.?ownerReferences.orValue([]).size() == 0"
  validations:
    - expression: >-
        request.resource.resource == 'services' ?
          oldObject.?spec.?selector[?'kvorum.dev/cluster'].orValue('') != params.metadata.name :
          !(oldObject.metadata.name in [params.spec.?auth.?rootPasswordSecretRef.?name.orValue(''),
            params.spec.?bootstrap.?migrate.?credentialsSecret.orValue('')])
      messageExpression: >-
        'KvorumCluster ' + params.metadata.name + ' has spec.deletionProtection: true, and needs ' + oldObject.metadata.name +
        ': to delete it, first run `kubectl patch kvorumclusters ' + params.metadata.name + ' -n ' + request.namespace +
        ' --type=merge -p \'{"spec":{"deletionProtection":false}}\'`'
      message: "its KvorumCluster has spec.deletionProtection: true: set that field to false first"
      reason: Forbidden
---
{{ include "kvorum.clusterBinding" (list . "subchart-protection") }}
---
# A schedule without spec.deletionProtection inherits it from its cluster. Otherwise a refused `helm uninstall` would
# leave the cluster running without backups. A schedule that has stored nothing inherits nothing, so Helm can roll back the
# upgrade that added it.
{{ include "kvorum.policy" (list . "schedule-protection") }}
spec:
  failurePolicy: Fail
  paramKind:
    apiVersion: kvorum.dev/v1alpha1
    kind: KvorumCluster
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [kvorumbackupschedules]
  matchConditions:
    # A suspect backup is stored, but counts as a failure.
    - name: has-stored-data
      expression: >-
        oldObject.?status.?lastSuccessfulTime.hasValue() || oldObject.?status.?recoverableWindow.hasValue() ||
        oldObject.?status.?lastFailure.?reason.orValue('') == 'BackupSuspect'
  validations:
    - expression: >-
        oldObject.spec.?deletionProtection.orValue(null) != null || params.metadata.name != oldObject.spec.clusterName ||
        params.?spec.?deletionProtection.orValue(false) != true
      messageExpression: >-
        'KvorumBackupSchedule ' + oldObject.metadata.name + ' backs up KvorumCluster ' + params.metadata.name +
        ', which has spec.deletionProtection: true: to delete the schedule, set that field to false on either resource, such as with ' +
        '`kubectl patch kvorumbackupschedules ' + oldObject.metadata.name + ' -n ' + request.namespace +
        ' --type=merge -p \'{"spec":{"deletionProtection":false}}\'`'
      message: "the cluster has spec.deletionProtection: true: set that field to false on either resource to delete the schedule"
      reason: Forbidden
---
{{ include "kvorum.clusterBinding" (list . "schedule-protection") }}
{{- range $suffix := list "volume-protection" "unlabeled-volume-protection" }}
{{- $isLabeled := eq $suffix "volume-protection" }}
---
{{- if $isLabeled }}
# Rejects deletion of a protected cluster's PVCs, and of its credentials in a terminating namespace. The operator's label
# selects them and the live resource decides, so lifting the protection needs no operator.
{{- else }}
# The same for a PVC that lacks the label, because its operator is stopped or older than 0.7. This policy also sees the
# PVCs of unprotected clusters, so it must never fail closed.
{{- end }}
{{ include "kvorum.policy" (list $ $suffix) }}
spec:
  {{- if $isLabeled }}
  # A restarted API server can take 30 seconds to find the CRD, and the namespace controller keeps trying meanwhile.
  {{- end }}
  failurePolicy: {{ ternary "Fail" "Ignore" $isLabeled }}
  paramKind:
    apiVersion: kvorum.dev/v1alpha1
    kind: KvorumCluster
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: kvorum.dev/cluster, operator: Exists}
        - {key: kvorum.dev/deletion-protection, operator: {{ ternary `In, values: ["true"]` "DoesNotExist" $isLabeled }}}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [persistentvolumeclaims{{ if $isLabeled }}, secrets{{ end }}]
  matchConditions:
    - name: is-protected
      expression: >-
        params.metadata.name == oldObject.metadata.labels['kvorum.dev/cluster'] && params.?spec.?deletionProtection.orValue(false) == true
  variables:
    # The operator deletes PVCs when it scales in, replaces a member or ends a quarantine. Another release's operator is
    # recognized by its role: it writes the status of clusters, but unlike an administrator it may not delete them.
    - name: isOperator
      expression: >-
        request.userInfo.username == 'system:serviceaccount:{{ include "kvorum.namespace" $ }}:{{ include "kvorum.serviceAccount" $ }}' ||
        authorizer.group('kvorum.dev').resource('kvorumclusters').subresource('status').namespace(request.namespace).check('update').allowed() &&
        !authorizer.group('kvorum.dev').resource('kvorumclusters').namespace(request.namespace).check('delete').allowed()
    - name: cause
      expression: "'KvorumCluster ' + params.metadata.name + ' has spec.deletionProtection: true: '"
    - name: command
      expression: >-
        '`kubectl patch kvorumclusters ' + params.metadata.name + ' -n ' + request.namespace +
        ' --type=merge -p \'{"spec":{"deletionProtection":false}}\'`'
  validations:
    - expression: "namespaceObject.status.phase != 'Terminating' || variables.isOperator"
      messageExpression: "variables.cause + 'to delete the data with the namespace, run ' + variables.command"
      message: "its KvorumCluster has spec.deletionProtection: true: set that field to false to delete the data with the namespace"
      reason: Forbidden
    - expression: "request.resource.resource == 'secrets' || variables.isOperator"
      messageExpression: >-
        variables.cause + 'to delete its PVCs, first run ' + variables.command +
        '. To delete only this PVC, set its label kvorum.dev/deletion-protection to false'
      message: "its KvorumCluster has spec.deletionProtection: true: set that field to false to delete the PVC"
      reason: Forbidden
---
{{ include "kvorum.clusterBinding" (list $ $suffix) }}
{{- end }}
{{- end }}
{{- if .Values.sizeWarning.enabled }}
---
# Warns about an even cluster size without rejecting it.
{{ include "kvorum.admissionHeader" (list . "ValidatingAdmissionPolicy" "even-size") }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [kvorumclusters, kvorumclusters/scale]
  validations:
    - expression: "object.spec.replicas % 2 == 1 || (oldObject != null && oldObject.spec.replicas == object.spec.replicas)"
      messageExpression: "'spec.replicas is ' + string(object.spec.replicas) + ': an even size adds no fault tolerance; use an odd number'"
      message: "spec.replicas is even: an even size adds no fault tolerance; use an odd number"
---
{{ include "kvorum.admissionHeader" (list . "ValidatingAdmissionPolicyBinding" "even-size") }}
spec:
  policyName: {{ include "kvorum.fullname" . }}-even-size
  validationActions: [Warn]
{{- end }}
