{{- if and (eq .Values.monitoring "prometheus") (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
{{- /* `helm upgrade --reuse-values` does not supply the defaults of values that an earlier chart lacked. */}}
{{- $monitor := .Values.serviceMonitor | default dict }}
{{- $rule := .Values.prometheusRule | default dict }}
{{- $labels := merge (dict) ($monitor.labels | default dict) (include "predis.labels" . | fromYaml) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ toJson $labels }}
spec:
  # The alert rules expect job="predis".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "predis.labels" . | nindent 6 }}
  endpoints:
    - port: metrics
      scheme: https
      {{- with $monitor.interval }}
      interval: {{ . }}
      {{- end }}
      tlsConfig:
        serverName: member.predis.internal
        ca:
          secret: {name: {{ .Values.tlsSecret | quote }}, key: ca.crt}
{{- if $rule.enabled }}
{{- /* Deployments share a Prometheus. Unscoped rules would fire once for each, and one's metrics would hide another's outage. */}}
{{- $scope := printf `job="predis", namespace=%q, service="%s-nodes"` .Release.Namespace .Release.Name }}
{{- $alerts := .Files.Get "alerts.yml" | fromYaml }}
{{- range $alerts.groups }}
{{- range .rules }}
{{- $_ := set . "expr" (.expr | replace `job="predis"` $scope | replace `job=~".*"` $scope) }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ merge (dict) ($rule.labels | default dict) $labels | toJson }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
{{- end }}
