{{/* Shared names, labels, images and Pod settings. */}}

{{/*
Parent charts call this to find the Service and the Secret. Template names are global, so it must also give the usual
result for any Bitnami chart in the same release.
*/}}
{{- define "common.names.fullname" -}}
{{- $chart := .Values.nameOverride | default .Chart.Name -}}
{{- $release := .Release.Name | lower | replace "." "-" -}}
{{- $derived := contains $chart $release | ternary $release (printf "%s-%s" $release $chart) -}}
{{- .Values.fullnameOverride | default $derived | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* The suffix keeps the Pods apart from those of Bitnami's StatefulSet. A cluster's name has at most 40 characters. */}}
{{- define "kvorum-etcd.cluster" -}}
{{- $name := include "common.names.fullname" . -}}
{{- if gt (len $name) 37 -}}
{{- $name = printf "%s-%s" (trunc 28 $name) (sha256sum $name | trunc 8) -}}
{{- end -}}
{{- $name }}-kv
{{- end -}}

{{/* The first PVC of Bitnami's StatefulSet. */}}
{{- define "kvorum-etcd.predecessorClaim" -}}
data-{{ include "common.names.fullname" . }}-0
{{- end -}}

{{- define "kvorum-etcd.operator" -}}
{{- include "kvorum-etcd.cluster" . }}-operator
{{- end -}}

{{/* Called with (list root name annotations). An empty namespace marks a cluster-scoped object: (list root name annotations ""). */}}
{{- define "kvorum-etcd.metadata" -}}
{{- $root := index . 0 -}}
{{- $labels := dict "app.kubernetes.io/managed-by" $root.Release.Service "app.kubernetes.io/instance" $root.Release.Name -}}
{{- $_ := set $labels "app.kubernetes.io/name" "kvorum-etcd" -}}
{{- $_ = set $labels "helm.sh/chart" (printf "kvorum-etcd-%s" $root.Chart.Version | replace "+" "_") -}}
{{- $metadata := dict "name" (index . 1) "labels" (merge $labels ($root.Values.commonLabels | default dict)) -}}
{{- if eq (len .) 3 -}}
{{- $_ = set $metadata "namespace" $root.Release.Namespace -}}
{{- end -}}
{{- with merge dict (index . 2 | default dict) ($root.Values.commonAnnotations | default dict) -}}
{{- $_ = set $metadata "annotations" . -}}
{{- end -}}
{{- dict "metadata" $metadata | toYaml -}}
{{- end -}}

{{/* Returns the live KvorumCluster as JSON. It is empty without access to Kubernetes, as in `helm template`. */}}
{{- define "kvorum-etcd.liveCluster" -}}
{{- $cluster := dict -}}
{{- if .Capabilities.APIVersions.Has "kvorum.dev/v1alpha1" -}}
{{- $cluster = lookup "kvorum.dev/v1alpha1" "KvorumCluster" .Release.Namespace (include "kvorum-etcd.cluster" .) -}}
{{- end -}}
{{- toJson $cluster -}}
{{- end -}}

{{/* Prints "true" if the cluster has deletionProtection, from the values or from kubectl. */}}
{{- define "kvorum-etcd.isProtected" -}}
{{- $isProtected := (.Values.kvorum).deletionProtection -}}
{{- if kindIs "invalid" $isProtected -}}
{{- $isProtected = ((include "kvorum-etcd.liveCluster" . | fromJson).spec).deletionProtection -}}
{{- end -}}
{{- if $isProtected }}true{{ end -}}
{{- end -}}

{{/* Adds an option for Argo CD to those that the values give. Called with (list root annotations "sync" option), or with "compare". */}}
{{- define "kvorum-etcd.addArgoOption" -}}
{{- $annotations := index . 1 -}}
{{- $key := printf "argocd.argoproj.io/%s-options" (index . 2) -}}
{{- $given := get $annotations $key | default (get ((index . 0).Values.commonAnnotations | default dict) $key) -}}
{{- $_ := append (splitList "," $given) (index . 3) | compact | uniq | join "," | set $annotations $key -}}
{{- end -}}

{{/*
Makes an object outlive its place in the release. Called with (list root annotations isKeptByHelm).
`helm uninstall` reads keep from the stored manifest, and ignores it on the live object. Argo CD ignores keep when it prunes.
*/}}
{{- define "kvorum-etcd.keep" -}}
{{- include "kvorum-etcd.addArgoOption" (list (index . 0) (index . 1) "sync" "Prune=false") -}}
{{- include "kvorum-etcd.addArgoOption" (list (index . 0) (index . 1) "compare" "IgnoreExtraneous") -}}
{{- if index . 2 }}{{ $_ := set (index . 1) "helm.sh/resource-policy" "keep" }}{{ end -}}
{{- end -}}

{{/* Matches the registry at the start of a repository, where the published chart has it. */}}
{{- define "kvorum-etcd.hostPattern" }}^(localhost|[^/]*[.:][^/]*)/{{ end -}}

{{/* Called with (list root image). */}}
{{- define "kvorum-etcd.image" -}}
{{- $root := index . 0 -}}
{{- $image := index . 1 -}}
{{- $name := list $image.registry $image.repository | compact | join "/" -}}
{{- with ($root.Values.global).imageRegistry -}}
{{- $name = printf "%s/%s" . (regexReplaceAll (include "kvorum-etcd.hostPattern" $root) $image.repository "") -}}
{{- end -}}
{{- $name -}}
{{- if $image.digest }}@{{ $image.digest }}{{ else }}:{{ $image.tag | default $root.Chart.AppVersion }}{{ end -}}
{{- end -}}

{{/* Prints "true" if the value image names etcd itself, as parent charts do by default. */}}
{{- define "kvorum-etcd.namesEtcd" -}}
{{- $image := .Values.image -}}
{{- if and (not $image.isKvorum) (regexMatch "(^|/)(bitnami|bitnamilegacy|bitnamisecure|milvusdb|openebs)/etcd$" (toString $image.repository)) }}true{{ end -}}
{{- end -}}

{{/* A parent's values replace this chart's default image, so the server is then found next to the operator. */}}
{{- define "kvorum-etcd.serverImage" -}}
{{- $image := .Values.image -}}
{{- if include "kvorum-etcd.namesEtcd" . -}}
{{- $operator := .Values.operator.image -}}
{{- $image = dict "registry" $operator.registry "repository" (toString $operator.repository | trimSuffix "-operator") "tag" $operator.tag -}}
{{- else if contains "-debian-" (toString $image.tag) -}}
{{- $image = omit $image "tag" -}}
{{- end -}}
{{- include "kvorum-etcd.image" (list . $image) -}}
{{- end -}}

{{/* Prints the name of the headless Service, unless it is turned off, too long or still the old etcd's. */}}
{{- define "kvorum-etcd.headless" -}}
{{- $name := printf "%s-headless" (include "common.names.fullname" .) -}}
{{- $migration := .Values.migration -}}
{{- $kvorum := .Values.kvorum | default dict -}}
{{- $isTaken := and $migration.enabled (not $migration.cutOver) -}}
{{- /* These modes reach the source after the promotion, and must not find the cluster itself under its names. */ -}}
{{- $migrate := ($kvorum.bootstrap).migrate -}}
{{- if and $migration.enabled (kindIs "map" $migrate) (or $migrate.forward $migrate.fence $migrate.standby) -}}
{{- $isTaken = or $isTaken (not $migration.endpoints) (toJson $migration.endpoints | contains $name) -}}
{{- end -}}
{{- $isTaken = or $isTaken (toJson ($kvorum.service).aliases | contains (printf "\"name\":%q" $name)) -}}
{{- if and (ne (toJson (.Values.service.headless).enabled) "false") (le (len $name) 63) (not $isTaken) }}{{ $name }}{{ end -}}
{{- end -}}

{{/* Returns a JSON list. Bitnami's chart takes both names and objects. */}}
{{- define "kvorum-etcd.pullSecrets" -}}
{{- $secrets := list -}}
{{- $permissions := .Values.volumePermissions | default dict -}}
{{- $extra := and $permissions.enabled ($permissions.image).pullSecrets | default list -}}
{{- $global := (.Values.global).imagePullSecrets -}}
{{- range concat (kindIs "slice" $global | ternary $global list) (.Values.image.pullSecrets | default list) $extra -}}
{{- $secrets = append $secrets (kindIs "map" . | ternary . (dict "name" .)) -}}
{{- end -}}
{{- $secrets | uniq | toJson -}}
{{- end -}}

{{- define "kvorum-etcd.port" -}}
{{- without (list (int .Values.service.port) (int (.Values.service.ports).client)) 0 2379 | first | default 2379 -}}
{{- end -}}

{{- define "kvorum-etcd.hasAuth" -}}
{{- if or .Values.auth.rbac.create .Values.auth.rbac.enabled }}true{{ end -}}
{{- end -}}

{{/*
Returns JSON that says where the root password is:
  secret, key   the Secret that holds it; empty if the operator generates it
  data          the base64 password, if this chart writes that Secret
  published     the operator copies it into the Secret that parent charts read
  problem       why the password cannot be read
A generated password comes from the operator, so rendering is repeatable without access to Kubernetes. Helm and the
operator cannot take over each other's Secret, so the one that created it keeps it.
*/}}
{{- define "kvorum-etcd.password" -}}
{{- $rbac := .Values.auth.rbac -}}
{{- $name := include "common.names.fullname" . -}}
{{- $password := dict "key" ($rbac.existingSecretPasswordKey | default "etcd-root-password") "secret" $rbac.existingSecret -}}
{{- if not $rbac.existingSecret -}}
{{- $live := lookup "v1" "Secret" .Release.Namespace $name -}}
{{- $published := not (or $live $rbac.rootPassword) -}}
{{- range ($live.metadata).ownerReferences -}}
{{- $published = or $published (eq .kind "KvorumCluster") -}}
{{- end -}}
{{- if $published -}}
{{- $name = printf "%s-password" (include "kvorum-etcd.cluster" .) -}}
{{- $live = lookup "v1" "Secret" .Release.Namespace $name -}}
{{- /* A kept Secret that the cluster no longer uses, as after a rollback, holds an outdated password. */ -}}
{{- with (include "kvorum-etcd.liveCluster" . | fromJson).spec -}}
{{- if ne (((.auth).rootPasswordSecretRef).name | default "") $name }}{{ $live = dict }}{{ end -}}
{{- end -}}
{{- end -}}
{{- $data := $rbac.rootPassword | default "" | b64enc | default (get ($live.data | default dict) $password.key) -}}
{{- if and $live (not $data) -}}
{{- $_ := set $password "problem" (printf "Secret %s has no key %s: set auth.rbac.existingSecretPasswordKey or auth.rbac.rootPassword" $name $password.key) -}}
{{- end -}}
{{- $_ := set $password "published" $published -}}
{{- if $data -}}
{{- $_ = set $password "secret" $name -}}
{{- $_ = set $password "data" $data -}}
{{- end -}}
{{- end -}}
{{- toJson $password -}}
{{- end -}}

{{/* The Pod spec of the operator and of the CRD upgrade. Called with (list root serviceAccount container). */}}
{{- define "kvorum-etcd.operatorPod" -}}
{{- $root := index . 0 -}}
{{- $operator := $root.Values.operator -}}
serviceAccountName: {{ index . 1 }}
imagePullSecrets: {{ include "kvorum-etcd.pullSecrets" $root }}
nodeSelector: {{ $operator.nodeSelector | default $root.Values.nodeSelector | default dict | toJson }}
tolerations: {{ $operator.tolerations | default $root.Values.tolerations | include "kvorum-etcd.operatorTolerations" }}
{{- with $root.Values.priorityClassName }}
priorityClassName: {{ toJson . }}
{{- end }}
securityContext:
  runAsNonRoot: true
  seccompProfile: {type: RuntimeDefault}
  {{- if and (ne (toJson ($root.Values.podSecurityContext).enabled) "false") (not (include "kvorum-etcd.platformAssignsIds" $root)) }}
  runAsUser: 65532
  runAsGroup: 65532
  {{- end }}
containers:
  - name: operator
    image: {{ include "kvorum-etcd.image" (list $root $operator.image) | toJson }}
    imagePullPolicy: {{ $operator.image.pullPolicy | default "IfNotPresent" }}
    resources: {{ $operator.resources | default dict | toJson }}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
    {{- index . 2 | toYaml | nindent 4 }}
{{- end -}}

{{/* Adds a short toleration of a lost node to a list of tolerations, unless the list has its own. The default is 300 s. */}}
{{- define "kvorum-etcd.operatorTolerations" -}}
{{- $all := . | default list -}}
{{- range $key := list "node.kubernetes.io/not-ready" "node.kubernetes.io/unreachable" -}}
{{- if not (contains $key (toJson $all)) -}}
{{- $all = prepend $all (dict "key" $key "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 5) -}}
{{- end -}}
{{- end -}}
{{- toJson $all -}}
{{- end -}}

{{/* Prints "true" if Pods must name no user or group, as on OpenShift. */}}
{{- define "kvorum-etcd.platformAssignsIds" -}}
{{- $mode := (((.Values.global).compatibility).openshift).adaptSecurityContext | default "auto" | toString -}}
{{- if or (eq $mode "force") (and (eq $mode "auto") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}true{{ end -}}
{{- end -}}
