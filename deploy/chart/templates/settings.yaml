{{- include "predis.load" . }}
{{- /*
In standalone mode, these settings are directives. With several regions, the setup Job applies them: Helm waits for a hook, and
the nodes wait for regions that are installed later.
*/}}
{{- if not (or .predis.isStandalone .Values.region.all) }}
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
