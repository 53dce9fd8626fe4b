/* search_postings.c: delta-coded blocks of postings in a B+ tree.
 *
 * A block codes each posting relative to the one before it, and the first relative to the value 0 and the number -1:
 *
 *     with the same value    varint: the difference of the numbers, which is not 0
 *     with a greater value   0; a byte s; varint: the difference of the values >> s; varint: the number
 *
 * For example, the documents 3, 4 and 10 of a term take the three bytes 4, 1, 6. The shift s drops trailing zero
 * bits, which makes the doubles of whole numbers short.
 *
 * Most additions go to the end, so the last block, the *tail*, is kept outside the tree. Any other change decodes
 * half a block on average.
 *
 *   I1  No block is empty, and each block stores its last posting in its header.
 *   I2  A block's key in the tree is at least its last posting, and less than the first posting of the next block.
 *   I3  The tree exists only while it has a block. A set without a tail is empty, or holds just (0, only). */
#include "core/search/index/search_postings.h"

#include "core/ds/ordset.h"
#include "core/search/index/search_defrag.h"
#include "core/search/index/search_memory.h"
#include "core/search/index/search_varint.h"

#include <endian.h>

enum {
    CODE_BYTES_MAX = 2 + SEARCH_VARINT_BYTES_MAX + 5,
    APPEND_BYTES_MAX = 496,
    INSERT_BYTES_MAX = 224, /* blocks that change in the middle are kept shorter */
    MERGE_BELOW_BYTES = 32,
    ESTIMATE_BLOCKS_MAX = 128,
    FREE_BLOCK_WORK = 100,
};

static_assert((int)APPEND_BYTES_MAX <= (int)SEARCH_POSTINGS_READ_MAX, "a block can be read at once");

struct search_block {
    uint64_t last_value;
    uint32_t last_number;
    uint16_t len, cap;
    uint8_t data[];
};

struct block_item {
    struct ordset_id key;
    struct search_block *block;
};

static const struct ordset_type block_type = {.item_bytes = sizeof(struct block_item),
                                              .key_bytes = sizeof(struct ordset_id)};
static const struct search_posting origin = {0, UINT32_MAX};

/* ---- postings ---- */

static inline bool is_before(struct search_posting a, struct search_posting b) {
    return a.value != b.value ? a.value < b.value : a.number < b.number;
}

static struct ordset_id posting_key(struct search_posting posting) {
    return (struct ordset_id){posting.value, posting.number};
}

static inline uint8_t *encode(uint8_t *to, struct search_posting previous, struct search_posting posting) {
    uint64_t difference = posting.value - previous.value;
    if (difference == 0)
        return search_varint_write(to, posting.number - previous.number);
    int shift = __builtin_ctzll(difference);
    *to++ = 0;
    *to++ = (uint8_t)shift;
    return search_varint_write(search_varint_write(to, difference >> shift), posting.number);
}

ATTR_HOT_INLINE struct search_posting decode(const uint8_t **at, struct search_posting previous) {
    uint32_t difference = (uint32_t)search_varint_read(at);
    if (difference != 0)
        return (struct search_posting){previous.value, previous.number + difference};
    unsigned shift = *(*at)++;
    uint64_t value = previous.value + (search_varint_read(at) << shift);
    return (struct search_posting){value, (uint32_t)search_varint_read(at)};
}

/* ---- blocks ---- */

static struct search_posting last_of(const struct search_block *block) {
    return (struct search_posting){block->last_value, block->last_number};
}

static void set_last(struct search_block *block, struct search_posting last) {
    block->last_value = last.value;
    block->last_number = last.number;
}

static struct search_block *block_new(const uint8_t *data, size_t len, struct search_posting last,
                                      size_t *bytes) {
    size_t size = mem_good_size(sizeof(struct search_block) + len);
    struct search_block *block = search_memory_count(bytes, mem_alloc(size));
    *block = (struct search_block){last.value, last.number, (uint16_t)len, (uint16_t)(size - sizeof *block)};
    memcpy(block->data, data, len);
    return block;
}

static struct search_block *block_of(struct search_posting posting, size_t *bytes) {
    uint8_t code[CODE_BYTES_MAX];
    return block_new(code, (size_t)(encode(code, origin, posting) - code), posting, bytes);
}

static void block_resize(struct search_block **ref, size_t cap, size_t *bytes) {
    size_t size = mem_good_size(sizeof **ref + cap);
    struct search_block *block = search_memory_count(bytes, mem_alloc(size));
    memcpy(block, *ref, sizeof *block + (*ref)->len);
    block->cap = (uint16_t)(size - sizeof *block);
    search_memory_free(bytes, *ref);
    *ref = block;
}

/* A posting in a block. */
struct place {
    size_t from, to; /* the offsets of its bytes in the block */
    struct search_posting previous, posting;
};

static inline uint32_t sum_of_bytes(uint64_t word) {
    const uint64_t even_bytes = 0x00ff00ff00ff00ff;
    uint64_t pairs = (word & even_bytes) + (word >> 8 & even_bytes);
    return (uint32_t)(pairs * 0x0001000100010001 >> 48); /* the top 16 bits collect the four pairs */
}

/* Skips postings that are before `wanted`, eight bytes at a time, and updates *previous. Stops early at a new value or
 * at a code of three bytes, which are rare in the long lists of words and tags. Returns the first code that is left. */
static inline const uint8_t *skip_before(const uint8_t *at, const uint8_t *end, struct search_posting wanted,
                                         struct search_posting *previous) {
    const uint64_t ones = 0x0101010101010101, high_bits = ones << 7;
    while (end - at >= 8) {
        uint64_t word;
        memcpy(&word, at, sizeof word);
        word = le64toh(word);
        uint64_t more = word & high_bits; /* marks the first bytes of two-byte codes */
        bool has_zero_byte = ((word - ones) & ~word & high_bits) != 0;
        if (has_zero_byte || (more & more << 8) != 0)
            break;
        uint64_t is_cut = word >> 63; /* the last byte begins a code, so it is left for the next word */
        uint64_t digits = word & ~high_bits & UINT64_MAX >> 8 * is_cut;
        uint64_t high_digits = digits & (more >> 7) * 0xff;
        uint32_t sum = sum_of_bytes(digits ^ high_digits) + 128 * sum_of_bytes(high_digits);
        if (!is_before((struct search_posting){previous->value, previous->number + sum}, wanted))
            break;
        previous->number += sum;
        at += 8 - is_cut;
    }
    return at;
}

/* Finds the first posting of the block that is not before `wanted`. There must be one. */
static struct place block_seek(const struct search_block *block, struct search_posting wanted) {
    struct search_posting previous = origin;
    for (const uint8_t *at = skip_before(block->data, block->data + block->len, wanted, &previous);;) {
        const uint8_t *from = at;
        struct search_posting posting = decode(&at, previous);
        if (!is_before(posting, wanted))
            return (struct place){(size_t)(from - block->data), (size_t)(at - block->data), previous,
                                  posting};
        previous = posting;
    }
}

/* Replaces the bytes in [from, to). */
static void block_splice(struct search_block **ref, size_t from, size_t to, struct bytes code,
                         size_t *bytes) {
    size_t len = (*ref)->len - (to - from) + code.len;
    if (len > (*ref)->cap)
        block_resize(ref, len, bytes);
    struct search_block *block = *ref;
    memmove(block->data + from + code.len, block->data + to, block->len - to);
    bytes_copy_short((char *)block->data + from, code);
    block->len = (uint16_t)len;
    if (len + len / 2 + 16 < block->cap)
        block_resize(ref, len, bytes);
}

/* ---- the tree ---- */

static void add_to_tree(struct search_postings *set, struct search_block *block, size_t *bytes) {
    if (set->blocks == NULL) {
        set->blocks = search_memory_count(bytes, mem_alloc(sizeof *set->blocks));
        ordset_init(set->blocks, &block_type, bytes);
    }
    struct block_item item = {posting_key(last_of(block)), block}; /* I2 */
    ordset_add(set->blocks, &item.key, &item);
}

static struct search_block *take_from_tree(struct search_postings *set, struct block_item item,
                                           size_t *bytes) {
    ordset_remove(set->blocks, &item.key, NULL);
    if (set->blocks->count == 0) { /* I3 */
        search_memory_free(bytes, set->blocks);
        set->blocks = NULL;
    }
    return item.block;
}

static void drop_tail(struct search_postings *set, size_t *bytes) {
    search_memory_free(bytes, set->tail);
    set->tail =
        set->blocks ? take_from_tree(set, *(struct block_item *)ordset_last(set->blocks), bytes) : NULL;
}

/* Finds the block of the tree in which a posting belongs. Returns NULL if it belongs in the tail. */
static struct block_item *find_item(const struct search_postings *set, struct search_posting posting,
                                    struct ordset_iter *iter) {
    struct ordset_id key = posting_key(posting);
    return set->blocks ? ordset_seek_ge(set->blocks, &key, iter) : NULL;
}

static void split(struct search_postings *set, struct search_block **ref, size_t *bytes) {
    const uint8_t *data = (*ref)->data;
    const uint8_t *at = data;
    struct search_posting last = origin;
    while (at < data + (*ref)->len / 2)
        last = decode(&at, last);
    struct search_block *left = block_new(data, (size_t)(at - data), last, bytes);
    uint8_t code[CODE_BYTES_MAX];
    uint8_t *end = encode(code, origin, decode(&at, last));
    block_splice(ref, 0, (size_t)(at - data), bytes_of(code, (size_t)(end - code)), bytes);
    add_to_tree(set, left, bytes);
}

/* ---- changes ---- */

static inline void append(struct search_block **ref, struct search_posting posting, size_t *bytes) {
    uint8_t code[CODE_BYTES_MAX];
    size_t len = (size_t)(encode(code, last_of(*ref), posting) - code);
    if ((*ref)->len + len > (*ref)->cap)
        block_resize(ref, (*ref)->len + len, bytes);
    struct search_block *block = *ref;
    for (size_t i = 0; i < len; i++)
        block->data[block->len++] = code[i];
    set_last(block, posting);
}

static bool insert(struct search_postings *set, struct search_posting posting, size_t *bytes) {
    struct ordset_iter iter;
    struct block_item *item = find_item(set, posting, &iter);
    struct search_block **ref = item ? &item->block : &set->tail;
    if (is_before(last_of(*ref), posting)) {
        append(ref, posting, bytes);
    } else {
        struct place next = block_seek(*ref, posting);
        if (!is_before(posting, next.posting))
            return false;
        uint8_t code[2 * CODE_BYTES_MAX];
        uint8_t *end = encode(encode(code, next.previous, posting), posting, next.posting);
        block_splice(ref, next.from, next.to, bytes_of(code, (size_t)(end - code)), bytes);
    }
    if ((*ref)->len > INSERT_BYTES_MAX)
        split(set, ref, bytes);
    return true;
}

bool search_postings_add(struct search_postings *set, struct search_posting posting, size_t *bytes) {
    if (set->count == 0) {
        *set = posting.value == 0 ? (struct search_postings){.count = 1, .only = posting.number}
                                  : (struct search_postings){.count = 1, .tail = block_of(posting, bytes)};
        return true;
    }
    if (set->tail == NULL) {
        set->tail = block_of((struct search_posting){0, set->only}, bytes);
        set->blocks = NULL;
    }
    if (!is_before(last_of(set->tail), posting)) {
        if (!insert(set, posting, bytes))
            return false;
    } else if (set->tail->len + CODE_BYTES_MAX <= APPEND_BYTES_MAX) {
        append(&set->tail, posting, bytes);
    } else {
        add_to_tree(set, set->tail, bytes);
        set->tail = block_of(posting, bytes);
    }
    set->count++;
    return true;
}

/* Removes a block that has become short, and inserts its postings into the next block. */
static void merge(struct search_postings *set, struct block_item item, size_t *bytes) {
    struct search_block *block = take_from_tree(set, item, bytes);
    struct search_posting posting = origin;
    for (const uint8_t *at = block->data; at < block->data + block->len;) {
        posting = decode(&at, posting);
        insert(set, posting, bytes);
    }
    search_memory_free(bytes, block);
}

bool search_postings_remove(struct search_postings *set, struct search_posting posting, size_t *bytes) {
    if (set->tail == NULL) {
        bool is_found = set->count == 1 && posting.value == 0 && posting.number == set->only;
        set->count -= is_found;
        return is_found;
    }
    struct ordset_iter iter;
    struct block_item *item = find_item(set, posting, &iter);
    struct search_block **ref = item ? &item->block : &set->tail;
    if (is_before(last_of(*ref), posting))
        return false;
    struct place place = block_seek(*ref, posting);
    if (is_before(posting, place.posting))
        return false;
    uint8_t code[2 * CODE_BYTES_MAX];
    uint8_t *end = code;
    const uint8_t *at = (*ref)->data + place.to;
    if (place.to < (*ref)->len)
        end = encode(code, place.previous, decode(&at, posting));
    else
        set_last(*ref, place.previous);
    block_splice(ref, place.from, (size_t)(at - (*ref)->data), bytes_of(code, (size_t)(end - code)), bytes);
    set->count--;
    if (item != NULL && (*ref)->len < MERGE_BELOW_BYTES)
        merge(set, *item, bytes);
    else if ((*ref)->len == 0)
        drop_tail(set, bytes); /* I1 */
    return true;
}

bool search_postings_clear_step(struct search_postings *set, size_t *bytes, struct budget *budget) {
    while (set->tail != NULL) {
        drop_tail(set, bytes);
        if (!budget_spend(budget, FREE_BLOCK_WORK) && set->tail != NULL)
            return false;
    }
    set->count = 0;
    return true;
}

/* ---- reading ---- */

struct search_posting search_postings_first(const struct search_postings *set) {
    if (set->tail == NULL)
        return (struct search_posting){0, set->only};
    const struct block_item *item = set->blocks ? ordset_first(set->blocks) : NULL;
    const uint8_t *at = (item ? item->block : set->tail)->data;
    return decode(&at, origin);
}

size_t search_postings_read(const struct search_postings *set, struct search_posting *cursor,
                            struct search_posting postings_out[SEARCH_POSTINGS_READ_MAX]) {
    if (set->count == 0)
        return 0;
    struct search_posting posting = set->tail ? last_of(set->tail) : search_postings_first(set);
    if (is_before(posting, *cursor))
        return 0;
    size_t count = 0;
    if (set->tail != NULL) {
        struct ordset_iter iter;
        const struct block_item *item = find_item(set, *cursor, &iter);
        if (item != NULL && is_before(last_of(item->block), *cursor))
            item = ordset_next(&iter);
        const struct search_block *block = item ? item->block : set->tail;
        struct place first = block_seek(block, *cursor);
        posting = first.posting;
        for (const uint8_t *at = block->data + first.to, *end = block->data + block->len; at < end;) {
            postings_out[count++] = posting;
            posting = decode(&at, posting);
        }
    }
    postings_out[count++] = posting;
    *cursor = (struct search_posting){posting.value, posting.number + 1};
    return count;
}

size_t search_postings_estimate(const struct search_postings *set, uint64_t min, uint64_t max) {
    if (set->tail == NULL || set->blocks == NULL)
        return set->count;
    struct ordset_iter iter;
    size_t blocks = 1;
    const struct block_item *item = find_item(set, (struct search_posting){min, 0}, &iter);
    for (; item != NULL && item->key.high <= max && blocks < ESTIMATE_BLOCKS_MAX; item = ordset_next(&iter))
        blocks++;
    if (blocks == ESTIMATE_BLOCKS_MAX)
        blocks += set->blocks->count / 3;
    return blocks * (set->count / (set->blocks->count + 1));
}

static bool defrag_block(void *mem, void *item) {
    struct block_item *holder = item;
    holder->block = mem_defrag(mem, holder->block);
    return true;
}

bool search_postings_defrag(struct search_postings *set, struct search_defrag *defrag) {
    if (set->tail != NULL && set->blocks != NULL) {
        if (!ordset_defrag(set->blocks, &defrag->block, defrag->mem, defrag_block, defrag->mem))
            return false;
        set->blocks = mem_defrag(defrag->mem, set->blocks);
    }
    set->tail = mem_defrag(defrag->mem, set->tail);
    defrag->block = 0;
    return true;
}

size_t search_postings_check(const struct search_postings *set) {
    if (set->tail == NULL) {
        must(set->count <= 1); /* I3 */
        return 0;
    }
    must(set->blocks == NULL || set->blocks->count > 0); /* I3 */
    size_t bytes = set->blocks ? mem_usable(set->blocks) + ordset_check(set->blocks) : 0;
    size_t count = 0;
    struct search_posting bound = {0};
    struct ordset_iter iter;
    for (const struct block_item *item = find_item(set, bound, &iter);; item = ordset_next(&iter)) {
        const struct search_block *block = item ? item->block : set->tail;
        struct search_posting posting = origin;
        must(block->len > 0 && block->len <= block->cap); /* I1 */
        for (const uint8_t *at = block->data; at < block->data + block->len; count++) {
            posting = decode(&at, posting);
            must(count == 0 || is_before(bound, posting)); /* I2 */
            bound = posting;
        }
        must(posting.value == block->last_value && posting.number == block->last_number); /* I1 */
        bytes += mem_usable(block);
        if (item == NULL)
            break;
        bound = (struct search_posting){item->key.high, (uint32_t)item->key.low};
        must(!is_before(bound, posting)); /* I2 */
    }
    must(count == set->count);
    return bytes;
}
