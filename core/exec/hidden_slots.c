/* hidden_slots.c: deletes the keys of slots.
 *
 * Each key has its own effect, CLUSTER TRIMKEY. Unlike Redis's single TRIMSLOTS, these effects stay correct if a
 * snapshot is taken in the middle of the trim, and each can be sent as a DEL to replicas that are not Basalt. */
#include "core/exec/hidden_slots.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/config/sections/cluster.h"
#include "core/exec/key_view.h"
#include "core/keyspace/keyspace_slots.h"

enum { TRIM_STEP_KEYS = 64 };

static struct hidden_slots *hidden_of(struct engine *engine) {
    if (engine->hidden_slots == NULL)
        engine->hidden_slots = mem_zalloc(sizeof *engine->hidden_slots);
    return engine->hidden_slots;
}

static void free_if_empty(struct engine *engine) {
    if (!slot_set_is_empty(&engine->hidden_slots->importing) ||
        !slot_set_is_empty(&engine->hidden_slots->trimming))
        return;
    mem_free(engine->hidden_slots);
    engine->hidden_slots = NULL;
}

size_t hidden_slots_visible_keys(const struct engine *engine, int db) {
    const struct keyspace *ks = engine_find_db(engine, db);
    size_t count = ks == NULL ? 0 : keyspace_count(ks);
    for (unsigned slot = 0; engine->hidden_slots != NULL && slot < KEYHASH_SLOT_COUNT; slot++)
        if (hidden_slots_has(engine, slot))
            count -= keyspace_slot_count(ks, slot);
    return count;
}

size_t hidden_slots_visible_in_slot(const struct engine *engine, unsigned slot) {
    return hidden_slots_has(engine, slot) ? 0 : keyspace_slot_count(engine_find_db(engine, 0), slot);
}

void hidden_slots_set_importing(struct engine *engine, const struct slot_set *slots) {
    hidden_of(engine)->importing = *slots;
    free_if_empty(engine);
}

void hidden_slots_begin_trim(struct engine *engine, const struct slot_set *slots) {
    SLOT_SET_EACH(slot, slots) {
        if (keyspace_slot_count(engine_find_db(engine, 0), slot) == 0)
            continue;
        slot_set_add(&hidden_of(engine)->trimming, slot);
        engine->hidden_slots->next_trimmed = 0;
    }
}

static void propagate_deletion(void *ctx, struct entry *e, uint64_t hash) {
    struct exec *x = ctx;
    struct key_view kv = {.x = x, .key = entry_key(e), .hash = hash, .db = x->db};
    effect_put(&kv, 3, (struct bytes[]){BYTES_LIT("CLUSTER"), BYTES_LIT("TRIMKEY"), kv.key});
}

/* Deletes a few dozen keys of a slot, with effects. Returns true if the slot is now empty. */
static bool delete_some(struct engine *engine, unsigned slot) {
    struct exec x = {.engine = engine};
    return keyspace_slot_drop(engine_find_db(engine, 0), slot, TRIM_STEP_KEYS,
                              (struct keyspace_visitor){propagate_deletion, &x});
}

bool hidden_slots_trim_step(struct engine *engine) {
    struct hidden_slots *hidden = engine->hidden_slots;
    if (hidden == NULL)
        return true;
    unsigned slot = hidden->next_trimmed = slot_set_next(&hidden->trimming, hidden->next_trimmed);
    if (slot == KEYHASH_SLOT_COUNT) {
        free_if_empty(engine);
        return true;
    }
    if (delete_some(engine, slot))
        slot_set_remove(&hidden->trimming, slot);
    return false;
}

void hidden_slots_finish_trim(struct engine *engine, unsigned slot) {
    while (engine->hidden_slots != NULL && slot_set_has(&engine->hidden_slots->trimming, slot))
        if (delete_some(engine, slot))
            slot_set_remove(&engine->hidden_slots->trimming, slot);
}

struct entry_array DYNARRAY(struct entry *);

static void collect_entry(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct entry_array *found = ctx;
    DYNARRAY_PUSH(found, e);
}

static void trim_by_scan(struct exec *x, const struct slot_set *slots) {
    struct keyspace *ks = engine_find_db(x->engine, x->db);
    struct entry_array found = {0};
    for (uint64_t position = 0; ks != NULL && position < KEYSPACE_POSITION_END; found.count = 0) {
        position =
            keyspace_scan(ks, position, TRIM_STEP_KEYS, (struct keyspace_visitor){collect_entry, &found});
        for (size_t i = 0; i < found.count; i++) {
            struct bytes key = entry_key(found.items[i]);
            if (!slot_set_has(slots, keyhash_slot(key)))
                continue;
            propagate_deletion(x, found.items[i], keyspace_hash(ks, key));
            keyspace_delete(ks, key, keyspace_hash(ks, key));
        }
    }
    DYNARRAY_DEINIT(&found);
}

void hidden_slots_trim_now(struct engine *engine, const struct slot_set *slots) {
    if (!config_cluster(engine->config)->cluster_enabled) {
        for (int db = 0; db < engine->db_end; db++)
            trim_by_scan(&(struct exec){.engine = engine, .db = db}, slots);
        return;
    }
    SLOT_SET_EACH(slot, slots) {
        while (!delete_some(engine, slot)) {
        }
    }
}
