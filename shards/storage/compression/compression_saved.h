/* compression_saved.h: the dictionaries in the keys file of a warm restart (shards/storage/recovery/warm.h).
 *
 * Each is one AUX field, and comes before the stubs that use it. Integers are little endian.
 *
 *   offset  bytes  field
 *        0      8  checksum  XXH3 of all that follows. libzstd would accept most damage, and yield other bytes
 *        8      4  method
 *       12      4  db
 *       16         the dictionary in zstd's format
 *
 * Kinds are not saved. Their first training finds the dictionaries again. */
#pragma once

#include "core/base/buf.h"

struct server;

#define COMPRESSION_SAVED_FIELD "basalt-dictionary"

/* Bit m: the dictionary of method m may be saved. That of a flushed database may only while a key uses it. The shards
 * must have stopped. */
uint64_t compression_saved_methods(const struct server *server);

/* Replaces `out` with the field of the first dictionary of `methods` after *method, which is 0 at first. Returns false
 * at the end. The shards must have stopped. */
bool compression_saved_next(const struct server *server, uint64_t methods, unsigned *method, struct buf *out);

/* Restores a dictionary, on a loading shard. Returns false if the field is damaged. */
bool compression_saved_restore(struct server *server, struct bytes field) ATTR_MUST_USE;

/* True if a stub of the file may have this method. On any loading thread, after the fields. */
bool compression_saved_has_method(const struct server *server, unsigned method);
