/* vectorset_filter.h: the FILTER expressions of VSIM, which test the top-level members of a JSON attribute.
 *
 * The syntax and its meaning are in vectorset_filter.c. Source: the replies of Redis 8.8.0. Not thread-safe. */
#pragma once

#include "core/vector/hnsw_search.h"

enum {
    VECTORSET_FILTER_BYTES_MAX = 1 << 20,
    VECTORSET_FILTER_TERMS_MAX = 4096, /* operands and operators; a list is one operand */
};

struct vectorset_filter;

struct vectorset_filter_error {
    bool is_too_long;
    struct bytes near; /* for a syntax error: the text from there on, or all of it */
};

/* Gives the compiled expression, or NULL. */
struct vectorset_filter *vectorset_filter_new(struct bytes text, struct vectorset_filter_error *error_out);

/* True once there was no memory for a list or a text. Verdicts are meaningless from then on. */
bool vectorset_filter_has_failed(const struct vectorset_filter *filter);

/* NULL is allowed. */
void vectorset_filter_free(struct vectorset_filter *filter);

/* Accepts the attribute, which may be any text, if it has all members that the expression names, and the expression is
 * true. When the budget's allowance is used up, the result may be HNSW_UNDECIDED; then call again with the same
 * attribute. It can pause only between operators. Parsing the attribute, and each operator, takes time linear in its
 * input. */
enum hnsw_verdict vectorset_filter_matches(struct vectorset_filter *filter, struct bytes attribute,
                                           struct budget *budget);
