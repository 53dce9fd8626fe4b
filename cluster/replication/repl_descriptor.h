/* repl_descriptor.h: the command that stands for a round on the link to a replica with shard streams.
 *
 *   REPLCONF ROUND bytes db-before db-after [stream record-bytes ...]
 *
 * The round consists of the next record-bytes of each listed stream. The offset advances by `bytes`, and not by the
 * length of this command. Thread: any. */
#pragma once

#include "cluster/replication/repl_merge.h"
#include "core/base/shard_set.h"

struct repl_descriptor_part {
    unsigned stream;
    size_t bytes; /* of the records' text; not 0 */
};

struct repl_descriptor {
    struct repl_extent extent;
    size_t value_bytes; /* of the round's large values; only for statistics, and not part of the command */
    unsigned count;
    struct repl_descriptor_part parts[SHARDS_MAX];
};

/* Appends the command. */
void repl_descriptor_put(struct buf *to, const struct repl_descriptor *descriptor);

/* True if a command is a descriptor. */
bool repl_descriptor_matches(int argc, const struct bytes *argv);

/* Parses such arguments. Returns false if they are malformed or name a stream beyond `stream_count`. The databases
 * are the primary's, and this server may lack them. */
bool repl_descriptor_parse(int argc, const struct bytes *argv, unsigned stream_count,
                           struct repl_descriptor *descriptor_out) ATTR_MUST_USE;
