/* repl_rewrite.c: the effects that Redis 7.0 would not apply as they are.
 *
 * Handlers already emit old forms where the AOF can use them (SET, DEL, HDEL, PEXPIREAT). A stock replica skips a
 * command that it does not know and still acknowledges it, so every newer effect must have a row here. */
#include "cluster/replication/repl_rewrite.h"

#include "core/base/num.h"
#include "core/rdb/rdb_dump.h"
#include "core/value/hash.h"

static void put_unchanged(struct repl_log *log, const struct effect *effect, enum repl_level level) {
    repl_log_put(log, effect->db, level, effect->argc, effect->argv);
}

static void need_field_ttls(struct repl_log *log, const struct effect *effect) {
    put_unchanged(log, effect, REPL_LEVEL_VALKEY_9);
}

static void need_redis_8_2(struct repl_log *log, const struct effect *effect) {
    put_unchanged(log, effect, REPL_LEVEL_REDIS_8_2);
}

static void need_redis_8(struct repl_log *log, const struct effect *effect) {
    put_unchanged(log, effect, REPL_LEVEL_REDIS_8);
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
        need_field_ttls(log, effect);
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
    if (!bytes_is_word(effect->argv[1], "restore") || !rdb_dump_strip_footer(effect->argv[2], &body)) {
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

#define RULE(name, rewrite) {name, sizeof(name) - 1, rewrite}

void repl_rewrite(struct repl_log *log, const struct effect *effect) {
    /* Sorted by length, so that SET and DEL leave the loop at once. */
    static const struct {
        const char *name;
        size_t name_bytes;
        void (*rewrite)(struct repl_log *log, const struct effect *effect);
    } rules[] = {
        RULE("xadd", check_trim),           RULE("arset", need_redis_8),
        RULE("ardel", need_redis_8),        RULE("xtrim", check_trim),
        RULE("xnack", need_redis_8),        RULE("armset", need_redis_8),
        RULE("arring", need_redis_8),       RULE("arseek", need_redis_8),
        RULE("hsetex", rewrite_hsetex),     RULE("xdelex", need_redis_8_2),
        RULE("restore", put_value),         RULE("xackdel", need_redis_8_2),
        RULE("xcfgset", need_redis_8),      RULE("flushdb", rewrite_flush),
        RULE("arinsert", need_redis_8),     RULE("flushall", rewrite_flush),
        RULE("function", rewrite_function), RULE("hpersist", rewrite_hpersist),
        RULE("ardelrange", need_redis_8),   RULE("hpexpireat", need_field_ttls),
        RULE("xidmprecord", need_redis_8),
    };
    struct bytes name = effect->argv[0];
    for (size_t i = 0; i < COUNT_OF(rules) && rules[i].name_bytes <= name.len; i++) {
        if (rules[i].name_bytes == name.len && bytes_is_word(name, rules[i].name)) {
            rules[i].rewrite(log, effect);
            return;
        }
    }
    put_unchanged(log, effect, REPL_LEVEL_REDIS_7);
}
