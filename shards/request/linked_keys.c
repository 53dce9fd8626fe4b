/* linked_keys.c: a table of two bits per hash value, 256 KiB in all, which the first link allocates.
 *
 *   I1  Once server->linked_keys exists, a script that cannot be rolled back is routed to hold the clients.
 *   I2  Once is_drained is set, no script is in flight that was routed before that. Until then, every write of a type
 *       with links holds the clients itself.
 *
 * Relaxed accesses suffice: a coordinator that must see a mark has received a message from the shard that set it. A
 * mark that is already set is not written again, so the table is read-only for commands that make no new link. */
#include "shards/request/linked_keys.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"

enum { MARK_BITS = 2, MARKS_PER_WORD = 64 / MARK_BITS, WORDS = 1 << 15 };

enum { MARK_LINKED = 1, MARK_REMOTE = 2 };

struct linked_keys {
    _Alignas(CACHE_LINE_BYTES) _Atomic(atomic_uint_fast64_t *) words; /* NULL until the first link */
    atomic_bool is_drained;                                           /* I2 */
};

struct place {
    atomic_uint_fast64_t *word;
    unsigned shift;
};

static struct place place_of(const struct server *server, atomic_uint_fast64_t *words, struct bytes key) {
    uint64_t hash = keyhash_hash(key, server->hash_seed);
    return (struct place){&words[hash / MARKS_PER_WORD % WORDS],
                          (unsigned)(hash % MARKS_PER_WORD) * MARK_BITS};
}

static struct linked_keys *get_table(struct server *server) {
    struct linked_keys *table = atomic_load(&server->linked_keys);
    if (LIKELY(table != NULL))
        return table;
    struct linked_keys *fresh = mem_zalloc_aligned(sizeof *fresh, CACHE_LINE_BYTES);
    if (atomic_compare_exchange_strong(&server->linked_keys, &table, fresh))
        return fresh;
    mem_free(fresh);
    return table;
}

static atomic_uint_fast64_t *get_words(struct linked_keys *table) {
    atomic_uint_fast64_t *words = atomic_load(&table->words);
    if (words != NULL)
        return words;
    atomic_uint_fast64_t *fresh = mem_zalloc_aligned(WORDS * sizeof *fresh, CACHE_LINE_BYTES);
    if (atomic_compare_exchange_strong(&table->words, &words, fresh))
        return fresh;
    mem_free(fresh);
    return words;
}

void linked_keys_free(struct linked_keys *table) {
    if (table != NULL)
        mem_free(table->words);
    mem_free(table);
}

void linked_keys_note_drain(const struct server *server) {
    struct linked_keys *table = atomic_load(&server->linked_keys);
    if (table != NULL && !atomic_load(&table->is_drained))
        atomic_store(&table->is_drained, true);
}

bool linked_keys_may_exist(const struct server *server) {
    struct linked_keys *table = atomic_load(&server->linked_keys);
    return table != NULL && (atomic_load(&table->is_drained) || atomic_load(&table->words) != NULL);
}

void linked_keys_note(void *ctx, struct bytes key, struct bytes other) {
    struct server *server = ((struct shard *)ctx)->server;
    struct place place = place_of(server, get_words(get_table(server)), key);
    bool is_remote = shard_of_key(server, key) != shard_of_key(server, other);
    uint64_t mark = (uint64_t)(MARK_LINKED | (is_remote ? MARK_REMOTE : 0)) << place.shift;
    if ((atomic_load_explicit(place.word, memory_order_relaxed) & mark) != mark)
        atomic_fetch_or_explicit(place.word, mark, memory_order_relaxed);
}

static const struct value_link_ops *links_of(enum value_type type) {
    return data_type_get(type)->value->links;
}

static bool has_default_links(const struct config *config, enum value_type type) {
    const struct value_link_ops *ops = links_of(type);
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

static enum linked find_key(const struct shard *shard, struct linked_keys *table,
                            const struct command *command, struct bytes key) {
    atomic_uint_fast64_t *words = atomic_load_explicit(&table->words, memory_order_acquire);
    enum linked defaults = find_defaults(shard->engine.config, command, key);
    if (words == NULL)
        return defaults;
    struct place place = place_of(shard->server, words, key);
    uint64_t mark = atomic_load_explicit(place.word, memory_order_relaxed) >> place.shift;
    if (!(mark & MARK_LINKED))
        return defaults;
    if (command_has(command, TRAIT_MOVES_LINKS))
        return LINKED_NEW;
    return (mark & MARK_REMOTE) || defaults == LINKED_REMOTE ? LINKED_REMOTE : LINKED_LOCAL;
}

/* True if a link may be made without a drain while the command is in flight: by the primary, or by I2. */
static bool may_lack_marks(const struct shard *shard, struct linked_keys *table, bool is_write) {
    if (shard->server->shard_count == 1)
        return false;
    return shard->engine.is_replica ? !is_write
                                    : !atomic_load_explicit(&table->is_drained, memory_order_relaxed);
}

enum linked linked_keys__find(const struct shard *shard, const struct command *command, int argc,
                              const struct bytes *argv) {
    bool is_write = command->flags & CMD_WRITE;
    if (!command_has_type(command)
            ? !linked_keys_are_in_use(shard->server)
            : !is_write && !links_of((enum value_type)command->group)->is_read_followed(command, argc, argv))
        return LINKED_NONE;
    struct linked_keys *table = get_table(shard->server); /* I1 */
    /* In cluster mode and with one shard nothing drains, so a link may be made while the command waits. */
    if (shard->engine.config->cluster_enabled ||
        (shard->server->shard_count == 1 && key_locks_has_barrier(&shard->locks)))
        return LINKED_LOCAL;
    if (command_has(command, TRAIT_MAKES_LINKS))
        return LINKED_NEW;
    if (command_has_type(command) && may_lack_marks(shard, table, is_write))
        return is_write ? LINKED_NEW : LINKED_REMOTE;
    const struct command_keyspec *spec = &command->keys[0];
    enum linked most = LINKED_NONE;
    dcheck(spec->find == KEYFIND_RANGE);
    for (int at = spec->first; at <= (spec->last < 0 ? argc + spec->last : spec->last); at += spec->step) {
        enum linked linked = find_key(shard, table, command, argv[at]);
        most = linked > most ? linked : most;
    }
    return most;
}
