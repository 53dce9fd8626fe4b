/* command_stats.h: the calls, times and errors of each command, for the whole server.
 *
 * A histogram takes 5 kB, which is too much to keep for each command on each shard. So a shard only has a *delta* for
 * each command that it has run since its last tick, and moves the deltas into the server's totals. */
#pragma once

#include "core/base/histogram.h"
#include "core/exec/exec.h"

#include <pthread.h>

/* Statistics of one command. A fanned-out command counts as a call where its first part runs, and
 * enters `times` where its replies are merged. */
struct command_stats {
    uint64_t calls;
    uint64_t ticks;          /* of shards/runtime/cycles; converted when shown */
    uint64_t rejected;       /* not run: wrong arity, not authenticated, no memory ... */
    uint64_t failed;         /* answered with an error */
    struct histogram *times; /* in ticks; NULL before the first call */
};

/* Count of the error replies with one prefix, such as WRONGTYPE. */
struct error_stats {
    char code[RESP_ERROR_CODE_MAX + 1];
    uint64_t count;
};

enum {
    STATS_ERRORS_MAX = 128, /* distinct codes; see error_codes.h */
    STATS_PRECISION = 4,    /* the precision of command_stats.times, in bits */
    STATS_LISTED_MAX = 22,  /* times that a delta holds without a counter for each bucket */
};

/* What one shard has yet to add to a struct command_stats. A rollback may make a count wrap around. */
struct command_delta {
    uint64_t calls, ticks, rejected, failed;
    uint32_t *by_bucket; /* NULL until `listed` has been full */
    struct command_delta *next;
    uint16_t command;
    uint16_t listed_count;
    uint16_t listed[STATS_LISTED_MAX]; /* the buckets of the first times */
};

/* The statistics of all commands and error codes. */
struct command_table {
    struct command_stats *commands; /* command_id_end items, or NULL */
    struct error_stats *errors;     /* in order of appearance */
    unsigned error_count;
};

/* A table that any thread may add to or copy. Its memory is not counted. */
struct command_totals {
    pthread_mutex_t mutex; /* guards the other fields */
    struct command_table table;
    uint64_t reset_count; /* the highest of those given to command_stats_add */
};

/* What a shard has counted since it last called command_stats_add. */
struct command_deltas {
    struct command_delta *first;
    struct error_stats *errors; /* room for STATS_ERRORS_MAX; NULL before the first error */
    unsigned error_count;
    uint64_t reset_count; /* how often the shard has run CONFIG RESETSTAT */
};

void command_stats_init(struct command_totals *totals);
void command_stats_deinit(struct command_totals *totals);

/* Adds a shard's deltas. The first that follow a reset clear the totals, and those that precede it are then ignored. */
void command_stats_add(struct command_totals *totals, const struct command_deltas *deltas);

/* How much of a table to copy. Each level includes the previous ones. */
enum command_detail { STATS_DETAIL_ERRORS, STATS_DETAIL_CALLS, STATS_DETAIL_TIMES };

/* Gives a copy of the totals, to be freed with command_stats_free_table. */
struct command_table command_stats_copy(struct command_totals *totals, enum command_detail detail);
void command_stats_free_table(struct command_table *table);
