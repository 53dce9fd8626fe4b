/* write_check.h: refuses writes while memory is full (OOM) or persistence is failing (MISCONF).
 *
 * `flags` are enum command_flag bits. A function that returns false has appended the error line, without CR LF, to
 * `error`. The caller holds the shard's baton. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct buf;
struct config;
struct shard;

/* Checks maxmemory, evicting keys if needed, then RDB and AOF errors. Runs again when a blocked command is retried. */
bool write_check(struct shard *shard, uint32_t flags, struct buf *error);

/* Applies stop-writes-on-bgsave-error and write_check_aof. */
bool write_check_disk(struct shard *shard, uint32_t flags, struct buf *error);

/* True if a failed snapshot refuses writes. Any thread. */
bool write_check_needs_snapshots(const struct config *config);

/* Refuses a write while the AOF is failing or stalled. */
bool write_check_aof(struct shard *shard, uint32_t flags, struct buf *error);

/* Applies replica-read-only (READONLY) or min-replicas-to-write (NOREPLICAS). The second form tests the latter. */
bool write_check_replicas(const struct shard *shard, uint32_t flags, struct buf *error);
bool write_check_has_replicas(const struct shard *shard);

/* True once this shard belongs to a read-only replica. A request that was admitted earlier asks this before it starts
 * something new, which might come too late for the replication stream. */
bool write_check_is_read_only(const struct shard *shard);

/* The error line for a write that was admitted earlier and starts only now, if the role or min-replicas-to-write has
 * come to forbid it; else NULL. The text is static. */
const char *write_check_find_late_refusal(const struct shard *shard);

/* True while an AOF error keeps a replica from applying its primary's writes. */
bool write_check_stops_replica(const struct shard *shard);

/* True if reads must be refused too: on a replica that gets no writes, if replica-serve-stale-data is no, and on a
 * superseded primary. */
bool write_check_is_stale(const struct shard *shard);
