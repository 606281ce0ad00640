{{- /* validate.yaml has reported the problems that these print. */ -}}
{{- $context := dict }}
{{- $spec := dict }}
{{- $_ := include "kvorum-etcd.load" (list . $context) }}
{{- $_ = include "kvorum-etcd.spec" (list $context $spec) }}
{{- $annotations := dict "kvorum.dev/chart" $context.Path }}
{{- if .Values.operator.enabled }}
{{- $_ := set $annotations "kvorum.dev/operator-name" (include "kvorum-etcd.operator" .) }}
{{- end -}}
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
{{ include "kvorum-etcd.metadata" (list . (include "kvorum-etcd.cluster" .) $annotations) }}
{{ dict "spec" $spec | toYaml }}
