{{/* Checks of the values and of the live objects. Each takes the context from kvorum-etcd.load, and prints one line per problem. */}}

{{- define "kvorum-etcd.check.general" -}}
{{- $v := .Values -}}
{{- $name := include "common.names.fullname" . -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" $name) }}
the Service name would be {{ toJson $name }}: set fullnameOverride to lowercase letters, digits and dashes, starting with a letter
{{- end -}}
{{- if not (semverCompare .Chart.KubeVersion .Capabilities.KubeVersion.Version) }}
Kubernetes is {{ .Capabilities.KubeVersion.Version }}, but the chart needs {{ .Chart.KubeVersion }}: upgrade it, or pass --kube-version to helm template
{{- end -}}
{{- if and $v.namespaceOverride (ne $v.namespaceOverride .Release.Namespace) }}
namespaceOverride is {{ toJson $v.namespaceOverride }}: the cluster runs in the release's namespace; set it to ""
{{- end -}}
{{- $namesEtcd := include "kvorum-etcd.namesEtcd" . -}}
{{- $isFound := and $namesEtcd (toString $v.operator.image.repository | hasSuffix "kvorum-operator") -}}
{{- if not (or $isFound $v.image.isKvorum (toString $v.image.repository | base | contains "kvorum")) }}
image.repository is {{ toJson $v.image.repository }}: set image.registry, image.repository and image.tag to Kvorum's image, or set image.isKvorum if this is it
{{- end -}}
{{- range $path, $image := dict "image" ($namesEtcd | empty | ternary $v.image dict) "volumePermissions.image" $v.volumePermissions.image "operator.image" $v.operator.image -}}
  {{- if and $image.registry (regexMatch (include "kvorum-etcd.hostPattern" $) (toString $image.repository)) }}
{{ $path }}.registry is {{ toJson $image.registry }}, but {{ $path }}.repository also starts with a registry: set the first to ""
  {{- end -}}
{{- end -}}
{{- if and (not $v.operator.enabled) (ne ($v.image.pullPolicy | default "IfNotPresent") "IfNotPresent") }}
image.pullPolicy is {{ $v.image.pullPolicy }}, but operator.enabled is false: set it to IfNotPresent, and set serverImage.pullPolicy in the operator's chart
{{- end -}}
{{- if not (or (kindIs "bool" $v.auth.rbac.create) (kindIs "bool" $v.auth.rbac.enabled)) }}
auth.rbac.create is not a boolean: set it to true or false
{{- end -}}
{{- if and (eq (toJson $v.auth.rbac.enabled) "false") $v.auth.rbac.create }}
auth.rbac.enabled is false, but auth.rbac.create is true: set both to the same value
{{- end -}}
{{- if eq (toString $v.persistence.storageClass) "-" }}
persistence.storageClass is "-": name a StorageClass, or leave it empty for the default
{{- end -}}
{{- range $key := list "storageClass" "defaultStorageClass" -}}
  {{- if eq (toString (get ($v.global | default dict) $key)) "-" }}
global.{{ $key }} is "-": name a StorageClass, or leave it empty for the default
  {{- end -}}
{{- end -}}
{{- if gt (without (list (int $v.service.port) (int ($v.service.ports).client)) 0 2379 | uniq | len) 1 }}
service.port and service.ports.client differ: set both to the same port
{{- end -}}
{{- range $key, $port := pick $v.service.nodePorts "client" "clientPort" -}}
  {{- if and $port (or (lt (int $port) 1) (gt (int $port) 65535)) }}
service.nodePorts.{{ $key }} is {{ toJson $port }}: use a port number
  {{- end -}}
{{- end -}}
{{- range $path, $port := dict "service.port" $v.service.port "service.ports.client" ($v.service.ports).client -}}
  {{- if and (not (kindIs "invalid" $port)) (or (lt (int $port) 1) (gt (int $port) 65535)) }}
{{ $path }} is {{ toJson $port }}: use a number from 1 to 65535
  {{- end -}}
{{- end -}}
{{- if not (regexMatch "^[0-9]+([.][0-9]+)?([kMGT]|[KMGT]i)?$" ($v.persistence.size | default "0")) }}
persistence.size is {{ toJson $v.persistence.size }}: use a quantity such as 8Gi
{{- end -}}
{{- range $key, $value := omit $v.migration "enabled" "ignoreSource" -}}
  {{- if and $value (not $v.migration.enabled) }}
migration.{{ $key }} is set, but migration.enabled is false: set both or neither
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "kvorum-etcd.check.security" -}}
{{- $rbac := .Values.auth.rbac -}}
{{- $kvorum := .Values.kvorum | default dict -}}
{{- if not (include "kvorum-etcd.hasAuth" .) -}}
  {{- range $path, $isSet := dict "auth.rbac.rootPassword" $rbac.rootPassword "auth.rbac.existingSecret" $rbac.existingSecret "kvorum.auth" (kindIs "map" $kvorum.auth) -}}
    {{- if $isSet }}
{{ $path }} is set, but auth.rbac.create is false: enable authentication, or {{ eq $path "kvorum.auth" | ternary "remove it" "set it to \"\"" }}
    {{- end -}}
  {{- end -}}
  {{- if eq (toJson $rbac.allowNoneAuthentication) "false" }}
auth.rbac.allowNoneAuthentication is false, but auth.rbac.create is false: set one of them to true
  {{- end -}}
{{- else if and $rbac.rootPassword $rbac.existingSecret }}
auth.rbac.rootPassword and auth.rbac.existingSecret are both set: set one to ""
{{- else if gt ($rbac.rootPassword | default "" | len) 72 }}
auth.rbac.rootPassword has {{ len $rbac.rootPassword }} bytes: use at most 72
{{- end -}}
{{- if include "kvorum-etcd.hasAuth" . -}}
  {{- with (include "kvorum-etcd.password" . | fromJson).problem }}
{{ . }}
  {{- end -}}
{{- end -}}
{{- $ttl := include "kvorum-etcd.get" (list .Given "auth.token.ttl") -}}
{{- if not (or (hasKey .Inactive "auth.token") (has "auth.token.ttl" .Unchecked) (has $ttl (list "null" `""` `"10m"`))) }}
auth.token.ttl is {{ $ttl }}, but Kvorum uses simple tokens: set auth.token.type to simple, and ETCD_AUTH_TOKEN_TTL in extraEnvVars
{{- end -}}
{{- $hasSource := or ($kvorum.tls).secrets ($kvorum.tls).certManager -}}
{{- range $side := list "client" "peer" -}}
  {{- $tls := get $.Values.auth $side | default dict -}}
  {{- if and $tls.secureTransport (not $tls.useAutoTLS) (not $hasSource) }}
auth.{{ $side }}.secureTransport needs certificates: set auth.{{ $side }}.useAutoTLS, kvorum.tls.certManager or kvorum.tls.secrets
  {{- else if and (not $tls.secureTransport) $tls.enableAuthentication }}
auth.{{ $side }}.secureTransport is false, but enableAuthentication asks for client certificates: set both to the same value
  {{- end -}}
{{- end -}}
{{- if and (kindIs "map" $kvorum.tls) (not (.Values.auth.client).secureTransport) (not (.Values.auth.peer).secureTransport) }}
kvorum.tls is set, but auth.client.secureTransport is false: enable it
{{- end -}}
{{- end -}}

{{/* These variables configure the scripts in Bitnami's image. The server would ignore them. */}}
{{- define "kvorum-etcd.check.env" -}}
{{- $scripts := "^ETCD_(DISASTER_RECOVERY|START_FROM_SNAPSHOT|INIT_SNAPSHOT_FILENAME|CONF_FILE|CFG_.*|EXTRA_AUTH_FLAGS)$" -}}
{{- range .Values.extraEnvVars -}}
  {{- if hasPrefix "ETCD_ROOT_PASSWORD" .name }}
extraEnvVars sets {{ .name }}: set auth.rbac.rootPassword or auth.rbac.existingSecret instead
  {{- else if hasPrefix "ETCD_AUTO_COMPACTION_" .name }}
extraEnvVars sets {{ .name }}: set autoCompactionMode and autoCompactionRetention instead
  {{- else if regexMatch $scripts .name }}
extraEnvVars sets {{ .name }}, which only Bitnami's image reads: remove it
  {{- else if and (eq .name "ALLOW_NONE_AUTHENTICATION") (not (include "kvorum-etcd.hasAuth" $)) (not (has .value (list "yes" "true" "1"))) }}
extraEnvVars sets {{ .name }} to {{ toJson .value }}, but auth.rbac.create is false: enable authentication, or remove the variable
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Protects the data of a release that used Bitnami's chart. Called with (list root liveCluster). */}}
{{- define "kvorum-etcd.check.source" -}}
{{- $root := index . 0 -}}
{{- $cluster := index . 1 -}}
{{- with $root -}}
{{- $migration := .Values.migration -}}
{{- $name := include "common.names.fullname" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $isPromoted := eq (dig "status" "migration" "phase" "" $cluster) "Completed" -}}
{{- if and $cluster (ne (dig "spec" "bootstrap" "migrate" "" $cluster | empty) (not $migration.enabled)) }}
migration.enabled cannot change after the cluster was created: set it to {{ not $migration.enabled }}
{{- else if not $migration.enabled -}}
  {{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (include "kvorum-etcd.predecessorClaim" .) -}}
  {{- if and (or $set $claim) (not $cluster) (not $migration.ignoreSource) }}
the StatefulSet {{ $name }} or its PVCs hold etcd's data, and the new cluster would be empty: set migration.enabled to copy the data, or migration.ignoreSource
  {{- end -}}
{{- else if and $migration.cutOver (or $cluster $set) (not $isPromoted) }}
migration.cutOver is true, but the cluster {{ include "kvorum-etcd.cluster" . }} is not promoted: set it to false until then
{{- else if and $isPromoted (not $migration.cutOver) }}
migration.cutOver is false, but the cluster is promoted: set it to true, because writes to the old etcd would be lost
{{- else if and $set (not $cluster) -}}
  {{- range $old := list $set (lookup "v1" "Service" .Release.Namespace $set.spec.serviceName) -}}
    {{- $annotations := dig "metadata" "annotations" dict $old -}}
    {{- if and (eq (get $annotations "meta.helm.sh/release-name") $root.Release.Name) (ne (get $annotations "helm.sh/resource-policy") "keep") }}
this upgrade would delete the old etcd's {{ $old.kind }} {{ $old.metadata.name }}: annotate it with helm.sh/resource-policy=keep first
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Finds objects that an upgrade would replace with an empty cluster, or that block the per-member names. Called with (list root liveCluster). */}}
{{- define "kvorum-etcd.check.names" -}}
{{- $root := index . 0 -}}
{{- $cluster := include "kvorum-etcd.cluster" $root -}}
{{- if and (not (index . 1)) (not $root.Values.migration.ignoreSource) ($root.Capabilities.APIVersions.Has "kvorum.dev/v1alpha1") -}}
  {{- range (lookup "kvorum.dev/v1alpha1" "KvorumCluster" $root.Release.Namespace "").items -}}
    {{- $annotations := .metadata.annotations | default dict -}}
    {{- /* The chart of 0.3 did not record its path, so any of its clusters may be this one. */ -}}
    {{- $isUnmarked := and (not (hasKey $annotations "kvorum.dev/chart")) (eq (get (.metadata.labels | default dict) "app.kubernetes.io/name") "kvorum-etcd") -}}
    {{- /* The operator holds a renamed cluster, and its advice is to revert the name. */ -}}
    {{- $isHeld := false -}}
    {{- range (.status).conditions }}{{ $isHeld = or $isHeld (eq .reason "PredecessorHasData") }}{{ end -}}
    {{- if and (not $isHeld) (eq (get $annotations "meta.helm.sh/release-name") $root.Release.Name) (or $isUnmarked (eq (get $annotations "kvorum.dev/chart") $root.Path)) }}
this upgrade would replace the cluster {{ .metadata.name }} with the empty cluster {{ $cluster }}: restore nameOverride and fullnameOverride, or set migration.ignoreSource
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- with include "kvorum-etcd.headless" $root -}}
  {{- with (lookup "v1" "Service" $root.Release.Namespace .).metadata -}}
    {{- $annotations := .annotations | default dict -}}
    {{- $isPruned := and (eq (get $annotations "meta.helm.sh/release-name") $root.Release.Name) (ne (get $annotations "helm.sh/resource-policy") "keep") -}}
    {{- if not (or $isPruned (eq (get (.labels | default dict) "kvorum.dev/alias-of") $cluster)) }}
the Service {{ .name }} exists, but the per-member names need its name: delete it, or set service.headless.enabled to false
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{/*
Only kvorum.disable turns a protection off. The bundled operator has no admission policy, and would hold the cluster after Helm
had deleted its Secrets. Called with (list spec liveCluster).
*/}}
{{- define "kvorum-etcd.check.protections" -}}
{{- $spec := index . 0 -}}
{{- $live := (index . 1).spec | default dict -}}
{{- range $name, $values := dict "auth" "auth.rbac.create" "tls" "auth.client.secureTransport or auth.peer.secureTransport" "networkPolicy" "networkPolicy or kvorum.networkPolicy" -}}
  {{- $isListed := has $name ($spec.disable | default list) -}}
  {{- if and (hasKey $spec $name) $isListed }}
kvorum.disable lists {{ $name }}, but {{ $values }} turns it on: change one of them
  {{- else if and (kindIs "map" (get $live $name)) (not (hasKey $spec $name)) (not $isListed) }}
the cluster has {{ $name }}, but these values omit it: set {{ $values }} again, or add {{ $name }} to kvorum.disable to turn it off
  {{- end -}}
{{- end -}}
{{- end -}}

{{/* Prints the fields that a schema lacks. Helm 3 would drop them with a warning. Called with (list value schema path). */}}
{{- define "kvorum-etcd.check.fields" -}}
{{- $value := index . 0 -}}
{{- $schema := index . 1 -}}
{{- $path := index . 2 -}}
{{- if and (kindIs "slice" $value) $schema.items -}}
  {{- range $index, $item := $value -}}
    {{- include "kvorum-etcd.check.fields" (list $item $schema.items (printf "%s[%d]" $path $index)) -}}
  {{- end -}}
{{- else if and (kindIs "map" $value) $schema.properties -}}
  {{- range $key, $field := $value -}}
    {{- if hasKey $schema.properties $key -}}
      {{- include "kvorum-etcd.check.fields" (list $field (get $schema.properties $key) (print $path "." $key)) -}}
    {{- else }} {{ $path }}.{{ $key }}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end -}}

{{- define "kvorum-etcd.bytes" -}}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 -}}
{{- mulf (regexFind "^[0-9.]+" . | float64) (regexFind "[a-zA-Z]*$" . | get $units | float64) | int64 -}}
{{- end -}}

{{/* Checks the finished spec. Called with (list root spec). */}}
{{- define "kvorum-etcd.check.spec" -}}
{{- $root := index . 0 -}}
{{- $spec := index . 1 -}}
{{- $crd := $root.Files.Get "crds/kvorum.dev_kvorumclusters.yaml" | fromYaml -}}
{{- with include "kvorum-etcd.check.fields" (list $spec (first $crd.spec.versions).schema.openAPIV3Schema.properties.spec "spec") }}
the values set fields that a KvorumCluster does not have:{{ . }}; correct or remove them
{{- end -}}
{{- $storage := $spec.storage | default dict -}}
{{- $size := include "kvorum-etcd.bytes" ($storage.size | default "5Gi") | int64 -}}
{{- $quota := include "kvorum-etcd.bytes" ($storage.quota | default "0" | toString) | int64 -}}
{{- if and $size (gt (mul 2 $quota) $size) }}
ETCD_QUOTA_BACKEND_BYTES in extraEnvVars, or kvorum.storage.quota, is {{ $storage.quota }}: use at most half of persistence.size ({{ $storage.size }}), because a volume also holds a snapshot
{{- end -}}
{{- if $root.Values.operator.enabled -}}
  {{- /* Deleting PVCs needs a finalizer, which nothing would remove once the operator is gone with the release. */ -}}
  {{- if eq (toString ($storage.retention).onDelete) "Delete" }}
persistentVolumeClaimRetentionPolicy.whenDeleted, or kvorum.storage.retention.onDelete, is Delete, but uninstalling removes the operator first: use Retain, or an installed operator with operator.enabled false
  {{- end -}}
  {{- if $spec.deletionProtection }}
kvorum.deletionProtection needs the admission policy of the operator's chart: remove it, or use an installed operator with operator.enabled false
  {{- end -}}
{{- end -}}
{{- end -}}
