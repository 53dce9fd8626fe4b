/* entry.c: the entry points of sentinel.h, and TILT.
 *
 * After a stall of this process, every node looks overdue and buffered replies are stale. A sentinel that sees a gap
 * between two ticks therefore enters TILT: it keeps probing and voting, but declares nothing down and reconfigures
 * nothing. Every entry point checks for the gap, because input may be handled before the late tick.
 *
 * Only a tick decides. Input that lets a failover advance, and a timer that it waits for, bring the next tick forward.
 *
 * Votes, promotions and commands save at once. What discovery changes is saved once per tick. */
#include "cluster/sentinel/sentinel.h"

#include "cluster/sentinel/commands.h"
#include "cluster/sentinel/election.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/failover.h"
#include "cluster/sentinel/fencing.h"
#include "cluster/sentinel/forecast.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/handover.h"
#include "cluster/sentinel/link.h"
#include "cluster/sentinel/monitor.h"
#include "cluster/sentinel/scripts.h"
#include "cluster/sentinel/settings.h"
#include "cluster/sentinel/state_file.h"
#include "core/base/mem.h"

#include <inttypes.h>

enum { TICK_MIN_MS = 50, TICK_JITTER_MS = 50 };

static void update_clock(struct sentinel *s) {
    s->now = SENTINEL_CLOCK_START + s->env->now_ms(s->ctx);
    if (!s->tick_at || s->now - s->tick_at <= s->timing.tilt_trigger_ms)
        return;
    s->tilt_at = s->tick_at = s->now;
    s->tilt_count++;
    sentinel_event(s, NULL, "+tilt", "#tilt mode entered");
}

struct sentinel *sentinel_new(const struct sentinel_options *options) {
    struct sentinel *s = mem_zalloc(sizeof *s);
    s->env = options->env;
    s->ctx = options->ctx;
    s->port = options->port;
    s->requirepass = options->requirepass.len ? mem_dup_text(options->requirepass) : NULL;
    rng_init(&s->rng, options->seed);
    for (size_t i = 0; i < SENTINEL_ID_CHARS; i++)
        s->id[i] = "0123456789abcdef"[rng_below(&s->rng, 16)];
    sentinel_settings_reset(SETTINGS_GLOBAL, s);
    sentinel_settings_reset(SETTINGS_TIMING, s);
    s->loglevel = options->loglevel;
    return s;
}

void sentinel_free(struct sentinel *s) {
    while (s->group_count)
        sentinel_group_remove(s->groups[0]);
    sentinel_scripts_clear(s);
    sentinel_settings_reset(SETTINGS_GLOBAL, s);
    mem_free(s->requirepass);
    mem_free(s);
}

bool sentinel_load(struct sentinel *s, const struct config_lines *lines, struct buf *error_out) {
    update_clock(s);
    if (!sentinel_import(s, lines, error_out))
        return false;
    if (!sentinel_save(s)) {
        buf_printf(error_out, "A sentinel needs write access to its configuration file");
        return false;
    }
    for (size_t i = 0; i < s->group_count; i++)
        sentinel_event_detail(s->groups[i]->primary, LOGLEVEL_WARNING, "+monitor", " quorum %" PRId64,
                              s->groups[i]->quorum);
    return true;
}

void sentinel_request_save(struct sentinel *s) {
    s->is_dirty = true;
}

/* Basalt nodes keep their roles through a restart. A sentinel whose file is generated at each start does not, so it may
 * have been given a former primary. It retraces the failovers, from each such node to its successor. Each step takes
 * an epoch, as that failover did. So it outranks a peer that knows of fewer failovers, and no peer that knows of all.
 * A successor that does not answer is then replaced like any primary. */
static void retrace_failover(struct sentinel_group *group) {
    const struct sentinel_report *report = &group->primary->report;
    if (group->config_epoch != group->retraced_epoch || !report->received_at ||
        (report->has_other_primary && !report->upstream.ip[0]))
        return;
    group->retraced_epoch = -1;
    if (!report->has_other_primary)
        return;
    group->primary->is_retraced = true;
    struct sentinel_node *node = sentinel_group_find_data_node(group, &report->upstream);
    if (node ? node->is_retraced : !(node = sentinel_group_add_replica(group, &report->upstream)))
        return;
    group->retraced_epoch = ++group->config_epoch;
    sentinel_election_observe_epoch(group, group->config_epoch);
    sentinel_group_switch(group, node);
}

static void tick_group(struct sentinel_group *group) {
    struct sentinel_node *node;
    dcheck(group->sentinel->current_epoch >= group->config_epoch); /* I1 of state.h */
    dcheck(group->sentinel->current_epoch >= group->vote.epoch);
    dcheck(!group->failover.promoted == (group->failover.phase < FAILOVER_PROMOTE)); /* I2 of state.h */
    retrace_failover(group);
    sentinel_handover_tick(group);
    if (!group->sentinel->tilt_at) {
        for (size_t i = 0; (node = sentinel_group_node(group, i)); i++)
            sentinel_monitor_update_sdown(node);
        sentinel_election_update_odown(group);
        sentinel_failover_tick(group);
        sentinel_fencing_forget_foreign(group);
        sentinel_election_ask_peers(group);
        sentinel_forecast_tick(group);
    }
    for (size_t i = 0; (node = sentinel_group_node(group, i)); i++)
        sentinel_monitor_probe(node);
}

int sentinel_tick(struct sentinel *s) {
    update_clock(s);
    s->tick_at = s->now;
    s->next_tick_at = s->now + TICK_MIN_MS + (int64_t)rng_below(&s->rng, TICK_JITTER_MS);
    if (s->tilt_at && s->now - s->tilt_at >= s->timing.tilt_ms) {
        s->tilt_at = 0;
        sentinel_event(s, NULL, "-tilt", "#tilt mode exited");
    }
    for (size_t i = 0; i < s->group_count; i++)
        tick_group(s->groups[i]);
    sentinel_save_if_dirty(s);
    sentinel_scripts_tick(s);
    return (int)MAX_OF(s->next_tick_at - s->now, 1);
}

bool sentinel_wants_tick(const struct sentinel *s) {
    return s->next_tick_at <= s->now;
}

void sentinel_link_receive(struct sentinel_link *link, struct bytes data) {
    update_clock(link->sentinel);
    if (!sentinel_link_dispatch(link, data))
        sentinel_link_close(link);
}

void sentinel_command(struct sentinel *s, const struct sentinel_request *request) {
    update_clock(s);
    sentinel_commands_dispatch(s, request);
}
