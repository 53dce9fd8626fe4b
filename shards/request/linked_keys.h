/* linked_keys.h: tells a coordinator whether a command may use keys that are linked to its own (ADR 180).
 *
 * Only a key's owner knows its links (core/exec/key_links.h), but a command that may be retried must be known when it
 * is routed: its connection has to wait for it. So each link is marked in a table of the server, by the hash of its
 * key. A wrong mark costs only time, and a slow scan of the keys removes it.
 *
 * A command that makes a link holds all clients and drains first (txn_global.h), so that no command in flight has been
 * routed without the mark. A script that tries to make one is rolled back and stops all shards. There it holds the
 * clients too, unless no command has relied on the marks since the last drain.
 * A primary's commands do not drain, so a replica's readers assume a mark.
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

/* Marks the links of an entry, which need not be in a table. Returns true if all were marked before. */
bool linked_keys_note_entry(struct server *server, const struct entry *e);

/* Frees server->linked_keys, which may be NULL. */
void linked_keys_free(struct linked_keys *table);

/* Scans some of the shard's keys, and after the last removes the marks that none needs. Once per tick, but not while
 * loading. For this and the next, the caller holds the baton. */
void linked_keys_tick(struct shard *shard);

/* engine_ops.on_db_replaced. */
void linked_keys_note_replaced(struct shard *shard, int db);

/* Call when a transaction that has held the clients and drained is about to run. */
void linked_keys_note_drain(const struct server *server);

/* Before routing a script that may make links. If this returns true it need not hold the clients, and
 * linked_keys_end_script must follow once it has run. */
bool linked_keys_begin_script(struct server *server) ATTR_MUST_USE;
void linked_keys_end_script(struct server *server);

/* Before routing a command by the links that exist. False if a script may make more before the command runs. */
bool linked_keys_rely(const struct shard *shard) ATTR_MUST_USE;

/* False if no link exists, or is made by default. */
bool linked_keys_may_exist(const struct shard *shard);

enum linked linked_keys__find(const struct shard *shard, const struct command *command, int argc,
                              const struct bytes *argv, bool is_routing);

/* For a command that runs now. The arity must be valid. In cluster mode, where links stay in one slot, the result is at
 * most LINKED_LOCAL. */
static inline enum linked linked_keys_find(const struct shard *shard, const struct command *command, int argc,
                                           const struct bytes *argv) {
    return UNLIKELY(command_has(command, TRAIT_FOLLOWS_LINKS))
               ? linked_keys__find(shard, command, argc, argv, false)
               : LINKED_NONE;
}

/* The same for one with TRAIT_FOLLOWS_LINKS that is being routed. The result holds until it has run. */
static inline enum linked linked_keys_route(const struct shard *shard, const struct command *command,
                                            int argc, const struct bytes *argv) {
    return linked_keys__find(shard, command, argc, argv, true);
}
