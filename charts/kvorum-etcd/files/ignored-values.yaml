# Values of Bitnami's chart that affect neither data, access nor addresses, by the reason why they have no effect here.
# The chart accepts any value for them, and lists them in its notes.

the operator sets the probes:
  [livenessProbe, readinessProbe, startupProbe, customLivenessProbe, customReadinessProbe, customStartupProbe]
the operator sets the PodDisruptionBudget: [pdb]
the operator starts, stops and replaces the members:
  - initialClusterState
  - initialClusterToken
  - podManagementPolicy
  - preUpgradeJob
  - removeMemberOnContainerTermination
  - terminationGracePeriodSeconds
  - updateStrategy
Kvorum frees space without defragmentation: [defrag]
Kvorum's tokens work on every member without a JWT key:
  [auth.token.enabled, auth.token.type, auth.token.signMethod, auth.token.ttl, auth.token.privateKey.filename]
the operator names the keys of certificate Secrets:
  - auth.client.certFilename
  - auth.client.certKeyFilename
  - auth.client.caFilename
  - auth.peer.certFilename
  - auth.peer.certKeyFilename
  - auth.peer.caFilename
members get no password and no ServiceAccount token:
  - usePasswordFiles
  - automountServiceAccountToken
  - serviceAccount.create
  - serviceAccount.automountServiceAccountToken
  - serviceAccount.labels
use resources instead: [resourcesPreset, maxProcs]
use volumePermissions.resources instead: [volumePermissions.resourcesPreset]
use logLevel instead: [debug, image.debug]
use affinity instead: [podAffinityPreset]
members use the default scheduler: [schedulerName]
metrics are on the port 2381 of each member:
  - containerPorts.metrics
  - metrics.podAnnotations
  - metrics.useSeparateEndpoint
  - service.metricsPortNameOverride
  - service.ports.metrics
the chart kvorum-operator has the PodMonitors and alerts: [metrics.podMonitor, metrics.prometheusRule]
the Service has no peer port: [service.peerPortNameOverride]
the chart checks the version that Helm reports: [kubeVersion]
