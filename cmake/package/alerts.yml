# Alerting rules for Prometheus, for servers scraped under the job name "basalt". Adapt the thresholds.
groups:
  - name: basalt
    rules:
      - alert: BasaltDown
        expr: up{job="basalt"} == 0
        for: 1m
        annotations: {summary: "The server is down, or a shard is stalled."}
      - alert: BasaltNotReady
        expr: basalt_ready == 0
        for: 15m
        annotations: {summary: "The server is still loading or syncing."}
      - alert: BasaltPersistenceFailing
        expr: redis_aof_last_write_status == 0 or redis_aof_last_bgrewrite_status == 0 or redis_rdb_last_bgsave_status == 0
        for: 1m
        annotations: {summary: "The disk is full, failing or stalled; writes may be refused."}
      - alert: BasaltOutOfMemory
        expr: rate(redis_errors_total{err="OOM"}[5m]) > 0
        annotations: {summary: "Writes are refused because of maxmemory."}
      - alert: BasaltResidentMemoryHigh
        expr: redis_memory_used_rss_bytes > 1.25 * (redis_memory_max_bytes > 0) + 1e8
        for: 10m
        annotations: {summary: "Resident memory is well above maxmemory; set activedefrag yes."}
      - alert: BasaltShardSaturated
        expr: rate(basalt_shard_cpu_seconds_total[5m]) > 0.9
        for: 10m
        annotations: {summary: "A shard has no CPU time left. If the others do, run HOTKEYS."}
      - alert: BasaltGlobalStops
        expr: rate(basalt_global_stops_seconds_total[5m]) > 0.05
        for: 10m
        annotations: {summary: "All shards are stopped more than 5% of the time; INFO stats shows the cause."}
      - alert: BasaltRejectingConnections
        expr: rate(redis_rejected_connections_total[5m]) > 0
        annotations: {summary: "Connections are refused by maxclients or protected mode."}
      - alert: BasaltReplicationBroken
        expr: redis_master_link_up == 0 or redis_connected_slave_lag_seconds > 10
        for: 2m
        annotations: {summary: "A replica is disconnected or does not acknowledge."}
      - alert: BasaltClusterDegraded
        expr: redis_cluster_state == 0 or redis_cluster_slots_ok < 16384
        for: 1m
        annotations: {summary: "Some slots are not served."}
