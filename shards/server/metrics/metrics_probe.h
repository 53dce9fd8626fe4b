/* metrics_probe.h: measures how long work waits for each shard, by sending it an empty message.
 *
 * That covers whatever occupies a shard: its queue, a script, a long command, a global stop, a lack of CPU time. It
 * does not cover key locks, the disk or replicas. One thread that is not a shard uses the probes. */
#pragma once

struct metrics_probes;
struct server;
struct shard;

/* The waiting times of probes, in seconds. */
struct metrics_waits {
    double mean, max;
};

struct metrics_probes *metrics_probe_new(struct server *server);

/* Records the wait of each shard's last probe, or its age if it still waits, and sends new ones. Never waits. The event
 * loops of all shards must be open. */
void metrics_probe_send(struct metrics_probes *probes);

/* Returns the mean and the longest wait that were recorded since the last call. */
struct metrics_waits metrics_probe_take(struct metrics_probes *probes);

/* The age in seconds of the shard's probe; 0 if it has run. */
double metrics_probe_pending_s(const struct metrics_probes *probes, unsigned shard);

/* Frees the probes, which no other thread may use any more. First runs the event loop of `shard` until no probe is in
 * an inbox. */
void metrics_probe_free(struct metrics_probes *probes, struct shard *shard);
