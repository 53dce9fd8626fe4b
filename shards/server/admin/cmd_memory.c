/* cmd_memory.c: MEMORY STATS, DOCTOR and MALLOC-STATS. USAGE and PURGE need no shard state and are in core/handlers. */
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/config/sections/memory.h"
#include "core/handlers/cmd.h"
#include "core/os/shard_sizing.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/info_request.h"
#include "shards/storage/script_store/function_store.h"
#include "shards/storage/script_store/script_store.h"

#include <inttypes.h>

/* ---- STATS ---- */

struct memory_sums {
    uint64_t overhead;
    uint64_t dataset;
    uint64_t since_start;
};

static struct memory_sums memory_sums(const struct info *info) {
    uint64_t base = info->server->base_bytes;
    uint64_t overhead = info_overhead(info);
    return (struct memory_sums){
        .overhead = overhead,
        .dataset = info->used_bytes > overhead ? info->used_bytes - overhead : 0,
        .since_start = info->used_bytes > base ? info->used_bytes - base : 0,
    };
}

static void memory_put_int(struct resp_out *out, const char *name, uint64_t value) {
    resp_bulk_cstr(out, name);
    resp_int(out, (int64_t)value);
}

static void memory_put_ratio(struct resp_out *out, const char *name, uint64_t part, uint64_t whole,
                             double times) {
    resp_bulk_cstr(out, name);
    resp_double(out, whole ? (double)part * times / (double)whole : 0);
}

/* Writes the table overhead of each non-empty database and returns their count. There is no separate expires table. */
static size_t memory_put_dbs(const struct info *info, struct resp_out *out) {
    for (size_t i = 0; i < info->sum.dbs.sorted.count; i++) {
        const struct info_db *db = &info->sum.dbs.sorted.items[i];
        char name[16];
        snprintf(name, sizeof name, "db.%d", db->number);
        resp_bulk_cstr(out, name);
        resp_map(out, 3);
        memory_put_int(out, "overhead.hashtable.main", db->table_bytes);
        memory_put_int(out, "overhead.hashtable.expires", 0);
        memory_put_int(out, "overhead.hashtable.slot-to-keys", 0);
    }
    return info->sum.dbs.sorted.count;
}

static void memory_stats_put(struct info *info, [[maybe_unused]] const struct request *r,
                             struct resp_out *out) {
    struct memory_sums sums = memory_sums(info);
    size_t mark = resp_defer(out);
    size_t count = 0;
    struct replication_info replication = info->node.replication;
#define PUT_INT(name, value)                (memory_put_int(out, name, value), count++)
#define PUT_RATIO(name, part, whole, times) (memory_put_ratio(out, name, part, whole, times), count++)
    PUT_INT("peak.allocated", info->peak.bytes);
    PUT_INT("total.allocated", info->used_bytes);
    PUT_INT("startup.allocated", info->server->base_bytes);
    PUT_INT("replication.backlog", (uint64_t)(replication.backlog_bytes - replication.lagging_bytes));
    PUT_INT("clients.slaves", (uint64_t)(replication.lagging_bytes + replication.unsent_bytes));
    PUT_INT("clients.normal", info->sum.figures.mem_clients_normal);
    PUT_INT("cluster.links", info->node.links.bytes);
    PUT_INT("aof.buffer", info->sum.figures.mem_aof_buffer);
    PUT_INT("lua.caches", atomic_load(&info->server->scripts->bytes));
    PUT_INT("functions.caches", atomic_load(&info->server->functions->bytes));
    count += memory_put_dbs(info, out);
    PUT_INT("tables.bytes", info->sum.figures.table_bytes);
    PUT_INT("overhead.total", sums.overhead);
    PUT_INT("keys.count", info->sum.figures.keys);
    PUT_INT("keys.bytes-per-key", info->sum.figures.keys ? sums.since_start / info->sum.figures.keys : 0);
    PUT_INT("dataset.bytes", sums.dataset);
    PUT_RATIO("dataset.percentage", sums.dataset, sums.since_start, 100);
    PUT_RATIO("peak.percentage", info->used_bytes, info->peak.bytes, 100);
    const struct info_figures *sum = &info->sum.figures;
    PUT_INT("allocator.allocated", sum->allocator_allocated);
    PUT_INT("allocator.active", sum->allocator_active);
    PUT_INT("allocator.resident", sum->allocator_resident);
    PUT_INT("allocator.muzzy", 0);
    PUT_RATIO("allocator-fragmentation.ratio", sum->allocator_allocated + sum->allocator_frag_bytes,
              sum->allocator_allocated, 1);
    PUT_INT("allocator-fragmentation.bytes", sum->allocator_frag_bytes);
    PUT_RATIO("allocator-rss.ratio", sum->allocator_resident, sum->allocator_active, 1);
    PUT_INT("allocator-rss.bytes", sum->allocator_resident - sum->allocator_active);
    PUT_RATIO("rss-overhead.ratio", info->process.rss_bytes, sum->allocator_resident, 1);
    PUT_INT("rss-overhead.bytes", info->process.rss_bytes - sum->allocator_resident); /* may be negative */
    PUT_RATIO("fragmentation", info->process.rss_bytes, info->used_bytes, 1);
    PUT_INT("fragmentation.bytes", info->process.rss_bytes - info->used_bytes); /* may be negative */
#undef PUT_INT
#undef PUT_RATIO
    resp_defer_map(out, mark, count);
}

/* ---- DOCTOR ---- */

enum {
    DOCTOR_SMALL_BYTES = 5 * 1024 * 1024, /* below this every ratio is meaningless */
    DOCTOR_CLIENT_BYTES = 200 * 1024,
    DOCTOR_SAVING_DIVISOR = 10, /* of used_memory; a smaller saving is not worth the CPU time */
};

static void memory_doctor_put_flash(const struct info *info, struct buf *text) {
    const struct info_figures *sum = &info->sum.figures;
    uint64_t maxmemory = config_memory(info->config)->maxmemory;
    if (maxmemory != 0 && sum->flash_live_bytes < sum->flash_capacity_bytes / 10 * 9 &&
        info->used_bytes - info->uncounted_bytes > sum->flash_movable_bytes + maxmemory / 10 * 8)
        BUF_PUT_LIT(text, "* Flash: keys, and values that cannot move, take over 80% of maxmemory, so the "
                          "flash file cannot fill. Raise maxmemory.\n");
}

static void memory_doctor_put_resident(const struct info *info, struct buf *text) {
    unsigned shard_count = info->server->shard_count;
    uint64_t maxmemory = config_memory(info->config)->maxmemory;
    uint64_t overhead = shard_sizing_overhead_bytes(shard_count);
    uint64_t fragmented = info->sum.figures.allocator_frag_bytes;
    if (fragmented > MAX_OF(info->used_bytes / 4, DOCTOR_SMALL_BYTES))
        buf_printf(
            text,
            "* Fragmentation: moving data could free %" PRIu64
            " MiB. That happens by itself above maxmemory. "
            "To free it earlier, set activedefrag to yes, and lower active-defrag-ignore-bytes if need be.\n",
            fragmented >> 20);
    bool is_over_limit =
        maxmemory != 0 &&
        info->process.rss_bytes > maxmemory + MAX_OF(maxmemory / 4, shard_sizing_overhead_bytes(1));
    if (is_over_limit || info->process.rss_bytes > info->used_bytes / 10 * 14 + overhead + fragmented)
        buf_printf(
            text,
            "* Resident memory: the process holds %" PRIu64
            " MiB, far more than %s. The program and its %u shard%s "
            "take up to %" PRIu64
            " MiB. See also current_cow_size, mem_not_counted_for_evict and used_memory_vm_total in INFO.\n",
            info->process.rss_bytes >> 20, is_over_limit ? "maxmemory" : "used_memory", shard_count,
            num_plural(shard_count), overhead >> 20);
    struct buf warning = {0};
    shard_sizing_warn(shard_count, maxmemory, UINT64_MAX, &warning);
    if (warning.len != 0)
        buf_printf(text, "* Shards: %.*s\n", (int)warning.len, warning.ptr);
    buf_deinit(&warning);
}

/* This is advice and no problem, so it comes last. */
static void memory_doctor_put_compression(const struct info *info, struct buf *text) {
    int64_t saved_bytes = info->compression_estimate_bytes;
    if (saved_bytes < 0)
        BUF_PUT_LIT(text,
                    "* Compression: there is no recent estimate of what it would save. MEMORY DOCTOR makes "
                    "one outside MULTI and scripts.\n");
    else if ((uint64_t)saved_bytes >= MAX_OF(info->used_bytes / DOCTOR_SAVING_DIVISOR, 1 << 20))
        buf_printf(
            text,
            "* Compression: by a sample of the values, it would save about %" PRId64
            " MiB, or %.0f%% of used_memory, less what is hot. To use it, set compression-enabled to yes.\n",
            (saved_bytes + (1 << 19)) >> 20, 100.0 * (double)saved_bytes / (double)info->used_bytes);
}

static void memory_doctor_put(struct info *info, [[maybe_unused]] const struct request *r,
                              struct resp_out *out) {
    struct memory_sums sums = memory_sums(info);
    struct buf text;
    buf_init(&text);
    if (sums.since_start < DOCTOR_SMALL_BYTES) {
        BUF_PUT_LIT(&text, "There is too little data to analyze.\n");
    } else {
        if (info->peak.bytes > info->used_bytes / 2 * 3)
            BUF_PUT_LIT(&text,
                        "* Peak: memory was in use in the past that is free now. Partly used pages stay "
                        "resident, up to maxmemory, unless activedefrag is on.\n");
        memory_doctor_put_resident(info, &text);
        if (info->sum.figures.connected_clients &&
            info->sum.figures.mem_clients_normal / info->sum.figures.connected_clients > DOCTOR_CLIENT_BYTES)
            BUF_PUT_LIT(&text,
                        "* Clients: their buffers hold more than 200 kB each on average. Look for slow "
                        "readers with CLIENT LIST, and limit them with client-output-buffer-limit.\n");
        memory_doctor_put_flash(info, &text);
        if (text.len == 0)
            BUF_PUT_LIT(&text, "No problem was found.\n");
        memory_doctor_put_compression(info, &text);
    }
    resp_verbatim(out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

void cmd_memory_stats(struct exec *x) {
    info_request_run(x, (struct info_query){.sections = 1u << INFO_MEMORY | 1u << INFO_KEYSPACE},
                     memory_stats_put);
}

void cmd_memory_doctor(struct exec *x) {
    info_request_run(x, (struct info_query){.sections = 1u << INFO_MEMORY, .needs_estimate = true},
                     memory_doctor_put);
}

/* ---- MALLOC-STATS, HELP ---- */

static void memory_report_put(const char *text, void *ctx) {
    buf_put_bytes(ctx, bytes_cstr(text));
}

void cmd_memory_malloc_stats(struct exec *x) {
    struct buf text;
    buf_init(&text);
    mem_report(memory_report_put, &text);
    resp_verbatim(x->out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

void cmd_memory_help(struct exec *x) {
    static const char *const lines[] = {
        "DOCTOR",
        "    Analyze memory usage and report problems.",
        "MALLOC-STATS",
        "    Show the allocator's own report.",
        "PREFIXES [COUNT <count>] [IDLE <seconds>] [ALLDBS] [PREFIX <prefix> ...]",
        "    Show the groups of keys that take the most memory. Without PREFIX, the server finds the groups.",
        "PURGE",
        "    Ask the allocator to give unused memory back to the system.",
        "STATS",
        "    Show memory usage statistics.",
        "USAGE <key> [SAMPLES <count>]",
        "    Show the bytes that a key and its value occupy. They are known exactly: nothing is sampled.",
    };
    cmd_reply_help(x, "MEMORY", lines, COUNT_OF(lines));
}
