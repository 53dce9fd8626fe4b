/* json.h: the entries of JSON documents, and reading their input. The documents themselves are in core/json. */
#pragma once

#include "core/json/json_build.h"
#include "core/value/entry.h"

/* Gives an entry that takes the document. */
struct entry *json_new(struct bytes key, struct json_doc doc);

/* Borrows the entry's document. After a change, pass it to json_set_doc. */
struct json_doc json_doc_of(const struct entry *e, uint64_t seed);

/* Does not free the previous document. */
void json_set_doc(struct entry *e, struct json_doc doc);

/* Passes on the tokens of RedisJSON's encoding 4, as json_parse does. Returns false if it is invalid or stopped. */
bool json_cbor_parse(struct bytes input, json_on_token *on_token, void *ctx);

/* A binary floating-point format of the option FPHA. */
struct json_float_type {
    const char *name;
    int precision;    /* bits of the significand */
    int exponent_min; /* of a normal number, as frexp reports it */
    int exponent_max;
};

/* NULL if there is none of that name. */
const struct json_float_type *json_float_find(struct bytes name);

/* Rounds the numbers at the start of each array, and passes all tokens on to `build`. */
struct json_float_filter {
    const struct json_float_type *type;
    struct json_build *build;
    bool is_in_run; /* all items of the current array so far were numbers; initially false */
};

/* A json_on_token for a struct json_float_filter. It stops at a number that is too large for the type. */
bool json_float_add(void *filter, const struct json_token *token);
