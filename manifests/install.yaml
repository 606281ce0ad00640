# Kvorum's operator, its rights and the KvorumCluster kind. Rendered by manifests/render.sh; do not edit.
#   kubectl apply --server-side -f install.yaml
# To remove the operator, delete its namespace. To delete this file's objects deletes all clusters.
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
  namespace: kvorum-system
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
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
    - description: Whether the cluster is as it should be
      jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - description: Members in health and in step, of those wanted
      jsonPath: .status.readyMembers
      name: Members
      type: string
    - description: The member that leads
      jsonPath: .status.leader
      name: Leader
      type: string
    - description: The version that all members run
      jsonPath: .status.version
      name: Version
      type: string
    - description: One word for where the cluster stands
      jsonPath: .status.phase
      name: Phase
      type: string
    - description: Why it is Ready, or not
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
    - description: Identity of the cluster
      jsonPath: .status.clusterId
      name: Cluster-ID
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'A cluster of Kvorum members: an etcd-compatible key-value store, changed one member at a time.'
        properties:
          spec:
            description: What the cluster should be.
            properties:
              autoCompaction:
                default:
                  mode: Periodic
                  retention: '0'
                description: How the history of keys is compacted without anybody asking. Rolling.
                properties:
                  mode:
                    default: Periodic
                    description: '`Periodic` keeps the history of a span of time, `Revision` a number of revisions. Rolling.'
                    enum:
                    - Periodic
                    - Revision
                    type: string
                  retention:
                    default: '0'
                    description: |-
                      What is kept: with `Periodic` a span such as `30m` or `8h`, or a number of hours; with
                      `Revision` a number of revisions. `0` keeps everything. Rolling.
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
                description: |-
                  How the first members find each other. It matters until `status.clusterId` is set; from
                  then on members join through the cluster itself. Immutable.
                properties:
                  discovery:
                    description: |-
                      The first members register at a discovery service under one token and find each other there.
                      Immutable.
                    nullable: true
                    properties:
                      etcd:
                        description: A token in the keys of an etcd or of another Kvorum (v3 discovery). Immutable.
                        nullable: true
                        properties:
                          endpoints:
                            description: Where it serves clients, such as `10.0.0.9:2379` or `https://etcd.example.com:2379`. Immutable.
                            items:
                              maxLength: 253
                              minLength: 1
                              type: string
                            maxItems: 16
                            minItems: 1
                            type: array
                            x-kubernetes-validations:
                            - messageExpression: '''spec.bootstrap.discovery.etcd.endpoints holds '' + self.filter(endpoint, endpoint.startsWith(''http:''))[0] + '' beside '' + self.filter(endpoint, endpoint.startsWith(''https:''))[0] + '': must be http:// or https:// all of them'''
                              reason: FieldValueInvalid
                              rule: '!self.exists(endpoint, endpoint.startsWith(''http:'')) || !self.exists(endpoint, endpoint.startsWith(''https:''))'
                          token:
                            description: The token; `/_etcd/registry/TOKEN/_config/size` there must hold `replicas`. Immutable.
                            maxLength: 253
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - messageExpression: '''spec.bootstrap.discovery.etcd.token is '' + self + '': must hold no slash'''
                              reason: FieldValueInvalid
                              rule: '!self.contains(''/'')'
                        required:
                        - endpoints
                        - token
                        type: object
                      service:
                        description: |-
                          A service that the operator runs for this cluster until it has formed; it takes no settings.
                          Immutable.
                        nullable: true
                        type: object
                      url:
                        description: |-
                          A token of a service that speaks etcd's v2 discovery, such as `http://10.0.0.9:8087/TOKEN`. Its
                          size must be `replicas`, and no other cluster may ever have used it. Immutable.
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
                    - message: 'spec.bootstrap.discovery names no service: must hold exactly one of url, etcd and service, such as service: {}'
                      reason: FieldValueInvalid
                      rule: has(self.url) || has(self.etcd) || has(self.service)
                    - messageExpression: '''spec.bootstrap.discovery holds'' + (has(self.url) ? '' url'' : '''') + (has(self.etcd) ? '' etcd'' : '''') + (has(self.service) ? '' service'' : '''') + '': must hold exactly one of url, etcd and service'''
                      reason: FieldValueInvalid
                      rule: '[has(self.url), has(self.etcd), has(self.service)].filter(held, held).size() <= 1'
                  srv:
                    description: The first members find each other by DNS records of the service `_etcd-server._tcp`. Immutable.
                    nullable: true
                    properties:
                      domain:
                        description: A domain whose records `_etcd-server._tcp.DOMAIN` point at the members' peer ports. Immutable.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                        x-kubernetes-validations:
                        - messageExpression: '''spec.bootstrap.srv.domain is '' + self + '': must be a domain such as cluster.example.com'''
                          reason: FieldValueInvalid
                          rule: self.matches('^[A-Za-z0-9_]([-A-Za-z0-9_]*[A-Za-z0-9_])?([.][A-Za-z0-9_]([-A-Za-z0-9_]*[A-Za-z0-9_])?)*$')
                      own:
                        description: |-
                          The records of the operator's own: in Kubernetes those of the members' headless Service, on one
                          machine those of a name server that the operator runs; it takes no settings. Immutable.
                        nullable: true
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: 'spec.bootstrap.srv names no records: must hold exactly one of domain and own, such as own: {}'
                      reason: FieldValueInvalid
                      rule: has(self.domain) || has(self.own)
                    - message: 'spec.bootstrap.srv holds domain own: must hold exactly one of domain and own'
                      reason: FieldValueInvalid
                      rule: '!has(self.domain) || !has(self.own)'
                  static:
                    description: All first members start at once, each with the full list of all of them. Immutable.
                    nullable: true
                    type: object
                type: object
                x-kubernetes-validations:
                - message: 'spec.bootstrap names no way to form the cluster: must hold exactly one of static, discovery and srv, such as static: {}'
                  reason: FieldValueInvalid
                  rule: has(self.static) || has(self.discovery) || has(self.srv)
                - messageExpression: '''spec.bootstrap holds'' + (has(self.static) ? '' static'' : '''') + (has(self.discovery) ? '' discovery'' : '''') + (has(self.srv) ? '' srv'' : '''') + '': must hold exactly one of static, discovery and srv'''
                  reason: FieldValueInvalid
                  rule: '[has(self.static), has(self.discovery), has(self.srv)].filter(held, held).size() <= 1'
                - messageExpression: '''spec.bootstrap is %s: it cannot change after creation, since it only matters while the cluster forms; put back %s''.format([self, oldSelf].map(way, has(way.srv) ? (has(way.srv.domain) ? ''srv.domain '' + way.srv.domain : ''srv.own'') : has(way.discovery) ? (has(way.discovery.url) ? ''discovery.url '' + way.discovery.url : has(way.discovery.etcd) ? ''discovery.etcd '' + way.discovery.etcd.token + '' at '' + way.discovery.etcd.endpoints.join('','') : ''discovery.service'') : ''static''))'
                  reason: FieldValueForbidden
                  rule: self == oldSelf
              corruptionCheck:
                default:
                  intervalSeconds: 14400
                description: How often the members' data are compared. Rolling.
                properties:
                  intervalSeconds:
                    default: 14400
                    description: |-
                      Seconds between two comparisons, for which every member reads all of its data once. `0` never
                      compares. Rolling.
                    format: int32
                    maximum: 604800.0
                    minimum: 0.0
                    type: integer
                type: object
              deletionProtection:
                default: false
                description: |-
                  The API server refuses to delete the cluster while this is true, where the policy of the
                  operator's chart is installed. Live.
                type: boolean
              hibernate:
                default: false
                description: |-
                  No member runs: all are stopped, the leader last, and their disks are kept. Set it to false
                  and they start again on them. Live.
                type: boolean
              image:
                description: |-
                  The image of the members. Empty: the one that the operator had when the cluster was formed
                  (`status.image`); a new operator restarts no member by itself. Rolling.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              membership:
                default: Managed
                description: |-
                  Who may add, remove, promote and update members. `Managed`: the operator alone; the servers
                  refuse such calls by anybody else, and only then can the operator promise after the loss of a
                  majority that nothing is missing. `Open`: anybody, as with etcd; members that the operator did
                  not make are left alone. Rolling.
                enum:
                - Managed
                - Open
                type: string
              paused:
                default: false
                description: Stops the operator from changing anything; the members go on serving. Live.
                type: boolean
              pod:
                description: What the Pods of the members look like. Rolling, as a whole.
                properties:
                  affinity:
                    description: Which nodes members prefer, need or avoid. Rolling.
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
                    description: Further annotations of the Pods; those of the operator win. Rolling.
                    maxProperties: 32
                    type: object
                  env:
                    description: Further environment of the member's process. Rolling.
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
                    - messageExpression: '''spec.pod.env sets ETCD_FORCE_NEW_CLUSTER: it would have every member that starts begin a cluster of its own; spec.recovery brings back a lost majority'''
                      reason: FieldValueInvalid
                      rule: '!self.exists(variable, variable.name == ''ETCD_FORCE_NEW_CLUSTER'')'
                  extraArgs:
                    description: Further arguments of the member's process, after those of the operator. Rolling.
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-validations:
                    - messageExpression: '''spec.pod.extraArgs holds --force-new-cluster: it would have every member that starts begin a cluster of its own; spec.recovery brings back a lost majority'''
                      reason: FieldValueInvalid
                      rule: '!self.exists(argument, argument.matches(''^--?force-new-cluster(=|$)''))'
                  imagePullSecrets:
                    description: Secrets to pull the image with. Rolling.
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
                    description: Further labels of the Pods; those of the operator win. Rolling.
                    maxProperties: 32
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    description: Labels that a node must have to carry a member. Rolling.
                    maxProperties: 32
                    type: object
                  priorityClassName:
                    description: The priority class of the Pods. Rolling.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  resources:
                    description: Processor time and memory of a member. Rolling.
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
                          x-kubernetes-int-or-string: true
                        description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                      requests:
                        additionalProperties:
                          description: "Quantity is a fixed-point representation of a number. It provides convenient marshaling/unmarshaling in JSON and YAML, in addition to String() and AsInt64() accessors.\n\nThe serialization format is:\n\n``` <quantity>        ::= <signedNumber><suffix>\n\n\t(Note that <suffix> may be empty, from the \"\" case in <decimalSI>.)\n\n<digit>           ::= 0 | 1 | ... | 9 <digits>          ::= <digit> | <digit><digits> <number>          ::= <digits> | <digits>.<digits> | <digits>. | .<digits> <sign>            ::= \"+\" | \"-\" <signedNumber>    ::= <number> | <sign><number> <suffix>          ::= <binarySI> | <decimalExponent> | <decimalSI> <binarySI>        ::= Ki | Mi | Gi | Ti | Pi | Ei\n\n\t(International System of units; See: http://physics.nist.gov/cuu/Units/binary.html)\n\n<decimalSI>       ::= m | \"\" | k | M | G | T | P | E\n\n\t(Note that 1024 = 1Ki but 1000 = 1k; I didn't choose the capitalization.)\n\n<decimalExponent> ::= \"e\" <signedNumber> | \"E\" <signedNumber> ```\n\nNo matter which of the three exponent forms is used, no quantity may represent a number greater than 2^63-1 in magnitude, nor may it have more than 3 decimal places. Numbers larger or more precise will be capped or rounded up. (E.g.: 0.1m will rounded up to 1m.) This may be extended in the future if we require larger or smaller quantities.\n\nWhen a Quantity is parsed from a string, it will remember the type of suffix it had, and will use the same type again when it is serialized.\n\nBefore serializing, Quantity will be put in \"canonical form\". This means that Exponent/suffix will be adjusted up or down (with a corresponding increase or decrease in Mantissa) such that:\n\n- No precision is lost - No fractional digits will be emitted - The exponent (or suffix) is as large as possible.\n\nThe sign will be omitted unless the number is negative.\n\nExamples:\n\n- 1.5 will be serialized as \"1500m\" - 1.5Gi will be serialized as \"1536Mi\"\n\nNote that the quantity will NEVER be internally represented by a floating point number. That is the whole point of this exercise.\n\nNon-canonical values will still parse as long as they are well formed, but will be re-emitted in their canonical form. (So always use canonical form, or don't diff.)\n\nThis format is intended to make it difficult to use these numbers without writing some sort of special handling code in the hopes that that will cause implementors to also use a fixed point implementation."
                          x-kubernetes-int-or-string: true
                        description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                        type: object
                    type: object
                  serviceAccountName:
                    description: The service account of the Pods; its token is never mounted. Rolling.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  tolerations:
                    description: Taints of nodes that members tolerate. Rolling.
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
                    description: How members are spread; without it, softly over nodes. Rolling.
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
                          type: integer
                        minDomains:
                          description: |-
                            MinDomains indicates a minimum number of eligible domains. When the number of eligible domains with matching topology keys is less than minDomains, Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed. And when the number of eligible domains with matching topology keys equals or greater than minDomains, this value has no effect on scheduling. As a result, when the number of eligible domains is less than minDomains, scheduler won't schedule more than maxSkew Pods to those domains. If value is nil, the constraint behaves as if MinDomains is equal to 1. Valid values are integers greater than 0. When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                            For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same labelSelector spread as 2/2/2: | zone1 | zone2 | zone3 | |  P P  |  P P  |  P P  | The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0. In this situation, new pod with the same labelSelector cannot be scheduled, because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones, it will violate MaxSkew.
                          format: int32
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
                              skew.
                            A constraint is considered "Unsatisfiable" for an incoming pod if and only if every possible node assignment for that pod would violate "MaxSkew" on some topology. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 3/1/1: | zone1 | zone2 | zone3 | | P P P |   P   |   P   | If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler won't make it *more* imbalanced. It's a required field.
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
                description: What is done when so many disks are lost that no majority can come together again.
                properties:
                  detectionWindowSeconds:
                    default: 10
                    description: Seconds without a majority before members are judged. Live.
                    format: int32
                    maximum: 86400.0
                    minimum: 1.0
                    type: integer
                  maxAutomaticPerHour:
                    default: 1
                    description: |-
                      How many recoveries are begun within any hour at most without a person; after that the next
                      waits as with `Confirm`. Live.
                    format: int32
                    maximum: 16.0
                    minimum: 0.0
                    type: integer
                  policy:
                    default: Automatic
                    description: |-
                      `Automatic` acts alone only when nothing that was acknowledged can be missing, and otherwise
                      waits as `Confirm` does: for the annotation `kvorum.dev/confirm-recovery` with the name of the
                      plan in `status.recovery`. `Manual` only reports. Live.
                    enum:
                    - Automatic
                    - Confirm
                    - Manual
                    type: string
                  source:
                    description: |-
                      The name of the member whose disk is to be begun anew with, of those that hold all that others
                      know to be committed; without it the one with the longest log. Live.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    type: string
                  treatAsLost:
                    description: |-
                      Names of members that do not answer and of which a person knows that they do not come back.
                      They are stopped where they can be reached; their disks are kept. Live.
                    items:
                      maxLength: 63
                      minLength: 1
                      type: string
                    maxItems: 9
                    type: array
                type: object
                x-kubernetes-validations:
                - fieldPath: .source
                  messageExpression: '''spec.recovery.source is '' + self.source + '': it stands in spec.recovery.treatAsLost too; a member that is lost cannot be the source'''
                  reason: FieldValueInvalid
                  rule: '!has(self.source) || !has(self.treatAsLost) || !(self.source in self.treatAsLost)'
              replacement:
                default:
                  enabled: true
                  maxPerHour: 3
                  onDrain: Wait
                  unhealthyAfterSeconds: 300
                description: When a member that has failed is replaced by a new one.
                properties:
                  enabled:
                    default: true
                    description: Whether failed members are replaced without anybody asking. Live.
                    type: boolean
                  maxPerHour:
                    default: 3
                    description: |-
                      How many members are replaced within any hour at most: a fault that fells one after another
                      needs a person. Learners, which have no vote yet, are counted apart. Live.
                    format: int32
                    maximum: 16.0
                    minimum: 1.0
                    type: integer
                  onDrain:
                    default: Wait
                    description: |-
                      What becomes of a member whose node is drained, when its disk can be used on that node only:
                      `Wait` has it wait for the node, unless it is a learner, `Migrate` brings a new member on another
                      node. A cordon alone moves nobody. Live.
                    enum:
                    - Wait
                    - Migrate
                    type: string
                  unhealthyAfterSeconds:
                    default: 300
                    description: |-
                      Seconds after which a member has failed that the leader has no contact with. One whose disk
                      is gone, or that says its disk cannot be trusted, has failed at once. Live.
                    format: int32
                    maximum: 86400.0
                    minimum: 10.0
                    type: integer
                type: object
              replicas:
                default: 3
                description: |-
                  How many voting members the cluster has. Odd numbers serve best: a fourth member lets no
                  further failure be survived. Live: members join or leave one at a time.
                format: int32
                maximum: 9.0
                minimum: 1.0
                type: integer
              snapshotCount:
                default: 10000
                description: |-
                  Applied entries after which a member makes a checkpoint of its state and lets the log
                  before it go. Fewer mean less to replay at a start and more writing. Rolling.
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
                description: Where the members keep their data.
                properties:
                  className:
                    description: The storage class of the disks; without it the default class of Kubernetes. Immutable.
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
                    description: What becomes of disks that are no longer needed. Live.
                    properties:
                      onDelete:
                        default: Retain
                        description: |-
                          When the cluster is deleted: `Retain` keeps the disks, and a cluster created again under
                          the same name takes them over; `Delete` deletes them. Live.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      onScaleIn:
                        default: Retain
                        description: |-
                          When a member leaves because `replicas` became smaller: `Retain` keeps its disk, which no
                          later member uses; `Delete` deletes it. Live.
                        enum:
                        - Retain
                        - Delete
                        type: string
                      quarantineHours:
                        default: 168
                        description: |-
                          Hours for which the disk of a member that was replaced or moved is kept; `status.quarantined` lists
                          them. None is deleted while a member does not serve. Live.
                        format: int32
                        maximum: 8760.0
                        minimum: 1.0
                        type: integer
                      quarantineMax:
                        default: 8
                        description: How many such disks are kept at most; of more the oldest goes. Live.
                        format: int32
                        maximum: 32.0
                        minimum: 1.0
                        type: integer
                    type: object
                  size:
                    default: 5Gi
                    description: |-
                      The size of a member's disk, as a Kubernetes quantity such as `8Gi`. It may grow, never
                      shrink. Live where the storage class lets volumes grow, NewMembersOnly elsewhere.
                    maxLength: 20
                    minLength: 1
                    pattern: ^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$
                    type: string
                    x-kubernetes-validations:
                    - messageExpression: '''spec.storage.size is '' + self + '': a disk cannot shrink; it must be '' + oldSelf + '' or more'''
                      reason: FieldValueInvalid
                      rule: quantity(self).compareTo(quantity(oldSelf)) >= 0
                    - messageExpression: '''spec.storage.size is '' + self + '': must be more than nothing, such as 8Gi'''
                      reason: FieldValueInvalid
                      rule: quantity(self).isGreaterThan(quantity('0'))
                type: object
                x-kubernetes-validations:
                - fieldPath: .className
                  messageExpression: '''spec.storage.className is '' + (has(self.className) ? self.className : ''not set'') + '': it cannot change after creation; put back '' + (has(oldSelf.className) ? oldSelf.className : ''no value'')'
                  reason: FieldValueForbidden
                  rule: has(self.className) == has(oldSelf.className) && (!has(self.className) || self.className == oldSelf.className)
              timing:
                default:
                  electionTimeoutMs: 1000
                  heartbeatIntervalMs: 100
                  mode: Fixed
                description: Heartbeat and election timeout, for the network that the members share. Rolling.
                properties:
                  electionTimeoutMs:
                    default: 1000
                    description: |-
                      Milliseconds without a heartbeat after which a member calls an election: about ten round
                      trips, at least five heartbeats, at most 50000. Rolling.
                    format: int32
                    maximum: 50000.0
                    minimum: 5.0
                    type: integer
                  heartbeatIntervalMs:
                    default: 100
                    description: |-
                      Milliseconds between two heartbeats of the leader: about the longest round trip between
                      two members. Rolling.
                    format: int32
                    maximum: 10000.0
                    minimum: 1.0
                    type: integer
                  mode:
                    default: Fixed
                    description: |-
                      `Fixed`: the members run with the two fields below. `Auto`: they begin with them, and the
                      operator sets others when these are too short for the round trips between the members, or twice
                      as long as suits: never under 100 and 1000 ms, at most once a day, and only while all members
                      are healthy. What it has set is in `status.timing` and holds from then on, whatever the two
                      fields say, until the mode is `Fixed` again. Live.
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
            description: What the cluster is, as the operator last saw it.
            nullable: true
            properties:
              clusterId:
                description: Identity of the cluster in hex. Once it is set the cluster is formed, for ever.
                maxLength: 16
                nullable: true
                type: string
              conditions:
                description: Ready, Available, Progressing, Degraded, MembershipDrift, QuorumLost, Recovery and DataLost.
                items:
                  description: One aspect of the cluster's state, in the shape of `metav1.Condition`.
                  properties:
                    lastTransitionTime:
                      description: When `status` last changed.
                      format: date-time
                      type: string
                    message:
                      description: Why, in words.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      default: 0
                      description: The generation of the spec that this speaks of.
                      format: int64
                      type: integer
                    reason:
                      description: Why, in one word of a closed list.
                      enum:
                      - AsSpecified
                      - QuorumHealthy
                      - QuorumLost
                      - NotFormed
                      - Forming
                      - ScalingOut
                      - ScalingIn
                      - Rolling
                      - Halted
                      - DowngradeRefused
                      - VersionSkew
                      - RestoringMember
                      - Replacing
                      - Maintaining
                      - WaitingForSafety
                      - Settled
                      - MemberUnhealthy
                      - DiskMissing
                      - NoSpace
                      - MembershipDrift
                      - InvalidSpec
                      - ForeignDisks
                      - DiscoveryTokenUnknown
                      - DiscoveryTokenUsed
                      - DiscoverySizeWrong
                      - DiscoveryAway
                      - RecordsIncomplete
                      - DuplicateName
                      - FoundingDiskLost
                      - FoundingRefused
                      - DataLost
                      - Paused
                      - Hibernating
                      - Hibernated
                      - Waking
                      - Deleting
                      - StaleView
                      - Suspected
                      - Reviving
                      - AwaitingUnknown
                      - Holding
                      - AwaitingConfirmation
                      - ManualOnly
                      - RecoveryRefused
                      - Fencing
                      - Rebuilding
                      - Regrowing
                      - MemberCorrupt
                      - NoMajority
                      - ClocksAgree
                      - ClocksDiffer
                      - TimingFits
                      - HeartbeatTooShort
                      - ElectionTooShort
                      - EvenSize
                      type: string
                    status:
                      description: Whether it holds; `Unknown` when the operator's view is too old to say.
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: |-
                        `Ready` (all is as the spec says), `Available` (a majority serves), `Progressing` (the
                        operator changes something), `Degraded` (something needs attention), `MembershipDrift` (the
                        cluster has members that the operator did not make), `QuorumLost` (no majority serves),
                        `Recovery` (the cluster is brought back after so many disks were lost that no majority can
                        come together), or `DataLost` (no disk is left).
                      enum:
                      - Ready
                      - Available
                      - Progressing
                      - Degraded
                      - MembershipDrift
                      - QuorumLost
                      - Recovery
                      - DataLost
                      - DataDiffers
                      - ClockSkew
                      - TimingMismatch
                      - EvenSize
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
                description: |-
                  Which life of the cluster this is: its recoveries so far, and the plan of the last one. Absent
                  for a cluster that was never recovered.
                maxLength: 64
                nullable: true
                type: string
              founding:
                description: How far the first members are on their way to a cluster; absent once it is formed.
                nullable: true
                properties:
                  attempt:
                    default: 0
                    description: |-
                      How often it was begun. With a discovery service of the operator's own, a disk that is lost on the
                      way begins it again with a new token.
                    format: int32
                    type: integer
                  by:
                    description: The discovery token in use, or the domain of the DNS records.
                    maxLength: 1280
                    nullable: true
                    type: string
                  leave:
                    description: |-
                      The disks that were given leave to found the cluster. A disk that is wiped afterwards is another
                      one, and founds nothing by itself.
                    items:
                      description: Leave to found the cluster.
                      properties:
                        disk:
                          description: The disk, by the name that the member shows.
                          maxLength: 64
                          type: string
                        member:
                          description: The member whose disk it is.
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
                description: The last operations, the newest first; the one in progress has no end yet.
                items:
                  description: An operation that was begun, and when it ended.
                  properties:
                    began:
                      description: Time is a wrapper around time.Time which supports correct marshaling to YAML and JSON.  Wrappers are provided for many of the factory methods that the time package offers.
                      format: date-time
                      type: string
                    ended:
                      description: When there was nothing left to do of it, or something else began; absent while it goes on.
                      format: date-time
                      nullable: true
                      type: string
                    kind:
                      description: The kinds of operation.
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
                      description: The member that it began with.
                      maxLength: 253
                      nullable: true
                      type: string
                    reason:
                      description: Why it was begun, in words.
                      maxLength: 1024
                      type: string
                    seconds:
                      description: How long it took, in seconds.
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
                description: 'The image of the members while `spec.image` names none: the one that the operator had when the cluster was formed.'
                maxLength: 1024
                nullable: true
                type: string
              kvorumVersion:
                description: The oldest release of Kvorum that all members have run together. No roll goes back behind it.
                maxLength: 64
                nullable: true
                type: string
              leader:
                description: The name of the member that leads.
                maxLength: 253
                nullable: true
                type: string
              members:
                description: The members, in the order of their ordinals.
                items:
                  description: One member of the cluster.
                  properties:
                    claim:
                      description: Its disk.
                      maxLength: 253
                      nullable: true
                      type: string
                    health:
                      description: |-
                        `Healthy`: it serves, having heard from a majority. `Unhealthy`: it does not, and says so
                        or is known to be down. `Unknown`: it does not answer.
                      enum:
                      - Healthy
                      - Unhealthy
                      - Unknown
                      type: string
                    id:
                      description: The member's identity in hex, once it has one.
                      maxLength: 16
                      nullable: true
                      type: string
                    leader:
                      default: false
                      description: Whether it leads.
                      type: boolean
                    name:
                      description: The member's name; its Pod and its disk are named alike.
                      maxLength: 253
                      minLength: 1
                      type: string
                    node:
                      description: The node it runs on.
                      maxLength: 253
                      nullable: true
                      type: string
                    role:
                      description: |-
                        `Voter`, `Learner`, or `Unlisted` for one that is not in the list of members (yet, or any
                        more).
                      enum:
                      - Voter
                      - Learner
                      - Unlisted
                      type: string
                    state:
                      description: '`InStep`, `CatchingUp`, `Starting`, `Stopping`, or `Stopped`.'
                      enum:
                      - InStep
                      - CatchingUp
                      - Starting
                      - Stopping
                      - Stopped
                      type: string
                    unhealthySince:
                      description: Since when it has not been seen to serve; absent while it does, and while the cluster hibernates.
                      format: date-time
                      nullable: true
                      type: string
                    unreachableSince:
                      description: |-
                        Since when a leader has had no contact with it; absent while it has, while nobody leads, and while the
                        member could not come: it waits for a node, or ends again and again with settings that nobody serves with.
                      format: date-time
                      nullable: true
                      type: string
                    version:
                      description: The version it runs.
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
                description: The ordinal that the next new member gets; names are never used again.
                format: int32
                type: integer
              observedGeneration:
                default: 0
                description: The generation of the spec that this status speaks of; -1 before the operator first looked.
                format: int64
                type: integer
              operation:
                description: What the operator is about now; absent when there is nothing to do.
                nullable: true
                properties:
                  kind:
                    description: |-
                      `Form`, `ScaleOut`, `ScaleIn`, `Roll`, `Restore` (of a member that was gone), `Maintain`,
                      `Replace` (of a member that has failed or is to move), `Recover` (of the cluster, a majority of
                      its disks being lost), `Hibernate`, `Wake`, or `Delete`.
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
                    description: The member that it is about.
                    maxLength: 253
                    nullable: true
                    type: string
                  reason:
                    default: ''
                    description: Why that step, in words.
                    maxLength: 1024
                    type: string
                  startedAt:
                    description: When this kind of operation began.
                    format: date-time
                    nullable: true
                    type: string
                  step:
                    description: The step in progress, in words.
                    maxLength: 1024
                    type: string
                  waitingOn:
                    description: What the step waits for, in words; absent when nothing holds it.
                    maxLength: 1024
                    nullable: true
                    type: string
                required:
                - kind
                - step
                type: object
              pendingChanges:
                description: What is asked for in the spec and is not yet everywhere.
                items:
                  description: What is asked for and has not reached every member.
                  properties:
                    because:
                      description: Why it does not reach them, where it will not without help; absent while it is on its way.
                      maxLength: 1024
                      nullable: true
                      type: string
                    field:
                      description: The field, such as `spec.timing.electionTimeoutMs`, or the annotation.
                      maxLength: 253
                      type: string
                    members:
                      default: []
                      description: The members that do not have it yet.
                      items:
                        maxLength: 253
                        type: string
                      maxItems: 64
                      type: array
                    wanted:
                      description: What it should be, as JSON.
                      maxLength: 1024
                      type: string
                  required:
                  - field
                  - wanted
                  type: object
                maxItems: 64
                type: array
              phase:
                description: |-
                  One word for where the cluster stands, for people; programs read the conditions. One of
                  Pending, Forming, Running, Changing, Degraded, Unavailable, Refused, Halted, Paused, Hibernated, Deleting.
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
              quarantined:
                description: Disks of members that were replaced, the oldest first.
                items:
                  description: The disk of a member that was replaced.
                  properties:
                    holds:
                      description: What it holds, in words.
                      maxLength: 1024
                      type: string
                    name:
                      description: The disk, named as its member was.
                      maxLength: 253
                      minLength: 1
                      type: string
                    since:
                      description: Since when its member counts as failed.
                      format: date-time
                      type: string
                    until:
                      description: When it goes; earlier when there are more than `storage.retention.quarantineMax`.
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
                description: Voting members in health and in step, of those wanted, such as `2/3`.
                maxLength: 16
                nullable: true
                type: string
              recovery:
                description: What a recovery is decided on, the one in progress, and those that were.
                nullable: true
                properties:
                  history:
                    description: The last recoveries, the newest at the end.
                    items:
                      description: A recovery that was begun.
                      properties:
                        at:
                          description: When the cluster began anew.
                          format: date-time
                          type: string
                        automatic:
                          default: false
                          description: Nobody was asked.
                          type: boolean
                        plan:
                          maxLength: 40
                          type: string
                        source:
                          maxLength: 253
                          type: string
                        verdict:
                          description: Whether something that was acknowledged can be missing after a recovery.
                          enum:
                          - Lossless
                          - LossPossible
                          type: string
                        wholeAt:
                          description: When it was whole again.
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
                    description: Where the source of the last recovery stood. No later recovery goes back behind it.
                    nullable: true
                    properties:
                      index:
                        format: int64
                        type: integer
                      term:
                        format: int64
                        type: integer
                    required:
                    - index
                    - term
                    type: object
                  managedSince:
                    description: |-
                      Since when the servers of all members are known to refuse changes of the membership by anybody
                      but the operator; absent while somebody else may change it.
                    format: date-time
                    nullable: true
                    type: string
                  membership:
                    description: The members as the cluster listed them last while a majority served.
                    nullable: true
                    properties:
                      changing:
                        description: The operator has begun a change of it and not yet seen it end.
                        type: boolean
                      index:
                        description: The entry of the log with which they last changed.
                        format: int64
                        type: integer
                      learners:
                        description: Those that do not vote yet.
                        items:
                          description: A member by its name and its identity in hex.
                          properties:
                            id:
                              maxLength: 16
                              type: string
                            name:
                              description: Empty for one that never started and that the operator did not make.
                              maxLength: 253
                              type: string
                            volume:
                              description: 'What its disk is on: a copy put in its place is another one.'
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
                        description: |-
                          Before this was listed the servers had begun to refuse changes by anybody but the operator, and
                          nothing has ended that since.
                        type: boolean
                      nextOrdinal:
                        default: 0
                        description: 'The ordinal that the next new member was to get: who knows of later ones is newer than this.'
                        format: int32
                        type: integer
                      unsynced:
                        description: Members run without syncing what they write, or may do so.
                        type: boolean
                      voters:
                        description: Those that vote.
                        items:
                          description: A member by its name and its identity in hex.
                          properties:
                            id:
                              maxLength: 16
                              type: string
                            name:
                              description: Empty for one that never started and that the operator did not make.
                              maxLength: 253
                              type: string
                            volume:
                              description: 'What its disk is on: a copy put in its place is another one.'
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
                    description: The plan, from the time it can be made until the cluster serves again.
                    nullable: true
                    properties:
                      absent:
                        description: The voters whose disks are lost or not known of.
                        items:
                          maxLength: 253
                          type: string
                        maxItems: 64
                        type: array
                      begun:
                        description: 'Absent while it may still be called off: since then it is carried out.'
                        format: date-time
                        nullable: true
                        type: string
                      epoch:
                        description: The life of the cluster that begins with it.
                        maxLength: 64
                        type: string
                      givenUp:
                        description: What the cluster will not have, although a disk that is left has it. The disks are kept.
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 64
                        type: array
                      id:
                        description: |-
                          Its name: what the annotation `kvorum.dev/confirm-recovery` has to say. Another plan has
                          another name.
                        maxLength: 40
                        type: string
                      source:
                        description: The member that the cluster begins anew with.
                        maxLength: 253
                        type: string
                      survivors:
                        description: The members whose disks are left, with what these hold.
                        items:
                          description: A disk that is left, and what it holds.
                          properties:
                            checksum:
                              description: '`ok`, or what is wrong with it.'
                              maxLength: 1024
                              type: string
                            committed:
                              description: The last entry that it knows to be committed.
                              properties:
                                index:
                                  format: int64
                                  type: integer
                                term:
                                  format: int64
                                  type: integer
                              required:
                              - index
                              - term
                              type: object
                            last:
                              description: The last entry of its log.
                              properties:
                                index:
                                  format: int64
                                  type: integer
                                term:
                                  format: int64
                                  type: integer
                              required:
                              - index
                              - term
                              type: object
                            member:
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
                        description: Leave to begin anew, for the source's disk as it is, once.
                        maxLength: 253
                        type: string
                      verdict:
                        description: '`Lossless`: nothing that was acknowledged can be missing. `LossPossible`: something may.'
                        enum:
                        - Lossless
                        - LossPossible
                        type: string
                      why:
                        description: Why something may be missing.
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
                    description: Since when no majority serves; absent while one does.
                    format: date-time
                    nullable: true
                    type: string
                type: object
              replaced:
                description: The members that failed and were replaced last, the newest at the end. Their disks are kept.
                items:
                  description: A member that failed and was replaced.
                  properties:
                    at:
                      description: When it was taken off the list of members.
                      format: date-time
                      type: string
                    because:
                      description: Why, in words.
                      maxLength: 1024
                      type: string
                    learner:
                      description: It had no vote yet. `spec.replacement.maxPerHour` counts such members apart from the others.
                      type: boolean
                    member:
                      description: Its name, which its disk bears as well.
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
                description: Voting members that the cluster has now; what `kubectl scale` and autoscalers read.
                format: int32
                type: integer
              selector:
                description: The label selector of the members' Pods.
                maxLength: 512
                nullable: true
                type: string
              timing:
                description: In timing mode Auto, what the operator has set; absent while the spec's own values hold.
                nullable: true
                properties:
                  decidedAt:
                    description: When they were decided on; they stay for a day at least.
                    format: date-time
                    type: string
                  electionTimeoutMs:
                    description: Milliseconds.
                    format: int32
                    type: integer
                  heartbeatIntervalMs:
                    description: Milliseconds.
                    format: int32
                    type: integer
                required:
                - decidedAt
                - electionTimeoutMs
                - heartbeatIntervalMs
                type: object
              version:
                description: The version that the members run; empty while they differ.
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
        - messageExpression: '''metadata.name is %s, %d characters: must be at most 40, since members and Services are named after it''.format([self.metadata.name, self.metadata.name.size()])'
          reason: FieldValueInvalid
          rule: self.metadata.name.size() <= 40
        - messageExpression: '''metadata.name is '' + self.metadata.name + '': must begin with a letter and hold only lower-case letters, digits and dashes, since it becomes a DNS label'''
          reason: FieldValueInvalid
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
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
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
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
# To know a drained or lost node, and whether volumes can grow. Without it a cluster goes on as if nodes
# were never drained, and disks keep their size.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: kvorum-operator-nodes
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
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
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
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
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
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
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kvorum-operator
subjects:
  - kind: ServiceAccount
    name: kvorum-operator
    namespace: kvorum-system

---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kvorum-operator-nodes
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: kvorum-operator-nodes
subjects:
  - kind: ServiceAccount
    name: kvorum-operator
    namespace: kvorum-system

---
# In the operator's own namespace: the Lease that says which replica works.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: kvorum-operator-lease
  namespace: kvorum-system
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [get, create, patch]

---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: kvorum-operator-lease
  namespace: kvorum-system
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: kvorum-operator-lease
subjects:
  - kind: ServiceAccount
    name: kvorum-operator
    namespace: kvorum-system

---
apiVersion: v1
kind: Service
metadata:
  name: kvorum-operator-metrics
  namespace: kvorum-system
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
spec:
  selector:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
  ports:
    - name: metrics
      port: 8080
      targetPort: metrics

---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: kvorum-operator
  namespace: kvorum-system
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kvorum-operator
      app.kubernetes.io/instance: kvorum-operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kvorum-operator
        app.kubernetes.io/instance: kvorum-operator
        app.kubernetes.io/version: "0.2.0"
        app.kubernetes.io/component: operator
        app.kubernetes.io/part-of: kvorum
    spec:
      serviceAccountName: kvorum-operator
      # Long enough to finish the step in hand and to give the Lease back.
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
# A cluster whose spec.deletionProtection is true is not deleted, by nobody and by no deletion of its namespace; only with the
# KvorumCluster kind itself, which Kubernetes asks nobody about.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-deletion-protection
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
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
# Whoever writes an even size is told what it is worth; it is carried out all the same.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: kvorum-operator-even-size
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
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
      messageExpression: "'spec.replicas is ' + string(object.spec.replicas) + ': no more failures are survived than with one member less; an odd number serves better'"
      message: "spec.replicas is even: no more failures are survived than with one member less; an odd number serves better"

---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-deletion-protection
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
spec:
  policyName: kvorum-operator-deletion-protection
  validationActions: [Deny]

---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: kvorum-operator-even-size
  labels:
    app.kubernetes.io/name: kvorum-operator
    app.kubernetes.io/instance: kvorum-operator
    app.kubernetes.io/version: "0.2.0"
    app.kubernetes.io/component: operator
    app.kubernetes.io/part-of: kvorum
spec:
  policyName: kvorum-operator-even-size
  validationActions: [Warn]
