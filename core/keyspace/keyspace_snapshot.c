/* keyspace_snapshot.c: snapshots with one generation bit per entry.
 *
 * Starting a snapshot flips ks->snapshot_bit, which marks every existing entry as unsaved in O(1).
 *
 * I1  An entry whose bit equals ks->snapshot_bit is already saved or is newer than the snapshot.
 * I2  Inserting or modifying an entry sets its bit to ks->snapshot_bit.
 * I3  When no snapshot is active, all bits are equal.
 *
 * The scan visits subtables in hash order. It leaves a subtable only after one uninterrupted pass, because entries can
 * move between steps. Resizes are harmless: at worst a subtable is scanned twice.
 *
 * A scan position alone would not show which of the entries ahead are new, and tracking those would cost memory on
 * every write. */
#include "core/keyspace/keyspace_snapshot.h"

#include "core/keyspace/keyspace_internal.h"

enum {
    PREFETCH_AHEAD = 12, /* slots */
    PREFETCH_LINES = 3,  /* of each entry */
};

void keyspace_snapshot_begin(struct keyspace *ks, const struct keyspace_snapshot *snapshot) {
    must(ks->snapshot == NULL);
    ks->snapshot = snapshot;
    keyspace__update_has_readers(ks);
    ks->snapshot_bit ^= ENTRY_FLAG_SNAPSHOT;
}

void keyspace__save(struct keyspace *ks, struct entry *e) {
    if (!keyspace_snapshot_is_pending(ks, e))
        return;
    ks->snapshot->save(ks->snapshot->ctx, ks, e);
    entry_set_snapshot_bit(e, ks->snapshot_bit); /* I1 */
}

bool keyspace_snapshot_is_pending(const struct keyspace *ks, const struct entry *e) {
    return entry_snapshot_bit(e) != ks->snapshot_bit;
}

void keyspace_snapshot_mark_saved(const struct keyspace *ks, struct entry *e) {
    entry_set_snapshot_bit(e, ks->snapshot_bit); /* I1 */
}

static void prefetch_slot_entry(uint64_t word) {
    for (size_t line = 0; word != 0 && line < PREFETCH_LINES; line++)
        prefetch_line((const char *)bucket_word_entry(word) + line * CACHE_LINE_BYTES);
}

/* Visits the unsaved entries in slots [from, to). Returns false if the visitor ended the step. */
static bool visit_slots(const struct keyspace *ks, const struct subtable *s, uint32_t from, uint32_t to,
                        struct keyspace_snapshot_cursor *at, struct keyspace_snapshot_visitor visitor) {
    for (uint32_t i = from, ahead = from; i < to; i++) {
        for (; ahead < to && ahead <= i + PREFETCH_AHEAD; ahead++)
            prefetch_slot_entry(subtable_slot_word(s, ahead));
        uint64_t word = subtable_slot_word(s, i);
        if (word == 0 || !keyspace_snapshot_is_pending(ks, bucket_word_entry(word)))
            continue;
        enum keyspace_snapshot_action action = visitor.visit(visitor.ctx, bucket_word_entry(word));
        at->first = i;
        entry_set_snapshot_bit(bucket_word_entry(word), ks->snapshot_bit);
        if (action == KEYSPACE_SNAPSHOT_PAUSE)
            return false;
    }
    return true;
}

bool keyspace_snapshot_step(struct keyspace *ks, struct keyspace_snapshot_cursor *at,
                            struct keyspace_snapshot_visitor visitor) {
    must(ks->snapshot != NULL);
    struct directory_handle handle = directory_open(&ks->directory, at->hash);
    const struct subtable *s = &handle.subtable;
    uint32_t count = subtable_slot_count(s);
    uint32_t first = at->first < count ? at->first : 0;
    if (!visit_slots(ks, s, first, count, at, visitor) || !visit_slots(ks, s, 0, first, at, visitor))
        return false;
    *at = (struct keyspace_snapshot_cursor){directory_next_hash(&handle, at->hash), 0};
    return at->hash == 0;
}

void keyspace_snapshot_end(struct keyspace *ks) {
    ks->snapshot = NULL;
    keyspace__update_has_readers(ks);
}

const struct keyspace_snapshot *keyspace_snapshot_find(const struct keyspace *ks) {
    return ks->snapshot;
}
