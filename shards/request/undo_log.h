/* undo_log.h: rolls back a script's writes so that it can be retried as a global transaction.
 *
 * A script that accesses an undeclared key of another shard is aborted and retried (txn_global.h), and its earlier
 * writes must be undone. So each value is copied here before the script first writes to it. Only multi-shard servers
 * need this.
 *
 * The copies are limited to UNDO_BYTES_MAX. A script that would exceed the limit is aborted and retried at that
 * point, unless all its declared keys share a hash tag. Then the keys it builds are assumed to have that tag too,
 * and it continues without copies. If the assumption is wrong, it cannot be rolled back and fails with an error.
 *
 * The undo log lives on the stack of the thread that runs the script. */
#pragma once

#include "core/exec/exec.h"
#include "shards/request/key_list.h"

enum { UNDO_BYTES_MAX = 64 * 1024 };

struct undo_key;

struct undo {
    struct exec *x;
    struct undo_key *keys; /* in the order in which they were first written */
    unsigned count;
    unsigned cap;
    size_t bytes;
    bool may_skip_copy;   /* large values may be changed without a copy */
    bool is_irreversible; /* a value was changed without a copy */
    /* Pub/Sub messages and keyspace events, in order. They cannot be undone, so they are held until the script ends. */
    struct buf messages;
    struct undo_position *positions; /* per owner: the end of its effects when the script started */
    struct buf stats_journal;        /* journal of command statistics (stats.h) */
    struct engine_stats before;
    size_t repl_savepoint;
};

/* Starts an undo log before the first write and sets x->undo. Borrows `x` until undo_end. */
void undo_begin(struct undo *undo, struct exec *x, bool may_skip_copy);

/* Saves the values of keys that are about to be written. Returns false if the script must be aborted instead. */
bool undo_save_keys(struct undo *undo, const struct key_list *keys) ATTR_MUST_USE;

/* Records that `bytes` were removed from the front of the shard's effects buffer. */
void undo_shift_effects(struct undo *undo, size_t bytes);

/* Undoes all writes. Returns false, and changes nothing, if a value was not saved. */
bool undo_rollback(struct undo *undo) ATTR_MUST_USE;

/* Frees the copies; x->undo is NULL again. */
void undo_end(struct undo *undo);
