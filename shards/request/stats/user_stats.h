/* user_stats.h: what each ACL user has used, for ACL STATS and the metrics.
 *
 * Each shard counts changes in its own records (net/conn_usage.h), and *flushes* them into the server's totals. Unless
 * noted, the caller holds the baton of `shard`. No memory of this module counts towards maxmemory. */
#pragma once

#include "net/conn_usage.h"

#include <pthread.h>

struct acl_users;
struct buf;
struct server;
struct shard;

/* Per shard. Only `usage` is public. */
struct user_stats {
    struct conn_usage_table usage;
    uint64_t charged_ticks; /* the part of COUNTER_command_ticks that some record has been given */
    uint64_t reset_count;   /* how often the shard has run CONFIG RESETSTAT */
};

/* One labelled series of each metric. */
struct user_series {
    struct conn_usage_counts counts;
    double rates[CONN_USAGE_COUNT]; /* per second, averaged over about ten seconds */
};

/* Per server. Fields are private. */
struct user_totals {
    pthread_mutex_t mutex;            /* guards the other fields */
    struct hashtable by_user;         /* of struct user_total */
    uint64_t reset_count;             /* the highest of the shards */
    struct user_series others;        /* of all users without a series of their own */
    struct conn_usage_counts deleted; /* what deleted users have used, and `others` does not include yet */
    int64_t listed_ms;                /* when user_stats_put_lines last ran; monotonic; 0: never */
};

void user_stats_init(struct shard *shard);
void user_stats_deinit(struct shard *shard);
void user_stats_init_server(struct server *server);
void user_stats_deinit_server(struct server *server);

/* Charges the time of the commands so far to stats.charged_user, and makes `user_id` that user. */
void user_stats_switch(struct shard *shard, uint32_t user_id);

/* Flushes all records of the shard, in time proportional to their number. */
void user_stats_flush(struct shard *shard);

/* Flushes and frees the records of the users that have no connection to this shard. */
void user_stats_flush_unused(struct shard *shard);

/* Frees the totals of a user that shard->host.users no longer has. Every shard must call it. */
void user_stats_forget(struct shard *shard, uint32_t user_id);

/* CONFIG RESETSTAT for one shard, which has zeroed its counters. */
void user_stats_reset(struct shard *shard);

/* What the shards have flushed for a user, with the CPU time in microseconds. Any thread. */
struct conn_usage_counts user_stats_find(const struct server *server, uint32_t user_id);

/* Appends a line `userN:name=...` for each of at most `count_max` users, and one for all others together. It prefers
 * the users with the most CPU time recently. A line has the figures of CONN_USAGE_FIGURES, and each counter's rate as
 * NAME_rate. Its counters never fall, except at a reset: they grow only while the user has a line. Different users get
 * different names, which need no escaping. Takes time in proportion to the users. On shard 0. */
void user_stats_put_lines(struct shard *shard, unsigned count_max, struct buf *lines);
