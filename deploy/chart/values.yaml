# The Secret with ca.crt, tls.crt and tls.key: a member's certificate for RELEASE.NAMESPACE.svc and
# *.RELEASE-nodes.NAMESPACE.svc.
tlsSecret: predis-tls
# Change it to have the pods start anew, one at a time, with a renewed certificate.
tlsVersion: ""
# The SHA-256 of the token of the user admin. Required.
adminSha256: ""

# A StatefulSet each. The first pod of `founder` founds the cluster; other groups get partitions by a rollout.
founder: blue
groups:
  blue:
    nodes: 3
    image: predis:0.1.0
    cpus: 2
    memoryLimit: 2Gi
    gpu: false
    # Any settings of nodes.
    settings:
      memory: 1gb

# For how long a pod that is to end may first have its copies made elsewhere.
drainSeconds: 120
storageClass: ""
imagePullSecrets: []
nodeSelector: {}
tolerations: []

# prometheus: a ServiceMonitor, where the cluster knows those. datadog: annotations for its agent. Or none.
monitoring: prometheus
# The namespace that scrapes. Clients come from the release's own, and from those labelled predis-client/NAMESPACE=yes.
monitoringNamespace: monitoring

# With `to`, an upgrade moves the partitions there, and fails if they come back. Give helm --wait, and a --timeout for
# all steps. Afterwards empty `to` and make that group the `founder`; stop and forget the old nodes one at a time.
rollout:
  from: blue
  to: ""
  step: 10%
  every: 5m
  health: 0.99
  # The Secret with an admin's `token`.
  tokenSecret: predis-admin
