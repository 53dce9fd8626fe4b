/* cmd_slots.c: ASKING, READONLY, READWRITE, and the CLUSTER subcommands about keys. */
#include "core/base/min_max.h"
#include "core/command/command_id.h"
#include "core/config/sections/cluster.h"
#include "core/exec/hidden_slots.h"
#include "core/handlers/cmd.h"
#include "core/keyspace/keyspace_slots.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/slots/shard_ports.h"
#include "shards/request/slots/slots.h"

/* Returns false after replying with an error, unless cluster mode is on. */
static bool require_cluster(struct exec *x) {
    if (!config_cluster(x->engine->config)->cluster_enabled)
        shard_ports_refuse(x);
    return config_cluster(x->engine->config)->cluster_enabled;
}

/* Like require_cluster, but a request from a shard port also passes. */
static bool require_cluster_or_port(struct exec *x) {
    return port_request_is_running(x->host) || require_cluster(x);
}

void cmd_asking(struct exec *x) {
    if (!require_cluster_or_port(x))
        return;
    if (!x->is_nested)
        shard_conn_of(x->conn)->is_asking = true;
    resp_ok(x->out);
}

/* READONLY, READWRITE */
void cmd_readonly(struct exec *x) {
    bool follows_redirects = x->conn && x->conn->options.follows_redirects;
    if (!follows_redirects && !require_cluster_or_port(x))
        return;
    if (follows_redirects || (x->conn && config_cluster(x->engine->config)->cluster_enabled))
        x->conn->options.is_readonly = x->command->id == COMMAND_READONLY;
    resp_ok(x->out);
}

/* CLUSTER KEYSLOT key. As in Valkey, it needs no cluster mode. */
void cmd_cluster_keyslot(struct exec *x) {
    resp_int(x->out, keyhash_slot(x->argv[2]));
}

struct slot_search {
    unsigned slot;
    size_t count;
    struct keyspace_visitor visitor;
};

static void visit_if_in_slot(void *ctx, struct entry *e, uint64_t hash) {
    struct slot_search *search = ctx;
    if (keyhash_slot(entry_key(e)) != search->slot)
        return;
    search->count++;
    if (search->visitor.visit)
        search->visitor.visit(search->visitor.ctx, e, hash);
}

/* Visits and counts the port's keys in a slot. A standalone server has no slot index, which would slow every insert. */
static size_t search_port_keys(const struct exec *x, unsigned slot, struct keyspace_visitor visitor) {
    const struct shard *shard = x->host;
    const struct keyspace *ks = engine_find_db(x->engine, x->db);
    struct slot_search search = {.slot = slot, .visitor = visitor};
    if (ks != NULL && port_request_covers(shard->run->request, shard->index))
        keyspace_scan(ks, 0, SIZE_MAX, (struct keyspace_visitor){visit_if_in_slot, &search});
    return search.count;
}

static size_t count_keys(const struct exec *x, unsigned slot) {
    return config_cluster(x->engine->config)->cluster_enabled
               ? hidden_slots_visible_in_slot(x->engine, slot)
               : search_port_keys(x, slot, (struct keyspace_visitor){0});
}

/* CLUSTER COUNTKEYSINSLOT slot */
void cmd_cluster_countkeysinslot(struct exec *x) {
    int64_t slot;
    if (!require_cluster_or_port(x) || !cmd_arg_int(x, 2, &slot))
        return;
    if (slot < 0 || slot >= KEYHASH_SLOT_COUNT)
        resp_errorf(x->out, "ERR Invalid slot");
    else
        resp_int(x->out, (int64_t)count_keys(x, (unsigned)slot));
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
    if (!require_cluster_or_port(x) || !cmd_arg_int(x, 2, &slot) || !cmd_arg_int(x, 3, &wanted))
        return;
    if (slot < 0 || slot >= KEYHASH_SLOT_COUNT || wanted < 0) {
        resp_errorf(x->out, "ERR Invalid slot or number of keys");
        return;
    }
    struct keyspace *ks = engine_find_db(x->engine, 0);
    size_t count = count_keys(x, (unsigned)slot);
    struct key_listing listing = {x->out, MIN_OF(count, (size_t)wanted)};
    resp_array(x->out, listing.left);
    struct keyspace_visitor visitor = {list_key, &listing};
    if (listing.left > 0 && config_cluster(x->engine->config)->cluster_enabled)
        keyspace_slot_list(ks, (unsigned)slot, listing.left, visitor);
    else if (listing.left > 0)
        (void)search_port_keys(x, (unsigned)slot, visitor);
    must(listing.left == 0);
}
