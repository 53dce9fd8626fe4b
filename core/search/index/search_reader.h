/* search_reader.h: reads and validates what a schema wants of a document, in one form for hashes and JSON.
 *
 * Implemented in search_document.c. Thread: the entry's. */
#pragma once

#include "core/search/index/search_document.h"

struct search_input {
    bool is_present;    /* also if it is null or an empty array */
    size_t from, len;   /* in search_reader.values */
    struct bytes first; /* of a SORTABLE field: its first string, or a NULL pointer */
};

/* Zero it, and set the first two fields. */
struct search_reader {
    const struct search_schema *schema;
    struct search_input *inputs; /* borrowed; one for each field */
    /* TEXT and TAG: a varint length before each string. NUMERIC: the uint64_t of search_reader_encode for each number.
     * GEO: likewise, geohashes. VECTOR: blobs. */
    struct buf values;
    struct buf error;
    struct arena arena;
    float score;
    int64_t due_ms; /* when the key, or a field that was read, expires; INT64_MAX: never */
    int64_t work;
    uint64_t path_steps, path_steps_max; /* as in search_loader */
    bool is_over_limit;
    size_t growth_bytes_max; /* see search_index_limit_growth; 0: none */
};

enum search_reading { SEARCH_READ, SEARCH_READ_FILTERED, SEARCH_READ_FAILED };

/* The entry has the schema's type. Replaces `error` on failure. */
enum search_reading search_reader_read(struct search_reader *reader, struct bytes key,
                                       struct search_document document);

/* True if a document may add `bytes` to its index. Otherwise replaces `error`. */
bool search_reader_check_growth(struct search_reader *reader, size_t bytes);

static inline struct bytes search_reader_values(const struct search_reader *reader, unsigned field) {
    const struct search_input *input = &reader->inputs[field];
    return input->len ? bytes_of(reader->values.ptr + input->from, input->len) : BYTES_LIT("");
}

/* Maps doubles to integers in the same order, and both zeros to one. */
static inline uint64_t search_reader_encode(double number) {
    uint64_t bits;
    memcpy(&bits, &number, sizeof bits);
    return bits >> 63 ? -bits : bits | UINT64_C(1) << 63;
}

static inline double search_reader_decode(uint64_t code) {
    uint64_t bits = code >> 63 ? code & INT64_MAX : -code;
    double number;
    memcpy(&number, &bits, sizeof number);
    return number;
}
