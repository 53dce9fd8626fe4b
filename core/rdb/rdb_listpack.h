/* rdb_listpack.h: listpacks in RDB data, which have two formats (docs/internals/FORMATS.md#listpacks).
 *
 * The formats differ only in the backlen of an ambiguous string (listpack_is_ambiguous_length). A listpack in memory
 * always has the *legacy* format, which is also written unless the reader may need the *short* one:
 *
 *   reader                                                legacy   short
 *   Redis before 8.8, Valkey before 9.1, Basalt to 0.2    yes      no
 *   Redis 8.8.0 to 8.8.4 and 8.10.0 to 8.10.3             no       yes
 *   Redis 8.12                                            yes      under RDB versions 14 and 15
 *   Valkey 9.1.0                                          no       yes
 *   Valkey 9.2, Basalt from 0.3                           yes      yes
 *
 * rdb-stream-format calls the short format `current`. Thread: any. */
#pragma once

#include "core/ds/listpack.h"
#include "core/rdb/rdb_reader.h"
#include "core/rdb/rdb_writer.h"

/* Reads a string with a listpack of either format, and gives a valid listpack. Otherwise fails the reader and returns
 * NULL. */
unsigned char *rdb_listpack_read(struct rdb_reader *r) ATTR_MUST_USE;

/* Like rdb_listpack_read, for a string that one of the functions of rdb_legacy.h converts. */
unsigned char *rdb_listpack_read_as(struct rdb_reader *r,
                                    unsigned char *(*convert)(struct bytes block)) ATTR_MUST_USE;

/* Writes a string with the listpack in the short format. */
void rdb_listpack_write_short(struct rdb_writer *w, const unsigned char *lp);
