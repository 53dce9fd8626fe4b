/* search_owner.h: the task that runs a query on the keys of one shard. The caller holds that shard's baton. */
#pragma once

#include "core/exec/exec_query.h"
#include "core/search/results/search_part.h"
#include "shards/runtime/request.h"
#include "shards/runtime/task.h"

#include <stdatomic.h>

struct acl_user;
struct search_handle;

/* What all tasks of a query read. Only the flag changes during a round. */
struct search_input {
    const struct request *request;
    /* For a query that a data type defines (exec_query.h). NULL for a query of an index, which has the next two. */
    const struct exec_query_ops *ops;
    void *query; /* what ops->begin has given for this attempt, or NULL */
    enum search_command command;
    struct search_limits limits;
    struct acl_user *user;                /* a copy; NULL if it may read all keys */
    struct search_statistics *statistics; /* the sum, for the second round */
    int64_t begun_ns;
    int64_t wait_ns; /* from then on, for existing keys to be indexed */
    bool is_nested;  /* in EXEC or a script */
    bool
        must_stop; /* with is_nested: it has been killed, or its transaction or script has used up search-timeout */
    atomic_bool is_cancelled; /* one shard will give no rows */
};

/* How a round has ended. The highest value of any shard decides what follows. */
enum search_outcome {
    SEARCH_OUTCOME_ROWS, /* or, with search_input.ops, whatever the query keeps itself */
    SEARCH_OUTCOME_CANCELLED,
    SEARCH_OUTCOME_STALE, /* the query must start again, for example because its index has been replaced */
    SEARCH_OUTCOME_FAILED,
    SEARCH_OUTCOME_STATISTICS, /* the task holds its index, and needs another round even if cancelled */
};

struct search_owner {
    struct task task;
    /* If not NULL, called when the task ends a round. It may run during a visit, and may free the owner. */
    void (*on_ended)(struct shard *shard, struct search_owner *owner);
    struct search_input *input;
    struct shard *shard;

    /* Results. Between rounds the coordinator may read them, and take what they point to. */
    enum search_outcome outcome;
    struct search_rows *rows;
    struct search_statistics *statistics;
    struct buf why;
    uint64_t lsn; /* that the reply must wait for */
    uint64_t index_id;
    int64_t timeout_ms;
    int64_t spent_ns; /* execution time, without that of bringing the index up to date */

    /* Private. */
    struct search_handle *handle;
    struct search_part *part;
    bool has_filter;
    size_t counted_bytes;
};

/* Begins a round, while no key is lent. Returns true if the task is then to be run; if not, the results are ready. */
bool search_owner_begin_round(struct search_owner *owner);

/* On the coordinator: frees the results, so that the next round is a first one. The LSN and the time remain. */
void search_owner_reset(const struct shard *coordinator, struct search_owner *owner);

/* For the steps of all tasks. Each fails with false. */

/* The client must still be there, and `spent_ns` within the timeout (0: none). */
bool search_check_time(const struct shard *shard, const struct search_input *input, int64_t spent_ns,
                       int64_t timeout_ms, struct buf *why);

/* As search_shared_count. */
bool search_check_memory(const struct shard *shard, size_t *counted, size_t bytes, struct buf *why);
