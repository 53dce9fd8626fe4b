/* cmd_config.h: the parts of CONFIG that other features share. Thread: the one that runs shard 0. */
#pragma once

#include "core/config/config.h"
#include "core/exec/exec.h"

struct server;
struct shard;

/* server->config_file: what has happened since the server last read or wrote its configuration file. */
struct config_file_state {
    struct config_ids unsaved;     /* the directives that clients have changed */
    struct config_digests digests; /* of each directive's lines when the server last read or wrote them */
};

/* On the main thread, before the shards exist. */
void cmd_config_file_init(struct server *server);

/* Sets directives as CONFIG SET does, and replies once every shard has the new values. Borrows `words`, which are
 * `word_count` names and values in turn. The caller has checked that the directives may change now, and that none
 * needs another thread (live_config_needs_thread). */
void cmd_config_set_directives(struct exec *x, const struct bytes *words, int word_count);

/* Does what CONFIG SET does, with a valid value of a directive that opens no socket. The master copy changes at once,
 * and each shard switches before it runs a later message of shard 0. The caller holds shard 0's baton. */
void cmd_config_set_one(struct shard *shard, struct bytes name, struct bytes value);
