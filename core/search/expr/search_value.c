/* search_value.c: converts, compares and hashes values.
 *
 * The order of values converts nothing: all numbers come before all strings. Otherwise it would have cycles, such as
 * 9.5 < "10" and "9" < 9.5 as numbers, but "10" < "9" as text. A merged result would then depend on how the rows are
 * spread over the shards. */
#include "core/search/expr/search_value.h"

#include "core/base/keyhash.h"

#include <math.h>
#include <stdio.h>

enum { POINT_BYTES_MAX = 128 };

struct search_value search_value_copy(struct search_value value, struct arena *arena) {
    if (value.kind == SEARCH_VALUE_STRING) {
        value.text = arena_copy(arena, bytes_of(value.text, value.len)).ptr;
    } else if (value.kind == SEARCH_VALUE_ARRAY) {
        struct search_value *items = arena_alloc(arena, value.len * sizeof *items);
        for (uint32_t i = 0; i < value.len; i++)
            items[i] = search_value_copy(value.items[i], arena);
        value.items = items;
    }
    return value;
}

size_t search_value_bytes(struct search_value value) {
    size_t bytes = value.kind == SEARCH_VALUE_STRING ? value.len : 0;
    for (uint32_t i = 0; value.kind == SEARCH_VALUE_ARRAY && i < value.len; i++)
        bytes += sizeof value + search_value_bytes(value.items[i]);
    return bytes;
}

bool search_value_to_number(struct search_value value, double *number_out) {
    *number_out = value.kind == SEARCH_VALUE_NUMBER ? value.number : 0;
    return value.kind == SEARCH_VALUE_NUMBER ||
           (value.kind == SEARCH_VALUE_STRING &&
            num_parse_double(bytes_of(value.text, value.len), number_out));
}

bool search_value_to_point(struct search_value value, struct geohash_point *point_out) {
    *point_out = (struct geohash_point){0};
    if (value.kind != SEARCH_VALUE_STRING || value.len > POINT_BYTES_MAX)
        return false;
    size_t lon_end = 0;
    while (lon_end < value.len && value.text[lon_end] != ',' && value.text[lon_end] != ' ')
        lon_end++;
    size_t lat_at = lon_end + 1;
    while (lat_at < value.len && value.text[lat_at] == ' ')
        lat_at++;
    return lat_at < value.len && num_parse_double(bytes_of(value.text, lon_end), &point_out->lon) &&
           num_parse_double(bytes_of(value.text + lat_at, value.len - lat_at), &point_out->lat);
}

struct bytes search_value_text(struct search_value value, char scratch[NUM_DOUBLE_SHORT_MAX]) {
    if (value.kind == SEARCH_VALUE_STRING)
        return bytes_of(value.text, value.len);
    if (value.kind != SEARCH_VALUE_NUMBER)
        return BYTES_LIT("");
    double number = value.number;
    if (isnan(number)) /* printf would show its sign, which depends on the CPU */
        return BYTES_LIT("nan");
    if (number >= -0x1p63 && number < 0x1p63 && (double)(int64_t)number == number)
        return bytes_of(scratch, num_from_int(scratch, (int64_t)number));
    return bytes_of(scratch, (size_t)snprintf(scratch, NUM_DOUBLE_SHORT_MAX, "%.12g", number));
}

static int compare_numbers(double a, double b) {
    if (UNLIKELY(isunordered(a, b)))
        return !isnan(b) - !isnan(a);
    return (a > b) - (a < b);
}

int search_value_compare(struct search_value a, struct search_value b) {
    if (a.kind != b.kind)
        return a.kind < b.kind ? -1 : 1;
    if (a.kind == SEARCH_VALUE_NUMBER)
        return compare_numbers(a.number, b.number);
    if (a.kind == SEARCH_VALUE_STRING)
        return bytes_compare(bytes_of(a.text, a.len), bytes_of(b.text, b.len));
    if (a.kind != SEARCH_VALUE_ARRAY)
        return 0;
    for (uint32_t i = 0; i < a.len && i < b.len; i++) {
        int order = search_value_compare(a.items[i], b.items[i]);
        if (order != 0)
            return order;
    }
    return compare_numbers(a.len, b.len);
}

uint64_t search_value_hash(struct search_value value, uint64_t seed) {
    seed += value.kind;
    if (value.kind == SEARCH_VALUE_STRING)
        return keyhash_hash(bytes_of(value.text, value.len), seed);
    double number = 0;
    if (value.kind == SEARCH_VALUE_NUMBER && value.number != 0)
        number = isnan(value.number) ? NAN : value.number;
    for (uint32_t i = 0; value.kind == SEARCH_VALUE_ARRAY && i < value.len; i++)
        seed = search_value_hash(value.items[i], seed);
    return keyhash_hash(bytes_of(&number, sizeof number), seed);
}

bool search_value_is_true(struct search_value value) {
    if (value.kind == SEARCH_VALUE_NUMBER)
        return value.number != 0;
    return (value.kind == SEARCH_VALUE_STRING || value.kind == SEARCH_VALUE_ARRAY) && value.len != 0;
}
