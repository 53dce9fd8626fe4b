/* compression.h: the place of compression in the life of a server and in its event loop.
 *
 * Unless they say otherwise, these functions are for the holder of the shard's baton. */
#pragma once

#include "shards/runtime/shard.h"

/* ---- the rows of features.def ---- */

void compression_init(struct shard *shard);
void compression_deinit(struct shard *shard);
void compression_configure(struct shard *shard);
void compression_tick(struct shard *shard);
int64_t compression_due_ms(const struct shard *shard);

/* These three are for shard 0. The last one runs the event loop until no training is left. */
void compression_tick_server(struct shard *shard);
void compression_reset_stats(struct shard *shard);
void compression_stop(struct shard *shard);

/* ---- the event loop ---- */

void compression__run(struct shard *shard);

/* Frees the copies of tasks, feeds the training, and compresses what no command has made room for. Call it after the
 * commands and tasks of an iteration or a visit. */
static inline void compression_run(struct shard *shard) {
    if (UNLIKELY(shard->engine.may_have_stubs))
        compression__run(shard);
}

/* ---- loading ---- */

/* Lets the shard compress the values of an engine that its thread is loading, until compression_detach_engines. */
void compression_attach_engine(struct shard *shard, struct engine *engine);
void compression_detach_engines(struct shard *shard);

/* True while loading must only run the event loop, because the values do not fit. The shard is woken in time. */
bool compression_is_behind_load(struct shard *shard);

/* True while a dictionary is being trained. The shard is then woken in time to ask again. */
bool compression_is_training(struct shard *shard);

/* The first database from `first_db` on that is in use, and whose limit is exceeded. -1 if there is none, or
 * compression is off. Call it at the end of a load, while no shard adds a database. */
int compression_find_overfull_db(struct shard *shard, int first_db);

/* Shows a few values of a database to the training, if their kinds have no dictionary. If they have one by now, renews
 * the stubs that lack it. `position` and the result are those of keyspace_scan. */
uint64_t compression_offer_values(struct shard *shard, int db, uint64_t position);

/* Call after the keys of a warm start are loaded. They may have compressed values although compression is off. */
void compression_note_warm_start(struct shard *shard);

/* ---- reports ---- */

/* The memory of the shard's libzstd, which is not counted. */
size_t compression_buffer_bytes(const struct shard *shard);
