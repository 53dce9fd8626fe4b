/* frozen_entry.c: keeps a shallow copy of the entry for the reader of a frozen value.
 *
 * If the original entry is freed while it is frozen, its value stays allocated (cow_abandon), and the shallow copy
 * becomes the value's owner.
 *
 * A snapshot thus keeps only the changed blocks of a large value. It keeps a whole value that is a single listpack,
 * or a string that outgrows its allocation. */
#include "core/value/frozen_entry.h"

#include "core/value/entry_internal.h"

static void *copy_block(const void *block, size_t bytes) {
    return memcpy(mem_alloc(bytes), block, bytes);
}

bool frozen_entry_begin(struct frozen_entry *frozen, const struct entry *e, struct cow_account *account) {
    struct cow **slot = entry__cow(e);
    if (slot == NULL || cow_is_frozen(slot))
        return false;
    size_t object_bytes = entry_payload(e) == ENTRY_OBJECT ? mem_usable(entry_object(e)) : 0;
    struct cow_charge charge = {account, entry_size(e) + object_bytes, entry_external_bytes(e),
                                .is_counted = entry_payload(e) == ENTRY_OBJECT};
    *frozen = (struct frozen_entry){.entry = entry__copy_shallow(e), .cow = cow_begin(slot, charge)};
    if (entry_payload(e) == ENTRY_OBJECT) {
        frozen->object = entry_object(e);
        entry_set_object(frozen->entry, entry_object_encoding(e), copy_block(frozen->object, object_bytes));
    }
    return true;
}

void frozen_entry_finish(struct frozen_entry *frozen) {
    if (frozen->object != NULL) {
        mem_free(entry_object(frozen->entry));
        entry_set_object(frozen->entry, entry_object_encoding(frozen->entry), frozen->object);
    }
    if (cow_finish(frozen->cow))
        return;
    mem_free(frozen->entry);
    frozen->entry = NULL;
}

bool frozen_entry_free_step(struct frozen_entry *frozen, struct budget *budget) {
    if (frozen->entry != NULL && !entry_free_step(frozen->entry, budget))
        return false;
    frozen->entry = NULL;
    return cow_free_step(frozen->cow, budget);
}
