/* rdb_quota.c: all threads of a load share the counters. Only expanded values take their mutex.
 *
 * Each expanded value must fit into proto-max-bulk-len, and all together into maxmemory, or else half of the
 * machine's memory. Those that can move to a flash tier may also fill flash-size. For --check-rdb, each only has to
 * fit alone.
 *
 * This quota is for files. A bitmap in a client's RESTORE must fit as with SETBIT, and maxmemory does not limit one
 * in the commands of a primary or an AOF. */
#include "persist/rdb/rdb_quota.h"

#include "core/base/min_max.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/memory.h"
#include "core/value/data_type.h"
#include "persist/rdb/rdb_load.h"

#include <unistd.h>

enum { QUOTA_KEY_BYTES = 1024 }; /* assumed for the key and the header of an entry */

static bool quota_is_movable(const struct rdb_quota *quota, enum value_type type, uint64_t bytes) {
    return data_type_get(type)->value->is_movable &&
           bytes + QUOTA_KEY_BYTES <= quota->overflow.entry_bytes_max;
}

static bool quota_admit(void *ctx, enum value_type type, uint64_t bytes) {
    struct rdb_quota *quota = ctx;
    pthread_mutex_lock(&quota->mutex);
    bool moves = quota_is_movable(quota, type, bytes) && bytes <= quota->overflow.bytes;
    uint64_t *left_bytes = moves ? &quota->overflow.bytes : &quota->ram_left_bytes;
    bool fits = bytes <= *left_bytes;
    if (fits && !quota->is_per_value)
        *left_bytes -= bytes;
    pthread_mutex_unlock(&quota->mutex);
    return fits;
}

void rdb_quota_init(struct rdb_quota *quota, const struct rdb_load_options *options) {
    const struct config *config = options->config;
    *quota = (struct rdb_quota){
        .expansion = {config_clients(config)->proto_max_bulk_len, quota_admit, quota},
        .ram_left_bytes = config_memory(config)->maxmemory,
        .overflow = options->overflow,
        .is_per_value = options->discards_values,
    };
    if (quota->ram_left_bytes == 0)
        quota->ram_left_bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) / 2 * (uint64_t)sysconf(_SC_PAGESIZE);
    pthread_mutex_init(&quota->mutex, NULL);
}

void rdb_quota_deinit(struct rdb_quota *quota) {
    pthread_mutex_destroy(&quota->mutex);
}
