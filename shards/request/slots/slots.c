/* slots.c: replaces the cluster view of every shard.
 *
 *   I1  A shard's view changes only under its baton, and not during another client's transaction: the update is
 *       a barrier (barrier.h).
 *   I2  A shard never returns to a view with a lower sequence number.
 *   I3  An update has one reference per shard that uses it, and one while it is being installed. */
#include "shards/request/slots/slots.h"

#include "cluster/view/redirect.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/config/sections/cluster.h"
#include "core/keyspace/keyspace_slots.h"
#include "core/keyspace/slot_map.h"
#include "shards/request/gate/gate.h"
#include "shards/request/slots/slot_stats.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/server.h"

struct slots_update {
    struct cluster_view *view;
    uint64_t stable[KEYHASH_SLOT_COUNT / 64];
    struct slot_set edges; /* the slots that are not like the one before; see slots_alike_end */
    uint64_t sequence;
    atomic_uint refs;
    void (*done)(struct shard *shard, void *ctx);
    void *ctx;
};

static bool are_alike(const struct cluster_view *view, unsigned a, unsigned b) {
    return view->owner[a] == view->owner[b] && view->migrating_to[a] == view->migrating_to[b] &&
           view->importing_from[a] == view->importing_from[b] &&
           slot_set_has(&view->paused, a) == slot_set_has(&view->paused, b);
}

unsigned slots_alike_end(const struct shard *shard, unsigned slot) {
    return slot_set_next(&shard->slots->update->edges, slot + 1);
}

void slots_hold_keys(const struct server *server) {
    atomic_fetch_add(&server->shards[0]->slots->key_holds, 1);
}

void slots_release_keys(const struct server *server) {
    if (atomic_fetch_sub(&server->shards[0]->slots->key_holds, 1) == 1)
        io_wake(server->shards[0]->io);
}

static struct slots_update *update_new(struct slots *first, struct cluster_view *view) {
    struct slots_update *update = mem_zalloc(sizeof *update);
    update->view = view;
    update->sequence = ++first->last_sequence;
    atomic_init(&update->refs, 1);
    for (unsigned slot = 0; view->is_ok && slot < KEYHASH_SLOT_COUNT; slot++)
        if (view->owner[slot] == CLUSTER_VIEW_MYSELF && !redirect_is_open(view, slot))
            update->stable[slot / 64] |= UINT64_C(1) << slot % 64;
    for (unsigned slot = 1; slot < KEYHASH_SLOT_COUNT; slot++)
        if (!are_alike(view, slot - 1, slot))
            slot_set_add(&update->edges, slot);
    return update;
}

static void update_release(struct slots_update *update) {
    if (atomic_fetch_sub(&update->refs, 1) != 1) /* I3 */
        return;
    mem_free(update->view);
    mem_free(update);
}

void slots_init(struct shard *shard) {
    if (!config_cluster(shard->engine.config)->cluster_enabled)
        return;
    struct slots *slots = shard->slots = mem_zalloc(sizeof *slots);
    if (shard->index == 0) {
        slots->update = update_new(slots, cluster_view_new(1));
    } else {
        slots->update = shard->server->shards[0]->slots->update;
        atomic_fetch_add(&slots->update->refs, 1); /* I3 */
    }
    slots->view = slots->update->view;
    slots->stable = slots->update->stable;
}

void slots_deinit(struct shard *shard) {
    if (!shard->slots)
        return;
    update_release(shard->slots->update);
    slot_map_free(shard->slots->counters);
    mem_free(shard->slots);
}

static const char *owner_id(const struct cluster_view *view, unsigned slot) {
    return view->owner[slot] == CLUSTER_VIEW_NONE ? "" : view->nodes[view->owner[slot]].id;
}

static void note_reassigned(struct slots *slots, const struct cluster_view *old) {
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        if (cluster_view_holds(old, slot) && strcmp(owner_id(old, slot), owner_id(slots->view, slot)) != 0)
            slot_set_add(&slots->reassigned, slot);
}

static bool keeps_keys(const struct cluster_view *view, unsigned slot) {
    return cluster_view_holds(view, slot) || view->importing_from[slot] != CLUSTER_VIEW_NONE;
}

/* True if the shard has keys that its new view has given to another node, which may now delete or replace them. */
static bool has_lost_keys(const struct shard *shard, const struct cluster_view *old) {
    const struct cluster_view *view = slots_view(shard);
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        if (keeps_keys(old, slot) && !keeps_keys(view, slot) &&
            (gate_is_loading(shard->server) ||
             keyspace_slot_count(engine_find_db(&shard->engine, 0), slot) != 0))
            return true;
    return old->primary != view->primary;
}

/* True if a move by MIGRATE has been called off, so that clients can add keys to its slot again. */
static bool has_closed_own_slot(const struct cluster_view *view, const struct cluster_view *old) {
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        if (old->migrating_to[slot] != CLUSTER_VIEW_NONE && view->migrating_to[slot] == CLUSTER_VIEW_NONE &&
            keeps_keys(view, slot))
            return true;
    return false;
}

/* The first view after a start has no ID and no slots, whatever nodes.conf says. */
static bool has_gained_slot(const struct cluster_view *view, const struct cluster_view *old) {
    for (unsigned slot = 0; old->nodes[CLUSTER_VIEW_MYSELF].id[0] != '\0' && slot < KEYHASH_SLOT_COUNT;
         slot++)
        if (cluster_view_holds(view, slot) && !cluster_view_holds(old, slot))
            return true;
    return false;
}

/* Makes the update's view that of one shard, unless the shard has a later one. */
static void slots_apply(struct shard *shard, void *ctx) {
    struct slots_update *update = ctx;
    struct slots *slots = shard->slots;
    struct slots_update *old = slots->update;
    if (update->sequence < old->sequence) /* I2 */
        return;
    atomic_fetch_add(&update->refs, 1);
    slots->update = update;
    slots->view = update->view;
    slots->stable = update->stable;
    slots->sequence = update->sequence;
    slots->departures += has_lost_keys(shard, old->view) || has_closed_own_slot(update->view, old->view);
    if (has_gained_slot(update->view, old->view))
        slots->gained_at_ms = io_wall_ms(shard->io);
    slots->is_alone = !cluster_view_has_other_primary(update->view);
    for (unsigned slot = 0; slots->counters && slot < KEYHASH_SLOT_COUNT; slot++) {
        bool is_lost =
            old->view->owner[slot] == CLUSTER_VIEW_MYSELF && update->view->owner[slot] != CLUSTER_VIEW_MYSELF;
        struct slot_counters *counters = is_lost ? slot_stats_find(shard, slot) : NULL;
        if (counters != NULL)
            *counters = (struct slot_counters){0};
    }
    note_reassigned(slots, old->view);
    update_release(old);
    shard->server->hooks->on_view_changed(shard);
}

static void slots_on_applied(struct shard *shard, void *ctx) {
    struct slots_update *update = ctx;
    if (update->done)
        update->done(shard, update->ctx);
    update_release(update);
}

void slots_install(struct shard *shard, struct cluster_view *view,
                   void (*done)(struct shard *shard, void *ctx), void *ctx) {
    static const struct barrier_ops ops = {.on_exclusive = slots_apply, .on_done = slots_on_applied};
    must(shard->index == 0);
    struct slots_update *update = update_new(shard->slots, view);
    update->done = done;
    update->ctx = ctx;
    barrier_broadcast(shard, &ops, update); /* I1 */
}

void slots_install_now(struct server *server, struct cluster_view *view) {
    struct slots_update *update = update_new(server->shards[0]->slots, view);
    for (unsigned i = 0; i < server->shard_count; i++)
        slots_apply(server->shards[i], update);
    update_release(update);
}
