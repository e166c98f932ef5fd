{{- /* The policy is set first, so that a new log never runs under another one. */}}
{{- range $weight, $setting := list "appendfsync" "appendonly" }}
{{- with get $.Values $setting }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-{{ $setting }}
  namespace: {{ $.Release.Namespace | quote }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-weight: {{ add1 $weight | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    {{- include "predis.unchecked" $ | nindent 4 }}
spec:
  # Without `helm --wait`, the first attempts run before the nodes are ready.
  backoffLimit: 6
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: {{ $.Release.Name | quote }}
    spec:
      {{- include "predis.pod" $ | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: config
          image: {{ include "predis.image" $ }}
          {{- include "predis.container" $ | nindent 10 }}
          args:
            - ctl
            {{- include "predis.clientArgs" $ | nindent 12 }}
            - config
            - set
            - {{ $setting }}
            - {{ . | quote }}
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {cpu: 500m, memory: 128Mi}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ $.Values.rollout.tokenSecret | quote }}}
              - secret: {name: {{ $.Values.tlsSecret | quote }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- end }}
