/* hidden_slots.h: slots whose keys are stored but not served, because they are being imported or trimmed (deleted).
 *
 * DBSIZE, KEYS, SCAN and RANDOMKEY leave these keys out. Imported keys also neither expire nor are evicted, since the
 * source may still send changes to them. Cluster mode only, unless noted. Thread: the one that runs the shard. */
#pragma once

#include "core/base/slot_set.h"
#include "core/exec/exec.h"

/* engine->hidden_slots; NULL while both sets are empty. */
struct hidden_slots {
    struct slot_set importing, trimming;
    unsigned next_trimmed; /* no lower slot is in `trimming` */
};

static inline bool hidden_slots_contain(const struct hidden_slots *hidden, unsigned slot) {
    return slot_set_has(&hidden->importing, slot) || slot_set_has(&hidden->trimming, slot);
}

static inline bool hidden_slots_has(const struct engine *engine, unsigned slot) {
    return engine->hidden_slots != NULL && hidden_slots_contain(engine->hidden_slots, slot);
}

static inline bool hidden_slots_has_entry(const struct engine *engine, const struct entry *e) {
    return UNLIKELY(engine->hidden_slots != NULL) && hidden_slots_has(engine, keyhash_slot(entry_key(e)));
}

/* The number of keys of database `db` that are not hidden. Also works outside cluster mode. */
size_t hidden_slots_visible_keys(const struct engine *engine, int db);

/* The number of keys in one slot of database 0, or 0 if the slot is hidden. */
size_t hidden_slots_visible_in_slot(const struct engine *engine, unsigned slot);

/* Replaces the set of slots that are being imported. */
void hidden_slots_set_importing(struct engine *engine, const struct slot_set *slots);

/* Hides the slots until hidden_slots_trim_step has emptied them. */
void hidden_slots_begin_trim(struct engine *engine, const struct slot_set *slots);

/* ---- trimming: these functions propagate the deletion of each key, so no key of the slots may be locked ---- */

/* Deletes a few dozen keys. Returns true when nothing is left to trim. */
bool hidden_slots_trim_step(struct engine *engine);

/* Completes the trim of one slot, if it is pending, before the slot is served again. */
void hidden_slots_finish_trim(struct engine *engine, unsigned slot);

/* Deletes the keys of these slots at once. Outside cluster mode there is no slot index, so it scans all databases. */
void hidden_slots_trim_now(struct engine *engine, const struct slot_set *slots);
