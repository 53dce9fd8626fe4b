/* cmd_acl_log.c: ACL LOG. Every shard copies its log, and acl_log_reply merges the copies.
 *
 * A repeated denial may join an older entry than the ten latest. An EXEC that the server has retried, or a denial that
 * redis.pcall catches in a script that runs again, may count twice. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/security.h"
#include "core/handlers/cmd.h"
#include "shards/execute/acl/acl_log.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/shard.h"

enum { ACL_LOG_DEFAULT = 10 };

static void acl_log_collect(struct shard *shard, const void *input, void *result) {
    (void)input;
    *(struct acl_log_copy *)result = acl_log_copy(shard->acl_log);
}

static void acl_log_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    unsigned count = scatter_gather_count(gather);
    struct acl_log_copy *copies = mem_alloc_uncounted(count * sizeof *copies);
    uint64_t longest = (uint64_t)config_security(shard->engine.config)->acllog_max_len;
    for (unsigned i = 0; i < count; i++) {
        copies[i] = *(const struct acl_log_copy *)scatter_gather_result(gather, i);
        if (copies[i].count > (uint64_t)config_security(shard->engine.config)->acllog_max_len)
            longest = UINT64_MAX; /* a lowered acllog-max-len applies from the next denial on */
    }
    uint64_t wanted = *(const uint64_t *)scatter_gather_input(gather);
    acl_log_reply(copies, count, MIN_OF(wanted, longest), shard->host.now_ms, out);
    for (unsigned i = 0; i < count; i++)
        acl_log_copy_free(&copies[i]);
    mem_free(copies);
}

static const struct scatter_gather_ops acl_log_ops = {
    .result_bytes = sizeof(struct acl_log_copy),
    .collect = acl_log_collect,
    .finish = acl_log_finish,
    .is_report = true,
    .free_input = mem_free,
};

static void acl_log_reset_collect(struct shard *shard, const void *input, void *result) {
    (void)input;
    (void)result;
    acl_log_reset(shard->acl_log);
}

static void acl_log_reset_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    (void)shard;
    (void)gather;
    resp_ok(out);
}

static const struct scatter_gather_ops acl_log_reset_ops = {.collect = acl_log_reset_collect,
                                                            .finish = acl_log_reset_finish};

void cmd_acl_log(struct exec *x) {
    int64_t count = ACL_LOG_DEFAULT;
    if (x->argc > 3) {
        resp_errorf(x->out, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try ACL HELP.",
                    (int)x->argv[1].len, x->argv[1].ptr);
        return;
    }
    if (x->argc == 3 && bytes_is_word(x->argv[2], "reset")) {
        scatter_gather_start(x, &acl_log_reset_ops, NULL);
        return;
    }
    if (x->argc == 3 && !cmd_arg_int(x, 2, &count))
        return;
    uint64_t *wanted = mem_alloc_uncounted(sizeof *wanted);
    *wanted = (uint64_t)MAX_OF(count, 0);
    scatter_gather_start(x, &acl_log_ops, wanted);
}
