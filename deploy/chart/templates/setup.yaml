{{- /* This Job is no hook. A hook would run only after all pods are ready, and some of them wait for their users. */}}
{{- include "predis.load" . }}
{{- if .predis.generates }}
{{- $args := concat (list "deploy" "setup") (include "predis.clientArgs" . | fromYamlArray) }}
{{- $volume := include "predis.clientVolume" (list $ "admin" "token") | fromYamlArray | first }}
{{- $users := dict "app" "app:read_write" "console" "monitor:operator" "trainer" "trainer:admin" "backup" "backup:admin" }}
{{- /* In standalone mode, the application's Secret holds the password. */}}
{{- range $purpose := concat (.predis.isStandalone | ternary list (list "app")) .predis.services }}
{{- /* Each region has its own tokens, and therefore its own users. */}}
{{- $args = append $args (printf "--user=%s%s:/secrets/%s" $.predis.nodePrefix (get $users $purpose) $purpose) }}
{{- $items := list (dict "key" (eq $purpose "app" | ternary $.Values.auth.appSecretKey "token") "path" (print $purpose "/token")) }}
{{- if eq $purpose "trainer" }}
{{- $items = append $items (dict "key" "signing.key" "path" "trainer/signing.key") }}
{{- end }}
{{- $source := dict "secret" (dict "name" (get $.predis.secrets $purpose) "items" $items) }}
{{- $_ := set $volume.projected "sources" (append $volume.projected.sources $source) }}
{{- end }}
{{- with .Values.region }}
{{- if and .all $.predis.bootstraps }}
{{- $args = concat $args (list (print "--home-region=" .name) (print "--region-copies=" .copies)) }}
{{- end }}
{{- end }}
{{- range $setting := empty .Values.region.all | ternary list (list "appendfsync" "appendonly") }}
{{- with get $.Values $setting }}
{{- $args = append $args (printf "--set=%s=%s" $setting .) }}
{{- end }}
{{- end }}
{{- if .predis.region.witness }}
{{- range $name, $group := .Values.groups }}
{{- range until (int $group.nodes) }}
{{- $args = append $args (printf "--drain=%s%s-%s-%d" $.predis.nodePrefix $.predis.name $name (add1 .)) }}
{{- end }}
{{- end }}
{{- end }}
{{ include "predis.job" (dict "root" $ "name" "setup" "args" $args "volumes" (list $volume) "retries" 20) }}
{{- end }}
