/* script_vm.c: compiles and runs scripts.
 *
 * Lua raises errors with longjmp, so code that can raise runs inside lua_pcall, and buffers belong to the VM.
 *
 *   I1  A VM runs at most one script at a time. A suspended run has nothing in the VM's fields or globals.
 *   I2  The memory limit (is_limited) applies only while a script is compiled or its code runs. At other times
 *       nothing raises an error: allocations do not fail and no metamethods run.
 *   I3  A script cannot catch an abort (kill or retry). The hook then raises at every instruction, redis.call fails,
 *       and the result is discarded.
 *   I4  max_bytes does not change while Lua code runs, which lib_cjson.c relies on.
 *
 * The count hook is always installed. Its interval is short, because one instruction can work on a long string. */
#include "core/script/script_vm.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/script/lua_bugs.h"
#include "core/script/lua_compat51.h"
#include "core/script/lua_internals.h"
#include "core/script/lua_messages.h"
#include "core/script/lua_numbers.h"
#include "core/script/lua_operators.h"
#include "core/script/lua_readonly.h"
#include "core/script/lua_translate.h"
#include "core/script/script_lua.h"
#include "core/script/script_variables.h"

enum { VM_REPLY_KEEP_BYTES = 64 * 1024, VM_GARBAGE_KEEP_BYTES = 128 * 1024, VM_ERROR_QUOTE_MAX = 100 };
enum { VM_HOOK_INTERVAL = 100 }; /* in instructions */

static void *vm_allocate(void *ctx, void *block, size_t old_bytes, size_t bytes) {
    struct script_vm *vm = ctx;
    if (!block)
        old_bytes = 0; /* for a new block Lua passes the object type here */
    if (bytes == 0) {
        mem_free(block);
        vm->used_bytes -= old_bytes;
        return NULL;
    }
    void *now;
    if (bytes <= old_bytes || !vm->is_limited) /* Lua assumes that shrinking succeeds */
        now = mem_realloc_uncounted(block, bytes);
    else if (vm->used_bytes + (bytes - old_bytes) - MIN_OF(vm->kept_bytes, vm->used_bytes) > vm->max_bytes)
        now = NULL;
    else
        now = block ? mem_try_realloc(block, bytes) : mem_try_alloc_uncounted(bytes);
    if (now == NULL)
        return NULL;
    vm->used_bytes += bytes - old_bytes;
    vm->run_bytes += bytes;
    return now;
}

/* The host of the VM whose code runs on this thread, or NULL. Lua passes no state to strcoll. */
static thread_local const struct script_host *vm_running_host;

void script_lua_enter(struct script_vm *vm) {
    vm->is_limited = true;
    vm_running_host = &vm->host;
}

void script_lua_leave(struct script_vm *vm) {
    vm->is_limited = false;
    vm_running_host = NULL;
}

LUA_WRAP(strcoll, int, script_vm_collate, const char *, const char *);

/* After a tie, Lua 5.4.4 skips the length of `a` in both strings. So a tie must mean equal lengths. */
ATTR_USED int script_vm_collate(const char *a, const char *b) {
    const struct script_host *host = vm_running_host;
    if (host == NULL || host->collate == NULL)
        return strcmp(a, b);
    int order = host->collate(host->ctx, a, b);
    return order != 0 || strlen(a) == strlen(b) ? order : strcmp(a, b);
}

/* `at` is NULL if a C function has done the work of many instructions (lua_compat51_run_hook). */
static void vm_hook(lua_State *L, lua_Debug *at) {
    struct script_vm *vm = script_lua_vm(L);
    if (!vm->run)
        return;
    if (vm->run->stop != SCRIPT_RUNNING)
        script_lua_stop(L, vm->run->stop);
    vm->unchecked += at != NULL ? VM_HOOK_INTERVAL : SCRIPT_HOOK_INSTRUCTIONS;
    if (LIKELY(vm->unchecked < SCRIPT_HOOK_INSTRUCTIONS &&
               (vm->host.is_due == NULL || !vm->host.is_due(vm->host.ctx))))
        return;
    vm->unchecked = 0;
    if (vm->host.must_stop(vm->host.ctx, vm->run))
        script_lua_stop(L, SCRIPT_KILLED);
}

int script_lua_stop(lua_State *L, enum script_stop why) {
    struct script_vm *vm = script_lua_vm(L);
    if (vm->run->stop == SCRIPT_RUNNING)
        vm->run->stop = why;
    lua_sethook(L, vm_hook, LUA_MASKCOUNT, 1); /* I3 */
    lua_sethook(vm->thread != NULL ? vm->thread->L : vm->L, vm_hook, LUA_MASKCOUNT, 1);
    return script_lua_fail(L, "Script killed by user with SCRIPT KILL...");
}

/* Message handler: converts the error to a table and adds the source and line of the nearest Lua frame. */
static int vm_on_error(lua_State *L) {
    lua_Debug at;
    int level = 1;
    bool has_location = lua_getstack(L, level, &at) && lua_getinfo(L, "Sl", &at);
    while (has_location && *at.what == 'C')
        has_location = lua_getstack(L, ++level, &at) && lua_getinfo(L, "Sl", &at);
    if (!lua_istable(L, 1)) {
        lua_getglobal(L, "tostring");
        lua_pushvalue(L, 1);
        lua_call(L, 1, 1);
        lua_createtable(L, 0, 3);
        lua_pushliteral(L, "ERR ");
        lua_pushvalue(L, -3);
        lua_concat(L, 2);
        lua_setfield(L, -2, "err");
        lua_replace(L, 1);
        lua_settop(L, 1);
    }
    if (has_location) {
        script_variables_note_write(L, 1);
        lua_pushstring(L, at.source);
        lua_setfield(L, 1, "source");
        lua_pushinteger(L, at.currentline);
        lua_setfield(L, 1, "line");
    }
    return 1;
}

struct script_vm *script_vm_new(const struct script_host *host, const char *version,
                                size_t memory_max_bytes) {
    struct script_vm *vm = mem_zalloc(sizeof *vm);
    vm->host = *host;
    link_init_head(&vm->idle_threads);
    vm->random = SCRIPT_RANDOM_FIRST;
    if (!host->random)
        vm->host.random = &vm->random;
    vm->max_bytes = memory_max_bytes;
    vm->L = lua_newstate(vm_allocate, vm); /* Lua aborts on an error outside of a protected call */
    must(vm->L);
    *(struct script_vm **)lua_getextraspace(vm->L) = vm; /* coroutines inherit it */
    lua_readonly_check(vm->L);
    lua_numbers_check(vm->L);
    lua_operators_check(vm->L);
    lua_messages_check(vm->L);
    lua_bugs_open(vm->L);
    lua_translate_open(vm->L);
    lua_newtable(vm->L);
    vm->no_fields = lua_readonly_hash_part(vm->L, -1);
    lua_pop(vm->L, 1);
    script_lua_open(vm, version);
    lib_cjson_get_settings(vm->L, &vm->default_settings);
    lib_cjson_get_settings(vm->L, &vm->settings);
    lua_pushcfunction(vm->L, vm_on_error);
    vm->on_error = luaL_ref(vm->L, LUA_REGISTRYINDEX);
    lua_sethook(vm->L, vm_hook, LUA_MASKCOUNT, VM_HOOK_INTERVAL);
    return vm;
}

static void vm_deinit_buffers(struct script_buffers *buffers) {
    buf_deinit(&buffers->numbers);
    buf_deinit(&buffers->reply);
    mem_free(buffers->argv);
}

static void vm_free_idle_threads(struct script_vm *vm) {
    LINK_POP_EACH (struct script_thread, thread, &vm->idle_threads, link) {
        lua_compat51_set_main(vm->L, thread->L, false);
        luaL_unref(vm->L, LUA_REGISTRYINDEX, thread->anchor);
        for (size_t i = 0; i < COUNT_OF(thread->lists); i++)
            luaL_unref(vm->L, LUA_REGISTRYINDEX, thread->lists[i]);
        vm_deinit_buffers(&thread->buffers);
        buf_deinit(&thread->cjson_own);
        mem_free(thread);
    }
}

void script_vm_free(struct script_vm *vm) {
    if (!vm)
        return;
    vm->is_retired = true;
    if (vm->suspended_count != 0)
        return;
    vm_free_idle_threads(vm);
    lua_close(vm->L);
    vm_deinit_buffers(&vm->buffers);
    buf_deinit(&vm->default_settings);
    buf_deinit(&vm->settings);
    mem_free(vm);
}

void script_vm_move(struct script_vm *vm, const struct script_host *host, size_t memory_max_bytes) {
    must(vm->run == NULL && vm->suspended_count == 0);
    vm->host = *host;
    vm->max_bytes = memory_max_bytes;
}

size_t script_vm_used_bytes(const struct script_vm *vm) {
    return vm->used_bytes;
}

size_t script_vm_run_bytes(const struct script_vm *vm) {
    return MIN_OF(vm->run_bytes, vm->used_bytes);
}

void script_lua_put_hint(lua_State *L, struct buf *error) {
    if (lua_type(L, -1) == LUA_TSTRING && strcmp(lua_tostring(L, -1), "not enough memory") == 0)
        BUF_PUT_LIT(error, "; use less, or raise script-memory-limit");
}

int script_vm_compile(struct script_vm *vm, struct bytes text, struct buf *error) {
    lua_State *L = vm->L;
    vm->is_limited = true;
    int status = lua_translate_compile(L, text, "@user_script");
    vm->is_limited = false;
    if (status == 0)
        return luaL_ref(L, LUA_REGISTRYINDEX);
    size_t len;
    const char *why = lua_tolstring(L, -1, &len);
    buf_put(error, why, len);
    script_lua_put_hint(L, error);
    lua_pop(L, 1);
    return 0;
}

void script_vm_drop(struct script_vm *vm, int function) {
    luaL_unref(vm->L, LUA_REGISTRYINDEX, function);
}

static void vm_push_list(lua_State *L, int count, const struct bytes *items) {
    lua_createtable(L, count, 0);
    for (int i = 0; i < count; i++) {
        lua_pushlstring(L, items[i].ptr, items[i].len);
        lua_rawseti(L, -2, i + 1);
    }
}

/* Appends the field of the error table at the top as text; false if it has none. */
static bool vm_put_field(lua_State *L, const char *name, struct buf *text) {
    lua_pushstring(L, name);
    lua_rawget(L, -2);
    const char *field = lua_tostring(L, -1);
    if (field)
        buf_put_bytes(text, bytes_cstr(field));
    lua_pop(L, 1);
    return field != NULL;
}

/* Replies with the uncaught error on top of the stack. */
static void vm_reply_error(struct script_vm *vm, lua_State *L, struct script_run *run) {
    struct buf *text = &vm->buffers.reply;
    buf_clear(text, VM_REPLY_KEEP_BYTES);
    if (!lua_istable(L, -1)) {
        const char *why = lua_tostring(L, -1);
        buf_printf(text, "ERR Error running script %.*s, %.*s", (int)run->name.len, run->name.ptr,
                   VM_ERROR_QUOTE_MAX, why ? why : "execution failure");
        script_lua_put_hint(L, text);
    } else {
        if (!vm_put_field(L, "err", text))
            BUF_PUT_LIT(text, "ERR unknown error");
        size_t end = text->len;
        buf_printf(text, " script: %.*s, on ", (int)run->name.len, run->name.ptr);
        bool has_location = vm_put_field(L, "source", text);
        buf_put_char(text, ':');
        has_location = vm_put_field(L, "line", text) && has_location;
        buf_put_char(text, '.');
        if (!has_location)
            text->len = end;
    }
    resp_error(run->x->out, buf_bytes(text));
}

bool script_lua_is_counted(lua_State *L) {
    if (!lua_istable(L, -1))
        return false;
    lua_pushliteral(L, "ignore_error_stats_update");
    lua_rawget(L, -2);
    bool is_counted = lua_toboolean(L, -1);
    lua_pop(L, 1);
    return is_counted;
}

/* Pops a value and assigns it to a global, bypassing the read-only view that scripts see. */
static void vm_set_global(const struct script_vm *vm, lua_State *L, const char *name) {
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->globals);
    lua_insert(L, -2);
    lua_setfield(L, -2, name);
    lua_pop(L, 1);
}

/* ---- what a run leaves behind ---- */

static void vm_apply_settings(struct script_vm *vm, const struct script_run *run) {
    if (LIKELY(vm->settings_version == run->settings_version))
        return;
    vm->settings_version = run->settings_version;
    vm->settings.len = 0;
    buf_put_bytes(&vm->settings, run->settings.len != 0 ? run->settings : buf_bytes(&vm->default_settings));
    lib_cjson_set_settings(vm->L, &vm->settings);
}

/* If the current run has changed the settings of cjson, moves them out of the VM and into the empty `own_out` (I1). */
static void vm_take_settings(struct script_vm *vm, struct buf *own_out) {
    if (vm->run->keeps_settings || LIKELY(lib_cjson_has_settings(vm->L, &vm->settings)))
        return;
    lib_cjson_get_settings(vm->L, own_out);
    lib_cjson_set_settings(vm->L, &vm->settings);
}

static void vm_find_changes(struct script_vm *vm, struct script_run *run) {
    run->has_changed_variables = run->image != NULL && !script_variables_end_call(run->image);
    vm_take_settings(vm, &run->new_settings);
    bool has_changed = run->has_changed_variables || run->new_settings.len != 0;
    if (UNLIKELY(has_changed) && run->is_attempt && run->stop == SCRIPT_RUNNING)
        run->stop = SCRIPT_NEEDS_RETRY;
}

/* ---- suspended runs ---- */

static const char *const vm_list_names[] = {"KEYS", "ARGV"};

static struct script_thread *vm_new_thread(const struct script_vm *vm) {
    struct script_thread *thread = mem_zalloc_uncounted(sizeof *thread);
    thread->L = lua_newthread(vm->L);
    thread->anchor = luaL_ref(vm->L, LUA_REGISTRYINDEX);
    lua_compat51_set_main(vm->L, thread->L, true);
    for (size_t i = 0; i < COUNT_OF(thread->lists); i++) {
        lua_pushboolean(vm->L, false);
        thread->lists[i] = luaL_ref(vm->L, LUA_REGISTRYINDEX);
    }
    return thread;
}

static struct script_thread *vm_take_thread(struct script_vm *vm) {
    struct script_thread *thread = LINK_POP(struct script_thread, &vm->idle_threads, link);
    return thread != NULL ? thread : vm_new_thread(vm);
}

static void vm_swap_buffers(struct script_vm *vm, struct script_thread *thread) {
    struct script_buffers own = thread->buffers;
    thread->buffers = vm->buffers;
    vm->buffers = own;
}

struct script_thread *script_vm_suspend(struct script_vm *vm) {
    struct script_thread *thread = vm->thread;
    must(thread != NULL);
    void *ctx;
    if (lib_get_allocator_real(vm->L, &ctx) != vm_allocate || lua_gc(vm->L, LUA_GCISRUNNING) != 1 ||
        (vm->run->image != NULL && !script_variables_are_untouched(vm->run->image)))
        return NULL;
    script_lua_leave(vm);
    lua_rawgeti(vm->L, LUA_REGISTRYINDEX, vm->globals);
    for (size_t i = 0; i < COUNT_OF(thread->lists) && !vm->run->is_function; i++) {
        lua_getfield(vm->L, -1, vm_list_names[i]);
        lua_rawseti(vm->L, LUA_REGISTRYINDEX, thread->lists[i]);
    }
    lua_pop(vm->L, 1);
    vm_take_settings(vm, &thread->cjson_own);
    thread->run = vm->run;
    thread->max_bytes = vm->max_bytes;
    thread->run_bytes = script_vm_run_bytes(vm);
    vm->kept_bytes += thread->run_bytes;
    vm_swap_buffers(vm, thread);
    vm->max_bytes = vm->limit_bytes;
    vm->run = NULL;
    vm->thread = NULL;
    vm->suspended_count++;
    return thread;
}

void script_vm_resume(struct script_vm *vm, struct script_thread *thread) {
    must(!vm->run); /* I1 */
    for (size_t i = 0; i < COUNT_OF(thread->lists) && !thread->run->is_function; i++) {
        lua_rawgeti(vm->L, LUA_REGISTRYINDEX, thread->lists[i]);
        vm_set_global(vm, vm->L, vm_list_names[i]);
        lua_pushboolean(vm->L, false);
        lua_rawseti(vm->L, LUA_REGISTRYINDEX, thread->lists[i]);
    }
    if (UNLIKELY(thread->cjson_own.len != 0))
        lib_cjson_set_settings(vm->L, &thread->cjson_own);
    thread->cjson_own.len = 0;
    vm->suspended_count--;
    vm->thread = thread;
    vm->run = thread->run;
    vm->limit_bytes = vm->max_bytes;
    vm->max_bytes = thread->max_bytes;
    vm->run_bytes = thread->run_bytes;
    vm->kept_bytes -= thread->run_bytes;
    vm_swap_buffers(vm, thread);
    script_lua_enter(vm);
}

/* ---- running ---- */

/* A full collection takes time proportional to the heap, so it runs only once the heap has doubled. */
static void vm_limit_garbage(struct script_vm *vm) {
    vm->trimmed_bytes = MIN_OF(vm->used_bytes, vm->trimmed_bytes);
    if (vm->used_bytes > 2 * vm->trimmed_bytes + VM_GARBAGE_KEEP_BYTES)
        script_vm_collect(vm);
}

/* Makes the VM idle after a run on `L`. This may free the VM. */
static void vm_end_run(struct script_vm *vm, lua_State *L) {
    lua_settop(L, 0);
    if (UNLIKELY(vm->run->stop != SCRIPT_RUNNING))
        lua_sethook(L, vm_hook, LUA_MASKCOUNT, VM_HOOK_INTERVAL);
    vm->max_bytes = vm->limit_bytes;
    vm->run = NULL;
    if (UNLIKELY(vm->run_bytes >
                 VM_GARBAGE_KEEP_BYTES)) /* or each shard would keep that of several large runs */
        vm_limit_garbage(vm);
    if (LIKELY(vm->thread == NULL))
        return;
    link_push_front(&vm->idle_threads, &vm->thread->link);
    vm->thread = NULL;
    if (vm->is_retired)
        script_vm_free(vm);
}

void script_vm_run(struct script_vm *vm, struct script_run *run, int function, int key_count,
                   const struct bytes *keys, int arg_count, const struct bytes *args) {
    lua_State *L = LIKELY(!run->may_suspend) ? vm->L : (vm->thread = vm_take_thread(vm))->L;
    must(!vm->run);          /* I1 */
    dcheck(!vm->is_limited); /* I2 */
    run->db = run->x->db;
    run->proto = SCRIPT_PROTO;
    run->repl = EFFECT_SINK_ALL;
    run->has_written = false;
    run->is_due = false;
    run->stop = SCRIPT_RUNNING;
    run->image = NULL;
    run->new_settings = (struct buf){0};
    vm->run = run;
    vm->run_bytes = 0;
    vm_apply_settings(vm, run);

    size_t held_bytes = vm->used_bytes;
    vm->limit_bytes = vm->max_bytes;
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->on_error);
    if (run->variables != 0) { /* the stack keeps the image if the library is dropped during the run */
        lua_rawgeti(L, LUA_REGISTRYINDEX, run->variables);
        run->image = lua_touserdata(L, -1);
    }
    lua_rawgeti(L, LUA_REGISTRYINDEX, function);
    vm_push_list(L, key_count, keys);
    if (!run->is_function)
        vm_set_global(vm, L, "KEYS");
    vm_push_list(L, arg_count, args);
    if (!run->is_function)
        vm_set_global(vm, L, "ARGV");
    if (vm->used_bytes > held_bytes) /* what the client has sent does not count */
        vm->max_bytes += vm->used_bytes - held_bytes;
    vm->max_bytes += run->spare_bytes;

    script_lua_enter(vm);
    int status = lua_pcall(L, run->is_function ? 2 : 0, 1, 1);
    script_lua_leave(vm);
    vm_find_changes(vm, run);
    if (LIKELY(run->stop == SCRIPT_RUNNING && status == 0)) {
        script_lua_reply(vm, L, run->x->out);
    } else if (run->stop != SCRIPT_NEEDS_RETRY) {
        if (status == 0) { /* the script was killed, but one of its coroutines caught the error */
            lua_pop(L, 1);
            script_lua_push_error(L, BYTES_LIT("ERR Script killed by user with SCRIPT KILL..."));
        }
        bool is_counted = run->stop == SCRIPT_RUNNING && script_lua_is_counted(L);
        vm_reply_error(vm, L, run);
        if (is_counted)
            exec_set_failures(run->x, 1);
    }
    vm_end_run(vm, L);
}

void script_vm_collect(struct script_vm *vm) {
    lua_pushnil(vm->L);
    vm_set_global(vm, vm->L, "KEYS");
    lua_pushnil(vm->L);
    vm_set_global(vm, vm->L, "ARGV");
    lua_gc(vm->L, LUA_GCCOLLECT);
    vm->trimmed_bytes = vm->used_bytes;
}

/* The two thresholds are apart so that scripts allocate a quarter of the limit between two collections. */
bool script_vm_set_limit(struct script_vm *vm, size_t memory_max_bytes) {
    if (UNLIKELY(vm->is_limited || vm->run != NULL))
        return true; /* I4 */
    vm->max_bytes = memory_max_bytes;
    if (LIKELY(vm->used_bytes <= memory_max_bytes / 2))
        return true;
    script_vm_collect(vm);
    return vm->used_bytes <= memory_max_bytes / 4;
}

void script_vm_trim(struct script_vm *vm) {
    if (!vm)
        return;
    must(!vm->run);
    vm_free_idle_threads(vm);
    buf_clear(&vm->buffers.reply, VM_REPLY_KEEP_BYTES);
    vm_limit_garbage(vm);
}
