# Name of the Secret with ca.crt, tls.crt and tls.key. It must hold a member certificate for RELEASE.NAMESPACE.svc and
# *.RELEASE-nodes.NAMESPACE.svc.
tlsSecret: predis-tls
# Change this value after renewing the certificate to trigger a rolling restart of the pods.
tlsVersion: ""
# SHA-256 hash of the admin user's token. Required.
adminSha256: ""
# Placement of the default tenant when the cluster is bootstrapped: spread, or colocated so that commands may combine any
# keys.
placement: spread
# The cluster settings of the append-only log: "yes" or "no", and "always", "everysec" or "no". The quotes are required.
# A Job applies them after every install and upgrade, with the admin token of rollout.tokenSecret. If a value is empty,
# the cluster keeps its setting.
appendonly: ""
appendfsync: ""

# Each group is a StatefulSet. The first pod of the group named by `founder` bootstraps the cluster, and the console and
# the trainer run that group's image. Other groups receive partitions through a rollout.
founder: blue
groups:
  blue:
    nodes: 3
    image: predis:0.2.2
    cpus: 2
    memoryLimit: 2Gi
    # Gives each node a GPU, and the socket /run/predis/predis.sock. Then also set device_memory and host_memory below, and
    # set memory to their sum.
    gpu: false
    # Node settings, passed as PREDIS_* environment variables.
    settings:
      memory: 1gb
    # Two more values are optional, and otherwise follow memoryLimit and device_memory:
    #   volumeSize: the size of each node's volume. It must hold the node's keys twice, or six times with appendonly.
    #   stopSeconds: how long a node may take to save its keys, after drainSeconds.

# How long a terminating pod may spend moving its replicas to other nodes.
drainSeconds: 120
# The nodes' readiness probe: /servingz, or /readyz for an image that lacks it. If empty, an image that already runs keeps
# its probe, an image tagged 0.1.x gets /readyz, and any other gets /servingz.
readinessPath: ""
# The StorageClass of all volumes. If empty, the cluster's default class is used.
storageClass: ""
# Overrides the volume size of every group, such as 20Gi.
volumeSize: ""
# These three apply to all pods.
imagePullSecrets: []
nodeSelector: {}
tolerations: []

# Programs that read tensors through a node's socket. They run in every pod of the groups that have `gpu: true`.
consumers:
  # Container specs. Each also gets the socket's directory, the pod's /dev/shm, and the node's securityContext as a default.
  containers: []
  # Pod volumes for these containers. The names data, certs, socket and shm are taken.
  volumes: []
  # A DeviceClass for Dynamic Resource Allocation, such as gpu.nvidia.com. It needs Kubernetes 1.34. If set, a pod's node
  # and consumers share one GPU and the PID namespace. If empty, the device plugin gives the GPU to the node alone, and
  # consumers get their results in host memory.
  gpuDeviceClass: ""

# The web console (`predis ops`), on port 8889 of the Service RELEASE-console.
console:
  enabled: true
  # Name of the Secret whose `token` key holds an operator's token.
  tokenSecret: predis-console
  # The volume stores the metric history and the incidents.
  volumeSize: 1Gi
  memoryLimit: 512Mi
  # `kubectl port-forward` always works. For an Ingress, list its controller's namespace and its host names.
  allowedNamespaces: []
  hosts: []
  # Name of a Secret with tls.crt and tls.key. If set, the console serves HTTPS.
  tlsSecret: ""
  # The text of ops.toml, which configures exporters and remediation rules.
  config: ""
  # Name of a Secret with the files that `config` refers to. It is mounted at /exporters.
  exporterSecret: ""
  # NetworkPolicy egress rules for the exporters. They apply only if `config` is set.
  egress:
    - ports: [{port: 443}]
  # Environment variables, such as HTTPS_PROXY.
  env: {}
  # A ServiceAccount, such as one with an IAM role for CloudWatch.
  serviceAccountName: ""

# The trainer (`predis trainer`), which retrains the eviction models.
trainer:
  enabled: true
  # Name of the Secret with an admin's token in `token`, and an Ed25519 private key in `signing.key`.
  secret: predis-trainer
  memoryLimit: 512Mi
  # Additional flags, such as --min-gain=0.5.
  extraArgs: []

# prometheus: create ServiceMonitors for the nodes, the console and the trainer, and a PrometheusRule, if Prometheus
# Operator is installed.
# datadog: add annotations for the agent. none: neither.
monitoring: prometheus
# The namespace that may scrape metrics. Clients may connect from the release's namespace and from namespaces labelled
# predis-client/NAMESPACE=yes.
monitoringNamespace: monitoring
serviceMonitor:
  # kube-prometheus-stack selects only objects with the label `release: NAME_OF_ITS_RELEASE`.
  labels: {}
  # The scrape interval, such as 15s. If empty, Prometheus's default is used.
  interval: ""
prometheusRule:
  enabled: true
  # Added to the labels of the ServiceMonitors, which the rules also get.
  labels: {}

# If `to` is set, `helm upgrade` moves the partitions to that group, and fails if the rollout is rolled back. Pass --wait
# and a --timeout that covers all steps. Afterwards, clear `to`, set `founder` to the new group, and stop and forget the
# old nodes one at a time.
rollout:
  from: blue
  to: ""
  step: 10%
  every: 5m
  health: 0.99
  # Name of the Secret whose `token` key holds an admin token.
  tokenSecret: predis-admin
