/* stats.h: what one shard counts about its work, and how INFO reads it.
 *
 * Counting happens where things happen, without atomics: each shard has its own counters. Reading goes over
 * shards/request/scatter_gather: every shard copies its counters into an answer. The fields of INFO are rows of
 * stats.def. */
#pragma once

#include "core/base/histogram.h"
#include "core/exec/exec.h"
#include "shards/runtime/request.h"

#include <stdatomic.h>

struct conn;
struct shard;

/* Calls of one command on one shard. A command in parts counts as a call where its first part runs. */
struct command_stats {
    uint64_t calls;
    uint64_t ticks;          /* of shards/runtime/cycles; converted when shown */
    uint64_t rejected;       /* not run: wrong arity, not authenticated, no memory ... */
    uint64_t failed;         /* answered with an error */
    struct histogram *times; /* in ticks; NULL before the first call */
};

/* Error replies by their code word. */
struct error_stats {
    char code[RESP_ERROR_CODE_MAX + 1];
    uint64_t count;
};

enum {
    STATS_ERRORS_MAX = 128, /* codes told apart on a shard; the rest count as the last one */
    STATS_PRECISION = 4,    /* of command_stats.times, in bits */
    STATS_SAMPLES = 16,     /* of rates, one per tick */
};

/* What a rate is taken from. */
struct stats_sample {
    int64_t at_ms;
    uint64_t commands;
    uint64_t net_in_bytes;
    uint64_t net_out_bytes;
    uint64_t iterations;
    uint64_t iteration_ticks;
};

/* A walk over the connections that is not finished. */
struct stats_client_scan {
    uint64_t clients;
    size_t input_max;
    size_t output_max;
};

/* What was counted for one command. */
struct stats_journal_entry {
    uint16_t command;
    uint8_t error; /* 1 + its place in stats.errors; 0: none */
    bool is_rejected;
    uint32_t ticks; /* at most: longer ones stay among the times */
};

/* The counters of a shard that only this module touches. */
struct stats {
    struct error_stats *errors; /* error_count of them, in order of appearance */
    unsigned error_count;
    bool is_timing;         /* latency-tracking */
    uint64_t slow_ticks;    /* commands that take as long are looked at again */
    uint64_t calls;         /* of all commands */
    struct buf *journal;    /* set: gets a struct stats_journal_entry for each command, for stats_rollback */
    uint64_t net_in_before; /* values of the connection host's counters at the last reset */
    uint64_t net_out_before;
    uint64_t reads_before;
    uint64_t writes_before;
    uint64_t protocol_errors_before;
    struct stats_sample samples[STATS_SAMPLES];
    uint64_t sample_count;
    struct stats_client_scan walk;
    size_t recent_max_input_bytes; /* largest buffers of a client seen lately */
    size_t recent_max_output_bytes;
    struct command_stats *commands; /* COMMAND_COUNT */
};

/* Per server; any thread. */
struct stats_shared {
    atomic_uint_fast64_t next_slowlog_id;
    atomic_uint monitor_count; /* of all shards */
};

void stats_init(struct shard *shard);
void stats_deinit(struct shard *shard);

/* Takes over what the configuration says: thresholds and whether times are kept. */
void stats_configure(struct shard *shard);

/* One command has run and taken so many ticks. With is_answered false its reply comes later, and whether it was slow is
 * for whoever answers to say. */
void stats_record(struct shard *shard, const struct request *request, const struct resp_out *reply,
                  uint64_t ticks, bool is_answered);

/* A command took so long that it may belong into the slow log or among the latency events. */
void stats_record_slow(struct shard *shard, const struct request *request, uint64_t us);

/* A command was refused before it ran; command is NULL when its name is unknown. */
void stats_record_rejected(struct shard *shard, const struct command *command, struct bytes error);

/* What the journal says has not happened: calls, errors and times. The slow log keeps what it has, for it did take so
 * long. */
void stats_rollback(struct shard *shard, struct bytes journal);

/* A command that is carried out by the router failed there. */
void stats_record_failure(struct shard *shard, const struct command *command, struct bytes error);

/* A command has been answered later, so many ticks after it began: counts an error reply, and looks whether it was
 * slow. */
void stats_record_deferred(struct shard *shard, const struct request *request, const struct resp_out *reply,
                           uint64_t ticks);

/* The walk over the connections (shards/server/cron.c) has come to this one. */
void stats_sample_client(struct shard *shard, struct conn *conn);

/* Ten times a second: rates and largest buffers of connections. */
void stats_tick(struct shard *shard);

/* Sets to zero what CONFIG RESETSTAT sets to zero. */
void stats_reset(struct shard *shard);
