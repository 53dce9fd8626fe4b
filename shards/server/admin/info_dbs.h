/* info_dbs.h: the figures of the databases that are in use, for one shard or summed over several. Not thread-safe. */
#pragma once

#include "core/base/dynarray.h"
#include "core/exec/databases.h"

/* The number of keys in one entry_length_bin. */
struct info_length {
    uint64_t bin;
    uint64_t count;
};

struct info_db {
    int number;
    uint64_t keys;
    uint64_t expires;   /* keys with a TTL */
    uint64_t subexpiry; /* hashes and sets with fields or members that expire */
    uint64_t entry_bytes;
    uint64_t table_bytes; /* not 0 while the database has a table */
    keyspace_time_sum deadline_sum;
    struct info_length *lengths; /* the counts that are not 0, sorted by bin */
    size_t length_count;
};

/* What INFO dbstats shows of a database. */
struct info_db_usage {
    uint64_t bytes; /* databases_used_bytes */
    uint64_t flash_bytes;
    uint64_t counters[DATABASE_COUNTER_COUNT];
};

/* Zero the struct to begin. */
struct info_dbs {
    struct DYNARRAY(struct info_db) sorted;      /* the databases that have a table, by number */
    uint64_t keys, entry_bytes, table_bytes;     /* of all of them */
    struct DYNARRAY(struct info_db_usage) usage; /* by number, up to the last database that has been used */
};

void info_dbs_deinit(struct info_dbs *dbs);

/* Returns the database with this number, or NULL. */
const struct info_db *info_dbs_find(const struct info_dbs *dbs, int number);

/* Makes `own` show `ks`, which may be NULL, as database `number`, and applies the same change to `sum`. */
void info_dbs_update(struct info_dbs *own, struct info_dbs *sum, int number, const struct keyspace *ks);

/* Like info_dbs_update, for the usage of a database of `engine` that has counters (databases.h). */
void info_dbs_update_usage(struct info_dbs *own, struct info_dbs *sum, int number,
                           const struct engine *engine);

/* Gives a copy of the databases that have keys and, if asked for, of the usage. */
struct info_dbs info_dbs_copy(const struct info_dbs *dbs, bool with_usage);
