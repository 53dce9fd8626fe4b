/* json_write.h: writes stored values as text, in the form of RedisJSON 8.8.
 *
 * A double always has a point or an exponent, and parses back to itself. The exponent is used from 1e16 up and below
 * 1e-5. Only quotes, backslashes and control characters are escaped. Thread: the document's. */
#pragma once

#include "core/json/json_value.h"

enum { JSON_WRITE_EXPANSION_MAX = 6 }; /* text for one byte of a packed value: "false," or "\u0000" */

/* The white space of formatted text. */
struct json_format {
    struct bytes indent; /* once for each level */
    struct bytes newline;
    struct bytes space; /* after a name */
};

struct json_writer {
    struct buf *out;
    size_t len_max;                   /* writing stops soon after out->len has reached it */
    const struct json_format *format; /* NULL: no white space */
    unsigned level;                   /* of indentation */
};

/* Appends the text of `v`. Returns false if it has stopped early at len_max. */
bool json_write(struct json_writer *w, const struct json_value *v);

struct json_matches;

/* Appends the matches of a path as an array. Returns false if it has stopped early at len_max. */
bool json_write_matches(struct json_writer *w, const struct json_matches *matches);

/* These write a container that is not a stored value, such as the array of a path's matches. Call json_write_item
 * before each item; `name` is NULL in an array. */
void json_write_open(struct json_writer *w, char bracket);
void json_write_item(struct json_writer *w, bool is_first, const struct bytes *name);
void json_write_close(struct json_writer *w, char bracket, bool is_empty);

/* Progress of json_write_step. Initially `open` is 0. It holds no pointers. */
struct json_write_cursor {
    unsigned open;                   /* the references that have been begun but not ended */
    uint32_t at[JSON_DEPTH_MAX + 1]; /* for each open reference, its next item or byte */
};

/* Like json_write without white space, but can be called again after it has stopped. `cow` may be NULL. */
bool json_write_step(const struct json_writer *w, const struct json_value *v, const struct cow *cow,
                     struct json_write_cursor *cursor);

/* An upper bound on the length of the text without white space. O(size). Finding the digits of a double is slow, so a
 * double counts as 17 digits unless it is whole or stored as a decimal. All other values count exactly. */
uint64_t json_write_bound(const struct json_value *v);
