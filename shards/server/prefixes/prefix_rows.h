/* prefix_rows.h: the figures of a group of keys, and how the reply and the status page show them. Any thread. */
#pragma once

#include "core/resp/resp_write.h"

enum prefix_figure {
    PREFIX_KEYS,
    PREFIX_BYTES,        /* in RAM */
    PREFIX_NO_TTL_BYTES, /* part of PREFIX_BYTES */
    PREFIX_IDLE_BYTES,   /* part of PREFIX_BYTES */
    PREFIX_DEVICE_BYTES, /* see struct key_size */
    PREFIX_FIGURE_COUNT,
};

struct prefix_counts {
    uint64_t of[PREFIX_FIGURE_COUNT];
};

static inline void prefix_counts_add(struct prefix_counts *sum, const struct prefix_counts *more) {
    for (unsigned figure = 0; figure < PREFIX_FIGURE_COUNT; figure++)
        sum->of[figure] += more->of[figure];
}

/* The size by which keys are sampled and groups are ranked. */
static inline uint64_t prefix_counts_weight(const struct prefix_counts *counts) {
    return counts->of[PREFIX_BYTES] + counts->of[PREFIX_DEVICE_BYTES];
}

struct prefix_row {
    struct bytes pattern; /* borrowed; empty for the total and the rest */
    int db;               /* or PREFIX_ANY_DB */
    struct prefix_counts counts;
    bool is_device_hidden; /* PREFIX_DEVICE_BYTES is not known */
};

/* Writes a map. */
void prefix_rows_put_reply(const struct prefix_row *row, struct resp_out *out);

/* Appends a JSON object with the reply's names, without the percentages. The pattern is printable ASCII, and has the
 * escapes of redis-cli for other bytes. */
void prefix_rows_put_json(const struct prefix_row *row, struct buf *json);
