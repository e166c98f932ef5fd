{{- include "predis.load" . }}
{{- if and (eq .Values.monitoring "prometheus") (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
{{- $name := .predis.name }}
{{- $monitor := .Values.serviceMonitor }}
{{- $rule := .Values.prometheusRule }}
{{- $services := .predis.services }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "predis.metadata" (dict "root" $ "name" $name "kind" "nodes" "labels" $monitor.labels) }}
spec:
  # The alert rules expect job="predis".
  jobLabel: predis/job
  selector:
    matchLabels: {{- include "predis.selector" (list $ "nodes") | nindent 6 }}
  endpoints:
    - port: metrics
      scheme: https
      {{- with $monitor.interval }}
      interval: {{ . }}
      {{- end }}
      tlsConfig:
        serverName: member.predis.internal
        ca:
          secret: {name: {{ .predis.secrets.tls | quote }}, key: ca.crt}
{{- range $services }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "predis.metadata" (dict "root" $ "name" (print $name "-" .) "kind" "nodes" "labels" $monitor.labels) }}
spec:
  # The alert rules expect job="predis-{{ . }}".
  jobLabel: predis/job
  selector:
    matchLabels: {{- include "predis.selector" (list $ .) | nindent 6 }}
  endpoints:
    - port: metrics
      {{- with $monitor.interval }}
      interval: {{ . }}
      {{- end }}
{{- end }}
{{- if $rule.enabled }}
{{- /* Deployments share a Prometheus. Unscoped rules would fire once for each, and one's metrics would hide another's outage. */}}
{{- $scope := printf `job="predis", namespace=%q, service="%s-nodes"` .Release.Namespace $name }}
{{- $alerts := .Files.Get "alerts.yml" | fromYaml }}
{{- $groups := list }}
{{- range $group := $alerts.groups }}
{{- /* The group of a disabled service is left out, because it would take the removal for an outage. */}}
{{- $service := trimPrefix "predis-" .name }}
{{- if or (eq .name "predis") (has $service $services) }}
{{- $job := printf `job="predis-%s"` $service }}
{{- $serviceScope := printf `%s, namespace=%q, service="%s-%s"` $job $.Release.Namespace $name $service }}
{{- range .rules }}
{{- if and (eq (get . "alert") "PredisCertificateExpires") $.predis.generates (not $.Values.tlsSecret) }}
{{- /* A certificate is renewed when a third of its lifetime is left, so only less than that is a reason to alert. */}}
{{- $seconds := min (mul 14 86400) (mul (include "predis.lifetimeMinutes" $) 10) }}
{{- $_ := set . "expr" (replace "14 * 86400" (toString $seconds) .expr) }}
{{- end }}
{{- $_ := set . "expr" (.expr | replace $job $serviceScope | replace `job="predis"` $scope | replace `job=~".*"` $scope) }}
{{- end }}
{{- $groups = append $groups $group }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "predis.metadata" (dict "root" $ "name" $name "kind" "nodes" "labels" (merge (dict) $rule.labels $monitor.labels)) }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- end }}
