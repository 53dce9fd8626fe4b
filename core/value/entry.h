/* entry.h: a key, its value and its metadata in one allocation.
 *
 * Most keys and values are short. Separate allocations for the key, the value and the expiry would often take more
 * memory than the data, and each would cost a cache miss. An entry therefore holds all of them, with 24 bits of LRU/LFU
 * state. Its *payload* is the form of the value: an integer, a short string inline, a pointer to a long string, a
 * pointer to an object (value.h), a compressed value, or the location of a value on flash. An entry does not depend on
 * its table.
 *
 * For example, `SET user:1 alice EX 60` makes an entry of 27 bytes, and `SET hits 42` one of 20:
 *
 *     | header 8 | expire 8 | "user:1" | "alice" |          | header 8 | number 8 | "hits" |
 *
 * The parts in brackets are optional. Those that are present follow each other in this order:
 *
 *   offset  bytes  field
 *        0      4  meta     bits 0..23 lru, 24..28 type, 29..31 encoding of an object, or ENTRY_META_RAW
 *        4      1  key_len  0xff: the length is in the wide part
 *        5      1  packing  of a stub: its entry_method. Otherwise 0 or ENTRY_COMPRESSIBLE
 *        6      1  flags    ENTRY_FLAG_*, payload kind
 *        7      1  val_len  length of an inline value; 0xff: the length is in the wide part.
 *                           With any other payload, the entry's bin for INFO keysizes (entry_length.h)
 *        8      8  [expire] unix milliseconds; if ENTRY_FLAG_EXPIRES
 *               8  [number] payload INT
 *              24  [big]    payload BIG: pointer, length, capacity
 *               8  [object] payload OBJECT: pointer
 *               8  [stub]   payload STUB: location
 *               8  [sizes]  payload COMPRESSED: struct entry_compressed_sizes
 *               8  [wide]   key length and inline value length, 32 bits each; if ENTRY_FLAG_WIDE
 *                  key
 *                  [value]  payload INLINE or COMPRESSED
 *
 * An entry is a block of entry_block_bytes(entry_size) bytes. Mutating functions that return an entry may
 * have moved it, which invalidates the old pointer. Wrap changes to an entry in a keyspace in keyspace_edit_begin and
 * keyspace_edit_end. Only the owning thread may use an entry. entry.c lists the invariants. */
#pragma once

#include "core/base/blob.h"
#include "core/base/budget.h"
#include "core/value/value.h"

enum {
    ENTRY_INLINE_MAX = 4096, /* longest value stored inside the entry */
    ENTRY_LRU_BITS = 24,     /* width of the eviction field */
    ENTRY_HEADER_BYTES = 8,  /* fixed part */
    ENTRY_KEY_WIDE = 0xff,   /* in key_len: the length is in the wide part */
    ENTRY_VALUE_WIDE = 0xff, /* in val_len: the length is in the wide part */
};

/* Every entry's address is a multiple of ENTRY_ALIGNMENT. A slot of the hash table stores address / ENTRY_ALIGNMENT in
 * 44 bits (core/keyspace/bucket.h), and user addresses have 47 bits on x86-64 and up to 48 elsewhere. */
#ifdef __x86_64__
enum { ENTRY_ALIGNMENT = 8 };
#else
enum { ENTRY_ALIGNMENT = 16 };
#endif

static_assert(VALUE_TYPE_COUNT <= 32, "types.def has more than 32 types: widen the type field of entry.meta");

#define ENTRY_NO_EXPIRE INT64_C(-1)

enum entry_payload {
    ENTRY_INT,        /* a string that is a canonical 64-bit integer, stored as such */
    ENTRY_INLINE,     /* a string stored after the key */
    ENTRY_BIG,        /* a separately allocated string, possibly with spare capacity */
    ENTRY_OBJECT,     /* any other type */
    ENTRY_STUB,       /* a value of any type that is on flash; see "stubs" below */
    ENTRY_COMPRESSED, /* a stub that has its value, in compressed form, after the key */
};

enum {
    ENTRY_FLAG_PAYLOAD = 0x07,  /* enum entry_payload */
    ENTRY_FLAG_EXPIRES = 0x08,  /* the expire part is present */
    ENTRY_FLAG_WIDE = 0x10,     /* the wide part is present */
    ENTRY_FLAG_BLESSED = 0x20,  /* see entry_is_blessed */
    ENTRY_FLAG_SNAPSHOT = 0x40, /* snapshot generation bit; see keyspace_snapshot.h */
    ENTRY_FLAG_LOCAL = 0x80,    /* last written by a client of a writable replica; see key_view.c */
};

/* In the `meta` of a string: modified in place, so OBJECT ENCODING reports raw. */
#define ENTRY_META_RAW (UINT32_C(1) << 29)
static_assert(ENTRY_META_RAW >> 29 != VALUE_ENCODING_TTL, "a raw string has no field TTLs");

/* Use the accessors below. The layout is public only so that they can be inlined. */
struct entry {
    uint32_t meta;
    uint8_t key_len;
    uint8_t packing;
    uint8_t flags;
    uint8_t val_len;
    unsigned char parts[];
};

/* In `packing`: the value waits to be compressed. Only the keyspace sets and clears this mark (keyspace_tier.h). */
enum { ENTRY_COMPRESSIBLE = 0x80 };

struct entry_compressed_sizes {
    uint32_t stored_bytes; /* of the compressed value */
    uint32_t plain_bytes;  /* of what it expands to, which is the exact form (core/rdb/rdb_exact.h) */
};

/* A separately allocated string. Replies may share the blob, which is then copied before a write. */
struct entry_big {
    struct blob *blob;
    size_t len; /* bytes of the string */
    size_t cap; /* bytes that the blob can hold */
};

/* ---- creating and freeing ---- */

/* Creates a string entry, copying key and value. `expire_ms` is Unix milliseconds or ENTRY_NO_EXPIRE. Canonical
 * integers are stored as numbers. Returns NULL if a value over ENTRY_INLINE_MAX bytes cannot be allocated. */
struct entry *entry_new_str(struct bytes key, struct bytes value, int64_t expire_ms);

/* Creates a string entry that holds an integer. Never NULL. */
struct entry *entry_new_int(struct bytes key, int64_t value, int64_t expire_ms);

/* Creates a string entry without copying the value: takes a reference to `blob`, which holds `len` bytes.
 * Does not try the integer encoding. */
struct entry *entry_new_big(struct bytes key, struct blob *blob, size_t len, int64_t expire_ms);

/* Creates an entry that takes ownership of `object`. `type` is not VALUE_STRING and `encoding` is below 8. */
struct entry *entry_new_object(struct bytes key, enum value_type type, uint8_t encoding, void *object);

/* Frees the entry and its value; NULL is allowed. */
void entry_free(struct entry *e);

/* Frees the entry and its value until the budget ends. Returns true when all is freed. After a false result, the only
 * operation allowed on the entry is to call this function again. */
bool entry_free_step(struct entry *e, struct budget *budget);

/* Approximate number of allocations to free; 1 for a short string. */
size_t entry_free_effort(const struct entry *e);

/* Returns a deep copy under `key`, with the same expiry, or NULL if a long string or array cannot be allocated. */
struct entry *entry_dup(const struct entry *e, struct bytes key);

/* Changes the key, keeping the value, expiry and LRU bits. Always moves the entry, and returns its new address. */
struct entry *entry_rekey(struct entry *e, struct bytes key) ATTR_MUST_USE;

/* ---- reading ---- */

static inline enum entry_payload entry_payload(const struct entry *e) {
    return (enum entry_payload)(e->flags & ENTRY_FLAG_PAYLOAD);
}

static inline enum value_type entry_type(const struct entry *e) {
    return (enum value_type)(e->meta >> 24 & 31);
}

static inline bool entry_has_expire(const struct entry *e) {
    return (e->flags & ENTRY_FLAG_EXPIRES) != 0;
}

/* The key's expiry in Unix milliseconds, or ENTRY_NO_EXPIRE. */
static inline int64_t entry_expire_ms(const struct entry *e) {
    int64_t ms = ENTRY_NO_EXPIRE;
    if (entry_has_expire(e))
        memcpy(&ms, e->parts, sizeof(ms));
    return ms;
}

/* True if BLESS protects the key from eviction. Every function that changes or copies an entry keeps this mark. */
static inline bool entry_is_blessed(const struct entry *e) {
    return UNLIKELY((e->flags & ENTRY_FLAG_BLESSED) != 0);
}

static inline void entry_set_blessed(struct entry *e, bool is_blessed) {
    e->flags = (uint8_t)((e->flags & ~ENTRY_FLAG_BLESSED) | (is_blessed ? ENTRY_FLAG_BLESSED : 0));
}

/* True for an inline string or integer that has no expiry and is not blessed. */
static inline bool entry_is_bare(const struct entry *e) {
    static_assert((ENTRY_BIG & ENTRY_OBJECT) == 2 && (ENTRY_INT | ENTRY_INLINE) == 1,
                  "bit 1 marks external payloads");
    return (e->flags & (2 | ENTRY_STUB | ENTRY_FLAG_EXPIRES | ENTRY_FLAG_BLESSED)) == 0;
}

/* True if the entry has an expiry <= now_ms. */
static inline bool entry_is_expired(const struct entry *e, int64_t now_ms) {
    return UNLIKELY(entry_has_expire(e)) && entry_expire_ms(e) <= now_ms;
}

/* True if the object's encoding supports field TTLs or timed records. */
static inline bool entry_has_field_ttls(const struct entry *e) {
    return (e->meta >> 29 & VALUE_ENCODING_TTL) != 0;
}

/* True if the type has timed records instead of field TTLs (value_ops.drop_records). */
bool entry_may_have_records(const struct entry *e);

int64_t entry__field_expire_ms(const struct entry *e);

/* Earliest expiry of a hash field in Unix milliseconds (may be a lower bound), or ENTRY_NO_EXPIRE. */
static inline int64_t entry_field_expire_ms(const struct entry *e) {
    return UNLIKELY(entry_has_field_ttls(e)) ? entry__field_expire_ms(e) : ENTRY_NO_EXPIRE;
}

/* The earlier of the key's expiry and its first field expiry, or ENTRY_NO_EXPIRE. */
static inline int64_t entry_due_ms(const struct entry *e) {
    int64_t expire_ms = entry_expire_ms(e);
    if (LIKELY(!entry_has_field_ttls(e)))
        return expire_ms;
    int64_t parts_ms = entry_field_expire_ms(e);
    return expire_ms == ENTRY_NO_EXPIRE || (parts_ms != ENTRY_NO_EXPIRE && parts_ms < expire_ms) ? parts_ms
                                                                                                 : expire_ms;
}

/* Offset in `parts` of the number, the big string or the object pointer. */
static inline size_t entry_payload_offset(const struct entry *e) {
    return entry_has_expire(e) ? 8 : 0;
}

/* Offset in `parts` of the wide part, or of the key when there is none. */
ATTR_HOT_INLINE size_t entry_wide_offset(const struct entry *e) {
    enum { EXPIRES = ENTRY_FLAG_EXPIRES };
    static const uint8_t offsets[] = {
        [ENTRY_INT] = 8,
        [ENTRY_INLINE] = 0,
        [ENTRY_BIG] = 24,
        [ENTRY_OBJECT] = 8,
        [ENTRY_STUB] = 8,
        [ENTRY_COMPRESSED] = 8,
        [ENTRY_INT | EXPIRES] = 16,
        [ENTRY_INLINE | EXPIRES] = 8,
        [ENTRY_BIG | EXPIRES] = 32,
        [ENTRY_OBJECT | EXPIRES] = 16,
        [ENTRY_STUB | EXPIRES] = 16,
        [ENTRY_COMPRESSED | EXPIRES] = 16,
    };
    return offsets[e->flags & (ENTRY_FLAG_PAYLOAD | EXPIRES)];
}

/* Borrows the key, until the entry changes. */
ATTR_HOT_INLINE struct bytes entry_key(const struct entry *e) {
    size_t at = entry_wide_offset(e);
    size_t len = e->key_len;
    if (UNLIKELY(e->flags & ENTRY_FLAG_WIDE)) {
        if (len == ENTRY_KEY_WIDE) {
            uint32_t wide;
            memcpy(&wide, e->parts + at, sizeof(wide));
            len = wide;
        }
        at += 8;
    }
    return bytes_of(e->parts + at, len);
}

/* Length of the inline value; the payload must be ENTRY_INLINE. */
ATTR_HOT_INLINE size_t entry__inline_len(const struct entry *e) {
    dcheck(entry_payload(e) == ENTRY_INLINE);
    if (LIKELY(e->val_len != ENTRY_VALUE_WIDE || !(e->flags & ENTRY_FLAG_WIDE)))
        return e->val_len;
    uint32_t wide;
    memcpy(&wide, e->parts + entry_wide_offset(e) + 4, sizeof(wide));
    return wide;
}

/* The payload must be ENTRY_COMPRESSED. */
static inline struct entry_compressed_sizes entry_compressed_sizes(const struct entry *e) {
    struct entry_compressed_sizes sizes;
    dcheck(entry_payload(e) == ENTRY_COMPRESSED);
    memcpy(&sizes, e->parts + entry_payload_offset(e), sizeof sizes);
    return sizes;
}

/* The bytes that the entry itself uses, from the header through the inline value. The entry's block has
 * entry_block_bytes(entry_size(e)) bytes, and keeps that size for as long as the entry keeps its address. */
ATTR_HOT_INLINE size_t entry_size(const struct entry *e) {
    struct bytes key = entry_key(e);
    size_t size = (size_t)(key.ptr - (const char *)e) + key.len;
    if (entry_payload(e) == ENTRY_INLINE)
        size += entry__inline_len(e);
    else if (UNLIKELY(entry_payload(e) == ENTRY_COMPRESSED))
        size += entry_compressed_sizes(e).stored_bytes;
    return size;
}

/* The size of the block that holds an entry with this entry_size. */
size_t entry_block_bytes(size_t size);

size_t entry__external_bytes(const struct entry *e);

/* Bytes allocated outside the entry, for a long string or an object. */
static inline size_t entry_external_bytes(const struct entry *e) {
    return e->flags & (ENTRY_BIG & ENTRY_OBJECT) ? entry__external_bytes(e) : 0;
}

/* Total allocated bytes, including entry_external_bytes. */
size_t entry_bytes(const struct entry *e);

/* The name reported by OBJECT ENCODING. */
const char *entry_encoding_name(const struct entry *e);

/* The 24 bits of LRU/LFU state; see core/keyspace/evict.h. */
static inline uint32_t entry_lru(const struct entry *e) {
    return e->meta & 0xffffffu;
}

static inline void entry_set_lru(struct entry *e, uint32_t lru) {
    dcheck(lru <= 0xffffffu);
    e->meta = (e->meta & 0xff000000u) | lru;
}

/* For an entry that takes the place of `from`: copies the LRU bits and the mark of BLESS. */
static inline void entry_copy_eviction_state(struct entry *e, const struct entry *from) {
    entry_set_lru(e, entry_lru(from));
    entry_set_blessed(e, entry_is_blessed(from));
}

/* Returns ENTRY_FLAG_SNAPSHOT or 0. The keyspace maintains this bit (core/keyspace/keyspace_snapshot.c), so functions
 * that modify an entry need not preserve it. */
static inline uint8_t entry_snapshot_bit(const struct entry *e) {
    return e->flags & ENTRY_FLAG_SNAPSHOT;
}

static inline void entry_set_snapshot_bit(struct entry *e, uint8_t side) {
    e->flags = (uint8_t)((e->flags & ~ENTRY_FLAG_SNAPSHOT) | side);
}

/* ---- stubs ----
 *
 * A *stub* stands for an entry whose value is compressed, or has moved to flash (core/exec/cold.h). It has all the
 * metadata: the key, the type, the encoding, the expiry, the LRU bits and the bin of the length. Every accessor of a
 * value aborts on a stub. The *location* of a value on flash is a number other than 0 that only the tier interprets. */

static inline bool entry_is_stub(const struct entry *e) {
    static_assert(ENTRY_STUB == 4 && ENTRY_COMPRESSED == 5, "no other payload has this bit");
    return UNLIKELY((e->flags & ENTRY_STUB) != 0);
}

static inline bool entry_is_on_flash(const struct entry *e) {
    return UNLIKELY(entry_payload(e) == ENTRY_STUB);
}

static inline bool entry_is_compressed(const struct entry *e) {
    return UNLIKELY(entry_payload(e) == ENTRY_COMPRESSED);
}

static inline bool entry_is_compressible(const struct entry *e) {
    return e->packing == ENTRY_COMPRESSIBLE;
}

/* The *method* tells the compressor how to expand the value of a stub, in RAM or on flash. It is 0 for every other
 * entry, and for a record that the flash tier can expand by itself. */
static inline unsigned entry_method(const struct entry *e) {
    return e->packing & (ENTRY_COMPRESSIBLE - 1u);
}

/* Borrows the compressed value, until the entry changes. */
static inline struct bytes entry_compressed_value(const struct entry *e) {
    struct bytes key = entry_key(e);
    return bytes_of(key.ptr + key.len, entry_compressed_sizes(e).stored_bytes);
}

static inline uint64_t entry_location(const struct entry *stub) {
    uint64_t location;
    dcheck(entry_is_on_flash(stub));
    memcpy(&location, stub->parts + entry_payload_offset(stub), sizeof location);
    return location;
}

static inline void entry_set_location(struct entry *stub, uint64_t location) {
    dcheck(entry_is_on_flash(stub));
    memcpy(stub->parts + entry_payload_offset(stub), &location, sizeof location);
}

/* A value as the compressor has made it. */
struct entry_packed {
    struct bytes stored;
    uint32_t plain_bytes;
    unsigned method;
};

/* These give a stub for `e`, which must have no field TTLs. `packed.stored` is copied. */
struct entry *entry_new_stub(const struct entry *e, uint64_t location, unsigned method);
struct entry *entry_new_compressed(const struct entry *e, struct entry_packed packed);

static inline struct entry_packed entry_packed(const struct entry *e) {
    return (struct entry_packed){entry_compressed_value(e), entry_compressed_sizes(e).plain_bytes,
                                 entry_method(e)};
}

/* ---- modifying ---- */

/* Sets the expiry (ENTRY_NO_EXPIRE removes it). May move the entry if an expiry is added or removed. */
struct entry *entry_set_expire(struct entry *e, int64_t expire_ms) ATTR_MUST_USE;

/* Borrows the object. The payload must be ENTRY_OBJECT. */
static inline void *entry_object(const struct entry *e) {
    must(entry_payload(e) == ENTRY_OBJECT);
    void *object;
    memcpy(&object, e->parts + entry_payload_offset(e), sizeof(object));
    return object;
}

/* The object's encoding, a number below 8 whose meaning depends on the type, such as enum hash_encoding. */
static inline uint8_t entry_object_encoding(const struct entry *e) {
    return (uint8_t)(e->meta >> 29);
}

/* Stores the object's new address and encoding. Neither frees the old object nor moves the entry. */
void entry_set_object(struct entry *e, uint8_t encoding, void *object);

/* Defragments the entry and its value as value_ops.defrag describes, and updates *e. Returns true when done. A value
 * that is frozen for a snapshot (frozen_entry.h) stays in place, and so does a string that a reply references. */
bool entry_defrag(struct entry **e, struct value_cursor *cursor, struct mem_defrag *defrag);

/* Asserts all invariants. */
void entry_check(const struct entry *e);
