/* repl_log.h: one shard's replicated effects, in the order in which requests arrived.
 *
 * Markers divide the log into log batches. Commands normally append to the last one. A request that runs later than it
 * arrived reserves a chunk, a reservation, and what follows waits in further chunks until that is closed. So does a
 * multicast with cross-shard writes, so that a reader gets it in one piece. The owner takes the complete records from
 * the front: first as a stream, and then again in whole log batches.
 *
 * Owner: the holder of the shard's baton. A reservation may be handed to another shard by message and entered there,
 * but only the shard that reserved it closes it. Every function may be called while the log is off, except
 * repl_log_put. */
#pragma once

#include "cluster/replication/repl_record.h"
#include "core/base/link.h"
#include "core/base/min_max.h"

struct repl_chunk {
    struct link link;
    struct buf records;
    struct repl_position written; /* by the last position record */
    bool has_written;
    bool is_open;              /* a reservation that has not been closed */
    bool continues_group;      /* it must be taken together with the chunk before it */
    uint64_t lsn_before;       /* see repl_log_reserve */
    struct repl_record record; /* the template of a reservation's records */
};

struct repl_log_batch {
    struct link link;
    struct repl_chunk head;      /* the complete records; all records once the log batch has been taken */
    struct link chunks;          /* the others */
    size_t taken_bytes;          /* of `head`, by repl_log_take_records */
    struct repl_summary summary; /* of the records in taken_bytes */
    void *ctx;                   /* from repl_log_seal; NULL until then */
};

/* Where commands are appended. All zero: at the end of the log. */
struct repl_target {
    bool is_reserved;
    struct repl_chunk *reservation; /* NULL with is_reserved: nowhere */
};

struct repl_log {
    bool is_on;
    bool
        has_only_basalt_replicas; /* unlike oldest_reader, this ignores the destination of a slot migration */
    enum repl_level oldest_reader; /* where an effect has several forms, the one for this level is logged */
    struct repl_record record;     /* the template of the next record; the owner sets `kind` and `step` */
    unsigned name_conflicts;       /* of the commands appended (repl_names.h); the owner clears it */
    /* No command that was appended here is in a later round. Appending raises it to UINT64_MAX; the owner lowers it. */
    uint64_t written_round;
    uint32_t local_sequence;
    struct repl_target target;
    struct link batches;               /* not taken yet, oldest first */
    struct repl_log_batch *batch;      /* the last of them; NULL: nothing has happened since the last seal */
    struct repl_chunk *tail;           /* NULL: the next record starts a chunk */
    size_t bytes;                      /* appended since the last seal */
    size_t value_bytes;                /* the part of `bytes` that is large values */
    size_t sealed_value_bytes;         /* the large values of all earlier log batches */
    size_t last_text_bytes;            /* appended between the last two seals, without large values */
    const struct blob_list *arg_blobs; /* of the next commands' arguments, or NULL; the owner sets it */
    void (*on_closed)(void *ctx);      /* a reservation was closed while repl_log_has_sealed; may be NULL */
    void *ctx;
};

/* The owner may then set on_closed and ctx. */
void repl_log_init(struct repl_log *log);
void repl_log_deinit(struct repl_log *log);

/* ---- position ---- */

/* Advances the position to a request that follows multicast `number` and was not sent before `time_ns`. */
static inline void repl_log_observe(struct repl_log *log, uint64_t number, int64_t time_ns) {
    struct repl_position *position = &log->record.position;
    position->number = MAX_OF(number, position->number);
    position->time_ns = MAX_OF(time_ns, position->time_ns);
}

/* Separates two requests outside a group. */
static inline void repl_log_next_request(struct repl_log *log) {
    if (UNLIKELY(log->is_on) && !log->record.position.is_group)
        log->record.sequence = ++log->local_sequence;
}

/* Bracket this shard's batch of the multicast that has just been observed. In between, the caller sets record.sequence
 * for each request. `writers` is as in struct repl_position, and `lsn_before` is used only with that. */
void repl_log_begin_group(struct repl_log *log, unsigned writers, uint64_t lsn_before);
void repl_log_end_group(struct repl_log *log);

/* ---- appending ---- */

/* Copies a command to the current target. It shares the large values that are in arg_blobs. */
void repl_log_put(struct repl_log *log, int db, enum repl_level level, int argc, const struct bytes *argv);

/* Rolls back the commands of a script. The target must not change between the two calls. */
size_t repl_log_savepoint(const struct repl_log *log);
void repl_log_rollback(struct repl_log *log, size_t savepoint);

/* ---- reservations ---- */

/* Gives a reservation at the current position; NULL while the log is off. `lsn_before` is the last LSN of the effects
 * before it. With `is_fence` it begins with REPL_RECORD_FENCE. */
struct repl_chunk *repl_log_reserve(struct repl_log *log, bool is_fence, uint64_t lsn_before);

/* Directs commands to `reservation`, and returns the previous target for repl_log_leave. A NULL reservation discards
 * them: the request arrived before the log was turned on, so every full sync includes its effects. */
struct repl_target repl_log_enter(struct repl_log *log, struct repl_chunk *reservation,
                                  enum repl_phase phase);

/* Like repl_log_enter, but directs commands to the end of the log. For changes to keys that the running request has not
 * locked. */
struct repl_target repl_log_enter_tail(struct repl_log *log);

static inline void repl_log_leave(struct repl_log *log, struct repl_target previous) {
    log->target = previous;
}

/* Appends the commands of a *draft* to the current target. A draft is a zeroed chunk that was entered like a
 * reservation, by a request that had no place in the log yet. The caller frees its records. */
void repl_log_put_draft(struct repl_log *log, const struct repl_chunk *draft);

/* Takes the reservation, which may be NULL. */
void repl_log_close(struct repl_log *log, struct repl_chunk *reservation);

/* ---- taking ---- */

/* Ends the last log batch, which may be empty. `ctx` must not be NULL. */
void repl_log_seal(struct repl_log *log, void *ctx);

/* True if the oldest log batch is sealed. Its records may be taken at any time, and others only between two
 * batches of commands. */
static inline bool repl_log_has_sealed(const struct repl_log *log) {
    return !link_is_empty(&log->batches) && (log->batch == NULL || log->batches.next != &log->batch->link);
}

/* Returns a view of the oldest log batch's complete records that have not been returned yet. They are whole requests,
 * and whole multicasts if those have writers. `is_in_request`: a command is running, and its records are left out. */
struct buf_span repl_log_take_records(struct repl_log *log, bool is_in_request);

/* Gives the oldest log batch if it is sealed and all its records have been returned; otherwise NULL. */
struct repl_log_batch *repl_log_take_batch(struct repl_log *log);

/* After those two have returned nothing: the `lsn_before` of the first record that is left; UINT64_MAX if none is. */
uint64_t repl_log_taken_lsn(const struct repl_log *log);

/* Any thread. */
void repl_log_free_batch(struct repl_log_batch *batch);
