{{- include "predis.load" . }}
{{- with .Values.rollout }}
{{- if .to }}
{{- $_ := required "rollout.to must name an entry of groups" (get $.Values.groups .to) }}
{{- $from := required "rollout.from must name an entry of groups" (get $.Values.groups .from) }}
{{- $args := include "predis.ctlArgs" (list $ "rollouts" "start") | fromJsonArray }}
{{- range $flag, $value := omit . "tokenSecret" }}
{{- $args = append $args (print "--" $flag "=" $value) }}
{{- end }}
{{- $image := $from.image | default $.Values.image | quote }}
{{ include "predis.job" (dict "root" $ "name" "rollout" "image" $image "args" $args "retries" 0 "hook" "post-upgrade") }}
{{- end }}
{{- end }}
