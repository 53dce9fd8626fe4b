/* metrics_source.c: posts a message to shard 0, which has every shard's statistics published and hands the report back.
 *
 *   I1  At most one request is outstanding, so requests cannot pile up in the inbox of a stalled shard.
 *   I2  `message`, `is_full` and `report` belong to the shards while is_pending is set, else to the requester. */
#include "shards/server/metrics/metrics_source.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/request/slots/slots.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/info.h"
#include "shards/server/metrics/metrics_state.h"
#include "shards/storage/health/health.h"

#include <inttypes.h>
#include <sys/eventfd.h>

struct metrics_source {
    struct message message;
    struct server *server;
    bool is_full;
    int wake_fd;
    atomic_bool is_pending;
    struct metrics_report *report;
};

void metrics_report_free(struct metrics_report *report) {
    if (!report)
        return;
    for (unsigned c = 0; report->commands && c < command_id_end; c++)
        mem_free(report->commands[c].times);
    mem_free(report->commands);
    mem_free(report->errors);
    buf_deinit(&report->lines);
    mem_free(report);
}

/* ---- on shard 0 ---- */

static void put_slot_owners(const struct cluster_view *view, struct buf *lines) {
    unsigned *slots = mem_zalloc(view->node_count * sizeof *slots);
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        if (view->owner[slot] != CLUSTER_VIEW_NONE)
            slots[view->owner[slot]]++;
    for (unsigned n = 0; n < view->node_count; n++)
        if (slots[n])
            buf_printf(lines, "slot_owner%u:node=%s:%u,myself=%d,slots=%u\r\n", n, view->nodes[n].ip,
                       view->nodes[n].port, n == CLUSTER_VIEW_MYSELF, slots[n]);
    mem_free(slots);
}

static void fill_report(struct shard *shard, struct info *info, const struct scatter_gather *states,
                        struct metrics_report *report) {
    const unsigned copied = 1u << INFO_COMMANDSTATS | 1u << INFO_ERRORSTATS | 1u << INFO_LATENCYSTATS;
    struct server *server = shard->server;
    struct buf *lines = &report->lines;
    info_put_sections(info, INFO_SECTIONS_ALL & ~copied, lines);
    buf_printf(lines, "up:1\r\nready:%d\r\nstart_time:%" PRId64 "\r\n", !report->not_ready,
               server->start_ms / MS_PER_S);
    if (atomic_load(&server->is_replica))
        BUF_PUT_LIT(lines, "is_replica:1\r\n");
    metrics_state_put(info, states, lines);
    if (server->gossip) {
        gossip_host_put_info(server, lines);
        put_slot_owners(slots_view(shard), lines);
    }
    status_figures_read(shard, info, states, lines, &report->figures);
    report->commands = info->calls.commands;
    report->errors = info->calls.errors;
    report->error_count = info->calls.error_count;
    report->ticks_per_s = server->ticks_per_us * US_PER_S;
    info->calls.commands = NULL;
    info->calls.errors = NULL;
}

static void finish_report(struct shard *shard, struct scatter_gather *gather,
                          [[maybe_unused]] struct resp_out *out) {
    struct metrics_source *source = scatter_gather_input(gather);
    struct metrics_report *report = mem_zalloc(sizeof *report);
    /* After a failed start, the cluster or sentinel state that INFO reads may not exist. */
    report->is_full = source->is_full && !atomic_load(&shard->server->is_stopping);
    report->not_ready = health_check(shard->server).text;
    if (report->is_full) {
        struct info info;
        info_read(shard, (struct info_query){.sections = INFO_SECTIONS_ALL}, &info);
        fill_report(shard, &info, gather, report);
        info_release(&info);
    }
    source->report = report;
    atomic_store(&source->is_pending, false); /* I2; only this shard frees the source */
    (void)eventfd_write(source->wake_fd, 1);
}

static void start_report(struct shard *shard, struct message *message) {
    static const struct scatter_gather_ops full = {.result_bytes = sizeof(struct metrics_state),
                                                   .collect = metrics_state_collect,
                                                   .finish = finish_report,
                                                   .is_report = true};
    static const struct scatter_gather_ops readiness = {.finish = finish_report, .is_report = true};
    struct metrics_source *source = CONTAINER_OF(message, struct metrics_source, message);
    scatter_gather_start_silent(shard, source->is_full ? &full : &readiness, source);
}

/* ---- on other threads ---- */

struct metrics_source *metrics_source_new(struct server *server, int wake_fd) {
    struct metrics_source *source = mem_zalloc(sizeof *source);
    source->message.run = start_report;
    source->server = server;
    source->wake_fd = wake_fd;
    return source;
}

void metrics_source_request(struct metrics_source *source, bool is_full) {
    bool was_pending = atomic_exchange(&source->is_pending, true);
    must(!was_pending); /* I1 */
    source->is_full = is_full;
    delivery_post(source->server->shards[0], &source->message);
}

struct metrics_report *metrics_source_take(struct metrics_source *source) {
    if (atomic_load(&source->is_pending))
        return NULL;
    struct metrics_report *report = source->report;
    source->report = NULL;
    return report;
}

void metrics_source_free(struct metrics_source *source, struct shard *shard) {
    SHARD_WAIT_UNTIL(shard, !atomic_load(&source->is_pending));
    metrics_report_free(source->report);
    mem_free(source);
}
