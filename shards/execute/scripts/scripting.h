/* scripting.h: runs scripts on a shard: its Lua VM, its script cache and redis.call.
 *
 * The VM is created on first use. The EVAL commands are ordinary handlers (cmd_eval.c), routed to the owner of the
 * declared keys or run on lent keys. A script that needs another key borrows it (txn_borrow.h), or is rolled back and
 * retried (txn_retry.h). The caller holds the shard's baton. */
#pragma once

#include "shards/execute/scripts/script_busy.h"
#include "shards/execute/scripts/script_cache.h"
#include "shards/execute/scripts/script_wait.h"
#include "shards/request/slots/slot_check.h"

struct fiber;
struct shard;

/* The state of the running script. */
struct scripting_run {
    const struct scripting_call *call; /* NULL: no script is running */
    struct slot_check_script slots;    /* in cluster mode */
    size_t effect_bytes_before;        /* unpropagated effects at its first write */
    bool is_full;                      /* memory was beyond maxmemory when it began */
};

struct scripting {
    struct script_vm *vm; /* created on first use */
    struct script_cache cache;
    struct script_busy busy;
    struct script_wait wait;
    struct scripting_run run;
    unsigned flushes; /* last seen value of store->flushes */
};

/* Returns the shard's scripting state, creating the VM if needed. It replaces an idle VM that keeps too much memory
 * (script_vm_set_limit), which invalidates the entries of the script cache. */
struct scripting *scripting_of(struct shard *shard);
void scripting_deinit(struct shard *shard);

/* Frees the VM's garbage, and the VM itself after a SCRIPT FLUSH. Must not be called while a script runs. */
void scripting_tick(struct shard *shard);

/* When scripting_tick is next due (features.def). */
int64_t scripting_due_ms(const struct shard *shard);

/* The value of script-memory-limit in force, in bytes. By default, a run may exceed it while more memory is free. */
size_t scripting_memory_limit(const struct config *config);

/* resp_client.limit_bytes of shard->script_client: the largest reply that redis.call may get. */
size_t scripting_reply_limit(const struct resp_client *client);

/* Gives a new VM whose redis.call runs on this shard. */
struct script_vm *scripting_new_vm(struct shard *shard);

/* Lets an idle VM of any shard run on this one, with the present script-memory-limit. */
void scripting_move_vm(struct shard *shard, struct script_vm *vm);

/* True if the script, or with NULL a function, would run under an undo log if this command called it. */
bool scripting_is_attempt(const struct exec *x, const struct script_text *text);

/* What to run, and with which KEYS and ARGV. All pointers are borrowed. */
struct scripting_call {
    struct script_vm *vm; /* NULL: the call needs all shards, so its attempt fails at once */
    int function;         /* in `vm` */
    int key_count;
    const struct bytes *keys;
    int arg_count;
    const struct bytes *args;
    struct script_text *text; /* NULL: a function */
};

/* Parses `<command> <name> <numkeys> key ... arg ...`. Returns false after writing an error if numkeys is invalid;
 * `not_a_number` is the error for a non-integer. */
bool scripting_read_keys(struct exec *x, struct scripting_call *call_out,
                         struct bytes not_a_number) ATTR_MUST_USE;

/* Runs a script or function after the same checks as Redis. Either writes exactly one reply or sets x->needs_retry. */
void scripting_run(struct shard *shard, struct script_run *run, const struct scripting_call *call);

/* txn_borrow_options.suspend and script_bytes */
bool scripting_suspend(struct shard *shard, struct fiber *fiber);
size_t scripting_run_bytes(const struct shard *shard);

/* What routing needs to know about a command. All zero if it is not a script, or unless txn_retry_is_possible. */
struct scripting_plan {
    /* If the script may need a retry, or continues a seeded math.random, the number that identifies it in
     * escalations.h; else 0. The connection's later commands must wait for such a script. */
    uint64_t retry_subject;
    struct bytes first_key; /* empty if the script declares no keys */
    bool may_be_long;       /* the script is not known to be fast */
    bool
        has_undo_log; /* the script is certain to run with one, so it may be tried without its declared keys */
    bool needs_all_shards; /* a function of a library with state (functions.h) */
    bool is_missing;       /* EVALSHA or SCRIPT EXISTS of a script that is not loaded */
};

struct scripting_plan scripting_plan(struct shard *shard, const struct command *command, int argc,
                                     const struct bytes *argv);

/* True if the command is known to use only the keys that its arguments name. */
bool scripting_is_declared(struct shard *shard, const struct command *command, const struct bytes *argv);

/* The command's flags (enum command_flag). If it runs a script or function with flags, CMD_WRITE, CMD_DENYOOM and
 * CMD_STALE follow those, as in Redis. */
uint32_t scripting_command_flags(struct shard *shard, const struct command *command,
                                 const struct bytes *argv);

/* True if the command may write or be propagated. False for scripts and functions flagged no-writes. */
bool scripting_may_write(struct shard *shard, const struct command *command, const struct bytes *argv);

/* True if the command runs a script or function that may publish (script_store_may_publish). Compiles nothing, so the
 * command need not be admitted. */
bool scripting_may_publish(struct shard *shard, const struct command *command, int argc,
                           const struct bytes *argv);

/* True if the command must wait for the connection's earlier replies: it names an unknown script, which an EVAL in
 * flight may yet load. */
bool scripting_must_wait(struct shard *shard, const struct command *command, int argc,
                         const struct bytes *argv);
