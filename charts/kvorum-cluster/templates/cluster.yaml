apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: {{ default .Release.Name .Values.nameOverride }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $chart := printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
    {{- $defaults := dict "helm.sh/chart" $chart "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/managed-by" .Release.Service }}
    {{- mergeOverwrite $defaults (default dict .Values.labels) | toYaml | nindent 4 }}
  {{- with .Values.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  {{- with .Values.image }}
  image: {{ . }}
  {{- end }}
  {{- /* "with" would skip level 0. */}}
  {{- if not (kindIs "invalid" .Values.featureLevel) }}
  featureLevel: {{ int .Values.featureLevel }}
  {{- end }}
  timing:
    {{- toYaml .Values.timing | nindent 4 }}
  {{- /* Helm parses numbers as floats and would print large ones with an exponent. */}}
  snapshotCount: {{ int64 .Values.snapshotCount }}
  autoCompaction:
    mode: {{ .Values.autoCompaction.mode }}
    retention: {{ .Values.autoCompaction.retention | quote }}
  corruptionCheck:
    {{- toYaml .Values.corruptionCheck | nindent 4 }}
  storage:
    size: {{ .Values.storage.size | quote }}
    {{- with .Values.storage.className }}
    className: {{ . | quote }}
    {{- end }}
    retention:
      {{- toYaml .Values.storage.retention | nindent 6 }}
  replacement:
    {{- toYaml .Values.replacement | nindent 4 }}
  {{- with .Values.recovery }}
  recovery:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  membership: {{ .Values.membership }}
  {{- with .Values.bootstrap }}
  bootstrap:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.pod }}
  pod:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  paused: {{ .Values.paused }}
  hibernate: {{ .Values.hibernate }}
  deletionProtection: {{ .Values.deletionProtection }}
