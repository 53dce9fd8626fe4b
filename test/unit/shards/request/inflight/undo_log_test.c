/* A script's messages are delivered once when it ends, and never after a rollback. */
#include "shards/request/inflight/undo_log.h"

#include "cluster/replication/repl_log.h"
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/pubsub/event_order.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/receipt.h"
#include "shards/pubsub/subscriber_index.h"
#include "shards/request/stats/commandlog.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"

#include <criterion/criterion.h>

static const struct bytes publish[] = {{"PUBLISH", 7}, {"news", 4}, {"x", 1}};

struct stage {
    struct shard *shard;
    struct pubsub pubsub;
    struct subscriber_index subscribers;
    struct receipts receipts;
    struct event_order event_order;
    struct stats stats;
    struct commandlog commandlog;
    struct repl_log repl_log;
    struct shard_conn client;
    struct monitor monitor;
    struct request request;
    struct buf reply;
    struct resp_out out;
    struct exec x;
    struct undo undo;
};

static void stage_begin(struct stage *s) {
    *s = (struct stage){.shard = mem_zalloc_aligned(sizeof *s->shard, CACHE_LINE_BYTES)};
    s->shard->server = mem_zalloc_aligned(sizeof *s->shard->server, CACHE_LINE_BYTES);
    s->shard->server->shards = &s->shard;
    s->shard->server->shard_count = 1;
    s->shard->server->is_stopping = true; /* no event loop would confirm a receipt */
    s->shard->server->subscribers = &s->subscribers;
    subscriber_index_init(&s->subscribers, 1, 0);
    subscriber_index_add(&s->subscribers, TOPIC_CHANNELS, publish[1], 0);
    s->shard->receipts = &s->receipts;
    receipt_init(&s->receipts);
    s->shard->event_order = &s->event_order;
    s->shard->pubsub = &s->pubsub;
    s->shard->stats = &s->stats;
    s->shard->commandlog = &s->commandlog;
    commandlog_init(&s->commandlog);
    repl_log_init(&s->repl_log);
    s->shard->repl_log = &s->repl_log;
    s->shard->monitor = &s->monitor;
    s->shard->run = &s->shard->base_run;
    s->shard->run->request = &s->request;
    resp_out_init(&s->out, &s->reply, 2);
    pubsub_init(s->shard->pubsub);
    link_init_head(&s->shard->host.with_output);
    s->client.conn.host = &s->shard->host;
    s->client.conn.proto = 2;
    struct topics *channels = &s->shard->pubsub->of[TOPIC_CHANNELS];
    topics_subscribe(channels, topics_get(channels, publish[1], keyhash_hash(publish[1], 0)),
                     &s->client.conn);
    s->x = (struct exec){.engine = &s->shard->engine, .out = &s->out, .host = s->shard};
    undo_begin(&s->undo, &s->x, 1);
    notify_hold_message(&s->undo, command_find_name(BYTES_LIT("publish")), publish[1], publish[2], 1);
    cr_expect_eq(s->client.conn.out.len, 0);
}

static void stage_end(struct stage *s) {
    struct topics *channels = &s->shard->pubsub->of[TOPIC_CHANNELS];
    struct topic *topic = topics_find(channels, publish[1], keyhash_hash(publish[1], 0));
    cr_expect(topics_unsubscribe(channels, topic, &s->client.conn));
    topics_release(channels, topic);
    topics_free_subscriptions(&s->client.conn);
    buf_deinit(&s->client.conn.out);
    pubsub_deinit(s->shard->pubsub);
    receipt_deinit(&s->receipts);
    subscriber_index_remove(&s->subscribers, TOPIC_CHANNELS, publish[1], 0);
    subscriber_index_deinit(&s->subscribers);
    mem_free(s->shard->server);
    mem_free(s->shard);
}

Test(undo, a_message_is_sent_when_the_script_has_ended) {
    struct stage s;
    stage_begin(&s);
    notify_release_held(&s.undo);
    undo_end(&s.undo);
    cr_expect(bytes_equal(buf_bytes(&s.client.conn.out),
                          BYTES_LIT("*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1\r\nx\r\n")));
    stage_end(&s);
}

Test(undo, a_rolled_back_message_is_never_sent) {
    struct stage s;
    stage_begin(&s);
    undo_fail(&s.undo, UNDO_NEEDS_KEY);
    undo_rollback(&s.undo);
    notify_release_held(&s.undo);
    undo_end(&s.undo);
    cr_expect_eq(s.client.conn.out.len, 0);
    stage_end(&s);
}
