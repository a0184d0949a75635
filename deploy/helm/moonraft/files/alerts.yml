# Copied from deploy/prometheus by scripts/render-manifests.sh. Do not edit.
# Alerts for a Moonraft cluster, for Prometheus' `rule_files`. `runbook_url` leads to what to do about each. Replace
# `docs/generated/runbook.md` by an address if your team reads the runbook elsewhere. docs/operating/monitoring.md shows how to install this file.
#
# `make docs` writes this file from the checks of `moonctl doctor`, in Sources/Modules/Doctor/Checks.
#
# Rules written for etcd work as well: the series that they ask for have etcd's names and meaning. These use some that
# etcd lacks: the lag of a follower, standing alarms, and the bytes in use, which are what the quota counts here.
groups:
  - name: moonraft-members
    rules:
      - alert: MoonraftNoQuorum
        expr: >
          2 * sum by (job) (up{job=~".*(moonraft|etcd).*"}) <= count by (job)
          (up{job=~".*(moonraft|etcd).*"}) unless on (job) etcd_server_has_leader == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No majority of the members responds, so nothing can be written."
          runbook_url: docs/generated/runbook.md#no-leader

      - alert: MoonraftNoLeader
        expr: etcd_server_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows of no leader."
          runbook_url: docs/generated/runbook.md#no-leader

      - alert: MoonraftMemberDown
        expr: up{job=~".*(moonraft|etcd).*"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not respond."
          runbook_url: docs/generated/runbook.md#a-member-is-down

      - alert: MoonraftMemberCrashed
        expr: moonraft_check_failing{check="member-crashed"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted after a crash."
          runbook_url: docs/generated/runbook.md#a-member-has-crashed

      - alert: MoonraftLinkBroken
        expr: etcd_network_active_peers == 0 unless on (job) up == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach member {{ $labels.Remote }}."
          runbook_url: docs/generated/runbook.md#a-running-member-cannot-be-reached

      - alert: MoonraftStalled
        expr: moonraft_stalled == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has stopped applying, probably because its disk hangs."
          runbook_url: docs/generated/runbook.md#a-member-has-stalled

      - alert: MoonraftMemberSilent
        expr: moonraft_monitor_age_seconds > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not examined itself for {{ humanizeDuration $value }}."
          runbook_url: docs/generated/runbook.md#a-member-has-stalled

      - alert: MoonraftOtherHistory
        expr: moonraft_serving{state="other_history"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has another lineage than its cluster, and serves nobody."
          runbook_url: docs/generated/runbook.md#a-member-has-another-lineage

      - alert: MoonraftNotServing
        expr: moonraft_check_failing{check="not-serving"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves no clients, because its cluster is not ready."
          runbook_url: docs/generated/runbook.md#the-cluster-serves-no-clients-yet

      - alert: MoonraftMemberPaused
        expr: moonraft_check_failing{check="member-paused"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps pausing for longer than an election timeout."
          runbook_url: docs/generated/runbook.md#the-leader-changes-often

      - alert: MoonraftLeaderChanges
        expr: moonraft_check_failing{check="leader-changes"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps losing its leadership."
          runbook_url: docs/generated/runbook.md#the-leader-changes-often

      - alert: MoonraftHeartbeatsLate
        expr: moonraft_check_failing{check="heartbeats-late"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} leads, but is too busy to send heartbeats on time."
          runbook_url: docs/generated/runbook.md#the-leader-changes-often

      - alert: MoonraftFollowerBehind
        expr: moonraft_follower_lag_seconds > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Member {{ $labels.To }} is {{ humanizeDuration $value }} behind the leader."
          runbook_url: docs/generated/runbook.md#a-follower-is-behind

      - alert: MoonraftPeersSlow
        expr: moonraft_check_failing{check="network-slow"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The network between {{ $labels.instance }} and another member is slow."
          runbook_url: docs/generated/runbook.md#the-network-is-slow

      - alert: MoonraftClocksDiffer
        expr: abs(moonraft_peer_clock_offset_seconds) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and member {{ $labels.To }} differ."
          runbook_url: docs/generated/runbook.md#the-clocks-differ

      - alert: MoonraftPluginsDiffer
        expr: max without (member) (moonraft_plugin_differences) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has other plugins than another member."
          runbook_url: docs/generated/runbook.md#members-have-different-files

      - alert: MoonraftUsersDiffer
        expr: moonraft_check_failing{check="users-differ"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The file of users of {{ $labels.instance }} differs from the cluster."
          runbook_url: docs/generated/runbook.md#members-have-different-files

      - alert: MoonraftEvenVoters
        expr: moonraft_check_failing{check="even-voters"} == 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "The cluster of {{ $labels.instance }} has an even number of voters."
          runbook_url: docs/generated/runbook.md#the-number-of-voters-is-even

      - alert: MoonraftVersionsDiffer
        expr: count by (job) (count by (job, version) (moonraft_version)) > 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "The members run different versions."
          runbook_url: docs/generated/runbook.md#members-have-different-versions-or-settings

      - alert: MoonraftSettingsDiffer
        expr: max by (job) (moonraft_settings_hash) != min by (job) (moonraft_settings_hash)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The members differ in a setting that should be the same on all."
          runbook_url: docs/generated/runbook.md#members-have-different-versions-or-settings

      - alert: MoonraftSettingsNotInUse
        expr: moonraft_check_failing{check="settings-not-in-use"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not use a setting that it was given."
          runbook_url: docs/generated/runbook.md#members-have-different-versions-or-settings

      - alert: MoonraftErrorLogged
        expr: moonraft_check_failing{check="error-logged"} == 1
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} keeps logging an error that no other check covers."
          runbook_url: docs/generated/runbook.md#the-log-has-another-error

      - alert: MoonraftLogLinesDropped
        expr: increase(moonraft_log_lines_dropped_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not write {{ printf \"%.0f\" $value }} lines of its log."
          runbook_url: docs/generated/runbook.md#the-log-loses-lines
  - name: moonraft-storage
    rules:
      - alert: MoonraftDataDirectoryMissing
        expr: moonraft_check_failing{check="data-directory-missing"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The data directory of {{ $labels.instance }} has gone."
          runbook_url: docs/generated/runbook.md#the-data-directory-is-missing

      - alert: MoonraftLogDiskSlow
        expr: moonraft_check_failing{check="disk-slow"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} syncs its log slowly."
          runbook_url: docs/generated/runbook.md#the-disk-is-slow

      - alert: MoonraftDatabaseDiskSlow
        expr: moonraft_check_failing{check="commits-slow"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} commits its database slowly."
          runbook_url: docs/generated/runbook.md#the-disk-is-slow

      - alert: MoonraftDiskFull
        expr: moonraft_disk_room_bytes == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has no room for writes that add data."
          runbook_url: docs/generated/runbook.md#the-disk-is-filling-up

      - alert: MoonraftNoSpace
        expr: moonraft_alarms{type="NOSPACE"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The alarm NOSPACE stands: nothing can be written but deletes."
          runbook_url: docs/generated/runbook.md#the-database-is-full

      - alert: MoonraftNeverCompacted
        expr: moonraft_check_failing{check="never-compacted"} == 1
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "Nobody compacts the history of {{ $labels.instance }}."
          runbook_url: docs/generated/runbook.md#the-history-is-never-compacted

      - alert: MoonraftFileLargerThanContent
        expr: moonraft_check_failing{check="file-fragmented"} == 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "More than half of {{ $labels.instance }}'s database file is free space."
          runbook_url: docs/generated/runbook.md#the-file-is-larger-than-its-content

      - alert: MoonraftCorrupt
        expr: moonraft_alarms{type="CORRUPT"} == 1
        labels: {severity: critical}
        annotations:
          summary: "The alarm CORRUPT stands: members hold different data."
          runbook_url: docs/generated/runbook.md#a-member-differs

      - alert: MoonraftDatabaseDamaged
        expr: moonraft_database_damaged == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The database of {{ $labels.instance }} is damaged and has not been repaired."
          runbook_url: docs/generated/runbook.md#a-database-is-damaged

      - alert: MoonraftDatabaseRepaired
        expr: increase(moonraft_database_repairs_total[1h]) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has replaced a damaged database; check its disk."
          runbook_url: docs/generated/runbook.md#a-database-is-damaged

      - alert: MoonraftLinkLags
        expr: max by (job, direction) (moonraft_link_lag_seconds) > 30
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The follower of the link with etcd is {{ $value | humanizeDuration }} behind."
          runbook_url: docs/generated/runbook.md#the-link-with-etcd-lags

      - alert: MoonraftBackupsFail
        expr: moonraft_backup_failing == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot make backups."
          runbook_url: docs/generated/runbook.md#backups-are-missing

      - alert: MoonraftBackupsUnproven
        expr: moonraft_backup_read_denied == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read its backups back."
          runbook_url: docs/generated/runbook.md#backups-are-missing

      - alert: MoonraftBackupsMissing
        expr: >
          time() - max by (job) (moonraft_backup_last_success_timestamp_seconds) > 2 * max
          by (job) (moonraft_backup_interval_seconds)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The newest backup was made {{ $value | humanizeDuration }} ago."
          runbook_url: docs/generated/runbook.md#backups-are-missing

      - alert: MoonraftArchiveLate
        expr: >
          time() - max by (job) (moonraft_backup_restorable_timestamp_seconds) > max by
          (job) (moonraft_backup_max_age_seconds)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The newest restorable point is {{ $value | humanizeDuration }} old."
          runbook_url: docs/generated/runbook.md#backups-are-missing
  - name: moonraft-limits
    rules:
      - alert: MoonraftNearLimit
        expr: moonraft_resource_near_limit == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is near its limit of {{ $labels.resource }}, or will be soon."
          runbook_url: docs/generated/runbook.md#a-resource-is-near-its-limit-or-changes-fast

      - alert: MoonraftFastChange
        expr: moonraft_check_failing{check="fast-change"} == 1
        for: 1m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} has lost many keys, or gained many connections, watchers or leases."
          runbook_url: docs/generated/runbook.md#a-resource-is-near-its-limit-or-changes-fast
  - name: moonraft-security
    rules:
      - alert: MoonraftCertificateExpires
        expr: moonraft_tls_certificate_expiry_seconds - time() < 14 * 86400
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The certificate {{ $labels.name }} ({{ $labels.file }}) on {{ $labels.instance }} expires in {{ humanizeDuration $value }}."
          runbook_url: docs/generated/runbook.md#a-certificate-expires

      - alert: MoonraftCertificateExpired
        expr: moonraft_check_failing{check="certificate-expired"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "A certificate on {{ $labels.instance }} has expired."
          runbook_url: docs/generated/runbook.md#a-certificate-expires

      - alert: MoonraftInputUnusable
        expr: moonraft_check_failing{check="input-unusable"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use a new certificate, secret or address."
          runbook_url: docs/generated/runbook.md#a-file-or-a-host-name-cannot-be-used

      - alert: MoonraftBindingMistake
        expr: moonraft_check_failing{check="binding-mistake"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A policy on {{ $labels.instance }} has a hole."
          runbook_url: docs/generated/runbook.md#a-binding-has-a-mistake

      - alert: MoonraftKeySetStale
        expr: moonraft_check_failing{check="key-set-stale"} == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot refresh the keys of an identity provider."
          runbook_url: docs/generated/runbook.md#a-key-set-cannot-be-refreshed

      - alert: MoonraftKeySetExpired
        expr: moonraft_check_failing{check="key-set-expired"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no valid keys of an identity provider."
          runbook_url: docs/generated/runbook.md#a-key-set-cannot-be-refreshed

      - alert: MoonraftOpenClientPort
        expr: moonraft_check_failing{check="open-client-port"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} serves other machines without authentication."
          runbook_url: docs/generated/runbook.md#a-port-is-open-to-everybody

      - alert: MoonraftOpenPeerPort
        expr: moonraft_check_failing{check="open-peer-port"} == 1
        for: 1h
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} accepts members without a certificate."
          runbook_url: docs/generated/runbook.md#a-port-is-open-to-everybody
  - name: moonraft-plugins
    rules:
      - alert: MoonraftPluginsMissing
        expr: moonraft_plugin_set_loaded == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot load the plugins of the cluster and rejects requests."
          runbook_url: docs/generated/runbook.md#plugins-are-missing

      - alert: MoonraftPluginFails
        expr: sum by (job, instance, plugin, hook) (rate(moonraft_plugin_errors_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The hook {{ $labels.hook }} of {{ $labels.plugin }} fails on {{ $labels.instance }}."
          runbook_url: docs/generated/runbook.md#a-plugin-fails

      - alert: MoonraftPluginSwitchedOff
        expr: max_over_time(moonraft_plugin_breaker_open[2m]) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The hook {{ $labels.hook }} of {{ $labels.plugin }} is switched off on {{ $labels.instance }}."
          runbook_url: docs/generated/runbook.md#a-plugin-fails

      - alert: MoonraftPluginUnhealthy
        expr: moonraft_plugin_healthy == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The plugin {{ $labels.plugin }} on {{ $labels.instance }} reports a problem."
          runbook_url: docs/generated/runbook.md#a-plugin-fails

      - alert: MoonraftPluginSlow
        expr: moonraft_check_failing{check="plugin-slow"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A plugin on {{ $labels.instance }} delays requests."
          runbook_url: docs/generated/runbook.md#a-plugin-is-slow

      - alert: MoonraftPluginMissedKeys
        expr: max by (job, plugin) (moonraft_plugin_missed_ends) > 0
        labels: {severity: warning}
        annotations:
          summary: "Keys have ended without the writes of the plugin {{ $labels.plugin }}."
          runbook_url: docs/generated/runbook.md#a-plugin-has-missed-keys

      - alert: MoonraftDerivedKeysNotReady
        expr: max by (job, plugin) (moonraft_plugin_derived_state{state!="ready"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The derived keys of the plugin {{ $labels.plugin }} are not ready."
          runbook_url: docs/generated/runbook.md#derived-keys-are-not-ready

      - alert: MoonraftAuditFails
        expr: moonraft_plugin_audit_failing == 1 or rate(moonraft_plugin_audit_refusals_total[5m]) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} rejects requests because it cannot write their audit records."
          runbook_url: docs/generated/runbook.md#audit-records-cannot-be-written

      - alert: MoonraftPluginThreadStalled
        expr: moonraft_plugin_thread_stall_seconds > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Audit records and change feeds on {{ $labels.instance }} wait for a stalled disk."
          runbook_url: docs/generated/runbook.md#audit-records-cannot-be-written

      - alert: MoonraftAuditGap
        expr: >
          increase(moonraft_plugin_audit_gaps_total[1h]) +
          increase(moonraft_plugin_audit_dropped_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has lost {{ printf \"%.0f\" $value }} audit records."
          runbook_url: docs/generated/runbook.md#the-audit-has-a-gap

      - alert: MoonraftSinkFails
        expr: increase(moonraft_plugin_sink_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The plugin {{ $labels.plugin }} on {{ $labels.instance }} could not write some of its lines."
          runbook_url: docs/generated/runbook.md#the-audit-has-a-gap

      - alert: MoonraftFeedBehind
        expr: moonraft_plugin_event_lag_seconds > 60
        for: 4m
        labels: {severity: warning}
        annotations:
          summary: "The change feed {{ $labels.plugin }} on {{ $labels.instance }} has been behind for 5 minutes."
          runbook_url: docs/generated/runbook.md#a-change-feed-is-behind

      - alert: MoonraftFeedIncomplete
        expr: >
          increase(moonraft_plugin_event_gaps_total[1h]) +
          increase(moonraft_plugin_event_skipped_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The change feed {{ $labels.plugin }} on {{ $labels.instance }} has left out changes."
          runbook_url: docs/generated/runbook.md#a-change-feed-is-behind

      - alert: MoonraftTracesLost
        expr: rate(moonraft_tracing_spans_dropped_total[5m]) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} drops spans."
          runbook_url: docs/generated/runbook.md#traces-are-lost

      - alert: MoonraftReceiverAway
        expr: moonraft_plugin_sink_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The sink {{ $labels.sink }} of {{ $labels.plugin }} on {{ $labels.instance }} cannot deliver."
          runbook_url: docs/generated/runbook.md#a-webhook-or-syslog-server-gets-nothing

      - alert: MoonraftDeadLetters
        expr: increase(moonraft_plugin_sink_dead_letters_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ printf \"%.0f\" $value }} lines of {{ $labels.plugin }} on {{ $labels.instance }} were given up."
          runbook_url: docs/generated/runbook.md#a-webhook-or-syslog-server-gets-nothing

      - alert: MoonraftOrphanedOutbox
        expr: moonraft_plugin_sink_orphaned == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No sink sends the outbox {{ $labels.plugin }}/{{ $labels.sink }} on {{ $labels.instance }}."
          runbook_url: docs/generated/runbook.md#a-webhook-or-syslog-server-gets-nothing

      - alert: MoonraftProviderFails
        expr: sum without (result) (rate(moonraft_provider_calls_total{result!~"ok|rejected"}[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets no response from the provider {{ $labels.provider }}."
          runbook_url: docs/generated/runbook.md#a-provider-does-not-respond
  - name: moonraft-clients
    rules:
      - alert: MoonraftClientFloods
        expr: moonraft_check_failing{check="client-floods"} == 1
        for: 5m
        labels: {severity: info}
        annotations:
          summary: "One client has multiplied the load of {{ $labels.instance }}."
          runbook_url: docs/generated/runbook.md#one-client-causes-the-load

      - alert: MoonraftClientSlowed
        expr: moonraft_check_failing{check="client-slowed"} == 1
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} delays or rejects the requests of a client."
          runbook_url: docs/generated/runbook.md#one-client-causes-the-load

      - alert: MoonraftWatcherStuck
        expr: moonraft_check_failing{check="watcher-stuck"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A watcher on {{ $labels.instance }} does not catch up."
          runbook_url: docs/generated/runbook.md#a-watcher-is-stuck

      - alert: MoonraftLockHeld
        expr: moonraft_check_failing{check="lock-held"} == 1
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "Clients have waited long for a lock."
          runbook_url: docs/generated/runbook.md#clients-wait-for-a-lock

      - alert: MoonraftSilentTrouble
        expr: moonraft_check_failing{check="silent-trouble"} == 1
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "A client of {{ $labels.instance }} loses leases, repeats requests in vain or gets warnings."
          runbook_url: docs/generated/runbook.md#a-client-is-in-trouble-without-an-error

      - alert: MoonraftRequestsSlow
        expr: moonraft_check_failing{check="requests-slow"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Calls to {{ $labels.instance }} are slow."
          runbook_url: docs/generated/runbook.md#requests-are-slow-or-fail

      - alert: MoonraftLoginsSlow
        expr: moonraft_check_failing{check="logins-slow"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Logins on {{ $labels.instance }} take seconds."
          runbook_url: docs/generated/runbook.md#requests-are-slow-or-fail

      - alert: MoonraftRequestsFail
        expr: moonraft_check_failing{check="requests-fail"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Calls or connections to {{ $labels.instance }} fail."
          runbook_url: docs/generated/runbook.md#requests-are-slow-or-fail
