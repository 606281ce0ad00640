apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "kvorum.fullname" . }}
  namespace: {{ include "kvorum.namespace" . | quote }}
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "kvorum.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kvorum.mergeLabels" (list . .Values.podLabels) | nindent 8 }}
        # The NetworkPolicies of clusters admit this label.
        kvorum.dev/operator: "true"
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "kvorum.serviceAccount" . }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      # Allows time to finish the current reconcile and release the Lease.
      terminationGracePeriodSeconds: 30
      securityContext:
        {{- $context := .Values.podSecurityContext }}
        {{- if kindIs "invalid" $context }}
        {{- $context = dict "runAsUser" 65532 "runAsGroup" 65532 }}
        {{- end }}
        {{- $defaults := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
        {{- mergeOverwrite $defaults $context | toYaml | nindent 8 }}
      containers:
        - name: operator
          image: {{ include "kvorum.image" (list .Values.image .Chart.AppVersion) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - run
            {{- with .Values.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: KVORUM_SERVER_IMAGE
              value: {{ include "kvorum.image" (list .Values.serverImage .Chart.AppVersion) }}
            - name: KVORUM_IMAGE_PULL_POLICY
              value: {{ .Values.serverImage.pullPolicy }}
            - name: KVORUM_WATCH_NAMESPACES
              value: {{ join "," .Values.watchNamespaces | quote }}
            - name: KVORUM_LISTEN_ADDRESS
              value: 0.0.0.0:8080
            - name: KVORUM_LEASE_NAME
              value: {{ include "kvorum.fullname" . }}
            - name: KVORUM_LOG_LEVEL
              value: {{ .Values.log.level | quote }}
            - name: KVORUM_LOG_FORMAT
              value: {{ .Values.log.format }}
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: metrics
              containerPort: 8080
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 1
            failureThreshold: 30
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- $defaults = dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
            {{- mergeOverwrite $defaults (default dict .Values.securityContext) | toYaml | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      tolerations:
        {{- include "kvorum.tolerations" .Values.tolerations | nindent 8 }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints:
        {{- toYaml . | nindent 8 }}
      {{- end }}
