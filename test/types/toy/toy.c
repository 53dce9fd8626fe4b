/* toy.c: the value_ops of the toy type. Its own block is small, and its counters are a flat array, so that snapshots
 * and scripts copy only the pages that change. */
#include "test/types/toy/toy.h"

#include "core/value/digest.h"

#include <math.h>

static struct toy *object_new(struct flat *counters, double total) {
    struct toy *toy = mem_alloc(sizeof *toy);
    *toy = (struct toy){.counters = counters, .total = total};
    return toy;
}

struct entry *toy_new(struct bytes key, struct flat *counters, double total) {
    return entry_new_object(key, VALUE_TOY, 0, object_new(counters, total));
}

static void ops_free(void *object, [[maybe_unused]] uint8_t encoding) {
    struct toy *toy = object;
    if (cow_abandon(&toy->cow))
        return;
    mem_free(toy->counters);
    mem_free(toy);
}

static size_t ops_bytes(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct toy *toy = object;
    return mem_usable(toy) + mem_usable(toy->counters);
}

static size_t ops_free_effort([[maybe_unused]] const void *object, [[maybe_unused]] uint8_t encoding) {
    return 2;
}

static bool ops_defrag(void **object, [[maybe_unused]] uint8_t encoding,
                       [[maybe_unused]] struct value_cursor *cursor, struct mem_defrag *defrag) {
    struct toy *toy = *object = mem_defrag(defrag, *object);
    toy->counters = mem_defrag(defrag, toy->counters);
    return true;
}

static void *ops_dup(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct toy *toy = object;
    return object_new(flat_dup(toy->counters), toy->total);
}

static struct cow **ops_cow(void *object, [[maybe_unused]] uint8_t encoding) {
    return &((struct toy *)object)->cow;
}

/* One sequence of one string. */
static void ops_digest(const void *object, [[maybe_unused]] uint8_t encoding, struct digest *digest) {
    struct digest sequence = {{0}};
    digest_mix(&sequence, flat_view(((const struct toy *)object)->counters));
    digest_xor(digest, bytes_of(sequence.of, sizeof sequence.of));
}

static void ops_check(const void *object, uint8_t encoding) {
    const struct toy *toy = object;
    must(encoding == 0);
    must(toy->counters->len - 1 < TOY_COUNTERS_MAX);
    must(isfinite(toy->total) && toy->total >= 0);
}

const struct value_ops toy_value_ops = {
    .free = ops_free,
    .bytes = ops_bytes,
    .free_effort = ops_free_effort,
    .defrag = ops_defrag,
    .dup = ops_dup,
    .cow = ops_cow,
    .digest = ops_digest,
    .check = ops_check,
};
