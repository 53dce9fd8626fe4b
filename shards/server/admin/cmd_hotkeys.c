/* cmd_hotkeys.c: HOTKEYS, with the options, errors and reply fields of Redis 8.8. The subcommands run on shard 0.
 *
 * A *session* lasts from HOTKEYS START to HOTKEYS RESET. Each shard has a copy of the session's options, and tracks its
 * own heaviest keys (shards/request/stats/hotkeys.h). START, STOP and RESET send a new version of the session to all
 * shards. GET merges their heaviest keys.
 *
 * Each shard's part of a command such as MGET counts as a command of its own. Inside MULTI, each command counts with
 * its own reply. */
#include "core/base/mem.h"
#include "core/handlers/cmd.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/slots/slots.h"
#include "shards/request/stats/hotkeys.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"

enum {
    KEY_COUNT_DEFAULT = 10,
    KEY_COUNT_MAX = 64,
    DURATION_S_MAX = 1000000,
    /* The keys that each shard contributes to GET. This is more than a reply holds, because a key's weight may be
     * spread over several shards: a command on lent keys counts on the shard that runs it. */
    CANDIDATES_MAX = 2 * KEY_COUNT_MAX,
};

/* ---- the session ---- */

static struct hotkeys_session current_session(struct shard *shard) {
    if (hotkeys_expire(shard))
        stats_configure(shard);
    return shard->stats->hotkeys ? shard->stats->hotkeys->session : (struct hotkeys_session){0};
}

static void install_session(struct shard *shard, const void *session, [[maybe_unused]] void *result) {
    hotkeys_install(shard, session);
    stats_configure(shard);
}

static void reply_installed([[maybe_unused]] struct shard *shard,
                            [[maybe_unused]] struct scatter_gather *gather, struct resp_out *out) {
    resp_ok(out);
}

static void scatter_session(struct exec *x, const struct scatter_gather_ops *ops,
                            const struct hotkeys_session *session) {
    struct hotkeys_session *copy = mem_alloc_uncounted(sizeof *copy);
    *copy = *session;
    scatter_gather_start(x, ops, copy);
}

/* Sets the state of the session and sends it to all shards. The reply follows once every shard has it. */
static void change_session(struct exec *x, struct hotkeys_session *session, enum hotkeys_state state) {
    static const struct scatter_gather_ops ops = {
        .collect = install_session, .finish = reply_installed, .free_input = mem_free};
    session->state = state;
    session->version++;
    install_session(x->host, session, NULL);
    scatter_session(x, &ops, session);
}

/* ---- START ---- */

static bool refuse(struct exec *x, const char *why) {
    resp_errorf(x->out, "ERR %s", why);
    return false;
}

/* Parses the METRICS option at argv[*at], and advances *at past it. Returns false after replying with an error. */
static bool parse_metrics(struct exec *x, int *at, struct hotkeys_session *session) {
    static const char *const names[HOTKEYS_METRICS] = {"CPU", "NET"};
    int64_t count;
    if (x->argc < *at + 2 || !bytes_is_word(x->argv[*at], "metrics"))
        return refuse(x, "METRICS parameter is required");
    if (!num_parse_range(x->argv[*at + 1], 1, HOTKEYS_METRICS, &count))
        return refuse(x, "METRICS count must be > 0 and <= 2");
    if ((*at += 2) + count > x->argc)
        return refuse(x, "METRICS count does not match number of metric types provided");
    for (; count > 0; count--, ++*at) {
        for (int metric = 0; metric < HOTKEYS_METRICS; metric++) {
            if (!bytes_equal_nocase(x->argv[*at], bytes_cstr(names[metric])))
                continue;
            if (session->has_metric[metric]) {
                resp_errorf(x->out, "ERR METRICS %s defined more than once!", names[metric]);
                return false;
            }
            session->has_metric[metric] = true;
        }
    }
    return session->has_metric[HOTKEYS_CPU] || session->has_metric[HOTKEYS_NET] ||
           refuse(x, "METRICS no valid metrics passed. Supported: CPU|NET");
}

/* Parses the SLOTS option at argv[*at], and advances *at past it. Returns false after replying with an error. */
static bool parse_slots(struct exec *x, int *at, struct hotkeys_session *session) {
    const struct shard *shard = x->host;
    int64_t count;
    if (!shard->slots)
        return refuse(x, "SLOTS parameter cannot be used in non-cluster mode");
    if (session->has_slots)
        return refuse(x, "SLOTS parameter already specified");
    if (!num_parse_range(x->argv[*at + 1], 1, KEYHASH_SLOT_COUNT, &count))
        return refuse(x, "SLOTS count must be between 1 and 16384");
    if ((*at += 2) + count > x->argc)
        return refuse(x, "not enough slot numbers provided");
    for (unsigned slot; count > 0; count--, ++*at) {
        if (!slot_parse(x->argv[*at], &slot))
            return refuse(x, "Invalid or out of range slot");
        if (!cluster_view_holds(slots_view(shard), slot)) {
            resp_errorf(x->out, "ERR slot %u not handled by this node", slot);
            return false;
        }
        if (slot_set_has(&session->slots, slot))
            return refuse(x, "duplicate slot number");
        slot_set_add(&session->slots, slot);
    }
    session->has_slots = true;
    return true;
}

static bool parse_option(struct exec *x, int *at, struct hotkeys_session *session) {
    const struct {
        const char *name;
        int64_t *value;
        int64_t max;
        const char *error;
    } numbers[] = {
        {"count", &session->key_count, KEY_COUNT_MAX, "COUNT must be between 1 and 64"},
        {"duration", &session->duration_s, DURATION_S_MAX, "DURATION must be between 1 and 1000000"},
        {"sample", &session->sample_ratio, INT32_MAX, "SAMPLE ratio must be positive"},
    };
    if (*at + 1 == x->argc)
        return refuse(x, "syntax error");
    if (bytes_is_word(x->argv[*at], "slots"))
        return parse_slots(x, at, session);
    for (size_t i = 0; i < COUNT_OF(numbers); i++) {
        if (!bytes_is_word(x->argv[*at], numbers[i].name))
            continue;
        *at += 2;
        return num_parse_range(x->argv[*at - 1], 1, numbers[i].max, numbers[i].value) ||
               refuse(x, numbers[i].error);
    }
    return refuse(x, "syntax error");
}

void cmd_hotkeys_start(struct exec *x) {
    struct hotkeys_session before = current_session(x->host);
    struct hotkeys_session session = {.number = before.number + 1,
                                      .version = before.version,
                                      .key_count = KEY_COUNT_DEFAULT,
                                      .sample_ratio = 1,
                                      .begun = hotkeys_read_times(x->host)};
    int at = 2;
    bool is_valid = before.state == HOTKEYS_TRACKING
                        ? refuse(x, "hotkey tracking session already in progress")
                        : parse_metrics(x, &at, &session);
    while (is_valid && at < x->argc)
        is_valid = parse_option(x, &at, &session);
    if (is_valid)
        change_session(x, &session, HOTKEYS_TRACKING);
}

/* ---- STOP and RESET ---- */

void cmd_hotkeys_stop(struct exec *x) {
    struct hotkeys_session session = current_session(x->host);
    session.ended = hotkeys_read_times(x->host);
    if (session.state == HOTKEYS_TRACKING)
        change_session(x, &session, HOTKEYS_STOPPED);
    else
        resp_null(x->out);
}

void cmd_hotkeys_reset(struct exec *x) {
    struct hotkeys_session session = current_session(x->host);
    if (session.state == HOTKEYS_TRACKING)
        refuse(x, "hotkey tracking session in progress, stop tracking first");
    else
        change_session(x, &session, HOTKEYS_NONE);
}

/* ---- GET ---- */

struct result {
    struct hotkeys_totals totals;
    struct top_k *keys[HOTKEYS_METRICS]; /* the shard's heaviest keys by each metric; NULL: none */
};

static void add_candidates(struct top_k *to, const struct top_k *from) {
    struct top_k_item items[CANDIDATES_MAX];
    for (unsigned i = top_k_list(from, CANDIDATES_MAX, items); i-- > 0;)
        top_k_add(to, items[i]);
}

static void collect_result(struct shard *shard, const void *input, void *result_out) {
    const struct hotkeys_session *session = input;
    struct result *result = result_out;
    install_session(shard, session, NULL);
    const struct hotkeys *hotkeys = shard->stats->hotkeys;
    if (hotkeys->session.number != session->number)
        return;
    result->totals = hotkeys->totals;
    for (int metric = 0; metric < HOTKEYS_METRICS; metric++)
        if (hotkeys->keys[metric])
            add_candidates(result->keys[metric] = top_k_new(CANDIDATES_MAX), hotkeys->keys[metric]);
}

/* Gives the sum of the shards' results, and frees their keys. */
static struct result merge_results(const struct scatter_gather *gather) {
    struct result sum = {0};
    for (int metric = 0; metric < HOTKEYS_METRICS; metric++) {
        sum.keys[metric] = top_k_new(scatter_gather_count(gather) * CANDIDATES_MAX);
        for (unsigned s = 0; s < scatter_gather_count(gather); s++) {
            const struct result *result = scatter_gather_result(gather, s);
            sum.totals.all[metric] += result->totals.all[metric];
            sum.totals.selected[metric] += result->totals.selected[metric];
            sum.totals.sampled[metric] += result->totals.sampled[metric];
            if (result->keys[metric])
                add_candidates(sum.keys[metric], result->keys[metric]);
            top_k_free(result->keys[metric]);
        }
    }
    return sum;
}

/* Writes the selected slots, or else all slots of this node, as an array of ranges [first, last] or [slot]. */
static void put_slots(const struct shard *shard, const struct hotkeys_session *session,
                      struct resp_out *out) {
    struct slot_set slots = session->slots;
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT && !session->has_slots; slot++)
        if (!shard->slots || cluster_view_holds(slots_view(shard), slot))
            slot_set_add(&slots, slot);
    size_t mark = resp_defer(out), count = 0;
    for (unsigned first = slot_set_next(&slots, 0); first < KEYHASH_SLOT_COUNT; count++) {
        unsigned last = slot_set_range_last(&slots, first);
        resp_array(out, first == last ? 1 : 2);
        resp_int(out, first);
        if (first != last)
            resp_int(out, last);
        first = slot_set_next(&slots, last + 1);
    }
    resp_defer_array(out, mark, count);
}

static int64_t scaled(uint64_t amount, double per_unit) {
    return (int64_t)((double)amount / per_unit + 0.5);
}

static void put_keys(const struct top_k *keys, unsigned count_max, double per_unit, struct resp_out *out) {
    struct top_k_item items[KEY_COUNT_MAX];
    unsigned count = top_k_list(keys, count_max, items);
    resp_array(out, 2 * (size_t)count);
    for (unsigned i = 0; i < count; i++) {
        resp_bulk(out, items[i].name);
        resp_int(out, scaled(items[i].weight, per_unit));
    }
}

/* Writes the numeric fields of HOTKEYS GET, and returns how many there are. */
static size_t put_numbers(const struct shard *shard, const struct hotkeys_session *s,
                          const struct hotkeys_totals *t, struct resp_out *out) {
    struct hotkeys_times end = s->state == HOTKEYS_TRACKING ? hotkeys_read_times(shard) : s->ended;
    double per_us = shard->server->ticks_per_us;
    bool has_samples = s->has_slots && s->sample_ratio > 1;
    const struct {
        bool is_shown;
        const char *name;
        int64_t value;
    } fields[] = {
        {has_samples, "sampled-commands-selected-slots-us", scaled(t->sampled[HOTKEYS_CPU], per_us)},
        {s->has_slots, "all-commands-selected-slots-us", scaled(t->selected[HOTKEYS_CPU], per_us)},
        {true, "all-commands-all-slots-us", scaled(t->all[HOTKEYS_CPU], per_us)},
        {has_samples, "net-bytes-sampled-commands-selected-slots", (int64_t)t->sampled[HOTKEYS_NET]},
        {s->has_slots, "net-bytes-all-commands-selected-slots", (int64_t)t->selected[HOTKEYS_NET]},
        {true, "net-bytes-all-commands-all-slots", (int64_t)t->all[HOTKEYS_NET]},
        {true, "collection-start-time-unix-ms", s->begun.unix_ms},
        {true, "collection-duration-ms", end.monotonic_ms - s->begun.monotonic_ms},
        {s->has_metric[HOTKEYS_CPU], "total-cpu-time-user-ms", end.user_ms - s->begun.user_ms},
        {s->has_metric[HOTKEYS_CPU], "total-cpu-time-sys-ms", end.sys_ms - s->begun.sys_ms},
        {s->has_metric[HOTKEYS_NET], "total-net-bytes", (int64_t)t->sampled[HOTKEYS_NET]},
    };
    size_t count = 0;
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        if (!fields[i].is_shown)
            continue;
        resp_bulk_cstr(out, fields[i].name);
        resp_int(out, fields[i].value);
        count++;
    }
    return count;
}

static void reply_results(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    static const char *const lists[HOTKEYS_METRICS] = {"by-cpu-time-us", "by-net-bytes"};
    const struct hotkeys_session *session = scatter_gather_input(gather);
    struct result sum = merge_results(gather);
    resp_array(out, 1);
    size_t mark = resp_defer(out);
    resp_bulk_cstr(out, "tracking-active");
    resp_int(out, session->state == HOTKEYS_TRACKING);
    resp_bulk_cstr(out, "sample-ratio");
    resp_int(out, session->sample_ratio);
    resp_bulk_cstr(out, "selected-slots");
    put_slots(shard, session, out);
    size_t count = 3 + put_numbers(shard, session, &sum.totals, out);
    for (int metric = 0; metric < HOTKEYS_METRICS; metric++) {
        if (session->has_metric[metric]) {
            resp_bulk_cstr(out, lists[metric]);
            put_keys(sum.keys[metric], (unsigned)session->key_count,
                     metric == HOTKEYS_CPU ? shard->server->ticks_per_us : 1, out);
            count++;
        }
        top_k_free(sum.keys[metric]);
    }
    resp_defer_map(out, mark, count);
}

void cmd_hotkeys_get(struct exec *x) {
    static const struct scatter_gather_ops ops = {.result_bytes = sizeof(struct result),
                                                  .collect = collect_result,
                                                  .finish = reply_results,
                                                  .is_report = true,
                                                  .free_input = mem_free};
    struct hotkeys_session session = current_session(x->host);
    if (session.state == HOTKEYS_NONE)
        resp_null(x->out);
    else
        scatter_session(x, &ops, &session);
}

void cmd_hotkeys_help(struct exec *x) {
    static const char *const lines[] = {
        "START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>]",
        "      [SLOTS <count> <slot> ...]",
        "    Find the <k> keys (10 by default) that use the most CPU time or network bytes.",
        "    SAMPLE looks at one command in <ratio>. SLOTS needs cluster mode.",
        "STOP",
        "    Stop tracking and keep the results.",
        "GET",
        "    Show the results so far.",
        "RESET",
        "    Discard the results of a stopped session.",
    };
    cmd_reply_help(x, "HOTKEYS", lines, COUNT_OF(lines));
}
