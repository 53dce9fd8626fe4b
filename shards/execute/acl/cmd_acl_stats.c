/* cmd_acl_stats.c: ACL STATS. Every shard first flushes its records (user_stats.h), so the reply includes all commands
 * that had been answered when it began. */
#include "core/handlers/cmd.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/stats/user_stats.h"
#include "shards/runtime/server.h"

static void acl_stats_collect(struct shard *shard, [[maybe_unused]] const void *input,
                              [[maybe_unused]] void *result) {
    user_stats_flush(shard);
}

static void acl_stats_put(const struct shard *shard, const struct acl_user *user, struct resp_out *out) {
    struct conn_usage_counts counts = user_stats_find(shard->server, user->id);
    resp_map(out, CONN_USAGE_COUNT);
#define X(id, name)                                                                                          \
    resp_bulk(out, BYTES_LIT(name));                                                                         \
    resp_int(out, (int64_t)counts.of[CONN_USAGE_##id]);
    CONN_USAGE_FIGURES(X)
#undef X
}

static void acl_stats_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    const struct request *request = scatter_gather_input(gather);
    const struct acl_users *users = shard->host.users;
    if (request->argc == 3) {
        const struct acl_user *user = acl_users_find(users, request->argv[2]);
        if (user != NULL)
            acl_stats_put(shard, user, out);
        else
            resp_null(out);
        return;
    }
    resp_map(out, users->counts[ACL_USER]);
    for (const struct acl_user *user = NULL; (user = acl_users_next(users, ACL_USER, user)) != NULL;) {
        resp_bulk(out, acl_user_name(user));
        acl_stats_put(shard, user, out);
    }
}

/* ACL STATS [username] */
void cmd_acl_stats(struct exec *x) {
    static const struct scatter_gather_ops ops = {
        .collect = acl_stats_collect, .finish = acl_stats_finish, .is_report = true};
    if (x->argc > 3)
        cmd_reply_arity(x);
    else
        scatter_gather_start_with_request(x, &ops);
}
