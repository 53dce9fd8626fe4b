/* effect_log.h: the shard's replication log, as the code that runs commands sees it.
 *
 * Replicas must get the effects of all shards in the order in which the commands took effect. So whoever runs a request
 * says where it begins and ends, and may roll it back. A request that runs later than it arrived also reserves its
 * place (effect_reservation.h). The records, and everything that reads them, are private to replication.
 *
 *   effect_log_advance           to the place of a message in the global order
 *     effect_log_begin_group     only for a multicast
 *       effect_log_next_request  before and after each request; its effects are applied atomically
 *     effect_log_end_group
 *
 * All functions work while the log is off. The caller holds the shard's baton. */
#pragma once

#include "cluster/replication/repl_log.h"
#include "shards/runtime/shard.h"

/* True while effects are logged for replicas or for a slot migration. */
static inline bool effect_log_is_on(const struct shard *shard) {
    return shard->repl_log->is_on;
}

/* A number that changes whenever effects must be written in another way, for example because a replica has joined. */
static inline unsigned effect_log_format(const struct shard *shard) {
    const struct repl_log *log = shard->repl_log;
    return (unsigned)log->oldest_reader << 2 | (unsigned)log->has_only_basalt_replicas << 1 | log->is_on;
}

/* ---- begin and end ---- */

/* The next requests follow multicast `number`, and were not sent before `time_ns`. */
static inline void effect_log_advance(struct shard *shard, uint64_t number, int64_t time_ns) {
    repl_log_observe(shard->repl_log, number, time_ns);
}

/* Bracket this shard's batch of a multicast. `writers` is the number of shards with parts of its cross-shard writes, or
 * 0 if this is not one of them. `is_only_chain`: they have only chained writes. `lsn_before` is the last LSN before the
 * batch, and is used only with `writers`. */
static inline void effect_log_begin_group(struct shard *shard, unsigned writers, bool is_only_chain,
                                          uint64_t lsn_before) {
    shard->repl_log->record.position.is_chain = is_only_chain;
    repl_log_begin_group(shard->repl_log, writers, lsn_before);
}

static inline void effect_log_end_group(struct shard *shard) {
    repl_log_end_group(shard->repl_log);
}

/* Separates two requests outside a group. */
static inline void effect_log_next_request(struct shard *shard) {
    repl_log_next_request(shard->repl_log);
}

/* Inside a group: the next request has this number in its multicast, as do its parts on other shards. */
static inline void effect_log_set_request(struct shard *shard, uint32_t sequence) {
    if (UNLIKELY(shard->repl_log->record.position.is_group))
        shard->repl_log->record.sequence = sequence;
}

/* The next command has this position in an EXEC that runs on several shards at once. Set it to 0 afterwards. */
static inline void effect_log_set_step(struct shard *shard, uint16_t step) {
    shard->repl_log->record.step = step;
}

static inline uint16_t effect_log_step(const struct shard *shard) {
    return shard->repl_log->record.step;
}

/* ---- rolling back ---- */

/* The size of the effects at the current place. The place must not change before the rollback. */
static inline size_t effect_log_savepoint(const struct shard *shard) {
    return repl_log_savepoint(shard->repl_log);
}

/* The running total of the large values, which a savepoint counts only as references. */
static inline size_t effect_log_value_bytes(const struct shard *shard) {
    return shard->repl_log->sealed_value_bytes + shard->repl_log->value_bytes;
}

static inline void effect_log_rollback(struct shard *shard, size_t savepoint) {
    repl_log_rollback(shard->repl_log, savepoint);
}

/* ---- reserving ---- */

/* Gives a reserved place; NULL while the log is off. The arguments are those of repl_log_reserve. */
static inline struct repl_chunk *effect_log_reserve(struct shard *shard, bool is_fence, uint64_t lsn_before) {
    return repl_log_reserve(shard->repl_log, is_fence, lsn_before);
}

/* Takes a reserved place, which may be NULL. What follows it may then be sent. */
static inline void effect_log_close(struct shard *shard, struct repl_chunk *chunk) {
    repl_log_close(shard->repl_log, chunk);
}

/* Moves the effects of a chunk that has no place in the log to the current place. */
static inline void effect_log_put_draft(struct shard *shard, struct repl_chunk *draft) {
    repl_log_put_draft(shard->repl_log, draft);
}

/* Where effects go now. */
static inline struct effect_target effect_log_target(const struct shard *shard) {
    return (struct effect_target){shard->repl_log->target.is_reserved, shard->repl_log->target.reservation};
}

/* Directs effects to a reserved place, or discards them if that is NULL. */
static inline void effect_log_enter(struct shard *shard, struct repl_chunk *chunk, enum repl_phase phase) {
    (void)repl_log_enter(shard->repl_log, chunk, phase);
}

/* Directs effects to the end of the log. For changes to keys that the running request has not locked. */
static inline void effect_log_enter_end(struct shard *shard) {
    (void)repl_log_enter_tail(shard->repl_log);
}

/* Directs effects to an earlier result of effect_log_target. */
static inline void effect_log_leave(struct shard *shard, struct effect_target previous) {
    repl_log_leave(shard->repl_log, (struct repl_target){previous.is_reserved, previous.chunk});
}
