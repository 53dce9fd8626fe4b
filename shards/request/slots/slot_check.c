/* slot_check.c: describes a request to cluster/view/redirect.h.
 *
 * The keys of an open slot are never lent, so a key that is not in its owner's table does not exist. */
#include "shards/request/slots/slot_check.h"

#include "cluster/view/redirect.h"
#include "core/command/command_id.h"
#include "shards/request/slots/shard_ports.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"

/* A query under construction. */
struct check {
    struct redirect_query query;
    const struct engine *engine; /* the engine in which to look the keys up; NULL: do not look them up */
    bool has_key;
    struct bytes first_key;
};

static bool key_exists(const struct engine *engine, struct bytes key) {
    const struct keyspace *ks = engine_find_db(engine, 0);
    const struct entry *e = ks ? keyspace_find(ks, key, keyspace_hash(ks, key)) : NULL;
    return e && !entry_is_expired(e, engine->now_ms);
}

static void check_add_key(struct check *check, struct bytes key, bool is_channel) {
    struct redirect_query *q = &check->query;
    unsigned slot = keyhash_slot(key);
    if (!check->has_key) {
        check->has_key = true;
        check->first_key = key;
        q->slot = slot;
        q->is_channel = true;
    }
    q->is_cross_slot |= slot != q->slot;
    q->is_channel &= is_channel;
    if (!check->engine || is_channel)
        return;
    bool exists = key_exists(check->engine, key);
    q->has_several_keys |= !bytes_equal(key, check->first_key);
    q->has_existing_key |= exists;
    q->has_missing_key |= !exists;
}

static void check_add_command(struct check *check, const struct command *command, int argc,
                              const struct bytes *argv) {
    /* DEBUG has no keys in Redis. SUNSUBSCRIBE concerns only the connection, and often follows a slot's move. */
    if (((command->flags & CMD_INTERNAL) && (command->flags & CMD_ADMIN)) ||
        command->id == COMMAND_SUNSUBSCRIBE)
        return;
    struct command_keys keys;
    command_keys_init(&keys);
    if (command_keys_find(command, argc, argv, &keys))
        for (int k = 0; k < keys.count; k++)
            check_add_key(check, argv[keys.index[k]], (keys.flags[k] & KEY_NOT_KEY) != 0);
    command_keys_deinit(&keys);
}

static void check_add_keys(struct check *check, const struct request *r, const struct multi_batch *queued) {
    check_add_command(check, r->command, r->argc, r->argv);
    for (unsigned i = 0; queued && i < queued->count; i++)
        check_add_command(check, queued->items[i].command, queued->items[i].argc, queued->items[i].argv);
}

/* Starts a query with what is known without the keys. `slot_check` is as in struct request. */
static struct check check_of(const struct command *command, uint32_t flags, unsigned slot_check) {
    unsigned mode = slot_check & REQUEST_SLOT_MODES;
    flags |= command->flags;
    struct redirect_query query = {
        .slot = slot_check % KEYHASH_SLOT_COUNT,
        .is_write = (flags & CMD_WRITE) != 0,
        .is_channel = (command->flags & CMD_PUBSUB) != 0,
        .is_migrate = command->id == COMMAND_MIGRATE,
        .is_asking = mode == REQUEST_SLOT_ASKING || (command->flags & CMD_ASKING),
        .is_readonly = mode == REQUEST_SLOT_READONLY,
    };
    return (struct check){.query = query};
}

static bool check_passes(const struct shard *shard, const struct check *check, struct buf *error) {
    enum redirect redirect = redirect_decide(slots_view(shard), shard->engine.config, &check->query);
    if (redirect != REDIRECT_NONE && error)
        redirect_put_error(slots_view(shard), shard->engine.config, redirect, &check->query, error);
    return redirect == REDIRECT_NONE;
}

/* ---- on the coordinator ---- */

/* The connection's enum request_slot_mode. ASKING matters only on a primary and READONLY only on a replica, so one mode
 * is enough. */
static unsigned mode_of(const struct shard *shard, const struct conn *conn) {
    if (shard_conn_of(conn)->is_asking && slots_view(shard)->primary == CLUSTER_VIEW_NONE)
        return REQUEST_SLOT_ASKING;
    return conn->options.is_readonly ? REQUEST_SLOT_READONLY : REQUEST_SLOT_PLAIN;
}

/* A shard port can serve any command. It redirects only to correct the client's slot map. */
static bool admit_on_port(const struct shard *shard, const struct conn *conn, const struct request *r,
                          struct buf *error) {
    struct check check = {0};
    if (!shard_conn_of(conn)->is_queueing)
        check_add_keys(&check, r, NULL);
    if (!check.has_key || check.query.is_cross_slot ||
        shard_of_slot(shard->server, check.query.slot) == shard->index)
        return true;
    shard_ports_put_moved(shard, conn, check.query.slot, error);
    return false;
}

bool slot_check_admit(const struct shard *shard, const struct conn *conn, struct request *r,
                      const struct multi_batch *queued, uint32_t flags, struct buf *error) {
    if (conn->is_shard_port)
        return admit_on_port(shard, conn, r, error);
    unsigned mode = mode_of(shard, conn);
    struct check check = check_of(r->command, flags, mode);
    check.query.is_tls = conn->is_tls;
    check_add_keys(&check, r, queued);
    if (!check.has_key)
        return true;
    r->slot_check = (uint16_t)(mode | check.query.slot);
    bool is_served = check_passes(shard, &check, error);
    dcheck(!is_served || !check.query.is_cross_slot); /* I3 of slot_check.h */
    return is_served;
}

/* ---- where the command runs ---- */

static bool is_from_tls_client(const struct request *r) {
    return r->to.conn != NULL && r->to.conn->is_tls; /* is_tls is constant, so any shard may read it */
}

static bool check_or_reply(struct shard *shard, const struct check *check, const struct command *command,
                           struct resp_out *out) {
    struct buf error;
    buf_init(&error);
    if (check_passes(shard, check, &error))
        return true;
    resp_error(out, buf_bytes(&error));
    stats_record_rejected(shard, command, buf_bytes(&error));
    buf_deinit(&error);
    return false;
}

bool slot_check_allows(struct shard *shard, const struct request *r, struct resp_out *out) {
    if (r->slot_check == 0 || (r->command->flags & CMD_PUBSUB))
        return true;
    const struct multi_batch *queued = r->multi;
    struct check check = check_of(r->command, queued ? queued->flags : 0, r->slot_check);
    check.query.is_tls = is_from_tls_client(r);
    struct shard *owner = shard->server->shards[shard_of_slot(shard->server, request_slot(r))];
    check.engine = redirect_is_open(slots_view(owner), request_slot(r)) ? &owner->engine : NULL;
    if (check.engine || queued)
        check_add_keys(&check, r, queued);
    return check_or_reply(owner, &check, r->command, out);
}

bool slot_check_is_served(const struct shard *shard, const struct request *r, uint32_t flags,
                          struct buf *error) {
    struct check check = check_of(r->command, flags, r->slot_check);
    check.query.is_tls = error && is_from_tls_client(r);
    return r->slot_check == 0 || check_passes(shard, &check, error);
}

bool slot_check_is_settled(const struct shard *shard, const struct request *r) {
    return r->slot_check == 0 ||
           (!redirect_is_open(slots_view(shard), request_slot(r)) &&
            slot_check_is_served(shard, r, r->multi != NULL ? r->multi->flags : 0, NULL));
}

bool slot_check_may_stay_blocked(const struct shard *shard, const struct request *r, struct buf *error) {
    if (r->slot_check == 0 || slots_view(shard)->is_ok)
        return slot_check_is_served(shard, r, 0, error);
    if (error)
        buf_put_bytes(error, reply_err_text(REPLY_ERR_CLUSTERDOWN));
    return false;
}

bool slot_check_may_be_elsewhere(const struct shard *shard, struct bytes key) {
    return shard->slots != NULL && redirect_is_open(slots_view(shard), keyhash_slot(key)) &&
           !key_exists(&shard->engine, key);
}

/* ---- scripts ---- */

static void put_script_error(enum redirect redirect, const struct command *command, struct buf *error) {
    static const char *const attempts[] = {
        [REDIRECT_MOVED] = "access a non local key in a cluster node",
        [REDIRECT_ASK] = "access a non local key in a cluster node",
        [REDIRECT_UNASSIGNED] = "access a slot not served",
        [REDIRECT_DOWN] = "execute a command while the cluster is down",
        [REDIRECT_DOWN_WRITE] = "execute a write command while the cluster is down and readonly",
    };
    if (redirect == REDIRECT_CROSSSLOT)
        buf_printf(error,
                   "ERR Command '%s' in script attempted to access keys that don't hash to the same slot",
                   command->fullname);
    else if (redirect == REDIRECT_TRYAGAIN)
        buf_printf(error,
                   "ERR Unable to execute command '%s' in script because undeclared keys were accessed "
                   "during rehashing of the slot",
                   command->fullname);
    else
        buf_printf(error, "ERR Script attempted to %s", attempts[redirect]);
}

/* A script that needs an open slot of another shard is rerun as a global transaction, and checked again then. */
bool slot_check_script_call(const struct exec *outer, struct slot_check_script *script,
                            const struct request *call, struct buf *error) {
    const struct shard *shard = outer->host;
    const struct request *r = shard->run->request;
    struct check check = check_of(call->command, 0, r->slot_check & REQUEST_SLOT_MODES);
    check_add_keys(&check, call, NULL);
    if (!check.has_key)
        return true;
    /* A request without keys has no mode. Its connection waits while it uses undeclared ones, so this is constant. */
    if (r->slot_check == 0)
        check.query.is_readonly = r->to.conn == NULL || r->to.conn->options.is_readonly;
    unsigned slot = check.query.slot;
    unsigned owner = shard_of_slot(shard->server, slot);
    if (outer->engines != NULL)
        shard = shard->server->shards[owner];
    if (shard->index == owner && outer->lent == NULL && redirect_is_open(slots_view(shard), slot)) {
        check.engine = &shard->engine;
        check_add_keys(&check, call, NULL);
    }
    enum redirect redirect = redirect_decide(slots_view(shard), shard->engine.config, &check.query);
    if (redirect != REDIRECT_NONE) {
        put_script_error(redirect, call->command, error);
        return false;
    }
    if (!script->allows_cross_slot && script->slot >= 0 && script->slot != (int)slot) {
        BUF_PUT_LIT(error, "ERR Script attempted to access keys that do not hash to the same slot");
        return false;
    }
    script->slot = (int)slot;
    return true;
}
