/* hash_shared.c: small hashes that refer to a shared list of names and store only their values.
 *
 *   offset  bytes  field
 *        0      8  bits 17..63: half the address of a struct hash_names; bit 16: it has gaps;
 *                  bits 0..15: the size of the values
 *        8         one value for each name, in the same order: a listpack element without its backlen, or a gap
 *
 * A deleted field leaves a *gap*, the byte 0xFF, and the hash keeps its names. HDEL is allowed on a full server, so it
 * must not need a new list of names, or give the hash its own copy of them. Adding a field closes the gaps.
 *
 * For example, after `HSET u name Ann age 30 city Oslo` and `HDEL u age`:
 *
 *     hash:  | head | "Ann" | gap | "Oslo" |        name list:  | "name" | "age" | "city" |
 *               `----------------------------------------------^
 *
 * A shared hash stands for the listpack with the same rows. It turns into that listpack whenever a change would break
 * one of these invariants:
 *
 *   I1  The hash holds one reference to its name list, which has at least HASH_NAMES_COUNT_MIN names.
 *   I2  A value has at most VALUE_BYTES_MAX bytes, so the omitted backlen is one byte.
 *   I3  No field has a TTL. TTLs would give each hash an order of its own.
 *
 * The list counts the gaps at each name, so that a snapshot can leave out the names that no hash has any more.
 *
 * A lookup searches the tags of the names and then skips values. Adding a field copies and hashes the names.
 *
 * Names are not shared for hash tables, or if the names or the values exceed their limits (hash_names.h, and the 16
 * bits above). A field's first TTL gives the hash its own names, so HEXPIRE can be refused on a full server. Names are
 * not kept in a tree of prefixes, because a lookup would then follow pointers.
 *
 * A hash keeps its own names if it has only one field, or a value above VALUE_BYTES_MAX. */
#include "core/value/hash_internal.h"

#include "core/base/mem.h"
#include "core/base/optimization.h"

enum {
    VALUE_BYTES_MAX = 125,
    ELEMENT_BYTES_MAX = VALUE_BYTES_MAX + 3, /* with its header and backlen */
    VALUES_BYTES_MAX = (1 << HASH_SHARED_SIZE_BITS) - 1,
};

/* The text of a list of names, while it is collected. */
struct draft {
    size_t bytes;
    char text[HASH_NAMES_TEXT_BYTES_MAX];
};

/* Returns false if the name does not fit. */
static inline bool draft_add(struct draft *draft, struct bytes name) {
    size_t at = draft->bytes;
    if (UNLIKELY(name.len > HASH_NAMES_NAME_BYTES_MAX || at + 1 + name.len > sizeof draft->text))
        return false;
    draft->text[at] = (char)name.len;
    bytes_copy_short(draft->text + at + 1, name);
    draft->bytes = at + 1 + name.len;
    return true;
}

/* `e` is NULL if the names are known to repeat. */
static struct hash_names *draft_intern(const struct draft *draft, size_t count, const struct entry *e,
                                       struct hash_names_pool *pool) {
    struct bytes key = e != NULL ? entry_key(e) : BYTES_NONE;
    if (!OPTIMIZATION(shared_field_names))
        return NULL;
    return hash_names_pool_intern(pool, bytes_of(draft->text, draft->bytes), count, e != NULL ? &key : NULL);
}

/* ---- the block ---- */

static size_t values_bytes(const struct hash_shared *shared) {
    return shared->head & VALUES_BYTES_MAX;
}

static void set_head(struct hash_shared *shared, const struct hash_names *names, size_t bytes,
                     bool has_gaps) {
    shared->head =
        (uint64_t)(uintptr_t)names << HASH_SHARED_SIZE_BITS | (has_gaps ? HASH_SHARED_HAS_GAPS : 0) | bytes;
    must(hash__shared_names(shared) == names);
}

/* Takes a reference to `names`. The caller writes the values. */
static struct hash_shared *shared_new(const struct hash_names *names, size_t bytes) {
    struct hash_shared *shared = mem_alloc_tight(sizeof *shared + bytes);
    set_head(shared, names, bytes, false);
    return shared;
}

/* Replaces `old_bytes` of the values at `offset` by `with`, and the reference to the names by `names`. A block is kept
 * while it is three quarters full, so that values of changing length seldom move it. */
static void splice(struct entry *e, size_t offset, size_t old_bytes, struct bytes with,
                   struct hash_names *names) {
    struct hash_shared *from = entry_object(e);
    struct hash_shared *to = from;
    struct hash_names *old_names = hash__shared_names(from);
    size_t tail = values_bytes(from) - offset - old_bytes;
    size_t bytes = offset + with.len + tail;
    size_t usable = mem_usable(from);
    if (sizeof *from + bytes > usable || sizeof *from + bytes + 8 < usable - usable / 4) {
        to = mem_alloc_tight(sizeof *from + bytes);
        memcpy(to->values, from->values, offset);
    }
    if (tail != 0)
        memmove(to->values + offset + with.len, from->values + offset + old_bytes, tail);
    bytes_copy_short((char *)to->values + offset, with);
    set_head(to, names, bytes, hash__shared_has_gaps(from));
    if (to != from) {
        mem_free(from);
        entry_set_object(e, HASH_SHARED, to);
    }
    if (names != old_names)
        hash_names_release(old_names); /* I1 */
}

size_t hash__shared_offset(const struct hash_shared *shared, size_t index) {
    const unsigned char *value = shared->values;
    for (; index > 0; index--)
        value += hash__shared_value_bytes(value);
    return (size_t)(value - shared->values);
}

size_t hash__shared_gap_count(const struct hash_shared *shared) {
    size_t count = 0;
    const unsigned char *end = shared->values + values_bytes(shared);
    for (const unsigned char *value = shared->values; value < end; value += hash__shared_value_bytes(value))
        count += *value == HASH_SHARED_GAP;
    return count;
}

/* Tells the list of the hash's gaps as the hash joins it (`change` 1) or leaves it (-1). */
static inline void count_gaps(const struct hash_shared *shared, int change) {
    struct hash_names *names = hash__shared_names(shared);
    const unsigned char *value = shared->values;
    for (size_t i = 0; hash__shared_has_gaps(shared) && i < names->count;
         i++, value += hash__shared_value_bytes(value))
        if (*value == HASH_SHARED_GAP)
            hash_names_count_gap(names, i, change);
}

struct hash_shared *hash__shared_dup(const struct hash_shared *shared) {
    count_gaps(shared, 1);
    hash_names_retain(hash__shared_names(shared));
    size_t bytes = sizeof *shared + values_bytes(shared);
    return memcpy(mem_alloc_tight(bytes), shared, bytes);
}

void hash__shared_free(struct hash_shared *shared) {
    count_gaps(shared, -1);
    hash_names_release(hash__shared_names(shared));
    mem_free(shared);
}

/* ---- changing one field ---- */

/* Encodes a value of at most VALUE_BYTES_MAX bytes. */
static inline struct bytes encode(unsigned char room[ELEMENT_BYTES_MAX], struct bytes value) {
    return bytes_of(room, listpack_element_write(room, value) - 1);
}

bool hash__shared_overwrite(struct hash_shared *shared, size_t offset, struct bytes value) {
    unsigned char room[ELEMENT_BYTES_MAX];
    if (value.len > VALUE_BYTES_MAX || shared->values[offset] == HASH_SHARED_GAP)
        return false;
    struct bytes encoded = encode(room, value);
    if (encoded.len != hash__shared_value_bytes(shared->values + offset))
        return false;
    bytes_copy_short((char *)shared->values + offset, encoded);
    return true;
}

/* Gives a reference to the name list that is the hash's own with `field` appended. Returns NULL if the pool neither has
 * nor admits that list. */
ATTR_NOINLINE static struct hash_names *names_with(const struct entry *e, struct hash_names_pool *pool,
                                                   struct bytes field) {
    const struct hash_names *names = hash__shared_names(entry_object(e));
    struct bytes text = hash_names_text(names);
    struct draft draft;
    draft.bytes = text.len;
    memcpy(draft.text, text.ptr, text.len);
    return pool != NULL && draft_add(&draft, field) ? draft_intern(&draft, names->count + 1u, e, pool) : NULL;
}

bool hash__shared_put(struct entry *e, const struct hash_limits *limits, struct bytes field,
                      struct bytes value, enum hash_result *result_out) {
    struct hash_shared *shared = entry_object(e);
    struct hash_names *names = hash__shared_names(shared);
    unsigned char room[ELEMENT_BYTES_MAX];
    size_t index = hash_names_find(names, field);
    *result_out = index < names->count ? HASH_REPLACED : HASH_ADDED;
    if (UNLIKELY(!hash__is_short(limits, field, value) || value.len > VALUE_BYTES_MAX || /* I2 */
                 values_bytes(shared) + ELEMENT_BYTES_MAX > VALUES_BYTES_MAX))
        return false;
    struct bytes encoded = encode(room, value);
    if (index < names->count) {
        size_t offset = hash__shared_offset(shared, index);
        if (UNLIKELY(shared->values[offset] == HASH_SHARED_GAP))
            return false;
        size_t old_bytes = hash__shared_value_bytes(shared->values + offset);
        if (old_bytes == encoded.len)
            bytes_copy_short((char *)shared->values + offset, encoded);
        else
            splice(e, offset, old_bytes, encoded, names);
        return true;
    }
    names = names->count < limits->fields_max && !hash__shared_has_gaps(shared)
                ? names_with(e, limits->pool, field)
                : NULL;
    if (names == NULL)
        return false;
    splice(e, values_bytes(shared), 0, encoded, names);
    return true;
}

void hash__shared_remove(struct entry *e, size_t index) {
    struct hash_shared *shared = entry_object(e);
    size_t offset = hash__shared_offset(shared, index);
    dcheck(shared->values[offset] != HASH_SHARED_GAP);
    shared->head |= HASH_SHARED_HAS_GAPS;
    hash_names_count_gap(hash__shared_names(shared), index, 1);
    splice(e, offset, hash__shared_value_bytes(shared->values + offset),
           bytes_of(&(unsigned char){HASH_SHARED_GAP}, 1), hash__shared_names(shared));
}

/* ---- conversion ---- */

unsigned char *hash__shared_listpack(const struct hash_shared *shared, bool has_ttls) {
    const struct hash_names *names = hash__shared_names(shared);
    size_t count = names->count;
    /* A name takes at most three bytes more than in the text, a value one more, and the absent expiry two. */
    size_t bytes_max = LISTPACK_EMPTY_BYTES + hash_names_text(names).len + values_bytes(shared) + 6 * count;
    unsigned char *lp = listpack_new(bytes_max);
    unsigned char *to = lp + LISTPACK_HEADER_BYTES;
    const unsigned char *value = shared->values;
    const char *name = hash_names_text(names).ptr;
    size_t rows = 0;
    for (size_t i = 0; i < count; i++) {
        size_t name_bytes = (uint8_t)*name;
        if (UNLIKELY(*value == HASH_SHARED_GAP)) {
            name += 1 + name_bytes;
            value++;
            continue;
        }
        rows++;
        size_t bytes = hash__shared_value_bytes(value);
        to += listpack_element_write(to, bytes_of(name + 1, name_bytes));
        to = (unsigned char *)bytes_copy_short((char *)to, bytes_of(value, bytes));
        *to++ = (unsigned char)bytes; /* I2 */
        if (has_ttls)
            to = hash__row_put_no_ttl(to);
        name += 1 + name_bytes;
        value += bytes;
    }
    listpack_finish(lp, to, rows * hash__width(has_ttls));
    return lp;
}

void hash__unshare(struct entry *e, bool has_ttls) {
    struct hash_shared *shared = entry_object(e);
    unsigned char *lp = listpack_shrink(hash__shared_listpack(shared, has_ttls));
    entry_set_object(e, has_ttls ? HASH_LISTPACK_TTL : HASH_LISTPACK, lp);
    hash__shared_free(shared);
}

/* What a name mark (hash.h) says of the next name of a list. */
enum mark_item { MARK_FIELD, MARK_GAP, MARK_WRONG };

/* Takes the next item from a mark. *name_out is the name of a gap. */
static inline enum mark_item mark_take(struct bytes *mark, struct bytes *name_out) {
    const unsigned char *at = (const unsigned char *)mark->ptr;
    *name_out = BYTES_NONE;
    if (LIKELY(mark->len == 0))
        return MARK_FIELD;
    size_t bytes = at[0] == MARK_GAP && mark->len >= 2 ? 2u + at[1] : 1;
    if (at[0] != MARK_FIELD && (bytes == 1 || bytes > mark->len))
        return MARK_WRONG;
    if (at[0] == MARK_GAP)
        *name_out = bytes_of(at + 2, at[1]);
    *mark = bytes_of(at + bytes, mark->len - bytes);
    return (enum mark_item)at[0];
}

static bool has_unique_names(const struct hash_names *names) {
    for (size_t i = 0; i < names->count; i++)
        if (hash_names_find(names, hash_names_get(names, i)) != i)
            return false;
    return true;
}

/* Gives a reference to the list for a listpack hash and its mark, if any, or returns NULL. *bytes_out is the size of
 * the values and gaps. */
static inline struct hash_names *names_for(const struct entry *e, struct hash_names_pool *pool,
                                           const struct bytes *mark, size_t *bytes_out) {
    const unsigned char *at = (const unsigned char *)entry_object(e) + LISTPACK_HEADER_BYTES;
    struct bytes rest = mark != NULL ? *mark : BYTES_NONE, name;
    char scratch[NUM_INT_TEXT_MAX];
    struct draft draft;
    size_t count = 0;
    *bytes_out = draft.bytes = 0;
    for (; *at != LISTPACK_END || rest.len != 0; count++) {
        enum mark_item item = mark_take(&rest, &name);
        size_t element_bytes = 2; /* as if a gap had a backlen */
        if (item == MARK_WRONG || (item == MARK_FIELD && *at == LISTPACK_END))
            return NULL;
        if (item == MARK_FIELD) {
            name = listpack_element_get(at, scratch);
            at += listpack_element_bytes(at);
            at += element_bytes = listpack_element_bytes(at);
        }
        if (!draft_add(&draft, name) || element_bytes > ELEMENT_BYTES_MAX) /* I2 */
            return NULL;
        *bytes_out += element_bytes - 1;
    }
    if (count < HASH_NAMES_COUNT_MIN || *bytes_out > VALUES_BYTES_MAX) /* I1 */
        return NULL;
    return draft_intern(&draft, count, mark == NULL ? e : NULL, pool);
}

static inline void share(struct entry *e, struct hash_names_pool *pool, const struct bytes *mark) {
    dcheck(entry_object_encoding(e) == HASH_LISTPACK);
    size_t bytes;
    struct hash_names *names = pool != NULL ? names_for(e, pool, mark, &bytes) : NULL;
    struct bytes rest = mark != NULL ? *mark : BYTES_NONE, name;
    if (names == NULL)
        return;
    if (rest.len != 0 && !has_unique_names(names)) {
        hash_names_release(names);
        return;
    }
    unsigned char *lp = entry_object(e);
    struct hash_shared *shared = shared_new(names, bytes);
    char *to = (char *)shared->values;
    const unsigned char *at = lp + LISTPACK_HEADER_BYTES;
    for (size_t count = names->count; count > 0; count--) {
        if (mark_take(&rest, &name) == MARK_GAP) {
            shared->head |= HASH_SHARED_HAS_GAPS;
            *to++ = (char)HASH_SHARED_GAP;
            continue;
        }
        at += listpack_element_bytes(at);
        size_t value_bytes = hash__shared_value_bytes(at);
        to = bytes_copy_short(to, bytes_of(at, value_bytes));
        at += value_bytes + 1;
    }
    count_gaps(shared, 1);
    entry_set_object(e, HASH_SHARED, shared);
    listpack_free(lp);
}

void hash__share(struct entry *e, struct hash_names_pool *pool) {
    share(e, pool, NULL);
}

void hash__share_if_repeated(struct entry *e, struct hash_names_pool *pool) {
    const unsigned char *lp = entry_object(e);
    size_t count = listpack_count(lp) / hash__width(false);
    char scratch[NUM_INT_TEXT_MAX];
    if (pool == NULL || count < HASH_NAMES_COUNT_MIN)
        return;
    const unsigned char *last = listpack_prev(lp, listpack_last(lp));
    if (hash_names_pool_may_repeat(pool, count, listpack_element_get(last, scratch)))
        hash__share(e, pool);
}

size_t hash_shared_name_bytes(const struct entry *e) {
    return hash__is_shared(e) ? hash_names_text(hash__shared_names(entry_object(e))).len : 0;
}

static bool is_listpack(const struct entry *e) {
    return entry_type(e) == VALUE_HASH && entry_object_encoding(e) == HASH_LISTPACK && !entry_is_stub(e);
}

void hash_share(struct entry *e, struct hash_names_pool *pool) {
    if (is_listpack(e))
        hash__share_if_repeated(e, pool);
    else
        hash_adopt(e, pool);
}

bool hash_needs_name_mark(const struct entry *e, bool is_exact) {
    if (entry_type(e) != VALUE_HASH || entry_is_stub(e) || !hash__is_shared(e))
        return false;
    const struct hash_shared *shared = entry_object(e);
    return hash__shared_has_gaps(shared) || (is_exact && hash_names_is_rare(hash__shared_names(shared)));
}

void hash_put_name_mark(const struct entry *e, struct buf *out) {
    const struct hash_shared *shared = entry_object(e);
    struct hash_names *names = hash__shared_names(shared);
    const unsigned char *value = shared->values;
    size_t count = 0, end = out->len;
    for (size_t i = 0; i < names->count; i++, value += hash__shared_value_bytes(value)) {
        bool is_gap = *value == HASH_SHARED_GAP, is_live = !is_gap || hash_names_is_live(names, i);
        if (!is_live && count + names->count - i > HASH_NAMES_COUNT_MIN) /* I1 */
            continue;
        count++;
        buf_put_char(out, is_gap ? MARK_GAP : MARK_FIELD);
        if (!is_gap)
            continue;
        struct bytes name = is_live ? hash_names_get(names, i) : BYTES_LIT("");
        buf_put_char(out, (char)name.len);
        buf_put_bytes(out, name);
        end = out->len;
    }
    out->len = end;
}

void hash_share_by_mark(struct entry *e, struct hash_names_pool *pool, struct bytes mark) {
    if (is_listpack(e))
        share(e, pool, &mark);
    hash_adopt(e, pool);
}

void hash_adopt(struct entry *e, struct hash_names_pool *pool) {
    if (entry_type(e) != VALUE_HASH || entry_is_stub(e) || !hash__is_shared(e) || pool == NULL)
        return;
    struct hash_shared *shared = entry_object(e);
    if (hash__shared_names(shared)->pool == pool)
        return;
    count_gaps(shared, -1);
    set_head(shared, hash_names_pool_adopt(pool, hash__shared_names(shared)), values_bytes(shared),
             hash__shared_has_gaps(shared));
    count_gaps(shared, 1);
}

void hash__shared_check(const struct hash_shared *shared) {
    const struct hash_names *names = hash__shared_names(shared);
    size_t offset = 0;
    must(names->count >= HASH_NAMES_COUNT_MIN); /* I1 */
    must(has_unique_names(names));
    for (size_t i = 0; i < names->count; i++) {
        must(hash__shared_value_bytes(shared->values + offset) < ELEMENT_BYTES_MAX); /* I2 */
        offset += hash__shared_value_bytes(shared->values + offset);
    }
    must(offset == values_bytes(shared));
    must(hash__shared_has_gaps(shared) == (hash__shared_gap_count(shared) != 0));
    must(sizeof *shared + offset <= mem_usable(shared));
}
