/* crash.c: the crash driver protocol and acknowledgement counters.
 *
 * To avoid false positives, a time slice counts as durable only if it ended before the durability cutoff. */
#include "test/history/crash.h"

#include <stdlib.h>
#include <string.h>

void crash_begin(const struct workload_options *options, struct wire *wire) {
    if (!options->has_crash)
        return;
    struct reply reply = wire_call(wire, "WAITAOF 1 0 0");
    if (reply.kind != REPLY_ARRAY || wire_read(wire).integer != 1)
        wire_fail("AOF is disabled");
    wire_read(wire);
    puts("begun");
    fflush(stdout);
}

int64_t crash_end(const struct workload_options *options, struct wire *wire) {
    if (!options->has_crash)
        return INT64_MAX;
    char line[64];
    if (!fgets(line, sizeof line, stdin))
        wire_fail("no restart notification on stdin");
    char *rest;
    int port = (int)strtol(line, &rest, 10);
    double safe = strtod(rest, NULL);
    wire_close(wire);
    wire_open(wire, port);
    return safe > 1e9 ? INT64_MAX : (int64_t)(safe * 1e9);
}

struct tally *tally_new(void) {
    struct tally *tally = calloc(1, sizeof *tally);
    if (!tally)
        wire_fail("out of memory");
    tally->begun_ns = wire_now_ns();
    return tally;
}

void tally_free(struct tally *tally) {
    free(tally);
}

void tally_send(struct tally *tally) {
    atomic_fetch_add(&tally->in_flight, 1);
}

void tally_ack(struct tally *tally, bool is_done) {
    int64_t slice = (wire_now_ns() - tally->begun_ns) / (TALLY_SLICE_MS * 1000000);
    atomic_fetch_sub(&tally->in_flight, 1);
    if (is_done)
        atomic_fetch_add(&tally->acked[slice < TALLY_SLICES ? slice : TALLY_SLICES - 1], 1);
}

long tally_min(struct tally *tally, int64_t safe_ns) {
    long count = 0;
    for (int64_t i = 0; i < TALLY_SLICES; i++)
        if (safe_ns == INT64_MAX || tally->begun_ns + (i + 1) * TALLY_SLICE_MS * 1000000 < safe_ns)
            count += atomic_load(&tally->acked[i]);
    return count;
}

long tally_max(struct tally *tally) {
    return tally_min(tally, INT64_MAX) + atomic_load(&tally->in_flight);
}
