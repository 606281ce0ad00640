apiVersion: v2
name: kvorum-operator
description: Operator for etcd-compatible clusters, with quorum-safe scaling, rolling updates and disaster recovery
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.31.0-0"
keywords: [etcd, raft, operator, kvorum]
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Basic Install
