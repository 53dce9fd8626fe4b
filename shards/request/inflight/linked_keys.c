/* linked_keys.c: the marks are two bits per hash value, in one table per shard, which its first linked key allocates.
 *
 * Several keys may share a mark, so unlinking a key cannot clear it. Instead a slow scan builds a second table,
 * `fresh`, which then replaces the marks.
 *
 *   I1  Every linked key is marked, also while it is lent or saved in an undo log.
 *   I2  `fresh` marks each linked key that the shard's scan has passed, or that has been stored or linked since the
 *       scan began. So it can replace the marks at the end of the scan, if all keys are in their tables.
 *   I3  While a command that relies on the marks is in flight, RELIED_ON is set.
 *
 * That bit shares a word with the count of the scripts that may link keys, which rises only while the bit is clear. So
 * either the command assumes a mark, or the script drains first.
 *
 * Relaxed accesses suffice for the marks: a coordinator that must see a mark has received a message from the shard that
 * set it. A word is written only if it changes.
 *
 * A connection has one command in flight for a marked key. With about as many linked keys as a shard has marks, most
 * commands of time series therefore wait for their reply, and most RENAMEs take the slow way. Counting the marks would
 * not help: a count would drop to zero while its key is lent or moved.
 *
 * A change of ts-compaction-policy drains like a command that makes a link, and under a policy so does an EXEC with
 * RENAME. Any other EXEC with a link to another shard runs like a script with undeclared keys: it has an undo log, and
 * borrows the keys that it lacks. */
#include "shards/request/inflight/linked_keys.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/cluster.h"
#include "core/exec/databases.h"
#include "shards/runtime/traffic_counters.h"

enum { MARK_BITS = 2, MARKS_PER_WORD = 64 / MARK_BITS, WORDS = 1 << 14, SCAN_KEYS_PER_TICK = 2048 };

/* The bits of a mark: the key is linked, and one of the keys that it is linked to has another owner. */
enum { MARK_LINKED = 1, MARK_REMOTE = 2 };

enum { RELIED_ON = 1, ONE_SCRIPT = 2 }; /* linked_keys.users */

struct marks {
    atomic_uint_fast64_t words[WORDS];
    atomic_uint_fast64_t fresh[WORDS]; /* I2; atomic because any thread may load a shard's keys */
    int db; /* `db` and `position` are the cursor of the scan, under the shard's baton */
    uint64_t position;
    uint64_t changes;    /* count_changes at the last tick */
    unsigned scan_count; /* scans that have ended since that count changed */
};

struct linked_keys {
    alignas(CACHE_LINE_BYTES) _Atomic(struct marks *) marks[SHARDS_MAX];
    atomic_bool has_had_links;
    atomic_uint users; /* I3, and the scripts between linked_keys_begin_script and linked_keys_end_script */
};

struct place {
    unsigned word, shift;
};

static struct place place_of(const struct server *server, struct bytes key) {
    uint64_t hash = keyhash_hash(key, server->hash_seed);
    return (struct place){(unsigned)(hash / MARKS_PER_WORD % WORDS),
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

void linked_keys_free(struct linked_keys *table) {
    for (unsigned i = 0; table != NULL && i < SHARDS_MAX; i++)
        mem_free(table->marks[i]);
    mem_free(table);
}

/* ---- marking ---- */

static struct marks *find_marks(const struct server *server, unsigned owner) {
    struct linked_keys *table = atomic_load(&server->linked_keys);
    return table != NULL ? atomic_load(&table->marks[owner]) : NULL;
}

static struct marks *get_marks(struct server *server, unsigned owner) {
    struct marks *marks = find_marks(server, owner);
    if (marks != NULL)
        return marks;
    struct linked_keys *table = get_table(server);
    struct marks *fresh = mem_zalloc_aligned(sizeof *fresh, CACHE_LINE_BYTES);
    atomic_store(&table->has_had_links, true);
    if (atomic_compare_exchange_strong(&table->marks[owner], &marks, fresh))
        return fresh;
    mem_free(fresh);
    return marks;
}

/* Returns true if the bits were set before. */
static bool set_bits(atomic_uint_fast64_t *word, uint64_t bits) {
    bool were_set = (atomic_load_explicit(word, memory_order_relaxed) & bits) == bits;
    if (!were_set)
        atomic_fetch_or_explicit(word, bits, memory_order_relaxed);
    return were_set;
}

/* Marks `key` as linked to `other`. Returns true if it had that mark before. */
static bool mark_link(struct server *server, struct bytes key, struct bytes other) {
    unsigned owner = shard_of_key(server, key);
    struct marks *marks = get_marks(server, owner);
    struct place place = place_of(server, key);
    uint64_t bits = (uint64_t)(MARK_LINKED | (owner != shard_of_key(server, other) ? MARK_REMOTE : 0))
                    << place.shift;
    (void)set_bits(&marks->fresh[place.word], bits); /* I2 */
    return set_bits(&marks->words[place.word], bits);
}

void linked_keys_note(void *ctx, struct bytes key, struct bytes other) {
    (void)mark_link(((struct shard *)ctx)->server, key, other);
}

bool linked_keys_note_entry(struct server *server, const struct entry *e) {
    const struct value_link_ops *ops =
        entry_payload(e) == ENTRY_OBJECT ? value_ops(entry_type(e))->links : NULL;
    struct bytes other;
    bool were_marked = true;
    for (size_t i = 0; ops != NULL && ops->get(entry_object(e), i, &other); i++)
        were_marked &= mark_link(server, entry_key(e), other);
    return were_marked;
}

/* ---- removing marks ---- */

static void mark_entry(void *server, struct entry *e, [[maybe_unused]] uint64_t hash) {
    [[maybe_unused]] bool was_marked = linked_keys_note_entry(server, e);
    dcheck(was_marked); /* I1 */
}

static void replace_marks(struct marks *marks) {
    for (unsigned i = 0; i < WORDS; i++) {
        uint64_t fresh = atomic_load_explicit(&marks->fresh[i], memory_order_relaxed);
        if (fresh != atomic_load_explicit(&marks->words[i], memory_order_relaxed))
            atomic_store_explicit(&marks->words[i], fresh, memory_order_relaxed);
        if (fresh != 0)
            atomic_store_explicit(&marks->fresh[i], 0, memory_order_relaxed);
    }
}

/* Changes whenever a key may have been unlinked. A lent key is written elsewhere, and returns in a message. */
static uint64_t count_changes(const struct shard *shard) {
    return shard->engine.stats.dirty + shard->engine.counters[COUNTER_messages] +
           DATABASES_TOTAL(&shard->engine, count) * UINT32_MAX;
}

void linked_keys_tick(struct shard *shard) {
    struct marks *marks = find_marks(shard->server, shard->index);
    /* I2: no key may be out of its table. A replica may be loading keys into other tables. */
    if (marks == NULL || !key_locks_may_pass(&shard->locks, LOCK_PASS_READS) || shard->run->undo != NULL ||
        shard->engine.is_replica)
        return;
    if (marks->changes != count_changes(shard))
        marks->scan_count = 0;
    marks->changes = count_changes(shard);
    for (; marks->db < shard->engine.db_end; marks->db++, marks->position = 0) {
        const struct keyspace *ks = engine_find_db(&shard->engine, marks->db);
        if (ks == NULL)
            continue;
        marks->position = keyspace_scan(ks, marks->position, SCAN_KEYS_PER_TICK,
                                        (struct keyspace_visitor){mark_entry, shard->server});
        if (marks->position == KEYSPACE_POSITION_END) {
            marks->db++;
            marks->position = 0;
        }
        return;
    }
    replace_marks(marks);
    marks->scan_count++;
    marks->db = 0;
}

/* The scan that was running at the last change may have marked the key already, so it takes a second one. */
int64_t linked_keys_due_ms(const struct shard *shard) {
    const struct marks *marks = find_marks(shard->server, shard->index);
    return due_now_if(marks != NULL && !shard->engine.is_replica && marks->scan_count < 2);
}

void linked_keys_note_replaced(struct shard *shard, int db) {
    struct marks *marks = find_marks(shard->server, shard->index);
    if (marks != NULL && db <= marks->db && engine_find_db(&shard->engine, db) != NULL) { /* I2 */
        marks->db = db;
        marks->position = 0;
    }
}

/* ---- scripts that may link keys ---- */

bool linked_keys_begin_script(struct server *server) {
    struct linked_keys *table = get_table(server);
    for (unsigned users = atomic_load(&table->users); !(users & RELIED_ON);)
        if (atomic_compare_exchange_weak(&table->users, &users, users + ONE_SCRIPT))
            return true;
    return false;
}

void linked_keys_end_script(struct server *server) {
    atomic_fetch_sub(&get_table(server)->users, ONE_SCRIPT);
}

bool linked_keys_rely(const struct shard *shard) {
    if (config_cluster(shard->engine.config)->cluster_enabled || shard->server->shard_count == 1)
        return true;
    struct linked_keys *table = get_table(shard->server);
    unsigned users = atomic_load(&table->users);
    if (!(users & RELIED_ON))
        users = atomic_fetch_or(&table->users, RELIED_ON); /* I3 */
    return users < ONE_SCRIPT;
}

void linked_keys_note_drain(const struct server *server) {
    struct linked_keys *table = atomic_load(&server->linked_keys);
    if (table != NULL)
        atomic_fetch_and(&table->users, ~(unsigned)RELIED_ON); /* I3 */
}

/* ---- finding ---- */

static const struct value_link_ops *links_of(enum value_type type) {
    return data_type_get(type)->value->links;
}

static bool has_default_links(const struct config *config, enum value_type type) {
    const struct value_link_ops *ops = links_of(type);
    return ops != NULL && ops->has_defaults(config);
}

static bool has_any_default_links(const struct config *config) {
    for (enum value_type type = 0; type < VALUE_TYPE_COUNT; type++)
        if (has_default_links(config, type))
            return true;
    return false;
}

bool linked_keys_may_exist(const struct shard *shard) {
    struct linked_keys *table = atomic_load(&shard->server->linked_keys);
    return (table != NULL && atomic_load(&table->has_had_links)) ||
           has_any_default_links(shard->engine.config);
}

/* What a command may use because the configuration links new keys by default. Such keys stay on one shard if the key
 * has a hash tag. They are linked without a drain, so they are assumed to exist. */
static enum linked find_defaults(const struct config *config, const struct command *command,
                                 struct bytes key) {
    if (command_has_type(command)) {
        if (!has_default_links(config, (enum value_type)command->group))
            return LINKED_NONE;
        return keyhash_has_tag(key) ? LINKED_LOCAL : LINKED_REMOTE;
    }
    return has_any_default_links(config) ? LINKED_REMOTE : LINKED_NONE;
}

static uint64_t find_mark(const struct server *server, struct linked_keys *table, struct bytes key) {
    struct marks *marks =
        atomic_load(&table->has_had_links) ? find_marks(server, shard_of_key(server, key)) : NULL;
    if (marks == NULL)
        return 0;
    struct place place = place_of(server, key);
    return atomic_load_explicit(&marks->words[place.word], memory_order_relaxed) >> place.shift;
}

static enum linked find_key(const struct config *config, const struct command *command, struct bytes key,
                            uint64_t mark) {
    enum linked defaults = find_defaults(config, command, key);
    if (!(mark & MARK_LINKED))
        return defaults;
    if (command_has(command, TRAIT_MOVES_LINKS))
        return LINKED_NEW;
    return (mark & MARK_REMOTE) || defaults == LINKED_REMOTE ? LINKED_REMOTE : LINKED_LOCAL;
}

enum linked linked_keys__find(const struct shard *shard, const struct command *command, int argc,
                              const struct bytes *argv, bool is_routing) {
    struct server *server = shard->server;
    const struct config *config = shard->engine.config;
    bool is_write = command->flags & CMD_WRITE;
    bool has_drains = !config_cluster(config)->cluster_enabled && server->shard_count > 1;
    if (!command_has_type(command)
            ? !has_drains && atomic_load(&server->linked_keys) == NULL
            : !is_write && !links_of((enum value_type)command->group)->is_read_followed(command, argc, argv))
        return LINKED_NONE;
    struct linked_keys *table = get_table(server);
    /* In cluster mode and with one shard nothing drains, so keys may be linked while the command waits. */
    if (config_cluster(config)->cluster_enabled || (!has_drains && key_locks_has_shard_lock(&shard->locks)))
        return LINKED_LOCAL;
    if (command_has(command, TRAIT_MAKES_LINKS))
        return LINKED_NEW;
    /* The primary, or a script, may link keys without a drain while the command is in flight. */
    bool may_lack_marks =
        has_drains && ((shard->engine.is_replica && !is_write) || (is_routing && !linked_keys_rely(shard)));
    const struct command_keyspec *spec = &command->keys[0];
    enum linked most = LINKED_NONE;
    dcheck(spec->find == KEYFIND_RANGE);
    for (int at = spec->first; at <= (spec->last < 0 ? argc + spec->last : spec->last); at += spec->step) {
        uint64_t mark = may_lack_marks ? MARK_LINKED | MARK_REMOTE : find_mark(server, table, argv[at]);
        enum linked linked = find_key(config, command, argv[at], mark);
        most = (enum linked)MAX_OF(linked, most);
    }
    return most;
}
