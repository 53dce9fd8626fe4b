/* subscriber_index.c: a bit matrix. Each topic hashes to a row, and a row has one bit per shard.
 *
 * A pattern is indexed by its literal prefix. With a subscription to `news.*`, PUBLISH news.sport reads the row of the
 * channel and the row of its first 5 bytes. In general a lookup reads one row for the channel, and one for each length
 * of prefix in use. A row lies in one cache line, which stays cached on every CPU until subscriptions change. The table
 * never grows, so readers need no lock.
 *
 *   I1  A shard's bit in a row is set exactly while its private table `counts` has a node for that row.
 *   I2  A pattern's bit in prefix_lengths is set before its bit in the row. prefix_lengths never loses a bit.
 *
 * A shard with a pattern that starts with a wildcard gets every message, and tests it against that pattern. A smaller
 * table would fill up, and send a message for one subscriber to most shards.
 *
 * A prefix has at most TOPICS_PREFIX_BYTES_MAX bytes, so patterns that agree in those are tested against each
 * other's channels. Only maxmemory-clients bounds the number of patterns. Matching them cannot become busy, because
 * subscriptions must not change during a delivery, so command-work-limit bounds it instead (pubsub.c). */
#include "shards/pubsub/subscriber_index.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/pubsub/topics.h"

/* How many of one shard's topics hash to a row. */
struct row_count {
    struct hashtable_node node; /* node.hash is the number of the row */
    uint64_t topics;
};

void subscriber_index_init(struct subscriber_index *index, unsigned shard_count, uint64_t seed) {
    *index = (struct subscriber_index){.seed = seed, .shard_count = shard_count, .row_bits = 1};
    while (index->row_bits < shard_count)
        index->row_bits *= 2;
    index->words = mem_zalloc_sparse((size_t)SUBSCRIBER_INDEX_ROWS / 8 * index->row_bits);
    index->counts = mem_zalloc(shard_count * sizeof *index->counts);
}

static bool free_count(void *ctx, struct hashtable_node *node) {
    (void)ctx;
    mem_free(CONTAINER_OF(node, struct row_count, node));
    return true;
}

void subscriber_index_deinit(struct subscriber_index *index) {
    for (unsigned i = 0; i < index->shard_count; i++) {
        hashtable_remove_if(&index->counts[i], free_count, NULL);
        hashtable_deinit(&index->counts[i]);
    }
    mem_free(index->counts);
    mem_free(index->words);
}

/* The part of a topic's name that selects its row. */
static struct bytes indexed_name(enum topic_kind kind, struct bytes name) {
    return kind == TOPIC_PATTERNS ? topics_prefix(kind, name) : name;
}

/* Returns the row of a topic. All tracking prefixes share row 0, so that a write, which may look them up, needs no
 * hash. */
static size_t row_of(const struct subscriber_index *index, enum topic_kind kind, struct bytes indexed) {
    return kind == TOPIC_PREFIXES
               ? 0
               : 1 + keyhash_hash(indexed, index->seed + kind) % (SUBSCRIBER_INDEX_ROWS - 1);
}

/* True if a keyspace event may be published to the topic. The channels of all events begin with one of the stems. */
static bool may_get_events(enum topic_kind kind, struct bytes indexed) {
    const struct bytes stems[] = {BYTES_LIT("__key"), BYTES_LIT("__subkey")};
    bool may_match = false;
    for (size_t i = 0; i < COUNT_OF(stems); i++)
        may_match |= bytes_starts_with(indexed, stems[i]) ||
                     (kind == TOPIC_PATTERNS && bytes_starts_with(stems[i], indexed));
    return may_match && (kind == TOPIC_CHANNELS || kind == TOPIC_PATTERNS);
}

bool subscriber_index_is_event_topic(enum topic_kind kind, struct bytes name) {
    return may_get_events(kind, indexed_name(kind, name));
}

static void flip(struct subscriber_index *index, size_t row, unsigned shard) {
    size_t bit = row * index->row_bits + shard;
    atomic_fetch_xor_explicit(&index->words[bit / 64], UINT64_C(1) << bit % 64,
                              memory_order_seq_cst); /* I1 */
}

void subscriber_index_add(struct subscriber_index *index, enum topic_kind kind, struct bytes name,
                          unsigned shard) {
    struct bytes indexed = indexed_name(kind, name);
    size_t row = row_of(index, kind, indexed);
    if (may_get_events(kind, indexed))
        atomic_fetch_add(&index->event_topic_count, 1);
    if (kind == TOPIC_PATTERNS && !(atomic_load(&index->prefix_lengths) >> indexed.len & 1))
        atomic_fetch_or(&index->prefix_lengths, UINT64_C(1) << indexed.len); /* I2 */
    struct hashtable_node *node = hashtable_find(&index->counts[shard], row);
    if (node != NULL) {
        CONTAINER_OF(node, struct row_count, node)->topics++;
        return;
    }
    struct row_count *count = mem_alloc(sizeof *count);
    *count = (struct row_count){.node.hash = row, .topics = 1};
    hashtable_add(&index->counts[shard], &count->node);
    flip(index, row, shard);
}

void subscriber_index_remove(struct subscriber_index *index, enum topic_kind kind, struct bytes name,
                             unsigned shard) {
    struct bytes indexed = indexed_name(kind, name);
    size_t row = row_of(index, kind, indexed);
    if (may_get_events(kind, indexed))
        atomic_fetch_sub(&index->event_topic_count, 1);
    struct hashtable_node *node = hashtable_find(&index->counts[shard], row);
    must(node != NULL);
    struct row_count *count = CONTAINER_OF(node, struct row_count, node);
    if (--count->topics != 0)
        return;
    hashtable_remove(&index->counts[shard], node);
    mem_free(count);
    flip(index, row, shard);
}

static void add_row(const struct subscriber_index *index, size_t row, struct shard_set *shards) {
    size_t first = row * index->row_bits;
    uint64_t mask = index->row_bits < 64 ? (UINT64_C(1) << index->row_bits) - 1 : UINT64_MAX;
    for (unsigned w = 0; w * 64 < index->shard_count; w++)
        shards->words[w] |=
            atomic_load_explicit(&index->words[first / 64 + w], memory_order_acquire) >> first % 64 & mask;
}

unsigned subscriber_index_find(const struct subscriber_index *index, enum topic_kind kind, struct bytes name,
                               struct shard_set *shards_out) {
    *shards_out = (struct shard_set){{0}};
    add_row(index, row_of(index, kind, name), shards_out);
    uint64_t lengths =
        kind == TOPIC_CHANNELS ? atomic_load_explicit(&index->prefix_lengths, memory_order_acquire) : 0;
    for (; lengths != 0 && (size_t)__builtin_ctzll(lengths) <= name.len; lengths &= lengths - 1)
        add_row(index, row_of(index, TOPIC_PATTERNS, bytes_of(name.ptr, (size_t)__builtin_ctzll(lengths))),
                shards_out);
    return shard_set_count(shards_out);
}
