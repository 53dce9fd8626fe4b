/* search_owner.h: the task that runs a query on the keys of one shard. The caller holds that shard's baton. */
#pragma once

#include "core/base/mem.h"
#include "core/exec/exec_query.h"
#include "core/exec/read_ahead.h"
#include "core/keyspace/keyspace_listing.h"
#include "core/search/results/search_part.h"
#include "shards/runtime/request.h"
#include "shards/runtime/task.h"
#include "shards/search/query/search_access.h"
#include "shards/search/query/search_scope.h"

#include <stdatomic.h>

struct search_handle;

/* What the tasks of a query share. During a pass, only is_cancelled and agreed_ms change. */
struct search_input {
    const struct request *request;
    /* Set for a query that a data type defines (exec_query.h). NULL for a query of an index, which uses `command` and
     * `limits` instead. */
    const struct exec_query_ops *ops;
    void *query; /* what ops->begin has given for this attempt, or NULL */
    enum search_command command;
    struct search_limits limits;
    const struct search_subquery *subquery; /* NULL unless another node has asked this one */
    struct search_access access;
    struct search_scope *scope; /* NULL outside cluster mode, and for a local query */
    /* Other nodes take part. A task then ends with its statistics, and the next phase begins with their sum. */
    bool is_partial;
    struct search_statistics *statistics; /* the sum over all shards, for the second pass or phase */
    struct buf exported_statistics;       /* on the initiator: the same for the other nodes */
    int64_t begun_ns;
    int64_t wait_ns; /* how long after begun_ns the query may wait for existing keys to be indexed */
    bool is_nested;  /* in EXEC or a script */
    /* With is_nested: the query has been killed, or its transaction or script has used up search-timeout. */
    bool must_stop;
    _Atomic int64_t agreed_ms; /* with `ops`: the Unix time of the attempt, for fanout_clock_agree */
    atomic_bool is_cancelled;  /* some shard will give no rows, so the others may stop */
};

static inline bool search_input_is_local(const struct search_input *input) {
    return input->ops != NULL && input->ops->is_local;
}

/* How a pass has ended. The highest value of any shard decides what follows. */
enum search_outcome {
    SEARCH_OUTCOME_ROWS, /* the shard has its result: rows, what a data type has stored, or see is_partial */
    SEARCH_OUTCOME_CANCELLED, /* the task has stopped because of another shard's outcome */
    SEARCH_OUTCOME_MOVED,     /* this node must start again, because of a resharding or failover */
    SEARCH_OUTCOME_STALE, /* the query must start again, for example because its index has been replaced */
    SEARCH_OUTCOME_FAILED,
    SEARCH_OUTCOME_STATISTICS, /* the task holds its index, and needs another pass even if cancelled */
    SEARCH_OUTCOME_LISTING,    /* the task holds its listing, and so needs one too */
};

/* One shard's part of a query. */
struct search_owner {
    struct task task;
    /* If not NULL, called when the task ends a pass. It may run during a visit, and may free the owner. */
    void (*on_ended)(struct shard *shard, struct search_owner *owner);
    /* Called when a slice of the task ends and work remains. May be NULL. */
    void (*on_paused)(struct shard *shard, struct search_owner *owner);
    struct search_input *input;
    struct shard *shard;

    /* Results. Between passes the coordinator may read them, and take what they point to. */
    enum search_outcome outcome;
    struct search_rows *rows;
    struct search_statistics *statistics;
    struct buf why;
    uint64_t lsn; /* the reply waits until this shard's writes up to here are committed */
    uint64_t index_id;
    uint64_t fingerprint;            /* of the index; only on shard 0, and with is_partial */
    bool is_flushed;                 /* search_indexing_is_flushed; set with `fingerprint` */
    struct search_scope_part *scope; /* NULL outside cluster mode */
    int64_t timeout_ms;
    int64_t spent_ns; /* execution time, without that of bringing the index up to date */

    /* Private. */
    struct search_handle *handle;
    struct search_part *part;
    struct read_ahead ahead;         /* the documents that `part` needs next */
    struct read_ahead_waiter reader; /* linked instead of `task` while documents are being read */
    struct keyspace_listing listing; /* see exec_query_ops.save_entry */
    bool has_listing;
    int64_t now_ms;      /* see exec_query_shard */
    bool has_key_filter; /* `part` tests each key */
    bool is_denied;      /* the result needs a key that this node's rules deny */
    size_t counted_bytes;
    struct mem_exemption exemption; /* what the task holds */
    int64_t counted_before;         /* during a step: the heap's count up to which `exemption` is current */
};

/* Begins a pass, while no key is lent. Returns true if the task is then to be run; if not, the results are ready. */
bool search_owner_begin_pass(struct search_owner *owner);

/* Begins a pass and runs its first slice. Returns true if the results are ready; if not, the task is to be run. */
bool search_owner_try_pass(struct search_owner *owner);

/* Frees the results, so that the next pass is a first one. `lsn` and spent_ns remain. On the coordinator. */
void search_owner_reset(const struct shard *coordinator, struct search_owner *owner);

/* Moves *more, which may be NULL, into *sum, which may be NULL too. */
void search_sum_statistics(struct search_statistics **sum, struct search_statistics **more);

/* ---- checks for the steps of all tasks; each returns false after appending the error to `why` ---- */

/* Checks that the client is still connected, and that `spent_ns` is within `timeout_ms` (0: no timeout). */
bool search_check_time(const struct shard *shard, const struct search_input *input, int64_t spent_ns,
                       int64_t timeout_ms, struct buf *why);

/* Counts the task's `bytes` with search_shared_count, and checks that all queries together are within their limit. */
bool search_check_memory(const struct shard *shard, size_t *counted, size_t bytes, struct buf *why);
