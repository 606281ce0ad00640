# A cluster as a Flux HelmRelease. Set the repository's URL and your values. See docs/kubernetes/gitops.md.
apiVersion: source.toolkit.fluxcd.io/v1
kind: HelmRepository
metadata:
  name: kvorum
spec:
  type: oci
  url: oci://registry.example.com/team/charts
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: db
spec:
  interval: 10m
  timeout: 10m
  chart:
    spec:
      chart: kvorum-cluster
      version: 0.8.0
      sourceRef:
        kind: HelmRepository
        name: kvorum
  values:
    replicas: 3
  # A restore or a migration can outlast any timeout. A remediation would then uninstall the release or roll it back.
  install:
    strategy:
      name: RetryOnFailure
  upgrade:
    strategy:
      name: RetryOnFailure
    # By default, Flux uninstalls the release if the chart's name changes, as in a move from another etcd chart.
    chartNameChangeStrategy: InPlaceUpdate
  # The same checks as in flux-health.yaml.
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
