/* repl_sentinels.c: keeps the sentinels' forecast. A data node cannot make its own, because it knows neither how many
 * sentinels are up nor which replicas they reach.
 *
 * One sentinel that can lead a failover is enough. So a refusal does not replace another sentinel's "possible" until
 * that has expired. The forecast has a mutex and does not go through shard 0, because the sentinel's next PING would
 * then wait for a long command there.
 *
 * A node recognizes a Basalt sentinel by the name of its connection. If the sentinel's user lacks +client|setname, a
 * failover therefore rewrites the node's whole configuration file, as with Redis's sentinels. */
#include "shards/replication/role/repl_sentinels.h"

#include "cluster/acceptor/elector.h"
#include "cluster/sentinel/sentinel.h"
#include "core/base/min_max.h"
#include "core/handlers/cmd.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/pubsub/pubsub.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/role/repl_role.h"

enum { FORECAST_LIFETIME_MS = 10000, SUPERVISION_MS = 5000, REFUSAL_BYTES_MAX = 2048 };

bool repl_sentinels__may_run(const struct shard *shard, const struct conn *conn, const char *const *words) {
    struct bytes argv[] = {bytes_cstr(words[0]), bytes_cstr(words[1]), bytes_cstr(words[2])};
    struct acl_request request = {ACL_CONTEXT_TOPLEVEL, command_find_name(argv[0]), 3, argv, conn->db};
    return !acl_enforce_would_deny(shard, conn, &request);
}

bool repl_sentinels__may_promote(const struct shard *shard, const struct conn *conn) {
    return repl_sentinels__may_run(shard, conn, (const char *[]){"replicaof", "NO", "ONE"}) ||
           repl_sentinels__may_run(shard, conn, (const char *[]){"slaveof", "NO", "ONE"});
}

/* The connection may belong to another shard, but it runs no command, and so keeps its name, until it has the reply. */
bool repl_sentinels_is_caller(const struct shard *shard) {
    const struct conn *conn = shard->run->request->to.conn;
    return conn != NULL && conn->labels.name != NULL &&
           strncmp(conn->labels.name, SENTINEL_LINK_PREFIX, strlen(SENTINEL_LINK_PREFIX)) == 0;
}

/* The permission keeps tenants out. The name keeps out an operator who only watches the channel. */
bool repl_sentinels__offer_handover(const struct shard *shard) {
    const struct topic *topic = pubsub_find_channel(shard, BYTES_LIT(SENTINEL_HANDOVER_CHANNEL));
    for (uint32_t i = 0; topic != NULL && i < topic->count; i++) {
        const struct conn *conn = topic->subscribers[i].conn;
        const char *name = conn->labels.name;
        if (name != NULL && strncmp(name, "sentinel-", strlen("sentinel-")) == 0 &&
            repl_sentinels__may_promote(shard, conn))
            return true;
    }
    return false;
}

/* False if the text would add lines or fields to INFO. */
static bool is_info_value(struct bytes text) {
    for (size_t i = 0; i < text.len; i++)
        if (text.ptr[i] < ' ' || text.ptr[i] > '~' || text.ptr[i] == ',' || text.ptr[i] == '=')
            return false;
    return true;
}

static void note_forecast(struct shard *shard, uint64_t conn_id, struct bytes refusal) {
    struct repl_sentinels *kept = &shard->server->repl.role->sentinels;
    int64_t now_ms = repl_now_ms(shard);
    pthread_mutex_lock(&kept->mutex);
    if (refusal.len == 0 || kept->refusal.len != 0 || conn_id == kept->conn_id || now_ms >= kept->until_ms) {
        kept->conn_id = conn_id;
        kept->until_ms = now_ms + FORECAST_LIFETIME_MS;
        kept->refusal.len = 0;
        buf_put_bytes(&kept->refusal, bytes_of(refusal.ptr, MIN_OF(refusal.len, (size_t)REFUSAL_BYTES_MAX)));
    }
    pthread_mutex_unlock(&kept->mutex);
    repl_wake_shard(shard, 0); /* INFO reuses the lines of a shard that has not run (info_publish.c) */
}

bool repl_sentinels__command(struct exec *x) {
    struct shard *shard = x->host;
    bool is_forecast = x->argc == 3 && bytes_is_word(x->argv[1], "forecast");
    if (!is_forecast && (x->argc != 3 || !bytes_is_word(x->argv[1], "supervise")))
        return false;
    struct repl_sentinels *kept = &shard->server->repl.role->sentinels;
    bool has_members = !is_forecast && bytes_is_word(x->argv[2], "members");
    if (x->is_nested ||
        !(is_forecast ? is_info_value(x->argv[2]) : has_members || bytes_is_word(x->argv[2], "yes"))) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
    } else if (!repl_sentinels__may_promote(shard, x->conn)) {
        resp_errorf(x->out, "NOPERM REPLCONF %s also needs the permission to run REPLICAOF",
                    is_forecast ? "forecast" : "supervise");
    } else {
        if (is_forecast)
            note_forecast(shard, x->conn->id, x->argv[2]);
        else
            atomic_store(&kept->supervised_until_ms, repl_now_ms(shard) + SUPERVISION_MS);
        if (has_members)
            atomic_store(&kept->members_until_ms, repl_now_ms(shard) + SUPERVISION_MS);
        resp_ok(x->out);
    }
    return true;
}

bool repl_sentinels__are_watching(const struct server *server) {
    struct repl_sentinels *kept = &server->repl.role->sentinels;
    pthread_mutex_lock(&kept->mutex);
    bool are_watching = repl_now_ms(server->shards[0]) < kept->until_ms;
    pthread_mutex_unlock(&kept->mutex);
    return are_watching;
}

void repl_sentinels_describe(const struct server *server, struct buf *text) {
    struct repl_sentinels *kept = &server->repl.role->sentinels;
    int64_t now_ms = repl_now_ms(server->shards[0]);
    pthread_mutex_lock(&kept->mutex);
    if (now_ms < kept->until_ms)
        elector_put_forecast("", buf_bytes(&kept->refusal), text);
    pthread_mutex_unlock(&kept->mutex);
}
