/* replication.c: life cycle, the event loop's entry point, and INFO. */
#include "shards/replication/replication.h"

#include "core/base/mem.h"
#include "shards/replication/repl_internal.h"

#include <inttypes.h>

void replication_init(struct shard *shard) {
    shard->replication = mem_zalloc_aligned(sizeof *shard->replication, CACHE_LINE_BYTES);
    shard->repl_log = &shard->replication->log;
    link_init_head(&shard->replication->links);
    if (shard->index != 0)
        return;
    struct repl_primary *primary = mem_zalloc_aligned(sizeof *primary, CACHE_LINE_BYTES);
    link_init_head(&primary->sessions);
    link_init_head(&primary->rounds);
    shard->server->primary = primary;
}

void replication_deinit(struct shard *shard) {
    repl_log_deinit(shard->repl_log);
    buf_deinit(&shard->replication->acks);
    mem_free(shard->replication);
    if (shard->index != 0)
        return;
    repl_backlog_clear(&shard->server->primary->backlog);
    mem_free(shard->server->primary);
}

void replication_run(struct shard *shard) {
    replication_report_log(shard);
    repl_link__run(shard);
    repl_wait__run(shard);
    if (shard->index == 0) {
        repl_wait__publish(shard);
        if (shard->server->primary->is_active)
            repl_primary__run(shard);
    }
    outbox_notify(shard);
}

void replication_stop(struct shard *shard) {
    struct repl_primary *primary = shard->server->primary;
    primary->is_stopped = true;
    if (primary->is_active)
        repl_primary__deactivate(shard, NULL);
    outbox_notify(shard);
    while (!link_is_empty(&primary->rounds) || primary->sync_count != 0)
        shard_run_loop_once(shard, true);
}

struct replication_info replication_info(const struct server *server) {
    const struct repl_primary *primary = server->primary;
    struct replication_info info = {
        .counters = primary->counters,
        .has_backlog = primary->is_active,
        .offset = primary->backlog.end,
        .first_byte = primary->is_active ? primary->backlog.start + 1 : 0,
        .backlog_bytes = primary->backlog.end - primary->backlog.start,
    };
    if (info.backlog_bytes > (int64_t)server->config->repl_backlog_size)
        info.lagging_bytes = info.backlog_bytes - (int64_t)server->config->repl_backlog_size;
    REPL_EACH_SESSION(session, primary) {
        info.replica_count++;
    }
    return info;
}

void replication_reset_counters(struct server *server) {
    server->primary->counters = (struct replication_counters){0};
}

void replication_describe(const struct server *server, struct buf *text) {
    static const char *const states[] = {
        [REPL_STATE_WAITING] = "wait_bgsave", [REPL_STATE_SAVING] = "wait_bgsave",
        [REPL_STATE_SENDING] = "send_bulk",   [REPL_STATE_ONLINE] = "online",
        [REPL_STATE_CLOSING] = "send_bulk",
    };
    unsigned index = 0;
    if (server->config->min_replicas_to_write != 0 && server->config->min_replicas_max_lag != 0)
        buf_printf(text, "min_slaves_good_slaves:%d\r\n", atomic_load(&server->good_replicas));
    REPL_EACH_SESSION(session, server->primary) {
        const struct repl_replica *r = &session->replica;
        int64_t lag_s =
            r->state == REPL_STATE_ONLINE ? (repl_now_ms(server->shards[0]) - r->alive_ms) / 1000 : 0;
        buf_printf(text, "slave%u:ip=%s,port=%d,state=%s,offset=%" PRId64 ",lag=%" PRId64 "\r\n", index++,
                   r->peer.host, r->peer.port, states[r->state], r->ack.applied < 0 ? 0 : r->ack.applied,
                   lag_s);
    }
}
