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

# Each group is a StatefulSet. The first pod of the group named by `founder` bootstraps the cluster. Other groups
# receive partitions through a rollout.
founder: blue
groups:
  blue:
    nodes: 3
    image: predis:0.2.0
    cpus: 2
    memoryLimit: 2Gi
    gpu: false
    # Node settings, passed as PREDIS_* environment variables.
    settings:
      memory: 1gb

# How long a terminating pod may spend moving its replicas to other nodes.
drainSeconds: 120
storageClass: ""
imagePullSecrets: []
nodeSelector: {}
tolerations: []

# prometheus: create a ServiceMonitor, if that CRD is installed. datadog: add annotations for the agent. none: neither.
monitoring: prometheus
# The namespace that may scrape metrics. Clients may connect from the release's namespace and from namespaces labelled
# predis-client/NAMESPACE=yes.
monitoringNamespace: monitoring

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
