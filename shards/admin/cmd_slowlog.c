/* cmd_slowlog.c: SLOWLOG across all shards.
 *
 * Every shard keeps up to slowlog-max-len entries for its own connections. Replies merge them by id and apply the
 * same limit to the result. */
#include "core/base/mem.h"
#include "core/cmd/cmd.h"
#include "shards/request/scatter_gather.h"
#include "shards/runtime/shard.h"
#include "shards/stats/slowlog.h"

enum { SLOWLOG_GET_DEFAULT = 10 };

/* ---- GET ---- */

struct slowlog_result {
    struct buf text;
    struct slowlog_reply_entry *shown;
    unsigned count;
    unsigned next; /* the newest one not written yet */
};

static void slowlog_get_collect(struct shard *shard, const void *input, void *result) {
    struct slowlog_result *a = result;
    uint64_t max = *(const uint64_t *)input;
    if (max > shard->slowlog->count)
        max = shard->slowlog->count;
    buf_init(&a->text);
    a->shown = mem_alloc((max + 1) * sizeof *a->shown);
    a->count = slowlog_serialize(shard->slowlog, (unsigned)max, &a->text, a->shown);
}

/* The shard with the newest entry that was not written; NULL at the end. */
static struct slowlog_result *slowlog_newest(const struct scatter_gather *gather) {
    struct slowlog_result *best = NULL;
    for (unsigned s = 0; s < scatter_gather_count(gather); s++) {
        struct slowlog_result *a = scatter_gather_result(gather, s);
        if (a->next < a->count && (!best || a->shown[a->next].id > best->shown[best->next].id))
            best = a;
    }
    return best;
}

static void slowlog_get_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    (void)shard;
    uint64_t max = *(const uint64_t *)scatter_gather_input(gather);
    size_t mark = resp_defer(out);
    size_t count = 0;
    struct slowlog_result *a;
    while (count < max && (a = slowlog_newest(gather)) != NULL) {
        const struct slowlog_reply_entry *s = &a->shown[a->next++];
        resp_raw(out, bytes_of(a->text.ptr + s->at, s->len));
        count++;
    }
    resp_defer_array(out, mark, count);
    for (unsigned i = 0; i < scatter_gather_count(gather); i++) {
        a = scatter_gather_result(gather, i);
        buf_deinit(&a->text);
        mem_free(a->shown);
    }
}

static const struct scatter_gather_ops slowlog_get = {
    .result_bytes = sizeof(struct slowlog_result),
    .collect = slowlog_get_collect,
    .finish = slowlog_get_finish,
    .free_input = mem_free,
};

void cmd_slowlog_get(struct exec *x) {
    int64_t wanted = SLOWLOG_GET_DEFAULT;
    if (x->argc > 3) {
        resp_errorf(x->out,
                    "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try SLOWLOG HELP.",
                    (int)x->argv[1].len, x->argv[1].ptr);
        return;
    }
    if (x->argc == 3 && (!num_parse_int(x->argv[2], &wanted) || wanted < -1)) {
        resp_errorf(x->out, "ERR count should be greater than or equal to -1");
        return;
    }
    uint64_t longest = (uint64_t)x->engine->config->slowlog_max_len;
    uint64_t *max = mem_alloc(sizeof *max);
    *max = wanted < 0 || (uint64_t)wanted > longest ? longest : (uint64_t)wanted;
    scatter_gather_start(x, &slowlog_get, max);
}

/* ---- LEN ---- */

static void slowlog_len_collect(struct shard *shard, const void *input, void *result) {
    (void)input;
    *(uint64_t *)result = shard->slowlog->count;
}

static void slowlog_len_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    uint64_t sum = 0;
    uint64_t longest = (uint64_t)shard->engine.config->slowlog_max_len;
    for (unsigned s = 0; s < scatter_gather_count(gather); s++)
        sum += *(const uint64_t *)scatter_gather_result(gather, s);
    resp_int(out, (int64_t)(sum > longest ? longest : sum));
}

static const struct scatter_gather_ops slowlog_len = {
    .result_bytes = sizeof(uint64_t), .collect = slowlog_len_collect, .finish = slowlog_len_finish};

void cmd_slowlog_len(struct exec *x) {
    scatter_gather_start(x, &slowlog_len, NULL);
}

/* ---- RESET ---- */

static void slowlog_reset_collect(struct shard *shard, const void *input, void *result) {
    (void)input;
    (void)result;
    slowlog_reset(shard->slowlog);
}

static void slowlog_reset_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    (void)shard;
    (void)gather;
    resp_ok(out);
}

static const struct scatter_gather_ops slowlog_reset_ops = {.collect = slowlog_reset_collect,
                                                            .finish = slowlog_reset_finish};

void cmd_slowlog_reset(struct exec *x) {
    scatter_gather_start(x, &slowlog_reset_ops, NULL);
}

void cmd_slowlog_help(struct exec *x) {
    static const char *const lines[] = {
        "GET [<count>]",
        "    Show the newest entries (10 by default, all with -1). Each has an id, a timestamp,",
        "    the microseconds it took, its arguments, and the client's address and name.",
        "LEN",
        "    Count the entries.",
        "RESET",
        "    Remove all entries.",
    };
    cmd_reply_help(x, "SLOWLOG", lines, COUNT_OF(lines));
}
