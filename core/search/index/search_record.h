/* search_record.h: the forward record, which holds all that an index knows of one document in one allocation.
 *
 * The key is followed by *slots* (unrelated to hash slots). A slot begins with a varint, which is 0 if the slot is
 * absent and otherwise its length + 1. Its bytes follow. Slot n belongs to field n:
 *
 *   TEXT           varints: the number + 1 of each word in order, and 0 between the values of an array
 *   TAG            varints: the number + 1 of each distinct tag
 *   NUMERIC, GEO   varints: each value, as in search_reader.h but with its bytes reversed, which makes integers short
 *   VECTOR         nothing
 *
 * Further slots hold the strings to sort by, the hashes of long texts, and the expiry time. search_index_new assigns
 * them. */
#pragma once

#include "core/ds/hashtable.h"
#include "core/search/index/search_varint.h"

struct search_record {
    struct hashtable_node node;
    uint32_t number;
    uint32_t length; /* the sum of the frequencies of its words */
    float score;     /* the document's own score, from SCORE or SCORE_FIELD */
    uint8_t data[];  /* a varint length, the key, the slots */
};

static inline struct bytes search_record_key(const struct search_record *record) {
    const uint8_t *at = record->data;
    size_t len = search_varint_read(&at);
    return bytes_of(at, len);
}

static inline const uint8_t *search_record_slots(const struct search_record *record) {
    struct bytes key = search_record_key(record);
    return (const uint8_t *)key.ptr + key.len;
}

/* Returns the slot at *at, and moves *at past it. An absent slot has a NULL pointer. */
static inline struct bytes search_record_next_slot(const uint8_t **at) {
    size_t len = search_varint_read(at);
    if (len-- == 0)
        return BYTES_NONE;
    *at += len;
    return bytes_of(*at - len, len);
}

static inline struct bytes search_record_slot(const struct search_record *record, unsigned slot) {
    const uint8_t *at = search_record_slots(record);
    while (slot-- > 0)
        search_record_next_slot(&at);
    return search_record_next_slot(&at);
}

/* Finds the first `count` slots. */
static inline void search_record_split(const struct search_record *record, unsigned count,
                                       struct bytes *slots_out) {
    const uint8_t *at = search_record_slots(record);
    for (unsigned i = 0; i < count; i++)
        slots_out[i] = search_record_next_slot(&at);
}

/* Removes the first value of a NUMERIC or GEO slot. */
static inline uint64_t search_record_take_value(struct bytes *slot) {
    return __builtin_bswap64(search_varint_take(slot));
}

/* Removes the first term of a TEXT or TAG slot, and writes its number. Returns false if no term is left. */
static inline bool search_record_take_term(struct bytes *slot, uint32_t *number_out) {
    uint32_t code = 0;
    while (code == 0 && slot->len > 0)
        code = (uint32_t)search_varint_take(slot);
    *number_out = code - 1;
    return code != 0;
}
