/* aof_toggle.h: switching the append-only log on and off while the server runs (CONFIG SET appendonly).
 *
 * On: a rewrite that begins with no log (aof_rewrite.h). Off: each shard completes its segment at one place of the
 * order of arrival and forgets what is logged from there on, until no request has a place in its log any more; then the
 * log goes. The files stay as they are.
 *
 * A log that can never be written again, because an fsync has failed, is switched off and on by itself. */
#pragma once

#include <stdbool.h>

struct server;
struct shard;

/* Does what the directive asks for, if nothing is in its way; it is called again once a tick. On shard 0. */
void aof_toggle_apply(struct shard *shard);

/* True while a log is wanted and not even begun. On shard 0. */
bool aof_toggle_is_pending(const struct server *server);

/* Once a tick, on each shard's thread. */
void aof_toggle_tick(struct shard *shard);
