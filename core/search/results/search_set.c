/* search_set.c: hash tables with linear probing, as the leaves of a trie.
 *
 * A query may have a set for each of a million groups, or one set of a million values. So a set begins as one tiny
 * table and doubles. A table of SET_SLOTS_MAX is instead split into SET_FANOUT tables by the next high bits of the
 * hash, which keeps each resize short. Numbers and short strings are stored in their slots, so that adding one costs a
 * single cache miss and no allocation.
 *
 * Each set has its own secret seed. With a common one, moving the values of one set into another would fill its slots
 * from one end, and make the probes long.
 *
 *   I1  A table is at most three quarters full, so every probe ends. */
#include "core/search/results/search_set.h"

#include "core/base/keyhash.h"

enum { SET_SLOTS_MIN = 4, SET_SLOTS_MAX = 4096, SET_FANOUT_BITS = 4, SET_FANOUT = 1 << SET_FANOUT_BITS };
enum { SET_HASH_BITS = 32, SET_DEPTH_MAX = 5, SET_TEXT_MAX = 11 };
enum { SET_FIND_WORK = 30, SET_TAKE_WORK = 10, SET_BYTES_PER_WORK = 4 };

/* A key is usually followed by the states of its group, and then by its texts. These cache lines are fetched
 * together. */
enum { SET_KEY_LINES = 3 };

/* So few keys stay in the cache without prefetching. */
enum { SET_CACHED_MAX = 512 };

/* A string in its slot has the form SLOT_TEXT plus its length. */
enum { SLOT_FREE, SLOT_KEY, SLOT_NUMBER, SLOT_TEXT };

struct search_set_slot {
    union {
        struct {
            char text[SET_TEXT_MAX];
            uint8_t form;
            uint32_t hash;
        };
        double number;
        struct search_value *key;
    };
};

/* ---- tables ---- */

static void init_table(struct search_set_node *node, uint32_t capacity, struct search_pool *pool) {
    size_t bytes = capacity * sizeof *node->slots;
    *node = (struct search_set_node){.slots = memset(search_tree_allocate(pool, bytes), 0, bytes),
                                     .capacity = capacity};
}

/* Moves the members of a table to its first slots. It has no branch that is hard to predict. */
static void close_gaps(const struct search_set_node *table) {
    struct search_set_slot *to = table->slots, *end = table->slots + table->capacity;
    for (const struct search_set_slot *from = to; from < end; from++) {
        bool is_used = from->form != SLOT_FREE;
        *to = *from;
        to += is_used;
    }
}

static inline struct search_set_node *child_for(const struct search_set_node *node, unsigned depth,
                                                uint32_t hash) {
    return &node->children[(hash >> (SET_HASH_BITS - SET_FANOUT_BITS * (depth + 1))) % SET_FANOUT];
}

static void grow_table(struct search_set_node *node, unsigned depth, struct search_pool *pool);

/* Returns the table for a hash below `node`, with room for one more member (I1). */
static inline struct search_set_node *open_table(struct search_set_node *node, unsigned depth, uint32_t hash,
                                                 struct search_pool *pool) {
    while (node->count >= node->capacity / 4 * 3) {
        if (node->capacity == 0)
            node = child_for(node, depth++, hash);
        else
            grow_table(node, depth, pool);
    }
    return node;
}

ATTR_NOINLINE static void grow_table(struct search_set_node *node, unsigned depth, struct search_pool *pool) {
    struct search_set_node old = *node;
    if (old.capacity < SET_SLOTS_MAX || depth == SET_DEPTH_MAX) {
        init_table(node, 2 * old.capacity, pool);
    } else {
        *node = (struct search_set_node){.children = search_tree_allocate(pool, SET_FANOUT * sizeof *node),
                                         .count = SET_FANOUT};
        for (unsigned i = 0; i < SET_FANOUT; i++)
            init_table(&node->children[i], 2 * SET_SLOTS_MAX / SET_FANOUT, pool);
    }
    close_gaps(&old);
    for (const struct search_set_slot *slot = old.slots; slot < old.slots + old.count; slot++) {
        struct search_set_node *table = open_table(node, depth, slot->hash, pool);
        uint32_t mask = table->capacity - 1, at = slot->hash & mask;
        while (table->slots[at].form != SLOT_FREE)
            at = (at + 1) & mask;
        table->slots[at] = *slot;
        table->count++;
    }
    search_tree_deallocate(pool, old.slots, old.capacity * sizeof *old.slots);
}

/* ---- members ---- */

/* Tags are often shorter than the 8 bytes from which bytes_equal_short needs no call. */
ATTR_HOT_INLINE bool are_equal_texts(struct bytes a, struct bytes b) {
    if (a.len != b.len || a.len < 4 || a.len > 8)
        return bytes_equal_short(a, b);
    return memcmp(a.ptr, b.ptr, 4) == 0 && memcmp(a.ptr + a.len - 4, b.ptr + a.len - 4, 4) == 0;
}

ATTR_HOT_INLINE bool are_equal_keys(const struct search_value *a, const struct search_value *b,
                                    unsigned width) {
    for (unsigned i = 0; i < width; i++) {
        bool are_strings = a[i].kind == SEARCH_VALUE_STRING && b[i].kind == SEARCH_VALUE_STRING;
        if (are_strings ? !are_equal_texts(bytes_of(a[i].text, a[i].len), bytes_of(b[i].text, b[i].len))
                        : search_value_compare(a[i], b[i]) != 0)
            return false;
    }
    return true;
}

/* The value of a used slot, or the first value of its key. It may point into the slot. */
ATTR_HOT_INLINE struct search_value value_in(const struct search_set_slot *slot) {
    if (slot->form >= SLOT_TEXT)
        return search_value_of_string(bytes_of(slot->text, (size_t)slot->form - SLOT_TEXT));
    return slot->form == SLOT_NUMBER ? search_value_of_number(slot->number) : *slot->key;
}

static inline const struct search_set_node *find_table(const struct search_set *set, uint32_t hash) {
    const struct search_set_node *node = &set->root;
    for (unsigned depth = 0; node->capacity == 0; depth++)
        node = child_for(node, depth, hash);
    return node;
}

ATTR_HOT_INLINE uint32_t hash_key(struct search_set *set, struct search_pool *pool,
                                  const struct search_value *values, unsigned width) {
    if (UNLIKELY(set->root.slots == NULL)) {
        set->seed = rng_next(&pool->rng);
        init_table(&set->root, SET_SLOTS_MIN, pool);
    }
    uint64_t hash = set->seed;
    for (unsigned i = 0; i < width; i++) {
        bool is_string = values[i].kind == SEARCH_VALUE_STRING;
        size_t bytes = is_string ? values[i].len : search_value_bytes(values[i]);
        budget_charge(pool->budget, SET_FIND_WORK + (int64_t)(bytes / SET_BYTES_PER_WORK));
        hash = is_string ? keyhash_hash(bytes_of(values[i].text, bytes), hash)
                         : search_value_hash(values[i], hash);
    }
    const struct search_set_node *table = find_table(set, (uint32_t)hash);
    prefetch_line(&table->slots[hash & (table->capacity - 1)]);
    return (uint32_t)hash;
}

uint32_t search_set_hash(struct search_set *set, struct search_pool *pool, const struct search_value *values,
                         unsigned width) {
    return width == 1 ? hash_key(set, pool, values, 1) : hash_key(set, pool, values, width);
}

void search_set_prefetch_keys(const struct search_set *set, const uint32_t *hashes, unsigned count) {
    for (unsigned i = 0; set->count > SET_CACHED_MAX && i < count; i++) {
        const struct search_set_node *table = find_table(set, hashes[i]);
        uint32_t mask = table->capacity - 1, at = hashes[i] & mask;
        while (table->slots[at].form != SLOT_FREE && table->slots[at].hash != hashes[i])
            at = (at + 1) & mask;
        for (size_t line = 0; table->slots[at].form == SLOT_KEY && line < SET_KEY_LINES; line++)
            prefetch_line((const char *)table->slots[at].key + line * CACHE_LINE_BYTES);
    }
}

/* Returns the slot of a member that is stored in this form. For a new member, the slot is still free, but has been
 * counted and has its hash. */
ATTR_HOT_INLINE struct search_set_slot *open_slot(struct search_set *set, struct search_pool *pool,
                                                  const struct search_value *values, unsigned width,
                                                  uint32_t hash, unsigned form) {
    struct search_set_node *table = open_table(&set->root, 0, hash, pool);
    for (uint32_t at = hash;; at++) {
        struct search_set_slot *slot = &table->slots[at & (table->capacity - 1)];
        if (slot->form == SLOT_FREE) {
            slot->hash = hash;
            table->count++;
            set->count++;
            return slot;
        }
        if (slot->hash != hash || slot->form != form)
            continue;
        if (form == SLOT_KEY ? are_equal_keys(values, slot->key, width)
                             : are_equal_keys(values, (struct search_value[]){value_in(slot)}, 1))
            return slot;
        budget_charge(pool->budget, BUDGET_ALLOWANCE); /* equal hashes are rare, but the keys may be long */
    }
}

struct search_value **search_set_open_key(struct search_set *set, struct search_pool *pool,
                                          const struct search_value *values, unsigned width, uint32_t hash) {
    struct search_set_slot *slot = width == 1 ? open_slot(set, pool, values, 1, hash, SLOT_KEY)
                                              : open_slot(set, pool, values, width, hash, SLOT_KEY);
    slot->form = SLOT_KEY;
    return &slot->key;
}

static void add_member(struct search_set *set, struct search_pool *pool, struct search_value value,
                       uint32_t hash) {
    unsigned form = value.kind == SEARCH_VALUE_STRING && value.len <= SET_TEXT_MAX ? SLOT_TEXT + value.len
                    : value.kind == SEARCH_VALUE_NUMBER                            ? SLOT_NUMBER
                                                                                   : SLOT_KEY;
    struct search_set_slot *slot = open_slot(set, pool, &value, 1, hash, form);
    if (slot->form != SLOT_FREE)
        return;
    slot->form = (uint8_t)form;
    if (form >= SLOT_TEXT) {
        bytes_copy_short(slot->text, bytes_of(value.text, form - SLOT_TEXT));
    } else if (form == SLOT_NUMBER) {
        slot->number = value.number;
    } else {
        slot->key = search_tree_allocate(pool, sizeof value);
        *slot->key = pool->is_sharing ? value : search_tree_keep(pool, value);
    }
}

void search_set_add_batch(struct search_set *const *sets, struct search_pool *pool,
                          const struct search_value *values, unsigned count) {
    uint32_t hashes[SEARCH_SET_BATCH_MAX];
    for (unsigned i = 0; i < count; i++)
        hashes[i] = hash_key(sets[i], pool, &values[i], 1);
    for (unsigned i = 0; i < count; i++)
        add_member(sets[i], pool, values[i], hashes[i]);
}

void search_set_add(struct search_set *set, struct search_pool *pool, struct search_value value) {
    search_set_add_batch(&set, pool, &value, 1);
}

/* Empties a node from its end, by lowering its count and its capacity. Returns NULL if it has no member left. */
static const struct search_set_slot *take_slot(struct search_set_node *node) {
    for (; node->capacity == 0 && node->count != 0; node->count--) {
        const struct search_set_slot *slot = take_slot(&node->children[node->count - 1]);
        if (slot != NULL)
            return slot;
    }
    if (node->count == 0)
        return NULL;
    if (node->capacity != node->count)
        close_gaps(node);
    node->capacity = --node->count;
    return &node->slots[node->count];
}

struct search_value search_set_take(struct search_set *set, struct search_pool *pool) {
    const struct search_set_slot *slot = take_slot(&set->root);
    must(slot != NULL);
    budget_charge(pool->budget, SET_TAKE_WORK);
    set->count--;
    return value_in(slot);
}
