{{- include "predis.load" . }}
{{- if .Values.networkPolicy.enabled }}
{{- $nodes := include "predis.selector" (list $ "nodes") }}
{{- $names := list .predis.app }}
{{- range list "console" "trainer" "backup" "job" }}
{{- $names = append $names (print $.predis.app "-" .) }}
{{- end }}
{{- $clientPorts := list }}
{{- range include "predis.clientPorts" . | fromYamlArray }}
{{- $clientPorts = append $clientPorts (pick . "port") }}
{{- end }}
{{- /* The own region counts too, because its nodes also reach each other at their advertised addresses. */}}
{{- $peers := list }}
{{- range .Values.region.all }}
{{- range .cidrs }}
{{- $peers = append $peers (dict "ipBlock" (dict "cidr" .)) }}
{{- end }}
{{- end }}
# This policy applies to the pods of this chart, and not to those of a parent chart. It also lets the console, the trainer
# and the Jobs reach the nodes, and scrapers reach the metrics.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "predis.metadata" (dict "root" $ "name" .predis.name "kind" "nodes") }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: {{ toJson $names }}}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: {{ toJson $clientPorts }}
      from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: {predis-client/{{ .Release.Namespace }}: "yes"}
    - ports: [{port: 9090}]
      from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: {{ .Values.monitoringNamespace | quote }}}
    {{- if .predis.isStandalone }}
    - ports: [{port: 6381}]
      from:
        - podSelector:
            matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: {{ toJson $names }}}]
    {{- end }}
    {{- with $peers }}
    - {ports: {{ toJson $clientPorts }}, from: {{ toJson . }}}
    {{- end }}
    {{- range .Values.networkPolicy.extraIngress }}
    - {{ toJson . }}
    {{- end }}
  egress:
    - to:
        - podSelector:
            matchLabels: {{- $nodes | nindent 14 }}
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    {{- with $peers }}
    - {ports: {{ toJson $clientPorts }}, to: {{ toJson . }}}
    {{- end }}
    {{- range .Values.networkPolicy.extraEgress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
