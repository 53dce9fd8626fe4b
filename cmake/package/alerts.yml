# Alerting rules for Prometheus. Adapt the thresholds. Each `runbook` is a section of the troubleshooting guide.
# If the scrape job is not called "basalt", change the first rule: it covers other jobs only for a day after their last answer.
# For a cache, BasaltDown and BasaltHostMemoryLow matter most. Next come BasaltNotReady, BasaltRestarting (without persistence, the
# cache is empty each time), BasaltOutOfMemory, BasaltResidentMemoryHigh, BasaltShardSaturated and the two rules on connections.
groups:
  - name: basalt
    rules:
      - alert: BasaltDown
        expr: up{job="basalt"} == 0 or (up == 0 and on (job, instance) last_over_time(basalt_ready[1d]))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The server is down, or one of its shards does not answer."
          runbook: TROUBLESHOOTING.md#the-server-does-not-answer
      - alert: BasaltNotReady
        expr: basalt_ready == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The server has not been ready for 15 minutes; /readyz gives the reason."
          runbook: TROUBLESHOOTING.md#the-server-does-not-answer
      - alert: BasaltUnhealthy
        expr: basalt_health_info{status=~"config-error|superseded|diverged|.*-stuck"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The server cannot serve: {{ $labels.status }}."
          runbook: TROUBLESHOOTING.md#the-server-does-not-answer
      - alert: BasaltRestarting
        expr: changes(redis_start_time_seconds[30m]) > 2
        labels: {severity: warning}
        annotations:
          summary: "The server has restarted three or more times in 30 minutes."
          runbook: TROUBLESHOOTING.md#the-server-exits
      - alert: BasaltPersistenceFailing
        expr: redis_aof_last_write_status == 0 or redis_aof_last_bgrewrite_status == 0 or redis_rdb_last_bgsave_status == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk is full, failing or stalled; writes may be refused."
          runbook: TROUBLESHOOTING.md#the-disk-is-full-read-only-or-slow
      - alert: BasaltDiskSlow
        expr: max_over_time(basalt_aof_pending_io_seconds[5m]) > 2 or max_over_time(basalt_rdb_pending_io_seconds[5m]) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "File operations keep taking more than 2 seconds."
          runbook: TROUBLESHOOTING.md#the-disk-is-full-read-only-or-slow
      - alert: BasaltOutOfMemory
        # The series of an error code begins with its first errors, which rate() therefore misses.
        expr: >-
          rate(redis_errors_total{err="OOM"}[5m]) > 0
          or (redis_errors_total{err="OOM"} unless redis_errors_total offset 5m) and on (job, instance) basalt_ready offset 5m
        labels: {severity: critical}
        annotations:
          summary: "Writes are refused because of maxmemory or db-maxmemory."
          runbook: TROUBLESHOOTING.md#out-of-memory
      - alert: BasaltMemoryNearLimit
        expr: >-
          (redis_memory_used_bytes - redis_mem_not_counted_for_eviction_bytes) / (redis_memory_max_bytes > 0) > 0.9
          and on (job, instance) redis_instance_info{maxmemory_policy="noeviction"}
          unless on (job, instance) basalt_flash_size_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Over 90% of maxmemory is used, and keys are not evicted."
          runbook: TROUBLESHOOTING.md#out-of-memory
      - alert: BasaltDatabaseNearLimit
        # A cache is meant to be full, so only noeviction counts. Under a volatile policy, BasaltOutOfMemory reports the limit.
        expr: >-
          basalt_db_memory_used_bytes / ignoring (policy) (basalt_db_memory_max_bytes{policy="noeviction"} > 0) > 0.9
          unless (basalt_db_flash_used_bytes > 0) / basalt_db_flash_share_bytes < 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Over 90% of the db-maxmemory of {{ $labels.db }} is used, and its keys are not evicted."
          runbook: TROUBLESHOOTING.md#out-of-memory
      - alert: BasaltHostMemoryLow
        expr: redis_memory_used_rss_bytes / redis_total_system_memory_bytes > 0.9
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The server takes over 90% of the machine's memory; the kernel may kill it."
          runbook: TROUBLESHOOTING.md#out-of-memory
      - alert: BasaltResidentMemoryHigh
        expr: redis_memory_used_rss_bytes > 1.25 * (redis_memory_max_bytes > 0) + 1e8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Resident memory is well above maxmemory."
          runbook: TROUBLESHOOTING.md#out-of-memory
      - alert: BasaltFlashFailing
        expr: basalt_flash_info{status=~"stalled|write-error|unreadable"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The flash device hangs, cannot be written, or has lost values."
          runbook: TROUBLESHOOTING.md#the-flash-tier-fails
      - alert: BasaltFlashErrors
        expr: rate(basalt_flash_read_errors_total[15m]) + rate(basalt_flash_write_errors_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Reads or writes of the flash file have failed."
          runbook: TROUBLESHOOTING.md#the-flash-tier-fails
      - alert: BasaltFlashSlow
        expr: rate(basalt_flash_fetch_time_seconds_total[5m]) / rate(basalt_flash_fetches_total[5m]) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Reads from flash take over 10 ms on average."
          runbook: TROUBLESHOOTING.md#the-flash-tier-fails
      - alert: BasaltFlashNearLimit
        expr: >-
          basalt_flash_live_bytes / basalt_flash_capacity_bytes > 0.9
          and on (job, instance) redis_instance_info{maxmemory_policy="noeviction"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The flash file is over 90% full, and keys are not evicted."
          runbook: TROUBLESHOOTING.md#the-flash-tier-fails
      - alert: BasaltFlashKeysFillMemory
        expr: (redis_memory_used_bytes - redis_mem_not_counted_for_eviction_bytes - basalt_flash_movable_bytes) / (redis_memory_max_bytes > 0) > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "What cannot move to flash takes over 80% of maxmemory."
          runbook: TROUBLESHOOTING.md#the-flash-tier-fails
      - alert: BasaltFlashWear
        expr: rate(basalt_flash_written_bytes_total[6h]) * 86400 / basalt_flash_size_bytes > 10
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The flash file is overwritten more than ten times a day; compare that with the rating of the device."
          runbook: TROUBLESHOOTING.md#the-flash-tier-fails
      - alert: BasaltShardSaturated
        expr: rate(basalt_shard_cpu_seconds_total[5m]) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Shard {{ $labels.shard }} has no CPU time left. If the others do, run HOTKEYS."
          runbook: TROUBLESHOOTING.md#latency-is-high
      - alert: BasaltGlobalStops
        expr: rate(basalt_global_stops_seconds_total[5m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "All shards are stopped more than 5% of the time; INFO stats shows the cause."
          runbook: TROUBLESHOOTING.md#latency-is-high
      - alert: BasaltSlowCommands
        expr: rate(basalt_slowlog_commands_time_seconds_total[5m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Slow commands run more than 10% of the time; SLOWLOG GET lists them."
          runbook: TROUBLESHOOTING.md#latency-is-high
      - alert: BasaltConnectionsNearLimit
        expr: redis_connected_clients / redis_max_clients > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Over 90% of maxclients are connected."
          runbook: TROUBLESHOOTING.md#connections-are-refused-or-closed
      - alert: BasaltRejectingConnections
        expr: rate(redis_rejected_connections_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Connections are refused by maxclients or protected mode."
          runbook: TROUBLESHOOTING.md#connections-are-refused-or-closed
      - alert: BasaltTooFewReplicas
        expr: >-
          rate(redis_errors_total{err=~"NOREPLICAS|UNCONFIRMED"}[5m]) > 0
          or (redis_errors_total{err=~"NOREPLICAS|UNCONFIRMED"} unless redis_errors_total offset 5m) and on (job, instance) basalt_ready offset 5m
        labels: {severity: critical}
        annotations:
          summary: "Writes get {{ $labels.err }}, because too few replicas acknowledge them."
          runbook: TROUBLESHOOTING.md#writes-need-replicas
      - alert: BasaltReplicationBroken
        expr: redis_master_link_up == 0 or redis_connected_slave_lag_seconds{slave_state="online"} > 10
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "A replica is disconnected or does not acknowledge."
          runbook: TROUBLESHOOTING.md#a-replica-does-not-sync
      - alert: BasaltRepeatedFullSyncs
        expr: increase(redis_replica_resyncs_full[1h]) > 3 + redis_connected_slaves
        labels: {severity: warning}
        annotations:
          summary: "Replicas keep starting full syncs."
          runbook: TROUBLESHOOTING.md#a-replica-does-not-sync
      - alert: BasaltClusterDegraded
        expr: redis_cluster_state == 0 or redis_cluster_slots_ok < 16384
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Some slots are not served."
          runbook: TROUBLESHOOTING.md#the-cluster-is-down
      - alert: BasaltPrimaryNotReplaced
        expr: min by (job, instance, master_name) (redis_sentinel_master_status) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The primary {{ $labels.master_name }} is down, and no failover has replaced it."
          runbook: TROUBLESHOOTING.md#a-failover-does-not-happen
      - alert: BasaltFailoverImpossible
        # The label `refusal` is left out, so that a change of the reason does not restart the five minutes.
        expr: >-
          min by (job, instance, master_name) (basalt_sentinel_failover_possible) == 0
          or min by (job, instance) (basalt_failover_possible) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            A failover would not succeed now.
            {{- range printf "{__name__=~'basalt_(sentinel_)?failover_possible',instance=%q,master_name=%q}" $labels.instance $labels.master_name | query }} {{ .Labels.refusal }}{{ end }}
          runbook: TROUBLESHOOTING.md#a-failover-does-not-happen
      - alert: BasaltCertificateExpiresSoon
        expr: basalt_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate in use expires within 14 days."
          runbook: TROUBLESHOOTING.md#tls-fails
      - alert: BasaltCertificateExpiresNow
        expr: basalt_tls_certificate_expiry_timestamp_seconds - time() < 86400
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.certificate }} certificate in use expires within a day, or has expired."
          runbook: TROUBLESHOOTING.md#tls-fails
