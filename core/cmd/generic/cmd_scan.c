/* cmd_scan.c: SCAN, KEYS and RANDOMKEY.
 *
 * Each shard scans its keys in ascending order of position (the upper bits of the key's hash). A cursor is position
 * * ENGINE_CURSOR_SHARDS + shard, so an iteration visits the shards in turn and needs no server state. Resizing a
 * table does not change positions, so a key that exists throughout is returned exactly once.
 *
 * Expired keys are skipped. SCAN and RANDOMKEY delete them afterwards, because the scan callback must not modify the
 * table.
 *
 * KEYS on a large database continues as an incremental task, interleaved with other commands. It then gives the same
 * guarantee as SCAN. */
#include "core/base/mem.h"
#include "core/cmd/scan_args.h"
#include "core/ds/glob.h"
#include "core/exec/hidden_slots.h"

enum {
    SCAN_MATCH = OPT_OWN,
    SCAN_COUNT = OPT_OWN << 1,
    SCAN_TYPE = OPT_OWN << 2,
    SCAN_NOVALUES = OPT_OWN << 3,
    SCAN_RANDOM_TRIES = 10000,
    KEYS_STEP = 256,      /* keys scanned per step */
    KEYS_FIRST_STEPS = 4, /* steps run inline before deferring the rest */
};

struct scan {
    const struct engine *engine;
    struct bytes pattern; /* ptr NULL: any */
    struct bytes type;    /* ptr NULL: any */
    struct resp_out *out;
    size_t found;
    struct buf *expired;    /* collects expired key names, length-prefixed; may be NULL */
    struct exec_part *part; /* records keys that are about to expire; may be NULL */
};

static void scan_record_expired(struct buf *expired, struct bytes key) {
    buf_put(expired, (const char *)&key.len, sizeof key.len);
    buf_put_bytes(expired, key);
}

/* Deletes the keys collected by scan_record_expired and clears the buffer. */
static void scan_delete_expired(struct exec *x, struct buf *expired) {
    for (size_t at = 0; at < expired->len;) {
        size_t len;
        memcpy(&len, expired->ptr + at, sizeof len);
        at += sizeof len;
        key_expire_if_due(x, bytes_of(expired->ptr + at, len));
        at += len;
    }
    expired->len = 0;
}

static void scan_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct scan *scan = ctx;
    (void)hash;
    struct bytes key = entry_key(e);
    if (scan->pattern.ptr != NULL && !glob_match(scan->pattern, key, GLOB_CASE))
        return;
    if (scan->type.ptr != NULL && !bytes_is_word(scan->type, value_type_name(entry_type(e))))
        return;
    if (hidden_slots_has_entry(scan->engine, e))
        return;
    if (entry_is_expired(e, scan->engine->now_ms)) {
        if (scan->expired != NULL)
            scan_record_expired(scan->expired, key);
        return;
    }
    resp_bulk(scan->out, key);
    if (scan->part != NULL)
        exec_part_record_key(scan->part, e, scan->engine->now_ms);
    scan->found++;
}

/* Scans this shard's keys from `position` and returns the next cursor. */
static uint64_t scan_step(struct exec *x, struct scan *scan, uint64_t position, size_t count) {
    const struct engine *engine = x->engine;
    struct keyspace *ks = engine_find_db(engine, x->db);
    struct keyspace_visitor visitor = {scan_visit, scan};
    if (ks != NULL && position < KEYSPACE_POSITION_END) {
        position = keyspace_scan(ks, position, count, visitor);
        if (position < KEYSPACE_POSITION_END)
            return position * ENGINE_CURSOR_SHARDS + engine->shard_index;
    }
    return engine->shard_index + 1 < engine->shard_count && !exec_is_shard_only(x) ? engine->shard_index + 1
                                                                                   : 0;
}

/* SCAN cursor [MATCH pattern] [COUNT count] [TYPE type] */
void cmd_scan(struct exec *x) {
    static const struct opt options[] = {
        {"match", SCAN_MATCH, 0, true},
        {"count", SCAN_COUNT, 0, true},
        {"type", SCAN_TYPE, 0, true},
        {"novalues", SCAN_NOVALUES, 0, false},
    };
    uint64_t cursor;
    int64_t count = 10;
    struct opts opts;
    if (!scan_args_cursor(x, 1, &cursor))
        return;
    bool is_parsed = opts_parse(x, 2, options, COUNT_OF(options), &opts);
    if ((opts.seen & SCAN_COUNT) && !cmd_arg_int(x, opts_value_at(&opts, SCAN_COUNT), &count))
        return;
    if (count < 1 || !is_parsed) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if (opts.seen & SCAN_NOVALUES) {
        resp_error(x->out, BYTES_LIT("ERR NOVALUES option can only be used in HSCAN"));
        return;
    }
    struct buf keys;
    struct buf expired;
    struct resp_out keys_out;
    buf_init(&keys);
    buf_init(&expired);
    resp_out_init(&keys_out, &keys, x->out->proto);
    struct scan scan = {.engine = x->engine, .out = &keys_out, .expired = &expired};
    if (opts.seen & SCAN_MATCH)
        scan.pattern = scan_args_pattern(opts_value(x, &opts, SCAN_MATCH));
    if (opts.seen & SCAN_TYPE)
        scan.type = opts_value(x, &opts, SCAN_TYPE);
    uint64_t next = scan_step(x, &scan, cursor / ENGINE_CURSOR_SHARDS, (size_t)count);
    scan_delete_expired(x, &expired);
    scan_args_reply(x, next, scan.found);
    resp_raw(x->out, buf_bytes(&keys));
    buf_deinit(&keys);
    buf_deinit(&expired);
}

/* ---- KEYS ---- */

struct keys_task {
    struct exec_task task;
    int db;
    uint8_t proto;
    uint64_t position;
    size_t found;
    struct buf pattern;
    struct buf keys; /* matches so far, RESP-encoded */
};

static bool keys_step(struct engine *engine, struct exec_task *task, struct resp_out *out) {
    struct keys_task *keys = CONTAINER_OF(task, struct keys_task, task);
    struct keyspace *ks = engine_find_db(engine, keys->db);
    struct resp_out keys_out;
    resp_out_init(&keys_out, &keys->keys, keys->proto);
    struct scan scan = {.engine = engine,
                        .out = &keys_out,
                        .pattern = scan_args_pattern(buf_bytes(&keys->pattern)),
                        .part = &task->part,
                        .found = keys->found};
    if (ks != NULL)
        keys->position =
            keyspace_scan(ks, keys->position, KEYS_STEP, (struct keyspace_visitor){scan_visit, &scan});
    keys->found = scan.found;
    if (ks != NULL && keys->position < KEYSPACE_POSITION_END)
        return false;
    resp_array(out, keys->found);
    resp_raw(out, buf_bytes(&keys->keys));
    return true;
}

static void keys_free(struct exec_task *task) {
    struct keys_task *keys = CONTAINER_OF(task, struct keys_task, task);
    buf_deinit(&keys->pattern);
    buf_deinit(&keys->keys);
    buf_deinit(&task->part.expiring);
    mem_free(keys);
}

/* KEYS pattern */
void cmd_keys(struct exec *x) {
    struct keys_task *keys = mem_zalloc(sizeof *keys);
    keys->task = (struct exec_task){.step = keys_step, .free = keys_free};
    keys->db = x->db;
    keys->proto = x->out->proto;
    buf_init(&keys->pattern);
    buf_init(&keys->keys);
    buf_put_bytes(&keys->pattern, x->argv[1]);
    for (int i = 0; !exec_can_defer(x) || i < KEYS_FIRST_STEPS; i++) {
        if (keys_step(x->engine, &keys->task, x->out)) {
            if (x->part != NULL) {
                *x->part = keys->task.part;
                keys->task.part = (struct exec_part){0};
            }
            keys_free(&keys->task);
            return;
        }
    }
    x->engine->ops.defer(x->engine->ops.ctx, x, &keys->task);
}

/* RANDOMKEY. With several shards, each replies [key count, key], so that the coordinator can weight its choice and
 * all keys are equally likely. */
void cmd_randomkey(struct exec *x) {
    struct keyspace *ks = engine_find_db(x->engine, x->db);
    struct entry *e = NULL;
    struct buf expired;
    buf_init(&expired);
    for (int i = 0; ks != NULL && i < SCAN_RANDOM_TRIES; i++) {
        e = keyspace_random(ks, &x->engine->rng);
        if (e != NULL && hidden_slots_has_entry(x->engine, e)) {
            e = NULL;
            continue;
        }
        if (e == NULL || !entry_is_expired(e, x->engine->now_ms))
            break;
        scan_record_expired(&expired, entry_key(e));
        scan_delete_expired(x, &expired);
        e = NULL;
    }
    buf_deinit(&expired);
    if (x->part != NULL) {
        resp_array(x->out, 2);
        resp_int(x->out, e == NULL ? 0 : (int64_t)hidden_slots_visible_keys(x->engine, x->db));
    }
    if (e == NULL)
        resp_null(x->out);
    else
        resp_bulk(x->out, entry_key(e));
}
