{{/*
Translates Bitnami's values into the spec of a KvorumCluster. Each part is called with (list context spec), edits the spec and prints
one line per problem. The context comes from kvorum-etcd.load.
*/}}

{{- define "kvorum-etcd.spec" -}}
{{- $root := index . 0 -}}
{{- $spec := index . 1 -}}
{{- range list "fields" "env" "security" "network" "migration" -}}
  {{- include (printf "kvorum-etcd.spec.%s" .) (list $root $spec) -}}
{{- end -}}
{{- include "kvorum-etcd.spec.merge" (list $spec ($root.Values.kvorum | default dict) "kvorum") -}}
{{- include "kvorum-etcd.spec.volumePermissions" . -}}
{{- end -}}

{{/* Sets a field unless the value is empty. Called with (list spec "a.b.c" value). */}}
{{- define "kvorum-etcd.put" -}}
{{- $map := index . 0 -}}
{{- $path := index . 1 | splitList "." -}}
{{- with index . 2 -}}
  {{- range initial $path -}}
    {{- $_ := set $map . (get $map . | default dict) -}}
    {{- $map = get $map . -}}
  {{- end -}}
  {{- $_ := set $map (last $path) . -}}
{{- end -}}
{{- end -}}

{{- define "kvorum-etcd.spec.fields" -}}
{{- $root := index . 0 -}}
{{- $spec := index . 1 -}}
{{- $v := $root.Values -}}
{{- $retention := $v.autoCompactionRetention | default "" -}}
{{- $claims := $v.persistentVolumeClaimRetentionPolicy | default dict -}}
{{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "2381" -}}
{{- $common := $v.commonLabels | default dict -}}
{{- /* By this label, the operator finds the PVCs of a cluster that other values have renamed. */ -}}
{{- $release := dict "charts.kvorum.dev/release" (print (sha256sum $root.Release.Name | trunc 16) "." (sha256sum $root.Path | trunc 16)) -}}
{{- range $path, $value := dict
  "replicas" (int $v.replicaCount | default 1)
  "image" (include "kvorum-etcd.serverImage" $root)
  "autoCompaction.mode" ($v.autoCompactionMode | default "" | title)
  "autoCompaction.retention" (kindIs "string" $retention | ternary $retention (int64 $retention | toString))
  "storage.size" $v.persistence.size
  "storage.className" (coalesce ($v.global).storageClass $v.persistence.storageClass ($v.global).defaultStorageClass)
  "storage.labels" (merge $release ($v.persistence.labels | default dict) $common)
  "storage.annotations" $v.persistence.annotations
  "storage.retention.onDelete" (and $claims.enabled $claims.whenDeleted)
  "storage.retention.onScaleIn" (and $claims.enabled $claims.whenScaled)
  "pod.imagePullSecrets" (include "kvorum-etcd.pullSecrets" $root | fromJsonArray)
  "pod.labels" (merge dict ($v.podLabels | default dict) $common)
  "pod.annotations" (merge dict ($v.podAnnotations | default dict) (and ($v.metrics).enabled $scrape | default dict))
  "pod.affinity" ($v.affinity | default dict | deepCopy)
  "pod.nodeSelector" $v.nodeSelector
  "pod.tolerations" $v.tolerations
  "pod.topologySpreadConstraints" $v.topologySpreadConstraints
  "pod.priorityClassName" $v.priorityClassName
  "pod.resources" $v.resources
  "pod.containerSecurityContext" (omit ($v.containerSecurityContext | default dict) "enabled")
  "pod.initContainers" $v.initContainers
  "pod.sidecars" $v.sidecars
  "pod.volumes" $v.extraVolumes
  "pod.volumeMounts" $v.extraVolumeMounts
-}}
  {{- include "kvorum-etcd.put" (list $spec $path $value) -}}
{{- end -}}
{{- $context := $v.podSecurityContext | default dict -}}
{{- if eq (toJson $context.enabled) "false" -}}
  {{- $_ := set $spec "pod" (set ($spec.pod | default dict) "securityContext" dict) -}}
{{- else if omit $context "enabled" -}}
  {{- /* The operator adds no IDs to a given context, and the volume needs an fsGroup. */ -}}
  {{- $ids := dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 -}}
  {{- include "kvorum-etcd.put" (list $spec "pod.securityContext" (mergeOverwrite $ids (omit $context "enabled"))) -}}
{{- end -}}
{{- if include "kvorum-etcd.platformAssignsIds" $root -}}
  {{- $pod := $spec.pod | default dict -}}
  {{- $_ := set $spec "pod" (set $pod "securityContext" (omit ($pod.securityContext | default dict) "runAsUser" "runAsGroup" "fsGroup")) -}}
  {{- with $pod.containerSecurityContext }}{{ $_ = set $pod "containerSecurityContext" (omit . "runAsUser" "runAsGroup") }}{{ end -}}
{{- end -}}
{{- if eq (toString $v.podAntiAffinityPreset) "hard" -}}
  {{- $members := dict "matchLabels" (dict "kvorum.dev/cluster" (include "kvorum-etcd.cluster" $root)) -}}
  {{- $terms := (($v.affinity).podAntiAffinity).requiredDuringSchedulingIgnoredDuringExecution | default list -}}
  {{- $terms = append $terms (dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $members) -}}
  {{- include "kvorum-etcd.put" (list $spec "pod.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution" $terms) -}}
{{- end -}}
{{- end -}}

{{/* The operator rejects variables for settings that have a field, so those become fields. */}}
{{- define "kvorum-etcd.spec.env" -}}
{{- $v := (index . 0).Values -}}
{{- $spec := index . 1 -}}
{{- $fields := dict
  "ETCD_QUOTA_BACKEND_BYTES" "storage.quota"
  "ETCD_HEARTBEAT_INTERVAL" "timing.heartbeatIntervalMs"
  "ETCD_ELECTION_TIMEOUT" "timing.electionTimeoutMs"
  "ETCD_SNAPSHOT_COUNT" "snapshotCount"
-}}
{{- $env := list -}}
{{- with $v.logLevel -}}
  {{- $env = list (dict "name" "ETCD_LOG_LEVEL" "value" .) -}}
{{- end -}}
{{- range $v.extraEnvVars -}}
  {{- $field := get $fields .name -}}
  {{- if and $field (not (and (kindIs "string" .value) (regexMatch "^[1-9][0-9]{0,17}$" (toString .value)))) }}
extraEnvVars sets {{ .name }} to {{ toJson .value }}: use a positive number in quotes
  {{- else if $field -}}
    {{- include "kvorum-etcd.put" (list $spec $field (eq $field "storage.quota" | ternary .value (int64 .value))) -}}
  {{- else if ne .name "ALLOW_NONE_AUTHENTICATION" -}}
    {{- $env = append $env . -}}
  {{- end -}}
{{- end -}}
{{- include "kvorum-etcd.put" (list $spec "pod.env" $env) -}}
{{- end -}}

{{- define "kvorum-etcd.spec.security" -}}
{{- $root := index . 0 -}}
{{- $spec := index . 1 -}}
{{- $name := include "common.names.fullname" $root -}}
{{- if include "kvorum-etcd.hasAuth" $root -}}
  {{- $password := include "kvorum-etcd.password" $root | fromJson -}}
  {{- $_ := set $spec "auth" dict -}}
  {{- with $password.secret -}}
    {{- $_ = set $spec.auth "rootPasswordSecretRef" (dict "name" . "key" $password.key) -}}
  {{- end -}}
  {{- if $password.published -}}
    {{- $entry := dict "name" $name "user" "root" "keys" (dict "password" $password.key) -}}
    {{- /* Without lookup, the chart cannot see a Secret that it wrote while rootPassword was set. */ -}}
    {{- include "kvorum-etcd.put" (list $entry "importPassword" (not $password.secret)) -}}
    {{- $_ = set $spec "connectionSecrets" (list $entry) -}}
  {{- end -}}
{{- end -}}
{{- $client := $root.Values.auth.client | default dict -}}
{{- if or $client.secureTransport ($root.Values.auth.peer).secureTransport -}}
  {{- $tls := dict "requireClientCertificate" (not (not $client.enableAuthentication)) "allowPlaintextClients" (not $client.secureTransport) -}}
  {{- /* The operator would require all these names in a certificate that you provide. */ -}}
  {{- if not (($root.Values.kvorum).tls).secrets -}}
    {{- $host := printf "%s.%s" $name $root.Release.Namespace -}}
    {{- $domain := $root.Values.clusterDomain | default "cluster.local" -}}
    {{- $_ := set $tls "dnsNames" (list $name $host (printf "%s.svc" $host) (printf "%s.svc.%s" $host $domain)) -}}
  {{- end -}}
  {{- $_ := set $spec "tls" $tls -}}
{{- else if not (include "kvorum-etcd.hasAuth" $root) -}}
  {{- /* Clients expect http. These values may be a parent's defaults, so unlike spec.disable, this opens no existing cluster. */ -}}
  {{- include "kvorum-etcd.put" (list $spec "bootstrap.plaintext" true) -}}
{{- end -}}
{{- end -}}

{{/* The policy admits the same clients as that of Bitnami's chart. */}}
{{- define "kvorum-etcd.spec.network" -}}
{{- $root := index . 0 -}}
{{- $spec := index . 1 -}}
{{- $name := include "common.names.fullname" $root -}}
{{- with include "kvorum-etcd.headless" $root -}}
  {{- include "kvorum-etcd.put" (list $spec "service.aliases" (list (dict "name" . "memberPrefix" $name))) -}}
{{- end -}}
{{- $policy := $root.Values.networkPolicy -}}
{{- $allPods := dict "namespaceSelector" dict -}}
{{- if or (not (include "kvorum-etcd.content" $policy)) (eq (toJson $policy.enabled) "false") -}}
{{- else if eq (toJson $policy.allowExternal) "false" -}}
  {{- $clients := list (dict "podSelector" (dict "matchLabels" (dict (print $name "-client") "true"))) -}}
  {{- with $policy.ingressNSMatchLabels -}}
    {{- $peer := dict "namespaceSelector" (dict "matchLabels" .) -}}
    {{- include "kvorum-etcd.put" (list $peer "podSelector.matchLabels" $policy.ingressNSPodMatchLabels) -}}
    {{- $clients = append $clients $peer -}}
  {{- end -}}
  {{- include "kvorum-etcd.put" (list $spec "networkPolicy.clients" $clients) -}}
  {{- include "kvorum-etcd.put" (list $spec "networkPolicy.metrics" (and $root.Values.metrics.enabled (list $allPods))) -}}
{{- else if not (kindIs "map" ($root.Values.kvorum).networkPolicy) -}}
  {{- /* Added to kvorum.networkPolicy, these would defeat it. */ -}}
  {{- $everyone := list $allPods (dict "ipBlock" (dict "cidr" "0.0.0.0/0")) (dict "ipBlock" (dict "cidr" "::/0")) -}}
  {{- include "kvorum-etcd.put" (list $spec "networkPolicy.clients" $everyone) -}}
{{- end -}}
{{- end -}}

{{/* Runs last, because the value kvorum can also set the members' user. */}}
{{- define "kvorum-etcd.spec.volumePermissions" -}}
{{- $root := index . 0 -}}
{{- $spec := index . 1 -}}
{{- $settings := $root.Values.volumePermissions -}}
{{- if $settings.enabled -}}
  {{- $image := deepCopy $settings.image -}}
  {{- if not $image.repository -}}
    {{- $_ := set $image "registry" ($image.registry | default "docker.io") -}}
    {{- $_ = set $image "repository" "library/busybox" -}}
  {{- end -}}
  {{- /* A parent chart that only moves Bitnami's image relies on Bitnami's default tag. */ -}}
  {{- $_ := set $image "tag" ($image.tag | default (base $image.repository | get (dict "busybox" "1.37" "os-shell" "12-debian-12-r50"))) -}}
  {{- if not (or $image.tag $image.digest) }}
volumePermissions.image.tag is empty: set the tag of {{ $image.repository }}
  {{- end -}}
  {{- $pod := $spec.pod | default dict -}}
  {{- $ids := dict "runAsUser" 65532 "runAsGroup" 65532 -}}
  {{- range list $pod.securityContext $pod.containerSecurityContext -}}
    {{- if kindIs "map" . -}}
      {{- range $key, $id := pick . "runAsUser" "runAsGroup" "fsGroup" -}}
        {{- if not (kindIs "invalid" $id) }}{{ $_ = set $ids $key $id }}{{ end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- $owner := printf "%d:%d" (int64 $ids.runAsUser) (hasKey $ids "fsGroup" | ternary $ids.fsGroup $ids.runAsGroup | int64) -}}
  {{- $container := dict
    "name" "volume-permissions"
    "image" (include "kvorum-etcd.image" (list $root $image))
    "imagePullPolicy" ($image.pullPolicy | default "IfNotPresent")
    "command" (list "chown" "-R" "-h" $owner "/volume")
    "volumeMounts" (list (dict "name" "data" "mountPath" "/volume"))
    "securityContext" (dict "runAsUser" 0 "runAsNonRoot" false "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true
      "capabilities" (dict "drop" (list "ALL") "add" (list "CHOWN" "DAC_OVERRIDE")))
  -}}
  {{- include "kvorum-etcd.put" (list $container "resources" ($settings.resources | default $pod.resources)) -}}
  {{- $others := kindIs "slice" $pod.initContainers | ternary $pod.initContainers list -}}
  {{- include "kvorum-etcd.put" (list $spec "pod.initContainers" (prepend $others $container)) -}}
{{- end -}}
{{- end -}}

{{- define "kvorum-etcd.spec.migration" -}}
{{- $root := index . 0 -}}
{{- $spec := index . 1 -}}
{{- $migration := $root.Values.migration -}}
{{- if $migration.enabled -}}
  {{- $name := include "common.names.fullname" $root -}}
  {{- $scheme := $migration.tls | empty | ternary "http" "https" -}}
  {{- $domain := printf "%s-headless.%s.svc.%s" $name $root.Release.Namespace ($root.Values.clusterDomain | default "cluster.local") -}}
  {{- $endpoints := list -}}
  {{- range until (int $spec.replicas) -}}
    {{- $endpoints = append $endpoints (printf "%s://%s-%d.%s:2379" $scheme $name . $domain) -}}
  {{- end -}}
  {{- $credentials := $migration.credentialsSecret | default (include "kvorum-etcd.sourceSecret" $root) -}}
  {{- if and (include "kvorum-etcd.sourceSecret" $root) (not (include "kvorum-etcd.password" $root | fromJson).data) }}
migration.credentialsSecret is empty, and the old etcd's password is unknown: set auth.rbac.rootPassword, or name a Secret with username and password
  {{- end -}}
  {{- include "kvorum-etcd.put" (list $spec "bootstrap.migrate.endpoints" ($migration.endpoints | default $endpoints)) -}}
  {{- include "kvorum-etcd.put" (list $spec "bootstrap.migrate.credentialsSecret" $credentials) -}}
  {{- include "kvorum-etcd.put" (list $spec "bootstrap.migrate.tls" $migration.tls) -}}
{{- end -}}
{{- end -}}

{{/* Names the Secret with root's credentials for the old etcd, if this chart writes one. */}}
{{- define "kvorum-etcd.sourceSecret" -}}
{{- $migration := .Values.migration -}}
{{- if and $migration.enabled (not $migration.cutOver) (not $migration.credentialsSecret) (include "kvorum-etcd.hasAuth" .) -}}
  {{- include "kvorum-etcd.cluster" . }}-source
{{- end -}}
{{- end -}}

{{/* Adds the value kvorum to the spec. Lists are joined. Called with (list target additions path). */}}
{{- define "kvorum-etcd.spec.merge" -}}
{{- $target := index . 0 -}}
{{- $path := index . 2 -}}
{{- range $key, $value := index . 1 -}}
  {{- $held := get $target $key -}}
  {{- if kindIs "invalid" $value -}}
  {{- else if not (hasKey $target $key) -}}
    {{- $_ := set $target $key $value -}}
  {{- else if and (kindIs "map" $held) (kindIs "map" $value) -}}
    {{- include "kvorum-etcd.spec.merge" (list $held $value (printf "%s.%s" $path $key)) -}}
  {{- else if and (kindIs "slice" $held) (kindIs "slice" $value) -}}
    {{- $_ := set $target $key (concat $held $value) -}}
  {{- else if ne (toJson $held) (toJson $value) }}
{{ $path }}.{{ $key }} is {{ toJson $value }}, but another value of this chart sets it to {{ toJson $held }}: remove it and change that value
  {{- end -}}
{{- end -}}
{{- end -}}
