/* cmd_scan.c: SCAN, BLESS SCAN, KEYS, RANDOMKEY, and the scan of RM.
 *
 * Each shard scans its keys in ascending order of position (the upper bits of the key's hash), and an iteration visits
 * the shards in turn. Resizing a table does not change positions, so a key that exists throughout is returned exactly
 * once, without server state.
 *
 * A cursor is (position with its bits reversed) * shard count + shard. A scan stops only at positions whose low bits
 * are zero, so cursors are about as large as the number of buckets, and always below 2^30 * shard count.
 *
 * Expired keys are skipped. SCAN and RANDOMKEY delete them afterwards, because the scan callback must not modify the
 * table. For the same reason, RM alternates between scanning a few keys and deleting the matches.
 *
 * KEYS on a large database continues as an incremental task, interleaved with other commands. It then gives the same
 * guarantee as SCAN. */
#include "core/handlers/generic/cmd_scan.h"

#include "core/base/mem.h"
#include "core/ds/glob.h"
#include "core/exec/hidden_slots.h"
#include "core/handlers/scan_args.h"

enum {
    SCAN_RANDOM_TRIES = 1000,
    KEYS_STEP = 256,                      /* keys scanned per step */
    KEYS_FIRST_STEPS = 4,                 /* steps run inline before deferring the rest */
    STEP_PATTERN_BYTES = 256 * KEYS_STEP, /* see scan_step_keys */
    DELETE_STEP = 64, /* keys that RM scans at a time; their entries are still cached when it deletes them */
    BLESS_SCAN_COUNT = 1024, /* the default */
    BLESS_SCAN_STEP = 64,    /* keys scanned at a time */
    BLESS_SCAN_SKIPS = 16,   /* this many keys without the mark use up as much of COUNT as one with it */
};

struct scan {
    const struct engine *engine;
    struct bytes pattern;  /* ptr NULL: any */
    struct bytes type;     /* ptr NULL: any */
    struct budget *budget; /* for matching */
    struct resp_out *out;
    /* Scans `ks` from `position` until `visited` reaches about `count`, or earlier. Returns the next position. */
    uint64_t (*advance)(struct scan *scan, const struct keyspace *ks, uint64_t position, size_t count);
    bool is_blessed_only;
    size_t skipped; /* keys that are not blessed */
    size_t visited; /* the part of COUNT that this shard has used */
    size_t found;
    struct buf *expired;    /* collects expired key names, length-prefixed; may be NULL */
    struct exec_part *part; /* records the keys that have a TTL; may be NULL */
};

/* Appends a key name to a list, for use after the scan. */
static void scan_record_key(struct buf *names, struct bytes key) {
    buf_put(names, (const char *)&key.len, sizeof key.len);
    buf_put_bytes(names, key);
}

/* Returns the name at offset *at of such a list, and advances *at. */
static struct bytes scan_next_key(const struct buf *names, size_t *at) {
    size_t len;
    memcpy(&len, names->ptr + *at, sizeof len);
    *at += sizeof len + len;
    return bytes_of(names->ptr + *at - len, len);
}

/* Deletes the expired keys of a list, and clears it. */
static void scan_delete_expired(struct exec *x, struct buf *expired) {
    for (size_t at = 0; at < expired->len;)
        key_expire_if_due(x, scan_next_key(expired, &at));
    expired->len = 0;
}

/* How many keys a step should scan. A match may read the whole pattern, so a step with a long one scans fewer. */
static size_t scan_step_keys(struct bytes pattern, size_t count_max) {
    return CLAMP(STEP_PATTERN_BYTES / (pattern.len + 1), 1, count_max);
}

/* True if the entry passes MATCH and TYPE, and clients may see its slot. It may have expired. */
static inline bool scan_matches(const struct scan *scan, const struct entry *e) {
    return (scan->pattern.ptr == NULL ||
            glob_match_spending(scan->pattern, entry_key(e), GLOB_CASE, scan->budget)) &&
           (scan->type.ptr == NULL ||
            bytes_equal_nocase(scan->type, bytes_cstr(data_type_get(entry_type(e))->name))) &&
           !hidden_slots_has_entry(scan->engine, e);
}

static void scan_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct scan *scan = ctx;
    (void)hash;
    if (scan->is_blessed_only && !entry_is_blessed(e)) {
        scan->visited += ++scan->skipped % BLESS_SCAN_SKIPS == 0;
        return;
    }
    scan->visited++;
    if (!scan_matches(scan, e))
        return;
    struct bytes key = entry_key(e);
    if (entry_is_expired(e, exec_local_ms(scan->engine))) {
        if (scan->expired != NULL)
            scan_record_key(scan->expired, key);
        return;
    }
    resp_bulk(scan->out, key);
    if (scan->part != NULL)
        exec_part_record_key(scan->part, e, exec_local_ms(scan->engine));
    scan->found++;
}

/* Converts a position to cursor / shard count, and back: the function is its own inverse. */
static uint64_t scan_reverse(uint64_t bits) {
    return num_reverse_bits(bits) >> (64 - KEYSPACE_POSITION_BITS);
}

unsigned cmd_scan_first_shard(struct bytes cursor, unsigned shard_count) {
    uint64_t value;
    return scan_args_parse_cursor(cursor, &value) ? (unsigned)(value % shard_count) : 0;
}

static uint64_t scan_all(struct scan *scan, const struct keyspace *ks, uint64_t position, size_t count) {
    return keyspace_scan(ks, position, count, (struct keyspace_visitor){scan_visit, scan});
}

/* Like scan_all, but leaves out the parts of the table that have no blessed keys. */
static uint64_t scan_blessed(struct scan *scan, const struct keyspace *ks, uint64_t position, size_t count) {
    do
        position = keyspace_scan(ks, keyspace_skip_unblessed(ks, position),
                                 MIN_OF(count - scan->visited, BLESS_SCAN_STEP),
                                 (struct keyspace_visitor){scan_visit, scan});
    while (position < KEYSPACE_POSITION_END && scan->visited < count &&
           budget_spend(scan->budget, BLESS_SCAN_STEP * BUDGET_BLOCK_WORK));
    return position;
}

/* Scans scan->engine from `position` and returns the next cursor. */
static uint64_t scan_shard(struct exec *x, struct scan *scan, uint64_t position, size_t count) {
    const struct engine *engine = scan->engine;
    struct keyspace *ks = engine_find_db(engine, x->db);
    if (ks != NULL) {
        position = scan->advance(scan, ks, position, count);
        if (position < KEYSPACE_POSITION_END)
            return scan_reverse(position) * engine->shard_count + engine->shard_index;
    }
    return exec_is_shard_only(x) ? 0 : (engine->shard_index + 1) % engine->shard_count;
}

/* Scans the shards that `x` can access: all in a global transaction, otherwise one. Sets args->cursor to the next
 * cursor, and args->count to the part of COUNT that is left for the next shard. */
static void scan_shards(struct exec *x, struct scan *scan, struct scan_args *args) {
    unsigned shard_count = x->engine->shard_count;
    bool has_all_shards = x->engines != NULL && !exec_is_shard_only(x);
    do {
        scan->engine = has_all_shards ? x->engines[args->cursor % shard_count] : x->engine;
        scan->visited = 0;
        args->cursor = scan_shard(x, scan, scan_reverse(args->cursor / shard_count), args->count);
        bool is_at_next_shard = args->cursor != 0 && args->cursor < shard_count;
        args->count = is_at_next_shard && scan->visited < args->count ? args->count - scan->visited : 0;
    } while (has_all_shards && args->count > 0);
}

/* Writes the reply up to its result (cmd_scan.h). */
static void scan_begin_reply(struct exec *x, const struct scan_args *args) {
    if (x->part == NULL) {
        scan_args_reply_cursor(x, args->cursor);
        return;
    }
    resp_array(x->out, 3);
    resp_int(x->out, (int64_t)args->count);
    resp_int(x->out, (int64_t)args->cursor);
}

static void scan_and_reply(struct exec *x, struct scan_args args, bool is_blessed_only) {
    struct buf keys;
    struct buf expired;
    buf_init(&keys);
    buf_init(&expired);
    struct resp_out keys_out = resp_piece(x->out, &keys);
    struct scan scan = {.pattern = args.pattern,
                        .type = args.type,
                        .budget = args.budget,
                        .advance = is_blessed_only ? scan_blessed : scan_all,
                        .is_blessed_only = is_blessed_only,
                        .out = &keys_out,
                        .expired = &expired};
    scan_shards(x, &scan, &args);
    scan_delete_expired(x, &expired);
    scan_begin_reply(x, &args);
    resp_array(x->out, scan.found);
    resp_put_piece(x->out, &keys_out);
    buf_deinit(&keys);
    buf_deinit(&expired);
}

/* SCAN cursor [MATCH pattern] [COUNT count] [TYPE type] */
void cmd_scan(struct exec *x) {
    struct scan_args args;
    if (scan_args_cursor(x, 1, &args.cursor) && scan_args_options(x, 2, &args))
        scan_and_reply(x, args, false);
}

/* BLESS SCAN cursor NO-EVICT [COUNT count]. The router appends a second COUNT for further shards. */
void cmd_bless_scan(struct exec *x) {
    struct scan_args args = {.budget = exec_budget(x)};
    int64_t count = BLESS_SCAN_COUNT;
    if (!scan_args_cursor(x, 2, &args.cursor) ||
        !cmd_require(x, bytes_is_word(x->argv[3], "no-evict") && x->argc % 2 == 0, REPLY_ERR_SYNTAX))
        return;
    for (int i = 4; i < x->argc; i += 2) {
        if (!cmd_require(x, bytes_is_word(x->argv[i], "count"), REPLY_ERR_SYNTAX) ||
            !cmd_arg_int(x, i + 1, &count))
            return;
        if (count < 1) {
            resp_errorf(x->out, "ERR value is out of range, value must between 1 and %lld",
                        (long long)INT64_MAX);
            return;
        }
    }
    args.count = (size_t)count;
    scan_and_reply(x, args, true);
}

/* ---- RM ---- */

struct deleting_scan {
    struct scan scan;
    struct exec *x;
    const struct cmd_scan_deleter *deleter;
    struct buf matches; /* of the current step */
};

static void deleting_visit(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct deleting_scan *d = ctx;
    if (scan_matches(&d->scan, e) && d->deleter->may_delete(d->deleter->ctx, entry_key(e)))
        scan_record_key(&d->matches, entry_key(e));
}

/* scan.advance for RM, whose COUNT is used up by deletions only. Opening an expired key deletes it without counting. */
static uint64_t scan_deleting(struct scan *scan, const struct keyspace *ks, uint64_t position, size_t count) {
    struct deleting_scan *d = CONTAINER_OF(scan, struct deleting_scan, scan);
    bool has_time;
    do {
        size_t step = scan_step_keys(scan->pattern, MIN_OF(count - scan->visited, DELETE_STEP));
        position = keyspace_scan(ks, position, step, (struct keyspace_visitor){deleting_visit, d});
        for (size_t at = 0; at < d->matches.len;) {
            bool is_deleted = cmd_delete_named(d->x, scan_next_key(&d->matches, &at));
            scan->visited += is_deleted;
            scan->found += is_deleted;
        }
        d->matches.len = 0;
        has_time = d->deleter->has_time(d->deleter->ctx);
    } while (position < KEYSPACE_POSITION_END && scan->visited < count && has_time);
    if (!has_time) /* so that the call does not go on to the next shard */
        scan->visited = count;
    return position;
}

void cmd_scan_delete(struct exec *x, const struct cmd_scan_deleter *deleter) {
    struct scan_args args;
    if (!scan_args_cursor(x, 1, &args.cursor) || !scan_args_options(x, 2, &args))
        return;
    struct deleting_scan d = {.scan = {.pattern = args.pattern,
                                       .type = args.type,
                                       .budget = BUDGET_UNLIMITED, /* a match cannot pause */
                                       .advance = scan_deleting},
                              .x = x,
                              .deleter = deleter};
    struct exec_part *part = x->part;
    x->part =
        NULL; /* the shards run one after the other, so they need not agree on which keys have expired */
    scan_shards(x, &d.scan, &args);
    x->part = part;
    buf_deinit(&d.matches);
    scan_begin_reply(x, &args);
    resp_int(x->out, (int64_t)d.scan.found);
}

/* ---- KEYS ---- */

struct keys_task {
    struct exec_task task;
    int db;
    uint64_t position;
    size_t found;
    struct buf pattern;
    struct buf keys; /* matches so far, RESP-encoded */
};

static bool keys_step(struct engine *engine, struct exec_task *task, struct resp_out *out,
                      struct budget *budget) {
    struct keys_task *keys = CONTAINER_OF(task, struct keys_task, task);
    struct keyspace *ks = engine_find_db(engine, keys->db);
    struct resp_out keys_out = resp_piece(out, &keys->keys);
    struct scan scan = {.engine = engine,
                        .out = &keys_out,
                        .pattern = scan_args_pattern(buf_bytes(&keys->pattern)),
                        .budget = BUDGET_UNLIMITED, /* a match cannot pause */
                        .part = &task->part,
                        .found = keys->found};
    size_t count = scan_step_keys(buf_bytes(&keys->pattern), KEYS_STEP);
    while (ks != NULL && keys->position < KEYSPACE_POSITION_END) {
        keys->position =
            keyspace_scan(ks, keys->position, count, (struct keyspace_visitor){scan_visit, &scan});
        keys->found = scan.found;
        if (resp_is_dropped(&keys_out))
            break;
        if (keys->position < KEYSPACE_POSITION_END && !budget_spend(budget, BUDGET_ALLOWANCE))
            return false;
    }
    resp_array(out, keys->found);
    resp_put_piece(out, &keys_out);
    return true;
}

static void keys_free(struct exec_task *task) {
    struct keys_task *keys = CONTAINER_OF(task, struct keys_task, task);
    buf_deinit(&keys->pattern);
    buf_deinit(&keys->keys);
    DYNARRAY_DEINIT(&task->part.expiring);
    mem_free(keys);
}

/* KEYS pattern */
void cmd_keys(struct exec *x) {
    if (!scan_args_check_pattern(x, x->argv[1]))
        return;
    struct keys_task *keys = mem_zalloc_uncounted(sizeof *keys);
    keys->task = (struct exec_task){.step = keys_step, .free = keys_free};
    keys->db = x->db;
    buf_init(&keys->pattern);
    buf_init(&keys->keys);
    buf_put_bytes(&keys->pattern, x->argv[1]);
    exec_run_task(x, &keys->task, KEYS_FIRST_STEPS);
}

/* ---- RANDOMKEY ---- */

/* Replies with the key of `e`, or null if `e` is NULL. With several shards (`is_part`), each replies [key count, key],
 * so that the coordinator can weight its choice and all keys are equally likely. */
static void reply_random(const struct engine *engine, int db, bool is_part, const struct entry *e,
                         struct resp_out *out) {
    if (is_part) {
        resp_array(out, 2);
        resp_int(out, e == NULL ? 0 : (int64_t)hidden_slots_visible_keys(engine, db));
    }
    if (e == NULL)
        resp_null(out);
    else
        resp_bulk(out, entry_key(e));
}

static bool is_visible(const struct engine *engine, const struct entry *e) {
    return !entry_is_expired(e, exec_local_ms(engine)) && !hidden_slots_has_entry(engine, e);
}

/* If nearly all keys are expired or hidden, random sampling does not find the others. This task then takes the first
 * visible key after a random position. It scans from that position to the end of the table, and then from the beginning
 * to that position. */
struct random_task {
    struct exec_task task;
    int db;
    bool is_part;
    uint64_t position, end; /* what is left of the range being scanned */
    uint64_t start;         /* the end of the second range; 0 once its scan has begun */
};

struct random_visit {
    const struct engine *engine;
    const struct entry *found;
};

static void random_visit(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct random_visit *visit = ctx;
    if (visit->found == NULL && is_visible(visit->engine, e))
        visit->found = e;
}

static bool random_step(struct engine *engine, struct exec_task *task, struct resp_out *out,
                        struct budget *budget) {
    struct random_task *t = CONTAINER_OF(task, struct random_task, task);
    struct keyspace *ks = engine_find_db(engine, t->db);
    struct random_visit visit = {engine, NULL};
    while (ks != NULL && t->position < t->end) {
        t->position =
            keyspace_scan(ks, t->position, KEYS_STEP, (struct keyspace_visitor){random_visit, &visit});
        if (visit.found != NULL)
            break;
        if (t->position >= t->end) {
            t->position = 0;
            t->end = t->start;
            t->start = 0;
        }
        if (t->position < t->end && !budget_spend(budget, BUDGET_ALLOWANCE))
            return false;
    }
    reply_random(engine, t->db, t->is_part, visit.found, out);
    return true;
}

static void random_free(struct exec_task *task) {
    mem_free(CONTAINER_OF(task, struct random_task, task));
}

/* RANDOMKEY */
void cmd_randomkey(struct exec *x) {
    struct keyspace *ks = engine_find_db(x->engine, x->db);
    struct buf expired = {0};
    for (int i = 0; i < SCAN_RANDOM_TRIES; i++) {
        struct entry *e = ks == NULL ? NULL : keyspace_random(ks, &x->engine->rng);
        if (e == NULL || is_visible(x->engine, e)) {
            buf_deinit(&expired);
            reply_random(x->engine, x->db, x->part != NULL, e, x->out);
            return;
        }
        if (!hidden_slots_has_entry(x->engine, e)) {
            scan_record_key(&expired, entry_key(e));
            scan_delete_expired(x, &expired);
        }
    }
    buf_deinit(&expired);
    uint64_t start = rng_below(&x->engine->rng, KEYSPACE_POSITION_END);
    struct random_task *t = mem_alloc_uncounted(sizeof *t);
    *t = (struct random_task){.task = {.step = random_step, .free = random_free},
                              .db = x->db,
                              .is_part = x->part != NULL,
                              .position = start,
                              .end = KEYSPACE_POSITION_END,
                              .start = start};
    exec_run_task(x, &t->task, KEYS_FIRST_STEPS);
}
