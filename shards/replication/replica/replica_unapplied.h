/* replica_unapplied.h: the writes that a replica has received but may not apply, until it is promoted.
 *
 * A primary replies to a write as soon as the write is on its shard stream. The descriptor of its round follows later.
 * If the primary dies in between, the replica has writes that clients were told about, and that lie beyond its offset:
 *
 *   stream 0   a1 a2 | a3 a4
 *   stream 1   b1    | b2
 *                    ^ the end of the last round that was described: the offset
 *
 * The primary's next round might have had b3 as well, in any order with the others. So a3, a4 and b2 are not the next
 * bytes of the stream, and applying them would leave the data at no offset. The replica keeps them instead. If it is
 * promoted, it applies them under its new replication ID. If it resumes, they arrive again.
 *
 * A replica that is behind on a standard stream, for example because it waits for its search indexes, keeps the rest of
 * the link's input in the same way.
 *
 *   I1  The commands are a standard stream of whole transactions, with the names that a Basalt primary would send.
 *   I2  They hold no write of the history up to `offset`, so none is applied twice.
 *
 * Thread: the holder of shard 0's baton. */
#pragma once

#include "cluster/replication/repl_names.h"
#include "core/base/buf.h"

struct engine;
struct repl_backlog;

/* Fields are private. All zero: there are none. */
struct replica_unapplied {
    struct buf commands;
    size_t start;   /* the bytes before it have been removed */
    int64_t offset; /* the stream up to here has been subtracted */
};

static inline bool replica_unapplied_is_empty(const struct replica_unapplied *unapplied) {
    return unapplied->commands.len == 0;
}

/* Changes with replica_unapplied_remove_db, and is 0 when there are none. A subtraction changes it only to 0. */
static inline size_t replica_unapplied_version(const struct replica_unapplied *unapplied) {
    return unapplied->commands.len;
}

/* A view of the commands. */
struct bytes replica_unapplied_view(const struct replica_unapplied *unapplied);

/* Takes `commands`, which follow the data at `offset`. The earlier writes that they do not repeat follow them. */
void replica_unapplied_take(struct replica_unapplied *unapplied, struct buf *commands, int64_t offset);

/* Forgets all commands, and frees their memory. */
void replica_unapplied_clear(struct replica_unapplied *unapplied);

/* Removes the writes that the backlog has gained since the last call (I2). They are from `writer`. */
void replica_unapplied__subtract(struct replica_unapplied *unapplied, struct repl_backlog *backlog,
                                 const struct engine *engine, enum repl_names_peer writer);

/* Removes the writes to one database. */
void replica_unapplied_remove_db(struct replica_unapplied *unapplied, int db);
