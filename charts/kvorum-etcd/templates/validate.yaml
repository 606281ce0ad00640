{{- /* Helm renders the files in reverse order of their names, so these checks run first. */ -}}
{{- $context := dict }}
{{- $spec := dict }}
{{- $problems := include "kvorum-etcd.load" (list . $context) }}
{{- range list "general" "security" "env" }}
{{- $problems = print $problems (include (print "kvorum-etcd.check." .) $context) }}
{{- end }}
{{- $problems = print $problems (include "kvorum-etcd.spec" (list $context $spec)) }}
{{- $problems = print $problems (include "kvorum-etcd.check.spec" (list $context $spec)) }}
{{- /* Without access to Kubernetes, as in `helm template`, lookup finds nothing. */}}
{{- $cluster := include "kvorum-etcd.liveCluster" $context | fromJson }}
{{- if and .Release.IsUpgrade (not (.Capabilities.APIVersions.Has "kvorum.dev/v1alpha1")) (lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt") }}
{{- $problems = print $problems "\nKvorum's CRDs are missing, and helm upgrade does not install CRDs: run `helm show crds CHART | kubectl apply --server-side --field-manager=helm -f -` with the chart kvorum-etcd" }}
{{- end }}
{{- range list "source" "names" }}
{{- $problems = print $problems (include (print "kvorum-etcd.check." .) (list $context $cluster)) }}
{{- end }}
{{- $problems = print $problems (include "kvorum-etcd.check.protections" (list $spec $cluster)) }}
{{- with $problems }}
{{- fail (printf "cannot install the chart %s:%s" $.Chart.Name (replace "\n" "\n- " .)) }}
{{- end }}
