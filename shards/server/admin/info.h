/* info.h: a copy of the published statistics (info_publish.h), and its formatting as INFO. The shards publish at
 * different moments, so the copy is not an atomic snapshot. Any shard may use these functions. */
#pragma once

#include "core/exec/exec.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/replication/role/replication.h"
#include "shards/request/stats/hotkeys.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/info_dbs.h"

/* A field for each figure of stats.def that every shard has. */
struct info_figures {
#define SHARD_COUNTER(name, combine)        uint64_t name;
#define SHARD_SAMPLE(name, combine, sample) uint64_t name;
#include "shards/server/admin/stats.def"
};

/* The rows of STAT_SERVER_LINES. */
enum info_lines {
#define STAT_SERVER_LINES(section, name, function, help) INFO_LINES_##name,
#include "shards/server/admin/stats.def"
    INFO_LINES_COUNT
};

/* The server-wide state that shard 0 owns. It points to nothing that changes. */
struct info_node {
#define SERVER_SAMPLE(type, name, sample) type name;
#include "shards/server/admin/stats.def"
    char replid[RUN_ID_CHARS + 1], replid2[RUN_ID_CHARS + 1];
    struct buf lines;
    size_t lines_at[INFO_LINES_COUNT + 1]; /* where each enum info_lines begins in `lines` */
};

/* The counters whose rate INFO shows. */
enum info_rate {
    INFO_RATE_COMMANDS,
    INFO_RATE_ITERATIONS,
    INFO_RATE_ITERATION_TICKS,
    INFO_RATE_NET_IN_BYTES,
    INFO_RATE_NET_OUT_BYTES,
    INFO_RATE_REPL_IN_BYTES,
    INFO_RATE_REPL_OUT_BYTES,
    INFO_RATE_COUNT
};

/* What one shard has published, or the sum over all shards. */
struct info_totals {
    struct info_figures figures;
    struct info_dbs dbs;
#define SHARD_HISTOGRAM(section, name, count, total, sample) struct histogram *name; /* may be NULL */
#include "shards/server/admin/stats.def"
};

/* What the kernel reports about the process. */
struct info_process {
    int64_t at_ms; /* monotonic time of the reading; 0: none yet */
    uint64_t rss_bytes;
    uint64_t system_bytes;
    int64_t cpu_user_us, cpu_sys_us;
    int64_t cpu_user_children_us, cpu_sys_children_us;
};

/* What the expressions in stats.def read. */
struct info {
    const struct server *server;
    const struct config *config;
    struct info_totals sum;
    struct info_node node;
    struct command_table calls;
    struct info_figures *shards;   /* of each shard; NULL without INFO_THREADS */
    double rates[INFO_RATE_COUNT]; /* per second */
    struct server_peak peak;
    bool is_shard_port; /* the client uses a shard port, so for INFO `sum` covers only that shard */
    int port;
    const char *policy; /* the static name of the eviction policy that applies to the client */
    int64_t now_us;
    int64_t monotonic_ms;
    uint64_t used_bytes;
    uint64_t uncounted_bytes;           /* the part of used_bytes that does not count towards maxmemory */
    int64_t compression_estimate_bytes; /* with needs_estimate: compression_estimate_saved_bytes */
    struct info_process process;
    char word[256]; /* scratch space for a text field */
};

/* Selects what to read. */
struct info_query {
    unsigned sections;        /* a bit for each enum info_section whose data is needed */
    const struct shard *port; /* the shard whose port the client uses, to read only its figures; or NULL */
    const char
        *db_policy; /* the static name of the policy of the client's database, if that has a limit; or NULL */
    bool may_reuse_process; /* struct info_process may be 100 ms old, as the resident size is in Redis */
    bool needs_estimate;    /* info_request.h also waits for compression_estimate.h, outside a transaction */
};

/* Copies what has been published, and adds the figures of the process. Free the copy with info_release. Commands use
 * info_request.h, which first brings the published statistics up to date. */
void info_read(struct shard *shard, struct info_query query, struct info *info_out);
void info_release(struct info *info);

void info_totals_deinit(struct info_totals *totals);

/* The CPU time of a shard's thread. It takes a system call. */
int64_t info_cpu_us(const struct shard *shard);

/* The part of used_bytes that is not keys and values. */
static inline uint64_t info_overhead(const struct info *info) {
    return info->used_bytes > info->sum.figures.entry_bytes ? info->used_bytes - info->sum.figures.entry_bytes
                                                            : 0;
}

static inline double info_ratio(uint64_t part, uint64_t whole) {
    return whole ? (double)part / (double)whole : 0;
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
void info_put_shards(const struct info *info, struct buf *text);
void info_put_commandstats(const struct info *info, struct buf *text);
void info_put_modules(const struct info *info, struct buf *text);
void info_put_errorstats(const struct info *info, struct buf *text);
void info_put_latencystats(const struct info *info, struct buf *text);
void info_put_hotkeys(const struct info *info, struct buf *text);
void info_put_dbstats(const struct info *info, struct buf *text);
void info_put_keyspace(const struct info *info, struct buf *text);
void info_put_keysizes(const struct info *info, struct buf *text);
