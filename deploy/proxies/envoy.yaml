# Envoy in front of three members. It terminates TLS, and serves gRPC, JSON and WebSockets on one port.
# See README.md.

static_resources:
  listeners:
    - name: clients
      address: {socket_address: {address: 0.0.0.0, port_value: 2379}}
      filter_chains:
        - transport_socket:
            name: envoy.transport_sockets.tls
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
              common_tls_context:
                alpn_protocols: [h2, http/1.1]
                tls_certificates:
                  - certificate_chain: {filename: /etc/moonraft-proxy/proxy.crt}
                    private_key: {filename: /etc/moonraft-proxy/proxy.key}
          filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type":
                  type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: moonraft
                # A watch can be silent in both directions. The default ends it after 5 minutes.
                stream_idle_timeout: 0s
                request_headers_timeout: 10s
                # Pings find the clients that have gone away.
                http2_protocol_options:
                  connection_keepalive: {interval: 60s, timeout: 20s}
                upgrade_configs: [{upgrade_type: websocket}]
                # This log has the addresses of the clients. The members see only the address of Envoy.
                access_log:
                  - name: envoy.access_loggers.stdout
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog
                      log_format:
                        text_format_source:
                          inline_string: |
                            %START_TIME% %DOWNSTREAM_REMOTE_ADDRESS% %REQ(:PATH)% %RESPONSE_CODE% %UPSTREAM_HOST%
                route_config:
                  virtual_hosts:
                    - name: moonraft
                      domains: ["*"]
                      # Only this retry is safe. After any other failure, a member may have applied the write.
                      retry_policy:
                        retry_on: connect-failure
                        num_retries: 2
                        retry_host_predicate:
                          - name: envoy.retry_host_predicates.previous_hosts
                            typed_config:
                              "@type":
                                type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate
                      # The default timeout ends snapshots, waits for a lock and JSON watches after 15 seconds.
                      routes:
                        - match:
                            prefix: /
                            headers: [{name: upgrade, string_match: {exact: websocket, ignore_case: true}}]
                          route: {cluster: members_http1, timeout: 0s}
                        - match: {prefix: /}
                          route: {cluster: members, timeout: 0s}
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

  clusters:
    - name: members
      connect_timeout: 2s
      load_assignment:
        cluster_name: members
        endpoints: &endpoints
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: 10.0.0.1, port_value: 2379}}}
              - endpoint: {address: {socket_address: {address: 10.0.0.2, port_value: 2379}}}
              - endpoint: {address: {socket_address: {address: 10.0.0.3, port_value: 2379}}}
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          # Pings end the watches of a member that hangs. A failed health check does not.
          explicit_http_config:
            http2_protocol_options:
              connection_keepalive: {interval: 10s, timeout: 5s}
          # A member allows only two pings without an open call, so close an unused connection before the third.
          common_http_protocol_options: {idle_timeout: 15s}
      # A member is down after 5 failed checks, which is longer than an election.
      health_checks: &checks
        - http_health_check: {path: /readyz}
          interval: 1s
          no_traffic_interval: 1s
          timeout: 1s
          unhealthy_threshold: 5
          healthy_threshold: 2
      # Every open watch stream counts as a request. The defaults are 1,024 requests and 3 retries at a time.
      circuit_breakers: &limits
        thresholds:
          - {max_connections: 100000, max_pending_requests: 100000, max_requests: 100000, max_retries: 100000}
      transport_socket: &tls
        name: envoy.transport_sockets.tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
          common_tls_context:
            validation_context:
              trusted_ca: {filename: /etc/moonraft-proxy/ca.crt}
              match_typed_subject_alt_names: [{san_type: DNS, matcher: {exact: moonraft.example}}]

    # The same members over HTTP/1.1, which WebSockets need.
    - name: members_http1
      connect_timeout: 2s
      load_assignment: {cluster_name: members_http1, endpoints: *endpoints}
      health_checks: *checks
      circuit_breakers: *limits
      transport_socket: *tls
