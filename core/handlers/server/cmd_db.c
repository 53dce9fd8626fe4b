/* cmd_db.c: DBSIZE, FLUSHDB, FLUSHALL, SWAPDB, and per-engine DEBUG switches. Each runs on every shard.
 *
 * A flush detaches the keyspace in O(1). Unless it is ASYNC, a small database is then freed at once. The rest is
 * freed lazily, and counts as used memory until then. */
#include "core/config/sections/cluster.h"
#include "core/exec/hidden_slots.h"
#include "core/handlers/cmd.h"

#include <limits.h>

enum { FLUSH_SYNC_WORK = 1000000 }; /* about a millisecond */

/* DBSIZE */
void cmd_dbsize(struct exec *x) {
    resp_int(x->out, (int64_t)hidden_slots_visible_keys(x->engine, x->db));
}

/* Accepts an optional ASYNC or SYNC. Returns false after replying with an error. */
static bool flush_args_ok(struct exec *x) {
    if (x->argc == 1)
        return true;
    if (x->argc == 2 && (bytes_is_word(x->argv[1], "async") || bytes_is_word(x->argv[1], "sync")))
        return true;
    resp_err(x->out, REPLY_ERR_SYNTAX);
    return false;
}

struct flush_report {
    const struct exec *x;
    int db;
};

static void report_deleted(void *ctx, struct entry *e, uint64_t hash) {
    const struct flush_report *report = ctx;
    const struct engine_ops *ops = &report->x->engine->ops;
    struct bytes argv[2] = {BYTES_LIT("UNLINK"), entry_key(e)};
    effect_put_for_replicas(report->x,
                            (struct effect){.db = report->db, .argc = 2, .argv = argv, .key = argv[1]});
    if (ops->on_changed != NULL)
        ops->on_changed(ops->ctx, report->db, argv[1], hash, false);
}

/* Reports each key of databases first..last as deleted, for a flush of this shard only. The AOF can record such a flush
 * in the shard's segment, but replicas and tracking clients must be told each key. */
static void report_shard_flush(struct exec *x, int first, int last) {
    const struct engine_ops *ops = &x->engine->ops;
    for (int db = first; db <= last && (ops->on_effect != NULL || ops->on_changed != NULL); db++) {
        const struct keyspace *ks = engine_find_db(x->engine, db);
        struct flush_report report = {x, db};
        if (ks != NULL)
            keyspace_scan(ks, 0, SIZE_MAX, (struct keyspace_visitor){report_deleted, &report});
    }
    x->is_replicated = true;
}

/* Drops the search indexes. The drops have effects of their own, because the AOF does not distinguish the flush of one
 * shard from that of all shards. A flush that was routed to one shard just before the first index was defined leaves
 * that index alone. */
static void drop_indexes(struct exec *x, struct buf *kept) {
    if (x->engine->indexes.count != 0 && !x->is_own_effect && (x->part != NULL || !exec_is_shard_only(x)))
        x->engine->indexes.ops->drop_all(x, kept);
}

static bool is_other_shard(const struct exec *x) {
    return exec_is_shard_only(x) && x->engine->ops.is_other_shard(x->engine->ops.ctx);
}

/* Empties databases first..last. The dirty counter grows by the number of keys removed. */
static void flush_keys(struct exec *x, int first, int last, struct bytes word) {
    struct engine *engine = x->engine;
    uint64_t changes = engine->stats.dirty;
    bool is_shard_only = exec_is_shard_only(x);
    if (is_shard_only)
        report_shard_flush(x, first, last);
    for (int db = first; db <= last; db++) {
        const struct keyspace *ks = engine_find_db(engine, db);
        changes += ks == NULL ? 0 : keyspace_count(ks);
        if (x->undo != NULL)
            engine->ops.save_db(x, db, db);
        else if (is_shard_only) /* the other shards' values still need the dictionaries */
            engine_drop_db(engine, db);
    }
    if (x->undo == NULL && !is_shard_only)
        engine_flush_dbs(engine, first, last);
    effect_put_global(x, 1, &word);
    engine->stats.dirty = changes;
    if (x->argc == 2 && bytes_is_word(x->argv[1], "async"))
        return;
    if (engine->dropped.count != 0)
        (void)engine_free_step(engine, BUDGET_FIXED(FLUSH_SYNC_WORK));
}

static void flush(struct exec *x, int first, int last, struct bytes word) {
    struct buf kept = {0};
    if (first == 0)
        drop_indexes(x, &kept);
    if (!is_other_shard(x))
        flush_keys(x, first, last, word);
    if (kept.len != 0)
        x->engine->indexes.ops->redefine(x, buf_bytes(&kept));
    buf_deinit(&kept);
}

/* FLUSHDB [ASYNC | SYNC] */
void cmd_flushdb(struct exec *x) {
    if (!flush_args_ok(x))
        return;
    flush(x, x->db, x->db, BYTES_LIT("FLUSHDB"));
    resp_ok(x->out);
}

/* FLUSHALL [ASYNC | SYNC] */
void cmd_flushall(struct exec *x) {
    if (!flush_args_ok(x))
        return;
    flush(x, 0, x->engine->db_count - 1, BYTES_LIT("FLUSHALL"));
    if (x->engine->ops.on_flushed != NULL && !x->engine->is_replaying && !is_other_shard(x))
        x->engine->ops.on_flushed(x->engine->ops.ctx, x);
    if (!x->is_deferred)
        resp_ok(x->out);
}

/* Parses argv[i] as an int without checking that the database exists. On failure replies "ERR <text>" and returns
 * false. */
static bool read_index(struct exec *x, int i, const char *text, int64_t *index_out) {
    if (num_parse_int(x->argv[i], index_out) && *index_out >= INT_MIN && *index_out <= INT_MAX)
        return true;
    resp_errorf(x->out, "ERR %s", text);
    return false;
}

/* SWAPDB index1 index2 */
void cmd_swapdb(struct exec *x) {
    if (config_cluster(x->engine->config)->cluster_enabled) {
        resp_errorf(x->out, "ERR SWAPDB is not allowed in cluster mode");
        return;
    }
    int64_t a;
    int64_t b;
    if (!read_index(x, 1, "invalid first DB index", &a) || !read_index(x, 2, "invalid second DB index", &b) ||
        !cmd_db_exists(x, a) || !cmd_db_exists(x, b))
        return;
    if (x->undo != NULL && a != b)
        x->engine->ops.save_db(x, (int)a, (int)b);
    engine_swap_dbs(x->engine, (int)a, (int)b);
    effect_put_global(x, 3, (struct bytes[]){BYTES_LIT("SWAPDB"), x->argv[1], x->argv[2]});
    resp_ok(x->out);
}

/* DEBUG SET-SKIP-CHECKSUM-VALIDATION 0 | 1 */
void cmd_debug_set_skip_checksum(struct exec *x) {
    int64_t is_on;
    if (!cmd_arg_int(x, 2, &is_on))
        return;
    x->engine->is_checksum_skipped = is_on != 0;
    resp_ok(x->out);
}

/* DEBUG SET-ACTIVE-EXPIRE 0 | 1 */
void cmd_debug_set_active_expire(struct exec *x) {
    int64_t is_on;
    if (!cmd_arg_int(x, 2, &is_on))
        return;
    x->engine->is_active_expiry_off = is_on == 0;
    resp_ok(x->out);
}

/* DEBUG SET-DISABLE-DENY-SCRIPTS 0 | 1 */
void cmd_debug_set_disable_deny_scripts(struct exec *x) {
    int64_t is_off;
    if (!cmd_arg_int(x, 2, &is_off))
        return;
    x->engine->is_script_denial_off = is_off != 0;
    resp_ok(x->out);
}
