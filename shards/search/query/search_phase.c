/* search_phase.c: one call for each redirect.
 *
 * Two nodes may redirect a slot to each other until gossip has reached both, and a node redirects a slot to itself
 * during a handoff. So from the third redirect on, each waits a little longer, and after about two seconds the query
 * fails.
 *
 * A primary that stops hands its slots over, and may exit before this node has heard of that. So if a call fails, the
 * current owner of its slots is asked, for about one second.
 *
 * The initiator's timeout, dialect, scorer, shortest prefix and row limits apply everywhere, and memory limits on both
 * nodes. A replica passes queries on to the primaries, unless its own is the only one. A slot that cannot be asked
 * fails the query even under `cluster-require-full-coverage no`. Nodes that have only just met do not yet share the
 * internal secret, which gives TRYAGAIN with WRONGPASS. A node that does not even answer PING is given up after
 * SILENCE_MS_MIN or the query's timeout, whichever is longer, and at the latest after cluster-node-timeout.
 *
 * A shard runs at most maxclients / (4 x shards x nodes) queries on another node at once, and one user half of those.
 * The connections use TLS with tls-cluster or tls-replication. They appear in CLIENT LIST as the user `default`, and
 * their commands count in cmdstat_cluster. Some may exceed maxclients, so in a cluster a client beyond that limit gets
 * its error only at its first command, or after a second or two.
 *
 *   I1  No slot is in two calls at once (search_message_parse_response), which also limits their number.
 *   I2  A call skips all keys that were listed on the way to it.
 *   I3  `bytes` covers the requests, the replies and the results.
 *   I4  A failed phase waits for its calls, which end with their reply or at the next tick. Otherwise a pipeline of
 *       failing queries would have hundreds of connections, and as many running queries on each other node.
 *
 * Each node returns the documents of its rows at once, because a further phase that loads only those of the reply costs
 * more in calls than it saves.
 *
 * A query costs each shard two messages and each other primary one call, and twice that with scores. A node keeps
 * nothing between the two phases. There, a call is an ordinary command: it passes the gate, takes turns and waits for
 * commits. A shard may always run four calls to a node, and further ones than its share wait for their turn. A
 * connection is closed after ten idle seconds. */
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

struct phase_call {
    struct node_call call;
    struct link link;
    struct search_phase *phase;
    struct buf ranges, skipped;
    unsigned hops;                     /* the redirects that have led here, apart from the initiator's own */
    size_t request_bytes, reply_bytes; /* this call's share of phase->bytes */
};

static void free_call(struct phase_call *own) {
    own->phase->bytes -= own->request_bytes + own->reply_bytes;
    link_remove(&own->link);
    node_call_deinit(&own->call);
    buf_deinit(&own->ranges);
    buf_deinit(&own->skipped);
    mem_free(own);
}

struct search_phase *search_phase_new(const struct shard *shard, const struct search_input *input) {
    struct search_phase *phase = mem_zalloc_uncounted(sizeof *phase);
    phase->input = input;
    link_init_head(&phase->calls);
    search_access_put_user(&input->access, shard, &phase->user);
    return phase;
}

void search_phase_free(const struct shard *shard, struct search_phase *phase) {
    LINK_FOR_EACH_SAFE (struct phase_call, own, &phase->calls, link)
        free_call(own);
    for (size_t i = 0; i < phase->results.count; i++)
        buf_deinit(&phase->results.items[i]);
    if (phase->statistics != NULL)
        search_statistics_free(phase->statistics);
    (void)search_shared_count(shard, &phase->counted_bytes, 0);
    DYNARRAY_DEINIT(&phase->results);
    buf_deinit(&phase->why);
    buf_deinit(&phase->user);
    mem_free(phase);
}

/* ---- asking ---- */

static void on_call_end(struct shard *shard, struct node_call *call);

static bool is_call_wanted(struct shard *shard, struct node_call *call, size_t reply_bytes) {
    struct phase_call *own = CONTAINER_OF(call, struct phase_call, call);
    struct search_phase *phase = own->phase;
    phase->bytes += reply_bytes - own->reply_bytes; /* I3 */
    own->reply_bytes = reply_bytes;
    call->silence_ms = phase->timeout_ms != 0 ? MAX_OF(phase->timeout_ms, SILENCE_MS_MIN) : 0;
    return phase->why.len == 0 && search_check_time(shard, phase->input, 0, 0, &phase->why) &&
           search_check_memory(shard, &phase->counted_bytes, phase->bytes, &phase->why);
}

static void put_request(struct phase_call *own, bool is_asking) {
    const struct search_phase *phase = own->phase;
    const struct request *r = phase->input->request;
    struct search_subquery subquery = {
        .assignment = {buf_bytes(&own->ranges), is_asking, buf_bytes(&own->skipped)},
        .user = buf_bytes(&phase->user),
        .patterns = buf_bytes(&phase->input->access.own),
        .limits = phase->input->limits,
        .statistics = buf_bytes(&phase->input->exported_statistics),
    };
    struct buf packed = {0};
    struct resp_out out;
    search_message_put_subquery(&packed, &subquery);
    resp_out_init(&out, &own->call.request, 2);
    resp_array(&out, SEARCH_SUBQUERY_ARGS + (size_t)r->argc);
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

/* `from` is the call whose response has the redirect, or NULL for one of the initiator. */
static void start_call(struct shard *shard, struct search_phase *phase, const struct phase_call *from,
                       const struct search_redirect *redirect, struct bytes listed) {
    const struct cluster_view_node *node = find_node(slots_view(shard), redirect->node_id);
    unsigned hops = from != NULL ? from->hops + 1 : 0;
    if (node == NULL || hops > HOPS_MAX) {
        buf_printf(&phase->why,
                   "TRYAGAIN Hash slot %u cannot be asked while it changes its node; if this lasts, check "
                   "the cluster for open slots",
                   first_slot(redirect->ranges));
        return;
    }
    if (listed.len + (from != NULL ? from->skipped.len : 0) > SEARCH_LISTED_BYTES_MAX) {
        BUF_PUT_LIT(&phase->why, SEARCH_ERROR_LISTED);
        return;
    }
    struct phase_call *own = mem_alloc_uncounted(sizeof *own);
    *own = (struct phase_call){
        .call = {.node = *node,
                 .reply_bytes_max = SIZE_MAX, /* is_wanted applies the limits */
                 .reserved_bytes_max = phase->input->limits.bytes_max,
                 .running_max = running_calls_max(shard),
                 .user = phase->input->access.version.id,
                 .delay_ms = hops > UNDELAYED_HOPS ? hops - UNDELAYED_HOPS : phase->delay_ms,
                 .is_wanted = is_call_wanted,
                 .on_end = on_call_end},
        .phase = phase,
        .hops = hops,
    };
    buf_put_bytes(&own->ranges, redirect->ranges);
    if (from != NULL) /* I2 */
        buf_put_bytes(&own->skipped, buf_bytes(&from->skipped));
    if (redirect->is_asking)
        buf_put_bytes(&own->skipped, listed);
    put_request(own, redirect->is_asking);
    own->request_bytes = sizeof *own + own->call.request.len + own->skipped.len;
    phase->bytes += own->request_bytes;
    link_push_back(&phase->calls, &own->link);
    if (search_check_memory(shard, &phase->counted_bytes, phase->bytes, &phase->why))
        node_call_start(shard, &own->call);
    else
        free_call(own);
}

static void follow(struct shard *shard, struct search_phase *phase, const struct phase_call *from,
                   struct bytes redirects, struct bytes listed) {
    struct pack_reader reader = {.rest = redirects};
    for (struct search_redirect redirect;
         phase->why.len == 0 && search_message_take_redirect(&reader, &redirect);)
        start_call(shard, phase, from, &redirect, listed);
}

void search_phase_follow(struct shard *shard, struct search_phase *phase, struct bytes redirects,
                         struct bytes listed) {
    follow(shard, phase, NULL, redirects, listed);
}

/* ---- responses ---- */

void search_phase_compare(struct search_phase *phase, uint64_t fingerprint, bool is_statistics) {
    if (phase->why.len == 0 && phase->has_response &&
        (phase->fingerprint != fingerprint || phase->is_statistics != is_statistics))
        BUF_PUT_LIT(&phase->why, SEARCH_ERROR_DEFINITION);
    phase->has_response = true;
    phase->fingerprint = fingerprint;
    phase->is_statistics = is_statistics;
}

/* Borrows the content of a complete reply. It is empty unless the reply is a bulk string. */
static struct bytes bulk_content(struct bytes reply) {
    size_t at = (size_t)((const char *)memchr(reply.ptr, '\n', reply.len) - reply.ptr) + 1;
    return reply.ptr[0] == '$' && at < reply.len ? bytes_of(reply.ptr + at, reply.len - at - 2) : BYTES_NONE;
}

/* Returns false if the response is malformed. */
static bool add_response(struct shard *shard, struct phase_call *own) {
    struct search_phase *phase = own->phase;
    struct buf *reply = &own->call.reply;
    struct search_response response;
    if (!search_message_parse_response(bulk_content(buf_bytes(reply)), buf_bytes(&own->ranges),
                                       &response)) /* I1 */
        return false;
    struct search_statistics *statistics =
        response.is_statistics ? search_statistics_import(response.result) : NULL;
    if (response.is_statistics && statistics == NULL)
        return false;
    search_sum_statistics(&phase->statistics, &statistics);
    phase->longest_ns = MAX_OF(response.spent_ns, phase->longest_ns);
    phase->has_unflushed |= !response.is_flushed;
    search_phase_compare(phase, response.fingerprint, response.is_statistics);
    follow(shard, phase, own, response.redirects, response.listed);
    if (!response.is_statistics) {
        memmove(reply->ptr, response.result.ptr, response.result.len);
        reply->len = response.result.len;
        DYNARRAY_PUSH(&phase->results, *reply);
        phase->bytes += reply->cap;
        buf_init(reply);
    }
    return true;
}

/* Passes on another node's error. One that is about the query, such as a timeout, stays as a standalone server would
 * give it. One that is about the node's state names that node, because the remedy must be applied there. */
static void put_node_error(const struct phase_call *own, struct buf *why) {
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

static void take_reply(struct shard *shard, struct phase_call *own) {
    struct node_call *call = &own->call;
    if (call->status == NODE_CALL_ANSWERED && node_call_error(call).len != 0)
        put_node_error(own, &own->phase->why);
    else if (call->status == NODE_CALL_ANSWERED && !add_response(shard, own))
        call->status = NODE_CALL_INVALID;
    if (call->status != NODE_CALL_ANSWERED) {
        node_call_put_failure(call, &own->phase->why);
        buf_printf(&own->phase->why, " (hash slot %u cannot be asked)", first_slot(buf_bytes(&own->ranges)));
    }
}

/* True if a failed call has been replaced by one to the owner of its first slot, which redirects the others. */
static bool ask_again(struct shard *shard, const struct phase_call *own) {
    if (!node_call_may_pass(shard, &own->call) || own->hops >= RETRIED_HOPS_MAX)
        return false;
    const struct cluster_view *view = slots_view(shard);
    unsigned owner = view->owner[first_slot(buf_bytes(&own->ranges))];
    if (owner == CLUSTER_VIEW_NONE)
        return false;
    struct search_redirect redirect = {bytes_cstr(view->nodes[owner].id), buf_bytes(&own->ranges), false};
    start_call(shard, own->phase, own, &redirect, BYTES_NONE);
    return true;
}

static void on_call_end(struct shard *shard, struct node_call *call) {
    struct phase_call *own = CONTAINER_OF(call, struct phase_call, call);
    struct search_phase *phase = own->phase;
    if (phase->why.len == 0 && !ask_again(shard, own))
        take_reply(shard, own);
    free_call(own);
    if (search_phase_has_ended(phase) && phase->on_ended != NULL)
        phase->on_ended(shard, phase->ctx);
}
