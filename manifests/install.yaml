# The Kvorum operator, its RBAC rules and the CRD. Rendered by manifests/render.sh; do not edit.
#   kubectl apply --server-side -f install.yaml
# To remove the operator, delete its namespace. `kubectl delete -f` on this file also deletes all clusters.
apiVersion: v1
kind: Namespace
metadata:
  name: kvorum-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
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
    app.kubernetes.io/version: 0.2.0
automountServiceAccountToken: true

---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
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
            description: Desired state of the cluster. A rolling update restarts members one at a time, the leader last.
            properties:
              autoCompaction:
                default:
                  mode: Periodic
                  retention: '0'
                description: Automatic compaction of key history. Disabled by default.
                properties:
                  mode:
                    default: Periodic
                    description: '`Periodic` (default) retains history for a duration. `Revision` retains a number of revisions. Changing it triggers a rolling update.'
                    enum:
                    - Periodic
                    - Revision
                    type: string
                  retention:
                    default: '0'
                    description: History to retain. For `Periodic`, a duration such as `30m` or `8h`, or a number of hours. For `Revision`, a number of revisions. Defaults to `0`, which disables compaction. Changing it triggers a rolling update.
                    maxLength: 32
                    minLength: 1
                    pattern: ^([0-9]+|([0-9]+(\.[0-9]+)?(ms|s|m|h))+)$
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .retention
                  messageExpression: '''spec.autoCompaction.retention is '' + self.retention + '': with mode Revision it must be a number of revisions, such as 10000'''
                  reason: FieldValueInvalid
                  rule: self.mode != 'Revision' || self.retention.matches('^[0-9]+$')
              bootstrap:
                default:
                  static: {}
                description: How the initial members discover each other. Set exactly one method; defaults to `static`. Not used once `status.clusterId` is set. Immutable.
                properties:
                  discovery:
                    description: Registers the initial members with a discovery service. Set exactly one of `url`, `etcd` and `service`. Immutable.
                    nullable: true
                    properties:
                      etcd:
                        description: Uses etcd v3 discovery through an existing etcd or Kvorum cluster. Immutable.
                        nullable: true
                        properties:
                          endpoints:
                            description: Client endpoints of the discovery cluster, such as `10.0.0.9:2379` or `https://etcd.example.com:2379`. Immutable.
                            items:
                              maxLength: 253
                              minLength: 1
                              type: string
                            maxItems: 16
                            minItems: 1
                            type: array
                            x-kubernetes-validations:
                            - messageExpression: '''spec.bootstrap.discovery.etcd.endpoints mixes '' + self.filter(endpoint, endpoint.startsWith(''http:''))[0] + '' and '' + self.filter(endpoint, endpoint.startsWith(''https:''))[0] + '': all endpoints must use the same scheme'''
                              reason: FieldValueInvalid
                              rule: '!self.exists(endpoint, endpoint.startsWith(''http:'')) || !self.exists(endpoint, endpoint.startsWith(''https:''))'
                          token:
                            description: Discovery token. The key `/_etcd/registry/TOKEN/_config/size` must equal `replicas`. Immutable.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''spec.bootstrap.discovery.etcd.token is '' + self + '': must not contain a slash'''
                              reason: FieldValueInvalid
                              rule: '!self.contains(''/'')'
                        required:
                        - endpoints
                        - token
                        type: object
                      service:
                        description: Uses a discovery service that the operator runs until bootstrap completes. Set it to `{}`. Immutable.
                        nullable: true
                        type: object
                      url:
                        description: Token URL of an etcd v2 discovery service, such as `http://10.0.0.9:8087/TOKEN`. The token must be unused and its size must equal `replicas`. Immutable.
                        maxLength: 1024
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.bootstrap.discovery.url is '' + self + '': must be http[s]://HOST:PORT/PATH/TOKEN'''
                          reason: FieldValueInvalid
                          rule: self.matches('^https?://[^/?#]+/[^?#]*[^/?#]/?$')
                    type: object
                    x-kubernetes-validations:
                    - message: 'spec.bootstrap.discovery is empty: set exactly one of url, etcd and service, such as service: {}'
                      reason: FieldValueInvalid
                      rule: has(self.url) || has(self.etcd) || has(self.service)
                    - messageExpression: '''spec.bootstrap.discovery sets'' + (has(self.url) ? '' url'' : '''') + (has(self.etcd) ? '' etcd'' : '''') + (has(self.service) ? '' service'' : '''') + '': set exactly one of url, etcd and service'''
                      reason: FieldValueInvalid
                      rule: '[has(self.url), has(self.etcd), has(self.service)].filter(held, held).size() <= 1'
                  srv:
                    description: Discovers the initial members from `_etcd-server._tcp` DNS SRV records, which must list exactly `replicas` members. Set exactly one of `domain` and `own`. Immutable.
                    nullable: true
                    properties:
                      domain:
                        description: Domain whose `_etcd-server._tcp.DOMAIN` records point to the members' peer ports. Immutable.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.bootstrap.srv.domain is '' + self + '': must be a domain such as cluster.example.com'''
                          reason: FieldValueInvalid
                          rule: self.matches('^[A-Za-z0-9_]([-A-Za-z0-9_]*[A-Za-z0-9_])?([.][A-Za-z0-9_]([-A-Za-z0-9_]*[A-Za-z0-9_])?)*$')
                      own:
                        description: 'Uses operator-managed records: the headless Service on Kubernetes, or a built-in DNS server in local mode. Set it to `{}`. Immutable.'
                        nullable: true
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: 'spec.bootstrap.srv is empty: set exactly one of domain and own, such as own: {}'
                      reason: FieldValueInvalid
                      rule: has(self.domain) || has(self.own)
                    - message: 'spec.bootstrap.srv sets domain and own: set exactly one of domain and own'
                      reason: FieldValueInvalid
                      rule: '!has(self.domain) || !has(self.own)'
                  static:
                    description: Starts each initial member with the full member list. Set it to `{}`. Immutable.
                    nullable: true
                    type: object
                type: object
                x-kubernetes-validations:
                - message: 'spec.bootstrap is empty: set exactly one of static, discovery and srv, such as static: {}'
                  reason: FieldValueInvalid
                  rule: has(self.static) || has(self.discovery) || has(self.srv)
                - messageExpression: '''spec.bootstrap sets'' + (has(self.static) ? '' static'' : '''') + (has(self.discovery) ? '' discovery'' : '''') + (has(self.srv) ? '' srv'' : '''') + '': set exactly one of static, discovery and srv'''
                  reason: FieldValueInvalid
                  rule: '[has(self.static), has(self.discovery), has(self.srv)].filter(held, held).size() <= 1'
                - messageExpression: '''spec.bootstrap is %s: the field is immutable; revert it to %s''.format([self, oldSelf].map(way, has(way.srv) ? (has(way.srv.domain) ? ''srv.domain '' + way.srv.domain : ''srv.own'') : has(way.discovery) ? (has(way.discovery.url) ? ''discovery.url '' + way.discovery.url : has(way.discovery.etcd) ? ''discovery.etcd '' + way.discovery.etcd.token + '' at '' + way.discovery.etcd.endpoints.join('','') : ''discovery.service'') : ''static''))'
                  reason: FieldValueForbidden
                  rule: self == oldSelf
              corruptionCheck:
                default:
                  intervalSeconds: 14400
                description: Periodic comparison of the members' data hashes. A member that differs from the majority is quarantined and replaced like any failed member.
                properties:
                  intervalSeconds:
                    default: 14400
                    description: Interval between checks, in seconds. Each check reads all data on every member. 0 disables it. Defaults to 14400 (4 hours). Changing it triggers a rolling update.
                    format: int32
                    maximum: 604800.0
                    minimum: 0.0
                    type: integer
                type: object
              deletionProtection:
                default: false
                description: Makes the API server reject deletion of this cluster. Requires the admission policy from the operator chart. Defaults to false. Changing it does not restart Pods.
                type: boolean
              featureLevel:
                description: 'Highest feature level the cluster may enable: 0 is Kvorum 0.1, and 1 is Kvorum 0.2. If unset, the level rises as soon as all members support it. Set it to 0 before an upgrade to keep rollback to 0.1 possible. A raised level cannot be lowered. Changing it triggers a rolling update.'
                format: int32
                maximum: 1.0
                minimum: 0.0
                nullable: true
                type: integer
              hibernate:
                default: false
                description: Stops all members, the leader last, and keeps their PVCs. Set it back to false to start them again. Defaults to false. This is a full shutdown, not a rolling update.
                type: boolean
              image:
                description: Container image of the members. Defaults to the operator's server image at the time the cluster was created (`status.image`), so upgrading the operator does not restart members. Changing it triggers a rolling update.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              membership:
                default: Managed
                description: Who may add, remove, promote and update members. `Managed` (default) allows only the operator, which is required for a `Lossless` recovery verdict. `Open` allows any client, as etcd does; the operator leaves members it did not create alone. Changing it triggers a rolling update.
                enum:
                - Managed
                - Open
                type: string
              paused:
                default: false
                description: Stops the operator from making changes. Members keep serving. Defaults to false. Changing it does not restart Pods.
                type: boolean
              pod:
                description: Settings for the member Pods. Without Kubernetes, only `env` and `extraArgs` apply. Changing it triggers a rolling update.
                properties:
                  affinity:
                    description: Scheduling affinity of the Pods. Changing it triggers a rolling update.
                    nullable: true
                    properties:
                      nodeAffinity:
                        description: Describes node affinity scheduling rules for the pod.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node matches the corresponding matchExpressions; the node(s) with the highest sum are the most preferred.
                            items:
                              description: An empty preferred scheduling term matches all objects with implicit weight 0 (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is also a no-op).
                              properties:
                                preference:
                                  description: A node selector term, associated with the corresponding weight.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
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
                                  description: Weight associated with matching the corresponding nodeSelectorTerm, in the range 1-100.
                                  format: int32
                                  maximum: 2147483647.0
                                  minimum: -2147483648.0
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to an update), the system may or may not try to eventually evict the pod from its node.
                            properties:
                              nodeSelectorTerms:
                                description: Required. A list of node selector terms. The terms are ORed.
                                items:
                                  description: A null or empty node selector term matches no objects. The requirements of them are ANDed. The TopologySelectorTerm type implements a subset of the NodeSelectorTerm.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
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
                        description: Describes pod affinity scheduling rules (e.g. co-locate this pod in the same node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                            items:
                              description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required. A pod affinity term, associated with the corresponding weight.
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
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
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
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
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                  format: int32
                                  maximum: 2147483647.0
                                  minimum: -2147483648.0
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                            items:
                              description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                              properties:
                                labelSelector:
                                  description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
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
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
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
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                namespaces:
                                  description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                      podAntiAffinity:
                        description: Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in the same node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: The scheduler will prefer to schedule pods to nodes that satisfy the anti-affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling anti-affinity expressions, etc.), compute a sum by iterating through the elements of this field and subtracting "weight" from the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                            items:
                              description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required. A pod affinity term, associated with the corresponding weight.
                                  properties:
                                    labelSelector:
                                      description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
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
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                          items:
                                            description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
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
                                          description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                  format: int32
                                  maximum: 2147483647.0
                                  minimum: -2147483648.0
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: If the anti-affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the anti-affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                            items:
                              description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                              properties:
                                labelSelector:
                                  description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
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
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                      items:
                                        description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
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
                                      description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                      type: object
                                  type: object
                                namespaces:
                                  description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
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
                    description: Extra Pod annotations. The operator's annotations take precedence. Changing it triggers a rolling update.
                    maxProperties: 32
                    type: object
                  env:
                    description: Extra environment variables for the server. Variables for flags that the operator sets, such as `ETCD_SNAPSHOT_COUNT`, are rejected. Changing it triggers a rolling update.
                    items:
                      description: EnvVar represents an environment variable present in a Container.
                      properties:
                        name:
                          description: Name of the environment variable. May consist of any printable ASCII characters except '='.
                          type: string
                        value:
                          description: 'Variable references $(VAR_NAME) are expanded using the previously defined environment variables in the container and any service environment variables. If a variable cannot be resolved, the reference in the input string will be unchanged. Double $$ are reduced to a single $, which allows for escaping the $(VAR_NAME) syntax: i.e. "$$(VAR_NAME)" will produce the string literal "$(VAR_NAME)". Escaped references will never be expanded, regardless of whether the variable exists or not. Defaults to "".'
                          type: string
                        valueFrom:
                          description: Source for the environment variable's value. Cannot be used if value is not empty.
                          properties:
                            configMapKeyRef:
                              description: Selects a key of a ConfigMap.
                              properties:
                                key:
                                  description: The key to select from the ConfigMap's Data field. Keys in the BinaryData field are not currently propagated to container env vars.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the ConfigMap or its key must be defined
                                  type: boolean
                              required:
                              - key
                              - name
                              type: object
                            fieldRef:
                              description: 'Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels[''<KEY>'']`, `metadata.annotations[''<KEY>'']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs.'
                              properties:
                                apiVersion:
                                  description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                  type: string
                                fieldPath:
                                  description: Path of the field to select in the specified API version.
                                  type: string
                              required:
                              - fieldPath
                              type: object
                            fileKeyRef:
                              description: FileKeyRef selects a key of the env file. Requires the EnvFiles feature gate to be enabled.
                              properties:
                                key:
                                  description: The key within the env file. An invalid key will prevent the pod from starting. The keys defined within a source may consist of any printable ASCII characters except '='. During Alpha stage of the EnvFiles feature gate, the key size is limited to 128 characters.
                                  type: string
                                optional:
                                  description: |-
                                    Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                    If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                  type: boolean
                                path:
                                  description: The path within the volume from which to select the file. Must be relative and may not contain the '..' path or start with '..'.
                                  type: string
                                volumeName:
                                  description: The name of the volume mount containing the env file.
                                  type: string
                              required:
                              - key
                              - path
                              - volumeName
                              type: object
                            resourceFieldRef:
                              description: 'Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported.'
                              properties:
                                containerName:
                                  description: 'Container name: required for volumes, optional for env vars'
                                  type: string
                                divisor:
                                  description: Specifies the output format of the exposed resources, defaults to "1"
                                  nullable: true
                                  x-kubernetes-int-or-string: true
                                resource:
                                  description: 'Required: resource to select'
                                  type: string
                              required:
                              - resource
                              type: object
                            secretKeyRef:
                              description: Selects a key of a secret in the pod's namespace
                              properties:
                                key:
                                  description: The key of the secret to select from.  Must be a valid secret key.
                                  type: string
                                name:
                                  description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                  type: string
                                optional:
                                  description: Specify whether the Secret or its key must be defined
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
                    - messageExpression: '''spec.pod.env sets ETCD_FORCE_NEW_CLUSTER: each member would start its own cluster; remove it and use spec.recovery after quorum loss'''
                      reason: FieldValueInvalid
                      rule: '!self.exists(variable, variable.name == ''ETCD_FORCE_NEW_CLUSTER'')'
                    - message: 'spec.pod.env sets ETCD_NAME: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_NAME'')'
                    - message: 'spec.pod.env sets ETCD_DATA_DIR: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_DATA_DIR'')'
                    - message: 'spec.pod.env sets ETCD_WAL_DIR: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_WAL_DIR'')'
                    - message: 'spec.pod.env sets ETCD_CONFIG_FILE: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_CONFIG_FILE'')'
                    - message: 'spec.pod.env sets ETCD_LISTEN_CLIENT_URLS: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_LISTEN_CLIENT_URLS'')'
                    - message: 'spec.pod.env sets ETCD_LISTEN_CLIENT_HTTP_URLS: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_LISTEN_CLIENT_HTTP_URLS'')'
                    - message: 'spec.pod.env sets ETCD_LISTEN_PEER_URLS: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_LISTEN_PEER_URLS'')'
                    - message: 'spec.pod.env sets ETCD_LISTEN_METRICS_URLS: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_LISTEN_METRICS_URLS'')'
                    - message: 'spec.pod.env sets ETCD_ADVERTISE_CLIENT_URLS: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_ADVERTISE_CLIENT_URLS'')'
                    - message: 'spec.pod.env sets ETCD_INITIAL_ADVERTISE_PEER_URLS: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_INITIAL_ADVERTISE_PEER_URLS'')'
                    - message: 'spec.pod.env sets ETCD_INITIAL_CLUSTER: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_INITIAL_CLUSTER'')'
                    - message: 'spec.pod.env sets ETCD_INITIAL_CLUSTER_STATE: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_INITIAL_CLUSTER_STATE'')'
                    - message: 'spec.pod.env sets ETCD_INITIAL_CLUSTER_TOKEN: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_INITIAL_CLUSTER_TOKEN'')'
                    - message: 'spec.pod.env sets KVORUM_HOLD: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''KVORUM_HOLD'')'
                    - message: 'spec.pod.env sets KVORUM_RECOVER: the operator manages this setting; remove it'
                      rule: '!self.exists(variable, variable.name == ''KVORUM_RECOVER'')'
                    - message: 'spec.pod.env sets ETCD_HEARTBEAT_INTERVAL: remove it and set spec.timing.heartbeatIntervalMs instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_HEARTBEAT_INTERVAL'')'
                    - message: 'spec.pod.env sets ETCD_ELECTION_TIMEOUT: remove it and set spec.timing.electionTimeoutMs instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_ELECTION_TIMEOUT'')'
                    - message: 'spec.pod.env sets ETCD_SNAPSHOT_COUNT: remove it and set spec.snapshotCount instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_SNAPSHOT_COUNT'')'
                    - message: 'spec.pod.env sets ETCD_AUTO_COMPACTION_MODE: remove it and set spec.autoCompaction.mode instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_AUTO_COMPACTION_MODE'')'
                    - message: 'spec.pod.env sets ETCD_AUTO_COMPACTION_RETENTION: remove it and set spec.autoCompaction.retention instead'
                      rule: '!self.exists(variable, variable.name == ''ETCD_AUTO_COMPACTION_RETENTION'')'
                    - message: 'spec.pod.env sets KVORUM_CORRUPTION_CHECK_TIME: remove it and set spec.corruptionCheck.intervalSeconds instead'
                      rule: '!self.exists(variable, variable.name == ''KVORUM_CORRUPTION_CHECK_TIME'')'
                    - message: 'spec.pod.env sets KVORUM_MANAGED_MEMBERSHIP: remove it and set spec.membership instead'
                      rule: '!self.exists(variable, variable.name == ''KVORUM_MANAGED_MEMBERSHIP'')'
                    - message: 'spec.pod.env sets ETCD_CERT_FILE: managed members use http URLs, so traffic would stay unencrypted; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_CERT_FILE'')'
                    - message: 'spec.pod.env sets ETCD_KEY_FILE: managed members use http URLs, so traffic would stay unencrypted; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_KEY_FILE'')'
                    - message: 'spec.pod.env sets ETCD_TRUSTED_CA_FILE: managed members use http URLs, so traffic would stay unencrypted; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_TRUSTED_CA_FILE'')'
                    - message: 'spec.pod.env sets ETCD_CLIENT_CERT_AUTH: managed members use http URLs, so traffic would stay unencrypted; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_CLIENT_CERT_AUTH'')'
                    - message: 'spec.pod.env sets ETCD_AUTO_TLS: managed members use http URLs, so traffic would stay unencrypted; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_AUTO_TLS'')'
                    - message: 'spec.pod.env sets ETCD_PEER_CERT_FILE: managed members use http URLs, so traffic would stay unencrypted; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_PEER_CERT_FILE'')'
                    - message: 'spec.pod.env sets ETCD_PEER_KEY_FILE: managed members use http URLs, so traffic would stay unencrypted; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_PEER_KEY_FILE'')'
                    - message: 'spec.pod.env sets ETCD_PEER_TRUSTED_CA_FILE: managed members use http URLs, so traffic would stay unencrypted; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_PEER_TRUSTED_CA_FILE'')'
                    - message: 'spec.pod.env sets ETCD_PEER_CLIENT_CERT_AUTH: managed members use http URLs, so traffic would stay unencrypted; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_PEER_CLIENT_CERT_AUTH'')'
                    - message: 'spec.pod.env sets ETCD_PEER_AUTO_TLS: managed members use http URLs, so traffic would stay unencrypted; remove it'
                      rule: '!self.exists(variable, variable.name == ''ETCD_PEER_AUTO_TLS'')'
                  extraArgs:
                    description: Extra server arguments, appended after the operator's. Flags for a member's identity, addresses or data location, such as `--data-dir`, are rejected. Changing it triggers a rolling update.
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.pod.extraArgs contains --force-new-cluster: each member would start its own cluster; remove it and use spec.recovery after quorum loss'''
                      reason: FieldValueInvalid
                      rule: '!self.exists(argument, argument.matches(''^--?force-new-cluster(=|$)''))'
                    - messageExpression: '''spec.pod.extraArgs contains %s: the operator manages this setting; remove it''.format([self.filter(arg, arg.matches(''^--?(name|data-dir|wal-dir|config-file|listen-client-urls|listen-client-http-urls|listen-peer-urls|listen-metrics-urls|advertise-client-urls|initial-advertise-peer-urls|initial-cluster|initial-cluster-state|initial-cluster-token|kvorum-hold|kvorum-recover)(=|$)''))[0]])'
                      optionalOldSelf: true
                      rule: oldSelf.hasValue() || !self.exists(arg, arg.matches('^--?(name|data-dir|wal-dir|config-file|listen-client-urls|listen-client-http-urls|listen-peer-urls|listen-metrics-urls|advertise-client-urls|initial-advertise-peer-urls|initial-cluster|initial-cluster-state|initial-cluster-token|kvorum-hold|kvorum-recover)(=|$)'))
                    - messageExpression: '''spec.pod.extraArgs contains %s: the operator manages this setting; remove it''.format([self.filter(arg, arg.matches(''^--?(name|data-dir|wal-dir|config-file|listen-client-urls|listen-client-http-urls|listen-peer-urls|listen-metrics-urls|advertise-client-urls|initial-advertise-peer-urls|initial-cluster|initial-cluster-state|initial-cluster-token|kvorum-hold|kvorum-recover)(=|$)'') && !(arg in oldSelf))[0]])'
                      rule: '!self.exists(arg, arg.matches(''^--?(name|data-dir|wal-dir|config-file|listen-client-urls|listen-client-http-urls|listen-peer-urls|listen-metrics-urls|advertise-client-urls|initial-advertise-peer-urls|initial-cluster|initial-cluster-state|initial-cluster-token|kvorum-hold|kvorum-recover)(=|$)'') && !(arg in oldSelf))'
                    - messageExpression: '''spec.pod.extraArgs contains %s: managed members use http URLs, so traffic would stay unencrypted; remove it''.format([self.filter(arg, arg.matches(''^--?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls|peer-cert-file|peer-key-file|peer-trusted-ca-file|peer-client-cert-auth|peer-auto-tls)(=|$)''))[0]])'
                      optionalOldSelf: true
                      rule: oldSelf.hasValue() || !self.exists(arg, arg.matches('^--?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls|peer-cert-file|peer-key-file|peer-trusted-ca-file|peer-client-cert-auth|peer-auto-tls)(=|$)'))
                    - messageExpression: '''spec.pod.extraArgs contains %s: managed members use http URLs, so traffic would stay unencrypted; remove it''.format([self.filter(arg, arg.matches(''^--?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls|peer-cert-file|peer-key-file|peer-trusted-ca-file|peer-client-cert-auth|peer-auto-tls)(=|$)'') && !(arg in oldSelf))[0]])'
                      rule: '!self.exists(arg, arg.matches(''^--?(cert-file|key-file|trusted-ca-file|client-cert-auth|auto-tls|peer-cert-file|peer-key-file|peer-trusted-ca-file|peer-client-cert-auth|peer-auto-tls)(=|$)'') && !(arg in oldSelf))'
                  imagePullSecrets:
                    description: Secrets for pulling the image. Changing it triggers a rolling update.
                    items:
                      description: LocalObjectReference contains enough information to let you locate the referenced object inside the same namespace.
                      properties:
                        name:
                          description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 8
                    type: array
                  labels:
                    additionalProperties:
                      type: string
                    description: Extra Pod labels. The operator's labels take precedence. Changing it triggers a rolling update.
                    maxProperties: 32
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have to run a member. Changing it triggers a rolling update.
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: PriorityClass of the Pods. Changing it triggers a rolling update.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  resources:
                    description: CPU and memory requests and limits of each member. Write half a CPU as `500m` or `"0.5"`, because unquoted fractions are rejected. Changing it triggers a rolling update.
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
                              description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                              type: string
                            request:
                              description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                              type: string
                          required:
                          - name
                          type: object
                        type: array
                      limits:
                        additionalProperties:
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                          x-kubernetes-int-or-string: true
                        description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                      requests:
                        additionalProperties:
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]+)?$
                          x-kubernetes-int-or-string: true
                        description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                    type: object
                  serviceAccountName:
                    description: ServiceAccount of the Pods. Its token is never mounted. Changing it triggers a rolling update.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  tolerations:
                    description: Node taints that the Pods tolerate. Changing it triggers a rolling update.
                    items:
                      description: The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                          type: string
                        operator:
                          description: Operator represents a key's relationship to the value. Valid operators are Exists, Equal, Lt, and Gt. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category. Lt and Gt perform numeric comparisons (requires feature gate TaintTolerationComparisonOperators).
                          type: string
                        tolerationSeconds:
                          description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    maxItems: 32
                    type: array
                  topologySpreadConstraints:
                    description: How to spread the Pods. Defaults to a best-effort spread across nodes. Changing it triggers a rolling update.
                    items:
                      description: TopologySpreadConstraint specifies how to spread matching pods among the given topology.
                      properties:
                        labelSelector:
                          description: LabelSelector is used to find matching pods. Pods that match this label selector are counted to determine the number of pods in their corresponding topology domain.
                          properties:
                            matchExpressions:
                              description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                              items:
                                description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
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
                              description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                              type: object
                          type: object
                        matchLabelKeys:
                          description: |-
                            MatchLabelKeys is a set of pod label keys to select the pods over which spreading will be calculated. The keys are used to lookup values from the incoming pod labels, those key-value labels are ANDed with labelSelector to select the group of existing pods over which spreading will be calculated for the incoming pod. The same key is forbidden to exist in both MatchLabelKeys and LabelSelector. MatchLabelKeys cannot be set when LabelSelector isn't set. Keys that don't exist in the incoming pod labels will be ignored. A null or empty list means only match against labelSelector.

                            This is a beta field and requires the MatchLabelKeysInPodTopologySpread feature gate to be enabled (enabled by default).
                          items:
                            type: string
                          type: array
                        maxSkew:
                          description: 'MaxSkew describes the degree to which pods may be unevenly distributed. When `whenUnsatisfiable=DoNotSchedule`, it is the maximum permitted difference between the number of matching pods in the target topology and the global minimum. The global minimum is the minimum number of matching pods in an eligible domain or zero if the number of eligible domains is less than MinDomains. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 2/2/1: In this case, the global minimum is 1. | zone1 | zone2 | zone3 | |  P P  |  P P  |   P   | - if MaxSkew is 1, incoming pod can only be scheduled to zone3 to become 2/2/2; scheduling it onto zone1(zone2) would make the ActualSkew(3-1) on zone1(zone2) violate MaxSkew(1). - if MaxSkew is 2, incoming pod can be scheduled onto any zone. When `whenUnsatisfiable=ScheduleAnyway`, it is used to give higher precedence to topologies that satisfy it. It''s a required field. Default value is 1 and 0 is not allowed.'
                          format: int32
                          maximum: 2147483647.0
                          minimum: -2147483648.0
                          type: integer
                        minDomains:
                          description: |-
                            MinDomains indicates a minimum number of eligible domains. When the number of eligible domains with matching topology keys is less than minDomains, Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed. And when the number of eligible domains with matching topology keys equals or greater than minDomains, this value has no effect on scheduling. As a result, when the number of eligible domains is less than minDomains, scheduler won't schedule more than maxSkew Pods to those domains. If value is nil, the constraint behaves as if MinDomains is equal to 1. Valid values are integers greater than 0. When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                            For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same labelSelector spread as 2/2/2: | zone1 | zone2 | zone3 | |  P P  |  P P  |  P P  | The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0. In this situation, new pod with the same labelSelector cannot be scheduled, because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones, it will violate MaxSkew.
                          format: int32
                          maximum: 2147483647.0
                          minimum: -2147483648.0
                          type: integer
                        nodeAffinityPolicy:
                          description: |-
                            NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector when calculating pod topology spread skew. Options are: - Honor: only nodes matching nodeAffinity/nodeSelector are included in the calculations. - Ignore: nodeAffinity/nodeSelector are ignored. All nodes are included in the calculations.

                            If this value is nil, the behavior is equivalent to the Honor policy.
                          type: string
                        nodeTaintsPolicy:
                          description: |-
                            NodeTaintsPolicy indicates how we will treat node taints when calculating pod topology spread skew. Options are: - Honor: nodes without taints, along with tainted nodes for which the incoming pod has a toleration, are included. - Ignore: node taints are ignored. All nodes are included.

                            If this value is nil, the behavior is equivalent to the Ignore policy.
                          type: string
                        topologyKey:
                          description: TopologyKey is the key of node labels. Nodes that have a label with this key and identical values are considered to be in the same topology. We consider each <key, value> as a "bucket", and try to put balanced number of pods into each bucket. We define a domain as a particular instance of a topology. Also, we define an eligible domain as a domain whose nodes meet the requirements of nodeAffinityPolicy and nodeTaintsPolicy. e.g. If TopologyKey is "kubernetes.io/hostname", each Node is a domain of that topology. And, if TopologyKey is "topology.kubernetes.io/zone", each zone is a domain of that topology. It's a required field.
                          type: string
                        whenUnsatisfiable:
                          description: |-
                            WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy the spread constraint. - DoNotSchedule (default) tells the scheduler not to schedule it. - ScheduleAnyway tells the scheduler to schedule the pod in any location,
                              but giving higher precedence to topologies that would help reduce the
                              skew. A constraint is considered "Unsatisfiable" for an incoming pod if and only if every possible node assignment for that pod would violate "MaxSkew" on some topology. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 3/1/1: | zone1 | zone2 | zone3 | | P P P |   P   |   P   | If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler won't make it *more* imbalanced. It's a required field.
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                      type: object
                    maxItems: 8
                    type: array
                type: object
              recovery:
                default:
                  detectionWindowSeconds: 10
                  maxAutomaticPerHour: 1
                  policy: Automatic
                description: Disaster recovery after permanent quorum loss. The operator rebuilds the cluster from one surviving member. It waits for unreachable members that could still restore quorum.
                properties:
                  detectionWindowSeconds:
                    default: 10
                    description: Seconds without quorum before the operator evaluates recovery. Defaults to 10. Changing it does not restart Pods.
                    format: int32
                    maximum: 86400.0
                    minimum: 1.0
                    type: integer
                  maxAutomaticPerHour:
                    default: 1
                    description: Maximum number of automatic recoveries in any hour. Further recoveries need approval, as with `Confirm`. Defaults to 1. Changing it does not restart Pods.
                    format: int32
                    maximum: 16.0
                    minimum: 0.0
                    type: integer
                  policy:
                    default: Automatic
                    description: '`Automatic` (default) recovers without approval if no acknowledged write can be lost, and otherwise behaves like `Confirm`. `Confirm` waits until you set the annotation `kvorum.dev/confirm-recovery` to `status.recovery.plan.id`. `Manual` only reports the plan. Changing it does not restart Pods.'
                    enum:
                    - Automatic
                    - Confirm
                    - Manual
                    type: string
                  source:
                    description: Member to rebuild the cluster from. Its log must contain every entry that the other survivors know is committed. Defaults to the survivor with the longest log. Changing it does not restart Pods.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                  treatAsLost:
                    description: Names of unreachable members that you know will not return. Recovery stops them if possible and keeps their PVCs. Empty by default. Changing it does not trigger a rolling update.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 9
                    type: array
                type: object
                x-kubernetes-validations:
                - fieldPath: .source
                  messageExpression: '''spec.recovery.source is '' + self.source + '': must not also be listed in spec.recovery.treatAsLost'''
                  reason: FieldValueInvalid
                  rule: '!has(self.source) || !has(self.treatAsLost) || !(self.source in self.treatAsLost)'
              replacement:
                default:
                  enabled: true
                  maxPerHour: 3
                  onDrain: Wait
                  unhealthyAfterSeconds: 300
                description: Automatic replacement of failed members. The new member gets a new name and PVC. The old PVC is quarantined (see `storage.retention.quarantineHours`).
                properties:
                  enabled:
                    default: true
                    description: Whether to replace failed members automatically. Defaults to true. Changing it does not restart Pods.
                    type: boolean
                  maxPerHour:
                    default: 3
                    description: Maximum number of replacements in any hour, to contain a recurring fault. Learners are counted separately. Defaults to 3. Changing it does not restart Pods.
                    format: int32
                    maximum: 16.0
                    minimum: 1.0
                    type: integer
                  onDrain:
                    default: Wait
                    description: What to do when a member with a node-local volume is drained. `Wait` (default) waits for the node, unless the member is a learner. `Migrate` replaces the member on another node. Cordoning alone moves no member. Changing it does not restart Pods.
                    enum:
                    - Wait
                    - Migrate
                    type: string
                  unhealthyAfterSeconds:
                    default: 300
                    description: Seconds without contact with the leader before a member counts as failed. A member with a missing or corrupt volume fails immediately. Defaults to 300. Changing it does not restart Pods.
                    format: int32
                    maximum: 86400.0
                    minimum: 10.0
                    type: integer
                type: object
              replicas:
                default: 3
                description: 'Number of voting members. Prefer an odd number: four members tolerate no more failures than three. Defaults to 3. Changing it adds or removes members one at a time, without a rolling update.'
                format: int32
                maximum: 9.0
                minimum: 1.0
                type: integer
              snapshotCount:
                default: 10000
                description: Number of applied entries after which a member takes a snapshot and truncates its Raft log. Lower values shorten startup but write more to disk. Defaults to 10000. Changing it triggers a rolling update.
                format: int64
                maximum: 100000000.0
                minimum: 1.0
                type: integer
              storage:
                default:
                  retention:
                    onDelete: Retain
                    onScaleIn: Retain
                    quarantineHours: 168
                    quarantineMax: 8
                  size: 5Gi
                description: Persistent storage. Each member has one PVC.
                properties:
                  className:
                    description: StorageClass of the PVCs. Defaults to the Kubernetes default class. Setting another class replaces the members one at a time, instead of a rolling update. Unsetting it affects only new members.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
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
                        description: What happens to the PVCs when you delete the cluster. `Retain` (default) keeps them, and a new cluster with the same name adopts them. `Delete` deletes them. Changing it does not restart Pods.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      onScaleIn:
                        default: Retain
                        description: What happens to a member's PVC on scale-in. `Retain` (default) keeps it but never reuses it. `Delete` deletes it. Changing it does not restart Pods.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      quarantineHours:
                        default: 168
                        description: Hours to keep the PVC of a replaced or migrated member (see `status.quarantined`). None is deleted while a member is unhealthy. Defaults to 168 (7 days). Changing it does not restart Pods.
                        format: int32
                        maximum: 8760.0
                        minimum: 1.0
                        type: integer
                      quarantineMax:
                        default: 8
                        description: Maximum number of quarantined PVCs. The oldest is deleted first. Defaults to 8. Changing it does not restart Pods.
                        format: int32
                        maximum: 32.0
                        minimum: 1.0
                        type: integer
                    type: object
                  size:
                    default: 5Gi
                    description: Size of each PVC, as a quantity such as `8Gi`. Defaults to `5Gi`. Must be at least `64Mi` and at least `status.provisionedSize`. An increase expands existing PVCs if the StorageClass allows it, and otherwise applies only to new members. Expanding a volume smaller than 4.5Gi triggers a rolling update, which raises the space quota.
                    maxLength: 20
                    minLength: 1
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''spec.storage.size is '' + self + '': must be at least 64Mi, such as 8Gi'''
                      optionalOldSelf: true
                      rule: quantity(self).compareTo(quantity('64Mi')) >= 0 || (oldSelf.hasValue() && self == oldSelf.value())
                type: object
              timing:
                default:
                  electionTimeoutMs: 1000
                  heartbeatIntervalMs: 100
                  mode: Fixed
                description: Raft heartbeat interval and election timeout. Tune them to the latency between members.
                properties:
                  electionTimeoutMs:
                    default: 1000
                    description: Time without a heartbeat before a follower starts an election, in milliseconds. Use about ten times the round-trip time, and at least five heartbeat intervals. Defaults to 1000. Changing it triggers a rolling update.
                    format: int32
                    maximum: 50000.0
                    minimum: 5.0
                    type: integer
                  heartbeatIntervalMs:
                    default: 100
                    description: Interval between leader heartbeats, in milliseconds. Use about the longest round-trip time between members. Defaults to 100. Changing it triggers a rolling update.
                    format: int32
                    maximum: 10000.0
                    minimum: 1.0
                    type: integer
                  mode:
                    default: Fixed
                    description: '`Fixed` (default) uses `heartbeatIntervalMs` and `electionTimeoutMs`. `Auto` starts with them, then adjusts them if they are too short for the measured round-trip time or twice as long as needed. Adjustments happen at most once a day, require all members to be healthy, and never go below 100 and 1000 ms. They appear in `status.timing` and override the spec until you return to `Fixed`. A rolling update follows only if the effective values change.'
                    enum:
                    - Fixed
                    - Auto
                    type: string
                type: object
                x-kubernetes-validations:
                - fieldPath: .electionTimeoutMs
                  messageExpression: '''spec.timing.electionTimeoutMs is %d: must be at least five times spec.timing.heartbeatIntervalMs, which is %d, so %d or more''.format([self.electionTimeoutMs, self.heartbeatIntervalMs, 5 * self.heartbeatIntervalMs])'
                  reason: FieldValueInvalid
                  rule: self.electionTimeoutMs >= 5 * self.heartbeatIntervalMs
            type: object
          status:
            default:
              observedGeneration: -1
            description: Most recently observed state of the cluster. Only the operator writes it.
            nullable: true
            properties:
              clusterId:
                description: Cluster ID in hexadecimal. Set when bootstrap completes and never changed.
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
                      description: Machine-readable reason in CamelCase. Later releases may add reasons.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    status:
                      description: Status of the condition. `Unknown` if the operator's view is stale.
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: '`Ready` (healthy and matching the spec), `Available` (a quorum is serving), `Progressing` (an operation is running), `Degraded` (needs attention), `MembershipDrift` (has members that the operator did not create), `QuorumLost`, `Recovery` (disaster recovery is in progress), `DataLost` (no volume is left), `DataDiffers` (hash mismatch), `ClockSkew` (over one second), `TimingMismatch` (Raft timing is too short for the network), `EvenSize` (`spec.replicas` is even) or `FeatureLevelReady` (at the desired feature level). Later releases may add types.'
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
              epoch:
                description: 'Recovery epoch: the number of recoveries and the ID of the last plan. Absent if there was none.'
                maxLength: 64
                nullable: true
                type: string
              featureLevel:
                description: Feature level of the cluster. At 0, members can roll back to Kvorum 0.1. Level 1 needs 0.2 or later.
                format: int32
                maximum: 2147483647.0
                minimum: -2147483648.0
                nullable: true
                type: integer
              founding:
                description: Bootstrap progress. Absent once bootstrap completes.
                nullable: true
                properties:
                  attempt:
                    default: 0
                    description: Bootstrap attempt number. With operator-managed discovery, losing a volume during bootstrap starts a new attempt with a new token.
                    format: int32
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    type: integer
                  by:
                    description: Discovery token or DNS domain in use.
                    maxLength: 1280
                    nullable: true
                    type: string
                  leave:
                    description: Bootstrap grants. A wiped volume gets a new ID, so it cannot bootstrap an empty cluster by accident.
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
                      description: When the operation completed or was superseded. Absent while it is in progress.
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
                description: 'Image used while `spec.image` is unset: the operator''s default when the cluster was created.'
                maxLength: 1024
                nullable: true
                type: string
              kvorumVersion:
                description: Oldest Kvorum release among the members. Rollback is limited by `featureLevel`, not by this field.
                maxLength: 64
                nullable: true
                type: string
              leader:
                description: Name of the Raft leader.
                maxLength: 253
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
                    health:
                      description: '`Healthy`: serving and in contact with a quorum. `Unhealthy`: reports that it cannot serve, or is known to be down. `Unknown`: not responding.'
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
                    role:
                      description: Raft role. `Unlisted` means the member has not been added yet or was removed.
                      enum:
                      - Voter
                      - Learner
                      - Unlisted
                      type: string
                    state:
                      description: Lifecycle state. `InStep` means in sync with the leader.
                      enum:
                      - InStep
                      - CatchingUp
                      - Starting
                      - Stopping
                      - Stopped
                      type: string
                    unhealthySince:
                      description: When the member stopped serving. Absent while it is healthy or the cluster is hibernated.
                      format: date-time
                      nullable: true
                      type: string
                    unreachableSince:
                      description: When the leader lost contact with the member. Absent if there is no leader, or if the member is waiting for a node or crash-looping with settings that no healthy member uses.
                      format: date-time
                      nullable: true
                      type: string
                    version:
                      description: etcd API version that the member reports.
                      maxLength: 64
                      nullable: true
                      type: string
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
              nextOrdinal:
                default: 0
                description: Ordinal of the next new member. Member names are never reused.
                format: int32
                maximum: 2147483647.0
                minimum: -2147483648.0
                type: integer
              observedGeneration:
                default: 0
                description: Generation of the spec that this status describes; -1 before the first reconcile.
                format: int64
                type: integer
              operation:
                description: Operation in progress. Absent when the operator is idle.
                nullable: true
                properties:
                  kind:
                    description: Type of operation. `Form` is bootstrap, `Roll` is a rolling update, `Restore` recreates a member's Pod, `Maintain` updates owned resources, and `Recover` is disaster recovery.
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
                    default: ''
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
                    description: What the step is waiting for. Absent if it is not blocked.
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
              phase:
                description: Summary of the cluster state, for display. Use the conditions in automation.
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
                - null
                nullable: true
                type: string
              provisionedSize:
                description: The last `spec.storage.size` that all bound PVCs reached. You can revert the size down to this value.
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
                      description: When the PVC will be deleted, unless `spec.storage.retention.quarantineMax` is exceeded first.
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
                description: Healthy, in-sync voters out of the desired number, such as `2/3`.
                maxLength: 16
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
                    description: Log position of the last recovery's source. Later recoveries never start from an earlier position.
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
                    description: Time since which all members accept membership changes only from the operator. Absent otherwise.
                    format: date-time
                    nullable: true
                    type: string
                  membership:
                    description: Last membership observed while the cluster had quorum.
                    nullable: true
                    properties:
                      changing:
                        description: Whether the operator started a membership change that it has not seen complete.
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
                              description: Name of the member. Empty if it never started and the operator did not create it.
                              maxLength: 253
                              type: string
                            volume:
                              description: Identity of the backing volume. Used to detect a volume that was replaced by a copy.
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
                        description: Whether only the operator could have changed the membership since this record was taken.
                        type: boolean
                      nextOrdinal:
                        default: 0
                        description: Next member ordinal at the time of this record. Used to detect a stale record.
                        format: int32
                        maximum: 2147483647.0
                        minimum: -2147483648.0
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
                              description: Name of the member. Empty if it never started and the operator did not create it.
                              maxLength: 253
                              type: string
                            volume:
                              description: Identity of the backing volume. Used to detect a volume that was replaced by a copy.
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
                    description: Current recovery plan. Removed when the cluster serves again.
                    nullable: true
                    properties:
                      absent:
                        description: Voters whose volumes are lost or unreachable.
                        items:
                          maxLength: 253
                          type: string
                        maxItems: 64
                        type: array
                      begun:
                        description: When execution started. Until then, the plan can still be canceled.
                        format: date-time
                        nullable: true
                        type: string
                      epoch:
                        description: Epoch that this recovery starts.
                        maxLength: 64
                        type: string
                      givenUp:
                        description: Data on surviving volumes that the recovery discards. The PVCs are kept.
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 64
                        type: array
                      id:
                        description: Plan ID. Set the annotation `kvorum.dev/confirm-recovery` to it to approve this exact plan.
                        maxLength: 40
                        type: string
                      source:
                        description: Member to rebuild the cluster from.
                        maxLength: 253
                        type: string
                      survivors:
                        description: Members with surviving volumes, and their log positions.
                        items:
                          description: A surviving volume and its log position.
                          properties:
                            checksum:
                              description: 'Result of the integrity check: `ok`, or a description of the corruption.'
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
                        description: Single-use recovery token, valid only for the current state of the source's data directory.
                        maxLength: 253
                        type: string
                      verdict:
                        description: '`Lossless`: all acknowledged writes survive. `LossPossible`: some may be lost.'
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
                    description: When quorum was lost. Absent while the cluster has quorum.
                    format: date-time
                    nullable: true
                    type: string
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
                      description: Whether it was a learner. `spec.replacement.maxPerHour` counts learners separately.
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
                description: Current number of voting members, as reported by the scale subresource.
                format: int32
                maximum: 2147483647.0
                minimum: -2147483648.0
                type: integer
              selector:
                description: Label selector of the member Pods.
                maxLength: 512
                nullable: true
                type: string
              timing:
                description: Raft timing chosen in `Auto` mode. Absent while the values in the spec apply.
                nullable: true
                properties:
                  decidedAt:
                    description: When the values were chosen. They apply for at least a day.
                    format: date-time
                    type: string
                  electionTimeoutMs:
                    description: Election timeout, in milliseconds.
                    format: int32
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    type: integer
                  heartbeatIntervalMs:
                    description: Heartbeat interval, in milliseconds.
                    format: int32
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    type: integer
                required:
                - decidedAt
                - electionTimeoutMs
                - heartbeatIntervalMs
                type: object
              version:
                description: etcd API version that the members report. Absent while they differ.
                maxLength: 64
                nullable: true
                type: string
            type: object
            x-kubernetes-map-type: atomic
        required:
        - spec
        title: KvorumCluster
        type: object
        x-kubernetes-validations:
        - messageExpression: '''metadata.name is %s, %d characters: must be at most 40 because Pod and Service names derive from it''.format([self.metadata.name, self.metadata.name.size()])'
          reason: FieldValueInvalid
          rule: self.metadata.name.size() <= 40
        - messageExpression: '''metadata.name is '' + self.metadata.name + '': must be a DNS label (lowercase letters, digits and dashes, starting with a letter)'''
          reason: FieldValueInvalid
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.storage.size
          messageExpression: '''spec.storage.size is %s: volumes cannot shrink; use %s or more''.format([self.spec.storage.size, oldSelf.status.provisionedSize])'
          rule: '!has(oldSelf.status) || !has(oldSelf.status.provisionedSize) || self.spec.storage.size == oldSelf.spec.storage.size || quantity(self.spec.storage.size).compareTo(quantity(oldSelf.status.provisionedSize)) >= 0'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}

---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvorum-operator
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.2.0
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
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims, services]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]

---
# Required to detect drained or lost nodes and to expand volumes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvorum-operator-nodes
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.2.0
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]

---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvorum-operator-view
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.2.0
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [kvorum.dev]
    resources: [kvorumclusters, kvorumclusters/status, kvorumclusters/scale]
    verbs: [get, list, watch]

---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvorum-operator-edit
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.2.0
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [kvorum.dev]
    resources: [kvorumclusters, kvorumclusters/scale]
    verbs: [create, update, patch, delete, deletecollection]

---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kvorum-operator
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.2.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kvorum-operator
subjects:
  - kind: ServiceAccount
    name: kvorum-operator
    namespace: "kvorum-system"

---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kvorum-operator-nodes
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.2.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kvorum-operator-nodes
subjects:
  - kind: ServiceAccount
    name: kvorum-operator
    namespace: "kvorum-system"

---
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
    app.kubernetes.io/version: 0.2.0
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch]

---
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
    app.kubernetes.io/version: 0.2.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: kvorum-operator-lease
subjects:
  - kind: ServiceAccount
    name: kvorum-operator
    namespace: "kvorum-system"

---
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
    app.kubernetes.io/version: 0.2.0
spec:
  selector:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: "kvorum-operator"
  ports:
    - name: metrics
      port: 8080
      targetPort: metrics

---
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
    app.kubernetes.io/version: 0.2.0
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
        app.kubernetes.io/version: 0.2.0
    spec:
      serviceAccountName: kvorum-operator
      # Allows time to finish the current reconcile and release the Lease.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: kvorum-operator:0.2.0
          imagePullPolicy: IfNotPresent
          args:
            - run
          env:
            - name: KVORUM_SERVER_IMAGE
              value: kvorum:0.2.0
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
              memory: 256Mi
            requests:
              cpu: 20m
              memory: 48Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]

---
# Generated by `kvorum-operator crds`; do not edit.

---
# Rejects deletion of a cluster with spec.deletionProtection, including through namespace deletion.
# Deleting the CRD bypasses this policy.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-deletion-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.2.0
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
    app.kubernetes.io/version: 0.2.0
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
  name: kvorum-operator-deletion-protection
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.2.0
spec:
  policyName: kvorum-operator-deletion-protection
  validationActions: [Deny]

---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-even-size
  labels:
    app.kubernetes.io/component: operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/part-of: kvorum
    app.kubernetes.io/version: 0.2.0
spec:
  policyName: kvorum-operator-even-size
  validationActions: [Warn]
