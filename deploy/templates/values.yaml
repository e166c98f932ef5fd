# Written by `predis deploy`, for the chart beside it.
tlsSecret: predis-tls
tlsVersion: "{{ certificate_sha256 }}"
adminSha256: "{{ admin_sha256 }}"
monitoring: {{ spec.monitoring }}
groups:
{% for group in groups %}
  {{ group.name }}:
    nodes: {{ spec.nodes }}
    image: "{{ group.image }}"
    cpus: {{ group.cpus }}
    memoryLimit: {{ group.limit_mib }}Mi
    gpu: {{ "true" if group.gpu else "false" }}
    settings:
      {% for setting, value in group.settings | items %}
      {{ setting }}: "{{ value }}"
      {% endfor %}
{% endfor %}
