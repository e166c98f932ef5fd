{{- include "predis.load" . }}
{{- $release := .predis.name }}
{{- $isStandalone := .predis.isStandalone }}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "predis.metadata" (dict "root" $ "name" $release "kind" "nodes") }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "predis.selector" (list $ "nodes") | nindent 6 }}
{{- /* A claim template cannot be changed, so each device class gets its own. */}}
{{- $claimTemplate := printf "%s-%s" $release .Values.consumers.gpuDeviceClass }}
{{- with .Values.consumers.gpuDeviceClass }}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
{{ include "predis.metadata" (dict "root" $ "name" $claimTemplate "kind" "nodes") }}
spec:
  spec:
    devices:
      requests:
        - name: gpu
          exactly: {deviceClassName: {{ . | quote }}}
{{- end }}
{{- range $name, $group := .Values.groups }}
{{- $component := dict "app.kubernetes.io/component" $name }}
{{- $labels := printf "%s\n%s" (include "predis.selector" (list $ "nodes")) (toYaml $component) }}
{{- $image := $group.image | default $.Values.image }}
{{- $settings := $group.settings | default dict }}
{{- $consumers := $group.gpu | default false | ternary $.Values.consumers.containers list }}
{{- $hasClaim := and $group.gpu $.Values.consumers.gpuDeviceClass }}
{{- $sizes := include "predis.sizes" (list $ $name) | fromJson }}
{{- $annotations := include "predis.unchecked" $ | fromYaml }}
{{- /* `helm template` prints no notes. */}}
{{- with $sizes.warnings }}
{{- $_ := set $annotations "predis/warning" (join " " .) }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "predis.metadata" (dict "root" $ "name" (print $release "-" $name) "kind" "nodes" "labels" $component "annotations" $annotations) }}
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
    {{- $podAnnotations := dict "predis/tls-version" $.Values.tlsVersion }}
    {{- if $isStandalone }}
    {{- $_ := set $podAnnotations "predis/config-version" (include "predis.redisConf" $ | sha256sum) }}
    {{- end }}
    {{- if $consumers }}
    {{- $_ := set $podAnnotations "kubectl.kubernetes.io/default-container" "predis" }}
    {{- end }}
    {{- if eq $.Values.monitoring "datadog" }}
    {{- /* TLS verification is off because the agent does not have the CA certificate. The metrics contain no secrets. */}}
    {{- $check := `{"openmetrics_endpoint": "https://%%host%%:9090/metrics", "metrics": ["predis_.*"], "tls_verify": false}` }}
    {{- $_ := set $podAnnotations "ad.datadoghq.com/predis.checks" (print `{"openmetrics": {"instances": [` $check "]}}") }}
    {{- end }}
    {{- include "predis.podMetadata" (dict "root" $ "kind" "nodes" "labels" $component "annotations" $podAnnotations) | nindent 4 }}
    spec:
      {{- include "predis.pod" (dict "root" $ "kind" "nodes") | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $.Values.drainSeconds $sizes.stopSeconds }}
      {{- if $hasClaim }}
      resourceClaims:
        - {name: gpu, resourceClaimTemplateName: {{ $claimTemplate | quote }}}
      {{- if $consumers }}
      # CUDA IPC needs one PID namespace. The containers of a pod always share the IPC namespace.
      shareProcessNamespace: true
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $.Values.topologySpreadConstraints }}
        - {{ merge (deepCopy .) (dict "labelSelector" (dict "matchLabels" (fromYaml $labels))) | toJson }}
        {{- else }}
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
        {{- end }}
        {{- end }}
      containers:
        - name: predis
          image: {{ $image | quote }}
          {{- include "predis.container" $ | nindent 10 }}
          {{- if $isStandalone }}
          args: [standalone, /config/redis.conf, --cluster-listen, "{{ $.predis.listen }}:6381"]
          {{- end }}
          envFrom:
            - configMapRef: {name: {{ $release | quote }}}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PREDIS_NAME, value: "{{ $.predis.nodePrefix }}$(POD_NAME)"}
            - {name: PREDIS_ADVERTISE, value: "$(POD_NAME).{{ $.predis.advertised }}"}
            {{- if $.predis.generates }}
            - name: PREDIS_ADMIN_SHA256
              valueFrom: {secretKeyRef: {name: {{ $.predis.secrets.nodes | quote }}, key: admin-sha256}}
            {{- end }}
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
            {{- if not $isStandalone }}
            - {name: proxy, containerPort: 6380}
            {{- else if $.Values.standalone.sentinel.enabled }}
            - {name: sentinel, containerPort: 26379}
            {{- end }}
            - {name: grpc, containerPort: 7379}
            - {name: metrics, containerPort: 9090}
          startupProbe: {httpGet: {path: /healthz, port: metrics, scheme: HTTPS}, periodSeconds: 2, failureThreshold: 60}
          livenessProbe: {httpGet: {path: /healthz, port: metrics, scheme: HTTPS}, timeoutSeconds: 5}
          # The failure threshold outlasts a stall of the default node-timeout.
          {{- if eq (include "predis.readinessPath" (dict "root" $ "image" $image)) "/servingz" }}
          readinessProbe: {httpGet: {path: /servingz, port: metrics, scheme: HTTPS}, periodSeconds: 2, failureThreshold: 4}
          {{- else }}
          readinessProbe: {httpGet: {path: /readyz, port: metrics, scheme: HTTPS}, periodSeconds: 2, failureThreshold: 4}
          {{- end }}
          resources:
            {{- range list "requests" "limits" }}
            {{ . }}:
              cpu: {{ eq . "requests" | ternary $group.cpuRequest "" | default $group.cpus | quote }}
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
            {{- if $isStandalone }}
            - {name: predis-config, mountPath: /config, readOnly: true}
            - {name: predis-password, mountPath: /password, readOnly: true}
            {{- end }}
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
          secret: {secretName: {{ $.predis.secrets.tls | quote }}, defaultMode: 0440}
        {{- if $isStandalone }}
        - name: predis-config
          configMap: {name: {{ $release }}-config}
        - name: predis-password
          secret: {secretName: {{ $.predis.secrets.nodes | quote }}, defaultMode: 0440}
        {{- end }}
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
          requests: {storage: {{ $sizes.volume }}}
{{- end }}
