/* prefix_reply.h: ranks the groups of a report, writes the reply, and makes the result for the status page. One thread
 * at a time. */
#pragma once

#include "core/base/budget.h"
#include "shards/server/prefixes/prefix_groups.h"
#include "shards/server/prefixes/prefix_rows.h"

struct prefix_reply;

struct prefix_reply_options {
    const struct prefix_groups *groups; /* borrowed until the reply is freed */
    int db;                             /* or PREFIX_ANY_DB */
    int64_t idle_seconds;
    size_t rows_max;  /* smaller groups join the rest */
    bool shows_empty; /* groups without keys get a row too */
    bool is_device_hidden;
};

struct prefix_reply *prefix_reply_new(const struct prefix_reply_options *options);

/* NULL is allowed. */
void prefix_reply_free(struct prefix_reply *reply);

/* Adds one shard's counts, an element for each group. Not after prefix_reply_step. */
void prefix_reply_add(struct prefix_reply *reply, const struct prefix_counts *counts);

/* Appends to the reply until the budget ends. Returns true when it is complete. */
bool prefix_reply_step(struct prefix_reply *reply, struct resp_out *out, struct budget *budget);

/* Appends the member "latest" of prefix_status_put_json, with the first rows of a complete reply. */
void prefix_reply_put_json(const struct prefix_reply *reply, struct buf *json);
