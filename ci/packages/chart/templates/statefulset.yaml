{{- include "plimsoll.checkValues" . }}
{{- include "plimsoll.checkRemovedBrokers" . }}
{{- $name := include "plimsoll.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "plimsoll.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-brokers
  # No pod is ready before a majority of the controllers runs. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy }}
  selector:
    matchLabels:
      {{- include "plimsoll.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "plimsoll.selector" . | fromYaml) (default dict .Values.podLabels) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      automountServiceAccountToken: false
      # The variables of a service named kafka-… would be read as properties.
      enableServiceLinks: false
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $field := list "priorityClassName" "serviceAccountName" "nodeSelector" "tolerations" "topologySpreadConstraints" }}
      {{- with get $.Values $field }}
      {{ $field }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      affinity:
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "plimsoll.selector" . | nindent 20 }}
        {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: kafka
          image: {{ printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [plimsoll, container]
          args:
            - --config=/etc/plimsoll/nodes/$(KAFKA_NODE_ID).properties
            - --
            {{- range .Values.formatOptions }}
            - {{ replace "$" "$$" . | toJson }}
            {{- end }}
          env:
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            {{- range $variable, $key := dict "CLUSTER_ID" "clusterId" "KAFKA_CONTROLLER_QUORUM_VOTERS" "voters" "KAFKA_METADATA_LOG_DIR" "metadataDirectory" }}
            - name: {{ $variable }}
              valueFrom:
                configMapKeyRef: {name: {{ $name }}-identity, key: {{ $key }}}
            {{- end }}
            {{- include "plimsoll.variables" . | trim | nindent 12 }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: tcp-internal, containerPort: 9091}
            - {name: tcp-client, containerPort: 9092}
            - {name: tcp-controller, containerPort: 9093}
            - {name: metrics, containerPort: 9404}
          # Both pass with a full disk. The first also passes during log recovery, so no startup probe is needed.
          livenessProbe:
            httpGet: {path: /health/live, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health/ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: nodes, mountPath: /etc/plimsoll/nodes, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
            {{- end }}
            {{- range .Values.volumes }}
            - {name: {{ quote .name }}, mountPath: {{ include "plimsoll.logDirectory" . | dir }}}
            {{- end }}
      volumes:
        - name: nodes
          configMap: {name: {{ $name }}-nodes}
        {{- with .Values.tls.secretName }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
  volumeClaimTemplates:
    {{- range .Values.volumes }}
    # The API server refuses any change here, so the claims have no label with a version.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ quote .name }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- if hasKey . "storageClass" }}
        storageClassName: {{ quote .storageClass }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .size }}}
    {{- end }}
