{{/* The key store and the trust store in the mounted Secret. */}}
{{- define "plimsoll.storeProperties" -}}
ssl.truststore.type: PEM
ssl.truststore.location: /etc/kafka/secrets/ca.crt
ssl.keystore.type: PEM
{{- if .Values.tls.combinedPem }}
ssl.keystore.location: /etc/kafka/secrets/{{ .Values.tls.combinedPem }}
{{- else }}
config.providers.tls.class: org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.tls.param.allowed.paths: /etc/kafka/secrets
ssl.keystore.key: ${tls:/etc/kafka/secrets:tls.key}
ssl.keystore.certificate.chain: ${tls:/etc/kafka/secrets:tls.crt}
{{- end }}
{{- end }}

{{/* The properties that follow from the values, and that `config` may not set. */}}
{{- define "plimsoll.fixedProperties" -}}
{{- $tls := .Values.tls }}
{{- $internal := ternary "SSL" "PLAINTEXT" (ne $tls.secretName "") }}
{{- $client := ternary $internal "SASL_SSL" (empty .Values.sasl.mechanisms) }}
{{- $directories := list }}
{{- range .Values.volumes }}
{{- $directories = append $directories (include "plimsoll.logDirectory" .) }}
{{- end }}
log.dirs: {{ join "," $directories }}
metrics.listener: 0.0.0.0:9404
controller.listener.names: CONTROLLER
inter.broker.listener.name: INTERNAL
listener.security.protocol.map: CLIENT:{{ $client }},INTERNAL:{{ $internal }},CONTROLLER:{{ $internal }}
controlled.shutdown.wait.ms: "{{ mul (sub .Values.terminationGracePeriodSeconds 60) 1000 }}"
{{- with .Values.sasl.mechanisms }}
sasl.enabled.mechanisms: {{ join "," . }}
{{- end }}
{{- if $tls.secretName }}
listener.name.client.ssl.client.auth: {{ $tls.clientAuth }}
listener.name.internal.ssl.client.auth: required
listener.name.controller.ssl.client.auth: required
{{ include "plimsoll.storeProperties" . }}
{{- end }}
{{- end }}

{{/* The properties that `config` may override. */}}
{{- define "plimsoll.defaultProperties" -}}
{{- $factor := min 3 .Values.replicas }}
{{- $minIsr := max 1 (sub $factor 1) }}
default.replication.factor: {{ $factor }}
offsets.topic.replication.factor: {{ $factor }}
transaction.state.log.replication.factor: {{ $factor }}
share.coordinator.state.topic.replication.factor: {{ $factor }}
min.insync.replicas: {{ $minIsr }}
transaction.state.log.min.isr: {{ $minIsr }}
share.coordinator.state.topic.min.isr: {{ $minIsr }}
{{- end }}

{{/* Takes a key, and gives the variable from which `plimsoll container` reads it. */}}
{{- define "plimsoll.variableName" -}}
KAFKA_{{ . | replace "_" "__" | replace "-" "___" | replace "." "_" | upper }}
{{- end }}

{{/*
Takes a property's value. Helm reads numbers as floats, which only toJson prints without an exponent. Text is escaped
for the broker, which reads it as a properties file would, and then for Kubernetes, which expands $(NAME).
*/}}
{{- define "plimsoll.variableValue" -}}
{{- if kindIs "string" . }}
{{- . | replace "\\" "\\\\" | replace "\r" "\\r" | replace "$" "$$" | toJson }}
{{- else }}
{{- toJson . | quote }}
{{- end }}
{{- end }}

{{/* The properties that all pods share, as variables. So a change restarts the pods, and a rollback undoes it. */}}
{{- define "plimsoll.variables" -}}
{{- $properties := include "plimsoll.defaultProperties" . | fromYaml }}
{{- range $source := list .Values.config (include "plimsoll.fixedProperties" . | fromYaml) }}
{{- range $key, $value := $source }}
{{- $_ := set $properties $key $value }}
{{- end }}
{{- end }}
{{- if hasKey $properties "config.providers.tls.class" }}
{{- $_ := set $properties "config.providers" (list "tls" (get $properties "config.providers") | compact | join ",") }}
{{- end }}
{{- $overridden := dict }}
{{- range .Values.env }}
{{- $_ := set $overridden .name true }}
{{- end }}
{{- range $key, $value := $properties }}
{{- $name := include "plimsoll.variableName" $key }}
{{- if not (hasKey $overridden $name) }}
- name: {{ $name }}
  value: {{ include "plimsoll.variableValue" $value }}
{{- end }}
{{- end }}
{{- end }}
