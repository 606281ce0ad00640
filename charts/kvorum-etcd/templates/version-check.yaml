{{- /* Helm renders the files in reverse order of their names, so this runs before an old Helm can fail on another one.
A program that embeds Helm may report no usable version, and is not refused. */ -}}
{{- with regexFind "^v?[1-9][0-9]*\\.[0-9]+" .Capabilities.HelmVersion.Version }}
{{- if semverCompare "<3.14.0" . }}
{{- fail (printf "Helm is %s, but the chart %s needs Helm 3.14 or later: upgrade Helm" . $.Chart.Name) }}
{{- end }}
{{- end }}
