/* borrow_hints.c: a table of small buckets. A new hint displaces the one of its bucket with the least credit. */
#include "shards/execute/txn/borrow_hints.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"

enum { HINTS_PER_BUCKET = 4 };

void borrow_hints_deinit(struct borrow_hints *hints) {
    mem_free(hints->items);
}

uint64_t borrow_hints_id(uint64_t subject, struct bytes first_key) {
    return keyhash_has_tag(first_key) ? ~subject : subject;
}

static struct borrow_hint *hints_bucket(const struct borrow_hints *hints, uint64_t id) {
    return &hints->items[(id >> 8) % (BORROW_HINTS / HINTS_PER_BUCKET) * HINTS_PER_BUCKET];
}

const struct borrow_hint *borrow_hints_find(const struct borrow_hints *hints, uint64_t id) {
    for (unsigned i = 0; hints->items != NULL && i < HINTS_PER_BUCKET; i++)
        if (hints_bucket(hints, id)[i].id == id)
            return &hints_bucket(hints, id)[i];
    return NULL;
}

struct borrow_hint *borrow_hints_get(struct borrow_hints *hints, uint64_t id) {
    if (hints->items == NULL)
        hints->items = mem_zalloc(BORROW_HINTS * sizeof *hints->items);
    struct borrow_hint *bucket = hints_bucket(hints, id), *weakest = bucket;
    for (struct borrow_hint *hint = bucket; hint < bucket + HINTS_PER_BUCKET; hint++) {
        if (hint->id == id)
            return hint;
        weakest = hint->credit < weakest->credit ? hint : weakest;
    }
    *weakest = (struct borrow_hint){.id = id};
    return weakest;
}
