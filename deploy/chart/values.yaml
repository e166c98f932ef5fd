# The image of all pods. It is the only value that an install needs.
image: predis:0.2.2
# Always, IfNotPresent or Never. If empty, Kubernetes chooses.
imagePullPolicy: ""
# cluster: shard the keys over the nodes. standalone: replace one Redis server, with replicas if there are several nodes.
# It cannot be changed later.
mode: cluster

# The names of all objects begin with NAME: the release's name, or RELEASE-predis in a subchart. nameOverride makes it
# RELEASE-OVERRIDE, and fullnameOverride replaces it. Changing NAME creates new, empty nodes.
nameOverride: ""
fullnameOverride: ""
# For the `condition` of a parent chart. This chart does not read it.
enabled: true

# A Secret whose name is empty in these values is generated once, in the cluster, as NAME-admin, NAME-app, NAME-ca,
# NAME-tls, NAME-console, NAME-trainer or NAME-backup. Uninstalling keeps them, as it keeps the volumes.
auth:
  # An existing Secret with the token of the user `admin` in `token`.
  adminSecret: ""
  # An existing Secret with the token of the user `app`, or in standalone mode with the password, and its key there.
  appSecret: ""
  appSecretKey: token
# The SHA-256 hash of the admin's token. If it is set, the chart generates nothing and creates no users. The Secrets then
# default to predis-tls, predis-admin, predis-console and predis-trainer.
adminSha256: ""

# An existing Secret with ca.crt, tls.crt and tls.key. It must hold a member certificate for NAME.NAMESPACE.svc and
# *.NAME-nodes.NAMESPACE.svc.
tlsSecret: ""
# Changing this value restarts the nodes. Only images that do not reload a renewed certificate need it.
tlsVersion: ""
tls:
  # An existing Secret with the tls.crt and tls.key of the CA that signs the generated certificate.
  caSecret: ""
  # An issuer of cert-manager, such as {kind: ClusterIssuer, name: internal}, which then issues and renews the certificate.
  # It must provide ca.crt.
  issuerRef: {}
  # The certificate's lifetime, in m, h or d. It is renewed when a third is left.
  lifetime: 90d
  # When a CronJob checks that. It must run several times within a third of the lifetime.
  renewSchedule: "17 */6 * * *"
  # Host names and IP addresses for the certificate, in addition to the names of the Services.
  extraHosts: []

# Placement of the default tenant when the cluster is bootstrapped: spread, or colocated so that commands may combine any
# keys.
placement: spread
# The cluster settings of the append-only log: "yes" or "no", and "always", "everysec" or "no". The quotes are required.
# A Job applies them after every install and upgrade, as the admin. If a value is empty, the cluster keeps
# its setting.
appendonly: ""
appendfsync: ""

# Each group is a StatefulSet. The first pod of the group named by `founder` bootstraps the cluster, and all pods other
# than nodes run that group's image. Other groups receive partitions through a rollout.
founder: blue
groups:
  blue:
    nodes: 3
    # A number of cores, or a quantity such as 500m.
    cpus: 2
    memoryLimit: 2Gi
    # Gives each node a GPU, and the socket /run/predis/predis.sock. Then also set device_memory and host_memory below, and
    # set memory to their sum.
    gpu: false
    # Node settings, passed as PREDIS_* environment variables. In standalone mode, `memory` is maxmemory.
    settings:
      memory: 1gb
    # Four more values are optional:
    #   cpuRequest: the CPU that the scheduler reserves, if it is less than `cpus`.
    #   image: the group's own image, for a rollout.
    #   volumeSize: the size of each node's volume. It must hold the node's keys twice, or six times with appendonly. An
    #     existing StatefulSet keeps its size, and a new one gets 16Gi.
    #   stopSeconds: how long a node may take to save its keys, after drainSeconds. It follows memoryLimit and device_memory.

# With `mode: standalone`.
standalone:
  # Whether port 6379 and Sentinel's port use TLS. The nodes always use it among themselves.
  tls: true
  # Lines of redis.conf. Changing them restarts the nodes.
  config: ""
  # Answer Sentinel clients on port 26379.
  sentinel:
    enabled: false
    masterName: mymaster
    # Whether that port needs the password.
    auth: true

# Before an upgrade that lowers `nodes`, a Job lets the surplus nodes leave the cluster. With adminSha256, it runs only if
# auth.adminSecret is set. Pass Helm a --timeout that covers this one.
scaleIn:
  enabled: true
  timeout: 30m
  # Proceed even if fewer nodes than the replication factor remain, or the keys do not fit.
  force: false
# How long a terminating pod may spend moving its replicas to other nodes.
drainSeconds: 120
# The nodes' readiness probe: /servingz, or /readyz for an image that lacks it. If empty, an image that already runs keeps
# its probe, an image tagged 0.1.x gets /readyz, and any other gets /servingz.
readinessPath: ""
# The StorageClass of all volumes. If empty, the cluster's default class is used.
storageClass: ""
# Overrides the volume size of every group, such as 20Gi.
volumeSize: ""

# For all objects. The pods get the labels too.
commonLabels: {}
commonAnnotations: {}
# For all pods.
podLabels: {}
podAnnotations: {}
imagePullSecrets: []
nodeSelector: {}
tolerations: []
priorityClassName: ""
# Set a field to null to remove it, or `enabled` to false to remove all. On OpenShift, the three default IDs are left out.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
containerSecurityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
# For the nodes. The other pods get only its nodeAffinity.
affinity: {}
# For the nodes. labelSelector defaults to their group. If empty, they are spread over zones and machines where possible.
topologySpreadConstraints: []

# The Service NAME, to which clients connect.
service:
  type: ClusterIP
  annotations: {}
  ipFamilyPolicy: SingleStack
  # Further Services for the same nodes, such as the one that an application used before.
  extraNames: []
# The Kubernetes cluster's DNS domain, for the certificate.
clusterDomain: cluster.local
# "[::]" listens on IPv6 and IPv4. Use 0.0.0.0 on machines whose kernel has no IPv6. If empty, an existing release keeps
# its address, and a new one gets "[::]".
listenAddress: ""
networkPolicy:
  enabled: true
  # Further rules for the chart's pods.
  extraIngress: []
  extraEgress: []
advertise:
  # Nodes announce themselves as POD.DOMAIN, which must resolve for clients and for the nodes. If empty, DOMAIN is the
  # region's domain or NAME-nodes.NAMESPACE.svc.
  domain: ""
  # A Service for each node, with the annotation from which ExternalDNS creates POD.DOMAIN.
  podServices:
    enabled: false
    type: LoadBalancer
    annotations: {}

# One cluster over several Kubernetes clusters. Each has a release with the same NAME, founder and region.all.
region:
  # This release's region.
  name: ""
  # The region that creates the cluster and is its first home. Never change it, not even after a failover.
  bootstrap: ""
  # All regions by name. Each has:
  #   domain: the domain under which the other regions resolve its pods.
  #   cidrs: the address ranges of its pods or load balancers, for the network policy.
  #   witness: true if its nodes only vote, and hold no keys.
  all: {}
  # These two apply when the cluster is created: the asynchronous replicas in each other region, and the longest round trip.
  copies: 1
  roundTripMs: 150

# Scheduled backups (`predis ctl backup schedule`).
backup:
  # An s3://, gs:// or az:// prefix that only this release writes to. If empty, there are no backups.
  to: ""
  every: 24h
  # The number of complete backups to keep.
  keep: 7
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecret: ""
  # Or a ServiceAccount with a cloud identity, and the pod labels that its provider requires.
  serviceAccountName: ""
  podLabels: {}
  # Environment variables, such as AWS_REGION.
  env: {}
  # NetworkPolicy egress rules for the object store and the identity provider.
  egress:
    - ports: [{port: 443}]
  # An existing Secret with an admin's token in `token`.
  tokenSecret: ""
  memoryLimit: 512Mi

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

# The web console (`predis ops`), on port 8889 of the Service NAME-console.
console:
  enabled: true
  # An existing Secret with an operator's token in `token`.
  tokenSecret: ""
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

# The trainer (`predis trainer`), which retrains the eviction models. A standalone server has its own.
trainer:
  enabled: true
  # An existing Secret with an admin's token in `token`, and an Ed25519 private key in `signing.key`.
  secret: ""
  memoryLimit: 512Mi
  # Additional flags, such as --min-gain=0.5.
  extraArgs: []

# prometheus: create ServiceMonitors and a PrometheusRule, if Prometheus Operator is installed.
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
# and a --timeout that covers all steps. Afterwards, clear `to`, set `founder` to the new group, and the old group's
# `nodes` to 0.
rollout:
  from: blue
  to: ""
  step: 10%
  every: 5m
  health: 0.99
  # The earlier name of auth.adminSecret.
  tokenSecret: ""
