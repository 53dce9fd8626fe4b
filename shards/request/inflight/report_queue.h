/* report_queue.h: bounds the reports that a shard has in flight.
 *
 * A *report* is a read for which every shard builds a result, such as SLOWLOG GET or a search query. The results take
 * megabytes on 64 shards, and are kept until the slowest shard has answered. So a shard runs only a few reports of each
 * kind at a time, and the others wait in arrival order without any results. A connection has at most one report, so
 * maxclients bounds the queues.
 *
 * Each kind has its own queue, so that a query that waits for a key lock does not delay CLIENT LIST. `kind` is an
 * address that is only compared. The caller holds the shard's baton. */
#pragma once

#include "core/base/link.h"

struct shard;

struct report_waiter {
    struct link link;
    /* Starts the report, which must not end before this returns. It may free the waiter. */
    void (*start)(struct shard *shard, struct report_waiter *waiter);
};

/* Returns true if the report may run now. Otherwise borrows `waiter` until it calls its `start`. `running_max` is at
 * least 1, and constant for a kind. */
bool report_queue_enter(struct shard *shard, const void *kind, size_t running_max,
                        struct report_waiter *waiter);

/* Gives the place of a running report to the one that has waited longest. */
void report_queue_leave(struct shard *shard, const void *kind);
