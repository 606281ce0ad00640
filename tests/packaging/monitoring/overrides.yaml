watchNamespaces: [prod, staging]
monitoring:
  alerts:
    alertLabels: {team: storage}
    overrides:
      KvorumNoLeader: {enabled: false}
      KvorumQuotaNearlyFull: {threshold: 50, for: 1m, labels: {severity: info}}
