/* keyspace_snapshot.c: one bit per entry, and a walk over segments.
 *
 * The bit (ENTRY_FLAG_SNAPSHOT) says on which side of the last cut an entry is; what the value means alternates, so
 * that beginning a cut is one assignment: the table's own bit is turned over, and all entries are on the other side at
 * once.
 *
 * I1  An entry whose bit equals the table's (ks->side) needs not to be told: it has been, or came after the cut.
 * I2  Whatever puts an entry into the table, or an entry's new version, gives it the table's bit.
 * I3  While no cut is under way all bits are equal.
 *
 * The walk takes a segment at a time, in the order of hashes, and skips what I1 lets it skip. It leaves a segment
 * only after one look at all its places without a pause, since entries may have moved to places that it had passed.
 * Segments that split, merge or grow behind or before it do no harm: at worst one is looked at twice.
 *
 * Why not the positions of keyspace_scan alone: they say what the walk has passed, but not which entries before it
 * are new, and remembering these would cost memory for every write. */
#include "core/keyspace/keyspace_snapshot.h"

#include "core/keyspace/keyspace_internal.h"

enum { PREFETCH_AHEAD = 12 }; /* places */

void keyspace_snapshot_begin(struct keyspace *ks, const struct keyspace_snapshot *cut) {
    must(ks->cut == NULL);
    ks->cut = cut;
    ks->side ^= ENTRY_FLAG_SNAPSHOT;
}

void keyspace__save(struct keyspace *ks, struct entry *e) {
    if (!keyspace_snapshot_is_pending(ks, e))
        return;
    ks->cut->save(ks->cut->ctx, ks, e);
    entry_set_snapshot_bit(e, ks->side); /* I1 */
}

bool keyspace_snapshot_is_pending(const struct keyspace *ks, const struct entry *e) {
    return entry_snapshot_bit(e) != ks->side;
}

void keyspace_snapshot_mark_saved(struct keyspace *ks, struct entry *e) {
    entry_set_snapshot_bit(e, ks->side);
}

/* Shows what is owed in the places [from, to) of a segment. False: the visitor has had enough. */
static bool walk_places(const struct keyspace *ks, const struct segment *s, uint32_t from, uint32_t to,
                        struct keyspace_snapshot_cursor *at, struct keyspace_snapshot_visitor visitor) {
    for (uint32_t i = from; i < to; i++) {
        if (i + PREFETCH_AHEAD < to)
            prefetch_line(bucket_word_entry(segment_slot_word(s, i + PREFETCH_AHEAD)));
        uint64_t word = segment_slot_word(s, i);
        if (word == 0 || !keyspace_snapshot_is_pending(ks, bucket_word_entry(word)))
            continue;
        enum keyspace_snapshot_action answer = visitor.visit(visitor.ctx, bucket_word_entry(word));
        at->first = i;
        if (answer == KEYSPACE_SNAPSHOT_LATER)
            return false;
        entry_set_snapshot_bit(bucket_word_entry(word), ks->side);
        if (answer == KEYSPACE_SNAPSHOT_PAUSE)
            return false;
    }
    return true;
}

bool keyspace_snapshot_step(struct keyspace *ks, struct keyspace_snapshot_cursor *at,
                            struct keyspace_snapshot_visitor visitor) {
    must(ks->cut != NULL);
    struct directory_handle spot = directory_open(&ks->directory, at->hash);
    const struct segment *s = &spot.segment;
    uint32_t count = segment_slot_count(s);
    uint32_t first = at->first < count ? at->first : 0;
    if (!walk_places(ks, s, first, count, at, visitor) || !walk_places(ks, s, 0, first, at, visitor))
        return false;
    *at = (struct keyspace_snapshot_cursor){directory_next_hash(&spot, at->hash), 0};
    return at->hash == 0;
}

void keyspace_snapshot_end(struct keyspace *ks) {
    ks->cut = NULL;
}
