/* loan.c: one message asks for a loan and returns as its grant, and a second one ends it.
 *
 * An owner keeps only one loan per key in its key locks, the *holder*. The others wait in the holder's list. A request
 * that has its place therefore waits for one borrower at most, and recalls only that one.
 *
 *   I1  A holder's waiters are sorted by age. A waiter is *behind an older borrower* unless it is the first, and older
 *       than the holder. In that case the holder is claimed.
 *   I2  Every cycle of waiting borrowers ends. Its youngest member is behind an older one, and an older one claims one
 *       of its loans. So it gives that loan back, or fails. A retry keeps its age, so the oldest never fails this way.
 *   I3  If a request that has its place waits for a granted loan that is not placed, that loan is recalled. So no such
 *       request is part of a cycle, and no borrower commits after it has overtaken one. A borrower that
 *       puts off a recall is part of no cycle either, because it fails as soon as one of its loans is delayed.
 *   I4  The set has a reference for its coordinator, for each loan that has not ended on its owner, for each grant that
 *       has neither arrived nor been dropped, and for a notice in transit. The last one frees the set and its loans. */
#include "shards/execute/txn/loan.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/execute/owner/keys.h"
#include "shards/execute/owner/watch.h"
#include "shards/execute/txn/lend_key.h"
#include "shards/request/gate/gate.h"
#include "shards/request/slots/slots.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"
#include "shards/storage/memory/eviction.h"

/* The bits of loan.demands. */
enum { DEMAND_RECALL = 1, DEMAND_CLAIM = 2 };

/* The bits of loan_set.signals. */
enum {
    SIGNAL_DEMAND = 1,   /* some loan has had a demand */
    SIGNAL_BEHIND = 2,   /* since the set last had all its loans, one has been behind an older borrower */
    SIGNAL_WOUNDED = 4,  /* a used loan is claimed */
    SIGNAL_NOTICE = 8,   /* the notice is in transit */
    SIGNAL_DELAYED = 16, /* some owner could not lend its key at once */
    SIGNAL_PUT_OFF = 32, /* loan_set_put_off has been called */
};

void loan_table_deinit(struct loan_table *table) {
    hashtable_deinit(&table->holders);
}

bool loan_table_has_slots(const struct loan_table *table, const struct slot_set *slots) {
    const struct hashtable *holders = &table->holders;
    for (struct hashtable_node *n = hashtable_first(holders); n != NULL; n = hashtable_next(holders, n))
        if (slot_set_has(slots, keyhash_slot(CONTAINER_OF(n, struct loan, in_table)->late.key.key)))
            return true;
    return false;
}

/* Drops references (I4). */
static void loan_unref(struct loan_set *set, unsigned count) {
    if (atomic_fetch_sub_explicit(&set->refs, count, memory_order_acq_rel) != count)
        return;
    for (struct loan *loan = set->first, *next; loan != NULL; loan = next) {
        next = loan->next;
        mem_free(loan);
    }
    mem_free(set);
}

/* ---- from the owners to the coordinator ---- */

static void loan_on_notice(struct shard *shard, struct message *message) {
    struct loan_set *set = CONTAINER_OF(message, struct loan_set, notice);
    atomic_fetch_and(&set->signals, ~(unsigned)SIGNAL_NOTICE);
    if (set->on_change != NULL)
        set->on_change(shard, set->ctx);
    loan_unref(set, 1);
}

/* Has the coordinator review the set. */
static void loan_notify(struct shard *shard, struct loan_set *set) {
    YIELD_POINT();
    if (atomic_fetch_or(&set->signals, SIGNAL_NOTICE) & SIGNAL_NOTICE)
        return;
    atomic_fetch_add_explicit(&set->refs, 1, memory_order_relaxed);
    set->notice.run = loan_on_notice;
    shard_send(shard, set->request.to.coordinator, &set->notice);
}

static void loan_demand(struct shard *shard, struct loan *loan, unsigned demand) {
    if (loan->is_placed || loan->is_cancelled || (atomic_fetch_or(&loan->demands, demand) & demand))
        return;
    atomic_fetch_or(&loan->set->signals, SIGNAL_DEMAND);
    if (loan->claim.is_ready) /* otherwise the grant causes a review */
        loan_notify(shard, loan->set);
}

static void loan_note_behind(struct shard *shard, const struct loan *loan) {
    if (atomic_fetch_or(&loan->set->signals, SIGNAL_BEHIND) & SIGNAL_WOUNDED)
        loan_notify(shard, loan->set);
}

static void loan_note_delayed(struct shard *shard, const struct loan *loan) {
    if (atomic_fetch_or(&loan->set->signals, SIGNAL_DELAYED) & SIGNAL_PUT_OFF)
        loan_notify(shard, loan->set); /* I3 */
}

static void loan_on_granted(struct shard *shard, struct message *message) {
    struct loan *loan = CONTAINER_OF(message, struct loan, message);
    struct loan_set *set = loan->set;
    if (!loan->is_ended) {
        loan->is_granted = true;
        if (--set->pending == 0 || atomic_load(&loan->demands) != 0)
            set->on_change(shard, set->ctx);
    }
    loan_unref(set, 1);
}

/* ---- the owner ---- */

static bool loan_is_older(const struct loan *a, const struct loan *b) {
    return (int64_t)(a->set->age - b->set->age) < 0;
}

static void loan_on_recall(struct lock_waiter *waiter) {
    struct loan *loan = CONTAINER_OF(waiter, struct loan, claim.waiter);
    if (loan->claim.is_ready)                           /* otherwise loan_on_key finds the request */
        loan_demand(loan->lender, loan, DEMAND_RECALL); /* I3 */
}

static void loan_on_key(struct shard *shard, struct key_claim *claim);

static void loan_init_claim(struct loan *loan) {
    loan->claim = (struct key_claim){.waiter = {.use = LOCK_USE_BORROW, .on_recall = loan_on_recall},
                                     .request = &loan->set->request,
                                     .lent = &loan->late.key,
                                     .lent_count = 1,
                                     .group = &loan->set->claims,
                                     .on_ready = loan_on_key};
}

/* Makes a loan the holder of its key. */
static void loan_hold(struct shard *shard, struct loan *loan) {
    loan->in_table.hash = loan->late.key.hash;
    hashtable_add(&shard->loans->holders, &loan->in_table);
    loan_init_claim(loan);
    keys_acquire(shard, &loan->claim, &loan->late.key.hash, 1);
}

/* Unlocks the key of a holder, and makes its oldest waiter the next one. */
static void loan_pass_on(struct shard *shard, struct loan *loan) {
    hashtable_remove(&shard->loans->holders, &loan->in_table);
    keys_release(shard, &loan->claim);
    struct loan *next = LINK_POP(struct loan, &loan->waiters, in_waiters);
    if (next == NULL)
        return;
    link_move_all(&next->waiters, &loan->waiters);
    loan_hold(shard, next);
}

/* True unless a rider of this loan is waiting for flash. */
static bool loan_has_ready_riders(const struct loan *loan) {
    for (const struct loan *rider = loan->next_rider; rider != NULL; rider = rider->next_rider)
        if (!rider->claim.is_ready)
            return false;
    return true;
}

static void loan_on_key(struct shard *shard, struct key_claim *claim) {
    struct loan *loan = CONTAINER_OF(claim, struct loan, claim);
    struct lent_key *key = &loan->late.key;
    const struct request *r = &loan->set->request;
    if (loan->is_cancelled) {
        loan_pass_on(shard, loan);
        loan_unref(loan->set, 2);
        return;
    }
    /* Loading has drained the requests that have a place, and uses the tables without locks. */
    bool is_loading = gate_is_loading(shard->server);
    if (is_loading ||
        (loan->carrier == NULL && key_locks_has_ordered_follower(&shard->locks, &claim->waiter))) { /* I3 */
        atomic_fetch_or(&loan->demands, DEMAND_RECALL);
        atomic_fetch_or(&loan->set->signals, SIGNAL_DEMAND | SIGNAL_DELAYED);
    }
    loan->has_changed = loan->is_watched && !watch_is_clean(shard, r->to.conn, key->db, key->key, key->hash);
    loan->was_cold = claim->fetch != NULL;
    loan->bytes = is_loading ? 0 : lend_key_take(shard, r, key, NULL);
    shard->eviction->lent_bytes += loan->bytes;
    loan->clock_ms = shard->engine.now_ms;
    loan->due_ms = key->entry != NULL ? entry_due_ms(key->entry) : ENTRY_NO_EXPIRE;
    shard_send_collected(shard);
    loan->message.run = loan_on_granted;
    shard_send(shard, r->to.coordinator, &loan->message);
    if (loan->carrier != NULL && loan->carrier->is_cancelled && loan_has_ready_riders(loan->carrier))
        shard_send(shard, shard->index, &loan->carrier->end);
}

/* Adds a loan to the waiters of a holder (I1). */
static void loan_wait(struct shard *shard, struct loan *holder, struct loan *loan) {
    struct link *after = holder->waiters.prev;
    while (after != &holder->waiters && loan_is_older(loan, CONTAINER_OF(after, struct loan, in_waiters)))
        after = after->prev;
    link_insert_before(&loan->in_waiters, after->next);
    const struct loan *younger = LINK_NEXT(struct loan, loan, &holder->waiters, in_waiters);
    if (younger != NULL)
        loan_note_behind(shard, younger);
    if (after == &holder->waiters && loan_is_older(loan, holder))
        loan_demand(shard, holder, DEMAND_CLAIM);
    else
        loan_note_behind(shard, loan);
}

static void loan_on_asked(struct shard *shard, struct message *message) {
    struct loan *loan = CONTAINER_OF(message, struct loan, message);
    struct hashtable_node *holder = hashtable_find(&shard->loans->holders, loan->late.key.hash);
    link_init_head(&loan->waiters);
    if (holder != NULL) {
        loan_wait(shard, CONTAINER_OF(holder, struct loan, in_table), loan);
    } else {
        loan_hold(shard, loan);
        key_locks_run_ready(shard, &shard->locks);
    }
    if (!loan->claim.is_ready)
        loan_note_delayed(shard, loan);
}

static void loan_on_rider_asked(struct shard *shard, struct message *message) {
    struct loan *loan = CONTAINER_OF(message, struct loan, message), *carrier = loan->carrier;
    dcheck(carrier->claim.is_ready && !carrier->is_cancelled);
    loan->next_rider = carrier->next_rider;
    carrier->next_rider = loan;
    loan_init_claim(loan);
    keys_fetch(shard, &loan->claim);
    if (!loan->claim.is_ready)
        loan_note_delayed(shard, loan);
}

static void loan_on_given_back(struct shard *shard, struct message *message) {
    struct loan *loan = CONTAINER_OF(message, struct loan, end);
    loan->is_cancelled = true;
    if (link_is_linked(&loan->in_waiters)) {
        link_remove(&loan->in_waiters);
        loan_unref(loan->set, 2);
        return;
    }
    if (!loan->claim.is_ready || !loan_has_ready_riders(loan))
        return; /* loan_on_key ends it */
    for (struct loan *next; loan != NULL; loan = next) {
        struct lent_key *key = &loan->late.key;
        next = loan->next_rider;
        lend_key_return(shard, &loan->set->request, key, loan->is_used);
        shard->eviction->lent_bytes -= loan->bytes;
        loan_end(shard, loan);
    }
    key_locks_run_ready(shard, &shard->locks);
}

void loan_place(struct shard *shard, struct loan *loan) {
    dcheck(loan->claim.is_ready);
    if (shard->slots != NULL && shard->slots->sequence != loan->set->view_sequence)
        loan_demand(shard, loan, DEMAND_RECALL); /* the slot may have moved */
    loan->is_placed = true;
}

void loan_end(struct shard *shard, struct loan *loan) {
    if (loan->carrier != NULL)
        keys_end_fetch(shard, &loan->claim);
    else
        loan_pass_on(shard, loan);
    loan_unref(loan->set, 1);
}

/* ---- the coordinator ---- */

struct loan_set *loan_set_new(const struct shard *shard, const struct request *request, uint64_t age) {
    struct loan_set *set = mem_zalloc_uncounted(sizeof *set);
    set->request = *request;
    set->age = age;
    set->lent = (struct lent_set){.hash_seed = shard->engine.hash_seed, .late_keys = &set->keys};
    atomic_init(&set->refs, 1);
    return set;
}

/* The index of an owner in lent.effects. Adds the owner if it is new. */
static unsigned loan_get_part(struct loan_set *set, unsigned owner) {
    struct lent_set *lent = &set->lent;
    for (unsigned part = 0; part < lent->owner_count; part++)
        if (set->owners.items[part] == owner)
            return part;
    size_t cap = set->owners.capacity;
    DYNARRAY_PUSH(&set->owners, owner);
    if (set->owners.capacity != cap)
        lent->effects = mem_realloc_uncounted(lent->effects, set->owners.capacity * sizeof *lent->effects);
    lent->effects[lent->owner_count] = (struct lent_effects){.db = -1};
    return lent->owner_count++;
}

struct loan *loan_find(struct loan_set *set, int db, struct bytes name) {
    struct lent_key *key = lent_set_find(&set->lent, db, name);
    return key != NULL ? CONTAINER_OF(key, struct loan, late.key) : NULL;
}

bool loan_ask(struct shard *shard, struct loan_set *set, const struct key_ref *key, bool is_watched) {
    uint64_t hash = keyhash_hash(key->name, shard->engine.hash_seed);
    struct hashtable_node *node = hashtable_find(&set->keys, hash);
    struct loan *carrier = NULL;
    for (; node != NULL; node = hashtable_find_next(node)) {
        struct loan *known = CONTAINER_OF(node, struct loan, late.node);
        if (!bytes_equal(known->late.key.key, key->name))
            return false;
        carrier = known->carrier != NULL ? known->carrier : known;
        if (known->late.key.db == key->db || !carrier->is_granted)
            return true;
    }
    struct loan *loan = mem_zalloc_uncounted(sizeof *loan + key->name.len);
    (void)bytes_copy_short(loan->name, key->name);
    loan->late = (struct lent_late_key){.node.hash = hash,
                                        .key = {.key = bytes_of(loan->name, key->name.len),
                                                .hash = hash,
                                                .db = key->db,
                                                .owner = loan_get_part(set, key->owner),
                                                .needs_value = true}};
    loan->set = set;
    loan->carrier = carrier;
    if (carrier != NULL)
        carrier->is_used = loan->is_used = true;
    loan->lender = shard->server->shards[key->owner];
    loan->is_watched = is_watched;
    loan->next = set->first;
    set->first = loan;
    set->count++;
    set->pending++;
    hashtable_add(&set->keys, &loan->late.node);
    atomic_fetch_add_explicit(&set->refs, 2, memory_order_relaxed); /* I4 */
    loan->message.run = carrier != NULL ? loan_on_rider_asked : loan_on_asked;
    shard_send(shard, key->owner, &loan->message);
    return true;
}

static void loan_give_back(struct shard *shard, struct loan *loan) {
    loan->is_ended = true;
    loan->set->pending -= !loan->is_granted;
    hashtable_remove(&loan->set->keys, &loan->late.node);
    if (loan->carrier != NULL)
        return; /* the message of its carrier ends it */
    loan->end.run = loan_on_given_back;
    shard_send(shard, loan->lender->index, &loan->end);
}

enum loan_verdict loan_set_review(struct shard *shard, struct loan_set *set) {
    if (set->pending == 0 && (atomic_load(&set->signals) & SIGNAL_BEHIND))
        atomic_fetch_and(&set->signals, ~(unsigned)SIGNAL_BEHIND);
    if (LIKELY(!(atomic_load(&set->signals) & SIGNAL_DEMAND)))
        return LOAN_KEEP;
    unsigned of_used = 0;
    for (struct loan *loan = set->first; loan != NULL; loan = loan->next) {
        unsigned demands = loan->is_granted && !loan->is_ended ? atomic_load(&loan->demands) : 0;
        if (loan->is_used) {
            of_used |= demands;
        } else if (demands != 0) {
            set->returned += (demands & DEMAND_RECALL) != 0;
            loan_give_back(shard, loan);
        }
    }
    if (of_used & DEMAND_RECALL)
        return LOAN_RECALLED;
    bool is_behind =
        (of_used & DEMAND_CLAIM) && (atomic_fetch_or(&set->signals, SIGNAL_WOUNDED) & SIGNAL_BEHIND);
    return is_behind ? LOAN_WOUNDED : LOAN_KEEP; /* I2 */
}

bool loan_set_put_off(struct loan_set *set) {
    return !(atomic_fetch_or(&set->signals, SIGNAL_PUT_OFF) & SIGNAL_DELAYED);
}

bool loan_set_is_recalled(const struct loan_set *set) {
    if (LIKELY(!(atomic_load(&set->signals) & SIGNAL_DEMAND)))
        return false;
    for (const struct loan *loan = set->first; loan != NULL; loan = loan->next)
        if (loan->is_used && (atomic_load(&loan->demands) & DEMAND_RECALL))
            return true;
    return false;
}

void loan_set_give_back(struct shard *shard, struct loan_set *set, bool includes_used) {
    for (struct loan *loan = set->first; loan != NULL; loan = loan->next)
        if (!loan->is_ended && (includes_used || !loan->is_used))
            loan_give_back(shard, loan);
}

void loan_set_release(struct loan_set *set) {
    dcheck(set->pending == 0);
    set->on_change = NULL;
    for (unsigned part = 0; part < set->lent.owner_count; part++)
        buf_deinit(&set->lent.effects[part].text);
    mem_free(set->lent.effects);
    DYNARRAY_DEINIT(&set->owners);
    hashtable_deinit(&set->keys);
    loan_unref(set, 1);
}
