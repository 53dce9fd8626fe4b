/* script_library.c: loads a function library and implements redis.register_function.
 *
 * As in Redis, a library sees only a reduced `redis` table while it loads, and the normal globals when its
 * functions run. All libraries of a VM share one empty, read-only environment whose __index is switched around
 * each load.
 *
 * Each VM has its own copy of what a library registers. Like the Lua heap, that copy is uncounted (mem.h). Otherwise a
 * library would take its share of maxmemory once for each shard. */
#include "core/script/script_library.h"

#include "core/base/mem.h"
#include "core/resp/resp_parse.h"
#include "core/script/lua_readonly.h"
#include "core/script/lua_translate.h"
#include "core/script/script_flags.h"
#include "core/script/script_lua.h"
#include "core/script/script_variables.h"

/* Registry keys of the library environment and the load-time globals. */
static const char library_env[] = "library_env";
static const char library_globals[] = "library_globals";

static const char library_bad_name[] = "Library names can only contain letters, numbers, or underscores(_) "
                                       "and must be at least one character long";

bool script_library_is_name(struct bytes name) {
    for (size_t i = 0; i < name.len; i++) {
        char c = name.ptr[i];
        bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
        if (!is_letter && !(c >= '0' && c <= '9') && c != '_')
            return false;
    }
    return name.len != 0;
}

/* ---- the first line ---- */

static bool library_options(const struct resp_parser *line, struct bytes *name_out, struct buf *error) {
    const struct bytes option = BYTES_LIT("name=");
    bool has_name = false;
    for (int i = 1; i < line->argc; i++) {
        struct bytes word = line->argv[i];
        if (word.len < option.len || !bytes_equal_nocase(bytes_of(word.ptr, option.len), option)) {
            buf_printf(error, "Invalid metadata value given: %.*s", (int)word.len, word.ptr);
            return false;
        }
        if (has_name) {
            BUF_PUT_LIT(error, "Invalid metadata value, name argument was given multiple times");
            return false;
        }
        has_name = true;
        *name_out = bytes_of(word.ptr + option.len, word.len - option.len);
    }
    if (!has_name)
        BUF_PUT_LIT(error, "Library name was not given");
    return has_name;
}

bool script_library_name(struct bytes text, struct resp_parser *parser, struct bytes *name_out,
                         size_t *skip_out, struct buf *error) {
    struct resp_limits limits = {.inline_max_bytes = text.len, .args_max = INT32_MAX, .authenticated = true};
    size_t used;
    *name_out = BYTES_NONE;
    *skip_out = 0;
    if (text.len < 2 || memcmp(text.ptr, "#!", 2) != 0) {
        BUF_PUT_LIT(error, "Missing library metadata");
        return false;
    }
    /* The line has the syntax of an inline command, including quotes. */
    if (resp_parse(parser, &limits, text, &used) != RESP_COMMAND) {
        BUF_PUT_LIT(error, "Invalid library metadata");
        return false;
    }
    *skip_out = used - 1;
    if (!library_options(parser, name_out, error))
        return false;
    if (!script_library_is_name(*name_out)) {
        buf_put_bytes(error, bytes_cstr(library_bad_name));
        return false;
    }
    struct bytes engine = bytes_of(parser->argv[0].ptr + 2, parser->argv[0].len - 2);
    if (bytes_is_word(engine, "lua"))
        return true;
    buf_printf(error, "Engine '%.*s' not found", (int)engine.len, engine.ptr);
    return false;
}

/* ---- redis.register_function ---- */

/* Stack indexes of the parsed arguments. */
enum { ARG_NAME = 1, ARG_CALLBACK, ARG_DESCRIPTION, ARG_COUNT = ARG_DESCRIPTION };

/* Reads the list of flags on top of the stack. */
static bool read_function_flags(lua_State *L, uint32_t *flags) {
    for (int i = 1;; i++) {
        lua_rawgeti(L, -1, i);
        bool is_end = lua_isnil(L, -1);
        const char *word = lua_tostring(L, -1);
        uint32_t flag = word ? script_flags_find(bytes_cstr(word)) : 0;
        lua_pop(L, 1);
        if (is_end)
            return true;
        if (!flag)
            return false;
        *flags |= flag;
    }
}

/* Parses the named argument whose value is on top of the stack. Returns NULL or an error message. */
static const char *read_named(lua_State *L, struct bytes key, uint32_t *flags) {
    static const struct {
        const char *word;
        const char *refusal;
        int place;
    } words[] = {
        {"function_name", "function_name argument given to redis.register_function must be a string",
         ARG_NAME},
        {"description", "description argument given to redis.register_function must be a string",
         ARG_DESCRIPTION},
        {"callback", "callback argument given to redis.register_function must be a function", ARG_CALLBACK},
    };
    for (size_t i = 0; i < COUNT_OF(words); i++) {
        if (!bytes_is_word(key, words[i].word))
            continue;
        bool is_right = words[i].place == ARG_CALLBACK ? lua_isfunction(L, -1) : lua_isstring(L, -1);
        if (!is_right)
            return words[i].refusal;
        lua_pushvalue(L, -1);
        lua_replace(L, 1 + words[i].place); /* index 1 still holds the argument table */
        return NULL;
    }
    if (!bytes_is_word(key, "flags"))
        return "unknown argument given to redis.register_function";
    if (!lua_istable(L, -1))
        return "flags argument to redis.register_function must be a table representing function flags";
    return read_function_flags(L, flags) ? NULL : "unknown flag given";
}

static const char *read_table(lua_State *L, uint32_t *flags) {
    if (!lua_istable(L, 1))
        return "calling redis.register_function with a single argument is only applicable to Lua table "
               "(representing named arguments).";
    lua_settop(L, 1 + ARG_COUNT);
    lua_pushnil(L);
    while (lua_next(L, 1)) {
        if (!lua_isstring(L, -2))
            return "named argument key given to redis.register_function is not a string";
        /* Converting a numeric key in place would break lua_next. */
        bool is_word = lua_type(L, -2) == LUA_TSTRING;
        const char *wrong = read_named(L, bytes_cstr(is_word ? lua_tostring(L, -2) : ""), flags);
        if (wrong)
            return wrong;
        lua_pop(L, 1);
    }
    lua_remove(L, 1);
    if (lua_isnil(L, ARG_NAME))
        return "redis.register_function must get a function name argument";
    return lua_isnil(L, ARG_CALLBACK) ? "redis.register_function must get a callback argument" : NULL;
}

static const char *read_arguments(lua_State *L, uint32_t *flags) {
    int count = lua_gettop(L);
    *flags = 0;
    if (count == 1)
        return read_table(L, flags);
    if (count != 2)
        return "wrong number of arguments to redis.register_function";
    if (!lua_isstring(L, ARG_NAME))
        return "first argument to redis.register_function must be a string";
    if (!lua_isfunction(L, ARG_CALLBACK))
        return "second argument to redis.register_function must be a function";
    lua_settop(L, ARG_COUNT);
    return NULL;
}

static const char *refusal_of_name(const struct script_library *library, struct bytes name) {
    if (!script_library_is_name(name))
        return library_bad_name;
    for (int i = 0; i < library->count; i++)
        if (bytes_equal(library->functions[i].name, name))
            return "Function already exists in the library";
    return NULL;
}

static struct bytes copy_text(struct bytes text) {
    char *copy = mem_alloc_uncounted(text.len + 1);
    memcpy(copy, text.ptr, text.len);
    return bytes_of(copy, text.len);
}

static int register_function(lua_State *L) {
    struct script_library *library = script_lua_vm(L)->loading;
    if (!library)
        return script_lua_fail(L, "redis.register_function can only be called on FUNCTION LOAD command");
    uint32_t flags;
    const char *wrong = read_arguments(L, &flags);
    struct bytes name = BYTES_NONE;
    if (!wrong) {
        name.ptr = lua_tolstring(L, ARG_NAME, &name.len);
        wrong = refusal_of_name(library, name);
    }
    if (wrong)
        return script_lua_fail(L, wrong);
    struct bytes description;
    description.ptr = lua_tolstring(L, ARG_DESCRIPTION, &description.len);
    /* One Lua string can describe many functions, so the size of the Lua heap does not bound these copies. */
    size_t text_bytes = library->text_bytes + name.len + description.len;
    if (text_bytes > script_lua_vm(L)->max_bytes)
        return script_lua_fail(
            L, "the names and descriptions are too large; shorten them, or raise script-memory-limit");
    lua_pushvalue(L, ARG_CALLBACK);
    int function = luaL_ref(L, LUA_REGISTRYINDEX);

    /* Nothing raises an error from here on. */
    library->text_bytes = text_bytes;
    int count = library->count + 1;
    library->functions =
        mem_realloc_uncounted(library->functions, (size_t)count * sizeof *library->functions);
    library->functions[library->count++] = (struct script_function){
        .name = copy_text(name),
        .description = description.ptr ? copy_text(description) : BYTES_NONE,
        .flags = flags,
        .function = function,
    };
    return 0;
}

void script_library_record(struct script_vm *vm, struct script_library *library) {
    lua_createtable(vm->L, library->count, 0);
    for (int i = 0; i < library->count; i++) {
        lua_rawgeti(vm->L, LUA_REGISTRYINDEX, library->functions[i].function);
        lua_rawseti(vm->L, -2, i + 1);
    }
    script_variables_record(vm->L);
    library->variables = luaL_ref(vm->L, LUA_REGISTRYINDEX);
}

void script_library_drop(struct script_vm *vm, struct script_library *library) {
    if (vm && library->variables != 0)
        script_vm_drop(vm, library->variables);
    for (int i = 0; i < library->count; i++) {
        struct script_function *f = &library->functions[i];
        if (vm)
            script_vm_drop(vm, f->function);
        mem_free((char *)(uintptr_t)f->name.ptr);
        mem_free((char *)(uintptr_t)f->description.ptr);
    }
    mem_free(library->functions);
    *library = (struct script_library){0};
}

/* ---- the environment ---- */

/* Gives the table on top of the stack the metatable of the globals, so that reading an absent field raises an error. */
static void library_forbid_absent(lua_State *L) {
    lua_rawgeti(L, LUA_REGISTRYINDEX, script_lua_vm(L)->globals);
    lua_getmetatable(L, -1);
    lua_setmetatable(L, -3);
    lua_pop(L, 1);
}

/* Pushes a view of {redis = {register_function, log, constants}}. */
static void library_push_globals(lua_State *L) {
    lua_createtable(L, 0, 2);
    lua_newtable(L);
    lua_getglobal(L, "redis");
    bool is_view = lua_readonly_unwrap(L, -1);
    must(is_view);
    lua_pushnil(L);
    while (lua_next(L, -2)) { /* stack: globals reduced view redis key value */
        const char *name = lua_tostring(L, -2);
        if (lua_type(L, -1) == LUA_TFUNCTION && strcmp(name, "log") != 0) {
            lua_pop(L, 1);
            continue;
        }
        lua_pushvalue(L, -2);
        lua_insert(L, -2);
        lua_rawset(L, -6);
    }
    lua_pop(L, 2);
    lua_pushcfunction(L, register_function);
    lua_setfield(L, -2, "register_function");
    library_forbid_absent(L);
    lua_pushvalue(L, -1);
    lua_setfield(L, -3, "server");
    lua_setfield(L, -2, "redis");
    library_forbid_absent(L);
    lua_readonly_wrap(L);
}

/* Pushes the library environment: a view of an empty table whose __index is the current globals. */
static void library_push_env(lua_State *L) {
    lua_getfield(L, LUA_REGISTRYINDEX, library_env);
    if (!lua_isnil(L, -1))
        return;
    lua_pop(L, 1);
    library_push_globals(L);
    lua_setfield(L, LUA_REGISTRYINDEX, library_globals);
    lua_newtable(L);
    lua_newtable(L);
    lua_setmetatable(L, -2);
    lua_readonly_wrap(L);
    lua_pushvalue(L, -1);
    lua_setfield(L, LUA_REGISTRYINDEX, library_env);
}

/* Switches libraries between the load-time and the normal globals. */
static void library_show_globals(lua_State *L, bool is_loading) {
    library_push_env(L);
    bool is_view = lua_readonly_unwrap(L, -1);
    must(is_view);
    lua_getmetatable(L, -1);
    if (is_loading)
        lua_getfield(L, LUA_REGISTRYINDEX, library_globals);
    else
        lua_pushglobaltable(L);
    lua_setfield(L, -2, "__index");
    lua_pop(L, 3);
}

/* ---- running ---- */

/* Pops the error and appends its message. */
static void library_put_failure(lua_State *L, const struct script_run *run, struct buf *error) {
    BUF_PUT_LIT(error, "Error registering functions: ");
    if (run && run->stop != SCRIPT_RUNNING) {
        BUF_PUT_LIT(error, "ERR FUNCTION LOAD timeout");
    } else if (lua_istable(L, -1)) {
        lua_getfield(L, -1, "err");
        const char *why = lua_tostring(L, -1);
        buf_put_bytes(error, bytes_cstr(why ? why : "ERR unknown error"));
        lua_pop(L, 1);
    } else {
        const char *why = lua_tostring(L, -1);
        buf_printf(error, "ERR %s", why ? why : "unknown error");
        script_lua_put_hint(L, error);
    }
    lua_pop(L, 1);
}

bool script_library_run(struct script_vm *vm, struct script_run *run, struct bytes code,
                        struct script_library *library_out, struct buf *error) {
    lua_State *L = vm->L;
    must(!vm->run && !vm->loading);
    *library_out = (struct script_library){0};
    library_show_globals(L, true);
    script_variables_watch(L);
    vm->is_limited = true;
    bool is_fine = lua_translate_compile(L, code, "@user_function") == 0;
    vm->is_limited = false;
    if (!is_fine) {
        buf_printf(error, "Error compiling function: %s", lua_tostring(L, -1));
        script_lua_put_hint(L, error);
        lua_pop(L, 1);
    } else {
        library_push_env(L);
        lua_setupvalue(L, -2, 1); /* _ENV */
        vm->run = run;
        vm->loading = library_out;
        script_lua_enter(vm);
        is_fine = lua_pcall(L, 0, 0, 0) == 0;
        script_lua_leave(vm);
        vm->loading = NULL;
        vm->run = NULL;
        if (!is_fine)
            library_put_failure(L, run, error);
    }
    library_show_globals(L, false);
    if (!is_fine)
        script_library_drop(vm, library_out);
    return is_fine;
}
