# The Kvorum operator, its RBAC rules and the CRDs. Rendered by manifests/release/render.sh; do not edit.
#   kubectl apply --server-side -f install.yaml
# To remove the operator, delete its namespace. `kubectl delete -f` on this file also deletes all clusters.
apiVersion: v1
kind: Namespace
metadata:
  name: kvorum-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
# Source: kvorum-operator/templates/serviceaccount.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: kvorum-operator
  namespace: "kvorum-system"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
automountServiceAccountToken: true

---
# Source: kvorum-operator/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
  labels:
    app.kubernetes.io/version: 0.8.0
  name: kvorumbackups.kvorum.dev
spec:
  group: kvorum.dev
  names:
    categories:
    - kvorum
    kind: KvorumBackup
    plural: kvorumbackups
    shortNames:
    - kvb
    singular: kvorumbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.conditions[?(@.type=='Succeeded')].reason
      name: Reason
      type: string
    - jsonPath: .status.revision
      name: Revision
      type: integer
    - jsonPath: .status.sizeBytes
      name: Bytes
      type: integer
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.backupId
      name: Backup-ID
      priority: 1
      type: string
    - jsonPath: .status.history
      name: History
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: One verified backup of a KvorumCluster. Deleting this resource
          does not delete the stored backup.
        properties:
          spec:
            description: What to back up, and where to store it.
            properties:
              accept:
                description: Refusals to override. `Plaintext` stores the backup without
                  `Age` encryption although the previous backup has it. A schedule
                  sets this while its `spec.disable` lists `encryption`.
                items:
                  description: A reason for which a backup is refused unless its `spec.accept`
                    lists it.
                  enum:
                  - Plaintext
                  type: string
                maxItems: 1
                type: array
              backoffLimit:
                default: 3
                description: Number of retries after a failed attempt. The delay starts
                  at 10 seconds and doubles, up to 320 seconds. Defaults to 3.
                format: int32
                maximum: 20
                minimum: 0
                type: integer
              clusterName:
                description: Name of the KvorumCluster in the same namespace. Immutable.
                maxLength: 40
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: spec.clusterName is immutable; create another KvorumBackup
                  rule: self == oldSelf
              format:
                description: Format of the stored backup. `Auto`, the default, stores
                  a packed backup from feature level 5. `Etcd` stores an etcd snapshot,
                  which costs more CPU and memory, but which `zstd -d` unpacks without
                  `kvorumctl`.
                enum:
                - Auto
                - Etcd
                - null
                nullable: true
                type: string
              pod:
                default: {}
                description: Settings for the backup Pod. A change replaces a Pod
                  that has not started yet.
                properties:
                  affinity:
                    description: Scheduling affinity of the Pod.
                    nullable: true
                    properties:
                      nodeAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                preference:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                weight:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            properties:
                              nodeSelectorTerms:
                                items:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                type: array
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                podAffinityTerm:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    namespaces:
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                labelSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                namespaces:
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                      podAntiAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                podAffinityTerm:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    namespaces:
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                labelSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                namespaces:
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                  annotations:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Extra Pod annotations.
                    maxProperties: 32
                    type: object
                  env:
                    description: Extra environment variables, such as `HTTPS_PROXY`.
                    items:
                      description: EnvVar represents an environment variable present
                        in a Container.
                      properties:
                        name:
                          description: Name of the environment variable. May consist
                            of any printable ASCII characters except '='.
                          type: string
                        value:
                          description: 'Variable references $(VAR_NAME) are expanded
                            using the previously defined environment variables in
                            the container and any service environment variables. If
                            a variable cannot be resolved, the reference in the input
                            string will be unchanged. Double $$ are reduced to a single
                            $, which allows for escaping the $(VAR_NAME) syntax: i.e.
                            "$$(VAR_NAME)" will produce the string literal "$(VAR_NAME)".
                            Escaped references will never be expanded, regardless
                            of whether the variable exists or not. Defaults to "".'
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value.
                            Cannot be used if value is not empty.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select from the ConfigMap's
                                    Data field. Keys in the BinaryData field are not
                                    currently propagated to container env vars.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is
                                    effectively required, but due to backwards compatibility
                                    is allowed to be empty. Instances of this type
                                    with an empty value here are almost certainly
                                    wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its
                                    key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: 'Selects a field of the pod: supports metadata.name,
                                metadata.namespace, `metadata.labels[''<KEY>'']`,
                                `metadata.annotations[''<KEY>'']`, spec.nodeName,
                                spec.serviceAccountName, status.hostIP, status.podIP,
                                status.podIPs.'
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath
                                    is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the
                                    specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file.
                                Requires the EnvFiles feature gate to be enabled.
                              properties:
                                key:
                                  description: The key within the env file. An invalid
                                    key will prevent the pod from starting. The keys
                                    defined within a source may consist of any printable
                                    ASCII characters except '='. During Alpha stage
                                    of the EnvFiles feature gate, the key size is
                                    limited to 128 characters.
                                  type: string
                                optional:
                                  description: |-
                                    Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                    If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                  type: boolean
                                path:
                                  description: The path within the volume from which
                                    to select the file. Must be relative and may not
                                    contain the '..' path or start with '..'.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing
                                    the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: 'Selects a resource of the container: only
                                resources limits and requests (limits.cpu, limits.memory,
                                limits.ephemeral-storage, requests.cpu, requests.memory
                                and requests.ephemeral-storage) are currently supported.'
                              properties:
                                containerName:
                                  description: 'Container name: required for volumes,
                                    optional for env vars'
                                  type: string
                                divisor:
                                  description: Specifies the output format of the
                                    exposed resources, defaults to "1"
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: 'Required: resource to select'
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's
                                namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.  Must
                                    be a valid secret key.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is
                                    effectively required, but due to backwards compatibility
                                    is allowed to be empty. Instances of this type
                                    with an empty value here are almost certainly
                                    wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key
                                    must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    maxItems: 32
                    type: array
                  image:
                    description: Container image with `kvorumctl`. Defaults to the
                      image of the cluster's members.
                    maxLength: 512
                    minLength: 1
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Extra Pod labels. The operator's labels take precedence,
                      and labels under `kvorum.dev/` are ignored.
                    maxProperties: 32
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Labels that a node must have to run the Pod. Defaults
                      to the cluster's node selector.
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: PriorityClass of the Pod.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  resources:
                    description: CPU and memory requests and limits. Defaults to requests
                      of `50m` and `128Mi`, and the members' limits.
                    nullable: true
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: Name must match the name of one entry in
                                pod.spec.resourceClaims of the Pod where this field
                                is used. It makes that resource available inside a
                                container.
                              type: string
                            request:
                              description: Request is the name chosen for a request
                                in the referenced claim. If empty, everything from
                                the claim is made available, otherwise only the result
                                of this request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                        description: 'Limits describes the maximum amount of compute
                          resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                      requests:
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                        description: 'Requests describes the minimum amount of compute
                          resources required. If Requests is omitted for a container,
                          it defaults to Limits if that is explicitly specified, otherwise
                          to an implementation-defined value. Requests cannot exceed
                          Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                  serviceAccountName:
                    description: ServiceAccount of the Pod, for workload identity.
                      Defaults to that of the cluster's members. Its Kubernetes API
                      token is never mounted.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  tolerations:
                    description: Node taints that the Pod tolerates. Defaults to the
                      cluster's tolerations.
                    items:
                      description: The pod this Toleration is attached to tolerates
                        any taint that matches the triple <key,value,effect> using
                        the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match.
                            Empty means match all taint effects. When specified, allowed
                            values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies
                            to. Empty means match all taint keys. If the key is empty,
                            operator must be Exists; this combination means to match
                            all values and all keys.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to
                            the value. Valid operators are Exists, Equal, Lt, and
                            Gt. Defaults to Equal. Exists is equivalent to wildcard
                            for value, so that a pod can tolerate all taints of a
                            particular category. Lt and Gt perform numeric comparisons
                            (requires feature gate TaintTolerationComparisonOperators).
                          type: string
                        tolerationSeconds:
                          description: TolerationSeconds represents the period of
                            time the toleration (which must be of effect NoExecute,
                            otherwise this field is ignored) tolerates the taint.
                            By default, it is not set, which means tolerate the taint
                            forever (do not evict). Zero and negative values will
                            be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches
                            to. If the operator is Exists, the value should be empty,
                            otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                type: object
              retention:
                description: Retention to apply to the backups of `scheduleName` after
                  this one is verified. Set by the schedule.
                nullable: true
                properties:
                  keepLast:
                    description: Number of most recent backups to keep, regardless
                      of `maxAge`.
                    format: int32
                    maximum: 10000
                    minimum: 1
                    nullable: true
                    type: integer
                  maxAge:
                    description: 'Period to keep restorable, regardless of `keepLast`,
                      in minutes, hours or days: `90m`, `36h` or `30d`. `1m` to `24m`
                      could be meant as months, so they delete nothing, and a schedule
                      rejects them.'
                    maxLength: 16
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''spec.retention.maxAge is '' + self + '':
                        must be 1 to 99999 minutes, hours or days, such as 36h or
                        30d'''
                      rule: self.matches('^[1-9][0-9]{0,4}[mhd]$')
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-validations:
                - message: 'spec.retention is empty: set keepLast or maxAge, or remove
                    it to keep all backups'
                  rule: has(self.keepLast) || has(self.maxAge)
              scheduleName:
                description: Schedule whose retention may delete the stored backup.
                  Set by the schedule. A backup without it is never deleted from the
                  store.
                maxLength: 63
                minLength: 1
                nullable: true
                pattern: ^[a-z0-9][-a-z0-9.]*$
                type: string
              store:
                description: Where to store the backup. Immutable.
                properties:
                  caSecret:
                    description: Secret whose `ca.crt` verifies the endpoint. Defaults
                      to the public root certificates.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  credentialsSecret:
                    description: 'Secret whose keys become environment variables:
                      `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, `GOOGLE_SERVICE_ACCOUNT_KEY`,
                      or `AZURE_STORAGE_ACCOUNT_NAME` and `AZURE_STORAGE_ACCOUNT_KEY`.'
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  encryption:
                    description: Encryption of new objects, by Kvorum or by S3. Defaults
                      to the bucket's setting.
                    nullable: true
                    properties:
                      identitySecret:
                        description: Secret whose key `identity` holds private keys,
                          as `age-keygen` writes them. Only the Pods of drills, restores
                          and the plugin's `history`, `diff` and `undo` mount it.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      kmsKeyId:
                        description: ID or ARN of the KMS key. Defaults to the account's
                          key for S3.
                        maxLength: 2048
                        minLength: 1
                        nullable: true
                        type: string
                      recipients:
                        description: Public keys to encrypt to, as `age-keygen -y`
                          prints them. The private key of any one decrypts the data.
                        items:
                          maxLength: 2048
                          type: string
                        maxItems: 20
                        minItems: 1
                        type: array
                        x-kubernetes-validations:
                        - message: 'store.encryption.recipients: each must be a public
                            key that starts with age1, as age-keygen -y prints it'
                          rule: self.all(key, key.matches('^age1([02-9ac-hj-np-z]{58}|pq1[02-9ac-hj-np-z]+)$'))
                      serverSide:
                        description: 'S3 server-side encryption to request in addition
                          to `Age`: `AES256` or `KMS`.'
                        maxLength: 6
                        nullable: true
                        pattern: ^(AES256|KMS)$
                        type: string
                      type:
                        description: '`Age` encrypts to `recipients` before the upload,
                          in any store. `AES256` uses keys managed by S3 (SSE-S3).
                          `KMS` uses a KMS key (SSE-KMS).'
                        enum:
                        - AES256
                        - KMS
                        - Age
                        type: string
                    required:
                    - type
                    type: object
                    x-kubernetes-map-type: atomic
                    x-kubernetes-validations:
                    - message: store.encryption.kmsKeyId requires type KMS; change
                        the type or remove the key
                      rule: '!has(self.kmsKeyId) || self.type == ''KMS'' || (has(self.serverSide)
                        && self.serverSide == ''KMS'')'
                    - message: store.encryption.recipients, identitySecret and serverSide
                        require type Age; change the type or remove them
                      rule: self.type == 'Age' || !(has(self.recipients) || has(self.identitySecret)
                        || has(self.serverSide))
                  endpoint:
                    description: URL of a compatible or private service, such as `https://s3.example.com:9000`.
                      Defaults to the cloud provider's endpoint.
                    maxLength: 1024
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: store.endpoint must be http[s]://HOST[:PORT][/PATH],
                        without credentials or a query
                      rule: self.matches('^https?://[^/?#@ ]+(/[^?# ]*)?$')
                  persistentVolumeClaim:
                    description: Existing PVC in the same namespace to use instead
                      of an object store.
                    nullable: true
                    properties:
                      claimName:
                        description: Name of the PVC. The operator never creates or
                          deletes it.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      path:
                        description: Relative path in the volume, such as `prod/db`.
                          Defaults to the volume's root.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''store.persistentVolumeClaim.path is
                            '' + self + '': must be a relative path such as prod/db,
                            with no part that starts with a dot'''
                          rule: self.matches('^[-A-Za-z0-9_][-A-Za-z0-9_.]*(/[-A-Za-z0-9_][-A-Za-z0-9_.]*)*$')
                    required:
                    - claimName
                    type: object
                    x-kubernetes-map-type: atomic
                  region:
                    description: Region of the S3 bucket. Defaults to the variable
                      `AWS_REGION`, or else `us-east-1`.
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    pattern: ^[-A-Za-z0-9_]+$
                    type: string
                  timeoutSeconds:
                    description: Seconds that a request to an object store may stall.
                      Raise it for a slow link. Defaults to 30.
                    format: int32
                    maximum: 3600
                    minimum: 1
                    nullable: true
                    type: integer
                  url:
                    description: 'Bucket and prefix: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`
                      or `az://CONTAINER/PREFIX`. Give each cluster its own prefix.'
                    maxLength: 1024
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: store.url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX
                        or az://CONTAINER/PREFIX, without credentials or a query
                      rule: self.matches('^(s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*(/[^?#]*)?$')
                  virtualHostedStyle:
                    default: false
                    description: Addresses the S3 bucket by host name instead of by
                      path. The bucket is added to the host name of `endpoint`, unless
                      that name already begins with the bucket and a dot. Defaults
                      to false.
                    type: boolean
                  workloadIdentity:
                    default: false
                    description: Gets credentials from the cloud identity of `pod.serviceAccountName`
                      or of the node. Defaults to false.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: set exactly one of store.url and store.persistentVolumeClaim
                  rule: has(self.url) != has(self.persistentVolumeClaim)
                - message: store.endpoint, credentialsSecret, caSecret and workloadIdentity
                    require store.url; remove them
                  rule: has(self.url) || !(has(self.endpoint) || has(self.credentialsSecret)
                    || has(self.caSecret) || self.workloadIdentity)
                - message: 'store.url needs credentials: set store.credentialsSecret
                    or store.workloadIdentity'
                  rule: '!has(self.url) || has(self.credentialsSecret) || self.workloadIdentity'
                - message: store.region, virtualHostedStyle and server-side encryption
                    require an s3:// URL; remove them and configure the bucket or
                    volume instead
                  rule: '!(has(self.region) || self.virtualHostedStyle || (has(self.encryption)
                    && (self.encryption.type != ''Age'' || has(self.encryption.serverSide))))
                    || (has(self.url) && self.url.startsWith(''s3://''))'
              timeoutSeconds:
                default: 3600
                description: Seconds from `status.startTime` until an unfinished backup
                  fails, including waits and retries. Defaults to 3600.
                format: int32
                maximum: 86400
                minimum: 10
                type: integer
            required:
            - clusterName
            - store
            type: object
            x-kubernetes-validations:
            - message: spec.retention requires spec.scheduleName; set retention on
                a KvorumBackupSchedule instead
              rule: '!has(self.retention) || has(self.scheduleName)'
            - message: 'spec.store.encryption.type is Age: list at least one public
                key in spec.store.encryption.recipients'
              rule: '!has(self.store.encryption) || self.store.encryption.type !=
                ''Age'' || has(self.store.encryption.recipients)'
          status:
            default:
              observedGeneration: -1
            description: Progress and result of the backup. Only the operator writes
              it.
            nullable: true
            properties:
              adopted:
                description: True if this resource took no snapshot, but verified
                  the stored backup that its annotation `kvorum.dev/backup-id` names.
                type: boolean
              backupId:
                description: Name of the backup in the store.
                nullable: true
                type: string
              clusterId:
                description: ID of the cluster, in hexadecimal.
                nullable: true
                type: string
              completionTime:
                description: When the backup succeeded or failed.
                format: date-time
                nullable: true
                type: string
              conditions:
                description: '`Succeeded` is `Unknown` until the backup finishes,
                  and explains any wait. `Pruned` reports the result of `spec.retention`.'
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              encrypted:
                description: True if the stored backup is encrypted with age. It was
                  then verified by the hash of its ciphertext, and not decrypted.
                type: boolean
              failedAttempts:
                default: 0
                description: Number of attempts that have failed.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                type: integer
              history:
                description: ID of the history that the backup belongs to.
                nullable: true
                type: string
              lastFailure:
                description: The most recent failed attempt.
                nullable: true
                properties:
                  message:
                    description: Human-readable explanation.
                    type: string
                  reason:
                    description: Machine-readable reason in CamelCase.
                    type: string
                  time:
                    description: When the operator observed the failure.
                    format: date-time
                    type: string
                required:
                - message
                - reason
                - time
                type: object
              observedGeneration:
                default: 0
                description: Generation of the spec that this status describes; -1
                  before the first reconcile.
                format: int64
                type: integer
              oldestRetainedTime:
                description: Snapshot time of the schedule's oldest backup of this
                  history that remained in the store after retention.
                format: date-time
                nullable: true
                type: string
              phase:
                description: Summary of the progress. `Succeeded` and `Failed` are
                  final.
                enum:
                - Pending
                - Running
                - Succeeded
                - Failed
                - null
                nullable: true
                type: string
              podName:
                description: Pod of the latest attempt. If the backup fails, an exited
                  Pod is kept for an hour.
                nullable: true
                type: string
              revision:
                description: Revision of the snapshot.
                format: int64
                nullable: true
                type: integer
              sizeBytes:
                description: Size of the compressed snapshot, in bytes.
                format: int64
                nullable: true
                type: integer
              snapshotTime:
                description: When the snapshot was taken.
                format: date-time
                nullable: true
                type: string
              startTime:
                description: When the operator first processed this resource.
                format: date-time
                nullable: true
                type: string
              suspect:
                description: Why the data may be wrong, such as a CORRUPT alarm. A
                  suspect backup does not count as the last successful one, and deletes
                  no older backup.
                nullable: true
                type: string
              unrelatedHistories:
                description: Histories in the store that the cluster did not continue
                  at the time of the backup. Absent if the store was not checked.
                nullable: true
                properties:
                  count:
                    description: Number of unrelated histories, including those that
                      `newest` omits.
                    format: int64
                    type: integer
                  newest:
                    description: The newest of them, newest first. `kvorumctl backup
                      list` shows all.
                    items:
                      description: The newest point of one history.
                      properties:
                        id:
                          description: 'ID of the history: 16 hexadecimal digits.'
                          type: string
                        revision:
                          description: Newest stored revision.
                          format: int64
                          type: integer
                        snapshotBytes:
                          description: Uncompressed size of the newest backup, in
                            bytes.
                          format: int64
                          type: integer
                        time:
                          description: Time of the newest stored point.
                          format: date-time
                          type: string
                      required:
                      - id
                      - revision
                      - snapshotBytes
                      - time
                      type: object
                    type: array
                  openRole:
                    description: A history whose role is undeclared. Until it has
                      one, a restore may have to ask which history to choose.
                    nullable: true
                    properties:
                      doubt:
                        default: Source
                        description: '`Source` if it has the original''s data, `Schedule`
                          if it only shares a schedule with it, and `Replaced` if
                          the original has replaced it.'
                        enum:
                        - Source
                        - Schedule
                        - Replaced
                        type: string
                      history:
                        description: ID of the history to declare with `kubectl kvorum
                          declare`.
                        type: string
                      original:
                        description: ID of the history that it replaces or copies.
                        type: string
                      token:
                        description: 'A KvorumBackup with the annotation `kvorum.dev/confirm:
                          replace-TOKEN` or `copy-TOKEN` declares the role. Each token
                          counts once. Absent if the cluster runs Kvorum 0.7.'
                        type: string
                    required:
                    - history
                    - original
                    type: object
                  updateTime:
                    description: When the operator last changed this report.
                    format: date-time
                    type: string
                required:
                - count
                - updateTime
                type: object
            type: object
            x-kubernetes-map-type: atomic
        required:
        - spec
        title: KvorumBackup
        type: object
        x-kubernetes-validations:
        - message: metadata.name must be at most 200 characters because Pod names
            derive from it
          rule: self.metadata.name.size() <= 200
        - fieldPath: .spec.store
          message: spec.store is immutable; create another KvorumBackup
          rule: self.spec.store == oldSelf.spec.store
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: kvorum-operator/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
  labels:
    app.kubernetes.io/version: 0.8.0
  name: kvorumbackupschedules.kvorum.dev
spec:
  group: kvorum.dev
  names:
    categories:
    - kvorum
    kind: KvorumBackupSchedule
    plural: kvorumbackupschedules
    shortNames:
    - kvbs
    singular: kvorumbackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterName
      name: Cluster
      type: string
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .status.conditions[?(@.type=='Archiving')].status
      name: Archiving
      type: string
    - jsonPath: .status.lastSuccessfulTime
      name: Last-Success
      type: date
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=='RestoreVerified')].status
      name: Verified
      priority: 1
      type: string
    - jsonPath: .status.nextScheduleTime
      name: Next
      priority: 1
      type: string
    - jsonPath: .status.recoverableWindow.firstTime
      name: Recoverable-From
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: Periodic backups and continuous archiving of a KvorumCluster.
          Deleting this resource does not delete stored backups.
        properties:
          spec:
            description: When and where to back up a cluster. Backups of one schedule
              never overlap.
            properties:
              acknowledgedHistories:
                description: IDs of unrelated histories that you expect in the store,
                  from `status.unrelatedHistories`. Any other one keeps a new cluster
                  from starting empty, and makes the condition `HistoriesKnown` false.
                  A restore passes over them. Quote each ID. This field deletes nothing.
                items:
                  maxLength: 16
                  pattern: ^[0-9a-f]{16}$
                  type: string
                maxItems: 256
                type: array
              archive:
                description: Archives every change, for point-in-time recovery. Set
                  it to `{}` to enable it.
                nullable: true
                properties:
                  flushIntervalSeconds:
                    default: 5
                    description: Longest time that a change waits before it is uploaded,
                      in seconds. Lower values lose fewer writes in a disaster, but
                      create more objects. Defaults to 5.
                    format: int32
                    maximum: 3600
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-map-type: atomic
              backoffLimit:
                default: 3
                description: Number of retries of each backup and drill. Defaults
                  to 3.
                format: int32
                maximum: 20
                minimum: 0
                type: integer
              clusterName:
                description: Name of the KvorumCluster in the same namespace. Immutable.
                maxLength: 40
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
                x-kubernetes-validations:
                - message: spec.clusterName is immutable; create another KvorumBackupSchedule
                  rule: self == oldSelf
              deletionProtection:
                description: Makes the API server reject deletion of this schedule.
                  Defaults to the cluster's `spec.deletionProtection`, once the schedule
                  has stored a backup.
                nullable: true
                type: boolean
              disable:
                description: 'Protections to turn off: `encryption`. Omitting `store.encryption`
                  never turns it off.'
                items:
                  description: A protection of a schedule that only its `spec.disable`
                    can turn off.
                  enum:
                  - encryption
                  type: string
                maxItems: 1
                type: array
              drill:
                description: Restores the latest point periodically into a throwaway
                  member, and compares its keys with the cluster's. Set it to `{}`
                  to enable it.
                nullable: true
                properties:
                  checkArchive:
                    default: true
                    description: Also reads the archive segments that only earlier
                      points need, with one request for each. Defaults to true.
                    type: boolean
                  resources:
                    description: CPU and memory of the drill's Pod, which runs a member.
                      Defaults to the cluster's `spec.pod.resources`.
                    nullable: true
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: Name must match the name of one entry in
                                pod.spec.resourceClaims of the Pod where this field
                                is used. It makes that resource available inside a
                                container.
                              type: string
                            request:
                              description: Request is the name chosen for a request
                                in the referenced claim. If empty, everything from
                                the claim is made available, otherwise only the result
                                of this request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                        description: 'Limits describes the maximum amount of compute
                          resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                      requests:
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                        description: 'Requests describes the minimum amount of compute
                          resources required. If Requests is omitted for a container,
                          it defaults to Limits if that is explicitly specified, otherwise
                          to an implementation-defined value. Requests cannot exceed
                          Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                    type: object
                  schedule:
                    default: '@daily'
                    description: Cron expression in `spec.timeZone`, of the same form
                      as `spec.schedule`. The first drill runs as soon as there is
                      a backup. Defaults to `@daily`.
                    maxLength: 256
                    minLength: 1
                    type: string
                  timeoutSeconds:
                    default: 3600
                    description: Time limit of each attempt in seconds, besides the
                      wait for the archive's next upload. A drill is overdue if it
                      has not passed twice this long after it was due. Defaults to
                      3600.
                    format: int32
                    maximum: 86400
                    minimum: 10
                    type: integer
                type: object
                x-kubernetes-map-type: atomic
              failedHistoryLimit:
                default: 3
                description: Number of failed KvorumBackup resources to keep. Defaults
                  to 3.
                format: int32
                maximum: 1000
                minimum: 1
                type: integer
              format:
                description: Format of new backups. `Auto`, the default, stores packed
                  backups from feature level 5. `Etcd` stores etcd snapshots, which
                  cost more CPU and memory, but which `zstd -d` unpacks without `kvorumctl`.
                  A change restarts the archiver.
                enum:
                - Auto
                - Etcd
                - null
                nullable: true
                type: string
              immediate:
                default: true
                description: Takes a backup at once if the schedule is new, if `store`
                  changes, or if you change the settings of a backup that failed.
                  Defaults to true.
                type: boolean
              pod:
                default: {}
                description: Settings for the backup, archiver and drill Pods. A change
                  restarts the archiver.
                properties:
                  affinity:
                    description: Scheduling affinity of the Pod.
                    nullable: true
                    properties:
                      nodeAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                preference:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                weight:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            properties:
                              nodeSelectorTerms:
                                items:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                type: array
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                podAffinityTerm:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    namespaces:
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                labelSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                namespaces:
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                      podAntiAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                podAffinityTerm:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    namespaces:
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                labelSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                namespaces:
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                  annotations:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Extra Pod annotations.
                    maxProperties: 32
                    type: object
                  env:
                    description: Extra environment variables, such as `HTTPS_PROXY`.
                    items:
                      description: EnvVar represents an environment variable present
                        in a Container.
                      properties:
                        name:
                          description: Name of the environment variable. May consist
                            of any printable ASCII characters except '='.
                          type: string
                        value:
                          description: 'Variable references $(VAR_NAME) are expanded
                            using the previously defined environment variables in
                            the container and any service environment variables. If
                            a variable cannot be resolved, the reference in the input
                            string will be unchanged. Double $$ are reduced to a single
                            $, which allows for escaping the $(VAR_NAME) syntax: i.e.
                            "$$(VAR_NAME)" will produce the string literal "$(VAR_NAME)".
                            Escaped references will never be expanded, regardless
                            of whether the variable exists or not. Defaults to "".'
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value.
                            Cannot be used if value is not empty.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select from the ConfigMap's
                                    Data field. Keys in the BinaryData field are not
                                    currently propagated to container env vars.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is
                                    effectively required, but due to backwards compatibility
                                    is allowed to be empty. Instances of this type
                                    with an empty value here are almost certainly
                                    wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its
                                    key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: 'Selects a field of the pod: supports metadata.name,
                                metadata.namespace, `metadata.labels[''<KEY>'']`,
                                `metadata.annotations[''<KEY>'']`, spec.nodeName,
                                spec.serviceAccountName, status.hostIP, status.podIP,
                                status.podIPs.'
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath
                                    is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the
                                    specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file.
                                Requires the EnvFiles feature gate to be enabled.
                              properties:
                                key:
                                  description: The key within the env file. An invalid
                                    key will prevent the pod from starting. The keys
                                    defined within a source may consist of any printable
                                    ASCII characters except '='. During Alpha stage
                                    of the EnvFiles feature gate, the key size is
                                    limited to 128 characters.
                                  type: string
                                optional:
                                  description: |-
                                    Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                    If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                  type: boolean
                                path:
                                  description: The path within the volume from which
                                    to select the file. Must be relative and may not
                                    contain the '..' path or start with '..'.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing
                                    the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: 'Selects a resource of the container: only
                                resources limits and requests (limits.cpu, limits.memory,
                                limits.ephemeral-storage, requests.cpu, requests.memory
                                and requests.ephemeral-storage) are currently supported.'
                              properties:
                                containerName:
                                  description: 'Container name: required for volumes,
                                    optional for env vars'
                                  type: string
                                divisor:
                                  description: Specifies the output format of the
                                    exposed resources, defaults to "1"
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: 'Required: resource to select'
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's
                                namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.  Must
                                    be a valid secret key.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is
                                    effectively required, but due to backwards compatibility
                                    is allowed to be empty. Instances of this type
                                    with an empty value here are almost certainly
                                    wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key
                                    must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    maxItems: 32
                    type: array
                  image:
                    description: Container image with `kvorumctl`. Defaults to the
                      image of the cluster's members.
                    maxLength: 512
                    minLength: 1
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Extra Pod labels. The operator's labels take precedence,
                      and labels under `kvorum.dev/` are ignored.
                    maxProperties: 32
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Labels that a node must have to run the Pod. Defaults
                      to the cluster's node selector.
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: PriorityClass of the Pod.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  resources:
                    description: CPU and memory requests and limits. Defaults to requests
                      of `50m` and `128Mi`, and the members' limits.
                    nullable: true
                    properties:
                      claims:
                        description: |-
                          Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                          This field depends on the DynamicResourceAllocation feature gate.

                          This field is immutable. It can only be set for containers.
                        items:
                          description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                          properties:
                            name:
                              description: Name must match the name of one entry in
                                pod.spec.resourceClaims of the Pod where this field
                                is used. It makes that resource available inside a
                                container.
                              type: string
                            request:
                              description: Request is the name chosen for a request
                                in the referenced claim. If empty, everything from
                                the claim is made available, otherwise only the result
                                of this request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                        description: 'Limits describes the maximum amount of compute
                          resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                      requests:
                        additionalProperties:
                          x-kubernetes-int-or-string: true
                        description: 'Requests describes the minimum amount of compute
                          resources required. If Requests is omitted for a container,
                          it defaults to Limits if that is explicitly specified, otherwise
                          to an implementation-defined value. Requests cannot exceed
                          Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                  serviceAccountName:
                    description: ServiceAccount of the Pod, for workload identity.
                      Defaults to that of the cluster's members. Its Kubernetes API
                      token is never mounted.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  tolerations:
                    description: Node taints that the Pod tolerates. Defaults to the
                      cluster's tolerations.
                    items:
                      description: The pod this Toleration is attached to tolerates
                        any taint that matches the triple <key,value,effect> using
                        the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match.
                            Empty means match all taint effects. When specified, allowed
                            values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies
                            to. Empty means match all taint keys. If the key is empty,
                            operator must be Exists; this combination means to match
                            all values and all keys.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to
                            the value. Valid operators are Exists, Equal, Lt, and
                            Gt. Defaults to Equal. Exists is equivalent to wildcard
                            for value, so that a pod can tolerate all taints of a
                            particular category. Lt and Gt perform numeric comparisons
                            (requires feature gate TaintTolerationComparisonOperators).
                          type: string
                        tolerationSeconds:
                          description: TolerationSeconds represents the period of
                            time the toleration (which must be of effect NoExecute,
                            otherwise this field is ignored) tolerates the taint.
                            By default, it is not set, which means tolerate the taint
                            forever (do not evict). Zero and negative values will
                            be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches
                            to. If the operator is Exists, the value should be empty,
                            otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                type: object
              retention:
                description: Deletes older backups and archived changes from the store
                  after each verified backup. By default nothing is deleted.
                nullable: true
                properties:
                  keepLast:
                    description: Number of most recent backups to keep, regardless
                      of `maxAge`.
                    format: int32
                    maximum: 10000
                    minimum: 1
                    nullable: true
                    type: integer
                  maxAge:
                    description: 'Period to keep restorable, regardless of `keepLast`,
                      in minutes, hours or days: `90m`, `36h` or `30d`. `1m` to `24m`
                      could be meant as months, so they delete nothing, and a schedule
                      rejects them.'
                    maxLength: 16
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''spec.retention.maxAge is '' + self + '':
                        must be 1 to 99999 minutes, hours or days, such as 36h or
                        30d'''
                      rule: self.matches('^[1-9][0-9]{0,4}[mhd]$')
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-validations:
                - message: 'spec.retention is empty: set keepLast or maxAge, or remove
                    it to keep all backups'
                  rule: has(self.keepLast) || has(self.maxAge)
              schedule:
                description: Cron expression with five fields, such as `30 2 * * *`,
                  or `@hourly`, `@daily`, `@midnight`, `@weekly`, `@monthly`, `@yearly`
                  or `@annually`.
                maxLength: 256
                minLength: 1
                type: string
                x-kubernetes-validations:
                - messageExpression: '''spec.schedule is '' + self + '': must have
                    five fields (minute, hour, day, month, weekday) or be @hourly,
                    @daily, @midnight, @weekly, @monthly, @yearly or @annually'''
                  rule: self.matches('^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|([-0-9*,/]+
                    +){2}([-0-9A-Za-z*,/?#]+ +){2}[-0-9A-Za-z*,/?#]+)$')
              startingDeadlineSeconds:
                description: Skips a backup that cannot start within this many seconds
                  of its scheduled time. By default, the most recent missed backup
                  starts as soon as possible.
                format: int32
                maximum: 2147483647
                minimum: 10
                nullable: true
                type: integer
              store:
                description: Where to store the backups and the archive. After a change,
                  the old store is left as it is.
                properties:
                  caSecret:
                    description: Secret whose `ca.crt` verifies the endpoint. Defaults
                      to the public root certificates.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  credentialsSecret:
                    description: 'Secret whose keys become environment variables:
                      `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, `GOOGLE_SERVICE_ACCOUNT_KEY`,
                      or `AZURE_STORAGE_ACCOUNT_NAME` and `AZURE_STORAGE_ACCOUNT_KEY`.'
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  encryption:
                    description: Encryption of new objects, by Kvorum or by S3. Defaults
                      to the bucket's setting.
                    nullable: true
                    properties:
                      identitySecret:
                        description: Secret whose key `identity` holds private keys,
                          as `age-keygen` writes them. Only the Pods of drills, restores
                          and the plugin's `history`, `diff` and `undo` mount it.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      kmsKeyId:
                        description: ID or ARN of the KMS key. Defaults to the account's
                          key for S3.
                        maxLength: 2048
                        minLength: 1
                        nullable: true
                        type: string
                      recipients:
                        description: Public keys to encrypt to, as `age-keygen -y`
                          prints them. The private key of any one decrypts the data.
                        items:
                          maxLength: 2048
                          type: string
                        maxItems: 20
                        minItems: 1
                        type: array
                        x-kubernetes-validations:
                        - message: 'store.encryption.recipients: each must be a public
                            key that starts with age1, as age-keygen -y prints it'
                          rule: self.all(key, key.matches('^age1([02-9ac-hj-np-z]{58}|pq1[02-9ac-hj-np-z]+)$'))
                      serverSide:
                        description: 'S3 server-side encryption to request in addition
                          to `Age`: `AES256` or `KMS`.'
                        maxLength: 6
                        nullable: true
                        pattern: ^(AES256|KMS)$
                        type: string
                      type:
                        description: '`Age` encrypts to `recipients` before the upload,
                          in any store. `AES256` uses keys managed by S3 (SSE-S3).
                          `KMS` uses a KMS key (SSE-KMS).'
                        enum:
                        - AES256
                        - KMS
                        - Age
                        type: string
                    required:
                    - type
                    type: object
                    x-kubernetes-map-type: atomic
                    x-kubernetes-validations:
                    - message: store.encryption.kmsKeyId requires type KMS; change
                        the type or remove the key
                      rule: '!has(self.kmsKeyId) || self.type == ''KMS'' || (has(self.serverSide)
                        && self.serverSide == ''KMS'')'
                    - message: store.encryption.recipients, identitySecret and serverSide
                        require type Age; change the type or remove them
                      rule: self.type == 'Age' || !(has(self.recipients) || has(self.identitySecret)
                        || has(self.serverSide))
                  endpoint:
                    description: URL of a compatible or private service, such as `https://s3.example.com:9000`.
                      Defaults to the cloud provider's endpoint.
                    maxLength: 1024
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: store.endpoint must be http[s]://HOST[:PORT][/PATH],
                        without credentials or a query
                      rule: self.matches('^https?://[^/?#@ ]+(/[^?# ]*)?$')
                  persistentVolumeClaim:
                    description: Existing PVC in the same namespace to use instead
                      of an object store.
                    nullable: true
                    properties:
                      claimName:
                        description: Name of the PVC. The operator never creates or
                          deletes it.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      path:
                        description: Relative path in the volume, such as `prod/db`.
                          Defaults to the volume's root.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''store.persistentVolumeClaim.path is
                            '' + self + '': must be a relative path such as prod/db,
                            with no part that starts with a dot'''
                          rule: self.matches('^[-A-Za-z0-9_][-A-Za-z0-9_.]*(/[-A-Za-z0-9_][-A-Za-z0-9_.]*)*$')
                    required:
                    - claimName
                    type: object
                    x-kubernetes-map-type: atomic
                  region:
                    description: Region of the S3 bucket. Defaults to the variable
                      `AWS_REGION`, or else `us-east-1`.
                    maxLength: 64
                    minLength: 1
                    nullable: true
                    pattern: ^[-A-Za-z0-9_]+$
                    type: string
                  timeoutSeconds:
                    description: Seconds that a request to an object store may stall.
                      Raise it for a slow link. Defaults to 30.
                    format: int32
                    maximum: 3600
                    minimum: 1
                    nullable: true
                    type: integer
                  url:
                    description: 'Bucket and prefix: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`
                      or `az://CONTAINER/PREFIX`. Give each cluster its own prefix.'
                    maxLength: 1024
                    minLength: 1
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: store.url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX
                        or az://CONTAINER/PREFIX, without credentials or a query
                      rule: self.matches('^(s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*(/[^?#]*)?$')
                  virtualHostedStyle:
                    default: false
                    description: Addresses the S3 bucket by host name instead of by
                      path. The bucket is added to the host name of `endpoint`, unless
                      that name already begins with the bucket and a dot. Defaults
                      to false.
                    type: boolean
                  workloadIdentity:
                    default: false
                    description: Gets credentials from the cloud identity of `pod.serviceAccountName`
                      or of the node. Defaults to false.
                    type: boolean
                type: object
                x-kubernetes-validations:
                - message: set exactly one of store.url and store.persistentVolumeClaim
                  rule: has(self.url) != has(self.persistentVolumeClaim)
                - message: store.endpoint, credentialsSecret, caSecret and workloadIdentity
                    require store.url; remove them
                  rule: has(self.url) || !(has(self.endpoint) || has(self.credentialsSecret)
                    || has(self.caSecret) || self.workloadIdentity)
                - message: 'store.url needs credentials: set store.credentialsSecret
                    or store.workloadIdentity'
                  rule: '!has(self.url) || has(self.credentialsSecret) || self.workloadIdentity'
                - message: store.region, virtualHostedStyle and server-side encryption
                    require an s3:// URL; remove them and configure the bucket or
                    volume instead
                  rule: '!(has(self.region) || self.virtualHostedStyle || (has(self.encryption)
                    && (self.encryption.type != ''Age'' || has(self.encryption.serverSide))))
                    || (has(self.url) && self.url.startsWith(''s3://''))'
              successfulHistoryLimit:
                default: 10
                description: Number of succeeded KvorumBackup resources to keep. It
                  does not affect stored backups. Defaults to 10.
                format: int32
                maximum: 1000
                minimum: 1
                type: integer
              suspend:
                default: false
                description: Stops new backups and drills from starting. Those in
                  progress and archiving continue. Defaults to false.
                type: boolean
              timeZone:
                default: UTC
                description: IANA time zone of `schedule`, such as `Europe/Berlin`.
                  Defaults to `UTC`.
                maxLength: 64
                minLength: 1
                type: string
              timeoutSeconds:
                default: 3600
                description: Time limit of each backup in seconds, including waits
                  and retries. Defaults to 3600.
                format: int32
                maximum: 86400
                minimum: 10
                type: integer
            required:
            - clusterName
            - schedule
            - store
            type: object
            x-kubernetes-validations:
            - message: 'spec.store.encryption.type is Age: list at least one public
                key in spec.store.encryption.recipients'
              rule: '!has(self.store.encryption) || self.store.encryption.type !=
                ''Age'' || has(self.store.encryption.recipients)'
            - message: 'spec.drill needs the private key: set spec.store.encryption.identitySecret,
                or remove spec.drill'
              rule: '!has(self.drill) || !has(self.store.encryption) || self.store.encryption.type
                != ''Age'' || has(self.store.encryption.identitySecret)'
          status:
            default:
              observedGeneration: -1
            description: Most recently observed state of the schedule. Only the operator
              writes it.
            nullable: true
            properties:
              activeBackup:
                description: Name of the KvorumBackup in progress.
                nullable: true
                type: string
              archiver:
                description: The archiver that last responded to the operator.
                nullable: true
                properties:
                  podName:
                    description: Name of the Pod.
                    type: string
                  unreachableSince:
                    description: When it stopped responding. After 15 seconds, the
                      operator replaces it on another node.
                    format: date-time
                    nullable: true
                    type: string
                required:
                - podName
                type: object
              conditions:
                description: '`Ready` is true while backups are scheduled and none
                  is failing or suspect, or while the schedule is suspended. `Archiving`
                  is true while changes reach the store, and is absent without `spec.archive`.
                  `HistoriesKnown` is false while the store has an unrelated history
                  that is not in `spec.acknowledgedHistories`. `RestoreVerified` is
                  true while the last drill has passed and the next is not overdue,
                  and is absent without `spec.drill`. `DecryptionVerified` is true
                  once a drill has decrypted a backup, and is absent without `Age`
                  encryption.'
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition
                        transitioned from one status to another. This should be when
                        the underlying condition changed.  If that is not known, then
                        using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: message is a human readable message indicating
                        details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation
                        that the condition was set based upon. For instance, if .metadata.generation
                        is currently 12, but the .status.conditions[x].observedGeneration
                        is 9, the condition is out of date with respect to the current
                        state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating
                        the reason for the condition's last transition. Producers
                        of specific condition types may define expected values and
                        meanings for this field, and whether the values are considered
                        a guaranteed API. The value should be a CamelCase string.
                        This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              drill:
                description: The restore drills. Absent without `spec.drill`.
                nullable: true
                properties:
                  attempt:
                    description: The running or most recent attempt.
                    nullable: true
                    properties:
                      finished:
                        default: false
                        description: Whether the attempt has ended.
                        type: boolean
                      podName:
                        description: Name of the Pod. The operator deletes it when
                          it has recorded the result.
                        type: string
                      request:
                        description: Value of the annotation `kvorum.dev/drill-request`
                          when the attempt started.
                        nullable: true
                        type: string
                      retries:
                        default: 0
                        description: Number of earlier attempts of the same drill.
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      specHash:
                        default: ""
                        description: Hash of the Pod's settings. A failed drill runs
                          again if they change.
                        type: string
                      startTime:
                        description: When the Pod was created.
                        format: date-time
                        type: string
                    required:
                    - podName
                    - startTime
                    type: object
                  deadline:
                    description: A drill must pass by this time, or `RestoreVerified`
                      becomes false. Absent while drills are suspended.
                    format: date-time
                    nullable: true
                    type: string
                  enabledTime:
                    description: When drills were enabled, resumed or reset. Absent
                      while they are suspended.
                    format: date-time
                    nullable: true
                    type: string
                  history:
                    description: ID of the history that the schedule backs up, once
                      it is known.
                    nullable: true
                    type: string
                  lastFailure:
                    description: The most recent failure. The next drill that passes
                      clears it.
                    nullable: true
                    properties:
                      message:
                        description: Human-readable explanation.
                        type: string
                      reason:
                        description: Machine-readable reason in CamelCase.
                        type: string
                      time:
                        description: When the operator observed the failure.
                        format: date-time
                        type: string
                    required:
                    - message
                    - reason
                    - time
                    type: object
                  lastSuccess:
                    description: The last drill that passed.
                    nullable: true
                    properties:
                      backupId:
                        description: Name of the base backup in the store.
                        type: string
                      completionTime:
                        description: When the operator observed the result.
                        format: date-time
                        type: string
                      digest:
                        description: SHA-256 of those keys, with their values, revisions,
                          versions and lease IDs.
                        type: string
                      keys:
                        description: Number of live keys at that revision.
                        format: int64
                        type: integer
                      pointTime:
                        description: Time of the restored point.
                        format: date-time
                        type: string
                      question:
                        description: Why a real restore of the latest point would
                          refuse until you have answered.
                        nullable: true
                        type: string
                      reference:
                        description: '`Cluster` if the drill read the expected digest
                          from the cluster. `Recorded` if the cluster had compacted
                          the revision, so that the digest which the backup had read
                          from the cluster was used.'
                        type: string
                      restoreMilliseconds:
                        description: Time that the restore into one member took, in
                          milliseconds.
                        format: int64
                        type: integer
                      revision:
                        description: Revision that was restored and compared.
                        format: int64
                        type: integer
                      segments:
                        description: Number of archive segments that were replayed
                          or checked.
                        format: int64
                        type: integer
                      startTime:
                        description: When the drill started.
                        format: date-time
                        type: string
                    required:
                    - backupId
                    - completionTime
                    - digest
                    - keys
                    - pointTime
                    - reference
                    - restoreMilliseconds
                    - revision
                    - segments
                    - startTime
                    type: object
                  nextTime:
                    description: When the next scheduled drill is due. Absent while
                      drills are suspended.
                    format: date-time
                    nullable: true
                    type: string
                  targetHash:
                    default: ""
                    description: Hash of the store's location and the cluster's UID.
                    type: string
                type: object
              lastDecryption:
                description: The last drill that decrypted a backup with the key of
                  a current recipient. It stays if you remove `spec.drill`.
                nullable: true
                properties:
                  backupId:
                    description: Name of the backup in the store.
                    type: string
                  recipients:
                    description: The recipients whose private key the drill had.
                    items:
                      type: string
                    type: array
                  time:
                    description: When the drill passed.
                    format: date-time
                    type: string
                required:
                - backupId
                - recipients
                - time
                type: object
              lastFailure:
                description: The most recent failure. The next successful backup clears
                  it.
                nullable: true
                properties:
                  message:
                    description: Human-readable explanation.
                    type: string
                  reason:
                    description: Machine-readable reason in CamelCase.
                    type: string
                  time:
                    description: When the operator observed the failure.
                    format: date-time
                    type: string
                required:
                - message
                - reason
                - time
                type: object
              lastScheduleTime:
                description: When a backup was last started or skipped.
                format: date-time
                nullable: true
                type: string
              lastSuccessfulBackup:
                description: Name of the KvorumBackup that last succeeded.
                nullable: true
                type: string
              lastSuccessfulTime:
                description: When a backup last succeeded. Suspect and adopted backups
                  do not count.
                format: date-time
                nullable: true
                type: string
              nextScheduleTime:
                description: When the next backup is due. Absent while the schedule
                  is suspended or invalid, or the cluster is hibernated.
                format: date-time
                nullable: true
                type: string
              observedGeneration:
                default: 0
                description: Generation of the spec that this status describes; -1
                  before the first reconcile.
                format: int64
                type: integer
              readers:
                description: The Pods that read the store for `kubectl kvorum history`,
                  `diff` and `undo`.
                items:
                  description: One request of the plugin to read the store. It holds
                    no key or value.
                  properties:
                    failure:
                      description: Why the request has failed. It is not retried.
                      nullable: true
                      properties:
                        message:
                          description: Human-readable explanation.
                          type: string
                        reason:
                          description: Machine-readable reason in CamelCase.
                          type: string
                        time:
                          description: When the operator observed the failure.
                          format: date-time
                          type: string
                      required:
                      - message
                      - reason
                      - time
                      type: object
                    id:
                      description: The request, which is the annotation `reader.kvorum.dev/ID`.
                      type: string
                    podName:
                      description: Name of the Pod. The operator deletes it when the
                        plugin disconnects.
                      type: string
                    running:
                      default: false
                      description: Whether the plugin can connect.
                      type: boolean
                    startTime:
                      description: When the operator first saw the request.
                      format: date-time
                      type: string
                    waitingOn:
                      description: Why the Pod has not started yet, if that is known.
                      nullable: true
                      type: string
                  required:
                  - id
                  - podName
                  - startTime
                  type: object
                type: array
              recoverableWindow:
                description: Newest unbroken range for point-in-time recovery, as
                  last reported by the archiver. Its end is updated at most every
                  30 seconds, and only after writes.
                nullable: true
                properties:
                  firstRevision:
                    description: Oldest revision that you can restore to.
                    format: int64
                    type: integer
                  firstTime:
                    description: Earliest time that you can restore to.
                    format: date-time
                    type: string
                  gaps:
                    description: The ten newest periods in which you can restore to
                      a revision but not to a time, oldest first.
                    items:
                      description: A period in which no archiver was following the
                        cluster. The times on both ends can be restored.
                      properties:
                        endRevision:
                          description: Last revision that may have been written in
                            the gap.
                          format: int64
                          type: integer
                        endTime:
                          description: First time after the gap, rounded up.
                          format: date-time
                          type: string
                        startRevision:
                          description: Revision of the cluster at the start.
                          format: int64
                          type: integer
                        startTime:
                          description: Last time before the gap, rounded down.
                          format: date-time
                          type: string
                      required:
                      - endRevision
                      - endTime
                      - startRevision
                      - startTime
                      type: object
                    type: array
                  history:
                    description: ID of the history that is archived.
                    nullable: true
                    type: string
                  lastRevision:
                    description: Newest revision that you can restore to.
                    format: int64
                    type: integer
                  lastTime:
                    description: Latest time that you can restore to.
                    format: date-time
                    type: string
                required:
                - firstRevision
                - firstTime
                - lastRevision
                - lastTime
                type: object
              retries:
                description: How many times the last due backup has been created again
                  after it failed.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                nullable: true
                type: integer
              retryTime:
                description: When the failed backup is created again, unless the next
                  one is due first.
                format: date-time
                nullable: true
                type: string
              unrelatedHistories:
                description: Histories in the store that the cluster does not continue,
                  as last reported by a backup or the archiver. Absent until one of
                  them has checked the store.
                nullable: true
                properties:
                  count:
                    description: Number of unrelated histories, including those that
                      `newest` omits.
                    format: int64
                    type: integer
                  newest:
                    description: The newest of them, newest first. `kvorumctl backup
                      list` shows all.
                    items:
                      description: The newest point of one history.
                      properties:
                        id:
                          description: 'ID of the history: 16 hexadecimal digits.'
                          type: string
                        revision:
                          description: Newest stored revision.
                          format: int64
                          type: integer
                        snapshotBytes:
                          description: Uncompressed size of the newest backup, in
                            bytes.
                          format: int64
                          type: integer
                        time:
                          description: Time of the newest stored point.
                          format: date-time
                          type: string
                      required:
                      - id
                      - revision
                      - snapshotBytes
                      - time
                      type: object
                    type: array
                  openRole:
                    description: A history whose role is undeclared. Until it has
                      one, a restore may have to ask which history to choose.
                    nullable: true
                    properties:
                      doubt:
                        default: Source
                        description: '`Source` if it has the original''s data, `Schedule`
                          if it only shares a schedule with it, and `Replaced` if
                          the original has replaced it.'
                        enum:
                        - Source
                        - Schedule
                        - Replaced
                        type: string
                      history:
                        description: ID of the history to declare with `kubectl kvorum
                          declare`.
                        type: string
                      original:
                        description: ID of the history that it replaces or copies.
                        type: string
                      token:
                        description: 'A KvorumBackup with the annotation `kvorum.dev/confirm:
                          replace-TOKEN` or `copy-TOKEN` declares the role. Each token
                          counts once. Absent if the cluster runs Kvorum 0.7.'
                        type: string
                    required:
                    - history
                    - original
                    type: object
                  updateTime:
                    description: When the operator last changed this report.
                    format: date-time
                    type: string
                required:
                - count
                - updateTime
                type: object
            type: object
            x-kubernetes-map-type: atomic
        required:
        - spec
        title: KvorumBackupSchedule
        type: object
        x-kubernetes-validations:
        - message: metadata.name must be at most 63 characters because it is used
            as a label value
          rule: self.metadata.name.size() <= 63
        - messageExpression: '''spec.retention.maxAge is %s, which means minutes:
            use days for months, such as 186d for 6 months, or at least 25m''.format([self.spec.retention.maxAge])'
          optionalOldSelf: true
          rule: oldSelf.hasValue() || !has(self.spec.retention) || !has(self.spec.retention.maxAge)
            || !self.spec.retention.maxAge.matches('^([1-9]|1[0-9]|2[0-4])m$')
    served: true
    storage: true
    subresources:
      status: {}
---
# Source: kvorum-operator/templates/crds.yaml
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
  labels:
    app.kubernetes.io/version: 0.8.0
  name: kvorumclusters.kvorum.dev
spec:
  group: kvorum.dev
  names:
    categories:
    - kvorum
    kind: KvorumCluster
    plural: kvorumclusters
    shortNames:
    - kvc
    singular: kvorumcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Whether the cluster is healthy and matches its spec
      jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - description: Healthy, in-sync voters out of the desired number
      jsonPath: .status.readyMembers
      name: Members
      type: string
    - description: Current Raft leader
      jsonPath: .status.leader
      name: Leader
      type: string
    - description: etcd API version that all members report
      jsonPath: .status.version
      name: Version
      type: string
    - description: Oldest Kvorum release among the members
      jsonPath: .status.kvorumVersion
      name: Kvorum
      type: string
    - description: Summary of the cluster state
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Reason of the Ready condition
      jsonPath: .status.conditions[?(@.type=='Ready')].reason
      name: Reason
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: The step in progress
      jsonPath: .status.operation.step
      name: Doing
      priority: 1
      type: string
    - description: Cluster ID in hexadecimal
      jsonPath: .status.clusterId
      name: Cluster-ID
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: An etcd-compatible key-value cluster managed by the Kvorum operator.
        properties:
          spec:
            description: Desired state of the cluster. A rolling update restarts members
              one at a time, the leader last.
            properties:
              auditLog:
                description: Makes each member record writes and administrative calls
                  on its standard output, as JSON and without values or secrets. Defaults
                  to false. Changing it triggers a rolling update.
                type: boolean
              auth:
                description: 'Authentication, users and roles. `auth: {}` enables
                  it with a generated root password in the Secret `NAME-root`. Disabled
                  by default. To turn it off, remove it and list it in `disable`,
                  which deletes the users and roles that it declared. Turning it on
                  or off triggers a rolling update, unless the cluster has TLS or
                  was restored or migrated.'
                nullable: true
                properties:
                  roles:
                    description: Roles that the operator manages. Removing an entry
                      deletes the role. Roles that were never listed are left alone.
                      Changing it does not restart Pods.
                    items:
                      description: A named set of permissions.
                      properties:
                        name:
                          description: Name of the role.
                          maxLength: 63
                          minLength: 1
                          type: string
                        permissions:
                          description: All permissions of the role.
                          items:
                            description: Access to a prefix, a key or a key range.
                            properties:
                              access:
                                description: '`Read`, `Write` or `ReadWrite`.'
                                enum:
                                - Read
                                - Write
                                - ReadWrite
                                type: string
                              key:
                                description: Covers this key, or starts a range if
                                  `rangeEnd` is set.
                                maxLength: 512
                                minLength: 1
                                nullable: true
                                type: string
                              prefix:
                                description: Covers all keys with this prefix. The
                                  empty string covers every key.
                                maxLength: 512
                                nullable: true
                                type: string
                              rangeEnd:
                                description: Exclusive end of the range that starts
                                  at `key`.
                                maxLength: 512
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - access
                            type: object
                            x-kubernetes-validations:
                            - message: 'spec.auth.roles has a permission with both
                                key and prefix, or neither: set exactly one'
                              rule: has(self.key) != has(self.prefix)
                            - messageExpression: '''spec.auth.roles has a permission
                                with rangeEnd %s: set a key that sorts before it''.format([self.rangeEnd])'
                              rule: '!has(self.rangeEnd) || has(self.key) && self.key
                                < self.rangeEnd'
                          maxItems: 64
                          type: array
                      required:
                      - name
                      type: object
                      x-kubernetes-validations:
                      - message: 'spec.auth.roles lists root, which is built in and
                          has full access: remove it or use another name'
                        rule: self.name != 'root'
                    maxItems: 64
                    type: array
                  rootPasswordSecretRef:
                    description: Secret with the password of the `root` user. Defaults
                      to a generated password in the Secret `NAME-root`. Changing
                      it does not restart Pods.
                    nullable: true
                    properties:
                      key:
                        description: Key of the password, which must be 1 to 72 bytes
                          of UTF-8. Defaults to `password`.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.auth refers to the Secret %s: a Secret
                        name consists of lowercase letters, digits, dashes and dots''.format([self.name])'
                      rule: self.name.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                  users:
                    description: Users that the operator manages. Removing an entry
                      deletes the user. Users that were never listed are left alone.
                      Changing it does not restart Pods.
                    items:
                      description: A user.
                      properties:
                        authentication:
                          description: '`Password` (default), or `Certificate` for
                            a user without a password, who is identified by the common
                            name of a client certificate. The certificate is issued
                            into the Secret `NAME-user-USER-tls`, unless `spec.tls.secrets`
                            is set.'
                          enum:
                          - Password
                          - Certificate
                          type: string
                        name:
                          description: Name of the user. Unless `passwordSecretRef`
                            is set, it may contain only lowercase letters, digits,
                            dashes and dots, and must not end in `-tls`.
                          maxLength: 63
                          minLength: 1
                          type: string
                        passwordSecretRef:
                          description: Secret with the password. Defaults to a generated
                            password in the Secret `NAME-user-USER`.
                          nullable: true
                          properties:
                            key:
                              description: Key of the password, which must be 1 to
                                72 bytes of UTF-8. Defaults to `password`.
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              description: Name of the Secret.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                          x-kubernetes-validations:
                          - messageExpression: '''spec.auth refers to the Secret %s:
                              a Secret name consists of lowercase letters, digits,
                              dashes and dots''.format([self.name])'
                            rule: self.name.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                        roles:
                          description: 'All roles of the user: names from `spec.auth.roles`,
                            or `root` for full access.'
                          items:
                            maxLength: 63
                            minLength: 1
                            type: string
                          maxItems: 16
                          type: array
                      required:
                      - name
                      type: object
                      x-kubernetes-validations:
                      - message: 'spec.auth.users lists root, which always exists:
                          remove it, and use spec.auth.rootPasswordSecretRef to set
                          its password'
                        rule: self.name != 'root'
                      - messageExpression: '''spec.auth.users lists %s, which becomes
                          part of a Secret name: use lowercase letters, digits, dashes
                          and dots without the suffix -tls, or set passwordSecretRef''.format([self.name])'
                        rule: has(self.passwordSecretRef) || self.name.matches('^[a-z0-9]+((-+|[.])[a-z0-9]+)*$')
                          && !self.name.endsWith('-tls')
                      - messageExpression: '''spec.auth.users gives the Certificate
                          user %s a passwordSecretRef: remove it, or set authentication
                          to Password''.format([self.name])'
                        rule: '!has(self.authentication) || self.authentication ==
                          ''Password'' || !has(self.passwordSecretRef)'
                    maxItems: 64
                    type: array
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-validations:
                - messageExpression: '''spec.auth.users lists %s more than once: merge
                    the entries''.format([self.users.filter(user, !self.users.exists_one(other,
                    other.name == user.name))[0].name])'
                  rule: '!has(self.users) || self.users.all(user, self.users.exists_one(other,
                    other.name == user.name))'
                - messageExpression: '''spec.auth.roles lists %s more than once: merge
                    the entries''.format([self.roles.filter(role, !self.roles.exists_one(other,
                    other.name == role.name))[0].name])'
                  rule: '!has(self.roles) || self.roles.all(role, self.roles.exists_one(other,
                    other.name == role.name))'
                - messageExpression: '''spec.auth.users refers to the unknown role
                    %s: add it to spec.auth.roles''.format([self.users.map(user, has(user.roles),
                    user.roles.filter(name, name != ''root'' && !(has(self.roles)
                    && self.roles.exists(role, role.name == name)))).filter(names,
                    names.size() > 0)[0][0]])'
                  rule: '!has(self.users) || self.users.all(user, !has(user.roles)
                    || user.roles.all(name, name == ''root'' || has(self.roles) &&
                    self.roles.exists(role, role.name == name)))'
              autoCompaction:
                default:
                  mode: Periodic
                  retention: "0"
                description: Automatic compaction of key history. Disabled by default.
                properties:
                  minRetention:
                    description: Members compact early when history fills 75% of the
                      quota, the disk or the memory, and keep at least this much.
                      It has the format of `retention`, and must not exceed it. `0`
                      disables early compaction. If unset, members of Kvorum 0.8 keep
                      five minutes, in both modes. Changing it triggers a rolling
                      update.
                    maxLength: 32
                    minLength: 1
                    minimum: 0
                    nullable: true
                    pattern: ^([0-9]+|[0-9]{1,5}d|([0-9]{1,5}d)?([0-9]+(\.[0-9]+)?(ms|s|m|h))+)$
                    x-kubernetes-int-or-string: true
                  mode:
                    default: Periodic
                    description: '`Periodic` (default) retains history for a duration.
                      `Revision` retains a number of revisions. Changing it triggers
                      a rolling update.'
                    enum:
                    - Periodic
                    - Revision
                    type: string
                  retention:
                    default: "0"
                    description: History to retain. For `Periodic`, a duration such
                      as `30m`, `8h` or `7d`, or a number of hours. For `Revision`,
                      a number of revisions. Defaults to `0`, which keeps all history
                      until `minRetention` applies. Changing it triggers a rolling
                      update.
                    maxLength: 32
                    minLength: 1
                    minimum: 0
                    pattern: ^([0-9]+|[0-9]{1,5}d|([0-9]{1,5}d)?([0-9]+(\.[0-9]+)?(ms|s|m|h))+)$
                    x-kubernetes-int-or-string: true
                type: object
                x-kubernetes-validations:
                - fieldPath: .retention
                  messageExpression: '''spec.autoCompaction.retention is %s: with
                    mode Revision it must be a number of revisions, such as 10000''.format([self.retention])'
                  reason: FieldValueInvalid
                  rule: self.mode != 'Revision' || (self.retention != string(self.retention)
                    || self.retention.matches('^[0-9]+$'))
                - fieldPath: .minRetention
                  messageExpression: '''spec.autoCompaction.minRetention is %s: must
                    have the unit of spec.autoCompaction.retention and be at most
                    that, which is %s''.format([self.minRetention, self.retention])'
                  reason: FieldValueInvalid
                  rule: '!has(self.minRetention) || (self.mode == ''Revision'' ? (self.minRetention
                    != string(self.minRetention) || self.minRetention.matches(''^[0-9]+$''))
                    && (self.retention != string(self.retention) || self.retention.matches(''^[0-9]+$''))
                    && double(self.minRetention) <= double(self.retention) : duration((self.minRetention
                    != string(self.minRetention) || self.minRetention.matches(''^[0-9]+$''))
                    ? ''%sh''.format([self.minRetention]) : self.minRetention.contains(''d'')
                    ? ''%dh%s''.format([int(self.minRetention.split(''d'')[0]) * 24,
                    self.minRetention.split(''d'')[1]]) : self.minRetention) <= duration((self.retention
                    != string(self.retention) || self.retention.matches(''^[0-9]+$''))
                    ? ''%sh''.format([self.retention]) : self.retention.contains(''d'')
                    ? ''%dh%s''.format([int(self.retention.split(''d'')[0]) * 24,
                    self.retention.split(''d'')[1]]) : self.retention))'
              bootstrap:
                default:
                  static: {}
                description: How the initial members discover each other, and where
                  the initial data comes from. Set one discovery method; defaults
                  to `static`. The method is immutable, and not used once `status.clusterId`
                  is set.
                properties:
                  discovery:
                    description: Registers the initial members with a discovery service.
                      Set exactly one of `url`, `etcd` and `service`. Immutable.
                    nullable: true
                    properties:
                      etcd:
                        description: Uses etcd v3 discovery through an existing etcd
                          or Kvorum cluster. Immutable.
                        nullable: true
                        properties:
                          endpoints:
                            description: Client endpoints of the discovery cluster,
                              such as `10.0.0.9:2379` or `https://etcd.example.com:2379`.
                              Immutable.
                            items:
                              maxLength: 253
                              minLength: 1
                              type: string
                            maxItems: 16
                            minItems: 1
                            type: array
                            x-kubernetes-validations:
                            - messageExpression: '''spec.bootstrap.discovery.etcd.endpoints
                                mixes '' + self.filter(endpoint, endpoint.startsWith(''http:''))[0]
                                + '' and '' + self.filter(endpoint, endpoint.startsWith(''https:''))[0]
                                + '': all endpoints must use the same scheme'''
                              reason: FieldValueInvalid
                              rule: '!self.exists(endpoint, endpoint.startsWith(''http:''))
                                || !self.exists(endpoint, endpoint.startsWith(''https:''))'
                          token:
                            description: Discovery token. The key `/_etcd/registry/TOKEN/_config/size`
                              must equal `replicas`. Immutable.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''spec.bootstrap.discovery.etcd.token
                                is '' + self + '': must not contain a slash'''
                              reason: FieldValueInvalid
                              rule: '!self.contains(''/'')'
                        required:
                        - endpoints
                        - token
                        type: object
                      service:
                        description: Uses a discovery service that the operator runs
                          until bootstrap completes. Set it to `{}`. Immutable.
                        nullable: true
                        type: object
                      url:
                        description: Token URL of an etcd v2 discovery service, such
                          as `http://10.0.0.9:8087/TOKEN`. The token must be unused
                          and its size must equal `replicas`. Immutable.
                        maxLength: 1024
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.bootstrap.discovery.url is ''
                            + self + '': must be http[s]://HOST:PORT/PATH/TOKEN'''
                          reason: FieldValueInvalid
                          rule: self.matches('^https?://[^/?#]+/[^?#]*[^/?#]/?$')
                    type: object
                    x-kubernetes-map-type: atomic
                    x-kubernetes-validations:
                    - message: 'spec.bootstrap.discovery is empty: set exactly one
                        of url, etcd and service, such as service: {}'
                      reason: FieldValueInvalid
                      rule: has(self.url) || has(self.etcd) || has(self.service)
                    - messageExpression: '''spec.bootstrap.discovery sets'' + (has(self.url)
                        ? '' url'' : '''') + (has(self.etcd) ? '' etcd'' : '''') +
                        (has(self.service) ? '' service'' : '''') + '': set exactly
                        one of url, etcd and service'''
                      reason: FieldValueInvalid
                      rule: '[has(self.url), has(self.etcd), has(self.service)].filter(held,
                        held).size() <= 1'
                  migrate:
                    description: Makes the new cluster a read-only follower of a running
                      etcd, until you promote it. You can remove it once the migration
                      has finished. Cannot be added to an existing cluster.
                    nullable: true
                    properties:
                      accept:
                        description: Findings that must not stop a step, such as `WritableSource`,
                          which allows a promotion without `fence`. A refusal names
                          its finding. A name also covers an unknown result of its
                          check.
                        items:
                          maxLength: 32
                          pattern: ^(Version|Unreachable|Alarm|LowerLimits|HigherLimits|Quota|OpenAccess|WeakerTransport|Users|WriteRate|DirectWrites|DirectLeases|DirectWatches|Compaction|V2Data|Endpoints|WritableSource)$
                          type: string
                        maxItems: 17
                        type: array
                      credentialsSecret:
                        description: Secret with the `username` and `password` of
                          a source user that has the `root` role.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      endpoints:
                        description: Client URLs of the source, such as `https://etcd-0.etcd:2379`.
                        items:
                          maxLength: 300
                          minLength: 1
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                        x-kubernetes-validations:
                        - message: 'spec.bootstrap.migrate.endpoints: each must be
                            http[s]://HOST:PORT, without credentials or a path'
                          rule: self.all(endpoint, endpoint.matches('^https?://[^/?#@,
                            ]+:[0-9]+$'))
                      fence:
                        description: Makes the promotion lock the source with a CORRUPT
                          alarm, so that no acknowledged write is left behind. The
                          source's `/health` and `/readyz` fail from then on.
                        type: boolean
                      forward:
                        description: Passes client requests to the source until the
                          promotion, so that clients can move one by one and need
                          not stop. Implies `fence`. Changing it, or the source while
                          it is set, triggers a rolling update. Keep it until `status.migration.switch.mode`
                          is `Finished`, because the way back needs it too.
                        type: boolean
                      promotionToken:
                        description: 'Requests the promotion, or `step`: copy `status.migration.promotionToken`
                          here. A promotion needs `fence`, `forward`, or `WritableSource`
                          in `accept`. A token allows one attempt, so a refused request
                          never succeeds later.'
                        maxLength: 64
                        minLength: 1
                        nullable: true
                        type: string
                      standby:
                        description: Also copies the source's users, roles and lease
                          TTLs, so that the step `Failover` needs nothing from it.
                        type: boolean
                      step:
                        description: What `promotionToken` requests. Defaults to the
                          promotion. Changing it alone has no effect.
                        nullable: true
                        properties:
                          acceptLossAfterRevision:
                            description: 'For `Failover`: confirms the loss of all
                              writes after this revision. Must equal `status.migration.revision`.'
                            format: int64
                            maximum: 9007199254740991
                            minimum: 1
                            nullable: true
                            type: integer
                          action:
                            description: '`Promote` makes this cluster the primary.
                              `Mirror` then unlocks the source and keeps it current.
                              `Return` makes the source the primary again. `Finish`
                              ends the way back and leaves the source locked. `Failover`
                              promotes while the source is lost. `Unlock` aborts an
                              unfinished promotion. `Check` changes nothing, and reports
                              in `status.migration.report`.'
                            enum:
                            - Promote
                            - Mirror
                            - Return
                            - Finish
                            - Failover
                            - Unlock
                            - Check
                            type: string
                          clientsCutOff:
                            description: 'For `Mirror`: confirms that only this cluster
                              and its follower can reach the source.'
                            type: boolean
                          discardAuthChanges:
                            description: 'For `Return`: confirms the loss of the changes
                              to users and roles since the promotion.'
                            type: boolean
                          reclaim:
                            description: 'For `Finish` after an emergency return:
                              locks the source and serves clients again. It confirms
                              the loss of the source''s writes since then.'
                            type: boolean
                          timeoutSeconds:
                            description: 'For `Promote` with a fence, and for `Return`:
                              how long writes may wait before the step is aborted.
                              Defaults to 5.'
                            format: int32
                            maximum: 60
                            minimum: 1
                            nullable: true
                            type: integer
                          withoutAuth:
                            description: 'For `Failover` without `standby` or `forward`:
                              confirms that the source''s users and roles are lost.'
                            type: boolean
                        required:
                        - action
                        type: object
                        x-kubernetes-map-type: atomic
                      tls:
                        description: Certificates for `https` endpoints.
                        nullable: true
                        properties:
                          caSecret:
                            description: Secret whose `ca.crt` verifies the source.
                              Defaults to the public root certificates.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                          certSecret:
                            description: Secret with a client certificate in `tls.crt`
                              and `tls.key`.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                          serverName:
                            description: Name to verify in the source's certificate.
                              Defaults to the endpoint's host.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        type: object
                        x-kubernetes-map-type: atomic
                    required:
                    - endpoints
                    type: object
                    x-kubernetes-validations:
                    - message: spec.bootstrap.migrate.tls is set, but an endpoint
                        uses http; use https or remove tls
                      rule: '!has(self.tls) || self.endpoints.all(endpoint, endpoint.startsWith(''https:''))'
                  plaintext:
                    description: Creates a new cluster without TLS if the spec has
                      no `tls`. Unlike `spec.disable`, it never changes an existing
                      cluster or retained volumes. Defaults to false. Changing it
                      does not restart Pods.
                    type: boolean
                  restore:
                    description: Restores a backup into the new cluster, which refuses
                      clients until then. You can correct the source until the restore
                      has succeeded, and remove it afterwards. Adding it to an existing
                      cluster needs `ifAvailable`.
                    nullable: true
                    properties:
                      accept:
                        description: Risks that must not stop the restore. `OldAccess`
                          uses the base backup's users and roles in place of the newest.
                          `LostAccessChanges` goes on although their last changes
                          are in no backup. `OpenAccess` leaves authentication disabled.
                          `LostLimits` goes on without tenant limits. `WithheldObjects`
                          skips objects that the store denies or keeps in an archive
                          tier. `spec.auth` implies `OpenAccess`, because the operator
                          applies it again.
                        items:
                          maxLength: 32
                          pattern: ^(OldAccess|LostAccessChanges|OpenAccess|LostLimits|WithheldObjects)$
                          type: string
                        maxItems: 16
                        type: array
                      backup:
                        description: KvorumBackup to restore. The restore waits until
                          it has succeeded.
                        nullable: true
                        properties:
                          name:
                            description: Name of the resource.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      backupId:
                        description: ID of the full backup to restore, as `kvorumctl
                          backup list` shows it.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      bumpRevision:
                        default: 1000000000
                        description: Number of revisions to skip beyond the highest
                          one in the store. History is then compacted, so that watchers
                          list again. 0 keeps the revision and the history. Defaults
                          to 1000000000, which also skips beyond a revision derived
                          from the clock, so that two restores repeat no revision
                          below an average of 40,000 writes a second.
                        format: int64
                        maximum: 1000000000000
                        minimum: 0
                        type: integer
                      directory:
                        description: Absolute path of a backup store on this machine.
                          Only for `kvorum-operator local`.
                        maxLength: 1024
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.bootstrap.restore.directory is
                            '' + self + '': must be an absolute path'''
                          rule: self.startsWith('/')
                      history:
                        description: ID of the history to restore, as `kvorumctl backup
                          list` shows it. Required if several unrelated histories
                          contain the target. Quote it.
                        maxLength: 64
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.bootstrap.restore.history is
                            '' + self + '': must be 16 lowercase hexadecimal digits,
                            as kvorumctl backup list shows them'''
                          rule: self.matches('^[0-9a-f]{16}$')
                      identitySecret:
                        description: Secret whose key `identity` holds the private
                          key of an encrypted backup, as `age-keygen` writes it. Defaults
                          to the `encryption.identitySecret` of the source's store.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      ifAvailable:
                        description: Starts the cluster empty if the store is readable
                          and has no backup, so that one manifest serves both the
                          first day and the day after a loss. The section then has
                          no effect on a cluster that has data. Defaults to false.
                        type: boolean
                      role:
                        description: Whether this cluster replaces the one that was
                          backed up, or is a copy of it. If both back up to one store,
                          later restores choose a `Replacement` and skip a `Copy`.
                          Without a role, they ask which one to choose. Defaults to
                          `Replacement` if a cluster with this namespace and name
                          in this Kubernetes cluster wrote the backups. If it is still
                          open after the restore, set it with `kubectl kvorum declare`.
                        enum:
                        - Replacement
                        - Copy
                        - null
                        nullable: true
                        type: string
                      schedule:
                        description: KvorumBackupSchedule whose data to restore. Restores
                          its latest recoverable state by default. `history`, `backupId`
                          and `snapshot` can name anything in its store.
                        nullable: true
                        properties:
                          name:
                            description: Name of the resource.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                      skipHashCheck:
                        description: Accepts a `snapshot` without a checksum, such
                          as a copy of etcd's `member/snap/db`. Defaults to false.
                        type: boolean
                      snapshot:
                        description: Path of an etcd snapshot relative to the store,
                          such as `etcd/snapshot.db`. Use it for files that `etcdctl
                          snapshot save` or another tool wrote.
                        maxLength: 1024
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.bootstrap.restore.snapshot is
                            '' + self + '': must be a path inside the store, such
                            as etcd/snapshot.db'''
                          rule: '!self.matches(''(^|/)[.]{0,2}(/|$)'')'
                      store:
                        description: Bucket or PVC to restore from. It needs no backup
                          resource, and is only read. Restores the latest recoverable
                          state by default.
                        nullable: true
                        properties:
                          caSecret:
                            description: Secret whose `ca.crt` verifies the endpoint.
                              Defaults to the public root certificates.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                          credentialsSecret:
                            description: 'Secret whose keys become environment variables:
                              `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, `GOOGLE_SERVICE_ACCOUNT_KEY`,
                              or `AZURE_STORAGE_ACCOUNT_NAME` and `AZURE_STORAGE_ACCOUNT_KEY`.'
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                          encryption:
                            description: Encryption of new objects, by Kvorum or by
                              S3. Defaults to the bucket's setting.
                            nullable: true
                            properties:
                              identitySecret:
                                description: Secret whose key `identity` holds private
                                  keys, as `age-keygen` writes them. Only the Pods
                                  of drills, restores and the plugin's `history`,
                                  `diff` and `undo` mount it.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                type: string
                              kmsKeyId:
                                description: ID or ARN of the KMS key. Defaults to
                                  the account's key for S3.
                                maxLength: 2048
                                minLength: 1
                                nullable: true
                                type: string
                              recipients:
                                description: Public keys to encrypt to, as `age-keygen
                                  -y` prints them. The private key of any one decrypts
                                  the data.
                                items:
                                  maxLength: 2048
                                  type: string
                                maxItems: 20
                                minItems: 1
                                type: array
                                x-kubernetes-validations:
                                - message: 'store.encryption.recipients: each must
                                    be a public key that starts with age1, as age-keygen
                                    -y prints it'
                                  rule: self.all(key, key.matches('^age1([02-9ac-hj-np-z]{58}|pq1[02-9ac-hj-np-z]+)$'))
                              serverSide:
                                description: 'S3 server-side encryption to request
                                  in addition to `Age`: `AES256` or `KMS`.'
                                maxLength: 6
                                nullable: true
                                pattern: ^(AES256|KMS)$
                                type: string
                              type:
                                description: '`Age` encrypts to `recipients` before
                                  the upload, in any store. `AES256` uses keys managed
                                  by S3 (SSE-S3). `KMS` uses a KMS key (SSE-KMS).'
                                enum:
                                - AES256
                                - KMS
                                - Age
                                type: string
                            required:
                            - type
                            type: object
                            x-kubernetes-validations:
                            - message: store.encryption.kmsKeyId requires type KMS;
                                change the type or remove the key
                              rule: '!has(self.kmsKeyId) || self.type == ''KMS'' ||
                                (has(self.serverSide) && self.serverSide == ''KMS'')'
                            - message: store.encryption.recipients, identitySecret
                                and serverSide require type Age; change the type or
                                remove them
                              rule: self.type == 'Age' || !(has(self.recipients) ||
                                has(self.identitySecret) || has(self.serverSide))
                          endpoint:
                            description: URL of a compatible or private service, such
                              as `https://s3.example.com:9000`. Defaults to the cloud
                              provider's endpoint.
                            maxLength: 1024
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: store.endpoint must be http[s]://HOST[:PORT][/PATH],
                                without credentials or a query
                              rule: self.matches('^https?://[^/?#@ ]+(/[^?# ]*)?$')
                          persistentVolumeClaim:
                            description: Existing PVC in the same namespace to use
                              instead of an object store.
                            nullable: true
                            properties:
                              claimName:
                                description: Name of the PVC. The operator never creates
                                  or deletes it.
                                maxLength: 253
                                minLength: 1
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                type: string
                              path:
                                description: Relative path in the volume, such as
                                  `prod/db`. Defaults to the volume's root.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''store.persistentVolumeClaim.path
                                    is '' + self + '': must be a relative path such
                                    as prod/db, with no part that starts with a dot'''
                                  rule: self.matches('^[-A-Za-z0-9_][-A-Za-z0-9_.]*(/[-A-Za-z0-9_][-A-Za-z0-9_.]*)*$')
                            required:
                            - claimName
                            type: object
                          region:
                            description: Region of the S3 bucket. Defaults to the
                              variable `AWS_REGION`, or else `us-east-1`.
                            maxLength: 64
                            minLength: 1
                            nullable: true
                            pattern: ^[-A-Za-z0-9_]+$
                            type: string
                          timeoutSeconds:
                            description: Seconds that a request to an object store
                              may stall. Raise it for a slow link. Defaults to 30.
                            format: int32
                            maximum: 3600
                            minimum: 1
                            nullable: true
                            type: integer
                          url:
                            description: 'Bucket and prefix: `s3://BUCKET/PREFIX`,
                              `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`. Give
                              each cluster its own prefix.'
                            maxLength: 1024
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: store.url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX
                                or az://CONTAINER/PREFIX, without credentials or a
                                query
                              rule: self.matches('^(s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*(/[^?#]*)?$')
                          virtualHostedStyle:
                            default: false
                            description: Addresses the S3 bucket by host name instead
                              of by path. The bucket is added to the host name of
                              `endpoint`, unless that name already begins with the
                              bucket and a dot. Defaults to false.
                            type: boolean
                          workloadIdentity:
                            default: false
                            description: Gets credentials from the cloud identity
                              of `pod.serviceAccountName` or of the node. Defaults
                              to false.
                            type: boolean
                        type: object
                        x-kubernetes-validations:
                        - message: set exactly one of store.url and store.persistentVolumeClaim
                          rule: has(self.url) != has(self.persistentVolumeClaim)
                        - message: store.endpoint, credentialsSecret, caSecret and
                            workloadIdentity require store.url; remove them
                          rule: has(self.url) || !(has(self.endpoint) || has(self.credentialsSecret)
                            || has(self.caSecret) || self.workloadIdentity)
                        - message: 'store.url needs credentials: set store.credentialsSecret
                            or store.workloadIdentity'
                          rule: '!has(self.url) || has(self.credentialsSecret) ||
                            self.workloadIdentity'
                        - message: store.region, virtualHostedStyle and server-side
                            encryption require an s3:// URL; remove them and configure
                            the bucket or volume instead
                          rule: '!(has(self.region) || self.virtualHostedStyle ||
                            (has(self.encryption) && (self.encryption.type != ''Age''
                            || has(self.encryption.serverSide)))) || (has(self.url)
                            && self.url.startsWith(''s3://''))'
                      toRevision:
                        description: Last revision to restore. It must be inside the
                          store's recoverable window.
                        format: int64
                        maximum: 9007199254740991
                        minimum: 1
                        nullable: true
                        type: integer
                      toTime:
                        description: Point in time to restore, in RFC 3339 format,
                          such as `2026-03-01T09:30:00Z`. It must be inside the store's
                          recoverable window, and outside its gaps.
                        format: date-time
                        maxLength: 64
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-map-type: atomic
                    x-kubernetes-validations:
                    - message: spec.bootstrap.restore must set exactly one of backup,
                        schedule, store and directory
                      rule: '[has(self.backup), has(self.schedule), has(self.store),
                        has(self.directory)].filter(set, set).size() == 1'
                    - messageExpression: '''spec.bootstrap.restore sets'' + (has(self.backup)
                        ? '' backup'' : '''') + (has(self.backupId) ? '' backupId''
                        : '''') + (has(self.snapshot) ? '' snapshot'' : '''') + (has(self.toRevision)
                        ? '' toRevision'' : '''') + (has(self.toTime) ? '' toTime''
                        : '''') + '': each selects the state to restore; keep one'''
                      rule: '[has(self.backup), has(self.backupId), has(self.snapshot),
                        has(self.toRevision), has(self.toTime)].filter(set, set).size()
                        <= 1'
                    - messageExpression: '''spec.bootstrap.restore.history is '' +
                        self.history + '': backup, backupId and snapshot already select
                        the data; remove it'''
                      rule: '!has(self.history) || !(has(self.backup) || has(self.backupId)
                        || has(self.snapshot))'
                    - message: 'spec.bootstrap.restore.skipHashCheck is true: it applies
                        only to a snapshot; remove it'
                      rule: has(self.snapshot) || !has(self.skipHashCheck) || !self.skipHashCheck
                  srv:
                    description: Discovers the initial members from `_etcd-server._tcp`
                      DNS SRV records, which must list exactly `replicas` members.
                      Set exactly one of `domain` and `own`. Immutable.
                    nullable: true
                    properties:
                      domain:
                        description: Domain whose `_etcd-server._tcp.DOMAIN` records
                          point to the members' peer ports. Immutable.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.bootstrap.srv.domain is '' +
                            self + '': must be a domain such as cluster.example.com'''
                          reason: FieldValueInvalid
                          rule: self.matches('^[A-Za-z0-9_]([-A-Za-z0-9_]*[A-Za-z0-9_])?([.][A-Za-z0-9_]([-A-Za-z0-9_]*[A-Za-z0-9_])?)*$')
                      own:
                        description: 'Uses operator-managed records: the headless
                          Service on Kubernetes, or a built-in DNS server in local
                          mode. Set it to `{}`. Immutable.'
                        nullable: true
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                    x-kubernetes-validations:
                    - message: 'spec.bootstrap.srv is empty: set exactly one of domain
                        and own, such as own: {}'
                      reason: FieldValueInvalid
                      rule: has(self.domain) || has(self.own)
                    - message: 'spec.bootstrap.srv sets domain and own: set exactly
                        one of domain and own'
                      reason: FieldValueInvalid
                      rule: '!has(self.domain) || !has(self.own)'
                  static:
                    description: Starts each initial member with the full member list.
                      Set it to `{}`. Immutable.
                    nullable: true
                    type: object
                    x-kubernetes-map-type: atomic
                  transferPod:
                    description: Settings for the Pods that run `restore` or `migrate`.
                      Each field defaults to the `pod` of the referenced backup or
                      schedule. Changing it restarts the transfer, but no member.
                    nullable: true
                    properties:
                      affinity:
                        description: Scheduling affinity of the Pod.
                        nullable: true
                        properties:
                          nodeAffinity:
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    preference:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchFields:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                      type: object
                                    weight:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - preference
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                properties:
                                  nodeSelectorTerms:
                                    items:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchFields:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                      type: object
                                    type: array
                                required:
                                - nodeSelectorTerms
                                type: object
                            type: object
                          podAffinity:
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    podAffinityTerm:
                                      properties:
                                        labelSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                        matchLabelKeys:
                                          items:
                                            type: string
                                          type: array
                                        mismatchLabelKeys:
                                          items:
                                            type: string
                                          type: array
                                        namespaceSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                        namespaces:
                                          items:
                                            type: string
                                          type: array
                                        topologyKey:
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    namespaces:
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                type: array
                            type: object
                          podAntiAffinity:
                            properties:
                              preferredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    podAffinityTerm:
                                      properties:
                                        labelSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                        matchLabelKeys:
                                          items:
                                            type: string
                                          type: array
                                        mismatchLabelKeys:
                                          items:
                                            type: string
                                          type: array
                                        namespaceSelector:
                                          properties:
                                            matchExpressions:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  operator:
                                                    type: string
                                                  values:
                                                    items:
                                                      type: string
                                                    type: array
                                                required:
                                                - key
                                                - operator
                                                type: object
                                              type: array
                                            matchLabels:
                                              additionalProperties:
                                                type: string
                                              type: object
                                          type: object
                                        namespaces:
                                          items:
                                            type: string
                                          type: array
                                        topologyKey:
                                          type: string
                                      required:
                                      - topologyKey
                                      type: object
                                    weight:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                  required:
                                  - podAffinityTerm
                                  - weight
                                  type: object
                                type: array
                              requiredDuringSchedulingIgnoredDuringExecution:
                                items:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    namespaces:
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                type: array
                            type: object
                        type: object
                      annotations:
                        additionalProperties:
                          type: string
                        description: Extra Pod annotations.
                        maxProperties: 32
                        type: object
                      env:
                        description: Extra environment variables, such as `HTTPS_PROXY`.
                        items:
                          properties:
                            name:
                              type: string
                            value:
                              type: string
                            valueFrom:
                              properties:
                                configMapKeyRef:
                                  properties:
                                    key:
                                      type: string
                                    name:
                                      type: string
                                    optional:
                                      type: boolean
                                  required:
                                  - key
                                  - name
                                  type: object
                                fieldRef:
                                  properties:
                                    apiVersion:
                                      type: string
                                    fieldPath:
                                      type: string
                                  required:
                                  - fieldPath
                                  type: object
                                fileKeyRef:
                                  properties:
                                    key:
                                      type: string
                                    optional:
                                      type: boolean
                                    path:
                                      type: string
                                    volumeName:
                                      type: string
                                  required:
                                  - key
                                  - path
                                  - volumeName
                                  type: object
                                resourceFieldRef:
                                  properties:
                                    containerName:
                                      type: string
                                    divisor:
                                      nullable: true
                                      x-kubernetes-int-or-string: true
                                    resource:
                                      type: string
                                  required:
                                  - resource
                                  type: object
                                secretKeyRef:
                                  properties:
                                    key:
                                      type: string
                                    name:
                                      type: string
                                    optional:
                                      type: boolean
                                  required:
                                  - key
                                  - name
                                  type: object
                              type: object
                          required:
                          - name
                          type: object
                        maxItems: 32
                        type: array
                      image:
                        description: Container image with `kvorumctl`. Defaults to
                          the image of the cluster's members.
                        maxLength: 512
                        minLength: 1
                        nullable: true
                        type: string
                      labels:
                        additionalProperties:
                          type: string
                        description: Extra Pod labels. The operator's labels take
                          precedence, and labels under `kvorum.dev/` are ignored.
                        maxProperties: 32
                        type: object
                      nodeSelector:
                        additionalProperties:
                          type: string
                        description: Labels that a node must have to run the Pod.
                          Defaults to the cluster's node selector.
                        maxProperties: 32
                        type: object
                      priorityClassName:
                        description: PriorityClass of the Pod.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      resources:
                        description: CPU and memory requests and limits. Defaults
                          to requests of `50m` and `128Mi`, and the members' limits.
                        nullable: true
                        properties:
                          claims:
                            items:
                              properties:
                                name:
                                  type: string
                                request:
                                  type: string
                              required:
                              - name
                              type: object
                            type: array
                          limits:
                            additionalProperties:
                              x-kubernetes-int-or-string: true
                            type: object
                          requests:
                            additionalProperties:
                              x-kubernetes-int-or-string: true
                            type: object
                        type: object
                      serviceAccountName:
                        description: ServiceAccount of the Pod, for workload identity.
                          Defaults to that of the cluster's members. Its Kubernetes
                          API token is never mounted.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      tolerations:
                        description: Node taints that the Pod tolerates. Defaults
                          to the cluster's tolerations.
                        items:
                          properties:
                            effect:
                              type: string
                            key:
                              type: string
                            operator:
                              type: string
                            tolerationSeconds:
                              format: int64
                              type: integer
                            value:
                              type: string
                          type: object
                        maxItems: 32
                        type: array
                    type: object
                    x-kubernetes-map-type: atomic
                type: object
                x-kubernetes-validations:
                - message: 'spec.bootstrap sets restore and migrate: keep one'
                  reason: FieldValueInvalid
                  rule: '!has(self.restore) || !has(self.migrate)'
                - message: 'spec.bootstrap is empty: set exactly one of static, discovery
                    and srv, such as static: {}'
                  reason: FieldValueInvalid
                  rule: has(self.static) || has(self.discovery) || has(self.srv) ||
                    has(self.restore) || has(self.migrate) || has(self.plaintext)
                - messageExpression: '''spec.bootstrap sets'' + (has(self.static)
                    ? '' static'' : '''') + (has(self.discovery) ? '' discovery''
                    : '''') + (has(self.srv) ? '' srv'' : '''') + '': set exactly
                    one of static, discovery and srv'''
                  reason: FieldValueInvalid
                  rule: '[has(self.static), has(self.discovery), has(self.srv)].filter(held,
                    held).size() <= 1'
                - messageExpression: '''spec.bootstrap is %s: the field is immutable;
                    revert it to %s''.format([self, oldSelf].map(way, has(way.srv)
                    ? (has(way.srv.domain) ? ''srv.domain '' + way.srv.domain : ''srv.own'')
                    : has(way.discovery) ? (has(way.discovery.url) ? ''discovery.url
                    '' + way.discovery.url : has(way.discovery.etcd) ? ''discovery.etcd
                    '' + way.discovery.etcd.token + '' at '' + way.discovery.etcd.endpoints.join('','')
                    : ''discovery.service'') : ''static''))'
                  reason: FieldValueForbidden
                  rule: has(self.discovery) == has(oldSelf.discovery) && has(self.srv)
                    == has(oldSelf.srv) && (!has(self.discovery) || self.discovery
                    == oldSelf.discovery) && (!has(self.srv) || self.srv == oldSelf.srv)
              connectionSecrets:
                description: Secrets with endpoints, certificates and passwords under
                  the key names that a client expects. The operator keeps them current.
                  Changing it does not restart Pods.
                items:
                  description: A Secret with what one client needs to connect.
                  properties:
                    gateway:
                      description: Publishes the certificate without a common name,
                        which the JSON gateway requires. Defaults to false. Changing
                        it does not restart Pods.
                      type: boolean
                    importPassword:
                      description: If this Secret exists in the cluster's namespace
                        and the operator did not create it, takes the user's password
                        from it instead of generating one, and leaves it unchanged.
                        Changing it does not restart Pods.
                      type: boolean
                    keys:
                      description: The items to publish, and the key of each. Defaults
                        to `endpoints`, `ca.crt`, `tls.crt`, `tls.key`, `username`
                        and `password`, as far as they apply, and Service Binding's
                        `type`, `provider`, `host` and `port`. Changing it does not
                        restart Pods.
                      nullable: true
                      properties:
                        addresses:
                          description: Key of the same list as `HOST:PORT`, without
                            the scheme. Changing it does not restart Pods.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        caCertificate:
                          description: Key of the CAs that verify the server. Changing
                            it does not restart Pods.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        certificate:
                          description: Key of the client certificate. Changing it
                            does not restart Pods.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        endpoints:
                          description: Key of the client URLs, separated by commas.
                            Changing it does not restart Pods.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        password:
                          description: Key of the user's password. Changing it does
                            not restart Pods.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        privateKey:
                          description: Key of the client certificate's private key.
                            Changing it does not restart Pods.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        signingCertificate:
                          description: Key of the tenant CA, followed by the CAs that
                            verify the server. Members accept client certificates
                            from the tenant CA. Changing it does not restart Pods.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        signingKey:
                          description: Key of the tenant CA's private key. Its holder
                            can act as any user, including root, but not as a member.
                            Changing it does not restart Pods.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                        username:
                          description: Key of the user name. Changing it does not
                            restart Pods.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                      type: object
                    name:
                      description: Name of the Secret. Changing it does not restart
                        Pods.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: 'Namespace of the Secret. Defaults to the cluster''s.
                        In another namespace, the operator only fills an existing
                        Secret that has the annotation `kvorum.dev/accept-from: CLUSTER-NAMESPACE/CLUSTER`.
                        Changing it does not restart Pods.'
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      type: string
                      x-kubernetes-validations:
                      - messageExpression: '''spec.connectionSecrets has the namespace
                          %s: a namespace consists of lowercase letters, digits and
                          dashes''.format([self])'
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                    user:
                      description: '`root` or a user in `spec.auth.users`, whose password
                        or certificate is published. Unless it is a `Certificate`
                        user, the certificate is the shared one. Changing it does
                        not restart Pods.'
                      maxLength: 63
                      minLength: 1
                      nullable: true
                      type: string
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - messageExpression: '''spec.connectionSecrets has the name %s:
                      a Secret name consists of lowercase letters, digits, dashes
                      and dots''.format([self.name])'
                    rule: self.name.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                maxItems: 64
                type: array
              corruptionCheck:
                default:
                  intervalSeconds: 14400
                description: Periodic comparison of the members' data hashes. A member
                  that differs from the majority is quarantined and replaced like
                  any failed member.
                properties:
                  intervalSeconds:
                    default: 14400
                    description: Interval between checks, in seconds. Each check reads
                      all data on every member. 0 disables it. Defaults to 14400 (4
                      hours). Changing it triggers a rolling update.
                    format: int32
                    maximum: 604800
                    minimum: 0
                    type: integer
                type: object
              deletionProtection:
                description: Makes the API server reject deletion of this cluster
                  and of its PVCs. Requires the admission policies from the operator
                  chart. Disabled by default. Once it is true, only an explicit false
                  lifts it. Changing it does not restart Pods.
                nullable: true
                type: boolean
              disable:
                description: 'Protections to turn off: `tls`, `auth` and `networkPolicy`.
                  Omitting one of these sections never turns it off. A listed section
                  must not be set. `disable: [tls]` also creates a new cluster without
                  TLS. Changing it triggers a rolling update only if turning the section
                  off does.'
                items:
                  description: A section of a cluster's spec that only `spec.disable`
                    can turn off.
                  enum:
                  - auth
                  - tls
                  - networkPolicy
                  type: string
                maxItems: 3
                type: array
              featureLevel:
                description: 'Highest feature level the cluster may enable: 0 is Kvorum
                  0.1, 1 is 0.2, 2 is 0.3, 3 is 0.4, 4 is 0.5, and 5 is 0.8. If unset,
                  the level rises as soon as all members support it. Set it to the
                  current level before an upgrade to keep rollback possible. A raised
                  level cannot be lowered. Changing it triggers a rolling update.'
                format: int32
                maximum: 5
                minimum: 0
                nullable: true
                type: integer
              headlessService:
                description: Settings for the headless Service, `NAME-members`, which
                  gives each member its DNS name.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Extra annotations of the Service. Changing it does
                      not restart Pods.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.headlessService.annotations has the
                        invalid key %s: use a name such as team or example.com/team''.format([self.filter(item,
                        !item.matches(''(?i)^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(item, !item.matches(''(?i)^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                    - messageExpression: '''spec.headlessService.annotations sets
                        %s: the prefix kvorum.dev/ is reserved; use another key''.format([self.filter(item,
                        item.startsWith(''kvorum.dev/''))[0]])'
                      rule: '!self.exists(item, item.startsWith(''kvorum.dev/''))'
                  ipFamilyPolicy:
                    description: IP families of the Service. Defaults to `SingleStack`.
                      Changing it does not restart Pods.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    - null
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                      type: string
                    default: {}
                    description: Extra labels of the Service. The operator's labels
                      take precedence. Changing it does not restart Pods.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.headlessService.labels has the invalid
                        key %s: use a name such as team or example.com/team''.format([self.filter(item,
                        !item.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(item, !item.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                    - messageExpression: '''spec.headlessService.labels sets %s: the
                        prefix kvorum.dev/ is reserved; use another key''.format([self.filter(item,
                        item.startsWith(''kvorum.dev/''))[0]])'
                      rule: '!self.exists(item, item.startsWith(''kvorum.dev/''))'
                type: object
              hibernate:
                default: false
                description: Stops all members, the leader last, and keeps their PVCs.
                  Set it back to false to start them again. Defaults to false. This
                  is a full shutdown, not a rolling update.
                type: boolean
              image:
                description: Container image of the members. Defaults to the operator's
                  server image at the time the cluster was created (`status.image`),
                  so upgrading the operator does not restart members. Changing it
                  triggers a rolling update.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              leader:
                description: Zones in which the leader should run. By default, any
                  member may lead.
                nullable: true
                properties:
                  preferredZones:
                    description: Zones in which the leader should run, best first,
                      as in the node label `topology.kubernetes.io/zone`. The operator
                      transfers the leadership only after the cluster has been ready
                      for a minute. Changing it does not restart Pods.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 9
                    minItems: 1
                    type: array
                required:
                - preferredZones
                type: object
                x-kubernetes-map-type: atomic
              membership:
                default: Managed
                description: Who may add, remove, promote and update members. `Managed`
                  (default) allows only the operator, which is required for a `Lossless`
                  recovery verdict. `Open` allows any client, as etcd does; the operator
                  leaves members it did not create alone. Changing it triggers a rolling
                  update.
                enum:
                - Managed
                - Open
                type: string
              networkPolicy:
                description: Creates a NetworkPolicy that admits only members to the
                  peer port. The other ports also admit the operator, its backup and
                  restore Pods, and the listed sources. Disabled by default. To turn
                  it off, remove it and list it in `disable`.
                nullable: true
                properties:
                  clients:
                    description: Sources that may use the client port and the metrics
                      port. Defaults to none. Changing it does not restart Pods.
                    items:
                      properties:
                        ipBlock:
                          properties:
                            cidr:
                              maxLength: 64
                              type: string
                            except:
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                          type: object
                        podSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''each entry of spec.networkPolicy.clients
                        needs either selectors (podSelector, namespaceSelector) or
                        an ipBlock'''
                      rule: self.all(item, has(item.ipBlock) != (has(item.podSelector)
                        || has(item.namespaceSelector)))
                    - messageExpression: '''spec.networkPolicy.clients has the range
                        %s: use a CIDR range such as 10.0.0.0/8''.format([self.filter(item,
                        has(item.ipBlock) && !isCIDR(item.ipBlock.cidr))[0].ipBlock.cidr])'
                      rule: '!self.exists(item, has(item.ipBlock) && !isCIDR(item.ipBlock.cidr))'
                  metrics:
                    description: Sources that may use only the metrics port, such
                      as Prometheus. Defaults to none. Changing it does not restart
                      Pods.
                    items:
                      properties:
                        ipBlock:
                          properties:
                            cidr:
                              maxLength: 64
                              type: string
                            except:
                              items:
                                type: string
                              type: array
                          required:
                          - cidr
                          type: object
                        namespaceSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                          type: object
                        podSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                          type: object
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''each entry of spec.networkPolicy.metrics
                        needs either selectors (podSelector, namespaceSelector) or
                        an ipBlock'''
                      rule: self.all(item, has(item.ipBlock) != (has(item.podSelector)
                        || has(item.namespaceSelector)))
                    - messageExpression: '''spec.networkPolicy.metrics has the range
                        %s: use a CIDR range such as 10.0.0.0/8''.format([self.filter(item,
                        has(item.ipBlock) && !isCIDR(item.ipBlock.cidr))[0].ipBlock.cidr])'
                      rule: '!self.exists(item, has(item.ipBlock) && !isCIDR(item.ipBlock.cidr))'
                type: object
                x-kubernetes-map-type: atomic
              paused:
                default: false
                description: Stops the operator from making changes. Members keep
                  serving. Defaults to false. Changing it does not restart Pods.
                type: boolean
              pod:
                default: {}
                description: Settings for the member Pods. Without Kubernetes, only
                  `env` and `extraArgs` apply. Changing anything but labels and annotations
                  triggers a rolling update.
                properties:
                  affinity:
                    description: Scheduling affinity of the Pods. Changing it triggers
                      a rolling update.
                    nullable: true
                    properties:
                      nodeAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                preference:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                weight:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            properties:
                              nodeSelectorTerms:
                                items:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                type: array
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                podAffinityTerm:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    namespaces:
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                labelSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                namespaces:
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                      podAntiAffinity:
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                podAffinityTerm:
                                  properties:
                                    labelSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    namespaces:
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            items:
                              properties:
                                labelSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  properties:
                                    matchExpressions:
                                      items:
                                        properties:
                                          key:
                                            type: string
                                          operator:
                                            type: string
                                          values:
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                  type: object
                                namespaces:
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                  annotations:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Extra Pod annotations. The operator's annotations
                      take precedence. Changing it does not restart Pods.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.pod.annotations has the invalid key
                        %s: use a name such as team or example.com/team''.format([self.filter(item,
                        !item.matches(''(?i)^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(item, !item.matches(''(?i)^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                  containerSecurityContext:
                    description: 'Security context of the containers that do not have
                      their own. Omitted fields keep their defaults: no privilege
                      escalation, no capabilities and a read-only root file system.
                      Changing it triggers a rolling update.'
                    nullable: true
                    properties:
                      allowPrivilegeEscalation:
                        type: boolean
                      appArmorProfile:
                        properties:
                          localhostProfile:
                            type: string
                          type:
                            type: string
                        required:
                        - type
                        type: object
                      capabilities:
                        properties:
                          add:
                            items:
                              type: string
                            type: array
                          drop:
                            items:
                              type: string
                            type: array
                        type: object
                      privileged:
                        type: boolean
                      procMount:
                        type: string
                      readOnlyRootFilesystem:
                        type: boolean
                      runAsGroup:
                        format: int64
                        type: integer
                      runAsNonRoot:
                        type: boolean
                      runAsUser:
                        format: int64
                        type: integer
                      seLinuxOptions:
                        properties:
                          level:
                            type: string
                          role:
                            type: string
                          type:
                            type: string
                          user:
                            type: string
                        type: object
                      seccompProfile:
                        properties:
                          localhostProfile:
                            type: string
                          type:
                            type: string
                        required:
                        - type
                        type: object
                      windowsOptions:
                        properties:
                          gmsaCredentialSpec:
                            type: string
                          gmsaCredentialSpecName:
                            type: string
                          hostProcess:
                            type: boolean
                          runAsUserName:
                            type: string
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                  env:
                    description: Extra environment variables for the server. Variables
                      for flags that the operator sets, such as `ETCD_SNAPSHOT_COUNT`,
                      are rejected. Changing it triggers a rolling update.
                    items:
                      properties:
                        name:
                          type: string
                        value:
                          type: string
                        valueFrom:
                          properties:
                            configMapKeyRef:
                              properties:
                                key:
                                  type: string
                                name:
                                  type: string
                                optional:
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              properties:
                                apiVersion:
                                  type: string
                                fieldPath:
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              properties:
                                key:
                                  type: string
                                optional:
                                  type: boolean
                                path:
                                  type: string
                                volumeName:
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              properties:
                                containerName:
                                  type: string
                                divisor:
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                                resource:
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              properties:
                                key:
                                  type: string
                                name:
                                  type: string
                                optional:
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                          type: object
                      required:
                      - name
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.pod.env sets ETCD_FORCE_NEW_CLUSTER:
                        each member would start its own cluster; remove it and use
                        spec.recovery after quorum loss'''
                      reason: FieldValueInvalid
                      rule: '!self.exists(variable, variable.name == ''ETCD_FORCE_NEW_CLUSTER'')'
                    - message: 'spec.pod.env sets ETCD_NAME: the operator manages
                        this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_NAME'')'
                    - message: 'spec.pod.env sets ETCD_DATA_DIR: the operator manages
                        this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_DATA_DIR'')'
                    - message: 'spec.pod.env sets ETCD_WAL_DIR: the operator manages
                        this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_WAL_DIR'')'
                    - message: 'spec.pod.env sets ETCD_CONFIG_FILE: the operator manages
                        this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_CONFIG_FILE'')'
                    - message: 'spec.pod.env sets ETCD_LISTEN_CLIENT_URLS: the operator
                        manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_LISTEN_CLIENT_URLS'')'
                    - message: 'spec.pod.env sets ETCD_LISTEN_CLIENT_HTTP_URLS: the
                        operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_LISTEN_CLIENT_HTTP_URLS'')'
                    - message: 'spec.pod.env sets ETCD_LISTEN_PEER_URLS: the operator
                        manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_LISTEN_PEER_URLS'')'
                    - message: 'spec.pod.env sets ETCD_LISTEN_METRICS_URLS: the operator
                        manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_LISTEN_METRICS_URLS'')'
                    - message: 'spec.pod.env sets ETCD_ADVERTISE_CLIENT_URLS: the
                        operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_ADVERTISE_CLIENT_URLS'')'
                    - message: 'spec.pod.env sets ETCD_INITIAL_ADVERTISE_PEER_URLS:
                        the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_INITIAL_ADVERTISE_PEER_URLS'')'
                    - message: 'spec.pod.env sets ETCD_INITIAL_CLUSTER: the operator
                        manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_INITIAL_CLUSTER'')'
                    - message: 'spec.pod.env sets ETCD_INITIAL_CLUSTER_STATE: the
                        operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_INITIAL_CLUSTER_STATE'')'
                    - message: 'spec.pod.env sets ETCD_INITIAL_CLUSTER_TOKEN: the
                        operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_INITIAL_CLUSTER_TOKEN'')'
                    - message: 'spec.pod.env sets KVORUM_HOLD: the operator manages
                        this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''KVORUM_HOLD'')'
                    - message: 'spec.pod.env sets KVORUM_MODE_DIR: the operator manages
                        this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''KVORUM_MODE_DIR'')'
                    - message: 'spec.pod.env sets KVORUM_RECOVER: the operator manages
                        this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''KVORUM_RECOVER'')'
                    - message: 'spec.pod.env sets KVORUM_SERVICE_CREDENTIALS_FILE:
                        the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''KVORUM_SERVICE_CREDENTIALS_FILE'')'
                    - message: 'spec.pod.env sets ETCD_HEARTBEAT_INTERVAL: remove
                        it and set spec.timing.heartbeatIntervalMs instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_HEARTBEAT_INTERVAL'')'
                    - message: 'spec.pod.env sets ETCD_ELECTION_TIMEOUT: remove it
                        and set spec.timing.electionTimeoutMs instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_ELECTION_TIMEOUT'')'
                    - message: 'spec.pod.env sets ETCD_SNAPSHOT_COUNT: remove it and
                        set spec.snapshotCount instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_SNAPSHOT_COUNT'')'
                    - message: 'spec.pod.env sets ETCD_AUTO_COMPACTION_MODE: remove
                        it and set spec.autoCompaction.mode instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_AUTO_COMPACTION_MODE'')'
                    - message: 'spec.pod.env sets ETCD_AUTO_COMPACTION_RETENTION:
                        remove it and set spec.autoCompaction.retention instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_AUTO_COMPACTION_RETENTION'')'
                    - message: 'spec.pod.env sets KVORUM_CORRUPTION_CHECK_TIME: remove
                        it and set spec.corruptionCheck.intervalSeconds instead'
                      rule: '!self.exists(variable, variable.name == ''KVORUM_CORRUPTION_CHECK_TIME'')'
                    - message: 'spec.pod.env sets KVORUM_MANAGED_MEMBERSHIP: remove
                        it and set spec.membership instead'
                      rule: '!self.exists(variable, variable.name == ''KVORUM_MANAGED_MEMBERSHIP'')'
                    - message: 'spec.pod.env sets ETCD_CERT_FILE: remove it and set
                        spec.tls instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_CERT_FILE'')'
                    - message: 'spec.pod.env sets ETCD_KEY_FILE: remove it and set
                        spec.tls instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_KEY_FILE'')'
                    - message: 'spec.pod.env sets ETCD_TRUSTED_CA_FILE: remove it
                        and set spec.tls instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_TRUSTED_CA_FILE'')'
                    - message: 'spec.pod.env sets ETCD_CLIENT_CERT_AUTH: remove it
                        and set spec.tls instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_CLIENT_CERT_AUTH'')'
                    - message: 'spec.pod.env sets ETCD_AUTO_TLS: remove it and set
                        spec.tls instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_AUTO_TLS'')'
                    - message: 'spec.pod.env sets ETCD_PEER_CERT_FILE: remove it and
                        set spec.tls instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_PEER_CERT_FILE'')'
                    - message: 'spec.pod.env sets ETCD_PEER_KEY_FILE: remove it and
                        set spec.tls instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_PEER_KEY_FILE'')'
                    - message: 'spec.pod.env sets ETCD_PEER_TRUSTED_CA_FILE: remove
                        it and set spec.tls instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_PEER_TRUSTED_CA_FILE'')'
                    - message: 'spec.pod.env sets ETCD_PEER_CLIENT_CERT_AUTH: remove
                        it and set spec.tls instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_PEER_CLIENT_CERT_AUTH'')'
                    - message: 'spec.pod.env sets ETCD_PEER_AUTO_TLS: remove it and
                        set spec.tls instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_PEER_AUTO_TLS'')'
                  extraArgs:
                    description: Extra server arguments, appended after the operator's.
                      Flags for a member's identity, addresses or data location, such
                      as `--data-dir`, are rejected. Changing it triggers a rolling
                      update.
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.pod.extraArgs contains --force-new-cluster:
                        each member would start its own cluster; remove it and use
                        spec.recovery after quorum loss'''
                      reason: FieldValueInvalid
                      rule: '!self.exists(argument, argument.matches(''^--?force-new-cluster(=|$)''))'
                    - messageExpression: '''spec.pod.extraArgs contains %s: the operator
                        manages this setting; remove it''.format([self.filter(arg,
                        arg.matches(''^--?(name|data-dir|wal-dir|config-file|listen-client-urls|listen-client-http-urls|listen-peer-urls|listen-metrics-urls|advertise-client-urls|initial-advertise-peer-urls|initial-cluster|initial-cluster-state|initial-cluster-token|kvorum-hold|kvorum-mode-dir|kvorum-recover|kvorum-service-credentials-file)(=|$)''))[0]])'
                      optionalOldSelf: true
                      rule: oldSelf.hasValue() || !self.exists(arg, arg.matches('^--?(name|data-dir|wal-dir|config-file|listen-client-urls|listen-client-http-urls|listen-peer-urls|listen-metrics-urls|advertise-client-urls|initial-advertise-peer-urls|initial-cluster|initial-cluster-state|initial-cluster-token|kvorum-hold|kvorum-mode-dir|kvorum-recover|kvorum-service-credentials-file)(=|$)'))
                    - messageExpression: '''spec.pod.extraArgs contains %s: the operator
                        manages this setting; remove it''.format([self.filter(arg,
                        arg.matches(''^--?(name|data-dir|wal-dir|config-file|listen-client-urls|listen-client-http-urls|listen-peer-urls|listen-metrics-urls|advertise-client-urls|initial-advertise-peer-urls|initial-cluster|initial-cluster-state|initial-cluster-token|kvorum-hold|kvorum-mode-dir|kvorum-recover|kvorum-service-credentials-file)(=|$)'')
                        && !(arg in oldSelf))[0]])'
                      rule: '!self.exists(arg, arg.matches(''^--?(name|data-dir|wal-dir|config-file|listen-client-urls|listen-client-http-urls|listen-peer-urls|listen-metrics-urls|advertise-client-urls|initial-advertise-peer-urls|initial-cluster|initial-cluster-state|initial-cluster-token|kvorum-hold|kvorum-mode-dir|kvorum-recover|kvorum-service-credentials-file)(=|$)'')
                        && !(arg in oldSelf))'
                    - messageExpression: '''spec.pod.extraArgs contains %s: remove
                        it and set spec.tls instead''.format([self.filter(arg, arg.matches(''^--?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls|peer-cert-file|peer-key-file|peer-trusted-ca-file|peer-client-cert-auth|peer-auto-tls)(=|$)''))[0]])'
                      optionalOldSelf: true
                      rule: oldSelf.hasValue() || !self.exists(arg, arg.matches('^--?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls|peer-cert-file|peer-key-file|peer-trusted-ca-file|peer-client-cert-auth|peer-auto-tls)(=|$)'))
                    - messageExpression: '''spec.pod.extraArgs contains %s: remove
                        it and set spec.tls instead''.format([self.filter(arg, arg.matches(''^--?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls|peer-cert-file|peer-key-file|peer-trusted-ca-file|peer-client-cert-auth|peer-auto-tls)(=|$)'')
                        && !(arg in oldSelf))[0]])'
                      rule: '!self.exists(arg, arg.matches(''^--?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls|peer-cert-file|peer-key-file|peer-trusted-ca-file|peer-client-cert-auth|peer-auto-tls)(=|$)'')
                        && !(arg in oldSelf))'
                  imagePullSecrets:
                    description: Secrets for pulling the image. Changing it triggers
                      a rolling update.
                    items:
                      properties:
                        name:
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 8
                    type: array
                  initContainers:
                    description: Containers that run to completion before the sidecars
                      and the server start. Changing it triggers a rolling update.
                    items:
                      properties:
                        args:
                          items:
                            type: string
                          type: array
                        command:
                          items:
                            type: string
                          type: array
                        env:
                          items:
                            properties:
                              name:
                                type: string
                              value:
                                type: string
                              valueFrom:
                                properties:
                                  configMapKeyRef:
                                    properties:
                                      key:
                                        type: string
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                    type: object
                                  fieldRef:
                                    properties:
                                      apiVersion:
                                        type: string
                                      fieldPath:
                                        type: string
                                    required:
                                    - fieldPath
                                    type: object
                                  fileKeyRef:
                                    properties:
                                      key:
                                        type: string
                                      optional:
                                        type: boolean
                                      path:
                                        type: string
                                      volumeName:
                                        type: string
                                    required:
                                    - key
                                    - path
                                    - volumeName
                                    type: object
                                  resourceFieldRef:
                                    properties:
                                      containerName:
                                        type: string
                                      divisor:
                                        nullable: true
                                        x-kubernetes-int-or-string: true
                                      resource:
                                        type: string
                                    required:
                                    - resource
                                    type: object
                                  secretKeyRef:
                                    properties:
                                      key:
                                        type: string
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                    type: object
                                type: object
                            required:
                            - name
                            type: object
                          type: array
                        envFrom:
                          items:
                            properties:
                              configMapRef:
                                properties:
                                  name:
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - name
                                type: object
                              prefix:
                                type: string
                              secretRef:
                                properties:
                                  name:
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - name
                                type: object
                            type: object
                          type: array
                        image:
                          type: string
                        imagePullPolicy:
                          type: string
                        lifecycle:
                          properties:
                            postStart:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      type: array
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                sleep:
                                  properties:
                                    seconds:
                                      format: int64
                                      type: integer
                                  required:
                                  - seconds
                                  type: object
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                              type: object
                            preStop:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      type: array
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                sleep:
                                  properties:
                                    seconds:
                                      format: int64
                                      type: integer
                                  required:
                                  - seconds
                                  type: object
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                              type: object
                            stopSignal:
                              type: string
                          type: object
                        livenessProbe:
                          properties:
                            exec:
                              properties:
                                command:
                                  items:
                                    type: string
                                  type: array
                              type: object
                            failureThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            grpc:
                              properties:
                                mode:
                                  type: string
                                port:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                service:
                                  type: string
                              required:
                              - port
                              type: object
                            httpGet:
                              properties:
                                host:
                                  type: string
                                httpHeaders:
                                  items:
                                    properties:
                                      name:
                                        type: string
                                      value:
                                        type: string
                                    required:
                                    - name
                                    - value
                                    type: object
                                  type: array
                                path:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                protocol:
                                  type: string
                                scheme:
                                  type: string
                              required:
                              - port
                              type: object
                            initialDelaySeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            periodSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            successThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            tcpSocket:
                              properties:
                                host:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                              type: object
                            terminationGracePeriodSeconds:
                              format: int64
                              type: integer
                            timeoutSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                          type: object
                        name:
                          maxLength: 63
                          type: string
                        ports:
                          items:
                            properties:
                              containerPort:
                                format: int32
                                maximum: 2147483647
                                minimum: -2147483648
                                type: integer
                              hostIP:
                                type: string
                              hostPort:
                                format: int32
                                maximum: 2147483647
                                minimum: -2147483648
                                type: integer
                              name:
                                type: string
                              protocol:
                                type: string
                            required:
                            - containerPort
                            type: object
                          type: array
                        readinessProbe:
                          properties:
                            exec:
                              properties:
                                command:
                                  items:
                                    type: string
                                  type: array
                              type: object
                            failureThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            grpc:
                              properties:
                                mode:
                                  type: string
                                port:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                service:
                                  type: string
                              required:
                              - port
                              type: object
                            httpGet:
                              properties:
                                host:
                                  type: string
                                httpHeaders:
                                  items:
                                    properties:
                                      name:
                                        type: string
                                      value:
                                        type: string
                                    required:
                                    - name
                                    - value
                                    type: object
                                  type: array
                                path:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                protocol:
                                  type: string
                                scheme:
                                  type: string
                              required:
                              - port
                              type: object
                            initialDelaySeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            periodSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            successThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            tcpSocket:
                              properties:
                                host:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                              type: object
                            terminationGracePeriodSeconds:
                              format: int64
                              type: integer
                            timeoutSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                          type: object
                        resizePolicy:
                          items:
                            properties:
                              resourceName:
                                type: string
                              restartPolicy:
                                type: string
                            required:
                            - resourceName
                            - restartPolicy
                            type: object
                          type: array
                        resources:
                          properties:
                            claims:
                              items:
                                properties:
                                  name:
                                    type: string
                                  request:
                                    type: string
                                required:
                                - name
                                type: object
                              type: array
                            limits:
                              additionalProperties:
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                                x-kubernetes-int-or-string: true
                              type: object
                            requests:
                              additionalProperties:
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                                x-kubernetes-int-or-string: true
                              type: object
                          type: object
                        restartPolicy:
                          type: string
                        restartPolicyRules:
                          items:
                            properties:
                              action:
                                type: string
                              exitCodes:
                                properties:
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    type: array
                                required:
                                - operator
                                type: object
                            required:
                            - action
                            type: object
                          type: array
                        securityContext:
                          properties:
                            allowPrivilegeEscalation:
                              type: boolean
                            appArmorProfile:
                              properties:
                                localhostProfile:
                                  type: string
                                type:
                                  type: string
                              required:
                              - type
                              type: object
                            capabilities:
                              properties:
                                add:
                                  items:
                                    type: string
                                  type: array
                                drop:
                                  items:
                                    type: string
                                  type: array
                              type: object
                            privileged:
                              type: boolean
                            procMount:
                              type: string
                            readOnlyRootFilesystem:
                              type: boolean
                            runAsGroup:
                              format: int64
                              type: integer
                            runAsNonRoot:
                              type: boolean
                            runAsUser:
                              format: int64
                              type: integer
                            seLinuxOptions:
                              properties:
                                level:
                                  type: string
                                role:
                                  type: string
                                type:
                                  type: string
                                user:
                                  type: string
                              type: object
                            seccompProfile:
                              properties:
                                localhostProfile:
                                  type: string
                                type:
                                  type: string
                              required:
                              - type
                              type: object
                            windowsOptions:
                              properties:
                                gmsaCredentialSpec:
                                  type: string
                                gmsaCredentialSpecName:
                                  type: string
                                hostProcess:
                                  type: boolean
                                runAsUserName:
                                  type: string
                              type: object
                          type: object
                        startupProbe:
                          properties:
                            exec:
                              properties:
                                command:
                                  items:
                                    type: string
                                  type: array
                              type: object
                            failureThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            grpc:
                              properties:
                                mode:
                                  type: string
                                port:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                service:
                                  type: string
                              required:
                              - port
                              type: object
                            httpGet:
                              properties:
                                host:
                                  type: string
                                httpHeaders:
                                  items:
                                    properties:
                                      name:
                                        type: string
                                      value:
                                        type: string
                                    required:
                                    - name
                                    - value
                                    type: object
                                  type: array
                                path:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                protocol:
                                  type: string
                                scheme:
                                  type: string
                              required:
                              - port
                              type: object
                            initialDelaySeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            periodSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            successThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            tcpSocket:
                              properties:
                                host:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                              type: object
                            terminationGracePeriodSeconds:
                              format: int64
                              type: integer
                            timeoutSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                          type: object
                        stdin:
                          type: boolean
                        stdinOnce:
                          type: boolean
                        terminationMessagePath:
                          type: string
                        terminationMessagePolicy:
                          type: string
                        tty:
                          type: boolean
                        volumeDevices:
                          items:
                            properties:
                              devicePath:
                                type: string
                              name:
                                type: string
                            required:
                            - devicePath
                            - name
                            type: object
                          type: array
                        volumeMounts:
                          items:
                            properties:
                              bindMountOptions:
                                items:
                                  type: string
                                type: array
                              mountPath:
                                type: string
                              mountPropagation:
                                type: string
                              name:
                                maxLength: 63
                                type: string
                              readOnly:
                                type: boolean
                              recursiveReadOnly:
                                type: string
                              subPath:
                                type: string
                              subPathExpr:
                                type: string
                            required:
                            - mountPath
                            - name
                            type: object
                          maxItems: 16
                          type: array
                        workingDir:
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 8
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.pod.initContainers has the name %s:
                        use lowercase letters, digits and dashes''.format([self.filter(item,
                        !item.name.matches(''^[a-z0-9]([-a-z0-9]*[a-z0-9])?$''))[0].name])'
                      rule: '!self.exists(item, !item.name.matches(''^[a-z0-9]([-a-z0-9]*[a-z0-9])?$''))'
                    - messageExpression: '''spec.pod.initContainers has the name %s:
                        the operator uses this name; choose another''.format([self.filter(item,
                        item.name.matches(''^member$''))[0].name])'
                      rule: '!self.exists(item, item.name.matches(''^member$''))'
                    - messageExpression: '''spec.pod.initContainers has the name %s:
                        names must be unique''.format([self.filter(item, self.filter(other,
                        other.name == item.name).size() > 1)[0].name])'
                      rule: '!self.exists(item, self.filter(other, other.name == item.name).size()
                        > 1)'
                    - messageExpression: '''spec.pod.initContainers: container %s
                        has no image; set one''.format([self.filter(item, !has(item.image)
                        || item.image == '''')[0].name])'
                      rule: '!self.exists(item, !has(item.image) || item.image ==
                        '''')'
                  labels:
                    additionalProperties:
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                      type: string
                    default: {}
                    description: Extra Pod labels. The operator's labels take precedence.
                      Changing it does not restart Pods.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.pod.labels has the invalid key %s:
                        use a name such as team or example.com/team''.format([self.filter(item,
                        !item.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(item, !item.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                  nodeSelector:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Labels that a node must have to run a member. Changing
                      it triggers a rolling update.
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: PriorityClass of the Pods. Changing it triggers a
                      rolling update.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  resources:
                    description: CPU and memory requests and limits of each member.
                      Write half a CPU as `500m` or `"0.5"`, because unquoted fractions
                      are rejected. A lower memory limit waits until the key index
                      fits it. Changing it triggers a rolling update.
                    nullable: true
                    properties:
                      claims:
                        items:
                          properties:
                            name:
                              type: string
                            request:
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                          x-kubernetes-int-or-string: true
                        type: object
                      requests:
                        additionalProperties:
                          pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                          x-kubernetes-int-or-string: true
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                  securityContext:
                    description: Security context of all Pods of the cluster. If unset,
                      the user, group and `fsGroup` are 65532. If set, the operator
                      adds no IDs, so `{}` lets OpenShift assign them. `runAsNonRoot`
                      defaults to true and `seccompProfile` to `RuntimeDefault`. Changing
                      it triggers a rolling update.
                    nullable: true
                    properties:
                      appArmorProfile:
                        properties:
                          localhostProfile:
                            type: string
                          type:
                            type: string
                        required:
                        - type
                        type: object
                      fsGroup:
                        format: int64
                        type: integer
                      fsGroupChangePolicy:
                        type: string
                      runAsGroup:
                        format: int64
                        type: integer
                      runAsNonRoot:
                        type: boolean
                      runAsUser:
                        format: int64
                        type: integer
                      seLinuxChangePolicy:
                        type: string
                      seLinuxOptions:
                        properties:
                          level:
                            type: string
                          role:
                            type: string
                          type:
                            type: string
                          user:
                            type: string
                        type: object
                      seccompProfile:
                        properties:
                          localhostProfile:
                            type: string
                          type:
                            type: string
                        required:
                        - type
                        type: object
                      supplementalGroups:
                        items:
                          format: int64
                          type: integer
                        type: array
                      supplementalGroupsPolicy:
                        type: string
                      sysctls:
                        items:
                          properties:
                            name:
                              type: string
                            value:
                              type: string
                          required:
                          - name
                          - value
                          type: object
                        type: array
                      windowsOptions:
                        properties:
                          gmsaCredentialSpec:
                            type: string
                          gmsaCredentialSpecName:
                            type: string
                          hostProcess:
                            type: boolean
                          runAsUserName:
                            type: string
                        type: object
                    type: object
                    x-kubernetes-map-type: atomic
                  serviceAccountName:
                    description: ServiceAccount of the Pods. Its token is never mounted.
                      Changing it triggers a rolling update.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  sidecars:
                    description: 'Containers that run beside the server, as Kubernetes
                      sidecar containers: they start before it and stop after it.
                      Changing it triggers a rolling update.'
                    items:
                      properties:
                        args:
                          items:
                            type: string
                          type: array
                        command:
                          items:
                            type: string
                          type: array
                        env:
                          items:
                            properties:
                              name:
                                type: string
                              value:
                                type: string
                              valueFrom:
                                properties:
                                  configMapKeyRef:
                                    properties:
                                      key:
                                        type: string
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                    type: object
                                  fieldRef:
                                    properties:
                                      apiVersion:
                                        type: string
                                      fieldPath:
                                        type: string
                                    required:
                                    - fieldPath
                                    type: object
                                  fileKeyRef:
                                    properties:
                                      key:
                                        type: string
                                      optional:
                                        type: boolean
                                      path:
                                        type: string
                                      volumeName:
                                        type: string
                                    required:
                                    - key
                                    - path
                                    - volumeName
                                    type: object
                                  resourceFieldRef:
                                    properties:
                                      containerName:
                                        type: string
                                      divisor:
                                        nullable: true
                                        x-kubernetes-int-or-string: true
                                      resource:
                                        type: string
                                    required:
                                    - resource
                                    type: object
                                  secretKeyRef:
                                    properties:
                                      key:
                                        type: string
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                    type: object
                                type: object
                            required:
                            - name
                            type: object
                          type: array
                        envFrom:
                          items:
                            properties:
                              configMapRef:
                                properties:
                                  name:
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - name
                                type: object
                              prefix:
                                type: string
                              secretRef:
                                properties:
                                  name:
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - name
                                type: object
                            type: object
                          type: array
                        image:
                          type: string
                        imagePullPolicy:
                          type: string
                        lifecycle:
                          properties:
                            postStart:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      type: array
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                sleep:
                                  properties:
                                    seconds:
                                      format: int64
                                      type: integer
                                  required:
                                  - seconds
                                  type: object
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                              type: object
                            preStop:
                              properties:
                                exec:
                                  properties:
                                    command:
                                      items:
                                        type: string
                                      type: array
                                  type: object
                                httpGet:
                                  properties:
                                    host:
                                      type: string
                                    httpHeaders:
                                      items:
                                        properties:
                                          name:
                                            type: string
                                          value:
                                            type: string
                                        required:
                                        - name
                                        - value
                                        type: object
                                      type: array
                                    path:
                                      type: string
                                    port:
                                      x-kubernetes-int-or-string: true
                                    protocol:
                                      type: string
                                    scheme:
                                      type: string
                                  required:
                                  - port
                                  type: object
                                sleep:
                                  properties:
                                    seconds:
                                      format: int64
                                      type: integer
                                  required:
                                  - seconds
                                  type: object
                                tcpSocket:
                                  properties:
                                    host:
                                      type: string
                                    port:
                                      x-kubernetes-int-or-string: true
                                  required:
                                  - port
                                  type: object
                              type: object
                            stopSignal:
                              type: string
                          type: object
                        livenessProbe:
                          properties:
                            exec:
                              properties:
                                command:
                                  items:
                                    type: string
                                  type: array
                              type: object
                            failureThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            grpc:
                              properties:
                                mode:
                                  type: string
                                port:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                service:
                                  type: string
                              required:
                              - port
                              type: object
                            httpGet:
                              properties:
                                host:
                                  type: string
                                httpHeaders:
                                  items:
                                    properties:
                                      name:
                                        type: string
                                      value:
                                        type: string
                                    required:
                                    - name
                                    - value
                                    type: object
                                  type: array
                                path:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                protocol:
                                  type: string
                                scheme:
                                  type: string
                              required:
                              - port
                              type: object
                            initialDelaySeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            periodSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            successThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            tcpSocket:
                              properties:
                                host:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                              type: object
                            terminationGracePeriodSeconds:
                              format: int64
                              type: integer
                            timeoutSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                          type: object
                        name:
                          maxLength: 63
                          type: string
                        ports:
                          items:
                            properties:
                              containerPort:
                                format: int32
                                maximum: 2147483647
                                minimum: -2147483648
                                type: integer
                              hostIP:
                                type: string
                              hostPort:
                                format: int32
                                maximum: 2147483647
                                minimum: -2147483648
                                type: integer
                              name:
                                type: string
                              protocol:
                                type: string
                            required:
                            - containerPort
                            type: object
                          type: array
                        readinessProbe:
                          properties:
                            exec:
                              properties:
                                command:
                                  items:
                                    type: string
                                  type: array
                              type: object
                            failureThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            grpc:
                              properties:
                                mode:
                                  type: string
                                port:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                service:
                                  type: string
                              required:
                              - port
                              type: object
                            httpGet:
                              properties:
                                host:
                                  type: string
                                httpHeaders:
                                  items:
                                    properties:
                                      name:
                                        type: string
                                      value:
                                        type: string
                                    required:
                                    - name
                                    - value
                                    type: object
                                  type: array
                                path:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                protocol:
                                  type: string
                                scheme:
                                  type: string
                              required:
                              - port
                              type: object
                            initialDelaySeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            periodSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            successThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            tcpSocket:
                              properties:
                                host:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                              type: object
                            terminationGracePeriodSeconds:
                              format: int64
                              type: integer
                            timeoutSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                          type: object
                        resizePolicy:
                          items:
                            properties:
                              resourceName:
                                type: string
                              restartPolicy:
                                type: string
                            required:
                            - resourceName
                            - restartPolicy
                            type: object
                          type: array
                        resources:
                          properties:
                            claims:
                              items:
                                properties:
                                  name:
                                    type: string
                                  request:
                                    type: string
                                required:
                                - name
                                type: object
                              type: array
                            limits:
                              additionalProperties:
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                                x-kubernetes-int-or-string: true
                              type: object
                            requests:
                              additionalProperties:
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                                x-kubernetes-int-or-string: true
                              type: object
                          type: object
                        restartPolicy:
                          type: string
                        restartPolicyRules:
                          items:
                            properties:
                              action:
                                type: string
                              exitCodes:
                                properties:
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      format: int32
                                      maximum: 2147483647
                                      minimum: -2147483648
                                      type: integer
                                    type: array
                                required:
                                - operator
                                type: object
                            required:
                            - action
                            type: object
                          type: array
                        securityContext:
                          properties:
                            allowPrivilegeEscalation:
                              type: boolean
                            appArmorProfile:
                              properties:
                                localhostProfile:
                                  type: string
                                type:
                                  type: string
                              required:
                              - type
                              type: object
                            capabilities:
                              properties:
                                add:
                                  items:
                                    type: string
                                  type: array
                                drop:
                                  items:
                                    type: string
                                  type: array
                              type: object
                            privileged:
                              type: boolean
                            procMount:
                              type: string
                            readOnlyRootFilesystem:
                              type: boolean
                            runAsGroup:
                              format: int64
                              type: integer
                            runAsNonRoot:
                              type: boolean
                            runAsUser:
                              format: int64
                              type: integer
                            seLinuxOptions:
                              properties:
                                level:
                                  type: string
                                role:
                                  type: string
                                type:
                                  type: string
                                user:
                                  type: string
                              type: object
                            seccompProfile:
                              properties:
                                localhostProfile:
                                  type: string
                                type:
                                  type: string
                              required:
                              - type
                              type: object
                            windowsOptions:
                              properties:
                                gmsaCredentialSpec:
                                  type: string
                                gmsaCredentialSpecName:
                                  type: string
                                hostProcess:
                                  type: boolean
                                runAsUserName:
                                  type: string
                              type: object
                          type: object
                        startupProbe:
                          properties:
                            exec:
                              properties:
                                command:
                                  items:
                                    type: string
                                  type: array
                              type: object
                            failureThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            grpc:
                              properties:
                                mode:
                                  type: string
                                port:
                                  format: int32
                                  maximum: 2147483647
                                  minimum: -2147483648
                                  type: integer
                                service:
                                  type: string
                              required:
                              - port
                              type: object
                            httpGet:
                              properties:
                                host:
                                  type: string
                                httpHeaders:
                                  items:
                                    properties:
                                      name:
                                        type: string
                                      value:
                                        type: string
                                    required:
                                    - name
                                    - value
                                    type: object
                                  type: array
                                path:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                                protocol:
                                  type: string
                                scheme:
                                  type: string
                              required:
                              - port
                              type: object
                            initialDelaySeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            periodSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            successThreshold:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            tcpSocket:
                              properties:
                                host:
                                  type: string
                                port:
                                  x-kubernetes-int-or-string: true
                              required:
                              - port
                              type: object
                            terminationGracePeriodSeconds:
                              format: int64
                              type: integer
                            timeoutSeconds:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                          type: object
                        stdin:
                          type: boolean
                        stdinOnce:
                          type: boolean
                        terminationMessagePath:
                          type: string
                        terminationMessagePolicy:
                          type: string
                        tty:
                          type: boolean
                        volumeDevices:
                          items:
                            properties:
                              devicePath:
                                type: string
                              name:
                                type: string
                            required:
                            - devicePath
                            - name
                            type: object
                          type: array
                        volumeMounts:
                          items:
                            properties:
                              bindMountOptions:
                                items:
                                  type: string
                                type: array
                              mountPath:
                                type: string
                              mountPropagation:
                                type: string
                              name:
                                maxLength: 63
                                type: string
                              readOnly:
                                type: boolean
                              recursiveReadOnly:
                                type: string
                              subPath:
                                type: string
                              subPathExpr:
                                type: string
                            required:
                            - mountPath
                            - name
                            type: object
                          maxItems: 16
                          type: array
                        workingDir:
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 8
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.pod.sidecars has the name %s: use
                        lowercase letters, digits and dashes''.format([self.filter(item,
                        !item.name.matches(''^[a-z0-9]([-a-z0-9]*[a-z0-9])?$''))[0].name])'
                      rule: '!self.exists(item, !item.name.matches(''^[a-z0-9]([-a-z0-9]*[a-z0-9])?$''))'
                    - messageExpression: '''spec.pod.sidecars has the name %s: the
                        operator uses this name; choose another''.format([self.filter(item,
                        item.name.matches(''^member$''))[0].name])'
                      rule: '!self.exists(item, item.name.matches(''^member$''))'
                    - messageExpression: '''spec.pod.sidecars has the name %s: names
                        must be unique''.format([self.filter(item, self.filter(other,
                        other.name == item.name).size() > 1)[0].name])'
                      rule: '!self.exists(item, self.filter(other, other.name == item.name).size()
                        > 1)'
                    - messageExpression: '''spec.pod.sidecars: container %s has no
                        image; set one''.format([self.filter(item, !has(item.image)
                        || item.image == '''')[0].name])'
                      rule: '!self.exists(item, !has(item.image) || item.image ==
                        '''')'
                    - messageExpression: '''spec.pod.sidecars: container %s must always
                        restart; remove its restartPolicy''.format([self.filter(item,
                        has(item.restartPolicy) && item.restartPolicy != ''Always'')[0].name])'
                      rule: '!self.exists(item, has(item.restartPolicy) && item.restartPolicy
                        != ''Always'')'
                  tolerations:
                    description: Node taints that the Pods tolerate. Changing it triggers
                      a rolling update.
                    items:
                      properties:
                        effect:
                          type: string
                        key:
                          type: string
                        operator:
                          type: string
                        tolerationSeconds:
                          format: int64
                          type: integer
                        value:
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  topologySpreadConstraints:
                    description: How to spread the Pods. Defaults to a best-effort
                      spread across nodes and zones. Changing it triggers a rolling
                      update.
                    items:
                      properties:
                        labelSelector:
                          properties:
                            matchExpressions:
                              items:
                                properties:
                                  key:
                                    type: string
                                  operator:
                                    type: string
                                  values:
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              type: object
                          type: object
                        matchLabelKeys:
                          items:
                            type: string
                          type: array
                        maxSkew:
                          format: int32
                          maximum: 2147483647
                          minimum: -2147483648
                          type: integer
                        minDomains:
                          format: int32
                          maximum: 2147483647
                          minimum: -2147483648
                          type: integer
                        nodeAffinityPolicy:
                          type: string
                        nodeTaintsPolicy:
                          type: string
                        topologyKey:
                          type: string
                        whenUnsatisfiable:
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                      type: object
                    maxItems: 8
                    type: array
                  volumeMounts:
                    description: Extra mounts in the server's container, outside `/var/lib/kvorum`
                      and `/etc/kvorum`. Changing it triggers a rolling update.
                    items:
                      properties:
                        bindMountOptions:
                          items:
                            type: string
                          type: array
                        mountPath:
                          maxLength: 1024
                          type: string
                        mountPropagation:
                          type: string
                        name:
                          maxLength: 63
                          type: string
                        readOnly:
                          type: boolean
                        recursiveReadOnly:
                          type: string
                        subPath:
                          type: string
                        subPathExpr:
                          type: string
                      required:
                      - mountPath
                      - name
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.pod.volumeMounts has the mountPath
                        %s: use a plain path outside /var/lib/kvorum and /etc/kvorum''.format([self.filter(item,
                        item.mountPath.matches(''^/*(var/+lib|etc)/+kvorum(/|$)|(^|/)[.][.]?(/|$)''))[0].mountPath])'
                      rule: '!self.exists(item, item.mountPath.matches(''^/*(var/+lib|etc)/+kvorum(/|$)|(^|/)[.][.]?(/|$)''))'
                  volumes:
                    description: Extra volumes. The names `data` (the member's PVC)
                      and `kvorum-*` are reserved. Changing it triggers a rolling
                      update.
                    items:
                      properties:
                        awsElasticBlockStore:
                          properties:
                            fsType:
                              type: string
                            partition:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            readOnly:
                              type: boolean
                            volumeID:
                              type: string
                          required:
                          - volumeID
                          type: object
                        azureDisk:
                          properties:
                            cachingMode:
                              type: string
                            diskName:
                              type: string
                            diskURI:
                              type: string
                            fsType:
                              type: string
                            kind:
                              type: string
                            readOnly:
                              type: boolean
                          required:
                          - diskName
                          - diskURI
                          type: object
                        azureFile:
                          properties:
                            readOnly:
                              type: boolean
                            secretName:
                              type: string
                            shareName:
                              type: string
                          required:
                          - secretName
                          - shareName
                          type: object
                        cephfs:
                          properties:
                            monitors:
                              items:
                                type: string
                              type: array
                            path:
                              type: string
                            readOnly:
                              type: boolean
                            secretFile:
                              type: string
                            secretRef:
                              properties:
                                name:
                                  type: string
                              required:
                              - name
                              type: object
                            user:
                              type: string
                          required:
                          - monitors
                          type: object
                        cinder:
                          properties:
                            fsType:
                              type: string
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  type: string
                              required:
                              - name
                              type: object
                            volumeID:
                              type: string
                          required:
                          - volumeID
                          type: object
                        configMap:
                          properties:
                            defaultMode:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            defaultUser:
                              format: int64
                              type: integer
                            items:
                              items:
                                properties:
                                  key:
                                    type: string
                                  mode:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  path:
                                    type: string
                                  user:
                                    format: int64
                                    type: integer
                                required:
                                - key
                                - path
                                type: object
                              type: array
                            name:
                              type: string
                            optional:
                              type: boolean
                          required:
                          - name
                          type: object
                        csi:
                          properties:
                            driver:
                              type: string
                            fsType:
                              type: string
                            nodePublishSecretRef:
                              properties:
                                name:
                                  type: string
                              required:
                              - name
                              type: object
                            readOnly:
                              type: boolean
                            volumeAttributes:
                              additionalProperties:
                                type: string
                              type: object
                          required:
                          - driver
                          type: object
                        downwardAPI:
                          properties:
                            defaultMode:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            defaultUser:
                              format: int64
                              type: integer
                            items:
                              items:
                                properties:
                                  fieldRef:
                                    properties:
                                      apiVersion:
                                        type: string
                                      fieldPath:
                                        type: string
                                    required:
                                    - fieldPath
                                    type: object
                                  mode:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  path:
                                    type: string
                                  resourceFieldRef:
                                    properties:
                                      containerName:
                                        type: string
                                      divisor:
                                        nullable: true
                                        x-kubernetes-int-or-string: true
                                      resource:
                                        type: string
                                    required:
                                    - resource
                                    type: object
                                  user:
                                    format: int64
                                    type: integer
                                required:
                                - path
                                type: object
                              type: array
                          type: object
                        emptyDir:
                          properties:
                            medium:
                              type: string
                            mode:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            sizeLimit:
                              nullable: true
                              x-kubernetes-int-or-string: true
                          type: object
                        ephemeral:
                          properties:
                            volumeClaimTemplate:
                              properties:
                                metadata:
                                  properties:
                                    annotations:
                                      additionalProperties:
                                        type: string
                                      type: object
                                    creationTimestamp:
                                      format: date-time
                                      type: string
                                    deletionGracePeriodSeconds:
                                      format: int64
                                      type: integer
                                    deletionTimestamp:
                                      format: date-time
                                      type: string
                                    finalizers:
                                      items:
                                        type: string
                                      type: array
                                    generateName:
                                      type: string
                                    generation:
                                      format: int64
                                      type: integer
                                    labels:
                                      additionalProperties:
                                        type: string
                                      type: object
                                    managedFields:
                                      items:
                                        properties:
                                          apiVersion:
                                            type: string
                                          fieldsType:
                                            type: string
                                          fieldsV1:
                                            type: object
                                          manager:
                                            type: string
                                          operation:
                                            type: string
                                          subresource:
                                            type: string
                                          time:
                                            format: date-time
                                            type: string
                                        type: object
                                      type: array
                                    name:
                                      type: string
                                    namespace:
                                      type: string
                                    ownerReferences:
                                      items:
                                        properties:
                                          apiVersion:
                                            type: string
                                          blockOwnerDeletion:
                                            type: boolean
                                          controller:
                                            type: boolean
                                          kind:
                                            type: string
                                          name:
                                            type: string
                                          uid:
                                            type: string
                                        required:
                                        - apiVersion
                                        - kind
                                        - name
                                        - uid
                                        type: object
                                      type: array
                                    resourceVersion:
                                      type: string
                                    selfLink:
                                      type: string
                                    uid:
                                      type: string
                                  type: object
                                spec:
                                  properties:
                                    accessModes:
                                      items:
                                        type: string
                                      type: array
                                    dataSource:
                                      properties:
                                        apiGroup:
                                          type: string
                                        kind:
                                          type: string
                                        name:
                                          type: string
                                      required:
                                      - kind
                                      - name
                                      type: object
                                    dataSourceRef:
                                      properties:
                                        apiGroup:
                                          type: string
                                        kind:
                                          type: string
                                        name:
                                          type: string
                                        namespace:
                                          type: string
                                      required:
                                      - kind
                                      - name
                                      type: object
                                    resources:
                                      properties:
                                        limits:
                                          additionalProperties:
                                            x-kubernetes-int-or-string: true
                                          type: object
                                        requests:
                                          additionalProperties:
                                            x-kubernetes-int-or-string: true
                                          type: object
                                      type: object
                                    selector:
                                      properties:
                                        matchExpressions:
                                          items:
                                            properties:
                                              key:
                                                type: string
                                              operator:
                                                type: string
                                              values:
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          type: object
                                      type: object
                                    storageClassName:
                                      type: string
                                    volumeAttributesClassName:
                                      type: string
                                    volumeMode:
                                      type: string
                                    volumeName:
                                      type: string
                                  type: object
                              required:
                              - spec
                              type: object
                          type: object
                        fc:
                          properties:
                            fsType:
                              type: string
                            lun:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            readOnly:
                              type: boolean
                            targetWWNs:
                              items:
                                type: string
                              type: array
                            wwids:
                              items:
                                type: string
                              type: array
                          type: object
                        flexVolume:
                          properties:
                            driver:
                              type: string
                            fsType:
                              type: string
                            options:
                              additionalProperties:
                                type: string
                              type: object
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  type: string
                              required:
                              - name
                              type: object
                          required:
                          - driver
                          type: object
                        flocker:
                          properties:
                            datasetName:
                              type: string
                            datasetUUID:
                              type: string
                          type: object
                        gcePersistentDisk:
                          properties:
                            fsType:
                              type: string
                            partition:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            pdName:
                              type: string
                            readOnly:
                              type: boolean
                          required:
                          - pdName
                          type: object
                        gitRepo:
                          properties:
                            directory:
                              type: string
                            repository:
                              type: string
                            revision:
                              type: string
                          required:
                          - repository
                          type: object
                        glusterfs:
                          properties:
                            endpoints:
                              type: string
                            path:
                              type: string
                            readOnly:
                              type: boolean
                          required:
                          - endpoints
                          - path
                          type: object
                        hostPath:
                          properties:
                            path:
                              type: string
                            type:
                              type: string
                          required:
                          - path
                          type: object
                        image:
                          properties:
                            pullPolicy:
                              type: string
                            reference:
                              type: string
                          type: object
                        iscsi:
                          properties:
                            chapAuthDiscovery:
                              type: boolean
                            chapAuthSession:
                              type: boolean
                            fsType:
                              type: string
                            initiatorName:
                              type: string
                            iqn:
                              type: string
                            iscsiInterface:
                              type: string
                            lun:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            portals:
                              items:
                                type: string
                              type: array
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  type: string
                              required:
                              - name
                              type: object
                            targetPortal:
                              type: string
                          required:
                          - iqn
                          - lun
                          - targetPortal
                          type: object
                        name:
                          maxLength: 63
                          type: string
                        nfs:
                          properties:
                            path:
                              type: string
                            readOnly:
                              type: boolean
                            server:
                              type: string
                          required:
                          - path
                          - server
                          type: object
                        persistentVolumeClaim:
                          properties:
                            claimName:
                              type: string
                            readOnly:
                              type: boolean
                          required:
                          - claimName
                          type: object
                        photonPersistentDisk:
                          properties:
                            fsType:
                              type: string
                            pdID:
                              type: string
                          required:
                          - pdID
                          type: object
                        portworxVolume:
                          properties:
                            fsType:
                              type: string
                            readOnly:
                              type: boolean
                            volumeID:
                              type: string
                          required:
                          - volumeID
                          type: object
                        projected:
                          properties:
                            defaultMode:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            defaultUser:
                              format: int64
                              type: integer
                            sources:
                              items:
                                properties:
                                  clusterTrustBundle:
                                    properties:
                                      labelSelector:
                                        properties:
                                          matchExpressions:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                operator:
                                                  type: string
                                                values:
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                          matchLabels:
                                            additionalProperties:
                                              type: string
                                            type: object
                                        type: object
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                      path:
                                        type: string
                                      signerName:
                                        type: string
                                      user:
                                        format: int64
                                        type: integer
                                    required:
                                    - path
                                    type: object
                                  configMap:
                                    properties:
                                      items:
                                        items:
                                          properties:
                                            key:
                                              type: string
                                            mode:
                                              format: int32
                                              maximum: 2147483647
                                              minimum: -2147483648
                                              type: integer
                                            path:
                                              type: string
                                            user:
                                              format: int64
                                              type: integer
                                          required:
                                          - key
                                          - path
                                          type: object
                                        type: array
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - name
                                    type: object
                                  downwardAPI:
                                    properties:
                                      items:
                                        items:
                                          properties:
                                            fieldRef:
                                              properties:
                                                apiVersion:
                                                  type: string
                                                fieldPath:
                                                  type: string
                                              required:
                                              - fieldPath
                                              type: object
                                            mode:
                                              format: int32
                                              maximum: 2147483647
                                              minimum: -2147483648
                                              type: integer
                                            path:
                                              type: string
                                            resourceFieldRef:
                                              properties:
                                                containerName:
                                                  type: string
                                                divisor:
                                                  nullable: true
                                                  x-kubernetes-int-or-string: true
                                                resource:
                                                  type: string
                                              required:
                                              - resource
                                              type: object
                                            user:
                                              format: int64
                                              type: integer
                                          required:
                                          - path
                                          type: object
                                        type: array
                                    type: object
                                  podCertificate:
                                    properties:
                                      certificateChainPath:
                                        type: string
                                      credentialBundlePath:
                                        type: string
                                      keyPath:
                                        type: string
                                      keyType:
                                        type: string
                                      maxExpirationSeconds:
                                        format: int32
                                        maximum: 2147483647
                                        minimum: -2147483648
                                        type: integer
                                      signerName:
                                        type: string
                                      user:
                                        format: int64
                                        type: integer
                                      userAnnotations:
                                        additionalProperties:
                                          type: string
                                        type: object
                                    required:
                                    - keyType
                                    - signerName
                                    type: object
                                  secret:
                                    properties:
                                      items:
                                        items:
                                          properties:
                                            key:
                                              type: string
                                            mode:
                                              format: int32
                                              maximum: 2147483647
                                              minimum: -2147483648
                                              type: integer
                                            path:
                                              type: string
                                            user:
                                              format: int64
                                              type: integer
                                          required:
                                          - key
                                          - path
                                          type: object
                                        type: array
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - name
                                    type: object
                                  serviceAccountToken:
                                    properties:
                                      audience:
                                        type: string
                                      expirationSeconds:
                                        format: int64
                                        type: integer
                                      path:
                                        type: string
                                      user:
                                        format: int64
                                        type: integer
                                    required:
                                    - path
                                    type: object
                                type: object
                              type: array
                          type: object
                        quobyte:
                          properties:
                            group:
                              type: string
                            readOnly:
                              type: boolean
                            registry:
                              type: string
                            tenant:
                              type: string
                            user:
                              type: string
                            volume:
                              type: string
                          required:
                          - registry
                          - volume
                          type: object
                        rbd:
                          properties:
                            fsType:
                              type: string
                            image:
                              type: string
                            keyring:
                              type: string
                            monitors:
                              items:
                                type: string
                              type: array
                            pool:
                              type: string
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  type: string
                              required:
                              - name
                              type: object
                            user:
                              type: string
                          required:
                          - image
                          - monitors
                          type: object
                        scaleIO:
                          properties:
                            fsType:
                              type: string
                            gateway:
                              type: string
                            protectionDomain:
                              type: string
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  type: string
                              required:
                              - name
                              type: object
                            sslEnabled:
                              type: boolean
                            storageMode:
                              type: string
                            storagePool:
                              type: string
                            system:
                              type: string
                            volumeName:
                              type: string
                          required:
                          - gateway
                          - secretRef
                          - system
                          type: object
                        secret:
                          properties:
                            defaultMode:
                              format: int32
                              maximum: 2147483647
                              minimum: -2147483648
                              type: integer
                            defaultUser:
                              format: int64
                              type: integer
                            items:
                              items:
                                properties:
                                  key:
                                    type: string
                                  mode:
                                    format: int32
                                    maximum: 2147483647
                                    minimum: -2147483648
                                    type: integer
                                  path:
                                    type: string
                                  user:
                                    format: int64
                                    type: integer
                                required:
                                - key
                                - path
                                type: object
                              type: array
                            optional:
                              type: boolean
                            secretName:
                              type: string
                          type: object
                        storageos:
                          properties:
                            fsType:
                              type: string
                            readOnly:
                              type: boolean
                            secretRef:
                              properties:
                                name:
                                  type: string
                              required:
                              - name
                              type: object
                            volumeName:
                              type: string
                            volumeNamespace:
                              type: string
                          type: object
                        vsphereVolume:
                          properties:
                            fsType:
                              type: string
                            storagePolicyID:
                              type: string
                            storagePolicyName:
                              type: string
                            volumePath:
                              type: string
                          required:
                          - volumePath
                          type: object
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.pod.volumes has the name %s: use
                        lowercase letters, digits and dashes''.format([self.filter(item,
                        !item.name.matches(''^[a-z0-9]([-a-z0-9]*[a-z0-9])?$''))[0].name])'
                      rule: '!self.exists(item, !item.name.matches(''^[a-z0-9]([-a-z0-9]*[a-z0-9])?$''))'
                    - messageExpression: '''spec.pod.volumes has the name %s: the
                        operator uses this name; choose another''.format([self.filter(item,
                        item.name.matches(''^(data$|kvorum-)''))[0].name])'
                      rule: '!self.exists(item, item.name.matches(''^(data$|kvorum-)''))'
                    - messageExpression: '''spec.pod.volumes has the name %s: names
                        must be unique''.format([self.filter(item, self.filter(other,
                        other.name == item.name).size() > 1)[0].name])'
                      rule: '!self.exists(item, self.filter(other, other.name == item.name).size()
                        > 1)'
                type: object
                x-kubernetes-validations:
                - messageExpression: '''spec.pod.initContainers mounts the unknown
                    volume %s: add it to spec.pod.volumes''.format([self.initContainers.map(item,
                    has(item.volumeMounts) && item.volumeMounts.exists(mount, mount.name
                    != ''data'' && !(has(self.volumes) && self.volumes.exists(volume,
                    volume.name == mount.name))), item.volumeMounts.filter(mount,
                    mount.name != ''data'' && !(has(self.volumes) && self.volumes.exists(volume,
                    volume.name == mount.name)))[0].name)[0]])'
                  rule: '!has(self.initContainers) || !self.initContainers.exists(item,
                    has(item.volumeMounts) && item.volumeMounts.exists(mount, mount.name
                    != ''data'' && !(has(self.volumes) && self.volumes.exists(volume,
                    volume.name == mount.name))))'
                - messageExpression: '''spec.pod.sidecars mounts the unknown volume
                    %s: add it to spec.pod.volumes''.format([self.sidecars.map(item,
                    has(item.volumeMounts) && item.volumeMounts.exists(mount, mount.name
                    != ''data'' && !(has(self.volumes) && self.volumes.exists(volume,
                    volume.name == mount.name))), item.volumeMounts.filter(mount,
                    mount.name != ''data'' && !(has(self.volumes) && self.volumes.exists(volume,
                    volume.name == mount.name)))[0].name)[0]])'
                  rule: '!has(self.sidecars) || !self.sidecars.exists(item, has(item.volumeMounts)
                    && item.volumeMounts.exists(mount, mount.name != ''data'' && !(has(self.volumes)
                    && self.volumes.exists(volume, volume.name == mount.name))))'
                - messageExpression: '''spec.pod.sidecars and spec.pod.initContainers
                    both use the name %s: rename one''.format([self.sidecars.filter(item,
                    has(self.initContainers) && self.initContainers.exists(other,
                    other.name == item.name))[0].name])'
                  rule: '!has(self.sidecars) || !self.sidecars.exists(item, has(self.initContainers)
                    && self.initContainers.exists(other, other.name == item.name))'
                - messageExpression: '''spec.pod.volumeMounts mounts the unknown volume
                    %s: add it to spec.pod.volumes''.format([self.volumeMounts.filter(item,
                    item.name != ''data'' && !(has(self.volumes) && self.volumes.exists(volume,
                    volume.name == item.name)))[0].name])'
                  rule: '!has(self.volumeMounts) || !self.volumeMounts.exists(item,
                    item.name != ''data'' && !(has(self.volumes) && self.volumes.exists(volume,
                    volume.name == item.name)))'
              recovery:
                default:
                  detectionWindowSeconds: 10
                  maxAutomaticPerHour: 1
                  policy: Automatic
                description: Disaster recovery after permanent quorum loss. The operator
                  rebuilds the cluster from one surviving member. It waits for unreachable
                  members that could still restore quorum.
                properties:
                  detectionWindowSeconds:
                    default: 10
                    description: Seconds without quorum before the operator evaluates
                      recovery. Defaults to 10. Changing it does not restart Pods.
                    format: int32
                    maximum: 86400
                    minimum: 1
                    type: integer
                  maxAutomaticPerHour:
                    default: 1
                    description: Maximum number of automatic recoveries in any hour.
                      Further recoveries need approval, as with `Confirm`. `AcceptLoss`
                      has no limit. Defaults to 1. Changing it does not restart Pods.
                    format: int32
                    maximum: 16
                    minimum: 0
                    type: integer
                  policy:
                    default: Automatic
                    description: '`Automatic` (default) recovers without approval
                      if no acknowledged write can be lost, and otherwise behaves
                      like `Confirm`. `Confirm` waits until you set the annotation
                      `kvorum.dev/confirm-recovery` to `status.recovery.plan.id`.
                      `Manual` only reports the plan. `AcceptLoss` never asks: it
                      continues from the newer of a survivor and the cluster''s backups,
                      or empty if there is neither. Changing it does not restart Pods.'
                    enum:
                    - Automatic
                    - Confirm
                    - Manual
                    - AcceptLoss
                    type: string
                  restore:
                    description: Replaces all data with a backup, and keeps the name,
                      Services, certificates and declared credentials. Nothing happens
                      until you set `confirm`. This is a full shutdown, not a rolling
                      update.
                    nullable: true
                    properties:
                      accept:
                        description: Risks that must not stop the restore. `OldAccess`
                          uses the base backup's users and roles in place of the newest.
                          `LostAccessChanges` goes on although their last changes
                          are in no backup. `OpenAccess` leaves authentication disabled.
                          `LostLimits` goes on without tenant limits. `WithheldObjects`
                          skips objects that the store denies or keeps in an archive
                          tier. `spec.auth` implies `OpenAccess`, because the operator
                          applies it again.
                        items:
                          maxLength: 32
                          pattern: ^(OldAccess|LostAccessChanges|OpenAccess|LostLimits|WithheldObjects)$
                          type: string
                        maxItems: 16
                        type: array
                      backup:
                        description: KvorumBackup to restore.
                        nullable: true
                        properties:
                          name:
                            description: Name of the resource.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                        x-kubernetes-map-type: atomic
                      backupId:
                        description: ID of the full backup to restore, as `kvorumctl
                          backup list` shows it.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.recovery.restore.backupId is
                            '' + self + '': must not start with a dash'''
                          rule: '!self.startsWith(''-'')'
                      confirm:
                        description: Starts the restore. Copy `status.inPlaceRestore.confirmation`
                          here. Each value works once, so it is safe to leave in Git.
                          Removing it before the new members serve cancels the restore,
                          but an older value does not.
                        maxLength: 64
                        minLength: 1
                        nullable: true
                        type: string
                      directory:
                        description: Absolute path of a backup store on this machine.
                          Only for `kvorum-operator local`.
                        maxLength: 1024
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.recovery.restore.directory is
                            '' + self + '': must be an absolute path'''
                          rule: self.startsWith('/')
                      history:
                        description: ID of the history to restore, as `kvorumctl backup
                          list` shows it. Required if several unrelated histories
                          contain the target. Quote it.
                        maxLength: 64
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.recovery.restore.history is ''
                            + self + '': must be 16 lowercase hexadecimal digits,
                            as kvorumctl backup list shows them'''
                          rule: self.matches('^[0-9a-f]{16}$')
                      identitySecret:
                        description: Secret whose key `identity` holds the private
                          key of an encrypted backup, as `age-keygen` writes it. Defaults
                          to the `encryption.identitySecret` of the source's store.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                        type: string
                      lowerRevisions:
                        description: Renumbers revisions of more than 14 digits, which
                          some clients round. Fencing tokens fall, and every client
                          must restart. It counts only if it is set before you confirm.
                          Defaults to false.
                        type: boolean
                      role:
                        description: Whether this cluster replaces the one that was
                          backed up, or is a copy of it. Defaults to `Replacement`
                          if a cluster with this namespace and name in this Kubernetes
                          cluster wrote the backups.
                        enum:
                        - Replacement
                        - Copy
                        - null
                        nullable: true
                        type: string
                      schedule:
                        description: KvorumBackupSchedule whose data to restore. Restores
                          its latest recoverable state by default.
                        nullable: true
                        properties:
                          name:
                            description: Name of the resource.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - name
                        type: object
                        x-kubernetes-map-type: atomic
                      store:
                        description: Bucket or PVC to restore from. Restores the latest
                          recoverable state by default.
                        nullable: true
                        properties:
                          caSecret:
                            description: Secret whose `ca.crt` verifies the endpoint.
                              Defaults to the public root certificates.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                          credentialsSecret:
                            description: 'Secret whose keys become environment variables:
                              `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, `GOOGLE_SERVICE_ACCOUNT_KEY`,
                              or `AZURE_STORAGE_ACCOUNT_NAME` and `AZURE_STORAGE_ACCOUNT_KEY`.'
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                          encryption:
                            description: Encryption of new objects, by Kvorum or by
                              S3. Defaults to the bucket's setting.
                            nullable: true
                            properties:
                              identitySecret:
                                description: Secret whose key `identity` holds private
                                  keys, as `age-keygen` writes them. Only the Pods
                                  of drills, restores and the plugin's `history`,
                                  `diff` and `undo` mount it.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                type: string
                              kmsKeyId:
                                description: ID or ARN of the KMS key. Defaults to
                                  the account's key for S3.
                                maxLength: 2048
                                minLength: 1
                                nullable: true
                                type: string
                              recipients:
                                description: Public keys to encrypt to, as `age-keygen
                                  -y` prints them. The private key of any one decrypts
                                  the data.
                                items:
                                  maxLength: 2048
                                  type: string
                                maxItems: 20
                                minItems: 1
                                type: array
                                x-kubernetes-validations:
                                - message: 'store.encryption.recipients: each must
                                    be a public key that starts with age1, as age-keygen
                                    -y prints it'
                                  rule: self.all(key, key.matches('^age1([02-9ac-hj-np-z]{58}|pq1[02-9ac-hj-np-z]+)$'))
                              serverSide:
                                description: 'S3 server-side encryption to request
                                  in addition to `Age`: `AES256` or `KMS`.'
                                maxLength: 6
                                nullable: true
                                pattern: ^(AES256|KMS)$
                                type: string
                              type:
                                description: '`Age` encrypts to `recipients` before
                                  the upload, in any store. `AES256` uses keys managed
                                  by S3 (SSE-S3). `KMS` uses a KMS key (SSE-KMS).'
                                enum:
                                - AES256
                                - KMS
                                - Age
                                type: string
                            required:
                            - type
                            type: object
                            x-kubernetes-validations:
                            - message: store.encryption.kmsKeyId requires type KMS;
                                change the type or remove the key
                              rule: '!has(self.kmsKeyId) || self.type == ''KMS'' ||
                                (has(self.serverSide) && self.serverSide == ''KMS'')'
                            - message: store.encryption.recipients, identitySecret
                                and serverSide require type Age; change the type or
                                remove them
                              rule: self.type == 'Age' || !(has(self.recipients) ||
                                has(self.identitySecret) || has(self.serverSide))
                          endpoint:
                            description: URL of a compatible or private service, such
                              as `https://s3.example.com:9000`. Defaults to the cloud
                              provider's endpoint.
                            maxLength: 1024
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: store.endpoint must be http[s]://HOST[:PORT][/PATH],
                                without credentials or a query
                              rule: self.matches('^https?://[^/?#@ ]+(/[^?# ]*)?$')
                          persistentVolumeClaim:
                            description: Existing PVC in the same namespace to use
                              instead of an object store.
                            nullable: true
                            properties:
                              claimName:
                                description: Name of the PVC. The operator never creates
                                  or deletes it.
                                maxLength: 253
                                minLength: 1
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                type: string
                              path:
                                description: Relative path in the volume, such as
                                  `prod/db`. Defaults to the volume's root.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                                x-kubernetes-validations:
                                - messageExpression: '''store.persistentVolumeClaim.path
                                    is '' + self + '': must be a relative path such
                                    as prod/db, with no part that starts with a dot'''
                                  rule: self.matches('^[-A-Za-z0-9_][-A-Za-z0-9_.]*(/[-A-Za-z0-9_][-A-Za-z0-9_.]*)*$')
                            required:
                            - claimName
                            type: object
                          region:
                            description: Region of the S3 bucket. Defaults to the
                              variable `AWS_REGION`, or else `us-east-1`.
                            maxLength: 64
                            minLength: 1
                            nullable: true
                            pattern: ^[-A-Za-z0-9_]+$
                            type: string
                          timeoutSeconds:
                            description: Seconds that a request to an object store
                              may stall. Raise it for a slow link. Defaults to 30.
                            format: int32
                            maximum: 3600
                            minimum: 1
                            nullable: true
                            type: integer
                          url:
                            description: 'Bucket and prefix: `s3://BUCKET/PREFIX`,
                              `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`. Give
                              each cluster its own prefix.'
                            maxLength: 1024
                            minLength: 1
                            nullable: true
                            type: string
                            x-kubernetes-validations:
                            - message: store.url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX
                                or az://CONTAINER/PREFIX, without credentials or a
                                query
                              rule: self.matches('^(s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*(/[^?#]*)?$')
                          virtualHostedStyle:
                            default: false
                            description: Addresses the S3 bucket by host name instead
                              of by path. The bucket is added to the host name of
                              `endpoint`, unless that name already begins with the
                              bucket and a dot. Defaults to false.
                            type: boolean
                          workloadIdentity:
                            default: false
                            description: Gets credentials from the cloud identity
                              of `pod.serviceAccountName` or of the node. Defaults
                              to false.
                            type: boolean
                        type: object
                        x-kubernetes-map-type: atomic
                        x-kubernetes-validations:
                        - message: set exactly one of store.url and store.persistentVolumeClaim
                          rule: has(self.url) != has(self.persistentVolumeClaim)
                        - message: store.endpoint, credentialsSecret, caSecret and
                            workloadIdentity require store.url; remove them
                          rule: has(self.url) || !(has(self.endpoint) || has(self.credentialsSecret)
                            || has(self.caSecret) || self.workloadIdentity)
                        - message: 'store.url needs credentials: set store.credentialsSecret
                            or store.workloadIdentity'
                          rule: '!has(self.url) || has(self.credentialsSecret) ||
                            self.workloadIdentity'
                        - message: store.region, virtualHostedStyle and server-side
                            encryption require an s3:// URL; remove them and configure
                            the bucket or volume instead
                          rule: '!(has(self.region) || self.virtualHostedStyle ||
                            (has(self.encryption) && (self.encryption.type != ''Age''
                            || has(self.encryption.serverSide)))) || (has(self.url)
                            && self.url.startsWith(''s3://''))'
                      toRevision:
                        description: Last revision to restore. It must be inside the
                          store's recoverable window.
                        format: int64
                        maximum: 9007199254740991
                        minimum: 1
                        nullable: true
                        type: integer
                      toTime:
                        description: Point in time to restore, in RFC 3339 format,
                          such as `2026-03-01T09:30:00Z`. It must be inside the store's
                          recoverable window, and outside its gaps.
                        format: date-time
                        maxLength: 64
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: spec.recovery.restore must set exactly one of backup,
                        schedule, store and directory
                      rule: '[has(self.backup), has(self.schedule), has(self.store),
                        has(self.directory)].filter(set, set).size() == 1'
                    - messageExpression: '''spec.recovery.restore sets'' + (has(self.backup)
                        ? '' backup'' : '''') + (has(self.backupId) ? '' backupId''
                        : '''') + (has(self.toRevision) ? '' toRevision'' : '''')
                        + (has(self.toTime) ? '' toTime'' : '''') + '': each selects
                        the state to restore; keep one'''
                      rule: '[has(self.backup), has(self.backupId), has(self.toRevision),
                        has(self.toTime)].filter(set, set).size() <= 1'
                    - messageExpression: '''spec.recovery.restore.history is '' +
                        self.history + '': backup and backupId already select the
                        data; remove it'''
                      rule: '!has(self.history) || !(has(self.backup) || has(self.backupId))'
                  source:
                    description: Member to rebuild the cluster from. Its log must
                      contain every entry that the other survivors know is committed.
                      Defaults to the survivor with the longest log. Changing it does
                      not restart Pods.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                  treatAsLost:
                    description: Names of unreachable members that you know will not
                      return. Recovery stops them if possible and keeps their PVCs.
                      Empty by default. Changing it does not trigger a rolling update.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 9
                    type: array
                type: object
                x-kubernetes-validations:
                - fieldPath: .source
                  messageExpression: '''spec.recovery.source is '' + self.source +
                    '': must not also be listed in spec.recovery.treatAsLost'''
                  reason: FieldValueInvalid
                  rule: '!has(self.source) || !has(self.treatAsLost) || !(self.source
                    in self.treatAsLost)'
              replacement:
                default:
                  enabled: true
                  maxPerHour: 3
                  onDrain: Wait
                  unhealthyAfterSeconds: 300
                description: Automatic replacement of failed members. The new member
                  gets a new name and PVC. The old PVC is quarantined (see `storage.retention.quarantineHours`).
                properties:
                  enabled:
                    default: true
                    description: Whether to replace failed members automatically.
                      Defaults to true. Changing it does not restart Pods.
                    type: boolean
                  maxPerHour:
                    default: 3
                    description: Maximum number of replacements in any hour, to contain
                      a recurring fault. Learners are counted separately. Defaults
                      to 3. Changing it does not restart Pods.
                    format: int32
                    maximum: 16
                    minimum: 1
                    type: integer
                  onDrain:
                    default: Wait
                    description: What to do when a member with a node-local volume
                      is drained. `Wait` (default) waits for the node, unless the
                      member is a learner. `Migrate` replaces the member on another
                      node. Cordoning alone moves no member. Changing it does not
                      restart Pods.
                    enum:
                    - Wait
                    - Migrate
                    type: string
                  rebalance:
                    description: Whether to move a member if the loss of one node
                      or zone would cost the quorum, and a suitable node is free (see
                      the `PlacementSafe` condition). The new member joins before
                      the old one is removed. If unset, it is on once all members
                      run Kvorum 0.8, unless `enabled` is false or `pod.topologySpreadConstraints`
                      is set. Changing it does not restart Pods.
                    nullable: true
                    type: boolean
                  unhealthyAfterSeconds:
                    default: 300
                    description: Seconds without contact with the leader before a
                      member counts as failed. A member gets at least 20 s per GB
                      of data, so that it can start. A member with a missing or corrupt
                      volume fails immediately. Defaults to 300. Changing it does
                      not restart Pods.
                    format: int32
                    maximum: 86400
                    minimum: 10
                    type: integer
                type: object
              replicas:
                default: 3
                description: 'Number of voting members. Prefer an odd number: four
                  members tolerate no more failures than three. Defaults to 3. Changing
                  it adds or removes members one at a time, without a rolling update.'
                format: int32
                maximum: 9
                minimum: 1
                type: integer
                x-kubernetes-validations:
                - messageExpression: '''spec.replicas is 0: to stop all members and
                    keep their data, set spec.hibernate to true'''
                  rule: self != 0
              service:
                description: Settings for the client Service, `NAME-client`.
                nullable: true
                properties:
                  aliases:
                    description: Additional `ClusterIP` Services for clients that
                      expect a fixed name. The server certificate covers them. An
                      existing Service of the same name is left alone and reported.
                      Changing it does not restart Pods.
                    items:
                      description: Another name for the client Service.
                      properties:
                        memberPrefix:
                          description: 'Makes the Service headless, with a StatefulSet''s
                            DNS names: `PREFIX-0.NAME` and so on, one for each replica.
                            Each resolves to a current voter.'
                          maxLength: 61
                          minLength: 1
                          nullable: true
                          type: string
                        name:
                          description: Name of the Service, in the cluster's namespace.
                          maxLength: 63
                          minLength: 1
                          type: string
                        port:
                          description: Port of the Service. Defaults to 2379.
                          format: int32
                          maximum: 65535
                          minimum: 1
                          nullable: true
                          type: integer
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.service.aliases has the name %s:
                        use lowercase letters, digits and dashes, starting with a
                        letter''.format([self.filter(item, !item.name.matches(''^[a-z]([-a-z0-9]*[a-z0-9])?$''))[0].name])'
                      rule: '!self.exists(item, !item.name.matches(''^[a-z]([-a-z0-9]*[a-z0-9])?$''))'
                    - messageExpression: '''spec.service.aliases has the name %s:
                        names must be unique''.format([self.filter(item, self.filter(other,
                        other.name == item.name).size() > 1)[0].name])'
                      rule: '!self.exists(item, self.filter(other, other.name == item.name).size()
                        > 1)'
                    - messageExpression: '''spec.service.aliases has the memberPrefix
                        %s: use lowercase letters, digits and dashes''.format([self.filter(item,
                        has(item.memberPrefix) && !item.memberPrefix.matches(''^[a-z0-9]([-a-z0-9]*[a-z0-9])?$''))[0].memberPrefix])'
                      rule: '!self.exists(item, has(item.memberPrefix) && !item.memberPrefix.matches(''^[a-z0-9]([-a-z0-9]*[a-z0-9])?$''))'
                    - messageExpression: '''spec.service.aliases: %s has a memberPrefix,
                        so its port must be 2379; remove the port''.format([self.filter(item,
                        has(item.memberPrefix) && has(item.port) && item.port != 2379)[0].name])'
                      rule: '!self.exists(item, has(item.memberPrefix) && has(item.port)
                        && item.port != 2379)'
                  annotations:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Extra annotations of the Service. Changing it does
                      not restart Pods.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.service.annotations has the invalid
                        key %s: use a name such as team or example.com/team''.format([self.filter(item,
                        !item.matches(''(?i)^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(item, !item.matches(''(?i)^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                    - messageExpression: '''spec.service.annotations sets %s: the
                        prefix kvorum.dev/ is reserved; use another key''.format([self.filter(item,
                        item.startsWith(''kvorum.dev/''))[0]])'
                      rule: '!self.exists(item, item.startsWith(''kvorum.dev/''))'
                  externalTrafficPolicy:
                    description: For `NodePort` and `LoadBalancer`. `Local` preserves
                      client addresses. Defaults to `Cluster`. Changing it does not
                      restart Pods.
                    enum:
                    - Cluster
                    - Local
                    - null
                    nullable: true
                    type: string
                  ipFamilyPolicy:
                    description: IP families of the Service and its aliases. Defaults
                      to `SingleStack`. Changing it does not restart Pods.
                    enum:
                    - SingleStack
                    - PreferDualStack
                    - RequireDualStack
                    - null
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                      type: string
                    default: {}
                    description: Extra labels of the Service. The operator's labels
                      take precedence. Changing it does not restart Pods.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.service.labels has the invalid key
                        %s: use a name such as team or example.com/team''.format([self.filter(item,
                        !item.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(item, !item.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                    - messageExpression: '''spec.service.labels sets %s: the prefix
                        kvorum.dev/ is reserved; use another key''.format([self.filter(item,
                        item.startsWith(''kvorum.dev/''))[0]])'
                      rule: '!self.exists(item, item.startsWith(''kvorum.dev/''))'
                  loadBalancerClass:
                    description: Load balancer implementation. Kubernetes accepts
                      a change only together with `type`. Changing it does not restart
                      Pods.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  loadBalancerSourceRanges:
                    description: CIDR ranges that may use the load balancer. Defaults
                      to all. Changing it does not restart Pods.
                    items:
                      maxLength: 64
                      minLength: 1
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.service.loadBalancerSourceRanges
                        has the range %s: use a CIDR range such as 10.0.0.0/8''.format([self.filter(item,
                        !isCIDR(item))[0]])'
                      rule: '!self.exists(item, !isCIDR(item))'
                  nodePort:
                    description: Port on each node, for `NodePort` and `LoadBalancer`.
                      Defaults to a free one. Changing it does not restart Pods.
                    format: int32
                    maximum: 65535
                    minimum: 1
                    nullable: true
                    type: integer
                  type:
                    default: ClusterIP
                    description: Type of the Service. Defaults to `ClusterIP`. Changing
                      it does not restart Pods.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - messageExpression: '''spec.service.nodePort is set, but the type
                    is %s: remove it or use NodePort or LoadBalancer''.format([self.type])'
                  rule: '!has(self.nodePort) || self.type != ''ClusterIP'''
                - messageExpression: '''spec.service.externalTrafficPolicy is set,
                    but the type is %s: remove it or use NodePort or LoadBalancer''.format([self.type])'
                  rule: '!has(self.externalTrafficPolicy) || self.type != ''ClusterIP'''
                - messageExpression: '''spec.service.loadBalancerClass is set, but
                    the type is %s: remove it or use LoadBalancer''.format([self.type])'
                  rule: '!has(self.loadBalancerClass) || self.type == ''LoadBalancer'''
                - messageExpression: '''spec.service.loadBalancerSourceRanges is set,
                    but the type is %s: remove it or use LoadBalancer''.format([self.type])'
                  rule: '!has(self.loadBalancerSourceRanges) || self.type == ''LoadBalancer'''
              snapshotCount:
                default: 10000
                description: Number of applied entries after which a member saves
                  a checkpoint and truncates its Raft log. Lower values shorten startup
                  but write more to disk. Defaults to 10000. Changing it triggers
                  a rolling update.
                format: int64
                maximum: 100000000
                minimum: 1
                type: integer
              storage:
                default:
                  retention:
                    onDelete: Retain
                    onScaleIn: Retain
                    quarantineHours: 168
                    quarantineMax: 8
                  size: 5Gi
                description: Storage of the members. By default, each has one PVC.
                properties:
                  allowShrink:
                    description: Allows a `size` below that of the PVCs. The operator
                      then replaces the members one at a time, if the data takes less
                      than 70% of the new quota. It cannot be combined with `autoGrow`.
                      Defaults to false. Changing it does not restart Pods.
                    type: boolean
                  annotations:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Extra annotations of the members' PVCs. Changing
                      it does not restart Pods.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.storage.annotations has the invalid
                        key %s: use a name such as team or example.com/team''.format([self.filter(item,
                        !item.matches(''(?i)^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(item, !item.matches(''(?i)^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                    - messageExpression: '''spec.storage.annotations sets %s: the
                        prefix kvorum.dev/ is reserved; use another key''.format([self.filter(item,
                        item.startsWith(''kvorum.dev/''))[0]])'
                      rule: '!self.exists(item, item.startsWith(''kvorum.dev/''))'
                  autoGrow:
                    description: Doubles the PVCs and the space quota when the data
                      reaches 70% of the quota, up to `maxSize`, and disarms the NOSPACE
                      alarm once there is space. Disabled by default. Each growth
                      triggers a rolling update.
                    nullable: true
                    properties:
                      maxSize:
                        description: Largest size of each PVC, as a quantity such
                          as `80Gi`. Must be at least `spec.storage.size`. Changing
                          it does not restart Pods.
                        maxLength: 20
                        minLength: 1
                        pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                        type: string
                    required:
                    - maxSize
                    type: object
                    x-kubernetes-map-type: atomic
                  className:
                    description: StorageClass of the PVCs. Defaults to the Kubernetes
                      default class. Setting another class replaces the members one
                      at a time, instead of a rolling update. Unsetting it affects
                      only new members.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  labels:
                    additionalProperties:
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                      type: string
                    default: {}
                    description: Extra labels of the members' PVCs. The operator's
                      labels take precedence. Changing it does not restart Pods.
                    maxProperties: 32
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.storage.labels has the invalid key
                        %s: use a name such as team or example.com/team''.format([self.filter(item,
                        !item.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))[0]])'
                      rule: '!self.exists(item, !item.matches(''^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$''))'
                    - messageExpression: '''spec.storage.labels sets %s: the prefix
                        kvorum.dev/ is reserved; use another key''.format([self.filter(item,
                        item.startsWith(''kvorum.dev/''))[0]])'
                      rule: '!self.exists(item, item.startsWith(''kvorum.dev/''))'
                  medium:
                    description: 'Keeps each member''s data in its Pod instead of
                      a PVC: `EmptyDir` on the node''s disk, or `Memory`. Needs `recovery.policy:
                      AcceptLoss`, and is ignored while the cluster has a PVC. Unset
                      by default. Changing or removing it replaces the members one
                      at a time, as does every rolling update while it is set.'
                    enum:
                    - EmptyDir
                    - Memory
                    - null
                    nullable: true
                    type: string
                  quota:
                    description: 'Space quota for keys and their history, as a quantity
                      from `1Mi` to half of `size`. The `QuotaPressure` condition
                      warns at 80%, and the cluster rejects puts at 100%. Defaults
                      to a value derived from `size`: 2Gi for 5Gi. A lower quota waits
                      until the data takes less than 70% of it. Changing it triggers
                      a rolling update.'
                    maxLength: 20
                    minLength: 1
                    nullable: true
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''spec.storage.quota is '' + self + '':
                        must be a quantity of at least 1Mi, such as 2Gi'''
                      rule: isQuantity(self) && quantity(self).compareTo(quantity('1Mi'))
                        >= 0
                  retention:
                    default:
                      onDelete: Retain
                      onScaleIn: Retain
                      quarantineHours: 168
                      quarantineMax: 8
                    description: Retention of PVCs that are no longer in use.
                    properties:
                      onDelete:
                        default: Retain
                        description: What happens to the PVCs when you delete the
                          cluster. `Retain` (default) keeps them, and a new cluster
                          with the same name adopts them. `Delete` deletes them. Changing
                          it does not restart Pods.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      onScaleIn:
                        default: Retain
                        description: What happens to a member's PVC on scale-in. `Retain`
                          (default) keeps it but never reuses it. `Delete` deletes
                          it. Changing it does not restart Pods.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      quarantineHours:
                        default: 168
                        description: Hours to keep the PVC of a replaced or migrated
                          member (see `status.quarantined`). None is deleted while
                          a member is unhealthy. Defaults to 168 (7 days). Changing
                          it does not restart Pods.
                        format: int32
                        maximum: 8760
                        minimum: 1
                        type: integer
                      quarantineMax:
                        default: 8
                        description: Maximum number of quarantined PVCs. The oldest
                          is deleted first. Defaults to 8. Changing it does not restart
                          Pods.
                        format: int32
                        maximum: 32
                        minimum: 1
                        type: integer
                    type: object
                  size:
                    default: 5Gi
                    description: Size of each PVC, as a quantity such as `8Gi`. Defaults
                      to `5Gi`. Must be at least `64Mi` and at least `status.provisionedSize`,
                      unless `allowShrink` is set. An increase expands existing PVCs
                      if the StorageClass allows it, and otherwise applies only to
                      new members. Expanding a volume smaller than 4.5Gi triggers
                      a rolling update, which raises the space quota.
                    maxLength: 20
                    minLength: 1
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''spec.storage.size is '' + self + '': must
                        be at least 64Mi, such as 8Gi'''
                      optionalOldSelf: true
                      rule: quantity(self).compareTo(quantity('64Mi')) >= 0 || (oldSelf.hasValue()
                        && self == oldSelf.value())
                type: object
                x-kubernetes-validations:
                - messageExpression: '''spec.storage.autoGrow.maxSize is %s: must
                    be at least spec.storage.size, which is %s''.format([self.autoGrow.maxSize,
                    self.size])'
                  rule: '!has(self.autoGrow) || quantity(self.autoGrow.maxSize).compareTo(quantity(self.size))
                    >= 0'
                - messageExpression: '''spec.storage.allowShrink is true: remove it,
                    or remove spec.storage.autoGrow until the volumes have shrunk'''
                  rule: '!has(self.autoGrow) || !has(self.allowShrink) || !self.allowShrink'
                - messageExpression: '''spec.storage.quota is %s: must be at most
                    half of spec.storage.size (%s), because a volume also holds a
                    snapshot''.format([self.quota, self.size])'
                  rule: '!has(self.quota) || !isQuantity(self.quota) || quantity(self.quota).add(quantity(self.quota)).compareTo(quantity(self.size))
                    <= 0'
              tenants:
                description: Space quotas for roles, so that one full tenant does
                  not stop the others. Needs `auth` and `autoCompaction`. Disabled
                  by default. Changing it does not restart Pods, and removing it deletes
                  no keys.
                nullable: true
                properties:
                  defaults:
                    description: Makes a tenant of each unlisted role whose only write
                      permission is one prefix, such as the roles that Kamaji creates.
                      Disabled by default. Changing it does not restart Pods.
                    nullable: true
                    properties:
                      historyQuota:
                        description: Additional space for each tenant's earlier values
                          and tombstones. Defaults to `quota`.
                        maxLength: 20
                        nullable: true
                        type: string
                      quota:
                        description: Limit for the current keys and values of each
                          tenant, such as `400Mi`. If unset, tenants are only measured.
                        maxLength: 20
                        nullable: true
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.tenants.defaults.quota is %s: must
                        be a size above zero with a unit up to Ti, such as 400Mi''.format([self.quota])'
                      rule: '!has(self.quota) || self.quota.matches(''^([1-9][0-9]{0,5}([.][0-9]{1,3})?|0[.][1-9][0-9]{0,2})([kMGT]|[KMGT]i)$'')'
                    - messageExpression: '''spec.tenants.defaults.historyQuota is
                        %s: must be a size above zero with a unit up to Ti, such as
                        400Mi''.format([self.historyQuota])'
                      rule: '!has(self.historyQuota) || self.historyQuota.matches(''^([1-9][0-9]{0,5}([.][0-9]{1,3})?|0[.][1-9][0-9]{0,2})([kMGT]|[KMGT]i)$'')'
                    - message: 'spec.tenants.defaults has a historyQuota but no quota:
                        set quota too'
                      rule: has(self.quota) || !has(self.historyQuota)
                  roles:
                    description: Roles with limits of their own. They take nothing
                      from `defaults`. Changing it does not restart Pods.
                    items:
                      description: The limits of one role.
                      properties:
                        historyQuota:
                          description: Additional space for earlier values and tombstones.
                            Defaults to `quota`.
                          maxLength: 20
                          nullable: true
                          type: string
                        name:
                          description: Name of the role. It need not be in `spec.auth.roles`.
                          maxLength: 128
                          minLength: 1
                          type: string
                        prefix:
                          description: Prefix of the keys that count against the quota.
                            Defaults to the only prefix that the role may write.
                          maxLength: 128
                          minLength: 1
                          nullable: true
                          type: string
                        quota:
                          description: Limit for the current keys and values, such
                            as `2Gi`. If unset, the tenant is only measured.
                          maxLength: 20
                          nullable: true
                          type: string
                      required:
                      - name
                      type: object
                      x-kubernetes-validations:
                      - messageExpression: '''spec.tenants.roles[].quota is %s: must
                          be a size above zero with a unit up to Ti, such as 400Mi''.format([self.quota])'
                        rule: '!has(self.quota) || self.quota.matches(''^([1-9][0-9]{0,5}([.][0-9]{1,3})?|0[.][1-9][0-9]{0,2})([kMGT]|[KMGT]i)$'')'
                      - messageExpression: '''spec.tenants.roles[].historyQuota is
                          %s: must be a size above zero with a unit up to Ti, such
                          as 400Mi''.format([self.historyQuota])'
                        rule: '!has(self.historyQuota) || self.historyQuota.matches(''^([1-9][0-9]{0,5}([.][0-9]{1,3})?|0[.][1-9][0-9]{0,2})([kMGT]|[KMGT]i)$'')'
                      - message: 'spec.tenants.roles[] has a historyQuota but no quota:
                          set quota too'
                        rule: has(self.quota) || !has(self.historyQuota)
                      - message: 'spec.tenants.roles lists root, which cannot be a
                          tenant: use a role with access to one prefix'
                        rule: self.name != 'root'
                    maxItems: 128
                    type: array
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-validations:
                - messageExpression: '''spec.tenants.roles lists %s more than once:
                    merge the entries''.format([self.roles.filter(role, !self.roles.exists_one(other,
                    other.name == role.name))[0].name])'
                  rule: '!has(self.roles) || self.roles.all(role, self.roles.exists_one(other,
                    other.name == role.name))'
              timing:
                default:
                  electionTimeoutMs: 1000
                  heartbeatIntervalMs: 100
                  mode: Fixed
                description: Raft heartbeat interval and election timeout. Tune them
                  to the latency between members.
                properties:
                  electionTimeoutMs:
                    default: 1000
                    description: Time without a heartbeat before a follower starts
                      an election, in milliseconds. Use about ten times the round-trip
                      time, and at least five heartbeat intervals. Defaults to 1000.
                      Changing it triggers a rolling update.
                    format: int32
                    maximum: 50000
                    minimum: 5
                    type: integer
                  heartbeatIntervalMs:
                    default: 100
                    description: Interval between leader heartbeats, in milliseconds.
                      Use about the longest round-trip time between members. Defaults
                      to 100. Changing it triggers a rolling update.
                    format: int32
                    maximum: 10000
                    minimum: 1
                    type: integer
                  mode:
                    default: Fixed
                    description: '`Fixed` (default) uses `heartbeatIntervalMs` and
                      `electionTimeoutMs`. `Auto` starts with them, then adjusts them
                      if they are too short for the measured round-trip time or twice
                      as long as needed. Adjustments happen at most once a day, require
                      all members to be healthy, and never go below 100 and 1000 ms.
                      They appear in `status.timing` and override the spec until you
                      return to `Fixed`. A rolling update follows only if the effective
                      values change.'
                    enum:
                    - Fixed
                    - Auto
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .electionTimeoutMs
                  messageExpression: '''spec.timing.electionTimeoutMs is %d: must
                    be at least five times spec.timing.heartbeatIntervalMs, which
                    is %d, so %d or more''.format([self.electionTimeoutMs, self.heartbeatIntervalMs,
                    5 * self.heartbeatIntervalMs])'
                  reason: FieldValueInvalid
                  rule: self.electionTimeoutMs >= 5 * self.heartbeatIntervalMs
              tls:
                description: 'TLS for peers and clients. `tls: {}` uses mutual TLS
                  with certificates from the operator''s own CAs. A new cluster gets
                  that by default (see `status.defaultTls`). To turn it off, remove
                  it and list it in `disable`. Turning it on or off triggers a rolling
                  update, in which each member restarts twice.'
                nullable: true
                properties:
                  allowPlaintextClients:
                    default: false
                    description: Also accepts unencrypted clients on the client port,
                      while you move applications to TLS. Defaults to false. Changing
                      it triggers a rolling update.
                    type: boolean
                  caGeneration:
                    default: 0
                    description: Increase this number to rotate the operator's CAs
                      now. Defaults to 0. Changing it does not restart Pods.
                    format: int32
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  caValidityDays:
                    default: 3650
                    description: Lifetime of the operator's CAs, including the tenant
                      CA, in days. They are rotated when a third of it remains. Defaults
                      to 3650. Changing it does not restart Pods.
                    format: int32
                    maximum: 36500
                    minimum: 3
                    type: integer
                  certManager:
                    description: Requests the certificates from cert-manager. Changing
                      it does not restart Pods.
                    nullable: true
                    properties:
                      issuerRef:
                        description: Issuer of the server and client certificates.
                          Changing it does not restart Pods.
                        properties:
                          group:
                            description: API group of the issuer. Defaults to `cert-manager.io`.
                              Changing it does not restart Pods.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          kind:
                            description: '`Issuer` (default), `ClusterIssuer` or the
                              kind of an external issuer. Changing it does not restart
                              Pods.'
                            maxLength: 63
                            minLength: 1
                            nullable: true
                            type: string
                          name:
                            description: Name of the issuer. Changing it does not
                              restart Pods.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      peerIssuerRef:
                        description: Issuer of the peer certificate. Defaults to `issuerRef`.
                          Changing it does not restart Pods.
                        nullable: true
                        properties:
                          group:
                            description: API group of the issuer. Defaults to `cert-manager.io`.
                              Changing it does not restart Pods.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                          kind:
                            description: '`Issuer` (default), `ClusterIssuer` or the
                              kind of an external issuer. Changing it does not restart
                              Pods.'
                            maxLength: 63
                            minLength: 1
                            nullable: true
                            type: string
                          name:
                            description: Name of the issuer. Changing it does not
                              restart Pods.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      privateKey:
                        description: Type of the private keys, if the issuer does
                          not accept the default, ECDSA with 256 bits. Changing it
                          reissues the certificates, and does not restart Pods.
                        nullable: true
                        properties:
                          algorithm:
                            default: ECDSA
                            description: '`ECDSA` (default), `RSA` or `Ed25519`. Changing
                              it does not restart Pods.'
                            enum:
                            - ECDSA
                            - RSA
                            - Ed25519
                            type: string
                          size:
                            description: 'Size in bits: 256 (default) or 384 for ECDSA,
                              and 2048 (default), 3072 or 4096 for RSA. Changing it
                              does not restart Pods.'
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            nullable: true
                            type: integer
                        type: object
                        x-kubernetes-validations:
                        - messageExpression: '''spec.tls.certManager.privateKey.size
                            is %d: use 256 or 384 for ECDSA, 2048, 3072 or 4096 for
                            RSA, and no size for Ed25519''.format([self.size])'
                          rule: '!has(self.size) || self.algorithm == ''ECDSA'' &&
                            self.size in [256, 384] || self.algorithm == ''RSA'' &&
                            self.size in [2048, 3072, 4096]'
                    required:
                    - issuerRef
                    type: object
                  certificateValidityDays:
                    default: 365
                    description: Lifetime of certificates from the operator or cert-manager,
                      in days. They are renewed after two thirds of it. Defaults to
                      365. Changing it does not restart Pods.
                    format: int32
                    maximum: 3650
                    minimum: 1
                    type: integer
                  dnsNames:
                    description: Additional DNS names for the server certificate,
                      such as that of a load balancer. Changing it does not restart
                      Pods.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.tls.dnsNames contains %s: must be
                        a lowercase DNS name, such as db.example.com''.format([self.filter(name,
                        !name.matches(''^([*][.])?[a-z0-9][-a-z0-9]*([.][a-z0-9][-a-z0-9]*)*$''))[0]])'
                      rule: self.all(name, name.matches('^([*][.])?[a-z0-9][-a-z0-9]*([.][a-z0-9][-a-z0-9]*)*$'))
                  ipAddresses:
                    description: Additional IP addresses for the server certificate.
                      Changing it does not restart Pods.
                    items:
                      maxLength: 45
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.tls.ipAddresses contains %s: must
                        be an IP address, such as 192.0.2.1''.format([self.filter(address,
                        !isIP(address))[0]])'
                      rule: self.all(address, isIP(address))
                  peerDnsNames:
                    description: Additional DNS names for the peer certificate. Set
                      it if your SRV records have targets that are not directly under
                      `spec.bootstrap.srv.domain`. Changing it does not restart Pods.
                    items:
                      maxLength: 253
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.tls.peerDnsNames contains %s: must
                        be a lowercase DNS name, such as db.example.com''.format([self.filter(name,
                        !name.matches(''^([*][.])?[a-z0-9][-a-z0-9]*([.][a-z0-9][-a-z0-9]*)*$''))[0]])'
                      rule: self.all(name, name.matches('^([*][.])?[a-z0-9][-a-z0-9]*([.][a-z0-9][-a-z0-9]*)*$'))
                  requireClientCertificate:
                    default: true
                    description: Requires TLS clients to present a certificate. Its
                      common name is the user name if authentication is enabled. Defaults
                      to true. Changing it triggers a rolling update.
                    type: boolean
                  rotationGraceSeconds:
                    default: 86400
                    description: Time that applications get to reload the client Secret
                      during a CA rotation, in seconds. Defaults to 86400. Changing
                      it does not restart Pods.
                    format: int32
                    maximum: 31536000
                    minimum: 0
                    type: integer
                  secrets:
                    description: Takes the certificates from Secrets that you provide
                      and renew. Changing it does not restart Pods.
                    nullable: true
                    properties:
                      clientSecretName:
                        description: Client certificate for the operator and applications.
                          Its common name must not be `root`. Members accept all clients
                          from its `ca.crt`. Changing it does not restart Pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      peerSecretName:
                        description: Certificate for `*.NAME-members.NAMESPACE.svc`,
                          for server and client use. Changing it does not restart
                          Pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                      serverSecretName:
                        description: Server certificate for `NAME-client.NAMESPACE.svc`
                          and `*.NAME-members.NAMESPACE.svc`. Changing it does not
                          restart Pods.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - clientSecretName
                    - peerSecretName
                    - serverSecretName
                    type: object
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-validations:
                - message: 'spec.tls sets both certManager and secrets: remove one
                    of them'
                  reason: FieldValueInvalid
                  rule: '!(has(self.certManager) && has(self.secrets))'
                - messageExpression: '''spec.tls.caValidityDays is %d: must be at
                    least three times spec.tls.certificateValidityDays, so %d or more''.format([self.caValidityDays,
                    3 * self.certificateValidityDays])'
                  reason: FieldValueInvalid
                  rule: has(self.certManager) || has(self.secrets) || self.caValidityDays
                    >= 3 * self.certificateValidityDays
            type: object
          status:
            default:
              observedGeneration: -1
            description: Most recently observed state of the cluster. Only the operator
              writes it.
            nullable: true
            properties:
              auth:
                description: Users and roles that the operator manages, and their
                  Secrets.
                nullable: true
                properties:
                  enabled:
                    description: Whether the cluster enforced authentication when
                      it was last checked.
                    type: boolean
                  loginDigest:
                    description: Keyed digest of the auth revision and passwords with
                      which every login was last checked. It saves a restarted operator
                      from checking them again.
                    maxLength: 64
                    nullable: true
                    type: string
                  roles:
                    description: Managed roles. A role that is removed from the spec
                      stays listed until it is deleted.
                    items:
                      maxLength: 63
                      type: string
                    maxItems: 1024
                    type: array
                  rootPasswordSecretRef:
                    description: Location of the root password.
                    properties:
                      key:
                        description: Key of the password, which must be 1 to 72 bytes
                          of UTF-8. Defaults to `password`.
                        maxLength: 253
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                    x-kubernetes-validations:
                    - messageExpression: '''spec.auth refers to the Secret %s: a Secret
                        name consists of lowercase letters, digits, dashes and dots''.format([self.name])'
                      rule: self.name.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')
                  users:
                    description: Managed users. A user that is removed from the spec
                      stays listed until it is deleted.
                    items:
                      description: A managed user.
                      properties:
                        name:
                          description: Name of the user.
                          maxLength: 63
                          type: string
                        secretName:
                          description: Secret with the user's password or certificate.
                            Unset if you issue the certificate yourself.
                          maxLength: 253
                          nullable: true
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 1024
                    type: array
                required:
                - enabled
                - rootPasswordSecretRef
                type: object
              autoGrow:
                description: State of `spec.storage.autoGrow`.
                nullable: true
                properties:
                  disarmTime:
                    description: When the operator last disarmed the NOSPACE alarm.
                    format: date-time
                    nullable: true
                    type: string
                  largestPrefixes:
                    description: The key prefixes that take the most space, largest
                      first. Set while the cluster is nearly full and cannot grow.
                      Updated every five minutes.
                    items:
                      description: The space that the keys with one prefix take.
                      properties:
                        historyBytes:
                          description: Size of earlier values and tombstones, in bytes.
                            A compaction frees it.
                          format: int64
                          type: integer
                        liveBytes:
                          description: Size of the current values, in bytes.
                          format: int64
                          type: integer
                        prefix:
                          description: The first two `/`-separated segments of the
                            keys, escaped and cut to 128 characters.
                          maxLength: 128
                          type: string
                      required:
                      - historyBytes
                      - liveBytes
                      - prefix
                      type: object
                    maxItems: 5
                    type: array
                  nextQuota:
                    description: Space quota that the members get once all PVCs have
                      reached `size`.
                    maxLength: 20
                    nullable: true
                    type: string
                  quota:
                    description: Space quota that the members were given. It applies
                      instead of a smaller `spec.storage.quota`.
                    maxLength: 20
                    nullable: true
                    type: string
                  size:
                    description: Size that the PVCs were grown to. It applies instead
                      of a smaller `spec.storage.size`, also after you remove `autoGrow`.
                    maxLength: 20
                    nullable: true
                    type: string
                type: object
              binding:
                description: The Secret that has all that an application needs to
                  connect, as Service Binding expects.
                nullable: true
                properties:
                  name:
                    description: Name of the Secret, in the cluster's namespace.
                    maxLength: 253
                    type: string
                required:
                - name
                type: object
              capacity:
                description: Use of the tightest of the space quota, the disk and
                  the memory. Absent below 1%.
                nullable: true
                properties:
                  fullTime:
                    description: When the first limit is reached at that rate. Set
                      if `trend` is `Growing`.
                    format: date-time
                    nullable: true
                    type: string
                  historyPercent:
                    description: Percentage of the limit that history takes, which
                      a compaction frees. Live keys take the rest of `usedPercent`.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  limit:
                    description: '`Quota` is the space quota, `Disk` the usable space
                      of the volume, and `Memory` the key index''s share of the memory
                      limit.'
                    enum:
                    - Quota
                    - Disk
                    - Memory
                    type: string
                  limitBytes:
                    description: Size of the limit, in bytes.
                    format: int64
                    type: integer
                  trend:
                    description: '`Growing` if a limit is less than a year away at
                      the rate of the last ten minutes, `Steady` if none is, and `Unknown`
                      in the members'' first minute.'
                    enum:
                    - Unknown
                    - Steady
                    - Growing
                    type: string
                  usedPercent:
                    description: Percentage of the limit in use.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                required:
                - historyPercent
                - limit
                - limitBytes
                - trend
                - usedPercent
                type: object
              clusterId:
                description: Cluster ID in hexadecimal. Set when bootstrap completes.
                  A restore in place changes it.
                maxLength: 16
                nullable: true
                type: string
              conditions:
                description: Standard Kubernetes conditions.
                items:
                  description: One aspect of the cluster state, in the shape of `metav1.Condition`.
                  properties:
                    lastTransitionTime:
                      description: When `status` last changed.
                      format: date-time
                      type: string
                    message:
                      description: Human-readable explanation.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      default: 0
                      description: Generation of the spec that this condition describes.
                      format: int64
                      type: integer
                    reason:
                      description: Machine-readable reason in CamelCase. Later releases
                        may add reasons.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    status:
                      description: Status of the condition. `Unknown` if the operator's
                        view is stale.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: '`Ready` (healthy and matching the spec), `AuthReady`
                        (`spec.auth` is enforced), `Available` (a quorum is serving),
                        `Progressing` (an operation is running), `Degraded` (needs
                        attention), `MembershipDrift` (has members that the operator
                        did not create), `QuotaPressure` (near the space quota), `QuorumLost`,
                        `Recovery` (disaster recovery is in progress), `DataLost`
                        (no volume is left), `DataDiffers` (hash mismatch), `ClockSkew`
                        (over one second), `TimingMismatch` (Raft timing is too short
                        for the network), `ConnectionSecretsReady` (`spec.connectionSecrets`
                        is published), `TenantsReady` (`spec.tenants` is applied),
                        `TenantPressure` (a tenant is near a limit), `TLSReady` (TLS
                        is enforced with valid certificates), `DataImported` (the
                        restore or migration has completed), `WayBackAvailable` (the
                        migration''s source can become the primary again), `PlacementSafe`
                        (the quorum survives the loss of any one node or zone), `EvenSize`
                        (`spec.replicas` is even) or `FeatureLevelReady` (at the desired
                        feature level). Later releases may add types.'
                      maxLength: 316
                      minLength: 1
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 24
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              connectionSecrets:
                description: The connection Secrets that the operator has filled.
                  One that is removed from the spec stays listed until it is deleted
                  or emptied.
                items:
                  description: A connection Secret that the operator has filled.
                  properties:
                    name:
                      description: Name of the Secret.
                      maxLength: 253
                      type: string
                    namespace:
                      description: Namespace of the Secret, if it is not the cluster's.
                      maxLength: 63
                      nullable: true
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 256
                type: array
              credentialsSecret:
                description: Secret with the service credentials of the operator and
                  of backups. Set if the cluster has `tls` or `auth`, or was restored
                  or migrated. Delete the Secret to rotate them.
                maxLength: 253
                nullable: true
                type: string
              declaredTenants:
                description: Tenants that `spec.tenants` has declared. The operator
                  removes only these when the spec omits them.
                items:
                  maxLength: 256
                  type: string
                maxItems: 2048
                type: array
              defaultTls:
                description: The TLS of a cluster whose spec has no `tls` section.
                enum:
                - Plaintext
                - Peers
                - Mutual
                nullable: true
                type: string
              disabledProtections:
                description: Protections that were turned off in the running cluster
                  in the last seven days.
                items:
                  description: A protection that was turned off.
                  properties:
                    name:
                      description: 'The section of the spec: `auth`, `tls` or `networkPolicy`.'
                      maxLength: 63
                      type: string
                    restored:
                      description: Whether a restore has turned it on again, although
                        the spec does not have it.
                      type: boolean
                    time:
                      description: When it was turned off.
                      format: date-time
                      type: string
                  required:
                  - name
                  - time
                  type: object
                maxItems: 8
                type: array
              endpoints:
                description: 'URLs for clients: that of the client Service, or those
                  of the voters without Kubernetes.'
                items:
                  maxLength: 512
                  type: string
                maxItems: 64
                type: array
              epoch:
                description: 'Recovery epoch: the number of recoveries and the ID
                  of the last plan. Absent if there was none.'
                maxLength: 64
                nullable: true
                type: string
              facts:
                description: What the operator remembers for its own decisions. Use
                  the conditions in automation.
                nullable: true
                properties:
                  dataDisputed:
                    description: Members hold different data, and no majority agrees.
                    type: boolean
                  establishedUid:
                    description: The UID of the resource under which members were
                      bootstrapped or had a quorum. An export has another one.
                    maxLength: 64
                    nullable: true
                    type: string
                  hibernated:
                    description: All members have stopped for `spec.hibernate`.
                    type: boolean
                  idleSince:
                    description: Since when the operator has had nothing to do.
                    format: date-time
                    nullable: true
                    type: string
                  oldMembers:
                    description: The members that run Kvorum 0.4 or older.
                    items:
                      maxLength: 253
                      type: string
                    maxItems: 64
                    type: array
                  refusedSince:
                    description: Since when an initial member has refused to bootstrap.
                    format: date-time
                    nullable: true
                    type: string
                  serving:
                    description: The members have a quorum, and wait for no restore
                      or migration.
                    type: boolean
                  startFailing:
                    description: The Pod of a member cannot start.
                    type: boolean
                  tenantsInherited:
                    description: The data has tenants that the spec has never declared.
                    type: boolean
                  tenantsManaged:
                    description: The cluster may have tenants that the operator has
                      set.
                    type: boolean
                  tlsEnforced:
                    description: All members require TLS, and no change of that is
                      in progress.
                    type: boolean
                  updateHalted:
                    description: A rolling update is halted.
                    type: boolean
                type: object
              featureLevel:
                description: Feature level of the cluster. Level 1 needs Kvorum 0.2
                  or later, 2 needs 0.3, 3 needs 0.4, 4 needs 0.5, and 5 needs 0.8.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                nullable: true
                type: integer
              founding:
                description: Bootstrap progress. Absent once bootstrap completes.
                nullable: true
                properties:
                  attempt:
                    default: 0
                    description: Bootstrap attempt number. With operator-managed discovery,
                      losing a volume during bootstrap starts a new attempt with a
                      new token.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  by:
                    description: Discovery token or DNS domain in use.
                    maxLength: 1280
                    nullable: true
                    type: string
                  leave:
                    description: Bootstrap grants. A wiped volume gets a new ID, so
                      it cannot bootstrap an empty cluster by accident.
                    items:
                      description: A bootstrap grant for one data directory.
                      properties:
                        disk:
                          description: ID of the member's data directory.
                          maxLength: 64
                          type: string
                        member:
                          description: Name of the member.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - disk
                      - member
                      type: object
                    maxItems: 16
                    type: array
                type: object
              history:
                description: Recent operations, newest first.
                items:
                  description: A current or past operation.
                  properties:
                    began:
                      description: When the operation started.
                      format: date-time
                      type: string
                    ended:
                      description: When the operation completed or was superseded.
                        Absent while it is in progress.
                      format: date-time
                      nullable: true
                      type: string
                    kind:
                      description: Type of operation, as in `status.operation.kind`.
                      enum:
                      - Form
                      - ScaleOut
                      - ScaleIn
                      - Roll
                      - Restore
                      - Replace
                      - Recover
                      - Maintain
                      - Hibernate
                      - Wake
                      - Delete
                      type: string
                    member:
                      description: First affected member.
                      maxLength: 253
                      nullable: true
                      type: string
                    reason:
                      description: Why the operation started.
                      maxLength: 1024
                      type: string
                    seconds:
                      description: Duration, in seconds.
                      format: int64
                      nullable: true
                      type: integer
                  required:
                  - began
                  - kind
                  - reason
                  type: object
                maxItems: 10
                type: array
              image:
                description: 'Image used while `spec.image` is unset: the operator''s
                  default when the cluster was created.'
                maxLength: 1024
                nullable: true
                type: string
              inPlaceRestore:
                description: State of `spec.recovery.restore`.
                nullable: true
                properties:
                  confirmation:
                    description: Single-use value for `spec.recovery.restore.confirm`.
                      It changes if you change the source or the target.
                    maxLength: 64
                    nullable: true
                    type: string
                  current:
                    description: The restore in progress. `status.restore` shows the
                      transfer of its data.
                    nullable: true
                    properties:
                      cause:
                        default: User
                        description: '`User` for `spec.recovery.restore`, and `Loss`
                          for `spec.recovery.policy: AcceptLoss`.'
                        enum:
                        - User
                        - Loss
                        type: string
                      confirmation:
                        description: The confirmation that started it. Empty if the
                          cause is `Loss`.
                        maxLength: 64
                        type: string
                      failure:
                        description: Why the operator returns to the old members by
                          itself.
                        maxLength: 1024
                        nullable: true
                        type: string
                      phase:
                        description: '`Verifying` reads the backup while the old members
                          still serve. `Stopping` stops them. `Restoring` loads new
                          members. `Reverting` deletes the new members after a cancellation.'
                        enum:
                        - Verifying
                        - Stopping
                        - Restoring
                        - Reverting
                        type: string
                      replaced:
                        description: The cluster that a cancellation returns to. Set
                          once its members have stopped.
                        nullable: true
                        properties:
                          clusterId:
                            description: Its `status.clusterId`.
                            maxLength: 16
                            nullable: true
                            type: string
                          epoch:
                            description: Its `status.epoch`.
                            maxLength: 64
                            nullable: true
                            type: string
                          lastPosition:
                            description: Its `status.recovery.lastPosition`.
                            nullable: true
                            properties:
                              index:
                                description: Raft log index.
                                format: int64
                                type: integer
                              term:
                                description: Raft term.
                                format: int64
                                type: integer
                            required:
                            - index
                            - term
                            type: object
                          membership:
                            description: Its `status.recovery.membership`.
                            nullable: true
                            properties:
                              changing:
                                description: Whether the operator started a membership
                                  change that it has not seen complete.
                                type: boolean
                              index:
                                description: Log index of the last membership change.
                                format: int64
                                type: integer
                              learners:
                                description: Non-voting members.
                                items:
                                  description: A member in the recorded membership.
                                  properties:
                                    id:
                                      description: Member ID in hexadecimal.
                                      maxLength: 16
                                      type: string
                                    name:
                                      description: Name of the member. Empty if it
                                        never started and the operator did not create
                                        it.
                                      maxLength: 253
                                      type: string
                                    volume:
                                      description: Identity of the backing volume.
                                        Used to detect a volume that was replaced
                                        by a copy.
                                      maxLength: 253
                                      nullable: true
                                      type: string
                                  required:
                                  - id
                                  - name
                                  type: object
                                maxItems: 64
                                type: array
                              managed:
                                description: Whether only the operator could have
                                  changed the membership since this record was taken.
                                type: boolean
                              nextOrdinal:
                                default: 0
                                description: Next member ordinal at the time of this
                                  record. Used to detect a stale record.
                                format: int32
                                maximum: 2147483647
                                minimum: -2147483648
                                type: integer
                              unsynced:
                                description: Whether members may be running without
                                  fsync.
                                type: boolean
                              voters:
                                description: Voting members.
                                items:
                                  description: A member in the recorded membership.
                                  properties:
                                    id:
                                      description: Member ID in hexadecimal.
                                      maxLength: 16
                                      type: string
                                    name:
                                      description: Name of the member. Empty if it
                                        never started and the operator did not create
                                        it.
                                      maxLength: 253
                                      type: string
                                    volume:
                                      description: Identity of the backing volume.
                                        Used to detect a volume that was replaced
                                        by a copy.
                                      maxLength: 253
                                      nullable: true
                                      type: string
                                  required:
                                  - id
                                  - name
                                  type: object
                                maxItems: 64
                                type: array
                            required:
                            - index
                            - voters
                            type: object
                          nextOrdinal:
                            description: Its members have lower ordinals than this
                              one.
                            format: int32
                            maximum: 2147483647
                            minimum: -2147483648
                            type: integer
                        required:
                        - nextOrdinal
                        type: object
                      request:
                        description: The confirmed `spec.recovery.restore`. It applies
                          while the spec has an older request.
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      revertTime:
                        description: When the old members start again if the new ones
                          have not bootstrapped. Absent if the old ones had no quorum.
                        format: date-time
                        nullable: true
                        type: string
                      startTime:
                        description: When it was confirmed.
                        format: date-time
                        type: string
                      verifiedBytes:
                        description: Size of the verified data, as it counts against
                          the space quota.
                        format: int64
                        nullable: true
                        type: integer
                      verifiedHistory:
                        description: History of the verified data. The new members
                          load it even if another history has reached the store since.
                        maxLength: 64
                        nullable: true
                        type: string
                      verifiedRevision:
                        description: Last revision of the verified data.
                        format: int64
                        nullable: true
                        type: integer
                    required:
                    - confirmation
                    - phase
                    - startTime
                    type: object
                  firstOrdinal:
                    description: Ordinal of the first member of the last successful
                      restore. Earlier PVCs hold replaced data.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    nullable: true
                    type: integer
                  last:
                    description: The most recent restore that has ended.
                    nullable: true
                    properties:
                      completionTime:
                        description: When it ended.
                        format: date-time
                        type: string
                      confirmation:
                        description: The confirmation that started it.
                        maxLength: 64
                        type: string
                      message:
                        description: The restored revision and time, or the cause
                          of the refusal.
                        maxLength: 1024
                        type: string
                      result:
                        description: After `Refused` or `Canceled`, the cluster has
                          its old data.
                        enum:
                        - Succeeded
                        - Refused
                        - Canceled
                        type: string
                    required:
                    - completionTime
                    - confirmation
                    - message
                    - result
                    type: object
                  restored:
                    description: The point that the last successful restore has loaded.
                    nullable: true
                    properties:
                      history:
                        description: ID of the history.
                        maxLength: 64
                        type: string
                      revision:
                        description: The revision.
                        format: int64
                        type: integer
                    required:
                    - history
                    - revision
                    type: object
                type: object
              kvorumVersion:
                description: Oldest Kvorum release among the members. Rollback is
                  limited by `featureLevel`, not by this field.
                maxLength: 64
                nullable: true
                type: string
              lastLoss:
                description: 'The last loss that `spec.recovery.policy: AcceptLoss`
                  has ended.'
                nullable: true
                properties:
                  count:
                    description: Number of such losses so far, including this one.
                    format: int64
                    type: integer
                  message:
                    description: The member or the backup, with the point that was
                      restored.
                    maxLength: 1024
                    type: string
                  revision:
                    description: Last revision that was kept. Absent after an empty
                      start.
                    format: int64
                    nullable: true
                    type: integer
                  source:
                    description: Where its data came from.
                    enum:
                    - Survivor
                    - Backup
                    - Empty
                    type: string
                  time:
                    description: When the cluster served again.
                    format: date-time
                    type: string
                required:
                - count
                - message
                - source
                - time
                type: object
              leader:
                description: Name of the Raft leader.
                maxLength: 253
                nullable: true
                type: string
              leaderMove:
                description: The last transfer of the leadership for `spec.leader.preferredZones`.
                nullable: true
                properties:
                  delaySeconds:
                    description: Seconds until the next transfer is allowed. It doubles
                      while the leadership keeps leaving the zone.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  time:
                    description: When the operator requested it.
                    format: date-time
                    type: string
                required:
                - delaySeconds
                - time
                type: object
              manualAction:
                description: What you must do before the operator can continue. Absent
                  if the operator is not waiting for you.
                maxLength: 1024
                nullable: true
                type: string
              members:
                description: Members, sorted by ordinal.
                items:
                  description: Observed state of one member.
                  properties:
                    claim:
                      description: Name of the member's PVC.
                      maxLength: 253
                      nullable: true
                      type: string
                    damage:
                      description: Damage that the member has found in its files and
                        is repairing from its peers. Absent if there is none.
                      maxLength: 1024
                      nullable: true
                      type: string
                    health:
                      description: '`Healthy`: serving and in contact with a quorum.
                        `Unhealthy`: reports that it cannot serve, or is known to
                        be down. `Unknown`: not responding.'
                      enum:
                      - Healthy
                      - Unhealthy
                      - Unknown
                      type: string
                    id:
                      description: Member ID in hexadecimal, once assigned.
                      maxLength: 16
                      nullable: true
                      type: string
                    lastRepaired:
                      description: Damage that the last of those repairs removed.
                      maxLength: 1024
                      nullable: true
                      type: string
                    leader:
                      default: false
                      description: Whether the member is the leader.
                      type: boolean
                    name:
                      description: Name of the member, its Pod and its PVC.
                      maxLength: 253
                      minLength: 1
                      type: string
                    node:
                      description: Node that runs the Pod.
                      maxLength: 253
                      nullable: true
                      type: string
                    repairs:
                      description: Number of repairs since the member's last start.
                        Absent if there was none.
                      format: int64
                      nullable: true
                      type: integer
                    role:
                      description: Raft role. `Unlisted` means the member has not
                        been added yet or was removed.
                      enum:
                      - Voter
                      - Learner
                      - Unlisted
                      type: string
                    state:
                      description: Lifecycle state. `InStep` means in sync with the
                        leader.
                      enum:
                      - InStep
                      - CatchingUp
                      - Starting
                      - Stopping
                      - Stopped
                      type: string
                    steppedAside:
                      description: True while the member's volume is full, and the
                        others continue. The member returns by itself when there is
                        free space. Absent otherwise.
                      type: boolean
                    unhealthySince:
                      description: When the member stopped serving. Absent while it
                        is healthy or the cluster is hibernated.
                      format: date-time
                      nullable: true
                      type: string
                    unreachableSince:
                      description: When the leader lost contact with the member. Absent
                        if there is no leader, or if the member is waiting for a node
                        or crash-looping with settings that no healthy member uses.
                      format: date-time
                      nullable: true
                      type: string
                    version:
                      description: etcd API version that the member reports.
                      maxLength: 64
                      nullable: true
                      type: string
                    votePending:
                      description: True if the member was added as a voter but has
                        not received its data. It raises the quorum size, but may
                        be unable to vote. Absent otherwise.
                      type: boolean
                  required:
                  - health
                  - name
                  - role
                  - state
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              memory:
                description: Largest key index and lowest memory limit of the voters.
                  Updated when the index has changed by 10%, and absent below 1 MiB.
                nullable: true
                properties:
                  indexBytes:
                    description: Size of the key index, in bytes.
                    format: int64
                    type: integer
                  indexLimitBytes:
                    description: Size at which the index stops puts, in bytes.
                    format: int64
                    type: integer
                  limitBytes:
                    description: Memory limit, in bytes. Absent if the spec sets none.
                    format: int64
                    nullable: true
                    type: integer
                required:
                - indexBytes
                - indexLimitBytes
                type: object
              migration:
                description: Progress of `spec.bootstrap.migrate`.
                nullable: true
                properties:
                  access:
                    description: Where the users and roles come from, and which of
                      them differ from the base backup's. Absent if none does.
                    maxLength: 1024
                    nullable: true
                    type: string
                  check:
                    description: Comparison of the source with the cluster's own KvorumBackupSchedules.
                      Absent if it has none.
                    nullable: true
                    properties:
                      key:
                        description: Hash of the source and the schedules. The check
                          starts again if it changes.
                        maxLength: 64
                        type: string
                      passed:
                        description: True if no schedule has newer data, or if you
                          have confirmed the source.
                        type: boolean
                      points:
                        description: The latest point of each schedule that was read,
                          and then that of the source.
                        items:
                          description: The latest state that a schedule or a source
                            can restore.
                          properties:
                            history:
                              description: ID of its history.
                              maxLength: 64
                              nullable: true
                              type: string
                            revision:
                              description: Its revision. Absent if the schedule has
                                no data.
                              format: int64
                              nullable: true
                              type: integer
                            schedule:
                              description: Name of the KvorumBackupSchedule. Absent
                                for the source.
                              maxLength: 253
                              nullable: true
                              type: string
                            time:
                              description: When it was backed up or archived.
                              format: date-time
                              nullable: true
                              type: string
                          type: object
                        maxItems: 256
                        type: array
                      problem:
                        description: Why the next point cannot be read. The operator
                          retries.
                        maxLength: 1024
                        nullable: true
                        type: string
                    required:
                    - key
                    type: object
                  completionTime:
                    description: When the operator first saw the import completed.
                    format: date-time
                    nullable: true
                    type: string
                  history:
                    description: ID of the history that was restored. Absent for a
                      snapshot file and for a migration.
                    maxLength: 1024
                    nullable: true
                    type: string
                  lagRevisions:
                    description: Number of source revisions that are not imported
                      yet. Absent while it is unknown.
                    format: int64
                    nullable: true
                    type: integer
                  lastFailure:
                    description: Why the last attempt failed. Cleared on success and
                      when the source changes.
                    nullable: true
                    properties:
                      message:
                        description: Human-readable explanation.
                        maxLength: 1024
                        type: string
                      reason:
                        description: Machine-readable reason in CamelCase.
                        maxLength: 1024
                        type: string
                    required:
                    - message
                    - reason
                    type: object
                  lastPromotion:
                    description: The most recent request for a promotion or another
                      step.
                    nullable: true
                    properties:
                      action:
                        description: The step that was requested. Absent for a promotion.
                        enum:
                        - Promote
                        - Mirror
                        - Return
                        - Finish
                        - Failover
                        - Unlock
                        - Check
                        type: string
                      message:
                        description: Human-readable explanation.
                        maxLength: 1024
                        type: string
                      reason:
                        description: Why the step failed, such as `ConfirmationRequired`,
                          `SwitchRefused` or `SwitchAborted`.
                        maxLength: 64
                        nullable: true
                        type: string
                      result:
                        description: After `Refused` or `Interrupted`, the operator
                          does nothing until you make a new request.
                        enum:
                        - Running
                        - Succeeded
                        - Refused
                        - Interrupted
                        type: string
                      token:
                        description: Token of the request.
                        maxLength: 64
                        type: string
                    required:
                    - message
                    - result
                    - token
                    type: object
                  phase:
                    description: Current stage. `Failed` is retried. Only a migration
                      uses `Following` and `Promoting`.
                    enum:
                    - Pending
                    - Loading
                    - Following
                    - Promoting
                    - Failed
                    - Completed
                    type: string
                  progressTime:
                    description: When the revisions and the lag last changed. They
                      are updated at most every 5 seconds.
                    format: date-time
                    nullable: true
                    type: string
                  promotionToken:
                    description: Single-use value for `spec.bootstrap.migrate.promotionToken`.
                      Set once the cluster follows the source.
                    maxLength: 64
                    nullable: true
                    type: string
                  report:
                    description: The result of the most recent step, if that was a
                      successful `Check`.
                    nullable: true
                    properties:
                      findings:
                        description: What would go wrong in a switch, apart from the
                          findings in `spec.bootstrap.migrate.accept`.
                        items:
                          description: One finding of the step `Check`.
                          properties:
                            message:
                              description: What would go wrong, and the fix.
                              maxLength: 1024
                              type: string
                            name:
                              description: Its name in `spec.bootstrap.migrate.accept`.
                              maxLength: 64
                              type: string
                            unknown:
                              description: Whether the check could not observe what
                                it needs. Such a finding stops the same steps as a
                                failure.
                              type: boolean
                          required:
                          - message
                          - name
                          type: object
                        maxItems: 32
                        type: array
                      unseen:
                        description: Hazards that the check cannot see.
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 32
                        type: array
                    type: object
                  retries:
                    default: 0
                    description: Number of consecutive retries with the current source.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  revision:
                    description: Last imported revision, before any bump.
                    format: int64
                    nullable: true
                    type: integer
                  source:
                    description: Source of the latest attempt. Absent if the volumes
                      already held the data.
                    maxLength: 1024
                    nullable: true
                    type: string
                  sourceEndpoints:
                    description: Endpoints that the data comes from. Replacing all
                      of them in the spec restarts the migration.
                    items:
                      maxLength: 300
                      type: string
                    maxItems: 16
                    type: array
                  sourceRevision:
                    description: Latest revision of the source. Absent while it is
                      unknown.
                    format: int64
                    nullable: true
                    type: integer
                  startTime:
                    description: When the first attempt started.
                    format: date-time
                    nullable: true
                    type: string
                  storeCheck:
                    description: What a new cluster has found in its backup stores.
                      Absent once it serves clients.
                    nullable: true
                    properties:
                      confirmed:
                        description: True if you have confirmed an empty start.
                        type: boolean
                      discardedClusterId:
                        description: ID of the cluster whose volumes are quarantined,
                          so that a new one can bootstrap.
                        maxLength: 16
                        nullable: true
                        type: string
                      hasBackup:
                        description: Whether a source with `ifAvailable` has a backup.
                          Absent while that is unknown.
                        nullable: true
                        type: boolean
                      readTime:
                        description: When a store was last read.
                        format: date-time
                        nullable: true
                        type: string
                      retries:
                        default: 0
                        description: How often the check was repeated.
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      sourceKey:
                        description: Hash of the source that `hasBackup` describes.
                        maxLength: 64
                        nullable: true
                        type: string
                      startTime:
                        description: When the check began.
                        format: date-time
                        nullable: true
                        type: string
                      stores:
                        description: The stores that were read.
                        items:
                          description: The histories in one store.
                          properties:
                            histories:
                              description: IDs of the histories, newest first.
                              items:
                                maxLength: 16
                                type: string
                              maxItems: 256
                              type: array
                            key:
                              description: Hash of the store's settings.
                              maxLength: 64
                              type: string
                            latest:
                              description: Those that no other history is known to
                                continue.
                              items:
                                maxLength: 16
                                type: string
                              maxItems: 256
                              type: array
                            outdated:
                              description: True while the store is read again.
                              type: boolean
                            problem:
                              description: Why the store may have more histories.
                              maxLength: 1024
                              nullable: true
                              type: string
                            schedule:
                              description: Name of the KvorumBackupSchedule. Absent
                                for the source.
                              maxLength: 253
                              nullable: true
                              type: string
                          required:
                          - key
                          type: object
                        maxItems: 256
                        type: array
                    type: object
                  switch:
                    description: Forwarding, the fence and the way back. Absent until
                      one of them, or `standby`, is used.
                    nullable: true
                    properties:
                      abandoned:
                        description: Whether an emergency return has made the source
                          the primary. This cluster then refuses clients.
                        type: boolean
                      authChanged:
                        description: Whether users or roles have changed since the
                          promotion. The source does not get these changes.
                        type: boolean
                      failedOver:
                        description: Whether this cluster was promoted without its
                          source, and may lack acknowledged writes.
                        type: boolean
                      fence:
                        description: Member ID of the CORRUPT alarm that locks the
                          source, or is about to. In hexadecimal.
                        maxLength: 16
                        nullable: true
                        type: string
                      message:
                        description: Why the last attempt was aborted, or why the
                          way back ended.
                        maxLength: 1024
                        nullable: true
                        type: string
                      mirrorLagRevisions:
                        description: Number of revisions that the source lacks on
                          the way back. Absent while it is unknown.
                        format: int64
                        nullable: true
                        type: integer
                      mode:
                        description: The source is the primary in `Idle` and `Forwarding`.
                          This cluster is the primary in `Locked`, `Mirroring`, `Draining`
                          and `Finished`. Writes wait briefly in `Fencing`, `Switching`
                          and `Holding`.
                        enum:
                        - Idle
                        - Forwarding
                        - Fencing
                        - Switching
                        - Locked
                        - Mirroring
                        - Draining
                        - Holding
                        - Finished
                        type: string
                      returned:
                        description: Whether the step `Return` has made the source
                          the primary again.
                        type: boolean
                      secondsWithoutDirectWrites:
                        description: How long no client has written to the source
                          directly. Absent while that is unknown.
                        format: int64
                        nullable: true
                        type: integer
                      sourceLocked:
                        default: false
                        description: Whether this cluster is promoted and has seen
                          the fence at the source.
                        type: boolean
                      syncedTime:
                        description: This cluster has every write that the source
                          acknowledged before this time.
                        format: date-time
                        nullable: true
                        type: string
                    required:
                    - mode
                    type: object
                  time:
                    description: When the restored state was backed up or archived.
                      Absent for a snapshot file and for a migration.
                    format: date-time
                    nullable: true
                    type: string
                  usedTokens:
                    description: Earlier values of `spec.bootstrap.migrate.promotionToken`,
                      oldest first. They are ignored if an old manifest brings them
                      back.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 16
                    type: array
                  warning:
                    description: What the restore warned about, such as tenant limits
                      that the backup does not record.
                    maxLength: 1024
                    nullable: true
                    type: string
                required:
                - phase
                type: object
              nextOrdinal:
                default: 0
                description: Ordinal of the next new member. Member names are never
                  reused.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                type: integer
              nextStep:
                description: What you should do next. It also covers problems that
                  do not stop the operator, such as a limit that is nearly reached.
                  Absent if there is nothing to do.
                nullable: true
                properties:
                  action:
                    description: Kind of step in CamelCase, such as `ConfirmRecovery`.
                      Later releases may add kinds.
                    maxLength: 64
                    type: string
                  message:
                    description: What to do.
                    maxLength: 1024
                    type: string
                  runbook:
                    description: Page of the manual that describes the step, as a
                      path in Kvorum's repository.
                    maxLength: 256
                    type: string
                required:
                - action
                - message
                - runbook
                type: object
              observedGeneration:
                default: 0
                description: Generation of the spec that this status describes; -1
                  before the first reconcile.
                format: int64
                type: integer
              operation:
                description: Operation in progress. Absent when the operator is idle.
                nullable: true
                properties:
                  kind:
                    description: Type of operation. `Form` is bootstrap, `Roll` is
                      a rolling update, `Restore` recreates a member's Pod, `Maintain`
                      updates owned resources, and `Recover` is disaster recovery.
                    enum:
                    - Form
                    - ScaleOut
                    - ScaleIn
                    - Roll
                    - Restore
                    - Replace
                    - Recover
                    - Maintain
                    - Hibernate
                    - Wake
                    - Delete
                    type: string
                  member:
                    description: Affected member.
                    maxLength: 253
                    nullable: true
                    type: string
                  reason:
                    default: ""
                    description: Why the step is needed.
                    maxLength: 1024
                    type: string
                  startedAt:
                    description: When the operation started.
                    format: date-time
                    nullable: true
                    type: string
                  step:
                    description: Current step.
                    maxLength: 1024
                    type: string
                  waitingOn:
                    description: What the step is waiting for. Absent if it is not
                      blocked.
                    maxLength: 1024
                    nullable: true
                    type: string
                required:
                - kind
                - step
                type: object
              pendingChanges:
                description: Requested changes that have not reached every member.
                items:
                  description: A requested change that has not reached every member.
                  properties:
                    because:
                      description: Why the change is blocked. Absent while it is progressing.
                      maxLength: 1024
                      nullable: true
                      type: string
                    field:
                      description: Changed field or annotation, such as `spec.timing.electionTimeoutMs`.
                      maxLength: 253
                      type: string
                    members:
                      default: []
                      description: Members that do not have the change yet.
                      items:
                        maxLength: 253
                        type: string
                      maxItems: 64
                      type: array
                    wanted:
                      description: Desired value, as JSON.
                      maxLength: 1024
                      type: string
                  required:
                  - field
                  - wanted
                  type: object
                maxItems: 64
                type: array
              pendingConfirmation:
                description: A decision that the operator leaves to you. Absent if
                  there is none.
                nullable: true
                properties:
                  message:
                    description: What you would confirm, and the alternatives.
                    maxLength: 1024
                    type: string
                  reason:
                    description: Machine-readable reason in CamelCase.
                    maxLength: 1024
                    type: string
                  token:
                    description: Single-use value for the annotation `kvorum.dev/confirm`.
                    maxLength: 64
                    type: string
                required:
                - message
                - reason
                - token
                type: object
              phase:
                description: Summary of the cluster state, for display. Use the conditions
                  in automation.
                enum:
                - Pending
                - Forming
                - Running
                - Changing
                - Degraded
                - Unavailable
                - Refused
                - Halted
                - Paused
                - Hibernated
                - Deleting
                - Restoring
                - Migrating
                - null
                nullable: true
                type: string
              protections:
                description: Those of `auth`, `tls` and `networkPolicy` that the spec
                  has, or had and that are not turned off yet.
                items:
                  maxLength: 63
                  type: string
                maxItems: 8
                type: array
              provisionedSize:
                description: The last `spec.storage.size` that all bound PVCs reached.
                  You can revert the size down to this value.
                maxLength: 20
                nullable: true
                type: string
              quarantined:
                description: Retained PVCs of replaced members, oldest first.
                items:
                  description: The retained PVC of a replaced member.
                  properties:
                    holds:
                      description: Description of the contents.
                      maxLength: 1024
                      type: string
                    name:
                      description: Name of the PVC and its former member.
                      maxLength: 253
                      minLength: 1
                      type: string
                    since:
                      description: When the member was declared failed.
                      format: date-time
                      type: string
                    until:
                      description: When the PVC will be deleted, unless `spec.storage.retention.quarantineMax`
                        is exceeded first.
                      format: date-time
                      type: string
                  required:
                  - holds
                  - name
                  - since
                  - until
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              readyMembers:
                description: Healthy, in-sync voters out of the desired number, such
                  as `2/3`.
                maxLength: 16
                nullable: true
                type: string
              rebalanceRetryTime:
                description: When `spec.replacement.rebalance` next tries to move
                  a member, after a new Pod found no node.
                format: date-time
                nullable: true
                type: string
              recovery:
                description: Disaster recovery state and history.
                nullable: true
                properties:
                  history:
                    description: Recent recoveries, newest last.
                    items:
                      description: A started or completed recovery.
                      properties:
                        at:
                          description: When the cluster was rebuilt.
                          format: date-time
                          type: string
                        automatic:
                          default: false
                          description: Whether the recovery ran without manual approval.
                          type: boolean
                        plan:
                          description: ID of the plan.
                          maxLength: 40
                          type: string
                        source:
                          description: Member that the cluster was rebuilt from.
                          maxLength: 253
                          type: string
                        verdict:
                          description: Whether acknowledged writes may have been lost.
                          enum:
                          - Lossless
                          - LossPossible
                          type: string
                        wholeAt:
                          description: When the cluster was fully recovered.
                          format: date-time
                          nullable: true
                          type: string
                      required:
                      - at
                      - plan
                      - source
                      - verdict
                      type: object
                    maxItems: 16
                    type: array
                  lastPosition:
                    description: Log position of the last recovery's source. Later
                      recoveries never start from an earlier position.
                    nullable: true
                    properties:
                      index:
                        description: Raft log index.
                        format: int64
                        type: integer
                      term:
                        description: Raft term.
                        format: int64
                        type: integer
                    required:
                    - index
                    - term
                    type: object
                  managedSince:
                    description: Time since which all members accept membership changes
                      only from the operator. Absent otherwise.
                    format: date-time
                    nullable: true
                    type: string
                  membership:
                    description: Last membership observed while the cluster had quorum.
                    nullable: true
                    properties:
                      changing:
                        description: Whether the operator started a membership change
                          that it has not seen complete.
                        type: boolean
                      index:
                        description: Log index of the last membership change.
                        format: int64
                        type: integer
                      learners:
                        description: Non-voting members.
                        items:
                          description: A member in the recorded membership.
                          properties:
                            id:
                              description: Member ID in hexadecimal.
                              maxLength: 16
                              type: string
                            name:
                              description: Name of the member. Empty if it never started
                                and the operator did not create it.
                              maxLength: 253
                              type: string
                            volume:
                              description: Identity of the backing volume. Used to
                                detect a volume that was replaced by a copy.
                              maxLength: 253
                              nullable: true
                              type: string
                          required:
                          - id
                          - name
                          type: object
                        maxItems: 64
                        type: array
                      managed:
                        description: Whether only the operator could have changed
                          the membership since this record was taken.
                        type: boolean
                      nextOrdinal:
                        default: 0
                        description: Next member ordinal at the time of this record.
                          Used to detect a stale record.
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      unsynced:
                        description: Whether members may be running without fsync.
                        type: boolean
                      voters:
                        description: Voting members.
                        items:
                          description: A member in the recorded membership.
                          properties:
                            id:
                              description: Member ID in hexadecimal.
                              maxLength: 16
                              type: string
                            name:
                              description: Name of the member. Empty if it never started
                                and the operator did not create it.
                              maxLength: 253
                              type: string
                            volume:
                              description: Identity of the backing volume. Used to
                                detect a volume that was replaced by a copy.
                              maxLength: 253
                              nullable: true
                              type: string
                          required:
                          - id
                          - name
                          type: object
                        maxItems: 64
                        type: array
                    required:
                    - index
                    - voters
                    type: object
                  plan:
                    description: Current recovery plan. Removed when the cluster serves
                      again.
                    nullable: true
                    properties:
                      absent:
                        description: Voters whose volumes are lost or unreachable.
                        items:
                          maxLength: 253
                          type: string
                        maxItems: 64
                        type: array
                      backups:
                        description: Comparison of the source with the cluster's backups.
                          Absent if it has none.
                        nullable: true
                        properties:
                          backupRevision:
                            description: Newest revision in a backup or archive.
                            format: int64
                            nullable: true
                            type: integer
                          message:
                            description: The difference, and what to do.
                            maxLength: 1024
                            type: string
                          newer:
                            description: Which of the two loses less. `Unknown` if
                              the survivor does not report its revision, or if the
                              backups cannot be listed.
                            enum:
                            - Survivor
                            - Backup
                            - Unknown
                            type: string
                          survivorRevision:
                            description: Revision that the plan would recover.
                            format: int64
                            nullable: true
                            type: integer
                        required:
                        - message
                        - newer
                        type: object
                      begun:
                        description: When execution started. Until then, the plan
                          can still be canceled.
                        format: date-time
                        nullable: true
                        type: string
                      epoch:
                        description: Epoch that this recovery starts.
                        maxLength: 64
                        type: string
                      givenUp:
                        description: Data on surviving volumes that the recovery discards.
                          The PVCs are kept.
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 64
                        type: array
                      id:
                        description: Plan ID. Set the annotation `kvorum.dev/confirm-recovery`
                          to it to approve this exact plan.
                        maxLength: 40
                        type: string
                      revision:
                        description: Revision of that member, if it reports one.
                        format: int64
                        nullable: true
                        type: integer
                      source:
                        description: Member to rebuild the cluster from.
                        maxLength: 253
                        type: string
                      survivors:
                        description: Members with surviving volumes, and their log
                          positions.
                        items:
                          description: A surviving volume and its log position.
                          properties:
                            checksum:
                              description: 'Result of the integrity check: `ok`, or
                                a description of the corruption.'
                              maxLength: 1024
                              type: string
                            committed:
                              description: Last entry that the member knows is committed.
                              properties:
                                index:
                                  description: Raft log index.
                                  format: int64
                                  type: integer
                                term:
                                  description: Raft term.
                                  format: int64
                                  type: integer
                              required:
                              - index
                              - term
                              type: object
                            last:
                              description: Last entry in the member's log.
                              properties:
                                index:
                                  description: Raft log index.
                                  format: int64
                                  type: integer
                                term:
                                  description: Raft term.
                                  format: int64
                                  type: integer
                              required:
                              - index
                              - term
                              type: object
                            member:
                              description: Name of the member.
                              maxLength: 253
                              type: string
                          required:
                          - checksum
                          - committed
                          - last
                          - member
                          type: object
                        maxItems: 64
                        type: array
                      token:
                        description: Single-use recovery token, valid only for the
                          current state of the source's data directory.
                        maxLength: 253
                        type: string
                      verdict:
                        description: '`Lossless`: all acknowledged writes survive.
                          `LossPossible`: some may be lost.'
                        enum:
                        - Lossless
                        - LossPossible
                        type: string
                      why:
                        description: Reasons why writes may be lost.
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 16
                        type: array
                    required:
                    - epoch
                    - id
                    - source
                    - survivors
                    - token
                    - verdict
                    type: object
                  since:
                    description: When quorum was lost. Absent while the cluster has
                      quorum.
                    format: date-time
                    nullable: true
                    type: string
                  sources:
                    description: The backups that `AcceptLoss` has read during this
                      quorum loss.
                    items:
                      description: What the operator has read of one schedule's store,
                        or of one KvorumBackup, during a quorum loss.
                      properties:
                        bytes:
                          description: Size of that data, as it counts against the
                            space quota.
                          format: int64
                          nullable: true
                          type: integer
                        foreign:
                          description: It is readable, and has only data that is not
                            the lost cluster's latest.
                          type: boolean
                        key:
                          description: Identifies the source and its settings.
                          maxLength: 64
                          type: string
                        point:
                          description: The cluster's latest data in it.
                          nullable: true
                          properties:
                            history:
                              description: ID of the history.
                              maxLength: 64
                              type: string
                            revision:
                              description: The revision.
                              format: int64
                              type: integer
                          required:
                          - history
                          - revision
                          type: object
                        problem:
                          description: Why it cannot be restored. Without this and
                            `point`, the store is empty.
                          maxLength: 1024
                          nullable: true
                          type: string
                        retries:
                          default: 0
                          description: How often it has been read again.
                          format: int32
                          maximum: 2147483647
                          minimum: -2147483648
                          type: integer
                        time:
                          description: When it was read.
                          format: date-time
                          type: string
                      required:
                      - key
                      - time
                      type: object
                    maxItems: 256
                    nullable: true
                    type: array
                type: object
              replaced:
                description: Recently replaced members, newest last.
                items:
                  description: A member that failed and was replaced.
                  properties:
                    at:
                      description: When the member was removed.
                      format: date-time
                      type: string
                    because:
                      description: Why the member was replaced.
                      maxLength: 1024
                      type: string
                    learner:
                      description: Whether it was a learner. `spec.replacement.maxPerHour`
                        counts learners separately.
                      type: boolean
                    member:
                      description: Name of the member and its PVC.
                      maxLength: 253
                      type: string
                  required:
                  - at
                  - because
                  - member
                  type: object
                maxItems: 16
                type: array
              replicas:
                default: 0
                description: Current number of voting members, as reported by the
                  scale subresource.
                format: int32
                maximum: 2147483647
                minimum: -2147483648
                type: integer
              restartedFor:
                description: Value of the annotation `kvorum.dev/restart`, once every
                  member has restarted for it.
                maxLength: 1024
                nullable: true
                type: string
              restore:
                description: Progress of `spec.bootstrap.restore`, or of the data
                  transfer of a restore in place.
                nullable: true
                properties:
                  access:
                    description: Where the users and roles come from, and which of
                      them differ from the base backup's. Absent if none does.
                    maxLength: 1024
                    nullable: true
                    type: string
                  check:
                    description: Comparison of the source with the cluster's own KvorumBackupSchedules.
                      Absent if it has none.
                    nullable: true
                    properties:
                      key:
                        description: Hash of the source and the schedules. The check
                          starts again if it changes.
                        maxLength: 64
                        type: string
                      passed:
                        description: True if no schedule has newer data, or if you
                          have confirmed the source.
                        type: boolean
                      points:
                        description: The latest point of each schedule that was read,
                          and then that of the source.
                        items:
                          description: The latest state that a schedule or a source
                            can restore.
                          properties:
                            history:
                              description: ID of its history.
                              maxLength: 64
                              nullable: true
                              type: string
                            revision:
                              description: Its revision. Absent if the schedule has
                                no data.
                              format: int64
                              nullable: true
                              type: integer
                            schedule:
                              description: Name of the KvorumBackupSchedule. Absent
                                for the source.
                              maxLength: 253
                              nullable: true
                              type: string
                            time:
                              description: When it was backed up or archived.
                              format: date-time
                              nullable: true
                              type: string
                          type: object
                        maxItems: 256
                        type: array
                      problem:
                        description: Why the next point cannot be read. The operator
                          retries.
                        maxLength: 1024
                        nullable: true
                        type: string
                    required:
                    - key
                    type: object
                  completionTime:
                    description: When the operator first saw the import completed.
                    format: date-time
                    nullable: true
                    type: string
                  history:
                    description: ID of the history that was restored. Absent for a
                      snapshot file and for a migration.
                    maxLength: 1024
                    nullable: true
                    type: string
                  lastFailure:
                    description: Why the last attempt failed. Cleared on success and
                      when the source changes.
                    nullable: true
                    properties:
                      message:
                        description: Human-readable explanation.
                        maxLength: 1024
                        type: string
                      reason:
                        description: Machine-readable reason in CamelCase.
                        maxLength: 1024
                        type: string
                    required:
                    - message
                    - reason
                    type: object
                  phase:
                    description: Current stage. `Failed` is retried. Only a migration
                      uses `Following` and `Promoting`.
                    enum:
                    - Pending
                    - Loading
                    - Following
                    - Promoting
                    - Failed
                    - Completed
                    type: string
                  retries:
                    default: 0
                    description: Number of consecutive retries with the current source.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  revision:
                    description: Last imported revision, before any bump.
                    format: int64
                    nullable: true
                    type: integer
                  source:
                    description: Source of the latest attempt. Absent if the volumes
                      already held the data.
                    maxLength: 1024
                    nullable: true
                    type: string
                  startTime:
                    description: When the first attempt started.
                    format: date-time
                    nullable: true
                    type: string
                  storeCheck:
                    description: What a new cluster has found in its backup stores.
                      Absent once it serves clients.
                    nullable: true
                    properties:
                      confirmed:
                        description: True if you have confirmed an empty start.
                        type: boolean
                      discardedClusterId:
                        description: ID of the cluster whose volumes are quarantined,
                          so that a new one can bootstrap.
                        maxLength: 16
                        nullable: true
                        type: string
                      hasBackup:
                        description: Whether a source with `ifAvailable` has a backup.
                          Absent while that is unknown.
                        nullable: true
                        type: boolean
                      readTime:
                        description: When a store was last read.
                        format: date-time
                        nullable: true
                        type: string
                      retries:
                        default: 0
                        description: How often the check was repeated.
                        format: int32
                        maximum: 2147483647
                        minimum: -2147483648
                        type: integer
                      sourceKey:
                        description: Hash of the source that `hasBackup` describes.
                        maxLength: 64
                        nullable: true
                        type: string
                      startTime:
                        description: When the check began.
                        format: date-time
                        nullable: true
                        type: string
                      stores:
                        description: The stores that were read.
                        items:
                          description: The histories in one store.
                          properties:
                            histories:
                              description: IDs of the histories, newest first.
                              items:
                                maxLength: 16
                                type: string
                              maxItems: 256
                              type: array
                            key:
                              description: Hash of the store's settings.
                              maxLength: 64
                              type: string
                            latest:
                              description: Those that no other history is known to
                                continue.
                              items:
                                maxLength: 16
                                type: string
                              maxItems: 256
                              type: array
                            outdated:
                              description: True while the store is read again.
                              type: boolean
                            problem:
                              description: Why the store may have more histories.
                              maxLength: 1024
                              nullable: true
                              type: string
                            schedule:
                              description: Name of the KvorumBackupSchedule. Absent
                                for the source.
                              maxLength: 253
                              nullable: true
                              type: string
                          required:
                          - key
                          type: object
                        maxItems: 256
                        type: array
                    type: object
                  time:
                    description: When the restored state was backed up or archived.
                      Absent for a snapshot file and for a migration.
                    format: date-time
                    nullable: true
                    type: string
                  warning:
                    description: What the restore warned about, such as tenant limits
                      that the backup does not record.
                    maxLength: 1024
                    nullable: true
                    type: string
                required:
                - phase
                type: object
              revisionFloor:
                description: Highest revision seen, rounded down to a multiple of
                  100 million. A restore in place continues above it.
                format: int64
                nullable: true
                type: integer
              selector:
                description: Label selector of the member Pods.
                maxLength: 512
                nullable: true
                type: string
              spentConfirmation:
                description: The annotation `kvorum.dev/confirm-empty-cluster`, if
                  the cluster has had a quorum since it was set. It counts again once
                  you have removed it and set it again.
                nullable: true
                properties:
                  removed:
                    description: Whether the annotation has been removed or changed
                      since.
                    type: boolean
                  value:
                    description: The value of the annotation.
                    maxLength: 1024
                    type: string
                required:
                - value
                type: object
              storage:
                description: Data size and space quota of the fullest member. Updated
                  when the size has changed by 1% of the quota; the metrics have exact
                  values.
                nullable: true
                properties:
                  quotaBytes:
                    description: Space quota, in bytes.
                    format: int64
                    type: integer
                  usedBytes:
                    description: Size of the keys and their history, in bytes.
                    format: int64
                    type: integer
                  usedPercent:
                    description: Percentage of the quota in use, rounded down.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                required:
                - quotaBytes
                - usedBytes
                - usedPercent
                type: object
              timing:
                description: Raft timing chosen in `Auto` mode. Absent while the values
                  in the spec apply.
                nullable: true
                properties:
                  decidedAt:
                    description: When the values were chosen. They apply for at least
                      a day.
                    format: date-time
                    type: string
                  electionTimeoutMs:
                    description: Election timeout, in milliseconds.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                  heartbeatIntervalMs:
                    description: Heartbeat interval, in milliseconds.
                    format: int32
                    maximum: 2147483647
                    minimum: -2147483648
                    type: integer
                required:
                - decidedAt
                - electionTimeoutMs
                - heartbeatIntervalMs
                type: object
              tls:
                description: The client Secret and the certificates in use. Absent
                  without TLS.
                nullable: true
                properties:
                  certificates:
                    description: The certificates in use.
                    items:
                      description: A certificate in use.
                      properties:
                        caNotAfter:
                          description: When its CA expires.
                          format: date-time
                          type: string
                        name:
                          description: '`peer`, `server` or `client`.'
                          maxLength: 63
                          type: string
                        notAfter:
                          description: When the certificate expires.
                          format: date-time
                          type: string
                      required:
                      - caNotAfter
                      - name
                      - notAfter
                      type: object
                    maxItems: 8
                    type: array
                  clientSecretName:
                    description: Secret with `ca.crt`, `tls.crt` and `tls.key` for
                      applications to mount.
                    maxLength: 253
                    nullable: true
                    type: string
                  gatewaySecretName:
                    description: Like `clientSecretName`, with a certificate that
                      has no common name. Clients of the JSON gateway need it while
                      authentication is enabled.
                    maxLength: 253
                    nullable: true
                    type: string
                type: object
              version:
                description: etcd API version that the members report. Absent while
                  they differ.
                maxLength: 64
                nullable: true
                type: string
              waiting:
                description: True if `status.operation.step` is a wait rather than
                  an action. Absent otherwise.
                type: boolean
            type: object
            x-kubernetes-map-type: atomic
        required:
        - spec
        title: KvorumCluster
        type: object
        x-kubernetes-validations:
        - message: 'spec.featureLevel is 0: a restore or migration needs level 1;
            remove the field'
          reason: FieldValueInvalid
          rule: '!has(self.spec.featureLevel) || self.spec.featureLevel > 0 || !(has(self.spec.bootstrap.restore)
            || has(self.spec.bootstrap.migrate))'
        - message: 'spec.featureLevel is below 2: spec.bootstrap.migrate.forward,
            fence and standby need level 2; remove the field'
          reason: FieldValueInvalid
          rule: '!has(self.spec.featureLevel) || self.spec.featureLevel > 1 || !has(self.spec.bootstrap.migrate)
            || !(has(self.spec.bootstrap.migrate.forward) && self.spec.bootstrap.migrate.forward
            || has(self.spec.bootstrap.migrate.fence) && self.spec.bootstrap.migrate.fence
            || has(self.spec.bootstrap.migrate.standby) && self.spec.bootstrap.migrate.standby)'
        - messageExpression: '''spec.auth.users lists the Certificate user %s: set
            spec.tls, with requireClientCertificate true''.format([self.spec.auth.users.filter(user,
            has(user.authentication) && user.authentication != ''Password'')[0].name])'
          reason: FieldValueInvalid
          rule: '!has(self.spec.auth) || !has(self.spec.auth.users) || has(self.spec.tls)
            && self.spec.tls.requireClientCertificate || self.spec.auth.users.all(user,
            !has(user.authentication) || user.authentication == ''Password'')'
        - message: 'spec.tenants needs spec.auth, because a tenant is a role: set
            auth: {}, or remove spec.tenants'
          reason: FieldValueInvalid
          rule: '!has(self.spec.tenants) || has(self.spec.auth)'
        - message: 'spec.storage.medium needs spec.recovery.policy AcceptLoss, because
            the data ends with the Pods: set that policy, or remove spec.storage.medium'
          reason: FieldValueInvalid
          rule: '!has(self.spec.storage.medium) || self.spec.recovery.policy == ''AcceptLoss'''
        - messageExpression: '''spec.autoCompaction.retention is %s: spec.tenants
            needs compaction to free history; set a retention, such as 5m in mode
            Periodic''.format([self.spec.autoCompaction.retention])'
          reason: FieldValueInvalid
          rule: '!has(self.spec.tenants) || (self.spec.autoCompaction.retention !=
            string(self.spec.autoCompaction.retention) ? self.spec.autoCompaction.retention
            > 0 : self.spec.autoCompaction.retention.matches(''[1-9]''))'
        - messageExpression: '''metadata.name is %s, %d characters: must be at most
            40 because Pod and Service names derive from it''.format([self.metadata.name,
            self.metadata.name.size()])'
          reason: FieldValueInvalid
          rule: self.metadata.name.size() <= 40
        - messageExpression: '''metadata.name is '' + self.metadata.name + '': must
            be a DNS label (lowercase letters, digits and dashes, starting with a
            letter)'''
          reason: FieldValueInvalid
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.storage.size
          messageExpression: '''spec.storage.size is %s: volumes cannot shrink; use
            %s or more, or set spec.storage.allowShrink to replace them''.format([self.spec.storage.size,
            oldSelf.status.provisionedSize])'
          rule: '!has(oldSelf.status) || !has(oldSelf.status.provisionedSize) || self.spec.storage.size
            == oldSelf.spec.storage.size || has(self.spec.storage.allowShrink) &&
            self.spec.storage.allowShrink || quantity(self.spec.storage.size).compareTo(quantity(oldSelf.status.provisionedSize))
            >= 0'
        - messageExpression: '''spec.featureLevel is 0: spec.auth needs level 1; remove
            the field'''
          optionalOldSelf: true
          rule: oldSelf.hasValue() || !(has(self.spec.auth) && has(self.spec.featureLevel)
            && self.spec.featureLevel == 0)
        - messageExpression: '''spec.featureLevel is 0: spec.auth needs level 1; remove
            the field'''
          rule: '!(has(self.spec.auth) && has(self.spec.featureLevel) && self.spec.featureLevel
            == 0) || has(oldSelf.spec.auth) && has(oldSelf.spec.featureLevel) && oldSelf.spec.featureLevel
            == 0'
        - messageExpression: '''spec.auth.users lists %s-client, the common name of
            the shared client certificate: every application could act as this user;
            use another name''.format([self.metadata.name])'
          optionalOldSelf: true
          rule: oldSelf.hasValue() || !(has(self.spec.auth) && has(self.spec.auth.users)
            && has(self.spec.tls) && !has(self.spec.tls.secrets) && (self.metadata.name
            + '-client') in self.spec.auth.users.map(user, user.name))
        - messageExpression: '''spec.auth.users lists %s-client, the common name of
            the shared client certificate: every application could act as this user;
            use another name''.format([self.metadata.name])'
          rule: '!(has(self.spec.auth) && has(self.spec.auth.users) && has(self.spec.tls)
            && !has(self.spec.tls.secrets) && (self.metadata.name + ''-client'') in
            self.spec.auth.users.map(user, user.name)) || has(oldSelf.spec.auth) &&
            has(oldSelf.spec.auth.users) && has(oldSelf.spec.tls) && !has(oldSelf.spec.tls.secrets)
            && (self.metadata.name + ''-client'') in oldSelf.spec.auth.users.map(user,
            user.name)'
        - fieldPath: .spec.bootstrap
          message: spec.bootstrap.restore cannot be added to an existing cluster without
            ifAvailable; create a new cluster with it, or use spec.recovery.restore
          reason: FieldValueForbidden
          rule: has(oldSelf.spec.bootstrap.restore) || !has(self.spec.bootstrap.restore)
            || has(self.spec.bootstrap.restore.ifAvailable) && self.spec.bootstrap.restore.ifAvailable
            || has(oldSelf.status) && has(oldSelf.status.restore) && (oldSelf.status.restore.phase
            == 'Completed' || has(oldSelf.status.restore.storeCheck) || has(oldSelf.status.restore.lastFailure)
            && oldSelf.status.restore.lastFailure.reason == 'RestorePointDiffers'
            || has(oldSelf.status.restore.lastFailure) && oldSelf.status.restore.lastFailure.reason
            == 'ExistingDataKept')
        - fieldPath: .spec.bootstrap
          message: spec.bootstrap.restore cannot be removed while the restore has
            not completed; to take other data, use spec.recovery.restore
          reason: FieldValueForbidden
          rule: has(self.spec.bootstrap.restore) || !has(oldSelf.spec.bootstrap.restore)
            || has(oldSelf.spec.bootstrap.restore.ifAvailable) && oldSelf.spec.bootstrap.restore.ifAvailable
            || has(oldSelf.status) && has(oldSelf.status.clusterId) && !has(oldSelf.status.restore)
            || has(oldSelf.status) && has(oldSelf.status.restore) && (oldSelf.status.restore.phase
            == 'Completed' || has(oldSelf.status.restore.storeCheck) || has(oldSelf.status.restore.lastFailure)
            && oldSelf.status.restore.lastFailure.reason == 'RestorePointDiffers'
            || has(oldSelf.status.restore.lastFailure) && oldSelf.status.restore.lastFailure.reason
            == 'ExistingDataKept')
        - fieldPath: .spec.bootstrap
          message: spec.bootstrap.migrate cannot be added to an existing cluster;
            create a new cluster with it, or use spec.recovery.restore
          reason: FieldValueForbidden
          rule: has(oldSelf.spec.bootstrap.migrate) || !has(self.spec.bootstrap.migrate)
            || false || has(oldSelf.status) && has(oldSelf.status.migration) && (oldSelf.status.migration.phase
            == 'Completed' && (!has(oldSelf.status.migration.switch) || oldSelf.status.migration.switch.mode
            in ['Idle', 'Finished']) || has(oldSelf.status.migration.lastFailure)
            && oldSelf.status.migration.lastFailure.reason == 'ExistingDataKept')
        - fieldPath: .spec.bootstrap
          message: spec.bootstrap.migrate cannot be removed while the migration is
            not promoted and finished; to take other data, use spec.recovery.restore
          reason: FieldValueForbidden
          rule: has(self.spec.bootstrap.migrate) || !has(oldSelf.spec.bootstrap.migrate)
            || false || has(oldSelf.status) && has(oldSelf.status.migration) && (oldSelf.status.migration.phase
            == 'Completed' && (!has(oldSelf.status.migration.switch) || oldSelf.status.migration.switch.mode
            in ['Idle', 'Finished']) || has(oldSelf.status.migration.lastFailure)
            && oldSelf.status.migration.lastFailure.reason == 'ExistingDataKept')
        - messageExpression: '''spec.service.aliases has the name %s: the cluster
            already has this Service; choose another name''.format([self.spec.service.aliases.filter(item,
            item.name.endsWith(''-client'') && item.name.substring(0, item.name.size()
            - 7) == self.metadata.name || item.name.endsWith(''-members'') && item.name.substring(0,
            item.name.size() - 8) == self.metadata.name || item.name.endsWith(''-discovery'')
            && item.name.substring(0, item.name.size() - 10) == self.metadata.name)[0].name])'
          rule: '!has(self.spec.service) || !has(self.spec.service.aliases) || !self.spec.service.aliases.exists(item,
            item.name.endsWith(''-client'') && item.name.substring(0, item.name.size()
            - 7) == self.metadata.name || item.name.endsWith(''-members'') && item.name.substring(0,
            item.name.size() - 8) == self.metadata.name || item.name.endsWith(''-discovery'')
            && item.name.substring(0, item.name.size() - 10) == self.metadata.name)'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
---
# Source: kvorum-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvorum-operator
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
rules:
  - apiGroups: [kvorum.dev]
    resources: [kvorumclusters]
    verbs: [get, list, watch, patch]
  - apiGroups: [kvorum.dev]
    resources: [kvorumclusters/status]
    verbs: [get, update]
  - apiGroups: [kvorum.dev]
    resources: [kvorumclusters/finalizers]
    verbs: [update]
  - apiGroups: [kvorum.dev]
    resources: [kvorumbackups]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [kvorum.dev]
    resources: [kvorumbackupschedules]
    verbs: [get, list, watch, patch]
  - apiGroups: [kvorum.dev]
    resources: [kvorumbackups/status, kvorumbackups/finalizers, kvorumbackupschedules/status, kvorumbackupschedules/finalizers]
    verbs: [update]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, list, watch, create, update, delete]
  - apiGroups: [cert-manager.io]
    resources: [certificates]
    verbs: [get, create, update]
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims, services]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [list]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [create, patch, delete]
  - apiGroups: [""]
    resources: [endpoints]
    verbs: [create, patch]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
---
# Source: kvorum-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvorum-operator-nodes
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [kube-system]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get]
---
# Source: kvorum-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvorum-operator-view
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
    # Lets a Service Binding controller read status.binding.
    servicebinding.io/controller: "true"
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [kvorum.dev]
    resources:
      - kvorumclusters
      - kvorumclusters/status
      - kvorumclusters/scale
      - kvorumbackups
      - kvorumbackups/status
      - kvorumbackupschedules
      - kvorumbackupschedules/status
    verbs: [get, list, watch]
---
# Source: kvorum-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvorum-operator-edit
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [kvorum.dev]
    resources: [kvorumclusters, kvorumclusters/scale, kvorumbackups, kvorumbackupschedules]
    verbs: [create, update, patch, delete, deletecollection]

---
# Source: kvorum-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kvorum-operator
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kvorum-operator
subjects:
  - kind: ServiceAccount
    name: kvorum-operator
    namespace: "kvorum-system"
---
# Source: kvorum-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kvorum-operator-nodes
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kvorum-operator-nodes
subjects:
  - kind: ServiceAccount
    name: kvorum-operator
    namespace: "kvorum-system"
---
# Source: kvorum-operator/templates/rbac.yaml
# Leader election in the operator's namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: kvorum-operator-lease
  namespace: "kvorum-system"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch]
---
# Source: kvorum-operator/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: kvorum-operator-lease
  namespace: "kvorum-system"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: kvorum-operator-lease
subjects:
  - kind: ServiceAccount
    name: kvorum-operator
    namespace: "kvorum-system"
---
# Source: kvorum-operator/templates/service.yaml
apiVersion: v1
kind: Service
metadata:
  name: kvorum-operator-metrics
  namespace: "kvorum-system"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
spec:
  selector:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: "kvorum-operator"
  ports:
    - name: metrics
      port: 8080
      targetPort: metrics

---
# Source: kvorum-operator/templates/deployment.yaml
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kvorum-operator
  namespace: "kvorum-system"
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kvorum-operator
      app.kubernetes.io/instance: "kvorum-operator"
  template:
    metadata:
      labels:
        app.kubernetes.io/component: operator
        app.kubernetes.io/instance: kvorum-operator
        app.kubernetes.io/name: kvorum-operator
        app.kubernetes.io/part-of: kvorum
        app.kubernetes.io/version: 0.8.0
        # The NetworkPolicies of clusters admit this label.
        kvorum.dev/operator: "true"
    spec:
      serviceAccountName: kvorum-operator
      # Allows time to finish the current reconcile and release the Lease.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: kvorum-operator:0.8.0
          imagePullPolicy: IfNotPresent
          args:
            - run
          env:
            - name: KVORUM_SERVER_IMAGE
              value: kvorum:0.8.0
            - name: KVORUM_IMAGE_PULL_POLICY
              value: IfNotPresent
            - name: KVORUM_WATCH_NAMESPACES
              value: ""
            - name: KVORUM_LISTEN_ADDRESS
              value: 0.0.0.0:8080
            - name: KVORUM_LEASE_NAME
              value: kvorum-operator
            - name: KVORUM_LOG_LEVEL
              value: "info"
            - name: KVORUM_LOG_FORMAT
              value: json
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
          ports:
            - name: metrics
              containerPort: 8080
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            failureThreshold: 30
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
          resources:
            limits:
              memory: 512Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
      tolerations:
        - effect: NoExecute
          key: node.kubernetes.io/unreachable
          operator: Exists
          tolerationSeconds: 5
        - effect: NoExecute
          key: node.kubernetes.io/not-ready
          operator: Exists
          tolerationSeconds: 5

---
# Source: kvorum-operator/templates/admission-updates.yaml
# Only spec.disable turns a cluster's tls, auth or networkPolicy off. An omitted chart value does not scale it in.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-section-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
    - name: release
      expression: "string(object.metadata.?annotations[?'meta.helm.sh/release-name'].orValue(''))"
    - name: rollbackAdvice
      expression: >-
        variables.release == '' ? '' : '. If this was a rollback with Helm 3, first run `helm rollback ' + variables.release + ' -n ' +
          request.namespace + '`, or Helm skips its changes from now on'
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
# Source: kvorum-operator/templates/admission-updates.yaml
# Only spec.disable removes or weakens a schedule's encryption.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-encryption-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
# Source: kvorum-operator/templates/admission-updates.yaml
# A retention of 1m to 24m could be meant as months. The CRD rejects it in a new schedule, and a stored value stays.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-short-retention
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
# Source: kvorum-operator/templates/admission-updates.yaml
# A finished restore is never repeated, so another point in spec.bootstrap.restore would leave the cluster Ready with the wrong data.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-restore-point
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
    - name: release
      expression: "string(object.metadata.?annotations[?'meta.helm.sh/release-name'].orValue(''))"
    - name: rollbackAdvice
      expression: >-
        variables.release == '' ? '' : '. If this was a rollback with Helm 3, first run `helm rollback ' + variables.release + ' -n ' +
          request.namespace + '`, or Helm skips its changes from now on'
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
# Source: kvorum-operator/templates/admission-updates.yaml
# In YAML, a key whose lines were deleted is null, and Kubernetes treats null as a removal. A server-side apply stores the
# null. A client-side apply removes the section, and shows the null only in its copy of the manifest.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-null-sections
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
# Source: kvorum-operator/templates/admission-updates.yaml
# Rejects the Pod of a retired member, which would serve its old data behind the client Service. A backup tool such as Velero
# creates Pods without owners, and the operator never does. Without a KvorumCluster, every Pod is admitted.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-member-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
# Source: kvorum-operator/templates/admission-updates.yaml
# The same for a retired PVC whose KvorumCluster is absent or has no status yet, as during the restore of an export.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-retired-member-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
# Source: kvorum-operator/templates/admission.yaml
# Rejects deletion of a cluster or a schedule with spec.deletionProtection, including through namespace deletion.
# Only an explicit false lifts it. Deleting the CRD bypasses this policy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-deletion-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [kvorum.dev]
        apiVersions: ["*"]
        operations: [UPDATE, DELETE]
        resources: [kvorumclusters, kvorumbackupschedules]
  matchConditions:
    - name: is-protected
      expression: "oldObject.?spec.?deletionProtection.orValue(false) == true"
  variables:
    - name: command
      expression: >-
        '`kubectl patch ' + request.resource.resource + ' ' + oldObject.metadata.name + ' -n ' + request.namespace +
        ' --type=merge -p \'{"spec":{"deletionProtection":false}}\'`'
  validations:
    - expression: "request.operation != 'DELETE'"
      messageExpression: >-
        oldObject.kind + ' ' + oldObject.metadata.name + ' has spec.deletionProtection: true: to delete it, first run ' + variables.command
      message: "spec.deletionProtection is true: set it to false to delete this resource"
      reason: Forbidden
    - expression: "request.operation != 'UPDATE' || object.?spec.?deletionProtection.orValue(null) != null"
      messageExpression: >-
        'this update omits spec.deletionProtection, which is true: keep it in the manifest. To lift the protection, set it to false, or run ' +
        variables.command
      message: "this update omits spec.deletionProtection, which is true: keep it, or set it to false"
      reason: Forbidden
---
# Source: kvorum-operator/templates/admission.yaml
# The chart kvorum-etcd owns the Service and the password of its cluster. It cannot know of a protection that was set with
# kubectl, so an uninstall would delete them before it is refused.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-subchart-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  # This policy also sees the objects of unprotected clusters.
  failurePolicy: Ignore
  paramKind:
    apiVersion: kvorum.dev/v1alpha1
    kind: KvorumCluster
  matchConstraints:
    objectSelector:
      matchLabels: {app.kubernetes.io/name: kvorum-etcd}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [services, secrets]
  matchConditions:
    - name: is-protected
      expression: "params.?spec.?deletionProtection.orValue(false) == true"
    - name: has-no-owner
      expression: "oldObject.metadata.?ownerReferences.orValue([]).size() == 0"
  validations:
    - expression: >-
        request.resource.resource == 'services' ?
          oldObject.?spec.?selector[?'kvorum.dev/cluster'].orValue('') != params.metadata.name :
          !(oldObject.metadata.name in [params.spec.?auth.?rootPasswordSecretRef.?name.orValue(''),
            params.spec.?bootstrap.?migrate.?credentialsSecret.orValue('')])
      messageExpression: >-
        'KvorumCluster ' + params.metadata.name + ' has spec.deletionProtection: true, and needs ' + oldObject.metadata.name +
        ': to delete it, first run `kubectl patch kvorumclusters ' + params.metadata.name + ' -n ' + request.namespace +
        ' --type=merge -p \'{"spec":{"deletionProtection":false}}\'`'
      message: "its KvorumCluster has spec.deletionProtection: true: set that field to false first"
      reason: Forbidden
---
# Source: kvorum-operator/templates/admission.yaml
# A schedule without spec.deletionProtection inherits it from its cluster. Otherwise a refused `helm uninstall` would
# leave the cluster running without backups. A schedule that has stored nothing inherits nothing, so Helm can roll back the
# upgrade that added it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-schedule-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
  matchConditions:
    # A suspect backup is stored, but counts as a failure.
    - name: has-stored-data
      expression: >-
        oldObject.?status.?lastSuccessfulTime.hasValue() || oldObject.?status.?recoverableWindow.hasValue() ||
        oldObject.?status.?lastFailure.?reason.orValue('') == 'BackupSuspect'
  validations:
    - expression: >-
        oldObject.spec.?deletionProtection.orValue(null) != null || params.metadata.name != oldObject.spec.clusterName ||
        params.?spec.?deletionProtection.orValue(false) != true
      messageExpression: >-
        'KvorumBackupSchedule ' + oldObject.metadata.name + ' backs up KvorumCluster ' + params.metadata.name +
        ', which has spec.deletionProtection: true: to delete the schedule, set that field to false on either resource, such as with ' +
        '`kubectl patch kvorumbackupschedules ' + oldObject.metadata.name + ' -n ' + request.namespace +
        ' --type=merge -p \'{"spec":{"deletionProtection":false}}\'`'
      message: "the cluster has spec.deletionProtection: true: set that field to false on either resource to delete the schedule"
      reason: Forbidden
---
# Source: kvorum-operator/templates/admission.yaml
# Rejects deletion of a protected cluster's PVCs, and of its credentials in a terminating namespace. The operator's label
# selects them and the live resource decides, so lifting the protection needs no operator.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-volume-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
        - {key: kvorum.dev/deletion-protection, operator: In, values: ["true"]}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [persistentvolumeclaims, secrets]
  matchConditions:
    - name: is-protected
      expression: >-
        params.metadata.name == oldObject.metadata.labels['kvorum.dev/cluster'] && params.?spec.?deletionProtection.orValue(false) == true
  variables:
    # The operator deletes PVCs when it scales in, replaces a member or ends a quarantine. Another release's operator is
    # recognized by its role: it writes the status of clusters, but unlike an administrator it may not delete them.
    - name: isOperator
      expression: >-
        request.userInfo.username == 'system:serviceaccount:kvorum-system:kvorum-operator' ||
        authorizer.group('kvorum.dev').resource('kvorumclusters').subresource('status').namespace(request.namespace).check('update').allowed() &&
        !authorizer.group('kvorum.dev').resource('kvorumclusters').namespace(request.namespace).check('delete').allowed()
    - name: cause
      expression: "'KvorumCluster ' + params.metadata.name + ' has spec.deletionProtection: true: '"
    - name: command
      expression: >-
        '`kubectl patch kvorumclusters ' + params.metadata.name + ' -n ' + request.namespace +
        ' --type=merge -p \'{"spec":{"deletionProtection":false}}\'`'
  validations:
    - expression: "namespaceObject.status.phase != 'Terminating' || variables.isOperator"
      messageExpression: "variables.cause + 'to delete the data with the namespace, run ' + variables.command"
      message: "its KvorumCluster has spec.deletionProtection: true: set that field to false to delete the data with the namespace"
      reason: Forbidden
    - expression: "request.resource.resource == 'secrets' || variables.isOperator"
      messageExpression: >-
        variables.cause + 'to delete its PVCs, first run ' + variables.command +
        '. To delete only this PVC, set its label kvorum.dev/deletion-protection to false'
      message: "its KvorumCluster has spec.deletionProtection: true: set that field to false to delete the PVC"
      reason: Forbidden
---
# Source: kvorum-operator/templates/admission.yaml
# The same for a PVC that lacks the label, because its operator is stopped or older than 0.7. This policy also sees the
# PVCs of unprotected clusters, so it must never fail closed.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-unlabeled-volume-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  failurePolicy: Ignore
  paramKind:
    apiVersion: kvorum.dev/v1alpha1
    kind: KvorumCluster
  matchConstraints:
    objectSelector:
      matchExpressions:
        - {key: kvorum.dev/cluster, operator: Exists}
        - {key: kvorum.dev/deletion-protection, operator: DoesNotExist}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [DELETE]
        resources: [persistentvolumeclaims]
  matchConditions:
    - name: is-protected
      expression: >-
        params.metadata.name == oldObject.metadata.labels['kvorum.dev/cluster'] && params.?spec.?deletionProtection.orValue(false) == true
  variables:
    # The operator deletes PVCs when it scales in, replaces a member or ends a quarantine. Another release's operator is
    # recognized by its role: it writes the status of clusters, but unlike an administrator it may not delete them.
    - name: isOperator
      expression: >-
        request.userInfo.username == 'system:serviceaccount:kvorum-system:kvorum-operator' ||
        authorizer.group('kvorum.dev').resource('kvorumclusters').subresource('status').namespace(request.namespace).check('update').allowed() &&
        !authorizer.group('kvorum.dev').resource('kvorumclusters').namespace(request.namespace).check('delete').allowed()
    - name: cause
      expression: "'KvorumCluster ' + params.metadata.name + ' has spec.deletionProtection: true: '"
    - name: command
      expression: >-
        '`kubectl patch kvorumclusters ' + params.metadata.name + ' -n ' + request.namespace +
        ' --type=merge -p \'{"spec":{"deletionProtection":false}}\'`'
  validations:
    - expression: "namespaceObject.status.phase != 'Terminating' || variables.isOperator"
      messageExpression: "variables.cause + 'to delete the data with the namespace, run ' + variables.command"
      message: "its KvorumCluster has spec.deletionProtection: true: set that field to false to delete the data with the namespace"
      reason: Forbidden
    - expression: "request.resource.resource == 'secrets' || variables.isOperator"
      messageExpression: >-
        variables.cause + 'to delete its PVCs, first run ' + variables.command +
        '. To delete only this PVC, set its label kvorum.dev/deletion-protection to false'
      message: "its KvorumCluster has spec.deletionProtection: true: set that field to false to delete the PVC"
      reason: Forbidden
---
# Source: kvorum-operator/templates/admission.yaml
# Warns about an even cluster size without rejecting it.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-even-size
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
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
# Source: kvorum-operator/templates/crds.yaml
# On install, Helm 4 overwrites existing CRDs with those of the chart kvorum-etcd. Older CRDs would remove fields
# from every other cluster, so this policy rejects them. The operator chart and kubectl can still roll back.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-crd-downgrade
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  failurePolicy: Ignore
  matchConstraints:
    resourceRules:
      - apiGroups: [apiextensions.k8s.io]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [customresourcedefinitions]
        resourceNames: [kvorumclusters.kvorum.dev, kvorumbackups.kvorum.dev, kvorumbackupschedules.kvorum.dev]
  matchConditions:
    - name: by-helm
      expression: "request.options.?fieldManager.orValue('').startsWith('helm')"
    - name: outside-a-release
      expression: "!object.metadata.?annotations[?'meta.helm.sh/release-name'].hasValue()"
  variables:
    - name: versions
      expression: "[oldObject, object].map(crd, crd.metadata.?labels[?'app.kubernetes.io/version'].orValue('0.0'))"
    - name: releases
      expression: "variables.versions.map(version, 1000 * int(version.split('.')[0]) + int(version.split('.')[1]))"
  validations:
    - expression: "variables.releases[0] <= variables.releases[1]"
      messageExpression: "'the installed CRDs are from Kvorum ' + variables.versions[0] + ', and this chart has those of ' + variables.versions[1] + ': add --skip-crds'"
---
# Source: kvorum-operator/templates/admission-updates.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-section-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-section-protection
  validationActions: [Deny]
---
# Source: kvorum-operator/templates/admission-updates.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-encryption-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-encryption-protection
  validationActions: [Deny]
---
# Source: kvorum-operator/templates/admission-updates.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-short-retention
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-short-retention
  validationActions: [Deny]
---
# Source: kvorum-operator/templates/admission-updates.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-restore-point
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-restore-point
  validationActions: [Deny]
---
# Source: kvorum-operator/templates/admission-updates.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-null-sections
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-null-sections
  validationActions: [Deny]
---
# Source: kvorum-operator/templates/admission-updates.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-member-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-member-protection
  validationActions: [Deny]
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
---
# Source: kvorum-operator/templates/admission-updates.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-retired-member-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-retired-member-protection
  validationActions: [Deny]
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow

---
# Source: kvorum-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-deletion-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-deletion-protection
  validationActions: [Deny]
---
# Source: kvorum-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-subchart-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-subchart-protection
  validationActions: [Deny]
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
---
# Source: kvorum-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-schedule-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-schedule-protection
  validationActions: [Deny]
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
---
# Source: kvorum-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-volume-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-volume-protection
  validationActions: [Deny]
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
---
# Source: kvorum-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-unlabeled-volume-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-unlabeled-volume-protection
  validationActions: [Deny]
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
---
# Source: kvorum-operator/templates/admission.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-even-size
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.8.0
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-even-size
  validationActions: [Warn]

---
# Source: kvorum-operator/templates/crds.yaml
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-crd-downgrade
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  policyName: kvorum-operator-crd-downgrade
  validationActions: [Deny]
