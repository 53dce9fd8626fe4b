/* Fuzz target: an untrusted script or function library in the server's sandbox, with a real engine behind
 * redis.call. Each run must produce one reply and leave the shared Lua state unchanged.
 *
 * Most byte mutations cause syntax errors, so half of the mutations operate on Lua tokens.
 *
 * This is also the target for the commands of the bundled types: their arguments, label filters, LOADCHUNK, and with
 * RESP3 the FORMAT of JSON replies. Its corpus has scripts for each. */
#include "core/base/rng.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/clients.h"
#include "core/resp/resp_parse.h"
#include "core/resp/resp_read.h"
#include "core/script/lua_readonly.h"
#include "core/script/script_flags.h"
#include "core/script/script_keys.h"
#include "core/script/script_library.h"
#include "core/script/script_lua.h"
#include "shards/runtime/server.h"
#include "shards/server/lifecycle/dispatch.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t max_size, unsigned seed);
/* Weak, because replay.c does not mutate. */
__attribute__((weak)) size_t LLVMFuzzerMutate(uint8_t *data, size_t size, size_t max_size);

enum {
    FUZZ_MEMORY_MAX = 4 * 1024 * 1024,
    FUZZ_DATA_MAX = 16 * 1024 * 1024,
    FUZZ_VALUE_MAX = 256 * 1024,
    FUZZ_HOOKS_MAX = 20, /* each is SCRIPT_HOOK_INSTRUCTIONS */
    FUZZ_CALLS_MAX = 300,
    FUZZ_TABLES_MAX = 64,
    FUZZ_START_MS = 1000000,
};

/* ---- script host ---- */

struct fuzz_server {
    struct config config;
    struct engine engine;
    struct script_vm *vm;
    int calls;
    int hooks;
};

/* Only key commands can run without shards/. */
static bool fuzz_runs(const struct command *command) {
    return command->scope <= SCOPE_LEND && command->group != GROUP_SCRIPTING;
}

static bool fuzz_call(void *ctx, struct script_run *run, const struct command *command, int argc,
                      const struct bytes *argv, struct buf *reply) {
    struct fuzz_server *server = ctx;
    struct resp_out out;
    resp_out_init(&out, reply, run->proto);
    run->is_due = ++server->calls > FUZZ_CALLS_MAX;
    if (!fuzz_runs(command) || engine_dataset_bytes(&server->engine) > FUZZ_DATA_MAX) {
        resp_error(&out, BYTES_LIT("ERR not here"));
        return true;
    }
    struct exec x = {
        .engine = &server->engine,
        .command = command,
        .argc = argc,
        .argv = argv,
        .out = &out,
        .db = run->db,
        .is_nested = true,
    };
    exec_run(&x);
    must(resp_reply_skip(buf_bytes(reply)) == reply->len);
    return true;
}

static bool fuzz_may_call(void *ctx, struct script_run *run, const struct command *command, int argc,
                          const struct bytes *argv) {
    (void)ctx, (void)run, (void)argv;
    return command->id % 2 == argc % 2;
}

static void fuzz_log(void *ctx, int level, struct bytes text) {
    (void)ctx, (void)text;
    must(level >= 0 && level <= 3);
}

static bool fuzz_must_stop(void *ctx, struct script_run *run) {
    (void)run;
    struct fuzz_server *server = ctx;
    return server->calls > FUZZ_CALLS_MAX || ++server->hooks > FUZZ_HOOKS_MAX;
}

static void fuzz_open(struct fuzz_server *server) {
    struct script_host host = {
        .ctx = server,
        .call = fuzz_call,
        .may_call = fuzz_may_call,
        .log = fuzz_log,
        .must_stop = fuzz_must_stop,
    };
    *server = (struct fuzz_server){0};
    config_init_defaults(&server->config);
    config_clients_mut(&server->config)->proto_max_bulk_len = FUZZ_VALUE_MAX;
    config_basalt_mut(&server->config)->probabilistic_max_bytes = FUZZ_VALUE_MAX;
    engine_init(&server->engine, &server->config, 1, 0, 1, dispatch_handlers());
    engine_set_clock(&server->engine, (int64_t)FUZZ_START_MS * 1000);
    server->vm = script_vm_new(&host, "7.4.0", FUZZ_MEMORY_MAX);
}

static void fuzz_close(struct fuzz_server *server) {
    script_vm_free(server->vm);
    engine_deinit(&server->engine);
    config_deinit(&server->config);
}

/* ---- running ---- */

/* Runs a function, which must produce one reply and must not request a retry. */
static void fuzz_run(struct fuzz_server *server, int function, bool is_function, struct buf *reply) {
    const struct bytes keys[] = {BYTES_LIT("key"), BYTES_LIT("other")};
    const struct bytes args[] = {BYTES_LIT("1"), BYTES_LIT("field"), BYTES_LIT("-2.5")};
    struct resp_out out;
    buf_clear(reply, SIZE_MAX);
    resp_out_init(&out, reply, 2 + is_function);
    struct exec x = {.engine = &server->engine, .out = &out};
    struct script_run run = {.x = &x, .name = BYTES_LIT("sha"), .is_function = is_function};
    server->calls = 0;
    server->hooks = 0;
    script_vm_run(server->vm, &run, function, COUNT_OF(keys), keys, COUNT_OF(args), args);
    buf_deinit(&run.new_settings);
    must(run.stop != SCRIPT_NEEDS_RETRY);
    must(resp_reply_skip(buf_bytes(reply)) == reply->len);
}

static void fuzz_script(struct fuzz_server *server, struct bytes text, struct buf *reply) {
    uint32_t flags;
    size_t skip;
    (void)script_keys_prove(text, NULL, NULL);
    if (!script_flags_read(text, &flags, &skip, reply))
        return;
    int function = script_vm_compile(server->vm, bytes_of(text.ptr + skip, text.len - skip), reply);
    if (!function)
        return;
    fuzz_run(server, function, false, reply);
    script_vm_drop(server->vm, function);
}

static void fuzz_library(struct fuzz_server *server, struct bytes text, struct buf *reply) {
    struct resp_parser line;
    struct bytes name;
    size_t skip;
    resp_parser_init(&line);
    bool is_named = script_library_name(text, &line, &name, &skip, reply);
    resp_parser_deinit(&line);
    struct script_library library;
    struct script_run run = {0};
    server->hooks = 0;
    if (!is_named ||
        !script_library_run(server->vm, &run, bytes_of(text.ptr + skip, text.len - skip), &library, reply))
        return;
    for (int i = 0; i < library.count; i++)
        fuzz_run(server, library.functions[i].function, true, reply);
    script_library_drop(server->vm, &library);
}

/* ---- digest of the shared Lua state ---- */

struct state_digest {
    const void *tables[FUZZ_TABLES_MAX];
    int count;
    uint64_t sum;
};

static void state_mix(struct state_digest *digest, uint64_t value) {
    digest->sum = (digest->sum ^ value) * 0x9E3779B97F4A7C15U;
    digest->sum ^= digest->sum >> 29;
}

static void state_hash_value(struct state_digest *digest, lua_State *L);

/* Hashes the table on top of the stack, except KEYS and ARGV, which change with each run. */
static void state_hash_table(struct state_digest *digest, lua_State *L) {
    lua_pushnil(L);
    while (lua_next(L, -2)) {
        const char *name = lua_type(L, -2) == LUA_TSTRING ? lua_tostring(L, -2) : "";
        if (strcmp(name, "KEYS") != 0 && strcmp(name, "ARGV") != 0) {
            state_hash_value(digest, L);
            lua_pushvalue(L, -2);
            state_hash_value(digest, L);
            lua_pop(L, 1);
        }
        lua_pop(L, 1);
    }
}

/* Hashes the value on top of the stack and everything reachable from it. */
static void state_hash_value(struct state_digest *digest, lua_State *L) {
    const void *at = lua_topointer(L, -1);
    double number = lua_tonumber(L, -1) + lua_toboolean(L, -1);
    uint64_t bits;
    must(lua_checkstack(L, 8));
    memcpy(&bits, &number, sizeof bits);
    state_mix(digest, at ? (uintptr_t)at : bits);
    if (lua_type(L, -1) != LUA_TTABLE)
        return;
    for (int i = 0; i < digest->count; i++)
        if (digest->tables[i] == at)
            return;
    must(digest->count < FUZZ_TABLES_MAX);
    digest->tables[digest->count++] = at;
    state_hash_table(digest, L);
    if (lua_getmetatable(L, -1)) {
        state_hash_value(digest, L);
        lua_pop(L, 1);
    }
}

static uint64_t state_hash(const struct script_vm *vm) {
    struct state_digest digest = {.count = 0};
    lua_State *L = vm->L;
    must(lua_gettop(L) == 0);
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->globals);
    state_hash_value(&digest, L);
    lua_pushglobaltable(L);
    state_hash_value(&digest, L);
    lua_pushliteral(L, "");
    must(lua_getmetatable(L, -1));
    state_hash_value(&digest, L);
    lua_settop(L, 0);
    return digest.sum;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    const struct bytes library = BYTES_LIT("#!lua name");
    struct bytes text = bytes_of(data, size);
    struct fuzz_server server;
    struct buf reply;
    buf_init(&reply);
    fuzz_open(&server);
    fuzz_script(&server, BYTES_LIT("return 1"), &reply);
    uint64_t sum = state_hash(server.vm);
    if (size > library.len && memcmp(data, library.ptr, library.len) == 0)
        fuzz_library(&server, text, &reply);
    else
        fuzz_script(&server, text, &reply);
    must(state_hash(server.vm) == sum);
    fuzz_script(&server, BYTES_LIT("collectgarbage() return #KEYS + #ARGV"), &reply);
    must(bytes_equal(buf_bytes(&reply), BYTES_LIT(":5\r\n")));
    fuzz_close(&server);
    buf_deinit(&reply);
    return 0;
}

/* ---- mutations ---- */

static const char *const fuzz_tokens[] = {
    "and ",
    "break ",
    "do ",
    "else ",
    "elseif ",
    "end ",
    "false ",
    "for ",
    "function ",
    "goto ",
    "if ",
    "in ",
    "local ",
    "nil ",
    "not ",
    "or ",
    "repeat ",
    "return ",
    "then ",
    "true ",
    "until ",
    "while ",
    "()",
    "{}",
    "[",
    "]",
    "==",
    "~=",
    "..",
    "...",
    "//",
    ">>",
    "::",
    "#",
    "=",
    ",",
    ";",
    "-",
    "0",
    "1",
    "-1",
    "2^31",
    "2^53",
    "1e308",
    "0/0",
    "''",
    "'a'",
    "[==[",
    "]==]",
    "--[[",
    "KEYS",
    "ARGV",
    "_G",
    "_ENV",
    "redis.call(",
    "pcall(",
    "setmetatable({}, ",
    "getmetatable(",
    "__index",
    "__newindex",
    "__gc",
    "__close",
    "<close>",
    "coroutine.wrap(",
    "string.rep(",
    "collectgarbage()",
    "unpack(",
    "loadstring(",
};

static bool is_name_char(uint8_t c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '.';
}

/* Returns a random token: a dotted name or one character. Empty at the end of the text. */
static struct bytes pick_token(const uint8_t *data, size_t size, struct rng *rng) {
    size_t begin = rng_below(rng, size + 1);
    size_t end = begin;
    while (begin > 0 && begin < size && is_name_char(data[begin]) && is_name_char(data[begin - 1]))
        begin--;
    while (end < size && is_name_char(data[end]))
        end++;
    if (end == begin && end < size)
        end++;
    return bytes_of(data + begin, end - begin);
}

/* Replaces, inserts or removes a token. New tokens come from the input or the dictionary. */
size_t LLVMFuzzerCustomMutator(uint8_t *data, size_t size, size_t max_size, unsigned seed) {
    enum { REPLACE, INSERT, REMOVE, MUTATION_COUNT, COPY_MAX = 256 };
    struct rng rng;
    rng_init(&rng, seed);
    if (rng_below(&rng, 2) == 0)
        return LLVMFuzzerMutate(data, size, max_size);
    unsigned mutation = (unsigned)rng_below(&rng, MUTATION_COUNT);
    struct bytes old = pick_token(data, size, &rng);
    struct bytes other = pick_token(data, size, &rng);
    if (rng_below(&rng, 2) == 0)
        other = bytes_cstr(fuzz_tokens[rng_below(&rng, COUNT_OF(fuzz_tokens))]);
    char copy[COPY_MAX];
    size_t len = mutation == REMOVE ? 0 : other.len;
    size_t removed = mutation == INSERT ? 0 : old.len;
    if (len > sizeof copy || size - removed + len > max_size || size - removed + len == 0)
        return size;
    memcpy(copy, other.ptr, len);
    size_t at = (size_t)((const uint8_t *)old.ptr - data);
    memmove(data + at + len, data + at + removed, size - at - removed);
    memcpy(data + at, copy, len);
    return size - removed + len;
}
