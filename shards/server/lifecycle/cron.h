/* cron.h: a shard's periodic work, run `hz` times per second on its own thread. */
#pragma once

struct shard;

/* Runs the periodic work that is due and sets the time of the next tick. */
void cron_run(struct shard *shard);

/* Runs one slice of active expiry and sets the time of the next slice. Each tick begins with one. */
void cron_remove_keys(struct shard *shard);
