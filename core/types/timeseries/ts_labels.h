/* ts_labels.h: the labels of a series: pairs of a name and a value, in order, in one immutable block.
 *
 * A name may occur several times. A NULL pointer stands for no labels. Thread: the owner's. */
#pragma once

#include "core/base/bytes.h"

enum { TS_LABELS_MAX = 65535, TS_LABELS_BYTES_MAX = 64 << 20 };

struct ts_labels {
    uint32_t count;
    uint32_t ends[]; /* the end offsets of the 2 * count strings, which follow this array */
};

struct ts_label {
    struct bytes name, value;
};

/* True if `count` pairs of strings are within the limits. */
bool ts_labels_fit(const struct bytes *strings, size_t count);

/* Gives a block with copies of pairs that fit, or NULL if there are none. Free it with mem_free. */
struct ts_labels *ts_labels_new(const struct bytes *strings, size_t count);

static inline size_t ts_labels_count(const struct ts_labels *labels) {
    return labels != NULL ? labels->count : 0;
}

/* Borrows the nth label. */
struct ts_label ts_labels_get(const struct ts_labels *labels, size_t nth);

/* Borrows the first label with this name, in any case. False if there is none. */
bool ts_labels_find_nocase(const struct ts_labels *labels, struct bytes name, struct ts_label *label_out);

/* The label's term in the keyspace's index (value_ops.term). */
uint64_t ts_labels_hash(struct ts_label label, uint64_t seed);
