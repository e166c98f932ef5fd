# A headless Service gives each pod a DNS name, even before the pod is ready. Nodes use these names to find each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "predis.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "predis.labels" . | nindent 4 }}
  ports:
    - {name: tcp-resp, port: 6379}
    - {name: tcp-grpc, port: 7379}
    - {name: metrics, port: 9090}
---
# The entry point for clients. It selects only the `founder` group, so that a group being rolled out gets no more than
# its share of the traffic.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
spec:
  selector:
    {{- include "predis.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ .Values.founder | quote }}
  ports:
    - {name: tcp-resp, port: 6379}
    - {name: tcp-proxy, port: 6380}
    - {name: tcp-grpc, port: 7379}
---
# This policy applies to all pods of the release, so it also lets the console and the trainer reach the nodes, and
# scrapers reach their metrics.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{port: 6379}, {port: 6380}, {port: 7379}]
      from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: {predis-client/{{ .Release.Namespace }}: "yes"}
    - ports: [{port: 9090}]
      from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: {{ .Values.monitoringNamespace | quote }}}
  egress:
    - to:
        - podSelector:
            matchLabels: {{- include "predis.labels" . | nindent 14 }}
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
