/* rdb_exact_test.c: commands cannot tell a value from the one that its exact form gives. The test is here, and not with
 * core/rdb, because it needs the handlers. */
#include "core/config/sections/encodings.h"
#include "core/rdb/rdb_exact.h"
#include "test/unit/core/handlers/cmd_harness.h"

#define LONG_TEXT "0123456789012345678901234567890123456789012345678901234567890123456789"

/* In the commands, # stands for a number. */
struct recipe {
    const char *add, *remove;
    const char *read;
    const char *scan;      /* may be NULL */
    const char *encodings; /* those that the value goes through */
};

static struct harness h;

static void set_up(void) {
    harness_init(&h);
    h.engine.effects_on = false;
}

static void tear_down(void) {
    harness_deinit(&h);
}

TestSuite(rdb_exact, .init = set_up, .fini = tear_down);

static const char *run(const char *pattern, unsigned long long number) {
    struct buf line = {0};
    for (const char *c = pattern; *c != '\0'; c++)
        *c == '#' ? buf_printf(&line, "%llu", number) : buf_put_char(&line, *c);
    BUF_PUT_LIT(&line, "\r\n");
    buf_clear(&h.reply, SIZE_MAX);
    harness_feed(&h.engine, &h.db, 2, buf_bytes(&line), &h.reply, NULL);
    buf_deinit(&line);
    const char *reply = harness_flatten(&h.reply);
    cr_assert_neq(reply[0], '-', "%s: %s", pattern, reply);
    return reply;
}

/* Replaces the key k with what its exact form gives. Returns false if it has none. */
static bool reload(void) {
    struct keyspace *ks = engine_get_db(&h.engine, 0);
    uint64_t hash = keyspace_hash(ks, BYTES_LIT("k"));
    const struct entry *e = keyspace_find(ks, BYTES_LIT("k"), hash);
    struct rdb_rules rules = {
        .list = {config_encodings(&h.config)->list_max_listpack_size, 0, h.engine.list_element_max},
        .zset.seed = h.engine.hash_seed,
        .hash.seed = h.engine.hash_seed,
    };
    struct buf form = {0};
    enum rdb_loaded result;
    struct rdb_saver saver;
    struct rdb_writer w;
    struct rdb_reader r;
    if (!rdb_exact_begin(&saver, e, &form))
        return false;
    rdb_writer_init(&w, &form, false);
    while (!rdb_saver_step(&saver, &w, 100)) {
    }
    rdb_reader_init(&r, buf_bytes(&form));
    struct entry *stub = entry_new_stub(e, 1, 0), *loaded = rdb_exact_load(stub, &r, rules, &result);
    cr_assert_not_null(loaded);
    rdb_reader_init(&r, bytes_of(form.ptr, form.len - 1));
    cr_assert_null(rdb_exact_load(stub, &r, rules, &result));
    keyspace_put(ks, hash, loaded);
    keyspace_check(ks);
    entry_free(stub);
    buf_deinit(&form);
    return true;
}

static void observe(const struct recipe *r, struct buf *out) {
    buf_printf(out, "%s\n", run("OBJECT ENCODING k", 0));
    buf_printf(out, "%s\n", run(r->read, 0));
    for (unsigned long long cursor = 0; r->scan != NULL;) {
        const char *reply = run(r->scan, cursor);
        buf_printf(out, "%s\n", reply);
        cr_assert_eq(sscanf(reply, "*2 $%*u %llu", &cursor), 1);
        if (cursor == 0)
            break;
    }
    buf_put_char(out, '\0');
}

static void expect_exact(const struct recipe *r, unsigned count) {
    struct buf before = {0}, after = {0};
    size_t at = 0;
    observe(r, &before);
    cr_assert(reload(), "%s", r->add);
    observe(r, &after);
    while (at < before.len - 1 && before.ptr[at] == after.ptr[at])
        at++;
    cr_assert_eq(before.ptr[at], after.ptr[at], "%s, %u elements, byte %zu:\n%.80s\n%.80s", r->add, count, at,
                 before.ptr + at, after.ptr + at);
    buf_deinit(&before);
    buf_deinit(&after);
}

/* Grows a value and shrinks it again, in an order that is not sorted. */
static void expect_exact_at_all_sizes(const struct recipe *r) {
    enum { COUNT = 1201 };
    char encodings[100] = "";
    run("DEL k", 0);
    for (unsigned step = 1; step < 2 * COUNT; step++) {
        unsigned count = step <= COUNT ? step : 2 * COUNT - step;
        run(step <= COUNT ? r->add : r->remove, step * (step <= COUNT ? 37 : 101) % COUNT);
        if (count > 3 && count != 20 && count != 100 && count % 300 != 0)
            continue;
        const char *encoding = strchr(run("OBJECT ENCODING k", 0), ' ');
        if (strstr(encodings, encoding) == NULL)
            memcpy(strchr(encodings, '\0'), encoding, strlen(encoding) + 1);
        expect_exact(r, count);
    }
    cr_assert_str_eq(encodings + 1, r->encodings);
}

#define RECIPES_TEST(name, ...)                                                                              \
    Test(rdb_exact, name) {                                                                                  \
        static const struct recipe recipes[] = {__VA_ARGS__};                                                \
        for (size_t i = 0; i < COUNT_OF(recipes); i++)                                                       \
            expect_exact_at_all_sizes(&recipes[i]);                                                          \
    }

RECIPES_TEST(sets, {"SADD k #", "SREM k #", "SMEMBERS k", "SSCAN k #", "intset hashtable"},
             {"SADD k m#", "SREM k m#", "SMEMBERS k", "SSCAN k #", "listpack hashtable"},
             {"SADD k #" LONG_TEXT, "SREM k #" LONG_TEXT, "SMEMBERS k", "SSCAN k #", "hashtable"})

RECIPES_TEST(hashes, {"HSET k f# #", "HDEL k f#", "HGETALL k", "HSCAN k #", "listpack hashtable"},
             {"HSET k # " LONG_TEXT, "HDEL k #", "HGETALL k", "HSCAN k #", "hashtable"})

RECIPES_TEST(sorted_sets,
             {"ZADD k #.1 m#", "ZREM k m#", "ZRANGE k 0 -1 WITHSCORES", NULL, "listpack skiplist"},
             {"ZADD k -0 #" LONG_TEXT, "ZREM k #" LONG_TEXT, "ZRANGE k 0 -1 WITHSCORES", NULL, "skiplist"})

RECIPES_TEST(lists, {"LPUSH k #", "LREM k 1 #", "LRANGE k 0 -1", NULL, "listpack"},
             {"RPUSH k #" LONG_TEXT, "LREM k 1 #" LONG_TEXT, "LRANGE k 0 -1", NULL, "listpack quicklist"})

Test(rdb_exact, zscan_misses_no_member_across_a_reload) {
    enum { ADDED = 1500, KEPT = 200 };
    for (unsigned reload_at = 0; reload_at < 10; reload_at++) {
        bool is_seen[KEPT] = {0};
        unsigned long long cursor = 0;
        for (unsigned i = 0; i < ADDED; i++)
            run("ZADD k 1 m#", i);
        for (unsigned i = KEPT; i < ADDED; i++)
            run("ZREM k m#", i);
        for (unsigned call = 0; call == 0 || cursor != 0; call++) {
            const char *reply = run("ZSCAN k #", cursor);
            cr_assert_eq(sscanf(reply, "*2 $%*u %llu", &cursor), 1);
            while ((reply = strchr(reply + 1, 'm')) != NULL)
                is_seen[strtoul(reply + 1, NULL, 10)] = true;
            cr_assert(call != reload_at || (cursor != 0 && reload()));
        }
        cr_assert_null(memchr(is_seen, false, sizeof is_seen));
    }
}

Test(rdb_exact, values_with_a_history) {
    static const struct recipe recipes[] = {
        {"SADD k x 3 1 2", "SREM k x", "SMEMBERS k", "SSCAN k #"},
        {"SADD k 1 99999999999", "SREM k 99999999999", "SMEMBERS k"},
        {"HSET k b 1 a " LONG_TEXT, "HSET k a 1", "HGETALL k", "HSCAN k #"},
        {"ZADD k -0 a inf b 1e300 c 0.1 d", "ZINCRBY k 0.2 d", "ZRANGE k 0 -1 WITHSCORES", "ZSCAN k #"},
        {"JSON.SET k $ '{\"b\":1.0,\"x\":0,\"a\":[1e30,-0.0,18446744073709551615,\"s\"]}'", "JSON.DEL k $.x",
         "JSON.GET k"},
        {"SET k 99999999999", "INCR k", "GET k"},
        {"SET k short", "EXPIRE k 100", "PTTL k"},
        {"SET k " LONG_TEXT, "APPEND k x", "GET k"},
        {"SET k ''", "PERSIST k", "GET k"},
    };
    for (const struct recipe *r = recipes; r < recipes + COUNT_OF(recipes); r++) {
        run("DEL k", 0);
        run(r->add, 0);
        run(r->remove, 0);
        expect_exact(r, 0);
    }
}

Test(rdb_exact, a_short_raw_string_has_no_exact_form) {
    run("SET k a", 0);
    run("APPEND k b", 0);
    cr_assert(!reload());
}
