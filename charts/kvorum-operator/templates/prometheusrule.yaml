{{- $alerts := (.Values.monitoring).alerts | default dict }}
{{- if $alerts.enabled }}
{{- /* Limit the rules to this release's operator and namespaces. */}}
{{- $namespace := include "kvorum.namespace" . }}
{{- $job := printf `job="%s/%s"` $namespace (include "kvorum.fullname" .) }}
{{- $source := .Files.Get "files/alerts.yaml" | replace `job="kvorum-operator"` $job }}
{{- with .Values.watchNamespaces }}
{{- $source = replace `kvorum_cluster!=""` (printf `kvorum_cluster!="", namespace=~"%s"` (join "|" .)) $source }}
{{- end }}

{{- $page := printf "%s/operate/monitoring.md" ($alerts.runbookBaseUrl | default "docs" | trimSuffix "/") }}
{{- $threshold := `([<>]) [0-9.]+$` }}
{{- $unused := $alerts.overrides | default dict }}
{{- $groups := list }}
{{- range $group := (fromYaml $source).groups }}
  {{- $rules := list }}
  {{- range $rule := $group.rules }}
    {{- $override := get $unused $rule.alert | default dict }}
    {{- $unused = omit $unused $rule.alert }}
    {{- $_ := set $rule.annotations "runbook_url" (printf "%s#%s" $page (lower $rule.alert)) }}
    {{- if contains $job $rule.expr }}
      {{- $_ = set $rule.labels "namespace" $namespace }}
    {{- end }}
    {{- if hasKey $override "threshold" }}
      {{- if not (regexMatch $threshold $rule.expr) }}
        {{- fail (printf "monitoring.alerts.overrides.%s.threshold is %v, but this alert has no threshold: remove it" $rule.alert $override.threshold) }}
      {{- end }}
      {{- $_ = set $rule "expr" (regexReplaceAll $threshold $rule.expr (printf "${1} %v" $override.threshold)) }}
    {{- end }}
    {{- $_ = mergeOverwrite $rule.labels ($alerts.alertLabels | default dict) }}
    {{- if dig "enabled" true $override }}
      {{- $rules = append $rules (mergeOverwrite $rule (pick $override "for" "labels" "annotations")) }}
    {{- end }}
  {{- end }}
  {{- if $rules }}
    {{- $groups = append $groups (set $group "rules" $rules) }}
  {{- end }}
{{- end }}
{{- range $name, $_ := $unused }}
  {{- fail (printf "monitoring.alerts.overrides.%s is not an alert: use a name from docs/operate/monitoring.md" $name) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "kvorum.fullname" . }}
  namespace: {{ $namespace | quote }}
  labels:
    {{- include "kvorum.mergeLabels" (list . $alerts.labels) | nindent 4 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
