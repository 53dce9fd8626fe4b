/* cmd_topk.c: the commands of top-k values. Their random numbers are part of the value, so writes are propagated
 * verbatim.
 *
 * Unlike in Redis, a replica therefore equals its primary. After a bad increment, TOPK.INCRBY also replies with an
 * error for each later item. An expelled item with a zero byte is returned whole, and the empty item survives a
 * load. */
#include "core/base/min_max.h"
#include "core/handlers/cmd_sketch.h"
#include "core/types/topk/topk.h"

#include "core/types/topk/errors.def"

#include <stdlib.h>

#define DEFAULT_DECAY 0.9

enum {
    DEFAULT_WIDTH = 8,
    DEFAULT_DEPTH = 7,
    INCREMENT_MAX = 100000,
};

/* TOPK.RESERVE key k [width depth decay] */
void cmd_topk_reserve(struct exec *x) {
    struct cmd_sketch c;
    int64_t k, width = DEFAULT_WIDTH, depth = DEFAULT_DEPTH;
    double decay = DEFAULT_DECAY;
    if (x->argc != 3 && x->argc != 6) {
        cmd_reply_arity(x);
        return;
    }
    if (!cmd_require(x, cmd_sketch_try_open_new(x, VALUE_TOPK, &c), REPLY_ERR_TOPK_EXISTS) ||
        !cmd_sketch_arg_count(x, 2, cmd_sketch_limit(x, TOPK_CLIENT_K_MAX), REPLY_ERR_TOPK_K, &k))
        return;
    if (x->argc == 6 && (!cmd_sketch_arg_count(x, 3, UINT32_MAX, REPLY_ERR_TOPK_WIDTH, &width) ||
                         !cmd_sketch_arg_count(x, 4, cmd_sketch_limit(x, CMD_SKETCH_DEPTH_MAX),
                                               REPLY_ERR_TOPK_DEPTH, &depth) ||
                         !cmd_require(x, num_parse_double(x->argv[5], &decay) && decay > 0 && decay <= 1,
                                      REPLY_ERR_TOPK_DECAY)))
        return;
    uint64_t column_bytes = (uint64_t)depth * sizeof(struct topk_cell);
    struct sketch_array cells = {0}, leaders = {0};
    if (cmd_sketch_fits(&c, (uint64_t)width * column_bytes + (uint64_t)k * sizeof(struct topk_leader)))
        cells = cmd_sketch_alloc(&c, (uint64_t)width, column_bytes);
    if (cells.data != NULL)
        leaders = cmd_sketch_alloc(&c, (uint64_t)k, sizeof(struct topk_leader));
    if (leaders.data == NULL) {
        mem_free(cells.data);
        cmd_sketch_refuse(&c);
        return;
    }
    c.object = topk_new(cells, leaders, (uint32_t)width, decay);
    cmd_sketch_commit_ok(&c);
}

/* ---- adding ---- */

/* A write cannot be killed, so the search among the leaders counts towards the work limit, at about a nanosecond for
 * each. This many for each item are exempt. */
enum { FREE_LEADERS = 10000 };

static void reply_expelled(void *out, struct bytes item) {
    resp_bulk(out, item);
}

/* Runs TOPK.ADD (stride 1) or TOPK.INCRBY (stride 2: each item is followed by its increment). As in Redis, the items
 * before an invalid increment are counted. */
static void add_items(struct exec *x, int stride) {
    struct cmd_sketch c;
    struct topk *t = cmd_sketch_open_existing(x, VALUE_TOPK, REPLY_ERR_TOPK_MISSING, &c);
    int64_t item_count = (x->argc - 2) / stride;
    if (t == NULL)
        return;
    resp_array(x->out, (size_t)item_count);
    int end = 2;
    int64_t work = -item_count * FREE_LEADERS, work_max = exec_work_max(x);
    for (; end < x->argc && work <= work_max; end += stride) {
        int64_t increment = 1;
        if (stride == 2 &&
            (!num_parse_int(x->argv[end + 1], &increment) || increment < 0 || increment > INCREMENT_MAX))
            break;
        uint32_t count = topk_add(t, x->argv[end], (uint32_t)increment);
        if (!topk_rank(t, x->argv[end], count, &work, reply_expelled, x->out))
            resp_null(x->out);
        exec_spend_unstoppable(x, t->k + t->sketch.depth * increment +
                                      cmd_sketch_item_work(&t->sketch, x->argv[end]));
    }
    for (int i = end; i < x->argc; i += stride)
        cmd_sketch_reply_item_error(x, work > work_max ? REPLY_ERR_WORK_LIMIT : REPLY_ERR_TOPK_INCREMENT);
    cmd_sketch_commit(&c);
    cmd_sketch_effect(&c, end, end > 2);
}

/* TOPK.ADD key item [item ...] */
void cmd_topk_add(struct exec *x) {
    add_items(x, 1);
}

/* TOPK.INCRBY key item increment [item increment ...] */
void cmd_topk_incrby(struct exec *x) {
    if (x->argc % 2 != 0)
        cmd_reply_arity(x);
    else
        add_items(x, 2);
}

/* ---- reading ---- */

static const struct topk *read_topk(struct exec *x) {
    return cmd_sketch_read(x, x->argv[1], VALUE_TOPK, REPLY_ERR_TOPK_MISSING);
}

/* TOPK.QUERY key item [item ...] */
void cmd_topk_query(struct exec *x) {
    const struct topk *t = read_topk(x);
    if (t == NULL)
        return;
    resp_array(x->out, (size_t)x->argc - 2);
    for (int i = 2; i < x->argc && exec_spend(x, t->k); i++)
        resp_bool(x->out, topk_has(t, x->argv[i]));
}

/* TOPK.COUNT key item [item ...] */
void cmd_topk_count(struct exec *x) {
    const struct topk *t = read_topk(x);
    if (t == NULL)
        return;
    resp_array(x->out, (size_t)x->argc - 2);
    for (int i = 2; i < x->argc && exec_spend(x, cmd_sketch_item_work(&t->sketch, x->argv[i])); i++)
        resp_int(x->out, topk_count(t, x->argv[i]));
}

/* Compares pointers into the heap: by falling count, and then by position. */
static int compare_leaders(const void *left, const void *right) {
    const struct topk_leader *a = *(const struct topk_leader *const *)left;
    const struct topk_leader *b = *(const struct topk_leader *const *)right;
    return a->count != b->count ? (a->count < b->count ? 1 : -1) : (a > b) - (a < b);
}

/* TOPK.LIST key [WITHCOUNT]. Redis accepts any prefix of WITHCOUNT. */
void cmd_topk_list(struct exec *x) {
    bool has_counts = x->argc == 3;
    if (x->argc > 3) {
        cmd_reply_arity(x);
        return;
    }
    struct bytes word = BYTES_LIT("withcount");
    if (has_counts)
        word.len = MIN_OF(x->argv[2].len, word.len);
    if (!cmd_require(x, !has_counts || bytes_equal_nocase(x->argv[2], word), REPLY_ERR_TOPK_WITHCOUNT))
        return;
    const struct topk *t = read_topk(x);
    if (t == NULL)
        return;
    const struct topk_leader **sorted = mem_alloc(t->k * sizeof *sorted);
    size_t count = 0;
    for (uint32_t i = 0; i < t->k; i++)
        if (topk_leaders(t)[i].count != 0)
            sorted[count++] = topk_leaders(t) + i;
    qsort(sorted, count, sizeof *sorted, compare_leaders);
    resp_array(x->out, count * (1u + has_counts));
    for (size_t i = 0; i < count; i++) {
        resp_bulk(x->out, flat_view(sorted[i]->name));
        if (has_counts)
            resp_int(x->out, sorted[i]->count);
    }
    mem_free(sorted);
}

/* TOPK.INFO key */
void cmd_topk_info(struct exec *x) {
    const struct topk *t = read_topk(x);
    if (t == NULL)
        return;
    resp_map(x->out, 4);
    cmd_sketch_reply_field(x, "k", t->k);
    cmd_sketch_reply_field(x, "width", t->width);
    cmd_sketch_reply_field(x, "depth", t->sketch.depth);
    RESP_SIMPLE_LIT(x->out, "decay");
    resp_double(x->out, t->decay);
}
