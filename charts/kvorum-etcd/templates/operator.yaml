{{- /* An operator for this release's cluster alone. It leaves all others to their own operators. */ -}}
{{- define "kvorum-etcd.operatorContainer" -}}
{{- $name := include "kvorum-etcd.operator" . -}}
args: [run]
env:
  - {name: KVORUM_OPERATOR_NAME, value: {{ $name }}}
  - {name: KVORUM_LEASE_NAME, value: {{ $name }}}
  - {name: KVORUM_WATCH_NAMESPACES, value: {{ toJson .Release.Namespace }}}
  - {name: KVORUM_SERVER_IMAGE, value: {{ include "kvorum-etcd.serverImage" . | toJson }}}
  - {name: KVORUM_IMAGE_PULL_POLICY, value: {{ .Values.image.pullPolicy | default "IfNotPresent" }}}
  - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
  - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
ports:
  - {name: metrics, containerPort: 8080}
startupProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 1, failureThreshold: 30}
livenessProbe: {httpGet: {path: /livez, port: metrics}, periodSeconds: 10}
readinessProbe: {httpGet: {path: /readyz, port: metrics}, periodSeconds: 5}
{{- end -}}

{{- if .Values.operator.enabled }}
{{- $name := include "kvorum-etcd.operator" . }}
{{- $metadata := include "kvorum-etcd.metadata" (list . $name dict) }}
{{- $subjects := list (dict "kind" "ServiceAccount" "name" $name "namespace" .Release.Namespace) | toJson }}
{{- $selector := dict "app.kubernetes.io/name" "kvorum-operator" "app.kubernetes.io/instance" $name }}
apiVersion: v1
kind: ServiceAccount
{{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ $metadata }}
rules:
  {{- /* A namespace's admin may not write EndpointSlices by default, and so cannot grant that. */}}
  {{- $writesSlices := or (ne (toJson (.Values.service.headless).enabled) "false") (toJson .Values.kvorum | contains "memberPrefix") }}
  {{- range include "kvorum.rules" . | fromYamlArray }}
  {{- if or $writesSlices (not (and (hasPrefix "endpoint" (first .resources)) (has "create" .verbs))) }}
  - {{ toJson . }}
  {{- end }}
  {{- end }}
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}]
    verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: {{ $subjects }}
{{- if .Values.operator.clusterRole }}
{{- $global := printf "kvorum:%s:%s" .Release.Namespace $name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
{{ include "kvorum-etcd.metadata" (list . $global dict "") }}
rules:
  {{- include "kvorum.clusterRules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
{{ include "kvorum-etcd.metadata" (list . $global dict "") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ toJson $global }}}
subjects: {{ $subjects }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
{{ $metadata }}
spec:
  replicas: 1
  selector:
    matchLabels: {{ toJson $selector }}
  template:
    metadata:
      {{- /* The NetworkPolicies of clusters admit kvorum.dev/operator. */}}
      labels: {{ merge (dict "kvorum.dev/operator" "true") $selector (.Values.commonLabels | default dict) | toJson }}
    spec:
      {{- include "kvorum-etcd.operatorPod" (list . $name (include "kvorum-etcd.operatorContainer" . | fromYaml)) | nindent 6 }}
{{- end }}
