/* repl_node_state.c: keeps the record true of the files, whenever the process or the machine stops.
 *
 * An AOF has every write that the node has acknowledged, but no terms or offsets, so two crashed nodes could not be
 * compared. The record adds them. Example, under appendfsync always: a replica has fsynced the stream up to offset 900,
 * and its record says 700. It acknowledges 700, writes a record with 900, and then acknowledges that. After a power cut
 * in between, it takes part in the election with 700.
 *
 * Under the other policies a power cut loses writes, but a crash of the process does not. The claim then goes to the
 * mirror, which costs no fsync, and the durable slots get an estimate once a second.
 *
 *   I1  The node acknowledges nothing beyond any claim that a start could find. So it can vouch after a crash.
 *   I2  A claim is written only while the AOF has its writes. So the node can be promoted after a crash. A replica's
 *       offset counts only writes that are in the AOF. A primary's may be ahead of its AOF, but its replies are not.
 *   I3  The file follows CONFIG SET dir and dbfilename. One that stayed behind would let a start with the old settings
 *       vouch with an old claim, or forget a promise.
 *
 * A node's identity belongs to its data, so the file is named after dbfilename. That name survives a change of the
 * port, and differs between servers that share a directory for their snapshots. Servers without snapshots may share
 * both. The first of them locks the name, and each of the others uses a name with its port.
 *
 * The name with a port is witness-PORT.state. The role survives whether the configuration file is writable,
 * read-only, generated or absent. A changed `replicaof` overrides it, and adding `replicaof no one` is such a
 * change. */
#include "shards/replication/role/repl_node_state.h"

#include "core/base/digest/crc64.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/process.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "core/config/version.h"
#include "core/io/atomic_file.h"
#include "core/os/process.h"
#include "core/os/whole_file.h"
#include "persist/aof/aof_files.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/role/repl_role.h"
#include "shards/runtime/background_io.h"
#include "shards/storage/health/health.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/aof_toggle.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/recovery/loading.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>

enum { STATE_RETRY_MS = 1000, STATE_ESTIMATE_MS = 1000, STATE_ENDS_MS = 100 };

struct state_path {
    char name[NAME_MAX + 1];                  /* empty: none is chosen */
    int lock;                                 /* keeps other servers from using the name; -1: none */
    char dir[PATH_MAX], dbfilename[PATH_MAX]; /* the settings that it was chosen for */
};

/* What a start would learn from one slot. */
struct slot_claim {
    enum node_evidence evidence;
    uint64_t term, version;
    int64_t offset;
};

struct repl_node_state {
    struct server *server;
    bool is_used, is_due;
    bool is_known;           /* the file has no other claim than those below */
    struct node_state state; /* the next record; its claim is the last one of which I2 has held */
    struct slot_claim durable, writing, mirror;
    int64_t retry_at_ms; /* after a failure, until a write has succeeded; otherwise 0 */
    int64_t estimate_at_ms, ends_at_ms, check_at_ms;
    uint64_t snapshot_events; /* the saves and full syncs that note_snapshot has seen */
    int64_t snapshot_ns;      /* when the snapshot that it has seen was written */
    struct buf mirror_slot;

    bool is_busy, is_creating; /* a write runs, and owns the remaining fields */
    struct state_path path;
    int fd;
    struct acceptor_identity identity;
    struct buf data;
    struct io_file_op write;
    struct background_io job;
    struct buf old_path; /* a C string: the file to remove first (I3); usually empty */
    enum err result, removal;
};

/* ---- the name ---- */

/* Returns false if another server has the name. An AOF's lock ignores all that follows a dot, so this locks a hash. */
static bool lock_name(struct io_fs *fs, struct state_path *path) {
    char hash[sizeof "0123456789abcdef"], why[1];
    snprintf(hash, sizeof hash, "%" PRIx64, crc64_feed(0, path->name, strlen(path->name)));
    return aof_files_lock_existing(&(struct manifest_location){fs, ".", hash}, &path->lock, why,
                                   sizeof why) != ERR_AGAIN;
}

static const char *configured_dir(const struct server *server) {
    const char *dir = config_process(server->config)->dir;
    return dir != NULL ? dir : ".";
}

static void release_name(struct io_fs *fs, struct state_path *path) {
    if (path->lock >= 0)
        io_fs_close(fs, path->lock);
    path->lock = -1;
    path->name[0] = '\0';
}

static void print_names(const struct server *server, char usual_out[NAME_MAX + 1],
                        char by_port_out[NAME_MAX + 1]) {
    snprintf(usual_out, NAME_MAX + 1, "group-%.200s.state", config_snapshots(server->config)->dbfilename);
    snprintf(by_port_out, NAME_MAX + 1, "witness-%u.state",
             (uint16_t)config_replication_port(server->config));
}

/* A server keeps the name with its port for as long as the first one's file exists. */
static void choose_name(const struct server *server, struct state_path *path_out) {
    const char *dbfilename = config_snapshots(server->config)->dbfilename;
    struct io_fs *fs = server->fs;
    char by_port[NAME_MAX + 1];
    print_names(server, path_out->name, by_port);
    snprintf(path_out->dir, sizeof path_out->dir, "%s", configured_dir(server));
    snprintf(path_out->dbfilename, sizeof path_out->dbfilename, "%s", dbfilename);
    path_out->lock = -1;
    bool has_port_file = io_fs_exists(fs, by_port);
    bool is_free = (!has_port_file || !io_fs_exists(fs, path_out->name)) && lock_name(fs, path_out);
    if (is_free && (!has_port_file || io_fs_rename(fs, by_port, path_out->name) == ERR_OK))
        return;
    release_name(fs, path_out);
    snprintf(path_out->name, sizeof path_out->name, "%s", by_port);
}

static bool has_name_changed(const struct server *server, const struct state_path *path) {
    return strncmp(path->dir, configured_dir(server), sizeof path->dir - 1) != 0 ||
           strncmp(path->dbfilename, config_snapshots(server->config)->dbfilename,
                   sizeof path->dbfilename - 1) != 0;
}

/* ---- starting ---- */

enum state_origin { STATE_MISSING, STATE_DAMAGED, STATE_COPIED, STATE_OWN };

static enum state_origin read_state(struct io_fs *fs, const char *name, struct node_state *state_out) {
    struct buf data = {0};
    int fd;
    *state_out = (struct node_state){0};
    enum err e = io_fs_open(fs, name, O_RDONLY, 0, &fd);
    if (e != ERR_OK)
        return e == ERR_NOTFOUND ? STATE_MISSING : STATE_DAMAGED;
    struct io_fs_identity found = io_fs_identify(fs, fd);
    io_fs_close(fs, fd);
    bool is_valid = whole_file_read(fs, name, &data) && data.len != 0 &&
                    node_state_decode(buf_bytes(&data), process_boot_id(fs), state_out);
    buf_deinit(&data);
    if (!is_valid)
        return STATE_DAMAGED;
    struct io_fs_identity stored = {state_out->file_id, state_out->file_inode};
    return io_fs_is_same_file(stored, found) ? STATE_OWN : STATE_COPIED;
}

bool repl_node_state__check_version(const struct server *server) {
    char usual[NAME_MAX + 1], by_port[NAME_MAX + 1];
    struct buf data = {0};
    print_names(server, usual, by_port);
    const char *name = io_fs_exists(server->fs, by_port) ? by_port : usual;
    const char *why = NULL;
    bool is_read = whole_file_read(server->fs, name, &data) && data.len != 0;
    if (is_read && node_state_is_newer(buf_bytes(&data)))
        why = NEWER_FILE_REFUSAL
            ". Or delete the file: this node then has the role of its configuration, and joins "
            "its group as a new member";
    else if (is_read && node_state_is_of_0_1(buf_bytes(&data)))
        why =
            "version 0.1.0 has written it, whose groups this one cannot continue. With that version, let the "
            "replicas catch up and stop all nodes. Then delete the file on each";
    buf_deinit(&data);
    if (why != NULL)
        logger_log(&server->logger, LOGLEVEL_WARNING, "%s cannot be loaded: %s", name, why);
    return why == NULL;
}

struct timespec repl_node_state__peek(const struct server *server, struct node_state *state_out) {
    struct stat status = {0};
    struct state_path path;
    choose_name(server, &path);
    if (read_state(server->fs, path.name, state_out) == STATE_COPIED && state_out->role.primary.port != 0)
        state_out->role.port = 0;
    (void)!io_fs_stat(server->fs, path.name, &status);
    release_name(server->fs, &path);
    return status.st_mtim;
}

struct repl_node_state *repl_node_state__new(struct server *server) {
    struct repl_node_state *file = mem_zalloc(sizeof *file);
    file->server = server;
    file->fd = file->path.lock = -1;
    return file;
}

static void close_state(struct repl_node_state *file) {
    if (file->fd >= 0)
        io_fs_close(file->server->fs, file->fd);
    file->fd = -1;
}

void repl_node_state__free(struct repl_node_state *file) {
    close_state(file);
    release_name(file->server->fs, &file->path);
    buf_deinit(&file->mirror_slot);
    buf_deinit(&file->data);
    buf_deinit(&file->old_path);
    mem_free(file);
}

/* The directory and the name outlast rewrites. */
static struct io_fs_identity identify_aof(const struct server *server) {
    const char *name = config_aof(server->config)->appendfilename;
    int fd;
    if (io_fs_open(server->fs, config_aof(server->config)->appenddirname, O_RDONLY, 0, &fd) != ERR_OK)
        return (struct io_fs_identity){0};
    struct io_fs_identity dir = io_fs_identify(server->fs, fd);
    io_fs_close(server->fs, fd);
    return (struct io_fs_identity){crc64_feed(dir.id, name, strlen(name)),
                                   crc64_feed(dir.inode, name, strlen(name))};
}

static int64_t find_snapshot_ns(const struct server *server) {
    struct stat status;
    (void)!io_fs_stat(server->fs, config_snapshots(server->config)->dbfilename, &status);
    return CLAMP(status.st_mtime, 0, (int64_t)UINT32_MAX) * NS_PER_S + status.st_mtim.tv_nsec;
}

/* A restarted primary continues under a new replication ID, so its files have the previous one. */
static void describe_data(const struct server *server, struct node_data *data_out) {
    const struct repl_history *history = server->repl.history;
    const struct loading *loading = server->loading;
    bool is_renewed = history->previous_id_end >= 0;
    *data_out = (struct node_data){.is_doubtful = loading->is_doubtful, .aof.count = loading->aof_end_count};
    memcpy(data_out->aof.segments, loading->aof_ends, sizeof loading->aof_ends);
    if (history->is_active)
        memcpy(data_out->position.id, is_renewed ? history->previous_id : history->id, RUN_ID_CHARS);
    data_out->position.offset = is_renewed ? history->previous_id_end - 1 : history->backlog.end;
    data_out->saved_at_s = loading->key_count != 0 ? MAX_OF(find_snapshot_ns(server) / NS_PER_S, 1) : 0;
}

static struct slot_claim claim_of(const struct node_state *state) {
    const struct acceptor_record *r = &state->acceptor.record;
    return (struct slot_claim){state->evidence, r->term, r->version, r->offset};
}

static void read_checkpoint(const struct server *server, struct node_state *state, uint64_t aof_id) {
    struct buf path = {0}, data = {0};
    buf_printf(&path, "%s/.%s.checkpoint%c", config_aof(server->config)->appenddirname,
               config_aof(server->config)->appendfilename, '\0');
    if (whole_file_read(server->fs, path.ptr, &data))
        node_state_read_checkpoint(state, buf_bytes(&data), aof_id);
    buf_deinit(&path);
    buf_deinit(&data);
}

void repl_node_state__load(struct repl_node_state *file, struct acceptor *w,
                           const struct acceptor_facts *facts) {
    struct server *server = file->server;
    struct node_state *state = &file->state;
    struct node_data data;
    choose_name(server, &file->path);
    enum state_origin origin = read_state(server->fs, file->path.name, state);
    if (origin == STATE_DAMAGED)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "%s is unreadable or damaged, so this node has the role of its configuration, and joins "
                   "its group as a new member. If it is the primary, a failover replaces it. If it was the "
                   "only replica, send REPLGROUP REMOVE with its address to the primary.",
                   file->path.name);
    bool had_evidence = state->evidence != NODE_EVIDENCE_NONE;
    bool is_own_role = (origin == STATE_OWN || state->role.primary.port == 0) && state->role.port != 0 &&
                       state->role.port == config_replication_port(server->config);
    describe_data(server, &data);
    struct io_fs_identity aof = identify_aof(server), recorded = {state->aof.id, state->aof_inode};
    data.aof.id = aof.id;
    file->snapshot_ns = find_snapshot_ns(server);
    data.is_doubtful |= origin == STATE_COPIED;
    /* A copy was presumably made together with the AOF, so the estimate holds. */
    if (origin == STATE_COPIED || (recorded.id != 0 && io_fs_is_same_file(recorded, aof)))
        state->aof.id = aof.id;
    state->aof_inode = aof.inode;
    if (origin == STATE_OWN && state->serial == 0 && state->stop.id[0] == '\0') /* version 0.2 has crashed */
        read_checkpoint(server, state, data.aof.id);
    enum node_verdict verdict = node_state_judge(state, &data);
    if (had_evidence && verdict == NODE_VERDICT_ESTIMATE)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "The loaded data is not the one that %s describes: %s. This node vouches in failovers "
                   "again once it has synced.",
                   file->path.name,
                   data.is_doubtful ? "the files are copies or incomplete"
                                    : "the AOF has lost writes, or is another one");
    acceptor_init(w, server_random(), &state->acceptor, verdict == NODE_VERDICT_EXACT, facts);
    state->boot_id = process_boot_id(server->fs);
    file->is_used = is_own_role || state->acceptor.record.group != 0;
    if (!file->is_used)
        release_name(server->fs, &file->path);
    repl_node_state__note_role(file);
}

/* ---- the next record ---- */

void repl_node_state__keep_role(struct repl_node_state *file) {
    file->is_used = true;
}

/* A cluster has the role in nodes.conf. */
void repl_node_state__note_role(struct repl_node_state *file) {
    const struct server *server = file->server;
    const struct replica *replica = server->repl.replica;
    struct node_role *role = &file->state.role;
    bool is_replica = atomic_load(&server->is_replica);
    role->primary = acceptor_address_of(bytes_cstr(replica->host), is_replica ? replica->port : 0);
    role->configured = server->repl.role->configured_role;
    bool has_role = server->gossip == NULL && is_replica == (role->primary.port != 0);
    role->port = has_role ? config_replication_port(server->config) : 0;
    file->is_due = true;
}

bool repl_node_state__is_used(const struct repl_node_state *file) {
    return file->is_used;
}

/* The evidence that the node's settings give it, once its AOF has caught up. */
static enum node_evidence find_evidence(const struct server *server) {
    if (!config_aof(server->config)->appendonly || server->repl.replica->data == REPLICA_DATA_DIVERGED ||
        server->rewrite->is_orphaned ||
        (!aof_rewrite_is_aof_loadable(server) && !aof_toggle_is_replacing(server)))
        return NODE_EVIDENCE_NONE;
    return config_aof(server->config)->appendfsync == APPENDFSYNC_ALWAYS ? NODE_EVIDENCE_AOF
                                                                         : NODE_EVIDENCE_MIRROR;
}

/* I2. A former primary may still have writes of its own that wait for the disk. */
static bool is_aof_current(const struct server *server, enum node_evidence evidence) {
    return aof_rewrite_is_aof_loadable(server) && !(health_check(server).effects & HEALTH_STOPS_STREAM) &&
           (evidence == NODE_EVIDENCE_MIRROR || atomic_load(&server->aof->is_always));
}

/* Returns true if a segment has grown. */
static bool update_ends(struct repl_node_state *file, int64_t now_ms) {
    struct node_aof_ends *ends = &file->state.aof;
    bool has_grown = false;
    ends->count = file->server->shard_count;
    file->ends_at_ms = now_ms + STATE_ENDS_MS;
    for (unsigned i = 0; i < ends->count; i++) {
        uint64_t end = atomic_load(&file->server->shards[i]->aof_status->acked_end);
        if (i == 0 && (ends->id == 0 || (end ^ ends->segments[i]) >> AOF_POSITION_SEQ_BITS != 0)) {
            struct io_fs_identity aof = identify_aof(file->server);
            ends->id = aof.id;
            file->state.aof_inode = aof.inode;
        }
        has_grown |= end != ends->segments[i];
        ends->segments[i] = end;
    }
    return has_grown;
}

/* Without evidence, the position in the record is the estimate for the data on the disk, so it stays. */
static void drop_evidence(struct node_state *state, const struct acceptor_record *claim) {
    struct acceptor_record *r = &state->acceptor.record;
    struct slot_claim stored = r->count != 0 ? claim_of(state) : (struct slot_claim){0};
    *r = *claim;
    r->term = stored.term;
    r->version = stored.version;
    r->offset = stored.offset;
    state->evidence = NODE_EVIDENCE_NONE;
}

static bool is_position_of(struct slot_claim slot, const struct acceptor_record *claim) {
    return slot.term == claim->term && slot.version == claim->version && slot.offset == claim->offset;
}

/* Brings the claim in file->state up to date, as far as I2 allows. Returns true if it or the AOF's ends have changed.
 *
 * A full sync from an elected primary keeps I2: the disk has the old AOF until the new one is complete, and both have
 * the claim's writes. So a second power cut, during the syncs that follow the first, finds all claims in place. */
static bool update_claim(struct repl_node_state *file, const struct acceptor *w, enum acceptor_data data) {
    const struct acceptor_record *claim = acceptor_claim(w);
    struct node_state *state = &file->state;
    enum node_evidence evidence = claim->term != 0 ? find_evidence(file->server) : NODE_EVIDENCE_NONE;
    int64_t now_ms = repl_now_ms(file->server->shards[0]);
    bool has_moved = !is_position_of(claim_of(state), claim) || state->evidence == NODE_EVIDENCE_NONE;
    if (evidence != NODE_EVIDENCE_NONE && !has_moved && now_ms < file->ends_at_ms)
        return false;
    if (evidence != NODE_EVIDENCE_NONE && data == ACCEPTOR_DATA_INTACT &&
        is_aof_current(file->server, evidence)) {
        if (has_moved) {
            state->acceptor.record = *claim;
            state->evidence = evidence;
        }
        bool needs_ends = now_ms >= file->ends_at_ms || evidence == NODE_EVIDENCE_AOF;
        return (needs_ends && update_ends(file, now_ms)) || has_moved;
    }
    /* Only under appendfsync always do acknowledgements wait until a new AOF is complete. */
    bool is_given_up =
        evidence == NODE_EVIDENCE_NONE || (evidence == NODE_EVIDENCE_MIRROR && acceptor_is_current(w) &&
                                           !aof_rewrite_is_aof_loadable(file->server));
    if (is_given_up && state->evidence != NODE_EVIDENCE_NONE)
        drop_evidence(state, claim);
    return false;
}

/* Without an AOF, the estimate is the position at the end of the last snapshot. A full sync may have kept none. */
static void note_snapshot(struct repl_node_state *file, const struct acceptor *w) {
    const struct server *server = file->server;
    uint64_t events = server->save->saves + server->repl.history->adoptions;
    if (events == file->snapshot_events || !acceptor_is_current(w) ||
        file->state.evidence != NODE_EVIDENCE_NONE || config_aof(server->config)->appendonly)
        return;
    int64_t written_ns = find_snapshot_ns(server);
    if (written_ns != file->snapshot_ns) {
        file->state.acceptor.record = *acceptor_claim(w);
        file->state.aof.count = 0;
        file->is_due = true;
    }
    file->snapshot_events = events;
    file->snapshot_ns = written_ns;
}

/* Completes file->state for a durable slot. */
static void update_rest(struct repl_node_state *file, struct acceptor *w) {
    const struct acceptor_state *kept = acceptor_export(w);
    struct node_state *state = &file->state;
    if (kept->record.term == 0)
        state->acceptor.record = kept->record;
    else if (state->evidence == NODE_EVIDENCE_NONE)
        drop_evidence(state, &kept->record);
    file->identity = acceptor_identity_of(&kept->record);
    acceptor_set_identity(&state->acceptor.record, file->identity);
    state->acceptor.upstream = kept->upstream;
    state->acceptor.shard = kept->shard;
    state->setting = (unsigned)config_replication(file->server->config)->min_replicas_to_ack;
    state->serial++;
    file->writing = claim_of(state);
    file->estimate_at_ms = repl_now_ms(file->server->shards[0]) + STATE_ESTIMATE_MS;
    file->is_due = false;
}

/* ---- writing ---- */

static void note_failure(struct repl_node_state *file, enum err result) {
    if (file->retry_at_ms == 0)
        logger_log(&file->server->logger, LOGLEVEL_WARNING,
                   "Cannot save %s: %s. Until it can, this node takes no part in acknowledgements and "
                   "elections, and a restart may give it an earlier role.",
                   file->path.name, err_explain(result));
    file->retry_at_ms = repl_now_ms(file->server->shards[0]) + STATE_RETRY_MS;
    file->is_due = true;
}

static void end_write(struct repl_node_state *file, enum err result) {
    must(file->is_busy);
    file->is_busy = file->is_creating = false;
    repl_wake(file->server->shards[0]);
    if (result != ERR_OK) {
        file->is_known &= file->writing.evidence == NODE_EVIDENCE_NONE;
        note_failure(file, result);
        close_state(file);
        return;
    }
    file->durable = file->writing;
    file->is_known = true;
    file->retry_at_ms = 0;
}

/* A new file has no slot of an earlier process, and shares no block with a backup. */
static void create_file(struct background_io *job) {
    struct repl_node_state *file = CONTAINER_OF(job, struct repl_node_state, job);
    struct io_fs *fs = file->server->fs;
    enum err e = file->old_path.len == 0 ? ERR_OK : io_fs_unlink(fs, file->old_path.ptr);
    file->removal = e == ERR_NOTFOUND ? ERR_OK : e;
    if (file->old_path.len != 0)
        (void)!atomic_file_sync_parent(fs, file->old_path.ptr);
    file->result = whole_file_save_state(fs, file->path.name, buf_bytes(&file->data))
                       ? io_fs_open(fs, file->path.name, O_RDWR, 0, &file->fd)
                       : err_from_errno(errno);
}

static void on_created([[maybe_unused]] struct shard *shard, struct background_io *job) {
    struct repl_node_state *file = CONTAINER_OF(job, struct repl_node_state, job);
    if (file->removal != ERR_OK)
        logger_log(
            &file->server->logger, LOGLEVEL_WARNING,
            "Cannot remove %s: %s. Remove it before a server starts there, or a failover can lose writes.",
            file->old_path.ptr, err_explain(file->removal));
    file->old_path.len = 0;
    if (file->result == ERR_OK) {
        file->mirror = file->writing;
        struct io_fs_identity identity = io_fs_identify(file->server->fs, file->fd);
        file->state.file_id = identity.id;
        file->state.file_inode = identity.inode;
        file->is_due |= file->state.file_id != 0;
    } else {
        file->fd = -1;
    }
    end_write(file, file->result);
}

static void start_creation(struct repl_node_state *file) {
    if (file->path.name[0] != '\0' && has_name_changed(file->server, &file->path)) { /* I3 */
        buf_printf(&file->old_path, "%s/%s%c", file->path.dir, file->path.name, '\0');
        release_name(file->server->fs, &file->path);
    }
    if (file->path.name[0] == '\0')
        choose_name(file->server, &file->path);
    file->is_creating = true;
    file->state.file_id = file->state.file_inode = 0;
    for (size_t slot = 1; slot <= NODE_STATE_SLOTS; slot++) {
        node_state_encode(&file->state, &file->data);
        size_t padding = slot * NODE_STATE_SLOT_BYTES - file->data.len;
        memset(buf_room(&file->data, padding), 0, padding);
        file->data.len += padding;
    }
    file->job = (struct background_io){.work = create_file, .done = on_created};
    background_io_submit(file->server->shards[0], &file->job);
}

static void on_slot_written(struct io_file_op *op, enum err result, [[maybe_unused]] size_t written) {
    end_write(CONTAINER_OF(op, struct repl_node_state, write), result);
}

static void start_write(struct repl_node_state *file) {
    file->is_busy = true;
    file->data.len = 0;
    if (file->fd < 0) {
        start_creation(file);
        return;
    }
    node_state_encode(&file->state, &file->data);
    file->write = (struct io_file_op){.kind = IO_FILE_WRITE_FSYNC,
                                      .fd = file->fd,
                                      .offset = file->state.serial % 2 * NODE_STATE_SLOT_BYTES,
                                      .data = buf_bytes(&file->data),
                                      .on_done = on_slot_written};
    io_file_submit(file->server->shards[0]->io, &file->write);
}

/* Like a write to the AOF under the same policy, this only copies to the page cache. */
static void write_mirror(struct repl_node_state *file) {
    file->mirror_slot.len = 0;
    node_state_encode(&file->state, &file->mirror_slot);
    enum err e = io_fs_write(file->server->fs, file->fd, buf_bytes(&file->mirror_slot),
                             NODE_STATE_MIRROR_SLOT * NODE_STATE_SLOT_BYTES);
    if (e == ERR_OK)
        file->mirror = claim_of(&file->state);
    else
        note_failure(file, e);
}

/* Someone may have deleted the file. The node must not learn that only at its next start. */
static bool is_misplaced(struct repl_node_state *file, int64_t now_ms) {
    if (has_name_changed(file->server, &file->path))
        return true;
    if (now_ms < file->check_at_ms || file->fd < 0)
        return false;
    file->check_at_ms = now_ms + STATE_RETRY_MS;
    enum err e = io_fs_check_name(file->server->fs, file->path.name, file->fd);
    return e == ERR_NOTFOUND || e == ERR_EXISTS;
}

static bool is_write_due(const struct repl_node_state *file, const struct acceptor *w, int64_t now_ms) {
    const struct node_state *state = &file->state;
    return file->is_due || file->fd < 0 || acceptor_should_save(w) ||
           state->evidence != file->durable.evidence ||
           state->setting != (unsigned)config_replication(file->server->config)->min_replicas_to_ack ||
           (now_ms >= file->estimate_at_ms && !is_position_of(file->durable, &state->acceptor.record));
}

/* Returns true if a durable slot must be written now. */
static bool prepare_write(struct repl_node_state *file, struct acceptor *w, enum acceptor_data data) {
    int64_t now_ms = repl_now_ms(file->server->shards[0]);
    if (!file->is_busy && file->retry_at_ms == 0)
        acceptor_note_saved(w, file->identity);
    if (file->is_creating || (now_ms < file->retry_at_ms && !has_name_changed(file->server, &file->path)))
        return false;
    if (!file->is_busy && (file->retry_at_ms != 0 || is_misplaced(file, now_ms)))
        close_state(file);
    bool has_changed = update_claim(file, w, data);
    if (data == ACCEPTOR_DATA_INTACT)
        note_snapshot(file, w);
    file->is_due |= has_changed && file->state.evidence == NODE_EVIDENCE_AOF;
    if (file->state.evidence == NODE_EVIDENCE_MIRROR && file->fd >= 0 &&
        (has_changed || !is_position_of(file->mirror, &file->state.acceptor.record)))
        write_mirror(file);
    return !file->is_busy && now_ms >= file->retry_at_ms && is_write_due(file, w, now_ms);
}

void repl_node_state__run(struct repl_node_state *file, struct acceptor *w, enum acceptor_data data) {
    file->is_used |= acceptor_claim(w)->group != 0;
    if (!file->is_used || file->server->repl.history->is_stopped || !prepare_write(file, w, data))
        return;
    update_rest(file, w);
    start_write(file);
}

void repl_node_state__stop(struct repl_node_state *file, struct acceptor *w, enum acceptor_data data,
                           const struct node_position *stop) {
    struct shard *shard = file->server->shards[0];
    struct node_state *state = &file->state;
    if (!file->is_used)
        return;
    SHARD_WAIT_UNTIL(shard, !file->is_busy);
    file->retry_at_ms = file->ends_at_ms = 0;
    if (!prepare_write(file, w, data) && acceptor_claim(w)->count == 0)
        return;
    update_rest(file, w);
    bool is_covered = is_position_of(claim_of(state), acceptor_claim(w));
    if (data == ACCEPTOR_DATA_INTACT && !is_covered) { /* only the stop backs this claim */
        state->evidence = NODE_EVIDENCE_NONE;
        state->acceptor.record = *acceptor_claim(w);
    }
    if (data == ACCEPTOR_DATA_INTACT)
        state->stop = *stop;
    start_write(file);
    SHARD_WAIT_UNTIL(shard, !file->is_busy);
}

/* ---- acknowledgements ---- */

/* I1 */
static int64_t covered_offset(const struct repl_node_state *file, struct slot_claim slot,
                              const struct acceptor_record *claim) {
    if (slot.evidence == NODE_EVIDENCE_NONE)
        return find_evidence(file->server) == NODE_EVIDENCE_AOF ? -1 : INT64_MAX;
    if (slot.evidence == NODE_EVIDENCE_MIRROR)
        slot = file->mirror;
    return slot.term == claim->term && slot.version == claim->version ? slot.offset : -1;
}

int64_t repl_node_state__limit(const struct repl_node_state *file, const struct acceptor *w) {
    const struct acceptor_record *claim = acceptor_claim(w);
    if (!acceptor_is_current(w)) {
        /* A replica joins by its first acknowledgement. That enlarges the quorum, so it must then be able to vouch. */
        bool needs_aof = claim->group != 0 && atomic_load(&file->server->is_replica) &&
                         find_evidence(file->server) == NODE_EVIDENCE_AOF;
        return needs_aof && !is_aof_current(file->server, NODE_EVIDENCE_AOF) ? -1 : INT64_MAX;
    }
    if (!file->is_known)
        return -1;
    return MIN_OF(covered_offset(file, file->durable, claim), covered_offset(file, file->writing, claim));
}

bool repl_node_state__has_error(const struct repl_node_state *file) {
    return file->retry_at_ms != 0;
}
