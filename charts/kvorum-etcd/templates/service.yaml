{{- /* Helm owns this Service, so it keeps its addresses when a release moves from Bitnami's chart. */ -}}
{{- $context := dict }}
{{- $_ := include "kvorum-etcd.load" (list . $context) }}
{{- $service := $context.Values.service }}
{{- $selector := dict "kvorum.dev/cluster" (include "kvorum-etcd.cluster" .) "kvorum.dev/role" "voter" }}
{{- if and .Values.migration.enabled (not .Values.migration.cutOver) }}
{{- $bitnami := dict "app.kubernetes.io/name" (.Values.nameOverride | default .Chart.Name) "app.kubernetes.io/instance" .Release.Name }}
{{- $selector = .Values.migration.podLabels | default $bitnami }}
{{- end }}
{{- /* The old etcd and a protected cluster both survive an uninstall, and their clients need this Service. */}}
{{- $annotations := deepCopy ($service.annotations | default dict) }}
{{- if or .Values.migration.enabled (include "kvorum-etcd.isProtected" $context) }}
{{- include "kvorum-etcd.keep" (list . $annotations true) }}
{{- end -}}
apiVersion: v1
kind: Service
{{ include "kvorum-etcd.metadata" (list . (include "common.names.fullname" .) $annotations) }}
spec:
  {{- range $field, $value := pick $service "type" "clusterIP" "externalIPs" "externalTrafficPolicy" "ipFamilyPolicy" "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges" "sessionAffinity" "sessionAffinityConfig" }}
  {{- if $value }}
  {{ $field }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  selector: {{ toJson $selector }}
  ports:
    - name: {{ $service.clientPortNameOverride | default "client" | toJson }}
      port: {{ include "kvorum-etcd.port" . }}
      targetPort: client
      appProtocol: tcp
      {{- with $service.nodePorts.client | default $service.nodePorts.clientPort }}
      nodePort: {{ int . }}
      {{- end }}
    {{- range $service.extraPorts }}
    - {{ toJson . }}
    {{- end }}
