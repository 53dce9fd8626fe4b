/* scripting.h: a shard's scripts: its interpreter, what it has compiled, and how a script's commands run.
 *
 * The interpreter is made when the first script comes. EVAL and its kin are handlers like any other (cmd_eval.c): the
 * router brings them to the shard that owns all declared keys, or lends the keys of several shards to the
 * coordinator. A script that then wants something else cannot go on there; it is given up and run again over all
 * shards. */
#pragma once

#include "shards/scripting/script_busy.h"
#include "shards/scripting/script_cache.h"

struct shard;

struct scripting {
    struct script_vm *vm; /* NULL: no script has come yet */
    struct script_cache cache;
    struct script_busy busy;
    unsigned flushes; /* store->flushes when the interpreter was made, or later */
    bool is_full;     /* memory was beyond maxmemory when the running script began */
};

/* The shard's scripts, with an interpreter. */
struct scripting *scripting_of(struct shard *shard);
void scripting_deinit(struct shard *shard);

/* Gives the interpreter up if there was a SCRIPT FLUSH, and with it the memory that scripts have left in it. Not
 * while a script runs. */
void scripting_tick(struct shard *shard);

/* Gives another interpreter through which the shard's commands can be reached. */
struct script_vm *scripting_new_vm(struct shard *shard);

struct scripting_call {
    struct script_vm *vm;
    int function; /* there */
    int key_count;
    const struct bytes *keys;
    int arg_count;
    const struct bytes *args;
    struct script_text *text; /* NULL: a function */
};

/* Reads `<command> <name> <number of keys> key ... argument ...` into the call. Writes the error and returns false
 * where the number does not fit; `not_a_number` is the text for one that is none. */
bool scripting_read_keys(struct exec *x, struct scripting_call *call_out,
                         struct bytes not_a_number) ATTR_MUST_USE;

/* Runs a script or function, after the checks that Redis makes before. Exactly one reply is written, or
 * x->needs_global_txn is set: false then, and also when it wanted more keys than can be reached here, and could not be
 * taken back any more. */
bool scripting_run(struct shard *shard, struct script_run *run, const struct scripting_call *call);

/* What a request for a script means for the router. */
enum scripting_scope {
    SCRIPTING_DECLARED, /* it touches the keys it names; a command like any other, or none of ours */
    /* it may have to be run again as all shards: nothing of its connection may be routed behind it */
    SCRIPTING_MAY_RETRY,
    SCRIPTING_GLOBAL, /* it is known to need all shards */
};

/* *may_be_long_out (may be NULL): the script is not known to be quick. */
enum scripting_scope scripting_scope(struct shard *shard, const struct command *command, int argc,
                                     const struct bytes *argv, bool *may_be_long_out);

/* Does the command use the keys that its arguments name, and no others? False also where nobody knows. */
bool scripting_is_declared(struct shard *shard, const struct command *command, const struct bytes *argv);

/* May the command change data, or have it changed elsewhere? Scripts and functions that say "no-writes" may not. */
bool scripting_may_write(struct shard *shard, const struct command *command, const struct bytes *argv);

/* Must the command wait until all older ones of its connection have been answered? Which scripts there are is one
 * fact for all shards, known at once; commands that change or ask it must not overtake those on their way. */
bool scripting_must_wait(struct shard *shard, const struct command *command, int argc,
                         const struct bytes *argv);
