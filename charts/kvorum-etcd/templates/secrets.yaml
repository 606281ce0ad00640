{{- if include "kvorum-etcd.hasAuth" . }}
{{- $password := include "kvorum-etcd.password" . | fromJson }}
{{- $isProtected := include "kvorum-etcd.isProtected" . }}
{{- if $password.data }}
{{- /*
If you remove rootPassword under Argo CD, this Secret is no longer rendered. Argo CD must not prune it, because the operator imports the
password from it. Helm keeps the Secret if the old etcd or a protected cluster still needs it, or if the values have no copy.
*/}}
{{- $annotations := dict }}
{{- include "kvorum-etcd.keep" (list . $annotations (or .Values.migration.enabled $isProtected (not .Values.auth.rbac.rootPassword))) }}
apiVersion: v1
kind: Secret
{{ include "kvorum-etcd.metadata" (list . $password.secret $annotations) }}
type: Opaque
data: {{ dict $password.key $password.data | toJson }}
{{- end }}
{{- with include "kvorum-etcd.sourceSecret" . }}
{{- /* Argo CD prunes before it applies, so a rejected update of the cluster would otherwise have deleted its credentials. */}}
{{- $annotations := dict }}
{{- include "kvorum-etcd.addArgoOption" (list $ $annotations "sync" "PruneLast=true") }}
{{- if $isProtected }}
{{- $_ := set $annotations "helm.sh/resource-policy" "keep" }}
{{- end }}
---
apiVersion: v1
kind: Secret
{{ include "kvorum-etcd.metadata" (list $ . $annotations) }}
type: Opaque
data: {{ dict "username" (b64enc "root") "password" $password.data | toJson }}
{{- end }}
{{- end }}
