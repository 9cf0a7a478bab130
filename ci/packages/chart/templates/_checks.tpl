{{/* The rules for values that the schema cannot state, or cannot explain. */}}
{{- define "plimsoll.checkValues" -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,45}$" .Release.Name) }}
{{- fail "the release's name is part of host names: use at most 46 letters, digits and hyphens, and start with a letter" }}
{{- end }}
{{- if not .Values.image.repository }}
{{- fail "image.repository is not set: build the image from the Containerfile, push it, and name it here" }}
{{- end }}
{{- if lt (int .Values.replicas) (int .Values.controllers) }}
{{- fail (printf "replicas is %d, but the first %d pods are the controllers" (int .Values.replicas) (int .Values.controllers)) }}
{{- end }}
{{- range .Values.drained }}
{{- if lt (int .) (int $.Values.replicas) }}
{{- fail (printf "drained lists broker %d, which replicas keeps: lower replicas, or take it off the list" (int .)) }}
{{- end }}
{{- end }}

{{- $names := list "nodes" "tls" }}
{{- range .Values.volumes }}
{{- if has .name $names }}
{{- fail (printf "volumes: the name %s is taken; each must differ from the others, from nodes and from tls" .name) }}
{{- end }}
{{- $names = append $names .name }}
{{- end }}

{{- $tls := .Values.tls }}
{{- if and (not $tls.secretName) (or $tls.combinedPem (ne $tls.clientAuth "none") .Values.sasl.mechanisms) }}
{{- fail "tls.combinedPem, tls.clientAuth and sasl.mechanisms need tls.secretName; without it the listeners are open" }}
{{- end }}
{{- include "plimsoll.checkProperties" . }}
{{- end }}

{{- define "plimsoll.checkProperties" -}}
{{- $fixed := concat (include "plimsoll.fixedProperties" . | fromYaml | keys) (list
  "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" "log.dir" "metadata.log.dir"
  "controller.quorum.voters" "controller.quorum.bootstrap.servers" "security.inter.broker.protocol"
  "sasl.enabled.mechanisms" "ssl.client.auth" "listener.name.client.ssl.client.auth"
  "ssl.keystore.location" "ssl.keystore.key" "ssl.keystore.certificate.chain") }}
{{- range $key, $value := .Values.config }}
{{- if not (regexMatch "^[a-z0-9]+([._-][a-z0-9]+)*$" $key) }}
{{- fail (printf "config: %q is not a key; use lowercase words, joined by one dot, hyphen or underscore" $key) }}
{{- end }}
{{- if has $key $fixed }}
{{- fail (printf "config: the chart sets %s from its other values" $key) }}
{{- end }}
{{- if and (not (kindIs "string" $value)) (regexMatch "^-?[0-9]{16}|e[+-]" (toJson $value)) }}
{{- fail (printf "config: Helm may round the number in %s; put it in quotes, or use --set-string" $key) }}
{{- end }}
{{- end }}

{{- $variables := list "CLUSTER_ID" }}
{{- range $fixed }}
{{- $variables = append $variables (include "plimsoll.variableName" .) }}
{{- end }}
{{- range .Values.env }}
{{- if has .name $variables }}
{{- fail (printf "env: the chart sets %s from its other values" .name) }}
{{- end }}
{{- end }}

{{- $given := keys (default dict .Values.config) }}
{{- range .Values.env }}
{{- $given = append $given .name }}
{{- end }}
{{- range $given }}
{{- if and (regexMatch "^(.*\\.)?sasl\\.|^KAFKA(_.*)?_SASL_" .) (not $.Values.sasl.mechanisms) }}
{{- fail (printf "%s is set, but sasl.mechanisms is empty, so clients would not have to log in" .) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Refuses to remove a broker that may hold replicas, as an upgrade that omits `replicas` would. */}}
{{- define "plimsoll.checkRemovedBrokers" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "plimsoll.name" .) }}
{{- $drained := dict }}
{{- range $.Values.drained }}
{{- $_ := set $drained (toString (int .)) true }}
{{- end }}
{{- range untilStep (int $.Values.replicas) (int .spec.replicas) 1 }}
{{- if not (hasKey $drained (toString .)) }}
{{- fail (printf "replicas is %d, which removes broker %d: run `plimsoll broker drain %d`, and then list it in drained" (int $.Values.replicas) . .) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
