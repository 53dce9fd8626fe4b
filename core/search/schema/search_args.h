/* search_args.h: reads the arguments of FT.* commands from left to right, with RediSearch's errors. Thread: any. */
#pragma once

#include "core/base/min_max.h"
#include "core/search/text/search_text.h"

/* The arguments that are left, borrowed. */
struct search_args {
    const struct bytes *at;
    int count;
    struct buf *why;
};

/* For "%.*s": a client's text in an error, cut to a sensible length. */
#define SEARCH_SHOWN(text) (int)MIN_OF((text).len, 256), ((text).len != 0 ? (text).ptr : "")

/* These fail with false. */
bool search_fail(struct buf *why, const char *format, ...) ATTR_PRINTF(2, 3);
bool search_fail_unsupported(struct buf *why, const char *feature);

/* Fails because of the next argument, in the list `name` that begins at `first`. */
bool search_args_fail_unknown(const struct search_args *args, const struct bytes *first, const char *name);

/* The name of a property without its "@", if it has one. */
struct bytes search_args_property(struct bytes text);

/* Takes the next argument, which must exist. */
struct bytes search_args_take(struct search_args *args);

/* Takes the next argument if it is `word`, in any case. */
bool search_args_accept(struct search_args *args, const char *word);

/* Each takes the value of the option `name`, or fails with false. */
bool search_args_text(struct search_args *args, const char *name, struct bytes *text_out);
bool search_args_int(struct search_args *args, const char *name, int64_t min, int64_t max,
                     int64_t *value_out);
bool search_args_double(struct search_args *args, const char *name, double min, double max,
                        double *value_out);

/* The position of the value in `words`, which ends with NULL. */
bool search_args_choice(struct search_args *args, const char *name, const char *const *words,
                        unsigned *nth_out);

/* A count, and as many arguments. */
bool search_args_list(struct search_args *args, const char *name, struct search_args *list_out);

/* The value of LANGUAGE. Fails with the error `unknown` if Redis does not know it either. */
bool search_args_language(struct search_args *args, const char *unknown,
                          const struct search_language **language_out);
