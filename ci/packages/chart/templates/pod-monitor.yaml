{{- if .Values.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- include "plimsoll.monitoringMetadata" (list . "") | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "plimsoll.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ include "plimsoll.job" . }}}
        # A pod's address changes at each restart, which would start new series.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- if .Values.monitoring.strimziNames }}
        - {action: replace, targetLabel: kubernetes_pod_name, sourceLabels: [__meta_kubernetes_pod_name]}
        - {action: replace, targetLabel: strimzi_io_cluster, replacement: {{ quote .Release.Name }}}
        - {action: replace, targetLabel: strimzi_io_name, replacement: {{ include "plimsoll.name" . }}}
        {{- end }}
{{- end }}
