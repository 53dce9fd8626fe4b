/* cmd_tdigest.c: the commands of t-digests. All writes are deterministic.
 *
 * Unlike in Redis, a digest is compressed at each write, so TDIGEST.INFO shows nothing unmerged and a replica equals
 * its primary. The estimates of a single observation are that observation, and ranks are exact for the centroids. */
#include "core/base/min_max.h"
#include "core/handlers/cmd_sketch.h"
#include "core/types/tdigest/tdigest_query.h"

#include "core/types/tdigest/errors.def"

#include <math.h>

enum {
    DEFAULT_COMPRESSION = 100,
    REDIS_HEADER_BYTES = 80, /* TDIGEST.INFO reports the size that the digest has in Redis */
};

static const struct tdigest *read_digest(struct exec *x, int i) {
    return cmd_sketch_read(x, x->argv[i], VALUE_TDIGEST, REPLY_ERR_TDIGEST_MISSING);
}

/* ---- writing ---- */

static bool parse_compression(struct exec *x, int i, int64_t *value_out) {
    return cmd_arg_int_or(x, i, value_out, REPLY_ERR_TDIGEST_COMPRESSION) &&
           cmd_require(x, *value_out > 0, REPLY_ERR_TDIGEST_COMPRESSION_SIGN) &&
           cmd_require(x,
                       *value_out <=
                           (exec_is_replay(x) ? TDIGEST_COMPRESSION_MAX : TDIGEST_CLIENT_COMPRESSION_MAX),
                       REPLY_ERR_TDIGEST_COMPRESSION_RANGE);
}

/* TDIGEST.CREATE key [COMPRESSION compression] */
void cmd_tdigest_create(struct exec *x) {
    struct cmd_sketch c;
    int64_t compression = DEFAULT_COMPRESSION;
    if (x->argc != 2 && x->argc != 4) {
        cmd_reply_arity(x);
        return;
    }
    if (!cmd_sketch_open(x, VALUE_TDIGEST, &c) || !cmd_require(x, c.object == NULL, REPLY_ERR_TDIGEST_EXISTS))
        return;
    if (x->argc == 4 &&
        (!cmd_require(x, cmd_sketch_find_word(x, 2, "compression") != 0, REPLY_ERR_TDIGEST_KEYWORD) ||
         !parse_compression(x, 3, &compression)))
        return;
    c.object = tdigest_new((uint32_t)compression);
    cmd_sketch_commit_ok(&c);
}

/* TDIGEST.RESET key */
void cmd_tdigest_reset(struct exec *x) {
    struct cmd_sketch c;
    if (cmd_sketch_open_existing(x, VALUE_TDIGEST, REPLY_ERR_TDIGEST_MISSING, &c) == NULL)
        return;
    tdigest_reset(c.object);
    cmd_sketch_commit_ok(&c);
}

/* Prepares c->object for more centroids of this total weight, or sets c->refusal. */
static bool make_room(struct cmd_sketch *c, uint64_t count, uint64_t weight) {
    struct tdigest *t = c->object;
    c->refusal = REPLY_ERR_TDIGEST_OVERFLOW;
    if (weight > TDIGEST_WEIGHT_MAX - t->weight)
        return false;
    uint64_t room = tdigest_room_needed(t, count);
    if (room == 0)
        return true;
    struct sketch_array array = cmd_sketch_alloc(c, room, sizeof(struct tdigest_centroid));
    if (array.data != NULL)
        tdigest_grow(t, array);
    return array.data != NULL;
}

static bool parse_observations(struct exec *x, struct tdigest_centroid *list) {
    for (int i = 2; i < x->argc; i++, list++) {
        list->weight = 1;
        if (!cmd_require(x, num_parse_double(x->argv[i], &list->mean), REPLY_ERR_TDIGEST_OBSERVATION) ||
            !cmd_require(x, isfinite(list->mean), REPLY_ERR_TDIGEST_INFINITE))
            return false;
    }
    return true;
}

/* TDIGEST.ADD key value [value ...] */
void cmd_tdigest_add(struct exec *x) {
    struct cmd_sketch c;
    if (cmd_sketch_open_existing(x, VALUE_TDIGEST, REPLY_ERR_TDIGEST_MISSING, &c) == NULL)
        return;
    size_t count = (size_t)x->argc - 2;
    struct tdigest_centroid one, *list = count == 1 ? &one : mem_alloc(count * sizeof *list);
    if (parse_observations(x, list)) {
        if (make_room(&c, count, count)) {
            tdigest_add(c.object, list, count);
            cmd_sketch_commit_ok(&c);
        } else {
            resp_err(x->out, c.refusal);
        }
    }
    if (list != &one)
        mem_free(list);
}

/* ---- merging ---- */

enum {
    CENTROID_WORK = 10, /* estimated nanoseconds to pass one centroid of the result */
    SORTED_PASSES = 8,  /* a centroid of a source costs as much as this many passes */
    FREE_PASSES = 32,   /* passes per centroid of each distinct source that are exempt from the work limit */
};

struct merge {
    const struct tdigest **sources; /* the destination first, unless it is missing or overridden */
    size_t count;
    int64_t compression; /* 0: not given */
    bool is_override;
};

/* Parses COMPRESSION and OVERRIDE. If one of them is present, other words are ignored, as in Redis. */
static bool parse_merge_options(struct exec *x, int from, struct merge *m) {
    int at = cmd_sketch_find_word(x, from, "compression");
    m->is_override = cmd_sketch_find_word(x, from, "override") != 0;
    if (at + 1 == x->argc) {
        cmd_reply_arity(x);
        return false;
    }
    if (at != 0)
        return parse_compression(x, at + 1, &m->compression);
    return cmd_require(x, m->is_override || from == x->argc, REPLY_ERR_TDIGEST_KEYWORD);
}

static bool read_sources(struct exec *x, const struct tdigest *dest, int count, struct merge *m) {
    uint32_t largest = 0;
    if (dest != NULL && !m->is_override)
        m->sources[m->count++] = dest;
    for (int i = 3; i < 3 + count; i++) {
        const struct tdigest *t =
            dest != NULL && bytes_equal(x->argv[i], x->argv[1]) ? dest : read_digest(x, i);
        if (t == NULL)
            return false;
        m->sources[m->count++] = t;
        largest = MAX_OF(t->compression, largest);
    }
    if (m->compression == 0)
        m->compression = dest != NULL && !m->is_override ? dest->compression : largest;
    return true;
}

/* The work that this merge may take: the usual limit, plus an allowance in proportion to each distinct source. The
 * limit is needed because every source costs a pass over the result, even if it is tiny or a repetition. */
static int64_t find_work_max(const struct exec *x, const struct merge *m, size_t named_count) {
    size_t skipped = m->count - named_count; /* the destination */
    uint32_t *firsts = cmd_find_repeats(x->argv + 3, named_count);
    int64_t work = exec_work_max(x);
    for (size_t i = 0; i < m->count; i++)
        if (i < skipped || firsts[i - skipped] == i - skipped)
            work += (int64_t)m->sources[i]->count * FREE_PASSES * CENTROID_WORK;
    mem_free(firsts);
    return work;
}

static bool add_digest(struct cmd_sketch *c, const struct tdigest *from) {
    struct tdigest *t = c->object;
    if (from->count == 0)
        return true;
    if (!make_room(c, from->count, from->weight))
        return false;
    size_t bytes = from->count * sizeof(struct tdigest_centroid);
    struct tdigest_centroid *list = memcpy(mem_alloc(bytes), tdigest_centroids(from), bytes);
    tdigest_add(t, list, from->count);
    mem_free(list);
    return true;
}

/* The result replaces the destination, so as in Redis it is a new key, without a TTL. */
static void store_merged(struct cmd_sketch *c, const struct merge *m, int64_t work_max) {
    struct budget limit = budget_fixed(work_max);
    c->object = tdigest_new((uint32_t)m->compression);
    c->held_bytes = 0;
    for (size_t i = 0; i < m->count; i++) {
        const struct tdigest *result = c->object;
        int64_t passes =
            m->sources[i]->count == 0 ? 0 : result->count + SORTED_PASSES * (int64_t)m->sources[i]->count;
        c->refusal = REPLY_ERR_WORK_LIMIT;
        if (!budget_spend(&limit, passes * CENTROID_WORK) || !exec_spend(c->kv.x, passes * CENTROID_WORK) ||
            !add_digest(c, m->sources[i])) {
            cmd_sketch_refuse(c);
            return;
        }
    }
    bool is_blessed = c->kv.entry != NULL && entry_is_blessed(c->kv.entry);
    (void)key_delete(&c->kv);
    cmd_sketch_commit(c);
    key_set_blessed(&c->kv, is_blessed);
    cmd_effect_store(&c->kv, true);
    resp_ok(c->kv.x->out);
}

/* TDIGEST.MERGE destination numkeys source [source ...] [COMPRESSION compression] [OVERRIDE]
 * No key can be opened unless numkeys is valid, because the command is routed by it. */
void cmd_tdigest_merge(struct exec *x) {
    struct cmd_sketch c;
    struct merge m = {0};
    int64_t count;
    if (!cmd_arg_int_or(x, 2, &count, REPLY_ERR_TDIGEST_NUMKEYS) ||
        !cmd_require(x, count > 0, REPLY_ERR_TDIGEST_NO_KEYS))
        return;
    if (count > x->argc - 3) {
        cmd_reply_arity(x);
        return;
    }
    (void)cmd_sketch_find(x, VALUE_TDIGEST); /* counts a hit or miss */
    if (!cmd_sketch_open(x, VALUE_TDIGEST, &c) || !parse_merge_options(x, 3 + (int)count, &m))
        return;
    m.sources = mem_alloc(((size_t)count + 1) * sizeof *m.sources);
    if (read_sources(x, c.object, (int)count, &m))
        store_merged(&c, &m, find_work_max(x, &m, (size_t)count));
    mem_free(m.sources);
}

/* ---- estimates for each argument ---- */

/* A command that replies with one estimate for each of its arguments. */
struct estimate {
    /* Parses argv[i], or replies with an error. */
    bool (*parse)(struct exec *x, int i, double *arg_out);
    void (*reply)(struct resp_out *out, const struct tdigest_query *q, double arg, bool is_reversed);
    bool is_reversed;
};

static void reply_estimates(struct exec *x, struct estimate how) {
    const struct tdigest *t = read_digest(x, 1);
    double arg;
    if (t == NULL)
        return;
    for (int i = 2; i < x->argc; i++)
        if (!how.parse(x, i, &arg))
            return;
    struct tdigest_query q;
    tdigest_query_init(&q, t);
    resp_array(x->out, (size_t)x->argc - 2);
    for (int i = 2; i < x->argc && how.parse(x, i, &arg); i++)
        how.reply(x->out, &q, arg, how.is_reversed);
    tdigest_query_deinit(&q);
}

static bool parse_quantile(struct exec *x, int i, double *arg_out) {
    return cmd_require(x, num_parse_double(x->argv[i], arg_out), REPLY_ERR_TDIGEST_QUANTILE) &&
           cmd_require(x, *arg_out >= 0 && *arg_out <= 1, REPLY_ERR_TDIGEST_QUANTILE_RANGE);
}

static void reply_quantile(struct resp_out *out, const struct tdigest_query *q, double quantile,
                           [[maybe_unused]] bool is_reversed) {
    double weight = (double)q->digest->weight;
    resp_double(out, weight == 0 ? NAN : tdigest_query_value(q, quantile * weight));
}

/* TDIGEST.QUANTILE key quantile [quantile ...] */
void cmd_tdigest_quantile(struct exec *x) {
    reply_estimates(x, (struct estimate){parse_quantile, reply_quantile, false});
}

static bool parse_cdf(struct exec *x, int i, double *arg_out) {
    return cmd_require(x, num_parse_double(x->argv[i], arg_out), REPLY_ERR_TDIGEST_CDF);
}

static void reply_cdf(struct resp_out *out, const struct tdigest_query *q, double value,
                      [[maybe_unused]] bool is_reversed) {
    double weight = (double)q->digest->weight;
    resp_double(out, weight == 0 ? NAN : tdigest_query_position(q, value) / weight);
}

/* TDIGEST.CDF key value [value ...] */
void cmd_tdigest_cdf(struct exec *x) {
    reply_estimates(x, (struct estimate){parse_cdf, reply_cdf, false});
}

static bool parse_value(struct exec *x, int i, double *arg_out) {
    return cmd_require(x, num_parse_double(x->argv[i], arg_out), REPLY_ERR_TDIGEST_VALUE);
}

/* Replies with the rank of a value, rounding halves down. The reply is -2 for an empty digest, and -1 for a value
 * before the first observation. */
static void reply_rank(struct resp_out *out, const struct tdigest_query *q, double value, bool is_reversed) {
    const struct tdigest *t = q->digest;
    if (t->weight == 0) {
        resp_int(out, -2);
    } else if (is_reversed ? value > t->max : value < t->min) {
        resp_int(out, -1);
    } else {
        double position = tdigest_query_position(q, value);
        resp_int(out, (int64_t)ceil((is_reversed ? (double)t->weight - position : position) - 0.5));
    }
}

/* TDIGEST.RANK key value [value ...] */
void cmd_tdigest_rank(struct exec *x) {
    reply_estimates(x, (struct estimate){parse_value, reply_rank, false});
}

/* TDIGEST.REVRANK key value [value ...] */
void cmd_tdigest_revrank(struct exec *x) {
    reply_estimates(x, (struct estimate){parse_value, reply_rank, true});
}

static bool parse_rank(struct exec *x, int i, double *arg_out) {
    int64_t rank = 0;
    bool is_valid = cmd_arg_int_or(x, i, &rank, REPLY_ERR_TDIGEST_RANK) &&
                    cmd_require(x, rank >= 0, REPLY_ERR_TDIGEST_RANK_SIGN);
    *arg_out = (double)rank;
    return is_valid;
}

static void reply_by_rank(struct resp_out *out, const struct tdigest_query *q, double rank,
                          bool is_reversed) {
    double weight = (double)q->digest->weight;
    if (weight == 0)
        resp_double(out, NAN);
    else if (rank >= weight)
        resp_double(out, is_reversed ? -INFINITY : INFINITY);
    else
        resp_double(out, tdigest_query_value(q, !is_reversed ? rank
                                                : rank == 0  ? weight
                                                             : weight - rank - 1));
}

/* TDIGEST.BYRANK key rank [rank ...] */
void cmd_tdigest_byrank(struct exec *x) {
    reply_estimates(x, (struct estimate){parse_rank, reply_by_rank, false});
}

/* TDIGEST.BYREVRANK key rank [rank ...] */
void cmd_tdigest_byrevrank(struct exec *x) {
    reply_estimates(x, (struct estimate){parse_rank, reply_by_rank, true});
}

/* ---- other reads ---- */

/* TDIGEST.TRIMMED_MEAN key low high */
void cmd_tdigest_trimmed_mean(struct exec *x) {
    const struct tdigest *t = read_digest(x, 1);
    double low, high;
    if (t != NULL && cmd_require(x, num_parse_double(x->argv[2], &low), REPLY_ERR_TDIGEST_LOW_CUT) &&
        cmd_require(x, num_parse_double(x->argv[3], &high), REPLY_ERR_TDIGEST_HIGH_CUT) &&
        cmd_require(x, low >= 0 && low <= 1 && high >= 0 && high <= 1, REPLY_ERR_TDIGEST_CUT_RANGE) &&
        cmd_require(x, low < high, REPLY_ERR_TDIGEST_CUT_ORDER))
        resp_double(x->out, t->weight == 0 ? NAN : tdigest_query_trimmed_mean(t, low, high));
}

/* TDIGEST.MIN key */
void cmd_tdigest_min(struct exec *x) {
    const struct tdigest *t = read_digest(x, 1);
    if (t != NULL)
        resp_double(x->out, t->weight == 0 ? NAN : t->min);
}

/* TDIGEST.MAX key */
void cmd_tdigest_max(struct exec *x) {
    const struct tdigest *t = read_digest(x, 1);
    if (t != NULL)
        resp_double(x->out, t->weight == 0 ? NAN : t->max);
}

/* TDIGEST.INFO key */
void cmd_tdigest_info(struct exec *x) {
    const struct tdigest *t = read_digest(x, 1);
    if (t == NULL)
        return;
    resp_map(x->out, 9);
    cmd_sketch_reply_field(x, "Compression", t->compression);
    cmd_sketch_reply_field(x, "Capacity", tdigest_capacity(t));
    cmd_sketch_reply_field(x, "Merged nodes", t->count);
    cmd_sketch_reply_field(x, "Unmerged nodes", 0);
    cmd_sketch_reply_field(x, "Merged weight", t->weight);
    cmd_sketch_reply_field(x, "Unmerged weight", 0);
    cmd_sketch_reply_field(x, "Observations", t->weight);
    cmd_sketch_reply_field(x, "Total compressions", t->compressions);
    cmd_sketch_reply_field(x, "Memory usage",
                           REDIS_HEADER_BYTES + tdigest_capacity(t) * sizeof(struct tdigest_centroid));
}
