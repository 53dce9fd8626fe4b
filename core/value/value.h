/* value.h: the operations that the keyspace needs from each data type.
 *
 * A string is stored in its entry (entry.h, str.h). Every other type is an object: the entry owns a pointer to it and
 * records a type-specific encoding number. struct value_ops lets generic code free, measure and copy any object.
 *
 * Each row of core/types/types.def has a `const struct value_ops <prefix>_value_ops`. */
#pragma once

#include "core/base/budget.h"
#include "core/base/bytes.h"
#include "core/value/data_type.h"

struct command;
struct config;
struct cow;
struct digest;
struct mem_defrag;

/* Encodings are numbers below 8. This bit marks those with field TTLs or timed records; see value_ops.due_ms. */
enum { VALUE_ENCODING_TTL = 4 };

enum { VALUE_PREFETCH_STAGES = 3 };

/* State of a staged prefetch for one element. */
struct value_search {
    struct bytes element;
    uint64_t hash; /* set by stage 0 if the encoding needs it */
};

enum { VALUE_CURSOR_POSITIONS = 8 };

/* Progress of value_ops.defrag; initially zero. It holds no pointers, so any cursor is safe for any object. */
struct value_cursor {
    uint64_t at[VALUE_CURSOR_POSITIONS];
};

#define VALUE_NEVER_DUE INT64_C(-1)

/* Operations of a type whose values name other keys of their database. A time series, for example, names the
 * destination of each compaction rule. Such keys are *linked keys* (core/exec/key_links.h). A value is either the
 * origin of all its links or their target, and names a key at most once. */
struct value_link_ops {
    /* Borrows the key of the nth link, until the value changes. False if there are no more. */
    bool (*get)(const void *object, size_t nth, struct bytes *key_out);

    /* True if the value is the target of its links, such as the destination of a compaction rule. */
    bool (*is_target)(const void *object);

    /* Lets the nth link name another key, or removes it if `key` is NULL. */
    void (*replace)(void *object, size_t nth, const struct bytes *key);

    /* True if, under this configuration, creating a key also creates keys linked to it. The names of those keys begin
     * with the name of the new key. */
    bool (*has_defaults)(const struct config *config);

    /* True if this call may open a linked key. `command` is a read command of the type that has TRAIT_FOLLOWS_LINKS. */
    bool (*is_read_followed)(const struct command *command, int argc, const struct bytes *argv);

    /* The name of the command that propagates a changed link (core/exec/key_links.c). It must be a write command of the
     * type that passes its key to key_links_apply, and that does nothing in Redis when given unknown arguments. */
    const char *effect_name;
};

/* What generic code can do with an object. Each function also gets the encoding that the entry records. */
struct value_ops {
    /* Frees the object. If it has a copy-on-write slot, first call cow_abandon, and free nothing if that returns true.
     * The same rule applies to free_step. */
    void (*free)(void *object, uint8_t encoding);

    /* Frees the object until the budget ends, and returns true when all is freed. After a false result, the only
     * operation on the object is another call of free_step. If this member is NULL, `free` is used. */
    bool (*free_step)(void *object, uint8_t encoding, struct budget *budget);

    /* Allocated bytes. Must be O(1). */
    size_t (*bytes)(const void *object, uint8_t encoding);

    /* Approximate number of allocations; decides whether the object is freed lazily. */
    size_t (*free_effort)(const void *object, uint8_t encoding);

    /* A lower bound on the earliest field expiry in Unix milliseconds, or VALUE_NEVER_DUE. Must be O(1). Called only
     * for encodings with VALUE_ENCODING_TTL; NULL for types without any. */
    int64_t (*due_ms)(const void *object, uint8_t encoding);

    /* Set if what is due are not fields but *timed records*: bookkeeping that each server, also a replica, drops by its
     * own clock, without effects or events. Drops a batch of them, and returns the object's encoding afterwards. */
    uint8_t (*drop_records)(void *object, int64_t now_ms);

    /* Optional. Prefetches for an element lookup. Called with stages 0 .. VALUE_PREFETCH_STAGES - 1, with other work in
     * between. */
    void (*prefetch)(const void *object, uint8_t encoding, struct value_search *search, unsigned stage);

    /* Passes the object's blocks to mem_defrag until its budget ends, and updates *object. Returns true when done.
     * The object may change between calls; some blocks may then be missed. */
    bool (*defrag)(void **object, uint8_t encoding, struct value_cursor *cursor, struct mem_defrag *defrag);

    /* Returns a deep copy with the same encoding. If the type's blocks can be arbitrarily large, it returns NULL when
     * one cannot be allocated. */
    void *(*dup)(const void *object, uint8_t encoding);

    /* Optional. The object's copy-on-write slot (core/ds/cow.h, and flat.h for large arrays), which must be in the
     * object's own, small block; NULL for an encoding that is a single block.
     *
     * A type without a slot need not report its changes, but its values are always handled whole, while the shard
     * waits. A snapshot serializes such a value into memory, once, when it reaches the key or before the first write. A
     * script that may be rolled back copies it with `dup` before its first write, on every call. That suits values of
     * up to about 100 KB. */
    struct cow **(*cow)(void *object, uint8_t encoding);

    /* The name reported by OBJECT ENCODING. NULL for a module type, whose encoding is "raw". */
    const char *(*encoding_name)(const void *object, uint8_t encoding);

    /* Adds the elements to a digest, in the way Redis's DEBUG DIGEST does for this type; see digest.h.
     *
     * A module type is given an empty digest. For each sequence that the Redis module digests, the function passes the
     * strings and decimal numbers to digest_mix on a second empty digest. It then passes the bytes of that second
     * digest to digest_xor. If this member is NULL, as for a Redis module without a digest, only the type is added. */
    void (*digest)(const void *object, uint8_t encoding, struct digest *digest);

    /* Asserts all invariants. */
    void (*check)(const void *object, uint8_t encoding);

    /* Optional. Hashes the value's nth *term*, such as a label of a time series, under which the keyspace indexes the
     * key (core/keyspace/term_index.h). Returns false if there are no more. Call key_reindex after changing the
     * terms. */
    bool (*term)(const void *object, size_t nth, uint64_t seed, uint64_t *hash_out);

    /* Optional; for a type with linked keys. Call key_reindex after linking a value to another key. */
    const struct value_link_ops *links;

    /* False if the values of the type always stay in RAM. A type that moves to flash has no terms, links or tasks that
     * keep their key. */
    bool is_movable;
};

enum { VALUE_PREFETCH_BATCH = 16 };

/* Elements that are looked up in turn: at[0], at[stride] and so on. */
struct value_elements {
    const struct bytes *at;
    size_t count;
    size_t stride;
};

/* Prefetches the lookups of the first VALUE_PREFETCH_BATCH elements, unless the object is small. */
void value_prefetch_batch(const struct value_ops *ops, const void *object, uint8_t encoding,
                          const struct value_elements *elements);

/* Call before each lookup, with the element's number. Prefetches a batch at a time. */
static inline void value_prefetch_ahead(const struct value_ops *ops, const void *object, uint8_t encoding,
                                        struct value_elements elements, size_t nth) {
    if (UNLIKELY(elements.count - nth > 1) && nth % VALUE_PREFETCH_BATCH == 0)
        value_prefetch_batch(ops, object, encoding,
                             &(struct value_elements){elements.at + nth * elements.stride,
                                                      elements.count - nth, elements.stride});
}

/* The operations of an object type. `type` must not be VALUE_STRING. */
static inline const struct value_ops *value_ops(enum value_type type) {
    dcheck(type != VALUE_STRING);
    return data_type_get(type)->value;
}
