/* metrics_text.c: converts the lines of a report into Prometheus series.
 *
 * The names, kinds, units and help texts come from stats.def and metrics.def, and the values from the report's
 * `name:value` lines. For example, the line `total_active_defrag_time:1500`, which stats.def describes as a counter in
 * milliseconds, becomes `basalt_active_defrag_time_seconds_total 1.5`.
 *
 *   I1  Only what those tables list is shown. An error code is the one text that clients can choose, and it is shown
 *       only if it consists of capital letters.
 *
 * Replicas, sentinels and the cluster are converted from their lines too, because typed accessors would only repeat
 * those. A redis_* series keeps redis_exporter's name even where `promtool check metrics` objects to it.
 *
 * Unlike in the exporter, redis_instance_info also has the label basalt_version, and redis_db_keys_cached is absent.
 * Execution times are exported in three forms, which makes 50 series for each command in use. */
#include "shards/server/metrics/metrics_text.h"

#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "shards/request/gate/gate.h"

#include <inttypes.h>
#include <stdio.h>

enum kind { GAUGE, COUNTER, HISTOGRAM, SUMMARY, UNTYPED };

/* How to make a series from lines of the report. metrics.def describes the fields, under METRIC_LINE. */
struct series {
    const char *line, *key, *name;
    enum kind kind;
    const char *unit, *labels, *help;
};

/* ---- reading the report ---- */

/* Returns what precedes the first separator, and leaves what follows it in *rest. */
static struct bytes cut(struct bytes *rest, char separator) {
    const char *found = rest->len ? memchr(rest->ptr, separator, rest->len) : NULL;
    struct bytes head = bytes_of(rest->ptr, found ? (size_t)(found - rest->ptr) : rest->len);
    *rest = found ? bytes_of(found + 1, rest->len - head.len - 1) : bytes_of("", 0);
    return head;
}

/* A line of the report. For `db3:keys=7`, the name is db3, the number 3 and the value keys=7. */
struct line {
    struct bytes name, number, value;
};

/* Advances *lines past the next line that is called `name`, with or without a number after it. */
static bool next_line(struct bytes *lines, struct bytes name, struct line *line_out) {
    while (lines->len) {
        struct bytes text = cut(lines, '\n');
        if (text.len <= name.len || memcmp(text.ptr, name.ptr, name.len) != 0)
            continue;
        size_t end = name.len;
        while (end < text.len && text.ptr[end] >= '0' && text.ptr[end] <= '9')
            end++;
        if (end == text.len || text.ptr[end] != ':')
            continue;
        line_out->number = bytes_of(text.ptr + name.len, end - name.len);
        line_out->name = cut(&text, ':');
        line_out->value = cut(&text, '\r');
        return true;
    }
    return false;
}

/* Finds the value of `key` in a list such as `keys=7,expires=0`. */
static bool find_key(struct bytes pairs, struct bytes key, struct bytes *value_out) {
    while (pairs.len) {
        *value_out = cut(&pairs, ',');
        if (bytes_equal(cut(value_out, '='), key))
            return true;
    }
    return false;
}

static bool has_suffix(struct bytes name, const char *suffix) {
    size_t len = strlen(suffix);
    return name.len >= len && memcmp(name.ptr + name.len - len, suffix, len) == 0;
}

/* Returns the value of a label. `source` is a key of the line, the name of another line, # or @ (metrics.def). */
static struct bytes label_value(struct bytes lines, const struct line *line, struct bytes source) {
    struct line other = {0};
    if (has_suffix(source, "#"))
        return line->number;
    if (bytes_is_word(source, "@"))
        return line->name;
    if (find_key(line->value, source, &other.value) || next_line(&lines, source, &other))
        return other.value;
    return BYTES_LIT("");
}

/* ---- writing ---- */

static const struct unit {
    const char *name; /* in stats.def */
    const char *suffix;
    double per_base_unit;
} units[] = {{"", "", 1},
             {"bytes", "_bytes", 1},
             {"s", "_seconds", 1},
             {"ms", "_seconds", MS_PER_S},
             {"us", "_seconds", US_PER_S}};

/* Returns the unit with this name. Returns NULL for rates and other units that Prometheus derives by itself; such
 * fields get no series. */
static const struct unit *find_unit(const char *name) {
    for (size_t i = 0; i < COUNT_OF(units); i++)
        if (strcmp(units[i].name, name) == 0)
            return &units[i];
    return NULL;
}

static void put_header(struct buf *text, const char *name, enum kind kind, const char *help) {
    static const char *const types[] = {"gauge", "counter", "histogram", "summary", "untyped"};
    buf_printf(text, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, types[kind]);
}

static void put_labels(struct buf *text, struct bytes lines, const struct line *line, struct bytes labels) {
    for (char opening = '{'; labels.len; opening = ',') {
        struct bytes source = cut(&labels, ' '), label = cut(&source, '=');
        struct bytes value = label_value(lines, line, source);
        buf_printf(text, "%c%.*s=\"", opening, (int)label.len, label.ptr);
        if (has_suffix(source, "#"))
            buf_put(text, source.ptr, source.len - 1);
        for (const char *c = value.ptr; c < value.ptr + value.len; c++)
            buf_put_char(text, *c >= ' ' && *c <= '~' && *c != '"' && *c != '\\' ? *c : '?');
        buf_put_bytes(text, labels.len ? BYTES_LIT("\"") : BYTES_LIT("\"}"));
    }
}

/* Appends a sample's value, converted to seconds or bytes. A status word counts as 1 if it is "ok" or "up", and as 0
 * otherwise. */
static void put_value(struct buf *text, struct bytes value, const struct unit *unit) {
    double number;
    if (!num_parse_double(value, &number))
        number = bytes_is_word(value, "ok") || bytes_is_word(value, "up");
    buf_printf(text, " %.16g\n", number / unit->per_base_unit);
}

static void put_series(struct buf *text, struct bytes lines, const struct series *series) {
    struct line line;
    bool has_header = false;
    for (struct bytes rest = lines; next_line(&rest, bytes_cstr(series->line), &line);) {
        struct bytes value = line.value;
        if (series->key[0] && !find_key(line.value, bytes_cstr(series->key), &value))
            continue;
        if (!has_header)
            put_header(text, series->name, series->kind, series->help);
        has_header = true;
        buf_put_bytes(text, bytes_cstr(series->name));
        put_labels(text, lines, &line, bytes_cstr(series->labels));
        put_value(text, value, find_unit(series->unit));
        if (!series->labels[0])
            return;
    }
}

/* ---- the rows of stats.def ---- */

enum field_id {
#define STAT_INT(section, field, unit, kind, source, help)            FIELD_##field,
#define STAT_REAL(section, field, decimals, unit, kind, source, help) FIELD_##field,
#include "shards/server/admin/stats.def"
    FIELD_COUNT
};

static const struct series fields[FIELD_COUNT] = {
#define STAT_INT(section, field, unit, kind, source, help) {#field, "", NULL, kind, unit, "", help},
#define STAT_REAL(section, field, decimals, unit, kind, source, help)                                        \
    {#field, "", NULL, kind, unit, "", help},
#include "shards/server/admin/stats.def"
};

static const struct renaming {
    const char *name;    /* NULL: derive_name makes the name */
    bool is_of_exporter; /* the series has the name, kind and unit that it has in redis_exporter */
    enum kind kind;      /* only with is_of_exporter */
} renamings[FIELD_COUNT] = {
#define METRIC_NAME(field, name)        [FIELD_##field] = {name, false, GAUGE},
#define METRIC_REDIS(field, name, kind) [FIELD_##field] = {name, true, kind},
#include "shards/server/metrics/metrics.def"
};

/* total_active_defrag_time, a counter in ms, becomes basalt_active_defrag_time_seconds_total. */
static void derive_name(const struct series *field, const struct unit *unit, char *name, size_t name_size) {
    static const char *const unit_words[] = {"_bytes",        "_in_seconds", "_seconds", "_sec",
                                             "_milliseconds", "_ms",         "_usec",    "_us"};
    struct bytes stem = bytes_cstr(field->line);
    if (field->kind == COUNTER && strncmp(stem.ptr, "total_", strlen("total_")) == 0)
        cut(&stem, '_');
    for (size_t i = 0; i < COUNT_OF(unit_words); i++)
        if (has_suffix(stem, unit_words[i]))
            stem.len -= strlen(unit_words[i]);
    snprintf(name, name_size, "basalt_%.*s%s%s", (int)stem.len, stem.ptr, unit->suffix,
             field->kind == COUNTER ? "_total" : "");
}

static void put_fields(struct buf *text, struct bytes lines) {
    for (unsigned f = 0; f < FIELD_COUNT; f++) {
        char name[128];
        struct series series = fields[f];
        if (renamings[f].is_of_exporter) {
            series.kind = renamings[f].kind;
            series.unit = "";
        }
        const struct unit *unit = find_unit(series.unit);
        if (!unit)
            continue;
        derive_name(&series, unit, name, sizeof name);
        series.name = renamings[f].name ? renamings[f].name : name;
        if (!renamings[f].name && series.kind == GAUGE && has_suffix(bytes_cstr(name), "_total"))
            series.kind = UNTYPED; /* that suffix is for counters */
        put_series(text, lines, &series);
    }
}

/* ---- commands and errors ---- */

static const char *command_name(unsigned id) {
    return command_get(id)->fullname;
}

static void put_commands(struct buf *text, const struct metrics_report *report) {
    static const char *const counters[][2] = {
        {"redis_commands_total", "Calls."},
        {"redis_commands_duration_seconds_total", "Time spent running the command."},
        {"redis_commands_rejected_calls_total", "Calls refused before they ran."},
        {"redis_commands_failed_calls_total", "Calls answered with an error."},
    };
    for (size_t i = 0; i < COUNT_OF(counters); i++) {
        put_header(text, counters[i][0], COUNTER, counters[i][1]);
        for (unsigned c = COMMAND_NONE + 1; c < command_id_end; c++) {
            const struct command_stats *s = &report->commands[c];
            double values[] = {(double)s->calls, (double)s->ticks / report->ticks_per_s, (double)s->rejected,
                               (double)s->failed};
            if (s->calls || s->rejected || s->failed)
                buf_printf(text, "%s{cmd=\"%s\"} %.16g\n", counters[i][0], command_name(c), values[i]);
        }
    }
}

/* A view of the commands' execution times. */
struct distribution {
    const char *name, *help;
    enum kind kind;
    double units_per_s;
    const double *points; /* the bounds of a histogram, or the percentiles of a summary */
    size_t point_count;
};

static void put_distribution(struct buf *text, const struct metrics_report *report,
                             const struct distribution *d) {
    double ticks_per_unit = report->ticks_per_s / d->units_per_s;
    put_header(text, d->name, d->kind, d->help);
    for (unsigned c = COMMAND_NONE + 1; c < command_id_end; c++) {
        const struct command_stats *s = &report->commands[c];
        if (!s->times)
            continue;
        const char *cmd = command_name(c);
        uint64_t count = histogram_count(s->times);
        for (const double *point = d->points; point < d->points + d->point_count; point++) {
            if (d->kind == SUMMARY)
                buf_printf(text, "%s{cmd=\"%s\",quantile=\"%g\"} %.3f\n", d->name, cmd, *point,
                           (double)histogram_percentile(s->times, *point) / ticks_per_unit);
            else
                buf_printf(text, "%s_bucket{cmd=\"%s\",le=\"%g\"} %" PRIu64 "\n", d->name, cmd, *point,
                           histogram_count_to(s->times, (uint64_t)(*point * ticks_per_unit)));
        }
        if (d->kind == HISTOGRAM)
            buf_printf(text, "%s_bucket{cmd=\"%s\",le=\"+Inf\"} %" PRIu64 "\n", d->name, cmd, count);
        buf_printf(text, "%s_sum{cmd=\"%s\"} %.16g\n", d->name, cmd, (double)s->ticks / ticks_per_unit);
        buf_printf(text, "%s_count{cmd=\"%s\"} %" PRIu64 "\n", d->name, cmd, count);
    }
}

static void put_histograms(struct buf *text, const struct metrics_report *report) {
    static const double bounds_s[] = {2.5e-7, 5e-7, 1e-6,   2.5e-6, 5e-6, 1e-5,   2.5e-5, 5e-5, 1e-4, 2.5e-4,
                                      5e-4,   1e-3, 2.5e-3, 5e-3,   1e-2, 2.5e-2, 0.1,    0.5,  2.5};
    /* These are the bucket bounds of LATENCY HISTOGRAM. */
    static const double bounds_us[] = {1,    2,    4,    8,    16,    33,    66,    132,    264,    528,
                                       1056, 2113, 4227, 8454, 16908, 33816, 67633, 135266, 270532, 541065};
    static const double percentiles[] = {50, 99, 99.9};
    static const struct distribution all[] = {
        {"basalt_command_duration_seconds", "Time spent running a command, on all shards together.",
         HISTOGRAM, 1, bounds_s, COUNT_OF(bounds_s)},
        {"redis_commands_latencies_usec", "Time spent running a command.", HISTOGRAM, US_PER_S, bounds_us,
         COUNT_OF(bounds_us)},
        {"redis_latency_percentiles_usec", "Time spent running a command, since the statistics were reset.",
         SUMMARY, US_PER_S, percentiles, COUNT_OF(percentiles)},
    };
    for (size_t i = 0; i < COUNT_OF(all); i++)
        put_distribution(text, report, &all[i]);
}

static void put_errors(struct buf *text, const struct metrics_report *report) {
    static const char name[] = "redis_errors_total";
    uint64_t others = 0;
    put_header(text, name, COUNTER, "Error replies, by their first word.");
    for (const struct error_stats *e = report->errors; e < report->errors + report->error_count; e++) {
        if (e->code[strspn(e->code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ")] == '\0') /* I1 */
            buf_printf(text, "%s{err=\"%s\"} %" PRIu64 "\n", name, e->code, e->count);
        else
            others += e->count;
    }
    buf_printf(text, "%s{err=\"other\"} %" PRIu64 "\n", name, others);
}

void metrics_text_put(const struct metrics_report *report, struct buf *text) {
    static const struct series more[] = {
#define METRIC_LINE(line, key, name, kind, unit, labels, help) {line, key, name, kind, unit, labels, help},
#include "shards/server/metrics/metrics.def"
    };
    put_fields(text, buf_bytes(&report->lines));
    for (size_t i = 0; i < COUNT_OF(more); i++)
        put_series(text, buf_bytes(&report->lines), &more[i]);
    put_commands(text, report);
    put_histograms(text, report);
    put_errors(text, report);
}
