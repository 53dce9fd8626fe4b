/* failover.c: runs a failover as a sequence of phases, with one step function per phase.
 * Steps read only the current INFO reports and votes, so a lost reply delays a failover but cannot leave it stuck.
 *
 * The commit point is the INFO reply in which the chosen replica reports that it is a primary. Before it, a timeout
 * aborts the failover. After it, the new configuration is advertised and a timeout completes the failover.
 *
 *   I1  Under min-replicas-to-ack, the epoch follows the term. Unless an operator forces it,
 *       a replica is chosen only by the elector for the failover's term, and is advertised only once it reports that
 *       term.
 *
 * The phases:
 *
 *   ODOWN or handover -> ELECTION -> SELECT -> [FENCE] -> PROMOTE -> AWAIT_PROMOTION -(commit)-> RECONFIGURE */
#include "cluster/sentinel/failover.h"

#include "cluster/sentinel/election.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/fencing.h"
#include "cluster/sentinel/forecast.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/replicas.h"
#include "cluster/sentinel/scripts.h"
#include "cluster/sentinel/state_file.h"
#include "core/base/min_max.h"

static void await_odown(struct sentinel_group *group);
static void await_votes(struct sentinel_group *group);
static void select_replica(struct sentinel_group *group);
static void fence(struct sentinel_group *group);
static void promote(struct sentinel_group *group);
static void await_promotion(struct sentinel_group *group);
static void reconfigure(struct sentinel_group *group);

static const struct {
    const char *name;
    const char *event; /* on entry */
    void (*step)(struct sentinel_group *group);
} phases[] = {
    [FAILOVER_NONE] = {"none", NULL, await_odown},
    [FAILOVER_ELECTION] = {"wait_start", "+try-failover", await_votes},
    [FAILOVER_SELECT] = {"select_slave", "+failover-state-select-slave", select_replica},
    [FAILOVER_FENCE] = {"fence_slaves", "+failover-state-fence-slaves", fence},
    [FAILOVER_PROMOTE] = {"send_slaveof_noone", "+failover-state-send-slaveof-noone", promote},
    [FAILOVER_AWAIT_PROMOTION] = {"wait_promotion", "+failover-state-wait-promotion", await_promotion},
    [FAILOVER_RECONFIGURE] = {"reconf_slaves", "+failover-state-reconf-slaves", reconfigure},
};

const char *sentinel_failover_phase_name(enum sentinel_phase phase) {
    return phases[phase].name;
}

/* A winner whose min-replicas-to-ack is off dissolves the group at once, and keeps only its promise. */
static bool has_begun_term(const struct sentinel_failover *failover) {
    const struct acceptor_record *record = &failover->promoted->report.acceptor;
    return (record->count != 0 ? record->term : record->promised) == failover->term;
}

/* True if the reports are those that I1 requires at the start of the phase. */
static bool follows_term(const struct sentinel_group *group, enum sentinel_phase phase) {
    const struct sentinel_failover *failover = &group->failover;
    if (failover->term == 0)
        return phase != FAILOVER_PROMOTE || failover->kind == FAILOVER_UNPROVEN ||
               !sentinel_fencing_is_needed(group);
    if (phase != FAILOVER_PROMOTE)
        return phase != FAILOVER_RECONFIGURE || has_begun_term(failover);
    return failover->promoted->report.acceptor.promised == failover->term;
}

static void enter(struct sentinel_group *group, enum sentinel_phase phase) {
    must(follows_term(group, phase)); /* I1 */
    group->failover.phase = phase;
    group->failover.phase_at = group->sentinel->now;
    if (phase == FAILOVER_PROMOTE || phase == FAILOVER_AWAIT_PROMOTION)
        sentinel_event_notice(group->failover.promoted, phases[phase].event);
    else
        sentinel_event_warning(group->primary, phases[phase].event);
}

static int64_t phase_age_ms(const struct sentinel_group *group) {
    return group->sentinel->now - group->failover.phase_at;
}

/* A handover that has promoted nobody must not delay the failover that follows when the primary has stopped. */
static void give_up(struct sentinel_group *group, const char *event, const char *detail) {
    sentinel_event_detail(group->primary, LOGLEVEL_WARNING, event, "%s", detail);
    if (group->failover.kind == FAILOVER_PLANNED && group->failover.phase < FAILOVER_PROMOTE)
        group->attempt_at = 0;
    sentinel_group_clear_failover(group);
}

static void abort_after(struct sentinel_group *group, int64_t timeout_ms, const char *event) {
    if (phase_age_ms(group) > timeout_ms)
        give_up(group, event, "");
}

/* How long a phase that could go on waits for the replicas that have not answered yet. */
static int64_t patience_ms(const struct sentinel_group *group) {
    return group->failover.kind == FAILOVER_PLANNED ? SENTINEL_HANDOVER_PATIENCE_MS
                                                    : group->sentinel->timing.ping_ms;
}

static void crash_if_asked(const struct sentinel *s, enum sentinel_crash_point point) {
    if (s->crash_points & point)
        s->env->crash(s->ctx);
}

bool sentinel_failover_may_start(const struct sentinel_group *group, enum sentinel_failover_kind kind) {
    const struct sentinel_failover *running = &group->failover;
    return running->phase == FAILOVER_NONE ||
           (kind == FAILOVER_UNPROVEN && running->kind != FAILOVER_UNPROVEN &&
            running->phase < FAILOVER_PROMOTE);
}

bool sentinel_failover_is_too_soon(const struct sentinel_group *group) {
    return group->sentinel->now - group->attempt_at < 2 * group->failover_timeout_ms;
}

bool sentinel_failover_start(struct sentinel_group *group, enum sentinel_failover_kind kind) {
    struct sentinel *s = group->sentinel;
    struct sentinel_node *node;
    int64_t epoch;
    must(sentinel_failover_may_start(group, kind));
    if (!num_add(s->current_epoch, 1, &epoch))
        return false;
    sentinel_election_observe_epoch(group, epoch);
    group->failover = (struct sentinel_failover){
        .epoch = epoch, .split_epoch = group->failover.split_epoch, .started_at = s->now, .kind = kind};
    enter(group, FAILOVER_ELECTION);
    if (!sentinel_election_vote(group, s->id, epoch)) {
        give_up(group, "-failover-abort-not-elected", "");
        return false;
    }
    for (size_t i = 0; (node = sentinel_group_node(group, i)); i++)
        node->asked_at = node->info_sent_at = 0;
    sentinel_schedule_tick(s, s->now);
    return true;
}

/* True if the replicas that this sentinel's last attempt has missed are back. That attempt has promoted nobody, and the
 * other sentinels are still waiting for it, so the next one disturbs nothing. */
static bool has_refusal_ended(const struct sentinel_group *group) {
    return group->refused_at != 0 &&
           sentinel_replicas_select(group, sentinel_fencing_is_needed(group)).candidate;
}

static void await_odown(struct sentinel_group *group) {
    struct sentinel *s = group->sentinel;
    if (!group->odown_at || s->save_failed_at ||
        (sentinel_failover_is_too_soon(group) && !has_refusal_ended(group)))
        return;
    if (s->now < group->candidacy_at)
        sentinel_schedule_tick(s, group->candidacy_at);
    else
        sentinel_failover_start(group, FAILOVER_AUTOMATIC);
}

/* A split vote has no leader to wait for, so the candidates try again in turn. One that has meanwhile voted in a
 * later epoch does not. */
static void retry_split_vote(struct sentinel_group *group) {
    struct sentinel *s = group->sentinel;
    if (group->failover.retry_at == 0)
        group->failover.retry_at = s->now + sentinel_election_delay_ms(group, phase_age_ms(group));
    sentinel_schedule_tick(s, group->failover.retry_at);
    if (s->now < group->failover.retry_at)
        return;
    give_up(group, "-failover-abort-not-elected", " #split vote");
    group->attempt_at = 0;
    group->failover.split_epoch = group->vote.epoch;
}

static void await_votes(struct sentinel_group *group) {
    const struct sentinel *s = group->sentinel;
    if (group->failover.kind < FAILOVER_MANUAL && !sentinel_election_is_won(group)) {
        if (group->vote.epoch == group->failover.epoch && sentinel_election_is_split(group))
            retry_split_vote(group);
        else
            abort_after(group, MIN_OF(s->timing.election_timeout_ms, group->failover_timeout_ms),
                        "-failover-abort-not-elected");
        return;
    }
    sentinel_event_warning(group->primary, "+elected-leader");
    crash_if_asked(s, CRASH_AFTER_ELECTION);
    enter(group, FAILOVER_SELECT);
}

/* True if every replica that is up has sent INFO since the failover began. An older offset may miss the primary's last
 * writes. A superseded primary must have done so too, because an operator may have accepted its data meanwhile. */
static bool are_reports_fresh(const struct sentinel_group *group) {
    const struct sentinel_report *primary = &group->primary->report;
    if (primary->is_superseded && primary->received_at < group->failover.started_at)
        return false;
    SENTINEL_EACH_IN(node, group->replicas) {
        if (!node->sdown_at && node->report.received_at < group->failover.started_at)
            return false;
    }
    return true;
}

/* Aborts the failover for lack of a proof, and logs why, once the phase is older than `timeout_ms`. */
static void refuse_after(struct sentinel_group *group, int64_t timeout_ms) {
    struct buf why = {0};
    if (phase_age_ms(group) <= timeout_ms)
        return;
    BUF_PUT_LIT(&why, " #");
    if (sentinel_forecast_candidate(group, true, &why))
        BUF_PUT_LIT(&why, "the replicas have not answered in time");
    buf_printf(&why, ". SENTINEL FAILOVER %s FORCE overrides this", group->name);
    give_up(group, "-failover-abort-no-proof", why.ptr);
    buf_deinit(&why);
    group->refused_at = group->sentinel->now;
}

static void choose(struct sentinel_group *group, struct sentinel_node *replica) {
    group->failover.promoted = replica;
    sentinel_event_warning(replica, "+selected-slave");
    enter(group, FAILOVER_PROMOTE);
}

/* True if an automatic failover has lost its reason, for example by REPLGROUP ACCEPT-DATA. */
static bool is_primary_back(const struct sentinel_group *group) {
    return group->failover.kind == FAILOVER_AUTOMATIC && !group->primary->sdown_at &&
           !sentinel_group_is_handing_over(group);
}

/* Fencing stops a primary that may still work, so it begins only if it is likely to give a proof. */
static void select_replica(struct sentinel_group *group) {
    int64_t wait_ms = group->sentinel->timing.ping_ms;
    if (!are_reports_fresh(group) && phase_age_ms(group) <= patience_ms(group))
        return;
    bool needs_proof = group->failover.kind != FAILOVER_UNPROVEN && sentinel_fencing_is_needed(group);
    struct sentinel_node *best = sentinel_replicas_select(group, needs_proof).candidate;
    if ((needs_proof || group->primary->report.acceptor.group != 0) && is_primary_back(group)) {
        give_up(group, "-failover-abort-master-is-back", "");
        group->refused_at = group->sentinel->now; /* so that another failure need not wait */
    } else if (best && needs_proof) {
        struct elector e = sentinel_replicas_describe(group, true, 0);
        group->failover.term = elector_next_term(&e, &best->report.acceptor, &group->sentinel->rng);
        DYNARRAY_DEINIT(&e.nodes);
        enter(group, FAILOVER_FENCE);
    } else if (best) {
        choose(group, best);
    } else if (needs_proof) {
        refuse_after(group, 2 * wait_ms);
    } else {
        abort_after(group, wait_ms, "-failover-abort-no-good-slave");
    }
}

/* Asks the replicas for their promise, and chooses one that has a proof. It waits a short time for all
 * answers, because a replica that answers a little later may be the preferred one. */
static void fence(struct sentinel_group *group) {
    const struct sentinel_timing *timing = &group->sentinel->timing;
    bool is_complete = sentinel_fencing_request(group);
    struct sentinel_failover *failover = &group->failover;
    struct elector_choice choice = sentinel_replicas_select(group, true);
    bool is_decided = choice.candidate && (is_complete || phase_age_ms(group) > patience_ms(group));
    failover->is_unproven |= is_decided && choice.may_lose_writes;
    if (is_decided && !choice.source) {
        if (failover->is_unproven)
            sentinel_event_detail(group->primary, LOGLEVEL_WARNING, "+failover-may-lose-writes", " #%s",
                                  ELECTOR_LOSS_WARNING);
        choose(group, choice.candidate);
        return;
    }
    if (is_decided)
        sentinel_fencing_fetch(choice.candidate, choice.source);
    if (failover->fetch_at != 0)
        refuse_after(group, group->failover_timeout_ms);
    else if (!choice.candidate)
        refuse_after(group, is_complete ? timing->ping_ms
                                        : MIN_OF(timing->election_timeout_ms, group->failover_timeout_ms));
}

static void promote(struct sentinel_group *group) {
    struct sentinel_node *promoted = group->failover.promoted;
    if (group->failover.term ? sentinel_fencing_promote(promoted)
                             : sentinel_replica_reconfigure(promoted, NULL))
        enter(group, FAILOVER_AWAIT_PROMOTION);
    else
        abort_after(group, group->failover_timeout_ms, "-failover-abort-slave-timeout");
}

static void await_promotion(struct sentinel_group *group) {
    struct sentinel_node *promoted = group->failover.promoted, *node;
    uint64_t term = group->failover.term;
    if (!promoted->report.is_primary || promoted->report.received_at < promoted->reconf_at ||
        (term != 0 && !has_begun_term(&group->failover))) {
        abort_after(group, group->failover_timeout_ms, "-failover-abort-slave-timeout");
        return;
    }
    if (term != 0)
        sentinel_replica_complete_change(promoted);
    must(group->failover.epoch > group->config_epoch);
    group->config_epoch = group->led_epoch = group->failover.epoch;
    sentinel_event_warning(promoted, "+promoted-slave");
    enter(group, FAILOVER_RECONFIGURE);
    sentinel_save(group->sentinel); /* the promotion stands even if this has to be retried */
    crash_if_asked(group->sentinel, CRASH_AFTER_PROMOTION);
    sentinel_scripts_add_reconfig(group, "leader", &promoted->address);
    for (size_t i = 0; (node = sentinel_group_node(group, i)); i++)
        node->hello_sent_at = 0;
}

static void set_reconf(struct sentinel_node *node, enum sentinel_reconf reconf, const char *event) {
    node->reconf = reconf;
    sentinel_event_notice(node, event);
}

/* Returns true while the replica counts towards parallel-syncs. */
static bool track_reconf(struct sentinel_node *node) {
    const struct sentinel *s = node->group->sentinel;
    if (node->reconf == RECONF_SENT && sentinel_replica_follows(node, node->group->failover.promoted))
        set_reconf(node, RECONF_SYNCING, "+slave-reconf-inprog");
    if (node->reconf == RECONF_SYNCING && node->report.is_link_up)
        set_reconf(node, RECONF_DONE, "+slave-reconf-done");
    if (node->reconf == RECONF_SENT && s->now - node->reconf_at > s->timing.reconf_timeout_ms)
        set_reconf(node, RECONF_DONE, "-slave-reconf-sent-timeout");
    return !node->sdown_at && (node->reconf == RECONF_SENT || node->reconf == RECONF_SYNCING);
}

static void reconfigure(struct sentinel_group *group) {
    struct sentinel_node *promoted = group->failover.promoted;
    bool is_late = phase_age_ms(group) > group->failover_timeout_ms;
    bool is_complete = true;
    int64_t syncing = 0;
    /* A fenced promotion is followed by CLIENT KILL, which would also end the handshake of a replica. That replica
     * would retry only after a second, so wait for a report that shows that the command has run. */
    if (group->failover.term != 0 && promoted->report.received_at <= group->failover.phase_at &&
        phase_age_ms(group) <= group->sentinel->timing.ping_ms)
        return;
    for (size_t i = 0; i < group->replicas.count; i++)
        syncing += track_reconf(group->replicas.items[i]);
    if (is_late)
        sentinel_event_warning(group->primary, "+failover-end-for-timeout");
    /* If the new primary is down too, end here, so that the next failover can replace it. */
    SENTINEL_EACH_IN(node, group->replicas) {
        if (promoted->sdown_at || node == promoted || node->reconf == RECONF_DONE || node->sdown_at ||
            node->is_unconfirmed)
            continue;
        is_complete = false;
        if (node->reconf == RECONF_NONE && (is_late || syncing < group->parallel_syncs) &&
            sentinel_replica_reconfigure(node, promoted)) {
            set_reconf(node, RECONF_SENT, is_late ? "+slave-reconf-sent-be" : "+slave-reconf-sent");
            syncing++;
        }
    }
    /* The clients of a primary that hands over are waiting. They are sent away once this sentinel names the successor
     * in all replies, unless that takes long. */
    if (sentinel_group_is_handing_over(group) && promoted != group->primary &&
        (is_complete || is_late || phase_age_ms(group) > SENTINEL_HANDOVER_PATIENCE_MS) &&
        sentinel_replica_reconfigure(group->primary, promoted))
        group->primary->handover = HANDOVER_RELEASED;
    /* A superseded primary serves nobody, and its successor may need it as a replica. */
    if (group->primary->report.is_superseded && promoted != group->primary &&
        group->primary->reconf == RECONF_NONE && sentinel_replica_reconfigure(group->primary, promoted))
        group->primary->reconf = RECONF_SENT;
    if (is_complete || is_late) {
        sentinel_event_warning(group->primary, "+failover-end");
        sentinel_group_switch(group, promoted);
    }
}

void sentinel_failover_tick(struct sentinel_group *group) {
    enum sentinel_phase phase;
    if (group->failover.kind == FAILOVER_PLANNED && group->failover.phase <= FAILOVER_SELECT &&
        !sentinel_group_is_handing_over(group)) /* I3 of handover.c */
        give_up(group, "-failover-abort-handover-ended", "");
    do {
        phase = group->failover.phase;
        phases[phase].step(group);
    } while (group->failover.phase > phase);
}
