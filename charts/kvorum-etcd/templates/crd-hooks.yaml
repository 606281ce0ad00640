{{- $installed := dict }}
{{- if .Values.crds.upgrade }}
{{- $installed = lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" "kvorumclusters.kvorum.dev" }}
{{- /* Like the CRDs, their admission policy belongs to no release. As a hook, it stays after an uninstall. */}}
{{- range .Files.Get "files/crd-downgrade-policy.yaml" | splitList "\n---\n" }}
{{- $object := fromYaml . }}
{{- if not (lookup $object.apiVersion $object.kind "" $object.metadata.name) }}
{{- $_ := set $object.metadata.annotations "helm.sh/hook" "pre-install,pre-upgrade" }}
{{ toYaml $object }}
---
{{- end }}
{{- end }}
{{- end }}
{{- /* helm upgrade ignores the files in crds/. If the installed ones are older, a hook applies the operator's. */}}
{{- $version := dig "metadata" "labels" "app.kubernetes.io/version" "0.0.0" $installed }}
{{- if and $installed (semver $version | (semver .Chart.AppVersion).Compare | lt 0) }}
{{- $name := printf "%s-crds" (include "kvorum-etcd.cluster" .) }}
{{- $global := printf "kvorum:%s:%s" .Release.Namespace $name }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: ServiceAccount
{{ include "kvorum-etcd.metadata" (list . $name $hook) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
{{ include "kvorum-etcd.metadata" (list . $global $hook "") }}
rules:
  - apiGroups: [apiextensions.k8s.io]
    resources: [customresourcedefinitions]
    resourceNames: [kvorumclusters.kvorum.dev, kvorumbackups.kvorum.dev, kvorumbackupschedules.kvorum.dev]
    verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
{{ include "kvorum-etcd.metadata" (list . $global $hook "") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ toJson $global }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ toJson .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
{{ include "kvorum-etcd.metadata" (list . $name (merge (dict "helm.sh/hook-weight" "1") $hook)) }}
spec:
  backoffLimit: 2
  template:
    spec:
      restartPolicy: Never
      {{- include "kvorum-etcd.operatorPod" (list . $name (dict "args" (list "crds" "--apply"))) | nindent 6 }}
{{- end }}
