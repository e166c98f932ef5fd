{{- include "predis.load" . }}
{{- /* In standalone mode, these settings are directives. */}}
{{- if not .predis.isStandalone }}
{{- /* The policy is set first, so that a new log never runs under another one. */}}
{{- range $weight, $setting := list "appendfsync" "appendonly" }}
{{- with get $.Values $setting }}
{{- $args := include "predis.ctlArgs" (list $ "config" "set" $setting .) | fromJsonArray }}
---
# Without `helm --wait`, the first attempts run before the nodes are ready.
{{ include "predis.job" (dict "root" $ "name" $setting "args" $args "retries" 6 "hook" "post-install,post-upgrade" "weight" (add1 $weight)) }}
{{- end }}
{{- end }}
{{- end }}
