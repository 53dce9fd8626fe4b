/* undo_log.h: rolls back a script, or an EXEC with scripts, so that it can be retried with more shards
 * (docs/design/scripts.md).
 *
 * The router sends a script to the owner of its declared keys. If the script then calls `redis.call('GET', 'other')`
 * for a key of another shard, it may already have written. The *attempt* fails: the undo log restores the keys, and the
 * script runs again with both shards (txn_retry.h).
 *
 * Each value is saved before the first write to it. A small one is copied. A large one gets an undo buffer
 * (core/value/entry_undo.h), so the commit and the rollback take time proportional to the changes.
 *
 * Only multi-shard servers need this. The undo log lives on the stack of the thread that runs the script. */
#pragma once

#include "core/base/shard_set.h"
#include "core/ds/hashtable.h"
#include "core/exec/exec.h"
#include "core/log/logger.h"
#include "shards/request/inflight/key_list.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/shard.h"

enum {
    UNDO_BUFFER_BYTES_MIN = 4096,       /* smaller values are copied */
    UNDO_BYTES_MAX = 64 << 20,          /* the most for all copies together */
    UNDO_MESSAGE_BYTES_MAX = 8 << 20,   /* the most for the held messages and events */
    UNDO_LOG_LINE_BYTES_MAX = 64 << 10, /* the most for the held lines of the server's log */
};

struct undo {
    struct exec *x;
    uint64_t subject;                    /* identifies the scripts in escalations.h */
    struct hashtable keys;               /* the saved values */
    size_t bytes;                        /* the memory of the saved keys and copies */
    bool has_refused;                    /* the attempt has failed because this log takes too much memory */
    bool has_missed_keys;                /* a command could not run here */
    bool has_diverged;                   /* a reply was guessed (nested_call.h), or a script cut short */
    bool needs_all_shards;               /* the retry must stop all shards, whatever its keys are */
    unsigned late_checks;                /* checks of a script's running time since the attempt has failed */
    struct shard_set shards;             /* the owners of the keys that the attempt has used or missed */
    struct shard_set missed_subscribers; /* shards whose subscribers a message could not reach */
    /* Pub/Sub messages and keyspace events, in order. They cannot be undone, so they are held until the end. */
    struct buf messages;
    struct shard_set owners;         /* the shards on whose engines the attempt works; none with lent keys */
    struct undo_position *positions; /* per owner: the end of its effects at the start */
    struct stats_undo stats_undo;    /* undo records of command statistics (stats.h) */
    struct buf log_lines;            /* held by undo_hold_log_line */
    uint64_t counters[COUNTERS_ROLLED_BACK]; /* the engine's counters at the start */
    struct shard_random random;              /* the random number generators at the start */
    size_t repl_savepoint;
    size_t reply_bytes;     /* the length of the output at the start */
    size_t monitor_bytes;   /* the length of the MONITOR lines at the start */
    bool had_dropped_lines; /* monitor.has_dropped at the start */
};

/* Starts an undo log before the first write or reply, and sets x->undo, and shard->undo on each shard whose
 * engine it can change. Borrows `x` until undo_end. */
void undo_begin(struct undo *undo, struct exec *x, uint64_t subject);

/* True once the result must be discarded. The script may still continue, to show what else it needs. */
static inline bool undo_has_failed(const struct undo *undo) {
    return undo->has_missed_keys || !shard_set_is_empty(&undo->missed_subscribers);
}

/* Saves the values of keys that are about to be written. Returns false if the command must stop all shards
 * instead: the copies exceed UNDO_BYTES_MAX. */
bool undo_save_keys(struct undo *undo, const struct key_list *keys) ATTR_MUST_USE;

/* Call before each command. Returns false if it must stop all shards instead: the held messages exceed
 * UNDO_MESSAGE_BYTES_MAX. Messages are then delivered at once, under their subscribers' output limits. */
bool undo_may_hold_messages(struct undo *undo) ATTR_MUST_USE;

/* Holds a line for the server's log until undo_end or the limit. A failed attempt drops it. */
void undo_hold_log_line(struct undo *undo, enum loglevel level, struct bytes text);

/* Writes the held lines now, unless the attempt has failed. */
void undo_write_log_lines(struct undo *undo);

/* Records that `bytes` were removed from the front of the shard's effects buffer. */
void undo_shift_effects(struct undo *undo, size_t bytes);

/* Undoes all writes, and discards the reply, effects, held messages and statistics. Call undo_end next. */
void undo_rollback(struct undo *undo);

/* Frees the saved values; x->undo is NULL again. */
void undo_end(struct undo *undo);
