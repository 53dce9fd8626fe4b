/* script_keys.h: proves that a script uses only its declared keys.
 *
 * A script that may use an undeclared key of another shard needs an undo log and delays later commands until it ends.
 * So does one that may change the settings of cjson, or whose TIME must not exceed that of a later script. Scripts
 * with a proof skip both, so a proof must never be wrong. Thread: any.
 *
 * A script with a proof cannot be retried, so a wrong verdict would change its result. Without proofs, a short script
 * would take more instructions, and could wait for all locked keys of its shard instead of its own. */
#pragma once

#include "core/base/bytes.h"

#include <stdint.h>

struct command_names;

/* Whether every command that a script can run takes its keys from KEYS, in the current database. */
enum script_proof {
    SCRIPT_PROOF_NONE,          /* not proved, or the text is not valid Lua */
    SCRIPT_PROOF_WITHOUT_LINKS, /* holds while there are no linked keys (core/exec/key_links.h) */
    SCRIPT_PROOF_FULL,
};

/* Parses a script and tries to prove it. `names` is the rename-command mapping, or NULL.
 *
 * A script *adds little* if it has a proof, and either calls no command that adds data, or stores only the arguments of
 * its first write: it has no loop, function, string.rep or command with CMD_AMPLIFIES, and adds nothing after a write
 * or message. Their size is therefore known before it has changed anything. `adds_little_out` may be NULL. */
enum script_proof script_keys_prove(struct bytes text, const struct command_names *names,
                                    bool *adds_little_out);

/* ---- for the parser (lua_translate.c), which reports each construct in source order ---- */

/* What is known about the value of an expression. All zero: it is harmless, and nothing else is known. */
struct script_value {
    enum script_value_kind {
        SCRIPT_VALUE_OTHER,
        SCRIPT_VALUE_STRING, /* a literal */
        SCRIPT_VALUE_KEY,    /* an element of KEYS, or nil */
        SCRIPT_VALUE_UNPACK,
        SCRIPT_VALUE_PAIRS, /* the function pairs or ipairs */
        /* The remaining kinds give access to KEYS, to commands or to settings, so each use must be justified (I1 in
         * script_keys.c). */
        SCRIPT_VALUE_KEYS,
        SCRIPT_VALUE_KEYS_ITERATOR,
        SCRIPT_VALUE_CJSON,
        SCRIPT_VALUE_REDIS,
        SCRIPT_VALUE_CALL, /* redis.call or redis.pcall */
    } kind;
    bool is_list;      /* the expression (a call, or `...`) yields any number of values of this kind */
    struct bytes text; /* of a literal, as written */
};

/* A list of expressions. Initially all zero. */
struct script_values {
    size_t count;
    uint64_t key_bits; /* bit i is set if expression i is a key, for the first 64 */
    struct script_value first[2];
    struct script_value last;
};

/* A proof in progress. */
struct script_keys {
    const struct command_names *names;
    size_t doubts;      /* uses not yet shown to be harmless; the proof holds if none is left at the end */
    bool follows_links; /* the script calls a command that also accesses linked keys */
    bool adds;          /* it calls a command that adds data */
    bool has_effects;   /* it has called one that writes or publishes */
    bool multiplies;    /* it has one of the constructs that keep it from adding little */
};

void script_keys_append(struct script_values *values, struct script_value value);

/* The value that the variable at `position`, counted from 0, gets from `local ... = values` or `for ... in values`. */
struct script_value script_keys_local(const struct script_values *values, size_t position);
struct script_value script_keys_loop_variable(struct script_keys *proof, const struct script_values *values,
                                              size_t position);

/* The values of `name`, `table.name`, `table[...]` and `function(arguments)`. */
struct script_value script_keys_global(struct script_keys *proof, struct bytes name);
struct script_value script_keys_field(struct script_keys *proof, struct script_value table,
                                      struct bytes name);
struct script_value script_keys_index(struct script_keys *proof, struct script_value table);
struct script_value script_keys_call(struct script_keys *proof, struct script_value function,
                                     const struct script_values *arguments);

/* Reports the name of a field or method. */
void script_keys_member(struct script_keys *proof, struct bytes name);

/* Reports `#table`, and an assignment to a variable, field or element whose value was `target`. */
void script_keys_length(struct script_keys *proof, struct script_value table);
void script_keys_assign(struct script_keys *proof, struct script_value target);
