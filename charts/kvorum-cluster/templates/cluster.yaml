{{- $shared := dict }}
{{- include "kvorum-cluster.sharedFields" (list . $shared) -}}
{{- /* With this annotation and label, the operator does not start a renamed cluster empty beside the old PVCs. */ -}}
{{- $annotations := dict "kvorum.dev/chart-fields" (keys $shared | sortAlpha | join ",") "kvorum.dev/predecessor-claim" "" -}}
{{- $release := dict "charts.kvorum.dev/release" (print (sha256sum .Release.Name | trunc 16) "." (sha256sum .Template.BasePath | trunc 16)) -}}
{{- /* With this annotation, an admission policy notices if Helm 3 skips a protection that the values turn on. */ -}}
{{- $live := dict -}}
{{- if .Release.IsUpgrade }}{{ $live = (lookup "kvorum.dev/v1alpha1" "KvorumCluster" .Release.Namespace (include "kvorum-cluster.name" .)).spec }}{{ end -}}
{{- $enabled := list -}}
{{- range $name := list "tls" "auth" "networkPolicy" -}}
  {{- if and $live (kindIs "map" (index $.Values $name)) (not (kindIs "map" (get $live $name))) }}{{ $enabled = append $enabled $name }}{{ end -}}
{{- end -}}
{{- with $enabled }}{{ $_ := set $annotations "kvorum.dev/chart-enables" (append . $.Release.Revision | join ",") }}{{ end -}}
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
{{ include "kvorum-cluster.metadata" (list . $shared $annotations) }}
spec:
  {{- with $shared }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  {{- /* "with" would skip {}, which enables a feature with its defaults. */}}
  {{- range $field := list "tls" "auth" "tenants" "networkPolicy" "service" "headlessService" "leader" }}
  {{- if kindIs "map" (index $.Values $field) }}
  {{- pick $.Values $field | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  {{- with .Values.disable }}
  disable: {{ toJson . }}
  {{- end }}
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
    retention: {{ .Values.autoCompaction.retention | toJson | trimAll "\"" | quote }}
    {{- with .Values.autoCompaction.minRetention | toJson | trimAll "\"" | replace "null" "" }}
    minRetention: {{ quote . }}
    {{- end }}
  corruptionCheck:
    {{- toYaml .Values.corruptionCheck | nindent 4 }}
  storage:
    size: {{ .Values.storage.size | quote }}
    labels: {{ merge $release (.Values.storage.labels | default dict) | toJson }}
    {{- range $field, $value := pick .Values.storage "medium" "className" "quota" "allowShrink" "annotations" }}
    {{- if $value }}
    {{- dict $field $value | toYaml | nindent 4 }}
    {{- end }}
    {{- end }}
    {{- if kindIs "map" .Values.storage.autoGrow }}
    {{- pick .Values.storage "autoGrow" | toYaml | nindent 4 }}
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
  {{- with deepCopy (.Values.bootstrap | default dict) }}
  {{- /* Values cannot know the name of the release, which is that of its schedule. */}}
  {{- if and (kindIs "map" .restore) $.Values.backupSchedule (not (pick .restore "backup" "schedule" "store" "directory")) }}
  {{- $_ := set .restore "schedule" (dict "name" (include "kvorum-cluster.name" $)) }}
  {{- end }}
  bootstrap:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.pod }}
  pod:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.connectionSecrets }}
  connectionSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if .Values.auditLog }}
  auditLog: true
  {{- end }}
