# Envoy in front of Pontoon nodes: plain TCP, round robin, no stickiness. TLS terminates on the nodes.
#
# `pontoon setup --balancer envoy` writes this file with your addresses. This host must be in http.proxyprotocol.trusted
# on every node. Check with `envoy --mode validate -c envoy.yaml`.
static_resources:
  listeners:
    - name: registry
      address:
        socket_address: {address: {{if .IPv6}}"::", ipv4_compat: true{{else}}"0.0.0.0"{{end}}, port_value: {{.Port}}}
      filter_chains:
        - filters:
            - name: envoy.filters.network.tcp_proxy
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy
                stat_prefix: registry
                cluster: pontoon
                # An idle timeout, not a limit on connection time. It matches http.idlebody on the nodes.
                idle_timeout: 900s
                max_connect_attempts: 3
  clusters:
    - name: pontoon
      type: {{if .Resolves}}STRICT_DNS{{else}}STATIC{{end}}
      lb_policy: ROUND_ROBIN
      connect_timeout: 2s
      # By default Envoy ignores health checks once half of the nodes fail them.
      common_lb_config:
        healthy_panic_threshold: {value: 0}
      # By default Envoy allows only 1024 connections to all nodes in total.
      circuit_breakers:
        thresholds:
          - {max_connections: 16384, max_pending_requests: 16384}
      # Keepalives detect a node that lost power and sent no TCP reset.
      upstream_connection_options:
        tcp_keepalive: {keepalive_time: 10, keepalive_interval: 5, keepalive_probes: 3}
      # PROXY v2 forwards the client's address to the node.
      transport_socket:
        name: envoy.transport_sockets.upstream_proxy_protocol
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.proxy_protocol.v3.ProxyProtocolUpstreamTransport
          config: {version: V2}
          transport_socket:
            name: envoy.transport_sockets.raw_buffer
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.transport_sockets.raw_buffer.v3.RawBuffer
      # Client TLS is passed through, but the health check needs its own TLS connection.
      transport_socket_matches:
        - name: check
          match: {check: true}
          transport_socket:
            name: envoy.transport_sockets.upstream_proxy_protocol
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.transport_sockets.proxy_protocol.v3.ProxyProtocolUpstreamTransport
              config: {version: V2}
              transport_socket:
                name: envoy.transport_sockets.tls
                typed_config:
                  "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
                  common_tls_context:
                    tls_params: {tls_maximum_protocol_version: TLSv1_3}
      health_checks:
        - http_health_check: {path: /readyz}
          transport_socket_match_criteria: {check: true}
          timeout: 2s
          interval: 1s
          no_traffic_interval: 1s
          unhealthy_threshold: 2
          healthy_threshold: 1
      load_assignment:
        cluster_name: pontoon
        endpoints:
          - lb_endpoints:
{{- range .Hosts}}
              - endpoint: {address: {socket_address: {address: {{quote .}}, port_value: {{$.NodePort}}}}}
{{- end}}
