instances:
{% for node in groups[0].nodes %}
  - openmetrics_endpoint: https://{{ node.name }}:9090/metrics
    metrics: [predis_.*]
    tags: ["customer:{{ spec.customer }}"]
    headers: {Host: member.predis.internal}
    tls_use_host_header: true
    tls_ca_cert: /certs/ca.crt
{% endfor %}
{% for service in monitored_services %}
  - openmetrics_endpoint: http://{{ service }}:9090/metrics
    metrics: [predis_.*]
    tags: ["customer:{{ spec.customer }}", "service:predis-{{ service }}"]
{% endfor %}
