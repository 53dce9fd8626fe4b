/* lazyfree.c: a stack of entries that are freed incrementally, most recent first. */
#include "core/value/lazyfree.h"

#include "core/base/mem.h"
#include "core/value/entry_internal.h"

void lazyfree_deinit(struct lazyfree *list) {
    while (!lazyfree_step(list, BUDGET_UNLIMITED))
        ;
    mem_free(list->items);
    *list = (struct lazyfree){0};
}

/* Freeing such a value only hands it to the journal's owner (entry_undo.h), who must know of that at once. */
static bool has_journal(const struct entry *e) {
    struct cow **slot = entry__cow(e);
    return slot != NULL && cow_journal(slot) != NULL;
}

void lazyfree_put(struct lazyfree *list, struct entry *e) {
    if (e == NULL || list == NULL || LIKELY(entry_free_effort(e) <= LAZYFREE_THRESHOLD) || has_journal(e)) {
        entry_free(e);
        return;
    }
    if (list->count == list->cap) {
        list->cap = list->cap == 0 ? 8 : 2 * list->cap;
        list->items = mem_realloc(list->items, list->cap * sizeof *list->items);
    }
    size_t bytes = entry_bytes(e);
    list->items[list->count++] = (struct lazyfree_item){e, bytes};
    list->bytes += bytes;
}

bool lazyfree_step(struct lazyfree *list, struct budget *budget) {
    while (list->count > 0 && budget_has_left(budget)) {
        struct lazyfree_item *last = &list->items[list->count - 1];
        if (!entry_free_step(last->entry, budget))
            return false;
        list->bytes -= last->bytes;
        list->count--;
    }
    return list->count == 0;
}
