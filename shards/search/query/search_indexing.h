/* search_indexing.h: drives a shard's catalog (core/search/catalog), and drops TEMPORARY indexes that have expired.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "shards/runtime/shard.h"

struct search_definition;
struct search_handle;

void search_indexing_init(struct shard *shard);
void search_indexing_deinit(struct shard *shard);

/* Resumes indexing that has paused and, on shard 0, drops expired indexes. Call at each tick, on the shard's own
 * thread. */
void search_indexing_tick(struct shard *shard);

/* When search_indexing_tick is next due (features.def). */
int64_t search_indexing_due_ms(const struct shard *shard);

/* Runs the event loop until the drops of expired indexes are done. Call at shutdown, on the shard's own thread. */
void search_indexing_stop(struct shard *shard);

/* True for the internal connection that drops expired indexes. */
bool search_indexing_is_own_conn(const struct shard *shard, const struct conn *conn);

/* Sends a write through that connection, as if it were replayed, and borrows `argv`. Returns false if writes must wait.
 * On the own thread of a primary's shard 0. */
bool search_indexing_try_send(struct shard *shard, int argc, const struct bytes *argv);

/* True if a TEMPORARY index has been idle on this primary for its whole time. On shard 0. */
bool search_indexing_has_expired(const struct shard *shard, struct search_definition *definition);

/* True if this node has been a primary without slots after that unix time, so that all its keys have come later. In
 * cluster mode. The caller holds the baton. */
bool search_indexing_was_slotless(const struct shard *shard, int64_t since_ms);

/* Call when the shard has a new cluster view. */
void search_indexing_note_view(struct shard *shard);

/* True if this node keeps its indexes only for the other primaries: it has been flushed, and has stayed empty or
 * cluster-node-timeout has not passed since. They are dropped if that holds for all primaries with slots. */
bool search_indexing_is_flushed(const struct shard *shard);

/* Logs that a TEMPORARY index has expired without its keys, for the reason `why`. */
void search_indexing_log_kept(const struct shard *shard, struct bytes name, struct bytes why);

/* True if the drop of an expired index may delete more keys now. The creator's permissions are thus checked again
 * before each slice of the deletion. On shard 0. */
bool search_indexing_may_go_on(const struct shard *shard, uint64_t index_id);

/* Tells shard 0 that a TEMPORARY index is in use, so that it does not expire. For a command that runs on this shard
 * only. */
void search_indexing_report_use(struct shard *shard, const struct search_handle *handle);

/* For hooks.on_key_changed: records a changed key, to be indexed later. */
void search_indexing_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash);

void search_indexing__run(struct shard *shard);

/* Indexes some keys that have changed, and schedules the rest. Call in each iteration and after each visit. */
static inline void search_indexing_run(struct shard *shard) {
    if (UNLIKELY(shard->engine.indexes.catalog != NULL))
        search_indexing__run(shard);
}
