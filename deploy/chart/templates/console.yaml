{{- with .Values.console }}
{{- $tokenSecret := dict "root" $ "name" .tokenSecret }}
{{- if and .enabled (not (include "predis.isSecretMissing" $tokenSecret)) }}
{{- $name := print $.Release.Name "-console" }}
{{- if gt (len $name) 52 }}
{{- fail "RELEASE-console must have at most 52 characters, or Kubernetes cannot label its pod" }}
{{- end }}
{{- $labels := printf "app.kubernetes.io/name: predis-console\napp.kubernetes.io/instance: %q" $.Release.Name }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: {{ if .tlsSecret }}https{{ else }}http{{ end }}, port: 8889}
    - {name: metrics, port: 9090}
---
# Adds to the release's policy, under which only `kubectl port-forward` reaches the console, and scrapers its metrics.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
spec:
  podSelector:
    matchLabels: {{- $labels | nindent 6 }}
  policyTypes: [Ingress, Egress]
  {{- with .allowedNamespaces }}
  ingress:
    - ports: [{port: 8889}]
      from:
        - namespaceSelector:
            matchExpressions: [{key: kubernetes.io/metadata.name, operator: In, values: {{ toJson . }}}]
  {{- end }}
  {{- if and .config .egress }}
  egress: {{ toJson .egress }}
  {{- end }}
{{- with .config }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
data:
  ops.toml: {{ toJson . }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  annotations: {{- include "predis.unchecked" $ | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: 1
  # With the default policy, a pod that never became ready would block the update that fixes it.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      annotations:
        predis/secret-version: {{ include "predis.secretVersion" $tokenSecret }}
        predis/config-version: {{ .config | default "" | sha256sum | quote }}
        {{- if eq $.Values.monitoring "datadog" }}
        {{- include "predis.datadogCheck" "console" | nindent 8 }}
        {{- end }}
    spec:
      {{- include "predis.pod" $ | nindent 6 }}
      {{- with .serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      containers:
        - name: console
          image: {{ include "predis.image" $ }}
          {{- include "predis.container" $ | nindent 10 }}
          args:
            - ops
            {{- include "predis.clientArgs" $ | nindent 12 }}
            - --state=/data/ops.json
            - --listen=0.0.0.0:8889
            {{- if .tlsSecret }}
            - --console-certificate=/tls/tls.crt
            - --console-key=/tls/tls.key
            {{- else }}
            - --insecure
            {{- end }}
            {{- range .hosts }}
            - --allow-host={{ . }}
            {{- end }}
            {{- if .config }}
            - --config=/config/ops.toml
            {{- end }}
          env:
            # An older image ignores this variable, but would reject the flag.
            - {name: PREDIS_CONSOLE_METRICS, value: "0.0.0.0:9090"}
            {{- range $variable, $value := .env }}
            - {name: {{ $variable | quote }}, value: {{ replace "$" "$$" $value | quote }}}
            {{- end }}
          ports:
            - {name: console, containerPort: 8889}
            - {name: metrics, containerPort: 9090}
          # The probes do not depend on the cluster, because the console matters most while the cluster is down.
          startupProbe: {tcpSocket: {port: console}, periodSeconds: 2, failureThreshold: 150}
          livenessProbe: {tcpSocket: {port: console}, timeoutSeconds: 5}
          readinessProbe: {tcpSocket: {port: console}}
          resources:
            requests: {cpu: 100m, memory: {{ .memoryLimit }}}
            limits: {cpu: "1", memory: {{ .memoryLimit }}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            {{- if .tlsSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- if .config }}
            - {name: config, mountPath: /config, readOnly: true}
            {{- end }}
            {{- if .exporterSecret }}
            - {name: exporters, mountPath: /exporters, readOnly: true}
            {{- end }}
      volumes:
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: {{ .tokenSecret | quote }}, items: [{key: token, path: token}]}
              - secret: {name: {{ $.Values.tlsSecret | quote }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- with .tlsSecret }}
        - name: tls
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
        {{- if .config }}
        - name: config
          configMap: {name: {{ $name }}}
        {{- end }}
        {{- with .exporterSecret }}
        - name: exporters
          secret: {secretName: {{ . | quote }}, defaultMode: 0440}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ .volumeSize }}}
{{- end }}
{{- end }}
