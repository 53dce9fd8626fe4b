/* repl_log.h: one shard's contribution to the replication stream, in the order in which requests arrived (ADR 50).
 *
 * The log is a list of chunks of records. Commands normally append to the last chunk. A request that runs later than it
 * arrived reserves a chunk of its own, a reservation. Sealing detaches the chunks so far as a segment for repl_merge.h.
 *
 * Owner: the holder of the shard's baton. A reservation may be handed to another shard by message and entered there,
 * but only the shard that reserved it closes it. Every function may be called while the log is off, except
 * repl_log_put. */
#pragma once

#include "cluster/replication/repl_peer.h"
#include "core/base/link.h"

/* Orders the effects that different shards contribute to one transaction. */
enum repl_phase {
    REPL_PHASE_BEFORE, /* expired keys are deleted */
    REPL_PHASE_COMMAND,
    REPL_PHASE_AFTER, /* blocked clients are served */
};

struct repl_position {
    int64_t time_ns;   /* hybrid clock */
    uint64_t group;    /* ID of the multicast; 0: the request went to this shard alone */
    uint32_t sequence; /* number of the request in its group or shard; equal numbers are applied atomically */
    uint16_t group_size; /* shards in the group */
    uint8_t phase;       /* enum repl_phase */
};

/* Stored unaligned and followed by one RESP command. */
struct repl_record {
    struct repl_position position;
    size_t bytes; /* of the command; 0: the record only shows that this shard is in the group */
    int db;
    uint16_t level; /* enum repl_level that a replica needs */
    uint16_t step;  /* see repl_log.step */
};

struct repl_chunk {
    struct link link;
    struct buf records;
    struct repl_segment *segment;
    struct repl_position position; /* of a reservation's records */
};

struct repl_segment {
    struct link chunks;
    unsigned open_reservations;
    void (*on_complete)(void *ctx, struct repl_segment *segment); /* NULL until sealed */
    void *ctx;
};

/* Where commands are appended. All zero: at the end of the log. */
struct repl_target {
    bool is_reserved;
    struct repl_chunk *reservation; /* NULL with is_reserved: nowhere */
};

/* Initially all zero. */
struct repl_log {
    bool is_on;
    enum repl_level oldest_reader; /* where an effect has several forms, the one for this level is logged */
    struct repl_position position;
    uint32_t local_sequence;
    /* Orders the commands of one request that run on several shards at once. Normally 0. */
    uint16_t step;
    struct repl_target target;
    struct repl_segment *segment; /* NULL: nothing has happened since the last seal */
    struct repl_chunk *tail;      /* NULL: the next record starts a chunk */
    size_t bytes;                 /* appended since the last seal */
};

void repl_log_deinit(struct repl_log *log);

/* ---- position ---- */

/* Advances the hybrid clock to at least `time_ns`. */
static inline void repl_log_observe(struct repl_log *log, int64_t time_ns) {
    if (time_ns > log->position.time_ns)
        log->position.time_ns = time_ns;
}

/* Separates two requests outside a group. */
static inline void repl_log_next_request(struct repl_log *log) {
    if (UNLIKELY(log->is_on) && log->position.group == 0)
        log->position.sequence = ++log->local_sequence;
}

/* Bracket this shard's batch of a multicast, even if it only reads. In between, the caller sets position.sequence for
 * each request. */
void repl_log_begin_group(struct repl_log *log, uint64_t group, unsigned group_size);
void repl_log_end_group(struct repl_log *log);

/* ---- appending ---- */

/* Copies a command to the current target. */
void repl_log_put(struct repl_log *log, int db, enum repl_level level, int argc, const struct bytes *argv);

/* Rolls back the commands of a script. The target must not change between the two calls. */
size_t repl_log_savepoint(const struct repl_log *log);
void repl_log_rollback(struct repl_log *log, size_t savepoint);

/* ---- reservations ---- */

/* Gives a reservation at the current position; NULL while the log is off. */
struct repl_chunk *repl_log_reserve(struct repl_log *log);

/* Directs commands to `reservation`, and returns the previous target for repl_log_leave. A NULL reservation discards
 * them: the request arrived before the log was turned on, so every full sync includes its effects. */
struct repl_target repl_log_enter(struct repl_log *log, struct repl_chunk *reservation,
                                  enum repl_phase phase);

/* The same for the end of the log, for changes to keys that the running request has not locked. */
struct repl_target repl_log_enter_tail(struct repl_log *log);

static inline void repl_log_leave(struct repl_log *log, struct repl_target previous) {
    log->target = previous;
}

/* True if commands go to a position before requests that have already run. */
static inline bool repl_log_is_in_reservation(const struct repl_log *log) {
    return log->target.reservation != NULL;
}

/* Takes the reservation, which may be NULL. */
void repl_log_close(struct repl_chunk *reservation);

/* ---- segments ---- */

/* Detaches everything so far. `on_complete` takes the segment when its last reservation is closed, possibly at once. */
void repl_log_seal(struct repl_log *log, void (*on_complete)(void *ctx, struct repl_segment *segment),
                   void *ctx);

/* Any thread. */
void repl_log_free_segment(struct repl_segment *segment);
