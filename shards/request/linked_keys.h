/* linked_keys.h: tells a coordinator whether a command may use keys that are linked to its own (ADR 180).
 *
 * Only a key's owner knows its links (core/exec/key_links.h), but a command that may be retried must be known when it
 * is routed: its connection has to wait for it. So each link is marked in a table of the server, by the hash of its
 * key. Marks are never removed. A wrong one costs only time.
 *
 * A command that makes a link holds all clients and drains first (txn_global.h), so that no command in flight has been
 * routed without the mark. A script that tries to make one is rolled back and stops all shards, and every script that
 * does so holds the clients. A primary's commands do not drain, so a replica's readers assume a mark.
 * Thread: any. */
#pragma once

#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"

/* What a command may use besides its keys. Each includes the previous one. */
enum linked {
    LINKED_NONE,
    LINKED_LOCAL,  /* other keys of their shards */
    LINKED_REMOTE, /* keys of other shards */
    LINKED_NEW,    /* it may also make links that have no mark yet */
};

/* engine_ops.on_link. */
void linked_keys_note(void *ctx, struct bytes key, struct bytes other);

/* Frees server->linked_keys, which may be NULL. */
void linked_keys_free(struct linked_keys *table);

/* Call when a transaction that has held the clients and drained is about to run. */
void linked_keys_note_drain(const struct server *server);

/* False if no link exists or can be made before a command that is routed now has run. */
bool linked_keys_may_exist(const struct server *server);

/* False until the first link, or until the first command of a type with links is routed. */
static inline bool linked_keys_are_in_use(const struct server *server) {
    return atomic_load_explicit(&server->linked_keys, memory_order_relaxed) != NULL;
}

enum linked linked_keys__find(const struct shard *shard, const struct command *command, int argc,
                              const struct bytes *argv);

/* The arity must be valid. In cluster mode, where links stay in one slot, the result is at most LINKED_LOCAL. */
static inline enum linked linked_keys_find(const struct shard *shard, const struct command *command, int argc,
                                           const struct bytes *argv) {
    return UNLIKELY(command_has(command, TRAIT_FOLLOWS_LINKS)) ? linked_keys__find(shard, command, argc, argv)
                                                               : LINKED_NONE;
}
