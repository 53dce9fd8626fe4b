/* latency.h: a shard's latency monitor: records spikes per event type when latency-monitor-threshold is set. */
#pragma once

#include <stdint.h>

struct shard;

/* Event types: id, name, and description for LATENCY DOCTOR. */
#define LATENCY_EVENTS(X)                                                                                    \
    X(COMMAND, "command", "commands that are not O(1) or O(log N)")                                          \
    X(FAST_COMMAND, "fast-command", "commands that are O(1) or O(log N)")                                    \
    X(EXPIRE_CYCLE, "expire-cycle", "removing expired keys between commands")                                \
    X(EVICTION_CYCLE, "eviction-cycle", "evicting keys to stay within maxmemory")                            \
    X(AOF_WRITE, "aof-write", "writing the append-only file")                                                \
    X(AOF_FSYNC_ALWAYS, "aof-fsync-always", "writing and syncing the append-only file before replies")       \
    X(AOF_FSYNC, "aof-fsync", "syncing the append-only file once a second")

enum latency_event {
#define X(id, name, meaning) LATENCY_##id,
    LATENCY_EVENTS(X)
#undef X
        LATENCY_EVENT_COUNT
};

enum { LATENCY_SAMPLES = 160 };

struct latency_sample {
    int64_t unix_s;
    uint64_t ms; /* the maximum within that second */
};

/* The latest samples of one event, oldest first, and the all-time maximum. */
struct latency_series {
    struct latency_sample samples[LATENCY_SAMPLES];
    unsigned count;
    uint64_t worst_ms;
};

struct latency {
    struct latency_series *of[LATENCY_EVENT_COUNT]; /* NULL: no samples */
};

void latency_deinit(struct latency *latency);

/* Records a sample if `ms` reaches the threshold. The caller holds the shard's baton. */
void latency_record(struct shard *shard, enum latency_event event, uint64_t ms);

/* Deletes the samples of one event. Returns false if there were none. */
bool latency_reset(struct latency *latency, enum latency_event event);

/* Adds a sample, which must not be older than the last one. */
void latency_add(struct latency_series *series, struct latency_sample sample);

/* Merges two series by time into `into`. */
void latency_merge(struct latency_series *into, const struct latency_series *other);

const char *latency_event_name(enum latency_event event);
const char *latency_event_meaning(enum latency_event event);
