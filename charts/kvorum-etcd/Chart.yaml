apiVersion: v2
name: kvorum-etcd
description: An etcd-compatible cluster with its own operator, as a replacement for Bitnami's etcd chart
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.31.0-0"
keywords: [etcd, raft, kvorum]
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
