/* info.h: collects the data for INFO and MEMORY STATS from all shards, and formats INFO. The shards read their counters
 * at different moments, so the result is not an atomic snapshot. info.c describes the steps. */
#pragma once

#include "core/exec/exec.h"
#include "net/conn.h"
#include "shards/cluster/migration/migration.h"
#include "shards/replication/role/replication.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/stats/stats.h"

struct server;

/* The figures of one database, on one shard or summed over all. */
struct info_db {
    uint64_t keys;
    uint64_t expires;   /* keys with a TTL */
    uint64_t subexpiry; /* hashes and sets with fields or members that expire */
    uint64_t table_bytes;
    double ttl_sum_ms;       /* the sum of the remaining TTLs, estimated from a sample */
    double stale;            /* keys that have expired but still exist, estimated from a sample */
    uint64_t *length_counts; /* by entry_length_bin; only in a sum, and NULL without keys */
};

/* The number of a shard's keys in one database and entry_length_bin. */
struct info_length {
    int db;
    unsigned bin;
    uint32_t count;
};

/* A field for each figure of stats.def. It holds no pointers, so a copy is complete. */
struct info_figures {
#define SHARD_COUNTER(name, combine)              uint64_t name;
#define SHARD_SAMPLE(type, name, combine, sample) type name;
#include "shards/server/admin/stats.def"
};

/* What one shard reports, or the sum over all shards. */
struct info_shard {
    struct info_figures figures;
    struct histogram *flash_latencies; /* of fetches, in microseconds; NULL without a flash tier */
    struct error_stats *errors;
    unsigned error_count;
    struct DYNARRAY(struct info_length) lengths; /* the counts that are not 0; empty in a sum */
    struct info_db *dbs;                         /* one per configured database; NULL with omits_databases */
    struct command_stats *commands;              /* command_id_end items; NULL without wants_commands */
};

/* What the expressions in stats.def read. */
struct info {
    const struct server *server;
    const struct config *config;
    const struct scatter_gather *results; /* of the single shards; see info_of_shard */
    struct info_shard sum;
    bool is_shard_port; /* the client uses a shard port, so for INFO `sum` covers only that shard */
    int port;
    int64_t now_us;
    int64_t monotonic_ms;
    uint64_t used_bytes;
    uint64_t rss_bytes;
    uint64_t system_bytes;
    uint64_t uncounted_bytes; /* the part of used_bytes that does not count towards maxmemory */
    int64_t cpu_user_us, cpu_sys_us;
    int64_t cpu_user_children_us, cpu_sys_children_us;
    char word[256]; /* scratch space for a text field */
};

/* Selects the optional data to copy: command statistics and latency histograms. */
struct info_query {
    bool wants_commands;
    bool wants_times;
    /* Each of these flags saves work that grows with the number of databases. */
    bool omits_databases; /* `dbs` stays NULL, and the totals of keys and their bytes 0 */
    bool omits_ttls;      /* ttl_sum_ms and stale stay 0 */
    bool omits_lengths;   /* length_counts stays NULL */
};

/* Scatter-gather callback: reads a struct info_query and fills a struct info_shard. */
void info_query_shard(struct shard *shard, const void *input, void *result);

/* Sums the shards' results and adds process statistics. Free with info_release. On shard 0. */
void info_collect(struct shard *shard, const struct scatter_gather *gather, struct info *info_out);

/* Frees the arrays of the per-shard results and of the sum. */
void info_release(struct info *info, const struct scatter_gather *gather);

/* The part of used_bytes that is not keys and values. */
static inline uint64_t info_overhead(const struct info *info) {
    return info->used_bytes > info->sum.figures.entry_bytes ? info->used_bytes - info->sum.figures.entry_bytes
                                                            : 0;
}

static inline double info_ratio(uint64_t part, uint64_t whole) {
    return whole ? (double)part / (double)whole : 0;
}

static inline const struct info_shard *info_of_shard(const struct info *info, unsigned shard) {
    return scatter_gather_result(info->results, shard);
}

/* ---- formatting (info_text.c) ---- */

/* Sections, in the order of INFO; from stats.def. */
enum info_section {
#define STAT_SECTION(id, title, set) INFO_##id,
#include "shards/server/admin/stats.def"
    INFO_SECTION_COUNT
};

enum { INFO_SECTIONS_ALL = (1 << INFO_SECTION_COUNT) - 1 };

/* Returns the section bit mask for an INFO argument ("memory", "default", "all", "everything"); 0 if unknown. */
unsigned info_sections_named(struct bytes word);

/* Appends the sections in the bit mask. */
void info_put_sections(struct info *info, unsigned sections, struct buf *text);

/* Appends a human-readable size, such as "1.50M". */
void info_put_human(struct buf *text, uint64_t bytes);

/* ---- sections with a variable number of lines (info_lines.c) ---- */

void info_put_zone(const struct info *info, struct buf *text);
void info_put_listeners(const struct info *info, struct buf *text);
void info_put_loading(const struct info *info, struct buf *text);
void info_put_shards(const struct info *info, struct buf *text);
void info_put_commandstats(const struct info *info, struct buf *text);
void info_put_modules(const struct info *info, struct buf *text);
void info_put_errorstats(const struct info *info, struct buf *text);
void info_put_latencystats(const struct info *info, struct buf *text);
void info_put_hotkeys(const struct info *info, struct buf *text);
void info_put_keyspace(const struct info *info, struct buf *text);
void info_put_keysizes(const struct info *info, struct buf *text);
void info_put_shutdown(const struct info *info, struct buf *text);
void info_put_primary(const struct info *info, struct buf *text);
void info_put_forecast(const struct info *info, struct buf *text);
void info_put_replicas(const struct info *info, struct buf *text);

/* Samples the rates and peaks that INFO reports. Call it at each tick, on the shard's own thread. */
void info_tick(struct shard *shard);
