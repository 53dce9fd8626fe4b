/* repl_rewrite.c: the effects that Redis 7.0 would not apply as they are.
 *
 * Handlers already emit old forms where the AOF can use them (SET, DEL, HDEL, PEXPIREAT). A stock replica skips a
 * command that it does not know and still acknowledges it, so every effect that is newer than its type needs the
 * repl_level column in its command's row, or a rewrite here. A rewrite that is larger than the effect is used only if a
 * replica needs it.
 *
 * RESTORE of a hash with field TTLs becomes one command per field. If the key has over 1 KiB and those commands
 * would repeat over 1 MiB of it, a replica that needs them gets a full sync instead. A command with an option that a
 * replica may lack, such as BITOP DIFF, AGGREGATE COUNT or BYPOLYGON, reaches it as its result, which can be much
 * larger.
 *
 * The shards log the form for the oldest replica that is attached or could resume. Each record carries the level
 * that it needs, so an older replica that attaches later costs a full sync, and never a skipped command. One that
 * lacks a frequent command is out of date most of the time.
 *
 * BITOP DIFF, DIFF1, ANDOR and ONE need Redis 8.2. AGGREGATE COUNT needs 8.8, and so does SORT with BY or GET in
 * cluster mode. BYPOLYGON needs Basalt. A Redis or Valkey replica behind a Basalt replica counts as 7.0 for this.
 *
 * The replicas that need one command per field are Redis 7.4 and Valkey for RESTORE, and Redis 7.4 also for HSETEX
 * with KEEPTTL, under the same limit. */
#include "cluster/replication/repl_rewrite.h"

#include "cluster/replication/repl_names.h"
#include "cluster/replication/repl_relay.h"
#include "cluster/replication/repl_types.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/command/command_id.h"
#include "core/config/sections/cluster.h"
#include "core/rdb/rdb_dump.h"
#include "core/rdb/rdb_types.h"
#include "core/value/hash.h"
#include "core/value/str.h"

/* The latest field expiry that Redis accepts. */
#define FIELD_EXPIRE_MS_MAX "70368744177663"

struct rewrite {
    struct repl_log *log;
    const struct engine *engine;
    const struct effect *effect;
};

/* Gives a copy of argv[first..argc) that leaves room for `before` arguments. */
static struct bytes *copy_args(int before, int first, int argc, const struct bytes *argv) {
    struct bytes *copy = mem_alloc((size_t)(before + argc - first) * sizeof *copy);
    memcpy(copy + before, argv + first, (size_t)(argc - first) * sizeof *copy);
    return copy;
}

ATTR_NOINLINE static void put_renamed(const struct rewrite *r, enum repl_level level, int argc,
                                      const struct bytes *argv) {
    const struct command *command = command_find(argc, argv);
    struct bytes *copy = copy_args(1, 1, argc, argv);
    copy[0] = repl_names_choose(r->engine, command, argv[0]);
    bool is_known = repl_names_is_known(r->engine, command, copy[0]) &&
                    (r->effect->db == 0 ||
                     repl_names_is_known(r->engine, command_get(COMMAND_SELECT), BYTES_LIT("SELECT")));
    struct conn_request request = {.command = command, .argc = argc, .argv = copy};
    r->log->name_conflicts |= repl_names_find_conflicts(r->engine, &request, is_known);
    repl_log_put(r->log, r->effect->db, is_known ? level : REPL_LEVEL_BASALT, argc, copy);
    mem_free(copy);
}

static void put(const struct rewrite *r, enum repl_level level, int argc, const struct bytes *argv) {
    if (LIKELY(r->engine->names == NULL))
        repl_log_put(r->log, r->effect->db, level, argc, argv);
    else
        put_renamed(r, level, argc, argv);
}

static void put_unchanged(const struct rewrite *r, enum repl_level level) {
    put(r, level, r->effect->argc, r->effect->argv);
}

/* XADD|XTRIM key [MAXLEN|MINID = threshold [DELREF|ACKED]] ... */
static void check_trim(const struct rewrite *r) {
    const struct bytes *argv = r->effect->argv;
    bool is_new = r->effect->argc > 5 &&
                  (bytes_is_word(argv[2], "maxlen") || bytes_is_word(argv[2], "minid")) &&
                  (bytes_is_word(argv[5], "delref") || bytes_is_word(argv[5], "acked"));
    put_unchanged(r, is_new ? REPL_LEVEL_REDIS_8_2 : REPL_LEVEL_REDIS_7);
}

/* Basalt always frees in the background. A Redis 8.8 replica that loses its link during a synchronous flush also
 * needs a full sync afterwards. */
static void rewrite_flush(const struct rewrite *r) {
    put(r, REPL_LEVEL_REDIS_7, 2, (struct bytes[]){r->effect->argv[0], BYTES_LIT("ASYNC")});
}

/* CLUSTER TRIMKEY key. A DEL differs only in its keyspace notification. A slot migration never forwards it,
 * because a slot is not trimmed while it is being exported. */
static void rewrite_trimkey(const struct rewrite *r) {
    if (r->log->has_only_basalt_replicas)
        put_unchanged(r, REPL_LEVEL_BASALT);
    else
        put(r, REPL_LEVEL_REDIS_7, 2, (struct bytes[]){BYTES_LIT("DEL"), r->effect->key});
}

/* ---- hash fields ---- */

/* HSETEX key PXAT ms FIELDS count field value ... Redis 7.4 has field TTLs, but not this command. */
static void put_hsetex(const struct rewrite *r, int argc, const struct bytes *argv) {
    if (r->log->oldest_reader >= command_get(COMMAND_HSETEX)->repl_level) {
        put(r, command_get(COMMAND_HSETEX)->repl_level, argc, argv);
        return;
    }
    struct bytes *copy = copy_args(0, 0, argc, argv);
    copy[4] = BYTES_LIT("HSET");
    copy[5] = argv[1];
    put(r, REPL_LEVEL_REDIS_7, argc - 4, copy + 4);
    int count = 0;
    copy[count++] = BYTES_LIT("HPEXPIREAT");
    copy[count++] = argv[1];
    for (int i = 3; i < argc; i += i < 6 ? 1 : 2)
        copy[count++] = argv[i];
    put(r, REPL_LEVEL_REDIS_7_4, count, copy);
    mem_free(copy);
}

/* Returns how many commands the effect may become, if each repeats the key name. The alternative is one command
 * of the level `compact`. Far more is tolerated if that command would cost a replica a full sync. */
static size_t key_repeats_max(const struct rewrite *r, enum repl_level compact) {
    enum { SHORT_KEY_BYTES = 128, TOLERATED_KEY_BYTES = 1024, TOLERATED_TOTAL_BYTES = 1 << 20 };
    size_t len = r->effect->key.len;
    if (r->log->oldest_reader >= compact)
        return len <= SHORT_KEY_BYTES ? SIZE_MAX : 1;
    return len <= TOLERATED_KEY_BYTES ? SIZE_MAX : MAX_OF(TOLERATED_TOTAL_BYTES / len, 1);
}

static void put_field(const struct rewrite *r, const struct hash_item *item) {
    if (item->expire_ms == HASH_NO_EXPIRE) {
        struct bytes argv[] = {BYTES_LIT("HSET"), r->effect->key, item->field, item->value};
        put(r, REPL_LEVEL_REDIS_7, COUNT_OF(argv), argv);
        return;
    }
    struct bytes argv[] = {BYTES_LIT("HSETEX"), r->effect->key, BYTES_LIT("PXAT"), NUM_TEXT(item->expire_ms),
                           BYTES_LIT("FIELDS"), BYTES_LIT("1"), item->field,       item->value};
    put_hsetex(r, COUNT_OF(argv), argv);
}

/* HPERSIST key FIELDS count field ... A Redis replica that applies it after the old deadline loses the field, but it
 * does accept a new deadline. */
static void rewrite_hpersist(const struct rewrite *r) {
    const struct effect *effect = r->effect;
    struct bytes *argv = copy_args(3, 2, effect->argc, effect->argv);
    argv[0] = BYTES_LIT("HPEXPIREAT");
    argv[1] = effect->key;
    argv[2] = BYTES_LIT(FIELD_EXPIRE_MS_MAX);
    put(r, REPL_LEVEL_REDIS_7_4, effect->argc + 1, argv);
    put_unchanged(r, REPL_LEVEL_REDIS_7_4);
    mem_free(argv);
}

/* HSETEX key KEEPTTL|PXAT ms FIELDS count field value ... KEEPTTL becomes the current TTL of each field. */
static void rewrite_hsetex(const struct rewrite *r) {
    const struct effect *effect = r->effect;
    struct hash_item item;
    if (!bytes_is_word(effect->argv[2], "keepttl")) {
        put_hsetex(r, effect->argc, effect->argv);
        return;
    }
    enum repl_level level = command_get(COMMAND_HSETEX)->repl_level;
    if ((size_t)(effect->argc - 5) / 2 > key_repeats_max(r, level)) {
        put_unchanged(r, level);
        return;
    }
    for (int i = 5; i < effect->argc; i += 2) {
        if (!hash_find(effect->entry, effect->argv[i], &item))
            continue;
        /* A repeated field must not repeat its last value, which may be long. */
        item.value = effect->argv[i + 1];
        put_field(r, &item);
    }
}

/* ---- whole values ---- */

static void put_expiry(const struct rewrite *r, struct bytes expire_ms) {
    if (entry_has_expire(r->effect->entry))
        put(r, REPL_LEVEL_REDIS_7, 3, (struct bytes[]){BYTES_LIT("PEXPIREAT"), r->effect->key, expire_ms});
}

/* Redis and Valkey have no common DUMP format for field TTLs. */
static void put_hash(const struct rewrite *r, struct bytes expire_ms) {
    struct bytes key = r->effect->key;
    struct hash_iter iter = hash_iter_begin(r->effect->entry);
    struct hash_item item;
    put(r, REPL_LEVEL_REDIS_7, 2, (struct bytes[]){BYTES_LIT("DEL"), key});
    while (hash_iter_next(&iter, &item))
        put_field(r, &item);
    put_expiry(r, expire_ms);
    if (entry_is_blessed(r->effect->entry)) /* the DEL has removed the mark */
        put(r, REPL_LEVEL_REDIS_8_12, 4,
            (struct bytes[]){BYTES_LIT("BLESS"), BYTES_LIT("SET"), key, BYTES_LIT("NO-EVICT")});
}

static enum repl_level level_of_payload(const struct rewrite *r, struct bytes dump) {
    unsigned version = rdb_dump_version(dump);
    enum repl_level of_type = repl_types_level(r->engine->config, entry_type(r->effect->entry));
    if (version <= RDB_VERSION_COMMON)
        return of_type;
    if (version == RDB_VERSION_FIELD_TTL)
        return REPL_LEVEL_REDIS_8_0;
    return version >= RDB_VERSION_8_10 ? MAX_OF(of_type, REPL_LEVEL_REDIS_8_12) : REPL_LEVEL_REDIS_8;
}

/* An rdb_command_sink.put for the struct rewrite `ctx`. */
static void put_part(const void *ctx, int argc, const struct bytes *argv) {
    put(ctx, bytes_is_word(argv[0], "restore") ? level_of_payload(ctx, argv[3]) : REPL_LEVEL_REDIS_7, argc,
        argv);
}

/* Serializes the value again, because the payload of a RESTORE effect may have any RDB version. */
static void put_value(const struct rewrite *r) {
    const struct entry *e = r->effect->entry;
    struct bytes expire_ms = NUM_TEXT(entry_has_expire(e) ? entry_expire_ms(e) : 0);
    bool has_field_ttls = entry_type(e) == VALUE_HASH && hash_has_ttls(e);
    if (has_field_ttls && hash_count(e) <= key_repeats_max(r, REPL_LEVEL_REDIS_8_0)) {
        put_hash(r, expire_ms);
        return;
    }
    /* All replicas get the same stream, whichever format of listpacks they have. */
    const struct rdb_type_ops *ops = data_type_get(entry_type(e))->rdb;
    bool is_ambiguous = ops->is_ambiguous != NULL && ops->is_ambiguous(e);
    if (is_ambiguous &&
        ops->put_commands(e, &(struct rdb_command_sink){put_part, r, key_repeats_max(r, REPL_LEVEL_COUNT)})) {
        put_expiry(r, expire_ms);
        return;
    }
    struct buf dump = {0};
    rdb_dump(e, RDB_TARGET_REPLICA, true, &dump);
    enum repl_level level = is_ambiguous ? REPL_LEVEL_BASALT : level_of_payload(r, buf_bytes(&dump));
    struct bytes argv[] = {BYTES_LIT("RESTORE"), r->effect->key,      expire_ms,
                           buf_bytes(&dump),     BYTES_LIT("ABSTTL"), BYTES_LIT("REPLACE")};
    put(r, level, COUNT_OF(argv), argv);
    buf_deinit(&dump);
}

/* Sends a command that replaces its key, or the result if a replica is below `level`. */
static void put_command_or_result(const struct rewrite *r, enum repl_level level) {
    const struct entry *e = r->effect->entry;
    char scratch[NUM_INT_TEXT_MAX];
    if (level <= r->log->oldest_reader)
        put_unchanged(r, level);
    else if (entry_type(e) == VALUE_STRING)
        put(r, REPL_LEVEL_REDIS_7, 3,
            (struct bytes[]){BYTES_LIT("SET"), r->effect->key, str_view(e, scratch)});
    else
        put_value(r);
}

/* For options that older versions lack. */
static void check_store(const struct rewrite *r) {
    const struct effect *effect = r->effect;
    unsigned excluded =
        repl_relay_excluded_levels(command_find(effect->argc, effect->argv), effect->argc, effect->argv);
    unsigned level = 0;
    while (excluded >> level != 0)
        level++;
    put_command_or_result(r, (enum repl_level)level);
}

/* In cluster mode older versions refuse BY and GET, even from their primary. */
static void check_sort(const struct rewrite *r) {
    bool is_new = false;
    for (int i = 2; i < r->effect->argc && config_cluster(r->engine->config)->cluster_enabled; i++)
        is_new |= bytes_is_word(r->effect->argv[i], "by") || bytes_is_word(r->effect->argv[i], "get");
    put_command_or_result(r, is_new ? REPL_LEVEL_REDIS_8 : REPL_LEVEL_REDIS_7);
}

/* FUNCTION RESTORE payload policy. The body is the same in all RDB versions, but replicas check the footer's. */
static void rewrite_function(const struct rewrite *r) {
    const struct effect *effect = r->effect;
    struct bytes body;
    if (!rdb_dump_strip_footer(effect->argv[2], &body)) {
        put_unchanged(r, REPL_LEVEL_REDIS_7);
        return;
    }
    struct buf dump = {0};
    buf_put_bytes(&dump, body);
    rdb_dump_put_footer(&dump, 0, RDB_VERSION_COMMON);
    struct bytes argv[] = {effect->argv[0], effect->argv[1], buf_bytes(&dump), effect->argv[3]};
    put(r, REPL_LEVEL_REDIS_7, COUNT_OF(argv), argv);
    buf_deinit(&dump);
}

typedef void rewrite_fn(const struct rewrite *r);

static rewrite_fn *const rewrites[COMMAND_COUNT] = {
    [COMMAND_XADD] = check_trim,         [COMMAND_XTRIM] = check_trim,
    [COMMAND_HSETEX] = rewrite_hsetex,   [COMMAND_HPERSIST] = rewrite_hpersist,
    [COMMAND_RESTORE] = put_value,       [COMMAND_FLUSHDB] = rewrite_flush,
    [COMMAND_FLUSHALL] = rewrite_flush,  [COMMAND_FUNCTION_RESTORE] = rewrite_function,
    [COMMAND_BITOP] = check_store,       [COMMAND_ZUNIONSTORE] = check_store,
    [COMMAND_ZINTERSTORE] = check_store, [COMMAND_GEOSEARCHSTORE] = check_store,
    [COMMAND_SORT] = check_sort,         [COMMAND_CLUSTER_TRIMKEY] = rewrite_trimkey,
};

static enum repl_level level_of(const struct rewrite *r, const struct command *command) {
    enum repl_level of_type = repl_types_level_of_call(r->engine->config, command, r->effect->argv);
    if (repl_relay_needs_8_12(command, r->effect->argc, r->effect->argv))
        return MAX_OF(of_type, REPL_LEVEL_REDIS_8_12);
    return of_type > command->repl_level ? of_type : (enum repl_level)command->repl_level;
}

/* A Redis replica needs the names that a Redis primary sends. rename-command does not apply to them. */
static void put_search(const struct rewrite *r, const struct command *command) {
    struct bytes *argv = copy_args(1, 1, r->effect->argc, r->effect->argv);
    argv[0] = command_names_propagated(command);
    repl_log_put(r->log, r->effect->db, level_of(r, command), r->effect->argc, argv);
    mem_free(argv);
}

[[maybe_unused]] static bool is_as_in_redis_7(const struct rewrite *r, const struct command *command) {
    return command == NULL || (rewrites[command->id] == NULL && level_of(r, command) == REPL_LEVEL_REDIS_7);
}

void repl_rewrite(struct repl_log *log, const struct engine *engine, const struct effect *effect) {
    const struct rewrite r = {log, engine, effect};
    bool is_set_or_del = effect->argv[0].len == sizeof "SET" - 1; /* the most common effects need no lookup */
    dcheck(!is_set_or_del || is_as_in_redis_7(&r, command_find(effect->argc, effect->argv)));
    const struct command *command = is_set_or_del ? NULL : command_find(effect->argc, effect->argv);
    if (command == NULL)
        put_unchanged(&r, REPL_LEVEL_REDIS_7);
    else if (rewrites[command->id] != NULL)
        rewrites[command->id](&r);
    else if (command->group == GROUP_SEARCH)
        put_search(&r, command);
    else
        put_unchanged(&r, level_of(&r, command));
}
