{{- define "kvorum.scrapeEndpoint" -}}
port: metrics
{{- range $field, $value := pick . "interval" "scrapeTimeout" }}
{{- if $value }}
{{ $field }}: {{ $value | quote }}
{{- end }}
{{- end }}
{{- end -}}

{{- $monitor := (.Values.monitoring).podMonitor | default dict }}
{{- if $monitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "kvorum.fullname" . }}-members
  namespace: {{ include "kvorum.namespace" . | quote }}
  labels:
    {{- include "kvorum.mergeLabels" (list . $monitor.labels) | nindent 4 }}
spec:
  namespaceSelector:
    {{- if .Values.watchNamespaces }}
    matchNames: {{ toJson .Values.watchNamespaces }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: kvorum
      app.kubernetes.io/managed-by: kvorum-operator
  podMetricsEndpoints:
    - {{ include "kvorum.scrapeEndpoint" $monitor | indent 6 | trim }}
      relabelings:
        - action: keep
          sourceLabels: [__meta_kubernetes_pod_container_name]
          regex: member
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_label_kvorum_dev_cluster]
          targetLabel: kvorum_cluster
        # etcd's dashboard and alerts need one job per cluster, with "etcd" in its name.
        - action: replace
          sourceLabels: [__meta_kubernetes_namespace, kvorum_cluster]
          separator: /{{ $monitor.jobPrefix | default "etcd" }}-
          targetLabel: job
        # Unlike its IP, a member's name survives a restart.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
        {{- with $monitor.relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $monitor.metricRelabelings }}
      metricRelabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "kvorum.fullname" . }}
  namespace: {{ include "kvorum.namespace" . | quote }}
  labels:
    {{- include "kvorum.mergeLabels" (list . $monitor.labels) | nindent 4 }}
spec:
  namespaceSelector:
    matchNames: [{{ include "kvorum.namespace" . | quote }}]
  selector:
    matchLabels:
      {{- include "kvorum.selector" . | nindent 6 }}
      kvorum.dev/operator: "true"
  podMetricsEndpoints:
    - {{ include "kvorum.scrapeEndpoint" $monitor | indent 6 | trim }}
      # Keeps the cluster's namespace on per-cluster metrics.
      honorLabels: true
      relabelings:
        - action: replace
          replacement: {{ include "kvorum.namespace" . }}/{{ include "kvorum.fullname" . }}
          targetLabel: job
        {{- with $monitor.relabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      metricRelabelings:
        - action: replace
          sourceLabels: [__name__, name]
          regex: kvorum_(?:cluster|member|backup|archive)_.+;(.+)
          targetLabel: kvorum_cluster
        {{- with $monitor.metricRelabelings }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
