# Written by `predis deploy`. The project has a network of its own, and every port is on loopback.
x-guarded: &guarded
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  pids_limit: 1024
  restart: unless-stopped
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "5"}

services:
{% for group in groups %}
{% for node in group.nodes %}
  {{ node.name }}:
    <<: *guarded
    image: "{{ group.image }}"
    user: "{{ user }}:{{ user }}"
    cpus: {{ group.cpus }}
    mem_limit: {{ group.limit_mib }}m
    memswap_limit: {{ group.limit_mib }}m
    stop_grace_period: 2m
    environment:
      PREDIS_CONFIG: /predis.toml
      PREDIS_NAME: {{ node.name }}
      PREDIS_GROUP: {{ group.name }}
      PREDIS_ADVERTISE: {{ node.name }}
      PREDIS_ADVERTISE_LISTEN: 127.0.0.1:{{ node.port }}
      {% for setting, value in group.settings | items %}
      PREDIS_{{ setting | upper }}: "{{ value }}"
      {% endfor %}
    ports:
      - 127.0.0.1:{{ node.port }}:6379
      - 127.0.0.1:{{ node.port + 100 }}:6380
      - 127.0.0.1:{{ node.port + 200 }}:7379
      - 127.0.0.1:{{ node.port + 300 }}:9090
    networks:
      default:
        aliases: [nodes]
    volumes:
      - ./predis.toml:/predis.toml:ro
      - ./certs:/certs:ro
      - ./data/{{ node.name }}:/data
    {% if group.gpu %}
    deploy:
      resources:
        reservations:
          devices: [{driver: nvidia, count: 1, capabilities: [gpu]}]
    {% endif %}
{% endfor %}
{% endfor %}
  console:
    <<: *guarded
    image: "{{ spec.blue.image }}"
    user: "{{ user }}:{{ user }}"
    cpus: 1
    mem_limit: 512m
    healthcheck: {disable: true}
    command: >-
      ops --addr blue-1:7379 --tls-authority /ca.crt --token-file /console/monitor.token --state /data/ops.json
      --listen 0.0.0.0:8889 --insecure
    ports: ["127.0.0.1:{{ 8889 + spec.port_offset }}:8889"]
    volumes:
      - ./certs/ca.crt:/ca.crt:ro
      - ./tokens/console:/console:ro
      - ./data/console:/data
{% if spec.monitoring == "prometheus" %}
  prometheus:
    <<: *guarded
    image: prom/prometheus:v3.5.0
    cpus: 1
    mem_limit: 1g
    command: [--config.file=/monitoring/prometheus.yml, --storage.tsdb.path=/prometheus, --storage.tsdb.retention.size=2GB]
    ports: ["127.0.0.1:{{ 9091 + spec.port_offset }}:9090"]
    volumes:
      - ./monitoring:/monitoring:ro
      - ./certs/ca.crt:/certs/ca.crt:ro
      - prometheus:/prometheus
  grafana:
    <<: *guarded
    image: grafana/grafana:12.1.0
    cpus: 1
    mem_limit: 1g
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD}
      GF_ANALYTICS_REPORTING_ENABLED: "false"
    ports: ["127.0.0.1:{{ 3000 + spec.port_offset }}:3000"]
    # It keeps nothing, so a new password holds at once.
    tmpfs: ["/var/lib/grafana:uid=472", /tmp]
    volumes:
      - ./grafana:/etc/grafana/provisioning:ro

volumes:
  prometheus:
{% elif spec.monitoring == "datadog" %}
  datadog:
    <<: *guarded
    image: gcr.io/datadoghq/agent:7.69.0
    # The agent writes its own configuration as it starts.
    read_only: false
    cpus: 1
    mem_limit: 512m
    environment:
      DD_API_KEY: ${DD_API_KEY}
      DD_SITE: ${DD_SITE:-datadoghq.com}
      DD_HOSTNAME: "{{ name }}"
    volumes:
      - ./monitoring/openmetrics.yaml:/etc/datadog-agent/conf.d/openmetrics.d/conf.yaml:ro
      - ./certs/ca.crt:/certs/ca.crt:ro
{% endif %}
