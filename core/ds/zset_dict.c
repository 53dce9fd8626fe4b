/* zset_dict.c: extendible hashing with Robin Hood subtables.
 *
 * The goals are little overhead beyond the 8-byte pointer, no rehash pause, and scan cursors that survive resizing.
 *
 * The top `depth` bits of a hash index the directory. A subtable of depth d holds the hashes with one d-bit prefix. The
 * next 16 bits are the member's tag, stored beside its address so that most mismatches need no dereference.
 *
 *   directory, depth 2          subtable: used, cap, depth, words
 *   00 ──┐
 *   01 ──┴──> depth 1           [ tag|address, 0, tag|address, tag|address, ... ]
 *   10 ─────> depth 2             home of a tag = tag * cap / 65536
 *   11 ─────> depth 2
 *
 * A subtable uses open addressing with words sorted by tag (Robin Hood), so a miss ends early. It grows by about a
 * fifth through the allocator's size classes, using only the tags. At the largest size it splits, which is the only
 * time names are rehashed.
 *
 * I1  Words are in ascending tag order, circularly, with no empty slot between a word and its home.
 * I2  used <= cap * 7 / 8, so there is always an empty slot.
 * I3  A member is in the subtable selected by its hash prefix, and its tag is the next 16 bits.
 * I4  A subtable of depth d occupies 2^(depth - d) adjacent directory slots.
 * I5  bytes is the sum of mem_good_size over the directory and all subtables.
 *
 * Subtables shrink but never merge: an empty one takes 64 bytes, and an empty sorted set is deleted.
 *
 * A doubling table would cause memory and latency spikes, and chaining would add 8 bytes per member. Cost: about 10
 * bytes per member; a lookup reads one or two cache lines and one member. */
#include "core/ds/zset_dict.h"

#include "core/base/num.h"
#include "core/ds/undo_buffer.h"

enum {
    TAG_BITS = 16,
    DEPTH_MAX = 48, /* unreachable without deliberate collisions */
    HEADER_BYTES = 8,
    RESERVED_MAX = 400, /* members expected in a subtable; the largest holds 447 */
    PREFETCH_AHEAD = 8,
    PREFETCH_PROBES = 8,     /* slots probed when prefetching a member */
    DIRECTORY_SLOT_WORK = 3, /* the budget's work for freeing one directory slot */
};

struct zset_dict_subtable {
    uint16_t used;
    uint16_t cap;
    uint8_t depth;
    uint8_t size; /* position in subtable_sizes */
    uint64_t words[];
};

static_assert(sizeof(struct zset_dict_subtable) == HEADER_BYTES, "the header is one word");

static const uint16_t subtable_sizes[] = {64,  96,  128,  160,  192,  224,  256,  320,  384,  448,  512, 640,
                                          768, 896, 1024, 1280, 1536, 1792, 2048, 2560, 3072, 3584, 4096};

static void *block_new(struct zset_dict *dict, size_t bytes) {
    void *block = mem_zalloc(bytes);
    dict->bytes += mem_good_size(bytes); /* I5 */
    if (dict->undo != NULL)
        undo_buffer_note_new(dict->undo, block);
    return block;
}

static void block_free(struct zset_dict *dict, void *block, size_t bytes) {
    dict->bytes -= mem_good_size(bytes);
    if (dict->undo == NULL || !undo_buffer_keep(dict->undo, block))
        mem_free(block);
}

static void subtable_preserve(const struct zset_dict *dict, const struct zset_dict_subtable *s) {
    if (UNLIKELY(dict->undo != NULL))
        undo_buffer_preserve(dict->undo, s);
}

static struct zset_dict_subtable *subtable_new(struct zset_dict *dict, unsigned size, unsigned depth) {
    struct zset_dict_subtable *s = block_new(dict, subtable_sizes[size]);
    s->cap = (uint16_t)((subtable_sizes[size] - HEADER_BYTES) / sizeof(uint64_t));
    s->size = (uint8_t)size;
    s->depth = (uint8_t)depth;
    return s;
}

static void subtable_free(struct zset_dict *dict, struct zset_dict_subtable *s) {
    block_free(dict, s, subtable_sizes[s->size]);
}

/* The most words that a subtable of `cap` slots may hold (I2). */
static unsigned subtable_used_max(unsigned cap) {
    return cap * 7 / 8;
}

/* The smallest size with some room beyond `used` words. */
static unsigned size_for(unsigned used) {
    unsigned size = 0;
    while (size + 1 < COUNT_OF(subtable_sizes) && (subtable_sizes[size] / 8u - 1) * 13 / 16 < used + 1)
        size++;
    return size;
}

static unsigned subtable_tag(uint64_t hash, unsigned depth) {
    return (unsigned)(hash << depth >> (64 - TAG_BITS));
}

static unsigned subtable_home(const struct zset_dict_subtable *s, unsigned tag) {
    return tag * s->cap >> TAG_BITS;
}

static unsigned subtable_next(const struct zset_dict_subtable *s, unsigned at) {
    return at + 1 == s->cap ? 0 : at + 1;
}

/* Distance of the word at `at` from its home slot. */
static unsigned subtable_distance(const struct zset_dict_subtable *s, unsigned at, uint64_t word) {
    unsigned home = subtable_home(s, zset_member_word_tag(word));
    return at >= home ? at - home : at + s->cap - home;
}

/* Inserts a word after those with smaller or equal tags (I1). Requires an empty slot. */
static void subtable_put(struct zset_dict_subtable *s, uint64_t word) {
    unsigned tag = zset_member_word_tag(word);
    unsigned at = subtable_home(s, tag);
    for (unsigned distance = 0; s->words[at] != 0; distance++, at = subtable_next(s, at)) {
        unsigned other = subtable_distance(s, at, s->words[at]);
        if (other < distance || (other == distance && zset_member_word_tag(s->words[at]) > tag))
            break;
    }
    while (word != 0) {
        uint64_t moved = s->words[at];
        s->words[at] = word;
        word = moved;
        at = subtable_next(s, at);
    }
    s->used++;
}

static struct zset_dict_subtable **directory_at(const struct zset_dict *dict, uint64_t hash) {
    return &dict->directory[dict->depth == 0 ? 0 : hash >> (64 - dict->depth)];
}

/* Returns the first directory slot that points to the hash's subtable, and sets *len_out to the number of such slots
 * (I4). Saves those slots in the undo buffer, because the caller is about to change them. */
static struct zset_dict_subtable **directory_range(const struct zset_dict *dict, uint64_t hash,
                                                   size_t *len_out) {
    struct zset_dict_subtable **at = directory_at(dict, hash);
    *len_out = (size_t)1 << (dict->depth - (*at)->depth);
    size_t first = (size_t)(at - dict->directory) & ~(*len_out - 1);
    if (dict->undo != NULL)
        undo_buffer_preserve_bytes(dict->undo, dict->directory, dict->directory + first,
                                   *len_out * sizeof *at);
    return dict->directory + first;
}

void zset_dict_init(struct zset_dict *dict, uint64_t seed) {
    *dict = (struct zset_dict){.seed = seed, .directory_len = 1};
    dict->directory = mem_alloc(sizeof(*dict->directory));
    dict->bytes = mem_good_size(sizeof(*dict->directory));
    dict->directory[0] = subtable_new(dict, 0, 0);
}

void zset_dict_deinit(struct zset_dict *dict) {
    while (!zset_dict_free_step(dict, BUDGET_UNLIMITED))
        continue;
}

bool zset_dict_free_step(struct zset_dict *dict, struct budget *budget) {
    while (dict->directory_len > 0 && budget_has_left(budget)) {
        struct zset_dict_subtable *s = dict->directory[--dict->directory_len];
        if (dict->directory_len == 0 || dict->directory[dict->directory_len - 1] != s) {
            subtable_free(dict, s);
            budget_charge(budget, BUDGET_BLOCK_WORK);
        }
        budget_charge(budget, DIRECTORY_SLOT_WORK);
    }
    if (dict->directory_len > 0)
        return false;
    mem_free(dict->directory);
    dict->directory = NULL;
    dict->count = 0;
    dict->bytes = 0;
    return true;
}

/* ---- reading ---- */

/* The slot holding `name`, or -1. */
static int subtable_find(const struct zset_dict_subtable *s, unsigned tag, struct bytes name) {
    unsigned at = subtable_home(s, tag);
    for (unsigned distance = 0; s->words[at] != 0; distance++, at = subtable_next(s, at)) {
        uint64_t word = s->words[at];
        if (zset_member_word_tag(word) == tag) {
            if (LIKELY(bytes_equal(zset_member_name(zset_member_of_word(word)), name)))
                return (int)at;
        } else if (subtable_distance(s, at, word) < distance) {
            break;
        }
    }
    return -1;
}

struct zset_member *zset_dict_find(const struct zset_dict *dict, struct bytes name, uint64_t hash) {
    const struct zset_dict_subtable *s = *directory_at(dict, hash);
    int at = subtable_find(s, subtable_tag(hash, s->depth), name);
    return at < 0 ? NULL : zset_member_of_word(s->words[at]);
}

void zset_dict_prefetch(const struct zset_dict *dict, uint64_t hash, unsigned stage) {
    const struct zset_dict_subtable *s = *directory_at(dict, hash);
    if (stage == 0) {
        prefetch_line(s);
        return;
    }
    unsigned tag = subtable_tag(hash, s->depth);
    unsigned at = subtable_home(s, tag);
    if (stage == 1) {
        prefetch_line(&s->words[at]);
        return;
    }
    for (unsigned probes = 0; probes < PREFETCH_PROBES && s->words[at] != 0;
         probes++, at = subtable_next(s, at)) {
        if (zset_member_word_tag(s->words[at]) != tag)
            continue;
        prefetch_line(zset_member_of_word(s->words[at]));
        return;
    }
}

/* Iterates over a subtable in tag order, starting at `tag`. Words that wrapped around to the start come last. */
struct subtable_iter {
    const struct zset_dict_subtable *s;
    unsigned tag;
    unsigned at;
    bool is_wrapped;
};

/* The next word, or 0. */
static uint64_t subtable_iter_next(struct subtable_iter *w) {
    for (;;) {
        if (w->at == w->s->cap) {
            if (w->is_wrapped)
                return 0;
            w->is_wrapped = true;
            w->at = 0;
        }
        unsigned at = w->at++;
        uint64_t word = w->s->words[at];
        bool has_wrapped = word != 0 && subtable_home(w->s, zset_member_word_tag(word)) > at;
        if (w->is_wrapped && !has_wrapped)
            return 0;
        if (word != 0 && has_wrapped == w->is_wrapped && zset_member_word_tag(word) >= w->tag)
            return word;
    }
}

uint64_t zset_dict_scan(const struct zset_dict *dict, uint64_t cursor, size_t count,
                        struct zset_dict_visitor visitor) {
    uint64_t hash = num_reverse_bits(cursor); /* the smallest hash not seen yet */
    size_t seen = 0;
    for (;;) {
        const struct zset_dict_subtable *s = *directory_at(dict, hash);
        unsigned tag = subtable_tag(hash, s->depth);
        uint64_t first_hash = s->depth == 0 ? 0 : hash >> (64 - s->depth) << (64 - s->depth);
        struct subtable_iter iter = {s, tag, subtable_home(s, tag), false};
        /* A call stops only at the boundary of a range of tags, and there is about one range per slot. The low bits of
         * the boundary's hash are zero, which keeps the reversed cursor small. */
        unsigned range_mask = ~0u << (TAG_BITS - (31 - __builtin_clz(s->cap)));
        unsigned last_range = 0;
        for (uint64_t word; (word = subtable_iter_next(&iter)) != 0;) {
            unsigned range = zset_member_word_tag(word) & range_mask;
            if (seen >= count && range != last_range)
                return num_reverse_bits(first_hash | (uint64_t)range << (64 - TAG_BITS - s->depth));
            last_range = range;
            visitor.visit(visitor.ctx, zset_member_of_word(word));
            seen++;
        }
        uint64_t width = s->depth == 0 ? 0 : (uint64_t)1 << (64 - s->depth);
        hash = first_hash + width;
        if (hash == 0)
            return 0;
        if (seen >= count)
            return num_reverse_bits(hash);
    }
}

/* ---- modifying ---- */

/* Resizes the hash's subtable. Tags do not change. */
static struct zset_dict_subtable *subtable_resize(struct zset_dict *dict, uint64_t hash, unsigned size) {
    size_t slots;
    struct zset_dict_subtable **range = directory_range(dict, hash, &slots);
    struct zset_dict_subtable *old = *range;
    struct zset_dict_subtable *s = subtable_new(dict, size, old->depth);
    for (unsigned i = 0; i < old->cap; i++)
        if (old->words[i] != 0)
            subtable_put(s, old->words[i]);
    subtable_free(dict, old);
    for (size_t i = 0; i < slots; i++)
        range[i] = s;
    return s;
}

static void directory_double(struct zset_dict *dict) {
    size_t len = dict->directory_len;
    struct zset_dict_subtable **old = dict->directory;
    dict->directory = block_new(dict, 2 * len * sizeof *old);
    for (size_t i = 0; i < len; i++)
        dict->directory[2 * i] = dict->directory[2 * i + 1] = old[i];
    block_free(dict, old, len * sizeof *old);
    dict->directory_len = 2 * len;
    dict->depth++;
}

/* Splits the hash's subtable by the next hash bit. */
static void subtable_split(struct zset_dict *dict, uint64_t hash) {
    must((*directory_at(dict, hash))->depth < DEPTH_MAX);
    if ((*directory_at(dict, hash))->depth == dict->depth)
        directory_double(dict);
    size_t slots;
    struct zset_dict_subtable **range = directory_range(dict, hash, &slots);
    struct zset_dict_subtable *old = *range;
    unsigned depth = old->depth + 1u;
    unsigned upper = 0;
    for (unsigned i = 0; i < old->cap; i++)
        upper += (unsigned)(old->words[i] >> 63);
    struct zset_dict_subtable *halves[2] = {subtable_new(dict, size_for(old->used - upper), depth),
                                            subtable_new(dict, size_for(upper), depth)};
    for (unsigned i = 0; i < old->cap; i++) {
        if (i + PREFETCH_AHEAD < old->cap)
            prefetch_line(zset_member_of_word(old->words[i + PREFETCH_AHEAD]));
        if (old->words[i] == 0)
            continue;
        struct zset_member *e = zset_member_of_word(old->words[i]);
        uint64_t h = zset_dict_hash(dict, zset_member_name(e));
        subtable_put(halves[old->words[i] >> 63], zset_member_word(e, subtable_tag(h, depth)));
    }
    subtable_free(dict, old);
    for (size_t i = 0; i < slots; i++)
        range[i] = halves[i >= slots / 2];
}

void zset_dict_reserve(struct zset_dict *dict, size_t count) {
    must(dict->count == 0);
    must(dict->depth == 0);
    subtable_free(dict, dict->directory[0]);
    while (count >> dict->depth > RESERVED_MAX)
        directory_double(dict);
    for (size_t i = 0; i < dict->directory_len; i++)
        dict->directory[i] = subtable_new(dict, size_for((unsigned)(count >> dict->depth)), dict->depth);
}

void zset_dict_add(struct zset_dict *dict, struct zset_member *e, uint64_t hash) {
    struct zset_dict_subtable *s = *directory_at(dict, hash);
    while (UNLIKELY(s->used >= subtable_used_max(s->cap))) {
        if (s->size + 1u < COUNT_OF(subtable_sizes)) {
            s = subtable_resize(dict, hash, s->size + 1u);
        } else {
            subtable_split(dict, hash);
            s = *directory_at(dict, hash);
        }
    }
    subtable_preserve(dict, s);
    subtable_put(s, zset_member_word(e, subtable_tag(hash, s->depth)));
    dict->count++;
}

/* The slot of a member that is present. */
static unsigned subtable_locate(const struct zset_dict_subtable *s, const struct zset_member *e,
                                uint64_t hash) {
    uint64_t word = zset_member_word(e, subtable_tag(hash, s->depth));
    unsigned at = subtable_home(s, zset_member_word_tag(word));
    for (unsigned steps = 0; s->words[at] != word; steps++, at = subtable_next(s, at))
        must(steps < s->cap);
    return at;
}

void zset_dict_replace(struct zset_dict *dict, const struct zset_member *from, struct zset_member *to) {
    uint64_t hash = zset_dict_hash(dict, zset_member_name(to));
    struct zset_dict_subtable *s = *directory_at(dict, hash);
    s->words[subtable_locate(s, from, hash)] = zset_member_word(to, subtable_tag(hash, s->depth));
}

/* The cursor is a directory index. */
bool zset_dict_defrag(struct zset_dict *dict, uint64_t *cursor, struct mem_defrag *defrag) {
    while (*cursor < dict->directory_len) {
        if (!budget_has_left(defrag->budget))
            return false;
        struct zset_dict_subtable *s = mem_defrag(defrag, dict->directory[*cursor]);
        size_t len = (size_t)1 << (dict->depth - s->depth); /* I4 */
        for (*cursor &= ~(len - 1); len > 0; len--)
            dict->directory[(*cursor)++] = s;
    }
    dict->directory = mem_defrag(defrag, dict->directory);
    return true;
}

void zset_dict_remove(struct zset_dict *dict, const struct zset_member *e, uint64_t hash) {
    struct zset_dict_subtable *s = *directory_at(dict, hash);
    unsigned at = subtable_locate(s, e, hash);
    subtable_preserve(dict, s);
    for (;;) { /* backward-shift deletion (I1) */
        unsigned next = subtable_next(s, at);
        uint64_t moved = s->words[next];
        if (moved == 0 || subtable_distance(s, next, moved) == 0)
            break;
        s->words[at] = moved;
        at = next;
    }
    s->words[at] = 0;
    s->used--;
    dict->count--;
    if (UNLIKELY(s->used < s->cap / 4 && s->size > 0))
        subtable_resize(dict, hash, size_for(s->used));
}

/* ---- validation ---- */

static void subtable_check(const struct zset_dict *dict, const struct zset_dict_subtable *s,
                           uint64_t first_hash) {
    unsigned used = 0;
    must(s->cap == subtable_sizes[s->size] / 8 - 1);
    for (unsigned at = 0; at < s->cap; at++) {
        uint64_t word = s->words[at];
        if (word == 0)
            continue;
        used++;
        uint64_t hash = zset_dict_hash(dict, zset_member_name(zset_member_of_word(word)));
        must(zset_member_word_tag(word) == subtable_tag(hash, s->depth)); /* I3 */
        must(s->depth == 0 || hash >> (64 - s->depth) == first_hash >> (64 - s->depth));
        unsigned distance = subtable_distance(s, at, word);
        unsigned before = at == 0 ? s->cap - 1u : at - 1;
        if (distance == 0)
            continue;
        must(s->words[before] != 0); /* I1 */
        unsigned before_distance = subtable_distance(s, before, s->words[before]);
        must(before_distance + 1 >= distance);
        must(before_distance + 1 > distance ||
             zset_member_word_tag(s->words[before]) <= zset_member_word_tag(word));
    }
    must(used == s->used);
    must(used <= subtable_used_max(s->cap)); /* I2 */
}

void zset_dict_check(const struct zset_dict *dict) {
    must(dict->directory_len == (size_t)1 << dict->depth);
    size_t count = 0;
    size_t bytes = mem_good_size(dict->directory_len * sizeof(*dict->directory));
    for (size_t i = 0; i < dict->directory_len;) {
        const struct zset_dict_subtable *s = dict->directory[i];
        must(s->depth <= dict->depth);
        size_t slots = (size_t)1 << (dict->depth - s->depth);
        must(i % slots == 0); /* I4 */
        for (size_t j = 0; j < slots; j++)
            must(dict->directory[i + j] == s);
        subtable_check(dict, s, dict->depth == 0 ? 0 : (uint64_t)i << (64 - dict->depth));
        count += s->used;
        bytes += mem_good_size(subtable_sizes[s->size]);
        i += slots;
    }
    must(count == dict->count);
    must(bytes == dict->bytes); /* I5 */
}
