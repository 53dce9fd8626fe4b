/* entry_undo.c: keeps a shallow copy of the entry, and an undo buffer of its value.
 *
 * If the original entry is freed meanwhile, its value stays allocated (cow_abandon), and the shallow copy becomes the
 * value's owner. */
#include "core/value/entry_undo.h"

#include "core/value/entry_internal.h"

bool entry_undo_begin(struct entry_undo *undo, const struct entry *e) {
    struct cow **slot = entry__cow(e);
    if (slot == NULL || cow_undo_buffer(slot) != NULL)
        return false;
    *undo = (struct entry_undo){.entry = entry__copy_shallow(e)};
    cow_begin_undo_buffer(slot, &undo->buffer);
    if (entry_payload(e) == ENTRY_OBJECT)
        undo_buffer_preserve(&undo->buffer, entry_object(e));
    return true;
}

bool entry_undo_is_recording(const struct entry *e) {
    struct cow **slot = entry__cow(e);
    return slot != NULL && cow_undo_buffer(slot) != NULL;
}

struct entry *entry_undo_rollback(struct entry_undo *undo) {
    struct entry *e = undo->entry;
    must(undo->buffer.is_abandoned);
    undo_buffer_rollback(&undo->buffer);
    cow_end_undo_buffer(entry__cow(e));
    if (entry_payload(e) == ENTRY_BIG)
        blob_set_stored(entry__big(e).blob, true);
    undo->entry = NULL;
    return e;
}

static void drop_block(void *slot, void *block) {
    cow_free(slot, block);
}

void entry_undo_commit(struct entry_undo *undo, struct lazyfree *lazyfree) {
    struct cow **slot = entry__cow(undo->entry);
    cow_end_undo_buffer(slot);
    undo_buffer_commit(&undo->buffer, drop_block, slot);
    if (undo->buffer.is_abandoned)
        lazyfree_put(lazyfree, undo->entry);
    else
        mem_free(undo->entry);
    undo->entry = NULL;
}
