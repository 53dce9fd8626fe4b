/* cmd_client_pause.c: CLIENT PAUSE and CLIENT UNPAUSE. shards/request/gate/client_pause.h implements the pause of one
 * shard.
 *
 * CLIENT PAUSE pauses each shard, and then waits for the commands that were admitted before (drain.h). So the data and
 * the replication offset no longer change once it has replied. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/handlers/cmd.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/shard.h"

struct pause_request {
    int64_t until_ms; /* when the pause ends, on the monotonic clock; 0: unpause now */
    bool is_for_all;  /* pause all commands, and not only writes */
};

static void pause_collect(struct shard *shard, const void *input, void *result) {
    const struct pause_request *request = input;
    (void)result;
    if (request->until_ms)
        client_pause_begin(shard, request->until_ms, request->is_for_all);
    else
        client_pause_end(shard);
}

static void pause_reply(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    (void)shard;
    (void)gather;
    resp_ok(out);
}

static const struct scatter_gather_ops pause_begin_ops = {
    .collect = pause_collect, .finish = pause_reply, .needs_drain = true, .free_input = mem_free};
static const struct scatter_gather_ops pause_end_ops = {
    .collect = pause_collect, .finish = pause_reply, .free_input = mem_free};

/* Converts the timeout in argv[2] to a deadline. Returns false after replying with an error. */
static bool pause_parse_deadline(struct exec *x, int64_t *until_ms_out) {
    int64_t timeout_ms;
    *until_ms_out = 0;
    if (!cmd_arg_timeout_ms(x, 2, &timeout_ms))
        return false;
    const struct shard *shard = x->host;
    int64_t now_ms = io_fresh_ns(shard->io) / NS_PER_MS;
    *until_ms_out = now_ms + MIN_OF(timeout_ms, INT64_MAX - now_ms);
    return true;
}

void cmd_client_pause(struct exec *x) {
    int64_t until_ms;
    bool is_for_all = true;
    if (x->argc > 4) {
        resp_errorf(x->out,
                    "ERR unknown subcommand or wrong number of arguments for 'PAUSE'. Try CLIENT HELP.");
        return;
    }
    if (x->argc == 4) {
        is_for_all = bytes_is_word(x->argv[3], "all");
        if (!is_for_all && !bytes_is_word(x->argv[3], "write")) {
            resp_errorf(x->out, "ERR CLIENT PAUSE mode must be WRITE or ALL");
            return;
        }
    }
    if (!pause_parse_deadline(x, &until_ms))
        return;
    struct pause_request *request = mem_alloc_uncounted(sizeof *request);
    *request = (struct pause_request){until_ms, is_for_all};
    scatter_gather_start(x, &pause_begin_ops, request);
}

void cmd_client_unpause(struct exec *x) {
    struct pause_request *request = mem_zalloc_uncounted(sizeof *request);
    scatter_gather_start(x, &pause_end_ops, request);
}
