# Health checks for Flux, to add to the Kustomization that applies Kvorum's resources. See docs/kubernetes/gitops.md.
# Flux first waits for status.observedGeneration, and then tries `failed` before `current`. A state that only an edit can end
# is one of the two, so that the next commit does not wait for the timeout. helmrelease.yaml has the same checks.
spec:
  wait: true
  healthCheckExprs:
    - apiVersion: kvorum.dev/v1alpha1
      kind: KvorumCluster
      failed: >-
        has(status.phase) && has(status.conditions) && (status.phase in ['Refused', 'Halted'] || status.conditions.exists(c,
        (c.type == 'Ready' && c.status != 'True' && c.reason != 'Hibernated' && status.phase == 'Paused') ||
        (c.type == 'DataImported' && c.status == 'False' && has(status.migration) && status.phase in ['Hibernated', 'Paused']) ||
        (c.type == 'DataImported' && c.status == 'False' && c.reason in ['AwaitingPromotion', 'Forwarding', 'PromotionRefused',
        'ExistingDataKept', 'NewerBackupExists', 'SourceCorrupt', 'SourceInvalid', 'TargetInGap', 'AmbiguousHistory', 'RiskNotAccepted']) ||
        (c.type == 'Ready' && c.reason == 'AwaitingConfirmation') ||
        (c.type == 'Degraded' && c.reason in ['DataLost', 'ProtectionOmitted']) ||
        (c.type == 'Degraded' && c.reason in ['CopiedVolumes', 'Abandoned', 'CutOverBeforePromotion', 'StandbyAbandoned'])))
      current: >-
        has(status.phase) && has(status.conditions) &&
        !(has(status.migration) && status.conditions.exists(c, c.type == 'DataImported' && c.status == 'False')) &&
        (status.phase == 'Hibernated' || status.conditions.exists(c, c.type == 'Ready' && (c.status == 'True' || c.reason == 'Hibernated')))
    - apiVersion: kvorum.dev/v1alpha1
      kind: KvorumBackupSchedule
      failed: has(status.conditions) && status.conditions.exists(c, c.reason in ['InvalidSpec', 'EncryptionOmitted', 'ShortRetention'])
      current: >-
        has(status.conditions) && status.conditions.exists(c, c.type == 'Ready' && (c.status == 'True' ||
        (c.reason in ['ClusterNotFound', 'ClusterImporting', 'ClusterWaiting', 'ClusterHibernated', 'ClusterUnavailable', 'ClusterTooOld'] &&
        !(has(status.lastFailure) && status.lastFailure.message == c.message))))
    - apiVersion: kvorum.dev/v1alpha1
      kind: KvorumBackup
      failed: has(status.suspect) || (has(status.phase) && status.phase == 'Failed')
      current: has(status.phase) && status.phase == 'Succeeded'
