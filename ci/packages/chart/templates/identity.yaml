{{- /*
What formatting has fixed. The pods read it from an immutable ConfigMap, so it also stays as it is under tools that only
apply the output of `helm template`, where `lookup` finds nothing.
*/}}
{{- $name := include "plimsoll.name" . }}
{{- $installed := (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-identity")).data | default dict }}
{{- $derivedId := printf "%s/%s" .Release.Namespace .Release.Name | sha256sum | trunc 16 | b64enc | trimSuffix "==" }}
{{- $voters := list }}
{{- range until (int .Values.controllers) }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" . $name . (include "plimsoll.domain" $)) }}
{{- end }}
{{- $identity := dict
  "clusterId" (coalesce .Values.clusterId $installed.clusterId $derivedId)
  "voters" (join "," $voters)
  "metadataDirectory" (include "plimsoll.logDirectory" (first .Values.volumes)) }}
{{- $sources := dict "clusterId" "clusterId" "voters" "controllers and clusterDomain" "metadataDirectory" "the name of the first volume" }}
{{- range $key, $value := $installed }}
{{- if ne $value (get $identity $key) }}
{{- fail (printf "%s cannot change after the installation, which has %s=%s" (get $sources $key) $key $value) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "plimsoll.metadata" (list . "-identity") | nindent 2 }}
  annotations:
    # The claims outlive the release, and a later installation must match them.
    helm.sh/resource-policy: keep
immutable: true
data:
  {{- toYaml $identity | nindent 2 }}
