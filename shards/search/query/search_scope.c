/* search_scope.c: makes each key of a cluster count once, while slots and keys move.
 *
 * Suppose MIGRATE is moving slot 7 from node A to node B. A still has the keys x and y, and B has z:
 *
 *   A is asked about 0-99     it lists x and y, counts them with the rest, and redirects slot 7 to B
 *   MIGRATE moves y to B
 *   B is asked about 7        it skips x and y, and counts z
 *
 * A lists its keys before it counts. Otherwise a client could delete a counted key and write it anew on B, where it
 * would count again. No key is missing from the list, because clients cannot add keys to a migrating slot.
 *
 * A query misses the keys that GET would not find, such as those that `redis-cli --cluster fix` has yet to move. Long
 * queries can slow MIGRATE to half its speed, and one that needs more than two seconds on its source gets TRYAGAIN.
 *
 *   I1  Each assigned slot is either in `ranges` or has been in `redirects` once.
 *   I2  All shards begin an attempt under the view that has divided the slots.
 *   I3  An attempt is valid only if no key has left a shard while it ran there. Such a key may or may not have been
 *       counted. Nor may an open slot have been closed, because its new keys would be missing from the list. Any other
 *       later view does no harm: it can only send later writes elsewhere.
 *
 * To keep the keys of an open slot visible, finish the move with MIGRATE and CLUSTER SETSLOT instead of `fix`. CLUSTER
 * MIGRATION is not slowed by queries, and does not limit their time. If a key leaves a node while it answers, the node
 * starts again, and this time MIGRATE waits. */
#include "shards/search/query/search_scope.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/keyspace/keyspace_slots.h"
#include "shards/request/slots/slots.h"
#include "shards/runtime/server.h"

enum { KEY_WORK = 100, LISTED_AT_ONCE = 16 };

struct search_scope *search_scope_new(const struct search_assignment *assignment) {
    struct search_scope *scope = mem_zalloc_uncounted(sizeof *scope);
    if (assignment == NULL) {
        search_message_put_range(&scope->ranges, 0, KEYHASH_SLOT_COUNT - 1);
        return scope;
    }
    buf_put_bytes(&scope->ranges, assignment->ranges);
    scope->skipped = assignment->skipped;
    scope->is_asking = assignment->is_asking;
    return scope;
}

void search_scope_free(const struct shard *shard, struct search_scope *scope) {
    if (scope->is_disturbed)
        slots_release_keys(shard->server);
    buf_deinit(&scope->redirects);
    buf_deinit(&scope->open_redirects);
    buf_deinit(&scope->ranges);
    mem_free(scope);
}

void search_scope_note_disturbed(const struct shard *shard, struct search_scope *scope) {
    if (!scope->is_disturbed)
        slots_hold_keys(shard->server);
    scope->is_disturbed = true;
}

/* ---- dividing the slots ---- */

/* The packed ranges that are redirected to each node of the view. */
struct division {
    struct buf *moved, *open;
};

/* True if this node answers for a slot that has an owner. If not, *node_out is the node to ask instead. That is this
 * node again during a handoff, when the successor may already have accepted writes. */
static bool is_served(const struct shard *shard, const struct search_scope *scope, unsigned slot,
                      unsigned *node_out) {
    const struct cluster_view *view = slots_view(shard);
    bool is_imported = scope->is_asking && view->importing_from[slot] != CLUSTER_VIEW_NONE;
    *node_out = is_imported ? CLUSTER_VIEW_MYSELF : view->owner[slot];
    if (slot_set_has(&view->paused, slot))
        return false;
    if (shard->slots->is_alone)
        return true;
    return *node_out == CLUSTER_VIEW_MYSELF && !shard->engine.is_replica;
}

/* Divides slots that the view treats alike. */
static void divide(const struct shard *shard, struct search_scope *scope, struct division *division,
                   unsigned first, unsigned last) {
    unsigned node, destination = slots_view(shard)->migrating_to[first];
    if (!is_served(shard, scope, first, &node)) {
        search_message_put_range(&division->moved[node], first, last);
        return;
    }
    search_message_put_range(&scope->ranges, first, last);
    slot_set_add_range(&scope->served, first, last);
    if (destination != CLUSTER_VIEW_NONE) {
        search_message_put_range(&division->open[destination], first, last);
        slot_set_add_range(&scope->open, first, last);
    }
}

/* Takes `ranges`, and appends a redirect unless they are empty. */
static void put_redirect(struct buf *out, const struct cluster_view_node *node, struct buf *ranges,
                         bool is_asking) {
    if (ranges->len != 0)
        search_message_put_redirect(
            out, &(struct search_redirect){bytes_cstr(node->id), buf_bytes(ranges), is_asking});
    buf_deinit(ranges);
}

bool search_scope_decide(const struct shard *shard, struct search_scope *scope, struct buf *why) {
    const struct cluster_view *view = slots_view(shard);
    struct buf assigned = scope->ranges, *lists = mem_zalloc_uncounted(2 * sizeof *lists * view->node_count);
    struct division division = {lists, lists + view->node_count};
    struct pack_reader ranges = {.rest = buf_bytes(&assigned)};
    buf_init(&scope->ranges); /* I1 */
    scope->open_redirects.len = 0;
    if (scope->is_disturbed) /* this is not the first attempt */
        scope->served = scope->open = (struct slot_set){0};
    scope->view_sequence = shard->slots->sequence;
    for (unsigned first, last, end; search_message_take_range(&ranges, &first, &last);) {
        for (; first <= last && why->len == 0; first = end) {
            end = MIN_OF(slots_alike_end(shard, first), last + 1);
            if (view->owner[first] == CLUSTER_VIEW_NONE)
                buf_printf(why, "CLUSTERDOWN Hash slot %u is not served, so the result would be incomplete",
                           first);
            else
                divide(shard, scope, &division, first, end - 1);
        }
    }
    for (unsigned i = 0; i < view->node_count; i++) {
        put_redirect(&scope->redirects, &view->nodes[i], &division.moved[i],
                     scope->is_asking && i == CLUSTER_VIEW_MYSELF);
        put_redirect(&scope->open_redirects, &view->nodes[i], &division.open[i], true);
    }
    buf_deinit(&assigned);
    mem_free(lists);
    return why->len == 0;
}

/* ---- one shard ---- */

struct skipped_key {
    struct hashtable_node node;
    struct bytes name;
};

static bool has_other_keys(const struct shard *shard, const struct search_scope *scope) {
    return !keyspace_slots_are_within(engine_find_db(&shard->engine, 0), &scope->served);
}

struct search_scope_part *search_scope_part_new(const struct shard *shard, const struct search_scope *scope) {
    if (shard->slots->sequence != scope->view_sequence) /* I2 */
        return NULL;
    struct search_scope_part *part = mem_zalloc_uncounted(sizeof *part);
    part->slots = scope->is_disturbed || has_other_keys(shard, scope) ? &scope->served : NULL;
    part->departures = shard->slots->departures;
    part->slot = scope->open_redirects.len != 0 ? slot_set_next(&scope->open, 0) : KEYHASH_SLOT_COUNT;
    part->unread.rest = scope->skipped;
    return part;
}

void search_scope_part_free(struct search_scope_part *part) {
    buf_deinit(&part->listed);
    hashtable_deinit(&part->skipped);
    arena_deinit(&part->arena);
    mem_free(part);
}

size_t search_scope_part_bytes(const struct search_scope_part *part) {
    return part->listed.cap +
           (part->skipped.count != 0 ? part->arena.bytes + hashtable_bytes(&part->skipped) : 0);
}

bool search_scope_part_is_intact(const struct shard *shard, const struct search_scope *scope,
                                 const struct search_scope_part *part) {
    return part->departures == shard->slots->departures && /* I3 */
           (part->slots != NULL || !has_other_keys(shard, scope));
}

bool search_scope_part_skips(const struct shard *shard, const struct search_scope_part *part,
                             struct bytes key) {
    if (part->skipped.count == 0)
        return false;
    struct hashtable_node *node = hashtable_find(&part->skipped, keyhash_hash(key, shard->engine.hash_seed));
    while (node != NULL && !bytes_equal(CONTAINER_OF(node, struct skipped_key, node)->name, key))
        node = hashtable_find_next(node);
    return node != NULL;
}

static void read_skipped_key(const struct shard *shard, struct search_scope_part *part,
                             struct budget *budget) {
    struct bytes name = pack_take_text(&part->unread);
    budget_charge(budget, KEY_WORK + (int64_t)name.len);
    if (shard_of_key(shard->server, name) != shard->index || search_scope_part_skips(shard, part, name))
        return;
    struct skipped_key *key = arena_alloc(&part->arena, sizeof *key);
    *key = (struct skipped_key){.node.hash = keyhash_hash(name, shard->engine.hash_seed), .name = name};
    hashtable_add(&part->skipped, &key->node);
}

struct listing {
    const struct shard *shard;
    struct buf *out;
    struct search_key_filter wanted;
    struct budget *budget;
};

/* An expired key is not listed, because clients are sent to the destination for it. */
static void list_key(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    const struct listing *listing = ctx;
    budget_charge(listing->budget, KEY_WORK + (int64_t)entry_key(e).len);
    if (!entry_is_expired(e, listing->shard->engine.now_ms) &&
        listing->wanted.accepts(listing->wanted.ctx, entry_key(e)))
        pack_put_text(listing->out, entry_key(e));
}

enum search_progress search_scope_part_prepare(const struct shard *shard, const struct search_scope *scope,
                                               struct search_scope_part *part,
                                               struct search_key_filter wanted, struct budget *budget) {
    struct listing listing = {shard, &part->listed, wanted, budget};
    while (part->unread.rest.len != 0) {
        read_skipped_key(shard, part, budget);
        if (!budget_has_left(budget))
            return SEARCH_PAUSED;
    }
    while (part->slot < KEYHASH_SLOT_COUNT) {
        part->position = keyspace_slot_scan(engine_find_db(&shard->engine, 0), part->slot, part->position,
                                            LISTED_AT_ONCE, (struct keyspace_visitor){list_key, &listing});
        if (part->position == KEYSPACE_POSITION_END) {
            part->slot = slot_set_next(&scope->open, part->slot + 1);
            part->position = 0;
        }
        if (!budget_spend(budget, KEY_WORK))
            return SEARCH_PAUSED;
    }
    return part->unread.has_failed ? SEARCH_FAILED : SEARCH_DONE;
}
