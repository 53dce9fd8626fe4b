/* replication.c: life cycle, the event loop's entry point, and INFO. */
#include "shards/replication/replication.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/replication.h"
#include "shards/durability/aof_rewrite.h"
#include "shards/gate/gate.h"
#include "shards/health/health.h"
#include "shards/replication/repl_commit.h"
#include "shards/replication/repl_witness.h"
#include "shards/replication/replica_internal.h"
#include "shards/replication/replica_rounds.h"
#include "shards/replication/replica_streams.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* Nothing announces that a feed's socket has room, or that a stream has fallen silent. */
enum { POLL_NS = NS_PER_MS };

static void on_wake(struct shard *shard, struct message *message) {
    mem_free(message);
    repl_wake(shard);
}

void replication__wake(struct shard *shard, unsigned to) {
    struct message *message = mem_zalloc(sizeof *message);
    message->run = on_wake;
    shard_send(shard, to, message);
}

static void report_health(struct server *server) {
    bool is_replica = atomic_load(&server->is_replica);
    /* Data from the replica's own files, or from its time as a primary, may be of any age. */
    bool has_synced = server->replica->state == REPLICA_LINK_UP || server->replica->down_since_ms != 0;
    health_set(server, HEALTH_DIVERGED, is_replica && server->replica->has_diverged);
    health_set(server, HEALTH_SYNCING,
               is_replica && (!has_synced || server->replica->load != NULL || !server->primary->is_active));
    health_set(server, HEALTH_LINK_DOWN, is_replica && !atomic_load(&server->is_link_up));
}

static void init_replica(struct shard *shard) {
    struct server *server = shard->server;
    struct replica *replica = server->replica = mem_zalloc_aligned(sizeof *replica, CACHE_LINE_BYTES);
    link_init_head(&replica->callers);
    link_init_head(&replica->parked);
    replica_link__init(shard);
    if (!shard->engine.is_replica)
        return;
    snprintf(replica->host, sizeof replica->host, "%s",
             config_replication(server->config)->replicaof.items[0]);
    replica->port = (int)strtol(config_replication(server->config)->replicaof.items[1], NULL, 10);
    server->primary->is_following = true;
    server_set_primary(server, replica->host, replica->port);
    report_health(server);
}

void replication_init(struct shard *shard) {
    shard->replication = mem_zalloc_aligned(sizeof *shard->replication, CACHE_LINE_BYTES);
    shard->repl_log = &shard->replication->log;
    repl_log_init(shard->repl_log);
    shard->repl_log->on_closed = repl_round__take_sealed;
    shard->repl_log->ctx = shard;
    link_init_head(&shard->replication->links);
    link_init_head(&shard->replication->feeds);
    link_init_head(&shard->replication->blocks);
    link_init_head(&shard->replication->streams);
    resp_parser_init(&shard->replication->router.parser);
    shard->engine.is_replica = config_replication(shard->server->config)->replicaof.count != 0 &&
                               !shard->server->config->is_sentinel;
    repl_commit__init(shard);
    if (shard->index != 0)
        return;
    struct repl_primary *primary = mem_zalloc_aligned(sizeof *primary, CACHE_LINE_BYTES);
    link_init_head(&primary->sessions);
    link_init_head(&primary->rounds);
    primary->previous_id_end = -1;
    primary->final_offset = INT64_MAX;
    shard->server->primary = primary;
    primary->goals = repl_commit__new_goals(shard);
    init_replica(shard);
    repl_witness__init(shard->server);
}

void replication_deinit(struct shard *shard) {
    repl_commit__deinit(shard);
    repl_log_deinit(shard->repl_log);
    replica_route__deinit(&shard->replication->router);
    DYNARRAY_DEINIT(&shard->replication->acks);
    mem_free(shard->replication);
    if (shard->index != 0)
        return;
    repl_witness__deinit(shard->server);
    repl_backlog_clear(&shard->server->primary->backlog);
    mem_free(shard->server->primary);
    replica_link__deinit(shard->server->replica);
    mem_free(shard->server->replica);
}

int64_t replication_next_ns(const struct shard *shard) {
    const struct replication *local = shard->replication;
    int64_t at_ns = repl_round__next_ns(shard), poll_ns = io_now_ns(shard->io) + POLL_NS;
    bool is_pacing = shard->index == 0 && shard->server->primary->is_pacing;
    return (local->has_unsent || local->stopping_streams != 0 || is_pacing) && poll_ns < at_ns ? poll_ns
                                                                                               : at_ns;
}

void replication_apply(struct shard *shard) {
    if (UNLIKELY(shard->primary_conn != NULL))
        replica_apply__run(shard);
    replica_rounds__run(shard, true);
}

void replication_run(struct shard *shard) {
    replica_rounds__run(shard, false);
    replica_streams__run(shard); /* for the records that those wait for */
    replication_report_log(shard);
    repl_feed__run(shard);
    repl_link__run(shard);
    repl_wait__run(shard);
    if (UNLIKELY(shard->replication->load_part != NULL) && atomic_load(&shard->server->is_stopping))
        replication_load(shard); /* only returns the part */
    if (shard->index == 0) {
        replica_role__run(shard);
        repl_witness__run(shard);
        report_health(shard->server);
        repl_sync__stream(shard);
        repl_wait__publish(shard);
        repl_commit__run(shard);
        if (shard->server->primary->is_active)
            repl_primary__run(shard);
        repl_feed__pace(shard);
    }
    outbox_notify(shard);
}

void replication_stop(struct shard *shard) {
    struct repl_primary *primary = shard->server->primary;
    struct replica *replica = shard->server->replica;
    primary->is_stopped = true;
    replica->is_paused = false;
    replica_role__end_failover(shard, "the server is shutting down");
    replica->is_obsolete = true;
    repl_wake(shard);
    SHARD_WAIT_UNTIL(shard, replica->state == REPLICA_LINK_DOWN && !replica->is_holding_writes &&
                                replica->resolver.pending == 0 && link_is_empty(&replica->sockets.all));
    repl_primary__drop_all(shard, NULL);
    SHARD_WAIT_UNTIL(shard,
                     link_is_empty(&primary->rounds) && primary->sync_count == 0 && primary->feed_count == 0);
    repl_witness__stop(shard);
    primary->may_save_state = primary->is_active && aof_rewrite_is_aof_loadable(shard->server);
    primary->is_active = false; /* no more rounds; the logs stay on for replication_save_state */
}

struct replication_info replication_info(const struct server *server) {
    const struct repl_primary *primary = server->primary;
    const struct replica *replica = server->replica;
    static const char *const failover_states[] = {"no-failover", "waiting-for-sync", "failover-in-progress"};
    struct replication_info info = {
        .failover_state = failover_states[replica->failover],
        .previous_id =
            primary->previous_id_end < 0 ? "0000000000000000000000000000000000000000" : primary->previous_id,
        .previous_id_end = primary->previous_id_end,
        .is_syncing = replica->load != NULL,
        .is_async_loading =
            replica->load != NULL && replica_load__is_loading(replica->load) && !gate_is_loading(server),
        .counters = primary->counters,
        .acking_count = primary->is_following ? 0 : atomic_load(&server->acking_replicas),
        .has_backlog = primary->is_active,
        .offset = primary->backlog.end,
        .first_byte = primary->is_active ? primary->backlog.start + 1 : 0,
        .backlog_bytes = primary->backlog.end - primary->backlog.start,
    };
    if (info.backlog_bytes > (int64_t)config_replication(server->config)->repl_backlog_size)
        info.lagging_bytes =
            info.backlog_bytes - (int64_t)config_replication(server->config)->repl_backlog_size;
    REPL_EACH_SESSION(session, primary) {
        info.replica_count++;
        info.unsent_bytes += (int64_t)repl_feed__unsent_bytes(session);
    }
    return info;
}

void replication_reset_counters(struct server *server) {
    server->primary->counters = (struct replication_counters){0};
}

/* These are not in slaveN, because some clients parse that by position. */
static void describe_links(const struct server *server, struct buf *text) {
    unsigned index = 0;
    REPL_EACH_SESSION(session, server->primary) {
        const struct repl_replica *r = &session->replica;
        int64_t end = server->primary->backlog.end;
        bool has_offset = repl_replica_needs_stream(r);
        int64_t held = r->ack.applied >= 0 ? r->ack.applied : r->offset;
        buf_printf(text,
                   "repl_link%u:ip=%s,port=%d,streams=%u,lag_bytes=%" PRId64 ",unsent_bytes=%" PRId64 "\r\n",
                   index++, r->peer.host, r->peer.port, session->feeds != NULL ? server->shard_count : 0,
                   has_offset && held < end ? end - held : 0,
                   (has_offset ? end - r->offset : 0) + (int64_t)repl_feed__unsent_bytes(session));
    }
}

void replication_describe(const struct server *server, struct buf *text) {
    static const char *const states[] = {
        [REPL_STATE_WAITING] = "wait_bgsave", [REPL_STATE_SAVING] = "wait_bgsave",
        [REPL_STATE_SENDING] = "send_bulk",   [REPL_STATE_ONLINE] = "online",
        [REPL_STATE_CLOSING] = "send_bulk",
    };
    unsigned index = 0;
    repl_witness__describe(server, text);
    if (config_replication(server->config)->min_replicas_to_write != 0 &&
        config_replication(server->config)->min_replicas_max_lag != 0)
        buf_printf(text, "min_slaves_good_slaves:%d\r\n", atomic_load(&server->good_replicas));
    REPL_EACH_SESSION(session, server->primary) {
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
               : replica_rounds__bytes(replica->rounds) + repl_stream_received_bytes(&replica->stream);
}

void replication_describe_link(const struct server *server, struct buf *text) {
    const struct replica *replica = server->replica;
    const struct config *config = server->config;
    if (!atomic_load(&server->is_replica))
        return;
    struct health health = health_check(server);
    bool is_connected = atomic_load(&server->is_link_up);
    bool is_up = is_connected && !(health.effects & HEALTH_STOPS_STREAM);
    int64_t now_ms = repl_now_ms(server->shards[0]), idle_s = (now_ms - replica->last_input_ms) / MS_PER_S;
    int64_t offset = server->primary->backlog.end;
    buf_printf(text, "master_host:%s\r\nmaster_port:%d\r\n", replica->host, replica->port);
    buf_printf(text, "master_link_status:%s\r\n", is_up ? "up" : "down");
    buf_printf(text, "master_last_io_seconds_ago:%" PRId64 "\r\n", is_up ? idle_s : -1);
    buf_printf(text, "master_sync_in_progress:%d\r\n", replica->state == REPLICA_LINK_SYNC);
    buf_printf(text, "slave_read_repl_offset:%" PRId64 "\r\n",
               offset + (is_connected ? received_bytes(replica) : 0));
    buf_printf(text, "slave_repl_offset:%" PRId64 "\r\n", offset);
    buf_printf(text, "master_streams:%u\r\nmaster_streams_buffered_bytes:%zu\r\n",
               is_connected && replica->streams ? replica_streams__count(replica->streams) : 0,
               replica->streams ? replica_streams__buffered_bytes(replica->streams) : 0);
    buf_printf(text, "repl_tail_bytes:%zu\r\n", replica_link__tail(replica).len);
    buf_printf(text, "replica_full_sync_buffer_size:%zu\r\nreplica_full_sync_buffer_peak:%zu\r\n",
               replica_link__buffered_bytes(replica), replica->buffered_peak_bytes);
    if (replica->state == REPLICA_LINK_SYNC)
        describe_sync(&replica->handshake, idle_s, text);
    if (!is_up) {
        int64_t down_ms = is_connected ? replica->last_ack_ms : replica->down_since_ms;
        buf_printf(text, "master_link_down_since_seconds:%" PRId64 "\r\n",
                   down_ms ? (now_ms - down_ms) / MS_PER_S : -1);
        buf_printf(text, "master_link_stopped:%d\r\n", replica->is_stopped);
        describe_error(is_connected ? health.text : replica->error, text);
        bool is_waiting =
            replica->state == REPLICA_LINK_DOWN && !replica->is_stopped && now_ms < replica->connect_at_ms;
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
