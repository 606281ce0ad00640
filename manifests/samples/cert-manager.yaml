# Certificates from two existing cert-manager Issuers, with an extra name for the load balancer.
apiVersion: kvorum.dev/v1alpha1
kind: KvorumCluster
metadata:
  name: cert-manager
spec:
  autoCompaction:
    retention: 8h
  tls:
    certManager:
      issuerRef:
        name: client-ca
      peerIssuerRef:
        name: peer-ca
    dnsNames: [db.example.com]
  service:
    type: LoadBalancer
    loadBalancerSourceRanges: [10.0.0.0/8]
