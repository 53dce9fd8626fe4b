/* part_clock.c: agrees on a command's time, and records the live keys that have a TTL.
 *
 *   I1  part->now_ms never passes the engine's clock, so later commands of the shard run at that time or after it. */
#include "core/exec/part_clock.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"

void part_clock_note_expiry(const struct engine *engine, uint64_t hash, int64_t deadline_ms) {
    struct seen_expiries *seen = engine->seen_expiries;
    int64_t *slot_ms = &seen->of_keys_ms[hash % PART_CLOCK_SLOTS];
    *slot_ms = MAX_OF(*slot_ms, deadline_ms);
    seen->of_all_ms = MAX_OF(seen->of_all_ms, deadline_ms);
}

/* A recorded deadline is ahead of the engine's clock if the system's has been set back. */
static void part_clock_advance(struct exec_part *part, const struct engine *engine, int64_t to_ms) {
    if (to_ms > part->now_ms)
        part->now_ms = MIN_OF(to_ms, engine->now_ms); /* I1 */
}

/* Only the first call reads the shared time, whose cache line other shards use. */
static void part_clock_join(struct exec_part *part, struct engine *engine) {
    if (part->agree == NULL)
        return;
    int64_t agreed_ms = part->agree(part->ctx, engine->now_ms);
    part->agree = NULL;
    if (agreed_ms > engine->now_ms)
        engine_set_clock(engine, agreed_ms * US_PER_MS); /* I1 */
    part_clock_advance(part, engine, agreed_ms);
}

static void part_clock_record(struct exec_part *part, const struct entry *e) {
    struct exec_expiring_key expiring = {.nth = part->seen - 1, .expire_ms = entry_expire_ms(e)};
    if (expiring.expire_ms > part->now_ms)
        DYNARRAY_PUSH(&part->expiring, expiring);
}

ATTR_NOINLINE static void part_clock_open_ttl(struct exec_part *part, struct engine *engine,
                                              const struct entry *e) {
    part_clock_join(part, engine);
    part_clock_record(part, e);
}

ATTR_NOINLINE void part_clock_open_key(struct exec_part *part, struct engine *engine, const struct entry *e,
                                       uint64_t hash) {
    part->seen++;
    part_clock_advance(part, engine, engine->seen_expiries->of_keys_ms[hash % PART_CLOCK_SLOTS]);
    if (e != NULL && entry_has_expire(e))
        part_clock_open_ttl(part, engine, e);
}

void part_clock_open_all(struct exec_part *part, struct engine *engine) {
    part_clock_join(part, engine);
    part_clock_advance(part, engine, engine->seen_expiries->of_all_ms);
}

void part_clock_list_key(struct exec_part *part, const struct entry *e) {
    part->seen++;
    if (entry_has_expire(e))
        part_clock_record(part, e);
}
