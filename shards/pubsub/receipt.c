/* receipt.c: issues, signs and confirms receipts, and holds the replies that wait for them.
 *
 *   I1  `refs` is the only field of a receipt that other shards use, until the one that takes it to 0 gives the receipt
 *       back. The issuer has a reference while the receipt is open, so that happens once.
 *   I2  Receipts are confirmed in the order of their numbers, so a hold on the newest covers all.
 *   I3  A hold reaches the coordinator before the reply does, because both take the same inbox (delivery.h). In a
 *       global transaction, whose reply takes no inbox, it is applied directly.
 *   I4  A held reply also holds the later ones of its connection, so a pipeline needs one hold for each receipt.
 *
 * The LSNs of commit.h are not used for this. They would make every write of the shard pay while any client tracks a
 * key, and with an AOF every write would wait for the slowest shard that has such a client. */
#include "shards/pubsub/receipt.h"

#include "core/base/mem.h"
#include "shards/pubsub/reply_watch.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/runtime/message.h"
#include "shards/runtime/server.h"

#include <stdatomic.h>

enum { RECEIPT_HASHES_MAX = 64 }; /* a request with more keys waits for all */

struct receipt {
    struct message message; /* brings it back from another shard */
    atomic_size_t refs;
    unsigned issuer;
    bool is_back;
    uint64_t number;
    struct link link;  /* in receipts.issued */
    struct link holds; /* of struct receipt_hold, oldest first */
};

/* The issuer sends `begin` and later `end`, whose handler frees the struct. */
struct receipt_hold {
    struct message begin, end;
    struct link link;
    struct push_cause reply;
    struct conn
        *conn; /* the coordinator's field: the connection, with an in_flight reference; NULL: none is held */
};

/* Asks a shard for a final signature. */
struct receipt_forward {
    struct message message;
    struct receipt *receipt;
};

void receipt_init(struct receipts *receipts) {
    link_init_head(&receipts->issued);
    embargo_init(&receipts->embargoes);
}

static void receipt_pass_deinit(struct receipt_pass *pass) {
    for (size_t i = 0; i < pass->messages.count; i++)
        mem_free(pass->messages.items[i]);
    DYNARRAY_DEINIT(&pass->messages);
    DYNARRAY_DEINIT(&pass->signatures);
    pass->onward = (struct shard_set){};
}

void receipt_deinit(struct receipts *receipts) {
    receipt_pass_deinit(&receipts->queued);
    receipt_pass_deinit(&receipts->flushed);
    embargo_deinit(&receipts->embargoes);
    last_writes_clear(&receipts->keys);
}

void receipt_drain(struct shard *shard) {
    SHARD_WAIT_UNTIL(shard, link_is_empty(&shard->receipts->issued));
}

/* Sends a message whose handler uses no keys, so that a busy script does not delay it. */
static void receipt_send(struct shard *shard, unsigned to, struct message *message,
                         void (*run)(struct shard *shard, struct message *message)) {
    message->run = run;
    message->run_while_busy = shard_run_while_busy;
    shard_send(shard, to, message);
}

/* ---- holds ---- */

static void receipt_on_hold(struct shard *shard, struct message *message) {
    struct receipt_hold *hold = CONTAINER_OF(message, struct receipt_hold, begin);
    struct conn *conn = shard_find_conn(shard, hold->reply.conn_id);
    if (conn == NULL || !reply_order_hold(&conn->order, hold->reply.position))
        return;
    hold->conn = conn;
    conn->in_flight++;
}

static void receipt_on_hold_end([[maybe_unused]] struct shard *shard, struct message *message) {
    struct receipt_hold *hold = CONTAINER_OF(message, struct receipt_hold, end);
    if (hold->conn != NULL)
        reply_watch_end_hold(hold->conn, hold->reply.position);
    mem_free(hold);
}

/* True if the receipt's last hold is on this reply or an earlier one of its connection (I4). */
static bool receipt_is_holding(const struct receipt *receipt, struct push_cause reply) {
    if (link_is_empty(&receipt->holds))
        return false;
    const struct receipt_hold *last = CONTAINER_OF(receipt->holds.prev, struct receipt_hold, link);
    return last->reply.conn_id == reply.conn_id && last->reply.position <= reply.position;
}

static struct receipt_hold *receipt_add_hold(struct receipt *receipt, struct push_cause reply) {
    struct receipt_hold *hold = mem_alloc_uncounted(sizeof *hold);
    *hold = (struct receipt_hold){.reply = reply};
    link_push_back(&receipt->holds, &hold->link);
    return hold;
}

void receipt_hold(struct shard *shard, struct push_cause reply) {
    const struct link *issued = &shard->receipts->issued;
    if (reply.conn_id == 0 || link_is_empty(issued))
        return;
    struct receipt *newest = CONTAINER_OF(issued->prev, struct receipt, link); /* I2: it covers all */
    if (receipt_is_holding(newest, reply))
        return;
    struct receipt_hold *hold = receipt_add_hold(newest, reply);
    if (reply.coordinator == shard->index || shard_stops_all(shard)) /* I3: before the reply */
        receipt_on_hold(shard->server->shards[reply.coordinator], &hold->begin);
    else
        receipt_send(shard, reply.coordinator, &hold->begin, receipt_on_hold);
}

void receipt_hold_reply(struct shard *shard, const struct request *request) {
    if (request->to.conn != NULL && !(request->flags & REQUEST_FROM_PRIMARY))
        receipt_hold(shard, shard_cause_of(&request->to));
}

void receipt_hold_reply_now(struct shard *shard, const struct request *request) {
    const struct link *issued = &shard->receipts->issued;
    if (link_is_empty(issued))
        return;
    const struct reply_to *to = &request->to;
    struct receipt_hold *hold =
        receipt_add_hold(CONTAINER_OF(issued->prev, struct receipt, link), shard_cause_of(to));
    receipt_on_hold(shard->server->shards[to->coordinator], &hold->begin);
}

bool receipt_has_key(const struct receipts *receipts, uint64_t hash) {
    return receipts->floor > receipts->confirmed ||
           last_writes_find(&receipts->keys, hash) > receipts->confirmed;
}

static bool receipt_shows_key(struct shard *shard, const struct request *request) {
    const struct command *command = request->command;
    if (request->multi != NULL || command->group == GROUP_SCRIPTING || (command->flags & CMD_PUBSUB))
        return false;
    if (request_has_undeclared_keys(shard, request))
        return true;
    uint64_t hashes[RECEIPT_HASHES_MAX];
    unsigned count = request_key_hashes(shard, request, hashes, RECEIPT_HASHES_MAX);
    if (count > RECEIPT_HASHES_MAX)
        return true;
    for (unsigned i = 0; i < count; i++)
        if (receipt_has_key(shard->receipts, hashes[i]))
            return true;
    return false;
}

void receipt_check_reply(struct shard *shard, const struct request *request) {
    if (receipt_shows_key(shard, request))
        receipt_hold_reply(shard, request);
}

/* ---- issuing and confirming ---- */

static void receipt_end_holds(struct shard *shard, struct receipt *receipt) {
    LINK_POP_EACH (struct receipt_hold, hold, &receipt->holds, link) {
        if (hold->reply.coordinator == shard->index)
            receipt_on_hold_end(shard, &hold->end);
        else
            receipt_send(shard, hold->reply.coordinator, &hold->end, receipt_on_hold_end);
    }
}

static void receipt_on_return(struct shard *shard, struct message *message) {
    struct receipts *receipts = shard->receipts;
    CONTAINER_OF(message, struct receipt, message)->is_back = true;
    LINK_FOR_EACH_SAFE (struct receipt, oldest, &receipts->issued, link) {
        if (!oldest->is_back) /* I2: in order */
            break;
        receipts->confirmed = oldest->number;
        link_remove(&oldest->link);
        receipt_end_holds(shard, oldest);
        mem_free(oldest);
    }
    receipts->has_keys = receipts->keyed > receipts->confirmed;
    if (!receipts->has_keys)
        last_writes_clear(&receipts->keys);
}

struct receipt *receipt_retain(struct receipt *receipt) {
    if (receipt != NULL)
        atomic_fetch_add_explicit(&receipt->refs, 1, memory_order_relaxed);
    return receipt;
}

void receipt_release(struct shard *shard, struct receipt *receipt) {
    if (receipt == NULL || atomic_fetch_sub_explicit(&receipt->refs, 1, memory_order_acq_rel) != 1)
        return;
    if (receipt->issuer == shard->index)
        receipt_on_return(shard, &receipt->message);
    else
        receipt_send(shard, receipt->issuer, &receipt->message, receipt_on_return);
}

void receipt_close(struct shard *shard) {
    struct receipt *receipt = shard->receipts->open;
    if (LIKELY(receipt == NULL))
        return;
    shard_send_collected(shard); /* a batch of events has one receipt */
    shard->receipts->open = NULL;
    receipt_release(shard, receipt); /* I1: the issuer's reference */
}

static void receipt_open(struct shard *shard) {
    struct receipts *receipts = shard->receipts;
    struct receipt *receipt = mem_alloc_uncounted(sizeof *receipt);
    receipts->newest += 2;
    *receipt = (struct receipt){.refs = 1, .issuer = shard->index, .number = receipts->newest};
    link_init_head(&receipt->holds);
    link_push_back(&receipts->issued, &receipt->link);
    receipts->open = receipt;
}

struct receipt *receipt_issue(struct shard *shard, struct push_cause cause) {
    if (shard->receipts->open == NULL &&
        !atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed))
        receipt_open(shard);
    shard->receipts->issue_count++;
    receipt_hold(shard, cause);
    return receipt_retain(shard->receipts->open);
}

void receipt_note_key(struct shard *shard, uint64_t hash) {
    struct receipts *receipts = shard->receipts;
    if (receipts->open == NULL)
        return;
    receipts->has_keys = true;
    receipts->keyed = receipts->newest;
    last_writes_put(&receipts->keys, hash, receipts->newest, (uint64_t[2]){receipts->confirmed});
}

void receipt_note_all_keys(struct shard *shard) {
    struct receipts *receipts = shard->receipts;
    if (receipts->open == NULL)
        return;
    receipts->has_keys = true;
    receipts->keyed = receipts->floor = receipts->newest;
}

/* ---- signing ---- */

/* Returns the pass of this iteration, to add to it. A visitor does not send, so the shard's own thread must run. */
static struct receipt_pass *receipt_get_pass(struct shard *shard) {
    if (!shard->receipts->is_queued)
        atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
    shard->receipts->is_queued = true;
    return &shard->receipts->queued;
}

static void receipt_queue_signature(struct shard *shard, struct receipt_signature signature) {
    struct receipt_pass *pass = receipt_get_pass(shard);
    struct receipt_signature *last = pass->signatures.count != 0 ? &DYNARRAY_LAST(&pass->signatures) : NULL;
    if (last == NULL || last->receipt != signature.receipt) {
        DYNARRAY_PUSH(&pass->signatures, signature);
        return;
    }
    last->is_final &= signature.is_final;
    receipt_release(shard, signature.receipt);
}

static void receipt_add_signature(struct shard *shard, struct receipt_signature signature) {
    if (signature.receipt == NULL)
        return;
    if (UNLIKELY(embargo_is_any(&shard->receipts->embargoes))) /* the next send may leave the push behind */
        embargo_keep(shard, receipt_retain(signature.receipt));
    receipt_queue_signature(shard, signature);
}

void receipt_sign_lifted(struct shard *shard, struct receipt *receipt) {
    receipt_queue_signature(shard, (struct receipt_signature){.receipt = receipt, .is_final = true});
}

void receipt_sign(struct shard *shard, struct receipt *receipt) {
    receipt_add_signature(shard, (struct receipt_signature){.receipt = receipt});
}

void receipt_note_forwarded(struct shard *shard, unsigned to) {
    shard_set_add(&receipt_get_pass(shard)->onward, to);
}

void receipt_run_after_send(struct shard *shard, struct message *message) {
    struct receipt_pass *pass = receipt_get_pass(shard);
    DYNARRAY_PUSH(&pass->messages, message);
}

bool receipt_begin_send(struct shard *shard) {
    struct receipts *receipts = shard->receipts;
    if (LIKELY(!receipts->is_queued))
        return false;
    dcheck(!receipts->is_flushed);
    receipts->flushed = receipts->queued;
    receipts->queued = (struct receipt_pass){};
    receipts->is_queued = false;
    receipts->is_flushed = true;
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
    return true;
}

static void receipt_on_forward(struct shard *shard, struct message *message) {
    struct receipt_forward *forward = CONTAINER_OF(message, struct receipt_forward, message);
    receipt_add_signature(shard, (struct receipt_signature){.receipt = forward->receipt, .is_final = true});
    mem_free(forward);
}

/* Sends the receipt after the pushes that were passed on to these shards. */
static void receipt_forward(struct shard *shard, struct receipt *receipt, const struct shard_set *shards) {
    SHARD_SET_FOR_EACH (to, shards) {
        struct receipt_forward *forward = mem_alloc_uncounted(sizeof *forward);
        *forward =
            (struct receipt_forward){.message.run = receipt_on_forward, .receipt = receipt_retain(receipt)};
        shard_send(shard, to, &forward->message);
    }
}

void receipt_end_send(struct shard *shard) {
    if (LIKELY(!shard->receipts->is_flushed))
        return;
    struct receipt_pass *pass = &shard->receipts->flushed;
    shard->receipts->is_flushed = false;
    for (size_t i = 0; i < pass->messages.count; i++)
        pass->messages.items[i]->run(shard, pass->messages.items[i]);
    pass->messages.count = 0;
    for (size_t i = 0; i < pass->signatures.count; i++) {
        struct receipt_signature signature = pass->signatures.items[i];
        if (!signature.is_final)
            receipt_forward(shard, signature.receipt, &pass->onward);
        receipt_release(shard, signature.receipt);
    }
    receipt_pass_deinit(pass);
}
