/* client_cron.h: the periodic checks of a shard's clients. */
#pragma once

struct shard;

/* Checks some of the clients for timeouts, output limits and unused buffers, and may close them. Resumes those whose
 * waiting commands must now fail. Call it at each tick, on the shard's own thread. */
void client_cron_run(struct shard *shard);
