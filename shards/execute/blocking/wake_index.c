/* wake_index.c: a striped hash table of counts.
 *
 *   I1  A wake_key exists while an indexed command has it as a source or a target.
 *   I2  wake_relays covers each key that is both, and is empty while there is none. */
#include "shards/execute/blocking/wake_index.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/command/command_id.h"
#include "shards/execute/blocking/blocking_conn.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/runtime/server.h"

struct wake_key {
    struct hashtable_node node;
    unsigned owner;
    int sources, targets;    /* how many commands have the key in that role */
    int sources_of_all;      /* the sources whose command needs all its keys */
    uint64_t contests;       /* of the commands that have the key as a source, one bit each */
    struct shard_set shards; /* `owner`, and the owners of the keys of those commands */
};

/* An indexed command. */
struct wake_entry {
    unsigned key_count;
    unsigned source_count; /* the first keys */
    uint64_t contest;      /* one bit, or 0 if the command needs all its keys */
    struct shard_set owners;
    struct wake_name {
        uint64_t hash;
        unsigned owner;
    } keys[];
};

static void wake_lock(struct ck_spinlock_fas *lock) {
    for (unsigned spins = 0; !sync_try_lock(lock); spins++)
        baton_pause(spins);
}

/* The table of a stripe uses the low bits of the hash. */
static struct wake_stripe *wake_stripe_of(const struct server *server, uint64_t hash) {
    return &server->wake_index->stripes[(hash >> 32) % WAKE_INDEX_STRIPES];
}

static struct wake_key *wake_find(const struct wake_stripe *stripe, uint64_t hash) {
    struct hashtable_node *node = hashtable_find(&stripe->keys, hash);
    return node != NULL ? CONTAINER_OF(node, struct wake_key, node) : NULL;
}

/* ---- blocking commands ---- */

static bool wake_is_relay(const struct wake_key *key) {
    return key->sources != 0 && key->targets != 0;
}

/* Keeps I2 after a change of the key. */
static void wake_update_relays(struct wake_relays *relays, const struct wake_key *key, bool was_relay) {
    if (!was_relay && !wake_is_relay(key))
        return;
    wake_lock(&relays->lock);
    relays->count += (unsigned)wake_is_relay(key) - was_relay;
    shard_set_add(&relays->owners, key->owner);
    shard_set_add_all(&relays->shards, &key->shards);
    if (relays->count == 0)
        relays->owners = relays->shards = (struct shard_set){};
    sync_unlock(&relays->lock);
}

/* Adds `change`, 1 or -1, to the counts of the entry's k-th key. */
static void wake_count_key(const struct server *server, const struct wake_entry *entry, unsigned k,
                           int change) {
    struct wake_stripe *stripe = wake_stripe_of(server, entry->keys[k].hash);
    wake_lock(&stripe->lock);
    struct wake_key *key = wake_find(stripe, entry->keys[k].hash);
    if (key == NULL) {
        key = mem_alloc(sizeof *key);
        *key = (struct wake_key){.node.hash = entry->keys[k].hash, .owner = entry->keys[k].owner};
        shard_set_add(&key->shards, key->owner);
        hashtable_add(&stripe->keys, &key->node);
    }
    bool was_relay = wake_is_relay(key);
    if (k < entry->source_count) {
        key->sources += change;
        key->sources_of_all += entry->contest == 0 ? change : 0;
        key->contests |= entry->contest;
        shard_set_add_all(&key->shards, &entry->owners);
    } else {
        key->targets += change;
    }
    wake_update_relays(&server->wake_index->relays, key, was_relay);
    if (key->sources == 0 && key->targets == 0) { /* I1 */
        hashtable_remove(&stripe->keys, &key->node);
        mem_free(key);
    }
    if (stripe->keys.count == 0) {
        hashtable_deinit(&stripe->keys);
        hashtable_init(&stripe->keys);
    }
    atomic_store_explicit(&stripe->has_keys, stripe->keys.count != 0, memory_order_release);
    sync_unlock(&stripe->lock);
}

static bool wake_has_several_keys(const struct request *r, const struct command_keys *keys) {
    for (int k = 1; k < keys->count; k++)
        if (!bytes_equal(r->argv[keys->index[k]], r->argv[keys->index[0]]))
            return true;
    return false;
}

static struct wake_entry *wake_entry_new(const struct shard *shard, const struct request *r,
                                         const struct command_keys *keys) {
    bool is_move = r->command->group != GROUP_STREAM && !command_has(r->command, TRAIT_BLOCKING_POP);
    struct wake_entry *entry = mem_zalloc(sizeof *entry + (size_t)keys->count * sizeof *entry->keys);
    entry->key_count = (unsigned)keys->count;
    entry->source_count = is_move ? 1 : entry->key_count;
    uint64_t hash_sum = 0;
    for (unsigned k = 0; k < entry->key_count; k++) {
        struct bytes name = r->argv[keys->index[k]];
        entry->keys[k] = (struct wake_name){keyhash_hash(name, shard->engine.hash_seed),
                                            shard_of_key(shard->server, name)};
        shard_set_add(&entry->owners, entry->keys[k].owner);
        hash_sum += entry->keys[k].hash;
    }
    /* XREADGROUP fails if any of its streams has gone, and the writes that cause this are not looked up. */
    if (!is_move && r->command->id != COMMAND_XREADGROUP)
        entry->contest = UINT64_C(1) << hash_sum % WAKE_INDEX_CONTESTS;
    return entry;
}

/* With all keys at hand no command waits, so each can serve its clients at once. */
void wake_index_add(const struct shard *shard, struct conn *conn, struct request *r) {
    struct blocking_conn *client = blocking_conn_get(conn);
    r->flags |= REQUEST_MAY_BLOCK;
    wake_index_remove(shard->server, conn); /* a command that was refused before it ran */
    if (engine_has_all_keys(&shard->engine))
        return;
    struct command_keys keys;
    command_keys_init(&keys);
    if (command_keys_find(r->command, r->argc, r->argv, &keys) && wake_has_several_keys(r, &keys)) {
        struct wake_entry *entry = client->wake_entry = wake_entry_new(shard, r, &keys);
        for (unsigned k = 0; k < entry->key_count; k++)
            wake_count_key(shard->server, entry, k, 1);
    }
    command_keys_deinit(&keys);
}

void wake_index_remove(const struct server *server, struct conn *conn) {
    struct blocking_conn *client = blocking_conn_find(conn);
    struct wake_entry *entry = client != NULL ? client->wake_entry : NULL;
    if (entry == NULL)
        return;
    for (unsigned k = 0; k < entry->key_count; k++)
        wake_count_key(server, entry, k, -1);
    mem_free(entry);
    client->wake_entry = NULL;
}

/* ---- writes ---- */

static bool wake_index_may_have(const struct server *server, uint64_t hash) {
    return atomic_load_explicit(&wake_stripe_of(server, hash)->has_keys, memory_order_acquire);
}

/* Adds the shards of all relays, if a move to one of `shards` may fill a relay. */
static void wake_add_relays(struct wake_relays *relays, struct shard_set *shards) {
    if (relays->count == 0)
        return;
    wake_lock(&relays->lock);
    bool may_reach = false;
    SHARD_SET_FOR_EACH (owner, &relays->owners)
        may_reach |= shard_set_has(shards, owner);
    if (may_reach)
        shard_set_add_all(shards, &relays->shards);
    sync_unlock(&relays->lock);
}

static void wake_plan_add_indexed(struct wake_plan *plan, const struct wake_key *key) {
    if (plan->count == 0)
        *plan = (struct wake_plan){.count = 1, .owner = key->owner, .hash = key->node.hash};
    plan->count += plan->hash != key->node.hash;
    plan->contests |= key->contests;
    plan->needs_all_keys |= key->sources_of_all != 0;
    shard_set_add_all(&plan->shards, &key->shards);
}

bool wake_index_is_target(const struct server *server, uint64_t hash) {
    struct wake_stripe *stripe = wake_stripe_of(server, hash);
    wake_lock(&stripe->lock);
    const struct wake_key *key = wake_find(stripe, hash);
    bool is_target = key != NULL && key->targets != 0;
    sync_unlock(&stripe->lock);
    return is_target;
}

void wake_plan_add_key(struct wake_plan *plan, const struct server *server, uint64_t hash) {
    if (LIKELY(!wake_index_may_have(server, hash)))
        return;
    struct wake_stripe *stripe = wake_stripe_of(server, hash);
    wake_lock(&stripe->lock);
    const struct wake_key *key = wake_find(stripe, hash);
    if (key != NULL)
        wake_plan_add_indexed(plan, key);
    if (key != NULL && key->sources_of_all != 0)
        wake_add_relays(&server->wake_index->relays, &plan->shards);
    sync_unlock(&stripe->lock);
}

static void wake_plan_add_all(struct wake_plan *plan, const struct server *server) {
    for (unsigned i = 0; i < WAKE_INDEX_STRIPES; i++) {
        struct wake_stripe *stripe = &server->wake_index->stripes[i];
        wake_lock(&stripe->lock);
        for (struct hashtable_node *n = hashtable_first(&stripe->keys); n;
             n = hashtable_next(&stripe->keys, n))
            wake_plan_add_indexed(plan, CONTAINER_OF(n, struct wake_key, node));
        sync_unlock(&stripe->lock);
    }
}

/* Which of a command's keys may become ready and still exist. */
enum wake_fills { WAKE_FILLS_NONE, WAKE_FILLS_FIRST, WAKE_FILLS_LATER, WAKE_FILLS_ANY, WAKE_FILLS_DATABASES };

static enum wake_fills wake_fills_of(const struct command *command) {
    static const uint8_t fills[COMMAND_IDS_MAX] = {
        [COMMAND_LPUSH] = WAKE_FILLS_FIRST,         [COMMAND_RPUSH] = WAKE_FILLS_FIRST,
        [COMMAND_LPUSHX] = WAKE_FILLS_FIRST,        [COMMAND_RPUSHX] = WAKE_FILLS_FIRST,
        [COMMAND_LINSERT] = WAKE_FILLS_FIRST,       [COMMAND_ZADD] = WAKE_FILLS_FIRST,
        [COMMAND_ZINCRBY] = WAKE_FILLS_FIRST,       [COMMAND_ZUNIONSTORE] = WAKE_FILLS_FIRST,
        [COMMAND_ZINTERSTORE] = WAKE_FILLS_FIRST,   [COMMAND_ZDIFFSTORE] = WAKE_FILLS_FIRST,
        [COMMAND_ZRANGESTORE] = WAKE_FILLS_FIRST,   [COMMAND_GEOSEARCHSTORE] = WAKE_FILLS_FIRST,
        [COMMAND_GEOADD] = WAKE_FILLS_FIRST,        [COMMAND_XADD] = WAKE_FILLS_FIRST,
        [COMMAND_XNACK] = WAKE_FILLS_FIRST,         [COMMAND_MOVE] = WAKE_FILLS_FIRST,
        [COMMAND_RESTORE] = WAKE_FILLS_FIRST,       [COMMAND_RESTORE_ASKING] = WAKE_FILLS_FIRST,
        [COMMAND_LMOVE] = WAKE_FILLS_LATER,         [COMMAND_BLMOVE] = WAKE_FILLS_LATER,
        [COMMAND_LMOVEM] = WAKE_FILLS_LATER,        [COMMAND_BLMOVEM] = WAKE_FILLS_LATER,
        [COMMAND_RPOPLPUSH] = WAKE_FILLS_LATER,     [COMMAND_BRPOPLPUSH] = WAKE_FILLS_LATER,
        [COMMAND_ZMOVE] = WAKE_FILLS_LATER,         [COMMAND_BZMOVE] = WAKE_FILLS_LATER,
        [COMMAND_ZMOVEMEMBER] = WAKE_FILLS_LATER,   [COMMAND_SORT] = WAKE_FILLS_LATER,
        [COMMAND_RENAME] = WAKE_FILLS_LATER,        [COMMAND_RENAMENX] = WAKE_FILLS_LATER,
        [COMMAND_GEORADIUS] = WAKE_FILLS_LATER,     [COMMAND_GEORADIUSBYMEMBER] = WAKE_FILLS_LATER,
        [COMMAND_COPY] = WAKE_FILLS_LATER,          [COMMAND_EVAL] = WAKE_FILLS_ANY,
        [COMMAND_EVALSHA] = WAKE_FILLS_ANY,         [COMMAND_FCALL] = WAKE_FILLS_ANY,
        [COMMAND_SWAPDB] = WAKE_FILLS_DATABASES,    [COMMAND_XGROUP_DESTROY] = WAKE_FILLS_FIRST,
        [COMMAND_XGROUP_CREATE] = WAKE_FILLS_FIRST,
    };
    return fills[command->id];
}

bool wake_index_may_wake(const struct command *command) {
    return wake_fills_of(command) != WAKE_FILLS_NONE;
}

bool wake_index_may_need(const struct server *server, const struct command *command, uint64_t hash) {
    return wake_index_may_wake(command) && wake_index_may_have(server, hash);
}

static void wake_plan_add_command(struct wake_plan *plan, const struct shard *shard,
                                  const struct command *command, int argc, const struct bytes *argv) {
    enum wake_fills fills = wake_fills_of(command);
    if (fills == WAKE_FILLS_NONE)
        return;
    struct command_keys keys;
    command_keys_init(&keys);
    int count = command_keys_find(command, argc, argv, &keys) ? keys.count : 0;
    for (int k = fills == WAKE_FILLS_LATER; k < count && (k == 0 || fills != WAKE_FILLS_FIRST); k++)
        wake_plan_add_key(plan, shard->server, keyhash_hash(argv[keys.index[k]], shard->engine.hash_seed));
    command_keys_deinit(&keys);
}

void wake_plan_add_request(struct wake_plan *plan, const struct shard *shard, const struct request *r) {
    if (UNLIKELY(wake_fills_of(r->command) == WAKE_FILLS_DATABASES))
        wake_plan_add_all(plan, shard->server);
    wake_plan_add_command(plan, shard, r->command, r->argc, r->argv);
    for (unsigned i = 0; r->multi != NULL && i < r->multi->count; i++) {
        const struct multi_batch_item *item = &r->multi->items[i];
        wake_plan_add_command(plan, shard, item->command, item->argc, item->argv);
    }
}

/* ---- contests ---- */

static bool wake_contest_try_enter(struct wake_contest *contest, uint64_t hash) {
    const uint64_t empty = hash & ~(uint64_t)UINT32_MAX;
    uint64_t state = atomic_load(&contest->state);
    while ((uint32_t)state == 0 || (state ^ empty) <= UINT32_MAX)
        if (atomic_compare_exchange_weak(&contest->state, &state, empty + (uint32_t)state + 1))
            return true;
    return false;
}

bool wake_plan_try_enter(const struct wake_plan *plan, const struct server *server) {
    dcheck(plan->count == 1);
    for (uint64_t rest = plan->contests; rest != 0; rest &= rest - 1) {
        if (!wake_contest_try_enter(&server->wake_index->contests[__builtin_ctzll(rest)], plan->hash)) {
            wake_index_leave(server, plan->contests & ~rest);
            return false;
        }
    }
    return true;
}

void wake_index_leave(const struct server *server, uint64_t contests) {
    for (; contests != 0; contests &= contests - 1) {
        uint64_t state = atomic_fetch_sub(&server->wake_index->contests[__builtin_ctzll(contests)].state, 1);
        must((uint32_t)state != 0);
    }
}

bool wake_plan_is_simple(const struct wake_plan *plan, const struct server *server) {
    if (plan->count == 0)
        return true;
    if (plan->count > 1 || plan->needs_all_keys || !wake_plan_try_enter(plan, server))
        return false;
    wake_index_leave(server, plan->contests);
    return true;
}
