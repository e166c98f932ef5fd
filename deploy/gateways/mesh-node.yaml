# Envoy as a node's sidecar. It terminates the mesh's mutual TLS and authorizes workloads by their certificate identity.
static_resources:
  listeners:
    - address:
        socket_address: {address: 0.0.0.0, port_value: 16380}
      filter_chains:
        - filters:
            - name: envoy.filters.network.tcp_proxy
              typed_config:
                "@type": &tcp type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy
                stat_prefix: proxy
                cluster: proxy
                idle_timeout: 0s
          transport_socket:
            name: envoy.transport_sockets.tls
            typed_config:
              "@type": &tls type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
              require_client_certificate: true
              common_tls_context:
                tls_certificates: &identity
                  - {certificate_chain: {filename: /mesh/tls.crt}, private_key: {filename: /mesh/tls.key}}
                validation_context:
                  trusted_ca: {filename: /mesh/ca.crt}
                  match_typed_subject_alt_names:
                    - {san_type: URI, matcher: {exact: "spiffe://example.org/app"}}
    - address:
        socket_address: {address: 0.0.0.0, port_value: 17379}
      filter_chains:
        - filters:
            - name: envoy.filters.network.tcp_proxy
              typed_config: {"@type": *tcp, stat_prefix: admin, cluster: admin, idle_timeout: 0s}
          transport_socket:
            name: envoy.transport_sockets.tls
            typed_config:
              "@type": *tls
              require_client_certificate: true
              common_tls_context:
                tls_certificates: *identity
                validation_context:
                  trusted_ca: {filename: /mesh/ca.crt}
                  match_typed_subject_alt_names:
                    - {san_type: URI, matcher: {exact: "spiffe://example.org/operator"}}
  clusters:
    - name: proxy
      load_assignment:
        cluster_name: proxy
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 6380}}}
    - name: admin
      load_assignment:
        cluster_name: admin
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 7379}}}
