/* cmd_key.c: type-independent key commands: DEL, UNLINK, EXISTS, TOUCH, TYPE, RENAME, RENAMENX, COPY, MOVE.
 *
 * RENAME, COPY and MOVE are propagated verbatim within one shard. Across shards they emit the destination's full
 * value and, where it is removed, a DEL of the source, so that each AOF segment replays independently.
 *
 * MOVE has the arity -3, for Valkey's REPLACE. A wrong extra argument is therefore a syntax error that fails only that
 * command of a transaction, where Redis 8.8 discards the transaction. */
#include "core/config/sections/cluster.h"
#include "core/exec/databases.h"
#include "core/exec/key_links.h"
#include "core/handlers/cmd_memory.h"
#include "core/handlers/generic/cmd_dump.h"
#include "core/handlers/opts.h"
#include "core/value/hash.h"

/* Deletes the keys argv[1..] and replies with the number deleted. */
static void delete_keys(struct exec *x) {
    int64_t count = 0;
    for (int i = 1; i < x->argc; i++) {
        cmd_prefetch_keys(x, cmd_arg_elements(x, 1, 1), (size_t)i - 1);
        count += cmd_delete_named(x, x->argv[i]);
    }
    resp_int(x->out, count);
}

/* DEL key [key ...] */
void cmd_del(struct exec *x) {
    delete_keys(x);
}

/* UNLINK key [key ...] */
void cmd_unlink(struct exec *x) {
    delete_keys(x);
}

/* CLUSTER TRIMKEY key, the effect of trimming a slot (core/exec/hidden_slots.h). The key has moved to another node, so
 * subscribers are not told that it was deleted. */
void cmd_cluster_trimkey(struct exec *x) {
    struct key_view kv;
    if (!exec_is_replay(x)) {
        resp_errorf(x->out, "ERR CLUSTER TRIMKEY is accepted only from a primary");
        return;
    }
    if (key_open_write(x, x->argv[2], &kv)) {
        key_delete(&kv);
        effect_put_verbatim(&kv);
    }
    resp_ok(x->out);
}

/* EXISTS key [key ...] */
void cmd_exists(struct exec *x) {
    int64_t count = 0;
    for (int i = 1; i < x->argc; i++) {
        struct key_view kv;
        cmd_prefetch_keys(x, cmd_arg_elements(x, 1, 1), (size_t)i - 1);
        count += cmd_open_no_touch(x, x->argv[i], &kv) ? 1 : 0;
    }
    resp_int(x->out, count);
}

/* TOUCH key [key ...] */
void cmd_touch(struct exec *x) {
    int64_t count = 0;
    bool was_no_touch = x->is_no_touch;
    x->is_no_touch = false; /* TOUCH overrides CLIENT NO-TOUCH */
    for (int i = 1; i < x->argc; i++) {
        struct key_view kv;
        cmd_prefetch_keys(x, cmd_arg_elements(x, 1, 1), (size_t)i - 1);
        count += key_open_read(x, x->argv[i], &kv) ? 1 : 0;
    }
    x->is_no_touch = was_no_touch;
    resp_int(x->out, count);
}

/* TYPE key */
void cmd_type(struct exec *x) {
    struct key_view kv;
    if (cmd_open_no_touch(x, x->argv[1], &kv))
        resp_simple(x->out, bytes_cstr(data_type_get(entry_type(kv.entry))->name));
    else
        RESP_SIMPLE_LIT(x->out, "none");
}

/* ---- renaming ---- */

/* Call before the destination gets the source's value, with which it takes the source's mark of BLESS. Returns true if
 * that differs from its own. The effect of a full value leaves the mark as it is, so it must then be propagated too. */
static bool adopt_mark(struct key_view *to, const struct entry *source) {
    bool differs = entry_is_blessed(source) != (to->entry != NULL && entry_is_blessed(to->entry));
    if (differs && to->entry != NULL)
        key_set_blessed(to, entry_is_blessed(source));
    return differs;
}

static void effect_value(struct key_view *to, bool has_new_mark) {
    cmd_effect_full_value(to);
    if (!has_new_mark)
        return;
    cmd_effect_bless(to);
    --*effect_dirty_counter(to);
}

/* Propagates a RENAME or MOVE: as the command itself if one shard has both keys, otherwise as a DEL and the full
 * value. */
static void effect_move(struct key_view *from, struct key_view *to, bool has_new_mark) {
    effect_signal_modified(from);
    if (effect_try_put(to, 3, to->x->argv)) /* without REPLACE */
        return;
    effect_put_del(from);
    --*effect_dirty_counter(from); /* both effects count as one change */
    effect_value(to, has_new_mark);
}

static void rename_key(struct exec *x, bool is_nx) {
    struct key_view from;
    struct key_view to;
    if (!key_open_write(x, x->argv[1], &from)) {
        if (cmd_dump_skip_value(x, x->db, x->argv[2]))
            resp_ok(x->out);
        else
            resp_err(x->out, REPLY_ERR_NO_KEY);
        return;
    }
    bool is_same = bytes_equal(x->argv[1], x->argv[2]);
    bool dest_exists = is_same || key_open_write(x, x->argv[2], &to);
    bool is_renamed = !is_same && !(is_nx && dest_exists);
    bool is_modest = dest_exists || x->argv[2].len <= MAX_OF(from.key.len, CMD_MEMORY_MODEST_NAME_BYTES);
    if (is_renamed && (!cmd_memory_may_drain(x, is_modest) || !key_links_rename(&from, x->argv[2])))
        return;
    if (is_nx)
        resp_int(x->out, dest_exists ? 0 : 1);
    else
        resp_ok(x->out);
    if (!is_renamed)
        return;
    struct entry *e = key_take(&from);
    bool has_new_mark = adopt_mark(&to, e);
    enum key_overwrite overwrite = key_put_as_new(&to, entry_rekey(e, to.key));
    effect_move(&from, &to, has_new_mark);
    exec_event(&from, EVENT_GENERIC, "rename_from");
    exec_event(&to, EVENT_GENERIC, "rename_to");
    key_publish_overwrite(&to, overwrite);
}

/* RENAME key newkey */
void cmd_rename(struct exec *x) {
    rename_key(x, false);
}

/* RENAMENX key newkey */
void cmd_renamenx(struct exec *x) {
    rename_key(x, true);
}

/* ---- copying and moving ---- */

enum { COPY_DB = OPT_OWN, COPY_REPLACE = OPT_OWN << 1 };

/* True if the open key may carry the mark of BLESS after this command. Otherwise a user who can read one blessed key
 * could fill the memory with copies that are never evicted. */
static bool may_be_blessed(const struct key_view *kv) {
    const struct engine_ops *ops = &kv->x->engine->ops;
    struct bytes argv[] = {BYTES_LIT("BLESS"), BYTES_LIT("SET"), kv->key, BYTES_LIT("NO-EVICT")};
    return (kv->entry != NULL && entry_is_blessed(kv->entry)) || exec_is_replay(kv->x) ||
           ops->may_call == NULL || ops->may_call(ops->ctx, kv->db, COUNT_OF(argv), argv);
}

/* COPY source destination [DB destination-db] [REPLACE] */
void cmd_copy(struct exec *x) {
    static const struct opt options[] = {
        {"db", COPY_DB, 0, true},
        {"replace", COPY_REPLACE, 0, false},
    };
    struct opts opts;
    struct key_view from;
    struct key_view to;
    int db = x->db;
    bool is_parsed = opts_parse(x, 3, options, COUNT_OF(options), &opts);
    for (int at = 0; opts_next_value(x, &opts, COPY_DB, &at);)
        if (!cmd_arg_db(x, at, &db))
            return;
    if (!is_parsed) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if (db == x->db && bytes_equal(x->argv[1], x->argv[2])) {
        resp_err(x->out, REPLY_ERR_SAME_OBJECT);
        return;
    }
    if (!key_open_read(x, x->argv[1], &from) ||
        (key_open_write_db(x, db, x->argv[2], &to) && !(opts.seen & COPY_REPLACE))) {
        if (opts.seen & COPY_REPLACE)
            (void)cmd_dump_skip_value(x, db, x->argv[2]);
        resp_int(x->out, 0);
        return;
    }
    size_t bytes = entry_bytes(from.entry);
    bool keeps_mark = !entry_is_blessed(from.entry) || may_be_blessed(&to);
    /* A replayed COPY would copy the mark, and Redis cannot copy most module types. */
    bool propagates_value = !keeps_mark || data_type_get(entry_type(from.entry))->module != NULL;
    if (!cmd_memory_may_resize(&to, bytes) ||
        !cmd_memory_probe_store(&to, bytes, propagates_value ? bytes : 0))
        return;
    struct entry *e = entry_dup(from.entry, x->argv[2]);
    if (e == NULL) {
        cmd_reply_no_memory(x);
        return;
    }
    key_links_clear(e);
    if (!keeps_mark)
        entry_set_blessed(e, false);
    bool has_new_mark = adopt_mark(&to, e);
    enum key_overwrite overwrite = key_put_as_new(&to, e);
    if (propagates_value || !effect_try_put_command(&to))
        effect_value(&to, has_new_mark);
    exec_event(&to, EVENT_GENERIC, "copy_to");
    key_publish_overwrite(&to, overwrite);
    resp_int(x->out, 1);
}

/* MOVE key db [REPLACE]. The option is Valkey 9.2's, and is propagated as a DEL before a plain MOVE. */
void cmd_move(struct exec *x) {
    bool is_replacing = x->argc == 4 && bytes_is_word(x->argv[3], "replace");
    if (x->argc != 3 && !is_replacing) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if (config_cluster(x->engine->config)->cluster_enabled) {
        resp_errorf(x->out, "ERR MOVE is not allowed in cluster mode");
        return;
    }
    struct key_view from;
    struct key_view to;
    int db;
    if (!cmd_arg_db(x, 2, &db))
        return;
    if (db == x->db) {
        resp_err(x->out, REPLY_ERR_SAME_OBJECT);
        return;
    }
    if (!key_open_write(x, x->argv[1], &from) ||
        (key_open_write_db(x, db, x->argv[1], &to) && !is_replacing)) {
        if (is_replacing)
            (void)cmd_dump_skip_value(x, db, x->argv[1]);
        resp_int(x->out, 0);
        return;
    }
    if (cmd_memory_has_other_limit(&to) && !cmd_memory_may_resize(&to, entry_bytes(from.entry)))
        return;
    enum key_overwrite overwrite = to.entry == NULL                                 ? KEY_CREATED
                                   : entry_type(to.entry) == entry_type(from.entry) ? KEY_OVERWRITTEN
                                                                                    : KEY_TYPE_CHANGED;
    if (key_delete(&to))
        effect_put_del(&to);
    struct entry *e = key_take(&from);
    hash_adopt(e, databases_hash_names(key_engine(&to), db));
    key_put_silently(&to, e);
    if (overwrite == KEY_CREATED)
        exec_event(&to, EVENT_NEW, "new");
    effect_move(&from, &to, entry_is_blessed(e));
    exec_event(&from, EVENT_GENERIC, "move_from");
    exec_event(&to, EVENT_GENERIC, "move_to");
    key_publish_overwrite(&to, overwrite);
    resp_int(x->out, 1);
}
