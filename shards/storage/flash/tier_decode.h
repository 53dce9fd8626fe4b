/* tier_decode.h: decodes a large value as a task, so that its shard serves other keys meanwhile. Private to
 * shards/storage/flash. */
#pragma once

#include "shards/storage/flash/tier_state.h"

/* Zero it to begin. */
struct tier_decoding {
    bool is_cancelled;   /* set it to make on_done come soon, without a value */
    struct entry *value; /* after on_done: NULL, or the result */

    /* Private. */
    struct tier *tier;
    struct task task;
    struct tier_record record;
    struct entry *stub; /* stands for the value's real one */
    struct fiber *fiber;
    struct rdb_meter meter;
    struct budget *slice;
    struct mem_exemption exemption; /* of the value, which is charged to the budget (cold_budget.h) */
    void (*on_done)(struct tier_decoding *decoding);
};

/* Begins to decode the joined record of a split value. The record's bytes and `decoding` are borrowed until the task
 * calls on_done. It reports no error: tier_record_decode tells why there is no value. */
void tier_decode__begin(struct tier_decoding *decoding, struct tier *tier, const struct tier_record *record,
                        const struct tier_split_head *head, void (*on_done)(struct tier_decoding *decoding));

/* Gives the value, with the metadata of its stub. NULL if there is none, or if it has been taken. */
struct entry *tier_decode__take(struct tier_decoding *decoding, const struct entry *stub);

/* Frees the value unless it has been taken. Only after on_done, or without tier_decode__begin. */
void tier_decode__end(struct tier_decoding *decoding);

/* Frees the stacks that no decoding uses. */
void tier_decode__trim(struct tier *tier);
