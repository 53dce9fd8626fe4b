/* cmd_slots.c: ASKING, READONLY, READWRITE, and the CLUSTER subcommands about keys. */
#include "core/exec/hidden_slots.h"
#include "core/handlers/cmd.h"
#include "core/keyspace/keyspace_slots.h"
#include "shards/request/port_request.h"
#include "shards/slots/slots.h"

/* These return false after replying with an error. */
static bool require_cluster(struct exec *x) {
    if (!x->engine->config->cluster_enabled)
        resp_err(x->out, REPLY_ERR_CLUSTER_OFF);
    return x->engine->config->cluster_enabled;
}

static bool require_cluster_or_port(struct exec *x) {
    return port_request_is_running(x->host) || require_cluster(x);
}

void cmd_asking(struct exec *x) {
    if (!require_cluster_or_port(x))
        return;
    if (!x->is_nested)
        x->conn->is_asking = true;
    resp_ok(x->out);
}

/* READONLY, READWRITE */
void cmd_readonly(struct exec *x) {
    bool follows_redirects = x->conn && x->conn->follows_redirects;
    if (!follows_redirects && !require_cluster_or_port(x))
        return;
    if (follows_redirects || (x->conn && x->engine->config->cluster_enabled))
        x->conn->is_readonly = x->command->id == COMMAND_READONLY;
    resp_ok(x->out);
}

/* CLUSTER KEYSLOT key. As in Valkey, it needs no cluster mode. */
void cmd_cluster_keyslot(struct exec *x) {
    resp_int(x->out, keyhash_slot(x->argv[2]));
}

/* CLUSTER COUNTKEYSINSLOT slot */
void cmd_cluster_countkeysinslot(struct exec *x) {
    int64_t slot;
    if (!require_cluster(x) || !cmd_arg_int(x, 2, &slot))
        return;
    if (slot < 0 || slot >= KEYHASH_SLOT_COUNT)
        resp_errorf(x->out, "ERR Invalid slot");
    else
        resp_int(x->out, (int64_t)hidden_slots_visible_in_slot(x->engine, (unsigned)slot));
}

struct key_listing {
    struct resp_out *out;
    size_t left;
};

static void list_key(void *ctx, struct entry *e, uint64_t hash) {
    struct key_listing *listing = ctx;
    (void)hash;
    if (listing->left == 0)
        return;
    listing->left--;
    resp_bulk(listing->out, entry_key(e));
}

/* CLUSTER GETKEYSINSLOT slot count */
void cmd_cluster_getkeysinslot(struct exec *x) {
    int64_t slot;
    int64_t wanted;
    if (!require_cluster(x) || !cmd_arg_int(x, 2, &slot) || !cmd_arg_int(x, 3, &wanted))
        return;
    if (slot < 0 || slot >= KEYHASH_SLOT_COUNT || wanted < 0) {
        resp_errorf(x->out, "ERR Invalid slot or number of keys");
        return;
    }
    struct keyspace *ks = engine_find_db(x->engine, 0);
    size_t count = hidden_slots_visible_in_slot(x->engine, (unsigned)slot);
    struct key_listing listing = {x->out, count < (uint64_t)wanted ? count : (size_t)wanted};
    resp_array(x->out, listing.left);
    if (listing.left > 0)
        keyspace_slot_list(ks, (unsigned)slot, listing.left, (struct keyspace_visitor){list_key, &listing});
    must(listing.left == 0);
}
