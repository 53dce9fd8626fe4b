/* repl_initial_transfer.h: what a stream sender (repl_sender.h) sends before its records, which it holds back meanwhile
 * (docs/design/full-sync.md).
 *
 * This *initial transfer* is the shard's blocks of a snapshot, as they are made, or its records in the gap of a partial
 * resync. The senders hold their own references to the rounds of the gap, so they may outlive their session. */
#pragma once

#include <stdbool.h>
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

/* True while some of the senders, which may be NULL, have not sent all of their gap. On shard 0. */
bool repl_initial_transfer__has_gap(const struct repl_senders *senders);
