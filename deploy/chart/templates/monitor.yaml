{{- if and (eq .Values.monitoring "prometheus") (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "predis.labels" . | nindent 6 }}
  endpoints:
    - port: metrics
      scheme: https
      tlsConfig:
        serverName: member.predis.internal
        ca:
          secret: {name: {{ .Values.tlsSecret | quote }}, key: ca.crt}
{{- end }}
