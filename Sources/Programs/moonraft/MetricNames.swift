// swift-format-ignore-file
// `make docs` writes this file from the declarations of the metrics.

/// The names that plugins cannot have for their metrics. Many are on the page only while their feature is in use.
let metricNames: Set<String> = [
    "moonraft_alarms", "moonraft_background_pause_seconds_total", "moonraft_backup_change_bytes_total",
    "moonraft_backup_failing", "moonraft_backup_failures_total", "moonraft_backup_interval_seconds",
    "moonraft_backup_last_duration_seconds", "moonraft_backup_last_size_bytes",
    "moonraft_backup_last_success_timestamp_seconds", "moonraft_backup_max_age_seconds",
    "moonraft_backup_proven_timestamp_seconds", "moonraft_backup_read_denied",
    "moonraft_backup_restorable_timestamp_seconds", "moonraft_backup_successes_total",
    "moonraft_backup_window_start_timestamp_seconds", "moonraft_check_failing", "moonraft_client_connections",
    "moonraft_client_connections_limit", "moonraft_client_connections_refused_total",
    "moonraft_client_delay_seconds_total", "moonraft_client_delays_total", "moonraft_client_rejections_total",
    "moonraft_cpu_limit_cores", "moonraft_cpu_periods_total", "moonraft_cpu_throttled_periods_total",
    "moonraft_database_damage_found_total", "moonraft_database_damaged", "moonraft_database_repairs_total",
    "moonraft_database_scrubbed_bytes_total", "moonraft_database_scrubs_total", "moonraft_defragmented_bytes",
    "moonraft_disk_free_bytes", "moonraft_disk_room_bytes", "moonraft_disk_size_bytes",
    "moonraft_feature_level_pending", "moonraft_follower_lag_entries", "moonraft_follower_lag_seconds",
    "moonraft_hash_comparisons_total", "moonraft_index_memory_bytes", "moonraft_index_quota_bytes",
    "moonraft_index_size_in_use_bytes", "moonraft_leader_resignations_total", "moonraft_leases",
    "moonraft_link_lag_revisions", "moonraft_link_lag_seconds", "moonraft_link_up", "moonraft_log_lines_dropped_total",
    "moonraft_memory_anonymous_bytes", "moonraft_memory_budget_bytes", "moonraft_memory_pool_bytes",
    "moonraft_memory_pool_used_bytes", "moonraft_monitor_age_seconds", "moonraft_peer_clock_offset_seconds",
    "moonraft_peer_messages_dropped_total", "moonraft_peer_messages_refused_total", "moonraft_proposals_pending_limit",
    "moonraft_provider_cache_hits_total", "moonraft_provider_calls_total", "moonraft_provider_duration_seconds",
    "moonraft_provider_duration_seconds_bucket", "moonraft_provider_duration_seconds_count",
    "moonraft_provider_duration_seconds_sum", "moonraft_provider_up", "moonraft_provider_waiting_requests",
    "moonraft_resource_near_limit", "moonraft_resource_used_ratio", "moonraft_serving", "moonraft_settings_hash",
    "moonraft_slow_requests_total", "moonraft_snapshots_installed_total", "moonraft_stalled",
    "moonraft_tls_certificate_expiry_seconds", "moonraft_tls_files_broken", "moonraft_tls_handshakes_total",
    "moonraft_tls_handshakes_waiting", "moonraft_tracing_spans_dropped_total", "moonraft_tracing_spans_exported_total",
    "moonraft_version",
]
