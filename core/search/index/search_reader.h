/* search_reader.h: reads and validates the fields that a schema indexes, into one form for hashes and JSON.
 *
 * Implemented in search_document.c. Thread: the one that owns the key. */
#pragma once

#include "core/search/index/search_document.h"

/* What the reader has found for one field. */
struct search_input {
    bool is_present;    /* the document has the field, even if it is null or an empty array */
    size_t from, len;   /* the field's bytes in search_reader.values */
    struct bytes first; /* of a SORTABLE field: its first string, or a NULL pointer */
};

/* To initialize a reader, zero it and set `schema` and `inputs`. */
struct search_reader {
    const struct search_schema *schema;
    struct search_input *inputs; /* borrowed; one for each field */
    /* The values of all fields, one after another. A TEXT or TAG value is a varint length and the string. A NUMERIC
     * value is the uint64_t of search_reader_encode, a GEO value is a uint64_t geohash, and a VECTOR value is its
     * blob. */
    struct buf values;
    struct buf error; /* why the last document that failed could not be indexed */
    struct arena arena;
    float score;
    int64_t due_ms;       /* when the key, or a field that was read, expires; INT64_MAX: never */
    int64_t field_due_ms; /* when a hash field that was read expires; INT64_MAX: never */
    int64_t work;         /* estimated nanoseconds, which the caller charges to its budget */
    uint64_t path_steps, path_steps_max; /* the steps of JSON paths on this document, and their limit */
    size_t matches_bytes_max;            /* for a query: search_loader.bytes_max */
    bool is_over_limit;                  /* the JSON paths have exceeded path_steps_max */
    struct search_growth_limit growth;
    size_t charged_bytes; /* this document's part of *growth.used_bytes */
};

/* SEARCH_READ_FILTERED means that the document does not belong in the index, which is not a failure. */
enum search_reading { SEARCH_READ, SEARCH_READ_FILTERED, SEARCH_READ_FAILED };

/* Reads a document, whose entry must have the schema's type, into `inputs`, `values`, `score` and `due_ms`. On
 * SEARCH_READ_FAILED it replaces `error`. */
enum search_reading search_reader_read(struct search_reader *reader, struct bytes key,
                                       struct search_document document);

/* True if a document may take `copy_bytes` for the copy of its values and add `kept_bytes` to its index, and then
 * charges them to `growth`. Both are totals for the document so far. Otherwise replaces `error`. */
bool search_reader_check_growth(struct search_reader *reader, size_t copy_bytes, size_t kept_bytes);

static inline struct bytes search_reader_values(const struct search_reader *reader, unsigned field) {
    const struct search_input *input = &reader->inputs[field];
    return input->len ? bytes_of(reader->values.ptr + input->from, input->len) : BYTES_LIT("");
}

/* Maps doubles to integers that have the same order. 0.0 and -0.0 get the same integer. */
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
