# Envoy as a client's sidecar. It forwards loopback ports over mutual TLS to the nodes' sidecars, which the DNS name
# `nodes` must resolve to.
static_resources:
  listeners:
    - address:
        socket_address: {address: 127.0.0.1, port_value: 6380}
      filter_chains:
        - filters:
            - name: envoy.filters.network.tcp_proxy
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy
                stat_prefix: proxy
                cluster: proxy
                idle_timeout: 0s
    - address:
        socket_address: {address: 127.0.0.1, port_value: 7379}
      filter_chains:
        - filters:
            - name: envoy.filters.network.tcp_proxy
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy
                stat_prefix: admin
                cluster: admin
                idle_timeout: 0s
  clusters:
    - name: proxy
      type: STRICT_DNS
      connect_timeout: 2s
      close_connections_on_host_health_failure: true
      load_assignment:
        cluster_name: proxy
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {address: nodes, port_value: 16380}
                  health_check_config: {port_value: 9090}
      health_checks: &checks
        # The unhealthy threshold outlasts a stall of the default node-timeout.
        - {timeout: 1s, interval: 1s, no_traffic_interval: 1s, unhealthy_threshold: 5, healthy_threshold: 1,
           http_health_check: {path: /servingz, retriable_statuses: [{start: 503, end: 504}]},
           transport_socket_match_criteria: {health: true}}
      transport_socket: &mesh
        name: envoy.transport_sockets.tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
          common_tls_context:
            tls_certificates:
              - {certificate_chain: {filename: /mesh/tls.crt}, private_key: {filename: /mesh/tls.key}}
            validation_context:
              trusted_ca: {filename: /mesh/ca.crt}
              match_typed_subject_alt_names:
                - {san_type: URI, matcher: {exact: "spiffe://example.org/predis"}}
      # Health checks go directly to the node, because its sidecar may outlive it.
      transport_socket_matches: &sockets
        - name: health
          match: {health: true}
          transport_socket:
            name: envoy.transport_sockets.tls
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
              common_tls_context:
                validation_context:
                  trusted_ca: {filename: /certs/ca.crt}
    - name: admin
      type: STRICT_DNS
      connect_timeout: 2s
      close_connections_on_host_health_failure: true
      load_assignment:
        cluster_name: admin
        endpoints:
          - lb_endpoints:
              - endpoint:
                  address:
                    socket_address: {address: nodes, port_value: 17379}
                  health_check_config: {port_value: 9090}
      health_checks: *checks
      transport_socket: *mesh
      transport_socket_matches: *sockets
