/* balance_policy.h: decides which connections leave an overloaded shard, and where they go. It only computes;
 * conn_balance.h supplies the counts and starts the moves.
 *
 * A shard's *load* is its estimated work in microseconds per second. Each shard publishes it once per *period*. A shard
 * that is above the mean begins a *survey* of its connections, which lasts BALANCE_SURVEY_PERIODS.
 *
 * One thread at a time may use a struct balance_policy. Those of all shards share one struct shard_loads. */
#pragma once

#include "shards/runtime/shard_loads.h"

#include <stddef.h>

enum { BALANCE_SURVEY_PERIODS = 5 };

/* What a shard or a connection has done. */
struct balance_usage {
    uint64_t reads; /* from sockets */
    uint64_t work_ns;
};

/* A shard's usage since it started. */
struct balance_mark {
    int64_t at_ms; /* monotonic */
    struct balance_usage usage;
};

/* Per shard. The caller sets the first four fields, and zeroes the others. */
struct balance_policy {
    struct shard_loads *loads;
    unsigned self, shard_count;
    int64_t period_ms; /* all shards have equal periods */

    struct balance_mark last;   /* the latest measurement */
    struct balance_mark survey; /* the measurement with which the survey began */
    unsigned overloads;         /* measurements in a row that were too high; 0: there is no survey */
    uint64_t load;              /* in the latest period */
    uint64_t lowest_load;       /* among the periods of the survey */
};

enum balance_step {
    BALANCE_NO_SURVEY,
    BALANCE_SURVEY_BEGINS, /* note what the connections have done so far */
    BALANCE_SURVEY_CONTINUES,
    BALANCE_SURVEY_ENDS, /* call balance_policy_choose */
};

struct balance_candidate {
    uint64_t conn_id;
    struct balance_usage usage; /* during the survey */
    bool can_move;
    unsigned to; /* the result; balance_policy.self if the connection stays */
};

/* Ends a period, and publishes its load. `now` must be later than the previous mark. A shard without work need not call
 * it. Takes time linear in the shards, unless this one is nearly idle. */
enum balance_step balance_policy_measure(struct balance_policy *policy, struct balance_mark now);

/* Sets `to` in each candidate, and transfers the published load of those that leave. */
void balance_policy_choose(const struct balance_policy *policy, struct balance_candidate *candidates,
                           size_t count);

/* How long a connection stays after it has been chosen for the `moves`-th time. */
int64_t balance_policy_rest_ms(const struct balance_policy *policy, unsigned moves);
