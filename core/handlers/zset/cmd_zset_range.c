/* cmd_zset_range.c: ZRANGE, its legacy variants, and ZRANGESTORE.
 *
 * Each variant is parsed into one struct zrange. The range and LIMIT are then reduced to a first rank and a count.
 * All but ZRANGESTORE also take the option XX of Valkey 9.2.
 *
 * ZRANGESTORE keeps a score of -0, which Redis may turn into 0 in a large sorted set.
 *
 * BYLEX among unequal scores has no specified result, and may differ from Redis's. */
#include "core/handlers/zset/cmd_zset.h"

#include "core/base/min_max.h"

/* Parsed arguments. */
struct zrange {
    struct cmd_zset_range range;
    bool is_reverse;
    bool has_scores;
    bool needs_key; /* XX: the reply for a missing key is null, and not empty */
    int64_t offset;
    int64_t limit; /* negative: all */
};

/* The range type implied by the command name. */
enum zrange_kind {
    ZRANGE_ANY, /* chosen by BYSCORE or BYLEX */
    ZRANGE_RANK,
    ZRANGE_SCORE,
    ZRANGE_LEX,
};

struct zrange_variant {
    enum zrange_kind kind;
    bool is_reverse;
    int key_at; /* argv position of the key; the range follows */
    bool is_store;
};

/* Parses the options after the range. Returns false after replying with an error. */
static bool read_range_options(struct exec *x, const struct zrange_variant *variant, struct zrange *r) {
    enum zrange_kind kind = variant->kind;
    r->is_reverse = variant->is_reverse;
    r->has_scores = r->needs_key = false;
    r->offset = 0;
    r->limit = -1;
    for (int i = variant->key_at + 3; i < x->argc; i++) {
        struct bytes arg = x->argv[i];
        if (!variant->is_store && bytes_is_word(arg, "withscores")) {
            r->has_scores = true;
        } else if (!variant->is_store && bytes_is_word(arg, "xx")) {
            r->needs_key = true;
        } else if (bytes_is_word(arg, "limit") && i + 2 < x->argc) {
            if (!cmd_arg_int(x, i + 1, &r->offset) || !cmd_arg_int(x, i + 2, &r->limit))
                return false;
            i += 2;
        } else if (variant->kind == ZRANGE_ANY && !r->is_reverse && bytes_is_word(arg, "rev")) {
            r->is_reverse = true;
        } else if (kind == ZRANGE_ANY && bytes_is_word(arg, "bylex")) {
            kind = ZRANGE_LEX;
        } else if (kind == ZRANGE_ANY && bytes_is_word(arg, "byscore")) {
            kind = ZRANGE_SCORE;
        } else {
            resp_err(x->out, REPLY_ERR_SYNTAX);
            return false;
        }
    }
    r->range.by = kind == ZRANGE_SCORE ? CMD_ZSET_BY_SCORE
                  : kind == ZRANGE_LEX ? CMD_ZSET_BY_LEX
                                       : CMD_ZSET_BY_RANK;
    if (r->limit != -1 && r->range.by == CMD_ZSET_BY_RANK)
        resp_err(x->out, REPLY_ERR_ZRANGE_LIMIT);
    else if (r->has_scores && r->range.by == CMD_ZSET_BY_LEX)
        resp_err(x->out, REPLY_ERR_ZRANGE_SCORES_LEX);
    else
        return true;
    return false;
}

static bool read_range_arguments(struct exec *x, const struct zrange_variant *variant, struct zrange *r) {
    if (!read_range_options(x, variant, r))
        return false;
    int low = variant->key_at + 1;
    int high = variant->key_at + 2;
    if (r->is_reverse && r->range.by != CMD_ZSET_BY_RANK) { /* given as max, min */
        low++;
        high--;
    }
    return cmd_zset_arg_range(x, r->range.by, low, high, &r->range);
}

/* Applies LIMIT. Returns the number of members to output and sets *first_out to the rank of the first. */
static size_t limited_ranks(const struct zset *z, const struct zrange *r, size_t *first_out) {
    size_t from;
    size_t count = cmd_zset_range_ranks(z, &r->range, r->is_reverse, &from);
    if (r->range.by == CMD_ZSET_BY_RANK) { /* the parser has rejected any effective LIMIT */
        *first_out = r->is_reverse ? from + count - 1 : from;
        return count;
    }
    size_t skip = r->offset < 0 ? count : MIN_OF((size_t)r->offset, count);
    size_t last = from + count; /* exclusive */
    count -= skip;
    if (r->limit >= 0)
        count = MIN_OF(count, (size_t)r->limit);
    *first_out = r->is_reverse ? last - 1 - skip : from + skip;
    return count;
}

static void reply_range(struct exec *x, const struct zrange_variant *variant) {
    struct key_view kv;
    struct zset z;
    struct zrange r;
    if (!read_range_arguments(x, variant, &r))
        return;
    enum cmd_zset_found found = cmd_zset_open_read(x, x->argv[variant->key_at], &kv, &z);
    if (found == CMD_ZSET_WRONGTYPE)
        return;
    if (found == CMD_ZSET_NONE) {
        if (r.needs_key)
            resp_null_array(x->out);
        else
            resp_array(x->out, 0);
        return;
    }
    size_t first;
    size_t count = limited_ranks(&z, &r, &first);
    cmd_zset_reply_header(x, count, r.has_scores);
    if (count == 0)
        return;
    struct zset_iter it;
    zset_iter_begin(&it, &z, first, r.is_reverse);
    for (; count > 0 && zset_iter_next_name(&it); count--)
        cmd_zset_reply_element(x, &it, r.has_scores);
}

/* ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES] */
void cmd_zrange(struct exec *x) {
    reply_range(x, &(struct zrange_variant){ZRANGE_ANY, false, 1, false});
}

/* ZREVRANGE key start stop [WITHSCORES] */
void cmd_zrevrange(struct exec *x) {
    reply_range(x, &(struct zrange_variant){ZRANGE_RANK, true, 1, false});
}

/* ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count] */
void cmd_zrangebyscore(struct exec *x) {
    reply_range(x, &(struct zrange_variant){ZRANGE_SCORE, false, 1, false});
}

/* ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count] */
void cmd_zrevrangebyscore(struct exec *x) {
    reply_range(x, &(struct zrange_variant){ZRANGE_SCORE, true, 1, false});
}

/* ZRANGEBYLEX key min max [LIMIT offset count] */
void cmd_zrangebylex(struct exec *x) {
    reply_range(x, &(struct zrange_variant){ZRANGE_LEX, false, 1, false});
}

/* ZREVRANGEBYLEX key max min [LIMIT offset count] */
void cmd_zrevrangebylex(struct exec *x) {
    reply_range(x, &(struct zrange_variant){ZRANGE_LEX, true, 1, false});
}

bool cmd_zset_has_one_score(const struct zset *z) {
    struct zset_iter first;
    struct zset_iter last;
    zset_iter_begin(&first, z, 0, false);
    zset_iter_begin(&last, z, zset_count(z) - 1, false);
    return zset_iter_next(&first) && zset_iter_next(&last) && first.score == last.score;
}

/* ZRANGESTORE dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count] */
void cmd_zrangestore(struct exec *x) {
    struct key_view source;
    struct key_view target;
    struct zset z;
    struct zrange r;
    struct zset_limits limits = cmd_zset_limits(x);
    if (!read_range_arguments(x, &(struct zrange_variant){ZRANGE_ANY, false, 2, true}, &r))
        return;
    enum cmd_zset_found found = cmd_zset_open_read(x, x->argv[2], &source, &z);
    if (found == CMD_ZSET_WRONGTYPE)
        return;
    size_t first = 0;
    size_t count = found == CMD_ZSET_OPEN ? limited_ranks(&z, &r, &first) : 0;
    /* With different scores, the result of BYLEX depends on the encoding. */
    bool is_reproducible = count > 0 && (r.range.by != CMD_ZSET_BY_LEX || cmd_zset_has_one_score(&z));
    struct zset result;
    if (count == 0) {
        result = zset_new(&limits, 0, 0);
    } else if (!zset_copy_range(&z, &limits, (struct zset_range){first, count, r.is_reverse}, &result)) {
        cmd_reply_no_memory(x);
        return;
    }
    key_open_write(x, x->argv[1], &target);
    cmd_zset_store(&target, &result, "zrangestore", is_reproducible);
}
