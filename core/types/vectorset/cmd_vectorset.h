/* cmd_vectorset.h: what the handlers of vector sets share. A function that returns false has replied with an error. */
#pragma once

#include "core/handlers/cmd.h"
#include "core/types/vectorset/vectorset.h"

enum {
    CMD_VECTORSET_BREADTH_MAX = 1000000, /* the greatest EF */

    /* The steps of its task that a command runs at once, about a millisecond of work. After that, other commands may
     * run between its steps. */
    CMD_VECTORSET_FIRST_STEPS = 32,
};

/* Outputs the set of an open key, or NULL if the key is missing. */
bool cmd_vectorset_get(struct key_view *kv, struct vectorset **set_out) ATTR_MUST_USE;

/* Opens argv[1] for reading, and outputs its set, or NULL if the key is missing. */
bool cmd_vectorset_open(struct exec *x, struct vectorset **set_out) ATTR_MUST_USE;

struct cmd_vectorset_input {
    float *components; /* owned; release with mem_free */
    uint32_t count;
    uint32_t reduced; /* the dimension after REDUCE, or 0 */
    int end;          /* index of the next argument */
};

/* Parses "FP32 blob" or "VALUES count value..." from argv[2] on, and "REDUCE dimension" before it if `can_reduce`. */
bool cmd_vectorset_parse_input(struct exec *x, bool can_reduce,
                               struct cmd_vectorset_input *input_out) ATTR_MUST_USE;

/* Gives the input as a vector of the set. Replies with an error and returns NULL if its dimension is neither the set's
 * nor that of its projection, or if it is not finite. */
struct vector *cmd_vectorset_new_vector(struct exec *x, const struct vectorset *set,
                                        const struct cmd_vectorset_input *input);

void cmd_vectorset_reply_dimension(struct exec *x, const struct vectorset *set, uint32_t count);
void cmd_vectorset_reply_input_dimension(struct exec *x, const struct vectorset *set, uint32_t count);

/* Parses argv[i] as an integer from `min` to `max`. */
bool cmd_vectorset_parse_int(struct exec *x, int i, int64_t min, int64_t max, const struct reply_err *err,
                             int64_t *value_out) ATTR_MUST_USE;

/* The score of a distance, from 1 for the same direction to 0 for the opposite one. */
static inline double cmd_vectorset_score(float distance) {
    return 1 - (double)distance / 2;
}

void cmd_vectorset_reply_attribute(struct resp_out *out, const struct vectorset_element *element);
