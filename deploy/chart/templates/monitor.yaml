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
{{- $services := list }}
{{- range list "console" "trainer" }}
{{- if dig . "enabled" false $.Values.AsMap }}
{{- $services = append $services . }}
{{- end }}
{{- end }}
{{- range $services }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $.Release.Name }}-{{ . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{ toJson $labels }}
spec:
  # The alert rules expect job="predis-{{ . }}".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      app.kubernetes.io/name: predis-{{ . }}
      app.kubernetes.io/instance: {{ $.Release.Name | quote }}
  endpoints:
    - port: metrics
      {{- with $monitor.interval }}
      interval: {{ . }}
      {{- end }}
{{- end }}
{{- if $rule.enabled }}
{{- /* Deployments share a Prometheus. Unscoped rules would fire once for each, and one's metrics would hide another's outage. */}}
{{- $scope := printf `job="predis", namespace=%q, service="%s-nodes"` .Release.Namespace .Release.Name }}
{{- $alerts := .Files.Get "alerts.yml" | fromYaml }}
{{- $groups := list }}
{{- range $group := $alerts.groups }}
{{- /* The group of a disabled console or trainer is left out, because it would take the removal for an outage. */}}
{{- $service := trimPrefix "predis-" .name }}
{{- if or (eq .name "predis") (has $service $services) }}
{{- $job := printf `job="predis-%s"` $service }}
{{- $serviceScope := printf `%s, namespace=%q, service="%s-%s"` $job $.Release.Namespace $.Release.Name $service }}
{{- range .rules }}
{{- $_ := set . "expr" (.expr | replace $job $serviceScope | replace `job="predis"` $scope | replace `job=~".*"` $scope) }}
{{- end }}
{{- $groups = append $groups $group }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ merge (dict) ($rule.labels | default dict) $labels | toJson }}
spec:
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- end }}
