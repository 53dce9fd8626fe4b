/* server_hooks.h: the callbacks through which lower layers reach the features. */
#pragma once

struct hooks;
struct shard;

/* The constant table for server->hooks. */
const struct hooks *server_hooks(void);

/* Installs the shard's connection callbacks and configuration. Call it before event_loop_open. */
void server_set_up_shard(struct shard *shard);
