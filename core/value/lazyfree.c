/* lazyfree.c: a stack of entries that are freed incrementally, most recent first. */
#include "core/value/lazyfree.h"

#include "core/base/mem.h"
#include "core/value/entry_undo.h"

void lazyfree_deinit(struct lazyfree *list) {
    while (!lazyfree_step(list, BUDGET_UNLIMITED))
        ;
    DYNARRAY_DEINIT(&list->queued);
    *list = (struct lazyfree){0};
}

/* Freeing a value whose changes an undo log records only hands it to the undo buffer. That must not be delayed, because
 * a rollback expects it to have happened. */
void lazyfree_put(struct lazyfree *list, struct entry *e) {
    if (e == NULL || list == NULL || LIKELY(entry_free_effort(e) <= LAZYFREE_THRESHOLD) ||
        entry_undo_is_recording(e)) {
        entry_free(e);
        return;
    }
    size_t bytes = entry_bytes(e);
    DYNARRAY_PUSH(&list->queued, (struct lazyfree_item){e, bytes});
    list->bytes += bytes;
}

bool lazyfree_step(struct lazyfree *list, struct budget *budget) {
    while (list->queued.count > 0 && budget_has_left(budget)) {
        struct lazyfree_item *last = &DYNARRAY_LAST(&list->queued);
        if (!entry_free_step(last->entry, budget))
            return false;
        list->bytes -= last->bytes;
        list->queued.count--;
    }
    return list->queued.count == 0;
}
