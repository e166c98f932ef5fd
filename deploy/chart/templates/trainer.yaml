{{- with .Values.trainer }}
{{- $secret := dict "root" $ "name" .secret }}
{{- if and .enabled (not (include "predis.isSecretMissing" $secret)) }}
{{- $labels := printf "app.kubernetes.io/name: predis-trainer\napp.kubernetes.io/instance: %q" $.Release.Name }}
{{- $seeds := list }}
{{- range until (int (dig $.Values.founder "nodes" 0 $.Values.groups)) }}
{{- $pod := printf "%s-%s-%d" $.Release.Name $.Values.founder (add1 .) }}
{{- $seeds = append $seeds (printf "%s.%s-nodes.%s.svc:7379" $pod $.Release.Name $.Release.Namespace) }}
{{- end }}
# The ServiceMonitor finds the trainer through this Service.
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-trainer
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: metrics, port: 9090}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $.Release.Name }}-trainer
  namespace: {{ $.Release.Namespace | quote }}
  annotations:
    {{- include "predis.unchecked" $ | nindent 4 }}
    checkov.io/skip3: CKV_K8S_8=The trainer of an older image listens on no port
    checkov.io/skip4: CKV_K8S_9=The trainer of an older image listens on no port
spec:
  replicas: 1
  # The trainer has no probe, so a pod counts as available once it has run for this long.
  minReadySeconds: 5
  # Only one trainer can be active, so a second pod would wait for the first to end.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      annotations:
        predis/secret-version: {{ include "predis.secretVersion" $secret }}
        {{- if eq $.Values.monitoring "datadog" }}
        {{- include "predis.datadogCheck" "trainer" | nindent 8 }}
        {{- end }}
    spec:
      {{- include "predis.pod" $ | nindent 6 }}
      containers:
        - name: trainer
          image: {{ include "predis.image" $ }}
          {{- include "predis.container" $ | nindent 10 }}
          args:
            - trainer
            {{- include "predis.clientArgs" $ | nindent 12 }}
            - --key=/secrets/signing.key
            {{- range .extraArgs }}
            - {{ replace "$" "$$" . | quote }}
            {{- end }}
          env:
            # An older image ignores these variables, but would reject the flags.
            - {name: PREDIS_SEEDS, value: {{ join "," $seeds | quote }}}
            - {name: PREDIS_TRAINER_METRICS, value: "0.0.0.0:9090"}
          ports:
            - {name: metrics, containerPort: 9090}
          resources:
            requests: {cpu: 100m, memory: {{ .memoryLimit }}}
            limits: {cpu: "1", memory: {{ .memoryLimit }}}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ .secret | quote }}, items: [{key: token, path: token}, {key: signing.key, path: signing.key}]}
              - secret: {name: {{ $.Values.tlsSecret | quote }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}
{{- end }}
