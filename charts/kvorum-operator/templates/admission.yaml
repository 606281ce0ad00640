{{- if .Values.deletionProtection.enabled }}
# Rejects deletion of a cluster with spec.deletionProtection, including through namespace deletion.
# Deleting the CRD bypasses this policy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvorum.fullname" . }}-deletion-protection
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [kvorumclusters]
  validations:
    - expression: "!(has(oldObject.spec) && has(oldObject.spec.deletionProtection) && oldObject.spec.deletionProtection)"
      messageExpression: "'KvorumCluster ' + oldObject.metadata.name + ' has spec.deletionProtection: true: set it to false to delete it'"
      message: "spec.deletionProtection is true: set it to false to delete the KvorumCluster"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvorum.fullname" . }}-deletion-protection
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvorum.fullname" . }}-deletion-protection
  validationActions: [Deny]
{{- end }}
{{- if .Values.sizeWarning.enabled }}
---
# Warns about an even cluster size without rejecting it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvorum.fullname" . }}-even-size
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [kvorumclusters, kvorumclusters/scale]
  validations:
    - expression: "object.spec.replicas % 2 == 1 || (oldObject != null && oldObject.spec.replicas == object.spec.replicas)"
      messageExpression: "'spec.replicas is ' + string(object.spec.replicas) + ': an even size adds no fault tolerance; use an odd number'"
      message: "spec.replicas is even: an even size adds no fault tolerance; use an odd number"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvorum.fullname" . }}-even-size
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvorum.fullname" . }}-even-size
  validationActions: [Warn]
{{- end }}
