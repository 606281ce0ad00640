{{- if .Values.deletionProtection.enabled }}
# Rejects deletion of a cluster or a schedule with spec.deletionProtection, including through namespace deletion.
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
        resources: [kvorumclusters, kvorumbackupschedules]
  validations:
    - expression: "!(has(oldObject.spec) && has(oldObject.spec.deletionProtection) && oldObject.spec.deletionProtection)"
      messageExpression: "oldObject.kind + ' ' + oldObject.metadata.name + ' has spec.deletionProtection: true: set it to false to delete it'"
      message: "spec.deletionProtection is true: set it to false to delete this resource"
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
---
# A schedule without spec.deletionProtection inherits it from its cluster. Otherwise a refused `helm uninstall` would
# leave the cluster running without backups.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvorum.fullname" . }}-schedule-protection
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  paramKind:
    apiVersion: kvorum.dev/v1alpha1
    kind: KvorumCluster
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [DELETE]
        resources: [kvorumbackupschedules]
  validations:
    - expression: >-
        has(oldObject.spec.deletionProtection) || params.metadata.name != oldObject.spec.clusterName ||
        !(has(params.spec) && has(params.spec.deletionProtection) && params.spec.deletionProtection)
      messageExpression: >-
        'KvorumBackupSchedule ' + oldObject.metadata.name + ' backs up KvorumCluster ' + params.metadata.name +
        ', which has spec.deletionProtection: true: set that field to false on either resource to delete the schedule'
      message: "the cluster has spec.deletionProtection: true: set that field to false on either resource to delete the schedule"
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvorum.fullname" . }}-schedule-protection
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvorum.fullname" . }}-schedule-protection
  validationActions: [Deny]
  # Selects every cluster in the schedule's namespace.
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
---
# Deleting a namespace would otherwise delete the PVCs of a protected cluster, and keep only the resource.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvorum.fullname" . }}-volume-protection
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  # A restarted API server can take 30 seconds to find the CRD, and the namespace controller keeps trying meanwhile.
  failurePolicy: Fail
  paramKind:
    apiVersion: kvorum.dev/v1alpha1
    kind: KvorumCluster
  matchConstraints:
    objectSelector:
      matchExpressions:
      - {key: kvorum.dev/cluster, operator: Exists}
    resourceRules:
    - apiGroups: [""]
      apiVersions: [v1]
      operations: [DELETE]
      resources: [persistentvolumeclaims]
  validations:
  - expression: >-
      namespaceObject.status.phase != 'Terminating' || params.metadata.name != oldObject.metadata.labels['kvorum.dev/cluster'] ||
      !(has(params.spec) && has(params.spec.deletionProtection) && params.spec.deletionProtection)
    message: "its KvorumCluster has spec.deletionProtection: true: set that field to false to delete the data with the namespace"
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvorum.fullname" . }}-volume-protection
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvorum.fullname" . }}-volume-protection
  validationActions: [Deny]
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
---
# In YAML, a key whose lines were deleted is null, and Kubernetes treats null as a removal. A server-side apply stores the
# null. A client-side apply removes the section, and shows the null only in its copy of the manifest.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "kvorum.fullname" . }}-null-sections
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [kvorumclusters, kvorumbackupschedules]
  variables:
    - name: applied
      expression: >-
        [object, oldObject].map(resource,
          string(resource.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')))
    - name: nulled
      expression: >-
        ['auth', 'tls', 'networkPolicy', 'archive', 'drill'].filter(name,
          name in oldObject.spec && oldObject.spec[name] != null &&
          (name in object.spec ? object.spec[name] == null :
            variables.applied[0] != variables.applied[1] && variables.applied[0].contains('"' + name + '":null')))
  validations:
    - expression: "variables.nulled.size() == 0"
      messageExpression: >-
        'spec.' + variables.nulled[0] + ' has no value, which would turn it off: write {} to keep it, or remove the key'
      message: "a section of the spec has no value, which would turn it off: write {} to keep it, or remove the key"
      reason: Invalid
    - expression: >-
        !has(oldObject.spec.store) || !('encryption' in oldObject.spec.store) || oldObject.spec.store.encryption == null ||
        ('encryption' in object.spec.store ? object.spec.store.encryption != null :
          variables.applied[0] == variables.applied[1] || !variables.applied[0].contains('"encryption":null'))
      message: "spec.store.encryption has no value, which would turn it off: restore its fields, or remove the key"
      reason: Invalid
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "kvorum.fullname" . }}-null-sections
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  policyName: {{ include "kvorum.fullname" . }}-null-sections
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
