/* cmd_wait.c: WAIT and WAITAOF: how many copies there are of what this connection has written.
 *
 * Both run on the connection's shard when everything before them is answered (route.c). What they cannot answer at
 * once is looked at with each tick. There are no replicas, so a wish for one is only ever answered by time. For the
 * disk a mark is ordered behind all that has run: when that is on all disks, so is what came before, and recovery
 * will keep it (aof_epoch.h). Nobody notes what a connection has written: who has written nothing waits for the next
 * fsync as well. */
#include "core/cmd/cmd.h"
#include "shards/blocking/blocked_client.h"
#include "shards/blocking/blocking.h"
#include "shards/durability/aof_epoch.h"
#include "shards/runtime/server.h"

enum { WAIT_REPLICAS = 0 };

static void put_waiter(struct exec *x, const struct blocked_client_ack_ops *copies, int64_t timeout_ms,
                       uint64_t epoch) {
    struct shard *shard = x->host;
    struct blocked_client *w =
        blocked_client_new_for_acks(shard->current, copies, timeout_ms ? x->engine->now_ms + timeout_ms : 0);
    w->epoch = epoch;
    x->is_deferred = x->is_waiting = true;
    blocking_begin(shard, w);
}

/* ---- WAIT ---- */

static bool replicas_are_enough(const struct shard *shard, const struct blocked_client *w) {
    (void)shard;
    (void)w;
    return false;
}

static void reply_replicas(const struct shard *shard, const struct blocked_client *w, struct resp_out *out) {
    (void)shard;
    (void)w;
    resp_int(out, WAIT_REPLICAS);
}

/* WAIT numreplicas timeout */
void cmd_wait(struct exec *x) {
    static const struct blocked_client_ack_ops copies = {replicas_are_enough, reply_replicas};
    int64_t replicas, timeout_ms;
    if (!cmd_arg_int(x, 1, &replicas) || !cmd_arg_timeout_ms(x, 2, &timeout_ms))
        return;
    if (replicas <= WAIT_REPLICAS || x->is_nested)
        resp_int(x->out, WAIT_REPLICAS);
    else
        put_waiter(x, &copies, timeout_ms, 0);
}

/* ---- WAITAOF ---- */

static void reply_aof_disabled(struct resp_out *out) {
    resp_errorf(out, "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.");
}

static void reply_copies(struct resp_out *out, bool is_on_disk) {
    resp_array(out, 2);
    resp_int(out, is_on_disk);
    resp_int(out, WAIT_REPLICAS);
}

/* A number among the arguments of a command that waits; they were checked before. */
static int64_t wish(const struct blocked_client *w, int i) {
    int64_t number = 0;
    (void)num_parse_int(w->argv[i], &number);
    return number;
}

static bool log_is_gone(const struct shard *shard, const struct blocked_client *w) {
    return wish(w, 1) != 0 && !shard->engine.config->appendonly;
}

static bool disk_is_enough(const struct shard *shard, const struct blocked_client *w) {
    return log_is_gone(shard, w) ||
           (wish(w, 1) <= aof_epoch_is_durable(shard->server, w->epoch) && wish(w, 2) <= WAIT_REPLICAS);
}

static void reply_disk(const struct shard *shard, const struct blocked_client *w, struct resp_out *out) {
    if (log_is_gone(shard, w))
        reply_aof_disabled(out);
    else
        reply_copies(out, aof_epoch_is_durable(shard->server, w->epoch));
}

static bool read_wishes(struct exec *x, int64_t *local_out, int64_t *replicas_out, int64_t *timeout_ms_out) {
    if (!cmd_arg_int(x, 1, local_out))
        return false;
    if (*local_out < 0 || *local_out > 1) {
        resp_errorf(x->out, "ERR value is out of range, value must between 0 and 1");
        return false;
    }
    if (!cmd_arg_int(x, 2, replicas_out))
        return false;
    if (*replicas_out < 0) {
        resp_err(x->out, REPLY_ERR_NOT_POSITIVE);
        return false;
    }
    return cmd_arg_timeout_ms(x, 3, timeout_ms_out);
}

/* WAITAOF numlocal numreplicas timeout */
void cmd_waitaof(struct exec *x) {
    static const struct blocked_client_ack_ops copies = {disk_is_enough, reply_disk};
    struct server *server = ((struct shard *)x->host)->server;
    int64_t local, replicas, timeout_ms;
    if (!read_wishes(x, &local, &replicas, &timeout_ms))
        return;
    bool has_log = x->engine->config->appendonly;
    bool is_on_disk = aof_epoch_is_durable(server, 0);
    if (local != 0 && !has_log)
        reply_aof_disabled(x->out);
    else if ((local <= is_on_disk && replicas <= WAIT_REPLICAS) || x->is_nested)
        reply_copies(x->out, is_on_disk);
    else
        put_waiter(x, &copies, timeout_ms, has_log ? aof_epoch_request(server) : 0);
}
