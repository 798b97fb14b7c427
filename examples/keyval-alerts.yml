# Prometheus alert rules for keyval. They expect one job for each cluster, named keyval or keyval-SOMETHING.
# Each runbook_url is a path in the keyval package. Prefix it with the address at which you host the manual.
groups:
  - name: keyval
    rules:
      # A cluster whose targets have vanished is remembered for a day. Silence that day when you retire or rename a job.
      - alert: KeyvalClusterDown
        expr: max by (job) (up{job=~"keyval(-.*)?"}) == 0 or (max by (job) (max_over_time(keyval_is_commander[1d])) unless on (job) keyval_is_commander)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No node of {{ $labels.job }} is responding, or all of them have vanished from service discovery."
          runbook_url: docs/operations/incidents.md#all-nodes-are-down
      - alert: KeyvalNotScraped
        expr: absent_over_time(keyval_is_commander[1d])
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus has no recent metrics of any keyval node. Check the nodes and the scrape configuration."
          runbook_url: docs/operations/incidents.md#all-nodes-are-down
      - alert: KeyvalNodeDown
        expr: up{job=~"keyval(-.*)?"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not responding."
          runbook_url: docs/operations/incidents.md#a-node-is-down
      - alert: KeyvalNodeVanished
        expr: max by (job) (keyval_cluster_members{health="down"}) > 0 unless on (job) up{job=~"keyval(-.*)?"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} reports a member as down, although no scrape fails. keyval cluster status names it."
          runbook_url: docs/operations/incidents.md#a-node-is-down
      - alert: KeyvalNodeSick
        expr: max by (job, member, reason, action) (keyval_cluster_sick_member_round_trip_seconds)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} is sick (reason: {{ $labels.reason }}, round trip: {{ $value | humanizeDuration }}, action: {{ $labels.action }}). Run keyval status for the remedy."
          runbook_url: docs/operations/incidents.md#requests-are-slow
      - alert: KeyvalNoCommander
        expr: max by (job) (keyval_is_commander) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The cluster has no commander (Raft leader). A majority of the voters may be down. Run keyval cluster status."
          runbook_url: docs/operations/incidents.md#requests-fail-or-time-out
      - alert: KeyvalPartitionsClosed
        expr: max by (job) (keyval_cluster_partitions{state=~"below-min|no-primary|lost"}) > 0 or max by (job) (keyval_partitions_unwritable) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Some partitions are rejecting writes. Run keyval status for the reason."
          runbook_url: docs/operations/incidents.md#requests-fail-or-time-out
      - alert: KeyvalCopiesShort
        expr: max by (job) (keyval_cluster_partitions{state="incomplete"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Some partitions have too few replicas and are not recovering. Repair any sick node, or add a node or memory."
          runbook_url: docs/operations/incidents.md#a-node-is-down
      - alert: KeyvalMemoryNearlyFull
        expr: (keyval_memory_unevictable_bytes or keyval_memory_used_bytes) / (keyval_memory_limit_bytes > 0) > 0.85 or keyval_memory_arena_ratio > 0.85
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses more than 85 % of --max-memory, or of its capacity for keys and small values. Writes are rejected at the limit."
          runbook_url: docs/operations/incidents.md#writes-fail-for-memory
      - alert: KeyvalMemoryFull
        expr: keyval_memory_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has reached --max-memory, or its capacity for keys and small values. Delete keys, add memory or nodes, or set eviction=lru for a cache."
          runbook_url: docs/operations/incidents.md#writes-fail-for-memory
      - alert: KeyvalRequestsRejectedForMemory
        expr: increase(keyval_request_errors_total{code="KV_OUT_OF_MEMORY"}[5m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is rejecting requests because a node is out of memory. Run keyval status to find that node."
          runbook_url: docs/operations/incidents.md#writes-fail-for-memory
      # In this rule and the next, the prefix is "(other)" unless the scraping user has `read` for it or for .schedules/.
      - alert: KeyvalQuotaNearlyFull
        expr: max by (job, prefix) (keyval_quota_unevictable_bytes / keyval_quota_limit_bytes) >= 0.85
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Keys that cannot be evicted use {{ $value | humanizePercentage }} of the quota of the prefix "{{ $labels.prefix }}". Its writes are rejected at the quota.'
          runbook_url: docs/operations/incidents.md#a-prefix-reaches-its-quota
      - alert: KeyvalQuotaRejectsWrites
        expr: sum by (job, prefix) (increase(keyval_quota_rejected_writes_total[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: 'Writes to the prefix "{{ $labels.prefix }}" are rejected at its quota. Delete some of its keys, or raise the quota.'
          runbook_url: docs/operations/incidents.md#a-prefix-reaches-its-quota
      - alert: KeyvalPartitionsDoNotFit
        expr: keyval_partitions_without_memory > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not have enough memory for its assigned partitions. Add a node or memory."
          runbook_url: docs/operations/incidents.md#writes-fail-for-memory
      - alert: KeyvalZoneMissing
        expr: min by (job) (keyval_cluster_partitions_missing_zone) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions span fewer zones than they could. Run keyval status to see why the cluster cannot rebalance."
          runbook_url: docs/operations/incidents.md#partitions-lack-a-zone
      - alert: KeyvalSlowWrites
        expr: histogram_quantile(0.99, rate(keyval_request_duration_seconds_bucket{kind="write"}[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 write latency of {{ $labels.instance }} is above 100 ms."
          runbook_url: docs/operations/incidents.md#requests-are-slow
      - alert: KeyvalLocksExpire
        expr: sum by (job) (increase(keyval_locks_expired_total[10m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Locks keep expiring because their holders crash or hang. The node logs identify the holders."
          runbook_url: docs/operations/incidents.md#locks-are-stuck-or-keep-expiring
      # The key is "(hidden)" unless the scraping user has `lock` or `admin` for it. The range bridges failovers.
      - alert: KeyvalLockStuck
        expr: max by (job, key) (max_over_time(keyval_lock_stuck_seconds[2m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The lock {{ $labels.key }} has been held for {{ $value | humanizeDuration }} and may be stuck. keyval status names its key and holder."
          runbook_url: docs/operations/incidents.md#locks-are-stuck-or-keep-expiring
      # The schedule is "(other)" unless the scraping user has `read` for .schedules/. The ranges bridge failovers.
      - alert: KeyvalScheduleFailed
        expr: max by (job, schedule) (max_over_time(keyval_schedule_state{state="failed"}[3m]))
        labels: { severity: critical }
        annotations:
          summary: "The schedule {{ $labels.schedule }} has failed. keyval status shows its error and how to run it again."
          runbook_url: docs/operations/incidents.md#a-scheduled-job-did-not-run
      - alert: KeyvalScheduleOverdue
        expr: max by (job, schedule) (max_over_time(keyval_schedule_state{state="overdue"}[3m]))
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The schedule {{ $labels.schedule }} is overdue. Run keyval status for the reason."
          runbook_url: docs/operations/incidents.md#a-scheduled-job-did-not-run
      - alert: KeyvalSchedulePaused
        expr: max by (job, schedule) (max_over_time(keyval_schedule_state{state="paused"}[3m]))
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "The schedule {{ $labels.schedule }} has been paused for a day. Resume or remove it."
          runbook_url: docs/operations/incidents.md#a-scheduled-job-did-not-run
      - alert: KeyvalSchedulesUnchecked
        expr: max by (job) (keyval_schedules_checked) == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Failed schedules may go unnoticed. Run keyval status, and check that every node is scraped."
          runbook_url: docs/operations/incidents.md#a-scheduled-job-did-not-run
      - alert: KeyvalWatchesLag
        expr: sum by (job) (increase(keyval_watch_resets_total{reason="lagged"}[10m])) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Watches keep falling behind and listing their keys again. Speed up their readers or watch narrower prefixes."
          runbook_url: docs/operations/incidents.md#watches-fall-behind
      - alert: KeyvalDiskNearlyFull
        expr: keyval_disk_low == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.use }} disk of {{ $labels.instance }} is running out of space, inodes or quota. Free some space."
          runbook_url: docs/operations/incidents.md#a-disk-fills-up-or-the-store-fails
      - alert: KeyvalDiskFillsUp
        expr: predict_linear(keyval_disk_free_bytes[1h], 4 * 3600) < 0 and keyval_disk_free_bytes / keyval_disk_size_bytes < 0.4
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "At the current rate, the {{ $labels.use }} disk of {{ $labels.instance }} will be full within 4 hours."
          runbook_url: docs/operations/incidents.md#a-disk-fills-up-or-the-store-fails
      - alert: KeyvalStoreLags
        expr: keyval_store_lag_seconds > 30 or keyval_store_failing == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is failing or lagging in writing to the durable store. Run keyval status for the reason."
          runbook_url: docs/operations/incidents.md#a-disk-fills-up-or-the-store-fails
      - alert: KeyvalStoreRefusesRows
        expr: keyval_store_refused_rows > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The durable store has rejected some keys, so they exist only in memory. Run keyval status to list them."
          runbook_url: docs/operations/incidents.md#a-disk-fills-up-or-the-store-fails
      # The nodes decide what expires soon. In this rule and the next, the fixed time applies to nodes that do not say.
      - alert: KeyvalCertificateExpires
        expr: keyval_tls_certificate_expires_soon == 1 or ((keyval_tls_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400 unless keyval_tls_certificate_expires_soon)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires soon or has expired. Replace the certificate files; the node reloads them automatically."
          runbook_url: docs/operations/incidents.md#a-certificate-or-ca-expires
      - alert: KeyvalCaExpires
        expr: keyval_tls_ca_expires_soon == 1 or ((keyval_tls_ca_expiry_timestamp_seconds > 0) - time() < 30 * 86400 unless keyval_tls_ca_expires_soon)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A CA in the certificate chain of {{ $labels.instance }} expires soon or has expired. keyval status names it."
          runbook_url: docs/operations/incidents.md#a-certificate-or-ca-expires
      - alert: KeyvalClientCertificateExpires
        expr: max by (job) (keyval_tls_expiring_client_certificates) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of a client of {{ $labels.job }} expires soon or has expired. The node logs name the client."
          runbook_url: docs/operations/incidents.md#a-client-certificate-expires
      - alert: KeyvalRedisRejections
        expr: increase(keyval_redis_rejections_total[1h]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has rejected Redis commands with TOOLARGE or CROSSSLOT. Libraries may hide these errors."
          runbook_url: docs/operations/incidents.md#redis-commands-are-rejected
      # The key is "(hidden)" unless the scraping user has `read` for it. The range bridges failovers.
      - alert: KeyvalRedisCollectionNearlyFull
        expr: max by (job, key) (max_over_time(keyval_redis_collection_size_ratio[1m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The Redis collection {{ $labels.key }} uses {{ $value | humanizePercentage }} of its limit. Additions fail at 1 MiB."
          runbook_url: docs/operations/incidents.md#a-redis-collection-is-nearly-full
      - alert: KeyvalStateDirectoryMissing
        expr: keyval_state_directory_missing == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The state directory of {{ $labels.instance }} has vanished. Take a backup before you restart any node."
          runbook_url: docs/operations/incidents.md#a-state-directory-has-vanished
      # keyval backup --metrics-file writes this gauge for node_exporter. 26 hours suit a nightly backup.
      - alert: KeyvalBackupStale
        expr: time() - keyval_backup_last_success_timestamp_seconds > 26 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The last successful backup on {{ $labels.instance }}{{ with $labels.metrics_file }} ({{ . }}){{ end }} was {{ $value | humanizeDuration }} ago."
          runbook_url: docs/operations/incidents.md#backups-have-stopped
      # A job whose backups are always empty, as for a cluster that only holds locks, raises no alert.
      - alert: KeyvalBackupEmpty
        expr: keyval_backup_keys == 0 and max_over_time(keyval_backup_keys[14d]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The last backup on {{ $labels.instance }} ({{ $labels.metrics_file }}) is empty, but earlier ones had keys. Protect those from deletion."
          runbook_url: docs/operations/incidents.md#a-backup-is-empty
      # This fires if no job reports, or fewer than during the last week. Remove it if you need no backups.
      - alert: KeyvalBackupMissing
        expr: absent(keyval_backup_last_success_timestamp_seconds) or count(keyval_backup_last_success_timestamp_seconds) < max_over_time(count(keyval_backup_last_success_timestamp_seconds)[7d:1h])
        for: 26h
        labels: { severity: warning }
        annotations:
          summary: "The metrics of a backup job are missing. Check the job, its --metrics-file and node_exporter."
          runbook_url: docs/operations/incidents.md#backups-have-stopped
