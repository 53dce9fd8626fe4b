/* repl_deps.h: says for each frame of a shard stream how much of the other streams it may have followed.
 *
 * The problem. A client stores a job on shard 0, gets the reply, and then queues the job on shard 1. The two streams
 * travel and are read independently, so a replica may have the second write and lack the first. Stream 0 then looks
 * like that of an idle shard.
 *
 * A *position* is the length of a stream's records so far, as text. A shard publishes its position after it has sent
 * the records, and before any client can learn of them (repl_sender.c). Each frame names the positions that the other
 * shards had published when it was made, its *dependencies*. They are a vector clock:
 *
 *   shard 0   sends HSET, publishes 80, replies
 *   shard 1                                       runs LPUSH, reads 80, sends it with the dependency (0, 80)
 *
 *   I1  A frame depends on every write that a client could know of when it sent the frame's commands.
 *   I2  It depends on nothing that was yet to be sent, unless a socket was full or broken. So if the primary dies and
 *       all that it has sent arrives, no frame is dropped.
 *   I3  It also depends on all that its dependencies depend on, because a shard reads before it publishes.
 *
 * The tickets of the AOF (ticket.h) are shorter, but lack I2: a shard may die between taking its number and sending.
 * Recovery learns that from the tail table, and a replica has nothing like it. A timestamp cannot tell an idle stream
 * from a late one. The price is one store and a load per shard for each send, and nothing for each command.
 *
 * The format. Dependencies begin with a byte that is 1 in a stream's first frame of a round, where all positions start
 * at 0, and otherwise 0. For each position that has grown, the index of its stream follows in one byte, and the growth
 * as unsigned LEB128. Dependencies without any such pair are left empty.
 *
 * A list has one entry for each frame with dependencies: the position at which the frame begins (64 bits), the length
 * of the dependencies (32 bits), and those. Integers are little-endian. Owner of each struct: one thread at a time. */
#pragma once

#include "core/base/buf.h"
#include "core/base/shard_set.h"

enum { REPL_DEPS_BYTES_MAX = 1 + SHARDS_MAX * 11 };

/* ---- the primary ---- */

/* One per stream. Fields are private. */
struct repl_deps_writer {
    unsigned count;  /* of the link's streams */
    uint64_t round;  /* of the last frame */
    uint64_t *named; /* the positions that the last frame depends on */
};

void repl_deps_writer_init(struct repl_deps_writer *writer, unsigned count);

/* Accepts a writer that is all zero. */
void repl_deps_writer_deinit(struct repl_deps_writer *writer);

/* Returns the dependencies of the stream's next frame, which has records of `round`. They are written to `room`.
 * `positions` has one element per stream, which never falls; the stream's own is 0. */
struct bytes repl_deps_encode(struct repl_deps_writer *writer, uint64_t round, const uint64_t *positions,
                              char room[static REPL_DEPS_BYTES_MAX]);

/* ---- the replica ---- */

/* The dependencies of one stream's frames, oldest first. Initially all zero. */
struct repl_deps_list {
    struct buf entries;
    size_t dropped;  /* private: the bytes before the first entry */
    size_t returned; /* the bytes that repl_deps_get_new has passed; the owner may reset it to 0 */
};

void repl_deps_list_deinit(struct repl_deps_list *list);

/* Copies the dependencies of the frame that begins at `position`. */
void repl_deps_add(struct repl_deps_list *list, uint64_t position, struct bytes deps);

/* Copies entries of another list. Returns false, and adds none, unless they are whole. */
bool repl_deps_add_entries(struct repl_deps_list *list, struct bytes entries) ATTR_MUST_USE;

/* Forgets the frames that begin before `position`. */
void repl_deps_drop(struct repl_deps_list *list, uint64_t position);

/* Views of all entries, and of those that the last call of repl_deps_get_new has not returned. */
struct bytes repl_deps_get_all(const struct repl_deps_list *list);
struct bytes repl_deps_get_new(struct repl_deps_list *list);

/* `ends` has the positions that `count` streams have reached. Returns where the first frame from `start` on begins
 * whose dependencies exceed them or are malformed; UINT64_MAX if there is none. A round must begin at `start`. */
uint64_t repl_deps_find_unmet(struct bytes entries, uint64_t start, const uint64_t *ends, unsigned count);
