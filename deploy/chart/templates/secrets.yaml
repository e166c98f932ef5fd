{{- /* Secrets are generated in the cluster, so they are in no manifest, and rendering the chart again does not change them. */}}
{{- include "predis.load" . }}
{{- if .predis.generates }}
{{- $secrets := .predis.secrets }}
{{- $generated := .predis.generated }}
{{- $written := list }}
{{- range $generated }}
{{- $written = append $written (get $secrets .) }}
{{- end }}

{{- $certificateArgs := list }}
{{- if has "tls" $generated }}
{{- $certificateArgs = list (print "--tls=" $secrets.tls) (print "--ca=" $secrets.ca) (print "--lifetime=" .Values.tls.lifetime) }}
{{- range include "predis.hosts" . | fromJsonArray }}
{{- $certificateArgs = append $certificateArgs (print "--host=" .) }}
{{- end }}
{{- end }}

{{- $args := concat (list "deploy" "secrets" (print "--admin=" $secrets.admin) (print "--nodes=" $secrets.nodes)) $certificateArgs }}
{{- range $generated }}
{{- if has . (list "admin" "app" "console" "backup") }}
{{- $args = append $args (print "--token=" (get $secrets .)) }}
{{- else if eq . "trainer" }}
{{- $args = append $args (print "--trainer=" $secrets.trainer) }}
{{- else if eq . "ca" }}
{{- $args = append $args "--generate-ca" }}
{{- end }}
{{- end }}
{{- $read := list $secrets.admin $secrets.ca | compact }}
{{- if .predis.isStandalone }}
{{- $args = concat $args (list (print "--password=" $secrets.app) (print "--password-key=" .Values.auth.appSecretKey)) }}
{{- $read = append $read $secrets.app }}
{{- end }}

{{- $name := print .predis.name "-secrets" }}
{{- $events := "pre-install,pre-upgrade" }}
{{- $hook := include "predis.hook" (list $events -20) | fromYaml }}
{{ include "predis.secretAccess" (dict "root" $ "name" $name "read" $read "write" $written "annotations" $hook) }}
---
{{ include "predis.job" (dict "root" $ "name" "secrets" "args" $args "serviceAccount" $name "retries" 2 "hook" $events "weight" -10) }}

{{- if has "tls" $generated }}
{{- $name = print .predis.name "-renew" }}
{{- $written = list $secrets.tls (has "ca" $generated | ternary $secrets.ca "") | compact }}
---
{{ include "predis.secretAccess" (dict "root" $ "name" $name "read" (list $secrets.ca) "write" $written) }}
---
apiVersion: batch/v1
kind: CronJob
{{ include "predis.metadata" (dict "root" $ "name" $name "kind" "secrets" "annotations" (include "predis.unchecked" $ | fromYaml)) }}
spec:
  schedule: {{ .Values.tls.renewSchedule | quote }}
  # A run that cannot start must not block the later ones.
  concurrencyPolicy: Replace
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        {{- $args = concat (list "deploy" "secrets") $certificateArgs }}
        {{- include "predis.jobPod" (dict "root" $ "args" $args "serviceAccount" $name) | nindent 8 }}
{{- end }}
{{- end }}
