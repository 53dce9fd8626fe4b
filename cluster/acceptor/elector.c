/* elector.c: a write is acknowledged once the primary and `needed` other members hold it. Any acceptor_quorum members
 * include one of those. If all of them have promised a new term, the old primary is short of one acknowledgement from
 * now on; and if none has a later claim than the candidate, the candidate has every such write. That is a *proof*, and
 * these members *vouch* for the candidate.
 *
 * A candidate wins in the first of these ways that any candidate has:
 *
 *   1. It has a proof.
 *   2. Another node has a proof but may not be promoted. The candidate *fetches* that node's data, and then has one.
 *   3. Too few members have a claim for any proof, but all have answered. Waiting gains nothing, so the node with the
 *      best data wins. This may lose acknowledged writes. A majority whose setting is off waits for no others.
 *   4. As 3, after a fetch.
 *
 * A group needs a proof from its first membership until it is dissolved. Before and after, failovers are Redis's.
 *
 * An elector first checks that a candidate would win, so that a hopeless election stops no working primary. It refuses
 * a candidate that a later membership does not list, because REPLGROUP ACCEPT-DATA and REMOVE can drop a whole quorum
 * of the old one. A node that was away while min-replicas-to-ack was turned on still says that it is off. An elector
 * that reaches no member, and has no recent record of the primary, promotes it without a proof. */
#include "cluster/acceptor/elector.h"

#include <stdlib.h>

#define EACH_NODE(node, e)                                                                                   \
    for (const struct elector_node *node = (e)->nodes.items; node != (e)->nodes.items + (e)->nodes.count;    \
         node++)

enum way { WAY_PROOF, WAY_FETCHED_PROOF, WAY_BEST, WAY_FETCHED_BEST, WAY_NONE };

/* What the members say about a candidate. The sets have a bit per member of the candidate's membership. */
struct tally {
    unsigned answered, claiming, ahead, off;
    bool is_removed; /* another node has a later membership without the candidate */
};

/* True if a node shows that the group was dissolved after `record` was made: it follows a later term, and has kept a
 * promise that is no earlier (I13 of acceptor.c). One that is down may have missed that the setting is on again. */
static bool is_dissolved(const struct elector *e, const struct acceptor_record *record) {
    uint64_t term = record->term != 0 ? record->term : record->promised;
    EACH_NODE(node, e) {
        const struct acceptor_record *other = &node->record;
        uint64_t followed = MAX_OF(other->promised, acceptor_record_newcomer_term(other));
        bool is_later = other->group == record->group && acceptor_term_is_later(followed, term) &&
                        acceptor_term_is_allowed(other->promised, term) &&
                        acceptor_term_is_plausible(followed, term);
        if (node->is_up && !acceptor_record_needs_proof(other) &&
            (record->group != 0 ? is_later : followed != 0))
            return record->id != ACCEPTOR_STARTING;
    }
    return false;
}

/* True if the replica shows that it has adopted no membership, and has heard of none that could exist without it. */
static bool precedes_membership(const struct elector_node *replica, const struct acceptor_record *primary) {
    const struct acceptor_record *r = &replica->record;
    return replica->is_up && replica->is_current && r->count == 0 && r->offset == 0 &&
           r->id != ACCEPTOR_STARTING &&
           (primary->count == 0 || acceptor_record_newcomer_term(r) == primary->promised);
}

/* A replica of no group may only be repeating its own setting, so the primary's record decides instead. */
bool elector_needs_proof(const struct elector *e, bool knows_primary) {
    const struct acceptor_record *primary = &e->nodes.items->record;
    bool is_asked = false,
         is_founding = knows_primary && primary->id != ACCEPTOR_STARTING && e->nodes.count > 1;
    EACH_NODE(node, e) {
        const struct acceptor_record *r = &node->record;
        bool has_say = node->is_up && (r->group != 0 || r->id == ACCEPTOR_STARTING || !knows_primary);
        is_asked |= (r == primary || has_say) && acceptor_record_needs_proof(r) && !is_dissolved(e, r);
        is_founding &= r == primary || precedes_membership(node, primary);
    }
    return is_asked && !is_founding;
}

static unsigned count_bits(unsigned set) {
    return (unsigned)__builtin_popcount(set);
}

static bool has_answered(const struct elector *e, const struct elector_node *node) {
    return node->record.promised != 0 && (e->term == 0 ? node->can_vouch : node->record.promised == e->term);
}

static struct tally count_members(const struct elector *e, const struct acceptor_record *candidate) {
    struct tally tally = {0};
    EACH_NODE(node, e) {
        const struct acceptor_record *record = &node->record;
        int index = acceptor_record_find(candidate, record->id);
        bool is_ahead = acceptor_record_is_ahead(record, candidate);
        if (acceptor_record_is_foreign(record, candidate->group))
            continue;
        /* After an ordinary change, a removed candidate has no quorum anyway. But an operator can drop a whole quorum,
         * whose members then still vouch for each other. */
        tally.is_removed |= record->term != 0 && is_ahead && acceptor_record_find(record, candidate->id) < 0;
        if (index < 0 || !has_answered(e, node))
            continue;
        tally.answered |= 1U << index;
        uint64_t since = acceptor_record_newcomer_term(record); /* I12 of acceptor.c */
        tally.claiming |= (unsigned)(record->term != 0 || (since != 0 && since <= candidate->term)) << index;
        tally.ahead |= (unsigned)is_ahead << index;
        tally.off |= (unsigned)node->is_setting_off << index;
    }
    return tally;
}

/* How many of the candidate's first `count` members must vouch. A small quorum does not act while a majority is silent,
 * because `needed` may have changed (I11 of acceptor.c). It could not write without them anyway. */
static unsigned vouchers_needed(const struct acceptor_record *c, unsigned count, struct tally tally) {
    bool is_undisputed = count_bits(tally.answered) == c->count && (tally.claiming & tally.ahead) == 0;
    return acceptor_quorum(count, is_undisputed ? c->needed : acceptor_dispensable(count, c->needed));
}

/* A member that is joining or leaving may have the most data, so it must be able to win. But only settled members are
 * sure to hear of a later membership, so a proof needs a quorum of these as well as of all. */
static bool has_quorum(const struct acceptor_record *c, unsigned count, struct tally tally) {
    return count_bits(tally.claiming & ~tally.ahead & ((1U << count) - 1)) >=
           vouchers_needed(c, count, tally);
}

/* How the node would win with the data that it has, if it were eligible. */
static enum way find_way(const struct elector *e, const struct elector_node *node) {
    const struct acceptor_record *c = &node->record;
    struct tally tally = count_members(e, c);
    unsigned quorum = acceptor_quorum(c->count, c->needed);
    if (node->is_foreign || tally.is_removed || !has_answered(e, node) || acceptor_record_find(c, c->id) < 0)
        return WAY_NONE;
    if (c->term != 0 && has_quorum(c, c->settled, tally) && has_quorum(c, c->count, tally))
        return WAY_PROOF;
    bool is_complete = count_bits(tally.answered) == c->count || count_bits(tally.off) > c->count / 2;
    bool is_best = is_complete && tally.ahead == 0;
    return is_best && (count_bits(tally.claiming) < quorum || c->term != 0) ? WAY_BEST : WAY_NONE;
}

/* The primary is no source. If its data is needed, it elects itself. */
static enum way find_source(const struct elector *e, const struct elector_node *node, void **source_out) {
    enum way best = WAY_NONE;
    if (!has_answered(e, node) || node->record.count == 0)
        return WAY_NONE;
    EACH_NODE(source, e) {
        if (source->is_primary || !source->can_vouch || source->record.group != node->record.group ||
            acceptor_record_find(&source->record, node->record.id) < 0 ||
            !acceptor_record_is_ahead(&source->record, &node->record))
            continue;
        enum way way = find_way(e, source);
        if (way != WAY_NONE && way + 1 < best) {
            best = way + 1;
            *source_out = source->owner;
        }
    }
    return best;
}

/* A replica that has loaded its AOF after a crash reports offset 0 (Redis: 1), as an empty one does. */
static int64_t known_offset(const struct elector_node *node) {
    return MAX_OF(node->offset, node->record.term != 0 ? node->record.offset : 0);
}

static bool is_preferred(const struct elector *e, const struct elector_node *a,
                         const struct elector_node *b) {
    const struct acceptor_record *of_a = &a->record, *of_b = &b->record;
    if (e->needs_proof && acceptor_record_is_pending(of_a) != acceptor_record_is_pending(of_b))
        return acceptor_record_is_pending(of_b);
    if (a->priority != b->priority)
        return a->priority < b->priority;
    /* The offsets of different terms cannot be compared. */
    if (of_a->term != of_b->term && of_a->term != 0 && of_b->term != 0 && of_a->group == of_b->group)
        return of_a->term > of_b->term;
    /* Among restarted replicas, one that has crashed has no offset, but may well have the latest data. */
    if (MIN_OF(known_offset(a), known_offset(b)) == 0 && MIN_OF(a->written_at_ms, b->written_at_ms) != 0 &&
        a->written_at_ms != b->written_at_ms)
        return a->written_at_ms > b->written_at_ms;
    if (known_offset(a) != known_offset(b))
        return known_offset(a) > known_offset(b);
    if (known_offset(a) <= 1 && a->has_keys != b->has_keys)
        return a->has_keys;
    return a->name != NULL && b->name != NULL && strcmp(a->name, b->name) < 0;
}

struct elector_choice elector_choose(const struct elector *e, const void *only) {
    struct elector_choice choice = {0};
    const struct elector_node *best = NULL;
    enum way best_way = WAY_NONE;
    EACH_NODE(node, e) {
        void *source = NULL;
        if (only != NULL ? node->owner != only : node->why_ineligible != NULL)
            continue;
        enum way way = e->needs_proof ? find_way(e, node) : WAY_PROOF;
        /* A primary's files may have gone back in time, so it fetches from a member that is ahead even with a proof.
         * The best of an old membership fetches from a member that has joined since. */
        enum way fetched = way != WAY_PROOF || node->is_primary ? find_source(e, node, &source) : WAY_NONE;
        way = source != NULL ? fetched : way;
        if (way < best_way || (way == best_way && best != NULL && is_preferred(e, node, best))) {
            best = node;
            best_way = way;
            choice = (struct elector_choice){node->owner, source, way >= WAY_BEST};
        }
    }
    return choice;
}

uint64_t elector_next_term(const struct elector *e, const struct acceptor_record *candidate,
                           struct rng *rng) {
    uint64_t latest = candidate->promised;
    EACH_NODE(node, e) {
        if (!acceptor_record_is_foreign(&node->record, candidate->group) &&
            acceptor_term_is_plausible(node->record.promised, candidate->promised))
            latest = MAX_OF(node->record.promised, latest);
    }
    return acceptor_term_after(latest, 1, rng);
}

/* The whole group may be stopping. A successor without persistence would then restart empty, and empty the others. */
const char *elector_why_unfit(struct elector_successor s) {
    if (s.is_stopping || !s.is_linked || acceptor_record_is_pending(s.record))
        return "lacks the last write or is joining or stopping";
    return s.is_primary_persistent && !s.is_persistent ? "has no persistence" : NULL;
}

/* ---- explanations ---- */

static const char *find_defect(const struct elector_node *node, struct tally tally) {
    const struct acceptor_record *c = &node->record;
    if (c->id == 0)
        return "is not Basalt or not a member";
    if (c->id == ACCEPTOR_STARTING)
        return "is still loading its data";
    if (c->term == 0)
        return "has not caught up with a primary since it started or lost its data";
    if (node->is_foreign)
        return "is not known to be of this primary's group";
    return tally.is_removed || (has_quorum(c, c->count, tally) && !has_quorum(c, c->settled, tally))
               ? "is not a settled member"
               : NULL;
}

void elector_explain(const struct elector *e, const struct elector_node *node, struct buf *why) {
    const struct acceptor_record *c = &node->record;
    struct tally tally = count_members(e, c);
    unsigned missing = ((1U << c->count) - 1) & ~tally.claiming;
    if (find_defect(node, tally) != NULL) {
        buf_printf(why, "the candidate %s", find_defect(node, tally));
        return;
    }
    buf_printf(why, "%u of the %u members must vouch for the candidate but only %u can",
               vouchers_needed(c, c->count, tally), c->count, count_bits(tally.claiming & ~tally.ahead));
    EACH_NODE(other, e) {
        for (unsigned i = 0; i < c->count && other->is_primary; i++)
            if (c->members[i] == other->record.id ||
                acceptor_address_equal(&c->addresses[i], &other->address))
                missing &= ~(1U << i);
    }
    acceptor_record_put_members(c, missing, "; missing or not caught up:", why);
    acceptor_record_put_members(c, tally.claiming & tally.ahead,
                                "; possibly with more data than the candidate:", why);
}

/* ---- the forecast ---- */

static int compare_addresses(const void *left, const void *right) {
    const struct elector_node *a = left, *b = right;
    int order = strcmp(a->address.host, b->address.host);
    return order != 0 ? order : a->address.port - b->address.port;
}

void elector_put_obstacle(const struct acceptor_address *address, const char *words, struct buf *why) {
    BUF_PUT_LIT(why, "; ");
    acceptor_address_put(address, why);
    buf_printf(why, " %s", words);
}

/* Explains the case of the candidate for which most members vouch. */
static void put_refusal(const struct elector *e, struct buf *why) {
    const struct elector_node *closest = NULL;
    unsigned most_support = 0, replicas = 0;
    EACH_NODE(node, e) {
        struct tally tally = count_members(e, &node->record);
        unsigned support = count_bits(tally.claiming & ~tally.ahead);
        replicas += !node->is_primary;
        if (node->why_ineligible == NULL && (closest == NULL || support > most_support)) {
            most_support = support;
            closest = node;
        }
    }
    if (closest != NULL) {
        acceptor_address_put(&closest->address, why);
        BUF_PUT_LIT(why, " may lack acknowledged writes: ");
        elector_explain(e, closest, why);
    } else {
        buf_printf(why, "no replica %s", replicas != 0 ? "can be promoted" : "is known");
    }
    EACH_NODE(node, e) {
        if (node->why_ineligible != NULL && !node->is_primary)
            elector_put_obstacle(&node->address, node->why_ineligible, why);
    }
}

/* The successor needs replicas of its own. One that cannot follow this primary, for example with a wrong masterauth, is
 * unlikely to follow the next. If the settled members are too few without this primary, they are also too few to admit
 * a joining replica. A group that is too small even with all its replicas has no fault. */
static bool could_write(const struct elector *e, const struct elector_node *successor, struct buf *why) {
    const struct acceptor_record *r = &successor->record;
    size_t replicas = 0, linked = 0, needed = MAX_OF(r->needed, successor->good_replicas_needed);
    EACH_NODE(node, e) {
        replicas += !node->is_primary;
        linked += node->can_vouch && node->is_linked;
    }
    bool lacks_links = needed != 0 && linked <= needed && replicas > needed;
    if (!lacks_links && (r->needed == 0 || r->settled >= r->needed + 2 || r->count < r->needed + 2))
        return true;
    BUF_PUT_LIT(why, "the new primary may have too few replicas to accept writes");
    EACH_NODE(node, e) {
        if (lacks_links && !node->is_primary && (!node->can_vouch || !node->is_linked))
            elector_put_obstacle(&node->address, "has no link to the primary", why);
    }
    for (unsigned i = r->settled; i < r->count && !lacks_links; i++)
        elector_put_obstacle(&r->addresses[i], "is still joining or leaving", why);
    return false;
}

bool elector_forecast(struct elector *e, bool is_writing, struct buf *why) {
    if (e->nodes.count > 1) /* so that all electors give the same text */
        qsort(e->nodes.items, e->nodes.count, sizeof *e->nodes.items, compare_addresses);
    for (struct elector_node *node = e->nodes.items; node != e->nodes.items + e->nodes.count; node++) {
        if (e->needs_proof && node->can_vouch && node->has_save_error) {
            node->can_vouch = false;
            node->why_ineligible = "cannot save its state file";
        }
        if (node->record.id == ACCEPTOR_STARTING && node->why_ineligible == NULL)
            node->why_ineligible = "is still loading its data";
    }
    const void *candidate = elector_choose(e, NULL).candidate;
    EACH_NODE(node, e) {
        if (node->owner == candidate)
            return !is_writing || could_write(e, node, why);
    }
    put_refusal(e, why);
    return false;
}

void elector_put_forecast(const char *prefix, struct bytes refusal, struct buf *text) {
    buf_printf(text, "%sfailover_possible:%d\r\n", prefix, refusal.len == 0);
    if (refusal.len != 0)
        buf_printf(text, "%sfailover_refusal:%.*s\r\n", prefix, (int)refusal.len, refusal.ptr);
}
