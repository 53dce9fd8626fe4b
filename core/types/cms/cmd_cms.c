/* cmd_cms.c: the commands of count-min sketches. All writes are deterministic.
 *
 * An item whose counters would leave their range gets an error, and changes nothing. But the default cell size of 4
 * keeps the behaviour of Redis 8.8: a counter that overflows stays at its maximum, and CMS.INFO has no cell_size. The
 * sketches of a CMS.MERGE must have the same cell size.
 *
 * Cell sizes and decrements follow Redis 8.12, but have not been compared with a running server. */
#include "core/handlers/cmd_memory.h"
#include "core/handlers/cmd_sketch.h"
#include "core/types/cms/cms.h"

#include "core/types/cms/errors.def"

#include <math.h>

/* ---- creating ---- */

static bool open_new(struct exec *x, struct cmd_sketch *c_out) {
    if (x->argc != 4 && x->argc != 6) {
        cmd_reply_arity(x);
        return false;
    }
    return cmd_require(x, cmd_sketch_try_open_new(x, VALUE_CMS, c_out), REPLY_ERR_CMS_EXISTS);
}

static bool read_cell_size(struct exec *x, uint64_t *bytes_out) {
    *bytes_out = CMS_CELL_BYTES_DEFAULT;
    return x->argc == 4 ||
           (cmd_require(x, bytes_is_word(x->argv[4], "cell_size"), REPLY_ERR_CMS_OPTION) &&
            cmd_require(x, num_parse_uint(x->argv[5], bytes_out) && cms_is_cell_size(*bytes_out),
                        REPLY_ERR_CMS_CELL_SIZE));
}

/* Creates the key and replies. The effect is always CMS.INITBYDIM, because a replica with another math library might
 * derive other dimensions from the arguments of CMS.INITBYPROB. */
static void create(struct cmd_sketch *c, int64_t width, int64_t depth) {
    uint64_t cell_bytes;
    if (!read_cell_size(c->kv.x, &cell_bytes))
        return;
    struct sketch_array counters = cmd_sketch_alloc(c, (uint64_t)width, (uint64_t)depth * cell_bytes);
    if (counters.data == NULL) {
        cmd_sketch_refuse(c);
        return;
    }
    c->object = cms_new(counters, (uint32_t)depth, (unsigned)cell_bytes, 0);
    cmd_sketch_commit(c);
    char text[2][NUM_INT_TEXT_MAX];
    struct bytes argv[] = {BYTES_LIT("CMS.INITBYDIM"),
                           c->kv.key,
                           bytes_of(text[0], num_from_int(text[0], width)),
                           bytes_of(text[1], num_from_int(text[1], depth)),
                           BYTES_LIT("CELL_SIZE"),
                           c->kv.x->argv[c->kv.x->argc - 1]};
    effect_put(&c->kv, cell_bytes == CMS_CELL_BYTES_DEFAULT ? 4 : 6, argv);
    resp_ok(c->kv.x->out);
}

/* CMS.INITBYDIM key width depth [CELL_SIZE bytes] */
void cmd_cms_initbydim(struct exec *x) {
    struct cmd_sketch c;
    int64_t width, depth;
    if (open_new(x, &c) && cmd_sketch_arg_count(x, 2, INT64_MAX, REPLY_ERR_CMS_WIDTH, &width) &&
        cmd_sketch_arg_count(x, 3, cmd_sketch_limit(x, CMD_SKETCH_DEPTH_MAX), REPLY_ERR_CMS_DEPTH, &depth))
        create(&c, width, depth);
}

/* CMS.INITBYPROB key error probability [CELL_SIZE bytes] */
void cmd_cms_initbyprob(struct exec *x) {
    struct cmd_sketch c;
    double error, probability;
    if (!open_new(x, &c) ||
        !cmd_require(x, num_parse_double(x->argv[2], &error) && error > 0 && error < 1,
                     REPLY_ERR_CMS_ERROR) ||
        !cmd_require(x, num_parse_double(x->argv[3], &probability) && probability > 0 && probability < 1,
                     REPLY_ERR_CMS_PROBABILITY))
        return;
    double width = ceil(2 / error);
    float depth = ceilf(log10f((float)probability) / log10f(0.5f)); /* Redis has single precision here */
    if (cmd_require(x, width < 0x1p63 && depth >= 1 && isfinite(depth), REPLY_ERR_CMS_INIT))
        create(&c, (int64_t)width, (int64_t)depth);
}

/* ---- counting ---- */

/* CMS.INCRBY key item increment [item increment ...] */
void cmd_cms_incrby(struct exec *x) {
    struct cmd_sketch c;
    int64_t increment = 0;
    if (x->argc % 2 != 0) {
        cmd_reply_arity(x);
        return;
    }
    if (cmd_sketch_open_existing(x, VALUE_CMS, REPLY_ERR_CMS_MISSING, &c) == NULL)
        return;
    for (int i = 3; i < x->argc; i += 2)
        if (!cmd_arg_int_or(x, i, &increment, REPLY_ERR_CMS_NUMBER) ||
            !cmd_require(x, increment != INT64_MIN, REPLY_ERR_CMS_INCREMENT))
            return;
    resp_array(x->out, (size_t)x->argc / 2 - 1);
    for (int i = 3; i < x->argc; i += 2) {
        if (x->argc > 4)
            (void)num_parse_int(x->argv[i], &increment);
        if (exec_may_replay_redis(x) && cms_would_saturate(c.object, x->argv[i - 1], increment))
            exec_note_ambiguous(x, c.kv.key, "it ignores an increment that overflows a count-min counter");
        int64_t count = cms_add(c.object, x->argv[i - 1], increment);
        if (count < 0)
            cmd_sketch_reply_item_error(x, increment < 0 ? REPLY_ERR_CMS_INCRBY_UNDERFLOW
                                                         : REPLY_ERR_CMS_INCRBY_OVERFLOW);
        else
            resp_int(x->out, count);
        exec_spend_unstoppable(x, cmd_sketch_item_work(c.object, x->argv[i - 1]));
    }
    cmd_sketch_commit(&c);
    effect_put_verbatim(&c.kv);
}

/* CMS.QUERY key item [item ...] */
void cmd_cms_query(struct exec *x) {
    const struct cms *s = cmd_sketch_read(x, x->argv[1], VALUE_CMS, REPLY_ERR_CMS_MISSING);
    if (s == NULL)
        return;
    resp_array(x->out, (size_t)x->argc - 2);
    for (int i = 2; i < x->argc && exec_spend(x, cmd_sketch_item_work(&s->sketch, x->argv[i])); i++)
        resp_int(x->out, (int64_t)cms_query(s, x->argv[i]));
}

/* CMS.INFO key */
void cmd_cms_info(struct exec *x) {
    const struct cms *s = cmd_sketch_read(x, x->argv[1], VALUE_CMS, REPLY_ERR_CMS_MISSING);
    if (s == NULL)
        return;
    bool has_default_cells = s->cell_bytes == CMS_CELL_BYTES_DEFAULT;
    resp_map(x->out, has_default_cells ? 3 : 4);
    cmd_sketch_reply_field(x, "width", cms_width(s));
    cmd_sketch_reply_field(x, "depth", s->sketch.depth);
    cmd_sketch_reply_field(x, "count", s->total);
    if (!has_default_cells)
        cmd_sketch_reply_field(x, "cell_size", s->cell_bytes);
}

/* ---- merging ---- */

enum {
    FROZEN_COPIES = 2, /* a changed page may be copied for a snapshot and for a script's rollback */
};

/* Checks that there is memory for the side effects of a merge, or replies with an error. A merge may change every page
 * of a frozen destination, and a merge across shards is propagated as a copy of its result. */
static bool probe_memory(const struct cmd_sketch *c) {
    const struct sketch *dest = c->object;
    bool may_cross_shards = c->kv.x->lent != NULL || c->kv.x->engines != NULL;
    return cmd_memory_probe_store(&c->kv, dest->cow != NULL ? FROZEN_COPIES * c->held_bytes : 0,
                                  may_cross_shards ? c->held_bytes : 0);
}

static bool read_sources(struct exec *x, const struct cms *dest, struct cms_source *sources, int count) {
    for (int i = 0; i < count; i++) {
        sources[i].weight = 1;
        if (x->argc > 3 + count &&
            !cmd_arg_int_or(x, 4 + count + i, &sources[i].weight, REPLY_ERR_CMS_WEIGHT))
            return false;
        const struct cms *s = sources[i].sketch =
            cmd_sketch_read(x, x->argv[3 + i], VALUE_CMS, REPLY_ERR_CMS_MISSING);
        if (s == NULL ||
            !cmd_require(x, cms_width(s) == cms_width(dest) && s->sketch.depth == dest->sketch.depth,
                         REPLY_ERR_CMS_DIMENSIONS) ||
            !cmd_require(x, s->cell_bytes == dest->cell_bytes, REPLY_ERR_CMS_MERGE_CELL_SIZE))
            return false;
    }
    return true;
}

/* Combines the sources that name the same key by adding their weights, so that the key is read once. Weights with
 * different signs, or whose sum overflows, stay separate: an intermediate sum may then overflow, which must still fail
 * the merge. Returns the new number of sources. *repeats_out is the number of repetitions that were not combined. */
static size_t fold_repeats(const struct exec *x, struct cms_source *sources, size_t count,
                           size_t *repeats_out) {
    uint32_t *firsts = cmd_find_repeats(x->argv + 3, count);
    size_t kept = 0;
    *repeats_out = 0;
    for (size_t i = 0; i < count; i++) {
        struct cms_source *before = firsts[i] != i ? &sources[firsts[firsts[i]]] : NULL;
        int64_t sum;
        if (before != NULL && (before->weight < 0) == (sources[i].weight < 0) &&
            num_add(before->weight, sources[i].weight, &sum)) {
            before->weight = sum;
            continue;
        }
        *repeats_out += before != NULL;
        /* The element of a key's first occurrence now holds the index of its last kept source. */
        firsts[firsts[i]] = (uint32_t)kept;
        sources[kept++] = sources[i];
    }
    mem_free(firsts);
    return kept;
}

static bool merge(struct exec *x, struct cms *dest, struct cms_source *sources, size_t count) {
    size_t repeats;
    count = fold_repeats(x, sources, count, &repeats);
    uint64_t source_work = CMS_COUNTER_WORK * cms_width(dest) * dest->sketch.depth;
    if (!cmd_require(x, repeats <= (uint64_t)exec_work_max(x) / source_work, REPLY_ERR_WORK_LIMIT) ||
        !cmd_require(x, cms_merge_fits(dest, sources, count, exec_budget(x)), REPLY_ERR_CMS_MERGE_OVERFLOW))
        return false;
    for (size_t at = 0, merged; (merged = cms_merge_step(dest, sources, count, at)) != 0; at += merged)
        exec_spend_unstoppable(x, (int64_t)(merged * count) * CMS_COUNTER_WORK);
    return true;
}

/* CMS.MERGE destination numkeys source [source ...] [WEIGHTS weight [weight ...]]
 * No key can be opened unless numkeys is valid, because the command is routed by it. */
void cmd_cms_merge(struct exec *x) {
    struct cmd_sketch c;
    int64_t count;
    if (!cmd_arg_int_or(x, 2, &count, REPLY_ERR_CMS_NUMKEYS) ||
        !cmd_require(x, count > 0, REPLY_ERR_CMS_NO_KEYS))
        return;
    int weights = cmd_sketch_find_word(x, 3, "weights");
    const struct reply_err *mismatch = weights != 0 ? REPLY_ERR_CMS_WEIGHT_COUNT : REPLY_ERR_CMS_KEY_COUNT;
    if (!cmd_require(x, count <= x->argc - 3, mismatch) ||
        cmd_sketch_open_existing(x, VALUE_CMS, REPLY_ERR_CMS_MISSING, &c) == NULL ||
        !cmd_require(x,
                     weights != 0 ? weights == 3 + count && x->argc == 4 + 2 * count : x->argc == 3 + count,
                     mismatch))
        return;
    struct cms_source *sources = mem_alloc((size_t)count * sizeof *sources);
    if (read_sources(x, c.object, sources, (int)count) && probe_memory(&c) &&
        merge(x, c.object, sources, (size_t)count)) {
        cmd_sketch_commit(&c);
        cmd_effect_store(&c.kv, true);
        resp_ok(x->out);
    }
    mem_free(sources);
}
