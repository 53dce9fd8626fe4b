/* embargo.c: one embargo for the messages of each iteration or visit, with one question for each run of them that a
 * connection has caused.
 *
 *   I1  Embargoes are lifted in order, so a subscriber's output is withheld from its oldest mark on.
 *   I2  A question belongs to the coordinator from being sent until it returns.
 *   I3  An answer waits only for replies to arrive and for writes to be stored. Neither waits for any output, so there
 *       is no deadlock with the replies that wait for the receipts.
 *   I4  An embargo keeps a receipt, so receipt_drain also waits for it. None is imposed during a shutdown.
 *
 * A coordinator does not look for the writes of one connection, but waits for all whose replies it holds. The questions
 * that arrive meanwhile share the next such wait, so its work per shard is not repeated for each. */
#include "shards/pubsub/embargo.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "net/conn_withhold.h"
#include "shards/pubsub/receipt.h"
#include "shards/request/commit/commit.h"
#include "shards/runtime/message.h"
#include "shards/runtime/server.h"

struct embargo {
    struct link link;
    uint64_t number;
    size_t unanswered;
    struct DYNARRAY(struct embargo_write) writes; /* that may not be stored yet */
    struct DYNARRAY(struct receipt *) receipts;
    void (*on_lifted)(struct shard *shard, uint64_t number); /* NULL unless it withholds the bus */
};

struct embargo_question {
    struct message message;
    struct link link;
    struct push_cause cause; /* the last of the run */
    unsigned origin;
    struct embargo *embargo; /* for the origin only */
};

/* Where the first message under an embargo begins in a subscriber's output. */
struct embargo_mark {
    uint64_t number;
    uint64_t offset;
};

struct embargo_client {
    struct hashtable_node node;
    struct DYNARRAY(struct embargo_mark) marks; /* oldest first; never empty */
};

static void embargo_run(struct shard *shard, struct reply_watch *watch);

void embargo_init(struct embargoes *embargoes) {
    embargoes->due.on_reached = embargo_run; /* a watch of no connection is reached at the next poll */
    link_init_head(&embargoes->imposed);
    link_init_head(&embargoes->unsent);
    link_init_head(&embargoes->unreplied);
    link_init_head(&embargoes->replied);
    link_init_head(&embargoes->storing);
}

void embargo_deinit(struct embargoes *embargoes) {
    DYNARRAY_DEINIT(&embargoes->awaited);
    hashtable_deinit(&embargoes->clients);
}

static void embargo_schedule(struct shard *shard) {
    struct embargoes *embargoes = &shard->receipts->embargoes;
    if (!embargoes->is_due)
        reply_watch_start(shard, &embargoes->due);
    embargoes->is_due = true;
}

/* Takes the question to shard `to`, where `run` gets it. */
static void embargo_pass(struct shard *shard, unsigned to, struct embargo_question *question,
                         void (*run)(struct shard *shard, struct message *message)) {
    question->message.run = run;
    if (to == shard->index)
        run(shard, &question->message);
    else
        shard_send(shard, to, &question->message);
}

/* ---- on the coordinator ---- */

static void embargo_on_question(struct shard *shard, struct message *message) {
    link_push_back(&shard->receipts->embargoes.unreplied,
                   &CONTAINER_OF(message, struct embargo_question, message)->link);
    embargo_schedule(shard);
}

static void embargo_on_answer(struct shard *shard, struct message *message) {
    struct embargo_question *question = CONTAINER_OF(message, struct embargo_question, message);
    question->embargo->unanswered--;
    mem_free(question);
    embargo_schedule(shard);
}

/* True once the replies up to that of `cause` have arrived. A blocked command has none to wait for (I3), and a command
 * that has shared the position of the one before has left its own unused. */
static bool embargo_has_replies(const struct shard *shard, struct push_cause cause) {
    const struct conn *conn = shard_find_any_conn(shard, cause.conn_id);
    if (conn == NULL)
        return true;
    uint64_t end = MIN_OF(cause.position + 1, conn->order.next - (conn->blocked_client != NULL));
    for (; end > conn->order.head; end--)
        if (!reply_order_is_filled(&conn->order, end - 1))
            return false;
    return true;
}

/* Sets `awaited` to the writes for which the shard holds replies. */
static void embargo_await_writes(struct shard *shard) {
    const struct pending_replies *pending = shard->pending_replies;
    for (unsigned i = 0; i < shard->server->shard_count && pending_replies_count(pending) != 0; i++) {
        uint64_t lsn = pending_replies_find_unstored(pending, i);
        if (lsn == 0 || commit_is_stored(shard, i, lsn))
            continue;
        DYNARRAY_PUSH(&shard->receipts->embargoes.awaited, (struct embargo_write){i, lsn});
        if (lsn & LSN_IS_REPLICATED) /* the notice for that reply comes only with the acknowledgements */
            commit_request_notice(shard, i, lsn);
    }
}

static bool embargo_are_writes_stored(struct shard *shard) {
    struct embargoes *embargoes = &shard->receipts->embargoes;
    if (pending_replies_count(shard->pending_replies) == 0) /* the replies may have failed instead */
        embargoes->awaited.count = 0;
    for (; embargoes->awaited.count != 0; embargoes->awaited.count--) {
        struct embargo_write write = DYNARRAY_LAST(&embargoes->awaited);
        if (!commit_is_stored(shard, write.shard, write.lsn))
            return false;
    }
    return true;
}

static void embargo_answer(struct shard *shard) {
    struct embargoes *embargoes = &shard->receipts->embargoes;
    LINK_FOR_EACH_SAFE (struct embargo_question, question, &embargoes->unreplied, link) {
        if (!embargo_has_replies(shard, question->cause))
            continue;
        link_remove(&question->link);
        link_push_back(&embargoes->replied, &question->link);
    }
    while (embargo_are_writes_stored(shard)) {
        LINK_POP_EACH (struct embargo_question, question, &embargoes->storing, link)
            embargo_pass(shard, question->origin, question, embargo_on_answer);
        if (link_is_empty(&embargoes->replied))
            return;
        link_move_all(&embargoes->storing, &embargoes->replied);
        embargo_await_writes(shard);
    }
}

/* ---- on the subscribers' shard ---- */

static struct embargo *embargo_get_open(struct shard *shard) {
    struct embargoes *embargoes = &shard->receipts->embargoes;
    if (embargoes->open == NULL) {
        embargoes->open = mem_zalloc_uncounted(sizeof *embargoes->open);
        embargoes->open->number = ++embargoes->number;
        link_push_back(&embargoes->imposed, &embargoes->open->link);
        embargo_schedule(shard);
    }
    return embargoes->open;
}

static void embargo_add_question(struct shard *shard, struct embargo *embargo, struct push_cause cause) {
    struct link *unsent = &shard->receipts->embargoes.unsent;
    struct embargo_question *last =
        link_is_empty(unsent) ? NULL : CONTAINER_OF(unsent->prev, struct embargo_question, link);
    if (last != NULL && last->cause.conn_id == cause.conn_id) {
        last->cause.position = MAX_OF(last->cause.position, cause.position);
        return;
    }
    struct embargo_question *question = mem_alloc_uncounted(sizeof *question);
    *question = (struct embargo_question){.cause = cause, .origin = shard->index, .embargo = embargo};
    link_push_back(unsent, &question->link);
    embargo->unanswered++;
}

static void embargo_add_mark(struct embargoes *embargoes, struct conn *subscriber) {
    struct hashtable_node *node = hashtable_find(&embargoes->clients, subscriber->id);
    struct embargo_client *client = node != NULL ? CONTAINER_OF(node, struct embargo_client, node) : NULL;
    if (client != NULL && DYNARRAY_LAST(&client->marks).number == embargoes->number)
        return;
    struct embargo_mark mark = {embargoes->number, conn_output_offset(subscriber)};
    if (client == NULL) {
        client = mem_zalloc_uncounted(sizeof *client);
        client->node.hash = subscriber->id;
        hashtable_add(&embargoes->clients, &client->node);
        conn_withhold_output(subscriber, mark.offset);
    }
    DYNARRAY_PUSH(&client->marks, mark);
}

static void embargo_add_write(struct embargo *embargo, struct embargo_write write) {
    struct embargo_write *last = embargo->writes.count != 0 ? &DYNARRAY_LAST(&embargo->writes) : NULL;
    if (last != NULL && last->shard == write.shard)
        last->lsn = MAX_OF(last->lsn, write.lsn);
    else
        DYNARRAY_PUSH(&embargo->writes, write);
}

static bool embargo_may_impose(const struct shard *shard) {
    return commit_has_store(shard->commit) && !shard->engine.is_replica &&
           !atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed);
}

struct embargo_write embargo_name_write(struct shard *shard) {
    return embargo_may_impose(shard) ? (struct embargo_write){shard->index, commit_name_effects(shard)}
                                     : (struct embargo_write){};
}

void embargo_impose(struct shard *shard, struct conn *subscriber, struct embargo_subject subject) {
    /* The message follows the reply of the subscriber's own command, which waits for the same writes. */
    bool is_own = subject.command.conn_id == subscriber->id || subscriber->order.is_holding;
    bool has_command = subject.command.conn_id != 0 && !is_own;
    if ((!has_command && subject.write.lsn == 0) || !embargo_may_impose(shard))
        return;
    struct embargo *embargo = embargo_get_open(shard);
    if (has_command)
        embargo_add_question(shard, embargo, subject.command);
    if (subject.write.lsn != 0)
        embargo_add_write(embargo, subject.write);
    embargo_add_mark(&shard->receipts->embargoes, subscriber);
}

uint64_t embargo_impose_on_bus(struct shard *shard, struct push_cause cause,
                               void (*on_lifted)(struct shard *shard, uint64_t number)) {
    if (cause.conn_id == 0 || !embargo_may_impose(shard))
        return 0;
    struct embargo *embargo = embargo_get_open(shard);
    embargo->on_lifted = on_lifted;
    embargo_add_question(shard, embargo, cause);
    receipt_sign(shard, receipt_issue(shard, cause)); /* I4 */
    return embargo->number;
}

void embargo_keep(struct shard *shard, struct receipt *receipt) {
    struct embargo *last = CONTAINER_OF(shard->receipts->embargoes.imposed.prev, struct embargo, link);
    if (last->receipts.count != 0 && DYNARRAY_LAST(&last->receipts) == receipt)
        receipt_release(shard, receipt);
    else
        DYNARRAY_PUSH(&last->receipts, receipt);
}

struct embargo_lifting {
    struct shard *shard;
    uint64_t number; /* of the last embargo that is lifted */
};

/* Lets a client's output go up to its first mark that remains (I1). Frees it, and returns true, if none does. */
static bool embargo_lift_client(void *ctx, struct hashtable_node *node) {
    const struct embargo_lifting *lifting = ctx;
    struct embargo_client *client = CONTAINER_OF(node, struct embargo_client, node);
    size_t lifted = 0;
    while (lifted < client->marks.count && client->marks.items[lifted].number <= lifting->number)
        lifted++;
    if (lifted == 0)
        return false;
    DYNARRAY_DROP_FRONT(&client->marks, lifted);
    bool is_free = client->marks.count == 0;
    struct conn *conn = shard_find_conn(lifting->shard, node->hash);
    if (conn != NULL)
        conn_withhold_output(conn, is_free ? CONN_WITHHOLD_NONE : client->marks.items[0].offset);
    if (is_free) {
        DYNARRAY_DEINIT(&client->marks);
        mem_free(client);
    }
    return is_free;
}

void embargo_give_up_writes(struct shard *shard) {
    LINK_FOR_EACH (struct embargo, embargo, &shard->receipts->embargoes.imposed, link)
        embargo->writes.count = 0;
}

static bool embargo_is_over(const struct shard *shard, struct embargo *embargo) {
    for (; embargo->writes.count != 0; embargo->writes.count--) {
        struct embargo_write write = DYNARRAY_LAST(&embargo->writes);
        if (!commit_is_stored(shard, write.shard, write.lsn) && embargo_may_impose(shard))
            return false;
    }
    return embargo->unanswered == 0;
}

static void embargo_lift(struct shard *shard) {
    struct embargoes *embargoes = &shard->receipts->embargoes;
    struct embargo_lifting lifting = {.shard = shard};
    LINK_FOR_EACH_SAFE (struct embargo, embargo, &embargoes->imposed, link) {
        if (!embargo_is_over(shard, embargo))
            break;
        lifting.number = embargo->number;
        link_remove(&embargo->link);
        for (size_t i = 0; i < embargo->receipts.count; i++)
            receipt_sign_lifted(shard, embargo->receipts.items[i]);
        if (embargo->on_lifted != NULL)
            embargo->on_lifted(shard, embargo->number);
        DYNARRAY_DEINIT(&embargo->writes);
        DYNARRAY_DEINIT(&embargo->receipts);
        mem_free(embargo);
    }
    if (lifting.number != 0)
        hashtable_remove_if(&embargoes->clients, embargo_lift_client, &lifting);
    if (embargoes->clients.count == 0)
        hashtable_deinit(&embargoes->clients);
}

/* ---- at the end of each iteration and visit, while there is work ---- */

static void embargo_run(struct shard *shard, [[maybe_unused]] struct reply_watch *watch) {
    struct embargoes *embargoes = &shard->receipts->embargoes;
    for (size_t i = 0; embargoes->open != NULL && i < embargoes->open->writes.count; i++) {
        struct embargo_write write = embargoes->open->writes.items[i];
        if (!commit_is_stored(shard, write.shard, write.lsn))
            commit_request_notice(shard, write.shard, write.lsn);
    }
    embargoes->open = NULL;
    LINK_POP_EACH (struct embargo_question, question, &embargoes->unsent, link)
        embargo_pass(shard, question->cause.coordinator, question, embargo_on_question);
    embargo_answer(shard);
    embargo_lift(shard);
    embargoes->is_due = false;
    if (!link_is_empty(&embargoes->unreplied) || !link_is_empty(&embargoes->storing) ||
        embargo_is_any(embargoes))
        embargo_schedule(shard);
}
