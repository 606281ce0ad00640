{{/* Shared names, labels and images. */}}

{{- define "kvorum.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* Truncated to leave space for suffixes. */}}
{{- define "kvorum.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 54 | trimSuffix "-" -}}
{{- else if contains (include "kvorum.name" .) .Release.Name -}}
{{- .Release.Name | trunc 54 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "kvorum.name" .) | trunc 54 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "kvorum.namespace" -}}
{{- default .Release.Namespace .Values.namespaceOverride -}}
{{- end -}}

{{- define "kvorum.selector" -}}
app.kubernetes.io/name: {{ include "kvorum.name" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "kvorum.defaultLabels" -}}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/component: operator
app.kubernetes.io/part-of: kvorum
{{- if dig "helmLabels" true .Values.AsMap }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}
{{- end -}}

{{/* Called with (list root extraLabels). User labels override the defaults, but not the selector. */}}
{{- define "kvorum.mergeLabels" -}}
{{- $root := index . 0 -}}
{{- $defaults := include "kvorum.defaultLabels" $root | fromYaml -}}
{{- $selector := include "kvorum.selector" $root | fromYaml -}}
{{- mergeOverwrite $defaults (default dict $root.Values.commonLabels) (default dict (index . 1)) $selector | toYaml -}}
{{- end -}}

{{- define "kvorum.labels" -}}
{{- include "kvorum.mergeLabels" (list . dict) -}}
{{- end -}}

{{- define "kvorum.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "kvorum.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{/* Called with (list image appVersion). */}}
{{- define "kvorum.image" -}}
{{- $image := index . 0 -}}
{{- if $image.digest -}}
{{- printf "%s@%s" $image.repository $image.digest -}}
{{- else -}}
{{- printf "%s:%s" $image.repository (default (index . 1) $image.tag) -}}
{{- end -}}
{{- end -}}

{{/* Adds a short toleration of a lost node to a list of tolerations, unless the list has its own. The default is 300 s. */}}
{{- define "kvorum.tolerations" -}}
{{- $all := . | default list -}}
{{- range $key := list "node.kubernetes.io/not-ready" "node.kubernetes.io/unreachable" -}}
{{- if not (contains $key (toJson $all)) -}}
{{- $all = prepend $all (dict "key" $key "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 5) -}}
{{- end -}}
{{- end -}}
{{- toYaml $all -}}
{{- end -}}

{{/*
Starts an admission policy or its binding. Called with (list root kind suffix). The protections stay as long as the CRDs do,
because the clusters keep serving without an operator.
*/}}
{{- define "kvorum.admissionHeader" -}}
{{- $root := index . 0 -}}
apiVersion: admissionregistration.k8s.io/v1
kind: {{ index . 1 }}
metadata:
  name: {{ include "kvorum.fullname" $root }}-{{ index . 2 }}
  labels:
    {{- include "kvorum.labels" $root | nindent 4 }}
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    {{- if and (ne (index . 2) "even-size") (or $root.Values.crds.keep (not $root.Values.crds.enabled)) }}
    helm.sh/resource-policy: keep
    {{- end }}
{{- end -}}

{{/* Starts an admission policy. Called with (list root suffix). */}}
{{- define "kvorum.policy" -}}
{{- include "kvorum.admissionHeader" (list (first .) "ValidatingAdmissionPolicy" (last .)) -}}
{{- end -}}

{{/*
The variables release and rollbackAdvice of a policy. Helm 3 computes its next patch from a rollback that was rejected, and so
never sends that rollback's changes.
*/}}
{{- define "kvorum.rollbackAdvice" -}}
- name: release
  expression: "string(object.metadata.?annotations[?'meta.helm.sh/release-name'].orValue(''))"
- name: rollbackAdvice
  expression: >-
    variables.release == '' ? '' : '. If this was a rollback with Helm 3, first run `helm rollback ' + variables.release + ' -n ' +
      request.namespace + '`, or Helm skips its changes from now on'
{{- end -}}

{{/* A binding that enforces a policy. Called with (list root suffix). */}}
{{- define "kvorum.binding" -}}
{{ include "kvorum.admissionHeader" (list (first .) "ValidatingAdmissionPolicyBinding" (last .)) }}
spec:
  policyName: {{ include "kvorum.fullname" (first .) }}-{{ last . }}
  validationActions: [Deny]
{{- end -}}

{{/* The same for a policy whose parameters are the clusters or the PVCs in the request's namespace. */}}
{{- define "kvorum.clusterBinding" -}}
{{ include "kvorum.binding" . }}
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
{{- end -}}
