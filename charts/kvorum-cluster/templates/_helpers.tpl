{{- define "kvorum-cluster.name" -}}
{{- default .Release.Name .Values.nameOverride -}}
{{- end -}}

{{- define "kvorum-cluster.metadata" -}}
metadata:
  name: {{ include "kvorum-cluster.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $chart := printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
    {{- $defaults := dict "helm.sh/chart" $chart "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/managed-by" .Release.Service }}
    {{- mergeOverwrite $defaults (default dict .Values.labels) | toYaml | nindent 4 }}
  {{- with .Values.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end -}}
