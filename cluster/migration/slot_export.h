/* slot_export.h: turns this server's own snapshot and replication stream into what the source of an atomic slot
 * migration sends (slot_import.h). Both inputs may be cut at any byte. Owner: one thread at a time. */
#pragma once

#include "cluster/replication/repl_stream.h"
#include "core/base/slot_set.h"

/* Initially all zero. */
struct slot_export_snapshot {
    struct buf input; /* the caller appends an RDB file, and frees the buffer */

    /* Private. */
    bool has_magic;
    size_t wanted_bytes; /* an incomplete record is parsed again when `input` has this size */
};

/* Appends a SYNCSLOTS CONF SLOT-INFO for each slot that has keys, so that the destination can presize its tables.
 * `key_counts` is indexed by slot. The number of keys with a TTL is given as 0. */
void slot_export_put_counts(const size_t *key_counts, struct buf *out);

/* Consumes complete records and appends them as SET, RESTORE and FUNCTION LOAD commands. With `is_complete` the input
 * holds the end of the file, and SNAPSHOT-EOF follows them. */
void slot_export_convert(struct slot_export_snapshot *snapshot, bool is_complete, struct buf *out);

/* Consumes the complete commands of `stream` and appends the writes to `slots`, and with `has_indexes` those to search
 * indexes. MULTI and EXEC are left out, since the destination serves nothing before the end of the stream. */
void slot_export_filter(const struct engine *engine, struct repl_stream *stream, const struct slot_set *slots,
                        bool has_indexes, struct buf *out);

/* Returns the first of these complete commands that a Redis of this level may not know, by its version, its name
 * (repl_names.h) or its type (repl_types.h), or NULL. *why_out is a static text that can follow its name. */
const struct command *slot_export_find_unknown(const struct engine *engine, enum repl_level level,
                                               struct bytes commands, const char **why_out);
