/* cmd_zset_write.c: ZADD, ZINCRBY, ZREM, ZREMRANGEBYRANK, ZREMRANGEBYSCORE and ZREMRANGEBYLEX.
 *
 * Commands are propagated verbatim, with two exceptions. An increment becomes a ZADD of the resulting score.
 * ZREMRANGEBYLEX among different scores becomes ZREMRANGEBYRANK, because its result depends on the encoding. */
#include "core/handlers/opts.h"
#include "core/handlers/zset/cmd_zset.h"

#include <math.h>

enum {
    ZADD_CH = OPT_OWN,
    ZADD_INCR = OPT_OWN << 1,
    ZADD_SCORES_INLINE = 32, /* up to this many scores are parsed on the stack */
};

/* State of one ZADD. */
struct zadd {
    struct exec *x;
    struct key_view kv;
    struct zset z;
    struct zset_limits limits;
    struct zset_batch *batch;
    uint32_t options;
    size_t added;
    size_t updated;
    bool is_skipped; /* NX, XX, GT or LT skipped the last member */
    double score;    /* resulting score of the last member */
};

/* True if NX, GT and LT allow `score` to replace `old`. */
static bool zadd_may_update(uint32_t options, double old, double score) {
    return !(options & OPT_NX) && !((options & OPT_GT) && score <= old) &&
           !((options & OPT_LT) && score >= old);
}

/* Adds or updates one member. Returns false after replying with an error. */
static bool zadd_one(struct zadd *a, struct value_elements names, size_t nth, double score) {
    struct bytes name = names.at[nth * names.stride];
    struct zset_pos pos = zset_batch_lookup(a->batch, names, nth);
    a->is_skipped = pos.is_found ? (a->options & OPT_NX) != 0 : (a->options & OPT_XX) != 0;
    a->score = pos.score;
    if (a->is_skipped)
        return true;
    if (pos.is_found && (a->options & ZADD_INCR)) {
        score += pos.score;
        if (isnan(score)) {
            resp_err(a->x->out, REPLY_ERR_SCORE_NAN);
            return false;
        }
    }
    if (pos.is_found && !zadd_may_update(a->options, pos.score, score)) {
        a->is_skipped = true;
        return true;
    }
    a->score = score;
    if (pos.is_found && score == pos.score)
        return true;
    if (UNLIKELY(!zset_batch_set(a->batch, &a->limits, &pos, name, score))) {
        cmd_reply_no_memory(a->x);
        return false;
    }
    a->added += !pos.is_found;
    a->updated += pos.is_found;
    return true;
}

/* Propagates argv[0..end) or, for an increment, a ZADD of the resulting score. */
static void zadd_effect(struct zadd *a, struct bytes name, int end) {
    if (!(a->options & ZADD_INCR)) {
        effect_put(&a->kv, end, a->x->argv);
        return;
    }
    char text[NUM_DOUBLE_SHORT_MAX];
    struct bytes argv[4] = {BYTES_LIT("ZADD"), a->kv.key, BYTES_NONE, name};
    argv[2] = bytes_of(text, num_from_double(text, a->score));
    effect_put(&a->kv, 4, argv);
}

/* Adds `count` pairs starting at argv[at], using the parsed `scores`. If memory runs out, the pairs already added
 * are kept and propagated. */
static void zadd_all(struct zadd *a, const double *scores, int at, size_t count) {
    struct exec *x = a->x;
    bool is_new = a->kv.entry == NULL;
    if (is_new)
        a->z = zset_new(&a->limits, count, x->argv[at + 1].len);
    else
        zset_reserve(&a->z, &a->limits, count);
    zset_batch_begin(a->batch, &a->z, count);
    size_t done = 0;
    while (done < count &&
           zadd_one(a, (struct value_elements){x->argv + at + 1, count, 2}, done, scores[done]))
        done++;
    zset_batch_end(a->batch);
    bool ok = done == count;
    bool is_changed = a->added + a->updated > 0;
    if (is_new && is_changed) {
        key_put(&a->kv, zset_entry(a->kv.key, &a->z));
    } else if (is_new) {
        zset_free(&a->z);
    } else {
        zset_put_back(a->kv.entry, &a->z);
        key_swap(&a->kv, a->kv.entry);
    }
    if (ok && !(a->options & ZADD_INCR))
        resp_int(x->out, (int64_t)(a->added + (a->options & ZADD_CH ? a->updated : 0)));
    else if (ok && a->is_skipped)
        resp_null(x->out);
    else if (ok)
        resp_double(x->out, a->score);
    if (is_changed) {
        zadd_effect(a, x->argv[at + 1], at + 2 * (int)done);
        *effect_dirty_counter(&a->kv) += a->added + a->updated - 1;
        exec_event(&a->kv, EVENT_ZSET, a->options & ZADD_INCR ? "zincr" : "zadd");
    }
}

/* Parses all scores before opening the key, so that an invalid one changes nothing. */
static void zadd_pairs(struct exec *x, uint32_t options, int at, size_t count) {
    double inline_scores[ZADD_SCORES_INLINE];
    double *scores = count <= ZADD_SCORES_INLINE ? inline_scores : mem_alloc(count * sizeof(*scores));
    struct zset_batch batch;
    struct zadd a = {.x = x, .options = options, .limits = cmd_zset_limits(x), .batch = &batch};
    bool ok = true;
    for (size_t i = 0; i < count && ok; i++)
        ok = cmd_zset_arg_score(x, at + 2 * (int)i, &scores[i]);
    if (ok) {
        enum cmd_zset_found found = cmd_zset_open_write(x, x->argv[1], &a.kv, &a.z);
        if (found == CMD_ZSET_NONE && (options & OPT_XX)) {
            if (options & ZADD_INCR)
                resp_null(x->out);
            else
                resp_int(x->out, 0);
        } else if (found != CMD_ZSET_WRONGTYPE) {
            zadd_all(&a, scores, at, count);
        }
    }
    if (scores != inline_scores)
        mem_free(scores);
}

/* ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member ... */
void cmd_zadd(struct exec *x) {
    static const struct opt options[] = {{"nx", OPT_NX, 0, false},  {"xx", OPT_XX, 0, false},
                                         {"gt", OPT_GT, 0, false},  {"lt", OPT_LT, 0, false},
                                         {"ch", ZADD_CH, 0, false}, {"incr", ZADD_INCR, 0, false}};
    struct opts opts;
    int at = x->argc;
    if (!opts_parse(x, 2, options, COUNT_OF(options), &opts)) /* stops at the first score */
        at = opts.stopped_at;
    int arg_count = x->argc - at;
    uint32_t seen = opts.seen;
    if (arg_count == 0 || arg_count % 2 != 0)
        resp_err(x->out, REPLY_ERR_SYNTAX);
    else if ((seen & OPT_NX) && (seen & OPT_XX))
        resp_err(x->out, REPLY_ERR_ZADD_NX_XX);
    else if (((seen & OPT_NX) && (seen & (OPT_GT | OPT_LT))) || ((seen & OPT_GT) && (seen & OPT_LT)))
        resp_err(x->out, REPLY_ERR_ZADD_GT_LT_NX);
    else if ((seen & ZADD_INCR) && arg_count > 2)
        resp_err(x->out, REPLY_ERR_ZADD_INCR_PAIR);
    else
        zadd_pairs(x, seen, at, (size_t)arg_count / 2);
}

/* ZINCRBY key increment member */
void cmd_zincrby(struct exec *x) {
    zadd_pairs(x, ZADD_INCR, 2, 1);
}

/* ZREM key member ... */
void cmd_zrem(struct exec *x) {
    struct key_view kv;
    struct zset z;
    int64_t removed = 0;
    enum cmd_zset_found found = cmd_zset_open_write(x, x->argv[1], &kv, &z);
    if (found == CMD_ZSET_WRONGTYPE)
        return;
    if (found == CMD_ZSET_OPEN)
        removed = (int64_t)zset_remove_all(&z, x->argv + 2, (size_t)x->argc - 2);
    if (removed > 0) {
        bool is_deleted = cmd_zset_close(&kv, &z);
        effect_put_verbatim(&kv);
        *effect_dirty_counter(&kv) += (uint64_t)removed - 1;
        exec_event(&kv, EVENT_ZSET, "zrem");
        if (is_deleted)
            exec_event(&kv, EVENT_GENERIC, "del");
    }
    resp_int(x->out, removed);
}

static void put_ranks_effect(struct key_view *kv, size_t from, size_t count) {
    char first[NUM_INT_TEXT_MAX], last[NUM_INT_TEXT_MAX];
    const struct bytes argv[] = {BYTES_LIT("ZREMRANGEBYRANK"), kv->x->argv[1],
                                 bytes_of(first, num_from_uint(first, from)),
                                 bytes_of(last, num_from_uint(last, from + count - 1))};
    effect_put(kv, COUNT_OF(argv), argv);
}

static void remove_range(struct exec *x, enum cmd_zset_by by, const char *event) {
    struct key_view kv;
    struct zset z;
    struct cmd_zset_range range;
    size_t from;
    if (!cmd_zset_arg_range(x, by, 2, 3, &range))
        return;
    enum cmd_zset_found found = cmd_zset_open_write(x, x->argv[1], &kv, &z);
    if (found == CMD_ZSET_WRONGTYPE)
        return;
    size_t count = found == CMD_ZSET_NONE ? 0 : cmd_zset_range_ranks(&z, &range, false, &from);
    if (count > 0) {
        bool is_deleted = count == zset_count(&z);
        bool is_reproducible = by != CMD_ZSET_BY_LEX || cmd_zset_has_one_score(&z);
        if (is_deleted) { /* deleting the key allows lazy free */
            key_delete(&kv);
        } else {
            zset_remove_range(&z, from, count);
            cmd_zset_close(&kv, &z);
        }
        if (is_reproducible)
            effect_put_verbatim(&kv);
        else
            put_ranks_effect(&kv, from, count);
        *effect_dirty_counter(&kv) += count - 1;
        exec_event(&kv, EVENT_ZSET, event);
        if (is_deleted)
            exec_event(&kv, EVENT_GENERIC, "del");
    }
    resp_int(x->out, (int64_t)count);
}

/* ZREMRANGEBYRANK key start stop */
void cmd_zremrangebyrank(struct exec *x) {
    remove_range(x, CMD_ZSET_BY_RANK, "zremrangebyrank");
}

/* ZREMRANGEBYSCORE key min max */
void cmd_zremrangebyscore(struct exec *x) {
    remove_range(x, CMD_ZSET_BY_SCORE, "zremrangebyscore");
}

/* ZREMRANGEBYLEX key min max */
void cmd_zremrangebylex(struct exec *x) {
    remove_range(x, CMD_ZSET_BY_LEX, "zremrangebylex");
}
