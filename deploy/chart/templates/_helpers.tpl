{{/* The labels of the nodes. The console and the trainer have other names, so that no selector of nodes matches them. */}}
{{- define "predis.labels" -}}
app.kubernetes.io/name: predis
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "predis.pod" -}}
automountServiceAccountToken: false
# Service links would inject PREDIS_* variables, which a node reads as settings.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "predis.container" -}}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}

{{- define "predis.unchecked" -}}
checkov.io/skip1: CKV_K8S_43=The image is the user's choice, by tag or digest
checkov.io/skip2: CKV_K8S_15=A node must be able to start while its registry is down
{{- end }}

{{/* Converts a size such as 2Gi to mebibytes. */}}
{{- define "predis.mib" -}}
{{- mul (regexFind "^[0-9]+" . | atoi) (get (dict "Mi" 1 "Gi" 1024 "Ti" 1048576) (trunc -2 .)) }}
{{- end }}

{{/* Converts a node's size setting, such as 40gb, to mebibytes. Decimal units count as binary ones, which rounds up. */}}
{{- define "predis.settingMib" -}}
{{- $text := kindIs "string" . | ternary . (toJson .) | lower }}
{{- $unit := get (dict "" 1 "k" 1024 "m" 1048576 "g" 1073741824 "t" 1099511627776) (regexFind "[kmgt]" $text) }}
{{- div (add (mul (regexFind "^[0-9]+" $text | atoi) $unit) 1048575) 1048576 }}
{{- end }}

{{/* The mounts through which a GPU node and its consumers share the socket and the rings. */}}
{{- define "predis.sharedMounts" -}}
- {name: socket, mountPath: /run/predis}
- {name: shm, mountPath: /dev/shm}
{{- end }}

{{/*
The path of the readiness probe for `image`. An older image has no /servingz, so an image that already runs in this
release keeps its probe. The first pod shows that probe while its StatefulSet is being recreated.
*/}}
{{- define "predis.readinessPath" -}}
{{- $release := .root.Release }}
{{- $path := regexMatch `:0\.1\.[0-9]+$` .image | ternary "/readyz" "/servingz" }}
{{- range $name, $_ := .root.Values.groups }}
{{- $set := lookup "apps/v1" "StatefulSet" $release.Namespace (print $release.Name "-" $name) }}
{{- $pod := dig "spec" "template" (lookup "v1" "Pod" $release.Namespace (print $release.Name "-" $name "-1")) $set }}
{{- range dig "spec" "containers" list $pod }}
{{- if and (eq .name "predis") (eq .image $.image) }}
{{- $path = dig "readinessProbe" "httpGet" "path" $path . }}
{{- end }}
{{- end }}
{{- end }}
{{- .root.Values.readinessPath | default $path }}
{{- end }}

{{/* The image of the console and the trainer. */}}
{{- define "predis.image" -}}
{{- dig .Values.founder "image" "" .Values.groups | quote }}
{{- end }}

{{/* The flags with which a client reaches the cluster. It must mount ca.crt and token in /secrets. */}}
{{- define "predis.clientArgs" -}}
- --addr={{ .Release.Name }}.{{ .Release.Namespace }}.svc:7379
- --tls-authority=/secrets/ca.crt
- --token-file=/secrets/token
{{- end }}

{{/*
Renders "true" if the Secret `name` is known to be missing. A user can only be created once the nodes run, so the console
and the trainer are left out until their Secrets exist. Without a connection to the cluster, as in `helm template`, no
Secret is found at all, and none counts as missing.
*/}}
{{- define "predis.isSecretMissing" -}}
{{- $namespace := .root.Release.Namespace }}
{{- if and (lookup "v1" "Secret" $namespace .root.Values.tlsSecret) (not (lookup "v1" "Secret" $namespace .name)) }}true{{ end }}
{{- end }}

{{/* A digest of the Secret `name`. As a pod annotation, it restarts the pod when the Secret changes. */}}
{{- define "predis.secretVersion" -}}
{{- (lookup "v1" "Secret" .root.Release.Namespace .name).data | toJson | sha256sum | quote }}
{{- end }}

{{/* The pod annotation that has Datadog's agent scrape the console or the trainer. The argument is the container's name. */}}
{{- define "predis.datadogCheck" -}}
ad.datadoghq.com/{{ . }}.checks: >-
  {"openmetrics": {"instances": [{"openmetrics_endpoint": "http://%%host%%:9090/metrics", "metrics": ["predis_.*"]}]}}
{{- end }}
