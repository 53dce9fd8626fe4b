/* event_topics.c: looks at the topics that a command names, and at the connection's own if it leaves them all. */
#include "shards/frontend/route/event_topics.h"

#include "shards/execute/multi/multi.h"
#include "shards/frontend/route/route.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/subscriber_index.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/runtime/server.h"

bool event_topics_matter(const struct shard *shard) {
    return UNLIKELY(shard->engine.ops.on_event != NULL) && shard->server->shard_count > 1;
}

static bool names_event_topic(const struct command *command, int argc, const struct bytes *argv) {
    if (!route_is_push(command))
        return false;
    for (int i = 1; i < argc; i++)
        if (subscriber_index_is_event_topic(pubsub_topic_kind(command), argv[i]))
            return true;
    return false;
}

static bool has_event_topic(const struct conn *conn, unsigned kinds) {
    for (enum topic_kind kind = 0; kinds >> kind != 0; kind++)
        for (uint32_t i = 0; (kinds >> kind & 1) && i < topics_count(conn, kind); i++)
            if (subscriber_index_is_event_topic(kind, topic_name(topics_at(conn, kind, i))))
                return true;
    return false;
}

bool event_topics_may_change(const struct shard *shard, const struct conn *conn,
                             const struct conn_request *parsed) {
    const struct command *command = parsed->command;
    if (!event_topics_matter(shard) || (command->scope != SCOPE_CONN && command->scope != SCOPE_MULTI) ||
        multi_should_queue(conn, command) || gate_is_loading(shard->server))
        return false;
    unsigned left_kinds = pubsub_find_left_kinds(command, parsed->argc);
    const struct multi_batch *queue = multi_executed(conn, command);
    for (unsigned i = 0; queue != NULL && i < queue->count; i++) {
        const struct multi_batch_item *item = &queue->items[i];
        if (names_event_topic(item->command, item->argc, item->argv))
            return true;
        left_kinds |= pubsub_find_left_kinds(item->command, item->argc);
    }
    return names_event_topic(command, parsed->argc, parsed->argv) || has_event_topic(conn, left_kinds);
}
