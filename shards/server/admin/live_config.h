/* live_config.h: applies configuration changes to a running server.
 *
 * Shard 0 owns the master copy of the configuration (server->config) and modifies it in place. All shards read an
 * immutable copy of it (server->snapshot, which is unrelated to RDB snapshots). CONFIG SET makes a new copy and
 * installs it on each shard (shards/server/admin/cmd_config.c). */
#pragma once

#include "core/config/config.h"

struct server;
struct shard;

/* Switches the shard to `snapshot`, borrowed until the next call. The caller holds the shard's baton. */
void live_config_install(struct shard *shard, const struct config *snapshot);

/* True if applying the directive opens sockets, which needs shard 0's own thread rather than just its baton. */
bool live_config_needs_thread(unsigned id);

/* config_apply.apply: performs the side effects of a changed directive. Returns false and fills `error_out` on
 * failure. On shard 0. */
bool live_config_apply(void *server, const struct config *config, unsigned id, struct buf *error_out);

/* Ends a series of live_config_apply calls. If `is_accepted`, puts what they have prepared into use, such as a TLS
 * context; otherwise drops it. On shard 0. */
void live_config_finish(struct server *server, bool is_accepted);
