/* status_history.c: keeps a ring of 600 samples, one per second, each stored as its JSON text.
 *
 * The shards are probed every 100 ms (metrics_probe.h), and every tenth time a sample is added. The sample holds the
 * waits of those probes, and the rates between two reports. A report is requested at the ninth time, so that it is
 * fresh for the sample. While a shard is stuck no report arrives, and samples hold only the waits. The next report then
 * covers the whole gap.
 *
 * The page dims the figures that need a stuck shard. The commands per shard are an average over about five seconds.
 * Run times come from histograms, and can be up to 6 % too high. A sample has only its slowest and most frequent
 * commands, so the calls of others can be too low.
 *
 *   I1  `base` is the report of the last complete sample, and `next` is a later report or NULL.
 *   I2  A refusal (status.def) is shown only while reports confirm it, so an old refusal cannot hide why the reports
 *       have stopped. */
#include "shards/server/metrics/status_history.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/network.h"
#include "core/io/io_system.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/server/metrics/metrics_probe.h"
#include "shards/server/metrics/status_sample.h"
#include "shards/server/prefixes/prefix_status.h"
#include "shards/storage/health/health.h"
#include "shards/storage/persistence/disk_stall.h"

#include <inttypes.h>
#include <limits.h>
#include <math.h>
#include <unistd.h>

enum {
    SAMPLES_MAX = 600,
    PROBE_PERIOD_MS = 100,
    PROBES_PER_SAMPLE = 10,
    REFUSAL_MS = 3000, /* one report confirms a refusal for this long */
    SHARD_AVERAGE_S = 5,
};

#define INTERVAL_S_MIN 0.05 /* rates over less time are noise */

struct sample {
    int64_t t; /* milliseconds since the history began */
    struct buf json;
};

struct status_history {
    const struct server *server;
    struct metrics_probes *probes;
    int64_t started_ms, next_probe_ms;
    uint64_t probe_count, sample_count;
    bool wants_report;
    struct metrics_report *base, *next;
    int64_t refused_until_ms[STATUS_REFUSAL_COUNT];
    double averaged_s; /* the time that `shards` covers, up to SHARD_AVERAGE_S */
    struct {
        double commands, cpu;
    } shards[SHARDS_MAX];
    struct sample samples[SAMPLES_MAX];
};

struct status_history *status_history_new(struct server *server, int64_t now_ms) {
    struct status_history *history = mem_zalloc(sizeof *history);
    history->server = server;
    history->probes = metrics_probe_new(server);
    history->started_ms = history->next_probe_ms = now_ms;
    history->wants_report = true;
    return history;
}

void status_history_free(struct status_history *history, struct shard *shard) {
    metrics_probe_free(history->probes, shard);
    metrics_report_free(history->base);
    metrics_report_free(history->next);
    for (unsigned i = 0; i < SAMPLES_MAX; i++)
        buf_deinit(&history->samples[i].json);
    mem_free(history);
}

/* ---- sampling ---- */

bool status_history_wants_report(const struct status_history *history) {
    return history->wants_report;
}

void status_history_add_report(struct status_history *history, struct metrics_report *report,
                               int64_t asked_ms) {
    /* A report that has waited for a stuck shard has old numbers from the other shards, so another is needed. */
    history->wants_report = history->next_probe_ms - asked_ms > PROBE_PERIOD_MS * PROBES_PER_SAMPLE;
    struct metrics_report **place = history->base ? &history->next : &history->base; /* I1 */
    metrics_report_free(*place);
    *place = report;
}

/* Decides which refusals the status page shows. A report shows only one instant, and memory and connections hover
 * around their limits. So these two also count if a client has been refused since the previous report. Writes are often
 * held back for just a moment, so that counts only if both reports show it. */
static void note_refusals(struct status_history *history, int64_t now_ms) {
    const struct status_figures *before = &history->base->figures, *now = &history->next->figures;
    bool applies[STATUS_REFUSAL_COUNT];
    memcpy(applies, now->refusals, sizeof applies);
    bool has_oom = status_sample_errors(history->next, "OOM") > status_sample_errors(history->base, "OOM");
    /* The error does not say which limit has caused it. */
    if (now->has_only_limited_keys || now->refusals[STATUS_REFUSAL_DB_OOM] ||
        before->refusals[STATUS_REFUSAL_DB_OOM])
        applies[STATUS_REFUSAL_DB_OOM] |= has_oom;
    else
        applies[STATUS_REFUSAL_OOM] |= has_oom && now->values[STATUS_FIGURE_maxmemory] != 0;
    applies[STATUS_REFUSAL_MAXCLIENTS] |=
        now->values[STATUS_FIGURE_rejected] > before->values[STATUS_FIGURE_rejected];
    applies[STATUS_REFUSAL_WRITES_WAIT] &= before->refusals[STATUS_REFUSAL_WRITES_WAIT];
    for (unsigned r = 0; r < STATUS_REFUSAL_COUNT; r++)
        history->refused_until_ms[r] = applies[r] ? now_ms + REFUSAL_MS : 0; /* I2 */
}

/* Updates the moving averages, and appends the CPU use of this interval. */
static void average_shards(struct status_history *history, double seconds, struct buf *json) {
    const struct status_figures *before = &history->base->figures, *now = &history->next->figures;
    history->averaged_s = fmin(history->averaged_s + seconds, SHARD_AVERAGE_S);
    double weight = fmin(seconds / history->averaged_s, 1), cpu_sum = 0, cpu_max = 0, cpu_wait = 0;
    for (unsigned s = 0; s < history->server->shard_count; s++) {
        double own_s = fmax(now->shards[s].at_s - before->shards[s].at_s, INTERVAL_S_MIN);
        double commands = status_sample_rate(before->shards[s].commands, now->shards[s].commands, own_s);
        double cpu = fmin(status_sample_rate(before->shards[s].cpu_s, now->shards[s].cpu_s, own_s), 1);
        history->shards[s].commands += (commands - history->shards[s].commands) * weight;
        history->shards[s].cpu += (cpu - history->shards[s].cpu) * weight;
        cpu_sum += cpu;
        cpu_max = fmax(cpu_max, cpu);
        cpu_wait = fmax(cpu_wait,
                        status_sample_rate(before->shards[s].cpu_wait_s, now->shards[s].cpu_wait_s, own_s));
    }
    buf_printf(json, ",\"cpu\":%.3g,\"cpu_max\":%.3g", cpu_sum / history->server->shard_count, cpu_max);
    buf_printf(json, ",\"cpu_wait\":%.3g", fmin(cpu_wait, 1));
}

static void add_sample(struct status_history *history, int64_t now_ms) {
    struct sample *sample = &history->samples[history->sample_count++ % SAMPLES_MAX];
    struct metrics_waits waits = metrics_probe_take(history->probes);
    struct buf *json = &sample->json;
    sample->t = now_ms - history->started_ms;
    buf_clear(json, SIZE_MAX);
    buf_printf(json, "{\"t\":%" PRId64 ",\"wait\":%.3g,\"wait_max\":%.3g", sample->t, waits.mean, waits.max);
    int64_t disk_since_ms = atomic_load(&history->server->aof_stall->awaited_since_ms);
    if (disk_since_ms != 0)
        buf_printf(json, ",\"wait_disk\":%.3g",
                   (double)(io_clock_ms(CLOCK_MONOTONIC) - disk_since_ms) / MS_PER_S);
    double seconds = history->next ? history->next->figures.at_s - history->base->figures.at_s : 0;
    if (seconds >= INTERVAL_S_MIN) {
        buf_printf(json, ",\"seconds\":%.6g", seconds);
        average_shards(history, seconds, json);
        status_sample_put(history->base, history->next, seconds, json);
        note_refusals(history, now_ms);
        metrics_report_free(history->base);
        history->base = history->next; /* I1 */
        history->next = NULL;
    }
    buf_put_char(json, '}');
}

int64_t status_history_tick(struct status_history *history, int64_t now_ms) {
    if (now_ms < history->next_probe_ms)
        return history->next_probe_ms;
    metrics_probe_send(history->probes);
    uint64_t phase = ++history->probe_count % PROBES_PER_SAMPLE;
    if (phase == 0)
        add_sample(history, now_ms);
    history->wants_report |= phase == PROBES_PER_SAMPLE - 1;
    history->next_probe_ms += ((now_ms - history->next_probe_ms) / PROBE_PERIOD_MS + 1) * PROBE_PERIOD_MS;
    return history->next_probe_ms;
}

/* ---- /status.json ---- */

/* Appends a comma, unless an array or object has just begun. */
static void put_separator(struct buf *json) {
    if (json->ptr[json->len - 1] != '[' && json->ptr[json->len - 1] != '{')
        buf_put_char(json, ',');
}

/* Appends a JSON string. Each byte that would need escaping becomes '?'. */
static void put_string(struct buf *json, struct bytes text) {
    buf_put_char(json, '"');
    for (const char *c = text.ptr; c < text.ptr + text.len; c++)
        buf_put_char(json, *c >= ' ' && *c <= '~' && *c != '"' && *c != '\\' ? *c : '?');
    buf_put_char(json, '"');
}

static void put_problem(struct buf *json, const char *id, const char *text) {
    put_separator(json);
    buf_printf(json, "{\"id\":\"%s\",\"text\":\"%s\"}", id, text);
}

static void put_problems(const struct status_history *history, int64_t now_ms, struct buf *json) {
    static const char *const refusals[][2] = {
#define REFUSAL(id, name, text, applies) {name, text},
#include "shards/server/metrics/status.def"
    };
    struct health health = health_check(history->server);
    unsigned stuck_count = 0;
    BUF_PUT_LIT(json, ",\"stuck\":{");
    for (unsigned s = 0; s < history->server->shard_count; s++) {
        double seconds = metrics_probe_pending_s(history->probes, s);
        if (seconds * MS_PER_S >= HEALTH_STUCK_MS)
            buf_printf(json, "%s\"%u\":%.1f", stuck_count++ ? "," : "", s, seconds);
    }
    BUF_PUT_LIT(json, "},\"problems\":[");
    if (health.text)
        put_problem(json, health.status, health.text);
    if (stuck_count != 0 && !(health.effects & HEALTH_HANGS))
        put_problem(json, "shard-stuck", METRICS_SHARD_SILENT);
    for (unsigned r = 0; r < STATUS_REFUSAL_COUNT; r++)
        if (now_ms < history->refused_until_ms[r])
            put_problem(json, refusals[r][0], refusals[r][1]);
    buf_put_char(json, ']');
}

/* True if status.def has a LINE row for this name, ignoring a number at its end. */
static bool is_shown(struct bytes name) {
    static const char *const names[] = {
#define LINE(name) name,
#include "shards/server/metrics/status.def"
    };
    while (name.len != 0 && name.ptr[name.len - 1] >= '0' && name.ptr[name.len - 1] <= '9')
        name.len--;
    for (size_t i = 0; i < COUNT_OF(names); i++)
        if (bytes_equal(name, bytes_cstr(names[i])))
            return true;
    return false;
}

static void put_lines(struct bytes lines, struct buf *json) {
    const char *end;
    while ((end = memchr(lines.ptr, '\n', lines.len)) != NULL) {
        const char *colon = memchr(lines.ptr, ':', (size_t)(end - lines.ptr));
        struct bytes name = bytes_of(lines.ptr, colon ? (size_t)(colon - lines.ptr) : 0);
        if (is_shown(name) && end[-1] == '\r') {
            put_separator(json);
            put_string(json, name);
            buf_put_char(json, ':');
            put_string(json, bytes_of(colon + 1, (size_t)(end - colon - 2)));
        }
        lines = bytes_of(end + 1, lines.len - (size_t)(end + 1 - lines.ptr));
    }
}

void status_history_put(const struct status_history *history, int64_t after, int64_t now_ms,
                        struct buf *json) {
    char host[HOST_NAME_MAX + 1] = "";
    (void)gethostname(host, sizeof host - 1);
    buf_printf(json, "{\"started\":%" PRId64 ",\"now\":%" PRId64 ",\"host\":", history->server->start_ms,
               now_ms - history->started_ms);
    put_string(json, bytes_cstr(host));
    put_problems(history, now_ms, json);
    prefix_status_put_json(history->server, json);
    BUF_PUT_LIT(json, ",\"shards\":[");
    for (unsigned s = 0; s < history->server->shard_count; s++)
        buf_printf(json, "%s[%.2f,%.4f]", s ? "," : "", history->shards[s].commands, history->shards[s].cpu);
    BUF_PUT_LIT(json, "],\"lines\":{");
    if (history->base)
        put_lines(buf_bytes(&history->base->lines), json);
    BUF_PUT_LIT(json, "},\"samples\":[");
    uint64_t count = history->sample_count;
    for (uint64_t i = count > SAMPLES_MAX ? count - SAMPLES_MAX : 0; i < count; i++) {
        const struct sample *sample = &history->samples[i % SAMPLES_MAX];
        if (sample->t <= after)
            continue;
        put_separator(json);
        buf_put_bytes(json, buf_bytes(&sample->json));
    }
    BUF_PUT_LIT(json, "]}\n");
}
