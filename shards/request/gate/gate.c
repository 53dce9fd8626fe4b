/* gate.c: the state of the gate, and the table that turns it into verdicts.
 *
 * Many features can stop writes, and many places start them. If each place tested the features itself, a new feature
 * would have to find them all. Instead, a question is answered in two steps:
 *
 *   1. gate__find_reasons combines the server's and the shard's state word (gate_state.h), the role and the
 *      configuration into the set of reasons in force.
 *   2. The caller's column of the table says, for each of those reasons, which commands wait or are refused.
 *
 * For example, after a failed BGSAVE the set is {GATE_SNAPSHOT_ERROR}. The column GATE_FOR_SCRIPT_CALL refuses
 * CMD_WRITE for it, so a script's SET gets MISCONF. The column GATE_FOR_PRIMARY has no entry, so a replica goes on.
 *
 * On a healthy primary both words are zero, and a question costs a few loads. Nothing is written.
 *
 * maxmemory is no reason, because asking about it evicts keys (memory_limits_admit). Permissions, redirections and busy
 * scripts depend on the user, the slot or the shards of a request, and have their own checks.
 *
 * To add a reason, add its enumerator, its cells, and its promise in gate_promise_test.c. No caller needs to change.
 * Decide whether it stops only new requests, as backpressure does, or also admitted ones that have yet to take their
 * place in the serial order. A feature that would lose a late write needs the second kind.
 *
 *   I1  No counter in the server's word overflows into its neighbour or falls below zero.
 *   I2  The gate orders nothing. Work that was let through before a reason closed may still be in flight; a feature
 *       that needs it finished also drains (drain.h) or waits for a replication round. */
#include "shards/request/gate/gate.h"

#include "cluster/replication/repl_relay.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "core/resp/reply_err.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/gate/gate_state.h"
#include "shards/runtime/server.h"

/* ---- the table ---- */

enum refusal : uint8_t {
    REFUSAL_LOADING,
    REFUSAL_READONLY,
    REFUSAL_MASTERDOWN,
    REFUSAL_SUPERSEDED,
    REFUSAL_STALE_CALL,
    REFUSAL_SNAPSHOT,
    REFUSAL_AOF_STALL,
    REFUSAL_AOF_ERROR,
    REFUSAL_NOREPLICAS,
};

/* What one reason means to one caller. A cell that the table leaves out lets everything run. */
struct cell {
    uint32_t only;   /* the cell concerns only work with one of these flags; 0: any work */
    uint32_t unless; /* the cell does not concern work with one of these flags */
    enum gate_verdict verdict;
    enum refusal refusal; /* the error, if the verdict is GATE_REFUSE */
};

enum {
    ANY = 0,
    WRITES = CMD_WRITE,
    /* Work that may add to the AOF. That includes scripts and PFCOUNT. */
    APPENDS = CMD_WRITE | CMD_MAY_WRITE,
    /* Work that may reach replicas. That includes PUBLISH, and scripts that may write. */
    PROPAGATES = CMD_WRITE | CMD_MAY_REPLICATE,
    /* Work on keys or channels. */
    USES_DATA = APPENDS | PROPAGATES | CMD_READONLY | CMD_PUBSUB,
};

/* clang-format off */
#define WAIT(flags)                 {.verdict = GATE_WAIT, .only = (flags)}
#define REFUSE(flags, error)        {.verdict = GATE_REFUSE, .only = (flags), .refusal = REFUSAL_##error}
#define REFUSE_UNLESS(flags, error) {.verdict = GATE_REFUSE, .unless = (flags), .refusal = REFUSAL_##error}

/* Groups of reasons that a caller treats alike. */
#define REFUSE_ON_DISK_ERRORS                                                                                \
    [GATE_SNAPSHOT_ERROR] = REFUSE(WRITES, SNAPSHOT), [GATE_SNAPSHOT_STALL] = REFUSE(WRITES, SNAPSHOT),      \
    [GATE_AOF_STALL] = REFUSE(WRITES, AOF_STALL), [GATE_AOF_ERROR] = REFUSE(WRITES, AOF_ERROR)
#define REFUSE_NEW_WRITES                                                                                    \
    REFUSE_ON_DISK_ERRORS,                                                                                   \
    [GATE_READ_ONLY] = REFUSE(WRITES, READONLY),                                                         \
    [GATE_TOO_FEW_REPLICAS] = {WRITES, CMD_COPIES, GATE_REFUSE, REFUSAL_NOREPLICAS}
#define WAIT_FOR_CLIENT_PAUSE(flags) [GATE_PAUSE_WRITES] = WAIT(flags), [GATE_PAUSE_ALL] = WAIT(flags)
#define WAIT_FOR_ALL_PAUSES                                                                                  \
    [GATE_BACKPRESSURE] = WAIT(ANY), [GATE_SEALED] = WAIT(ANY), [GATE_STREAM_PAUSED] = WAIT(ANY),            \
    WAIT_FOR_CLIENT_PAUSE(ANY)

static const struct cell table[GATE_CALLER_COUNT][GATE_REASON_COUNT] = {
    [GATE_FOR_COMMAND] = {
        [GATE_LOADING] = REFUSE_UNLESS(CMD_LOADING, LOADING),
        [GATE_SUPERSEDED] = REFUSE_UNLESS(CMD_STALE, SUPERSEDED),
        [GATE_STALE] = REFUSE_UNLESS(CMD_STALE, MASTERDOWN),
        REFUSE_NEW_WRITES,
        [GATE_BACKPRESSURE] = WAIT(APPENDS),
        [GATE_SEALED] = WAIT(APPENDS),
        [GATE_STREAM_PAUSED] = WAIT(APPENDS | PROPAGATES),
        [GATE_FAILOVER] = WAIT(PROPAGATES),
        [GATE_PROMOTION] = WAIT(CMD_READONLY),
        [GATE_PAUSE_WRITES] = WAIT(PROPAGATES),
        [GATE_PAUSE_ALL] = WAIT(ANY),
        [GATE_HOLD] = WAIT(ANY),
        [GATE_SOLO] = WAIT(USES_DATA),
        [GATE_KEYS_MOVING] = WAIT(PROPAGATES),
        [GATE_SLOTS_MOVING] = WAIT(PROPAGATES),
    },
    [GATE_FOR_PING] = {REFUSE_ON_DISK_ERRORS},
    [GATE_FOR_BUSY] = {
        [GATE_BACKPRESSURE] = WAIT(APPENDS),
        [GATE_SEALED] = WAIT(APPENDS),
        [GATE_STREAM_PAUSED] = WAIT(APPENDS),
    },
    /* A running script cannot wait. It has already waited as a command or a retry. */
    [GATE_FOR_SCRIPT] = {
        [GATE_DEMOTED] = REFUSE(APPENDS, READONLY),
        [GATE_SUPERSEDED] = REFUSE(ANY, SUPERSEDED),
        [GATE_STALE] = REFUSE_UNLESS(CMD_STALE, MASTERDOWN),
        REFUSE_NEW_WRITES,
    },
    [GATE_FOR_SCRIPT_CALL] = {
        [GATE_DEMOTED] = REFUSE(WRITES, READONLY),
        [GATE_SUPERSEDED] = REFUSE_UNLESS(CMD_STALE, STALE_CALL),
        [GATE_STALE] = REFUSE_UNLESS(CMD_STALE, STALE_CALL),
        REFUSE_NEW_WRITES,
    },
    /* Admission has accepted a retried request despite the disk. It stops only where it would come too late for the
     * replicas or the final snapshot. */
    [GATE_FOR_RETRY] = {
        [GATE_LOADING] = REFUSE_UNLESS(CMD_LOADING, LOADING),
        [GATE_DEMOTED] = REFUSE(WRITES, READONLY),
        [GATE_SUPERSEDED] = REFUSE(WRITES, SUPERSEDED),
        [GATE_TOO_FEW_REPLICAS] = REFUSE(WRITES, NOREPLICAS),
        [GATE_SEALED] = WAIT(APPENDS),
        [GATE_STREAM_PAUSED] = WAIT(PROPAGATES),
        WAIT_FOR_CLIENT_PAUSE(PROPAGATES),
        [GATE_HOLD] = WAIT(ANY),
        [GATE_SOLO] = WAIT(USES_DATA),
        [GATE_KEYS_MOVING] = WAIT(PROPAGATES),
    },
    /* An unordered request (lock_wait.h) waits by returning to its coordinator, which then decides as for a retry. */
    [GATE_FOR_UNORDERED] = {
        [GATE_DEMOTED] = WAIT(WRITES),
        [GATE_SUPERSEDED] = WAIT(WRITES),
        [GATE_TOO_FEW_REPLICAS] = WAIT(WRITES),
        [GATE_SEALED] = WAIT(ANY),
        [GATE_STREAM_PAUSED] = WAIT(ANY),
        WAIT_FOR_CLIENT_PAUSE(ANY),
        [GATE_HOLD] = WAIT(ANY),
        [GATE_KEYS_MOVING] = WAIT(PROPAGATES),
    },
    [GATE_FOR_BLOCKING] = {[GATE_DEMOTED] = REFUSE(WRITES, READONLY)},
    /* A client that its waking command serves at once shares that command's place, and is only asked for a refusal.
     * For any other, the serving transaction waits (txn_serve.h). */
    [GATE_FOR_UNBLOCKED] = {
        [GATE_SUPERSEDED] = REFUSE(WRITES, SUPERSEDED),
        REFUSE_NEW_WRITES,
        [GATE_SEALED] = WAIT(APPENDS),
        [GATE_STREAM_PAUSED] = WAIT(APPENDS),
        WAIT_FOR_CLIENT_PAUSE(APPENDS),
        [GATE_HOLD] = WAIT(APPENDS),
        [GATE_KEYS_MOVING] = WAIT(APPENDS),
    },
    /* A stream is never refused: its source has accepted the writes. */
    [GATE_FOR_PRIMARY] = {WAIT_FOR_ALL_PAUSES, [GATE_REPLICA_AOF_ERROR] = WAIT(ANY), [GATE_SOLO] = WAIT(ANY)},
    [GATE_FOR_IMPORT] = {WAIT_FOR_ALL_PAUSES, [GATE_REPLICA] = WAIT(ANY)},
    [GATE_FOR_MIGRATION] = {WAIT_FOR_ALL_PAUSES},
    [GATE_FOR_DELAYED] = {
        REFUSE_NEW_WRITES,
        WAIT_FOR_ALL_PAUSES,
        [GATE_HOLD] = WAIT(ANY),
        [GATE_KEYS_MOVING] = WAIT(WRITES),
    },
    [GATE_FOR_EXPIRY] = {[GATE_LOADING] = WAIT(ANY), [GATE_HANDOVER] = WAIT(ANY), WAIT_FOR_CLIENT_PAUSE(ANY)},
    /* Until a FAILOVER has ended, its target may still be a replica, and would send the client back. */
    [GATE_FOR_REDIRECT] = {[GATE_STREAM_PAUSED] = WAIT(ANY), [GATE_FAILOVER] = WAIT(ANY)},
    [GATE_FOR_LAST_INPUT] = {WAIT_FOR_CLIENT_PAUSE(ANY)},
};
#undef WAIT
#undef REFUSE
#undef REFUSE_UNLESS
#undef REFUSE_ON_DISK_ERRORS
#undef REFUSE_NEW_WRITES
#undef WAIT_FOR_CLIENT_PAUSE
#undef WAIT_FOR_ALL_PAUSES
/* clang-format on */

uint32_t gate__select(uint32_t reasons, enum gate_caller caller, uint32_t flags, enum gate_verdict verdict) {
    uint32_t selected = 0;
    for (; reasons != 0; reasons &= reasons - 1) {
        int reason = __builtin_ctz(reasons);
        const struct cell *cell = &table[caller][reason];
        if (cell->verdict == verdict && (cell->only == ANY || (flags & cell->only)) &&
            !(flags & cell->unless))
            selected |= GATE_BIT(reason);
    }
    return selected;
}

/* ---- the server's word (gate_state.h) ---- */

enum { FAULT_SHIFT = 24, FAULT_MAX = 0xff };

/* The bits of each reason that is a counter. The wide ones count up to a few causes on every shard. */
static const uint64_t counter_masks[GATE_REASON_COUNT] = {
    [GATE_BACKPRESSURE] = UINT64_C(0xfff) << 32,
    [GATE_SEALED] = UINT64_C(0xf) << 44,
    [GATE_STREAM_PAUSED] = UINT64_C(0xfff) << 48,
    [GATE_FAILOVER] = UINT64_C(0xf) << 60,
};

#define FLAG_REASONS                                                                                         \
    (GATE_BIT(GATE_LOADING) | GATE_BIT(GATE_SUPERSEDED) | GATE_BIT(GATE_SNAPSHOT_ERROR) |                    \
     GATE_BIT(GATE_SNAPSHOT_STALL) | GATE_BIT(GATE_AOF_STALL) | GATE_BIT(GATE_PROMOTION) |                   \
     GATE_BIT(GATE_HANDOVER))

static_assert((int)GATE_REASON_COUNT <= FAULT_SHIFT, "the flags end before the AOF's error");
static_assert(GATE_CAUSE_COUNT * SHARDS_MAX < 0xfff, "a wide counter has room for each cause on each shard");
static_assert((int)ERR_COUNT <= FAULT_MAX, "the AOF's error fits in its field");

static uint64_t load_word(const struct server *server) {
    return atomic_load(&server->gate->word);
}

/* The bits of the reason's counter; 0 if the reason is a flag. */
static uint64_t counter_mask(enum gate_reason reason) {
    must(counter_masks[reason] != 0 || (GATE_BIT(reason) & FLAG_REASONS));
    return counter_masks[reason];
}

static bool word_has(uint64_t word, enum gate_reason reason) {
    uint64_t mask = counter_mask(reason);
    return (word & (mask != 0 ? mask : GATE_BIT(reason))) != 0;
}

static enum err word_fault(uint64_t word) {
    return (enum err)(word >> FAULT_SHIFT & FAULT_MAX);
}

void gate_close(struct server *server, enum gate_reason reason) {
    uint64_t mask = counter_mask(reason);
    if (mask == 0) {
        atomic_fetch_or(&server->gate->word, GATE_BIT(reason));
        return;
    }
    uint64_t before = atomic_fetch_add(&server->gate->word, UINT64_C(1) << __builtin_ctzll(mask));
    must((before & mask) != mask); /* I1 */
}

void gate_open(struct server *server, enum gate_reason reason) {
    uint64_t mask = counter_mask(reason);
    if (mask == 0) {
        atomic_fetch_and(&server->gate->word, ~(uint64_t)GATE_BIT(reason));
        return;
    }
    uint64_t before = atomic_fetch_sub(&server->gate->word, UINT64_C(1) << __builtin_ctzll(mask));
    must(word_has(before, reason)); /* I1 */
}

void gate_set(struct server *server, enum gate_reason reason, bool is_closed) {
    if (is_closed)
        gate_close(server, reason);
    else
        gate_open(server, reason);
}

enum err gate_set_aof_fault(struct server *server, enum err fault) {
    uint64_t before = load_word(server), after;
    do
        after = (before & ~((uint64_t)FAULT_MAX << FAULT_SHIFT)) | (uint64_t)fault << FAULT_SHIFT;
    while (!atomic_compare_exchange_weak(&server->gate->word, &before, after));
    return word_fault(before);
}

enum err gate_aof_fault(const struct server *server) {
    return word_fault(load_word(server));
}

bool gate_is_closed(const struct server *server, enum gate_reason reason) {
    return word_has(load_word(server), reason);
}

bool gate_is_loading(const struct server *server) {
    return (load_word(server) & GATE_BIT(GATE_LOADING)) != 0;
}

/* ---- the shard's word ---- */

void gate_set_has_aof(struct shard *shard, bool has_aof) {
    shard->gate->has_aof = has_aof;
}

void gate_pause_keys(struct shard *shard, bool (*is_moving)(const struct shard *shard, struct bytes key),
                     bool has_slots) {
    dcheck(is_moving != NULL || !has_slots);
    if ((is_moving != NULL) != (shard->gate->is_moving != NULL))
        gate_cause_set(shard->server, GATE_CAUSE_MIGRATION, is_moving != NULL);
    shard->gate->is_moving = is_moving;
    gate__set_local(shard->gate, GATE_KEYS_MOVING, is_moving != NULL);
    gate__set_local(shard->gate, GATE_SLOTS_MOVING, has_slots);
}

void gate_configure(struct shard *shard) {
    const struct config *config = shard->engine.config;
    gate__set_local(shard->gate, GATE_TOO_FEW_REPLICAS,
                    config_replication(config)->min_replicas_to_write != 0 ||
                        config_replication(config)->min_replicas_to_ack != 0);
}

ATTR_LINK_INLINE bool gate_stops_lazy_expiry(const struct shard *shard) {
    return (shard->gate->word & GATE_CLIENT_PAUSES) != 0;
}

/* ---- from the state to the reasons ---- */

bool gate_needs_snapshots(const struct config *config) {
    return config_snapshots(config)->stop_writes_on_bgsave_error && config_snapshots(config)->save.count != 0;
}

static bool has_enough_replicas(const struct shard *shard) {
    const struct config *config = shard->engine.config;
    const struct server *server = shard->server;
    int acking = atomic_load_explicit(&server->acking_replicas, memory_order_relaxed);
    int good = atomic_load_explicit(&server->good_replicas, memory_order_relaxed);
    return acking >= config_replication(config)->min_replicas_to_ack &&
           (config_replication(config)->min_replicas_max_lag == 0 ||
            good >= config_replication(config)->min_replicas_to_write);
}

static uint32_t bit_if(enum gate_reason reason, bool is_closed) {
    return is_closed ? GATE_BIT(reason) : 0;
}

/* The reasons that come from the server's word, without those that the configuration ignores. */
static uint32_t find_server_reasons(const struct shard *shard, uint64_t word) {
    const struct config *config = shard->engine.config;
    bool has_fault = word_fault(word) != ERR_OK;
    uint32_t ignored = bit_if(GATE_SNAPSHOT_ERROR, !gate_needs_snapshots(config)) |
                       bit_if(GATE_SNAPSHOT_STALL, !gate_needs_snapshots(config)) |
                       bit_if(GATE_AOF_STALL, !config_aof(config)->appendonly);
    return ((uint32_t)word & FLAG_REASONS & ~ignored) |
           bit_if(GATE_AOF_ERROR, has_fault && (config_aof(config)->appendonly || shard->gate->has_aof)) |
           bit_if(GATE_REPLICA_AOF_ERROR,
                  has_fault && !config_replication(config)->replica_ignore_disk_write_errors) |
           bit_if(GATE_BACKPRESSURE, word_has(word, GATE_BACKPRESSURE)) |
           bit_if(GATE_SEALED, word_has(word, GATE_SEALED)) |
           bit_if(GATE_STREAM_PAUSED, word_has(word, GATE_STREAM_PAUSED)) |
           bit_if(GATE_FAILOVER, word_has(word, GATE_FAILOVER));
}

ATTR_NOINLINE static uint32_t derive_reasons(const struct shard *shard, uint64_t word, bool is_replica) {
    const struct config *config = shard->engine.config;
    uint32_t reasons = shard->gate->word | (word != 0 ? find_server_reasons(shard, word) : 0);
    if (is_replica || has_enough_replicas(shard))
        reasons &= ~GATE_BIT(GATE_TOO_FEW_REPLICAS);
    if (shard->engine.is_replica)
        reasons |=
            GATE_BIT(GATE_REPLICA) | bit_if(GATE_DEMOTED, config_replication(config)->replica_read_only);
    if (!is_replica)
        return reasons;
    bool gets_writes =
        atomic_load(&shard->server->is_link_up) && !(reasons & GATE_BIT(GATE_REPLICA_AOF_ERROR));
    return reasons | bit_if(GATE_READ_ONLY, config_replication(config)->replica_read_only) |
           bit_if(GATE_STALE, !gets_writes && !config_replication(config)->replica_serve_stale_data);
}

ATTR_HOT_INLINE uint32_t find_reasons(const struct shard *shard, uint64_t word) {
    bool is_replica = atomic_load(&shard->server->is_replica);
    if (LIKELY((word | shard->gate->word | is_replica | shard->engine.is_replica) == 0))
        return 0;
    return derive_reasons(shard, word, is_replica);
}

uint32_t gate__find_reasons(const struct shard *shard) {
    return find_reasons(shard, load_word(shard->server));
}

bool gate_is_in_force(const struct shard *shard, enum gate_reason reason) {
    return (gate__find_reasons(shard) & GATE_BIT(reason)) != 0;
}

/* ---- asking ---- */

ATTR_LINK_INLINE bool gate_is_open(const struct shard *shard) {
    uint64_t word = load_word(shard->server);
    if (LIKELY((word | shard->gate->word) == 0))
        return true;
    return word == 0 && shard->gate->word == GATE_BIT(GATE_TOO_FEW_REPLICAS) && has_enough_replicas(shard);
}

static void put_refusal(enum refusal refusal, enum err aof_fault, struct buf *error) {
    switch (refusal) {
    case REFUSAL_LOADING: buf_put_bytes(error, reply_err_text(REPLY_ERR_LOADING)); break;
    case REFUSAL_READONLY: buf_put_bytes(error, reply_err_text(REPLY_ERR_READONLY)); break;
    case REFUSAL_MASTERDOWN: buf_put_bytes(error, reply_err_text(REPLY_ERR_MASTERDOWN)); break;
    case REFUSAL_SNAPSHOT: buf_put_bytes(error, reply_err_text(REPLY_ERR_MISCONF)); break;
    case REFUSAL_NOREPLICAS: buf_put_bytes(error, reply_err_text(REPLY_ERR_NOREPLICAS)); break;
    case REFUSAL_STALE_CALL: BUF_PUT_LIT(error, "ERR Can not execute the command on a stale replica"); break;
    case REFUSAL_SUPERSEDED:
        BUF_PUT_LIT(error, "MASTERDOWN This primary may lack acknowledged writes, so it serves no data until "
                           "a failover or REPLGROUP ACCEPT-DATA. See TROUBLESHOOTING.md.");
        break;
    case REFUSAL_AOF_STALL:
    case REFUSAL_AOF_ERROR:
        buf_printf(error, "MISCONF Errors writing to the AOF file: %s",
                   err_text(refusal == REFUSAL_AOF_STALL ? ERR_STALLED : aof_fault));
        break;
    }
}

/* True if some reason refuses the work; the error of the first such reason is appended. `word` is the value from which
 * the reasons were found, because another thread may have cleared the AOF's error since. */
static bool refuse(uint64_t word, uint32_t reasons, enum gate_caller caller, uint32_t flags,
                   struct buf *error) {
    uint32_t refusing = gate__select(reasons, caller, flags, GATE_REFUSE);
    if (refusing == 0 || error == NULL)
        return refusing != 0;
    enum refusal refusal = table[caller][__builtin_ctz(refusing)].refusal;
    /* No replica follows a superseded primary, so the error names that cause, which has other remedies. */
    if (refusal == REFUSAL_NOREPLICAS && (reasons & GATE_BIT(GATE_SUPERSEDED)))
        refusal = REFUSAL_SUPERSEDED;
    put_refusal(refusal, word_fault(word), error);
    return true;
}

bool gate_refuses(const struct shard *shard, enum gate_caller caller, uint32_t flags, struct buf *error) {
    uint64_t word = load_word(shard->server);
    uint32_t reasons = find_reasons(shard, word);
    return UNLIKELY(reasons != 0) && refuse(word, reasons, caller, flags, error);
}

bool gate_disconnects(const struct shard *shard, uint32_t flags) {
    return !(flags & CMD_ADMIN) && gate_is_closed(shard->server, GATE_SUPERSEDED) &&
           config_replication(shard->engine.config)->min_replicas_to_ack == 0;
}

enum gate_verdict gate_check(const struct shard *shard, enum gate_caller caller, uint32_t flags,
                             struct buf *error) {
    uint64_t word = load_word(shard->server);
    uint32_t reasons = find_reasons(shard, word);
    if (LIKELY(reasons == 0))
        return GATE_RUN;
    if (gate__select(reasons, caller, flags, GATE_WAIT) != 0)
        return GATE_WAIT;
    return refuse(word, reasons, caller, flags, error) ? GATE_REFUSE : GATE_RUN;
}

/* ---- older readers ---- */

void gate_set_reader_levels(struct server *server, unsigned levels) {
    if (levels != atomic_load(&server->gate->reader_levels))
        atomic_store(&server->gate->reader_levels, levels);
}

bool gate_refuses_for_readers(const struct shard *shard, const struct command *command, int argc,
                              const struct bytes *argv, struct buf *error) {
    if (LIKELY(!repl_relay_needs_8_12(command, argc, argv)))
        return false;
    const char *detail = command->repl_level == REPL_LEVEL_REDIS_8_12 ? "" : " with these arguments";
    if (config_replication(shard->engine.config)->repl_feature_level == REPL_FEATURE_LEVEL_8_8 &&
        !repl_relay_removes_8_12(command)) {
        buf_printf(error,
                   "ERR repl-feature-level does not allow '%s'%s; set it to auto once no older server needs "
                   "the data",
                   command->fullname, detail);
        return true;
    }
    if (!(atomic_load(&shard->server->gate->reader_levels) & repl_level_excluded_by(REPL_LEVEL_REDIS_8_12)))
        return false;
    buf_printf(error,
               "ERR a replica or the destination of a slot migration cannot apply '%s'%s; upgrade it, or set "
               "repl-redis8-version if it is Redis 8.12",
               command->fullname, detail);
    return true;
}

#undef FLAG_REASONS
