apiVersion: v2
name: statefulset
description: Real etcd, with the object names and labels that Bitnami's chart uses. The source of the migration test.
version: 1.0.0
