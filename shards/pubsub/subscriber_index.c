/* subscriber_index.c: each row is contiguous, so a PUBLISH without subscribers reads one or two cache lines, which
 * stay cached on every CPU until subscriptions change. */
#include "shards/pubsub/subscriber_index.h"

#include "core/base/mem.h"

void subscriber_index_init(struct subscriber_index *index, unsigned shard_count) {
    index->shard_count = shard_count;
    index->counts = mem_zalloc((SUBSCRIBER_INDEX_ROWS + 2) * shard_count * sizeof *index->counts);
}

void subscriber_index_deinit(struct subscriber_index *index) {
    mem_free(index->counts);
}

/* A channel and a shard channel of the same name have different rows. */
static atomic_uint *subscriber_index_row(const struct subscriber_index *index, enum conn_topic_kind kind,
                                         uint64_t hash) {
    size_t row = (hash ^ kind) % SUBSCRIBER_INDEX_ROWS;
    if (kind == CONN_PATTERNS || kind == CONN_PREFIXES)
        row = SUBSCRIBER_INDEX_ROWS + (kind == CONN_PREFIXES);
    return index->counts + row * index->shard_count;
}

void subscriber_index_add(struct subscriber_index *index, enum conn_topic_kind kind, uint64_t hash,
                          unsigned shard) {
    atomic_fetch_add_explicit(&subscriber_index_row(index, kind, hash)[shard], 1, memory_order_seq_cst);
}

void subscriber_index_remove(struct subscriber_index *index, enum conn_topic_kind kind, uint64_t hash,
                             unsigned shard) {
    unsigned before =
        atomic_fetch_sub_explicit(&subscriber_index_row(index, kind, hash)[shard], 1, memory_order_release);
    must(before != 0);
}

unsigned subscriber_index_find(const struct subscriber_index *index, enum conn_topic_kind kind, uint64_t hash,
                               struct shard_set *shards_out) {
    const atomic_uint *row = subscriber_index_row(index, kind, hash);
    const atomic_uint *patterns = subscriber_index_row(index, CONN_PATTERNS, 0);
    unsigned found = 0;
    *shards_out = (struct shard_set){{0}};
    for (unsigned i = 0; i < index->shard_count; i++) {
        bool has_subscribers =
            atomic_load_explicit(&row[i], memory_order_acquire) != 0 ||
            (kind == CONN_CHANNELS && atomic_load_explicit(&patterns[i], memory_order_acquire) != 0);
        if (!has_subscribers)
            continue;
        shard_set_add(shards_out, i);
        found++;
    }
    return found;
}
