{{- $monitoring := .Values.monitoring }}
{{- if and (or $monitoring.alerts $monitoring.strimziNames) (not $monitoring.podMonitor) }}
{{- fail "monitoring.alerts and monitoring.strimziNames need monitoring.podMonitor, whose job their rules select" }}
{{- end }}
{{- $groups := list }}
{{- range $file, $isWanted := dict "alerts.yml" $monitoring.alerts "strimzi.yml" $monitoring.strimziNames }}
{{- if $isWanted }}
{{- $text := $.Files.Get (print "monitoring/" $file) | required (printf "the chart lacks monitoring/%s: copy it with `helm package`" $file) }}
{{- $groups = concat $groups (fromYaml $text).groups }}
{{- end }}
{{- end }}

{{- /* Each selector is limited to this release, or two releases would both raise every alert and record every series. */}}
{{- $matcher := printf "job=%q" (include "plimsoll.job" .) }}
{{- range $groups }}
{{- range $rule := .rules }}
{{- $limited := regexReplaceAll "\\b(plimsoll_\\w+|up)\\b" $rule.expr (printf "${1}{%s}" $matcher) }}
{{- $_ := set $rule "expr" (replace (print $matcher "}{") (print $matcher ", ") $limited) }}
{{- if and $monitoring.manualUrl $rule.annotations }}
{{- $url := replace "file:///usr/share/doc/plimsoll" (trimSuffix "/" $monitoring.manualUrl) $rule.annotations.runbook_url }}
{{- $_ := set $rule.annotations "runbook_url" $url }}
{{- end }}
{{- end }}
{{- end }}

{{- if $groups }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "plimsoll.monitoringMetadata" (list . "") | nindent 2 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
