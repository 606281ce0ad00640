{{- with .Values.backupSchedule }}
apiVersion: kvorum.dev/v1alpha1
kind: KvorumBackupSchedule
{{ include "kvorum-cluster.metadata" (list $ . dict) }}
spec:
  clusterName: {{ include "kvorum-cluster.name" $ | quote }}
  {{- toYaml . | nindent 2 }}
{{- end }}
