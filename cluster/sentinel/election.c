/* election.c: agrees with the peers that a primary is down (ODOWN), and elects at most one leader per group and epoch.
 *
 *   I1  A sentinel votes at most once per group and epoch.
 *   I2  A vote is durable before it is counted or reported, so I1 holds across restarts.
 *   I3  A leader has the votes of a majority. Two majorities share a voter, so by I1 there is no second leader.
 *   I4  An elected leader gives no vote until its failover has ended, and a candidate that has voted for another does
 *       not become a leader. A candidate that has taken the vote for split needs the votes of its reachable rivals. So
 *       it starts no second failover if one of them has won after all.
 *
 * I3 assumes that the sentinels know each other, which is why an unreachable peer is never forgotten. */
#include "cluster/sentinel/election.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/link.h"
#include "cluster/sentinel/parse.h"
#include "cluster/sentinel/state_file.h"
#include "core/base/min_max.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    ANSWER_LIFETIME_PERIODS = 5,
    /* Sentinels that become candidates within one fsync of each other would split the vote. */
    CANDIDACY_STEP_MS = 150,
    VOTE_PATIENCE_MS = 100,
    RETRY_JITTER_MS = 1000,
    EPOCH_STEP_BITS = 32,
};

void sentinel_election_observe_epoch(struct sentinel_group *group, int64_t epoch) {
    struct sentinel *s = group->sentinel;
    if (epoch <= s->current_epoch)
        return;
    s->current_epoch += MIN_OF(epoch - s->current_epoch, INT64_C(1) << EPOCH_STEP_BITS);
    s->is_dirty = true;
    sentinel_event(s, group, "+new-epoch", "%" PRId64, s->current_epoch);
}

bool sentinel_election_vote(struct sentinel_group *group, const char *candidate, int64_t epoch) {
    struct sentinel *s = group->sentinel;
    struct sentinel_vote previous = group->vote;
    sentinel_election_observe_epoch(group, epoch);
    if (epoch <= previous.epoch || epoch != s->current_epoch) /* I1 */
        return false;
    if (group->failover.phase > FAILOVER_ELECTION && group->failover.kind < FAILOVER_MANUAL) /* I4 */
        return false;
    group->vote.epoch = epoch;
    snprintf(group->vote.leader, sizeof group->vote.leader, "%s", candidate);
    if (!sentinel_save(s)) { /* I2 */
        group->vote = previous;
        return false;
    }
    group->refused_at = 0;
    group->attempt_at = s->now + (int64_t)rng_below(&s->rng, RETRY_JITTER_MS);
    sentinel_event(s, group, "+vote-for-leader", "%s %" PRId64, candidate, epoch);
    return true;
}

/* Handles the reply to IS-MASTER-DOWN-BY-ADDR: [is down, leader or "*", epoch of that vote]. */
static void on_answer(struct sentinel_node *peer, struct bytes reply) {
    struct bytes count, is_down, leader, epoch;
    struct sentinel_vote vote;
    if (!peer->asked_at) /* the question was about the previous primary */
        return;
    if (!sentinel_parse_resp(&reply, RESP_ARRAY, &count) ||
        !sentinel_parse_resp(&reply, RESP_INT, &is_down) ||
        !sentinel_parse_resp(&reply, RESP_BULK, &leader) || !sentinel_parse_resp(&reply, RESP_INT, &epoch))
        return;
    peer->answered_at = peer->group->sentinel->now;
    sentinel_schedule_tick(peer->group->sentinel, peer->answered_at);
    peer->sees_primary_down = bytes_is_word(is_down, "1");
    if (!bytes_is_word(leader, "*") && sentinel_parse_id(leader, vote.leader) &&
        num_parse_int(epoch, &vote.epoch))
        peer->vote = vote;
}

void sentinel_election_ask_peers(struct sentinel_group *group) {
    const struct sentinel *s = group->sentinel;
    const struct sentinel_address *address = &group->primary->address;
    bool is_candidate = group->failover.phase != FAILOVER_NONE;
    if (!group->primary->sdown_at &&
        !(group->failover.kind == FAILOVER_PLANNED && group->failover.phase == FAILOVER_ELECTION))
        return;
    const char *port = NUM_TEXT(address->port).ptr;
    const char *epoch = NUM_TEXT(is_candidate ? group->failover.epoch : s->current_epoch).ptr;
    SENTINEL_EACH_IN(peer, group->peers) {
        if (s->now - peer->asked_at < s->timing.ask_ms || !sentinel_link_can_send(peer->link))
            continue;
        peer->asked_at = s->now;
        sentinel_link_send(peer->link, peer, on_answer,
                           SENTINEL_ARGS("SENTINEL", "is-master-down-by-addr",
                                         sentinel_address_host(s, address), port, epoch,
                                         is_candidate ? s->id : "*"));
    }
}

void sentinel_election_ask_again(struct sentinel_group *group) {
    if (!group->primary->sdown_at || group->odown_at)
        return;
    SENTINEL_EACH_IN(peer, group->peers) {
        if (!peer->sees_primary_down && peer->asked_at)
            peer->asked_at = 1; /* long ago; 0 would discard an answer that is on its way */
    }
    sentinel_schedule_tick(group->sentinel, group->sentinel->now);
}

/* True if the peer is unreachable, or is late with its answer in our election. */
static bool is_absent(const struct sentinel_node *peer) {
    const struct sentinel_failover *failover = &peer->group->failover;
    return peer->sdown_at || !peer->link->is_established ||
           (failover->phase == FAILOVER_ELECTION && peer->vote.epoch < failover->epoch &&
            peer->answered_at <= failover->started_at &&
            peer->group->sentinel->now - failover->started_at > VOTE_PATIENCE_MS);
}

int64_t sentinel_election_delay_ms(const struct sentinel_group *group, int64_t voting_ms) {
    int64_t rank = 0;
    SENTINEL_EACH_IN(peer, group->peers) {
        rank += !is_absent(peer) && strcmp(peer->id, group->sentinel->id) < 0;
    }
    return rank * (CANDIDACY_STEP_MS + 2 * voting_ms);
}

void sentinel_election_update_odown(struct sentinel_group *group) {
    struct sentinel *s = group->sentinel;
    int64_t agreeing = 1;
    SENTINEL_EACH_IN(peer, group->peers) {
        if (s->now - peer->answered_at > ANSWER_LIFETIME_PERIODS * s->timing.ask_ms)
            peer->sees_primary_down = false;
        agreeing += peer->sees_primary_down;
    }
    bool is_down = group->primary->sdown_at && agreeing >= group->quorum;
    if (is_down && !group->odown_at) {
        group->odown_at = s->now;
        group->candidacy_at = s->now + sentinel_election_delay_ms(group, 0);
        sentinel_event_detail(group->primary, LOGLEVEL_WARNING, "+odown", " #quorum %" PRId64 "/%" PRId64,
                              agreeing, group->quorum);
    } else if (!is_down && group->odown_at) {
        group->odown_at = 0;
        sentinel_event_warning(group->primary, "-odown");
    }
}

int64_t sentinel_election_majority(const struct sentinel_group *group) {
    return ((int64_t)group->peers.count + 1) / 2 + 1;
}

int64_t sentinel_election_votes_needed(const struct sentinel_group *group) {
    return MAX_OF(group->quorum, sentinel_election_majority(group));
}

bool sentinel_election_is_informed(const struct sentinel_group *group) {
    const struct sentinel *s = group->sentinel;
    int count = 1;
    SENTINEL_EACH_IN(peer, group->peers) {
        count += peer->hello_at != 0 && s->now - peer->hello_at <= s->timing.hello_ms * 3 / 2;
    }
    return count >= sentinel_election_votes_needed(group);
}

/* Index 0 is our own vote. */
static const struct sentinel_vote *vote_at(const struct sentinel_group *group, size_t index) {
    return index == 0 ? &group->vote : &group->peers.items[index - 1]->vote;
}

/* The votes that a candidate has or may still get in our election. An absent sentinel is taken to vote only for a
 * candidate that is absent too, because those two may reach each other. */
static int64_t count_possible_votes(const struct sentinel_group *group, const char *candidate) {
    const struct sentinel_node *rival = sentinel_group_find_peer(group, candidate);
    bool is_present = rival ? !is_absent(rival) : strcmp(candidate, group->sentinel->id) == 0;
    int64_t count = 0;
    for (size_t i = 0; i <= group->peers.count; i++) {
        if (vote_at(group, i)->epoch == group->failover.epoch)
            count += strcmp(vote_at(group, i)->leader, candidate) == 0;
        else
            count += i == 0 || !is_present || !is_absent(group->peers.items[i - 1]);
    }
    return count;
}

bool sentinel_election_is_split(const struct sentinel_group *group) {
    int64_t majority = sentinel_election_majority(group), known = 0;
    for (size_t i = 0; i <= group->peers.count; i++) {
        if (vote_at(group, i)->epoch != group->failover.epoch)
            continue;
        if (count_possible_votes(group, vote_at(group, i)->leader) >= majority)
            return false;
        known++;
    }
    return known >= majority;
}

static bool is_for_us(const struct sentinel_group *group, const struct sentinel_vote *vote) {
    return vote->epoch == group->failover.epoch && strcmp(vote->leader, group->sentinel->id) == 0;
}

/* True if the peer was a candidate in the split vote that our election repeats, and has not voted since. */
static bool may_have_won(const struct sentinel_node *peer) {
    return peer->vote.epoch == peer->group->failover.split_epoch &&
           strcmp(peer->vote.leader, peer->id) == 0 && !peer->sdown_at && peer->link->is_established;
}

bool sentinel_election_is_won(const struct sentinel_group *group) {
    int64_t votes = 1;
    if (!is_for_us(group, &group->vote)) /* I4 */
        return false;
    for (size_t i = 0; i < group->peers.count; i++) {
        if (may_have_won(group->peers.items[i])) /* I4 */
            return false;
        votes += is_for_us(group, &group->peers.items[i]->vote);
    }
    return votes >= sentinel_election_votes_needed(group); /* I3 */
}
