/* array.c: the value_ops of arrays, and resizing a ring. */
#include "core/types/array/array.h"

#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/value/digest.h"

enum {
    ENCODING = 0,
    DIGEST_GAPS_MAX = 1 << 16, /* with more empty positions, the digest differs from Redis's */
};

struct entry *array_new(struct bytes key) {
    return entry_new_object(key, VALUE_ARRAY, ENCODING, mem_zalloc(sizeof(struct array)));
}

static ATTR_NOINLINE bool parse_with_prefix(struct bytes text, uint64_t *index_out) {
    const char *at = text.ptr;
    const char *end = at + text.len;
    while (at < end && (*at == ' ' || (*at >= '\t' && *at <= '\r')))
        at++;
    bool is_negative = at < end && *at == '-';
    at += at < end && (*at == '+' || is_negative);
    while (end - at > 1 && *at == '0')
        at++;
    return num_parse_uint(bytes_of(at, (size_t)(end - at)), index_out) && (!is_negative || *index_out == 0);
}

bool array_parse_index(struct bytes text, uint64_t *index_out) {
    *index_out = 0;
    return LIKELY(num_parse_uint(text, index_out)) || (text.len != 0 && parse_with_prefix(text, index_out));
}

/* ---- rings ---- */

bool array_needs_resize(const struct array *a, uint64_t size) {
    uint64_t length = sparse_array_length(&a->elements);
    return size < length || (size > length && a->next != 0 && a->next < length);
}

/* The number of consecutive elements from `index` downwards, up to `count_max`. */
static uint64_t run_before(const struct array *a, uint64_t index, uint64_t count_max) {
    struct sparse_array_iter it;
    uint64_t count = 0;
    sparse_array_iter_init(&it, &a->elements, NULL, index, 0);
    while (count < count_max && sparse_array_iter_next(&it) && it.index == index - count)
        count++;
    return count;
}

/* Appends the `count` elements that end at `last`. */
static void append_run(struct array *to, const struct array *from, uint64_t last, uint64_t count) {
    char scratch[ARRAY_CELL_TEXT_MAX];
    struct sparse_array_iter it;
    if (count == 0)
        return;
    sparse_array_iter_init(&it, &from->elements, NULL, last - (count - 1), last);
    while (sparse_array_iter_next(&it))
        sparse_array_put(&to->elements, to->next++, array_cell_text(it.cell, scratch));
}

struct entry *array_resize(struct entry *e, uint64_t size) {
    struct array *old = array_of(e);
    struct array *ring = mem_zalloc(sizeof *ring);
    uint64_t length = sparse_array_length(&old->elements);
    must(length != 0);
    uint64_t count_max = MIN_OF(size, length);
    uint64_t newest = old->next == 0 ? length - 1 : (old->next - 1) % length;
    uint64_t recent = run_before(old, newest, count_max);
    uint64_t wrapped = recent > newest ? run_before(old, length - 1, count_max - recent) : 0;
    append_run(ring, old, length - 1, wrapped);
    append_run(ring, old, newest, recent);
    entry_set_object(e, ENCODING, ring);
    return entry_new_object(BYTES_LIT(""), VALUE_ARRAY, ENCODING, old);
}

/* ---- value_ops ---- */

static bool ops_free_step(void *object, uint8_t encoding, struct budget *budget) {
    struct array *a = object;
    (void)encoding;
    if (cow_abandon(&a->elements.pool.cow))
        return true;
    if (!sparse_array_clear_step(&a->elements, budget))
        return false;
    mem_free(a);
    return true;
}

static void ops_free(void *object, uint8_t encoding) {
    bool is_freed = ops_free_step(object, encoding, BUDGET_UNLIMITED);
    must(is_freed);
}

static size_t ops_bytes(const void *object, uint8_t encoding) {
    const struct array *a = object;
    (void)encoding;
    return mem_good_size(sizeof *a) + a->elements.pool.bytes;
}

static size_t ops_free_effort(const void *object, uint8_t encoding) {
    const struct array *a = object;
    (void)encoding;
    return 1 + a->elements.pool.blocks;
}

static_assert((int)SPARSE_ARRAY_PREFETCH_STAGES == (int)VALUE_PREFETCH_STAGES, "the stages correspond");

static void ops_prefetch(const void *object, uint8_t encoding, struct value_search *search, unsigned stage) {
    (void)encoding;
    if (stage == 0 && !num_parse_uint(search->element, &search->hash))
        search->hash = 0;
    sparse_array_prefetch(&((const struct array *)object)->elements, search->hash, stage);
}

static bool ops_defrag(void **object, uint8_t encoding, struct value_cursor *cursor,
                       struct mem_defrag *defrag) {
    struct array *a = *object;
    (void)encoding;
    if (!sparse_array_defrag(&a->elements, &cursor->at[0], defrag))
        return false;
    *object = mem_defrag(defrag, a);
    return true;
}

static void *ops_dup(const void *object, uint8_t encoding) {
    const struct array *a = object;
    struct array *copy = mem_alloc(sizeof *copy);
    (void)encoding;
    *copy = (struct array){sparse_array_dup(&a->elements), a->next};
    return copy;
}

static struct cow **ops_cow(void *object, uint8_t encoding) {
    (void)encoding;
    return &((struct array *)object)->elements.pool.cow;
}

static const char *ops_encoding_name(const void *object, uint8_t encoding) {
    (void)object, (void)encoding;
    return "sliced-array";
}

/* Redis digests every empty position, which takes too long for a very sparse array. Beyond DIGEST_GAPS_MAX of them, the
 * indexes of the elements are digested instead. */
static void ops_digest(const void *object, uint8_t encoding, struct digest *digest) {
    const struct sparse_array *elements = &((const struct array *)object)->elements;
    bool has_indexes = sparse_array_length(elements) - elements->count > DIGEST_GAPS_MAX;
    char scratch[ARRAY_CELL_TEXT_MAX];
    struct sparse_array_iter it;
    (void)encoding;
    sparse_array_iter_init(&it, elements, NULL, 0, SPARSE_ARRAY_INDEX_MAX);
    for (uint64_t position = 0; sparse_array_iter_next(&it); position++) {
        if (has_indexes)
            digest_mix(digest, bytes_of(scratch, num_from_uint(scratch, it.index)));
        for (; !has_indexes && position < it.index; position++)
            digest_mix(digest, BYTES_LIT("(null)"));
        digest_mix(digest, array_cell_text(it.cell, scratch));
    }
}

static void ops_check(const void *object, uint8_t encoding) {
    must(encoding == ENCODING);
    sparse_array_check(&((const struct array *)object)->elements);
}

const struct value_ops array_value_ops = {
    .free = ops_free,
    .free_step = ops_free_step,
    .bytes = ops_bytes,
    .free_effort = ops_free_effort,
    .prefetch = ops_prefetch,
    .defrag = ops_defrag,
    .dup = ops_dup,
    .cow = ops_cow,
    .encoding_name = ops_encoding_name,
    .digest = ops_digest,
    .check = ops_check,
};
