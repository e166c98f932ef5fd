global:
  scrape_interval: 15s
  external_labels: {customer: "{{ spec.customer }}"}
rule_files: [alerts.yml]
scrape_configs:
  - job_name: predis
    scheme: https
    tls_config: {ca_file: ../certs/ca.crt, server_name: member.predis.internal}
    {% if spec.kind == "aws" %}
    ec2_sd_configs:
      - region: "{{ spec.region }}"
        port: 9090
        filters: [{name: "tag:aws:autoscaling:groupName", values: ["{{ name }}"]}]
    {% else %}
    file_sd_configs:
      - {files: [targets.json], refresh_interval: 10s}
    {% endif %}
{% if spec.kind == "docker" %}
{% for service in monitored_services %}
  - job_name: predis-{{ service }}
    static_configs: [{targets: ["{{ service }}:9090"]}]
{% endfor %}
{% endif %}
