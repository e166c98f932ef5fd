{{- include "predis.load" . }}
{{- with .Values.trainer }}
{{- $secret := dict "root" $ "name" $.predis.secrets.trainer }}
{{- if and (has "trainer" $.predis.services) (not (include "predis.isSecretMissing" $secret)) }}
{{- $object := dict "root" $ "name" (print $.predis.name "-trainer") "kind" "trainer" }}
{{- $seeds := list }}
{{- range until (int (dig $.Values.founder "nodes" 0 $.Values.groups)) }}
{{- $seeds = append $seeds (printf "%s-%s-%d.%s:7379" $.predis.name $.Values.founder (add1 .) $.predis.domain) }}
{{- end }}
{{- $unchecked := include "predis.unchecked" $ | fromYaml }}
{{- $_ := set $unchecked "checkov.io/skip3" "CKV_K8S_8=The trainer of an older image listens on no port" }}
{{- $_ = set $unchecked "checkov.io/skip4" "CKV_K8S_9=The trainer of an older image listens on no port" }}
{{ include "predis.metricsService" $object }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "predis.metadata" (merge (dict "annotations" $unchecked) $object) }}
spec:
  replicas: 1
  # The trainer has no probe, so a pod counts as available once it has run for this long.
  minReadySeconds: 5
  # Only one trainer can be active, so a second pod would wait for the first to end.
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- include "predis.selector" (list $ "trainer") | nindent 6 }}
  template:
    {{- $annotations := dict "predis/secret-version" (include "predis.secretVersion" $secret) }}
    {{- include "predis.serviceMetadata" (merge (dict "annotations" $annotations) $object) | nindent 4 }}
    spec:
      {{- include "predis.pod" $object | nindent 6 }}
      containers:
        - name: trainer
          image: {{ include "predis.image" $ }}
          {{- include "predis.container" $ | nindent 10 }}
          args:
            - trainer
            {{- include "predis.clientArgs" $ | nindent 12 }}
            - --key=/secrets/signing.key
            {{- range .extraArgs }}
            - {{ replace "$" "$$" . | quote }}
            {{- end }}
          env:
            # An older image ignores these variables, but would reject the flags.
            - {name: PREDIS_SEEDS, value: {{ join "," $seeds | quote }}}
            - {name: PREDIS_TRAINER_METRICS, value: "{{ $.predis.listen }}:9090"}
          ports:
            - {name: metrics, containerPort: 9090}
          resources:
            requests: {cpu: 100m, memory: {{ .memoryLimit }}}
            limits: {cpu: "1", memory: {{ .memoryLimit }}}
          volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
      volumes:
        {{- include "predis.clientVolume" (list $ "trainer" "token" "signing.key") | nindent 8 }}
{{- end }}
{{- end }}
