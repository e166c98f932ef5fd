{{- include "predis.load" . }}
{{- $name := .predis.name }}
{{- $selector := include "predis.selector" (list $ "nodes") }}
# A headless Service gives each pod a DNS name, even before the pod is ready. Nodes use these names to find each other.
apiVersion: v1
kind: Service
{{ include "predis.metadata" (dict "root" $ "name" (print $name "-nodes") "kind" "nodes" "labels" (dict "predis/job" "predis")) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- $selector | nindent 4 }}
  ports:
    {{- include "predis.clientPorts" $ | nindent 4 }}
    - {name: metrics, port: 9090}
{{- range prepend .Values.service.extraNames $name }}
{{- $service := eq . $name | ternary $.Values.service dict }}
---
# An entry point for clients. It selects only the `founder` group, so that a group being rolled out gets no more than
# its share of the traffic.
apiVersion: v1
kind: Service
{{ include "predis.metadata" (dict "root" $ "name" . "kind" "nodes" "annotations" $service.annotations) }}
spec:
  type: {{ $service.type | default "ClusterIP" }}
  {{- include "predis.service" $ | nindent 2 }}
  selector:
    {{- $selector | nindent 4 }}
    app.kubernetes.io/component: {{ $.Values.founder | quote }}
  ports: {{- include "predis.clientPorts" $ | nindent 4 }}
{{- end }}
{{- with .Values.advertise.podServices }}
{{- if .enabled }}
{{- $podServices := . }}
{{- range $groupName, $group := $.Values.groups }}
{{- range until (int $group.nodes) }}
{{- $pod := printf "%s-%s-%d" $name $groupName (add1 .) }}
{{- $annotations := dict "external-dns.alpha.kubernetes.io/hostname" (print $pod "." $.predis.advertised) }}
---
# An address for one node, for networks that cannot reach pods.
apiVersion: v1
kind: Service
{{ include "predis.metadata" (dict "root" $ "name" $pod "kind" "nodes" "annotations" (merge $annotations $podServices.annotations)) }}
spec:
  type: {{ $podServices.type }}
  {{- include "predis.service" $ | nindent 2 }}
  publishNotReadyAddresses: true
  selector:
    {{- $selector | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    {{- include "predis.clientPorts" $ | nindent 4 }}
    {{- if $.predis.isStandalone }}
    - {name: tcp-forward, port: 6381}
    {{- end }}
    # The ServiceMonitor would scrape a port named metrics a second time.
    - {name: tcp-metrics, port: 9090}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
