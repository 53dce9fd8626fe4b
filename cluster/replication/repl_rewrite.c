/* repl_rewrite.c: the effects that Redis 7.0 would not apply as they are.
 *
 * Handlers already emit old forms where the AOF can use them (SET, DEL, HDEL, PEXPIREAT). A stock replica skips a
 * command that it does not know and still acknowledges it, so every newer effect needs the repl_level column in its
 * command's row, or a rewrite here. */
#include "cluster/replication/repl_rewrite.h"

#include "core/base/num.h"
#include "core/rdb/rdb_dump.h"
#include "core/value/hash.h"

static void put_unchanged(struct repl_log *log, const struct effect *effect, enum repl_level level) {
    repl_log_put(log, effect->db, level, effect->argc, effect->argv);
}

/* XADD|XTRIM key [MAXLEN|MINID = threshold [DELREF|ACKED]] ... */
static void check_trim(struct repl_log *log, const struct effect *effect) {
    const struct bytes *argv = effect->argv;
    bool is_new = effect->argc > 5 && (bytes_is_word(argv[2], "maxlen") || bytes_is_word(argv[2], "minid")) &&
                  (bytes_is_word(argv[5], "delref") || bytes_is_word(argv[5], "acked"));
    put_unchanged(log, effect, is_new ? REPL_LEVEL_REDIS_8_2 : REPL_LEVEL_REDIS_7);
}

/* Basalt always frees in the background. A Redis 8.8 replica that loses its link during a synchronous flush also
 * needs a full sync afterwards. */
static void rewrite_flush(struct repl_log *log, const struct effect *effect) {
    repl_log_put(log, effect->db, REPL_LEVEL_REDIS_7, 2,
                 (struct bytes[]){effect->argv[0], BYTES_LIT("ASYNC")});
}

/* ---- hash fields ---- */

static void put_field(struct repl_log *log, const struct effect *effect, const struct hash_item *item) {
    char time[NUM_INT_TEXT_MAX];
    if (item->expire_ms == HASH_NO_EXPIRE) {
        struct bytes argv[] = {BYTES_LIT("HSET"), effect->key, item->field, item->value};
        repl_log_put(log, effect->db, REPL_LEVEL_REDIS_7, COUNT_OF(argv), argv);
        return;
    }
    struct bytes argv[] = {BYTES_LIT("HSETEX"), effect->key,
                           BYTES_LIT("PXAT"),   bytes_of(time, num_from_int(time, item->expire_ms)),
                           BYTES_LIT("FIELDS"), BYTES_LIT("1"),
                           item->field,         item->value};
    repl_log_put(log, effect->db, REPL_LEVEL_VALKEY_9, COUNT_OF(argv), argv);
}

/* Sends the current state of the fields argv[first], argv[first + step], ... */
static void put_fields(struct repl_log *log, const struct effect *effect, int first, int step) {
    struct hash_item item;
    for (int i = first; i < effect->argc; i += step)
        if (hash_find(effect->entry, effect->argv[i], &item))
            put_field(log, effect, &item);
}

/* HPERSIST key FIELDS count field ... A Redis 8.8 replica that applies it after the old deadline loses the field. */
static void rewrite_hpersist(struct repl_log *log, const struct effect *effect) {
    put_fields(log, effect, 4, 1);
}

/* HSETEX key KEEPTTL|PXAT ms FIELDS count field value ... */
static void rewrite_hsetex(struct repl_log *log, const struct effect *effect) {
    if (bytes_is_word(effect->argv[2], "keepttl"))
        put_fields(log, effect, 5, 2);
    else
        put_unchanged(log, effect, command_get(COMMAND_HSETEX)->repl_level);
}

/* ---- whole values ---- */

/* Redis and Valkey have no common DUMP format for field TTLs. */
static void put_hash(struct repl_log *log, const struct effect *effect, struct bytes expire_ms) {
    struct bytes key = effect->key;
    struct hash_iter iter = hash_iter_begin(effect->entry);
    struct hash_item item;
    repl_log_put(log, effect->db, REPL_LEVEL_REDIS_7, 2, (struct bytes[]){BYTES_LIT("DEL"), key});
    while (hash_iter_next(&iter, &item))
        put_field(log, effect, &item);
    if (entry_has_expire(effect->entry))
        repl_log_put(log, effect->db, REPL_LEVEL_REDIS_7, 3,
                     (struct bytes[]){BYTES_LIT("PEXPIREAT"), key, expire_ms});
}

/* Serializes the value again, because the payload of a RESTORE effect may have any RDB version. */
static void put_value(struct repl_log *log, const struct effect *effect) {
    const struct entry *e = effect->entry;
    char time[NUM_INT_TEXT_MAX];
    struct bytes expire_ms = bytes_of(time, num_from_int(time, entry_has_expire(e) ? entry_expire_ms(e) : 0));
    if (entry_type(e) == VALUE_HASH && hash_has_ttls(e)) {
        put_hash(log, effect, expire_ms);
        return;
    }
    struct buf dump = {0};
    rdb_dump(e, RDB_TARGET_REPLICA, true, &dump);
    bool is_new = rdb_version_of((enum rdb_type)dump.ptr[0]) > RDB_VERSION_COMMON;
    struct bytes argv[] = {BYTES_LIT("RESTORE"), effect->key,         expire_ms,
                           buf_bytes(&dump),     BYTES_LIT("ABSTTL"), BYTES_LIT("REPLACE")};
    repl_log_put(log, effect->db, is_new ? REPL_LEVEL_REDIS_8 : REPL_LEVEL_REDIS_7, COUNT_OF(argv), argv);
    buf_deinit(&dump);
}

/* FUNCTION RESTORE payload policy. The body is the same in all RDB versions, but replicas check the footer's. */
static void rewrite_function(struct repl_log *log, const struct effect *effect) {
    struct bytes body;
    if (!rdb_dump_strip_footer(effect->argv[2], &body)) {
        put_unchanged(log, effect, REPL_LEVEL_REDIS_7);
        return;
    }
    struct buf dump = {0};
    buf_put_bytes(&dump, body);
    rdb_dump_put_footer(&dump, 0, RDB_VERSION_COMMON);
    struct bytes argv[] = {effect->argv[0], effect->argv[1], buf_bytes(&dump), effect->argv[3]};
    repl_log_put(log, effect->db, REPL_LEVEL_REDIS_7, COUNT_OF(argv), argv);
    buf_deinit(&dump);
}

typedef void rewrite_fn(struct repl_log *log, const struct effect *effect);

static rewrite_fn *const rewrites[COMMAND_COUNT] = {
    [COMMAND_XADD] = check_trim,        [COMMAND_XTRIM] = check_trim,
    [COMMAND_HSETEX] = rewrite_hsetex,  [COMMAND_HPERSIST] = rewrite_hpersist,
    [COMMAND_RESTORE] = put_value,      [COMMAND_FLUSHDB] = rewrite_flush,
    [COMMAND_FLUSHALL] = rewrite_flush, [COMMAND_FUNCTION_RESTORE] = rewrite_function,
};

static bool is_as_in_redis_7(const struct command *command) {
    return command == NULL || (command->repl_level == REPL_LEVEL_REDIS_7 && rewrites[command->id] == NULL);
}

void repl_rewrite(struct repl_log *log, const struct effect *effect) {
    bool is_set_or_del = effect->argv[0].len == sizeof "SET" - 1; /* the most common effects need no lookup */
    dcheck(!is_set_or_del || is_as_in_redis_7(command_find(effect->argc, effect->argv)));
    const struct command *command = is_set_or_del ? NULL : command_find(effect->argc, effect->argv);
    if (is_as_in_redis_7(command))
        put_unchanged(log, effect, REPL_LEVEL_REDIS_7);
    else if (rewrites[command->id] != NULL)
        rewrites[command->id](log, effect);
    else
        put_unchanged(log, effect, command->repl_level);
}
