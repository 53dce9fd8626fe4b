/* cmd_cuckoo.c: the commands of cuckoo filters.
 *
 * The creation of a filter is propagated as CF.RESERVE with all its parameters, because a replica may have other
 * defaults. Additions are propagated verbatim, but only the items before the first one that was refused. */
#include "core/base/min_max.h"
#include "core/handlers/cmd_sketch.h"
#include "core/types/cuckoo/config.h"
#include "core/types/cuckoo/cuckoo.h"

#include "core/types/cuckoo/errors.def"

#include <inttypes.h>

enum {
    CAPACITY_MAX = 1 << 30,
    /* One item can cause 65,535 evictions, however small the filter is. Each item may cause this many for free. Further
     * evictions count against the limit on a command's work. */
    ITEM_EVICTIONS_MAX = 512,
    EVICTION_WORK = 48,     /* estimated nanoseconds */
    REDIS_CHAIN_BYTES = 40, /* CF.INFO reports the size that the filter has in Redis */
    REDIS_TABLE_BYTES = 16,
};

enum setting { ITERATIONS, BUCKET_SIZE, EXPANSION, SETTING_COUNT };

/* The options of CF.RESERVE, in the order in which Redis checks them. */
static const struct {
    const char *word;
    int min, max;
} options[SETTING_COUNT] = {
    [ITERATIONS] = {"MAXITERATIONS", 1, CUCKOO_ITERATIONS_MAX},
    [BUCKET_SIZE] = {"BUCKETSIZE", 1, CUCKOO_BUCKET_SIZE_MAX},
    [EXPANSION] = {"EXPANSION", 0, CUCKOO_EXPANSION_MAX},
};

struct settings {
    int64_t capacity;
    int64_t of[SETTING_COUNT]; /* indexed by enum setting */
    bool is_nocreate;
};

static struct settings default_settings(const struct exec *x) {
    const struct config *config = x->engine->config;
    int least = 2 * config_cuckoo(config)->cf_bucket_size;
    return (struct settings){.capacity = MAX_OF(config_cuckoo(config)->cf_initial_size, least),
                             .of = {[ITERATIONS] = config_cuckoo(config)->cf_max_iterations,
                                    [BUCKET_SIZE] = config_cuckoo(config)->cf_bucket_size,
                                    [EXPANSION] = config_cuckoo(config)->cf_expansion_factor}};
}

/* ---- creating ---- */

/* Appends an empty table to c->object. Returns false, with c->refusal set, if a limit forbids it. */
static bool push_table(struct cmd_sketch *c, uint64_t buckets) {
    const struct exec *x = c->kv.x;
    const struct sketch *tables = c->object;
    c->refusal = REPLY_ERR_CUCKOO_EXPANSIONS;
    if (tables->count >= cuckoo_client_tables_max(config_cuckoo(x->engine->config)->cf_max_expansions) &&
        !exec_is_replay(x))
        return false;
    struct cuckoo *filter = c->object;
    struct sketch_array slots = cmd_sketch_alloc(c, buckets, filter->shape.bucket_size);
    if (slots.data != NULL)
        cuckoo_push(filter, slots);
    return slots.data != NULL;
}

static uint64_t round_up_to_power(int64_t n) {
    return n <= 1 ? (uint64_t)n : UINT64_C(2) << (63 - __builtin_clzll((uint64_t)n - 1));
}

/* Sets c->object to a new filter, or replies with an error. */
static bool create(struct cmd_sketch *c, const struct settings *s) {
    struct cuckoo_shape shape = {(uint16_t)s->of[BUCKET_SIZE], (uint16_t)s->of[ITERATIONS],
                                 (uint16_t)round_up_to_power(s->of[EXPANSION])};
    c->object = cuckoo_new(shape, 0, 0);
    if (push_table(c, round_up_to_power(s->capacity / shape.bucket_size)))
        return true;
    cmd_sketch_refuse(c);
    return false;
}

static void put_reserve_effect(struct cmd_sketch *c, const struct settings *s) {
    char text[1 + SETTING_COUNT][NUM_INT_TEXT_MAX];
    struct bytes argv[3 + 2 * SETTING_COUNT] = {BYTES_LIT("CF.RESERVE"), c->kv.key,
                                                bytes_of(text[0], num_from_int(text[0], s->capacity))};
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        argv[3 + 2 * i] = bytes_cstr(options[i].word);
        argv[4 + 2 * i] = bytes_of(text[1 + i], num_from_int(text[1 + i], s->of[i]));
    }
    effect_put(&c->kv, COUNT_OF(argv), argv);
}

/* Parses the options of CF.RESERVE. Other words are ignored, as in Redis. */
static bool parse_reserve_options(struct exec *x, struct settings *s) {
    for (size_t i = 0; i < SETTING_COUNT; i++) {
        int at = cmd_sketch_find_word(x, 3, options[i].word);
        if (at != 0 && (at + 1 == x->argc || !num_parse_int(x->argv[at + 1], &s->of[i]))) {
            resp_errorf(x->out, "Couldn't parse %s", options[i].word);
            return false;
        }
        if (s->of[i] < options[i].min || s->of[i] > options[i].max) {
            resp_errorf(x->out, "%s: value must be in the range [%d, %d]", options[i].word, options[i].min,
                        options[i].max);
            return false;
        }
    }
    return true;
}

/* CF.RESERVE key capacity [BUCKETSIZE size] [MAXITERATIONS iterations] [EXPANSION expansion] */
void cmd_cf_reserve(struct exec *x) {
    struct settings s = default_settings(x);
    struct cmd_sketch c;
    if (x->argc % 2 == 0) {
        cmd_reply_arity(x);
        return;
    }
    if (!cmd_arg_int_or(x, 2, &s.capacity, REPLY_ERR_FILTER_CAPACITY) || !parse_reserve_options(x, &s) ||
        !cmd_require(x, s.capacity >= 2 * s.of[BUCKET_SIZE] && s.capacity <= CAPACITY_MAX,
                     REPLY_ERR_CUCKOO_CAPACITY) ||
        !cmd_sketch_open(x, VALUE_CUCKOO, &c) || !cmd_require(x, c.object == NULL, REPLY_ERR_FILTER_EXISTS) ||
        !create(&c, &s))
        return;
    cmd_sketch_commit(&c);
    put_reserve_effect(&c, &s);
    resp_ok(x->out);
}

/* ---- adding and removing ---- */

/* Flags. ADD_UNIQUE skips items that are present (the NX commands). ADD_ARRAY replies with an array (CF.INSERT). */
enum add_mode { ADD_UNIQUE = 1, ADD_ARRAY = 2 };

/* The result for one item. FULL, PRESENT and ADDED have the values that CF.INSERTNX replies with. REFUSED ends the
 * command: this item and all later ones get the error c->refusal. */
enum added { FULL = -1, PRESENT, ADDED, REFUSED };

/* The estimated nanoseconds for looking at an item's buckets in each table. */
static int64_t item_work(const struct cuckoo *filter) {
    return filter->sketch.count * (int64_t)(CMD_ELEMENT_WORK + filter->shape.bucket_size);
}

static enum added add_item(struct cmd_sketch *c, struct bytes item, unsigned mode, uint64_t *evictions) {
    struct cuckoo *filter = c->object;
    uint64_t hash = cuckoo_hash(item);
    if ((mode & ADD_UNIQUE) && cuckoo_has(filter, hash))
        return PRESENT;
    if (LIKELY(cuckoo_add(filter, hash, evictions)))
        return ADDED;
    uint64_t buckets = cuckoo_next_buckets(filter);
    c->refusal = REPLY_ERR_CUCKOO_FULL;
    if (buckets == 0)
        return mode & ADD_ARRAY ? FULL : REFUSED;
    return push_table(c, buckets) && cuckoo_add(filter, hash, evictions) ? ADDED : REFUSED;
}

/* Replies for each item from argv[at] on. Returns the index of the first that was refused, or argc. */
static int add_each(struct cmd_sketch *c, int at, unsigned mode) {
    struct exec *x = c->kv.x;
    uint64_t evictions_max = (uint64_t)exec_work_max(x) / EVICTION_WORK;
    for (uint64_t evictions = 0; at < x->argc; at++) {
        if (UNLIKELY(evictions > evictions_max + (uint64_t)at * ITEM_EVICTIONS_MAX)) {
            c->refusal = REPLY_ERR_CUCKOO_FULL;
            break;
        }
        uint64_t before = evictions;
        enum added added = add_item(c, x->argv[at], mode, &evictions);
        exec_spend_unstoppable(x, item_work(c->object) + (int64_t)(evictions - before) * EVICTION_WORK);
        if (added == REFUSED)
            break;
        if (mode == (ADD_ARRAY | ADD_UNIQUE) || (added == FULL && x->out->proto < 3))
            resp_int(x->out, added);
        else
            resp_bool(x->out, added == ADDED);
    }
    for (int i = at; i < x->argc; i++)
        resp_err(x->out, c->refusal);
    return at;
}

static void add_items(struct exec *x, const struct settings *s, int first, unsigned mode) {
    struct cmd_sketch c;
    if (!cmd_sketch_open(x, VALUE_CUCKOO, &c))
        return;
    const struct cuckoo *filter = c.object;
    bool is_new = filter == NULL;
    unsigned tables = is_new ? 1 : filter->sketch.count;
    if (!cmd_require(x, !is_new || !s->is_nocreate, REPLY_ERR_FILTER_MISSING) ||
        !cmd_require(
            x, tables < (unsigned)config_cuckoo(x->engine->config)->cf_max_expansions || exec_is_replay(x),
            REPLY_ERR_CUCKOO_EXPANSIONS) ||
        (is_new && !create(&c, s)))
        return;
    filter = c.object;
    uint64_t items = filter->items;
    if (mode & ADD_ARRAY)
        resp_array(x->out, (size_t)(x->argc - first));
    int end = add_each(&c, first, mode);
    if (end == first && !is_new)
        return;
    cmd_sketch_commit(&c);
    if (is_new) {
        put_reserve_effect(&c, s);
        --*effect_dirty_counter(&c.kv); /* the two effects count as one change */
    }
    cmd_sketch_effect(&c, end, filter->items != items);
}

/* CF.ADD key item */
void cmd_cf_add(struct exec *x) {
    struct settings s = default_settings(x);
    add_items(x, &s, 2, 0);
}

/* CF.ADDNX key item */
void cmd_cf_addnx(struct exec *x) {
    struct settings s = default_settings(x);
    add_items(x, &s, 2, ADD_UNIQUE);
}

static bool parse_insert_capacity(struct exec *x, int at, struct settings *s) {
    int64_t least = 2 * s->of[BUCKET_SIZE];
    if (!cmd_arg_int_or(x, at, &s->capacity, REPLY_ERR_FILTER_CAPACITY))
        return false;
    if (s->capacity < least && exec_is_replay(x)) /* the primary may have smaller buckets */
        s->capacity = least;
    return cmd_require(x, s->capacity >= least && s->capacity <= CAPACITY_MAX,
                       REPLY_ERR_CUCKOO_INSERT_CAPACITY);
}

static void insert(struct exec *x, unsigned mode) {
    struct settings s = default_settings(x);
    int at = 2;
    for (; at < x->argc && !cmd_sketch_has_prefix(x->argv[at], "i"); at++) {
        if (cmd_sketch_has_prefix(x->argv[at], "n"))
            s.is_nocreate = true;
        else if (!cmd_require(x, cmd_sketch_has_prefix(x->argv[at], "c"), REPLY_ERR_FILTER_OPTION) ||
                 (++at < x->argc && !parse_insert_capacity(x, at, &s)))
            return;
    }
    if (at + 1 < x->argc)
        add_items(x, &s, at + 1, mode);
    else
        cmd_reply_arity(x);
}

/* CF.INSERT key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...] */
void cmd_cf_insert(struct exec *x) {
    insert(x, ADD_ARRAY);
}

/* CF.INSERTNX key [CAPACITY capacity] [NOCREATE] ITEMS item [item ...] */
void cmd_cf_insertnx(struct exec *x) {
    insert(x, ADD_ARRAY | ADD_UNIQUE);
}

/* Opens an existing filter for CF.DEL or CF.COMPACT, which reply `missing` both to a missing key and to another
 * type. */
static bool open_filter(struct exec *x, const struct reply_err *missing, struct cmd_sketch *c_out) {
    (void)cmd_sketch_try_open_new(x, VALUE_CUCKOO, c_out);
    return cmd_require(x, c_out->object != NULL, missing);
}

/* CF.DEL key item */
void cmd_cf_del(struct exec *x) {
    struct cmd_sketch c;
    if (!open_filter(x, REPLY_ERR_CUCKOO_DEL_MISSING, &c))
        return;
    bool is_removed = cuckoo_remove(c.object, cuckoo_hash(x->argv[2]));
    cmd_sketch_commit(&c);
    cmd_sketch_effect(&c, x->argc, is_removed);
    resp_bool(x->out, is_removed);
}

/* CF.COMPACT key */
void cmd_cf_compact(struct exec *x) {
    struct cmd_sketch c;
    if (!open_filter(x, REPLY_ERR_CUCKOO_COMPACT_MISSING, &c))
        return;
    cuckoo_compact(c.object);
    cmd_sketch_commit_ok(&c);
}

/* ---- reading ---- */

/* CF.EXISTS key item */
void cmd_cf_exists(struct exec *x) {
    const struct cuckoo *filter = cmd_sketch_find(x, VALUE_CUCKOO);
    int64_t work = filter != NULL ? item_work(filter) : 0;
    for (int i = 2; i < x->argc && exec_spend(x, work); i++)
        resp_bool(x->out, filter != NULL && cuckoo_has(filter, cuckoo_hash(x->argv[i])));
}

/* CF.MEXISTS key item [item ...] */
void cmd_cf_mexists(struct exec *x) {
    resp_array(x->out, (size_t)x->argc - 2);
    cmd_cf_exists(x);
}

/* CF.COUNT key item */
void cmd_cf_count(struct exec *x) {
    const struct cuckoo *filter = cmd_sketch_find(x, VALUE_CUCKOO);
    resp_int(x->out, filter != NULL ? (int64_t)cuckoo_count(filter, cuckoo_hash(x->argv[2])) : 0);
}

/* CF.INFO key */
void cmd_cf_info(struct exec *x) {
    const struct cuckoo *f = cmd_sketch_read(x, x->argv[1], VALUE_CUCKOO, REPLY_ERR_FILTER_MISSING);
    if (f == NULL)
        return;
    resp_map(x->out, 8);
    cmd_sketch_reply_field(x, "Size",
                           REDIS_CHAIN_BYTES + (uint64_t)f->sketch.count * REDIS_TABLE_BYTES +
                               sketch_len(&f->sketch));
    cmd_sketch_reply_field(x, "Number of buckets", cuckoo_buckets(f, 0));
    cmd_sketch_reply_field(x, "Number of filters", f->sketch.count);
    cmd_sketch_reply_field(x, "Number of items inserted", f->items);
    cmd_sketch_reply_field(x, "Number of items deleted", f->deletes);
    cmd_sketch_reply_field(x, "Bucket size", f->shape.bucket_size);
    cmd_sketch_reply_field(x, "Expansion rate", f->shape.expansion);
    cmd_sketch_reply_field(x, "Max iterations", f->shape.iterations);
}

/* CF.DEBUG key */
void cmd_cf_debug(struct exec *x) {
    const struct cuckoo *f = cmd_sketch_read(x, x->argv[1], VALUE_CUCKOO, REPLY_ERR_FILTER_MISSING);
    if (f == NULL)
        return;
    struct buf line = {0};
    buf_printf(&line,
               "bktsize:%u buckets:%" PRIu64 " items:%" PRIu64 " deletes:%" PRIu64
               " filters:%u max_iterations:%u expansion:%u",
               f->shape.bucket_size, cuckoo_buckets(f, 0), f->items, f->deletes, f->sketch.count,
               f->shape.iterations, f->shape.expansion);
    resp_bulk(x->out, buf_bytes(&line));
    buf_deinit(&line);
}

/* ---- SCANDUMP and LOADCHUNK ---- */

/* The first chunk of CF.SCANDUMP, little-endian. `buckets` is the size of the first table. Source: the replies of
 * RedisBloom 8.8.0. */
struct __attribute__((packed)) header {
    uint64_t items, buckets, deletes, tables;
    struct cuckoo_shape shape;
};

/* CF.SCANDUMP key iterator */
void cmd_cf_scandump(struct exec *x) {
    int64_t iterator;
    if (!cmd_require(x, num_parse_int(x->argv[2], &iterator) && iterator >= 0, REPLY_ERR_CUCKOO_POSITION))
        return;
    const struct cuckoo *f = cmd_sketch_read(x, x->argv[1], VALUE_CUCKOO, REPLY_ERR_FILTER_MISSING);
    if (f == NULL)
        return;
    if (f->items != 0 && iterator == 0) {
        struct header header = {f->items, cuckoo_buckets(f, 0), f->deletes, f->sketch.count, f->shape};
        cmd_sketch_reply_header(x, bytes_of(&header, sizeof header));
    } else if (f->items == 0 || !cmd_sketch_try_reply_chunk(x, &f->sketch, iterator)) {
        resp_array(x->out, 2);
        resp_int(x->out, 0);
        resp_null(x->out);
    }
}

/* Creates c->object, with empty tables, from the first chunk. Returns false, with c->refusal set, if the chunk is
 * invalid or a table is refused. */
static bool load_header(struct cmd_sketch *c, struct bytes text) {
    struct header header;
    c->refusal = REPLY_ERR_CUCKOO_HEADER;
    if (text.len != sizeof header)
        return false;
    memcpy(&header, text.ptr, sizeof header);
    c->refusal = REPLY_ERR_CUCKOO_CREATE;
    if (header.tables - 1 >= CUCKOO_TABLES_MAX || !cuckoo_shape_is_valid(header.shape, header.buckets))
        return false;
    const struct cuckoo *filter = c->object = cuckoo_new(header.shape, header.items, header.deletes);
    for (uint64_t buckets = header.buckets; filter->sketch.count < header.tables;
         buckets = cuckoo_next_buckets(filter))
        if (buckets == 0 || !push_table(c, buckets))
            return false;
    return true;
}

/* CF.LOADCHUNK key iterator data */
void cmd_cf_loadchunk(struct exec *x) {
    struct cmd_sketch c;
    int64_t iterator;
    if (!cmd_require(x, num_parse_int(x->argv[2], &iterator) && iterator != 0, REPLY_ERR_CUCKOO_POSITION) ||
        !cmd_sketch_open(x, VALUE_CUCKOO, &c) ||
        !cmd_require(x, (iterator == 1) == (c.object == NULL),
                     iterator == 1 ? REPLY_ERR_FILTER_EXISTS : REPLY_ERR_FILTER_MISSING))
        return;
    if (iterator != 1 && x->argv[3].len == 0)
        resp_err(x->out, REPLY_ERR_CUCKOO_CHUNK);
    else if (iterator != 1)
        cmd_sketch_load_chunk(&c, iterator, REPLY_ERR_CUCKOO_CHUNK, REPLY_ERR_CUCKOO_CHUNK);
    else if (load_header(&c, x->argv[3]))
        cmd_sketch_commit_ok(&c);
    else
        cmd_sketch_refuse(&c);
}
