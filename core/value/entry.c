/* entry.c: entry layout, reallocation and freeing.
 *
 * A separate table node, key, value object and expiry record add 60 to 100 bytes to a 48-byte payload. An entry stores
 * everything in one block with an 8-byte header; flags say which optional parts are present (entry.h).
 *
 * I1  The block has entry_block_bytes(entry_size(e)) bytes, so its size follows from the header and a change within the
 *     size class needs no allocation.
 * I2  The wide part is present exactly if the key or inline value overflows its header field. A length that fits is
 *     always stored in the header.
 * I3  The 8-byte parts come first, for alignment. The key and inline value are adjacent, so one memmove moves both.
 * I4  Strings have payload INT, INLINE or BIG; all other types have OBJECT. Any type may have STUB or
 *     COMPRESSED instead. A compressed value never changes, so such an entry is copied to get another layout.
 * I5  Moving an entry frees the old block last, because the new one is filled from it.
 *
 * Integers always take 8 bytes so that counters update in place. The variable layout adds two or three dependent
 * instructions to reading the key. */
#include "core/value/entry_internal.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/value/entry_length.h"

static const uint8_t payload_bytes[] = {[ENTRY_INT] = 8,    [ENTRY_INLINE] = 0, [ENTRY_BIG] = 24,
                                        [ENTRY_OBJECT] = 8, [ENTRY_STUB] = 8,   [ENTRY_COMPRESSED] = 8};

/* What determines an entry's size. */
struct entry_shape {
    enum entry_payload payload;
    bool expires;
    size_t key_len;
    size_t inline_len;
};

static bool shape_is_wide(const struct entry_shape *s) {
    return s->key_len >= ENTRY_KEY_WIDE || s->inline_len >= ENTRY_VALUE_WIDE; /* I2 */
}

/* Offset of the key from the start of the entry. */
static size_t shape_key_offset(const struct entry_shape *s) {
    return ENTRY_HEADER_BYTES + (s->expires ? 8u : 0u) + payload_bytes[s->payload] +
           (shape_is_wide(s) ? 8u : 0u);
}

static size_t shape_size(const struct entry_shape *s) {
    return shape_key_offset(s) + s->key_len + s->inline_len;
}

static size_t entry_aligned_size(size_t size) {
    return (size + ENTRY_ALIGNMENT - 1) & ~(size_t)(ENTRY_ALIGNMENT - 1);
}

size_t entry_block_bytes(size_t size) {
    return mem_tight_size(entry_aligned_size(size));
}

static struct entry_shape shape_of(const struct entry *e) {
    struct entry_shape s = {entry_payload(e), entry_has_expire(e), entry_key(e).len, 0};
    if (s.payload == ENTRY_INLINE)
        s.inline_len = entry__inline_len(e);
    return s;
}

/* Allocates the full size class for a shape (I1). */
static struct entry *shape_alloc(const struct entry_shape *s) {
    return mem_alloc_tight(entry_aligned_size(shape_size(s)));
}

/* Writes lengths, flags and expiry. The caller sets meta, packing and the mark of BLESS. */
static void shape_write(const struct entry_shape *s, struct entry *e, int64_t expire_ms) {
    bool wide = shape_is_wide(s);
    e->flags = (uint8_t)((unsigned)s->payload | (s->expires ? ENTRY_FLAG_EXPIRES : 0u) |
                         (wide ? ENTRY_FLAG_WIDE : 0u));
    e->key_len = (uint8_t)MIN_OF(s->key_len, ENTRY_KEY_WIDE);
    e->val_len = (uint8_t)MIN_OF(s->inline_len, ENTRY_VALUE_WIDE);
    if (s->expires)
        memcpy(e->parts, &expire_ms, sizeof(expire_ms));
    if (wide) {
        uint32_t lengths[2] = {(uint32_t)s->key_len, (uint32_t)s->inline_len};
        memcpy(e->parts + entry_wide_offset(e), lengths, sizeof(lengths));
    }
}

struct entry *entry__make(struct bytes key, enum entry_payload payload, size_t inline_len,
                          int64_t expire_ms) {
    must(key.len <= UINT32_MAX);
    struct entry_shape s = {payload, expire_ms != ENTRY_NO_EXPIRE, key.len,
                            payload == ENTRY_INLINE ? inline_len : 0};
    struct entry *e = shape_alloc(&s);
    e->meta = 0;
    e->packing = 0;
    shape_write(&s, e, expire_ms);
    if (key.len > 0)
        memcpy((char *)e + shape_key_offset(&s), key.ptr, key.len);
    return e;
}

/* Implements entry__relayout. If `keeps_value` is false, the old inline value is not copied. */
static struct entry *relayout(struct entry *e, enum entry_payload payload, size_t inline_len,
                              int64_t expire_ms, bool keeps_value) {
    struct entry_shape was = shape_of(e);
    struct entry_shape now = {payload, expire_ms != ENTRY_NO_EXPIRE, was.key_len,
                              payload == ENTRY_INLINE ? inline_len : 0};
    size_t kept = was.key_len; /* I3: the key and the common prefix of an inline value */
    if (keeps_value)
        kept += MIN_OF(was.inline_len, now.inline_len);

    struct entry *moved = e;
    if (entry_block_bytes(shape_size(&now)) != entry_block_bytes(shape_size(&was))) /* I1 */
        moved = shape_alloc(&now);
    memmove((char *)moved + shape_key_offset(&now), (char *)e + shape_key_offset(&was), kept);
    uint8_t blessed = e->flags & ENTRY_FLAG_BLESSED;
    moved->meta = e->meta & ~ENTRY_META_RAW; /* for other types than strings, the caller restores it */
    moved->packing = e->packing & ENTRY_COMPRESSIBLE;
    shape_write(&now, moved, expire_ms);
    moved->flags |= blessed;
    if (moved != e)
        mem_free_tight(e, entry_aligned_size(shape_size(&was))); /* I5 */
    return moved;
}

struct entry *entry__relayout(struct entry *e, enum entry_payload payload, size_t inline_len,
                              int64_t expire_ms) {
    return relayout(e, payload, inline_len, expire_ms, true);
}

struct entry *entry__relayout_inline(struct entry *e, size_t inline_len) {
    return relayout(e, ENTRY_INLINE, inline_len, entry_expire_ms(e), false);
}

struct entry *entry_new_int(struct bytes key, int64_t value, int64_t expire_ms) {
    struct entry *e = entry__make(key, ENTRY_INT, 0, expire_ms);
    entry__put_int(e, value);
    return e;
}

struct entry *entry_new_big(struct bytes key, struct blob *blob, size_t len, int64_t expire_ms) {
    struct entry *e = entry__make(key, ENTRY_BIG, 0, expire_ms);
    entry__adopt_blob(e, blob, len);
    return e;
}

struct entry *entry_new_str(struct bytes key, struct bytes value, int64_t expire_ms) {
    int64_t number;
    if (value.len < NUM_INT_TEXT_MAX && num_parse_int(value, &number))
        return entry_new_int(key, number, expire_ms);
    if (LIKELY(value.len <= ENTRY_INLINE_MAX)) {
        struct entry *e = entry__make(key, ENTRY_INLINE, value.len, expire_ms);
        if (value.len > 0)
            memcpy(entry__inline_ptr(e), value.ptr, value.len);
        return e;
    }
    struct blob *blob = blob_try_new(value.len);
    if (!blob)
        return NULL;
    memcpy(blob->data, value.ptr, value.len);
    return entry_new_big(key, blob, value.len, expire_ms);
}

static void entry_put_object(struct entry *e, uint8_t encoding, void *object) {
    must(encoding < 8);
    e->meta = (e->meta & 0x1fffffffu) | (uint32_t)encoding << 29;
    memcpy(e->parts + entry_payload_offset(e), &object, sizeof(object));
}

struct entry *entry_new_object(struct bytes key, enum value_type type, uint8_t encoding, void *object) {
    must(type != VALUE_STRING);
    must(type < VALUE_TYPE_COUNT);
    struct entry *e = entry__make(key, ENTRY_OBJECT, 0, ENTRY_NO_EXPIRE);
    e->meta = (uint32_t)type << 24;
    entry_put_object(e, encoding, object);
    return e;
}

struct entry *entry__make_compressed(struct bytes key, struct entry_packed packed, int64_t expire_ms) {
    struct entry_shape s = {ENTRY_COMPRESSED, expire_ms != ENTRY_NO_EXPIRE, key.len, 0};
    struct entry_compressed_sizes sizes = {(uint32_t)packed.stored.len, packed.plain_bytes};
    struct entry *e = mem_alloc_tight(entry_aligned_size(shape_size(&s) + packed.stored.len));
    e->meta = 0;
    e->packing = (uint8_t)packed.method;
    shape_write(&s, e, expire_ms);
    memcpy(e->parts + entry_payload_offset(e), &sizes, sizeof sizes);
    if (key.len > 0)
        memcpy((char *)e + shape_key_offset(&s), key.ptr, key.len);
    memcpy((char *)e + shape_size(&s), packed.stored.ptr, packed.stored.len);
    return e;
}

/* Gives `stub` the metadata of `e`. */
static struct entry *stub_describe(struct entry *stub, const struct entry *e) {
    must(!entry_has_field_ttls(e));
    stub->meta = entry_type(e) == VALUE_STRING ? e->meta & ~ENTRY_META_RAW : e->meta;
    stub->flags |= e->flags & ENTRY_FLAG_BLESSED;
    stub->val_len = (uint8_t)entry_length_bin(e);
    return stub;
}

struct entry *entry_new_stub(const struct entry *e, uint64_t location, unsigned method) {
    struct entry *stub = entry__make(entry_key(e), ENTRY_STUB, 0, entry_expire_ms(e));
    stub->packing = (uint8_t)method;
    entry_set_location(stub, location);
    return stub_describe(stub, e);
}

struct entry *entry_new_compressed(const struct entry *e, struct entry_packed packed) {
    return stub_describe(entry__make_compressed(entry_key(e), packed, entry_expire_ms(e)), e);
}

bool entry_may_have_records(const struct entry *e) {
    return entry_payload(e) == ENTRY_OBJECT && value_ops(entry_type(e))->drop_records != NULL;
}

int64_t entry__field_expire_ms(const struct entry *e) {
    return value_ops(entry_type(e))->due_ms(entry_object(e), entry_object_encoding(e));
}

void entry_set_object(struct entry *e, uint8_t encoding, void *object) {
    must(entry_payload(e) == ENTRY_OBJECT);
    entry_put_object(e, encoding, object);
}

void entry_free(struct entry *e) {
    if (!e)
        return;
    if (entry_payload(e) == ENTRY_BIG)
        entry__release_blob(e);
    else if (entry_payload(e) == ENTRY_OBJECT)
        value_ops(entry_type(e))->free(entry_object(e), entry_object_encoding(e));
    mem_free_tight(e, entry_aligned_size(entry_size(e)));
}

bool entry_free_step(struct entry *e, struct budget *budget) {
    const struct value_ops *ops = entry_payload(e) == ENTRY_OBJECT ? value_ops(entry_type(e)) : NULL;
    if (!ops || !ops->free_step) {
        budget_charge(budget, (int64_t)entry_free_effort(e) * BUDGET_BLOCK_WORK);
        entry_free(e);
        return true;
    }
    if (!ops->free_step(entry_object(e), entry_object_encoding(e), budget))
        return false;
    budget_charge(budget, 2 * BUDGET_BLOCK_WORK);
    mem_free(e);
    return true;
}

size_t entry_free_effort(const struct entry *e) {
    if (entry_payload(e) == ENTRY_OBJECT)
        return 1 + value_ops(entry_type(e))->free_effort(entry_object(e), entry_object_encoding(e));
    return entry_payload(e) == ENTRY_BIG ? 2 : 1;
}

struct entry *entry_dup(const struct entry *e, struct bytes key) {
    if (entry_is_compressed(e))
        return stub_describe(entry__make_compressed(key, entry_packed(e), entry_expire_ms(e)), e);
    enum entry_payload payload = entry_payload(e);
    size_t inline_len = payload == ENTRY_INLINE ? entry__inline_len(e) : 0;
    struct entry_big big = {NULL, 0, 0};
    if (payload == ENTRY_BIG) {
        big = entry__big(e);
        big.blob = blob_try_new(big.len);
        if (!big.blob)
            return NULL;
        memcpy(big.blob->data, entry__big(e).blob->data, big.len);
    }

    void *object = NULL;
    if (payload == ENTRY_OBJECT) {
        object = value_ops(entry_type(e))->dup(entry_object(e), entry_object_encoding(e));
        if (!object)
            return NULL;
    }

    struct entry *copy = entry__make(key, payload, inline_len, entry_expire_ms(e));
    copy->meta = e->meta;
    copy->flags |= e->flags & ENTRY_FLAG_BLESSED;
    switch (payload) {
    case ENTRY_INT: entry__put_int(copy, entry__int(e)); break;
    case ENTRY_INLINE: {
        struct bytes from = entry_key(e);
        memcpy(entry__inline_ptr(copy), from.ptr + from.len, inline_len);
        break;
    }
    case ENTRY_BIG: entry__adopt_blob(copy, big.blob, big.len); break;
    case ENTRY_OBJECT: entry_put_object(copy, entry_object_encoding(e), object); break;
    case ENTRY_STUB:
        dcheck(bytes_equal(key, entry_key(e))); /* the record on flash has the key too */
        copy->val_len = e->val_len;
        copy->packing = e->packing;
        entry_set_location(copy, entry_location(e));
        break;
    case ENTRY_COMPRESSED: break;
    }
    return copy;
}

struct entry *entry__copy_shallow(const struct entry *e) {
    return memcpy(mem_alloc_tight(entry_block_bytes(entry_size(e))), e, entry_size(e)); /* I1 */
}

struct entry *entry_rekey(struct entry *e, struct bytes key) {
    must(!entry_is_stub(e));
    enum entry_payload payload = entry_payload(e);
    size_t inline_len = payload == ENTRY_INLINE ? entry__inline_len(e) : 0;
    struct entry *renamed = entry__make(key, payload, inline_len, entry_expire_ms(e));
    renamed->meta = e->meta;
    renamed->flags |= e->flags & ENTRY_FLAG_BLESSED;
    if (payload == ENTRY_INLINE)
        memcpy(entry__inline_ptr(renamed), entry__inline_ptr(e), inline_len);
    else
        memcpy(renamed->parts + entry_payload_offset(renamed), e->parts + entry_payload_offset(e),
               payload_bytes[payload]);
    mem_free(e);
    return renamed;
}

size_t entry__external_bytes(const struct entry *e) {
    if (entry_payload(e) == ENTRY_OBJECT)
        return value_ops(entry_type(e))->bytes(entry_object(e), entry_object_encoding(e));
    return sizeof(struct blob) + entry__big(e).cap;
}

size_t entry_bytes(const struct entry *e) {
    return entry_block_bytes(entry_size(e)) + entry_external_bytes(e); /* I1 */
}

const char *entry_encoding_name(const struct entry *e) {
    enum { EMBSTR_MAX = 41 }; /* bytes of key and value that Redis 8.8 embeds in one object */
    switch (entry_payload(e)) {
    case ENTRY_INT: return "int";
    case ENTRY_INLINE:
        return !(e->meta & ENTRY_META_RAW) && entry_key(e).len + entry__inline_len(e) <= EMBSTR_MAX ? "embstr"
                                                                                                    : "raw";
    case ENTRY_BIG: return "raw";
    case ENTRY_OBJECT:
        if (data_type_get(entry_type(e))->module != NULL)
            return "raw";
        return value_ops(entry_type(e))->encoding_name(entry_object(e), entry_object_encoding(e));
    case ENTRY_STUB:
    case ENTRY_COMPRESSED: break;
    }
    must(false);
}

struct entry *entry_set_expire(struct entry *e, int64_t expire_ms) {
    if (entry_has_expire(e) == (expire_ms != ENTRY_NO_EXPIRE)) {
        if (entry_has_expire(e))
            memcpy(e->parts, &expire_ms, sizeof(expire_ms));
        return e;
    }
    if (entry_is_compressed(e)) { /* I4 */
        struct entry *copy =
            stub_describe(entry__make_compressed(entry_key(e), entry_packed(e), expire_ms), e);
        entry_free(e);
        return copy;
    }
    unsigned char saved[24];
    enum entry_payload payload = entry_payload(e);
    uint32_t meta = e->meta;
    uint8_t val_len = e->val_len, packing = e->packing;
    memcpy(saved, e->parts + entry_payload_offset(e), payload_bytes[payload]);
    e = entry__relayout(e, payload, payload == ENTRY_INLINE ? entry__inline_len(e) : 0, expire_ms);
    memcpy(e->parts + entry_payload_offset(e), saved, payload_bytes[payload]);
    e->meta = meta;
    e->val_len = val_len;
    e->packing = packing;
    return e;
}

bool entry_defrag(struct entry **e, struct value_cursor *cursor, struct mem_defrag *defrag) {
    struct cow **cow = entry__cow(*e);
    if (cow != NULL && cow_is_frozen(cow)) /* possibly by the snapshot of another shard, before a RENAME */
        return true;
    if (entry_payload(*e) == ENTRY_OBJECT) {
        void *object = entry_object(*e);
        uint8_t encoding = entry_object_encoding(*e);
        bool is_done = value_ops(entry_type(*e))->defrag(&object, encoding, cursor, defrag);
        entry_put_object(*e, encoding, object);
        if (!is_done)
            return false;
    } else if (entry_payload(*e) == ENTRY_BIG) {
        struct entry_big big = entry__big(*e);
        if (!blob_is_shared(big.blob))
            big.blob = mem_defrag(defrag, big.blob);
        entry__put_big(*e, big);
    }
    *e = mem_defrag(defrag, *e);
    return true;
}

void entry_check(const struct entry *e) {
    struct entry_shape s = shape_of(e);
    must(((uintptr_t)e & (ENTRY_ALIGNMENT - 1)) == 0);
    must(entry_type(e) < VALUE_TYPE_COUNT);
    must(entry_is_stub(e) || (entry_type(e) == VALUE_STRING) == (s.payload != ENTRY_OBJECT)); /* I4 */
    must(shape_is_wide(&s) == ((e->flags & ENTRY_FLAG_WIDE) != 0));                           /* I2 */
    must(s.inline_len <= ENTRY_INLINE_MAX);
    must(entry_size(e) <= mem_usable(e)); /* I1 */
    must(entry_is_stub(e) ? e->packing < ENTRY_COMPRESSIBLE : entry_method(e) == 0);
    if (s.payload == ENTRY_BIG) {
        struct entry_big big = entry__big(e);
        must(big.len <= big.cap);
        must(big.cap == blob_capacity(big.blob));
    }
    if (s.payload == ENTRY_OBJECT) {
        must(entry_object(e) != NULL);
        value_ops(entry_type(e))->check(entry_object(e), entry_object_encoding(e));
    }
}
