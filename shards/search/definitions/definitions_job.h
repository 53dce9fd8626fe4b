/* definitions_job.h: a *job* makes the definitions of all reachable primaries equal, and then runs one command on them.
 *
 * Thread: the shard's own. */
#pragma once

#include "shards/search/definitions/definitions_exchange.h"

enum definitions_job_kind {
    DEFINITIONS_JOB_SYNC, /* has no command */
    DEFINITIONS_JOB_CHANGE,
    DEFINITIONS_JOB_INFO,
    DEFINITIONS_JOB_LOOKUP, /* FT._LIST, or a query of an index that this node lacks */
};

/* Zero it, and fill in the first group of fields. They are borrowed until on_end. */
struct definitions_job {
    enum definitions_job_kind kind;
    const struct command *command;
    const struct bytes *argv;
    int argc;
    struct bytes user;
    uint64_t flags;   /* for definitions_terms.flags */
    uint64_t subject; /* if not 0: the job fails unless argv[1] names an index with this hash */
    struct resp_out
        *out; /* receives the reply if the job succeeds; NULL without a client, which shortens all waits */
    const struct conn *conn; /* the client; NULL exactly if `out` is */
    /* Jobs with the same queue run one at a time, except while a client's job deletes keys or is blocked. That only
     * saves retries. May be NULL. */
    struct link *queue;
    /* Called once, and never inside definitions_job_start. `error` is empty after success. It may free the job. */
    void (*on_end)(struct shard *shard, struct definitions_job *job, struct bytes error);

    /* Private. */
    struct link link; /* in `queue`, whose first job is running */
    struct definitions_exchange exchange;
    const struct definitions_step *step;
    struct search_state newest; /* the winning state among the primaries with slots, at the last poll */
    bool is_newest_certain;     /* no such primary has failed to answer */
    unsigned stalls;            /* polls since `newest` has changed, plus earlier `blocks` */
    unsigned blocks;            /* how often the job was blocked */
    uint64_t revision;          /* of the change */
    bool has_purged;            /* keys may have been deleted */
    bool is_purge_complete;     /* on every primary, in the last attempt */
    bool is_committed;          /* the leader may have applied the change */
    bool has_count;             /* `documents` is set */
    uint64_t documents;         /* as counted by a query */
    uint64_t commit_leader;
    uint64_t
        checked_owners; /* a hash of who had which slots at the check; 0 if the change allows them to move */
    struct buf image;   /* to be copied to the nodes that differ */
    struct buf why;     /* why the job has failed, or is waiting */
};

void definitions_job_start(struct shard *shard, struct definitions_job *job);
