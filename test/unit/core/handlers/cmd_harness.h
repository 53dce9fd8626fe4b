/* cmd_harness.h: table-driven tests of command handlers on an engine without a server.
 *
 * A step is an inline command with its expected reply, effects and events; NULL skips a check. Replies are compared
 * bytewise, with each CRLF written as a space: "*2 :1 $1 a". Effects are written as commands separated by " | ".
 * Events are listed by name, omitting "new".
 *
 * After every step the effects are replayed into a second engine, which must then hold identical data. Every test of
 * a write command therefore also tests its propagation.
 *
 * Lines starting with '@' control the harness: "@clock ms" sets the time, "@db n" the database, "@proto n" the
 * protocol, "@policy n" the eviction policy, and "@bulk bytes" proto-max-bulk-len. */
#pragma once

#include "core/base/mem.h"
#include "core/handlers/cmd.h"
#include "core/resp/resp_parse.h"
#include "core/value/hash.h"
#include "test/unit/content_digest.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

/* A step may omit the fields it does not check. */
#pragma GCC diagnostic ignored "-Wmissing-field-initializers"

/* The handlers by command ID, from test/support/harness_handlers.c. A test may define HARNESS_HANDLERS as the name of
 * its own table. */
#ifndef HARNESS_HANDLERS
#define HARNESS_HANDLERS harness_handlers
extern exec_handler *const harness_handlers[];
#endif

/* Sets proto-max-bulk-len, also below its minimum. */
void harness_set_bulk_limit(struct config *config, uint64_t bytes);

enum { HARNESS_START_MS = 1000000 };

struct harness {
    struct config config;
    struct engine engine;
    struct engine twin; /* replays the effects */
    struct buf reply;
    struct buf events;
    int db;
    int twin_db;
    uint8_t proto;
    uint64_t fail_nth; /* the n-th large allocation of the next command fails; 0: none */
};

struct step {
    const char *line;
    const char *reply;
    const char *effects;
    const char *events;
};

static void harness_on_event(void *ctx, const struct key_event *event) {
    struct harness *h = ctx;
    if (event->event_class & (EVENT_NEW | EVENT_OVERWRITTEN | EVENT_TYPE_CHANGED))
        return;
    if (h->events.len > 0)
        buf_put_char(&h->events, ' ');
    buf_put(&h->events, event->name, strlen(event->name));
}

static inline void harness_init(struct harness *h) {
    memset(h, 0, sizeof(*h));
    config_init_defaults(&h->config);
    engine_init(&h->engine, &h->config, 1, 0, 1, HARNESS_HANDLERS);
    engine_init(&h->twin, &h->config, 1, 0, 1, HARNESS_HANDLERS);
    h->engine.effects_on = true;
    h->engine.ops = (struct engine_ops){.ctx = h, .on_event = harness_on_event};
    h->twin.is_replaying = true;
    h->proto = 2;
    engine_set_clock(&h->engine, (int64_t)HARNESS_START_MS * 1000);
    engine_set_clock(&h->twin, (int64_t)HARNESS_START_MS * 1000);
}

static inline void harness_deinit(struct harness *h) {
    engine_deinit(&h->engine);
    engine_deinit(&h->twin);
    buf_deinit(&h->reply);
    buf_deinit(&h->events);
    config_deinit(&h->config);
}

/* Runs one command on an engine and appends its reply. */
static inline void harness_exec(struct engine *engine, int *db, uint8_t proto, int argc,
                                const struct bytes *argv, struct buf *reply) {
    struct resp_out out;
    resp_out_init(&out, reply, proto);
    const struct command *c = command_find(argc, argv);
    if (bytes_is_word(argv[0], "select")) { /* a connection command, but it appears in effects */
        int64_t index;
        must(num_parse_int(argv[1], &index));
        *db = (int)index;
        resp_ok(&out);
        return;
    }
    cr_assert_not_null(c, "unknown command %.*s", (int)argv[0].len, argv[0].ptr);
    if (!command_arity_ok(c, argc)) {
        resp_errorf(&out, "ERR wrong number of arguments for '%s' command", c->fullname);
        return;
    }
    struct exec x = {.engine = engine, .command = c, .argc = argc, .argv = argv, .out = &out, .db = *db};
    exec_run(&x);
}

/* Runs every command in `text` and appends the replies. If `words` is not NULL, also appends the commands to it,
 * separated by " | ". */
static inline void harness_feed(struct engine *engine, int *db, uint8_t proto, struct bytes text,
                                struct buf *reply, struct buf *words) {
    struct resp_parser parser;
    struct resp_limits limits = {INT32_MAX, INT32_MAX, 1 << 20, 0, true};
    resp_parser_init(&parser);
    while (text.len > 0) {
        size_t used;
        enum resp_status status = resp_parse(&parser, &limits, text, &used);
        cr_assert_eq(status, RESP_COMMAND);
        if (words != NULL && words->len > 0)
            BUF_PUT_LIT(words, " | ");
        for (int i = 0; words != NULL && i < parser.argc; i++) {
            if (i > 0)
                buf_put_char(words, ' ');
            buf_put_bytes(words, parser.argv[i]);
        }
        harness_exec(engine, db, proto, parser.argc, parser.argv, reply);
        text = bytes_of(text.ptr + used, text.len - used);
    }
    resp_parser_deinit(&parser);
}

struct harness_compare {
    const struct engine *other;
    int db;
};

static void harness_compare_hash(const struct entry *e, const struct entry *twin) {
    struct hash_iter iter = hash_iter_begin(e);
    struct hash_item item;
    struct hash_item twin_item;
    entry_check(e);
    entry_check(twin);
    cr_assert_eq(hash_count(e), hash_count(twin), "replay: different number of fields");
    while (hash_iter_next(&iter, &item)) {
        cr_assert(hash_find(twin, item.field, &twin_item), "replay lost field %.*s", (int)item.field.len,
                  item.field.ptr);
        cr_assert(bytes_equal(item.value, twin_item.value), "replay differs in field %.*s",
                  (int)item.field.len, item.field.ptr);
        cr_assert_eq(item.expire_ms, twin_item.expire_ms, "replay: different TTL of field %.*s",
                     (int)item.field.len, item.field.ptr);
    }
}

/* Equal values usually have equal dumps, which are much faster to compute than digests. */
static bool harness_is_same_value(const struct entry *e, const struct entry *twin) {
    struct buf dump = {0}, twin_dump = {0};
    rdb_dump(e, RDB_TARGET_BASALT, false, &dump);
    rdb_dump(twin, RDB_TARGET_BASALT, false, &twin_dump);
    bool is_same_dump = bytes_equal(buf_bytes(&dump), buf_bytes(&twin_dump));
    buf_deinit(&dump);
    buf_deinit(&twin_dump);
    if (is_same_dump)
        return true;
    struct digest digest = content_digest(e), twin_digest = content_digest(twin);
    return memcmp(&digest, &twin_digest, sizeof digest) == 0;
}

static void harness_compare_visit(void *ctx, struct entry *e, uint64_t hash) {
    const struct harness_compare *c = ctx;
    const struct keyspace *ks = engine_find_db(c->other, c->db);
    struct bytes key = entry_key(e);
    struct entry *twin = ks == NULL ? NULL : keyspace_find(ks, key, hash);
    cr_assert_not_null(twin, "replay lost key %.*s", (int)key.len, key.ptr);
    cr_assert_eq(entry_type(e), entry_type(twin));
    cr_assert(harness_is_same_value(e, twin), "replay differs in key %.*s", (int)key.len, key.ptr);
    if (entry_type(e) == VALUE_HASH ||
        (entry_type(e) == VALUE_SET && entry_field_expire_ms(e) != ENTRY_NO_EXPIRE))
        harness_compare_hash(e, twin);
    cr_assert_eq(entry_expire_ms(e), entry_expire_ms(twin), "replay: different TTL of %.*s", (int)key.len,
                 key.ptr);
}

static inline void harness_compare(struct harness *h) {
    for (int db = 0; db < h->engine.db_count; db++) {
        struct keyspace *ks = engine_find_db(&h->engine, db);
        struct keyspace *twin = engine_find_db(&h->twin, db);
        struct harness_compare c = {&h->twin, db};
        size_t count = ks == NULL ? 0 : keyspace_count(ks);
        cr_assert_eq(count, twin == NULL ? 0 : keyspace_count(twin), "replay: different number of keys in %d",
                     db);
        if (ks == NULL)
            continue;
        keyspace_check(ks); /* also checks each value */
        keyspace_scan(ks, 0, SIZE_MAX, (struct keyspace_visitor){harness_compare_visit, &c});
    }
}

/* Replaces each CRLF with a space in place, drops the last one, and returns the NUL-terminated result. */
static inline const char *harness_flatten(struct buf *reply) {
    size_t to = 0;
    for (size_t i = 0; i < reply->len; i++) {
        bool is_line_end = reply->ptr[i] == '\r' && i + 1 < reply->len && reply->ptr[i + 1] == '\n';
        reply->ptr[to++] = is_line_end ? ' ' : reply->ptr[i];
        i += is_line_end ? 1 : 0;
    }
    reply->len = to > 0 && reply->ptr[to - 1] == ' ' ? to - 1 : to;
    buf_put_char(reply, '\0');
    return reply->ptr;
}

static inline bool harness_control(struct harness *h, const char *line) {
    char word[32];
    long long value;
    if (line[0] != '@')
        return false;
    cr_assert_eq(sscanf(line, "@%31s %lld", word, &value), 2, "%s", line);
    if (strcmp(word, "clock") == 0)
        engine_set_clock(&h->engine, value * 1000);
    else if (strcmp(word, "db") == 0)
        h->db = (int)value;
    else if (strcmp(word, "proto") == 0)
        h->proto = (uint8_t)value;
    else if (strcmp(word, "policy") == 0)
        h->engine.evict.policy = (enum evict_policy)value;
    else if (strcmp(word, "bulk") == 0)
        harness_set_bulk_limit(&h->config, (uint64_t)value);
    else
        cr_assert_fail("unknown control line: %s", word);
    return true;
}

/* Runs one line and returns its flattened reply, valid until the next call. Appends its effects to `effects`. */
static inline const char *harness_run(struct harness *h, const char *line, struct buf *effects) {
    struct buf text;
    struct buf ignored;
    buf_init(&text);
    buf_init(&ignored);
    buf_printf(&text, "%s\r\n", line);
    buf_clear(&h->reply, SIZE_MAX);
    buf_clear(&h->events, SIZE_MAX);
    buf_clear(&h->engine.effects, SIZE_MAX);
    h->engine.effects_db = h->db; /* keeps SELECT out of the expected effects */
    h->twin_db = h->db;
    int db = h->db;
    mem_fail_nth(h->fail_nth);
    harness_feed(&h->engine, &db, h->proto, buf_bytes(&text), &h->reply, NULL);
    mem_fail_nth(0);
    harness_feed(&h->twin, &h->twin_db, 2, buf_bytes(&h->engine.effects), &ignored, effects);
    cr_assert(ignored.len == 0 || memchr(ignored.ptr, '-', ignored.len) == NULL || ignored.ptr[0] != '-',
              "replay failed: %s: %.*s", line, (int)ignored.len, ignored.ptr);
    harness_compare(h);
    buf_deinit(&text);
    buf_deinit(&ignored);
    return harness_flatten(&h->reply);
}

static inline void harness_steps(struct harness *h, const struct step *steps, size_t count) {
    struct buf effects;
    buf_init(&effects);
    for (size_t i = 0; i < count; i++) {
        const struct step *s = &steps[i];
        if (harness_control(h, s->line))
            continue;
        buf_clear(&effects, SIZE_MAX);
        const char *reply = harness_run(h, s->line, &effects);
        buf_put_char(&effects, '\0');
        buf_put_char(&h->events, '\0');
        if (s->reply != NULL)
            cr_expect(strcmp(reply, s->reply) == 0, "step %zu: %s\n   reply: %s\n    want: %s", i, s->line,
                      reply, s->reply);
        if (s->effects != NULL)
            cr_expect(strcmp(effects.ptr, s->effects) == 0, "step %zu: %s\n effects: %s\n    want: %s", i,
                      s->line, effects.ptr, s->effects);
        if (s->events != NULL)
            cr_expect(strcmp(h->events.ptr, s->events) == 0, "step %zu: %s\n  events: %s\n    want: %s", i,
                      s->line, h->events.ptr, s->events);
    }
    buf_deinit(&effects);
}

/* A test from one table of steps on a fresh engine. */
#define STEPS_TEST(suite, name, ...)                                                                         \
    Test(suite, name) {                                                                                      \
        static const struct step steps[] = {__VA_ARGS__};                                                    \
        struct harness h;                                                                                    \
        harness_init(&h);                                                                                    \
        harness_steps(&h, steps, COUNT_OF(steps));                                                           \
        harness_deinit(&h);                                                                                  \
    }
