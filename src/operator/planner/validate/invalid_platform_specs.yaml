# Invalid specs, by a part of their error message. The Kubernetes tests also send them to the real API server.
"spec.pod.labels has the invalid key a b": {pod: {labels: {a b: c}}}
"spec.service.annotations has the invalid key a/b/c": {service: {annotations: {a/b/c: d}}}
"spec.storage.annotations sets kvorum.dev/retired": {storage: {annotations: {kvorum.dev/retired: "true"}}}
"spec.pod.sidecars[0].imagee": {pod: {sidecars: [{name: a, imagee: b}]}}
"spec.pod.sidecars[0].args": {pod: {sidecars: [{name: a, image: b, args: text}]}}
"container a has no image": {pod: {sidecars: [{name: a}]}}
"has the name member: the operator uses": {pod: {sidecars: [{name: member, image: b}]}}
"has the name A_1: use lowercase": {pod: {initContainers: [{name: A_1, image: b}]}}
"both use the name a": {pod: {sidecars: [{name: a, image: b}], initContainers: [{name: a, image: b}]}}
"container a must always restart": {pod: {sidecars: [{name: a, image: b, restartPolicy: Never}]}}
"spec.pod.sidecars mounts the unknown volume typo":
  pod:
    sidecars:
    - {name: a, image: b}
    - {name: c, image: b, volumeMounts: [{name: data, mountPath: /d}, {name: typo, mountPath: /t}]}
"spec.pod.volumeMounts mounts the unknown volume typo": {pod: {volumeMounts: [{name: typo, mountPath: /t}]}}
"spec.pod.volumes[0].emptydir": {pod: {volumes: [{name: a, emptydir: {}}]}}
"has the name data: the operator uses": {pod: {volumes: [{name: data}]}}
"has the name a: names must be unique": {pod: {volumes: [{name: a}, {name: a}]}}
"has the mountPath /var/lib/kvorum/data":
  pod: {volumes: [{name: a}], volumeMounts: [{name: a, mountPath: /var/lib/kvorum/data}]}
"spec.service.nodePort is set, but the type is ClusterIP": {service: {nodePort: 30000}}
"loadBalancerSourceRanges has the range all": {service: {type: LoadBalancer, loadBalancerSourceRanges: [all]}}
"each entry of spec.networkPolicy.clients needs": {networkPolicy: {clients: [{}]}}
"spec.networkPolicy.metrics has the range 10.0.0.1": {networkPolicy: {metrics: [{ipBlock: {cidr: 10.0.0.1}}]}}
"spec.storage.quota is 2: must be a quantity of at least 1Mi": {storage: {quota: "2"}}
"spec.storage.quota is 3Gi: must be at most half": {storage: {quota: 3Gi}}
"aliases has the name 1st: use lowercase": {service: {aliases: [{name: 1st}]}}
"aliases has the name etcd: names must be unique": {service: {aliases: [{name: etcd}, {name: etcd, port: 4001}]}}
"aliases has the memberPrefix a.b: use lowercase": {service: {aliases: [{name: etcd, memberPrefix: a.b}]}}
"etcd has a memberPrefix, so its port must be 2379": {service: {aliases: [{name: etcd, memberPrefix: a, port: 4001}]}}
