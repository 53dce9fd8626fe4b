/* script_vm.h: a sandboxed Lua VM that runs scripts and functions.
 *
 * Clients write scripts for Redis, which embeds a patched Lua 5.1. Basalt links an unmodified Lua 5.4, so the VM
 * restores the semantics of 5.1 and adds the libraries of Redis. Scripts are untrusted: they must not change what later
 * scripts see, exhaust the memory, or make themselves impossible to kill. The VM executes no commands itself. It passes
 * them to a struct script_host, which shards/execute/scripts implements.
 *
 * Example: EVAL "return redis.call('INCRBY', KEYS[1], 7 % 4)" 1 hits
 *
 *   script_vm_compile   rewrites `7 % 4` for Lua 5.4 (lua_translate.c), compiles, and returns a handle
 *   script_vm_run       sets KEYS = {"hits"} and ARGV = {}, and calls the handle's function
 *     redis.call        makes the arguments INCRBY hits 3 (script_redis.c)
 *       host.call       executes the command and appends ":3\r\n"
 *     redis.call        returns that reply as the Lua number 3 (script_reply.c)
 *   script_vm_run       writes the script's result to the client as ":3\r\n"
 *
 * The caller maps SHA-1 digests to handles. This header exposes no Lua types. script_vm.c lists the invariants.
 *
 * A run that waits inside host.call can be *suspended*, so that others can use the VM meanwhile. It keeps its C stack,
 * so the caller runs it on a fiber.
 *
 * Thread: one at a time, normally the shard's. Not reentrant. */
#pragma once

#include "core/base/buf.h"
#include "core/command/command.h"
#include "core/exec/exec.h"

struct script_vm;
struct script_run;
struct script_thread;
struct script_variables;

enum {
    SCRIPT_PROTO = 2,                  /* RESP version of replies until redis.setresp */
    SCRIPT_HOOK_INSTRUCTIONS = 100000, /* the most instructions between two calls of must_stop */
};

/* The parts of a state of math.random, and its value on a new Redis server. */
static constexpr uint64_t SCRIPT_RANDOM_BITS = (UINT64_C(1) << 48) - 1;
static constexpr uint64_t SCRIPT_RANDOM_IS_SEEDED = UINT64_C(1) << 62; /* it stems from math.randomseed */
static constexpr uint64_t SCRIPT_RANDOM_IS_SET = UINT64_C(1) << 63;    /* so that no state is 0 */
static constexpr uint64_t SCRIPT_RANDOM_FIRST = SCRIPT_RANDOM_IS_SET | 0x1234ABCD330E;

/* Flags from a script's shebang line or from redis.register_function. */
enum script_flag {
    SCRIPT_NO_WRITES = 1 << 0,
    SCRIPT_ALLOW_OOM = 1 << 1,
    SCRIPT_ALLOW_STALE = 1 << 2,
    SCRIPT_NO_CLUSTER = 1 << 3,
    SCRIPT_ALLOW_CROSS_SLOT = 1 << 4,
    SCRIPT_HAS_FLAGS = 1 << 5, /* flags were declared, so missing ones are enforced */
};

/* Why a run was aborted. The result of an aborted script is discarded. */
enum script_stop {
    SCRIPT_RUNNING,
    SCRIPT_KILLED,      /* must_stop returned true */
    SCRIPT_NEEDS_RETRY, /* the host must start the script again; see script_host.call and script_run.is_attempt */
};

/* One execution of a script or function. The caller owns it and sets the first group of fields. */
struct script_run {
    struct exec *x;     /* the calling command: gets the reply and gives the initial database */
    struct bytes name;  /* SHA or function name, for messages */
    uint32_t flags;     /* enum script_flag */
    bool is_function;   /* keys and arguments are its parameters instead of KEYS and ARGV */
    bool is_read_only;  /* commands that write are refused */
    size_t spare_bytes; /* what this run may use beyond the VM's memory limit */
    bool may_suspend;   /* the host may call script_vm_suspend */
    /* The run may be rolled back, which the VM cannot do. So if it changes the variables or the settings, it ends with
     * SCRIPT_NEEDS_RETRY, unless it has been killed. */
    bool is_attempt;
    int variables;         /* script_library.variables, to be compared after the run; 0: none */
    struct bytes settings; /* of cjson: the new_settings of an earlier run in any VM; empty: the defaults */
    uint64_t settings_version; /* differs whenever `settings` does; 0 for the defaults */
    bool keeps_settings;       /* the script is known not to change them */

    /* script_vm_run initializes the remaining fields. */
    int db;           /* the script's current database, which SELECT changes */
    uint8_t proto;    /* RESP version of the replies to its commands: set by redis.setresp */
    uint8_t repl;     /* enum effect_sink: set by redis.set_repl */
    bool has_written; /* set by the host after a write command */
    bool is_due;      /* set by the host after slow commands: call must_stop now */
    enum script_stop stop;
    struct script_variables *image; /* what `variables` names */
    bool has_changed_variables;
    struct buf
        new_settings; /* given to the caller if the run has changed them; else empty. The VM does not keep them. */
};

/* The callbacks through which a script reaches the server. Each gets `ctx` as its first argument. */
struct script_host {
    void *ctx;
    uint64_t *random;                   /* state of math.random; NULL: the VM has its own */
    uint64_t (*take_random)(void *ctx); /* gives the state to continue from while *random is 0 */
    /* Runs a command whose name, arity and script permission were checked. Appends exactly one reply in
     * run->proto and updates run->db. Returns false if the script must be started again; the run then
     * aborts with SCRIPT_NEEDS_RETRY. */
    bool (*call)(void *ctx, struct script_run *run, const struct command *command, int argc,
                 const struct bytes *argv, struct buf *reply);
    /* The ACL check of redis.acl_check_cmd. */
    bool (*may_call)(void *ctx, struct script_run *run, const struct command *command, int argc,
                     const struct bytes *argv);
    /* Orders two strings for `<` and table.sort, like strcoll. NULL: like strcmp. */
    int (*collate)(void *ctx, const char *a, const char *b);
    /* A line for the server's log; level 0 (debug) to 3 (warning). */
    void (*log)(void *ctx, int level, struct bytes text);
    /* Called every SCRIPT_HOOK_INSTRUCTIONS instructions, when is_due says so, and after a command that set
     * run->is_due. Returning true aborts the run, with SCRIPT_KILLED unless the host has set run->stop. */
    bool (*must_stop)(void *ctx, struct script_run *run);
    /* True if so much time has passed that must_stop should be called early. One instruction can be slow, such as the
     * comparison of two long strings. Called very often, so it must be cheap. May be NULL. */
    bool (*is_due)(void *ctx);
    /* Counts an error that no handler produced: a rejected command, or (command == NULL) an unknown command or
     * the script's own error. May be NULL. */
    void (*refused)(void *ctx, const struct command *command, struct bytes error);
};

/* Gives a new VM and copies `host`. `version` becomes redis.REDIS_VERSION. memory_max_bytes limits the Lua
 * heap ("not enough memory") and, separately, the arguments of one call and the size of the script's reply. A run may
 * exceed it by the size of its keys and arguments. */
struct script_vm *script_vm_new(const struct script_host *host, const char *version, size_t memory_max_bytes);

/* Frees the VM, or leaves that to the last of its suspended runs. `vm` may be NULL. */
void script_vm_free(struct script_vm *vm);

/* Changes memory_max_bytes, and makes sure that half of it is free for the next run. Returns false if the VM keeps too
 * much for that, in compiled code or the constants of libraries. The caller then replaces the VM. Does nothing while a
 * script runs. */
bool script_vm_set_limit(struct script_vm *vm, size_t memory_max_bytes) ATTR_MUST_USE;

/* Gives an idle VM another host, which must have `random`, and another memory_max_bytes, however much it keeps. */
void script_vm_move(struct script_vm *vm, const struct script_host *host, size_t memory_max_bytes);

/* Compiles source from which the shebang was removed. Returns a function handle, or 0 after appending Lua's
 * message to `error`. */
int script_vm_compile(struct script_vm *vm, struct bytes text, struct buf *error);

/* Releases a function handle. */
void script_vm_drop(struct script_vm *vm, int function);

/* Runs a function and writes exactly one reply to run->x->out, or none if it aborts with SCRIPT_NEEDS_RETRY.
 * Copies keys and arguments. */
void script_vm_run(struct script_vm *vm, struct script_run *run, int function, int key_count,
                   const struct bytes *keys, int arg_count, const struct bytes *args);

/* From inside host.call: makes the VM free for other runs, and gives what script_vm_resume needs. Returns NULL if that
 * is not possible, because the run has written to the variables, or Lua is in the middle of a
 * collection or a pinned call (lua_stack.h). */
struct script_thread *script_vm_suspend(struct script_vm *vm);

/* Takes the thread and makes its run the current one again. No other script may be running. */
void script_vm_resume(struct script_vm *vm, struct script_thread *thread);

/* Frees large leftovers of finished runs, which Lua would collect only when a later run allocates as much again. Call
 * periodically, between runs. `vm` may be NULL. */
void script_vm_trim(struct script_vm *vm);

/* Frees all garbage, in time proportional to the heap. No script may be running. */
void script_vm_collect(struct script_vm *vm);

/* Size of the Lua heap in bytes. */
size_t script_vm_used_bytes(const struct script_vm *vm);

/* An upper bound on the part of that heap that the current run has allocated and still uses. */
size_t script_vm_run_bytes(const struct script_vm *vm);
