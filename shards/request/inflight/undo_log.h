/* undo_log.h: rolls back a script, or an EXEC with scripts, so that it can be started again.
 *
 * A run with an undo log is an *attempt*. It fails if it needs a key that it cannot get, or if a key that it has
 * borrowed is recalled (txn_borrow.h). It may already have written by then. The undo log restores the keys, and the
 * request is retried (txn_retry.h).
 *
 * A *guard* is an undo log of a request that is no attempt: it has all its keys, is never retried, and may have stopped
 * all shards. It is rolled back only for lack of memory (nested_memory.h), which is also the only limit on its size.
 * The request's own struct exec does not point to it, but those of the commands that it covers do.
 *
 * Each value is saved before the first write to it. A small one is copied. A large one gets an undo buffer
 * (core/value/entry_undo.h), so the commit and the rollback take time proportional to the changes. A guard also
 * records SWAPDB, and keeps the keyspaces that a flush detaches.
 *
 * The undo log belongs to the holder of the baton of the shard that runs the attempt. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/min_max.h"
#include "core/base/shard_set.h"
#include "core/ds/hashtable.h"
#include "core/exec/exec.h"
#include "core/log/logger.h"
#include "shards/request/inflight/key_list.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/shard.h"

struct txn_borrow;

enum {
    UNDO_BUFFER_BYTES_MIN = 4096,       /* smaller values are copied */
    UNDO_BYTES_MAX = 64 << 20,          /* the most for all copies together */
    UNDO_MESSAGE_BYTES_MAX = 8 << 20,   /* the most for the held messages and events */
    UNDO_LOG_LINE_BYTES_MAX = 64 << 10, /* the most for the held lines of the server's log */
    UNDO_FIRST_KEYS_BYTES = 512,
};

/* What a failed attempt has lacked. Each value asks for more than the one before. */
enum undo_failure {
    UNDO_NOT_FAILED,
    UNDO_NEEDS_LOCK,       /* a key of the shard that runs it, which was locked */
    UNDO_NEEDS_KEY,        /* a cold value, or a key or the subscribers of another shard */
    UNDO_NEEDS_ROOM,       /* more loans, or more memory for this log; other calls may be smaller */
    UNDO_NEEDS_ALL_SHARDS, /* all keys, as the next call probably will */
};

/* A command of an attempt that has not returned yet. */
struct undo_caller {
    struct exec *x;
    const struct undo_caller *outer;
};

/* A flush or swap on one shard. */
struct undo_db {
    struct engine *engine;
    int db, other_db;
    struct keyspace *flushed; /* NULL for a swap */
};

struct undo {
    struct exec *x;
    uint64_t subject;                  /* identifies the scripts in escalations.h */
    struct txn_borrow *borrower;       /* NULL: the attempt has a fixed set of keys */
    const struct undo_caller *callers; /* innermost first */
    struct undo_key *last;             /* the list of the saved values, newest first */
    struct hashtable keys;             /* an index of that list; empty while it is short */
    size_t key_count;
    size_t old_bytes;                    /* what the saved keys took */
    size_t bytes;                        /* the memory of the saved keys and copies */
    size_t cold_bytes;                   /* what the saved cold values take when they are promoted */
    struct DYNARRAY(struct undo_db) dbs; /* oldest first */
    size_t flushed_bytes;                /* what their keyspaces take */
    enum undo_failure failure;
    bool is_guard;
    bool is_killed; /* the latest script has been killed, so it must not run again */
    /* Pub/Sub messages and keyspace events, in order. They cannot be undone, so they are held until the end. */
    struct buf messages;
    struct shard_set subscribers; /* with a borrower: the shards that may have subscribers to the messages */
    /* Without lent keys: the shard's effects at the start. */
    struct undo_position {
        size_t len;
        int db;         /* the selected database at the end of the effects */
        uint64_t dirty; /* the count of changes */
    } position;
    /* For a guard with all shards stopped: each one's aof_savepoint and changes, which txn_retry_end_guard restores. */
    struct undo_position *stopped;
    struct stats_undo stats_undo; /* undo records of command statistics (stats.h) */
    struct buf log_lines;         /* held by undo_hold_log_line */
    /* The engine's counters without the attempt's part. While the attempt is suspended: that part. */
    uint64_t counters[COUNTERS_ROLLED_BACK];
    int entered_db; /* while the attempt is suspended: the database for which that part counts (databases.h) */
    struct shard_random random; /* the random number generators at the start */
    size_t repl_savepoint;
    size_t reply_bytes;     /* the length of the output at the start */
    size_t monitor_bytes;   /* the length of the MONITOR lines at the start */
    bool had_dropped_lines; /* monitor.has_dropped at the start */
    /* The records of the first keys, which most requests then need not allocate. */
    size_t first_keys_bytes;
    alignas(max_align_t) char first_keys[UNDO_FIRST_KEYS_BYTES];
};

/* Starts an undo log before the first write or reply, and sets x->undo and run.undo. Borrows `x` until undo_end.
 * The attempt runs on this shard's keys, or on lent keys that have no effects yet. */
void undo_begin(struct undo *undo, struct exec *x, uint64_t subject);

static inline bool undo_is_attempt(const struct undo *undo) {
    return undo != NULL && !undo->is_guard;
}

/* Call around the time in which a borrower's runs are switched out (run_switch), and other commands are counted. */
void undo_suspend(struct undo *undo);
void undo_resume(struct undo *undo);

/* True once the result must be discarded. */
static inline bool undo_has_failed(const struct undo *undo) {
    return undo->failure != UNDO_NOT_FAILED;
}

static inline void undo_fail(struct undo *undo, enum undo_failure failure) {
    undo->failure = MAX_OF(failure, undo->failure);
}

/* Saves the values of keys that are about to be written. Returns false, and makes the attempt fail, if the copies
 * exceed UNDO_BYTES_MAX. */
bool undo_save_keys(struct undo *undo, const struct key_list *keys) ATTR_MUST_USE;

/* engine_ops.save_db, for a guard. */
void undo_save_db(struct exec *x, int db, int other_db);

/* True if the saved keys together take more memory than they did. Takes time in proportion to their number. */
bool undo_have_keys_grown(const struct undo *undo);

/* Call before each command. Returns false, and makes the attempt fail, if the held messages exceed
 * UNDO_MESSAGE_BYTES_MAX. With all shards stopped they are delivered at once, under their subscribers' output
 * limits. */
bool undo_may_hold_messages(struct undo *undo) ATTR_MUST_USE;

/* Holds a line for the server's log until undo_end or the limit. A failed attempt drops it. */
void undo_hold_log_line(struct undo *undo, enum loglevel level, struct bytes text);

/* Writes the held lines now, unless the attempt has failed. */
void undo_write_log_lines(struct undo *undo);

/* Records that `bytes` were removed from the front of the shard's effects buffer. */
void undo_shift_effects(struct undo *undo, size_t bytes);

/* Undoes all writes of a failed attempt, and discards its effects, its held messages and, unless it is a
 * guard, its reply. Call undo_end next. */
void undo_rollback(struct undo *undo);

/* Frees the saved values, and discards the statistics of a failed attempt. x->undo is NULL again. */
void undo_end(struct undo *undo);
