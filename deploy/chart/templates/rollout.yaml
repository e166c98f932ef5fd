{{- with .Values.rollout }}
{{- if .to }}
{{- $_ := required "rollout.to must name an entry of groups" (get $.Values.groups .to) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-rollout
  namespace: {{ $.Release.Namespace | quote }}
  annotations:
    helm.sh/hook: post-upgrade
    {{- include "predis.unchecked" $ | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/instance: {{ $.Release.Name | quote }}
    spec:
      {{- include "predis.pod" $ | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: rollout
          image: {{ (required "rollout.from must name an entry of groups" (get $.Values.groups .from)).image | quote }}
          {{- include "predis.container" $ | nindent 10 }}
          args:
            - ctl
            {{- include "predis.clientArgs" $ | nindent 12 }}
            - rollouts
            - start
            {{- range $flag, $value := omit . "tokenSecret" }}
            - --{{ $flag }}={{ $value }}
            {{- end }}
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {cpu: 500m, memory: 128Mi}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ .tokenSecret | quote }}}
              - secret: {name: {{ $.Values.tlsSecret | quote }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- end }}
