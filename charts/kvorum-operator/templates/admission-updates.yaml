{{- /*
These are policies with the reason Forbidden, and not rules of the CRDs: `kubectl apply --force`, Argo CD and Flux answer Invalid
by deleting and recreating the resource. An expression that fails is Invalid too, so each must allow for null, which a server-side
apply stores. Flux also recreates a resource if a message contains "immutable".
*/ -}}
{{- if dig "updateProtection" "enabled" true .Values.AsMap }}
# Only spec.disable turns a cluster's tls, auth or networkPolicy off. An omitted chart value does not scale it in.
{{ include "kvorum.policy" (list . "section-protection") }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [kvorumclusters]
  variables:
    - name: sections
      expression: "['tls', 'auth', 'networkPolicy']"
    - name: isSet
      expression: "variables.sections.filter(name, object.?spec[?name].orValue(null) != null)"
    - name: wasSet
      expression: "variables.sections.filter(name, oldObject != null && oldObject.?spec[?name].orValue(null) != null)"
    - name: isListed
      expression: "variables.sections.filter(name, name in object.?spec.?disable.orValue([]))"
    - name: wasListed
      expression: "variables.sections.filter(name, oldObject != null && name in oldObject.?spec.?disable.orValue([]))"
    - name: dropped
      expression: "variables.wasSet.filter(name, !(name in variables.isSet) && !(name in variables.isListed))"
    # A resource that was stored with a conflict stays editable.
    - name: conflicts
      expression: >-
        variables.isSet.filter(name, name in variables.isListed && !(name in variables.wasSet && name in variables.wasListed))
    - name: turnedOn
      expression: "variables.conflicts.filter(name, name in variables.wasListed)"
    - name: turnedOff
      expression: "variables.wasSet.filter(name, name in variables.dropped || name in variables.isListed)"
    - name: patch
      expression: "'`kubectl patch kvorumclusters ' + object.metadata.name + ' -n ' + request.namespace + ' --type=merge -p '"
    # A cluster that got auth without tls asks its clients for no certificate.
    - name: effect
      expression: >-
        'auth' in variables.turnedOff && !('tls' in variables.isSet) && oldObject.?status.?defaultTls.orValue('') != 'Mutual' ?
          ' and let any client read and change the data' : ''
    # Tenants need auth. Certificate users need tls, and a merge patch cannot edit a list, so there is no command for them.
    - name: turnOff
      expression: >-
        'tls' in variables.turnedOff && !('auth' in variables.turnedOff) &&
          oldObject.spec.?auth.?users.orValue([]).exists(user, user.?authentication.orValue('Password') != 'Password') ? '' :
        ', or run ' + variables.patch + '\'{"spec":{' + variables.turnedOff.map(name, '"' + name + '":null,').join() +
        ('auth' in variables.turnedOff && has(oldObject.spec.tenants) ? '"tenants":null,' : '') + '"disable":[' +
        variables.sections.filter(name, name in variables.wasListed || name in variables.turnedOff).map(name, '"' + name + '"').join(',') +
        ']}}\'`'
    {{- include "kvorum.rollbackAdvice" . | nindent 4 }}
    # Helm keeps the live size through lookup. Argo CD renders the chart without it.
    - name: omitsSize
      expression: >-
        oldObject != null && variables.release == '' &&
          string(oldObject.metadata.?annotations[?'kvorum.dev/chart-fields'].orValue('')).contains('replicas') &&
          !string(object.metadata.?annotations[?'kvorum.dev/chart-fields'].orValue('replicas')).contains('replicas')
    # The annotation ends with the revision of the release, so Helm 3 sends it even if it skips the sections.
    - name: enabled
      expression: "string(object.metadata.?annotations[?'kvorum.dev/chart-enables'].orValue(''))"
    - name: skipped
      expression: >-
        variables.sections.filter(name, variables.enabled.contains(name) && !(name in variables.isSet) && oldObject != null &&
          variables.enabled != string(oldObject.metadata.?annotations[?'kvorum.dev/chart-enables'].orValue('')))
  validations:
    - expression: "variables.skipped.size() == 0"
      messageExpression: >-
        'the chart values set ' + variables.skipped.join(' and ') + ', but Helm 3 has not sent that, because its record of the release already has it. ' +
        'This follows a failed rollback, or an edit with kubectl: upgrade once with values that omit it and match the cluster, and then set it again'
      message: "Helm 3 has not sent a protection that the chart values set: upgrade once with values that omit it, and then set it again"
      reason: Forbidden
    - expression: "!variables.omitsSize || object.spec.replicas >= oldObject.spec.replicas"
      messageExpression: >-
        'the chart values no longer set replicas, which would scale the cluster in from ' + string(oldObject.spec.replicas) + ' to ' +
        string(object.spec.replicas) + ' members: set replicas to the size that you want'
      message: "the chart values no longer set replicas, which would scale the cluster in: set replicas to the size that you want"
      reason: Forbidden
    - expression: "variables.dropped.size() == 0"
      messageExpression: >-
        'this update omits ' + variables.dropped.map(name, 'spec.' + name).join(' and ') +
        ', and an omission turns no protection off: keep the section as it is, for example by passing Helm the same values. To turn it off' +
        variables.effect + ', list it in spec.disable' + variables.turnOff + variables.rollbackAdvice
      message: "this update omits spec.tls, spec.auth or spec.networkPolicy: keep the section as it is, or list it in spec.disable"
      reason: Forbidden
    - expression: "variables.turnedOn.size() == 0"
      messageExpression: >-
        'spec.' + variables.turnedOn[0] + ' is set, but spec.disable still lists it: to turn it on, remove it from that list in your manifest, or run ' +
        variables.patch + '\'{"spec":{"disable":[' +
        variables.wasListed.filter(name, !(name in variables.turnedOn)).map(name, '"' + name + '"').join(',') + ']}}\'`' +
        ', and then apply or sync again' + variables.rollbackAdvice
      message: "a section is set, but spec.disable still lists it: remove it from that list"
      reason: Forbidden
    - expression: "variables.conflicts.size() == 0"
      messageExpression: >-
        'spec.' + variables.conflicts[0] + ' is set, and spec.disable lists it: remove it from that list to keep it. To turn it off' + variables.effect +
        ', remove the section, which in Helm is --set ' + variables.conflicts[0] + '=null' +
        (variables.conflicts[0] in variables.wasSet ? variables.turnOff : '')
      message: "a section is set, and spec.disable lists it: remove one of them"
      reason: Forbidden
---
{{ include "kvorum.binding" (list . "section-protection") }}
---
# Only spec.disable removes or weakens a schedule's encryption.
{{ include "kvorum.policy" (list . "encryption-protection") }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [kvorumbackupschedules]
  variables:
    # With AES256, whoever may read the bucket reads the data. KMS also takes access to the key, and Age the private key.
    - name: strength
      expression: "{'': 0, 'AES256': 1, 'KMS': 2, 'Age': 3}"
    - name: current
      expression: "string(object.spec.store.?encryption.?type.orValue(''))"
    - name: previous
      expression: "oldObject == null ? '' : string(oldObject.spec.store.?encryption.?type.orValue(''))"
    - name: isListed
      expression: "'encryption' in object.spec.?disable.orValue([])"
    - name: wasListed
      expression: "oldObject != null && 'encryption' in oldObject.spec.?disable.orValue([])"
    - name: patch
      expression: "'`kubectl patch kvorumbackupschedules ' + object.metadata.name + ' -n ' + request.namespace + ' --type=merge -p '"
    - name: weakened
      expression: >-
        variables.current == '' ? 'null' : '{"type":"' + variables.current + '","recipients":null,"identitySecret":null,"serverSide":null' +
        (variables.current == 'KMS' ? '}' : ',"kmsKeyId":null}')
  validations:
    - expression: "variables.isListed || variables.strength[variables.current] >= variables.strength[variables.previous]"
      messageExpression: >-
        (variables.current == '' ? 'this update omits spec.store.encryption, which has the type ' + variables.previous :
          'this update weakens spec.store.encryption from the type ' + variables.previous + ' to ' + variables.current) +
        ': keep the section as it is. If you intend this, list encryption in spec.disable, or run ' + variables.patch +
        '\'{"spec":{"disable":["encryption"],"store":{"encryption":' + variables.weakened + '}}}\'`'
      message: "this update removes or weakens spec.store.encryption: keep it, or list encryption in spec.disable"
      reason: Forbidden
    # An entry that stayed in the list would let the next omission through. It may remain beside the weaker type that it allowed.
    - expression: >-
        !variables.isListed || (variables.current == 'Age' ? variables.previous == 'Age' && variables.wasListed :
          oldObject == null || variables.strength[variables.current] <= variables.strength[variables.previous])
      messageExpression: >-
        'spec.store.encryption has the type ' + variables.current + ', but spec.disable lists encryption: remove one of them from your manifest' +
        (variables.wasListed ? '. To turn encryption on, run ' + variables.patch + '\'{"spec":{"disable":[]}}\'`' : '')
      message: "spec.store.encryption is set, but spec.disable lists encryption: remove one of them"
      reason: Forbidden
---
{{ include "kvorum.binding" (list . "encryption-protection") }}
---
# A retention of 1m to 24m could be meant as months. The CRD rejects it in a new schedule, and a stored value stays.
{{ include "kvorum.policy" (list . "short-retention") }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [kvorumbackupschedules]
  variables:
    - name: current
      expression: "object.spec.?retention.?maxAge.orValue(null)"
    - name: previous
      expression: "oldObject.spec.?retention.?maxAge.orValue(null)"
  validations:
    - expression: >-
        variables.current == null || variables.current == variables.previous ||
        !string(variables.current).matches('^([1-9]|1[0-9]|2[0-4])m$')
      messageExpression: >-
        'spec.retention.maxAge is ' + string(variables.current) +
        ', which means minutes: use days for months, such as 186d for 6 months, or at least 25m'
      message: "spec.retention.maxAge is a number of minutes: use days for months, or at least 25m"
      reason: Forbidden
---
{{ include "kvorum.binding" (list . "short-retention") }}
---
# A finished restore is never repeated, so another point in spec.bootstrap.restore would leave the cluster Ready with the wrong data.
{{ include "kvorum.policy" (list . "restore-point") }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [kvorumclusters]
  matchConditions:
    - name: is-restored
      expression: "oldObject.?status.?restore.?phase.orValue('') == 'Completed'"
    - name: has-section
      expression: "object.?spec.?bootstrap.?restore.orValue(null) != null"
  variables:
    - name: restore
      expression: "object.spec.bootstrap.restore"
    - name: result
      expression: "oldObject.status.restore"
    # The new and the old point, each as a field and its value.
    - name: points
      expression: >-
        [object, oldObject].map(cluster, cluster.spec.?bootstrap.?restore.orValue({})).map(restore,
          restore.?backup.?name.hasValue() ? 'backup ' + restore.backup.name :
          restore.?backupId.orValue(null) != null ? 'backupId ' + restore.backupId :
          restore.?snapshot.orValue(null) != null ? 'snapshot ' + restore.snapshot :
          restore.?toRevision.orValue(null) != null ? 'toRevision ' + string(restore.toRevision) :
          restore.?toTime.orValue(null) != null ? 'toTime ' + restore.toTime : '')
    # The format date-time admits more than timestamp() parses.
    - name: times
      expression: >-
        variables.points.map(point,
          point.matches('^toTime [1-8][-0-9]{9}T[:0-9]{8}([.][0-9]+)?(Z|[-+][01][0-9]:[0-5][0-9])$') ? point.split(' ')[1] : '')
    # A revision or a time can occur in several histories.
    - name: histories
      expression: "[object, oldObject].map(cluster, cluster.spec.?bootstrap.?restore.?history.orValue(null))"
    - name: isSamePoint
      expression: >-
        (null in variables.histories || variables.histories[0] == variables.histories[1]) && (variables.points[0] == variables.points[1] ||
          !('' in variables.times) && timestamp(variables.times[0]) == timestamp(variables.times[1]))
    - name: field
      expression: "variables.points[0].split(' ')[0]"
    # The revert of a removal selects what was restored. The status cannot show that for adopted volumes, or after a restore in place.
    - name: mayBeRestored
      expression: >-
        !has(variables.result.source) || oldObject.status.?inPlaceRestore.?firstOrdinal.hasValue() || (
          variables.field == 'backup' ? variables.result.source == 'KvorumBackup ' + variables.restore.backup.name :
          variables.field == 'toRevision' ? variables.result.?revision.orValue(0) == variables.restore.toRevision :
          variables.field == 'toTime' ?
            variables.times[0] != '' && has(variables.result.time) && timestamp(variables.result.time) <= timestamp(variables.times[0]) :
          variables.result.source.startsWith(variables.restore[variables.field] + ' in '))
    - name: hasNoEffect
      expression: >-
        variables.restore.?ifAvailable.orValue(false) == true &&
        (!has(variables.result.source) || oldObject.spec.?bootstrap.?restore.orValue(null) == null)
    - name: flags
      expression: >-
        variables.field == 'backup' ? '--backup=' + variables.restore.backup.name :
        !variables.restore.?schedule.?name.hasValue() || variables.field != 'toRevision' && variables.times[0] == '' ? '' :
        '--schedule=' + variables.restore.schedule.name + (variables.field == 'toTime' ? ' --to-time=' : ' --to-revision=') +
        variables.points[0].split(' ')[1] + (variables.restore.?history.orValue(null) != null ? ' --history=' + variables.restore.history : '')
    {{- include "kvorum.rollbackAdvice" . | nindent 4 }}
  validations:
    - expression: >-
        variables.points[0] == '' || variables.isSamePoint || variables.hasNoEffect || variables.points[1] == '' && variables.mayBeRestored
      messageExpression: >-
        'spec.bootstrap.restore.' + variables.field + ' selects another point, but the restore has finished and is not repeated: revert or remove that field. ' +
        'To replace the data, restore in place with spec.recovery.restore' + (variables.flags == '' ? '' :
          ', or run `kubectl kvorum restore ' + object.metadata.name + ' -n ' + request.namespace + ' --in-place ' + variables.flags + '`') + variables.rollbackAdvice
      message: "spec.bootstrap.restore selects another point, but the restore has finished: revert that, and restore in place with spec.recovery.restore"
      reason: Forbidden
---
{{ include "kvorum.binding" (list . "restore-point") }}
---
# In YAML, a key whose lines were deleted is null, and Kubernetes treats null as a removal. A server-side apply stores the
# null. A client-side apply removes the section, and shows the null only in its copy of the manifest.
{{ include "kvorum.policy" (list . "null-sections") }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [UPDATE]
        resources: [kvorumbackupschedules]
  variables:
    - name: applied
      expression: >-
        [object, oldObject].map(resource,
          string(resource.metadata.?annotations[?'kubectl.kubernetes.io/last-applied-configuration'].orValue('')))
    - name: nulled
      expression: >-
        ['archive', 'drill'].filter(name,
          name in oldObject.spec && oldObject.spec[name] != null &&
          (name in object.spec ? object.spec[name] == null :
            variables.applied[0] != variables.applied[1] && variables.applied[0].contains('"' + name + '":null')))
  validations:
    - expression: "variables.nulled.size() == 0"
      messageExpression: >-
        'spec.' + variables.nulled[0] + ' has no value, which would turn it off: write {} to keep it. To turn it off, remove the key, or run ' +
        '`kubectl patch kvorumbackupschedules ' + object.metadata.name + ' -n ' + request.namespace + ' --type=merge -p \'{"spec":{' +
        variables.nulled.map(name, '"' + name + '":null').join(',') + '}}\'`'
      message: "a section of the spec has no value, which would turn it off: write {} to keep it, or remove the key"
      reason: Forbidden
---
{{ include "kvorum.binding" (list . "null-sections") }}
---
# Rejects the Pod of a retired member, which would serve its old data behind the client Service. A backup tool such as Velero
# creates Pods without owners, and the operator never does. Without a KvorumCluster, every Pod is admitted.
{{ include "kvorum.policy" (list . "member-protection") }}
spec:
  # The API server looks for the cluster before it evaluates the match conditions, so Fail could block the operator's own Pods.
  failurePolicy: Ignore
  paramKind:
    apiVersion: kvorum.dev/v1alpha1
    kind: KvorumCluster
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: kvorum.dev/cluster, operator: Exists}
        - {key: kvorum.dev/member, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  matchConditions:
    - name: has-no-owner
      expression: "object.metadata.?ownerReferences.orValue([]).size() == 0"
    - name: is-its-cluster
      expression: "params.metadata.name == object.metadata.labels['kvorum.dev/cluster']"
  variables:
    - name: member
      expression: "object.metadata.labels['kvorum.dev/member']"
    # A restore in place has no cluster ID between the stop of the old members and the bootstrap of the new ones.
    - name: isEstablished
      expression: "params.?status.?clusterId.hasValue() || params.?status.?inPlaceRestore.?current.hasValue()"
    - name: entries
      expression: "params.?status.?members.orValue([])"
    # A removed member keeps an entry with the role Unlisted while it has a Pod. All have that role until one of them responds.
    - name: isMember
      expression: >-
        variables.entries.exists(entry, entry.name == variables.member &&
          (entry.role != 'Unlisted' || variables.entries.all(other, other.role == 'Unlisted')))
    - name: isQuarantined
      expression: "params.?status.?quarantined.orValue([]).exists(volume, volume.name == variables.member)"
  validations:
    - expression: "!variables.isQuarantined && (variables.isMember || !variables.isEstablished)"
      messageExpression: >-
        variables.member + ' is not a member of KvorumCluster ' + params.metadata.name + ', so this Pod could serve outdated data. ' +
        'The operator creates the Pods that the cluster needs. To inspect the volume, use a Pod without labels that start with kvorum.dev/'
      message: "this Pod is not a member of its KvorumCluster: to inspect the volume, use a Pod without labels that start with kvorum.dev/"
      reason: Forbidden
---
{{ include "kvorum.clusterBinding" (list . "member-protection") }}
---
# The same for a retired PVC whose KvorumCluster is absent or has no status yet, as during the restore of an export.
{{ include "kvorum.policy" (list . "retired-member-protection") }}
spec:
  failurePolicy: Ignore
  paramKind:
    apiVersion: v1
    kind: PersistentVolumeClaim
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: kvorum.dev/cluster, operator: Exists}
        - {key: kvorum.dev/member, operator: Exists}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE]
        resources: [pods]
  matchConditions:
    - name: has-no-owner
      expression: "object.metadata.?ownerReferences.orValue([]).size() == 0"
    - name: is-its-volume
      expression: "params.metadata.name == object.metadata.labels['kvorum.dev/member']"
  validations:
    - expression: "params.metadata.?annotations[?'kvorum.dev/retired'].orValue('') != 'true'"
      messageExpression: >-
        'PVC ' + params.metadata.name + ' is retired, so this Pod could serve outdated data. ' +
        'The operator creates the Pods that the cluster needs. To inspect the volume, use a Pod without labels that start with kvorum.dev/'
      message: "this Pod's PVC is retired: to inspect the volume, use a Pod without labels that start with kvorum.dev/"
      reason: Forbidden
---
{{ include "kvorum.clusterBinding" (list . "retired-member-protection") }}
{{- end }}
