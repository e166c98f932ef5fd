{{- include "predis.load" . }}
{{- with .Values.tls.issuerRef }}
{{- $names := list "member.predis.internal" "localhost" }}
{{- $addresses := list "127.0.0.1" "::1" }}
{{- range include "predis.hosts" $ | fromJsonArray }}
{{- if regexMatch `^[0-9.]+$|:` . }}
{{- $addresses = append $addresses . }}
{{- else }}
{{- $names = append $names . }}
{{- end }}
{{- end }}
{{- $lifetime := $.Values.tls.lifetime }}
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "predis.metadata" (dict "root" $ "name" $.predis.name "kind" "nodes") }}
spec:
  secretName: {{ $.predis.secrets.tls | quote }}
  issuerRef: {{ toJson . }}
  {{- /* cert-manager has no unit for days. */}}
  duration: {{ hasSuffix "d" $lifetime | ternary (printf "%dh" (mul 24 (trimSuffix "d" $lifetime | atoi))) $lifetime }}
  commonName: member.predis.internal
  dnsNames: {{ toJson $names }}
  ipAddresses: {{ toJson $addresses }}
  # Nodes present the same certificate to each other as clients.
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, encoding: PKCS8, rotationPolicy: Always}
{{- end }}
