{{- include "predis.load" . }}
{{- with .Values.backup }}
{{- if .to }}
{{- $object := dict "root" $ "name" (print $.predis.name "-backup") "kind" "backup" }}
{{- $labels := include "predis.selector" (list $ "backup") }}
{{ include "predis.metricsService" $object }}
{{- if and $.Values.networkPolicy.enabled .egress }}
---
# Adds the object store to the release's policy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "predis.metadata" $object }}
spec:
  podSelector:
    matchLabels: {{- $labels | nindent 6 }}
  policyTypes: [Egress]
  egress: {{ toJson .egress }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "predis.metadata" (merge (dict "annotations" (include "predis.unchecked" $ | fromYaml)) $object) }}
spec:
  replicas: 1
  # Two schedulers would each take a backup.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    {{- $annotations := dict "predis/secret-version" (include "predis.secretVersion" (dict "root" $ "name" $.predis.secrets.backup)) }}
    {{- with .credentialsSecret }}
    {{- $_ := set $annotations "predis/credentials-version" (include "predis.secretVersion" (dict "root" $ "name" .)) }}
    {{- end }}
    {{- include "predis.serviceMetadata" (merge (dict "annotations" $annotations "labels" .podLabels) $object) | nindent 4 }}
    spec:
      {{- include "predis.pod" $object | nindent 6 }}
      {{- with .serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      containers:
        - name: backup
          image: {{ include "predis.image" $ }}
          {{- include "predis.container" $ | nindent 10 }}
          args:
            - ctl
            - backup
            - schedule
            - {{ print "--to=" .to | replace "$" "$$" | quote }}
            - --every={{ .every }}
            - --keep={{ int .keep }}
            - --metrics={{ $.predis.listen }}:9090
          {{- with .credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ . | quote }}}
          {{- end }}
          env:
            # As variables, these also serve a `predis ctl backup restore` that is run in this pod.
            - {name: PREDIS_ADDR, value: "{{ $.predis.name }}.{{ $.Release.Namespace }}.svc:7379"}
            - {name: PREDIS_TLS_CA, value: /secrets/ca.crt}
            - {name: PREDIS_TOKEN_FILE, value: /secrets/token}
            {{- range $variable, $value := .env }}
            - {name: {{ $variable | quote }}, value: {{ replace "$" "$$" $value | quote }}}
            {{- end }}
          ports:
            - {name: metrics, containerPort: 9090}
          # The probes do not depend on the backups, because the metrics must stay reachable while those fail.
          livenessProbe: {tcpSocket: {port: metrics}, initialDelaySeconds: 10, timeoutSeconds: 5}
          readinessProbe: {tcpSocket: {port: metrics}}
          resources:
            requests: {cpu: 100m, memory: {{ .memoryLimit }}}
            limits: {cpu: "1", memory: {{ .memoryLimit }}}
          volumeMounts:
            - {name: secrets, mountPath: /secrets, readOnly: true}
            - {name: spool, mountPath: /tmp}
      volumes:
        # Writes that arrive during a backup are spooled here.
        - {name: spool, emptyDir: {}}
        {{- include "predis.clientVolume" (list $ "backup" "token") | nindent 8 }}
{{- end }}
{{- end }}
