/* script_lua.h: VM internals, private to core/script.
 *
 * To add a library, write lib_<name>.c with `int lib_<name>_open(lua_State *L)`, which pushes its table and
 * returns 1, and add a row to SCRIPT_LIBS. Numbers are doubles (lua_numbers.h). Allocate only userdata or
 * VM-owned buffers, because Lua errors unwind with longjmp. */
#pragma once

#include "core/base/link.h"
#include "core/script/lib.h"
#include "core/script/script_vm.h"

#include <lauxlib.h>
#include <lua.h>

/* Libraries besides Lua's own: X(global name, opener). */
#define SCRIPT_LIBS(X)                                                                                       \
    X("math", lua_math_open)                                                                                 \
    X("cjson", lib_cjson_open)                                                                               \
    X("cmsgpack", lib_cmsgpack_open)                                                                         \
    X("struct", lib_struct_open)                                                                             \
    X("bit", lib_bit_open)

/* Buffers for the current redis.call. They are not on the C stack, so that a Lua error cannot leak them. */
struct script_buffers {
    struct bytes *argv;
    int argv_cap;
    struct buf numbers; /* the texts of numeric arguments */
    struct buf reply;
};

/* A Lua thread for runs that may be suspended. The main thread stays free, because the VM itself uses its stack. */
struct script_thread {
    lua_State *L;
    int anchor;       /* registry reference of `L` */
    int lists[2];     /* registry references that hold KEYS and ARGV while the run is suspended */
    struct link link; /* in script_vm.idle_threads */
    struct buf
        cjson_own; /* while the run is suspended: the settings of cjson, if it has changed them; else empty */
    /* The fields of the VM while the run is suspended. At other times `buffers` has spare ones. */
    struct script_run *run;
    size_t max_bytes, run_bytes;
    struct script_buffers buffers;
};

struct script_vm {
    lua_State *L;
    struct script_thread *thread; /* of the current run; NULL: it uses `L` */
    struct link idle_threads;
    unsigned suspended_count;
    bool is_retired; /* script_vm_free has been called */
    struct script_host host;
    struct script_run *run; /* NULL: no script is running */
    /* Gets what redis.register_function registers; NULL: no library is loading. */
    struct script_library *loading;
    const void *no_fields; /* the address that all empty hash parts share (lua_readonly_hash_part) */
    size_t used_bytes;     /* size of the Lua heap */
    size_t run_bytes;      /* all that the current run has allocated, even if it has been freed since */
    size_t trimmed_bytes;  /* the lowest used_bytes between two runs since the last full collection */
    size_t max_bytes;      /* includes what the current run may use beyond limit_bytes */
    size_t limit_bytes;    /* max_bytes between two runs; valid during a run */
    size_t kept_bytes;     /* the run_bytes of the suspended runs, which do not count towards max_bytes */
    bool is_limited;       /* true while a script is compiled or runs: only then may an allocation fail */
    int globals;     /* registry reference of the real globals table; scripts see a read-only view of it */
    int on_error;    /* registry reference of the message handler */
    int unchecked;   /* instructions since the last call of must_stop */
    uint64_t random; /* the state of math.random if the host supplies none */
    struct script_buffers buffers;
    struct buf default_settings; /* of cjson */
    struct buf settings;         /* those that cjson has between runs */
    uint64_t settings_version;
};

/* The interpreter that L belongs to. */
static inline struct script_vm *script_lua_vm(lua_State *L) {
    return *(struct script_vm **)lua_getextraspace(L);
}

/* Call when the VM begins and ceases to run Lua code on this thread. Sets vm->is_limited. */
void script_lua_enter(struct script_vm *vm);
void script_lua_leave(struct script_vm *vm);

/* Pushes {err = text}; `text` starts with the error code. */
void script_lua_push_error(lua_State *L, struct bytes text);

/* Raises the Lua error {err = "ERR <text>"}. */
int script_lua_fail(lua_State *L, const char *text);

/* If the error on top of the stack is Lua's "not enough memory", appends the name of the limit to `error`. */
void script_lua_put_hint(lua_State *L, struct buf *error);

/* Pushes the well-formed RESP reply at the start of `data` as a Lua value. Returns its length in bytes. */
size_t script_lua_push_reply(lua_State *L, struct bytes data);

/* True if the top of the stack is a command error that the statistics already include. */
bool script_lua_is_counted(lua_State *L);

/* Writes the value at the top of the stack as a reply, and pops it. */
void script_lua_reply(struct script_vm *vm, lua_State *L, struct resp_out *out);

/* Aborts the run: raises an error now and at every further instruction. */
int script_lua_stop(lua_State *L, enum script_stop why);

/* Builds the global environment and makes it read-only. */
void script_lua_open(struct script_vm *vm, const char *version);

/* Pushes the `redis` table. */
void script_lua_open_redis(lua_State *L, const char *version);
