/* The proof that a script uses only declared keys: examples, and random scripts checked as they run. */
#include "core/script/script_keys.h"

#include "core/base/rng.h"
#include "core/command/command_names.h"
#include "test/unit/core/script/script_fixture.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>

Test(script_keys, declared_keys_are_recognized) {
    static const char *const texts[] = {
        "return 1",
        "return redis.call('get', KEYS[1])",
        "return redis.call(\"get\", KEYS[1])",
        "return server.call('set', KEYS[1], ARGV[1] .. 'x')",
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end",
        "local key = KEYS[1] return redis.call('incrby', key, tonumber(ARGV[1]))",
        "local a, b = KEYS[1], KEYS[2] redis.call('rpoplpush', a, b)",
        "local key, n = KEYS[1], tonumber(ARGV[1]) return redis.call('incrby', key, n)",
        "local n local key = KEYS[1] n = 5 redis.call('set', key, n)",
        "for i = 1, #KEYS do redis.call('del', KEYS[i]) end",
        "for _, key in ipairs(KEYS) do redis.call('incr', key) end",
        "return redis.call('mget', unpack(KEYS))",
        "local decode = cjson.decode return cjson.encode(decode(ARGV[1]))",
        "return redis.call('del', KEYS[1], KEYS[2])",
        "redis.call('hset', KEYS[1], unpack(ARGV)) return redis.status_reply('fine')",
        "-- redis.call('get', 'x')\nreturn redis.call('ping')",
        "--[[ redis.call('get', 'x') ]] return redis.call('ping')",
        "return redis.call('hset', KEYS[1], 'f', redis.call('get', KEYS[2]))",
        "return redis.call('object', 'encoding', KEYS[1])",
        "local key = KEYS[1] do local key = 'x' key = 'y' end return redis.call('get', key)",
        "local a, b = unpack(KEYS) redis.call('rpoplpush', a, b)",
        "for i = 1, #KEYS, 2 do redis.call('rpoplpush', KEYS[i], KEYS[i + 1]) end",
        "local t = {} t.key = 'x' local key = KEYS[1] redis.call('get', key)",
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        cr_expect_eq(script_keys_prove(bytes_cstr(texts[i]), NULL, NULL), SCRIPT_PROOF_FULL, "%s", texts[i]);
    cr_expect_eq(script_keys_prove(BYTES_LIT("redis.call('rename', KEYS[1], KEYS[2])"), NULL, NULL),
                 SCRIPT_PROOF_WITHOUT_LINKS);
}

#define DEL_THEN_SET(value) " redis.call('del', KEYS[1]) redis.call('set', KEYS[1], " value ")"

Test(script_keys, what_a_script_adds_after_its_first_write_is_bounded) {
    enum { ANY = SCRIPT_COPIES_UNBOUNDED };
    static const struct {
        const char *text;
        uint16_t copies;
    } cases[] = {
        {"redis.call('set', KEYS[1], redis.call('get', KEYS[2]))", 0},
        {"for i = 1, #KEYS do redis.call('del', KEYS[i]) end", 0},
        {"redis.call('incr', KEYS[1]) redis.call('expire', KEYS[1], 9)", 0},
        {"redis.call('zadd', KEYS[2], ARGV[1], redis.call('lpop', KEYS[1]))", 1},
        {"local n = tonumber(redis.call('get', KEYS[1])) n = n - #ARGV" DEL_THEN_SET("math.max(n, 0)"), 0},
        {"local v = ARGV[1]" DEL_THEN_SET("tostring(v), 'px', 9"), 1},
        {DEL_THEN_SET("unpack(ARGV)"), 1},
        {DEL_THEN_SET("(ARGV[1] or KEYS[1]) .. ':'"), 4},
        {"local s = 'x' local s = s .. s local s = s .. s" DEL_THEN_SET("s .. s"), 7},
        {"local job = redis.call('lpop', KEYS[2])" DEL_THEN_SET("job") DEL_THEN_SET("job"), ANY},
        {DEL_THEN_SET("redis.call('get', KEYS[2])"), ANY},
        {DEL_THEN_SET("1 and tostring(redis.call('get', KEYS[2]))"), ANY},
        {DEL_THEN_SET("string.format('%99s', 1)"), ANY},
        {DEL_THEN_SET("ARGV[1]:gsub('.', ARGV[1])"), ANY},
        {DEL_THEN_SET(
             "'a literal of this length could be stored again and again, and is not among the arguments'"),
         ANY},
        {"local s = ARGV[1] s = s .. s" DEL_THEN_SET("s"), ANY},
        {"local s, n = 1, 1 s, n = redis.call('get', KEYS[2]), 1" DEL_THEN_SET("s"), ANY},
        {"ARGV[1] = redis.call('get', KEYS[2])" DEL_THEN_SET("ARGV[1]"), ANY},
        {"table.insert(ARGV, 1, redis.call('get', KEYS[2]))" DEL_THEN_SET("ARGV[1]"), ANY},
        {"local tonumber = tostring" DEL_THEN_SET("tonumber(redis.call('get', KEYS[2]))"), ANY},
        {"redis.call('pfcount', KEYS[1]) redis.call('set', KEYS[2], 1)", ANY},
        {"redis.call('set', 'k', 1)", ANY},
        {"repeat redis.call('append', KEYS[1], 1) until false", ANY},
        {"local function f() redis.call('append', KEYS[1], 1) return f() end f()", ANY},
        {"redis.call('set', KEYS[1], string.rep('x', 1e8))", ANY},
        {"redis.call('setbit', KEYS[1], ARGV[1], 1)", ANY},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        uint16_t copies;
        (void)script_keys_prove(bytes_cstr(cases[i].text), NULL, &copies);
        cr_expect_eq(copies, cases[i].copies, "%s", cases[i].text);
    }
}

Test(script_keys, possible_undeclared_keys_are_detected) {
    static const char *const texts[] = {
        "return redis.call('get', 'x')",
        "return redis.call('get', KEYS[1] .. ':x')",
        "return redis.call('get', ARGV[1])",
        "return redis.call(ARGV[1], KEYS[1])",
        "return redis.call('get', (KEYS[1]))",
        "local call = redis.call return call('get', 'x')",
        "local r = redis return r.call('get', 'x')",
        "return redis['call']('get', 'x')",
        "return pcall(redis.call, 'get', 'x')",
        "return _G.redis.call('get', 'x')",
        "return loadstring('return redis.call(\"get\", \"x\")')()",
        "local key = KEYS[1] key = 'x' return redis.call('get', key)",
        "local key = KEYS[1] local key = 'x' return redis.call('get', key)",
        "local key = KEYS[1] .. 'x' return redis.call('get', key)",
        "local a, b = 'x', KEYS[1] return redis.call('get', a)",
        "local key = KEYS[1] local function f(key) return redis.call('get', key) end return f('x')",
        "for key in pairs({x = 1}) do redis.call('get', key) end",
        "KEYS[1] = 'x' return redis.call('get', KEYS[1])",
        "local k = KEYS k[1] = 'x' return redis.call('get', KEYS[1])",
        "return redis.call('mget', unpack(ARGV))",
        "return redis.call('mset', KEYS[1], 1, 'x', 2)",
        "return redis.call('keys', '*')",
        "return redis.call('sort', KEYS[1], 'by', 'x*')",
        "return redis.call('ts.get', KEYS[1])",
        "redis.call('select', 1) return redis.call('get', KEYS[1])",
        "return redis.call('flushall')",
        "return redis.call('time')",
        "cjson.encode_max_depth(5)",
        "local json = cjson json[ARGV[1]](5)",
        "return redis.call('sort_ro', KEYS[1], 'by', 'x*')",
        "return redis.call('mset', KEYS[1], unpack(ARGV))",
        "return redis.call('bitop', unpack(ARGV))",
        "return redis.call('xgroup', unpack(ARGV))",
        "return redis.call('pubsub', ARGV[1], ARGV[2])",
        "local x KEYS[1], x = ARGV[1], 1 return redis.call('get', KEYS[1])",
        "local _, t = ipairs(KEYS) t[1] = 'x' return redis.call('get', KEYS[1])",
        "local function unpack() return 'x' end return redis.call('get', unpack(KEYS))",
        "local KEYS = ARGV return redis.call('get', KEYS[1])",
        "return redis.call('get', KEYS[1]",
        "return [[redis]] .. redis.call('get', [==[x]==])",
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        cr_expect_not(script_keys_prove(bytes_cstr(texts[i]), NULL, NULL), "%s", texts[i]);
}

Test(script_keys, renamed_commands_are_judged_by_what_they_run) {
    struct command_names *names = command_names_new();
    const char *why;
    cr_assert(command_names_rename(names, BYTES_LIT("get"), BYTES_LIT("fetch"), &why));
    cr_assert(command_names_rename(names, BYTES_LIT("keys"), BYTES_LIT("get"), &why));
    cr_expect(script_keys_prove(BYTES_LIT("redis.call('fetch', KEYS[1])"), names, NULL));
    cr_expect_not(script_keys_prove(BYTES_LIT("redis.call('get', KEYS[1])"), names, NULL));
    command_names_free(names);
}

/* ---- random scripts ---- */

enum { RANDOM_STATEMENTS = 20000, SCRIPT_STATEMENTS = 40, RANDOM_DEPTH_MAX = 4, ALWAYS_FINITE = 4 };

/* @S is a statement, @E an expression, @V a variable, @C a command with arguments, @N the name of any command. The
 * first ALWAYS_FINITE forms of each list lead to no deeper nesting of their own kind. */
static const char *const statement_forms[] = {
    "redis.pcall(@C)",
    "local @V = @E",
    "local a, b = @E, @E",
    "@V = @E",
    "@S @S",
    "@S redis.pcall(@C)",
    "local a, b = @E",
    "local a = KEYS[1] @S @S",
    "a, b = @E, @E",
    "@V[1] = @E",
    "KEYS[1], b = @E, @E",
    "b, KEYS[1] = @E, @E",
    "do @S end",
    "for i, a in ipairs(@E) do @S if i == 4 then break end end", /* @S may extend the table */
    "for a, b in pairs(KEYS) do if a == 4 then break end @S end",
    "for a, b in @E do @S break end",
    "local function f(@V, ...) @S return @E end f(@E, @E, @E)",
    "function a() return 'x' end",
    "repeat local a = @E until redis.pcall(@C)",
    "pcall(@E, @C)",
    "table.insert(@E, 1, 'x')",
    "local _, b = pairs(@E) b[1] = 'x'",
    "local unpack = function() return 'x' end",
};
static const char *const expression_forms[] = {
    "KEYS[1]",
    "a",
    "'x'",
    "unpack(ARGV)",
    "KEYS[1]",
    "KEYS[2]",
    "KEYS[#KEYS]",
    "b",
    "a",
    "1",
    "ARGV[1]",
    "KEYS",
    "ARGV",
    "unpack(KEYS)",
    "unpack(@E)",
    "(@E)",
    "@E .. 'x'",
    "nil or @E",
    "@E and 'x'",
    "...",
    "{@E}",
    "select(2, @E)",
    "ipairs(KEYS)",
    "redis.pcall",
    "redis.pcall(@C)",
    "KEYS[1]:upper()",
    "_G.KEYS",
    "#KEYS",
};
static const char *const variable_forms[] = {"a", "b", "a", "b", "KEYS", "ipairs"};
static const char *const command_forms[] = {
    "'get', @E",
    "'mset', @E, @E",
    "'rename', @E, @E",
    "'@N', @E, @E",
    "'@N', @E, @E, @E, @E",
    "'@N', @E",
    "'@N', KEYS[1], unpack(ARGV)",
    "'@N', unpack(KEYS)",
    "'bitop', @E",
    "'object', @E, @E",
    "@E, @E",
};

#define PICK(rng, forms, depth)                                                                              \
    (forms)[rng_below(rng, (depth) < RANDOM_DEPTH_MAX ? COUNT_OF(forms) : ALWAYS_FINITE)]

static void put_command_name(struct rng *rng, struct buf *text) {
    const struct command *command = command_get((unsigned)(1 + rng_below(rng, command_id_end - 1U)));
    if (command->parent != COMMAND_NONE)
        buf_printf(text, "%s', '", command_get(command->parent)->name);
    buf_printf(text, "%s", command->name);
}

static void expand(struct rng *rng, const char *form, int depth, struct buf *text) {
    for (; *form; form++) {
        switch (*form == '@' ? *++form : 0) {
        case 'S': expand(rng, PICK(rng, statement_forms, depth), depth + 1, text); break;
        case 'E': expand(rng, PICK(rng, expression_forms, depth), depth + 1, text); break;
        case 'V': expand(rng, PICK(rng, variable_forms, depth), depth + 1, text); break;
        case 'C': expand(rng, PICK(rng, command_forms, depth), depth + 1, text); break;
        case 'N': put_command_name(rng, text); break;
        default: buf_put_char(text, *form);
        }
    }
}

/* Runs a command only if it needs nothing but keys whose names start with "key". */
static bool call_if_declared(void *ctx, struct script_run *run, const struct command *command, int argc,
                             const struct bytes *argv, struct buf *reply) {
    (void)run;
    ((struct script_fixture *)ctx)->calls++;
    bool is_declared = command->scope <= SCOPE_LEND ||
                       (command->scope == SCOPE_CONN && strcmp(command->fullname, "select") != 0 &&
                        !command_queries_all_shards(command));
    struct command_keys keys;
    command_keys_init(&keys);
    if (command_keys_find(command, argc, argv, &keys))
        for (int i = 0; i < keys.count; i++)
            is_declared &= argv[keys.index[i]].len == 4 && memcmp(argv[keys.index[i]].ptr, "key", 3) == 0;
    command_keys_deinit(&keys);
    BUF_PUT_LIT(reply, "$1\r\nx\r\n");
    return is_declared;
}

Test(script_keys, a_script_with_a_proof_uses_no_other_key) {
    static const char *const keys[] = {"key1", "key2", NULL}, *const args[] = {"1", "x", "y", NULL};
    struct script_fixture fixture = {.proto = 2};
    struct script_host host = {.ctx = &fixture, .call = call_if_declared, .must_stop = fixture_must_stop};
    fixture.vm = script_vm_new(&host, "8.8.0", SIZE_MAX / 2);
    struct rng rng;
    rng_init(&rng, test_seed());
    struct buf text = {0};
    int statements = (int)test_rounds(RANDOM_STATEMENTS);
    /* A script grows by the statements with which it keeps its proof and runs to its end. */
    for (int i = 0; i < statements; i++) {
        if (i % SCRIPT_STATEMENTS == 0) {
            text.len = 0;
            BUF_PUT_LIT(&text, "local a, b = KEYS[1], KEYS[2] ");
        }
        size_t kept = text.len;
        expand(&rng, i % 2 ? "@S " : "redis.pcall(@C) ", 0, &text);
        buf_put_char(&text, '\0');
        bool has_proof = script_keys_prove(bytes_of(text.ptr, --text.len), NULL, NULL);
        if (has_proof) {
            script_fixture_run(&fixture, text.ptr, keys, args);
            cr_assert_neq(fixture.run.stop, SCRIPT_NEEDS_RETRY, "%s", text.ptr);
        }
        if (!has_proof || fixture.out.ptr[0] == '-')
            text.len = kept;
    }
    cr_expect_gt(fixture.calls, statements / 10, "only %d commands were checked", fixture.calls);
    buf_deinit(&text);
    script_fixture_close(&fixture);
}
