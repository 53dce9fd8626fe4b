/* gate_state.h: the gate's state. Outside this directory it is included only to allocate it. All zeros is open. */
#pragma once

#include "core/base/attr.h"
#include "shards/request/gate/gate.h"
#include "shards/request/gate/gate_cause.h"

#include <stdatomic.h>

/* A set of reasons has one bit for each. */
#define GATE_BIT(reason) (UINT32_C(1) << (reason))

/* The state of one row of gate_cause.def. */
struct gate_cause_state {
    atomic_int wait_count;
    atomic_int idle_ms; /* the time of waiting since the last progress; it stops just above GATE_STALL_MS */
    bool is_logged;     /* the log says that the cause is stalled; belongs to the main thread */
};

/* Per server. Any thread may change `word`, by one atomic operation, so a counter and its test cannot disagree. It has
 * a cache line of its own, which commands only read.
 *
 *   bits  0 to 23   GATE_BIT of each reason that is a flag
 *   bits 24 to 31   the AOF's error, an enum err
 *   bits 32 to 43   the counter of GATE_BACKPRESSURE
 *   bits 44 to 47   the counter of GATE_SEALED
 *   bits 48 to 59   the counter of GATE_STREAM_PAUSED
 *   bits 60 to 63   the counter of GATE_FAILOVER */
struct gate_shared {
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t word;
    atomic_uint reader_levels; /* see gate_set_reader_levels */
    alignas(CACHE_LINE_BYTES) struct gate_cause_state causes[GATE_CAUSE_COUNT];
};

/* Per shard; belongs to the holder of its baton. */
struct gate {
    /* GATE_BIT of each reason that is a state of this shard. The bit of GATE_TOO_FEW_REPLICAS only says that the
     * configuration asks for replicas, so that they must be counted. */
    uint32_t word;
    unsigned hold_count;    /* calls of client_pause_hold that have not been released */
    int64_t pause_until_ms; /* the end of CLIENT PAUSE, on the monotonic clock; 0: no pause */
    bool (*is_moving)(const struct shard *shard, struct bytes key); /* see gate_pause_keys */
    bool has_aof;                                                   /* see gate_set_has_aof */
    uint32_t ended_holds;                                           /* see client_pause_count_ended_holds */
    bool is_solo_granted;                                           /* see client_pause_set_solo */
    bool delays_solos;                                              /* see client_pause_try_delay_solos */
    bool has_retries_due;                                           /* see client_pause_recheck_retries */
};

#define GATE_CLIENT_PAUSES (GATE_BIT(GATE_PAUSE_WRITES) | GATE_BIT(GATE_PAUSE_ALL))

static inline void gate__set_local(struct gate *gate, enum gate_reason reason, bool is_closed) {
    gate->word = is_closed ? gate->word | GATE_BIT(reason) : gate->word & ~GATE_BIT(reason);
}

/* The set of reasons that are in force for this shard now. */
uint32_t gate__find_reasons(const struct shard *shard);

/* Returns the subset of `reasons` whose cell in the table gives this verdict to the caller and its flags. */
uint32_t gate__select(uint32_t reasons, enum gate_caller caller, uint32_t flags, enum gate_verdict verdict);
