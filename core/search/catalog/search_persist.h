/* search_persist.h: moves all definitions and aliases between engines and RDB files.
 *
 * A *record* is that of core/search/schema/search_rdb.h without its opcode, or empty without indexes. Any number of
 * engines may load one at the same time. Thread: the engine's. */
#pragma once

#include "core/exec/exec.h"
#include "core/rdb/rdb_file_reader.h"

/* Replaces the contents of `record` with the record of the engine's indexes. */
void search_persist_save(const struct engine *engine, struct buf *record);

/* Returns a number that changes whenever the engine's record does. */
uint64_t search_persist_version(const struct engine *engine);

/* Appends a *correction* to an RDB file: an AUX field with the current record, which overrides the record earlier in
 * the file. Redis ignores the field. */
void search_persist_put_correction(const struct engine *engine, struct buf *file);

/* If the item that has just been read is a record or a correction, copies it over `record` and returns true. */
bool search_persist_take_item(enum rdb_item item, const struct rdb_file_reader *f, struct buf *record);

/* Replaces the engine's indexes with those of an untrusted record. What cannot be loaded is reported to
 * engine_ops.on_index_skipped. No key may be lent. */
void search_persist_load(struct engine *engine, struct bytes record);
