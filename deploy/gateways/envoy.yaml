# Envoy as a load balancer for the proxy endpoint and the admin API, with TLS passthrough. The DNS name `nodes` must
# resolve to the Predis nodes.
static_resources:
  listeners:
    - address:
        socket_address: {address: 0.0.0.0, port_value: 6380}
      filter_chains:
        - filters:
            - name: envoy.filters.network.tcp_proxy
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy
                stat_prefix: proxy
                cluster: proxy
                idle_timeout: 0s
    - address:
        socket_address: {address: 0.0.0.0, port_value: 7379}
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
                    socket_address: {address: nodes, port_value: 6380}
                  health_check_config: {port_value: 9090}
      health_checks: &checks
        # The unhealthy threshold outlasts a stall of the default node-timeout.
        - {timeout: 1s, interval: 1s, no_traffic_interval: 1s, unhealthy_threshold: 5, healthy_threshold: 1,
           http_health_check: {path: /servingz, retriable_statuses: [{start: 503, end: 504}]},
           transport_socket_match_criteria: {health: true}}
      # Envoy originates TLS only for health checks.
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
                    socket_address: {address: nodes, port_value: 7379}
                  health_check_config: {port_value: 9090}
      health_checks: *checks
      transport_socket_matches: *sockets
