/* event_order.c: one queue for each connection, sorted by reply position, and one chain for each key.
 *
 *   I1  An event is delivered when it is the first of its queue and of its chain, and its position is settled. Both
 *       orders are parts of the serial order, so events cannot wait for each other in a circle.
 *   I2  A *writer* exists while it has events or its question is away. It asks whenever its first event is not settled.
 *   I3  The question belongs to the coordinator from being sent until it returns.
 *   I4  A hold keeps its connection alive. While it lasts, no position after its own is settled. */
#include "shards/pubsub/event_order.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/pubsub/reply_watch.h"
#include "shards/pubsub/subscriber_index.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/message.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"

#include <stdlib.h>

/* Asks a coordinator to answer when the replies before watch.position have arrived. */
struct event_question {
    struct message message;
    struct reply_watch watch;
    uint64_t position; /* that is asked for */
    unsigned origin;
};

struct event_writer {
    struct hashtable_node node;
    struct DYNARRAY(struct event_order_item *) queue;
    size_t first;     /* the items before this one have been taken */
    uint64_t settled; /* all events of the commands before this position have arrived */
    bool is_unsorted;
    bool is_asking;
    struct event_question question;
};

struct event_hold {
    struct message message;
    struct hashtable_node node; /* in event_order.holds, while it is the first of its connection */
    struct link link;           /* in a ring of the connection's holds, oldest first */
    struct conn *conn;
    struct push_cause waker;
};

void event_order_drain(struct shard *shard) {
    SHARD_WAIT_UNTIL(shard, shard->event_order->writers.count == 0 && shard->event_order->holds.count == 0);
}

static struct event_writer *event_find_writer(const struct event_order *order, uint64_t conn_id) {
    struct hashtable_node *node = hashtable_find(&order->writers, conn_id);
    return node != NULL ? CONTAINER_OF(node, struct event_writer, node) : NULL;
}

static struct event_order_item *event_find_last_of_key(const struct event_order *order, uint64_t key_id) {
    struct hashtable_node *node = hashtable_find(&order->keys, key_id);
    return node != NULL ? CONTAINER_OF(node, struct event_order_item, node) : NULL;
}

bool event_order_is_observed(const struct shard *shard) {
    return shard->engine.ops.on_event != NULL &&
           subscriber_index_has_event_topics(shard->server->subscribers);
}

ATTR_LINK_INLINE uint16_t event_order_flag(const struct shard *shard, const struct conn *conn) {
    bool may_matter = UNLIKELY(shard->engine.ops.on_event != NULL) ||
                      conn->order.head < shard_conn_of(conn)->route.until[ROUTE_MAY_BE_LOST]; /* embargo.h */
    bool is_pipelined =
        may_matter && !reply_order_is_idle(&conn->order) && !engine_has_all_keys(&shard->engine);
    return is_pipelined ? REQUEST_IS_PIPELINED : 0;
}

bool event_order_must_wait(const struct event_order *order, const struct event_order_rank *rank) {
    if (rank->is_pipelined)
        return true;
    return order->writers.count != 0 && (event_find_writer(order, rank->cause.conn_id) != NULL ||
                                         event_find_last_of_key(order, rank->key_id) != NULL);
}

/* ---- on the coordinator ---- */

static struct event_hold *event_find_first_hold(const struct event_order *order, uint64_t conn_id) {
    struct hashtable_node *node = hashtable_find(&order->holds, conn_id);
    return node != NULL ? CONTAINER_OF(node, struct event_hold, node) : NULL;
}

static void event_on_release(struct shard *shard, struct message *message) {
    struct event_hold *hold = CONTAINER_OF(message, struct event_hold, message);
    struct hashtable *holds = &shard->event_order->holds;
    if (event_find_first_hold(shard->event_order, hold->waker.conn_id) == hold) {
        hashtable_remove(holds, &hold->node);
        if (!link_is_empty(&hold->link))
            hashtable_add(holds, &CONTAINER_OF(hold->link.next, struct event_hold, link)->node);
    }
    link_remove(&hold->link);
    if (holds->count == 0)
        hashtable_deinit(holds);
    reply_watch_end_hold(hold->conn, hold->waker.position);
    mem_free(hold);
}

struct event_hold *event_order_hold(struct shard *shard, struct conn *conn, struct push_cause *waker_out) {
    if (shard->engine.ops.on_event == NULL && !atomic_load(&shard->server->tracking->has_clients))
        return NULL;
    uint64_t end = conn->order.next;
    while (end > conn->order.head && reply_order_is_filled(&conn->order, end - 1)) /* pushes may follow it */
        end--;
    if (end == conn->order.head || !reply_order_hold(&conn->order, end - 1))
        return NULL;
    *waker_out = (struct push_cause){conn->id, end - 1, shard->index};
    struct event_hold *hold = mem_alloc_uncounted(sizeof *hold);
    *hold = (struct event_hold){
        .message.run = event_on_release, .node.hash = conn->id, .conn = conn, .waker = *waker_out};
    struct event_hold *first = event_find_first_hold(shard->event_order, conn->id);
    if (first != NULL) {
        link_push_back(&first->link, &hold->link);
    } else {
        link_init_head(&hold->link);
        hashtable_add(&shard->event_order->holds, &hold->node);
    }
    conn->in_flight++; /* I4 */
    return hold;
}

void event_order_release(struct shard *shard, struct event_hold *hold) {
    if (hold != NULL)
        shard_send(shard, hold->waker.coordinator, &hold->message);
}

static void event_on_answer(struct shard *shard, struct message *message);

static void event_on_reached(struct shard *shard, struct reply_watch *watch) {
    struct event_question *question = CONTAINER_OF(watch, struct event_question, watch);
    const struct event_hold *hold = event_find_first_hold(shard->event_order, watch->conn_id);
    if (hold != NULL)
        watch->position = MIN_OF(watch->position, hold->waker.position); /* I4 */
    if (watch->position < question->position) {
        watch->position = question->position;
        reply_watch_start(shard, watch);
        return;
    }
    question->message.run = event_on_answer;
    shard_send(shard, question->origin, &question->message);
}

static void event_on_question(struct shard *shard, struct message *message) {
    reply_watch_start(shard, &CONTAINER_OF(message, struct event_question, message)->watch);
}

/* ---- on the subscribers' shard ---- */

static void event_ask(struct shard *shard, struct event_writer *writer, struct push_cause cause) {
    if (writer->is_asking)
        return;
    writer->is_asking = true;
    writer->question = (struct event_question){
        .message.run = event_on_question,
        .watch = {.conn_id = cause.conn_id, .position = cause.position, .on_reached = event_on_reached},
        .position = cause.position,
        .origin = shard->index};
    shard_send(shard, cause.coordinator, &writer->question.message);
}

static int event_compare(const void *left, const void *right) {
    const struct event_order_item *a = *(struct event_order_item *const *)left;
    const struct event_order_item *b = *(struct event_order_item *const *)right;
    if (a->rank.cause.position != b->rank.cause.position)
        return a->rank.cause.position < b->rank.cause.position ? -1 : 1;
    return (a->arrival > b->arrival) - (a->arrival < b->arrival);
}

/* Moves the events at the front of the writer's queue to `due`, as far as their turn has come (I1). May free it. */
static void event_take_due(struct shard *shard, struct event_writer *writer, struct link *due) {
    struct event_order_item **items = writer->queue.items;
    if (writer->is_unsorted)
        qsort((void *)(items + writer->first), writer->queue.count - writer->first, sizeof *items,
              event_compare);
    writer->is_unsorted = false;
    for (; writer->first < writer->queue.count; writer->first++) {
        struct event_order_item *item = items[writer->first];
        bool is_settled = item->rank.cause.position <= writer->settled;
        if (!is_settled)
            event_ask(shard, writer, item->rank.cause);
        if (!is_settled || item->follows_key)
            break;
        link_push_back(due, &item->link);
    }
    if (writer->first >= writer->queue.count - writer->first) {
        DYNARRAY_DROP_FRONT(&writer->queue, writer->first);
        writer->first = 0;
    }
    if (writer->queue.count != 0 || writer->is_asking) /* I2: it is still needed */
        return;
    hashtable_remove(&shard->event_order->writers, &writer->node);
    DYNARRAY_DEINIT(&writer->queue);
    mem_free(writer);
}

/* Takes the first event of a key out of its chain, and adds those to `due` that were waiting only for it. */
static void event_leave_chain(struct shard *shard, struct event_order_item *item, struct link *due) {
    struct event_order_item *next = item->next_of_key;
    if (next == NULL) {
        if (item->rank.key_id != 0)
            hashtable_remove(&shard->event_order->keys, &item->node);
        return;
    }
    next->follows_key = false;
    if (next->rank.cause.conn_id == 0)
        link_push_back(due, &next->link);
    else
        event_take_due(shard, event_find_writer(shard->event_order, next->rank.cause.conn_id), due);
}

/* Delivers the events in `due`, and those that were waiting for them. */
static void event_deliver_due(struct shard *shard, struct link *due) {
    struct event_order *order = shard->event_order;
    while (!link_is_empty(due)) {
        struct event_order_item *item = LINK_POP(struct event_order_item, due, link);
        event_leave_chain(shard, item, due);
        item->deliver(shard, item);
    }
    if (order->writers.count != 0)
        return;
    dcheck(order->keys.count == 0); /* I1: no circle */
    hashtable_deinit(&order->writers);
    hashtable_deinit(&order->keys);
}

/* All events of the writer's commands before `position` have arrived. May free it. */
static void event_settle(struct shard *shard, struct event_writer *writer, uint64_t position) {
    struct link due;
    link_init_head(&due);
    writer->settled = MAX_OF(writer->settled, position);
    event_take_due(shard, writer, &due);
    event_deliver_due(shard, &due);
}

static void event_on_answer(struct shard *shard, struct message *message) {
    struct event_writer *writer = CONTAINER_OF(message, struct event_writer, question.message);
    writer->is_asking = false;
    event_settle(shard, writer, writer->question.watch.position);
}

static void event_on_conn_ended(struct shard *shard, const void *conn_id, [[maybe_unused]] void *result) {
    struct event_writer *writer = event_find_writer(shard->event_order, *(const uint64_t *)conn_id);
    if (writer != NULL)
        event_settle(shard, writer, UINT64_MAX);
}

void event_order_end_conn(struct shard *shard, const struct conn *conn) {
    static const struct scatter_gather_ops ops = {.collect = event_on_conn_ended, .free_input = mem_free};
    if (!event_order_is_observed(shard) || atomic_load(&shard->server->is_stopping))
        return;
    uint64_t *conn_id = mem_alloc_uncounted(sizeof *conn_id);
    *conn_id = conn->id;
    scatter_gather_start_silent(shard, &ops, conn_id);
}

void event_order_flush(struct shard *shard) {
    const struct hashtable *writers = &shard->event_order->writers;
    struct link due;
    link_init_head(&due);
    for (struct hashtable_node *node = hashtable_first(writers); node; node = hashtable_next(writers, node)) {
        struct event_writer *writer = CONTAINER_OF(node, struct event_writer, node);
        for (size_t i = writer->first; i < writer->queue.count; i++)
            writer->settled = MAX_OF(writer->settled, writer->queue.items[i]->rank.cause.position);
        if (writer->is_asking) /* so it is not freed; the first event of any other waits for its key (I2) */
            event_take_due(shard, writer, &due);
    }
    event_deliver_due(shard, &due);
}

static void event_join_chain(struct event_order *order, struct event_order_item *item) {
    struct event_order_item *last = event_find_last_of_key(order, item->rank.key_id);
    if (last != NULL) {
        hashtable_remove(&order->keys, &last->node);
        last->next_of_key = item;
        item->follows_key = true;
    }
    item->node.hash = item->rank.key_id;
    hashtable_add(&order->keys, &item->node);
}

static struct event_writer *event_get_writer(struct event_order *order, uint64_t conn_id) {
    struct event_writer *writer = event_find_writer(order, conn_id);
    if (writer != NULL)
        return writer;
    writer = mem_zalloc_uncounted(sizeof *writer);
    writer->node.hash = conn_id;
    hashtable_add(&order->writers, &writer->node);
    return writer;
}

void event_order_add(struct shard *shard, struct event_order_item *item) {
    struct event_order *order = shard->event_order;
    struct push_cause cause = item->rank.cause;
    item->arrival = order->arrivals++;
    if (item->rank.key_id != 0)
        event_join_chain(order, item);
    if (cause.conn_id == 0)
        return;
    struct event_writer *writer = event_get_writer(order, cause.conn_id);
    if (writer->queue.count != 0 && DYNARRAY_LAST(&writer->queue)->rank.cause.position > cause.position)
        writer->is_unsorted = true;
    DYNARRAY_PUSH(&writer->queue, item);
    if (item->rank.is_pipelined)
        event_ask(shard, writer, cause);
    else
        writer->settled = MAX_OF(writer->settled, cause.position);
}
