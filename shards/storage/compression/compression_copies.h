/* compression_copies.h: how commands and tasks get compressed values (struct cold_compressor_ops of cold.h).
 *
 * The caller holds the shard's baton. */
#pragma once

#include "shards/storage/compression/compressor.h"

void compression_copies_init(struct compressor *c);
void compression_copies_deinit(struct compressor *c);

/* These implement the members of struct cold_compressor_ops with the same names. */
const struct reply_err *compression_copies_read(struct cold_compressor *cold, const struct entry *stub,
                                                unsigned options, struct entry **copy_out);
struct entry *compression_copies_take(struct cold_compressor *cold, const struct entry *stub,
                                      bool is_promotion);
bool compression_copies_note_hit(struct cold_compressor *cold, const struct entry *stub, enum cold_use use);
void compression_copies_trim(struct cold_compressor *cold);
struct entry *compression_copies_load(struct cold_compressor *cold, const struct entry *stub);
bool compression_copies_has_room(struct cold_compressor *cold, const struct entry *stub);

/* Frees all copies, and lets the values that were taken count towards maxmemory. No command may be running. */
void compression_copies_settle(struct compressor *c);
