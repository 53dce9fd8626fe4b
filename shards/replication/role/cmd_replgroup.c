/* cmd_replgroup.c: REPLGROUP, an operator's commands for a group under min-replicas-to-ack.
 * On shard 0.
 *
 * A node that has left its group keeps its data until it next syncs. It is a new node from then on, like one that
 * has been in another group. A node that has been removed must not be promoted while its old primary exists, because
 * that primary could take over again without it. */
#include "core/handlers/cmd.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/role/repl_acceptor.h"
#include "shards/replication/role/repl_role.h"

/* Returns the acceptor, or replies with an error and returns NULL. */
static struct acceptor *find_acceptor(struct exec *x) {
    struct shard *shard = x->host;
    struct acceptor *w = repl_acceptor__refresh(shard);
    if (w == NULL || (shard->server->repl.role->state != REPL_ROLE_STEADY && acceptor_source(w)->port == 0) ||
        shard->server->repl.history->is_stopped)
        resp_errorf(x->out, "ERR This node is loading, changing its role or shutting down. Try again later");
    else
        return w;
    return NULL;
}

/* Replies to a change, and logs it if it was made. Returns true if it was. */
static bool report_change(struct exec *x, const char *error, const char *effect) {
    struct shard *shard = x->host;
    if (error != NULL) {
        resp_errorf(x->out, "ERR %s", error);
        return false;
    }
    logger_log(&shard->server->logger, LOGLEVEL_WARNING, "REPLGROUP: %s", effect);
    repl_acceptor__report_superseded(shard);
    resp_ok(x->out);
    return true;
}

/* REPLGROUP ACCEPT-DATA. Restored files may still name the old replication ID, so no replica may continue from it. */
void cmd_replgroup_accept_data(struct exec *x) {
    struct shard *shard = x->host;
    struct acceptor *w = find_acceptor(x);
    if (w == NULL)
        return;
    shard->server->repl.role->acceptor.empty_until_ms = 0; /* it no longer makes way */
    if (!report_change(x, acceptor_accept_data(w), "this node's data replaces that of its replicas"))
        return;
    repl_role__renew_id(shard);
    shard->server->repl.history->previous_id_end = -1;
}

/* REPLGROUP REMOVE member */
void cmd_replgroup_remove(struct exec *x) {
    struct acceptor *w = find_acceptor(x);
    if (w != NULL)
        report_change(x, acceptor_remove(w, x->argv[2]), "removing an absent member");
}

/* REPLGROUP LEAVE */
void cmd_replgroup_leave(struct exec *x) {
    struct acceptor *w = find_acceptor(x);
    if (w != NULL)
        report_change(x, acceptor_leave(w), "this node has left its group");
}

static const char *describe_link(const struct exec *x, const struct acceptor *w, unsigned index) {
    if (acceptor_view(w)->members[index] == acceptor_view(w)->id)
        return "self";
    if (x->engine->is_replica)
        return "unknown";
    return acceptor_is_present(w, index) ? "up" : "down";
}

/* REPLGROUP MEMBERS */
void cmd_replgroup_members(struct exec *x) {
    const struct acceptor *w = find_acceptor(x);
    if (w == NULL)
        return;
    const struct acceptor_record *record = acceptor_view(w);
    struct buf address = {0};
    resp_array(x->out, record->count);
    for (unsigned i = 0; i < record->count; i++) {
        char id[NUM_INT_TEXT_MAX];
        address.len = 0;
        acceptor_address_put(&record->addresses[i], &address);
        resp_map(x->out, 4);
        resp_pair(x->out, "id", bytes_of(id, num_from_uint(id, record->members[i])));
        resp_pair(x->out, "address", address.len != 0 ? buf_bytes(&address) : BYTES_LIT(""));
        resp_pair(x->out, "state", bytes_cstr(i < record->settled ? "settled" : "pending"));
        resp_pair(x->out, "link", bytes_cstr(describe_link(x, w, i)));
    }
    buf_deinit(&address);
}

/* REPLGROUP HELP */
void cmd_replgroup_help(struct exec *x) {
    static const char *const lines[] = {
        "ACCEPT-DATA",
        "    Make this primary's data that of its group, as after a restore. The replicas copy it,",
        "    and lose the writes that it lacks.",
        "LEAVE",
        "    Forget this node's group and its promises, but keep the data.",
        "MEMBERS",
        "    List the members of the group, as this node knows them.",
        "REMOVE <host:port>|<id>",
        "    Make this primary remove a member that is gone for good.",
    };
    cmd_reply_help(x, "REPLGROUP", lines, COUNT_OF(lines));
}
