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

enum { SCRIPT_COPIES_UNBOUNDED = UINT16_MAX };

/* Parses a script and tries to prove it. `names` is the rename-command mapping, or NULL.
 *
 * `copies_out`, which may be NULL, gets a bound on what the script adds after its first write, as a multiple of its own
 * arguments. Numbers, short literals and one popped element do not count. The first write is left out, because its size
 * is known before anything has changed. There is no bound without a proof, nor for a script that adds data and has a
 * loop, a function, string.rep or a command with CMD_AMPLIFIES. */
enum script_proof script_keys_prove(struct bytes text, const struct command_names *names,
                                    uint16_t *copies_out);

/* ---- for the parser (lua_translate.c), which reports each construct in source order ---- */

/* A bound on the length of a value. All zero: there is none. */
struct script_size {
    enum script_size_kind : uint8_t {
        SCRIPT_SIZE_UNKNOWN,
        SCRIPT_SIZE_BOUNDED, /* a few bytes, plus `copies` and `pops` */
        /* The remaining kinds have no bound themselves, but give values that have one. */
        SCRIPT_SIZE_ARGV,
        SCRIPT_SIZE_MATH,
        SCRIPT_SIZE_NUMERIC, /* tonumber, or a field of math */
        SCRIPT_SIZE_TOSTRING,
    } kind;
    uint16_t copies; /* of the script's arguments */
    uint16_t pops;   /* elements that the script has taken out of a key */
};

static constexpr struct script_size SCRIPT_SIZE_SHORT = {.kind = SCRIPT_SIZE_BOUNDED};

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
    bool is_list; /* the expression (a call, or `...`) yields any number of values of this kind */
    struct script_size size;
    struct bytes text; /* of a literal, as written */
};

/* A list of expressions. Initially all zero. */
struct script_values {
    size_t count;
    uint64_t key_bits; /* bit i is set if expression i is a key, for the first 64 */
    struct script_value first[2];
    struct script_value last;
    struct script_size size; /* of all together */
};

/* A proof in progress. */
struct script_keys {
    const struct command_names *names;
    size_t doubts;      /* uses not yet shown to be harmless; the proof holds if none is left at the end */
    bool follows_links; /* the script calls a command that also accesses linked keys */
    bool adds;          /* it calls a command that adds data */
    bool has_effects;   /* it has called one that writes or publishes */
    bool multiplies;    /* it has one of the constructs that leave no bound on what it adds */
    size_t size_doubts; /* uses and assignments that may have put a longer value where a bound is known */
    struct script_size added; /* after its first write */
};

/* The values of a string literal, and of `a .. b`, `a and b` or `a or b`. */
struct script_value script_keys_literal(struct bytes text);
struct script_size script_keys_join(struct script_size a, struct script_size b);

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

/* Reports `#table`, and that a value of `size` is assigned to a variable, field or element whose value was `target`. */
void script_keys_length(struct script_keys *proof, struct script_value table);
void script_keys_assign(struct script_keys *proof, struct script_value target, struct script_size size);
