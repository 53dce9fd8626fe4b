/* search_phase.c: one call for each referral.
 *
 * Two nodes may refer a slot to each other until gossip has reached both, and a node refers a slot to itself during a
 * hand-over. So from the third referral on, each waits a little longer, and after about two seconds the query fails.
 *
 * A primary that stops hands its slots over, and may exit before this node has heard of that. So if a call fails, the
 * current owner of its slots is asked, for about one second.
 *
 *   I1  No slot is in two calls at once (search_message_parse_answer), which also limits their number.
 *   I2  A call skips all keys that were listed on the way to it.
 *   I3  `bytes` covers the requests, the replies and the results.
 *   I4  A failed round waits for its calls, which end with their reply or at the next tick. Otherwise a pipeline of
 *       failing queries would have hundreds of connections, and as many running queries on each other node. */
#include "shards/search/query/search_phase.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/network.h"
#include "shards/cluster/rpc/node_call.h"
#include "shards/request/slots/slots.h"
#include "shards/runtime/server.h"
#include "shards/search/query/search_shared.h"

enum {
    UNDELAYED_HOPS = 2,
    HOPS_MAX = 64,
    RETRIED_HOPS_MAX = 46,
    MAXCLIENTS_DIVISOR = 4,
    RUNNING_CALLS_MIN = 4,
    SILENCE_MS_MIN = 3000, /* a query's timeout does not count waiting, so a node gets at least this long */
};

struct round_call {
    struct node_call call;
    struct link link;
    struct search_round *round;
    struct buf ranges, skipped;
    unsigned hops;                     /* the referrals that have led here, apart from the origin's own */
    size_t request_bytes, reply_bytes; /* this call's share of round->bytes */
};

static void free_call(struct round_call *own) {
    own->round->bytes -= own->request_bytes + own->reply_bytes;
    link_remove(&own->link);
    node_call_deinit(&own->call);
    buf_deinit(&own->ranges);
    buf_deinit(&own->skipped);
    mem_free(own);
}

struct search_round *search_round_new(const struct shard *shard, const struct search_input *input) {
    struct search_round *round = mem_zalloc_uncounted(sizeof *round);
    round->input = input;
    link_init_head(&round->calls);
    search_access_put_user(&input->access, shard, &round->user);
    return round;
}

void search_round_free(const struct shard *shard, struct search_round *round) {
    LINK_FOR_EACH_SAFE (struct round_call, own, &round->calls, link)
        free_call(own);
    for (size_t i = 0; i < round->results.count; i++)
        buf_deinit(&round->results.items[i]);
    if (round->statistics != NULL)
        search_statistics_free(round->statistics);
    (void)search_shared_count(shard, &round->counted_bytes, 0);
    DYNARRAY_DEINIT(&round->results);
    buf_deinit(&round->why);
    buf_deinit(&round->user);
    mem_free(round);
}

/* ---- asking ---- */

static void on_call_end(struct shard *shard, struct node_call *call);

static bool is_call_wanted(struct shard *shard, struct node_call *call, size_t reply_bytes) {
    struct round_call *own = CONTAINER_OF(call, struct round_call, call);
    struct search_round *round = own->round;
    round->bytes += reply_bytes - own->reply_bytes; /* I3 */
    own->reply_bytes = reply_bytes;
    call->silence_ms = round->timeout_ms != 0 ? MAX_OF(round->timeout_ms, SILENCE_MS_MIN) : 0;
    return round->why.len == 0 && search_check_time(shard, round->input, 0, 0, &round->why) &&
           search_check_memory(shard, &round->counted_bytes, round->bytes, &round->why);
}

static void put_request(struct round_call *own, bool is_asking) {
    const struct search_round *round = own->round;
    const struct request *r = round->input->request;
    struct search_inquiry inquiry = {
        .assignment = {buf_bytes(&own->ranges), is_asking, buf_bytes(&own->skipped)},
        .user = buf_bytes(&round->user),
        .patterns = buf_bytes(&round->input->access.own),
        .limits = round->input->limits,
        .statistics = buf_bytes(&round->input->exported_statistics),
    };
    struct buf packed = {0};
    struct resp_out out;
    search_message_put_inquiry(&packed, &inquiry);
    resp_out_init(&out, &own->call.request, 2);
    resp_array(&out, SEARCH_INQUIRY_ARGS + (size_t)r->argc);
    resp_bulk_cstr(&out, "CLUSTER");
    resp_bulk_cstr(&out, "QUERY");
    resp_bulk(&out, buf_bytes(&packed));
    resp_bulk_cstr(&out, r->command->fullname);
    for (int i = 1; i < r->argc; i++)
        resp_bulk(&out, r->argv[i]);
    buf_deinit(&packed);
}

static const struct cluster_view_node *find_node(const struct cluster_view *view, struct bytes id) {
    for (unsigned i = 0; i < view->node_count; i++)
        if (memcmp(view->nodes[i].id, id.ptr, CLUSTER_VIEW_ID_CHARS) == 0)
            return &view->nodes[i];
    return NULL;
}

static unsigned first_slot(struct bytes ranges) {
    unsigned first, last;
    must(search_message_take_range(&(struct pack_reader){.rest = ranges}, &first, &last));
    return first;
}

/* One shard's share of connections to one node. If all nodes have the same maxclients, each uses at most
 * 1/MAXCLIENTS_DIVISOR of it for the queries that it sends, and as much for those that it gets. */
static unsigned running_calls_max(const struct shard *shard) {
    unsigned total = (unsigned)config_network(shard->engine.config)->maxclients / MAXCLIENTS_DIVISOR;
    return MAX_OF(total / shard->server->shard_count / slots_view(shard)->node_count,
                  (unsigned)RUNNING_CALLS_MIN);
}

/* `from` is the call whose answer has the referral, or NULL for one of the origin. */
static void start_call(struct shard *shard, struct search_round *round, const struct round_call *from,
                       const struct search_referral *referral, struct bytes listed) {
    const struct cluster_view_node *node = find_node(slots_view(shard), referral->node_id);
    unsigned hops = from != NULL ? from->hops + 1 : 0;
    if (node == NULL || hops > HOPS_MAX) {
        buf_printf(&round->why,
                   "TRYAGAIN Hash slot %u cannot be asked while it changes its node; if this lasts, check "
                   "the cluster for open slots",
                   first_slot(referral->ranges));
        return;
    }
    if (listed.len + (from != NULL ? from->skipped.len : 0) > SEARCH_LISTED_BYTES_MAX) {
        BUF_PUT_LIT(&round->why, SEARCH_ERROR_LISTED);
        return;
    }
    struct round_call *own = mem_alloc_uncounted(sizeof *own);
    *own = (struct round_call){
        .call = {.node = *node,
                 .reply_bytes_max = SIZE_MAX, /* is_wanted applies the limits */
                 .reserved_bytes_max = round->input->limits.bytes_max,
                 .running_max = running_calls_max(shard),
                 .user = round->input->access.version.id,
                 .delay_ms = hops > UNDELAYED_HOPS ? hops - UNDELAYED_HOPS : round->delay_ms,
                 .is_wanted = is_call_wanted,
                 .on_end = on_call_end},
        .round = round,
        .hops = hops,
    };
    buf_put_bytes(&own->ranges, referral->ranges);
    if (from != NULL) /* I2 */
        buf_put_bytes(&own->skipped, buf_bytes(&from->skipped));
    if (referral->is_asking)
        buf_put_bytes(&own->skipped, listed);
    put_request(own, referral->is_asking);
    own->request_bytes = sizeof *own + own->call.request.len + own->skipped.len;
    round->bytes += own->request_bytes;
    link_push_back(&round->calls, &own->link);
    if (search_check_memory(shard, &round->counted_bytes, round->bytes, &round->why))
        node_call_start(shard, &own->call);
    else
        free_call(own);
}

static void follow(struct shard *shard, struct search_round *round, const struct round_call *from,
                   struct bytes referrals, struct bytes listed) {
    struct pack_reader reader = {.rest = referrals};
    for (struct search_referral referral;
         round->why.len == 0 && search_message_take_referral(&reader, &referral);)
        start_call(shard, round, from, &referral, listed);
}

void search_round_follow(struct shard *shard, struct search_round *round, struct bytes referrals,
                         struct bytes listed) {
    follow(shard, round, NULL, referrals, listed);
}

/* ---- answers ---- */

void search_round_compare(struct search_round *round, uint64_t fingerprint, bool is_statistics) {
    if (round->why.len == 0 && round->has_answer &&
        (round->fingerprint != fingerprint || round->is_statistics != is_statistics))
        BUF_PUT_LIT(&round->why, SEARCH_ERROR_DEFINITION);
    round->has_answer = true;
    round->fingerprint = fingerprint;
    round->is_statistics = is_statistics;
}

/* Borrows the content of a complete reply. It is empty unless the reply is a bulk string. */
static struct bytes bulk_content(struct bytes reply) {
    size_t at = (size_t)((const char *)memchr(reply.ptr, '\n', reply.len) - reply.ptr) + 1;
    return reply.ptr[0] == '$' && at < reply.len ? bytes_of(reply.ptr + at, reply.len - at - 2) : BYTES_NONE;
}

/* Returns false if the answer is malformed. */
static bool add_answer(struct shard *shard, struct round_call *own) {
    struct search_round *round = own->round;
    struct buf *reply = &own->call.reply;
    struct search_answer answer;
    if (!search_message_parse_answer(bulk_content(buf_bytes(reply)), buf_bytes(&own->ranges),
                                     &answer)) /* I1 */
        return false;
    struct search_statistics *statistics =
        answer.is_statistics ? search_statistics_import(answer.result) : NULL;
    if (answer.is_statistics && statistics == NULL)
        return false;
    search_sum_statistics(&round->statistics, &statistics);
    round->longest_ns = MAX_OF(answer.spent_ns, round->longest_ns);
    round->has_unflushed |= !answer.is_flushed;
    search_round_compare(round, answer.fingerprint, answer.is_statistics);
    follow(shard, round, own, answer.referrals, answer.listed);
    if (!answer.is_statistics) {
        memmove(reply->ptr, answer.result.ptr, answer.result.len);
        reply->len = answer.result.len;
        DYNARRAY_PUSH(&round->results, *reply);
        round->bytes += reply->cap;
        buf_init(reply);
    }
    return true;
}

/* Passes on another node's error. One that is about the query, such as a timeout, stays as a standalone server would
 * give it. One that is about the node's state names that node, because the remedy must be applied there. */
static void put_node_error(const struct round_call *own, struct buf *why) {
    static const char *const states[] = {"BUSY ",   "CLUSTERDOWN ", "LOADING ",    "MASTERDOWN ",
                                         "NOPERM ", "OOM ",         "UNCONFIRMED "};
    const struct cluster_view_node *node = &own->call.node;
    struct bytes error = node_call_error(&own->call);
    buf_put_bytes(why, error);
    for (size_t i = 0; i < COUNT_OF(states); i++)
        if (error.len >= strlen(states[i]) && memcmp(error.ptr, states[i], strlen(states[i])) == 0)
            buf_printf(why, " (from the node %s:%u; hash slot %u cannot be asked)", node->ip,
                       cluster_view_client_port(node->port, node->tls_port, false),
                       first_slot(buf_bytes(&own->ranges)));
}

static void take_reply(struct shard *shard, struct round_call *own) {
    struct node_call *call = &own->call;
    if (call->status == NODE_CALL_ANSWERED && node_call_error(call).len != 0)
        put_node_error(own, &own->round->why);
    else if (call->status == NODE_CALL_ANSWERED && !add_answer(shard, own))
        call->status = NODE_CALL_INVALID;
    if (call->status != NODE_CALL_ANSWERED) {
        node_call_put_failure(call, &own->round->why);
        buf_printf(&own->round->why, " (hash slot %u cannot be asked)", first_slot(buf_bytes(&own->ranges)));
    }
}

/* True if a failed call has been replaced by one to the owner of its first slot, which refers the others. */
static bool ask_again(struct shard *shard, const struct round_call *own) {
    if (!node_call_may_pass(shard, &own->call) || own->hops >= RETRIED_HOPS_MAX)
        return false;
    const struct cluster_view *view = slots_view(shard);
    unsigned owner = view->owner[first_slot(buf_bytes(&own->ranges))];
    if (owner == CLUSTER_VIEW_NONE)
        return false;
    struct search_referral referral = {bytes_cstr(view->nodes[owner].id), buf_bytes(&own->ranges), false};
    start_call(shard, own->round, own, &referral, BYTES_NONE);
    return true;
}

static void on_call_end(struct shard *shard, struct node_call *call) {
    struct round_call *own = CONTAINER_OF(call, struct round_call, call);
    struct search_round *round = own->round;
    if (round->why.len == 0 && !ask_again(shard, own))
        take_reply(shard, own);
    free_call(own);
    if (search_round_has_ended(round) && round->on_ended != NULL)
        round->on_ended(shard, round->ctx);
}
