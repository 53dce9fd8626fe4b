/* definitions_exchange.c: one call for each member. The status of a call outlasts its exchange, so that a job can avoid
 * waiting twice for a silent node. */
#include "shards/search/definitions/definitions_exchange.h"

#include "core/base/mem.h"
#include "shards/request/slots/slots.h"

enum {
    REPLY_BYTES_MAX = 2 * SEARCH_DEFINITIONS_BYTES_MAX, /* more than any image */
    SLOTLESS_SILENCE_MS = 1000, /* how long a job waits for a silent node that it does not need */
    RUNNING_CALLS_MAX = 8,      /* per shard, node and pool */
};

static void on_member_end([[maybe_unused]] struct shard *shard, struct node_call *call) {
    struct definitions_member *m = CONTAINER_OF(call, struct definitions_member, call);
    struct definitions_exchange *exchange = m->exchange;
    struct definitions_report report = m->report;
    if (call->status == NODE_CALL_ANSWERED && node_call_error(call).len == 0) {
        bool is_report = exchange->expected == DEFINITIONS_REPLY_REPORT;
        if (is_report ? !definitions_read_report(buf_bytes(&call->reply), &report, &m->payload)
                      : call->reply.ptr[0] != (char)exchange->expected)
            call->status = NODE_CALL_INVALID;
        else if (is_report && report.node != definitions_hash_id(&call->node))
            call->status = NODE_CALL_UNREACHABLE; /* another node has its address now */
        else
            m->report = report;
        m->has_replied = call->status == NODE_CALL_ANSWERED;
    }
    if (--exchange->pending == 0)
        exchange->on_end(exchange);
}

void definitions_exchange_deinit(struct definitions_exchange *exchange) {
    for (unsigned i = 0; i < exchange->member_count; i++)
        node_call_deinit(&exchange->members[i].call);
    mem_free(exchange->members);
}

static void refresh_members(struct definitions_exchange *exchange, const struct cluster_view *view) {
    uint64_t hash = definitions_hash_members(view);
    if (exchange->members != NULL && hash == exchange->members_hash)
        return;
    definitions_exchange_deinit(exchange);
    exchange->members_hash = hash;
    exchange->leader = definitions_leader(view);
    exchange->member_count = view->node_count;
    exchange->members = mem_alloc(view->node_count * sizeof *exchange->members);
    for (unsigned i = 0; i < view->node_count; i++) {
        bool is_needed = i == CLUSTER_VIEW_MYSELF || view->nodes[i].has_slots;
        exchange->members[i] =
            (struct definitions_member){.exchange = exchange,
                                        .call = {.node = view->nodes[i],
                                                 .reply_bytes_max = REPLY_BYTES_MAX,
                                                 .silence_ms = is_needed ? 0 : SLOTLESS_SILENCE_MS,
                                                 .running_max = RUNNING_CALLS_MAX,
                                                 .on_end = on_member_end,
                                                 .status = NODE_CALL_UNREACHABLE}};
    }
}

void definitions_exchange_refresh(struct definitions_exchange *exchange) {
    const struct cluster_view *view = slots_view(exchange->shard);
    refresh_members(exchange, view);
    DEFINITIONS_EACH(m, exchange) {
        m->slot_count = 0;
    }
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        if (view->owner[slot] != CLUSTER_VIEW_NONE)
            exchange->members[view->owner[slot]].slot_count++;
}

void definitions_exchange_begin(struct definitions_exchange *exchange, enum definitions_reply expected) {
    must(exchange->pending == 0);
    exchange->expected = expected;
    DEFINITIONS_EACH(m, exchange) {
        node_call_deinit(&m->call);
        m->is_asked = m->has_replied = false;
    }
}

void definitions_exchange_ask(struct definitions_member *member, int64_t delay_ms) {
    member->is_asked = true;
    member->exchange->pending++;
    member->call.delay_ms = delay_ms;
    node_call_start(member->exchange->shard, &member->call);
}

void definitions_exchange_put_error(const struct definitions_member *member, struct buf *why) {
    struct node_call call = member->call;
    if (call.status == NODE_CALL_ANSWERED && node_call_error(&call).len != 0) {
        buf_put_bytes(why, node_call_error(&call));
        return;
    }
    if (call.status == NODE_CALL_ANSWERED) /* the node's error was in an earlier exchange */
        call.status = NODE_CALL_UNREACHABLE;
    node_call_put_failure(&call, why);
}
