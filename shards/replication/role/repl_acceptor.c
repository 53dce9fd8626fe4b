/* repl_acceptor.c: gives cluster/acceptor its facts and connections, and decides when its state file is saved.
 *
 *   I1  the file has a position only from a clean stop until the next start. After a crash the data may be older than
 *       what this node has acknowledged, unless it has a checkpoint (repl_checkpoint.c).
 *   I2  the file follows CONFIG SET dir and dbfilename. One that stayed behind would let a start with the old settings
 *       vouch with an old checkpoint, or forget a promise.
 *   I3  a start without a valid checkpoint saves a new *incarnation* before it acknowledges. A checkpoint of another
 *       incarnation is void. The node's last checkpoint may still exist, in an AOF that this start does not see.
 *   I4  a node with min-replicas-to-ack publishes a record from its first reply on, although its acceptor starts only
 *       once the data is loaded. Electors take a group without records for one whose failover needs no proof. */
#include "shards/replication/role/repl_acceptor.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/replication.h"
#include "core/io/atomic_file.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/role/repl_acceptor_file.h"
#include "shards/replication/role/repl_checkpoint.h"
#include "shards/replication/role/repl_role.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/storage/recovery/loading.h"

#include <errno.h>
#include <inttypes.h>
#include <unistd.h>

enum { SAVE_RETRY_MS = 1000, REGROUP_MS = 1000, AWAITED_LOG_MS = 60000 };
enum { COPIES_CHECK_MS = 1000, COPIES_LOG_MS = 60000 };

struct repl_acceptor {
    struct acceptor state;
    struct io_fs *fs;
    bool is_started, is_supervised;
    /* Whether the file of an earlier run names a term. It matters only until the acceptor has started. */
    enum { PAST_NO_GROUP, PAST_UNKNOWN, PAST_IN_GROUP } past;
    bool has_copied_files;              /* at its start */
    bool owes_ack;                      /* the last one was withheld, or was behind the offset */
    int64_t acked_offset;               /* in the last one */
    struct repl_checkpoint *checkpoint; /* NULL until the acceptor has started */
    /* The checkpoint that the data was loaded with, until that data has a replication history. Otherwise term 0. */
    struct acceptor_record recovered;
    uint64_t incarnation; /* I3; until the acceptor has started, that of `recovered` */
    struct acceptor_decisions decisions;
    struct {
        uint64_t promised, term, version;
    } logged;
    int64_t awaited_log_at_ms;      /* the earliest time for the next line about absent members */
    int64_t copies_check_at_ms;     /* the next search for replicas with the same ID */
    int64_t regrouping_until_ms;    /* 0: the membership has never changed */
    struct buf call;                /* the text in the handshake */
    struct repl_acceptor_path path; /* open once the acceptor has started */

    /* While replicas reconnect to learn the membership, the backlog keeps what they need for a partial resync. */
    struct {
        int64_t offset, until_ms;
        unsigned replica_count; /* before they were dropped; 0: nothing is kept */
    } kept;

    bool is_saving; /* the background thread owns the next five */
    struct background_io save;
    struct acceptor_file saving;
    struct buf old_path; /* a C string: the file to remove first (I2); usually empty */
    int save_error, remove_error;
    int64_t save_at_ms; /* after a failure; otherwise 0 */
    int64_t dir_check_at_ms;
};

void repl_acceptor__init(struct server *server) {
    struct repl_acceptor *host = server->repl.role->acceptor = mem_zalloc(sizeof *host);
    host->fs = server->fs;
    host->path.lock = -1;
    host->past = server->config->is_sentinel ? PAST_NO_GROUP : PAST_UNKNOWN;
}

static ATTR_NOINLINE bool was_in_group(const struct server *server, struct repl_acceptor *host) {
    if (host->past == PAST_UNKNOWN) {
        struct acceptor_file saved;
        struct repl_acceptor_stop stop;
        repl_acceptor_file__peek(server, &saved, &stop);
        host->past = saved.record.term != 0 || saved.record.promised != 0 ? PAST_IN_GROUP : PAST_NO_GROUP;
    }
    return host->past == PAST_IN_GROUP;
}

/* A member that starts without the setting runs its acceptor too, so that a restart has the effect of CONFIG SET. */
static bool needs_acceptor(const struct shard *shard, struct repl_acceptor *host) {
    return host->is_started || config_replication(shard->engine.config)->min_replicas_to_ack != 0 ||
           (host->past != PAST_NO_GROUP && was_in_group(shard->server, host));
}

void repl_acceptor__deinit(struct server *server) {
    buf_deinit(&server->repl.role->acceptor->call);
    buf_deinit(&server->repl.role->acceptor->old_path);
    repl_acceptor_file__close(server->fs, &server->repl.role->acceptor->path);
    repl_checkpoint__free(server->repl.role->acceptor->checkpoint);
    mem_free(server->repl.role->acceptor);
}

void repl_acceptor__restore(struct server *server, struct bytes checkpoint) {
    struct repl_acceptor *host = server->repl.role->acceptor;
    if (config_replication(server->config)->min_replicas_to_ack != 0)
        (void)repl_checkpoint__parse(checkpoint, &host->incarnation, &host->recovered);
}

const struct acceptor *repl_acceptor__state(const struct server *server) {
    return &server->repl.role->acceptor->state;
}

/* ---- facts ---- */

static uint64_t hash_address(const char *host, int port) {
    return keyhash_hash(bytes_cstr(host), (uint64_t)port) | 1;
}

static enum acceptor_data classify_data(const struct server *server) {
    const struct replica *replica = server->repl.replica;
    if (!atomic_load(&server->is_replica))
        return ACCEPTOR_DATA_INTACT;
    bool is_known = server->repl.history->is_active || server->repl.role->acceptor->recovered.term != 0;
    if (!is_known || replica->data != REPLICA_DATA_INTACT || replica->stream.error[0] != '\0')
        return ACCEPTOR_DATA_LOST;
    return replica->load != NULL ? ACCEPTOR_DATA_SYNCING : ACCEPTOR_DATA_INTACT;
}

static struct acceptor_facts gather_facts(const struct shard *shard) {
    const struct server *server = shard->server;
    const struct replica *replica = server->repl.replica;
    return (struct acceptor_facts){
        .now_ms = repl_now_ms(shard),
        .needed = (unsigned)config_replication(shard->engine.config)->min_replicas_to_ack,
        .absence_ms = (int64_t)config_replication(shard->engine.config)->repl_timeout * MS_PER_S,
        .is_supervised = server->gossip != NULL || server->repl.role->acceptor->is_supervised,
        .upstream = atomic_load(&server->is_replica) ? hash_address(replica->host, replica->port) : 0,
        .is_link_up = replica->state == REPLICA_LINK_UP,
        .has_copied_files = server->repl.role->acceptor->has_copied_files,
        .data = classify_data(server),
        .history = server->repl.history->adoptions,
        .offset = server->repl.history->backlog.end,
        .injects_own_term_counts = INJECTED(OWN_TERM_COUNTS),
        .injects_any_claim_deposes = INJECTED(ANY_CLAIM_DEPOSES),
    };
}

int64_t repl_acceptor__count_limit(const struct server *server) {
    const struct repl_acceptor *host = server->repl.role->acceptor;
    return host->is_started ? repl_checkpoint__limit(host->checkpoint, &host->state) : INT64_MAX;
}

/* The offset that a replica may acknowledge as of the last update; -1: none. */
static int64_t find_ack_offset(const struct server *server) {
    const struct repl_acceptor *host = server->repl.role->acceptor;
    /* Until nodes.conf says that the move is over, a restart drops the term, and the node could vouch for no write. */
    if (host->decisions.has_moved && acceptor_view(&host->state)->term != 0)
        return -1;
    int64_t limit =
        !host->is_started || acceptor_may_ack(&host->state) ? repl_acceptor__count_limit(server) : -1;
    return MIN_OF(limit, server->repl.history->backlog.end);
}

/* A change of the membership, like a write, needs this node's own checkpoint as well as the acknowledgements. */
static struct acceptor_follower follower_of(const struct server *server, const struct repl_session *session) {
    const struct repl_replica *replica = &session->replica;
    return (struct acceptor_follower){
        .ticket = replica->peer.ticket,
        .host = replica->peer.host,
        .port = replica->peer.port,
        .serial = session->conn_id,
        .has_acked = replica->state == REPL_STATE_ONLINE && replica->ack.applied >= 0 &&
                     repl_acceptor__count_limit(server) >= 0,
    };
}

/* ---- the file ---- */

static void save_work(struct background_io *op) {
    struct repl_acceptor *host = CONTAINER_OF(op, struct repl_acceptor, save);
    enum err e = host->old_path.len == 0 ? ERR_OK : io_fs_unlink(host->fs, host->old_path.ptr);
    host->remove_error = e == ERR_OK || e == ERR_NOTFOUND ? 0 : err_to_errno(e);
    if (host->old_path.len != 0)
        (void)!atomic_file_sync_parent(host->fs, host->old_path.ptr);
    host->save_error = repl_acceptor_file__write(host->fs, &host->path, &host->saving, NULL); /* I1 */
}

static void on_saved(struct shard *shard, struct background_io *op) {
    struct repl_acceptor *host = CONTAINER_OF(op, struct repl_acceptor, save);
    if (host->remove_error != 0)
        logger_log(
            &shard->server->logger, LOGLEVEL_WARNING,
            "Cannot remove %s: %s. Remove it before a server starts there, or a failover can lose writes.",
            host->old_path.ptr, err_explain_errno(host->remove_error));
    host->old_path.len = 0;
    if (host->save_error == 0)
        acceptor_note_saved(&host->state, &host->saving);
    else if (host->save_at_ms == 0)
        logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                   "Cannot save %s: %s. Until it can, this node acknowledges no writes of a new term, and "
                   "does not vote.",
                   host->path.name, err_explain_errno(host->save_error));
    host->save_at_ms = host->save_error ? repl_now_ms(shard) + SAVE_RETRY_MS : 0;
    host->is_saving = false;
    repl_wake(shard);
}

/* A node may go for months without saving its file. It must not learn only in a failover that it cannot. */
static bool finds_dir_unwritable(struct shard *shard, struct repl_acceptor *host) {
    if (!host->is_started || repl_now_ms(shard) < host->dir_check_at_ms)
        return false;
    host->dir_check_at_ms = repl_now_ms(shard) + SAVE_RETRY_MS;
    return io_fs_access(host->fs, ".", W_OK) != ERR_OK;
}

bool repl_acceptor_has_save_error(const struct server *server) {
    return server->repl.role->acceptor->save_at_ms != 0;
}

static void save_if_due(struct shard *shard, struct repl_acceptor *host) {
    bool must_move = host->is_started && repl_acceptor_file__is_outdated(shard->server, &host->path); /* I2 */
    bool is_due = must_move || host->save_at_ms != 0 || acceptor_should_save(&host->state) ||
                  finds_dir_unwritable(shard, host);
    if (!is_due || host->is_saving || (!must_move && repl_now_ms(shard) < host->save_at_ms) ||
        shard->server->repl.history->is_stopped)
        return;
    if (must_move) {
        buf_printf(&host->old_path, "%s/%s%c", host->path.dir, host->path.name, '\0');
        repl_acceptor_file__close(host->fs, &host->path);
        repl_acceptor_file__open(shard->server, &host->path);
    }
    host->is_saving = true;
    host->saving = acceptor_export(&host->state);
    host->saving.incarnation = host->incarnation;
    host->save = (struct background_io){.work = save_work, .done = on_saved};
    background_io_submit(shard, &host->save);
}

/* True if the data of the clean stop ends at this offset of this stream. A primary merges its last writes after it has
 * saved the file. */
static bool is_data_of_stop(const struct repl_acceptor_stop *stop, const struct acceptor_record *saved,
                            const char *id, int64_t offset) {
    return strcmp(stop->id, id) == 0 &&
           (stop->is_replica ? saved->offset == offset : saved->offset <= offset);
}

void repl_acceptor__describe_stop(const struct server *server, const char *id, int64_t offset,
                                  struct buf *text) {
    struct acceptor_file saved;
    struct repl_acceptor_stop stop;
    repl_acceptor_file__peek(server, &saved, &stop);
    if (stop.is_copy || !is_data_of_stop(&stop, &saved.record, id, offset))
        return;
    saved.record.offset = offset;
    const struct acceptor_record *evidence = stop.prior.term != 0 ? &stop.prior : &saved.record;
    if (evidence->term <= saved.record.promised) /* a provisional term is no evidence */
        repl_checkpoint__put(saved.incarnation, evidence, text);
}

/* A restarted primary continues under a new replication ID. It may also come back as a replica, if its configuration
 * file is from before its promotion. It then keeps its term, as in a demotion.
 *
 * Copied files may be an old backup. A primary learns that from its replicas, but nobody would tell a replica. */
static bool has_data_of_stop(const struct server *server, const struct acceptor_record *saved,
                             const struct repl_acceptor_stop *stop) {
    const struct repl_history *history = server->repl.history;
    if (!history->is_active)
        return false;
    if (!atomic_load(&server->is_replica))
        return is_data_of_stop(stop, saved, history->previous_id, history->previous_id_end - 1);
    return is_data_of_stop(stop, saved, history->id, history->backlog.end) &&
           !server->repl.role->acceptor->has_copied_files;
}

/* True if the checkpoint lacks writes that the node could acknowledge before its clean stop. */
static bool is_behind_stop(const struct acceptor_record *checkpoint, const struct acceptor_record *saved,
                           int64_t acked_offset) {
    return acked_offset >= 0 && (checkpoint->term != saved->term || checkpoint->version != saved->version ||
                                 checkpoint->offset < acked_offset);
}

/* Starts the state machine from the file. A node whose file is lost takes a new ID, so no membership mistakes it for
 * the member that it was. */
static ATTR_NOINLINE void start_acceptor(struct server *server, const struct acceptor_facts *facts) {
    struct repl_acceptor *host = server->repl.role->acceptor;
    struct acceptor_file saved;
    struct repl_acceptor_stop stop;
    repl_acceptor_file__open(server, &host->path);
    if (!repl_acceptor_file__read(server, &host->path, &saved, &stop))
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "%s is unreadable or damaged, so this node joins its group as a new member. If it is the "
            "primary, a failover replaces it. If it was the only replica, send REPLGROUP REMOVE with its "
            "address to the primary.",
            host->path.name);
    if (host->recovered.term != 0 && (stop.is_copy || host->incarnation != saved.incarnation ||
                                      is_behind_stop(&host->recovered, &saved.record, stop.acked_offset))) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Removing the checkpoint, because the files are not those of the last stop. This node "
                   "takes part in failovers again once it has synced.");
        host->recovered.term = 0;
    }
    host->has_copied_files = stop.is_copy || server->loading->is_copy;
    bool has_stopped = stop.id[0] != '\0';
    bool lacks_checkpoint =
        saved.record.id != 0 && (host->recovered.term == 0 || host->recovered.id != saved.record.id);
    saved.incarnation += lacks_checkpoint;
    host->incarnation = saved.incarnation;
    bool has_old_file = (has_stopped || lacks_checkpoint) && /* I1, I3 */
                        repl_acceptor_file__write(host->fs, &host->path, &saved, NULL) != 0;
    bool has_own_term = stop.prior.term == 0 || saved.record.term > saved.record.promised;
    bool is_intact = has_stopped && !has_old_file && has_data_of_stop(server, &saved.record, &stop);
    bool is_promoted = stop.is_replica && facts->upstream == 0; /* a replica's term is no right to lead */
    acceptor_init(&host->state, server_random(), &saved, is_intact && has_own_term && !is_promoted, facts);
    if (has_old_file) /* it acknowledges nothing until the file has been replaced */
        acceptor_note_saved(&host->state, &(struct acceptor_file){0});
    host->checkpoint =
        repl_checkpoint__new(server, host->incarnation, acceptor_recover(&host->state, &host->recovered));
    if (is_intact && !host->has_copied_files)
        (void)acceptor_recover(&host->state, is_promoted ? &saved.record : &stop.prior);
    acceptor_apply_decisions(&host->state, &(struct acceptor_decisions){0},
                             &host->decisions); /* those given while loading */
    host->is_started = true;
}

/* Returns the state machine with the current facts. It starts once it is needed and the data is loaded. */
static struct acceptor *update_acceptor(struct shard *shard) {
    struct server *server = shard->server;
    struct repl_acceptor *host = server->repl.role->acceptor;
    struct acceptor_facts facts = gather_facts(shard);
    if (!host->is_started && (!needs_acceptor(shard, host) || gate_is_loading(server)))
        return &host->state;
    if (!host->is_started) {
        start_acceptor(server, &facts);
        facts = gather_facts(shard);
    }
    if (server->repl.history->is_active)
        host->recovered.term = 0;
    host->is_supervised &= facts.upstream == 0;
    acceptor_update(&host->state, &facts);
    return &host->state;
}

void repl_acceptor__stop(struct shard *shard) {
    struct server *server = shard->server;
    struct repl_acceptor *host = server->repl.role->acceptor;
    SHARD_WAIT_UNTIL(shard, !host->is_saving);
    if (host->is_started)
        repl_checkpoint__stop(host->checkpoint);
    struct acceptor_file file = acceptor_export(update_acceptor(shard));
    file.incarnation = host->incarnation;
    if (file.record.term == 0 || classify_data(server) != ACCEPTOR_DATA_INTACT)
        return;
    file.record.offset = MIN_OF(server->repl.history->backlog.end, server->repl.primary->final_offset);
    int64_t limit =
        acceptor_record_is_leading(acceptor_view(&host->state)) ? repl_acceptor__count_limit(server) : -1;
    struct repl_acceptor_stop stop = {.is_replica = atomic_load(&server->is_replica),
                                      .acked_offset = MIN_OF(limit, file.record.offset)};
    memcpy(stop.id, server->repl.history->id, RUN_ID_CHARS);
    if (server->repl.is_configured_as_primary && server->gossip == NULL)
        stop.upstream =
            acceptor_address_of(bytes_cstr(server->repl.replica->host), server->repl.replica->port);
    if (acceptor_find_prior(&host->state) != NULL)
        stop.prior = *acceptor_find_prior(&host->state);
    int error = repl_acceptor_file__write(host->fs, &host->path, &file, &stop);
    if (error != 0)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Cannot save %s: %s. The next start counts as after a crash.", host->path.name,
                   err_explain_errno(error));
}

/* ---- each event loop iteration ---- */

static void log_changes(struct server *server, struct repl_acceptor *host) {
    const struct acceptor_record *now = acceptor_view(&host->state);
    if (now->promised != host->logged.promised && now->promised > now->term && now->term != 0)
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Acknowledging no writes of terms before %" PRIu64,
                   now->promised);
    if ((now->term != host->logged.term || now->version != host->logged.version) && now->term != 0)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Term %" PRIu64 " of group %" PRIu64
                   "%s: members that count for min-replicas-to-ack: %u; joining or leaving: %u",
                   now->term, now->group,
                   now->term > now->promised ? " (provisional until enough replicas follow it)" : "",
                   now->settled, now->count - now->settled);
    host->logged.promised = now->promised;
    host->logged.term = now->term;
    host->logged.version = now->version;
}

static void log_awaited(struct shard *shard, struct repl_acceptor *host) {
    struct buf members = {0};
    if (repl_now_ms(shard) < host->awaited_log_at_ms || !acceptor_put_awaited(&host->state, &members))
        return;
    host->awaited_log_at_ms = repl_now_ms(shard) + AWAITED_LOG_MS;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "Writes are refused, because a new member is admitted only with the old ones, and these are "
               "away:%.*s. Bring them back. For one that is gone for good, send REPLGROUP REMOVE with its "
               "address to this node.",
               (int)members.len, members.ptr);
    buf_deinit(&members);
}

static bool is_copy(const struct repl_replica *a, const struct repl_replica *b) {
    return a->state == REPL_STATE_ONLINE && b->state == REPL_STATE_ONLINE && a->peer.ticket.id != 0 &&
           a->peer.ticket.id == b->peer.ticket.id &&
           (a->peer.port != b->peer.port || strcmp(a->peer.host, b->peer.host) != 0);
}

/* Only the later of two connections with one ID counts, and either node could vouch in the other's place. */
static void log_copies(struct shard *shard, struct repl_acceptor *host) {
    if (repl_now_ms(shard) < host->copies_check_at_ms)
        return;
    host->copies_check_at_ms = repl_now_ms(shard) + COPIES_CHECK_MS;
    REPL_EACH_SESSION(a, shard->server->repl.primary) {
        REPL_EACH_SESSION(b, shard->server->repl.primary) {
            if (!is_copy(&a->replica, &b->replica))
                continue;
            host->copies_check_at_ms = repl_now_ms(shard) + COPIES_LOG_MS;
            logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                       "The replicas %s:%d and %s:%d have the same ID, so they count as one member. Unless "
                       "they are one node whose address has just changed, one has a copy of the other's "
                       "state file. Send REPLGROUP LEAVE to the one with the copy.",
                       a->replica.peer.host, a->replica.peer.port, b->replica.peer.host,
                       b->replica.peer.port);
            return;
        }
    }
}

void repl_acceptor__report_superseded(struct server *server) {
    bool is_superseded = acceptor_is_superseded(repl_acceptor__state(server));
    if (gate_is_closed(server, GATE_SUPERSEDED) == is_superseded)
        return;
    gate_set(server, GATE_SUPERSEDED, is_superseded);
    if (is_superseded)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "This primary may lack acknowledged writes, because it has crashed, been restored or been "
                   "replaced. It serves no data and waits for a failover. To make its data that of the group "
                   "anyway, send it REPLGROUP ACCEPT-DATA.");
}

/* One that is far behind goes on until it could resume from the backlog. */
static bool can_reconnect(const struct server *server, const struct repl_replica *replica) {
    return replica->state == REPL_STATE_ONLINE && replica->ack.applied >= 0 &&
           server->repl.history->backlog.end - replica->ack.applied <=
               (int64_t)config_replication(server->config)->repl_backlog_size / 2;
}

static unsigned count_replicas(const struct server *server) {
    unsigned count = 0;
    REPL_EACH_SESSION(session, server->repl.primary) {
        count += !session->replica.is_tool;
    }
    return count;
}

static void make_reconnect(struct shard *shard, struct repl_acceptor *host, struct repl_session *session) {
    if (host->kept.replica_count == 0) {
        host->kept.replica_count = count_replicas(shard->server);
        host->kept.offset = INT64_MAX;
    }
    host->kept.offset = MIN_OF(host->kept.offset, session->replica.ack.applied);
    host->kept.until_ms =
        repl_now_ms(shard) + (int64_t)config_replication(shard->engine.config)->repl_timeout * MS_PER_S;
    repl_primary_drop(shard, session, NULL);
}

/* The limits are those for a replica that is connected but stalls. */
static bool must_keep(const struct shard *shard, const struct repl_acceptor *host) {
    const struct server *server = shard->server;
    uint64_t bytes_max =
        config_clients(shard->engine.config)->client_output_buffer_limit.of[CONFIG_CLASS_REPLICA].hard_bytes;
    return count_replicas(server) < host->kept.replica_count && repl_now_ms(shard) < host->kept.until_ms &&
           (bytes_max == 0 || (uint64_t)(server->repl.history->backlog.end - host->kept.offset) <= bytes_max);
}

int64_t repl_acceptor__kept_offset(const struct repl_acceptor *host) {
    return host->kept.replica_count != 0 ? host->kept.offset : INT64_MAX;
}

void repl_acceptor__run(struct shard *shard) {
    struct server *server = shard->server;
    struct repl_acceptor *host = server->repl.role->acceptor;
    if (LIKELY(!needs_acceptor(shard, host)))
        return;
    struct acceptor *w = update_acceptor(shard);
    REPL_EACH_SESSION(session, server->repl.primary) {
        struct acceptor_follower follower = follower_of(server, session);
        if (session->replica.is_tool)
            continue;
        acceptor_see(w, &follower);
        if (acceptor_is_outdated(w, &follower) && can_reconnect(server, &session->replica))
            make_reconnect(shard, host, session);
    }
    if (host->kept.replica_count != 0 && !must_keep(shard, host))
        host->kept.replica_count = 0;
    const struct acceptor_record *now = acceptor_view(w);
    if (now->version != host->logged.version || now->term != host->logged.term) {
        host->awaited_log_at_ms = repl_now_ms(shard) + 2 * REGROUP_MS;
        host->regrouping_until_ms = repl_now_ms(shard) + REGROUP_MS;
        repl_wake(shard);
    }
    if (host->is_started)
        repl_checkpoint__run(host->checkpoint, w);
    if (host->owes_ack && find_ack_offset(server) > host->acked_offset) {
        host->owes_ack = false;
        server->repl.replica->stream.is_ack_due = true;
        repl_wake(shard);
    }
    repl_acceptor__report_superseded(server);
    log_changes(server, host);
    log_awaited(shard, host);
    log_copies(shard, host);
    save_if_due(shard, host);
}

bool repl_acceptor__counts(const struct server *server, const struct repl_session *session) {
    if (!server->repl.role->acceptor->is_started)
        return true;
    struct acceptor_follower follower = follower_of(server, session);
    return acceptor_counts(repl_acceptor__state(server), &follower);
}

bool repl_acceptor__is_regrouping(const struct shard *shard) {
    int64_t until_ms = shard->server->repl.role->acceptor->regrouping_until_ms;
    return until_ms != 0 && repl_now_ms(shard) < until_ms;
}

void repl_acceptor__describe(const struct server *server, struct buf *text) {
    if (!server->repl.role->acceptor->is_started &&
        config_replication(server->config)->min_replicas_to_ack == 0)
        return;
    struct acceptor_record record = repl_acceptor_record(server->shards[0]);
    if (record.id == 0)
        return;
    BUF_PUT_LIT(text, "acceptor:");
    acceptor_record_put(&record, text);
    unsigned replicas = record.settled ? record.settled - 1 : 0;
    buf_printf(text, "\r\ngroup_name:%" PRIu64 "\r\nmember_replicas:%u\r\n", record.group, replicas);
    buf_printf(text, "group_state_save_status:%s\r\n", repl_acceptor_has_save_error(server) ? "err" : "ok");
}

/* ---- a replica's link ---- */

static bool is_error(struct bytes reply, const char *code) {
    return reply.len >= strlen(code) && memcmp(reply.ptr, code, strlen(code)) == 0;
}

static const char *check_answer(void *ctx, struct bytes reply) {
    const size_t prefix = strlen("+primary ");
    struct acceptor_record answer = {0};
    if (is_error(reply, "-LOADING"))
        return "it is still loading its data";
    if (reply.len > prefix && reply.ptr[0] == '+')
        (void)acceptor_record_parse(bytes_of(reply.ptr + prefix, reply.len - prefix), &answer);
    const char *refusal =
        acceptor_accept(update_acceptor(ctx), &answer, answer.id == 0 || reply.ptr[1] == 'p');
    bool is_denied = is_error(reply, "-NOPERM");
    return refusal != NULL && is_denied ? "NOPERM: masteruser needs +psync +replconf +ping there" : refusal;
}

void repl_acceptor__call(struct shard *shard, struct repl_handshake_options *options) {
    struct buf *text = &shard->server->repl.role->acceptor->call;
    struct acceptor_record record = acceptor_call(update_acceptor(shard));
    if (record.id == 0)
        return;
    text->len = 0;
    acceptor_record_put(&record, text);
    buf_put_char(text, '\0');
    options->acceptor = text->ptr;
    options->check = check_answer;
    options->ctx = shard;
}

int64_t repl_acceptor__ack_offset(struct shard *shard) {
    struct repl_acceptor *host = shard->server->repl.role->acceptor;
    if (host->is_started)
        (void)update_acceptor(shard);
    host->acked_offset = find_ack_offset(shard->server);
    host->owes_ack = host->acked_offset < shard->server->repl.history->backlog.end;
    return host->acked_offset;
}

/* ---- electors ---- */

struct acceptor_record repl_acceptor_record(struct shard *shard) {
    const struct acceptor *w = update_acceptor(shard);
    if (!repl_acceptor__is_started(shard->server) && !INJECTED(NO_LOADING_RECORD)) /* I4 */
        return acceptor_record_of_starting(
            (unsigned)config_replication(shard->engine.config)->min_replicas_to_ack);
    return acceptor_publish(w);
}

bool repl_acceptor_is_electable(const struct server *server) {
    return acceptor_is_electable(repl_acceptor__state(server));
}

void repl_acceptor_apply_decisions(struct shard *shard, const struct acceptor_decisions *decisions) {
    struct repl_acceptor *host = shard->server->repl.role->acceptor;
    if (memcmp(decisions, &host->decisions, sizeof *decisions) == 0)
        return;
    struct acceptor *w = update_acceptor(shard);
    if (host->is_started)
        acceptor_apply_decisions(w, &host->decisions, decisions);
    host->decisions = *decisions;
    repl_wake(shard);
}

/* The replicas are seen again, so that a stall does not make them look absent. */
struct acceptor *repl_acceptor__refresh(struct shard *shard) {
    struct acceptor *w = update_acceptor(shard);
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        struct acceptor_follower follower = follower_of(shard->server, session);
        if (!session->replica.is_tool)
            acceptor_see(w, &follower);
    }
    repl_wake(shard);
    return w;
}

bool repl_acceptor__is_started(const struct server *server) {
    return server->repl.role->acceptor->is_started;
}

void repl_acceptor__note_supervised(struct server *server) {
    server->repl.role->acceptor->is_supervised = true;
}
