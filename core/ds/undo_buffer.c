/* undo_buffer.c: one record per block or range, in a table by address and in a list by age.
 *
 *   I1  An old block stays allocated, so its address is never that of a new one.
 *   I2  Neither a new block nor a range of it is ever copied, because it may be freed before the rollback.
 *   I3  Copies may overlap. They are restored from the newest to the oldest. */
#include "core/ds/undo_buffer.h"

#include "core/base/mem.h"

#include <string.h>

struct undo_buffer_record {
    struct hashtable_node node;
    struct undo_buffer_record *older;
    void *start;
    size_t bytes; /* the size of `contents`; 0 if the record has no copy */
    bool is_new;
    bool is_lost; /* the structure no longer has the block */
    char contents[];
};

/* Hashes a record's key: an address, and whether it stands for a range or a whole block. The function is a bijection,
 * so equal hashes mean equal keys. */
static uint64_t hash_of_record_key(const void *start, bool is_range) {
    uint64_t hash = ((uint64_t)(uintptr_t)start << 1 | is_range) * UINT64_C(0x9e3779b97f4a7c15);
    return hash ^ hash >> 32;
}

static struct undo_buffer_record *find(const struct undo_buffer *undo, const void *start, bool is_range) {
    struct hashtable_node *node = hashtable_find(&undo->records, hash_of_record_key(start, is_range));
    return node ? CONTAINER_OF(node, struct undo_buffer_record, node) : NULL;
}

static struct undo_buffer_record *add(struct undo_buffer *undo, const void *start, bool is_range,
                                      size_t bytes) {
    struct undo_buffer_record *record = mem_alloc(sizeof *record + bytes);
    *record = (struct undo_buffer_record){.node.hash = hash_of_record_key(start, is_range),
                                          .older = undo->newest,
                                          .start = (void *)(uintptr_t)start,
                                          .bytes = bytes};
    memcpy(record->contents, start, bytes);
    hashtable_add(&undo->records, &record->node);
    return undo->newest = record;
}

void undo_buffer_preserve(struct undo_buffer *undo, const void *block) {
    if (find(undo, block, false) == NULL)
        (void)add(undo, block, false, mem_usable(block));
}

void undo_buffer_preserve_bytes(struct undo_buffer *undo, const void *block, const void *start,
                                size_t bytes) {
    const struct undo_buffer_record *range = find(undo, start, true);
    if (find(undo, block, false) == NULL && (range == NULL || range->bytes < bytes)) /* I2 */
        (void)add(undo, start, true, bytes);
}

void undo_buffer_note_new(struct undo_buffer *undo, const void *block) {
    struct undo_buffer_record *record = find(undo, block, false);
    must(record == NULL || record->is_new); /* I1 */
    record = record ? record : add(undo, block, false, 0);
    record->is_new = true;
    record->is_lost = false;
}

bool undo_buffer_keep(struct undo_buffer *undo, void *block) {
    struct undo_buffer_record *record = find(undo, block, false);
    record = record ? record : add(undo, block, false, 0);
    must(!record->is_lost);
    record->is_lost = true;
    return !record->is_new;
}

static struct undo_buffer_record *pop(struct undo_buffer *undo) {
    struct undo_buffer_record *record = undo->newest;
    if (record != NULL)
        undo->newest = record->older;
    else
        hashtable_deinit(&undo->records);
    return record;
}

void undo_buffer_rollback(struct undo_buffer *undo) {
    for (struct undo_buffer_record *record; (record = pop(undo)) != NULL; mem_free(record)) { /* I3 */
        if (!record->is_new)
            memcpy(record->start, record->contents, record->bytes);
        else if (!record->is_lost)
            mem_free(record->start);
    }
}

void undo_buffer_commit(struct undo_buffer *undo, void (*drop)(void *ctx, void *block), void *ctx) {
    for (struct undo_buffer_record *record; (record = pop(undo)) != NULL; mem_free(record))
        if (record->is_lost && !record->is_new)
            drop(ctx, record->start);
}
