/* undo_buffer.c: one record per block or range, in a table by address and in a list by age.
 *
 *   I1  An old block stays allocated, so its address is never that of a new one.
 *   I2  Neither a new block nor a range of it is ever copied, because it may be freed before the rollback.
 *   I3  Copies may overlap. They are restored from the newest to the oldest. */
#include "core/ds/undo_buffer.h"

#include "core/base/mem.h"

#include <string.h>

struct journal_record {
    struct hashtable_node node;
    struct journal_record *older;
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

static struct journal_record *find(const struct journal *journal, const void *start, bool is_range) {
    struct hashtable_node *node = hashtable_find(&journal->records, hash_of_record_key(start, is_range));
    return node ? CONTAINER_OF(node, struct journal_record, node) : NULL;
}

static struct journal_record *add(struct journal *journal, const void *start, bool is_range, size_t bytes) {
    struct journal_record *record = mem_alloc(sizeof *record + bytes);
    *record = (struct journal_record){.node.hash = hash_of_record_key(start, is_range),
                                      .older = journal->newest,
                                      .start = (void *)(uintptr_t)start,
                                      .bytes = bytes};
    memcpy(record->contents, start, bytes);
    hashtable_add(&journal->records, &record->node);
    return journal->newest = record;
}

void journal_preserve(struct journal *journal, const void *block) {
    if (find(journal, block, false) == NULL)
        (void)add(journal, block, false, mem_usable(block));
}

void journal_preserve_bytes(struct journal *journal, const void *block, const void *start, size_t bytes) {
    const struct journal_record *range = find(journal, start, true);
    if (find(journal, block, false) == NULL && (range == NULL || range->bytes < bytes)) /* I2 */
        (void)add(journal, start, true, bytes);
}

void journal_note_new(struct journal *journal, const void *block) {
    struct journal_record *record = find(journal, block, false);
    must(record == NULL || record->is_new); /* I1 */
    record = record ? record : add(journal, block, false, 0);
    record->is_new = true;
    record->is_lost = false;
}

bool journal_keep(struct journal *journal, void *block) {
    struct journal_record *record = find(journal, block, false);
    record = record ? record : add(journal, block, false, 0);
    must(!record->is_lost);
    record->is_lost = true;
    return !record->is_new;
}

static struct journal_record *pop(struct journal *journal) {
    struct journal_record *record = journal->newest;
    if (record != NULL)
        journal->newest = record->older;
    else
        hashtable_deinit(&journal->records);
    return record;
}

void journal_rollback(struct journal *journal) {
    for (struct journal_record *record; (record = pop(journal)) != NULL; mem_free(record)) { /* I3 */
        if (!record->is_new)
            memcpy(record->start, record->contents, record->bytes);
        else if (!record->is_lost)
            mem_free(record->start);
    }
}

void journal_commit(struct journal *journal, void (*drop)(void *ctx, void *block), void *ctx) {
    for (struct journal_record *record; (record = pop(journal)) != NULL; mem_free(record))
        if (record->is_lost && !record->is_new)
            drop(ctx, record->start);
}
