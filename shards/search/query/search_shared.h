/* search_shared.h: what the queries of all shards share: the idle cursors, and the total of their memory.
 *
 * A small query without a cursor uses none of it. Any thread; the caller holds the baton of the given shard. */
#pragma once

#include "core/base/dynarray.h"
#include "core/search/catalog/search_catalog.h"
#include "core/search/results/search_part.h"
#include "shards/execute/acl/acl_enforce.h"

#include <pthread.h>

enum {
    SEARCH_CURSORS_MAX = 4096, /* open cursors of all indexes together */
    /* All running queries together may use this many times search-max-query-memory. So may all idle cursors. */
    SEARCH_SHARED_QUERIES = 4,
};

/* A cursor: the rows of a query that the client has not read yet. */
struct search_cursor {
    uint64_t id;              /* random and below 2^53; 0: none yet */
    uint64_t index_id;        /* search_catalog_id */
    struct acl_version user;  /* only this user, with these rules, may read the cursor */
    struct search_rows *rows; /* owned */
    uint64_t count;           /* the most rows in one reply */

    /* Set by search_cursor_put. */
    size_t bytes;
    int64_t used_ns;
    int64_t idle_ms_max;
};

struct search_cursor_array DYNARRAY(struct search_cursor);

/* server->search. Fields are private. */
struct search_shared {
    alignas(CACHE_LINE_BYTES) atomic_size_t query_bytes;
    atomic_size_t cursor_bytes; /* changed under the mutex */
    pthread_mutex_t mutex;
    struct search_cursor_array cursors; /* the idle cursors, in no order */
};

void search_shared_init(struct search_shared *shared);
void search_shared_deinit(struct search_shared *shared);

/* Sets bytes_max and plan_bytes_max to what one query could take now. search_shared_count is asked only between the
 * steps of a query, so each step must keep to these limits by itself. */
void search_shared_set_limits(const struct shard *shard, struct search_limits *limits);

/* Records that a task now uses `bytes`. *counted is the amount recorded for that task so far. It starts at 0, and the
 * task must end with a call for 0 bytes. Returns false if the task has grown, and all queries together are over their
 * limit or over maxmemory. */
bool search_shared_count(const struct shard *shard, size_t *counted, size_t bytes);

/* Stores a copy of the cursor until its idle time is over, and takes its rows. A new cursor, whose ID is 0, gets an ID.
 * If a limit forbids a new cursor, returns false with the error in `why`, and the caller keeps the rows. */
bool search_cursor_put(const struct shard *shard, struct search_cursor *cursor, struct buf *why);

/* Removes the stored cursor that has the ID, index and user of *cursor, and moves it into *cursor. Returns false if
 * there is none. */
bool search_cursor_take(const struct shard *shard, struct search_cursor *cursor);

/* Frees the cursors of the user of `like` that have been idle for too long, and returns their number. Only shard 0 may
 * pass NULL, which stands for all users, and also frees the cursors that have lost their index. */
size_t search_cursor_collect(const struct shard *shard, const struct search_cursor *like);

/* search_catalog_ops.count_cursors; `ctx` is a shard. */
struct search_cursor_counts search_cursor_count(void *ctx, uint64_t index_id);

/* On shard 0, frees the cursors that have been idle for too long or have lost their index. Not while loading. */
void search_shared_tick(struct shard *shard);
