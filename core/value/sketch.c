/* sketch.c: keeps a sketch's parts in one block, which grows by half.
 *
 *   I1  While a snapshot or an undo buffer may need the block of parts, that block is replaced instead of changed.
 *   I2  `bytes` is the usable size of all blocks. */
#include "core/value/sketch.h"

static unsigned char **block_slot(struct sketch *s, size_t index) {
    return &((struct sketch_array *)(void *)(s->parts + index * s->part_bytes))->data;
}

void *sketch_new(const void *object, size_t bytes) {
    struct sketch *s = memcpy(mem_alloc_tight(bytes), object, bytes);
    s->bytes = mem_usable(s);
    return s;
}

void sketch_push(struct sketch *s, const void *part) {
    must(s->count < UINT16_MAX);
    size_t used = (size_t)s->count * s->part_bytes, held = s->parts != NULL ? mem_usable(s->parts) : 0;
    if (s->parts == NULL || s->cow != NULL || used + s->part_bytes > held) { /* I1 */
        char *parts = mem_alloc_tight(used + (size_t)(s->count / 2 + 1) * s->part_bytes);
        cow_note_new(&s->cow, parts);
        if (s->parts != NULL) {
            memcpy(parts, s->parts, used);
            cow_free(&s->cow, s->parts);
        }
        s->parts = parts;
        s->bytes += mem_usable(parts) - held;
    }
    memcpy(s->parts + used, part, s->part_bytes);
    void *block = *block_slot(s, s->count++);
    cow_note_new(&s->cow, block);
    s->bytes += mem_usable(block);
}

void sketch_pop(struct sketch *s) {
    void *block = *block_slot(s, --s->count);
    s->bytes -= mem_usable(block);
    cow_free(&s->cow, block);
}

uint64_t sketch_len(const struct sketch *s) {
    uint64_t len = 0;
    for (size_t i = 0; i < s->count; i++)
        len += sketch_array(s, i).len;
    return len;
}

const struct sketch_array *sketch_locate(const struct sketch *s, uint64_t *offset) {
    for (size_t i = 0; i < s->count; i++) {
        const struct sketch_array *array = sketch_part(s, i);
        if (*offset < array->len)
            return array;
        *offset -= array->len;
    }
    return NULL;
}

struct entry *sketch_entry_new(struct bytes key, enum value_type type, void *object, int64_t expire_ms) {
    return object != NULL ? entry_set_expire(entry_new_object(key, type, 0, object), expire_ms) : NULL;
}

/* ---- value_ops ---- */

void sketch_free(void *object, [[maybe_unused]] uint8_t encoding) {
    struct sketch *s = object;
    if (cow_abandon(&s->cow))
        return;
    for (size_t i = 0; i < s->count; i++)
        mem_free(sketch_array(s, i).data);
    mem_free(s->parts);
    mem_free(s);
}

size_t sketch_bytes(const void *object, [[maybe_unused]] uint8_t encoding) {
    return ((const struct sketch *)object)->bytes;
}

size_t sketch_free_effort(const void *object, [[maybe_unused]] uint8_t encoding) {
    return 2 + (size_t)((const struct sketch *)object)->count;
}

/* Copies an array, or returns NULL if there is no memory. Pages of zeros are not written, so the operating system need
 * not provide memory for them. */
static unsigned char *try_dup_array(struct sketch_array from) {
    static const char zeros[COW_PAGE_BYTES];
    unsigned char *to = mem_try_zalloc_tight(from.len + (from.len == 0));
    for (size_t at = 0; to != NULL && at < from.len; at += COW_PAGE_BYTES) {
        struct bytes page = cow_read_page(NULL, sketch_view(from), at);
        if (memcmp(page.ptr, zeros, page.len) != 0)
            memcpy(to + at, page.ptr, page.len);
    }
    return to;
}

void *sketch_dup(const void *object, uint8_t encoding) {
    const struct sketch *from = object;
    struct sketch *s = sketch_new(from, mem_usable(from));
    size_t used = (size_t)s->count * s->part_bytes;
    s->cow = NULL;
    s->parts = memcpy(mem_alloc_tight(used), from->parts, used);
    s->bytes += mem_usable(s->parts);
    for (size_t i = 0; i < s->count; i++) {
        *block_slot(s, i) = try_dup_array(sketch_array(from, i));
        if (*block_slot(s, i) == NULL) {
            s->count = (uint16_t)i;
            sketch_free(s, encoding);
            return NULL;
        }
        s->bytes += mem_usable(sketch_array(s, i).data);
    }
    return s;
}

struct cow **sketch_cow(void *object, [[maybe_unused]] uint8_t encoding) {
    return &((struct sketch *)object)->cow;
}

bool sketch_defrag(void **object, [[maybe_unused]] uint8_t encoding, struct value_cursor *cursor,
                   struct mem_defrag *defrag) {
    struct sketch *s = *object;
    if (cursor->at[0] == 0) {
        s = *object = mem_defrag(defrag, s);
        s->parts = mem_defrag(defrag, s->parts);
    }
    while (cursor->at[0] < s->count) {
        unsigned char **slot = block_slot(s, cursor->at[0]++);
        *slot = mem_defrag(defrag, *slot);
        if (!budget_has_left(defrag->budget))
            break;
    }
    return cursor->at[0] >= s->count;
}

void sketch_check(const struct sketch *s, size_t other_bytes) {
    size_t bytes = mem_usable(s) + mem_usable(s->parts) + other_bytes;
    must(s->count > 0);
    must((size_t)s->count * s->part_bytes <= mem_usable(s->parts));
    for (size_t i = 0; i < s->count; i++)
        bytes += mem_usable(sketch_array(s, i).data);
    must(bytes == s->bytes); /* I2 */
}
