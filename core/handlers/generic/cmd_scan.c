/* cmd_scan.c: SCAN, BLESS SCAN, and the scan of RM.
 *
 * Each shard scans its keys in ascending order of position (the upper bits of the key's hash), and an iteration visits
 * the shards in turn. Resizing a table does not change positions, so a key that exists throughout is returned exactly
 * once, without server state.
 *
 * A cursor is (position with its bits reversed) * shard count + shard. A scan stops only at positions whose low bits
 * are zero, so cursors are about as large as the number of buckets, and always below 2^30 * shard count.
 *
 * Expired keys are skipped. SCAN deletes them afterwards, because the scan callback must not modify the table. For the
 * same reason, RM alternates between scanning a few keys and deleting the matches.
 *
 * One call goes from shard to shard until COUNT is used up. Inside MULTI or a script it is atomic. */
#include "core/handlers/generic/cmd_scan.h"

#include "core/ds/glob.h"
#include "core/exec/hidden_slots.h"
#include "core/handlers/scan_args.h"

enum {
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
    struct buf *expired; /* collects expired key names, length-prefixed */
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
        scan_record_key(scan->expired, key);
        return;
    }
    resp_bulk(scan->out, key);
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

bool cmd_scan_is_start(struct bytes cursor) {
    uint64_t value;
    return scan_args_parse_cursor(cursor, &value) && value == 0;
}

int64_t cmd_scan_count(bool is_bless_scan, int argc, const struct bytes *argv) {
    int64_t count = is_bless_scan ? BLESS_SCAN_COUNT : SCAN_ARGS_DEFAULT_COUNT;
    for (int i = 2; i + 1 < argc;
         i += 2) /* each option has a value, as if NO-EVICT were that of the cursor */
        if (bytes_is_word(argv[i], "count") && !num_parse_int(argv[i + 1], &count))
            return 0;
    return count;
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
        size_t step = scan_args_step_keys(scan->pattern, MIN_OF(count - scan->visited, DELETE_STEP));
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
