{{- define "predis.labels" -}}
app.kubernetes.io/name: predis
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "predis.pod" -}}
automountServiceAccountToken: false
# Service links would inject PREDIS_* variables, which a node reads as settings.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "predis.container" -}}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "predis.unchecked" -}}
checkov.io/skip1: CKV_K8S_43=The image is the user's choice, by tag or digest
checkov.io/skip2: CKV_K8S_15=A node must be able to start while its registry is down
{{- end }}
