/* cmd_wait.c: WAIT and WAITAOF.
 *
 * Both run on the connection's shard once its earlier commands are answered (route.c). Writes are not tracked per
 * connection, so they wait for all writes so far: for a replication round (repl_wait.c), and for an AOF epoch marker
 * that is durable in every segment (aof_epoch.h). Inside EXEC or a script they cannot block; they make it a global
 * transaction and count the replicas that are up to date. */
#include "core/base/min_max.h"
#include "core/config/sections/aof.h"
#include "core/handlers/cmd.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/replication/primary/repl_wait.h"
#include "shards/request/commit/effect_log.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof_epoch.h"

/* Returns an already validated integer argument of the blocked command. */
static int64_t int_arg(const struct blocked_client *w, int i) {
    int64_t number = 0;
    (void)num_parse_int(w->argv[i], &number);
    return number;
}

/* True if a request for so many replicas can be answered with 0 at once. */
static bool needs_no_replicas(const struct exec *x, int64_t replicas) {
    const struct shard *shard = x->host;
    return replicas <= 0 && !effect_log_is_on(shard);
}

static int64_t count_without_blocking(const struct exec *x, bool needs_fsync) {
    const struct shard *shard = x->host;
    bool has_all_batons = shard_stops_all(shard) || shard->server->shard_count == 1;
    return has_all_batons ? repl_wait__count_now(shard->server, needs_fsync) : 0;
}

static bool awaits_offset(const struct shard *shard, const struct blocked_client *w) {
    return repl_wait__count(shard, w, false) < 0;
}

static void block_for_acks(struct exec *x, const struct blocked_client_ack_ops *ack_ops, int64_t timeout_ms,
                           uint64_t epoch) {
    struct shard *shard = x->host;
    struct blocked_client *w = blocked_client_new_for_acks(shard->run->request, ack_ops, timeout_ms);
    w->epoch = epoch;
    repl_wait__begin(shard, w);
    x->is_deferred = x->is_waiting = true;
    blocking_begin(shard, w);
}

static bool refuse_on_replica(struct exec *x, const char *name) {
    const struct shard *shard = x->host;
    bool is_replica = atomic_load(&shard->server->is_replica);
    if (is_replica)
        resp_errorf(x->out, "ERR %s cannot be used with replica instances. Send it to the primary.", name);
    return is_replica;
}

/* ---- WAIT ---- */

static bool replicas_are_enough(const struct shard *shard, const struct blocked_client *w) {
    return repl_wait__count(shard, w, false) >= int_arg(w, 1);
}

static bool replicas_can_answer(const struct shard *shard, const struct blocked_client *w) {
    return awaits_offset(shard, w) || (w->repl_round == 0 && repl_wait__count_online(shard) >= int_arg(w, 1));
}

static void reply_replicas(const struct shard *shard, const struct blocked_client *w, struct resp_out *out) {
    resp_int(out, MAX_OF(repl_wait__count(shard, w, false), 0));
}

/* WAIT numreplicas timeout */
void cmd_wait(struct exec *x) {
    static const struct blocked_client_ack_ops ack_ops = {replicas_are_enough, reply_replicas,
                                                          replicas_can_answer};
    int64_t replicas, timeout_ms;
    if (refuse_on_replica(x, "WAIT") || !cmd_arg_int(x, 1, &replicas) ||
        !cmd_arg_timeout_ms(x, 2, &timeout_ms))
        return;
    if (needs_no_replicas(x, replicas) || x->is_nested)
        resp_int(x->out, count_without_blocking(x, false));
    else
        block_for_acks(x, &ack_ops, timeout_ms, 0);
}

/* ---- WAITAOF ---- */

static void reply_aof_disabled(struct resp_out *out) {
    resp_errorf(out, "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.");
}

static void reply_acks(struct resp_out *out, bool is_on_disk, int64_t replicas) {
    resp_array(out, 2);
    resp_int(out, is_on_disk);
    resp_int(out, replicas);
}

static bool is_aof_disabled(const struct shard *shard, const struct blocked_client *w) {
    return int_arg(w, 1) != 0 && !config_aof(shard->engine.config)->appendonly;
}

static bool disk_is_enough(const struct shard *shard, const struct blocked_client *w) {
    return is_aof_disabled(shard, w) || (int_arg(w, 1) <= aof_epoch_is_durable(shard->server, w->epoch) &&
                                         int_arg(w, 2) <= repl_wait__count(shard, w, true));
}

static void reply_disk(const struct shard *shard, const struct blocked_client *w, struct resp_out *out) {
    if (is_aof_disabled(shard, w))
        reply_aof_disabled(out);
    else
        reply_acks(out, aof_epoch_is_durable(shard->server, w->epoch),
                   MAX_OF(repl_wait__count(shard, w, true), 0));
}

static bool parse_waitaof(struct exec *x, int64_t *local_out, int64_t *replicas_out,
                          int64_t *timeout_ms_out) {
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
    static const struct blocked_client_ack_ops ack_ops = {disk_is_enough, reply_disk, awaits_offset};
    struct server *server = ((struct shard *)x->host)->server;
    int64_t local, replicas, timeout_ms;
    if (!parse_waitaof(x, &local, &replicas, &timeout_ms) || refuse_on_replica(x, "WAITAOF"))
        return;
    bool has_aof = config_aof(x->engine->config)->appendonly;
    bool is_on_disk = aof_epoch_is_durable(server, 0);
    if (local != 0 && !has_aof)
        reply_aof_disabled(x->out);
    else if ((local <= is_on_disk && needs_no_replicas(x, replicas)) || x->is_nested)
        reply_acks(x->out, is_on_disk, count_without_blocking(x, true));
    else
        block_for_acks(x, &ack_ops, timeout_ms, has_aof ? aof_epoch_request(server) : 0);
}
