/* commit_group.c: groups form a dependency graph in shared memory; whoever meets a group's last condition commits it.
 *
 *   I1  `pending` counts a group's unmet conditions, two per member: its parts are stored, and its predecessor in the
 *       shard's queue has committed. Exactly one thread takes it to zero.
 *   I2  member->successor goes from NULL to the shard's next group (by that shard), and from either to the member's
 *       own group, which means "committed" (by the committing thread).
 *   I3  `references` counts the members that their shards still hold, plus one until the commit is complete.
 *
 * The losing interleaving: a shard sees its last group uncommitted, another thread commits that group and finds no
 * successor, the shard links its next group, and nobody ever decrements that. Both sides therefore use one
 * read-modify-write on `successor`, and the one that comes second decrements.
 *
 * The graph has no cycle because shards see common groups in one order. A commit propagates through successors without
 * waiting for their shards, so a chain of groups costs one notification per shard rather than one round trip each.
 *
 * A group of k shards costs O(k) atomic operations, and fewer than k messages. */
#include "shards/request/commit/commit_group.h"

#include "core/base/mem.h"
#include "shards/runtime/yield.h"

#include <stdatomic.h>

enum { MEMBER_CONDITIONS = 2 };

struct commit_member {
    struct commit_group *group;
    _Atomic(struct commit_group *) successor; /* I2 */
    /* The remaining fields are used only by the member's shard. */
    struct link link;
    uint64_t first_lsn, last_lsn; /* the LSNs of the member's first and last part; 0: it has no part yet */
};

struct commit_group {
    atomic_uint pending;    /* I1 */
    atomic_uint references; /* I3 */
    unsigned member_count;
    struct shard_set participants;
    uint64_t txn_id;
    struct commit_group *next_ready; /* work list of the committing thread */
    struct commit_member members[];
};

struct commit_group *commit_group_new(const struct shard_set *participants) {
    unsigned count = shard_set_count(participants);
    must(count > 0);
    struct commit_group *group = mem_zalloc_uncounted(sizeof *group + count * sizeof *group->members);
    atomic_init(&group->pending, MEMBER_CONDITIONS * count);
    atomic_init(&group->references, count + 1);
    group->member_count = count;
    group->participants = *participants;
    for (unsigned i = 0; i < count; i++)
        group->members[i].group = group;
    return group;
}

struct commit_member *commit_group_member(struct commit_group *group, unsigned rank) {
    dcheck(rank < group->member_count);
    return &group->members[rank];
}

void commit_group_set_txn(struct commit_group *group, uint64_t txn_id) {
    group->txn_id = txn_id;
}

uint64_t commit_group_txn(const struct commit_member *member) {
    return member->group->txn_id;
}

const struct shard_set *commit_group_participants(const struct commit_member *member) {
    return &member->group->participants;
}

static void release(struct commit_group *group) {
    if (atomic_fetch_sub_explicit(&group->references, 1, memory_order_acq_rel) == 1)
        mem_free(group);
}

/* Records that `conditions` more conditions are met (I1). Returns true if they were the group's last. */
static bool count_down(struct commit_group *group, unsigned conditions) {
    YIELD_POINT();
    return atomic_fetch_sub_explicit(&group->pending, conditions, memory_order_acq_rel) == conditions;
}

/* Commits `ready` and every group that waited only for it. */
static void commit(struct commit_group *ready, struct shard_set *notify) {
    while (ready) {
        struct commit_group *group = ready;
        ready = group->next_ready;
        for (unsigned i = 0; i < group->member_count;
             i++) /* groups that share shards commit one after another */
            prefetch_write(&group->members[i].successor);
        for (unsigned i = 0; i < group->member_count; i++) {
            YIELD_POINT();
            struct commit_group *successor =
                atomic_exchange_explicit(&group->members[i].successor, group, memory_order_acq_rel);
            if (successor && count_down(successor, 1)) {
                successor->next_ready = ready;
                ready = successor;
            }
        }
        for (unsigned w = 0; w < SHARD_SET_WORDS; w++)
            notify->words[w] |= group->participants.words[w];
        release(group);
    }
}

void commit_group_skip(struct commit_member *member, struct shard_set *notify) {
    struct commit_group *group = member->group;
    if (count_down(group, MEMBER_CONDITIONS))
        commit(group, notify);
    release(group);
}

/* ---- a shard's queue ---- */

static struct commit_member *first_of(struct link *list) {
    return LINK_FIRST(struct commit_member, list, link);
}

static void drop(struct commit_member *member) {
    link_remove(&member->link);
    release(member->group);
}

void commit_queue_init(struct commit_queue *queue) {
    link_init_head(&queue->stored);
    link_init_head(&queue->unstored);
    queue->open = NULL;
}

void commit_queue_deinit(struct commit_queue *queue) {
    struct commit_member *member;
    while ((member = first_of(&queue->stored)) != NULL || (member = first_of(&queue->unstored)) != NULL)
        drop(member);
}

void commit_queue_begin(struct commit_queue *queue, struct commit_member *member) {
    must(queue->open == NULL);
    queue->open = member;
}

/* Makes `group` wait for the queue's last group. Returns false if there is no such group, or if it has committed. */
static bool follow_last(struct commit_queue *queue, struct commit_group *group) {
    struct link *list = link_is_empty(&queue->unstored) ? &queue->stored : &queue->unstored;
    if (link_is_empty(list))
        return false;
    struct commit_member *last = CONTAINER_OF(list->prev, struct commit_member, link);
    struct commit_group *none = NULL;
    YIELD_POINT();
    return atomic_compare_exchange_strong_explicit(&last->successor, &none, group, memory_order_acq_rel,
                                                   memory_order_acquire); /* I2 */
}

void commit_queue_add_part(struct commit_queue *queue, uint64_t lsn) {
    struct commit_member *member = queue->open;
    if (member == NULL)
        return;
    member->last_lsn = lsn;
    if (member->first_lsn != 0)
        return;
    member->first_lsn = lsn;
    if (!follow_last(queue, member->group))
        must(!count_down(member->group, 1)); /* this part is not stored yet */
    link_push_back(&queue->unstored, &member->link);
}

void commit_queue_end(struct commit_queue *queue, struct shard_set *notify) {
    struct commit_member *member = queue->open;
    queue->open = NULL;
    if (member != NULL && member->first_lsn == 0)
        commit_group_skip(member, notify);
}

static bool is_committed(const struct commit_member *member) {
    return atomic_load_explicit(&member->successor, memory_order_acquire) == member->group; /* I2 */
}

uint64_t commit_queue_limit(struct commit_queue *queue, uint64_t stored_lsn, struct shard_set *notify) {
    struct commit_member *member;
    while ((member = first_of(&queue->unstored)) != NULL && member != queue->open &&
           member->last_lsn <= stored_lsn) {
        link_remove(&member->link);
        link_push_back(&queue->stored, &member->link);
        if (count_down(member->group, 1))
            commit(member->group, notify);
    }
    while ((member = first_of(&queue->stored)) != NULL && is_committed(member))
        drop(member);
    if (member == NULL)
        member = first_of(&queue->unstored);
    return member != NULL && member->first_lsn <= stored_lsn ? member->first_lsn - 1 : stored_lsn;
}
