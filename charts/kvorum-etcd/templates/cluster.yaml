{{- /* validate.yaml has reported the problems that these print. */ -}}
{{- $context := dict }}
{{- $spec := dict }}
{{- $_ := include "kvorum-etcd.load" (list . $context) }}
{{- $_ = include "kvorum-etcd.spec" (list $context $spec) }}
{{- $annotations := dict "kvorum.dev/chart" $context.Path }}
{{- if .Values.operator.enabled }}
{{- $_ := set $annotations "kvorum.dev/operator-name" (include "kvorum-etcd.operator" .) }}
{{- end }}
{{- /* With these two, the operator repeats the checks that need lookup, which finds nothing under Argo CD. */}}
{{- if not .Values.migration.ignoreSource }}
{{- $_ := set $annotations "kvorum.dev/predecessor-claim" (include "kvorum-etcd.predecessorClaim" .) }}
{{- end }}
{{- if .Values.migration.cutOver }}
{{- $_ := set $annotations "kvorum.dev/cut-over" "true" }}
{{- end }}
{{- /* With this one, an admission policy notices if Helm 3 skips a protection that the values turn on. */}}
{{- $live := (include "kvorum-etcd.liveCluster" $context | fromJson).spec }}
{{- $enabled := list }}
{{- range $name := list "tls" "auth" "networkPolicy" }}
  {{- if and $live (hasKey $spec $name) (not (kindIs "map" (get $live $name))) }}{{ $enabled = append $enabled $name }}{{ end }}
{{- end }}
{{- with $enabled }}{{ $_ := set $annotations "kvorum.dev/chart-enables" (append . $.Release.Revision | join ",") }}{{ end }}
{{- /* Argo CD would delete the rest of the Application, and then hang on the cluster. With this option, it deletes nothing. */}}
{{- if $spec.deletionProtection }}
{{- include "kvorum-etcd.addArgoOption" (list . $annotations "sync" "Delete=confirm") }}
{{- end -}}
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
{{ include "kvorum-etcd.metadata" (list . (include "kvorum-etcd.cluster" .) $annotations) }}
{{ dict "spec" $spec | toYaml }}
