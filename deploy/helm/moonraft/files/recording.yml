# Copied from deploy/prometheus by scripts/render-manifests.sh. Do not edit.
# Statistics of whole clusters that are worth keeping for months, for Prometheus' `rule_files`. Each job is one cluster.
# The last row of the dashboard shows them; the alerts do not need them.
#
# Reads and writes are what clients wait for, so other calls do not count here. A call fails when the cluster is to blame, not
# when the client is.
groups:
  - name: moonraft-service-level
    interval: 1m
    rules:
      - record: job:moonraft_requests:rate5m
        expr: sum by (job) (rate(grpc_server_handled_total{grpc_service="etcdserverpb.KV",grpc_type="unary"}[5m]))

      - record: job:moonraft_requests_failed:ratio_rate5m
        expr: >
          sum by (job) (rate(grpc_server_handled_total{grpc_service="etcdserverpb.KV",grpc_type="unary",grpc_code=~"Unknown|DeadlineExceeded|ResourceExhausted|Internal|Unavailable|DataLoss"}[5m]))
          / (job:moonraft_requests:rate5m > 0)

      - record: job_type:moonraft_request_seconds:p99_5m
        expr: >
          histogram_quantile(0.99, sum by (job, type, le)
          (rate(etcd_server_request_duration_seconds_bucket{type=~"Put|Range|DeleteRange|Txn"}[5m]))) >= 0
          or histogram_quantile(0.99, sum by (job, type)
          (rate(etcd_server_request_duration_seconds{type=~"Put|Range|DeleteRange|Txn"}[5m]))) >= 0

      # 1 while a majority of the members has a leader, else 0.
      - record: job:moonraft_has_quorum:bool
        expr: 2 * sum by (job) (etcd_server_has_leader) > bool count by (job) (up{job=~".*(moonraft|etcd).*"})

      - record: job:moonraft_quota_used:ratio
        expr: max by (job) (etcd_mvcc_db_total_size_in_use_in_bytes / etcd_server_quota_backend_bytes)

      - record: job:moonraft_keys:max
        expr: max by (job) (etcd_debugging_mvcc_keys_total)
