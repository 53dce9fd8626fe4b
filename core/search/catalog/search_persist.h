/* search_persist.h: moves all definitions and aliases between engines and RDB files.
 *
 * A *record* is that of core/search/schema/search_rdb.h without its opcode, or empty without indexes. Any number of
 * engines may load one at the same time. Thread: the engine's. */
#pragma once

#include "core/exec/exec.h"
#include "core/rdb/rdb_file_reader.h"

/* Replaces the contents of `record`. */
void search_persist_save(const struct engine *engine, struct buf *record);

/* Changes whenever the record does. */
uint64_t search_persist_version(const struct engine *engine);

/* Appends an AUX field that overrides the record earlier in the file. Redis ignores it. */
void search_persist_put_correction(const struct engine *engine, struct buf *file);

/* If the item that has just been read is a record or a correction, copies it over `record` and returns true. */
bool search_persist_take_item(enum rdb_item item, const struct rdb_file_reader *f, struct buf *record);

/* Replaces the engine's indexes with those of an untrusted record. What cannot be loaded is reported to
 * engine_ops.on_index_skipped. No key may be lent. */
void search_persist_load(struct engine *engine, struct bytes record);
