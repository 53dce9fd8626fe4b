/* cmd_commandlog.c: SLOWLOG and COMMANDLOG across all shards. SLOWLOG is COMMANDLOG for the type `slow`.
 *
 * Every shard keeps up to the maximum number of entries for its own connections. Replies merge them by id and apply
 * the same limit to the result.
 *
 * The calls inside scripts are not measured. For a large reply that was merged from several shards, an entry has only
 * the command's name. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/command/command_id.h"
#include "core/handlers/cmd.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/stats/commandlog.h"
#include "shards/runtime/shard.h"

enum { COMMANDLOG_GET_DEFAULT = 10 };

struct commandlog_query {
    enum commandlog_kind kind;
    uint64_t count_max;
};

/* Starts the scatter-gather `ops` for the log that the command names. `wanted` is a number of entries, or -1 for
 * all. */
static void commandlog_start(struct exec *x, const struct scatter_gather_ops *ops, int64_t wanted) {
    static const char *const types[COMMANDLOG_KINDS] = {"slow", "large-request", "large-reply"};
    unsigned kind = COMMANDLOG_SLOW;
    while (x->command->parent == COMMAND_COMMANDLOG && kind < COMMANDLOG_KINDS &&
           !bytes_is_word(x->argv[x->argc - 1], types[kind]))
        kind++;
    if (kind == COMMANDLOG_KINDS) {
        resp_errorf(x->out, "ERR type should be one of the following: slow, large-request, large-reply");
        return;
    }
    uint64_t longest = commandlog_max_len(x->engine->config, (enum commandlog_kind)kind);
    struct commandlog_query *query = mem_alloc_uncounted(sizeof *query);
    *query = (struct commandlog_query){(enum commandlog_kind)kind, MIN_OF((uint64_t)wanted, longest)};
    scatter_gather_start(x, ops, query);
}

static struct commandlog_list *commandlog_queried(const struct shard *shard,
                                                  const struct commandlog_query *query) {
    return &shard->commandlog->of[query->kind];
}

/* ---- GET ---- */

/* One shard's newest entries, already encoded as RESP in `text`. */
struct commandlog_result {
    struct buf text;
    struct commandlog_reply_entry *shown;
    unsigned count;
    unsigned next; /* index in `shown` of the newest entry that is not in the reply yet */
};

static void commandlog_get_collect(struct shard *shard, const void *input, void *result) {
    struct commandlog_result *a = result;
    const struct commandlog_query *query = input;
    const struct commandlog_list *list = commandlog_queried(shard, query);
    uint64_t max = MIN_OF(query->count_max, list->count);
    buf_init(&a->text);
    a->shown = mem_alloc((max + 1) * sizeof *a->shown);
    a->count = commandlog_serialize(list, (unsigned)max, &a->text, a->shown);
}

/* Returns the result that has the newest entry not yet in the reply, or NULL if none is left. */
static struct commandlog_result *commandlog_newest(const struct scatter_gather *gather) {
    struct commandlog_result *best = NULL;
    for (unsigned s = 0; s < scatter_gather_count(gather); s++) {
        struct commandlog_result *a = scatter_gather_result(gather, s);
        if (a->next < a->count && (!best || a->shown[a->next].id > best->shown[best->next].id))
            best = a;
    }
    return best;
}

static void commandlog_get_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    (void)shard;
    uint64_t max = ((const struct commandlog_query *)scatter_gather_input(gather))->count_max;
    size_t mark = resp_defer(out);
    size_t count = 0;
    struct commandlog_result *a;
    while (count < max && (a = commandlog_newest(gather)) != NULL) {
        const struct commandlog_reply_entry *s = &a->shown[a->next++];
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

static const struct scatter_gather_ops commandlog_get = {
    .result_bytes = sizeof(struct commandlog_result),
    .collect = commandlog_get_collect,
    .finish = commandlog_get_finish,
    .is_report = true,
    .free_input = mem_free,
};

void cmd_commandlog_get(struct exec *x) {
    int64_t wanted = COMMANDLOG_GET_DEFAULT;
    if (x->argc > 3 && x->command->parent == COMMAND_SLOWLOG) {
        resp_errorf(x->out,
                    "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try SLOWLOG HELP.",
                    (int)x->argv[1].len, x->argv[1].ptr);
        return;
    }
    if (x->argc >= 3 && (!num_parse_int(x->argv[2], &wanted) || wanted < -1)) {
        resp_errorf(x->out, "ERR count should be greater than or equal to -1");
        return;
    }
    commandlog_start(x, &commandlog_get, wanted);
}

/* ---- LEN ---- */

static void commandlog_len_collect(struct shard *shard, const void *input, void *result) {
    *(uint64_t *)result = commandlog_queried(shard, input)->count;
}

static void commandlog_len_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    (void)shard;
    uint64_t sum = 0;
    uint64_t longest = ((const struct commandlog_query *)scatter_gather_input(gather))->count_max;
    for (unsigned s = 0; s < scatter_gather_count(gather); s++)
        sum += *(const uint64_t *)scatter_gather_result(gather, s);
    resp_int(out, (int64_t)MIN_OF(sum, longest));
}

static const struct scatter_gather_ops commandlog_len = {.result_bytes = sizeof(uint64_t),
                                                         .collect = commandlog_len_collect,
                                                         .finish = commandlog_len_finish,
                                                         .is_report = true,
                                                         .free_input = mem_free};

void cmd_commandlog_len(struct exec *x) {
    commandlog_start(x, &commandlog_len, -1);
}

/* ---- RESET ---- */

static void commandlog_reset_collect(struct shard *shard, const void *input, void *result) {
    (void)result;
    commandlog_reset(commandlog_queried(shard, input));
}

static void commandlog_reset_finish(struct shard *shard, struct scatter_gather *gather,
                                    struct resp_out *out) {
    (void)shard;
    (void)gather;
    resp_ok(out);
}

static const struct scatter_gather_ops commandlog_reset_ops = {
    .collect = commandlog_reset_collect, .finish = commandlog_reset_finish, .free_input = mem_free};

void cmd_commandlog_reset(struct exec *x) {
    commandlog_start(x, &commandlog_reset_ops, -1);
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

void cmd_commandlog_help(struct exec *x) {
    static const char *const lines[] = {
        "GET <count> (SLOW|LARGE-REQUEST|LARGE-REPLY)",
        "    Show the newest entries (all with -1). Each has an id, a timestamp, the microseconds",
        "    or bytes measured, the arguments, and the client's address and name.",
        "LEN (SLOW|LARGE-REQUEST|LARGE-REPLY)",
        "    Count the entries.",
        "RESET (SLOW|LARGE-REQUEST|LARGE-REPLY)",
        "    Remove all entries.",
    };
    cmd_reply_help(x, "COMMANDLOG", lines, COUNT_OF(lines));
}
