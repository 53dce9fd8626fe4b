/* replica_load.c: a replica's full sync.
 *
 *   receive -> check -> seal -> drain -> flush -> load -> swap -> close
 *
 * The file is stored in `dir` and verified, the old data is freed, and the file is loaded into new engines. With
 * repl-diskless-load it is loaded as it arrives: a reader runs the event loop until there is more.
 * With swapdb, and for a small file, the old data stays until the swap. If the shard streams carry the
 * file's blocks (replica_blocks.h), the link has only its header and trailer.
 *
 *   I1  no data changes before the file's structure and checksum are verified, unless repl-diskless-load is flushdb.
 *   I2  the swap is one point of the serial order: a barrier (barrier.h). No admitted command follows the flush.
 *   I3  the AOF is closed and no save runs from before the flush or swap until after the swap. So new effects never
 *       follow old data, no file gets a partial data set, and no older snapshot replaces the received one.
 *   I4  while `pending` is not 0, the background thread owns `file` and `writing`, or each shard owns its part and may
 *       read `loader`, `config`, `indexes`, `step` and `is_accepted`. Messages order this.
 *   I5  if the load fails after the flush, the files keep the old data.
 *
 * Verifying decodes no values, which would double the work. So a file with a correct checksum but an undecodable value
 * leaves memory empty. The AOF and all saves then stay off until a sync succeeds. Meanwhile the replica buffers new
 * writes, by default up to a sixteenth of the data, and the primary holds the rest. If that buffer was full and the
 * link ended within ten seconds, the next full sync may buffer as much as Redis would.
 *
 * A background save is canceled before the old data is freed, because it would keep the old keys in memory. From then
 * on, neither a lost link nor a new role cancels the load. The file gets the replication ID and offset as AUX
 * fields.
 *
 * on-empty-db loads from the socket if the replica has no keys, and otherwise from a file. With swapdb, clients are
 * served the old data meanwhile only if the replication ID is unchanged, and otherwise get LOADING.
 *
 * Redis renames the file to dbfilename before it loads it. Here that comes last, so a file that cannot be loaded, or
 * does not fit into memory, never replaces one that can. After an undecodable value or a duplicate key, Redis exits,
 * whereas this replica keeps trying. */
#include "shards/replication/replica/replica_load.h"

#include "core/base/heap.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "core/config/sections/testing.h"
#include "core/rdb/rdb_dump.h"
#include "core/rdb/rdb_writer.h"
#include "core/search/catalog/search_persist.h"
#include "persist/rdb/rdb_load.h"
#include "shards/replication/history/repl_counters.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_blocks.h"
#include "shards/replication/replica/replica_file.h"
#include "shards/replication/replica/replica_link.h"
#include "shards/replication/replica/replica_policy.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/replica/replica_streams.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/drain.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/delivery.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/persistence/aof_toggle.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/script_store/function_store.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    BUFFER_BYTES_MAX = REPLICA_BLOCKS_SMALL_BYTES,
    TRUSTED_STREAM_BYTES = 64 << 20,
    PROGRESS_MS = 5000,
    FREE_WORK = 32 * BUDGET_ALLOWANCE
};

enum load_step {
    STEP_COUNT_KEYS,
    STEP_RECEIVE,
    STEP_CHECK,
    STEP_SEAL,
    STEP_DRAIN,
    STEP_FLUSH,
    STEP_LOAD,
    STEP_SWAP,
    STEP_CLOSE
};

struct replica_load_part {
    struct message message; /* starts STEP_CHECK or STEP_LOAD on the shard and reports its end */
    struct replica_load *load;
    struct engine engine; /* the new data */
    unsigned stream;      /* of the block that it is decoding, in a diskless load */
    bool has_keys;        /* the old data is not empty */
};

struct replica_load {
    struct server *server;
    struct config *config; /* a copy: CONFIG SET frees the shards' */
    enum load_step step;
    unsigned pending;
    atomic_bool is_canceled;
    bool is_accepted;
    bool is_refusing_clients; /* it has closed GATE_LOADING */
    bool must_flush;          /* set when that is decided and cannot be undone */
    int64_t progress_at_ms;
    struct drain drain;
    struct background_io io;
    struct buf received, writing;
    size_t taken_bytes; /* of `writing`, by the reader of a diskless load */
    bool is_diskless;
    struct replica_file file;        /* not opened by a diskless load */
    struct replica_blocks *blocks;   /* not NULL while the hosts of the streams may write to `file` */
    struct replica_streams *streams; /* of the link, which outlives the load */
    bool has_all_blocks;
    uint64_t block_bytes; /* written, as last seen */
    int64_t block_ms;     /* when that last grew, or was not expected to */
    struct rdb_loader *loader;
    struct engine *engines[SHARDS_MAX];
    struct function_store functions;
    struct buf indexes; /* search_persist.h */
    int64_t stream_db;
    struct buf slot_task; /* the slot migration that the primary is running, if any */
    struct buf slot_record;
    struct replica_load_part *parts;
};

void replica_load__fail(struct shard *shard, const char *text) {
    if (atomic_exchange(&shard->server->repl.replica->load->is_canceled, true))
        return;
    replica_set_fault(shard->server->repl.replica, REPLICA_FAULT_SYNC);
    replica_link__report(shard, text);
    repl_wake(shard);
}

static void fail(struct shard *shard, const char *what, const char *why) {
    char text[2 * REPL_ERROR_SIZE];
    snprintf(text, sizeof text, "full sync failed: %s: %s", what, why);
    replica_load__fail(shard, text);
}

/* ---- the file, on the background thread ---- */

static void open_file(struct background_io *io) {
    replica_file__open(&CONTAINER_OF(io, struct replica_load, io)->file);
}

static void write_file(struct background_io *io) {
    struct replica_load *load = CONTAINER_OF(io, struct replica_load, io);
    replica_file__append(&load->file, buf_bytes(&load->writing));
}

static void seal_file(struct background_io *io) {
    struct replica_load *load = CONTAINER_OF(io, struct replica_load, io);
    const struct repl_handshake *h = &load->server->repl.replica->handshake; /* done, so it does not change */
    replica_file__seal(&load->file, rdb_load_result(load->loader), h->id, h->offset, (int)load->stream_db);
}

static void close_file(struct background_io *io) {
    struct replica_load *load = CONTAINER_OF(io, struct replica_load, io);
    replica_file__close(&load->file, load->is_accepted);
}

static void on_step_done(struct shard *shard, void *load) {
    ((struct replica_load *)load)->pending--;
    repl_wake(shard);
}

static void on_io_done(struct shard *shard, struct background_io *io) {
    on_step_done(shard, CONTAINER_OF(io, struct replica_load, io));
}

static void submit(struct shard *shard, struct replica_load *load, enum load_step step,
                   void (*work)(struct background_io *)) {
    load->step = step;
    load->pending = 1;
    load->io = (struct background_io){.work = work, .done = on_io_done};
    background_io_submit(shard, &load->io);
}

/* ---- every shard ---- */

static void on_part_returned(struct shard *shard, struct message *message) {
    on_step_done(shard, CONTAINER_OF(message, struct replica_load_part, message)->load);
}

static void return_part(struct shard *shard, struct replica_load_part *part) {
    part->message.run = on_part_returned;
    shard_send(shard, 0, &part->message);
    repl_wake(shard);
}

static bool poll_shard(void *ctx, unsigned index, bool may_sleep) {
    struct replica_load *load = ctx;
    if (atomic_load(&load->server->is_stopping) || atomic_load(&load->is_canceled))
        return false;
    return loading_process_events(load->server->shards[index], may_sleep);
}

static void add_progress(void *ctx, int64_t bytes) {
    const struct replica_load *load = ctx;
    loading_add_progress(load->server->loading, bytes);
}

static void wake_shard(void *ctx, unsigned index) {
    const struct replica_load *load = ctx;
    io_wake(load->server->shards[index]->io);
}

/* Moves what has been received to `writing`, which makes room for the link. */
static void swap_buffers(struct replica_load *load) {
    struct buf spare = load->writing;
    load->writing = load->received;
    load->received = spare;
    load->received.len = load->taken_bytes = 0;
    repl_wake(load->server->shards[0]);
}

/* A diskless load calls it on shard 0 only. */
static enum err read_input(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    struct replica_load *load = ctx;
    if (!load->is_diskless)
        return io_fs_read(load->file.fs, load->file.fd, to, len, offset, read_out);
    for (*read_out = 0; *read_out < len;) {
        size_t left = load->writing.len - load->taken_bytes;
        size_t count = MIN_OF(left, len - *read_out);
        if (count != 0)
            memcpy((char *)to + *read_out, load->writing.ptr + load->taken_bytes, count);
        else if (load->received.len != 0)
            swap_buffers(load);
        else if (load->server->repl.replica->handshake.state == REPL_HANDSHAKE_DONE)
            break;
        else if (!poll_shard(load, 0, true))
            return ERR_CANCELED;
        *read_out += count;
        load->taken_bytes += count;
    }
    return ERR_OK;
}

/* The shard's streams take turns. */
static enum rdb_arrival next_block(void *ctx, unsigned index, uint64_t *offset_out, uint64_t *end_out) {
    struct replica_load *load = ctx;
    unsigned count = load->streams->count, step = load->server->shard_count;
    unsigned *stream = &load->parts[index].stream;
    for (unsigned turn = index; turn < count; turn += step) {
        *stream = *stream + step < count ? *stream + step : index;
        if (replica_blocks__peek(&load->streams->items[*stream].snapshot, offset_out, end_out))
            return RDB_ARRIVED;
    }
    if (index >= count)
        return RDB_ALL_ARRIVED;
    if (!replica_blocks__have_ended(&load->streams->items[index].snapshot))
        return RDB_NOT_ARRIVED;
    if (index == 0) {
        const struct repl_handshake *h = &load->server->repl.replica->handshake;
        *offset_out = (uint64_t)h->block_offset;
        *end_out = (uint64_t)(h->block_offset + h->block_bytes);
    }
    return RDB_ALL_ARRIVED;
}

static enum err read_block(void *ctx, unsigned index, void *to, size_t len, uint64_t offset,
                           size_t *read_out) {
    struct replica_load *load = ctx;
    struct replica_block_queue *queue = &load->streams->items[load->parts[index].stream].snapshot;
    uint64_t at, end;
    for (*read_out = 0; *read_out < len;) {
        bool has_piece = replica_blocks__peek(queue, &at, &end);
        if (has_piece ? at != offset + *read_out : replica_blocks__have_ended(queue))
            break;
        if (has_piece)
            *read_out += replica_blocks__take(queue, (char *)to + *read_out, len - *read_out);
        else if (!poll_shard(load, index, true))
            return ERR_CANCELED;
    }
    return ERR_OK;
}

/* Called on shard 0 only. */
static bool on_item(void *ctx, enum rdb_item item, struct rdb_file_reader *f) {
    struct replica_load *load = ctx;
    struct function_load how = {.is_replacing = true, .limits.is_replay = true};
    struct buf name = {0}, error = {0};
    bool is_valid = true;
    bool is_seen = load->step == STEP_LOAD && !load->is_diskless; /* by the check of the file */
    if (is_seen || search_persist_take_item(item, f, &load->indexes))
        return true;
    if (item == RDB_ITEM_FUNCTION) {
        is_valid = function_store_load(&load->functions, f->value.bytes, how, &name, &error);
    } else if (item == RDB_ITEM_AUX && bytes_is_word(f->name.bytes, "repl-stream-db")) {
        is_valid = num_parse_int(f->value.bytes, &load->stream_db) &&
                   load->stream_db < config_process(load->config)->databases;
        load->stream_db = MAX_OF(load->stream_db, 0);
        BUF_PUT_LIT(&error, "the primary uses more databases than are configured (databases)");
    } else if (item == RDB_ITEM_AUX && bytes_is_word(f->name.bytes, "cluster-asm-task")) {
        load->slot_task.len = 0;
        buf_put_bytes(&load->slot_task, f->value.bytes);
    } else if (item == RDB_ITEM_AUX && bytes_is_word(f->name.bytes, "basalt-slot-record")) {
        load->slot_record.len = 0;
        buf_put_bytes(&load->slot_record, f->value.bytes);
    } else if (item == RDB_ITEM_COMMAND) { /* only for replicas that announce `capa inband-repl` */
        is_valid = false;
        BUF_PUT_LIT(&error,
                    "it has commands of a forkless sync; set forkless-policy require-fork on the primary");
    } else if (item == RDB_ITEM_MODULE_AUX) {
        logger_log(&load->server->logger, LOGLEVEL_WARNING,
                   "Full sync: skipping the metadata of module '%.*s'", (int)f->name.bytes.len,
                   f->name.bytes.ptr);
    }
    if (!is_valid)
        snprintf(f->why, sizeof f->why, "%.*s", (int)error.len, error.len ? error.ptr : "");
    buf_deinit(&name);
    buf_deinit(&error);
    return is_valid;
}

static void prepare_engine(struct shard *shard, struct replica_load_part *part) {
    const struct server *server = shard->server;
    while (!engine_free_step(&shard->engine, BUDGET_FIXED(FREE_WORK)) &&
           poll_shard(part->load, shard->index, false))
        continue;
    if (part->load->must_flush && shard->engine.heap != NULL)
        heap_purge(shard->engine.heap); /* the new data may go to other shards */
    engine_init_beside(&part->engine, &shard->engine, part->load->config, shard->index, server->shard_count);
    part->engine.ops = (struct engine_ops){.ctx = shard, .on_link = shard->engine.ops.on_link};
    engine_set_clock(&part->engine, shard->engine.now_us);
    loading_attach_engine(shard, &part->engine);
}

struct polling_budget {
    struct budget budget;
    struct replica_load *load;
    unsigned shard;
};

static int64_t renew_by_polling(struct budget *budget) {
    const struct polling_budget *polling = CONTAINER_OF(budget, struct polling_budget, budget);
    return poll_shard(polling->load, polling->shard, false) ? FREE_WORK : 0;
}

/* Applies the skip marks of the loaded keys now, because the swap cannot pause. */
static void prepare_skipping(const struct shard *shard, struct replica_load_part *part) {
    struct polling_budget polling = {budget_renewable(FREE_WORK, renew_by_polling), part->load, shard->index};
    search_persist_load(&part->engine, buf_bytes(&part->load->indexes));
    search_persist_apply_marks(&part->engine, &polling.budget);
}

void replica_load_run_part(struct shard *shard) {
    struct replica_load_part *part = shard->as_replica->load_part;
    if (LIKELY(part == NULL))
        return;
    shard->as_replica->load_part = NULL;
    if (part->load->step == STEP_LOAD)
        prepare_engine(shard, part);
    if (rdb_load_run(part->load->loader, shard->index) && part->engine.skip_marks.len != 0)
        prepare_skipping(shard, part);
    loading_end_turn(shard);
    return_part(shard, part);
}

static void on_load(struct shard *shard, struct message *message) {
    shard->as_replica->load_part = CONTAINER_OF(message, struct replica_load_part, message);
    repl_wake(shard);
}

static void swap_functions(struct replica_load *load) {
    struct buf dump = {0}, error = {0};
    struct rdb_writer writer;
    rdb_writer_init(&writer, &dump, false);
    function_store_save(&load->functions, &writer);
    rdb_dump_put_footer(&dump, 0, RDB_VERSION_COMMON);
    if (!function_store_restore(load->server->functions, buf_bytes(&dump), FUNCTION_RESTORE_FLUSH,
                                (struct function_limits){.is_replay = true}, &error))
        logger_log(&load->server->logger, LOGLEVEL_WARNING, "Full sync: cannot install the functions: %.*s",
                   (int)error.len, error.ptr);
    buf_deinit(&dump);
    buf_deinit(&error);
}

static void run_exclusive_step(struct shard *shard, void *ctx) {
    struct replica_load *load = ctx;
    struct replica_load_part *part = &load->parts[shard->index];
    for (int db = 0; load->step == STEP_COUNT_KEYS && db < shard->engine.db_count; db++)
        part->has_keys |= shard->engine.dbs[db] != NULL && keyspace_count(shard->engine.dbs[db]) != 0;
    if (load->step == STEP_FLUSH)
        engine_flush_dbs(&shard->engine, 0, shard->engine.db_count - 1);
    if (load->is_accepted) {
        engine_replace_dbs(&shard->engine, &part->engine);
        search_persist_load(&shard->engine, buf_bytes(&load->indexes));
        search_persist_take_skipping(&shard->engine, &part->engine);
        if (shard->index == 0)
            swap_functions(load);
    }
    if (load->step == STEP_SWAP) {
        loading_detach_engines(shard);
        engine_deinit(&part->engine);
    }
    repl_wake(shard);
}

/* ---- shard 0 ---- */

static void start_exclusive_step(struct shard *shard, struct replica_load *load, enum load_step step) {
    static const struct barrier_ops ops = {.on_exclusive = run_exclusive_step, .on_done = on_step_done};
    load->step = step;
    load->pending = 1;
    barrier_broadcast(shard, &ops, load); /* I2 */
}

/* For STEP_CHECK or STEP_LOAD. */
static void new_loader(struct replica_load *load, enum load_step step) {
    rdb_load_free(load->loader);
    load->loader = rdb_load_new(&(struct rdb_load_options){
        .source = {read_input, load},
        .is_stream = load->is_diskless,
        .bytes = load->is_diskless ? TRUSTED_STREAM_BYTES : load->file.bytes,
        .config = load->config,
        .engines = step == STEP_LOAD ? load->engines : NULL,
        .engine_count = load->server->shard_count,
        .thread_count = load->server->shard_count,
        .overflow = engine_overflow(&load->server->shards[0]->engine),
        .keeps_expired = true,
        .skips_absent = replica_policy__skips_absent(load->config),
        .ctx = load,
        .on_progress = step == STEP_LOAD ? add_progress : NULL,
        .poll = poll_shard,
        .wake = wake_shard,
        .next_block =
            load->is_diskless && load->server->repl.replica->handshake.has_blocks ? next_block : NULL,
        .read_block = read_block,
        .on_item = on_item,
    });
}

static void run_loader(struct shard *shard, struct replica_load *load, enum load_step step) {
    struct message *messages[SHARDS_MAX];
    load->step = step;
    load->pending = load->server->shard_count;
    for (unsigned i = 0; i < load->pending; i++) {
        load->parts[i].message.run = on_load;
        messages[i] = &load->parts[i].message;
    }
    delivery_broadcast(shard, messages);
}

void replica_load__begin(struct shard *shard) {
    struct server *server = shard->server;
    struct replica_load *load = server->repl.replica->load = mem_zalloc(sizeof *load);
    load->server = server;
    load->config = config_clone(server->config);
    load->parts = mem_zalloc(server->shard_count * sizeof *load->parts);
    for (unsigned i = 0; i < server->shard_count; i++) {
        load->parts[i].load = load;
        load->parts[i].stream = i;
    }
    load->streams = server->repl.replica->streams;
    replica_file__init(&load->file, shard->server, load->config);
    function_store_init(&load->functions);
    if (server->repl.replica->handshake.streams ==
        REPL_STREAMS_STORE_BLOCKS) /* the setting may have changed since */
        config_replication_mut(load->config)->repl_diskless_load = REPL_DISKLESS_LOAD_DISABLED;
    if (config_replication(load->config)->repl_diskless_load == REPL_DISKLESS_LOAD_ON_EMPTY_DB)
        start_exclusive_step(shard, load, STEP_COUNT_KEYS);
}

static void begin_receiving(struct shard *shard, struct replica_load *load) {
    load->is_diskless = config_replication(load->config)->repl_diskless_load != REPL_DISKLESS_LOAD_DISABLED;
    for (unsigned i = 0; i < load->server->shard_count; i++)
        load->is_diskless &= !load->parts[i].has_keys;
    load->step = STEP_RECEIVE;
    if (!load->is_diskless)
        submit(shard, load, STEP_RECEIVE, open_file);
    repl_wake(shard);
}

void replica_load__append(struct replica_load *load, struct bytes data) {
    buf_put_bytes(&load->received, data);
}

bool replica_load__is_full(const struct replica_load *load) {
    return load->received.len >= BUFFER_BYTES_MAX;
}

bool replica_load_is_loading(const struct replica_load *load) {
    return load->step == STEP_LOAD;
}

void replica_load_resume_persistence(struct shard *shard) {
    bool is_emptied = replica_is_emptied(shard->server->repl.replica);
    rdb_save_set_hold(shard, is_emptied ? RDB_SAVE_HOLD_EMPTIED : RDB_SAVE_HOLD_NONE);
    if (!is_emptied) /* I5 */
        aof_toggle_resume(shard);
}

/* I3. Call until it returns true. It may wait for the disk, so clients are not refused before. */
static bool suspend_persistence(struct shard *shard) {
    if (!rdb_save_interrupt(shard->server) || !aof_toggle_suspend(shard))
        return false;
    rdb_save_set_hold(shard, RDB_SAVE_HOLD_ALL);
    return true;
}

static void end_loading(struct shard *shard, struct replica_load *load) {
    struct server *server = shard->server;
    if (load->is_accepted) {
        repl_history_keep_slot_record(server->repl.history, buf_bytes(&load->slot_record));
        struct bytes task = buf_bytes(&load->slot_task);
        (void)server->hooks->follow_slots(shard, buf_bytes(&load->slot_record), &task);
    }
    if (load->must_flush && !load->is_accepted) {
        replica_set_data(server->repl.replica, REPLICA_DATA_LOST);
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "The old data has been freed. Its files are kept until a full sync succeeds or this server "
            "is promoted; a restart would load them.");
    }
    if (load->is_refusing_clients)
        gate_open(server, GATE_LOADING);
    submit(shard, load, STEP_CLOSE, close_file);
    replica_load_resume_persistence(
        shard); /* the background thread renames a later snapshot after this one */
}

static void on_drained(struct shard *shard, struct drain *drain) {
    on_step_done(shard, CONTAINER_OF(drain, struct replica_load, drain));
}

static void begin_flush(struct shard *shard, struct replica_load *load) {
    struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    replica_set_data(replica,
                     replica->data == REPLICA_DATA_INTACT ? REPLICA_DATA_FLUSHED : REPLICA_DATA_LOST);
    shard->as_replica->events->on_history_lost(shard, "a full sync replaces this server's data");
    server->repl.history->backlog = (struct repl_backlog){0}; /* sentinels prefer the highest offset */
    load->step = STEP_DRAIN;
    load->pending = 1;
    load->drain.on_done = on_drained;
    drain_start(shard, &load->drain); /* I2 */
}

/* Redis loads a smaller file without answering clients in between, so they never see LOADING. */
static bool is_small(const struct replica_load *load) {
    int64_t bytes = repl_handshake_file_bytes(&load->server->repl.replica->handshake);
    return bytes < config_testing(load->config)->loading_process_events_interval_bytes &&
           bytes < BUFFER_BYTES_MAX;
}

static void begin_loading(struct shard *shard, struct replica_load *load) {
    struct server *server = shard->server;
    /* The old data is worth serving for long only if it is an earlier state of the new. */
    bool refuses_clients =
        !is_small(load) &&
        (config_replication(load->config)->repl_diskless_load != REPL_DISKLESS_LOAD_SWAPDB ||
         strcmp(server->repl.replica->handshake.id, server->repl.history->id) != 0);
    if (refuses_clients && !suspend_persistence(shard))
        return;
    load->must_flush = refuses_clients && (!load->is_diskless || config_flushes_before_sync(load->config));
    for (unsigned i = 0; i < server->shard_count; i++)
        load->engines[i] = &load->parts[i].engine;
    new_loader(load, STEP_LOAD);
    const struct repl_handshake *h = &server->repl.replica->handshake;
    int64_t announced_bytes = h->expanded_bytes == 0 ? h->total_bytes : -1;
    atomic_store(&server->loading->total_bytes,
                 announced_bytes < 0 || !load->is_diskless ? load->file.bytes : (uint64_t)announced_bytes);
    atomic_store(&server->loading->loaded_bytes, 0);
    loading_note_start(shard);
    load->is_refusing_clients = refuses_clients;
    gate_set(server, GATE_LOADING, load->is_refusing_clients);
    load->progress_at_ms = 0;
    if (load->must_flush)
        begin_flush(shard, load);
    else
        run_loader(shard, load, STEP_LOAD);
}

bool replica_load__awaits_blocks(const struct replica_load *load) {
    return load->server->repl.replica->handshake.has_blocks && !load->has_all_blocks;
}

static void lend_file(struct shard *shard, struct replica_load *load) {
    load->blocks = &load->streams->snapshot;
    replica_blocks__begin(load->blocks, load->file.fd, load->file.is_kept);
    repl_wake_shards(shard, SHARDS_MAX);
}

static void await_blocks(struct shard *shard, struct replica_load *load) {
    struct repl_handshake *h = &load->server->repl.replica->handshake;
    if (load->blocks == NULL)
        lend_file(shard, load);
    bool has_range = h->state > REPL_HANDSHAKE_HEADER;
    atomic_store(&load->blocks->is_awaited, has_range || (load->is_diskless && load->step == STEP_RECEIVE));
    uint64_t bytes = atomic_load(&load->blocks->bytes);
    if (!has_range || load->block_ms == 0 || bytes != load->block_bytes ||
        replica_blocks__is_writing(load->blocks))
        load->block_ms = repl_now_ms(shard);
    load->block_bytes = bytes;
    if (!has_range)
        h->read_bytes = (int64_t)bytes;
    bool is_complete = has_range && bytes >= (uint64_t)h->block_bytes && replica_blocks__end(load->blocks);
    replica_file__check_write(&load->file, (enum err)atomic_load(&load->blocks->fault));
    if (load->file.what != NULL) {
        fail(shard, load->file.what, load->file.why);
    } else if (is_complete) {
        load->file.gap_offset = (uint64_t)h->block_offset;
        load->file.gap_bytes = (uint64_t)h->block_bytes;
        load->has_all_blocks = atomic_load(&load->blocks->sum) ==
                               repl_frames_range_sum(load->file.gap_offset, load->file.gap_bytes);
        load->blocks = NULL;
        repl_wake_shards(shard, SHARDS_MAX);
        server_counters(load->server)[COUNTER_repl_input_bytes] += bytes;
        if (!load->has_all_blocks)
            fail(shard, "the RDB file is corrupt", "its blocks overlap or lie outside their range");
    } else if ((repl_now_ms(shard) - load->block_ms) / MS_PER_S >
               config_replication(load->config)->repl_timeout) {
        fail(shard, "the RDB file is incomplete", "no block within repl-timeout");
    }
}

static void after_write(struct shard *shard, struct replica_load *load) {
    bool is_complete = load->server->repl.replica->handshake.state == REPL_HANDSHAKE_DONE;
    bool awaits_blocks = replica_load__awaits_blocks(load);
    if (load->is_diskless) {
        if ((is_complete && !awaits_blocks) || !is_small(load))
            begin_loading(shard, load);
    } else if (awaits_blocks) {
        return;
    } else if (load->received.len != 0) {
        swap_buffers(load);
        submit(shard, load, STEP_RECEIVE, write_file);
    } else if (is_complete) {
        buf_deinit(&load->received);
        buf_deinit(&load->writing);
        new_loader(load, STEP_CHECK);
        run_loader(shard, load, STEP_CHECK);
    }
}

static void verify(struct shard *shard, struct replica_load *load) {
    const struct rdb_load_result *result = rdb_load_result(load->loader);
    const struct repl_handshake *h = &load->server->repl.replica->handshake;
    uint64_t bytes = load->is_diskless ? (uint64_t)repl_handshake_file_bytes(h) : load->file.bytes;
    char why[sizeof result->why + sizeof REPLICA_POLICY_SKIP_HINT];
    snprintf(why, sizeof why, "%s%s", result->why, result->is_absent ? REPLICA_POLICY_SKIP_HINT : "");
    if (result->error != ERR_OK)
        fail(shard, "cannot load the RDB file", why);
    else if (h->state != REPL_HANDSHAKE_DONE || result->end != bytes || !result->is_checksum_valid)
        fail(shard, "the RDB file is corrupt", "wrong checksum or length");
}

static void after_check(struct shard *shard, struct replica_load *load) {
    verify(shard, load); /* I1 */
    if (!atomic_load(&load->is_canceled))
        submit(shard, load, STEP_SEAL, seal_file);
}

void replica_load_adopt_history(struct server *server, const char *id, int64_t offset, int db) {
    struct replica *replica = server->repl.replica;
    repl_history_adopt(server->repl.history, id, offset, db);
    replica_set_data(replica, REPLICA_DATA_INTACT);
    replica_unapplied_clear(&replica->unapplied);
}

static void note_skipped_keys(struct server *server, const struct rdb_load_result *result) {
    atomic_store(&server->loading->skipped, 0);
    for (size_t at = 0; at < result->reasons.len; at += strlen(result->reasons.ptr + at) + 1)
        replica_policy__note_skipped(server, result->reasons.ptr + at);
    atomic_store(&server->loading->skipped, result->skipped);
}

static void adopt_history(struct server *server, const struct replica_load *load) {
    const struct repl_handshake *h = &server->repl.replica->handshake;
    const struct rdb_load_result *result = rdb_load_result(load->loader);
    replica_load_adopt_history(server, h->id, h->offset, (int)load->stream_db);
    tier_health_note_full_sync(server);
    loading_note_writer(server->loading, h->is_basalt, result->version);
    if (!h->is_basalt)
        repl_version_inherit(&server->repl.history->versions, result->version);
    server->loading->rdb_keys_loaded = result->keys;
    server->loading->rdb_keys_expired = 0;
    note_skipped_keys(server, result);
    loading_log_index(server, result);
}

static void after_load(struct shard *shard, struct replica_load *load) {
    verify(shard, load); /* I1 */
    load->is_accepted = !atomic_load(&load->is_canceled);
    if (load->is_accepted && !suspend_persistence(shard))
        return;
    if (load->is_accepted) {
        shard->as_replica->events->on_history_changed(shard, "a full sync has replaced this server's data");
        adopt_history(shard->server, load);
    }
    start_exclusive_step(shard, load, STEP_SWAP);
}

static enum replica_load_result finish(struct replica_load *load) {
    bool is_accepted = load->is_accepted;
    if (load->file.what != NULL)
        logger_log_detail(&load->server->logger, LOGLEVEL_WARNING, load->file.why, "Full sync: %s",
                          load->file.what);
    const struct config *now = load->server->config, *before = load->config;
    bool is_saved = load->file.is_kept &&
                    strcmp(config_process(now)->dir, config_process(before)->dir) == 0 &&
                    strcmp(config_snapshots(now)->dbfilename, config_snapshots(before)->dbfilename) == 0;
    if (is_accepted && !is_saved) /* for the save points */
        load->server->shards[0]->engine.stats.dirty += rdb_load_result(load->loader)->keys + 1;
    dcheck(load->pending == 0); /* I4 */
    load->server->repl.replica->load = NULL;
    function_store_deinit(&load->functions);
    rdb_load_free(load->loader);
    config_free(load->config);
    buf_deinit(&load->received);
    buf_deinit(&load->writing);
    buf_deinit(&load->slot_task);
    buf_deinit(&load->slot_record);
    buf_deinit(&load->indexes);
    mem_free(load->parts);
    mem_free(load);
    return is_accepted ? REPLICA_LOAD_DONE : REPLICA_LOAD_FAILED;
}

/* A complete file is loaded without the link. Once the old data is gone, it is also loaded for another role. */
static bool is_abandoned(const struct replica *replica) {
    return replica->state == REPLICA_LINK_CLOSING &&
           (replica->handshake.state != REPL_HANDSHAKE_DONE || replica_load__awaits_blocks(replica->load) ||
            (replica->target == REPLICA_TARGET_CHANGED && !replica->load->must_flush));
}

enum replica_load_result replica_load__run(struct shard *shard) {
    struct server *server = shard->server;
    struct replica_load *load = server->repl.replica->load;
    if (is_abandoned(server->repl.replica))
        atomic_store(&load->is_canceled, true);
    if (repl_now_ms(shard) >= load->progress_at_ms) {
        uint64_t loaded = load->step < STEP_DRAIN ? 0 : atomic_load(&server->loading->loaded_bytes);
        load->progress_at_ms = repl_now_ms(shard) + PROGRESS_MS;
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Full sync: %" PRId64 " bytes received, %" PRIu64 " loaded",
                   server->repl.replica->handshake.read_bytes, loaded);
    }
    bool is_receiving =
        load->is_diskless || (load->step == STEP_RECEIVE && load->pending == 0 && load->file.what == NULL);
    if (is_receiving && replica_load__awaits_blocks(load) && !atomic_load(&load->is_canceled))
        await_blocks(shard, load);
    if (load->pending != 0) /* I4 */
        return REPLICA_LOAD_PENDING;
    if (load->step <= STEP_SEAL && load->file.what != NULL)
        fail(shard, load->file.what, load->file.why);
    if (load->step <= STEP_SEAL && atomic_load(&load->is_canceled)) {
        if (load->blocks == NULL || replica_blocks__end(load->blocks))
            end_loading(shard, load);
        return REPLICA_LOAD_PENDING;
    }
    switch (load->step) {
    case STEP_COUNT_KEYS: begin_receiving(shard, load); break;
    case STEP_RECEIVE: after_write(shard, load); break;
    case STEP_CHECK: after_check(shard, load); break;
    case STEP_SEAL: begin_loading(shard, load); break;
    case STEP_DRAIN: start_exclusive_step(shard, load, STEP_FLUSH); break;
    case STEP_FLUSH: run_loader(shard, load, STEP_LOAD); break;
    case STEP_LOAD: after_load(shard, load); break;
    case STEP_SWAP: end_loading(shard, load); break;
    case STEP_CLOSE: return finish(load);
    }
    return REPLICA_LOAD_PENDING;
}
