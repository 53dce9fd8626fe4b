/* undo_log.h: rolls back a script, or an EXEC with scripts, so that it can be retried with more shards (ADR 85).
 *
 * Each value is saved before the first write to it. A small one is copied. A large one gets a journal
 * (core/value/entry_undo.h), so the commit and the rollback take time proportional to the changes.
 *
 * Only multi-shard servers need this. The undo log lives on the stack of the thread that runs the script. */
#pragma once

#include "core/base/shard_set.h"
#include "core/ds/hashtable.h"
#include "core/exec/exec.h"
#include "core/log/logger.h"
#include "shards/request/key_list.h"
#include "shards/runtime/shard.h"
#include "shards/stats/stats.h"

enum {
    UNDO_JOURNAL_BYTES_MIN = 4096,      /* smaller values are copied */
    UNDO_BYTES_MAX = 64 << 20,          /* of all copies */
    UNDO_MESSAGE_BYTES_MAX = 8 << 20,   /* of the messages and events that are held */
    UNDO_LOG_LINE_BYTES_MAX = 64 << 10, /* of the lines that are held */
};

struct undo {
    struct exec *x;
    uint64_t subject;      /* identifies the scripts in escalations.h */
    struct hashtable keys; /* the saved values */
    size_t bytes;
    bool has_refused;                    /* undo_save_keys or undo_may_hold_messages has returned false */
    bool has_missed_keys;                /* a command could not run here */
    bool has_diverged;                   /* a reply was guessed (nested_call.h), or a script cut short */
    bool needs_all_shards;               /* whatever its keys are */
    unsigned late_checks;                /* of a script's running time, after the attempt has failed */
    struct shard_set shards;             /* the owners of the keys that it has used or missed */
    struct shard_set missed_subscribers; /* shards whose subscribers a message could not reach */
    /* Pub/Sub messages and keyspace events, in order. They cannot be undone, so they are held until the end. */
    struct buf messages;
    struct shard_set owners;            /* the shards on whose engines it works; none with lent keys */
    struct undo_position *positions;    /* per owner: the end of its effects at the start */
    struct stats_journal stats_journal; /* journal of command statistics (stats.h) */
    struct buf log_lines;               /* held by undo_hold_log_line */
    struct engine_stats before;
    struct shard_random random; /* at the start */
    size_t repl_savepoint;
    size_t reply_bytes; /* this and the next: lengths at the start */
    size_t monitor_bytes;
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
