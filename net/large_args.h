/* large_args.h: receives the large arguments of one command into blobs, which can become stored values.
 *
 * In the query buffer an empty argument stands for each of them, so the command can be parsed again if it has to wait.
 * A blob is at most LARGE_ARGS_GROWTH times as large as the bytes received for it, so a length header reserves
 * nothing. Owned by the connection. */
#pragma once

#include "core/base/blob.h"
#include "core/base/dynarray.h"
#include "core/resp/resp_parse.h"

enum { LARGE_ARGS_MIN_BYTES = 32 << 10, LARGE_ARGS_GROWTH = 32 };

struct large_args {
    struct blob_list blobs; /* the arguments that are complete */
    /* The index and length of each large argument. */
    struct DYNARRAY(struct resp_pending_arg) places;
    size_t bytes;         /* bytes received for all arguments */
    struct blob *partial; /* the argument being received; NULL before its first byte */
    size_t partial_bytes; /* bytes received for `partial` */
    size_t missing_bytes; /* bytes of `partial` and its CR LF still to come; 0: none is being received */
};

void large_args_free(struct large_args *args);

/* Starts receiving an argument. Creates *args if it is NULL. */
void large_args_begin(struct large_args **args, struct resp_pending_arg place);

/* Consumes up to missing_bytes from the front of *data, which may be at large_args_room already. Returns false when
 * out of memory. */
bool large_args_feed(struct large_args *args, struct bytes *data) ATTR_MUST_USE;

/* Where the next *bytes_out bytes belong, valid until large_args_feed; NULL if there is no such place yet. */
char *large_args_room(const struct large_args *args, size_t *bytes_out);

/* Replaces the empty placeholders in the parsed command. */
void large_args_resolve(const struct large_args *args, struct bytes *argv);
