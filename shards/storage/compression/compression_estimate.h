/* compression_estimate.h: estimates what compression would save, for MEMORY DOCTOR on a server that has it off.
 *
 * A *survey* goes from shard to shard, and copies about 2 MiB of the values that are in RAM. The training thread then
 * makes a dictionary from two thirds of them, and compresses the others. The server has one survey at a time, which all
 * callers share, and keeps its result. Each `data_bytes` is the present size of the entries of all shards. Any
 * holder of a baton may call these functions. */
#pragma once

#include "shards/runtime/shard.h"

/* server->estimate. Fields are private. */
struct compression_estimate {
    pthread_mutex_t mutex; /* guards the other fields */
    struct link waiters;
    bool is_running, is_stopped;
    uint64_t data_bytes; /* when the last finished survey began; 0: there is no result */
    double saved_share;  /* of data_bytes */
    int64_t ended_ms;    /* monotonic */
};

struct compression_estimate_waiter {
    struct link link;
    /* Called once, on any shard. There may still be no result. */
    void (*on_ready)(struct shard *shard, struct compression_estimate_waiter *waiter);
};

void compression_estimate_init(struct compression_estimate *estimate);

/* Lets no further survey begin, and runs the event loop until the last one has ended. On shard 0. */
void compression_estimate_stop(struct shard *shard);

/* True if a survey is worth making: compression is off, and there is enough data, but no fresh result for it. */
bool compression_estimate_is_due(struct shard *shard, uint64_t data_bytes);

/* Begins a survey unless one is running, and borrows the waiter until that ends. */
void compression_estimate_await(struct shard *shard, uint64_t data_bytes,
                                struct compression_estimate_waiter *waiter);

/* Returns the bytes that compression would save. That is 0 if it is on, or there is little data. It is -1 if no recent
 * survey has seen a similar amount of data. */
int64_t compression_estimate_saved_bytes(struct shard *shard, uint64_t data_bytes);
