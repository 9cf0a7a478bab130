{{/* Pods, claims and the container are named as Strimzi names them, so that alerts on the kubelet's metrics still match. */}}
{{- define "plimsoll.name" -}}
{{ .Release.Name }}-kafka
{{- end }}

{{/* A pod's address is its name, a dot and this. */}}
{{- define "plimsoll.domain" -}}
{{ include "plimsoll.name" . }}-brokers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The Prometheus job. The alerts expect one for each cluster, with "plimsoll" in its name. */}}
{{- define "plimsoll.job" -}}
plimsoll/{{ .Release.Namespace }}/{{ .Release.Name }}
{{- end }}

{{- define "plimsoll.selector" -}}
app.kubernetes.io/name: plimsoll
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "plimsoll.labels" -}}
{{ include "plimsoll.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* Takes the root context and the suffix of the object's name. */}}
{{- define "plimsoll.metadata" -}}
{{- $root := first . -}}
name: {{ include "plimsoll.name" $root }}{{ last . }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "plimsoll.labels" $root | nindent 2 }}
{{- end }}

{{- define "plimsoll.monitoringMetadata" -}}
{{ include "plimsoll.metadata" . }}
{{- with omit (default dict (first .).Values.monitoring.labels) "grafana_dashboard" }}
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* Takes an entry of `volumes`. The log directory is below the mount point, which may hold lost+found. */}}
{{- define "plimsoll.logDirectory" -}}
/var/lib/kafka/{{ .name }}/log
{{- end }}
