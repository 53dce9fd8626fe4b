/* info_publish.h: the statistics that the shards have published, and their sum.
 *
 * A shard counts in plain variables. To *publish* is to add their changes to the server's sum, which any shard may
 * read. That happens only at a tick or for a reader, so commands pay nothing for it. The caller holds the baton of
 * `shard`. */
#pragma once

#include "shards/server/admin/info.h"

enum { INFO_TICKS = 16 }; /* the rates are over this many ticks */

/* The counters of enum info_rate at one tick of shard 0. */
struct info_tick {
    int64_t at_ms;
    uint64_t counts[INFO_RATE_COUNT];
};

struct info_history {
    struct info_tick ticks[INFO_TICKS]; /* a ring */
    uint64_t count;                     /* ticks so far */
};

struct info_shard {
    struct info_totals published; /* changing it needs the baton and the mutex; reading it, either */
    uint64_t stale_keys;          /* estimated at the last tick */
    _Atomic int64_t tick_ms;      /* when the shard last published at a tick of its own */
};

struct info_shared {
    pthread_mutex_t mutex; /* guards the other fields, and server.used_peak */
    struct info_totals sum;
    struct info_node node;
    struct info_process process;
    struct info_history history;
    struct info_history *port_histories; /* one per shard; NULL without shard-ports */
};

void info_publish_init(struct server *server);
void info_publish_deinit(struct server *server);
void info_publish_deinit_shard(struct shard *shard);

/* Publishes all that the shard has. Keys that it has lent count as they were then. */
void info_publish(struct shard *shard);

/* On shard 0: publishes only the server-wide state. */
void info_publish_node(struct shard *shard);

/* Makes sure that `target` has published the effects of every command that has been answered, without a message.
 * Returns false if that is not possible, because the target is awake or has work (inspect.h). */
bool info_publish_try(struct shard *shard, struct shard *target);

/* Publishes the shard's counters. On shard 0, also publishes those of the shards that do not tick, and samples the
 * rates and the memory peak. On the shard's own thread. */
void info_publish_tick(struct shard *shard);

/* Raises the memory peak to `used_bytes` if that is higher, and returns the peak. The caller holds the mutex. */
struct server_peak info_publish_peak(struct shard *shard, uint64_t used_bytes);

/* Publishes the counters that CONFIG RESETSTAT has zeroed, and restarts the rates. */
void info_publish_reset(struct shard *shard);
