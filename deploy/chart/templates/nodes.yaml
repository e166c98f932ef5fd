{{- $release := .Release.Name }}
{{- $domain := printf "%s-nodes.%s.svc" $release .Release.Namespace }}
{{- if not (dig .Values.founder "nodes" 0 .Values.groups) }}
{{- fail "founder must name an entry of groups that has at least one node" }}
{{- end }}
{{- $seeds := list }}
{{- range $name, $group := .Values.groups }}
{{- if gt (len (print $release "-" $name)) 52 }}
{{- fail "RELEASE-GROUP must have at most 52 characters, or Kubernetes cannot label its pods" }}
{{- end }}
{{- if has $name (list "console" "trainer") }}
{{- fail "a group cannot be named console or trainer" }}
{{- end }}
{{- range until (int (min 3 $group.nodes)) }}
{{- $seeds = append $seeds (printf "%s-%s-%d.%s:7379" $release $name (add1 .) $domain) }}
{{- end }}
{{- end }}
# Settings shared by all nodes. They matter at a node's first start, so changing them does not restart any pod.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $release | quote }}
  namespace: {{ .Release.Namespace | quote }}
data:
  PREDIS_LISTEN: "0.0.0.0:6379"
  PREDIS_PROXY_LISTEN: "0.0.0.0:6380"
  PREDIS_GRPC: "0.0.0.0:7379"
  PREDIS_METRICS: "0.0.0.0:9090"
  PREDIS_FOUNDER: {{ $release }}-{{ .Values.founder }}-1
  PREDIS_JOIN: {{ join "," $seeds | quote }}
  {{- if eq (.Values.placement | default "spread") "colocated" }}
  PREDIS_PLACEMENT: colocated
  {{- end }}
  PREDIS_REQUIRE_AUTH: "true"
  PREDIS_ADMIN_SHA256: {{ .Values.adminSha256 | quote }}
  PREDIS_TLS_AUTHORITY: /certs/ca.crt
  PREDIS_TLS_CERTIFICATE: /certs/tls.crt
  PREDIS_TLS_KEY: /certs/tls.key
  PREDIS_DRAIN_TIMEOUT: {{ .Values.drainSeconds | quote }}
  PREDIS_LOG_FORMAT: json
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $release | quote }}
  namespace: {{ .Release.Namespace | quote }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "predis.labels" . | nindent 6 }}
{{- /* A claim template cannot be changed, so each device class gets its own. */}}
{{- $claimTemplate := printf "%s-%s" $release .Values.consumers.gpuDeviceClass }}
{{- with .Values.consumers.gpuDeviceClass }}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata:
  name: {{ $claimTemplate | quote }}
  namespace: {{ $.Release.Namespace | quote }}
spec:
  spec:
    devices:
      requests:
        - name: gpu
          exactly: {deviceClassName: {{ . | quote }}}
{{- end }}
{{- range $name, $group := .Values.groups }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %q" (include "predis.labels" $) $name }}
{{- $settings := $group.settings | default dict }}
{{- $consumers := $group.gpu | default false | ternary $.Values.consumers.containers list }}
{{- $hasClaim := and $group.gpu $.Values.consumers.gpuDeviceClass }}
{{- $deviceMib := include "predis.settingMib" (get $settings "device_memory") }}
{{- $savedMib := add (include "predis.mib" $group.memoryLimit) $deviceMib }}
{{- /* A StatefulSet's volume size cannot be changed, so an existing one is kept unless a size is given. */}}
{{- $existingSize := "" }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace (print $release "-" $name) }}
{{- $existingSize = (first .spec.volumeClaimTemplates).spec.resources.requests.storage }}
{{- end }}
{{- /* These formulas are those of deploy/src/sizes.rs. */}}
{{- $diskFactor := eq ($.Values.appendonly | default "no") "yes" | ternary 6 2 }}
{{- $defaultSize := printf "%dGi" (add1 (div (add (mul $diskFactor $savedMib) 1023) 1024)) }}
{{- $stopSeconds := dig "stopSeconds" (add 120 (div (add $savedMib 49) 50)) $group }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $release }}-{{ $name }}
  namespace: {{ $.Release.Namespace | quote }}
  annotations: {{- include "predis.unchecked" $ | nindent 4 }}
spec:
  serviceName: {{ $release }}-nodes
  replicas: {{ $group.nodes }}
  ordinals: {start: 1}
  # Pods must start in parallel, because no node becomes ready without a quorum.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      annotations:
        predis/tls-version: {{ $.Values.tlsVersion | quote }}
        {{- if $consumers }}
        kubectl.kubernetes.io/default-container: predis
        {{- end }}
        {{- if eq $.Values.monitoring "datadog" }}
        # TLS verification is off because the agent does not have the CA certificate. The metrics contain no secrets.
        ad.datadoghq.com/predis.checks: >-
          {"openmetrics": {"instances": [{"openmetrics_endpoint": "https://%%host%%:9090/metrics",
          "metrics": ["predis_.*"], "tls_verify": false}]}}
        {{- end }}
    spec:
      {{- include "predis.pod" $ | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $.Values.drainSeconds $stopSeconds }}
      {{- if $hasClaim }}
      resourceClaims:
        - {name: gpu, resourceClaimTemplateName: {{ $claimTemplate | quote }}}
      {{- if $consumers }}
      # CUDA IPC needs one PID namespace. The containers of a pod always share the IPC namespace.
      shareProcessNamespace: true
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
        {{- end }}
      containers:
        - name: predis
          image: {{ $group.image | quote }}
          {{- include "predis.container" $ | nindent 10 }}
          envFrom:
            - configMapRef: {name: {{ $release | quote }}}
          env:
            - {name: PREDIS_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PREDIS_ADVERTISE, value: "$(PREDIS_NAME).{{ $domain }}"}
            - {name: PREDIS_GROUP, value: {{ $name | quote }}}
            # Kubernetes 1.35 and later copy the zone label from the machine to the pod.
            - {name: PREDIS_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            {{- $defaults := dict }}
            {{- if $group.gpu }}
            {{- $defaults = dict "device" "cuda:0" "unixsocket" "/run/predis/predis.sock" }}
            # GKE mounts NVIDIA's driver here, but does not add it to the library path.
            - {name: LD_LIBRARY_PATH, value: /usr/local/nvidia/lib64}
            {{- end }}
            {{- range $setting, $value := merge (dict) $settings $defaults }}
            - name: PREDIS_{{ upper $setting }}
              value: {{ kindIs "string" $value | ternary $value (toJson $value) | replace "$" "$$" | quote }}
            {{- end }}
          ports:
            - {name: resp, containerPort: 6379}
            - {name: proxy, containerPort: 6380}
            - {name: grpc, containerPort: 7379}
            - {name: metrics, containerPort: 9090}
          startupProbe: {httpGet: {path: /healthz, port: metrics, scheme: HTTPS}, periodSeconds: 2, failureThreshold: 60}
          livenessProbe: {httpGet: {path: /healthz, port: metrics, scheme: HTTPS}, timeoutSeconds: 5}
          # The failure threshold outlasts a stall of the default node-timeout.
          {{- if eq (include "predis.readinessPath" (dict "root" $ "image" $group.image)) "/servingz" }}
          readinessProbe: {httpGet: {path: /servingz, port: metrics, scheme: HTTPS}, periodSeconds: 2, failureThreshold: 4}
          {{- else }}
          readinessProbe: {httpGet: {path: /readyz, port: metrics, scheme: HTTPS}, periodSeconds: 2, failureThreshold: 4}
          {{- end }}
          resources:
            {{- range list "requests" "limits" }}
            {{ . }}:
              cpu: {{ $group.cpus | quote }}
              memory: {{ $group.memoryLimit }}
              {{- if and $group.gpu (not $hasClaim) }}
              nvidia.com/gpu: "1"
              {{- end }}
            {{- end }}
            {{- if $hasClaim }}
            claims: [{name: gpu}]
            {{- end }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certs, mountPath: /certs, readOnly: true}
            {{- if $group.gpu }}
            {{- include "predis.sharedMounts" $ | nindent 12 }}
            {{- end }}
        {{- range $consumers }}
        {{- $container := mergeOverwrite (include "predis.container" $ | fromYaml) (deepCopy .) }}
        {{- $mounts := concat (include "predis.sharedMounts" $ | fromYamlArray) (.volumeMounts | default list) }}
        {{- $container = set $container "volumeMounts" $mounts }}
        {{- if $hasClaim }}
        {{- $container = merge $container (dict "resources" (dict "claims" (list (dict "name" "gpu")))) }}
        {{- end }}
        - {{ toJson $container }}
        {{- end }}
      volumes:
        - name: certs
          secret: {secretName: {{ $.Values.tlsSecret | quote }}, defaultMode: 0440}
        {{- if $group.gpu }}
        - {name: socket, emptyDir: {medium: Memory}}
        # The default /dev/shm of a pod has only 64 MiB.
        - {name: shm, emptyDir: {medium: Memory}}
        {{- range $.Values.consumers.volumes }}
        - {{ toJson . }}
        {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ coalesce $.Values.volumeSize $group.volumeSize $existingSize $defaultSize }}}
{{- end }}
