{{- $etcd := include "common.names.fullname" .Subcharts.etcd }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {client: {{ .Release.Name }}}
  template:
    metadata:
      labels: {client: {{ .Release.Name }}}
    spec:
      terminationGracePeriodSeconds: 1
      securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        # Becomes ready only once it can write through the Service, with the password from the Secret.
        - name: client
          image: localhost/client:1
          command: [sh, -c, 'while :; do etcdctl put "$PREFIX/$HOSTNAME" "$(date)" && touch /tmp/wrote; sleep 1; done']
          readinessProbe: {exec: {command: [test, -e, /tmp/wrote]}, periodSeconds: 2, timeoutSeconds: 10}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          env:
            - {name: PREFIX, value: {{ .Values.etcd.prefix | quote }}}
            - name: ETCDCTL_ENDPOINTS
              value: {{ $etcd }}.{{ .Release.Namespace }}.svc.{{ .Values.etcd.clusterDomain }}:{{ .Values.etcd.service.port }}
            {{- if .Values.etcd.auth.rbac.create }}
            - {name: ETCDCTL_USER, value: root}
            - name: ETCDCTL_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ $etcd }}, key: etcd-root-password}}
            {{- end }}
