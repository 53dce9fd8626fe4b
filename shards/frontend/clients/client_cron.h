/* client_cron.h: the periodic checks of a shard's clients. */
#pragma once

#include <stdint.h>

struct shard;

/* A *pass* checks each client once, and finds when the next check is due. Each use of the shard begins a new one. */
struct client_cron {
    uint64_t activity;  /* shard_activity at the last tick */
    int64_t tick_ms;    /* the time of that tick, by host.now_ms */
    uint64_t unchecked; /* clients that the pass has yet to check */
    int64_t next_ms;    /* the earliest time at which a checked client needs another check */
};

/* Checks some of the clients for timeouts, output limits and unused buffers, and may close them. Resumes those whose
 * waiting commands must now fail. Call it at each tick, on the shard's own thread. */
void client_cron_run(struct shard *shard);

/* When client_cron_run is next due (features.def). */
int64_t client_cron_due_ms(const struct shard *shard);
