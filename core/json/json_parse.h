/* json_parse.h: reads JSON text (RFC 8259) as a series of tokens, without building a tree.
 *
 * The text must be exactly one value in UTF-8. A surrogate escape needs its partner. Integers that fit 64 bits are
 * exact; any other number becomes the nearest double, and must be finite. Thread: any. */
#pragma once

#include "core/base/buf.h"

enum { JSON_DEPTH_MAX = 128 }; /* arrays and objects inside each other */

enum json_token_kind {
    JSON_TOKEN_NULL,
    JSON_TOKEN_FALSE,
    JSON_TOKEN_TRUE,
    JSON_TOKEN_INT,
    JSON_TOKEN_UINT, /* above INT64_MAX */
    JSON_TOKEN_DOUBLE,
    JSON_TOKEN_STRING,
    JSON_TOKEN_NAME, /* of the member whose value follows */
    JSON_TOKEN_ARRAY,
    JSON_TOKEN_OBJECT,
    JSON_TOKEN_END, /* of the innermost array or object */
};

struct json_token {
    enum json_token_kind kind;
    bool is_plain;     /* a string or name that is known to need no escapes */
    unsigned depth;    /* the containers around the token: 0 for the root and its end */
    struct bytes text; /* a decoded string or name, or a number as written; valid during the callback */
    int64_t integer;   /* of JSON_TOKEN_INT; cast it for JSON_TOKEN_UINT */
    double number;     /* set for integers as well as doubles */
};

/* Returns false to stop the parse. */
typedef bool json_on_token(void *ctx, const struct json_token *token);

enum json_parsed { JSON_PARSED, JSON_STOPPED, JSON_INVALID };

/* Calls `on_token` for each token as it is found, so some tokens may precede the result JSON_INVALID. With that result,
 * the reason and its line and column are appended to `why`, unless that is NULL. */
enum json_parsed json_parse(struct bytes text, json_on_token *on_token, void *ctx, struct buf *why);
