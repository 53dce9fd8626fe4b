/* crash.h: support for workloads during which an external driver kills and restarts the server.
 *
 * This program prints "begun" once its setup is durable. After the restart the driver writes "PORT SECONDS" to
 * stdin. SECONDS is the durability cutoff on the monotonic clock: writes acknowledged before it must have survived.
 * It is "inf" with appendfsync always and about two seconds before the crash with everysec.
 *
 * Without --crash the same checks apply, with an infinite cutoff and nothing in flight. */
#pragma once

#include "test/history/wire.h"
#include "test/history/workload.h"

#include <stdatomic.h>

/* In crash mode, waits until the setup written through `wire` is durable and notifies the driver. */
void crash_begin(const struct workload_options *options, struct wire *wire);

/* Call after the workers stop. In crash mode, waits for the restart and reconnects `wire`. Returns the durability
 * cutoff in monotonic nanoseconds, or INT64_MAX. */
int64_t crash_end(const struct workload_options *options, struct wire *wire);

/* Counts acknowledged operations per time slice, to bound how many must survive a crash. Thread-safe. */
enum { TALLY_SLICE_MS = 10, TALLY_SLICES = 6000 };

struct tally {
    int64_t begun_ns;
    atomic_long in_flight;           /* sent and not yet answered */
    atomic_long acked[TALLY_SLICES]; /* the last slice includes all later ones */
};

struct tally *tally_new(void);
void tally_free(struct tally *tally);

/* Call before sending a command and after its reply. is_done: the command took effect. */
void tally_send(struct tally *tally);
void tally_ack(struct tally *tally, bool is_done);

/* Lower and upper bounds on the number of operations that the server's state reflects. */
long tally_min(struct tally *tally, int64_t safe_ns);
long tally_max(struct tally *tally);
