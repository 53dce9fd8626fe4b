/* worker.h: one thread of the load: its ring, its connections, its share of the requests, its results.
 *
 * Lifecycle: worker_init (any thread), then worker_main on the thread itself, which connects, waits at the barrier
 * twice (when it is ready; when the schedule has been set), runs, and disconnects. The results may be read after the
 * join. */
#pragma once

#include "bench/load/keys.h"
#include "bench/load/options.h"
#include "bench/load/reply.h"
#include "bench/load/template.h"
#include "bench/wire/outbox.h"
#include "bench/wire/ring.h"
#include "core/base/histogram.h"

#include <pthread.h>

enum { WORKER_LATENCY_PRECISION = 6 }; /* bits: a percentile is at most 1.6 % too large */

/* Start and end times on the monotonic clock. Set once, between the two barrier waits. */
struct schedule {
    uint64_t start_ns;
    uint64_t measure_ns;
    uint64_t end_ns; /* UINT64_MAX: when the requests are done */
};

struct load_conn {
    struct out_conn out;
    struct reply_state reply;
    uint32_t outstanding;   /* operations */
    uint32_t early_replies; /* replies received for an incomplete operation */
    bool is_open;
    uint64_t start_ns; /* of the batch in flight: when it was sent, or in an open loop should have been */
};

struct worker {
    const struct options *options;
    const struct schedule *schedule;
    pthread_barrier_t *barrier;
    uint32_t index;
    uint32_t conn_count;
    uint64_t requests;      /* to issue; UINT64_MAX: until the end */
    uint64_t first_request; /* how many the threads before this one issue */

    struct ring ring;
    struct outbox outbox;
    struct load_conn *conns;
    uint32_t *idle; /* open loop: stack of connections with nothing in flight */
    uint32_t idle_count;
    uint32_t open_count;
    struct keys keys;
    struct key_format form;
    struct template templates[OPTIONS_COMMANDS_MAX];
    uint32_t weight_total;
    uint32_t replies_per_operation;
    uint64_t issued;
    uint64_t outstanding;
    double batch_interval_ns;
    uint64_t batches_due; /* open loop: batches started so far */

    struct reply_counts counts;
    struct histogram *latency; /* in nanoseconds */
    struct histogram *window;  /* the same since window_ns, with --windows; otherwise NULL */
    uint64_t window_ns;
    uint64_t latency_max_ns;
    double latency_sum_ns;
    uint64_t measured; /* operations done within the measured time */
    uint64_t finished_ns;
    uint64_t bytes_sent;
    uint64_t bytes_received;
    uint64_t closed_count; /* connections that the server closed */
};

void worker_init(struct worker *w, const struct options *o, const struct schedule *schedule,
                 pthread_barrier_t *barrier, uint32_t index);
void worker_deinit(struct worker *w);

/* The thread's function; `worker` is a struct worker. */
void *worker_main(void *worker);

/* Nanoseconds of the monotonic clock. */
uint64_t worker_now_ns(void);
