{{- /*
A pod cannot tell a restart from a scale-in. So the surplus nodes leave the cluster before their pods are deleted, and the
upgrade fails if they cannot. Without `lookup`, every upgrade may be a scale-in.
*/}}
{{- include "predis.load" . }}
{{- if include "predis.canScaleIn" . }}
{{- $kept := list }}
{{- range $name, $group := .Values.groups }}
{{- range until (int $group.nodes) }}
{{- $kept = append $kept (printf "%s%s-%s-%d" $.predis.nodePrefix $.predis.name $name (add1 .)) }}
{{- end }}
{{- end }}
{{- /* Every namespace has this service account, so only `helm template` does not find it. */}}
{{- $isBlind := not (or .predis.isConnected (lookup "v1" "ServiceAccount" .Release.Namespace "default")) }}
{{- range $name, $_ := .Values.groups }}
{{- if or $isBlind (include "predis.isShrinking" (list $ $name)) }}
{{- $args := include "predis.ctlArgs" (list $ "cluster" "shrink" (print "--keep=" (join "," $kept)) "--allow-absent") | fromJsonArray }}
{{- $args = append $args (print "--timeout=" $.Values.scaleIn.timeout) }}
{{- if $.Values.scaleIn.force }}
{{- $args = append $args "--force" }}
{{- end }}
{{- if not $.predis.isStandalone }}
{{- $args = append $args (print "--group=" $name) }}
{{- end }}
{{- if $.Values.region.all }}
{{- $args = append $args (print "--region=" $.Values.region.name) }}
{{- end }}
{{- $job := dict "root" $ "name" (print "shrink-" $name) "args" $args "retries" 0 "hook" "pre-upgrade" }}
{{- if $isBlind }}
{{- $_ := set $job "args" (append $args "--skip-if-unreachable") }}
{{- if not (has "tls" $.predis.generated) }}
{{- /* Argo CD runs this hook before the first install too, when a certificate that is part of the release does not exist. */}}
{{- $volumes := include "predis.clientVolume" (list $ "admin" "token") | fromYamlArray }}
{{- $_ = set (last (first $volumes).projected.sources).secret "optional" true }}
{{- $_ = set $job "volumes" $volumes }}
{{- $_ = set $job "command" (list "sh" "-c" `test -e /secrets/ca.crt || exit 0; exec predis "$@"` "sh") }}
{{- end }}
{{- end }}
---
{{ include "predis.job" $job }}
{{- end }}
{{- end }}
{{- end }}
