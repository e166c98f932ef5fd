apiVersion: 1
providers:
  - {name: predis, type: file, options: {path: /etc/grafana/provisioning/dashboards}}
