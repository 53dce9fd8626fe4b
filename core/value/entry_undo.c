/* entry_undo.c: keeps a shallow copy of the entry, and a journal of its value.
 *
 * If the original entry is freed meanwhile, its value stays allocated (cow_abandon), and the shallow copy becomes the
 * value's owner. */
#include "core/value/entry_undo.h"

#include "core/value/entry_internal.h"

bool entry_undo_begin(struct entry_undo *undo, const struct entry *e) {
    struct cow **slot = entry__cow(e);
    if (slot == NULL || cow_journal(slot) != NULL)
        return false;
    *undo = (struct entry_undo){.entry = entry__copy_shallow(e)};
    cow_begin_journal(slot, &undo->journal);
    if (entry_payload(e) == ENTRY_OBJECT)
        journal_preserve(&undo->journal, entry_object(e));
    return true;
}

struct entry *entry_undo_rollback(struct entry_undo *undo) {
    struct entry *e = undo->entry;
    must(undo->journal.is_abandoned);
    journal_rollback(&undo->journal);
    cow_end_journal(entry__cow(e));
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
    cow_end_journal(slot);
    journal_commit(&undo->journal, drop_block, slot);
    if (undo->journal.is_abandoned)
        lazyfree_put(lazyfree, undo->entry);
    else
        mem_free(undo->entry);
    undo->entry = NULL;
}
