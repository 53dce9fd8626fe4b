/* cold.c: decides which commands need values, and turns stubs into copies, promoted values or lost entries. */
#include "core/exec/cold.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/command/command_id.h"
#include "core/exec/cold_decode.h"
#include "core/exec/databases.h"
#include "core/exec/lent.h"
#include "core/exec/read_ahead.h"
#include "core/keyspace/evict_pool.h"
#include "core/value/hash.h"
#include "core/value/str.h"

#define COLD_LOST_VALUE INT64_MIN /* with the expiry 0, which no client can set, this marks a lost entry */

enum { COLD_GROUP_BYTES = 1 << 20 }; /* of the records that cold_read_together has in RAM at once */

/* True if SET has the option GET, or one that compares the value, such as IFEQ. */
static bool cold_has_reading_option(int argc, const struct bytes *argv) {
    for (int i = 3; i < argc; i++)
        if (argv[i].len >= 3 && ((argv[i].ptr[0] | 0x20) == 'g' || (argv[i].ptr[0] | 0x20) == 'i'))
            return true;
    return false;
}

ATTR_LINK_INLINE bool cold_needs_values(const struct command *command, int argc, const struct bytes *argv) {
    if (command_has(command, TRAIT_IGNORES_VALUES))
        return argc > 3 && command_has(command, TRAIT_TTL_OPTION) && cold_has_reading_option(argc, argv);
    /* To the command of a type that stays in RAM, a stub is a key of the wrong type. */
    if (command_has_type(command))
        return data_type_get((enum value_type)command->group)->value->is_movable;
    return command->group != GROUP_PUBSUB;
}

ATTR_LINK_INLINE int cold_count_value_keys(const struct command *command, int key_count) {
    return command->id == COMMAND_COPY && key_count > 1 ? 1 : key_count;
}

/* ---- the store of a stub ---- */

static const struct reply_err *store_read(const struct engine *engine, const struct entry *stub,
                                          unsigned options, struct entry **copy_out) {
    if (entry_is_compressed(stub))
        return engine->compressor->ops->read(engine->compressor, stub, options, copy_out);
    dcheck(engine->tier != NULL);
    return engine->tier->ops->read(engine->tier, stub, options, copy_out);
}

static struct entry *store_take(const struct engine *engine, const struct entry *stub, bool is_promotion,
                                const struct keyspace *ks) {
    return entry_is_compressed(stub) ? engine->compressor->ops->take(engine->compressor, stub, is_promotion)
                                     : engine->tier->ops->take(engine->tier, stub, is_promotion, ks);
}

static bool store_note_hit(const struct engine *engine, const struct entry *stub, enum cold_use use) {
    return entry_is_compressed(stub) ? engine->compressor->ops->note_hit(engine->compressor, stub, use)
                                     : engine->tier->ops->note_hit(engine->tier, stub, use);
}

/* ---- pins ---- */

static void pin_method(struct cold_pin *pin, const struct engine *engine, const struct entry *stub) {
    pin->method = entry_method(stub);
    pin->compressor = pin->method != 0 ? &engine->compressor->keyspace : NULL;
    if (pin->compressor != NULL)
        pin->compressor->count_use(pin->compressor, pin->method, 1);
}

static void unpin_method(struct cold_pin pin) {
    if (UNLIKELY(pin.compressor != NULL))
        pin.compressor->count_use(pin.compressor, pin.method, -1);
}

ATTR_LINK_INLINE struct cold_pin cold_pin(const struct engine *engine, const struct entry *e) {
    struct cold_pin pin = {0};
    if (e == NULL || !entry_is_stub(e))
        return pin;
    pin_method(&pin, engine, e);
    if (entry_is_on_flash(e))
        engine->tier->ops->pin(engine->tier, pin.location = entry_location(e), true);
    return pin;
}

ATTR_LINK_INLINE void cold_unpin(const struct engine *engine, struct cold_pin pin) {
    unpin_method(pin);
    if (UNLIKELY(pin.location != 0))
        engine->tier->ops->pin(engine->tier, pin.location, false);
}

/* ---- one key ---- */

bool cold_is_lost(const struct entry *e) {
    int64_t value;
    return entry_expire_ms(e) == 0 && entry_payload(e) == ENTRY_INT && str_int(e, &value) &&
           value == COLD_LOST_VALUE;
}

bool cold_try_evict(struct cold_key *key) {
    const struct engine *engine = key->engine;
    const struct evict_rules *rules = databases_rules(engine, keyspace_db(key->ks));
    dcheck(engine->tier != NULL); /* only a value on flash can be unreadable */
    if (rules->policy == EVICT_NOEVICTION || !evict_is_eligible(key->entry, rules) || engine->is_replica ||
        engine->is_replaying || !engine->tier->ops->admit_loss(engine->tier))
        return false;
    key->entry = entry_new_int(entry_key(key->entry), COLD_LOST_VALUE, 0);
    keyspace_put(key->ks, key->hash, key->entry);
    return true;
}

const struct reply_err *cold_read(struct cold_key *key, enum cold_use use, struct entry **copy_out) {
    unsigned options =
        (use != COLD_REPLAY ? COLD_IS_LIMITED : 0) | (use == COLD_WRITE ? COLD_IS_FOR_WRITE : 0);
    const struct reply_err *error = store_read(key->engine, key->entry, options, copy_out);
    return error == REPLY_ERR_FLASH_UNREADABLE && use != COLD_REPLAY && cold_try_evict(key) ? NULL : error;
}

const struct reply_err *cold_read_lent(const struct exec *x, const struct lent_key *key,
                                       struct entry **copy_out) {
    *copy_out = NULL;
    if (key->read_error != NULL)
        return key->read_error;
    must(key->is_unread);
    unsigned options = COLD_IS_LENT | (exec_is_replay(x) ? 0 : COLD_IS_LIMITED) |
                       (x->lent->late_keys != NULL ? COLD_MAY_WAIT : 0);
    return store_read(x->engine, key->entry, options, copy_out);
}

void cold_promote_lent(const struct exec *x, struct lent_key *key) {
    struct entry *value = store_take(x->engine, key->entry, true, NULL);
    value->flags |= key->entry->flags & ENTRY_FLAG_LOCAL;
    entry_free(key->entry);
    key->entry = value;
}

/* A value on flash is lent unread only if there is no room for it. Otherwise its owner has counted the read. */
void cold_note_lent_read(const struct exec *x, struct lent_key *key) {
    if (entry_is_compressed(key->entry) && store_note_hit(x->engine, key->entry, COLD_OPEN))
        cold_promote_lent(x, key);
}

struct entry *cold_take(const struct cold_key *key) {
    return store_take(key->engine, key->entry, false, NULL);
}

void cold_promote(struct cold_key *key) {
    struct entry *value = store_take(key->engine, key->entry, true, key->ks);
    hash_share(value, databases_hash_names(key->engine, keyspace_db(key->ks)));
    keyspace_tier_exchange(key->ks, key->hash, key->entry, value);
    entry_free(key->entry);
    key->entry = value;
}

struct entry *cold_load(const struct engine *engine, const struct entry *stub) {
    struct cold_tier *tier = engine->tier;
    struct entry *copy;
    if (entry_is_compressed(stub))
        return cold_expand(engine, stub);
    tier->ops->trim(tier);
    return tier->ops->read(tier, stub, 0, &copy) == NULL ? tier->ops->take(tier, stub, false, NULL) : NULL;
}

const struct reply_err *cold_prepare(struct cold_key *key, enum cold_use use) {
    struct entry *copy;
    const struct reply_err *error = cold_read(key, use, &copy);
    if (copy != NULL && store_note_hit(key->engine, key->entry, use))
        cold_promote(key);
    return error;
}

void cold_note_read(struct cold_key *key) {
    if (store_note_hit(key->engine, key->entry, COLD_OPEN))
        cold_promote(key);
}

/* A value that has been compressed has lost its spare room, and a hash may have come to share its names. Whether that
 * has happened depends on other keys. So the size is always that of a value that is built anew, and shares nothing. */
size_t cold_usage_bytes(const struct engine *engine, const struct entry *e) {
    if (engine->compressor == NULL || !engine->compressor->ops->may_rebuild(engine->compressor, e))
        return entry_bytes(e);
    struct buf form = {0};
    struct rdb_reader r;
    enum rdb_loaded result;
    bool has_form = rdb_exact_save(e, &form, SIZE_MAX);
    rdb_reader_init(&r, buf_bytes(&form));
    struct entry *unshared = has_form ? cold_decode(engine, e, &r, &result) : NULL;
    size_t bytes = entry_bytes(unshared != NULL ? unshared : e);
    entry_free(unshared);
    buf_deinit(&form);
    return bytes;
}

/* ---- a command ---- */

/* The engine in whose table the command finds the key, or NULL if it cannot reach one. */
static struct engine *cold_find_owner(const struct exec *x, struct bytes name) {
    if (x->lent != NULL && (x->lent->only_key == NULL || !bytes_equal(*x->lent->only_key, name)))
        return NULL;
    return x->engines != NULL ? x->engines[placement_owner(&x->engine->placement, name)] : x->engine;
}

static bool cold_is_live_stub(const struct exec *x, const struct entry *e) {
    return e != NULL && entry_is_stub(e) && (exec_is_replay(x) || !entry_is_expired(e, x->engine->now_ms));
}

/* The entry is NULL unless the command finds the key in a table. */
static struct cold_key cold_find_key(const struct exec *x, int db, struct bytes name) {
    struct cold_key key = {.engine = cold_find_owner(x, name)};
    if (key.engine == NULL || (key.ks = engine_find_db(key.engine, db)) == NULL)
        return key;
    key.hash = keyhash_hash(name, key.engine->hash_seed);
    key.entry = keyspace_find(key.ks, name, key.hash);
    return key;
}

/* In a global transaction, does what opening the key would. */
static void cold_enter_owner(const struct exec *x, const struct cold_key *key) {
    if (x->engines == NULL)
        return;
    mem_use_heap(key->engine->heap);
    shard_set_add(&x->engine->used_shards, key->engine->shard_index);
}

/* Returns false unless the command finds a live stub of this name in a table. */
static bool cold_find_stub(const struct exec *x, struct bytes name, struct cold_key *key) {
    *key = cold_find_key(x, x->db, name);
    if (!cold_is_live_stub(x, key->entry))
        return false;
    cold_enter_owner(x, key);
    return true;
}

static bool cold_uses_lent_set(const struct exec *x) {
    return x->lent != NULL && x->lent->only_key == NULL;
}

static bool cold_find_unread(const struct exec *x, struct bytes name, struct cold_key *key) {
    return cold_find_stub(x, name, key) && entry_is_on_flash(key->entry) &&
           !key->engine->tier->ops->has_value(key->engine->tier, key->entry);
}

/* Reads the values of the first names, and returns the number of those. After an error it returns `count`. */
static size_t cold_read_group(const struct exec *x, const struct bytes *names, size_t count) {
    struct read_ahead aheads[SHARDS_MAX];
    unsigned shard_count = x->engine->shard_count;
    struct cold_key key;
    struct entry *copy;
    size_t end = 0;
    memset(aheads, 0, shard_count * sizeof *aheads);
    for (size_t bytes = 0; end < count && bytes < COLD_GROUP_BYTES; end++) {
        if (!cold_find_unread(x, names[end], &key))
            continue;
        if (!read_ahead_add(&aheads[key.engine->shard_index], key.engine, key.entry))
            break;
        bytes += keyspace_tier_cold_bytes(&key.engine->tier->keyspace, key.entry);
    }
    read_ahead_finish(aheads, shard_count);
    bool has_failed = false;
    for (size_t i = 0; i < end && !has_failed; i++)
        has_failed = cold_find_unread(x, names[i], &key) &&
                     cold_read(&key, exec_is_replay(x) ? COLD_REPLAY : COLD_READ, &copy) != NULL;
    for (unsigned s = 0; s < shard_count; s++)
        read_ahead_clear(&aheads[s]);
    return has_failed ? count : end;
}

void cold_read_together(const struct exec *x, const struct bytes *names, size_t count) {
    dcheck(x->engines != NULL);
    for (size_t done = 0; done < count;)
        done += cold_read_group(x, names + done, count - done);
}

static void cold_read_declared(const struct exec *x, const struct command_keys *keys, int count) {
    struct bytes *names = mem_alloc((size_t)count * sizeof *names);
    for (int i = 0; i < count; i++)
        names[i] = x->argv[keys->index[i]];
    cold_read_together(x, names, (size_t)count);
    mem_free(names);
}

static const struct reply_err *cold_prepare_name(const struct exec *x, struct bytes name) {
    if (cold_uses_lent_set(x)) {
        struct lent_key *lent = lent_set_find(x->lent, x->db, name);
        struct entry *copy;
        bool is_cold =
            lent != NULL && cold_is_live_stub(x, lent->entry) && (lent->is_unread || lent->read_error);
        return is_cold ? cold_read_lent(x, lent, &copy) : NULL;
    }
    struct cold_key key;
    if (!cold_find_stub(x, name, &key))
        return NULL;
    struct entry *copy;
    if (entry_is_compressed(key.entry)) /* the hit counts when the key is opened */
        return cold_read(&key, exec_is_replay(x) ? COLD_REPLAY : COLD_READ, &copy);
    return cold_prepare(&key, exec_is_replay(x)               ? COLD_REPLAY
                              : x->command->flags & CMD_WRITE ? COLD_WRITE
                                                              : COLD_READ);
}

/* A script is left out, because each of its calls comes here. */
ATTR_NOINLINE const struct reply_err *cold__prepare_command(const struct exec *x) {
    if (!cold_needs_values(x->command, x->argc, x->argv))
        return NULL;
    if (x->lent == NULL && x->engines == NULL &&
        cold_is_in_ram(x->engine, x->command, x->argv, x->db, x->first_key_hash))
        return NULL;
    if (x->command->keyspec_count == 0 || x->command->group == GROUP_SCRIPTING)
        return NULL;
    databases_enter(x->engine, x->db);
    const struct reply_err *error = NULL;
    struct command_keys keys;
    command_keys_init(&keys);
    int count = command_keys_find(x->command, x->argc, x->argv, &keys) ? keys.count : 0;
    count = cold_count_value_keys(x->command, count);
    for (int i = 0; i < count && x->engine->tier != NULL; i++) {
        const struct engine *owner = cold_find_owner(x, x->argv[keys.index[i]]);
        struct cold_tier *tier = (owner != NULL ? owner : x->engine)->tier;
        tier->ops->make_room(tier);
    }
    if (x->engines != NULL && count > 1 && x->engine->tier != NULL)
        cold_read_declared(x, &keys, count);
    for (int i = 0; i < count && error == NULL; i++)
        error = cold_prepare_name(x, x->argv[keys.index[i]]);
    command_keys_deinit(&keys);
    return error;
}

static void cold_compress_lent(const struct exec *x, struct lent_key *key) {
    struct cold_compressor *compressor = x->engine->compressor;
    if (key == NULL || key->entry == NULL || key->is_copy || entry_is_stub(key->entry))
        return;
    uint8_t local_flag = key->entry->flags & ENTRY_FLAG_LOCAL;
    struct entry *stub = compressor->ops->compress_lent(compressor, key->db, key->entry);
    if (stub == NULL)
        return;
    stub->flags |= local_flag;
    key->entry = stub;
    key->is_unread = true;
    unpin_method(key->pin);
    pin_method(&key->pin, x->engine, stub); /* I2 */
}

static void cold_compress_in_db(const struct exec *x, int db, struct bytes name) {
    struct cold_key key = cold_find_key(x, db, name);
    if (key.entry == NULL || !entry_is_compressible(key.entry))
        return;
    cold_enter_owner(x, &key);
    key.engine->compressor->ops->compress_key(
        key.engine->compressor, key.engine,
        &(struct evict_victim){.entry = key.entry, .hash = key.hash, .db = db});
}

/* The database into which MOVE or COPY has put its value; else that of the command. */
static int cold_target_db(const struct exec *x) {
    int at = x->command->id == COMMAND_MOVE ? 2 : 0;
    for (int i = 3; x->command->id == COMMAND_COPY && i + 1 < x->argc; i++)
        at = bytes_equal_nocase(x->argv[i], BYTES_LIT("db")) ? i + 1 : at;
    int64_t db;
    return at != 0 && num_parse_range(x->argv[at], 0, x->engine->db_count - 1, &db) ? (int)db : x->db;
}

static void cold_compress_name(const struct exec *x, int db, struct bytes name) {
    if (cold_uses_lent_set(x))
        cold_compress_lent(x, lent_set_find(x->lent, db, name));
    else
        cold_compress_in_db(x, db, name);
}

/* The commands of a script have each come here, and the script itself may still be rolled back. */
ATTR_NOINLINE void cold__finish_command(const struct exec *x) {
    struct cold_compressor *compressor = x->engine->compressor;
    bool must_compress = compressor->must_compress;
    compressor->ops->trim(compressor);
    if (LIKELY(!must_compress) || x->command->keyspec_count == 0 || x->command->group == GROUP_SCRIPTING ||
        !(x->command->flags & CMD_WRITE) || x->is_deferred || x->needs_retry)
        return;
    struct command_keys keys;
    command_keys_init(&keys);
    int count = command_keys_find(x->command, x->argc, x->argv, &keys) ? keys.count : 0;
    for (int i = 0; i < count; i++)
        cold_compress_name(x, x->db, x->argv[keys.index[i]]);
    int target_db = cold_target_db(x);
    if (count != 0 && target_db != x->db) /* a key's lock covers its name in all databases */
        cold_compress_name(x, target_db, x->argv[keys.index[count - 1]]);
    command_keys_deinit(&keys);
}
