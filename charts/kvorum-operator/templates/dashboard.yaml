{{- $dashboard := (.Values.monitoring).dashboard | default dict }}
{{- if $dashboard.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "kvorum.fullname" . }}-dashboard
  namespace: {{ $dashboard.namespace | default (include "kvorum.namespace" .) | quote }}
  labels:
    {{- $labels := mergeOverwrite (dict "grafana_dashboard" "1") ($dashboard.labels | default dict) }}
    {{- include "kvorum.mergeLabels" (list . $labels) | nindent 4 }}
  {{- with $dashboard.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  kvorum.json: |
    {{- .Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
