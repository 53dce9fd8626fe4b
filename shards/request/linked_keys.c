/* linked_keys.c: a table of two bits per hash value, 256 KiB in all, which the first link allocates.
 *
 * Relaxed accesses suffice: a coordinator that must see a mark has received a message from the shard that set it. A
 * mark that is already set is not written again, so the table is read-only for commands that make no new link. */
#include "shards/request/linked_keys.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"

enum { MARK_BITS = 2, MARKS_PER_WORD = 64 / MARK_BITS, WORDS = 1 << 15 };

enum { MARK_LINKED = 1, MARK_REMOTE = 2 };

struct linked_keys {
    atomic_uint_fast64_t words[WORDS];
};

struct place {
    atomic_uint_fast64_t *word;
    unsigned shift;
};

static struct place place_of(const struct server *server, struct linked_keys *table, struct bytes key) {
    uint64_t hash = keyhash_hash(key, server->hash_seed);
    return (struct place){&table->words[hash / MARKS_PER_WORD % WORDS],
                          (unsigned)(hash % MARKS_PER_WORD) * MARK_BITS};
}

static struct linked_keys *get_table(struct server *server) {
    struct linked_keys *table = atomic_load(&server->linked_keys);
    if (table != NULL)
        return table;
    struct linked_keys *fresh = mem_zalloc_aligned(sizeof *fresh, CACHE_LINE_BYTES);
    if (atomic_compare_exchange_strong(&server->linked_keys, &table, fresh))
        return fresh;
    mem_free(fresh);
    return table;
}

void linked_keys_note(void *ctx, struct bytes key, struct bytes other) {
    struct server *server = ((struct shard *)ctx)->server;
    struct place place = place_of(server, get_table(server), key);
    bool is_remote = shard_of_key(server, key) != shard_of_key(server, other);
    uint64_t mark = (uint64_t)(MARK_LINKED | (is_remote ? MARK_REMOTE : 0)) << place.shift;
    if ((atomic_load_explicit(place.word, memory_order_relaxed) & mark) != mark)
        atomic_fetch_or_explicit(place.word, mark, memory_order_relaxed);
}

static bool has_default_links(const struct config *config, enum value_type type) {
    const struct value_link_ops *ops = data_type_get(type)->value->links;
    return ops != NULL && ops->has_defaults(config);
}

/* Default links stay on their shard if the key has a hash tag. They are made without a drain, so they are assumed. */
static enum linked find_defaults(const struct config *config, const struct command *command,
                                 struct bytes key) {
    if (command_has_type(command)) {
        if (!has_default_links(config, (enum value_type)command->group))
            return LINKED_NONE;
        return keyhash_has_tag(key) ? LINKED_LOCAL : LINKED_REMOTE;
    }
    for (enum value_type type = 0; type < VALUE_TYPE_COUNT; type++)
        if (has_default_links(config, type))
            return LINKED_REMOTE;
    return LINKED_NONE;
}

static enum linked find_key(const struct shard *shard, const struct command *command, struct bytes key) {
    struct linked_keys *table = atomic_load_explicit(&shard->server->linked_keys, memory_order_acquire);
    enum linked defaults = find_defaults(shard->engine.config, command, key);
    if (table == NULL)
        return defaults;
    struct place place = place_of(shard->server, table, key);
    uint64_t mark = atomic_load_explicit(place.word, memory_order_relaxed) >> place.shift;
    if (!(mark & MARK_LINKED))
        return defaults;
    if (command_has(command, TRAIT_MOVES_LINKS))
        return LINKED_NEW;
    return (mark & MARK_REMOTE) || defaults == LINKED_REMOTE ? LINKED_REMOTE : LINKED_LOCAL;
}

enum linked linked_keys__find(const struct shard *shard, const struct command *command, int argc,
                              const struct bytes *argv) {
    const struct command_keyspec *spec = &command->keys[0];
    enum linked most = command_has(command, TRAIT_MAKES_LINKS) ? LINKED_NEW : LINKED_NONE;
    dcheck(spec->find == KEYFIND_RANGE);
    for (int at = spec->first; at <= (spec->last < 0 ? argc + spec->last : spec->last); at += spec->step) {
        enum linked linked = find_key(shard, command, argv[at]);
        most = linked > most ? linked : most;
    }
    return most != LINKED_NONE && shard->engine.config->cluster_enabled ? LINKED_LOCAL : most;
}
