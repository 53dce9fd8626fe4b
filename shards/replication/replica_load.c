/* replica_load.c: a replica's full sync: store the file, load it beside the old data, verify it, swap.
 *
 *   I1  nothing visible changes before the whole file has been loaded and its checksum verified, unless
 *       repl-diskless-load is flushdb.
 *   I2  the swap is one point of the serial order: a broadcast that waits for all key locks.
 *   I3  the AOF is closed before the swap and recreated after it, so new effects never follow old data.
 *   I4  while `pending` is not 0, the background thread owns `file`, `writing` and `io_result`, or each shard owns its
 *       part and may read `file`, `config`, `step` and `is_accepted`. Messages order the hand-overs. */
#include "core/base/mem.h"
#include "core/rdb/rdb_dump.h"
#include "core/rdb/rdb_writer.h"
#include "persist/rdb/rdb_load.h"
#include "shards/durability/aof_toggle.h"
#include "shards/recovery/loading.h"
#include "shards/replication/replica_internal.h"
#include "shards/runtime/delivery.h"
#include "shards/script_store/function_store.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/mman.h>

enum { BUFFER_BYTES_MAX = 8 << 20, PROGRESS_MS = 5000, FREE_EFFORT = 16384 };

enum load_step { STEP_RECEIVE, STEP_FLUSH, STEP_LOAD, STEP_SWAP, STEP_CLOSE };

struct replica_load_part {
    struct message message;
    struct lock_waiter waiter;
    struct replica_load *load;
    struct shard *shard;
    struct engine engine; /* the new data */
    struct rdb_load_part loaded;
    enum err result;
    char why[REPL_ERROR_SIZE];
};

struct replica_load {
    struct server *server;
    struct config *config; /* a copy: CONFIG SET frees the shards' */
    enum load_step step;
    unsigned pending;
    atomic_bool is_canceled;
    bool is_accepted;
    bool is_refusing_clients; /* it has set server->is_loading */
    int64_t progress_at_ms;
    struct background_io io;
    enum err io_result;
    struct buf received, writing;
    struct rdb_load_file file;
    struct function_store functions;
    int64_t stream_db;
    struct replica_load_part *parts;
};

static void fail(struct shard *shard, struct replica_load *load, const char *what, const char *why) {
    char text[2 * REPL_ERROR_SIZE];
    snprintf(text, sizeof text, "full sync failed: %s: %s", what, why);
    if (!atomic_exchange(&load->is_canceled, true))
        replica_link__report(shard, text);
}

/* ---- the file, on the background thread ---- */

static void open_file(struct background_io *io) {
    struct replica_load *load = CONTAINER_OF(io, struct replica_load, io);
    char path[sizeof "temp-load-.rdb" + RUN_ID_CHARS];
    snprintf(path, sizeof path, "temp-load-%s.rdb", load->server->run_id);
    int fd;
    load->io_result = io_fs_open(load->file.fs, path, O_RDWR | O_CREAT | O_EXCL, 0600, &fd);
    if (load->io_result == ERR_OK) {
        load->file.fd = fd;
        load->io_result = io_fs_unlink(load->file.fs, path);
    } else if (load->config->repl_diskless_load != REPL_DISKLESS_LOAD_DISABLED &&
               (load->file.fd = memfd_create(path, MFD_CLOEXEC)) >= 0) {
        load->io_result = ERR_OK;
    }
}

static void write_file(struct background_io *io) {
    struct replica_load *load = CONTAINER_OF(io, struct replica_load, io);
    load->io_result = io_fs_write(load->file.fs, load->file.fd, buf_bytes(&load->writing), load->file.size);
    load->file.size += load->writing.len;
    load->writing.len = 0;
}

static void close_file(struct background_io *io) {
    struct replica_load *load = CONTAINER_OF(io, struct replica_load, io);
    if (load->file.fd >= 0)
        (void)io_fs_close(load->file.fs, load->file.fd);
}

static void on_io_done(struct shard *shard, struct background_io *io) {
    CONTAINER_OF(io, struct replica_load, io)->pending--;
    repl_wake(shard);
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
    CONTAINER_OF(message, struct replica_load_part, message)->load->pending--;
    repl_wake(shard);
}

static void return_part(struct shard *shard, struct replica_load_part *part) {
    part->message.run = on_part_returned;
    shard_send(shard, 0, &part->message);
    repl_wake(shard);
}

static enum err on_chunk(void *ctx, uint64_t offset) {
    struct replica_load_part *part = ctx;
    struct server *server = part->shard->server;
    if (atomic_load(&server->is_stopping) || atomic_load(&part->load->is_canceled))
        return ERR_CANCELED;
    if (part->shard->index == 0)
        atomic_store(&server->loading->loaded_bytes, offset);
    return loading_process_events(part->shard) ? ERR_OK : ERR_CANCELED;
}

/* Called on shard 0 only. */
static bool on_item(void *ctx, enum rdb_item item, struct rdb_file_reader *f) {
    struct replica_load *load = ((struct replica_load_part *)ctx)->load;
    struct function_load how = {.is_replacing = true, .is_replay = true};
    struct buf name = {0}, error = {0};
    bool is_valid = true;
    if (item == RDB_ITEM_FUNCTION) {
        is_valid = function_store_load(&load->functions, f->value.bytes, how, &name, &error);
    } else if (item == RDB_ITEM_AUX && bytes_is_word(f->name.bytes, "repl-stream-db")) {
        is_valid =
            num_parse_int(f->value.bytes, &load->stream_db) && load->stream_db < load->config->databases;
        BUF_PUT_LIT(&error, "the primary uses more databases than are configured (databases)");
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

void replication_load(struct shard *shard) {
    struct replica_load_part *part = shard->replication->load_part;
    if (LIKELY(part == NULL))
        return;
    const struct server *server = shard->server;
    struct rdb_load_ops ops = {.ctx = part, .on_chunk = on_chunk, .on_item = on_item};
    shard->replication->load_part = NULL;
    while (!engine_free_step(&shard->engine, FREE_EFFORT) && on_chunk(part, 0) == ERR_OK)
        continue;
    engine_init(&part->engine, part->load->config, server->hash_seed, shard->index, server->shard_count,
                server->handlers);
    engine_set_clock(&part->engine, shard->engine.now_us);
    part->result =
        rdb_load(&part->load->file, &part->engine, &ops, &part->loaded, part->why, sizeof part->why);
    return_part(shard, part);
}

static void on_load(struct shard *shard, struct message *message) {
    shard->replication->load_part = CONTAINER_OF(message, struct replica_load_part, message);
    repl_wake(shard);
}

static void swap_functions(struct replica_load *load) {
    struct buf dump = {0}, error = {0};
    struct rdb_writer writer;
    rdb_writer_init(&writer, &dump, false);
    function_store_save(&load->functions, &writer);
    rdb_dump_put_footer(&dump, 0, RDB_VERSION_COMMON);
    if (!function_store_restore(load->server->functions, buf_bytes(&dump), FUNCTION_RESTORE_FLUSH, true,
                                &error))
        logger_log(&load->server->logger, LOGLEVEL_WARNING, "Full sync: cannot install the functions: %.*s",
                   (int)error.len, error.ptr);
    buf_deinit(&dump);
    buf_deinit(&error);
}

static void swap_part(struct shard *shard, struct lock_waiter *waiter) {
    struct replica_load_part *part = CONTAINER_OF(waiter, struct replica_load_part, waiter);
    for (int db = 0; part->load->step == STEP_FLUSH && db < shard->engine.db_count; db++)
        engine_drop_db(&shard->engine, db);
    if (part->load->is_accepted) {
        engine_replace_dbs(&shard->engine, &part->engine);
        shard->engine.stats.dirty += part->loaded.keys + 1; /* for the save points */
        if (shard->index == 0)
            swap_functions(part->load);
    }
    if (part->load->step == STEP_SWAP)
        engine_deinit(&part->engine);
    key_locks_leave(&shard->locks, waiter);
    return_part(shard, part);
}

static void on_swap(struct shard *shard, struct message *message) {
    struct replica_load_part *part = CONTAINER_OF(message, struct replica_load_part, message);
    part->waiter.on_ready = swap_part;
    key_locks_enter(&shard->locks, &part->waiter, NULL, 0, shard->engine.now_ms); /* I2 */
    key_locks_run_ready(shard, &shard->locks);
}

/* ---- shard 0 ---- */

static void broadcast(struct shard *shard, struct replica_load *load, enum load_step step) {
    struct message *messages[SHARDS_MAX];
    load->step = step;
    load->pending = load->server->shard_count;
    for (unsigned i = 0; i < load->pending; i++) {
        load->parts[i].load = load;
        load->parts[i].shard = load->server->shards[i];
        load->parts[i].message.run = step == STEP_LOAD ? on_load : on_swap;
        messages[i] = &load->parts[i].message;
    }
    delivery_broadcast(shard, messages);
}

void replica_load__begin(struct shard *shard) {
    struct server *server = shard->server;
    struct replica_load *load = server->replica->load = mem_zalloc(sizeof *load);
    load->server = server;
    load->config = config_clone(server->config);
    load->parts = mem_zalloc(server->shard_count * sizeof *load->parts);
    load->file = (struct rdb_load_file){
        .fs = io_fs_real(), .fd = -1, .part_count = server->shard_count, .keeps_expired = true};
    function_store_init(&load->functions, load->config->redis_version);
    submit(shard, load, STEP_RECEIVE, open_file);
}

void replica_load__append(struct replica_load *load, struct bytes data) {
    buf_put_bytes(&load->received, data);
}

bool replica_load__is_full(const struct replica_load *load) {
    return load->received.len >= BUFFER_BYTES_MAX;
}

bool replica_load__is_loading(const struct replica_load *load) {
    return load->step == STEP_LOAD;
}

static void end_loading(struct shard *shard, struct replica_load *load) {
    if (load->is_refusing_clients)
        atomic_store(&shard->server->is_loading, false);
    submit(shard, load, STEP_CLOSE, close_file);
    aof_toggle_resume(shard);
}

static void begin_loading(struct shard *shard, struct replica_load *load) {
    struct server *server = shard->server;
    bool must_flush = load->config->repl_diskless_load == REPL_DISKLESS_LOAD_FLUSHDB;
    if (must_flush && !aof_toggle_suspend(shard)) /* I3 */
        return;
    if (must_flush) {
        repl_primary__deactivate(shard, NULL);
        server->primary->backlog = (struct repl_backlog){0}; /* sentinels prefer the highest offset */
    }
    atomic_store(&server->loading->total_bytes, load->file.size);
    atomic_store(&server->loading->loaded_bytes, 0);
    server->loading->started_ms = io_wall_ms(shard->io);
    load->is_refusing_clients = load->config->repl_diskless_load != REPL_DISKLESS_LOAD_SWAPDB;
    atomic_store(&server->is_loading, load->is_refusing_clients);
    load->progress_at_ms = 0;
    broadcast(shard, load, must_flush ? STEP_FLUSH : STEP_LOAD);
}

static void after_write(struct shard *shard, struct replica_load *load) {
    struct server *server = shard->server;
    if (load->io_result != ERR_OK)
        fail(shard, load, "cannot write a temporary file in dir", err_text(load->io_result));
    if (atomic_load(&load->is_canceled)) {
        end_loading(shard, load);
    } else if (load->received.len != 0) {
        struct buf spare = load->writing;
        load->writing = load->received;
        load->received = spare;
        submit(shard, load, STEP_RECEIVE, write_file);
    } else if (server->replica->handshake.state == REPL_HANDSHAKE_DONE) {
        begin_loading(shard, load);
    }
}

static void verify(struct shard *shard, struct replica_load *load) {
    struct rdb_load_part loaded[SHARDS_MAX] = {0};
    for (unsigned i = 0; i < load->file.part_count; i++) {
        const struct replica_load_part *part = &load->parts[i];
        loaded[i] = part->loaded;
        if (part->result != ERR_OK) {
            fail(shard, load, "cannot load the RDB file", part->why[0] ? part->why : err_text(part->result));
            return;
        }
    }
    if (loaded[0].end != load->file.size || !rdb_load_is_checksum_valid(&load->file, loaded))
        fail(shard, load, "the RDB file is corrupt", "wrong checksum or length");
}

static void adopt_history(struct server *server, const struct replica_load *load) {
    const struct repl_handshake *h = &server->replica->handshake;
    replica_role__adopt_history(server, h->id, h->offset, load->stream_db < 0 ? 0 : (int)load->stream_db);
    server->loading->rdb_keys_loaded = server->loading->rdb_keys_expired = 0;
    for (unsigned i = 0; i < server->shard_count; i++)
        server->loading->rdb_keys_loaded += load->parts[i].loaded.keys;
}

static void after_load(struct shard *shard, struct replica_load *load) {
    verify(shard, load); /* I1 */
    load->is_accepted = !atomic_load(&load->is_canceled);
    if (load->is_accepted && !aof_toggle_suspend(shard)) /* I3 */
        return;
    if (load->is_accepted)
        adopt_history(shard->server, load);
    broadcast(shard, load, STEP_SWAP);
}

static enum replica_load_result finish(struct replica_load *load) {
    bool is_accepted = load->is_accepted;
    load->server->replica->load = NULL;
    function_store_deinit(&load->functions);
    config_free(load->config);
    buf_deinit(&load->received);
    buf_deinit(&load->writing);
    mem_free(load->parts);
    mem_free(load);
    return is_accepted ? REPLICA_LOAD_DONE : REPLICA_LOAD_FAILED;
}

enum replica_load_result replica_load__run(struct shard *shard) {
    struct server *server = shard->server;
    struct replica_load *load = server->replica->load;
    if (server->replica->state == REPLICA_LINK_CLOSING)
        atomic_store(&load->is_canceled, true);
    if (repl_now_ms(shard) >= load->progress_at_ms) {
        uint64_t loaded = load->step == STEP_RECEIVE ? 0 : atomic_load(&server->loading->loaded_bytes);
        load->progress_at_ms = repl_now_ms(shard) + PROGRESS_MS;
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Full sync: %" PRId64 " bytes received, %" PRIu64 " loaded",
                   server->replica->handshake.read_bytes, loaded);
    }
    if (load->pending != 0) /* I4 */
        return REPLICA_LOAD_PENDING;
    switch (load->step) {
    case STEP_RECEIVE: after_write(shard, load); break;
    case STEP_FLUSH: broadcast(shard, load, STEP_LOAD); break;
    case STEP_LOAD: after_load(shard, load); break;
    case STEP_SWAP: end_loading(shard, load); break;
    case STEP_CLOSE: return finish(load);
    }
    return REPLICA_LOAD_PENDING;
}
