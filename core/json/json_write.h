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

/* Returns false if it has stopped early. */
bool json_write(struct json_writer *w, const struct json_value *v);

/* For a container that the caller makes up: call json_write_item before each item, with a name unless it is NULL. */
void json_write_open(struct json_writer *w, char bracket);
void json_write_item(struct json_writer *w, bool is_first, const struct bytes *name);
void json_write_close(struct json_writer *w, char bracket, bool is_empty);

/* Progress of json_write_step. Initially `open` is 0. It holds no pointers. */
struct json_write_cursor {
    unsigned open;                   /* references that have been begun */
    uint32_t at[JSON_DEPTH_MAX + 1]; /* in each of them */
};

/* Like json_write without white space, but can be called again after it has stopped. `cow` may be NULL. */
bool json_write_step(const struct json_writer *w, const struct json_value *v, const struct cow *cow,
                     struct json_write_cursor *cursor);

/* At least the length of the text without white space. O(size). Finding the digits of a double is slow, so it counts
 * with 17 unless it is whole or stored as a decimal. All else is exact. */
uint64_t json_write_bound(const struct json_value *v);
