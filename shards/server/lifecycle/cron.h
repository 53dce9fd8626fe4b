/* cron.h: a shard's periodic work, run `hz` times per second on its own thread. */
#pragma once

struct shard;

/* Runs the periodic work that is due and sets the time of the next tick. */
void cron_run(struct shard *shard);
