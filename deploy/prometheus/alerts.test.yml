# Every alert fires when it should: `promtool test rules alerts.test.yml`. One value a minute.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: A member is down, the others go on
    interval: 1m
    input_series:
      - {series: 'up{job="moonraft",instance="a:2379"}', values: '1x300'}
      - {series: 'up{job="moonraft",instance="b:2379"}', values: '1x300'}
      - {series: 'up{job="moonraft",instance="c:2379"}', values: '0x300'}
    alert_rule_test:
      - eval_time: 10m
        alertname: MoonraftMemberDown
        exp_alerts:
          - exp_labels: {instance: "c:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-member-is-down
              summary: "c:2379 does not respond."

  - name: A label of its own does not make a member a cluster
    interval: 1m
    input_series:
      - {series: 'up{job="moonraft",instance="a:2379",zone="a"}', values: '1x300'}
      - {series: 'up{job="moonraft",instance="b:2379",zone="b"}', values: '1x300'}
      - {series: 'up{job="moonraft",instance="c:2379",zone="c"}', values: '0x300'}
      - {series: 'moonraft_backup_last_success_timestamp_seconds{job="moonraft",instance="a:2379",zone="a"}', values: '0+60x300'}
      - {series: 'moonraft_backup_last_success_timestamp_seconds{job="moonraft",instance="b:2379",zone="b"}', values: '0x300'}
      - {series: 'moonraft_backup_interval_seconds{job="moonraft",instance="b:2379",zone="b"}', values: '600x300'}
    alert_rule_test:
      - {eval_time: 60m, alertname: MoonraftNoQuorum, exp_alerts: []}
      - {eval_time: 60m, alertname: MoonraftBackupsMissing, exp_alerts: []}

  - name: Prometheus reaches only one member, which has a leader
    interval: 1m
    input_series:
      - {series: 'up{job="moonraft",instance="a:2379",zone="a"}', values: '1x300'}
      - {series: 'up{job="moonraft",instance="b:2379",zone="b"}', values: '0x300'}
      - {series: 'up{job="moonraft",instance="c:2379",zone="c"}', values: '0x300'}
      - {series: 'etcd_server_has_leader{job="moonraft",instance="a:2379",zone="a"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 10m, alertname: MoonraftNoQuorum, exp_alerts: []}

  - name: No majority is left
    interval: 1m
    input_series:
      - {series: 'up{job="moonraft",instance="a:2379"}', values: '1x300'}
      - {series: 'up{job="moonraft",instance="b:2379"}', values: '0x300'}
      - {series: 'up{job="moonraft",instance="c:2379"}', values: '0x300'}
      - {series: 'etcd_server_has_leader{job="moonraft",instance="a:2379"}', values: '0x300'}
    alert_rule_test:
      - eval_time: 10m
        alertname: MoonraftNoQuorum
        exp_alerts:
          - exp_labels: {job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#no-leader
              summary: "No majority of the members responds, so nothing can be written."
      - eval_time: 10m
        alertname: MoonraftNoLeader
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#no-leader
              summary: "a:2379 knows of no leader."

  - name: The leader is too busy
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="leader-changes"}', values: '1x300'}
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="heartbeats-late"}', values: '1x300'}
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="member-paused"}', values: '1x300'}
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="network-slow"}', values: '1x300'}
      - {series: 'moonraft_follower_lag_seconds{job="moonraft",instance="a:2379",To="b1"}', values: '90x300'}
    alert_rule_test:
      - eval_time: 20m
        alertname: MoonraftLeaderChanges
        exp_alerts:
          - exp_labels: {check: "leader-changes", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-leader-changes-often
              summary: "a:2379 keeps losing its leadership."
      - eval_time: 20m
        alertname: MoonraftHeartbeatsLate
        exp_alerts:
          - exp_labels: {check: "heartbeats-late", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-leader-changes-often
              summary: "a:2379 leads, but is too busy to send heartbeats on time."
      - eval_time: 20m
        alertname: MoonraftMemberPaused
        exp_alerts:
          - exp_labels: {check: "member-paused", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-leader-changes-often
              summary: "a:2379 keeps pausing for longer than an election timeout."
      - eval_time: 20m
        alertname: MoonraftFollowerBehind
        exp_alerts:
          - exp_labels: {To: "b1", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-follower-is-behind
              summary: "Member b1 is 1m 30s behind the leader."
      - eval_time: 20m
        alertname: MoonraftPeersSlow
        exp_alerts:
          - exp_labels: {check: "network-slow", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-network-is-slow
              summary: "The network between a:2379 and another member is slow."

  - name: A member has crashed and cannot reach another one, which later goes down
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="member-crashed"}', values: '1x300'}
      - {series: 'etcd_network_active_peers{job="moonraft",instance="a:2379",Remote="b1"}', values: '0x300'}
      - {series: 'up{job="moonraft",instance="b:2379"}', values: '1x30 0x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: MoonraftMemberCrashed
        exp_alerts:
          - exp_labels: {check: "member-crashed", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-member-has-crashed
              summary: "a:2379 has restarted after a crash."
      - eval_time: 20m
        alertname: MoonraftLinkBroken
        exp_alerts:
          - exp_labels: {Remote: "b1", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-running-member-cannot-be-reached
              summary: "a:2379 cannot reach member b1."
      - {eval_time: 40m, alertname: MoonraftLinkBroken, exp_alerts: []}

  - name: A clock is behind
    interval: 1m
    input_series:
      - {series: 'moonraft_peer_clock_offset_seconds{job="moonraft",instance="a:2379",To="b1"}', values: '-2x300'}
      - {series: 'moonraft_peer_clock_offset_seconds{job="moonraft",instance="a:2379",To="c1"}', values: '1x300'}
    alert_rule_test:
      - {eval_time: 4m, alertname: MoonraftClocksDiffer, exp_alerts: []}
      - eval_time: 6m
        alertname: MoonraftClocksDiffer
        exp_alerts:
          - exp_labels: {To: "b1", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-clocks-differ
              summary: "The clocks of a:2379 and member b1 differ."

  - name: The database runs full
    interval: 1m
    input_series:
      - {series: 'moonraft_alarms{job="moonraft",instance="a:2379",type="NOSPACE"}', values: '0x230 1x70'}
    alert_rule_test:
      - eval_time: 240m
        alertname: MoonraftNoSpace
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical", type: "NOSPACE"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-database-is-full
              summary: "The alarm NOSPACE stands: nothing can be written but deletes."

  - name: Members serve nobody
    interval: 1m
    input_series:
      - {series: 'moonraft_serving{job="moonraft",instance="a:2379",state="other_history"}', values: '1x30'}
      - {series: 'moonraft_stalled{job="moonraft",instance="a:2379"}', values: '0x30'}
      - {series: 'moonraft_serving{job="moonraft",instance="b:2379",state="other_history"}', values: '0x30'}
      - {series: 'moonraft_stalled{job="moonraft",instance="b:2379"}', values: '0x9 1x20'}
      - {series: 'moonraft_serving{job="moonraft",instance="c:2379",state="serving"}', values: '1x30'}
    alert_rule_test:
      - eval_time: 20m
        alertname: MoonraftOtherHistory
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical", state: "other_history"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-member-has-another-lineage
              summary: "a:2379 has another lineage than its cluster, and serves nobody."
      - eval_time: 10m
        alertname: MoonraftStalled
        exp_alerts: []
      - eval_time: 20m
        alertname: MoonraftStalled
        exp_alerts:
          - exp_labels: {instance: "b:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-member-has-stalled
              summary: "b:2379 has stopped applying, probably because its disk hangs."

  - name: The process has trouble
    interval: 1m
    input_series:
      - {series: 'moonraft_alarms{job="moonraft",instance="a:2379",type="CORRUPT"}', values: '1x300'}
      - {series: 'moonraft_database_damaged{job="moonraft",instance="a:2379"}', values: '1x300'}
      - {series: 'moonraft_database_repairs_total{job="moonraft",instance="a:2379"}', values: '0x10 1x290'}
      - {series: 'moonraft_tls_certificate_expiry_seconds{job="moonraft",instance="a:2379",name="a",file="cert-file"}', values: '87600x300'}
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="input-unusable"}', values: '1x300'}
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="binding-mistake"}', values: '1x300'}
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="data-directory-missing"}', values: '1x300'}
      - {series: 'moonraft_log_lines_dropped_total{job="moonraft",instance="a:2379"}', values: '0+3x300'}
    alert_rule_test:
      - eval_time: 20m
        alertname: MoonraftCorrupt
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical", type: "CORRUPT"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-member-differs
              summary: "The alarm CORRUPT stands: members hold different data."
      - eval_time: 20m
        alertname: MoonraftDatabaseDamaged
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-database-is-damaged
              summary: "The database of a:2379 is damaged and has not been repaired."
      - eval_time: 20m
        alertname: MoonraftDatabaseRepaired
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-database-is-damaged
              summary: "a:2379 has replaced a damaged database; check its disk."
      - eval_time: 20m
        alertname: MoonraftCertificateExpires
        exp_alerts:
          - exp_labels: {file: "cert-file", instance: "a:2379", job: "moonraft", name: "a", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-certificate-expires
              summary: "The certificate a (cert-file) on a:2379 expires in 1d 0h 0m 0s."
      - eval_time: 20m
        alertname: MoonraftInputUnusable
        exp_alerts:
          - exp_labels: {check: "input-unusable", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-file-or-a-host-name-cannot-be-used
              summary: "a:2379 cannot use a new certificate, secret or address."
      - eval_time: 20m
        alertname: MoonraftBindingMistake
        exp_alerts:
          - exp_labels: {check: "binding-mistake", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-binding-has-a-mistake
              summary: "A policy on a:2379 has a hole."
      - eval_time: 20m
        alertname: MoonraftDataDirectoryMissing
        exp_alerts:
          - exp_labels: {check: "data-directory-missing", instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-data-directory-is-missing
              summary: "The data directory of a:2379 has gone."
      - eval_time: 20m
        alertname: MoonraftLogLinesDropped
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-log-loses-lines
              summary: "a:2379 could not write 30 lines of its log."

  - name: A plugin fails, and members differ
    interval: 1m
    input_series:
      - {series: 'moonraft_plugin_errors_total{job="moonraft",instance="a:2379",plugin="limits",hook="authz",reason="lua"}', values: '0+1x300'}
      - {series: 'moonraft_plugin_breaker_open{job="moonraft",instance="a:2379",plugin="limits",hook="admit_validate"}', values: '1x300'}
      - {series: 'moonraft_plugin_healthy{job="moonraft",instance="a:2379",plugin="limits"}', values: '0x300'}
      - {series: 'moonraft_plugin_derived_state{job="moonraft",instance="a:2379",plugin="limits",prefix="/a/",state="stale"}', values: '1x300'}
      - {series: 'moonraft_plugin_missed_ends{job="moonraft",instance="a:2379",plugin="limits"}', values: '2x300'}
      - {series: 'moonraft_plugin_differences{job="moonraft",instance="a:2379",member="b1"}', values: '1x300'}
      - {series: 'moonraft_plugin_differences{job="moonraft",instance="a:2379",member="c1"}', values: '2x300'}
    alert_rule_test:
      - eval_time: 30m
        alertname: MoonraftPluginFails
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", plugin: "limits", hook: "authz", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-plugin-fails
              summary: "The hook authz of limits fails on a:2379."
      - eval_time: 30m
        alertname: MoonraftPluginSwitchedOff
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", plugin: "limits", hook: "admit_validate", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-plugin-fails
              summary: "The hook admit_validate of limits is switched off on a:2379."
      - eval_time: 30m
        alertname: MoonraftPluginUnhealthy
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", plugin: "limits", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-plugin-fails
              summary: "The plugin limits on a:2379 reports a problem."
      - eval_time: 30m
        alertname: MoonraftPluginMissedKeys
        exp_alerts:
          - exp_labels: {job: "moonraft", plugin: "limits", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-plugin-has-missed-keys
              summary: "Keys have ended without the writes of the plugin limits."
      - {eval_time: 10m, alertname: MoonraftDerivedKeysNotReady, exp_alerts: []}
      - eval_time: 30m
        alertname: MoonraftDerivedKeysNotReady
        exp_alerts:
          - exp_labels: {job: "moonraft", plugin: "limits", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#derived-keys-are-not-ready
              summary: "The derived keys of the plugin limits are not ready."
      - {eval_time: 10m, alertname: MoonraftPluginsDiffer, exp_alerts: []}
      - eval_time: 30m
        alertname: MoonraftPluginsDiffer
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#members-have-different-files
              summary: "a:2379 has other plugins than another member."

  - name: The audit disk stalls, then records are lost
    interval: 1m
    input_series:
      - {series: 'moonraft_plugin_audit_failing{job="moonraft",instance="a:2379"}', values: '1x20 0x280'}
      - {series: 'moonraft_plugin_thread_stall_seconds{job="moonraft",instance="a:2379"}', values: '5+60x20 0x280'}
      - {series: 'moonraft_plugin_audit_refusals_total{job="moonraft",instance="a:2379"}', values: '0+1x40 40x260'}
      - {series: 'moonraft_plugin_audit_gaps_total{job="moonraft",instance="a:2379"}', values: '0x70 2x230'}
      - {series: 'moonraft_plugin_audit_dropped_total{job="moonraft",instance="a:2379"}', values: '0x70 5x230'}
      - {series: 'moonraft_plugin_sink_errors_total{job="moonraft",instance="a:2379",plugin="audit-log"}', values: '0x70 1x230'}
    alert_rule_test:
      - eval_time: 10m
        alertname: MoonraftAuditFails
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#audit-records-cannot-be-written
              summary: "a:2379 rejects requests because it cannot write their audit records."
      - eval_time: 30m
        alertname: MoonraftAuditFails
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#audit-records-cannot-be-written
              summary: "a:2379 rejects requests because it cannot write their audit records."
      - eval_time: 10m
        alertname: MoonraftPluginThreadStalled
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#audit-records-cannot-be-written
              summary: "Audit records and change feeds on a:2379 wait for a stalled disk."
      - {eval_time: 60m, alertname: MoonraftAuditFails, exp_alerts: []}
      - {eval_time: 60m, alertname: MoonraftAuditGap, exp_alerts: []}
      - eval_time: 90m
        alertname: MoonraftAuditGap
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-audit-has-a-gap
              summary: "a:2379 has lost 7 audit records."
      - eval_time: 90m
        alertname: MoonraftSinkFails
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", plugin: "audit-log", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-audit-has-a-gap
              summary: "The plugin audit-log on a:2379 could not write some of its lines."

  - name: Plugins have trouble
    interval: 1m
    input_series:
      - {series: 'moonraft_plugin_set_loaded{job="moonraft",instance="a:2379"}', values: '0x300'}
      - {series: 'moonraft_plugin_event_lag_seconds{job="moonraft",instance="a:2379",plugin="change-feed"}', values: '400x300'}
      - {series: 'moonraft_plugin_event_gaps_total{job="moonraft",instance="a:2379",plugin="change-feed"}', values: '0+1x300'}
      - {series: 'moonraft_plugin_event_skipped_total{job="moonraft",instance="a:2379",plugin="change-feed"}', values: '0x300'}
      - {series: 'moonraft_plugin_sink_up{job="moonraft",instance="a:2379",plugin="change-feed",sink="webhook"}', values: '0x300'}
      - {series: 'moonraft_plugin_sink_orphaned{job="moonraft",instance="a:2379",plugin="audit-log",sink="webhook"}', values: '1x300'}
      - {series: 'moonraft_plugin_sink_dead_letters_total{job="moonraft",instance="a:2379",plugin="change-feed",sink="webhook"}', values: '0+2x300'}
    alert_rule_test:
      - eval_time: 90m
        alertname: MoonraftPluginsMissing
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#plugins-are-missing
              summary: "a:2379 cannot load the plugins of the cluster and rejects requests."
      - eval_time: 90m
        alertname: MoonraftFeedBehind
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", plugin: "change-feed", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-change-feed-is-behind
              summary: "The change feed change-feed on a:2379 has been behind for 5 minutes."
      - eval_time: 90m
        alertname: MoonraftFeedIncomplete
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", plugin: "change-feed", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-change-feed-is-behind
              summary: "The change feed change-feed on a:2379 has left out changes."
      - eval_time: 90m
        alertname: MoonraftReceiverAway
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", plugin: "change-feed", severity: "warning", sink: "webhook"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-webhook-or-syslog-server-gets-nothing
              summary: "The sink webhook of change-feed on a:2379 cannot deliver."
      - eval_time: 90m
        alertname: MoonraftDeadLetters
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", plugin: "change-feed", severity: "warning", sink: "webhook"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-webhook-or-syslog-server-gets-nothing
              summary: "120 lines of change-feed on a:2379 were given up."
      - eval_time: 90m
        alertname: MoonraftOrphanedOutbox
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", plugin: "audit-log", severity: "warning", sink: "webhook"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-webhook-or-syslog-server-gets-nothing
              summary: "No sink sends the outbox audit-log/webhook on a:2379."

  - name: No member has made a backup since the first one
    interval: 1m
    input_series:
      - {series: 'moonraft_backup_interval_seconds{job="moonraft",instance="a:2379"}', values: '3600x300'}
      - {series: 'moonraft_backup_interval_seconds{job="moonraft",instance="b:2379"}', values: '3600x300'}
      - {series: 'moonraft_backup_last_success_timestamp_seconds{job="moonraft",instance="a:2379"}', values: '0x300'}
      - {series: 'moonraft_backup_last_success_timestamp_seconds{job="moonraft",instance="b:2379"}', values: '600x300'}
    alert_rule_test:
      - eval_time: 2h
        alertname: MoonraftBackupsMissing
        exp_alerts: []
      - eval_time: 3h
        alertname: MoonraftBackupsMissing
        exp_alerts:
          - exp_labels: {job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#backups-are-missing
              summary: "The newest backup was made 2h 50m 0s ago."

  - name: The archive stops
    interval: 1m
    input_series:
      - {series: 'moonraft_backup_max_age_seconds{job="moonraft",instance="a:2379"}', values: '62x60'}
      - {series: 'moonraft_backup_restorable_timestamp_seconds{job="moonraft",instance="a:2379"}', values: '0+60x20 1200x40'}
    alert_rule_test:
      - eval_time: 24m
        alertname: MoonraftArchiveLate
        exp_alerts: []
      - eval_time: 30m
        alertname: MoonraftArchiveLate
        exp_alerts:
          - exp_labels: {job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#backups-are-missing
              summary: "The newest restorable point is 10m 0s old."

  - name: The link with etcd dies after a short lag that has passed
    interval: 1m
    input_series:
      - {series: 'moonraft_link_lag_seconds{job="moonraft",instance="a:2379",direction="to_etcd"}', values: '0 45 0 0 0 60+60x5'}
      - {series: 'moonraft_link_lag_seconds{job="moonraft",instance="b:2379",direction="to_etcd"}', values: '0 45 0 0 0 60+60x5'}
    alert_rule_test:
      - eval_time: 4m
        alertname: MoonraftLinkLags
        exp_alerts: []
      - eval_time: 8m
        alertname: MoonraftLinkLags
        exp_alerts:
          - exp_labels: {job: "moonraft", direction: "to_etcd", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-link-with-etcd-lags
              summary: "The follower of the link with etcd is 4m 0s behind."

  - name: A member may not read its backups
    interval: 1m
    input_series:
      - {series: 'moonraft_backup_read_denied{job="moonraft",instance="a:2379"}', values: '0x5 1x5'}
    alert_rule_test:
      - eval_time: 4m
        alertname: MoonraftBackupsUnproven
        exp_alerts: []
      - eval_time: 8m
        alertname: MoonraftBackupsUnproven
        exp_alerts:
          - exp_labels: {job: "moonraft", instance: "a:2379", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#backups-are-missing
              summary: "a:2379 cannot read its backups back."

  - name: A member fails to make backups
    interval: 1m
    input_series:
      - {series: 'moonraft_backup_failing{job="moonraft",instance="a:2379"}', values: '1x300'}
    alert_rule_test:
      - eval_time: 1h
        alertname: MoonraftBackupsFail
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#backups-are-missing
              summary: "a:2379 cannot make backups."

  - name: MoonraftMemberSilent waits for 5m
    interval: 1m
    input_series:
      - {series: 'moonraft_monitor_age_seconds{job="moonraft",instance="a:2379"}', values: '1x10 120x45'}
    alert_rule_test:
      - {eval_time: 14m, alertname: MoonraftMemberSilent, exp_alerts: []}
      - eval_time: 20m
        alertname: MoonraftMemberSilent
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-member-has-stalled
              summary: "a:2379 has not examined itself for 2m 0s."

  - name: MoonraftNotServing waits for 1h
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="not-serving"}', values: '0x10 1x100'}
    alert_rule_test:
      - {eval_time: 69m, alertname: MoonraftNotServing, exp_alerts: []}
      - eval_time: 75m
        alertname: MoonraftNotServing
        exp_alerts:
          - exp_labels: {check: "not-serving", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-cluster-serves-no-clients-yet
              summary: "a:2379 serves no clients, because its cluster is not ready."

  - name: MoonraftEvenVoters waits for 1h
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="even-voters"}', values: '0x10 1x100'}
    alert_rule_test:
      - {eval_time: 69m, alertname: MoonraftEvenVoters, exp_alerts: []}
      - eval_time: 75m
        alertname: MoonraftEvenVoters
        exp_alerts:
          - exp_labels: {check: "even-voters", instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-number-of-voters-is-even
              summary: "The cluster of a:2379 has an even number of voters."

  - name: MoonraftSettingsNotInUse waits for 1h
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="settings-not-in-use"}', values: '0x10 1x100'}
    alert_rule_test:
      - {eval_time: 69m, alertname: MoonraftSettingsNotInUse, exp_alerts: []}
      - eval_time: 75m
        alertname: MoonraftSettingsNotInUse
        exp_alerts:
          - exp_labels: {check: "settings-not-in-use", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#members-have-different-versions-or-settings
              summary: "a:2379 does not use a setting that it was given."

  - name: MoonraftUsersDiffer waits for 15m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="users-differ"}', values: '0x10 1x100'}
    alert_rule_test:
      - {eval_time: 24m, alertname: MoonraftUsersDiffer, exp_alerts: []}
      - eval_time: 30m
        alertname: MoonraftUsersDiffer
        exp_alerts:
          - exp_labels: {check: "users-differ", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#members-have-different-files
              summary: "The file of users of a:2379 differs from the cluster."

  - name: MoonraftVersionsDiffer waits for 6h
    interval: 1m
    input_series:
      - {series: 'moonraft_version{job="moonraft",instance="a:2379",version="1.0.0"}', values: '1x410'}
      - {series: 'moonraft_version{job="moonraft",instance="b:2379",version="1.1.0"}', values: '_x10 1x400'}
    alert_rule_test:
      - {eval_time: 369m, alertname: MoonraftVersionsDiffer, exp_alerts: []}
      - eval_time: 375m
        alertname: MoonraftVersionsDiffer
        exp_alerts:
          - exp_labels: {job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#members-have-different-versions-or-settings
              summary: "The members run different versions."

  - name: MoonraftSettingsDiffer waits for 1h
    interval: 1m
    input_series:
      - {series: 'moonraft_settings_hash{job="moonraft",instance="a:2379"}', values: '7x110'}
      - {series: 'moonraft_settings_hash{job="moonraft",instance="b:2379"}', values: '7x10 8x100'}
    alert_rule_test:
      - {eval_time: 69m, alertname: MoonraftSettingsDiffer, exp_alerts: []}
      - eval_time: 75m
        alertname: MoonraftSettingsDiffer
        exp_alerts:
          - exp_labels: {job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#members-have-different-versions-or-settings
              summary: "The members differ in a setting that should be the same on all."

  - name: MoonraftDiskFull waits for 1m
    interval: 1m
    input_series:
      - {series: 'moonraft_disk_room_bytes{job="moonraft",instance="a:2379"}', values: '1x10 0x10'}
    alert_rule_test:
      - {eval_time: 11m, alertname: MoonraftDiskFull, exp_alerts: []}
      - eval_time: 13m
        alertname: MoonraftDiskFull
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-disk-is-filling-up
              summary: "The disk of a:2379 has no room for writes that add data."

  - name: MoonraftNeverCompacted waits for 2h
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="never-compacted"}', values: '0x10 1x160'}
    alert_rule_test:
      - {eval_time: 129m, alertname: MoonraftNeverCompacted, exp_alerts: []}
      - eval_time: 135m
        alertname: MoonraftNeverCompacted
        exp_alerts:
          - exp_labels: {check: "never-compacted", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-history-is-never-compacted
              summary: "Nobody compacts the history of a:2379."

  - name: MoonraftCertificateExpired waits for 1m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="certificate-expired"}', values: '0x10 1x41'}
    alert_rule_test:
      - {eval_time: 10m, alertname: MoonraftCertificateExpired, exp_alerts: []}
      - eval_time: 16m
        alertname: MoonraftCertificateExpired
        exp_alerts:
          - exp_labels: {check: "certificate-expired", instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-certificate-expires
              summary: "A certificate on a:2379 has expired."

  - name: MoonraftKeySetStale waits for 30m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="key-set-stale"}', values: '0x10 1x41'}
    alert_rule_test:
      - {eval_time: 40m, alertname: MoonraftKeySetStale, exp_alerts: []}
      - eval_time: 45m
        alertname: MoonraftKeySetStale
        exp_alerts:
          - exp_labels: {check: "key-set-stale", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-key-set-cannot-be-refreshed
              summary: "a:2379 cannot refresh the keys of an identity provider."

  - name: MoonraftKeySetExpired waits for 1m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="key-set-expired"}', values: '0x10 1x41'}
    alert_rule_test:
      - {eval_time: 11m, alertname: MoonraftKeySetExpired, exp_alerts: []}
      - eval_time: 16m
        alertname: MoonraftKeySetExpired
        exp_alerts:
          - exp_labels: {check: "key-set-expired", instance: "a:2379", job: "moonraft", severity: "critical"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-key-set-cannot-be-refreshed
              summary: "a:2379 has no valid keys of an identity provider."

  - name: MoonraftOpenClientPort waits for 1h
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="open-client-port"}', values: '0x10 1x100'}
    alert_rule_test:
      - {eval_time: 69m, alertname: MoonraftOpenClientPort, exp_alerts: []}
      - eval_time: 75m
        alertname: MoonraftOpenClientPort
        exp_alerts:
          - exp_labels: {check: "open-client-port", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-port-is-open-to-everybody
              summary: "a:2379 serves other machines without authentication."

  - name: MoonraftOpenPeerPort waits for 1h
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="open-peer-port"}', values: '0x10 1x100'}
    alert_rule_test:
      - {eval_time: 69m, alertname: MoonraftOpenPeerPort, exp_alerts: []}
      - eval_time: 75m
        alertname: MoonraftOpenPeerPort
        exp_alerts:
          - exp_labels: {check: "open-peer-port", instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-port-is-open-to-everybody
              summary: "a:2379 accepts members without a certificate."

  - name: MoonraftPluginSlow waits for 10m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="plugin-slow"}', values: '0x10 1x50'}
    alert_rule_test:
      - {eval_time: 19m, alertname: MoonraftPluginSlow, exp_alerts: []}
      - eval_time: 25m
        alertname: MoonraftPluginSlow
        exp_alerts:
          - exp_labels: {check: "plugin-slow", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-plugin-is-slow
              summary: "A plugin on a:2379 delays requests."

  - name: MoonraftProviderFails waits for 5m, and ignores rejections
    interval: 1m
    input_series:
      - {series: 'moonraft_provider_calls_total{job="moonraft",instance="a:2379",plugin="p",provider="opa",result="rejected"}', values: '0+9x60'}
      - {series: 'moonraft_provider_calls_total{job="moonraft",instance="a:2379",plugin="p",provider="opa",result="timeout"}', values: '0x10 1+1x50'}
    alert_rule_test:
      - {eval_time: 14m, alertname: MoonraftProviderFails, exp_alerts: []}
      - eval_time: 20m
        alertname: MoonraftProviderFails
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", plugin: "p", provider: "opa", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-provider-does-not-respond
              summary: "a:2379 gets no response from the provider opa."

  - name: MoonraftTracesLost waits for 15m
    interval: 1m
    input_series:
      - {series: 'moonraft_tracing_spans_dropped_total{job="moonraft",instance="a:2379"}', values: '0x10 1+1x55'}
    alert_rule_test:
      - {eval_time: 24m, alertname: MoonraftTracesLost, exp_alerts: []}
      - eval_time: 30m
        alertname: MoonraftTracesLost
        exp_alerts:
          - exp_labels: {instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#traces-are-lost
              summary: "a:2379 drops spans."

  - name: MoonraftClientFloods waits for 5m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="client-floods"}', values: '0x10 1x45'}
    alert_rule_test:
      - {eval_time: 14m, alertname: MoonraftClientFloods, exp_alerts: []}
      - eval_time: 20m
        alertname: MoonraftClientFloods
        exp_alerts:
          - exp_labels: {check: "client-floods", instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#one-client-causes-the-load
              summary: "One client has multiplied the load of a:2379."

  - name: MoonraftClientSlowed waits for 15m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="client-slowed"}', values: '0x10 1x55'}
    alert_rule_test:
      - {eval_time: 24m, alertname: MoonraftClientSlowed, exp_alerts: []}
      - eval_time: 30m
        alertname: MoonraftClientSlowed
        exp_alerts:
          - exp_labels: {check: "client-slowed", instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#one-client-causes-the-load
              summary: "a:2379 delays or rejects the requests of a client."

  - name: MoonraftLockHeld waits for 15m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="lock-held"}', values: '0x10 1x55'}
    alert_rule_test:
      - {eval_time: 24m, alertname: MoonraftLockHeld, exp_alerts: []}
      - eval_time: 30m
        alertname: MoonraftLockHeld
        exp_alerts:
          - exp_labels: {check: "lock-held", instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#clients-wait-for-a-lock
              summary: "Clients have waited long for a lock."

  - name: MoonraftSilentTrouble waits for 15m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="silent-trouble"}', values: '0x10 1x55'}
    alert_rule_test:
      - {eval_time: 24m, alertname: MoonraftSilentTrouble, exp_alerts: []}
      - eval_time: 30m
        alertname: MoonraftSilentTrouble
        exp_alerts:
          - exp_labels: {check: "silent-trouble", instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-client-is-in-trouble-without-an-error
              summary: "A client of a:2379 loses leases, repeats requests in vain or gets warnings."

  - name: MoonraftErrorLogged waits for 15m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="error-logged"}', values: '0x10 1x55'}
    alert_rule_test:
      - {eval_time: 24m, alertname: MoonraftErrorLogged, exp_alerts: []}
      - eval_time: 30m
        alertname: MoonraftErrorLogged
        exp_alerts:
          - exp_labels: {check: "error-logged", instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-log-has-another-error
              summary: "a:2379 keeps logging an error that no other check covers."

  - name: MoonraftWatcherStuck waits for 10m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="watcher-stuck"}', values: '0x10 1x50'}
    alert_rule_test:
      - {eval_time: 19m, alertname: MoonraftWatcherStuck, exp_alerts: []}
      - eval_time: 25m
        alertname: MoonraftWatcherStuck
        exp_alerts:
          - exp_labels: {check: "watcher-stuck", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-watcher-is-stuck
              summary: "A watcher on a:2379 does not catch up."

  - name: MoonraftRequestsFail waits for 5m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="requests-fail"}', values: '0x10 1x90'}
    alert_rule_test:
      - {eval_time: 15m, alertname: MoonraftRequestsFail, exp_alerts: []}
      - eval_time: 20m
        alertname: MoonraftRequestsFail
        exp_alerts:
          - exp_labels: {check: "requests-fail", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#requests-are-slow-or-fail
              summary: "Calls or connections to a:2379 fail."

  - name: MoonraftRequestsSlow waits for 10m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="requests-slow"}', values: '0x10 1x90'}
    alert_rule_test:
      - {eval_time: 20m, alertname: MoonraftRequestsSlow, exp_alerts: []}
      - eval_time: 25m
        alertname: MoonraftRequestsSlow
        exp_alerts:
          - exp_labels: {check: "requests-slow", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#requests-are-slow-or-fail
              summary: "Calls to a:2379 are slow."

  - name: MoonraftLogDiskSlow waits for 10m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="disk-slow"}', values: '0x10 1x90'}
    alert_rule_test:
      - {eval_time: 20m, alertname: MoonraftLogDiskSlow, exp_alerts: []}
      - eval_time: 25m
        alertname: MoonraftLogDiskSlow
        exp_alerts:
          - exp_labels: {check: "disk-slow", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-disk-is-slow
              summary: "a:2379 syncs its log slowly."

  - name: MoonraftDatabaseDiskSlow waits for 10m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="commits-slow"}', values: '0x10 1x90'}
    alert_rule_test:
      - {eval_time: 20m, alertname: MoonraftDatabaseDiskSlow, exp_alerts: []}
      - eval_time: 25m
        alertname: MoonraftDatabaseDiskSlow
        exp_alerts:
          - exp_labels: {check: "commits-slow", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-disk-is-slow
              summary: "a:2379 commits its database slowly."

  - name: MoonraftFileLargerThanContent waits for 60m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="file-fragmented"}', values: '0x10 1x90'}
    alert_rule_test:
      - {eval_time: 70m, alertname: MoonraftFileLargerThanContent, exp_alerts: []}
      - eval_time: 75m
        alertname: MoonraftFileLargerThanContent
        exp_alerts:
          - exp_labels: {check: "file-fragmented", instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#the-file-is-larger-than-its-content
              summary: "More than half of a:2379's database file is free space."

  - name: MoonraftFastChange waits for 1m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="fast-change"}', values: '0x10 1x90'}
    alert_rule_test:
      - {eval_time: 11m, alertname: MoonraftFastChange, exp_alerts: []}
      - eval_time: 16m
        alertname: MoonraftFastChange
        exp_alerts:
          - exp_labels: {check: "fast-change", instance: "a:2379", job: "moonraft", severity: "info"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-resource-is-near-its-limit-or-changes-fast
              summary: "a:2379 has lost many keys, or gained many connections, watchers or leases."

  - name: MoonraftNearLimit waits for 5m
    interval: 1m
    input_series:
      - {series: 'moonraft_resource_near_limit{job="moonraft",instance="a:2379",resource="files"}', values: '0x10 1x90'}
    alert_rule_test:
      - {eval_time: 15m, alertname: MoonraftNearLimit, exp_alerts: []}
      - eval_time: 20m
        alertname: MoonraftNearLimit
        exp_alerts:
          - exp_labels: {resource: "files", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#a-resource-is-near-its-limit-or-changes-fast
              summary: "a:2379 is near its limit of files, or will be soon."

  - name: MoonraftLoginsSlow waits for 10m
    interval: 1m
    input_series:
      - {series: 'moonraft_check_failing{job="moonraft",instance="a:2379",check="logins-slow"}', values: '0x10 1x50'}
    alert_rule_test:
      - {eval_time: 19m, alertname: MoonraftLoginsSlow, exp_alerts: []}
      - eval_time: 25m
        alertname: MoonraftLoginsSlow
        exp_alerts:
          - exp_labels: {check: "logins-slow", instance: "a:2379", job: "moonraft", severity: "warning"}
            exp_annotations:
              runbook_url: docs/generated/runbook.md#requests-are-slow-or-fail
              summary: "Logins on a:2379 take seconds."
