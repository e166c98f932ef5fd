{{/*
The pod of a Job. It takes `root`, `args` and optionally `image`, `command`, `volumes` and `serviceAccount`. By default, the
pod mounts the admin's token and the CA certificate in /secrets. With a service account, it talks only to the API server.
*/}}
{{- define "predis.jobPod" -}}
{{- $root := .root }}
{{- $pod := dict "root" $root "kind" (empty .serviceAccount | ternary "job" "secrets") }}
{{- include "predis.podMetadata" $pod }}
spec:
  {{- include "predis.pod" $pod | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: predis
      image: {{ .image | default (include "predis.image" $root) }}
      {{- include "predis.container" $root | nindent 6 }}
      {{- with .command }}
      command: {{ toJson . }}
      {{- end }}
      args: {{- toYaml .args | nindent 8 }}
      resources:
        requests: {cpu: 50m, memory: 128Mi}
        limits: {cpu: 500m, memory: 128Mi}
  {{- if .serviceAccount }}
  serviceAccountName: {{ .serviceAccount | quote }}
  {{- else }}
      volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
  volumes: {{- .volumes | default (include "predis.clientVolume" (list $root "admin" "token") | fromYamlArray) | toYaml | nindent 4 }}
  {{- end }}
{{- end }}

{{/*
A Job. It takes the arguments of predis.jobPod, `name`, `retries`, and optionally `hook` and `weight`.

A Job's pod cannot be changed, so the Job's name ends with a digest of it. The revision in that digest has Helm run a Job
that is no hook at every upgrade.
*/}}
{{- define "predis.job" -}}
{{- $root := .root }}
{{- $pod := include "predis.jobPod" . }}
{{- $prefix := print $root.predis.name "-" .name | trunc 54 | trimSuffix "-" }}
{{- $name := print $prefix "-" (print $root.predis.name .name $pod $root.Release.Revision | sha256sum | trunc 8) }}
{{- $annotations := include "predis.unchecked" $root | fromYaml }}
{{- if .hook }}
{{- $annotations = merge $annotations (include "predis.hook" (list .hook .weight) | fromYaml) }}
{{- end -}}
apiVersion: batch/v1
kind: Job
{{ include "predis.metadata" (dict "root" $root "name" $name "kind" "job" "annotations" $annotations) }}
spec:
  backoffLimit: {{ .retries }}
  {{- if .hook }}
  # Helm keeps a failed hook for its log.
  ttlSecondsAfterFinished: 86400
  {{- end }}
  template: {{- $pod | nindent 4 }}
{{- end }}

{{/* The annotations of a hook. The argument is a list of its events and its weight. */}}
{{- define "predis.hook" -}}
helm.sh/hook: {{ first . }}
helm.sh/hook-weight: {{ last . | default 0 | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end }}

{{/* The arguments of `predis ctl` as the admin, as a JSON array. The argument is a list of the root and the command's words. */}}
{{- define "predis.ctlArgs" -}}
{{- concat (list "ctl") (include "predis.clientArgs" (first .) | fromYamlArray) (rest .) | toJson }}
{{- end }}

{{/*
A service account that may read the Secrets `read`, and also write the Secrets `write`. It takes `root`, `name` and
optionally `annotations`. It cannot list Secrets, or create one of another name.
*/}}
{{- define "predis.secretAccess" -}}
{{- $metadata := include "predis.metadata" (merge (dict "kind" "secrets") .) -}}
apiVersion: v1
kind: ServiceAccount
{{ $metadata }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ $metadata }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [get], resourceNames: {{ concat .read .write | uniq | toJson }}}
  - {apiGroups: [""], resources: [secrets], verbs: [create, patch], resourceNames: {{ toJson .write }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ .name | quote }}}
subjects:
  - {kind: ServiceAccount, name: {{ .name | quote }}, namespace: {{ .root.Release.Namespace | quote }}}
{{- if .root.Values.networkPolicy.enabled }}
---
# The API server's address and port differ between clusters, and no selector matches it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ $metadata }}
spec:
  podSelector:
    matchLabels: {{- include "predis.selector" (list .root "secrets") | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress: [{}]
{{- end }}
{{- end }}
