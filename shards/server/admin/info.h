/* info.h: collects the data for INFO and MEMORY STATS from all shards, and formats INFO. The shards read their counters
 * at different moments, so the result is not an atomic snapshot. info.c describes the steps. */
#pragma once

#include "core/base/heap.h"
#include "core/exec/exec.h"
#include "net/conn.h"
#include "shards/cluster/migration/migration.h"
#include "shards/replication/role/replication.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/counters.h"
#include "shards/storage/flash/tier_status.h"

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

/* Rates per second over the last STATS_SAMPLES ticks. */
struct info_rates {
    double commands;
    double net_in_bytes;
    double net_out_bytes;
    double repl_in_bytes;
    double repl_out_bytes;
    double iterations;
    double iteration_ticks;
};

/* One shard's counters, or the sum over all shards. */
struct info_shard {
    struct engine_stats engine;
    struct shard_counters shard;
    struct global_stop_stats all_global_stops; /* of all causes; only in a sum */
    struct info_rates rates;
    uint64_t calls;
    uint64_t net_in_bytes;
    uint64_t net_out_bytes;
    uint64_t reads;
    uint64_t writes;
    uint64_t protocol_errors;
    uint64_t waiting_clients; /* blocked on keys or by CLIENT PAUSE */
    uint64_t held_replies;    /* replies that wait for the AOF or for replicas */
    uint64_t timed_clients;   /* blocked with a timeout */
    uint64_t blocking_keys;
    uint64_t blocking_keys_on_nokey; /* keys whose deletion also unblocks a client */
    uint64_t clients;
    uint64_t watching_clients;
    uint64_t watched_keys;
    /* The next four count topics with subscribers. Each topic is counted by its home shard (pubsub.h). */
    uint64_t channels;
    uint64_t patterns;
    uint64_t shard_channels;
    uint64_t tracking_prefixes;
    uint64_t pubsub_clients;
    uint64_t tracking_clients;
    uint64_t tracked_keys;
    uint64_t tracked_items;
    uint64_t keys;
    uint64_t entry_bytes;
    uint64_t table_bytes;
    uint64_t client_bytes;
    uint64_t lazyfree_bytes;
    struct heap_stats heap;
    struct tier_status flash;
    unsigned defrag_percent;   /* in a sum, the maximum */
    int64_t defrag_running_ms; /* in a sum, the maximum */
    uint64_t index_bytes;
    uint64_t index_count, scanning_indexes; /* in a sum, the maximum: every shard has each index */
    uint64_t script_bytes;                  /* Lua VM for EVAL */
    uint64_t function_bytes;                /* Lua VM for FCALL */
    uint64_t input_max_bytes;
    uint64_t output_max_bytes;
    uint64_t dropped_keys; /* deleted or flushed, and still to be freed */
    uint64_t blessed_keys;
    uint64_t locked_keys;
    uint64_t waiters; /* requests in the queues of the key locks */
    uint64_t aof_bytes;
    uint64_t aof_buffered_bytes;
    uint64_t aof_pending_fsyncs;
    int64_t cpu_us;
    struct cpu_times cpu_times; /* in a sum, the maximum of each field */
    uint64_t hotkeys_ticks;     /* cycles spent on HOTKEYS tracking; not summed */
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
    return info->used_bytes > info->sum.entry_bytes ? info->used_bytes - info->sum.entry_bytes : 0;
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
