{{- if .Values.monitoring.dashboard }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "plimsoll.monitoringMetadata" (list . "-dashboard") | nindent 2 }}
    grafana_dashboard: {{ get (default dict .Values.monitoring.labels) "grafana_dashboard" | default "1" | quote }}
data:
  plimsoll.json: {{ .Files.Get "monitoring/dashboard.json" | required "the chart lacks monitoring/dashboard.json: copy it with `helm package`" | toJson }}
{{- end }}
