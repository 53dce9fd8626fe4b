/* tier_split.h: values that take several records.
 *
 * A record must fit into a region, and is encoded and decoded in one step. A value that is too large for that is
 * *split* into *pieces*, which are ordinary records in any regions. The list of the pieces stays in RAM, and the
 * value's location names that list. So a stub, a pin and a read mean the same for every value.
 *
 *   I1  A split value exists while it has a pin or a stub in a table. It pins each of its pieces meanwhile.
 *   I2  Its pieces are live while its stub is in a table.
 *   I3  Only a collection changes the list, and only with the baton of the shard that has the stub in a table. Others
 *       read the list on that shard too, or while the stub is in no table.
 *
 * The functions may be called on any thread. Each takes the file's mutex once, which a value of this size hides. */
#pragma once

#include "core/value/entry_stub.h"
#include "shards/storage/flash/tier_file.h"

/* A collection of up to this many bytes in RAM is encoded in one step, which takes about half a millisecond. It is also
 * the most that one piece has of a value. */
enum { TIER_STEP_BYTES = 64 << 10 };

struct tier_piece {
    uint64_t location;
    uint64_t digest; /* tier_record_digest, with the file's identity as the seed */
};

/* What the keys file of a warm restart has of a split value, before its pieces. The struct is the format. */
struct tier_split_head {
    uint64_t location;
    uint64_t plain_bytes; /* of the whole value, without compression */
    uint32_t piece_bytes; /* plain bytes of each piece but the last */
    uint32_t piece_count;
    uint8_t kind, length_bin, zeros[6]; /* as in struct entry_stub_fields */
};

struct tier_split {
    struct hashtable_node node;
    _Atomic uint64_t use; /* bits 0..31: stubs in tables; above them: pins (I1) */
    /* For tier_promoted.c, on the shard that has the stub. */
    int64_t left_ms;          /* monotonic time at which the value left RAM; 0 after a restart */
    uint64_t seen_used_bytes; /* tier_file.split_used_bytes when the value left RAM or was last used */
    unsigned returns;         /* times in a row that a write had brought it back at once */
    struct tier_split_head head;
    struct tier_piece pieces[];
};

/* Copies a list of pieces that are live or pinned, and returns the location of the value, with one pin. If
 * head.location is 0, it chooses one. Otherwise it returns 0 if that location is in use. */
uint64_t tier_split_add(struct tier_file *file, struct tier_split_head head, const struct tier_piece *pieces);

/* Borrows the split value at a location, for as long as the caller has a pin or its stub; NULL if there is none. */
struct tier_split *tier_split_find(struct tier_file *file, uint64_t location);

/* Raise and lower `use` by TIER_PIN, or by 1 for a stub. */
void tier_split_retain(struct tier_split *split, uint64_t amount);
void tier_split_release(struct tier_file *file, struct tier_split *split, uint64_t amount);

/* The piece of the value at `location` that is the record at `record_location`. NULL if there is none, or if the value
 * is not split. */
struct tier_piece *tier_split_find_piece(struct tier_file *file, uint64_t location, uint64_t record_location);
