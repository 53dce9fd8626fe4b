/* repl_wait.c: brings the replicas' acknowledgements to the clients in WAIT and WAITAOF.
 *
 * Writes get their offsets only when they are merged, so a client first waits for a round and then for the offset
 * of the last write merged by then. Nothing is tracked per write.
 *
 *   I1  every write that a shard has answered is in a round up to repl_primary__open_round: a marker that preceded
 *       the write on its owner has reached this shard before the reply, or is that of a sparse round. */
#include "shards/replication/primary/repl_wait.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary_state.h"

struct subscription {
    struct message message;
    unsigned shard;
    uint64_t round; /* that a client waits for; 0: unsubscribe */
};

struct update {
    struct message message;
    uint64_t merged_round;
    int64_t write_end;
    struct repl_ack_array acks;
};

static void on_update(struct shard *shard, struct message *message) {
    struct update *update = CONTAINER_OF(message, struct update, message);
    LINK_FOR_EACH (struct blocked_client, client, &shard->blocking->ack_waits, link) {
        if (client->repl_round != 0 && client->repl_round <= update->merged_round) {
            client->repl_round = 0;
            client->repl_offset = update->write_end;
        }
    }
    DYNARRAY_DEINIT(&shard->as_primary->acks);
    shard->as_primary->acks = update->acks;
    mem_free(update);
    blocking_check_acks(shard);
}

/* ---- shard 0 ---- */

static void on_subscription(struct shard *shard, struct message *message) {
    struct subscription *subscription = CONTAINER_OF(message, struct subscription, message);
    struct repl_primary *primary = shard->server->repl.primary;
    if (subscription->round == 0) {
        shard_set_remove(&primary->subscribers, subscription->shard);
    } else {
        shard_set_add(&primary->subscribers, subscription->shard);
        primary->urgent_round = MAX_OF(primary->urgent_round, subscription->round);
        primary->has_news = true;
        repl_wake(shard);
    }
    mem_free(subscription);
}

static void send_update(struct shard *shard, unsigned to) {
    const struct repl_history *history = shard->server->repl.history;
    struct update *update = mem_alloc(sizeof *update);
    *update = (struct update){.message.run = on_update,
                              .merged_round = history->merged_round,
                              .write_end = history->backlog.write_end};
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        if (session->replica.state == REPL_STATE_ONLINE)
            DYNARRAY_PUSH(&update->acks, session->replica.ack);
    }
    shard_send(shard, to, &update->message);
}

void repl_wait_request_acks(struct server *server) {
    struct repl_backlog *backlog = &server->repl.history->backlog;
    repl_backlog_append(backlog, BYTES_LIT("*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n"));
    server->repl.primary->getack_end = backlog->end;
}

void repl_wait__need_acks(struct server *server) {
    const struct repl_history *history = server->repl.history;
    const struct repl_primary *primary = server->repl.primary;
    if (primary->getack_end < history->backlog.write_end && !link_is_empty(&primary->sessions) &&
        !history->is_following)
        repl_wait_request_acks(server);
}

void repl_wait_publish(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    const struct shard_set *subscribers = &primary->subscribers;
    if (LIKELY(shard_set_is_empty(subscribers) && primary->drain_round == 0) || history->is_stopped)
        return;
    repl_wait__need_acks(shard->server);
    if (!primary->has_news)
        return;
    primary->has_news = false;
    SHARD_SET_FOR_EACH (to, subscribers)
        send_update(shard, to);
}

/* ---- the client's shard ---- */

static void subscribe(struct shard *shard, uint64_t round) {
    struct subscription *subscription = mem_alloc(sizeof *subscription);
    *subscription =
        (struct subscription){.message.run = on_subscription, .shard = shard->index, .round = round};
    shard->as_primary->is_subscribed = round != 0;
    shard_send(shard, 0, &subscription->message);
}

void repl_wait__begin(struct shard *shard, struct blocked_client *client) {
    client->repl_round = repl_primary__open_round(shard); /* I1 */
    subscribe(shard, client->repl_round);
}

void repl_wait_run(struct shard *shard) {
    if (UNLIKELY(shard->as_primary->is_subscribed) && link_is_empty(&shard->blocking->ack_waits))
        subscribe(shard, 0);
}

int64_t repl_wait__count(const struct shard *shard, const struct blocked_client *client, bool needs_fsync) {
    if (client->repl_round != 0)
        return shard->repl_log->is_on ? -1 : 0;
    const struct repl_ack *acks = shard->as_primary->acks.items;
    int64_t count = 0;
    for (size_t i = 0; i < shard->as_primary->acks.count; i++)
        count += (needs_fsync ? acks[i].fsynced : acks[i].applied) >= client->repl_offset;
    return count;
}

int64_t repl_wait__count_online(const struct shard *shard) {
    return (int64_t)shard->as_primary->acks.count;
}

int64_t repl_wait__count_current(const struct server *server, bool needs_fsync) {
    int64_t count = 0;
    REPL_EACH_SESSION(session, server->repl.primary) {
        const struct repl_ack *ack = &session->replica.ack;
        count += session->replica.state == REPL_STATE_ONLINE &&
                 (needs_fsync ? ack->fsynced : ack->applied) >= server->repl.history->backlog.write_end;
    }
    return count;
}

int64_t repl_wait__count_now(const struct server *server, bool needs_fsync) {
    for (unsigned i = 0; i < server->shard_count; i++)
        if (server->shards[i]->as_primary->log.written_round > server->repl.history->merged_round)
            return 0;
    return repl_wait__count_current(server, needs_fsync);
}
