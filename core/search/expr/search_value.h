/* search_value.h: the values of expressions and of result rows.
 *
 * A value does not own its text or its items. The function that returns a value says how long they stay valid.
 * Thread: any. */
#pragma once

#include "core/base/arena.h"
#include "core/base/num.h"
#include "core/ds/geohash.h"

enum search_value_kind {
    SEARCH_VALUE_ABSENT, /* the row has no such property */
    SEARCH_VALUE_NULL,
    SEARCH_VALUE_NUMBER,
    SEARCH_VALUE_STRING,
    SEARCH_VALUE_ARRAY,
};

struct search_value {
    enum search_value_kind kind;
    uint32_t len; /* of `text` or `items` */
    union {
        double number;
        const char *text;
        const struct search_value *items;
    };
};

static inline struct search_value search_value_of_number(double number) {
    return (struct search_value){.kind = SEARCH_VALUE_NUMBER, .number = number};
}

static inline struct search_value search_value_of_string(struct bytes text) {
    return (struct search_value){.kind = SEARCH_VALUE_STRING, .len = (uint32_t)text.len, .text = text.ptr};
}

/* Copies the value with its text and all its items into the arena. */
struct search_value search_value_copy(struct search_value value, struct arena *arena);

/* The bytes that search_value_copy would allocate for the value. */
size_t search_value_bytes(struct search_value value);

/* Converts a number, or a string that holds one. Returns false for any other value. */
bool search_value_to_number(struct search_value value, double *number_out);

/* Converts a string with a longitude and a latitude, separated by a comma or a space. Returns false for any other
 * value. The point may lie outside the range that a geohash can hold. */
bool search_value_to_point(struct search_value value, struct geohash_point *point_out);

/* The text of a string, or of a number as replies show it: an integer in full, any other number with 12 digits.
 * Empty for other kinds of values. */
struct bytes search_value_text(struct search_value value, char scratch[NUM_DOUBLE_SHORT_MAX]);

/* A total order, for sorting and grouping: by kind, and then by content, with NaN after all other numbers. Returns <0,
 * 0 or >0. Equal values have equal hashes. */
int search_value_compare(struct search_value a, struct search_value b);
uint64_t search_value_hash(struct search_value value, uint64_t seed);

/* True for a number other than 0, and for a string or an array that is not empty. */
bool search_value_is_true(struct search_value value);
