/* ts_merge.h: a priority queue for merging the series of a group, which yields their samples by time.
 *
 * Each series has at most one sample in the queue. Samples with the same time leave in the order of their series, so
 * that the rounding of a sum does not depend on the queue. Adding and taking cost O(1) for series that have the same
 * times as most others, and O(log N) otherwise. Thread: one at a time. */
#pragma once

#include "core/types/timeseries/ts_chunk.h"

struct ts_merge_item {
    struct ts_sample sample;
    size_t series; /* identifies the series; a lower number leaves first */
};

struct ts_merge_list {
    struct ts_merge_item *items;
    size_t count;
};

/* Fields are private. All zero is a queue without room. */
struct ts_merge {
    struct ts_merge_list heap;
    struct ts_merge_list current;   /* items with `time`, by series; those before `taken_count` have left */
    struct ts_merge_list following; /* items with one later time, by series */
    size_t taken_count;
    int64_t time; /* the current time; -1 before the first ts_merge_advance */
    bool is_reverse;
};

/* Makes an empty queue for so many series. With `is_reverse`, the newest time comes first. */
void ts_merge_init(struct ts_merge *merge, size_t series_count, bool is_reverse);
void ts_merge_deinit(struct ts_merge *merge);

/* Adds the next sample of a series that has none in the queue. It must not come before the current time. */
void ts_merge_add(struct ts_merge *merge, struct ts_merge_item item);

/* Moves on to the next time, once all samples of the current one have been taken. False if the queue is empty. */
bool ts_merge_advance(struct ts_merge *merge, int64_t *time_out);

/* Takes the next sample of the current time. False if there is none. */
bool ts_merge_take(struct ts_merge *merge, struct ts_merge_item *item_out);
