monitoring:
  podMonitor: {enabled: true, interval: 2s}
  alerts: {enabled: true, runbookBaseUrl: "https://example.com/docs/"}
  dashboard: {enabled: true}
