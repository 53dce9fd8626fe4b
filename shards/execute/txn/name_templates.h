/* name_templates.h: learns how a script builds the names of its undeclared keys from its arguments.
 *
 * A *template* is a prefix and a suffix, with a set of *inputs* that go between them. An input is an element of KEYS or
 * ARGV, or the empty text. So `'tag:' .. ARGV[i]` for eight values of i is one template, and a constant is another.
 *
 * Inputs are guessed from the names that one call has used. An input is *confirmed* if the next call uses its name too,
 * and dropped as soon as a call does not. Only confirmed inputs predict a name. Not thread-safe. */
#pragma once

#include "core/base/dynarray.h"

enum {
    NAME_TEMPLATES_MAX = 16,
    NAME_TEMPLATES_TEXT_BYTES = 70,   /* the most for a prefix and its suffix */
    NAME_TEMPLATES_INPUT_BYTES = 512, /* a longer argument counts as absent */
};

/* The arguments of one call: KEYS, and then ARGV. Only the first 15 and 48 of them are inputs. */
struct name_inputs {
    const struct bytes *words;
    unsigned key_count, arg_count;
};

/* Private. */
struct name_template {
    uint64_t inputs, confirmed; /* one bit for each input */
    uint64_t matched;           /* the inputs whose names the current call has used */
    uint8_t prefix_len, suffix_len;
    char text[NAME_TEMPLATES_TEXT_BYTES];
};

/* Initially all zero. Free it with DYNARRAY_DEINIT. */
struct name_templates DYNARRAY(struct name_template);

enum name_match { NAME_UNKNOWN, NAME_GUESSED, NAME_PREDICTED };

/* To learn from a call, pass each name that it has used to name_templates_match, and then call name_templates_end_call.
 * After that, its unknown names may be passed to name_templates_guess. */
enum name_match name_templates_match(struct name_templates *all, const struct name_inputs *inputs,
                                     struct bytes name);
void name_templates_end_call(struct name_templates *all, const struct name_inputs *inputs);
void name_templates_guess(struct name_templates *all, const struct name_inputs *inputs, struct bytes name);

/* Calls on_name for each name that the call is expected to use. The name is valid until on_name returns. */
void name_templates_predict(const struct name_templates *all, const struct name_inputs *inputs,
                            void (*on_name)(void *ctx, struct bytes name), void *ctx);
