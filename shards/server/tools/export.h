/* export.h: loads the server's data offline and writes it as one RDB file, for Redis and its tools.
 *
 * The server's files are not modified. All shard threads take part, as at start-up. */
#pragma once

struct recovery_check;
struct server;

/* Call instead of server_run. Replaces `path` once the file is complete. Logs any error and returns the process exit
 * code. */
int export_run(struct server *server, const char *path);

/* Like export_run, but only loads the files of `check` and writes nothing, to see whether a start could load them. */
int export_try_load(struct server *server, const struct recovery_check *check);

/* Makes a dry run (recovery.h) of the start of a server with `shard_count` shards and this ID in a cluster, or "".
 * Returns false, after logging what that start would log, if it would refuse a stored file. */
bool export_dry_run(struct server *server, const char *node_id, unsigned shard_count);
