/* cmd_bloom.c: the commands of Bloom filters, except SCANDUMP and LOADCHUNK.
 *
 * The creation of a filter is propagated as BF.RESERVE with all its parameters, because a replica may have other
 * defaults. Additions are propagated verbatim, but only the items before the first one that could not be added. */
#include "core/handlers/cmd_sketch.h"
#include "core/types/bloom/bloom.h"
#include "core/types/bloom/config.h"

#include "core/types/bloom/errors.def"

#include <inttypes.h>
#include <math.h>

#define ERROR_CAP 0.25 /* a higher requested error rate is lowered to this */

enum {
    CAPACITY_MAX = 1 << 30,
    EXPANSION_MAX = 32768,
    NONSCALING_EXPANSION = 2, /* what is stored with NONSCALING; it has no effect */
    REDIS_CHAIN_BYTES = 32,   /* BF.INFO reports the size that the filter has in Redis */
    REDIS_FILTER_BYTES = 64,
};

struct settings {
    double error;
    int64_t capacity, expansion;
    bool is_nonscaling; /* also implied by an expansion of 0 */
    bool is_nocreate;
};

static struct settings default_settings(const struct exec *x) {
    const struct config *config = x->engine->config;
    return (struct settings){.error = config_bloom(config)->bf_error_rate,
                             .capacity = config_bloom(config)->bf_initial_size,
                             .expansion = config_bloom(config)->bf_expansion_factor};
}

/* ---- creating ---- */

static void put_reserve_effect(struct cmd_sketch *c, const struct settings *s) {
    char error[NUM_DOUBLE_SHORT_MAX], capacity[NUM_INT_TEXT_MAX], expansion[NUM_INT_TEXT_MAX];
    bool has_expansion = !s->is_nonscaling || s->expansion == 0;
    struct bytes argv[] = {BYTES_LIT("BF.RESERVE"),
                           c->kv.key,
                           bytes_of(error, num_from_double(error, s->error)),
                           bytes_of(capacity, num_from_int(capacity, s->capacity)),
                           has_expansion ? BYTES_LIT("EXPANSION") : BYTES_LIT("NONSCALING"),
                           bytes_of(expansion, num_from_int(expansion, s->expansion))};
    effect_put(&c->kv, 5 + has_expansion, argv);
}

/* Sets c->object to a new chain, or replies with an error. */
static bool create(struct cmd_sketch *c, const struct settings *s) {
    bool is_scaling = !s->is_nonscaling && s->expansion != 0;
    uint32_t options = BLOOM_EXACT_SIZE | BLOOM_HASH_64 | (is_scaling ? 0 : BLOOM_NONSCALING);
    struct bloom_filter f;
    c->refusal = REPLY_ERR_BLOOM_CREATE;
    if (bloom_plan(options, (uint64_t)s->capacity, fmin(s->error, ERROR_CAP) / (is_scaling ? 2 : 1), &f))
        f.bits = cmd_sketch_alloc(c, f.bits.len, 1);
    if (f.bits.data == NULL) {
        cmd_sketch_refuse(c);
        return false;
    }
    c->object =
        bloom_new(options, is_scaling || s->expansion == 0 ? (uint32_t)s->expansion : NONSCALING_EXPANSION);
    bloom_push(c->object, f, 0);
    return true;
}

/* Parses EXPANSION and NONSCALING of BF.RESERVE. Other words are ignored, as in Redis. */
static bool parse_reserve_options(struct exec *x, struct settings *s) {
    int at = cmd_sketch_find_word(x, 4, "expansion");
    s->is_nonscaling = cmd_sketch_find_word(x, 4, "nonscaling") != 0;
    return at == 0 ||
           (cmd_require(x, at + 1 < x->argc, REPLY_ERR_BLOOM_NO_EXPANSION) &&
            cmd_arg_int_or(x, at + 1, &s->expansion, REPLY_ERR_BLOOM_EXPANSION) &&
            cmd_require(x, !s->is_nonscaling || s->expansion == 0, REPLY_ERR_BLOOM_CANNOT_EXPAND) &&
            cmd_require(x, s->expansion >= 0 && s->expansion <= EXPANSION_MAX,
                        REPLY_ERR_BLOOM_EXPANSION_RANGE));
}

/* BF.RESERVE key error_rate capacity [EXPANSION expansion] [NONSCALING] */
void cmd_bf_reserve(struct exec *x) {
    struct settings s = default_settings(x);
    struct cmd_sketch c;
    if (x->argc > 7) {
        cmd_reply_arity(x);
        return;
    }
    if (!cmd_require(x, num_parse_double(x->argv[2], &s.error), REPLY_ERR_BLOOM_ERROR) ||
        !cmd_require(x, s.error > 0 && s.error < 1, REPLY_ERR_BLOOM_ERROR_RANGE) ||
        !cmd_arg_int_or(x, 3, &s.capacity, REPLY_ERR_BLOOM_CAPACITY) ||
        !cmd_require(x, s.capacity > 0 && s.capacity <= CAPACITY_MAX, REPLY_ERR_BLOOM_CAPACITY_RANGE) ||
        !parse_reserve_options(x, &s) || !cmd_sketch_open(x, VALUE_BLOOM, &c) ||
        !cmd_require(x, c.object == NULL, REPLY_ERR_FILTER_EXISTS) || !create(&c, &s))
        return;
    cmd_sketch_commit(&c);
    put_reserve_effect(&c, &s);
    resp_ok(x->out);
}

/* ---- adding ---- */

/* Appends a filter, or sets c->refusal. */
static bool grow(struct cmd_sketch *c) {
    struct bloom *b = c->object;
    struct bloom_filter f = {0};
    c->refusal = b->options & BLOOM_NONSCALING ? REPLY_ERR_BLOOM_FULL : REPLY_ERR_BLOOM_INSERT;
    if (!(b->options & BLOOM_NONSCALING) && bloom_plan_next(b, &f))
        f.bits = cmd_sketch_alloc(c, f.bits.len, 1);
    if (f.bits.data != NULL)
        bloom_push(b, f, 0);
    return f.bits.data != NULL;
}

/* The estimated nanoseconds for adding or finding an item. A filter that lacks the item costs about one probe, and at
 * most one filter is probed in full. The last filter has the most hashes. */
static int64_t item_work(const struct bloom *b) {
    return ((int64_t)b->sketch.count + bloom_filter_get(b, b->sketch.count - 1)->hashes) * CMD_ELEMENT_WORK;
}

/* Adds the items from argv[at] on and replies for each. Returns the index of the first item that cannot be added, or
 * argc. */
static int add_each(struct cmd_sketch *c, int at) {
    struct exec *x = c->kv.x;
    for (; at < x->argc; at++) {
        enum bloom_added added = bloom_add(c->object, x->argv[at]);
        if (UNLIKELY(added == BLOOM_FULL)) {
            if (!grow(c))
                break;
            added = bloom_add(c->object, x->argv[at]);
        }
        resp_bool(x->out, added == BLOOM_ADDED);
        exec_spend_unstoppable(x, item_work(c->object));
    }
    return at;
}

/* Runs BF.ADD, BF.MADD or BF.INSERT for the items from argv[first] on. `s` is used only if the key is missing. */
static void add_items(struct exec *x, const struct settings *s, int first, bool is_array) {
    struct cmd_sketch c;
    if (!cmd_sketch_open(x, VALUE_BLOOM, &c))
        return;
    bool is_new = c.object == NULL;
    if (is_new && (!cmd_require(x, !s->is_nocreate, REPLY_ERR_FILTER_MISSING) || !create(&c, s)))
        return;
    const struct bloom *b = c.object;
    uint64_t items = b->items;
    size_t mark = resp_defer(x->out);
    int end = add_each(&c, first);
    /* As in Redis, the reply ends at the first item that finds a non-scaling filter full. */
    int replied = end < x->argc && c.refusal == REPLY_ERR_BLOOM_FULL ? end + 1 : x->argc;
    for (int i = end; i < replied; i++)
        cmd_sketch_reply_item_error(x, c.refusal);
    if (is_array)
        resp_defer_array(x->out, mark, (size_t)(replied - first));
    cmd_sketch_commit(&c);
    if (is_new) {
        put_reserve_effect(&c, s);
        --*effect_dirty_counter(&c.kv); /* the two effects count as one change */
    }
    cmd_sketch_effect(&c, end, b->items != items);
}

/* BF.ADD key item */
void cmd_bf_add(struct exec *x) {
    struct settings s = default_settings(x);
    add_items(x, &s, 2, false);
}

/* BF.MADD key item [item ...] */
void cmd_bf_madd(struct exec *x) {
    struct settings s = default_settings(x);
    add_items(x, &s, 2, true);
}

/* Parses the option at argv[*at] and moves past it, or past the end if its value is missing. */
static bool parse_insert_option(struct exec *x, int *at, struct settings *s) {
    struct bytes word = x->argv[(*at)++];
    if (cmd_sketch_has_prefix(word, "n")) {
        *(cmd_sketch_has_prefix(word, "noc") ? &s->is_nocreate : &s->is_nonscaling) = true;
        return true;
    }
    bool is_capacity = cmd_sketch_has_prefix(word, "c");
    if (!cmd_require(x, is_capacity || cmd_sketch_has_prefix(word, "e"), REPLY_ERR_FILTER_OPTION))
        return false;
    if (*at == x->argc)
        return true;
    struct bytes value = x->argv[(*at)++];
    if (is_capacity)
        return cmd_require(
            x, num_parse_int(value, &s->capacity) && s->capacity > 0 && s->capacity <= CAPACITY_MAX,
            REPLY_ERR_FILTER_CAPACITY);
    if (cmd_sketch_has_prefix(word, "er"))
        return cmd_require(x, num_parse_double(value, &s->error) && s->error > 0 && s->error < 1,
                           REPLY_ERR_BLOOM_INSERT_ERROR);
    return cmd_require(
        x, num_parse_int(value, &s->expansion) && s->expansion >= 0 && s->expansion <= EXPANSION_MAX,
        REPLY_ERR_BLOOM_INSERT_EXPANSION);
}

/* BF.INSERT key [CAPACITY capacity] [ERROR error] [EXPANSION expansion] [NOCREATE] [NONSCALING] ITEMS item... */
void cmd_bf_insert(struct exec *x) {
    struct settings s = default_settings(x);
    int at = 2;
    while (at < x->argc && !cmd_sketch_has_prefix(x->argv[at], "i"))
        if (!parse_insert_option(x, &at, &s))
            return;
    if (at + 1 < x->argc)
        add_items(x, &s, at + 1, true);
    else
        cmd_reply_arity(x);
}

/* ---- reading ---- */

/* BF.EXISTS key item */
void cmd_bf_exists(struct exec *x) {
    const struct bloom *b = cmd_sketch_find(x, VALUE_BLOOM);
    int64_t work = b != NULL ? item_work(b) : 0;
    for (int i = 2; i < x->argc && exec_spend(x, work); i++)
        resp_bool(x->out, b != NULL && bloom_has(b, x->argv[i]));
}

/* BF.MEXISTS key item [item ...] */
void cmd_bf_mexists(struct exec *x) {
    resp_array(x->out, (size_t)x->argc - 2);
    cmd_bf_exists(x);
}

/* BF.CARD key */
void cmd_bf_card(struct exec *x) {
    struct key_view kv;
    if (!key_open_read(x, x->argv[1], &kv))
        resp_int(x->out, 0);
    else if (key_check_type(&kv, VALUE_BLOOM))
        resp_int(x->out, (int64_t)((const struct bloom *)entry_object(kv.entry))->items);
}

static void reply_info(struct exec *x, const struct bloom *b) {
    uint64_t capacity = 0, count = b->sketch.count;
    for (size_t i = 0; i < count; i++)
        capacity += bloom_filter_get(b, i)->capacity;
    const struct {
        const char *word, *name;
        uint64_t value;
        bool is_null;
    } fields[] = {
        {"capacity", "Capacity", capacity, false},
        {"size", "Size", REDIS_CHAIN_BYTES + count * REDIS_FILTER_BYTES + sketch_len(&b->sketch), false},
        {"filters", "Number of filters", count, false},
        {"items", "Number of items inserted", b->items, false},
        {"expansion", "Expansion rate", b->expansion, (b->options & BLOOM_NONSCALING) != 0},
    };
    size_t first = 0;
    while (x->argc == 3 && first < COUNT_OF(fields) && !bytes_is_word(x->argv[2], fields[first].word))
        first++;
    if (!cmd_require(x, first < COUNT_OF(fields), REPLY_ERR_BLOOM_INFO))
        return;
    size_t end = x->argc == 3 ? first + 1 : COUNT_OF(fields);
    bool has_names = x->argc == 2 || x->out->proto >= 3;
    (has_names ? resp_map : resp_array)(x->out, end - first);
    for (size_t i = first; i < end; i++) {
        if (has_names)
            resp_simple(x->out, bytes_cstr(fields[i].name));
        if (fields[i].is_null)
            resp_null(x->out);
        else
            resp_int(x->out, (int64_t)fields[i].value);
    }
}

/* BF.INFO key [CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION] */
void cmd_bf_info(struct exec *x) {
    if (x->argc > 3) {
        cmd_reply_arity(x);
        return;
    }
    const struct bloom *b = cmd_sketch_read(x, x->argv[1], VALUE_BLOOM, REPLY_ERR_FILTER_MISSING);
    if (b != NULL)
        reply_info(x, b);
}

/* BF.DEBUG key */
void cmd_bf_debug(struct exec *x) {
    const struct bloom *b = cmd_sketch_read(x, x->argv[1], VALUE_BLOOM, REPLY_ERR_FILTER_MISSING);
    if (b == NULL)
        return;
    struct buf line = {0};
    resp_array(x->out, 1 + (size_t)b->sketch.count);
    buf_printf(&line, "size:%" PRIu64, b->items);
    resp_bulk(x->out, buf_bytes(&line));
    for (size_t i = 0; i < b->sketch.count; i++) {
        const struct bloom_filter *f = bloom_filter_get(b, i);
        buf_truncate(&line, 0);
        buf_printf(&line,
                   "bytes:%zu bits:%" PRIu64 " hashes:%u hashwidth:%d capacity:%" PRIu64 " size:%" PRIu64
                   " ratio:%g",
                   f->bits.len, bloom_filter_bits(f), f->hashes, b->options & BLOOM_HASH_64 ? 64 : 32,
                   f->capacity, bloom_filter_items(b, i), f->error);
        resp_bulk(x->out, buf_bytes(&line));
    }
    buf_deinit(&line);
}
