replicaCount: 3
clusterDomain: cluster.local
service: {port: 2379}
auth: {rbac: {create: true}}
