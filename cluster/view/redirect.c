/* redirect.c: decides whether this node serves a command, or which error sends the client elsewhere.
 *
 * Normally a slot has one owner, and every other node answers MOVED. While a slot is migrated key by key, its keys are
 * divided between two nodes. The source then serves a key for as long as it exists there, and the target serves the
 * rest. Example: slot 12182 is moving from A to B. Its key {foo}1 has moved, and {foo}2 has not.
 *
 *   command                      at A, the owner     at B, after ASKING     at B otherwise, or at any other node
 *   GET {foo}2                   served              (not sent there)       MOVED 12182 A
 *   GET {foo}1                   ASK 12182 B         served                 MOVED 12182 A
 *   MGET {foo}1 {foo}2           TRYAGAIN            TRYAGAIN               MOVED 12182 A
 *
 *   I1  MOVED and ASK name a node of the view. A slot without an owner gets CLUSTERDOWN instead. */
#include "cluster/view/redirect.h"

#include "core/config/sections/cluster.h"
#include "core/resp/reply_err.h"

static enum redirect decide_while_down(const struct config *config, const struct redirect_query *q) {
    if (!(q->is_channel ? config_cluster(config)->cluster_allow_pubsubshard_when_down
                        : config_cluster(config)->cluster_allow_reads_when_down))
        return REDIRECT_DOWN;
    return q->is_write ? REDIRECT_DOWN_WRITE : REDIRECT_NONE;
}

enum redirect redirect_decide(const struct cluster_view *view, const struct config *config,
                              const struct redirect_query *q) {
    unsigned owner = view->owner[q->slot];
    if (owner == CLUSTER_VIEW_NONE)
        return REDIRECT_UNASSIGNED;
    if (q->is_cross_slot)
        return REDIRECT_CROSSSLOT;
    enum redirect down = view->is_ok ? REDIRECT_NONE : decide_while_down(config, q);
    if (down != REDIRECT_NONE)
        return down;
    bool is_migrating = owner == CLUSTER_VIEW_MYSELF && view->migrating_to[q->slot] != CLUSTER_VIEW_NONE;
    bool is_importing = view->importing_from[q->slot] != CLUSTER_VIEW_NONE;
    if (q->is_migrate && (is_migrating || is_importing))
        return REDIRECT_NONE;
    if (is_migrating && q->has_missing_key)
        return q->has_existing_key ? REDIRECT_TRYAGAIN : REDIRECT_ASK;
    if (is_importing && q->is_asking)
        return q->has_several_keys && q->has_missing_key ? REDIRECT_TRYAGAIN : REDIRECT_NONE;
    bool is_replica_read = owner == view->primary && (q->is_readonly || q->is_channel) && !q->is_write;
    return owner == CLUSTER_VIEW_MYSELF || is_replica_read ? REDIRECT_NONE : REDIRECT_MOVED;
}

static const char *endpoint_of(const struct cluster_view_node *node, const struct config *config) {
    switch (config_cluster(config)->cluster_preferred_endpoint_type) {
    case CLUSTER_ENDPOINT_IP: return node->ip;
    case CLUSTER_ENDPOINT_HOSTNAME: return node->hostname[0] ? node->hostname : "?";
    case CLUSTER_ENDPOINT_UNKNOWN: break;
    }
    return "";
}

void redirect_put_error(const struct cluster_view *view, const struct config *config, enum redirect redirect,
                        const struct redirect_query *q, struct buf *error) {
    static const struct reply_err *const texts[] = {
        [REDIRECT_TRYAGAIN] = REPLY_ERR_TRYAGAIN,
        [REDIRECT_CROSSSLOT] = REPLY_ERR_CROSSSLOT,
        [REDIRECT_UNASSIGNED] = REPLY_ERR_CLUSTERDOWN_SLOT,
        [REDIRECT_DOWN] = REPLY_ERR_CLUSTERDOWN,
        [REDIRECT_DOWN_WRITE] = REPLY_ERR_CLUSTERDOWN_READS,
    };
    must(redirect != REDIRECT_NONE);
    bool is_ask = redirect == REDIRECT_ASK;
    if (!is_ask && redirect != REDIRECT_MOVED) {
        buf_put_bytes(error, reply_err_text(texts[redirect]));
        return;
    }
    unsigned slot = q->slot;
    unsigned target = is_ask ? view->migrating_to[slot] : view->owner[slot];
    dcheck(target < view->node_count); /* I1 */
    const struct cluster_view_node *to = &view->nodes[target];
    buf_printf(error, "%s %u %s:%u", is_ask ? "ASK" : "MOVED", slot, endpoint_of(to, config),
               cluster_view_client_port(to->port, to->tls_port, q->is_tls));
}
