/* audience.h: decides which commands wait for the intake of other shards (shards/request/waiting/intake_wait.h).
 *
 * The *audience* of a command are the clients that it may serve or count, or whose pop it may show: subscribers, and
 * clients in a blocking command on its keys. One of them may have announced itself or disconnected just before, on
 * another shard. A command that can have an audience therefore waits, with the rest of its window, until that input has
 * been taken in:
 *
 *   command                                     waits
 *   PUBLISH, XADD, PUBSUB, CLIENT LIST          always
 *   one on lists, sorted sets or streams;       once any client has used a command that may block on keys
 *   RENAME, SCAN, a script
 *   DEL, EXISTS, EXPIRE, WATCH                  once such a command has named one of their keys
 *   any write                                   while keyspace events report writes
 *   SUBSCRIBE                                   if both hold, so that it gets no event of an earlier pop
 *   a script that may write                     also once any client has subscribed, or has called a script that may
 *                                               publish
 *
 * So a cache does not pay, even beside a job queue, nor do the lists of a server whose clients never block. INFO does
 * not wait either, because it must answer beside a shard that hangs. Only on the shard's own thread. */
#pragma once

#include "shards/runtime/server.h"

/* What a command has to do with an audience. The values leave room for enum prefetch_need. */
enum audience_kind {
    AUDIENCE_ALWAYS = 1 << 8,
    AUDIENCE_BLOCKED = 1 << 9,     /* may serve a blocking command, or show what it has done */
    AUDIENCE_EVENTS = 1 << 10,     /* may cause keyspace events */
    AUDIENCE_SUBSCRIBED = 1 << 11, /* may publish */
    AUDIENCE_LISTENS = 1 << 12,    /* may begin or cease to get the events of blocking commands */
    AUDIENCE_EXEC = 1 << 13,       /* has the kinds of the queued commands */
    AUDIENCE_BY_KEY = 1 << 14,     /* is AUDIENCE_BLOCKED if one of its keys is in audience.named_keys */
    AUDIENCE_KINDS = 0xff << 8,
};

enum { AUDIENCE_KEY_BITS = 1 << 16 };

/* One per server. */
struct audience {
    /* The kinds that matter now. It changes rarely, and publishes no other data. */
    alignas(CACHE_LINE_BYTES) atomic_uint kinds;
    /* A Bloom filter of the keys that blocking commands have named, in any database. Bits are never cleared, so it is
     * rarely written, and a false positive costs only a wait. It publishes no other data. */
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t named_keys[AUDIENCE_KEY_BITS / 64];
};

/* Follows the configuration. On shard 0. */
void audience_configure(const struct shard *shard);

/* The command's enum audience_kind bits. `command` may be NULL. */
unsigned audience_kinds_of(const struct command *command);

/* Replaces AUDIENCE_BY_KEY among the kinds of a request with what its keys make of it. */
unsigned audience_resolve(const struct shard *shard, unsigned kinds, const struct conn_request *parsed);

/* audience_kinds_of for a command of the window. The first script that may publish makes its kind matter, because the
 * server's first subscription may not have been read yet. */
unsigned audience_classify(struct shard *shard, const struct conn *conn, const struct conn_request *parsed);

/* True if audience_check_window must be called for a window whose commands have these kinds together. */
static inline bool audience_matters(const struct shard *shard, unsigned kinds) {
    return UNLIKELY(kinds & atomic_load_explicit(&shard->server->audience->kinds, memory_order_relaxed));
}

/* Returns the window's first command that must wait, or NULL. That command is no longer simple. */
const struct conn_request *audience_check_window(struct shard *shard, struct conn *conn, unsigned kinds);

/* Returns true after suspending the connection, if `parsed` is that command. */
bool audience_postpone(struct shard *shard, struct conn *conn, const struct conn_request *parsed);

/* Returns true after suspending the connection, unless its input up to `offset` can run without a wait. That is the
 * current window, and later ones with these kinds. */
bool audience_postpone_input(struct shard *shard, struct conn *conn, unsigned later_kinds, uint64_t offset);

/* Call after routing a command on the slow path. */
void audience_note_routed(const struct shard *shard, struct conn *conn, const struct request *r);
