apiVersion: v2
name: kvorum-operator
description: Runs etcd-compatible clusters on Kubernetes, changed one member at a time and never below quorum
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.33.0-0"
keywords: [etcd, raft, operator, kvorum]
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Basic Install
