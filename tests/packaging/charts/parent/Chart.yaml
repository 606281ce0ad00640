apiVersion: v2
name: parent
description: A test application that uses etcd as the charts built on Bitnami's do. The tests copy a dependency into charts/.
version: 1.0.0
dependencies:
  - {name: kvorum-etcd, alias: etcd, version: "*", condition: etcd.enabled}
