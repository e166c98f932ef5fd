{{- include "predis.load" . }}
{{- with .Values.console }}
{{- $tokenSecret := dict "root" $ "name" $.predis.secrets.console }}
{{- if and .enabled (not (include "predis.isSecretMissing" $tokenSecret)) }}
{{- $name := print $.predis.name "-console" }}
{{- $object := dict "root" $ "name" $name "kind" "console" }}
{{- $labels := include "predis.selector" (list $ "console") }}
apiVersion: v1
kind: Service
{{ include "predis.metadata" (merge (dict "labels" (dict "predis/job" "predis-console")) $object) }}
spec:
  {{- include "predis.service" $ | nindent 2 }}
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: {{ if .tlsSecret }}https{{ else }}http{{ end }}, port: 8889}
    - {name: metrics, port: 9090}
{{- if $.Values.networkPolicy.enabled }}
---
# Adds to the release's policy, under which only `kubectl port-forward` reaches the console, and scrapers its metrics.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "predis.metadata" $object }}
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
{{- end }}
{{- with .config }}
---
apiVersion: v1
kind: ConfigMap
{{ include "predis.metadata" $object }}
data:
  ops.toml: {{ toJson . }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "predis.metadata" (merge (dict "annotations" (include "predis.unchecked" $ | fromYaml)) $object) }}
spec:
  serviceName: {{ $name }}
  replicas: 1
  # With the default policy, a pod that never became ready would block the update that fixes it.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    {{- $annotations := dict "predis/secret-version" (include "predis.secretVersion" $tokenSecret) }}
    {{- $_ := set $annotations "predis/config-version" (sha256sum .config) }}
    {{- include "predis.serviceMetadata" (merge (dict "annotations" $annotations) $object) | nindent 4 }}
    spec:
      {{- include "predis.pod" $object | nindent 6 }}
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
            - --listen={{ $.predis.listen }}:8889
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
            - {name: PREDIS_CONSOLE_METRICS, value: "{{ $.predis.listen }}:9090"}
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
        {{- include "predis.clientVolume" (list $ "console" "token") | nindent 8 }}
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
