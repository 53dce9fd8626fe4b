/* rdb_quota.h: limits the memory that one load gives to expanded values (struct rdb_expansion).
 *
 * Other values are loaded whatever maxmemory is, because the server that saved them had room for them. But 40 bytes of
 * compressed bitmap can stand for a string of 512 MiB. Thread: any. */
#pragma once

#include "core/exec/exec.h"
#include "core/rdb/rdb_value.h"

#include <pthread.h>

struct rdb_load_options;

struct rdb_quota {
    struct rdb_expansion expansion; /* for the rules of each thread; points to this struct */

    /* Private. */
    pthread_mutex_t mutex; /* guards the two counters */
    uint64_t ram_left_bytes;
    struct engine_overflow overflow; /* `bytes` is what is left */
    bool is_per_value;
};

/* The quota is maxmemory, or else half of the machine's memory. Values that are small enough to leave RAM
 * use up the options' `overflow` first. With `discards_values`, the quota applies to each value alone. */
void rdb_quota_init(struct rdb_quota *quota, const struct rdb_load_options *options);
void rdb_quota_deinit(struct rdb_quota *quota);
