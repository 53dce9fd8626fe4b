/* replication.c: the interface for the layers above: the life cycle, the order of each iteration's work, and INFO. */
#include "shards/replication/role/replication.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/replication.h"
#include "core/resp/resp_write.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_commit.h"
#include "shards/replication/primary/repl_link.h"
#include "shards/replication/primary/repl_primary.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_round.h"
#include "shards/replication/primary/repl_sender.h"
#include "shards/replication/primary/repl_sync.h"
#include "shards/replication/primary/repl_wait.h"
#include "shards/replication/replica/replica_apply.h"
#include "shards/replication/replica/replica_link.h"
#include "shards/replication/replica/replica_load.h"
#include "shards/replication/replica/replica_log.h"
#include "shards/replication/replica/replica_rounds.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/replica/replica_streams.h"
#include "shards/replication/role/repl_acceptor.h"
#include "shards/replication/role/repl_handover.h"
#include "shards/replication/role/repl_introduction.h"
#include "shards/replication/role/repl_node_state.h"
#include "shards/replication/role/repl_role.h"
#include "shards/replication/role/repl_sentinels.h"
#include "shards/request/gate/gate.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/recovery/loading.h"

#include <inttypes.h>

/* Nothing announces that a sender's socket has room, or that a stream has fallen silent. */
enum { POLL_NS = NS_PER_MS };

static void report_health(struct server *server) {
    bool is_replica = atomic_load(&server->is_replica);
    const struct replica *replica = server->repl.replica;
    /* Data from the replica's own files, or from its time as a primary, may be of any age. */
    bool has_synced = replica->state == REPLICA_LINK_UP || replica->down_since_ms != 0;
    health_set(server, HEALTH_DIVERGED, is_replica && replica_has_diverged(replica));
    health_set(server, HEALTH_SYNCING,
               is_replica && (!has_synced || replica->load != NULL || !server->repl.history->is_active));
    health_set(server, HEALTH_LINK_DOWN, is_replica && !atomic_load(&server->is_link_up));
}

void replication_init_server(struct server *server) {
    server->repl.role = mem_zalloc_aligned(sizeof *server->repl.role, CACHE_LINE_BYTES);
}

void replication_init(struct shard *shard) {
    struct server *server = shard->server;
    shard->engine.is_replica =
        config_replication(server->config)->replicaof.count != 0 && !server->config->is_sentinel;
    repl_primary_init(shard);
    replica_link_init(shard, repl_role__link_events());
    if (shard->index != 0)
        return;
    repl_history_init(server);
    repl_role__init(shard);
    if (shard->engine.is_replica)
        report_health(server);
}

void replication_deinit(struct shard *shard) {
    if (shard->index == 0) {
        repl_role__deinit(shard->server);
        repl_history_deinit(shard->server);
    }
    replica_link_deinit(shard);
    repl_primary_deinit(shard);
}

/* ---- calls that one side handles alone ---- */

bool replication_is_fetching(const struct conn *conn) {
    return shard_conn_of(conn)->repl_link != NULL && shard_conn_of(conn)->repl_link->peer.is_fetching;
}

void replication_tick(struct shard *shard) {
    repl_commit_tick(shard);
    repl_sender_tick(shard);
    replica_streams_trim(shard);
    if (shard->index != 0)
        return;
    if (shard->engine.names != NULL)
        repl_history_age_conflicts(shard->server->repl.history, repl_now_ms(shard),
                                   (int64_t)config_replication(shard->engine.config)->repl_timeout *
                                       MS_PER_S);
    shard->server->repl.replica->log.is_position_due = true;
    /* Under Basalt's sentinels, a replica also keeps a role that an operator has given it. */
    if (atomic_load(&shard->server->is_replica) && repl_sentinels__are_watching(shard->server))
        repl_node_state__keep_role(shard->server->repl.role->state_file);
    (void)repl_introduction__tick(shard);
}

int64_t replication_due_ms(const struct shard *shard) {
    int64_t due_ms = MIN_OF(repl_sender_due_ms(shard), replica_streams_due_ms(shard));
    return repl_commit_has_timeouts(shard) ? DUE_NOW : due_ms;
}

uint64_t replication_written_round(const struct shard *shard) {
    return shard->as_primary->log.written_round;
}

unsigned replication_count_links(const struct shard *shard) {
    return (unsigned)link_count(&shard->as_primary->links);
}

void replication_load(struct shard *shard) {
    replica_load_run_part(shard);
}

bool replication_has_replies(const struct shard *shard) {
    return replica_apply_has_replies(shard);
}

/* A promotion must not bring back what a client of a writable replica has flushed. */
void replication_note_flush(struct shard *shard, int db) {
    if (shard->index != 0)
        return;
    struct replica *replica = shard->server->repl.replica;
    replica->log.has_flush |= !replica_unapplied_is_empty(&replica->unapplied);
    replica_unapplied_remove_db(&replica->unapplied, db);
}

void replication_log_flush(struct shard *shard) {
    if (shard->index == 0 && UNLIKELY(shard->server->repl.replica->log.has_flush))
        replica_log_run(shard);
}

/* ---- each event loop iteration ---- */

int64_t replication_next_ns(const struct shard *shard) {
    int64_t at_ns = repl_round_next_ns(shard), poll_ns = io_now_ns(shard->io) + POLL_NS;
    bool is_pacing = shard->index == 0 && shard->server->repl.primary->is_pacing;
    bool is_draining = shard->index == 0 && shard->server->repl.replica->input == REPLICA_INPUT_DRAINING;
    bool must_poll =
        shard->as_primary->has_unsent || shard->as_replica->stopping_streams != 0 || is_pacing || is_draining;
    return must_poll ? MIN_OF(poll_ns, at_ns) : at_ns;
}

void replication_apply(struct shard *shard) {
    if (shard->aof != NULL)
        replica_log_run(shard);
    if (UNLIKELY(shard->primary_conn != NULL))
        replica_apply_run(shard);
    replica_rounds_run(shard, true);
}

static ATTR_NOINLINE void mark_counting_sessions(const struct server *server) {
    REPL_EACH_SESSION(session, server->repl.primary) {
        session->may_count = repl_acceptor__counts(server, session);
    }
}

static ATTR_NOINLINE void run_primary_side(struct shard *shard) {
    const struct server *server = shard->server;
    struct repl_primary_facts facts = {
        .is_role_changing = server->repl.role->state != REPL_ROLE_STEADY,
        .is_applying = !replica_apply_is_idle(server->repl.replica),
        .is_stale = !link_is_empty(&server->repl.primary->sessions) && repl_role__is_stale(server),
    };
    repl_primary_run(shard, &facts);
}

/* On shard 0. The primary's side knows nothing of the link or of elections, so it is told what it needs. This runs in
 * every iteration, so the parts that a server without replicas skips are not inlined. */
static void serve_replicas(struct shard *shard) {
    const struct server *server = shard->server;
    const struct repl_primary *primary = server->repl.primary;
    const struct repl_role *role = server->repl.role;
    repl_sync_stream(shard);
    repl_wait_publish(shard);
    if (!link_is_empty(&primary->sessions))
        mark_counting_sessions(server);
    repl_commit_run(shard, (struct repl_commit_facts){.is_role_changing = role->state == REPL_ROLE_CHANGING,
                                                      .is_regrouping = repl_acceptor__is_regrouping(shard),
                                                      .count_limit = repl_acceptor__count_limit(server)});
    if (server->repl.history->is_active)
        run_primary_side(shard);
    if (!link_is_empty(&primary->sessions) || primary->is_pacing)
        repl_sender_pace(shard);
}

void replication_run(struct shard *shard) {
    replica_rounds_run(shard, false);
    replica_streams_run(shard); /* for the records that those wait for */
    repl_round_report_log(shard);
    repl_sender_run(shard);
    repl_link_run(shard);
    repl_wait_run(shard);
    if (UNLIKELY(shard->as_replica->load_part != NULL) && atomic_load(&shard->server->is_stopping))
        replication_load(shard); /* only returns the part */
    if (shard->index == 0) {
        repl_role__run(shard);
        repl_acceptor__run(shard);
        report_health(shard->server);
        serve_replicas(shard);
        health_note_replicas(shard);
        if (UNLIKELY(shard->server->repl.role->handover != REPL_HANDOVER_NONE))
            repl_handover__run(shard);
        if (shard->aof != NULL)
            replica_log_run(shard);
    }
    outbox_notify(shard);
}

/* ---- shutting down ---- */

bool replication_begin_drain(struct shard *shard, bool may_hand_over) {
    if (!repl_primary_has_online_replica(shard->server) && replica_apply_is_idle(shard->server->repl.replica))
        return false;
    repl_primary_begin_drain(shard);
    if (may_hand_over)
        repl_handover__begin(shard);
    return true;
}

bool replication_is_drained(const struct server *server) {
    return replica_apply_is_idle(server->repl.replica) && repl_primary_is_drained(server);
}

void replication_end_drain(struct server *server) {
    repl_handover__end(server);
    repl_primary_end_drain(server);
}

void replication_stop(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    struct repl_role *role = shard->server->repl.role;
    struct replica *replica = shard->server->repl.replica;
    history->is_stopped = true;
    role->has_own_id |= role->is_paused; /* a paused primary keeps the ID that its final snapshot has */
    repl_role__set_paused(shard->server, false);
    repl_handover__end(shard->server);
    repl_role__end_failover(shard, "the server is shutting down");
    replica->source.port = 0;
    replica_set_target(replica, REPLICA_TARGET_CHANGED);
    repl_wake(shard);
    SHARD_WAIT_UNTIL(shard, !repl_introduction__tick(shard));
    SHARD_WAIT_UNTIL(shard, replica->state == REPLICA_LINK_DOWN && role->state == REPL_ROLE_STEADY &&
                                replica->resolver.pending == 0 && link_is_empty(&replica->sockets.all));
    repl_primary_drop_all(shard, NULL);
    SHARD_WAIT_UNTIL(shard, link_is_empty(&primary->rounds) && primary->sync_count == 0 &&
                                primary->sender_count == 0);
    repl_acceptor__stop(shard);
    primary->may_save_state = history->is_active;
    history->is_active = false; /* no more rounds; the logs stay on for replication_save_state */
}

/* ---- commands and INFO ---- */

/* For REPLICAOF NO ONE and CLUSTER FAILOVER. Promoting an emptied replica would overwrite the files that still have its
 * old data, and empty its own replicas. */
bool replication_admit_promotion(const struct server *server, struct resp_out *out) {
    if (server->repl.replica->data != REPLICA_DATA_LOST || config_flushes_before_sync(server->config))
        return true;
    resp_errorf(out, "ERR A failed full sync has emptied this replica. Restart it to load its old data, or "
                     "set repl-diskless-load to flushdb to promote it empty.");
    return false;
}

void replication_change_id(struct server *server) {
    repl_history_vary_id(server->repl.history);
}

struct replication_info replication_info(const struct server *server) {
    const struct repl_history *history = server->repl.history;
    const struct repl_role *role = server->repl.role;
    const struct replica *replica = server->repl.replica;
    static const char *const failover_states[] = {"no-failover", "waiting-for-sync", "failover-in-progress"};
    struct replication_info info = {
        .failover_state = failover_states[role->failover],
        .id = history->id,
        .previous_id =
            history->previous_id_end < 0 ? "0000000000000000000000000000000000000000" : history->previous_id,
        .previous_id_end = history->previous_id_end,
        .is_syncing = replica->load != NULL,
        .is_async_loading =
            replica->load != NULL && replica_load_is_loading(replica->load) && !gate_is_loading(server),
        .acking_count = history->is_following ? 0 : atomic_load(&server->acking_replicas),
        .merged_round = history->merged_round,
        .has_backlog = history->is_active,
        .offset = history->backlog.end,
        .first_byte = history->is_active ? history->backlog.start + 1 : 0,
        .backlog_bytes = history->backlog.end - history->backlog.start,
    };
    if (info.backlog_bytes > (int64_t)config_replication(server->config)->repl_backlog_size)
        info.lagging_bytes =
            info.backlog_bytes - (int64_t)config_replication(server->config)->repl_backlog_size;
    REPL_EACH_SESSION(session, server->repl.primary) {
        info.replica_count++;
        info.unsent_bytes += (int64_t)repl_sender_unsent_bytes(session);
    }
    return info;
}

/* These are not in slaveN, because some clients parse that by position. */
static void describe_links(const struct server *server, struct buf *text) {
    unsigned index = 0;
    REPL_EACH_SESSION(session, server->repl.primary) {
        const struct repl_replica *r = &session->replica;
        int64_t end = server->repl.history->backlog.end;
        bool has_offset = repl_replica_needs_stream(r);
        int64_t held = r->ack.applied >= 0 ? r->ack.applied : r->offset;
        buf_printf(text,
                   "repl_link%u:ip=%s,port=%d,streams=%u,lag_bytes=%" PRId64 ",unsent_bytes=%" PRId64 "\r\n",
                   index++, r->peer.host, r->peer.port, session->senders != NULL ? server->shard_count : 0,
                   has_offset && held < end ? end - held : 0,
                   (has_offset ? end - r->offset : 0) + (int64_t)repl_sender_unsent_bytes(session));
    }
}

void replication_describe(const struct server *server, struct buf *text) {
    static const char *const states[] = {
        [REPL_STATE_WAITING] = "wait_bgsave", [REPL_STATE_SAVING] = "wait_bgsave",
        [REPL_STATE_SENDING] = "send_bulk",   [REPL_STATE_ONLINE] = "online",
        [REPL_STATE_CLOSING] = "send_bulk",
    };
    unsigned index = 0;
    repl_acceptor__describe(server, text);
    if (repl_handover_offset(server) >= 0 && !atomic_load(&server->is_replica))
        buf_printf(text, "handover_offset:%" PRId64 "\r\n", repl_handover_offset(server));
    if (replication_has_other_primary(server))
        BUF_PUT_LIT(text, "replicaof_overridden:1\r\n");
    buf_printf(text, "repl_persistent:%d\r\n", config_keeps_data(server->config));
    if (config_replication(server->config)->min_replicas_to_write != 0 &&
        config_replication(server->config)->min_replicas_max_lag != 0)
        buf_printf(text, "min_slaves_good_slaves:%d\r\ngood_replicas_needed:%d\r\n",
                   atomic_load(&server->good_replicas),
                   config_replication(server->config)->min_replicas_to_write);
    REPL_EACH_SESSION(session, server->repl.primary) {
        const struct repl_replica *r = &session->replica;
        int64_t lag_s =
            r->state == REPL_STATE_ONLINE ? (repl_now_ms(server->shards[0]) - r->alive_ms) / MS_PER_S : 0;
        buf_printf(text, "slave%u:ip=%s,port=%d,state=%s,offset=%" PRId64 ",lag=%" PRId64 "\r\n", index++,
                   r->peer.host, r->peer.port, states[r->state], MAX_OF(r->ack.applied, 0), lag_s);
    }
    describe_links(server, text);
}

static void describe_sync(const struct repl_handshake *h, int64_t idle_s, struct buf *text) {
    int64_t total = h->state == REPL_HANDSHAKE_DONE ? h->read_bytes : h->total_bytes;
    buf_printf(text, "master_sync_total_bytes:%" PRId64 "\r\n", total);
    buf_printf(text, "master_sync_read_bytes:%" PRId64 "\r\n", h->read_bytes);
    buf_printf(text, "master_sync_left_bytes:%" PRId64 "\r\n", total < 0 ? -1 : total - h->read_bytes);
    buf_printf(text, "master_sync_perc:%.2f\r\n",
               total > 0 ? 100 * (double)h->read_bytes / (double)total : 0);
    buf_printf(text, "master_sync_last_io_seconds_ago:%" PRId64 "\r\n", idle_s);
}

/* Clients parse a value with ',' or '=' as a list of fields, and some then fail the whole INFO. */
static void describe_error(const char *error, struct buf *text) {
    BUF_PUT_LIT(text, "master_link_error:");
    for (; *error != '\0'; error++)
        if (*error != ',' && *error != '=')
            buf_put_char(text, *error);
    BUF_PUT_LIT(text, "\r\n");
}

static int64_t received_bytes(const struct replica *replica) {
    return replica->streams == NULL
               ? (int64_t)repl_stream_unapplied(&replica->stream).len
               : replica_rounds_bytes(replica->rounds) + repl_stream_received_bytes(&replica->stream);
}

void replication_describe_link(const struct server *server, struct buf *text) {
    const struct replica *replica = server->repl.replica;
    const struct config *config = server->config;
    if (!atomic_load(&server->is_replica))
        return;
    struct health health = health_check(server);
    bool is_connected = atomic_load(&server->is_link_up);
    bool is_up = is_connected && !(health.effects & HEALTH_STOPS_STREAM);
    int64_t now_ms = repl_now_ms(server->shards[0]), idle_s = (now_ms - replica->last_input_ms) / MS_PER_S;
    int64_t offset = server->repl.history->backlog.end;
    buf_printf(text, "master_host:%s\r\nmaster_port:%d\r\n", replica->host, replica->port);
    buf_printf(text, "master_link_status:%s\r\n", is_up ? "up" : "down");
    buf_printf(text, "master_last_io_seconds_ago:%" PRId64 "\r\n", is_up ? idle_s : -1);
    buf_printf(text, "master_sync_in_progress:%d\r\n", replica->state == REPLICA_LINK_SYNC);
    buf_printf(text, "slave_read_repl_offset:%" PRId64 "\r\n",
               offset + (is_connected ? received_bytes(replica) : 0));
    buf_printf(text, "slave_repl_offset:%" PRId64 "\r\n", offset);
    buf_printf(text, "master_streams:%u\r\nmaster_streams_buffered_bytes:%zu\r\n",
               is_connected && replica->streams ? replica->streams->count : 0,
               replica->streams ? replica_streams_buffered_bytes(replica->streams) : 0);
    if (is_connected && replica->handshake.accepts_compression)
        buf_printf(text, "master_link_compression:%s\r\n",
                   rdb_decompress_codec_name(&replica->compressed.decompressor));
    buf_printf(text, "repl_unapplied_bytes:%zu\r\n", replica_unapplied_view(&replica->unapplied).len);
    buf_printf(text, "replica_full_sync_buffer_size:%zu\r\nreplica_full_sync_buffer_peak:%zu\r\n",
               replica_link_buffered_bytes(replica), replica->buffered_peak_bytes);
    if (replica->state == REPLICA_LINK_SYNC)
        describe_sync(&replica->handshake, idle_s, text);
    if (!is_up) {
        int64_t down_ms = is_connected ? replica->last_ack_ms : replica->down_since_ms;
        buf_printf(text, "master_link_down_since_seconds:%" PRId64 "\r\n",
                   down_ms ? (now_ms - down_ms) / MS_PER_S : -1);
        if (down_ms == 0 && !gate_is_loading(server))
            buf_printf(text, "repl_loaded_aof_time_ms:%" PRId64 "\r\n", server->loading->aof_written_at_ms);
        buf_printf(text, "master_link_stopped:%d\r\n", replica->target == REPLICA_TARGET_STOPPED);
        describe_error(is_connected ? health.text : replica->error, text);
        bool is_waiting = replica->state == REPLICA_LINK_DOWN && replica->target != REPLICA_TARGET_STOPPED &&
                          now_ms < replica->connect_at_ms;
        buf_printf(text, "master_link_failures:%u\r\nmaster_link_retry_in_seconds:%" PRId64 "\r\n",
                   replica->failures,
                   is_waiting ? (replica->connect_at_ms - now_ms + MS_PER_S - 1) / MS_PER_S : -1);
    }
    /* Priority 0 keeps sentinels from promoting this replica. */
    buf_printf(text, "slave_priority:%d\r\n",
               health.effects ? 0 : config_replication(config)->replica_priority);
    buf_printf(text, "slave_read_only:%d\r\nreplica_announced:%d\r\n",
               config_replication(config)->replica_read_only, config_replication(config)->replica_announced);
}

void replication_count_backlog(struct shard *shard) {
    struct replication_info replication = replication_info(shard->server);
    memory_limits_count_backlog(shard, (uint64_t)(replication.backlog_bytes - replication.lagging_bytes));
}
