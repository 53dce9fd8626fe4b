/* status_sample.c: subtracts the counters and histograms of two reports.
 *
 *   I1  Every name comes from status.def, the command table or the server's own error codes, never from a client or
 *       from rename-command, so none needs escaping or holds data.
 *
 * Any other error code may have been chosen by a script, and counts as `other`. With `latency-tracking no` there are
 * no histograms, so a command's longest run is its mean in the sample, and the page shows the highest of those
 * means. */
#include "shards/server/metrics/status_sample.h"

#include "core/base/mem.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/network.h"
#include "shards/request/gate/gate.h"
#include "shards/request/stats/error_codes.h"

enum { TOP_COMMANDS = 5 };

struct command_change {
    unsigned id;
    double rate, mean_s, longest_s;
    bool is_shown;
};

static uint64_t bucket_count(const struct histogram *h, unsigned bucket) {
    return h && bucket >= h->first && bucket < h->end ? h->counts[bucket - h->first] : 0;
}

/* Adds to `all` the values that the histogram `now` has gained since `before`, which may be NULL. Returns the upper
 * bound of the largest new value, or 0 if there is none. */
static uint64_t add_gained(struct histogram *all, const struct histogram *before,
                           const struct histogram *now) {
    uint64_t largest = 0;
    for (unsigned b = now->first; b < now->end; b++) {
        if (bucket_count(now, b) <= bucket_count(before, b))
            continue;
        all->counts[b] += bucket_count(now, b) - bucket_count(before, b);
        largest = histogram_bucket_end(now->precision, b);
    }
    return largest;
}

/* Marks the TOP_COMMANDS commands with the highest rate as shown or, with `is_by_time`, those with the longest run. */
static void show_top(struct command_change *changes, unsigned count, bool is_by_time) {
    for (unsigned i = 0; i < count; i++) {
        unsigned above = 0;
        for (unsigned j = 0; j < count && above < TOP_COMMANDS; j++) {
            double lead =
                is_by_time ? changes[j].longest_s - changes[i].longest_s : changes[j].rate - changes[i].rate;
            above += lead > 0 || (lead == 0 && j < i);
        }
        changes[i].is_shown |= above < TOP_COMMANDS;
    }
}

static void put_command_rates(const struct metrics_report *before, const struct metrics_report *now,
                              double seconds, struct buf *json) {
    struct command_change *changes = mem_alloc(command_id_end * sizeof *changes);
    struct histogram *all = histogram_new(STATS_PRECISION);
    unsigned count = 0;
    for (unsigned c = COMMAND_NONE + 1; c < command_id_end; c++) {
        const struct command_stats *a = &before->commands[c], *b = &now->commands[c];
        /* A command that runs on several shards is counted when its first part runs, and timed when its last part has
         * run. So an interval may have its time without its call. */
        uint64_t longest = b->times ? add_gained(all, a->times, b->times) : 0;
        if (b->calls <= a->calls && longest == 0)
            continue;
        double calls = b->calls > a->calls ? (double)(b->calls - a->calls) : 1;
        double mean_s = status_sample_rate((double)a->ticks, (double)b->ticks, calls) / now->ticks_per_s;
        changes[count++] = (struct command_change){
            c, calls / seconds, mean_s, longest ? (double)longest / now->ticks_per_s : mean_s, false};
    }
    if (histogram_count(all) != 0)
        buf_printf(json, ",\"p99\":%.3g", (double)histogram_percentile(all, 99) / now->ticks_per_s);
    show_top(changes, count, false);
    show_top(changes, count, true);
    BUF_PUT_LIT(json, ",\"calls\":{");
    const char *comma = "";
    for (const struct command_change *c = changes; c < changes + count; c++) {
        if (!c->is_shown)
            continue;
        buf_printf(json, "%s\"%s\":[%.6g,%.3g,%.3g]", comma, command_get(c->id)->fullname, c->rate, c->mean_s,
                   c->longest_s); /* I1 */
        comma = ",";
    }
    buf_put_char(json, '}');
    mem_free(all);
    mem_free(changes);
}

uint64_t status_sample_errors(const struct metrics_report *report, const char *code) {
    uint64_t count = 0;
    for (unsigned e = 0; e < report->error_count; e++)
        count += !code || strcmp(report->errors[e].code, code) == 0 ? report->errors[e].count : 0;
    return count;
}

static void put_codes(const struct metrics_report *before, const struct metrics_report *now, double seconds,
                      struct buf *json) {
    uint64_t others_before = status_sample_errors(before, NULL), others = status_sample_errors(now, NULL);
    BUF_PUT_LIT(json, ",\"codes\":{");
    for (const struct error_stats *e = now->errors; e < now->errors + now->error_count; e++) {
        if (!error_codes_is_own(bytes_cstr(e->code))) /* I1 */
            continue;
        uint64_t count_before = status_sample_errors(before, e->code);
        others_before -= count_before;
        others -= e->count;
        if (e->count > count_before)
            buf_printf(json, "\"%s\":%.6g,", e->code, (double)(e->count - count_before) / seconds);
    }
    buf_printf(json, "\"other\":%.6g}", status_sample_rate((double)others_before, (double)others, seconds));
}

void status_sample_put(const struct metrics_report *before, const struct metrics_report *now, double seconds,
                       struct buf *json) {
    static const struct {
        const char *name;
        bool is_counter;
    } figures[] = {
#define FIGURE(name, is_counter, value) {#name, is_counter},
#include "shards/server/metrics/status.def"
    };
    for (unsigned f = 0; f < STATUS_FIGURE_COUNT; f++) {
        double a = before->figures.values[f], b = now->figures.values[f];
        if (figures[f].is_counter)
            buf_printf(json, ",\"%s\":%.6g", figures[f].name, status_sample_rate(a, b, seconds));
        else
            buf_printf(json, ",\"%s\":%.0f", figures[f].name, b);
    }
    put_command_rates(before, now, seconds, json);
    put_codes(before, now, seconds, json);
}
