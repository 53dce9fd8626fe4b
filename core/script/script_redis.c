/* script_redis.c: the `redis` table of scripts. It is also available as `server`, as in Valkey.
 *
 * redis.call is the hot path: its arguments are views into Lua's own strings, which the stack keeps alive; only
 * numbers need a text made for them. The reply goes into the VM's buffer and from there into Lua. */
#include "core/base/digest/sha1.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/command/command_names.h"
#include "core/script/script_lua.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    NUMBER_TEXT_MAX = NUM_DOUBLE_SHORT_MAX,
    REPLY_KEEP_BYTES = 64 * 1024,
    NUMBERS_KEEP_BYTES = 4096,
    LOG_WARNING_LEVEL = 3,
};

/* Whole numbers up to this size are written as integers, as in Redis 8.8. */
static const double PLAIN_NUMBER_MAX = 0x1p62;

/* One string can be passed many times, so the arguments of a call can be far larger than the Lua heap. */
static const char too_long[] = "the arguments are too large; pass less, or raise script-memory-limit";

int script_lua_fail(lua_State *L, const char *text) {
    lua_pushliteral(L, "ERR ");
    lua_pushstring(L, text);
    lua_concat(L, 2);
    lua_createtable(L, 0, 3);
    lua_insert(L, -2);
    lua_setfield(L, -2, "err");
    return lua_error(L);
}

/* Pushes {err = "ERR <text>"}. If `raises` (redis.call) it raises the table, and otherwise (redis.pcall) it returns
 * it. */
static int refuse(lua_State *L, const char *text, bool raises) {
    char line[128];
    snprintf(line, sizeof line, "ERR %s", text);
    script_lua_push_error(L, bytes_cstr(line));
    return raises ? lua_error(L) : 1;
}

/* Rejects a command and counts the error now, so that it is not counted again as the script's reply. */
static int refuse_command(lua_State *L, const struct command *command, const char *text, bool raises) {
    const struct script_host *host = &script_lua_vm(L)->host;
    char line[128];
    snprintf(line, sizeof line, "ERR %s", text);
    if (host->refused)
        host->refused(host->ctx, command, bytes_cstr(line));
    script_lua_push_error(L, bytes_cstr(line));
    lua_pushboolean(L, 1);
    lua_setfield(L, -2, "ignore_error_stats_update");
    return raises ? lua_error(L) : 1;
}

static size_t number_text(char *text, double number) {
    if (fabs(number) <= PLAIN_NUMBER_MAX && number == (double)(int64_t)number)
        return num_from_int(text, (int64_t)number);
    if (isnan(number))
        return (size_t)snprintf(text, NUMBER_TEXT_MAX, "%g", number); /* keeps the sign */
    return num_from_double(text, number);
}

/* Fills vm->buffers.argv with views of the arguments on the stack. Returns NULL or an error message. */
static const char *take_arguments(struct script_vm *vm, lua_State *L, int argc) {
    if (argc == 0)
        return "Please specify at least one argument for this redis lib call";
    if (UNLIKELY(argc > vm->buffers.argv_cap)) {
        vm->buffers.argv_cap = 2 * argc;
        vm->buffers.argv =
            mem_realloc(vm->buffers.argv, (size_t)vm->buffers.argv_cap * sizeof *vm->buffers.argv);
    }
    buf_clear(&vm->buffers.numbers, NUMBERS_KEEP_BYTES);
    size_t bytes = 0;
    for (int i = 0; i < argc; i++) {
        switch (lua_type(L, i + 1)) {
        case LUA_TSTRING: {
            struct bytes *arg = &vm->buffers.argv[i];
            arg->ptr = lua_tolstring(L, i + 1, &arg->len);
            bytes += arg->len;
            break;
        }
        case LUA_TNUMBER: {
            /* Reserve space for all remaining numbers at once, so that the buffer does not move. */
            if (vm->buffers.numbers.len == 0)
                (void)buf_room(&vm->buffers.numbers, (size_t)(argc - i) * NUMBER_TEXT_MAX);
            char *text = buf_room(&vm->buffers.numbers, NUMBER_TEXT_MAX);
            size_t len = number_text(text, lua_tonumber(L, i + 1));
            vm->buffers.argv[i] = bytes_of(text, len);
            buf_commit(&vm->buffers.numbers, len);
            break;
        }
        default: return "Lua redis lib command arguments must be strings or integers";
        }
    }
    return bytes <= vm->max_bytes ? NULL : too_long;
}

/* DEBUG SET-DISABLE-DENY-SCRIPTS allows every command that MULTI allows, except connection commands and
 * those that would enter or free the running VM. */
static bool is_denied(const struct script_run *run, const struct command *command) {
    if (LIKELY(!(command->flags & CMD_NOSCRIPT)))
        return false;
    return !run->x->engine->is_script_denial_off || (command->flags & CMD_NO_MULTI) ||
           command->scope == SCOPE_CONN || command->scope == SCOPE_MULTI || command->group == GROUP_SCRIPTING;
}

/* Returns the error message if scripts may not call the command, else NULL. */
static const char *rejection_reason(const struct script_run *run, const struct command *command, int argc) {
    if (!command)
        return "Unknown Redis command called from script";
    if (!command_arity_ok(command, argc))
        return "Wrong number of args calling Redis command from script";
    if (is_denied(run, command))
        return "This Redis command is not allowed from script";
    if (run->is_read_only && (command->flags & (CMD_WRITE | CMD_MAY_REPLICATE)))
        return "Write commands are not allowed from read-only scripts.";
    return NULL;
}

static int call_command(lua_State *L, bool raises) {
    struct script_vm *vm = script_lua_vm(L);
    struct script_run *run = vm->run;
    if (UNLIKELY(!run))
        return refuse(L, "redis.call/pcall can only be called inside a script invocation", true);
    if (UNLIKELY(run->stop != SCRIPT_RUNNING))
        return script_lua_stop(L, run->stop);
    int argc = lua_gettop(L);
    const char *refusal = take_arguments(vm, L, argc);
    if (UNLIKELY(refusal != NULL))
        return refuse(L, refusal, raises);
    const struct command *command = command_names_find(vm->run->x->engine->names, argc, vm->buffers.argv);
    refusal = rejection_reason(run, command, argc);
    if (UNLIKELY(refusal != NULL))
        return refuse_command(L, command, refusal, raises);

    buf_clear(&vm->buffers.reply, REPLY_KEEP_BYTES);
    if (UNLIKELY(!vm->host.call(vm->host.ctx, run, command, argc, vm->buffers.argv, &vm->buffers.reply)))
        return script_lua_stop(L, SCRIPT_NEEDS_RETRY);
    if (UNLIKELY(run->is_due)) {
        run->is_due = false;
        if (vm->host.must_stop(vm->host.ctx, run))
            return script_lua_stop(L, SCRIPT_KILLED);
    }
    lua_settop(L, 0);
    script_lua_push_reply(L, buf_bytes(&vm->buffers.reply));
    if (raises && vm->buffers.reply.ptr[0] == RESP_FAILURE)
        return lua_error(L);
    return 1;
}

static int redis_call(lua_State *L) {
    return call_command(L, true);
}

static int redis_pcall(lua_State *L) {
    return call_command(L, false);
}

static int redis_sha1hex(lua_State *L) {
    if (lua_gettop(L) != 1)
        return script_lua_fail(L, "wrong number of arguments");
    char hex[SHA1_HEX_BYTES];
    size_t len = 0;
    const char *text = lua_tolstring(L, 1, &len); /* NULL for a table: Redis takes that as empty */
    sha1_hex(bytes_of(text, len), hex);
    lua_pushlstring(L, hex, sizeof hex);
    return 1;
}

static bool has_one_string(lua_State *L) {
    return lua_gettop(L) == 1 && lua_type(L, 1) == LUA_TSTRING;
}

static int redis_status_reply(lua_State *L) {
    if (!has_one_string(L))
        return refuse(L, "wrong number or type of arguments", false);
    lua_createtable(L, 0, 1);
    lua_pushvalue(L, 1);
    lua_setfield(L, -2, "ok");
    return 1;
}

/* redis.error_reply(text) returns {err = text}. As in Redis, the text ends at its first NUL, a leading '-' and the line
 * breaks around the message are removed, and a single word gets the code "ERR". */
static int redis_error_reply(lua_State *L) {
    if (!has_one_string(L))
        return refuse(L, "wrong number or type of arguments", false);
    const char *text = lua_tostring(L, 1);
    text += *text == '-';
    const char *space = strchr(text, ' ');
    const char *message = space ? space + 1 : text;
    message += strspn(message, "\r\n");
    size_t len = strlen(message);
    while (len > 0 && (message[len - 1] == '\r' || message[len - 1] == '\n'))
        len--;
    lua_createtable(L, 0, 1);
    if (space)
        lua_pushlstring(L, text, (size_t)(space - text));
    else
        lua_pushliteral(L, "ERR");
    lua_pushliteral(L, " ");
    lua_pushlstring(L, message, len);
    lua_concat(L, 3);
    lua_setfield(L, -2, "err");
    return 1;
}

static int redis_log(lua_State *L) {
    struct script_vm *vm = script_lua_vm(L);
    int argc = lua_gettop(L);
    if (argc < 2)
        return script_lua_fail(L, "redis.log() requires two arguments or more.");
    if (!lua_isnumber(L, 1))
        return script_lua_fail(L, "First argument must be a number (log level).");
    lua_Number level = lua_tonumber(L, 1);
    if (!(level > -1 && level < LOG_WARNING_LEVEL + 1))
        return script_lua_fail(L, "Invalid log level.");
    buf_clear(&vm->buffers.reply, REPLY_KEEP_BYTES);
    for (int i = 2; i <= argc; i++) {
        size_t len;
        const char *text = lua_tolstring(L, i, &len);
        if (!text)
            continue;
        if (vm->buffers.reply.len + len > vm->max_bytes)
            return script_lua_fail(L, too_long);
        if (i > 2)
            buf_put_char(&vm->buffers.reply, ' ');
        buf_put(&vm->buffers.reply, text, len);
    }
    if (vm->run) /* without a run, this is a reload of a library that logged when it was validated */
        vm->host.log(vm->host.ctx, (int)level, buf_bytes(&vm->buffers.reply));
    return 0;
}

static int redis_setresp(lua_State *L) {
    struct script_vm *vm = script_lua_vm(L);
    if (!vm->run)
        return script_lua_fail(L, "redis.setresp can only be called inside a script invocation");
    if (lua_gettop(L) != 1)
        return script_lua_fail(L, "redis.setresp() requires one argument.");
    lua_Number proto = lua_tonumber(L, 1);
    if (!(proto >= 2 && proto < 4))
        return script_lua_fail(L, "RESP version must be 2 or 3.");
    vm->run->proto = (uint8_t)proto;
    return 0;
}

static int redis_set_repl(lua_State *L) {
    struct script_vm *vm = script_lua_vm(L);
    if (!vm->run)
        return script_lua_fail(L, "redis.set_repl can only be called inside a script invocation");
    if (lua_gettop(L) != 1)
        return script_lua_fail(L, "redis.set_repl() requires one argument.");
    lua_Number flags = lua_tonumber(L, 1);
    if (!(flags > -1 && flags < EFFECT_SINK_ALL + 1))
        return script_lua_fail(
            L, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
    vm->run->repl = (uint8_t)flags;
    return 0;
}

static int redis_acl_check_cmd(lua_State *L) {
    struct script_vm *vm = script_lua_vm(L);
    if (!vm->run)
        return script_lua_fail(L, "redis.acl_check_cmd can only be called inside a script invocation");
    int argc = lua_gettop(L);
    const char *refusal = take_arguments(vm, L, argc);
    if (refusal)
        return refuse(L, refusal, true);
    const struct command *command = command_names_find(vm->run->x->engine->names, argc, vm->buffers.argv);
    if (!command)
        return script_lua_fail(L, "Invalid command passed to redis.acl_check_cmd()");
    lua_pushboolean(L, vm->host.may_call(vm->host.ctx, vm->run, command, argc, vm->buffers.argv));
    return 1;
}

/* A no-op: scripts are always replicated by effects. */
static int redis_replicate_commands(lua_State *L) {
    lua_pushboolean(L, 1);
    return 1;
}

/* A no-op: there is no debugger. */
static int redis_breakpoint(lua_State *L) {
    lua_pushboolean(L, 0);
    return 1;
}

static int redis_debug(lua_State *L) {
    (void)L;
    return 0;
}

static const luaL_Reg redis_functions[] = {
    {"call", redis_call},
    {"pcall", redis_pcall},
    {"sha1hex", redis_sha1hex},
    {"error_reply", redis_error_reply},
    {"status_reply", redis_status_reply},
    {"log", redis_log},
    {"setresp", redis_setresp},
    {"set_repl", redis_set_repl},
    {"acl_check_cmd", redis_acl_check_cmd},
    {"replicate_commands", redis_replicate_commands},
    {"breakpoint", redis_breakpoint},
    {"debug", redis_debug},
};

static const struct {
    const char *name;
    int value;
} redis_constants[] = {
    {"LOG_DEBUG", 0},
    {"LOG_VERBOSE", 1},
    {"LOG_NOTICE", 2},
    {"LOG_WARNING", LOG_WARNING_LEVEL},
    {"REPL_NONE", 0},
    {"REPL_AOF", EFFECT_SINK_AOF},
    {"REPL_SLAVE", EFFECT_SINK_REPLICAS},
    {"REPL_REPLICA", EFFECT_SINK_REPLICAS},
    {"REPL_ALL", EFFECT_SINK_ALL},
};

/* "7.4.0" as 0x00070400. */
static int version_number(const char *version) {
    long number = 0;
    char *at = (char *)(uintptr_t)version;
    for (int i = 0; i < 3; i++) {
        number = number << 8 | (strtol(at, &at, 10) & 0xFF);
        at += *at == '.';
    }
    return (int)number;
}

void script_lua_open_redis(lua_State *L, const char *version) {
    lua_newtable(L);
    for (size_t i = 0; i < COUNT_OF(redis_functions); i++) {
        lua_pushcfunction(L, redis_functions[i].func);
        lua_setfield(L, -2, redis_functions[i].name);
    }
    for (size_t i = 0; i < COUNT_OF(redis_constants); i++) {
        lua_pushinteger(L, redis_constants[i].value);
        lua_setfield(L, -2, redis_constants[i].name);
    }
    lua_pushstring(L, version);
    lua_setfield(L, -2, "REDIS_VERSION");
    lua_pushinteger(L, version_number(version));
    lua_setfield(L, -2, "REDIS_VERSION_NUM");
}
