{{- include "predis.load" . }}
{{- $name := .predis.name }}
{{- $listen := .predis.listen }}
{{- $region := .Values.region }}
{{- $founder := printf "%s-%s-1" $name .Values.founder }}
{{- /* A standalone node that is still empty replies only on its client port. */}}
{{- $port := .predis.isStandalone | ternary 6379 7379 }}
{{- $seeds := list }}
{{- range $groupName, $group := .Values.groups }}
{{- range until (int (min 3 $group.nodes)) }}
{{- $seeds = append $seeds (printf "%s-%s-%d.%s:%d" $name $groupName (add1 .) $.predis.domain $port) }}
{{- end }}
{{- end }}
{{- /* The founder asks every region, so that it never starts a second cluster after its own region has lost its volumes. */}}
{{- range omit $region.all $region.name }}
{{- $seeds = append $seeds (printf "%s.%s:7379" $founder .domain) }}
{{- end }}
# Settings shared by all nodes. A node reads them when it starts, and changing them does not restart any pod.
apiVersion: v1
kind: ConfigMap
{{ include "predis.metadata" (dict "root" $ "name" $name "kind" "nodes") }}
data:
  {{- if not .predis.isStandalone }}
  PREDIS_LISTEN: "{{ $listen }}:6379"
  PREDIS_PROXY_LISTEN: "{{ $listen }}:6380"
  PREDIS_DRAIN_TIMEOUT: {{ .Values.drainSeconds | quote }}
  {{- if eq .Values.placement "colocated" }}
  PREDIS_PLACEMENT: colocated
  {{- end }}
  {{- end }}
  PREDIS_FORGET_STOPPED_AFTER: "300"
  PREDIS_GRPC: "{{ $listen }}:7379"
  PREDIS_METRICS: "{{ $listen }}:9090"
  PREDIS_FOUNDER: {{ $founder }}
  PREDIS_JOIN: {{ join "," $seeds | quote }}
  {{- with $region.name }}
  PREDIS_REGION: {{ . | quote }}
  {{- end }}
  {{- if $region.all }}
  PREDIS_ROUND_TRIP_MS: {{ $region.roundTripMs | quote }}
  {{- end }}
  PREDIS_REQUIRE_AUTH: "true"
  {{- with .Values.adminSha256 }}
  PREDIS_ADMIN_SHA256: {{ . | quote }}
  {{- end }}
  PREDIS_TLS_AUTHORITY: /certs/ca.crt
  PREDIS_TLS_CERTIFICATE: /certs/tls.crt
  PREDIS_TLS_KEY: /certs/tls.key
  PREDIS_LOG_FORMAT: json
{{- if .predis.isStandalone }}
---
apiVersion: v1
kind: ConfigMap
{{ include "predis.metadata" (dict "root" $ "name" (print $name "-config") "kind" "nodes") }}
data:
  redis.conf: {{ include "predis.redisConf" . | toJson }}
{{- end }}

{{- /* The user's directives come last, so they take precedence. */}}
{{- define "predis.redisConf" -}}
{{- $standalone := .Values.standalone -}}
dir /data
include /password/requirepass.conf
# The Service leads to any node, so each must pass for a master.
replica-role master
{{- if $standalone.tls }}
port 0
tls-port 6379
tls-cert-file /certs/tls.crt
tls-key-file /certs/tls.key
tls-ca-cert-file /certs/ca.crt
tls-auth-clients no
{{- end }}
{{- if $standalone.sentinel.enabled }}
sentinel-port 26379
sentinel-master-name {{ $standalone.sentinel.masterName }}
{{- if $standalone.sentinel.auth }}
include /password/sentinel-requirepass.conf
{{- end }}
{{- end }}
{{- with dig .Values.founder "settings" "memory" "" .Values.groups }}
maxmemory {{ toJson . }}
{{- end }}
{{- range $directive, $value := pick .Values.AsMap "appendonly" "appendfsync" }}
{{- if $value }}
{{ $directive }} {{ $value }}
{{- end }}
{{- end }}
{{ $standalone.config }}
{{- end }}
