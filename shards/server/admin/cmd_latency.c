/* cmd_latency.c: LATENCY: merges the latency events and command histograms of all shards. */
#include "core/base/histogram.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/command/command_id.h"
#include "core/handlers/cmd.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/stats/latency.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/info_request.h"
#include "shards/server/admin/latency_graph.h"

/* ---- the events ---- */

static void latency_collect(struct shard *shard, const void *input, void *result) {
    (void)input;
    struct latency *copy = result;
    for (unsigned e = 0; e < LATENCY_EVENT_COUNT; e++) {
        if (!shard->latency->of[e])
            continue;
        copy->of[e] = mem_alloc(sizeof *copy->of[e]);
        memcpy(copy->of[e], shard->latency->of[e], sizeof *copy->of[e]);
    }
}

/* Merges all results into the first, which is returned, and frees the others. */
static struct latency *latency_join(const struct scatter_gather *gather) {
    struct latency *sum = scatter_gather_result(gather, 0);
    for (unsigned s = 1; s < scatter_gather_count(gather); s++) {
        struct latency *other = scatter_gather_result(gather, s);
        for (unsigned e = 0; e < LATENCY_EVENT_COUNT; e++) {
            if (!sum->of[e]) {
                sum->of[e] = other->of[e];
                other->of[e] = NULL;
            } else if (other->of[e]) {
                latency_merge(sum->of[e], other->of[e]);
            }
        }
        latency_deinit(other);
    }
    return sum;
}

/* The event with this name; LATENCY_EVENT_COUNT if there is none. */
static enum latency_event latency_find(struct bytes name) {
    enum latency_event e = 0;
    while (e < LATENCY_EVENT_COUNT && !bytes_is_word(name, latency_event_name(e)))
        e++;
    return e;
}

static const struct latency_series *latency_series_of(const struct latency *latency, struct bytes name) {
    enum latency_event e = latency_find(name);
    return e < LATENCY_EVENT_COUNT ? latency->of[e] : NULL;
}

static void latency_latest(const struct latency *latency, struct resp_out *out) {
    size_t mark = resp_defer(out);
    size_t count = 0;
    for (unsigned e = 0; e < LATENCY_EVENT_COUNT; e++) {
        const struct latency_series *series = latency->of[e];
        if (!series)
            continue;
        const struct latency_sample *last = &series->samples[series->count - 1];
        resp_array(out, 4);
        resp_bulk_cstr(out, latency_event_name((enum latency_event)e));
        resp_int(out, last->unix_s);
        resp_int(out, (int64_t)last->ms);
        resp_int(out, (int64_t)series->worst_ms);
        count++;
    }
    resp_defer_array(out, mark, count);
}

static void latency_history(const struct latency_series *series, struct resp_out *out) {
    resp_array(out, series ? series->count : 0);
    for (unsigned i = 0; series && i < series->count; i++) {
        resp_array(out, 2);
        resp_int(out, series->samples[i].unix_s);
        resp_int(out, (int64_t)series->samples[i].ms);
    }
}

static void latency_graph(const struct latency_series *series, const struct request *r, int64_t now_s,
                          struct resp_out *out) {
    if (!series) {
        resp_errorf(out, "ERR No samples available for event '%.*s'", (int)r->argv[2].len, r->argv[2].ptr);
        return;
    }
    struct buf text;
    buf_init(&text);
    latency_graph_draw(latency_event_name(latency_find(r->argv[2])), series, now_s, &text);
    resp_verbatim(out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

static void latency_doctor(const struct latency *latency, const struct config *config, struct resp_out *out) {
    struct buf text;
    buf_init(&text);
    latency_doctor_write(latency, config, &text);
    resp_verbatim(out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

static void latency_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    const struct request *r = scatter_gather_request(gather);
    struct latency *latency = latency_join(gather);
    const struct latency_series *series = r->argc > 2 ? latency_series_of(latency, r->argv[2]) : NULL;
    if (r->command->id == COMMAND_LATENCY_LATEST)
        latency_latest(latency, out);
    else if (r->command->id == COMMAND_LATENCY_HISTORY)
        latency_history(series, out);
    else if (r->command->id == COMMAND_LATENCY_GRAPH)
        latency_graph(series, r, shard->engine.now_ms / MS_PER_S, out);
    else
        latency_doctor(latency, shard->engine.config, out);
    latency_deinit(latency);
}

static const struct scatter_gather_ops latency_ops = {.result_bytes = sizeof(struct latency),
                                                      .collect = latency_collect,
                                                      .finish = latency_finish,
                                                      .is_report = true};

void cmd_latency_latest(struct exec *x) {
    scatter_gather_start(x, &latency_ops, NULL);
}

void cmd_latency_history(struct exec *x) {
    scatter_gather_start(x, &latency_ops, NULL);
}

void cmd_latency_graph(struct exec *x) {
    scatter_gather_start(x, &latency_ops, NULL);
}

void cmd_latency_doctor(struct exec *x) {
    scatter_gather_start(x, &latency_ops, NULL);
}

/* ---- RESET ---- */

/* Resets the shard's events in the bit mask `input`. The result is a bit mask of the events that had samples. */
static void latency_reset_collect(struct shard *shard, const void *input, void *result) {
    unsigned wanted = *(const unsigned *)input;
    unsigned *reset_mask = result;
    for (unsigned e = 0; e < LATENCY_EVENT_COUNT; e++)
        if ((wanted & (1u << e)) && latency_reset(shard->latency, (enum latency_event)e))
            *reset_mask |= 1u << e;
}

static void latency_reset_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    (void)shard;
    unsigned reset_mask = 0;
    for (unsigned s = 0; s < scatter_gather_count(gather); s++)
        reset_mask |= *(const unsigned *)scatter_gather_result(gather, s);
    resp_int(out, __builtin_popcount(reset_mask));
}

static const struct scatter_gather_ops latency_reset_ops = {
    .result_bytes = sizeof(unsigned),
    .collect = latency_reset_collect,
    .finish = latency_reset_finish,
    .free_input = mem_free,
};

void cmd_latency_reset(struct exec *x) {
    unsigned *wanted = mem_alloc_uncounted(sizeof *wanted);
    *wanted = x->argc == 2 ? (1u << LATENCY_EVENT_COUNT) - 1 : 0;
    for (int i = 2; i < x->argc; i++) {
        enum latency_event e = latency_find(x->argv[i]);
        if (e < LATENCY_EVENT_COUNT)
            *wanted |= 1u << e;
    }
    scatter_gather_start(x, &latency_reset_ops, wanted);
}

/* ---- HISTOGRAM ---- */

/* Bucket bounds double from 1024 ns. Each is 1/128 higher, to match Redis's histograms with two significant digits. */
enum { HISTOGRAM_STEPS = 21, HISTOGRAM_FIRST_NS = 1024 };

/* Writes one command's call count and cumulative counts for 1, 2, 4 ... microseconds, omitting empty buckets.
 * Returns false and writes nothing if it was never called. */
static bool latency_histogram_put(const struct histogram *sum, double ticks_per_us, unsigned c,
                                  struct resp_out *out) {
    uint64_t calls = sum ? histogram_count(sum) : 0;
    if (calls == 0)
        return false;
    resp_bulk_cstr(out, command_get((enum command_id)c)->fullname);
    resp_map(out, 2);
    resp_bulk_cstr(out, "calls");
    resp_int(out, (int64_t)calls);
    resp_bulk_cstr(out, "histogram_usec");
    size_t mark = resp_defer(out);
    size_t steps = 0;
    uint64_t before = 0;
    for (unsigned step = 0; step < HISTOGRAM_STEPS; step++) {
        bool is_last = step == HISTOGRAM_STEPS - 1;
        uint64_t limit_ns = (uint64_t)HISTOGRAM_FIRST_NS << step;
        limit_ns += is_last ? 0 : limit_ns / 128;
        uint64_t limit = is_last ? UINT64_MAX : (uint64_t)((double)limit_ns / NS_PER_US * ticks_per_us);
        uint64_t count = histogram_count_to(sum, limit);
        if (count == before)
            continue;
        resp_int(out, (int64_t)(limit_ns / NS_PER_US));
        resp_int(out, (int64_t)count);
        before = count;
        steps++;
    }
    resp_defer_map(out, mark, steps);
    return true;
}

/* True if LATENCY HISTOGRAM asks for the command with the ID `c`. The name of a container, such as CONFIG, selects all
 * its subcommands. */
static bool latency_histogram_is_wanted(const struct request *r, unsigned c) {
    if (r->argc == 2)
        return true;
    for (int i = 2; i < r->argc; i++) {
        const struct command *named = command_find_name(r->argv[i]);
        if (named && (named->id == c || named->id == command_get((enum command_id)c)->parent))
            return true;
    }
    return false;
}

static void latency_histogram_reply(struct info *info, const struct request *r, struct resp_out *out) {
    size_t mark = resp_defer(out);
    size_t count = 0;
    for (unsigned c = COMMAND_NONE + 1; c < COMMAND_COUNT; c++)
        if (latency_histogram_is_wanted(r, c))
            count += latency_histogram_put(info->calls.commands[c].times, info->server->ticks_per_us, c, out);
    resp_defer_map(out, mark, count);
}

void cmd_latency_histogram(struct exec *x) {
    info_request_run(x, (struct info_query){.sections = 1u << INFO_LATENCYSTATS}, latency_histogram_reply);
}

void cmd_latency_help(struct exec *x) {
    static const char *const lines[] = {
        "DOCTOR",
        "    Analyze the recorded latency spikes.",
        "GRAPH <event>",
        "    Plot the latency spikes of an event.",
        "HISTOGRAM [<command> ...]",
        "    Show cumulative latency histograms per command, in microseconds.",
        "HISTORY <event>",
        "    List the latency spikes of an event: time and milliseconds.",
        "LATEST",
        "    Show the last and the highest spike of each event.",
        "RESET [<event> ...]",
        "    Delete the samples of the given events, or of all events.",
    };
    cmd_reply_help(x, "LATENCY", lines, COUNT_OF(lines));
}
