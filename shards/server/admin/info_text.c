/* info_text.c: formats INFO from the rows of stats.def.
 *
 * The file includes stats.def three times. The first inclusion turns the `source` expression of each row into a
 * function, such as info_read_connected_clients. The second builds info_fields, the table of these functions, and the
 * third the table of sections. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num_fixed.h"
#include "core/base/time_units.h"
#include "core/config/config_id.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/compression.h"
#include "core/config/sections/flash.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/version.h"
#include "core/os/process.h"
#include "net/tls_context.h"
#include "shards/frontend/clients/accept.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/gate/gate.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"
#include "shards/server/admin/info.h"
#include "shards/server/prefixes/prefix_status.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/persistence/snapshot_budget.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/script_store/function_store.h"
#include "shards/storage/script_store/script_store.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/utsname.h>
#include <unistd.h>

#define INFO_STRING_OF(x) #x
#define INFO_STRING(x)    INFO_STRING_OF(x)
#define INFO_COMPILER                                                                                        \
    INFO_STRING(__GNUC__) "." INFO_STRING(__GNUC_MINOR__) "." INFO_STRING(__GNUC_PATCHLEVEL__)

/* ---- helpers for the expressions in stats.def; a returned text may be in i->word, until the next call ---- */

static const char *info_os(struct info *i) {
    struct utsname name;
    if (uname(&name) != 0)
        return "";
    snprintf(i->word, sizeof i->word, "%s %s %s", name.sysname, name.release, name.machine);
    return i->word;
}

static const char *info_allocator(struct info *i) {
    mem_allocator_name(i->word, sizeof i->word);
    return i->word;
}

static const char *info_supervisor(const struct info *i) {
    if (i->server->supervisor == SUPERVISED_SYSTEMD)
        return "systemd";
    return i->server->supervisor == SUPERVISED_UPSTART ? "upstart" : "no";
}

static int64_t info_uptime_s(const struct info *i) {
    return (i->monotonic_ms - i->server->stats->opened_ms) / MS_PER_S;
}

static int64_t info_us_of(const struct info *i, double ticks) {
    return (int64_t)(ticks / i->server->ticks_per_us);
}

static double info_percent(uint64_t part, uint64_t whole) {
    return whole ? (double)part * 100 / (double)whole : 0;
}

static const char *info_build_id(struct info *i) {
    snprintf(i->word, sizeof i->word, "%016" PRIx64, process_build_id());
    return i->word;
}

static const char *info_cert_serial(struct info *i, enum tls_cert_kind kind) {
    struct tls_cert cert = tls_context_cert(i->server->tls, i->config, kind);
    snprintf(i->word, sizeof i->word, "%s", cert.serial[0] ? cert.serial : "none");
    return i->word;
}

static int64_t info_cert_left_s(const struct info *i, enum tls_cert_kind kind) {
    int64_t left_s = tls_context_cert(i->server->tls, i->config, kind).end_s - i->now_us / US_PER_S;
    return MAX_OF(left_s, 0);
}

static uint64_t info_aof_bytes(const struct info *i) {
    return config_aof(i->config)->appendonly ? i->node.aof_closed_bytes + i->sum.figures.aof_bytes : 0;
}

static uint64_t info_percentile(const struct histogram *histogram, double percent) {
    return histogram != NULL ? histogram_percentile(histogram, percent) : 0;
}

static const char *info_aof_status(const struct info *i) {
    if (gate_is_closed(i->server, GATE_AOF_STALL))
        return "err";
    return gate_aof_fault(i->server) == ERR_OK ? "ok" : "err";
}

static void info_put_node_lines(const struct info_node *node, enum info_lines row, struct buf *text) {
    if (node->lines_at[row + 1] != node->lines_at[row])
        buf_put(text, node->lines.ptr + node->lines_at[row], node->lines_at[row + 1] - node->lines_at[row]);
}

/* ---- the table ---- */

#define INFO_READER(type, field, source)                                                                     \
    static type info_read_##field(struct info *i) {                                                          \
        (void)i;                                                                                             \
        return (type)(source);                                                                               \
    }
#define STAT_TEXT(section, field, source, help)                       INFO_READER(const char *, field, source)
#define STAT_INT(section, field, unit, kind, source, help)            INFO_READER(int64_t, field, source)
#define STAT_REAL(section, field, decimals, unit, kind, source, help) INFO_READER(double, field, source)
#define STAT_HUMAN(section, field, source, help)                      INFO_READER(uint64_t, field, source)
#define STAT_PERCENT(section, field, source, help)                    INFO_READER(double, field, source)
#define STAT_END_IF(section, field, source)                           INFO_READER(int64_t, field, source)
#define STAT_SERVER_LINES(section, field, function, help)                                                    \
    static void info_read_##field(const struct info *i, struct buf *text) {                                  \
        info_put_node_lines(&i->node, INFO_LINES_##field, text);                                             \
    }
#include "shards/server/admin/stats.def"
#undef INFO_READER

enum info_kind {
    INFO_IS_TEXT,
    INFO_IS_INT,
    INFO_IS_REAL,
    INFO_IS_HUMAN,
    INFO_IS_PERCENT,
    INFO_IS_LINES,
    INFO_IS_END
};

struct info_field {
    enum info_section section;
    enum info_kind kind;
    unsigned decimals;
    struct bytes label; /* the name and a colon */
    const char *(*text)(struct info *i);
    int64_t (*whole)(struct info *i);
    double (*real)(struct info *i);
    uint64_t (*bytes)(struct info *i);
    void (*lines)(const struct info *i, struct buf *text);
};

/* clang-format off */
static const struct info_field info_fields[] = {
#define STAT_TEXT(s, field, source, help) \
    {.section = INFO_##s, .kind = INFO_IS_TEXT, .label = {.ptr = #field ":", .len = sizeof #field}, .text = info_read_##field},
#define STAT_INT(s, field, unit, kind_, source, help) \
    {.section = INFO_##s, .kind = INFO_IS_INT, .label = {.ptr = #field ":", .len = sizeof #field}, .whole = info_read_##field},
#define STAT_REAL(s, field, places, unit, kind_, source, help) \
    {.section = INFO_##s, .kind = INFO_IS_REAL, .decimals = places, .label = {.ptr = #field ":", .len = sizeof #field}, .real = info_read_##field},
#define STAT_HUMAN(s, field, source, help) \
    {.section = INFO_##s, .kind = INFO_IS_HUMAN, .label = {.ptr = #field ":", .len = sizeof #field}, .bytes = info_read_##field},
#define STAT_PERCENT(s, field, source, help) \
    {.section = INFO_##s, .kind = INFO_IS_PERCENT, .label = {.ptr = #field ":", .len = sizeof #field}, .real = info_read_##field},
#define STAT_LINES(s, field, function, help) \
    {.section = INFO_##s, .kind = INFO_IS_LINES, .label = {.ptr = #field ":", .len = sizeof #field}, .lines = function},
#define STAT_END_IF(s, field, source) {.section = INFO_##s, .kind = INFO_IS_END, .whole = info_read_##field},
#define STAT_SERVER_LINES(s, field, function, help) STAT_LINES(s, field, info_read_##field, help)
#include "shards/server/admin/stats.def"
};
/* clang-format on */

enum info_set { INFO_DEFAULT, INFO_ALL }; /* the smallest selection that includes a section */

static const struct {
    const char *title;
    enum info_set set;
} info_sections[INFO_SECTION_COUNT] = {
#define STAT_SECTION(id, title, set) [INFO_##id] = {title, INFO_##set},
#include "shards/server/admin/stats.def"
};

/* ---- section selection ---- */

static unsigned info_sections_of(enum info_set set) {
    unsigned sections = 0;
    for (unsigned s = 0; s < INFO_SECTION_COUNT; s++)
        if (info_sections[s].set <= set)
            sections |= 1u << s;
    return sections;
}

unsigned info_sections_named(struct bytes word) {
    if (bytes_is_word(word, "default"))
        return info_sections_of(INFO_DEFAULT);
    if (bytes_is_word(word, "all") || bytes_is_word(word, "everything"))
        return info_sections_of(INFO_ALL);
    for (unsigned s = 0; s < INFO_SECTION_COUNT; s++)
        if (bytes_is_word(word, info_sections[s].title))
            return 1u << s;
    return 0;
}

/* ---- printing ---- */

void info_put_human(struct buf *text, uint64_t bytes) {
    static const char units[] = "KMGTP";
    double n = (double)bytes;
    unsigned unit = 0;
    if (bytes < 1024) {
        buf_printf(text, "%" PRIu64 "B", bytes);
        return;
    }
    for (n /= 1024; n >= 1024 && unit < sizeof units - 2; unit++)
        n /= 1024;
    buf_printf(text, "%.2f%c", n, units[unit]);
}

/* Returns false if the section ends here. */
static bool info_put_field(struct info *info, const struct info_field *f, struct buf *text) {
    char number[NUM_DOUBLE_TEXT_MAX];
    if (f->kind != INFO_IS_LINES && f->kind != INFO_IS_END)
        buf_put_bytes(text, f->label);
    switch (f->kind) {
    case INFO_IS_TEXT: buf_put_bytes(text, bytes_cstr(f->text(info))); break;
    case INFO_IS_INT: buf_put(text, number, num_from_int(number, f->whole(info))); break;
    case INFO_IS_REAL:
        buf_put(text, number, num_fixed_format(number, (long double)f->real(info), f->decimals));
        break;
    case INFO_IS_HUMAN: info_put_human(text, f->bytes(info)); break;
    case INFO_IS_PERCENT: buf_printf(text, "%.2f%%", f->real(info)); break;
    case INFO_IS_LINES: f->lines(info, text); return true;
    case INFO_IS_END: return !f->whole(info);
    }
    BUF_PUT_LIT(text, "\r\n");
    return true;
}

void info_put_sections(struct info *info, unsigned sections, struct buf *text) {
    const unsigned of_sentinel = 1u << INFO_SERVER | 1u << INFO_TLS | 1u << INFO_CLIENTS | 1u << INFO_STATS |
                                 1u << INFO_CPU | 1u << INFO_SENTINEL;
    bool is_first = true;
    size_t begin[INFO_SECTION_COUNT] = {0},
           end[INFO_SECTION_COUNT] = {0}; /* the range that has a section's rows */
    for (size_t row = 0; row < COUNT_OF(info_fields); row++) {
        begin[info_fields[COUNT_OF(info_fields) - 1 - row].section] = COUNT_OF(info_fields) - 1 - row;
        end[info_fields[row].section] = row + 1;
    }
    sections &= info->server->sentinel ? of_sentinel : ~(1u << INFO_SENTINEL);
    for (unsigned s = 0; s < INFO_SECTION_COUNT; s++) {
        if (!(sections & (1u << s)))
            continue;
        if (!is_first)
            BUF_PUT_LIT(text, "\r\n");
        is_first = false;
        BUF_PUT_LIT(text, "# ");
        buf_put_bytes(text, bytes_cstr(info_sections[s].title));
        BUF_PUT_LIT(text, "\r\n");
        for (const struct info_field *f = info_fields + begin[s]; f < info_fields + end[s]; f++)
            if (f->section == s && !info_put_field(info, f, text))
                break;
    }
}
