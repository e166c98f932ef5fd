# Your own Helm values. `predis deploy` applies this file on every run, and replaces it only if you pass --values.
# chart/values.yaml describes all values. Those in values.yaml come from the flags of `predis deploy`, and cannot be set here.

# storageClass: gp3
# imagePullSecrets:
#   - name: registry
# nodeSelector:
#   pool: cache
# tolerations:
#   - {key: dedicated, operator: Equal, value: cache, effect: NoSchedule}
# monitoringNamespace: monitoring
# serviceMonitor:
#   labels:
#     release: kube-prometheus-stack
