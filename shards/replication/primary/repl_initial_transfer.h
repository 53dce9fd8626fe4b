/* repl_initial_transfer.h: lets a stream sender (repl_sender.h) send its shard's blocks of a snapshot, as they are
 * made. The sender holds its records back meanwhile (docs/design/full-sync.md). */
#pragma once

#include <stdint.h>

struct io_file_op;
struct shard;
struct snapshot;

/* ---- every shard; the caller holds the baton ---- */

/* For snapshot.send_block and snapshot.on_part_end. */
void repl_initial_transfer__add_block(struct shard *shard, struct snapshot *snapshot, struct io_file_op *op,
                                      uint64_t block_end);
void repl_initial_transfer__end_blocks(struct shard *shard);
