{{- define "kvorum-cluster.name" -}}
{{- default .Release.Name .Values.nameOverride -}}
{{- end -}}

{{/* Called with (list root spec annotations). Only deletionProtection is read from the spec. */}}
{{- define "kvorum-cluster.metadata" -}}
{{- $annotations := mergeOverwrite (deepCopy ((index . 0).Values.annotations | default dict)) (index . 2) -}}
{{- /* Argo CD would delete the rest of the Application, and then hang on this resource. With this option, it deletes nothing. */ -}}
{{- if (index . 1).deletionProtection -}}
{{- $key := "argocd.argoproj.io/sync-options" -}}
{{- $_ := append (get $annotations $key | splitList ",") "Delete=confirm" | compact | uniq | join "," | set $annotations $key -}}
{{- end -}}
{{- with index . 0 -}}
metadata:
  name: {{ include "kvorum-cluster.name" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- $chart := printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
    {{- $defaults := dict "helm.sh/chart" $chart "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/managed-by" .Release.Service }}
    {{- mergeOverwrite $defaults (default dict .Values.labels) | toYaml | nindent 4 }}
  {{- with $annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end -}}
{{- end -}}

{{/*
Adds the fields that you may also set with kubectl to a spec. Called with (list root spec).

Helm stores what the chart renders, and a rollback or Flux's drift correction applies it again. So a field that the values never
set is not rendered. But Helm resets a field that leaves its manifest, so one that it has stored may have to stay. The annotation
kvorum.dev/chart-fields lists the stored fields. The chart of 0.6 wrote no such list, and may have stored any of them.
*/}}
{{- define "kvorum-cluster.sharedFields" -}}
{{- $root := index . 0 -}}
{{- $spec := index . 1 -}}
{{- $cluster := dict -}}
{{- if $root.Release.IsUpgrade -}}
  {{- $cluster = lookup "kvorum.dev/v1alpha1" "KvorumCluster" $root.Release.Namespace (include "kvorum-cluster.name" $root) -}}
{{- end -}}
{{- $annotations := ($cluster.metadata).annotations | default dict -}}
{{- $isServerSide := false -}}
{{- range ($cluster.metadata).managedFields -}}
  {{- $isServerSide = or $isServerSide (and (hasPrefix "helm" .manager) (eq .operation "Apply")) -}}
{{- end -}}
{{- range $field, $default := dict "replicas" 3 "deletionProtection" false "paused" false "hibernate" false -}}
  {{- $live := get ($cluster.spec | default dict) $field | default $default -}}
  {{- $isListed := get $annotations "kvorum.dev/chart-fields" | splitList "," | has $field -}}
  {{- $mayBeStored := or $isListed (not (hasKey $annotations "kvorum.dev/chart-fields")) -}}
  {{- $wouldReset := and $mayBeStored (ne (toJson $live) (toJson $default)) -}}
  {{- if not (kindIs "invalid" (index $root.Values $field)) -}}
    {{- $_ := set $spec $field (index $root.Values $field) -}}
  {{- else if eq $field "replicas" -}}
    {{- /* A listed size stays even at the default, because Helm may compute a later patch from an earlier revision. */ -}}
    {{- if or $isListed $wouldReset }}{{ $_ := set $spec $field $live }}{{ end -}}
  {{- else if eq $field "deletionProtection" -}}
    {{- if $wouldReset }}{{ $_ := set $spec $field true }}{{ end -}}
  {{- else if and $wouldReset (not $isServerSide) -}}
    {{- /* This ends a pause that the values set. If kubectl set it, the stored value is false too, and Helm patches nothing. */ -}}
    {{- $_ := set $spec $field false -}}
  {{- end -}}
{{- end -}}
{{- end -}}
