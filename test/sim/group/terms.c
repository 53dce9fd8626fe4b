/* terms.c: watches the acceptors of all nodes, and fails the run if one of these is broken:
 *
 *   I1  At most one node counts the acknowledgements of replicas in a term.
 *   I2  Once a write is acknowledged in a term, no write that begins later is acknowledged in an earlier one.
 *   I3  Each epoch that a sentinel publishes names a node that has won a term, and no term serves two epochs.
 *       The exception is the epoch with which a restarted sentinel retraces the command FAILOVER.
 *       A new sentinel also retraces elections. Its epoch needs no term of its own, but must not exceed the winner's.
 *   I4  A cluster replica becomes a primary only together with a new term, which it has promised.
 *       The exception is a new group in which no primary has counted a replica yet. Its failovers are Redis's.
 *       REPLGROUP ACCEPT-DATA makes the group new for the nodes that follow its term.
 *   I5  No sentinel sends SLAVEOF NO ONE. A loading node refuses that command, so I3 would rarely notice it.
 *
 * A term may last only milliseconds, so INFO could miss it. This file therefore wraps the server's functions. */
#include "test/sim/group/terms.h"

#include "cluster/acceptor/acceptor.h"
#include "cluster/gossip/gossip.h"
#include "cluster/sentinel/state.h"
#include "test/sim/group/wrap.h"

#include <stdio.h>

/* A node that has counted replicas in a term. */
struct tenure {
    uint64_t group, term;
    int port;
    const struct group *deployed_in; /* NULL once the machines serve a new group */
    int64_t acknowledged_ms;         /* when a client first had a reply; MACHINE_NEVER until then */
};

struct watched_node {
    int64_t off_until_ms;   /* it has had min-replicas-to-ack 0 */
    size_t tenure;          /* 1 + the index of its latest; 0: it has last counted replicas without a term */
    uint64_t group;         /* of its record; 0: none */
    uint64_t newcomer_term; /* acceptor_record_newcomer_term of its record */
    unsigned unpublished_terms;       /* that it has won, and no epoch has used yet */
    struct DYNARRAY(uint64_t) epochs; /* that name it */
    struct DYNARRAY(uint64_t) promises;
    const struct gossip *gossip; /* of the process that `role` is from */
    struct gossip_role role;
};

static struct {
    struct DYNARRAY(struct tenure) tenures;
    struct DYNARRAY(uint64_t) accepted_terms;    /* that REPLGROUP ACCEPT-DATA has begun */
    struct watched_node nodes[MACHINES_MAX + 1]; /* by host */
    bool is_force_allowed;
    unsigned exchanges;
} terms;

static bool has_number(const uint64_t *numbers, size_t count, uint64_t number) {
    while (count != 0 && numbers[count - 1] != number)
        count--;
    return count != 0;
}

void terms_allow_force(bool is_allowed) {
    for (size_t i = 0; i < terms.tenures.count && terms.is_force_allowed; i++)
        terms.tenures.items[i].acknowledged_ms = MACHINE_NEVER;
    terms.is_force_allowed = is_allowed;
}

void terms_note_new_group(const struct group *group) {
    for (size_t i = 0; i < terms.tenures.count; i++)
        if (terms.tenures.items[i].deployed_in == group)
            terms.tenures.items[i].deployed_in = NULL;
}

void terms_note_exchange(void) {
    terms.exchanges++;
}

/* I1. Returns 1 + the index of the tenure. */
static size_t note_tenure(const struct acceptor_record *record, int port) {
    for (size_t i = terms.tenures.count; i > 0; i--) {
        const struct tenure *tenure = &terms.tenures.items[i - 1];
        if (tenure->group != record->group || tenure->term != record->term)
            continue;
        if (tenure->port != port)
            deployment_fail("%d and %d count replicas in the same term", tenure->port, port);
        return i;
    }
    const struct group *group = deployment.nodes[port - MACHINE_FIRST_PORT - 1].group;
    DYNARRAY_PUSH(&terms.tenures, ((struct tenure){record->group, record->term, port, group, MACHINE_NEVER}));
    return terms.tenures.count;
}

/* A node that has not heard its group's name yet is judged by the nodes that it was deployed with. */
static bool is_in_new_group(unsigned host) {
    uint64_t name = terms.nodes[host].group, followed = terms.nodes[host].newcomer_term;
    bool is_accepted = has_number(terms.accepted_terms.items, terms.accepted_terms.count, followed);
    for (size_t i = 0; i < terms.tenures.count; i++) {
        const struct tenure *tenure = &terms.tenures.items[i];
        if (is_accepted && tenure->term < followed)
            continue;
        if (name != 0 ? tenure->group == name : tenure->deployed_in == deployment.nodes[host - 1].group)
            return false;
    }
    return true;
}

bool terms_has_waived_acks(int port, int64_t since_ms) {
    return deployment_has(TRAIT_ACKS) && terms.nodes[port - MACHINE_FIRST_PORT].off_until_ms >= since_ms;
}

/* I2 */
void terms_check_acknowledgement(int port, int64_t begun_ms) {
    size_t index = terms.nodes[port - MACHINE_FIRST_PORT].tenure;
    if (index == 0 || terms.is_force_allowed)
        return;
    struct tenure *own = &terms.tenures.items[index - 1];
    for (size_t i = 0; i < terms.tenures.count; i++) {
        const struct tenure *other = &terms.tenures.items[i];
        if (other->group == own->group && other->term > own->term && other->acknowledged_ms < begun_ms)
            deployment_fail("%d acknowledges a write after %d has done so in a later term", port,
                            other->port);
    }
    if (own->acknowledged_ms == MACHINE_NEVER)
        own->acknowledged_ms = simulation_now_ms();
}

/* I3 and I5. A hello ends with the primary's port and its epoch. */
void terms_on_send(unsigned from_host, struct bytes data) {
    static const char channel[] = "__sentinel__:hello\r\n$", no_one[] = "$2\r\nNO\r\n$3\r\nONE\r\n";
    if (from_host == 0 || !deployment.nodes[from_host - 1].machine->is_sentinel)
        return;
    if (!terms.is_force_allowed && memmem(data.ptr, data.len, no_one, strlen(no_one)) != NULL)
        deployment_fail("%u promotes a replica without a proof", MACHINE_FIRST_PORT + from_host);
    const char *hello = memmem(data.ptr, data.len, channel, strlen(channel));
    char text[160];
    unsigned port, epoch;
    if (hello == NULL)
        return;
    snprintf(text, sizeof text, "%.*s", (int)(data.ptr + data.len - hello), hello);
    if (sscanf(text, "%*[^,],%*u,%*[^,],%*u,%*[^,],%*[^,],%u,%u", &port, &epoch) != 2 || epoch == 0)
        return;
    struct watched_node *node = &terms.nodes[port - MACHINE_FIRST_PORT];
    if (has_number(node->epochs.items, node->epochs.count, epoch))
        return;
    if (node->unpublished_terms == 0 && epoch > terms.exchanges && !terms.is_force_allowed)
        deployment_fail("epoch %u names %u, which has won no term for it", epoch, port);
    node->unpublished_terms -= node->unpublished_terms != 0;
    DYNARRAY_PUSH(&node->epochs, epoch);
}

/* I3. The sentinel of this group has just taken its epoch without an election. */
static void note_retraced_epoch(const struct sentinel_group *group) {
    struct watched_node *node = &terms.nodes[group->primary->address.port - MACHINE_FIRST_PORT];
    uint64_t epoch = (uint64_t)group->config_epoch;
    bool has_won = node->unpublished_terms != 0;
    for (size_t i = 0; i < node->epochs.count; i++)
        has_won |= node->epochs.items[i] > epoch;
    if (has_won && !has_number(node->epochs.items, node->epochs.count, epoch))
        DYNARRAY_PUSH(&node->epochs, epoch);
}

/* clang-format off */

/* The hellos of a tick are sent after it. */
WRAP(int, sentinel_tick, (struct sentinel *s), (s)) {
    int delay_ms = __real_sentinel_tick(s);
    for (size_t i = 0; i < s->group_count; i++)
        if (s->groups[i]->retraced_epoch > 0 && s->groups[i]->retraced_epoch == s->groups[i]->config_epoch)
            note_retraced_epoch(s->groups[i]);
    return delay_ms;
}

WRAP(bool, acceptor_counts, (const struct acceptor *w, const struct acceptor_follower *follower), (w, follower)) {
    const struct machine *machine = calling_machine();
    const struct acceptor_record *record = acceptor_view(w);
    if (!__real_acceptor_counts(w, follower))
        return false;
    bool has_term = record->promised != 0 && w->facts.needed != 0;
    terms.nodes[machine->host].tenure = has_term ? note_tenure(record, machine->port) : 0;
    return true;
}

WRAP(void, acceptor_update, (struct acceptor *w, const struct acceptor_facts *facts), (w, facts)) {
    int64_t *until_ms = &terms.nodes[calling_machine()->host].off_until_ms;
    if (facts->needed == 0 || *until_ms == MACHINE_NEVER)
        *until_ms = facts->needed == 0 ? MACHINE_NEVER : simulation_now_ms();
    __real_acceptor_update(w, facts);
    terms.nodes[calling_machine()->host].group = acceptor_view(w)->group;
    terms.nodes[calling_machine()->host].newcomer_term = acceptor_record_newcomer_term(acceptor_view(w));
}

WRAP(const char *, acceptor_accept_data, (struct acceptor *w), (w)) {
    const char *error = __real_acceptor_accept_data(w);
    if (error == NULL && w->kept.record.group != 0)
        DYNARRAY_PUSH(&terms.accepted_terms, acceptor_view(w)->term);
    return error;
}

WRAP(void, acceptor_lead, (struct acceptor *w, uint64_t term), (w, term)) {
    __real_acceptor_lead(w, term);
    terms.nodes[calling_machine()->host].unpublished_terms += acceptor_view(w)->term == term;
}

WRAP(void, acceptor_note_saved, (struct acceptor *w, struct acceptor_identity saved), (w, saved)) {
    __real_acceptor_note_saved(w, saved);
    struct watched_node *node = &terms.nodes[calling_machine()->host];
    if (!has_number(node->promises.items, node->promises.count, saved.promised))
        DYNARRAY_PUSH(&node->promises, saved.promised);
}

/* I4. The server reads its role for each version of nodes.conf, before another node can hear of that version. */
WRAP(struct gossip_role, gossip_role, (const struct gossip *g), (g)) {
    struct watched_node *node = &terms.nodes[calling_machine()->host];
    struct gossip_role role = __real_gossip_role(g);
    bool has_term = role.decisions.lead != node->role.decisions.lead &&
                    has_number(node->promises.items, node->promises.count, role.decisions.lead);
    bool is_promoted = g == node->gossip && node->role.is_replica && !role.is_replica;
    if (is_promoted && !has_term && !terms.is_force_allowed && !is_in_new_group(calling_machine()->host))
        deployment_fail("%d takes an epoch without a term", calling_machine()->port);
    node->gossip = g;
    node->role = role;
    return role;
}

/* clang-format on */
