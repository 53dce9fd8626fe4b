/* repl_prelude.h: what a feed (repl_feed.h) sends before its records, which it holds back meanwhile (ADR 152).
 *
 * This *prelude* is the shard's blocks of a snapshot, as they are made or from a file; or its records in the gap of a
 * partial resync. A session lends the file or the gap to its feeds, and its `on_returned` ends the loan. */
#pragma once

#include "persist/rdb/rdb_index.h"

struct io_file_op;
struct repl_feeds;
struct repl_session;
struct shard;
struct snapshot;

struct repl_prelude_file {
    int fd;
    uint64_t offset, end;   /* of all blocks */
    struct rdb_index index; /* if it is empty, they count as one block */
};

/* ---- shard 0 ---- */

/* Makes feeds begin with the blocks of the snapshot at whose marker they start. Unless that `is_streamed`, they wait
 * for its file. */
void repl_prelude__expect_blocks(struct repl_feeds *feeds, bool is_streamed);

/* Borrows `file` until the loan ends. */
void repl_prelude__lend_file(struct shard *shard, struct repl_session *session,
                             const struct repl_prelude_file *file);

/* ---- every shard; the caller holds the baton ---- */

/* For snapshot.send_block and snapshot.on_part_end. */
void repl_prelude__add_block(struct shard *shard, struct snapshot *snapshot, struct io_file_op *op,
                             uint64_t block_end);
void repl_prelude__end_blocks(struct shard *shard);
