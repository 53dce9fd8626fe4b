/* repl_initial_transfer.h: what a stream sender (repl_sender.h) sends before its records, which it holds back meanwhile
 * (ADR 152).
 *
 * This *initial transfer* is the shard's blocks of a snapshot, as they are made, or its records in the gap of a partial
 * resync. The session owns the gap, and each sender holds a reference to it while it reads. The session's `on_released`
 * is called when the reference count has fallen to 0. */
#pragma once

#include <stdint.h>

struct io_file_op;
struct repl_senders;
struct shard;
struct snapshot;

/* ---- shard 0 ---- */

/* Makes senders begin with the blocks of the streamed snapshot at whose marker they start. */
void repl_initial_transfer__expect_blocks(struct repl_senders *senders);

/* ---- every shard; the caller holds the baton ---- */

/* For snapshot.send_block and snapshot.on_part_end. */
void repl_initial_transfer__add_block(struct shard *shard, struct snapshot *snapshot, struct io_file_op *op,
                                      uint64_t block_end);
void repl_initial_transfer__end_blocks(struct shard *shard);
