/* linked_keys.h: tells a coordinator whether a command may use keys that are linked to its own.
 *
 * After `TS.CREATERULE src dst ...`, the keys `src` and `dst` are *linked keys*: `TS.ADD src` may also write `dst`,
 * which it does not name and which another shard may own. Such a command may have to be retried on both shards, and its
 * connection must not route later commands meanwhile.
 *
 * Only a key's owner knows which keys it is linked to (core/exec/key_links.h), but the coordinator must know when it
 * routes the command. So each linked key is *marked* in a table of the server, by its hash. A wrong mark costs only
 * time, and a slow scan of the keys removes it.
 *
 * No command in flight may have been routed without a mark that it needs:
 *
 *   - A command that links keys first makes all shards hold back their clients, and drains (txn_global.h).
 *   - A script that tries to link keys is rolled back and stops all shards. There it holds back the clients too, unless
 *     no command has relied on the marks since the last drain.
 *   - A primary's commands do not drain, so the readers on a replica assume that every key is marked.
 *
 * Any thread may call these functions, unless their comment says otherwise. */
#pragma once

#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"

/* What a command may use besides the keys that it names. Each value includes the previous one. */
enum linked {
    LINKED_NONE,
    LINKED_LOCAL,  /* other keys of the shards that own its keys */
    LINKED_REMOTE, /* keys of other shards */
    LINKED_NEW,    /* the command may also link keys that have no mark yet */
};

/* engine_ops.on_link: marks `key` as linked to `other`. `ctx` is the shard. */
void linked_keys_note(void *ctx, struct bytes key, struct bytes other);

/* Marks an entry's key if its value names other keys. The entry need not be in a table. Returns true if no mark was
 * missing. */
bool linked_keys_note_entry(struct server *server, const struct entry *e);

/* Frees server->linked_keys, which may be NULL. */
void linked_keys_free(struct linked_keys *table);

/* Scans some of the shard's keys, and at the end of the scan removes the marks that no key needs. Call it once per
 * tick, but not while loading. The caller holds the baton. */
void linked_keys_tick(struct shard *shard);

/* When linked_keys_tick is next due (features.def). */
int64_t linked_keys_due_ms(const struct shard *shard);

/* engine_ops.on_db_replaced: makes the scan visit the database again. The caller holds the baton. */
void linked_keys_note_replaced(struct shard *shard, int db);

/* Call when a transaction that has held the clients and drained is about to run. */
void linked_keys_note_drain(const struct server *server);

/* Call before routing a script that may link keys. If it returns true, the script need not hold back the clients, and
 * linked_keys_end_script must follow once the script has run. */
bool linked_keys_begin_script(struct server *server) ATTR_MUST_USE;
void linked_keys_end_script(struct server *server);

/* Call before routing a command by the marks that exist now. Returns false if a script may link more keys before the
 * command runs. Once true, the result stays so until the next drain. */
bool linked_keys_rely(const struct shard *shard) ATTR_MUST_USE;

/* False if no keys have been linked, and the configuration links none by default. */
bool linked_keys_may_exist(const struct shard *shard);

enum linked linked_keys__find(const struct shard *shard, const struct command *command, int argc,
                              const struct bytes *argv, bool is_routing);

/* What a command that runs now may use besides its keys. The arity must be valid. In cluster mode, where linked keys
 * share a slot, the result is at most LINKED_LOCAL. */
static inline enum linked linked_keys_find(const struct shard *shard, const struct command *command, int argc,
                                           const struct bytes *argv) {
    return UNLIKELY(command_has(command, TRAIT_FOLLOWS_LINKS))
               ? linked_keys__find(shard, command, argc, argv, false)
               : LINKED_NONE;
}

/* Like linked_keys_find, for a command with TRAIT_FOLLOWS_LINKS that will be routed before the next drain. The result
 * stays true until the command has run. */
static inline enum linked linked_keys_route(const struct shard *shard, const struct command *command,
                                            int argc, const struct bytes *argv) {
    return linked_keys__find(shard, command, argc, argv, true);
}
