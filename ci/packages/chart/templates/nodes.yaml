{{- /*
The properties that differ between pods, one file for each. They are not in the pod template, so adding a pod restarts no
other. One StatefulSet has both kinds of node, because two would restart their pods at the same time.
*/}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "plimsoll.metadata" (list . "-nodes") | nindent 2 }}
data:
  {{- range until (int .Values.replicas) }}
  {{- $host := printf "%s-%d.%s" (include "plimsoll.name" $) . (include "plimsoll.domain" $) }}
  {{ . }}.properties: |
    {{- if lt . (int $.Values.controllers) }}
    process.roles=broker,controller
    advertised.listeners=CLIENT://{{ $host }}:9092,INTERNAL://{{ $host }}:9091,CONTROLLER://{{ $host }}:9093
    {{- else }}
    process.roles=broker
    advertised.listeners=CLIENT://{{ $host }}:9092,INTERNAL://{{ $host }}:9091
    {{- end }}
  {{- end }}
  {{- if .Values.tls.secretName }}
  # For the commands that an operator runs in a pod.
  client.properties: |
    security.protocol=SSL
    {{- range $key, $value := include "plimsoll.storeProperties" . | fromYaml }}
    {{ $key }}={{ $value }}
    {{- end }}
    {{- if not .Values.tls.combinedPem }}
    config.providers=tls
    {{- end }}
  {{- end }}
