/* tier_status.h: what the flash tier reports about itself. */
#pragma once

#include <stdint.h>

/* One shard's counters since the start or CONFIG RESETSTAT. */
struct tier_counters {
    uint64_t hits;                  /* cold values that commands have used */
    uint64_t read_hits;             /* the hits of commands that only read */
    uint64_t promotions;            /* values that have returned to RAM because they were read again */
    uint64_t reads, read_bytes;     /* from the device, including those of collections and snapshots */
    uint64_t blocking_reads;        /* reads for which the shard's thread has waited */
    uint64_t fetches, fetch_us;     /* the other reads of single records, and their total time */
    uint64_t read_errors;           /* records that could not be read, even at the last attempt */
    uint64_t spills, spilled_bytes; /* values that have left RAM, and their records */
    uint64_t written_bytes;         /* to the device, including padding and the survivors of collections */
    uint64_t write_errors;          /* failed attempts */
    uint64_t collections;           /* regions */
    uint64_t dropped; /* keys evicted instead of spilled, because of flash-write-limit or a bad device */
};

enum { TIER_STATUS_KEY_BYTES = 41 }; /* the RAM of a cold key with a name of 16 bytes, for advice */

struct histogram;
struct server;
struct shard;

/* The figures of one shard, or of several. All zero without a tier. */
struct tier_status {
    struct tier_counters counters;
    uint64_t keys;                       /* with a cold value */
    uint64_t live_bytes;                 /* of their records */
    uint64_t capacity_bytes, free_bytes; /* of the whole file */
    uint64_t movable_bytes;              /* values in RAM that may move */
    uint64_t buffer_bytes;               /* unwritten blocks, reads in flight and the table of recent reads */
    uint64_t daily_bytes;                /* counters.written_bytes per day */
    struct histogram *latencies;         /* of fetches, in microseconds; owned; may be NULL */
};

/* Gives the figures. For the holder of the shard's baton. */
struct tier_status tier_status_get(const struct shard *shard);

void tier_status_add(struct tier_status *sum, const struct tier_status *status);
void tier_status_deinit(struct tier_status *status);

uint64_t tier_status_latency_us(const struct tier_status *status, double percentile);

/* INFO's flash_status. For the holder of shard 0's baton. */
const char *tier_status_word(const struct server *server);

/* Zeroes the counters and latencies. For the holder of the shard's baton. */
void tier_status_reset(struct shard *shard);
