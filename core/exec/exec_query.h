/* exec_query.h: a read of keys on all shards that runs in slices, while other commands go on.
 *
 * For a handler whose row has SCOPE_CONN, TRAIT_FINDS_KEYS and TRAIT_QUERIES_SHARDS. The work has two parts:
 *
 *   1. One or more *passes*. In a pass, every shard takes steps until it has copied what the query needs from it.
 *   2. The connection's shard takes steps until it has written the reply from those copies.
 *
 * The first pass begins on all shards at one point of the serial order. Between two steps any key may change, so a
 * query keeps no pointer into a keyspace. No key is lent to another shard during a step. Inside EXEC or a script
 * nothing else runs between the steps, so there the query is atomic. So is any query with `save_entry`: before its
 * shard runs another command, a listing (keyspace_listing.h) begins, which shows it each entry before that changes.
 *
 * The steps of one pass run on different threads at the same time, so each may write only its own shard's part of the
 * query. So may save_entry, which can overlap with any operation on another shard. The others never overlap with a step
 * or with each other. */
#pragma once

#include "core/base/budget.h"
#include "core/exec/exec.h"

struct keyspace_listing;

/* One shard, for the duration of a step or of save_entry. */
struct exec_query_shard {
    struct exec *x; /* for opening this shard's keys to read them; it has neither arguments nor a reply */
    unsigned index;
    int64_t now_ms; /* the time at which the first pass began */
    /* NULL while no key has changed since then, and without save_entry. Else the listing that calls save_entry. */
    struct keyspace_listing *listing;
    /* Returns false for a key that the query must treat as absent, because the user may not read it. If the callback is
     * NULL, all keys are visible. A key that is visible in save_entry may prove not to be in a step. */
    bool (*is_visible)(void *ctx, struct bytes key);
    void *ctx; /* for both callbacks */
    /* Returns true for a key that this shard lacks while its slot is migrating, so that another node may have it. The
     * callback may be NULL. */
    bool (*may_be_elsewhere)(void *ctx, struct bytes key);
};

/* The operations of one kind of query. `query` is the result of `begin`. Each step works until it is done or its budget
 * ends, and returns true if it is done. */
struct exec_query_ops {
    /* Parses the command. Gives the query, or NULL after writing an error to x->out. The query may borrow x->argv, but
     * not `x`. It is called again if the query must start again, for example because its user has changed. */
    void *(*begin)(struct exec *x, unsigned shard_count);
    bool (*step_shard)(void *query, const struct exec_query_shard *shard, struct budget *budget);
    /* Optional. Gets an entry that is still as it was when the first pass began. It may be called during another
     * client's write, so it must not open keys. */
    void (*save_entry)(void *query, const struct exec_query_shard *shard, const struct entry *e);
    /* With save_entry; called on shard `index` when it has ended a pass. Returns true if the shard needs the listing in
     * a further pass, for which end_pass must then ask. */
    bool (*needs_listing)(const void *query, unsigned index);
    /* The memory that the steps of shard `index` have added to the query so far. Called on that shard. */
    size_t (*shard_bytes)(const void *query, unsigned index);
    /* Called after each pass. Returns true if the query needs another pass. */
    bool (*end_pass)(void *query);
    /* Used instead of step_reply on a node that another one has asked: appends what the passes have copied to `out`.
     * If the query has failed on this node, step_reply fails on the other. */
    bool (*step_export)(void *query, struct buf *out, struct budget *budget);
    /* Takes what another node has exported for the same command, and leaves the buffer empty. Called any number of
     * times between the last end_pass and the first step_reply, which fails if the bytes are malformed. The caller
     * accounts for their memory. */
    void (*add_exported)(void *query, struct buf *exported);
    /* The memory into which step_reply has decoded the exported bytes so far. */
    size_t (*imported_bytes)(const void *query);
    /* Appends to the same reply in each step. On failure it puts the error line in `why` and returns true; the caller
     * then discards what has been written. */
    bool (*step_reply)(void *query, struct resp_out *out, struct budget *budget, struct buf *why);
    void (*free)(void *query); /* may be called at any point between steps */
    /* In a cluster, the query covers all keys of this node and no others, even while the cluster is down. It then needs
     * none of the three operations for exported bytes. */
    bool is_local;
};

/* The whole handler of a query command. Borrows `ops` until the reply is written, which may be after this function
 * returns. */
void exec_query_run(struct exec *x, const struct exec_query_ops *ops);
