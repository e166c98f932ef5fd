{{/*
The labels that select one kind of pod. The argument is a list of the root and the kind: "nodes", or a name such as "console".
Each kind has its own app.kubernetes.io/name, so that no selector of nodes matches another pod.
*/}}
{{- define "predis.selector" -}}
{{- $root := first . -}}
app.kubernetes.io/name: {{ eq (last .) "nodes" | ternary $root.predis.app (print $root.predis.app "-" (last .)) | quote }}
app.kubernetes.io/instance: {{ $root.Release.Name | quote }}
{{- end }}

{{/* An object's metadata. It takes `root`, `name` and `kind` as in predis.selector, and optionally `labels` and `annotations`. */}}
{{- define "predis.metadata" -}}
{{- $root := .root }}
{{- $standard := dict "app.kubernetes.io/managed-by" $root.Release.Service "app.kubernetes.io/version" $root.Chart.AppVersion }}
{{- $_ := set $standard "helm.sh/chart" (print $root.Chart.Name "-" $root.Chart.Version | replace "+" "_") }}
{{- $selector := include "predis.selector" (list $root .kind) | fromYaml -}}
metadata:
  name: {{ .name | quote }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels: {{- merge $selector (.labels | default dict) $standard $root.Values.commonLabels | toYaml | nindent 4 }}
  {{- with merge (dict) (.annotations | default dict) $root.Values.commonAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{/* A pod's metadata. It takes the same arguments, without `name`. The user's labels never replace those of a selector. */}}
{{- define "predis.podMetadata" -}}
{{- $values := .root.Values }}
{{- $selector := include "predis.selector" (list .root .kind) | fromYaml -}}
metadata:
  labels: {{- merge $selector (.labels | default dict) $values.podLabels $values.commonLabels | toYaml | nindent 4 }}
  {{- with merge (dict) (.annotations | default dict) $values.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{/* The fields that all pods share. It takes `root` and `kind`. */}}
{{- define "predis.pod" -}}
{{- $values := .root.Values -}}
automountServiceAccountToken: {{ eq .kind "secrets" }}
# Service links would inject PREDIS_* variables, which a node reads as settings.
enableServiceLinks: false
imagePullSecrets: {{ toJson $values.imagePullSecrets }}
nodeSelector: {{ toJson $values.nodeSelector }}
tolerations: {{ toJson $values.tolerations }}
{{- /* An anti-affinity that keeps the nodes apart would leave no machine for the other pods. */}}
{{- with eq .kind "nodes" | ternary $values.affinity (pick $values.affinity "nodeAffinity") }}
affinity: {{ toJson . }}
{{- end }}
{{- with $values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- $context := $values.podSecurityContext }}
{{- if .root.Capabilities.APIVersions.Has "security.openshift.io/v1" }}
{{- /* OpenShift assigns each namespace its own IDs, and rejects a pod that asks for the image's. */}}
{{- range list "runAsUser" "runAsGroup" "fsGroup" }}
{{- if eq (get $context . | int) 65532 }}
{{- $context = omit $context . }}
{{- end }}
{{- end }}
{{- end }}
{{ include "predis.securityContext" $context }}
{{- end }}

{{- define "predis.container" -}}
{{- with .Values.imagePullPolicy -}}
imagePullPolicy: {{ . }}
{{ end -}}
{{ include "predis.securityContext" .Values.containerSecurityContext }}
{{- end }}

{{/* A security context. `enabled: false` empties it, which a parent chart's values cannot do with null. */}}
{{- define "predis.securityContext" -}}
securityContext: {{ dig "enabled" true . | ternary (omit . "enabled") dict | toJson }}
{{- end }}

{{/* The fields that all Services share. */}}
{{- define "predis.service" -}}
ipFamilyPolicy: {{ .Values.service.ipFamilyPolicy }}
{{- end }}

{{/* The ports on which the nodes serve clients and `predis ctl`. */}}
{{- define "predis.clientPorts" -}}
- {name: tcp-resp, port: 6379}
{{- if not .predis.isStandalone }}
- {name: tcp-proxy, port: 6380}
{{- else if .Values.standalone.sentinel.enabled }}
- {name: tcp-sentinel, port: 26379}
{{- end }}
- {name: tcp-grpc, port: 7379}
{{- end }}

{{/* The names of the nodes' certificate, as a JSON array. */}}
{{- define "predis.hosts" -}}
{{- $nodes := print .predis.name "-nodes" }}
{{- $hosts := list }}
{{- range concat (list .predis.name $nodes (print "*." $nodes)) .Values.service.extraNames }}
{{- /* Clients reject a wildcard that is followed by only one label. */}}
{{- $short := hasPrefix "*" . | ternary list (list .) }}
{{- $inNamespace := print . "." $.Release.Namespace }}
{{- $hosts = concat $hosts $short (list $inNamespace (print $inNamespace ".svc") (print $inNamespace ".svc." $.Values.clusterDomain)) }}
{{- end }}
{{- concat $hosts (list (print "*." .predis.advertised)) .Values.tls.extraHosts | uniq | toJson }}
{{- end }}

{{- define "predis.unchecked" -}}
checkov.io/skip1: CKV_K8S_43=The image is the user's choice, by tag or digest
checkov.io/skip2: CKV_K8S_15=A node must be able to start while its registry is down
{{- end }}

{{/* Converts a size such as 2Gi, 1.5Gi or 500M to mebibytes, rounded up. */}}
{{- define "predis.mib" -}}
{{- $units := dict "M" 1000000 "G" 1000000000 "T" 1000000000000 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- divf (mulf (regexFind "^[0-9.]+" .) (get $units (regexFind "[MGT]i?$" .))) 1048576 | ceil | int }}
{{- end }}

{{/* Converts tls.lifetime to minutes. */}}
{{- define "predis.lifetimeMinutes" -}}
{{- $lifetime := .Values.tls.lifetime }}
{{- mul (regexFind "^[0-9]+" $lifetime | atoi) (get (dict "m" 1 "h" 60 "d" 1440) (trunc -1 $lifetime)) }}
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
{{- $set := lookup "apps/v1" "StatefulSet" $release.Namespace (print $.root.predis.name "-" $name) }}
{{- $pod := dig "spec" "template" (lookup "v1" "Pod" $release.Namespace (print $.root.predis.name "-" $name "-1")) $set }}
{{- range dig "spec" "containers" list $pod }}
{{- if and (eq .name "predis") (eq .image $.image) }}
{{- $path = dig "readinessProbe" "httpGet" "path" $path . }}
{{- end }}
{{- end }}
{{- end }}
{{- .root.Values.readinessPath | default $path }}
{{- end }}

{{/* The image of all pods other than the nodes. */}}
{{- define "predis.image" -}}
{{- dig .Values.founder "image" .Values.image .Values.groups | quote }}
{{- end }}

{{/* The flags with which a client reaches the cluster. It must mount ca.crt and token in /secrets. */}}
{{- define "predis.clientArgs" -}}
- --addr={{ .predis.name }}.{{ .Release.Namespace }}.svc:7379
- --tls-authority=/secrets/ca.crt
- --token-file=/secrets/token
{{- end }}

{{/*
Renders "true" if the Secret `name` is known to be missing. Someone who brings their own credentials can create a user only
once the nodes run, so the console and the trainer are left out until their Secrets exist. Without a connection to the
cluster, as in `helm template`, no Secret is found at all, and none counts as missing.
*/}}
{{- define "predis.isSecretMissing" -}}
{{- $namespace := .root.Release.Namespace }}
{{- if not .root.predis.generates }}
{{- if and (lookup "v1" "Secret" $namespace .root.predis.secrets.tls) (not (lookup "v1" "Secret" $namespace .name)) }}true{{ end }}
{{- end }}
{{- end }}

{{/* A digest of the Secret `name`. As a pod annotation, it restarts the pod when the Secret changes. */}}
{{- define "predis.secretVersion" -}}
{{- (lookup "v1" "Secret" .root.Release.Namespace .name).data | toJson | sha256sum }}
{{- end }}

{{/* Like predis.podMetadata, for the console, the trainer and the backup scheduler, whose container has the name `kind`. */}}
{{- define "predis.serviceMetadata" -}}
{{- if eq .root.Values.monitoring "datadog" }}
{{- $check := `{"openmetrics": {"instances": [{"openmetrics_endpoint": "http://%%host%%:9090/metrics", "metrics": ["predis_.*"]}]}}` }}
{{- $_ := set .annotations (printf "ad.datadoghq.com/%s.checks" .kind) $check }}
{{- end }}
{{- include "predis.podMetadata" . }}
{{- end }}

{{/* The Service through which the ServiceMonitor finds the trainer or the backup scheduler. It takes `root`, `name` and `kind`. */}}
{{- define "predis.metricsService" -}}
apiVersion: v1
kind: Service
{{ include "predis.metadata" (merge (dict "labels" (dict "predis/job" (print "predis-" .kind))) .) }}
spec:
  clusterIP: None
  selector: {{- include "predis.selector" (list .root .kind) | nindent 4 }}
  ports:
    - {name: metrics, port: 9090}
{{- end }}

{{/* The volume `secrets`, with ca.crt and these keys of a Secret. The argument is a list of the root, the purpose and the keys. */}}
{{- define "predis.clientVolume" -}}
{{- $secrets := (first .).predis.secrets -}}
- name: secrets
  projected:
    defaultMode: 0440
    sources:
      - secret:
          name: {{ get $secrets (index . 1) | quote }}
          items:
            {{- range slice . 2 }}
            - {key: {{ . }}, path: {{ . }}}
            {{- end }}
      - secret: {name: {{ $secrets.tls | quote }}, items: [{key: ca.crt, path: ca.crt}]}
{{- end }}

{{/* A group's sizes as JSON, with the formulas of deploy/src/sizes.rs. The argument is a list of the root and the group's name. */}}
{{- define "predis.sizes" -}}
{{- $root := first . }}
{{- $values := $root.Values }}
{{- $group := get $values.groups (last .) }}
{{- $deviceMib := include "predis.settingMib" (get ($group.settings | default dict) "device_memory") }}
{{- $savedMib := add (include "predis.mib" $group.memoryLimit) $deviceMib }}
{{- $neededGib := add1 (div (add (mul (eq $values.appendonly "yes" | ternary 6 2) $savedMib) 1023) 1024) }}
{{- /* A StatefulSet's volume size cannot be changed. So an existing one is kept, and the default depends on no value. */}}
{{- $existing := "" }}
{{- with lookup "apps/v1" "StatefulSet" $root.Release.Namespace (print $root.predis.name "-" (last .)) }}
{{- $existing = (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- end }}
{{- $volume := coalesce $values.volumeSize $group.volumeSize $existing "16Gi" }}
{{- $sizes := dict "volume" $volume "stopSeconds" (dig "stopSeconds" (add 120 (div (add $savedMib 49) 50)) $group) }}
{{- $warnings := list }}
{{- /* `predis deploy` sets a group's own size from the cache's, which is below the memory limit. */}}
{{- $isChecked := or $values.volumeSize (not (and $group.volumeSize $group.stopSeconds)) }}
{{- if and $isChecked (regexMatch "^[0-9.]+[MGT]i?$" $volume) (lt (include "predis.mib" $volume | atoi) (mul $neededGib 1024)) }}
{{- $problem := printf "The volumes of the group %s have %s, but its nodes may need %dGi to save their keys." (last .) $volume $neededGib }}
{{- $warnings = append $warnings (print $problem " Set volumeSize for a new release. For an existing one, expand its volume claims.") }}
{{- end }}
{{- $memory := get ($group.settings | default dict) "memory" }}
{{- if ge (include "predis.settingMib" $memory | atoi) $savedMib }}
{{- $problem := printf "The nodes of the group %s will be killed when their keys outgrow memoryLimit, which is %s." (last .) $group.memoryLimit }}
{{- $warnings = append $warnings (print $problem " Raise it, or lower settings.memory to three quarters of it.") }}
{{- end }}
{{- $_ := set $sizes "warnings" $warnings }}
{{- toJson $sizes }}
{{- end }}

{{/*
Renders "true" if nodes leave the cluster before a scale-in. With adminSha256, that takes auth.adminSecret, because such a
release may have no Secret with the admin's token, or an image without `cluster shrink`.
*/}}
{{- define "predis.canScaleIn" -}}
{{- if and .Values.scaleIn.enabled (or .predis.generates .Values.auth.adminSecret) }}true{{ end }}
{{- end }}

{{/* Renders "true" if this upgrade removes pods from a group. The argument is a list of the root and the group's name. */}}
{{- define "predis.isShrinking" -}}
{{- $root := first . }}
{{- $live := lookup "apps/v1" "StatefulSet" $root.Release.Namespace (print $root.predis.name "-" (last .)) }}
{{- if gt (dig "spec" "replicas" 0 $live | int) (int (get $root.Values.groups (last .)).nodes) }}true{{ end }}
{{- end }}
