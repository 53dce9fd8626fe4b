/* loading.h: serves clients while the data set is loading.
 *
 * The listeners open before recovery, so a client gets -LOADING instead of a refused connection, and commands with
 * the LOADING flag, such as INFO, work. Loading threads run an event loop iteration after each slice of time and while
 * they wait for each other. These iterations touch no keys, because admission rejects such
 * commands. */
#pragma once

#include "core/base/buf.h"
#include "shards/runtime/server.h"

#include <stdatomic.h>
#include <stdint.h>

struct rdb_load_result;
struct engine;
struct shard;

/* The current time slice of one loading thread. Only that thread uses it. */
struct loading_thread {
    alignas(CACHE_LINE_BYTES) int64_t slice_end_ns;
    int64_t earliest_end_ns; /* from this time on, a waiting message ends the slice early */
};

struct loading {
    atomic_uint_fast64_t total_bytes; /* size of the files found so far */
    atomic_uint_fast64_t loaded_bytes;
    int64_t started_ms;           /* Unix time; owned by shard 0 */
    int64_t started_monotonic_ms; /* owned by shard 0 */
    atomic_uint arrived;          /* threads that wait in loading_wait_for_threads */
    atomic_uint cycle;            /* how often all threads have passed loading_wait_for_threads */
    atomic_uint turn;             /* 1 + the shard that may load a large value above maxmemory; 0: none */
    int training_db; /* of loading_train_dictionaries; shard 0 sets it between two waits for the threads */
    uint64_t rdb_keys_loaded;              /* from the last RDB file */
    uint64_t rdb_keys_expired;             /* in the last RDB file */
    atomic_uint_fast64_t skipped;          /* keys, libraries and commands that the last load has left out */
    atomic_uint_fast64_t skipped_indexes;  /* search indexes left out since the server started */
    atomic_uint_fast64_t ambiguous_writes; /* since the server started */
    atomic_bool may_replay_8_12;           /* see loading_note_writer */
    /* The position in a replication stream that was found in dbfilename, or in a replica's AOF. Shard 0. */
    char repl_id[RUN_ID_CHARS + 1]; /* empty: none */
    bool has_repl_offset;
    int64_t repl_offset, repl_db;
    struct buf repl_unapplied; /* a replica's unapplied writes; freed when the load ends */
    struct bytes repl_state;   /* from replication_save_state; valid during FEATURE_RESUME */
    /* What the start has found, for the node's state file. Shard 0. */
    bool is_doubtful; /* the files are copies of those that a server has written, or writes were left out */
    uint64_t key_count, aof_command_count;
    int64_t aof_written_at_ms; /* Unix time of the last change of a segment before the start; 0: unknown */
    unsigned aof_end_count;    /* 0: no AOF was found */
    uint64_t aof_ends[SHARDS_MAX]; /* of its segments, as values of aof_position */
    struct loading_thread threads[SHARDS_MAX];
};

/* Records the time at which a load begins. On shard 0. */
void loading_note_start(const struct shard *shard);

/* Adds to loaded_bytes. Any thread. */
void loading_add_progress(struct loading *loading, int64_t bytes);

/* True if the shard's slice has ended. Costs one reading of the clock. */
bool loading_is_due(const struct shard *shard);

/* Runs one event loop iteration if the slice has ended, or one that may block if `may_sleep`, and begins a new slice.
 * Returns false if the server is stopping and the load must abort. */
bool loading_process_events(struct shard *shard, bool may_sleep);

/* Lets the shard compress and spill the values of an engine that its thread is loading, until loading_detach_engines.
 * The engine is the shard's own, or comes from engine_init_beside. */
void loading_attach_engine(struct shard *shard, struct engine *engine);
void loading_detach_engines(struct shard *shard);

/* Call after a thread's last loading_process_events, unless loading_wait_for_threads follows. */
void loading_end_turn(const struct shard *shard);

/* Serves clients until all shard threads have called it. What a thread wrote before its call is visible to all threads
 * after theirs. */
void loading_wait_for_threads(struct shard *shard);

/* Trains the dictionaries without which the loaded values would not fit. Otherwise keys would be evicted that fitted
 * before the restart. All shard threads call it, after they have published their memory and before any may evict. */
void loading_train_dictionaries(struct shard *shard);

/* Logs whether the index of an RDB file that has been loaded was used. */
void loading_log_index(struct server *server, const struct rdb_load_result *result);

/* engine_ops.on_index_skipped: logs and counts it. Any thread. */
void loading_note_skipped_index(void *shard, struct bytes name, struct bytes why);

/* Records who has written the commands that are replayed next, from an AOF, a primary or the source of a slot
 * migration. `rdb_version` is that of the snapshot before them, or 0 if there is none. Any thread. */
void loading_note_writer(struct loading *loading, bool is_basalt, unsigned rdb_version);

/* engine_ops.on_ambiguous_write: counts it and logs some, unless the writer cannot be Redis 8.12. Any thread. */
void loading_note_ambiguous_write(void *shard, struct bytes key, const char *why);
