/* slots.c: replaces the cluster view of every shard.
 *
 *   I1  A shard's view changes only under its baton, and not during another client's transaction: the update queues
 *       on the key locks as a barrier.
 *   I2  A shard never returns to a view with a lower sequence number.
 *   I3  An update has one reference per shard that uses it, and one while it is being installed. Only shard 0
 *       accesses `pending`. */
#include "shards/slots/slots.h"

#include "cluster/view/redirect.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "shards/runtime/server.h"
#include "shards/slots/slot_stats.h"

struct slots_part {
    struct message message;
    struct lock_waiter waiter;
    struct slots_update *update;
};

struct slots_update {
    struct cluster_view *view;
    uint64_t stable[KEYHASH_SLOT_COUNT / 64];
    uint64_t sequence;
    atomic_uint refs;
    unsigned pending;
    void (*done)(struct shard *shard, void *ctx);
    void *ctx;
    struct slots_part parts[];
};

const char *slots_prepare_config(struct config *config) {
    if (config->shard_ports && (config->cluster_enabled || config->is_sentinel))
        return "shard-ports works only on a standalone server: set it to no";
    const char *prefixes = config->key_placement_prefixes ? config->key_placement_prefixes : "";
    if (prefixes[0] != '\0' && (config->cluster_enabled || config->shard_ports))
        return "key-placement-prefixes cannot be used with cluster-enabled or shard-ports, whose clients "
               "place keys "
               "by hash slot: remove it and use hash tags";
    if (config->cluster_enabled)
        config->databases = 1;
    return placement_check_prefixes(prefixes);
}

bool slots_parse(struct bytes text, unsigned *slot_out) {
    int64_t slot;
    bool is_slot = num_parse_int(text, &slot) && slot >= 0 && slot < KEYHASH_SLOT_COUNT;
    *slot_out = is_slot ? (unsigned)slot : 0;
    return is_slot;
}

static struct slots_update *update_new(struct slots *first, struct cluster_view *view, unsigned part_count) {
    struct slots_update *update = mem_zalloc(sizeof *update + part_count * sizeof update->parts[0]);
    update->view = view;
    update->sequence = ++first->last_sequence;
    update->pending = part_count;
    atomic_init(&update->refs, 1);
    for (unsigned slot = 0; view->is_ok && slot < KEYHASH_SLOT_COUNT; slot++)
        if (view->owner[slot] == CLUSTER_VIEW_MYSELF && !redirect_is_open(view, slot))
            update->stable[slot / 64] |= UINT64_C(1) << slot % 64;
    return update;
}

static void update_release(struct slots_update *update) {
    if (atomic_fetch_sub(&update->refs, 1) != 1) /* I3 */
        return;
    mem_free(update->view);
    mem_free(update);
}

void slots_init(struct shard *shard) {
    if (!shard->engine.config->cluster_enabled)
        return;
    struct slots *slots = shard->slots = mem_zalloc(sizeof *slots);
    slots->update = update_new(slots, cluster_view_new(1), 0);
    slots->view = slots->update->view;
    slots->stable = slots->update->stable;
}

void slots_deinit(struct shard *shard) {
    if (!shard->slots)
        return;
    update_release(shard->slots->update);
    mem_free(shard->slots->counters);
    mem_free(shard->slots);
}

static void slots_apply(struct shard *shard, struct slots_update *update) {
    struct slots *slots = shard->slots;
    struct slots_update *old = slots->update;
    if (update->sequence < old->sequence) /* I2 */
        return;
    atomic_fetch_add(&update->refs, 1);
    slots->update = update;
    slots->view = update->view;
    slots->stable = update->stable;
    for (unsigned slot = 0; slots->counters && slot < KEYHASH_SLOT_COUNT; slot++)
        if (old->view->owner[slot] == CLUSTER_VIEW_MYSELF && update->view->owner[slot] != CLUSTER_VIEW_MYSELF)
            slots->counters[slot] = (struct slot_counters){0};
    update_release(old);
    shard->server->hooks->on_view_changed(shard);
}

static void slots_on_applied(struct shard *shard, struct message *message) {
    struct slots_update *update = CONTAINER_OF(message, struct slots_part, message)->update;
    if (--update->pending != 0)
        return;
    if (update->done)
        update->done(shard, update->ctx);
    update_release(update);
}

static void slots_on_unlocked(struct shard *shard, struct lock_waiter *waiter) {
    struct slots_part *part = CONTAINER_OF(waiter, struct slots_part, waiter);
    slots_apply(shard, part->update);
    key_locks_leave(&shard->locks, waiter);
    part->message.run = slots_on_applied;
    shard_send(shard, 0, &part->message);
}

static void slots_on_update(struct shard *shard, struct message *message) {
    struct slots_part *part = CONTAINER_OF(message, struct slots_part, message);
    part->waiter.on_ready = slots_on_unlocked;
    key_locks_enter(&shard->locks, &part->waiter, NULL, 0, shard->engine.now_ms); /* I1 */
    key_locks_run_ready(shard, &shard->locks);
}

void slots_install(struct shard *shard, struct cluster_view *view,
                   void (*done)(struct shard *shard, void *ctx), void *ctx) {
    must(shard->index == 0);
    unsigned count = shard->server->shard_count;
    struct slots_update *update = update_new(shard->slots, view, count);
    update->done = done;
    update->ctx = ctx;
    for (unsigned i = 0; i < count; i++) {
        update->parts[i] = (struct slots_part){.message.run = slots_on_update, .update = update};
        shard_send(shard, i, &update->parts[i].message);
    }
}

void slots_install_now(struct server *server, struct cluster_view *view) {
    struct slots_update *update = update_new(server->shards[0]->slots, view, 0);
    for (unsigned i = 0; i < server->shard_count; i++)
        slots_apply(server->shards[i], update);
    update_release(update);
}
