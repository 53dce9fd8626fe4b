/* cmd_object.c: key introspection: OBJECT, MEMORY USAGE and the per-key DEBUG subcommands.
 *
 * None of them updates LRU/LFU data.
 *
 * Redis may name a larger encoding than needed after SDIFFSTORE, RESTORE of a set, a float increment, or edits of lists
 * and field TTLs. A list that is compressed in RAM may follow a lowered list-max-listpack-size before its next
 * write. */
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/snapshots.h"
#include "core/exec/databases.h"
#include "core/handlers/list/cmd_list.h"
#include "core/handlers/opts.h"
#include "core/rdb/rdb_value.h"
#include "core/value/digest.h"
#include "core/value/entry_digest.h"
#include "core/value/hash.h"

/* Opens argv[2]. If the key is missing, replies with null and returns false. */
static bool open_or_null(struct exec *x, struct key_view *kv_out) {
    if (key_open_quiet(x, x->argv[2], kv_out))
        return true;
    resp_null(x->out);
    return false;
}

/* OBJECT ENCODING key */
void cmd_object_encoding(struct exec *x) {
    struct key_view kv;
    if (open_or_null(x, &kv))
        resp_bulk_cstr(x->out, entry_encoding_name(kv.entry));
}

/* OBJECT FREQ key */
void cmd_object_freq(struct exec *x) {
    struct key_view kv;
    if (!open_or_null(x, &kv))
        return;
    if (evict_policy_has_frequency(databases_rules(x->engine, x->db)->policy))
        resp_int(x->out, evict_frequency(kv.entry, databases_rules(x->engine, x->db)));
    else
        resp_error(x->out,
                   BYTES_LIT("ERR An LFU maxmemory policy is not selected, access frequency not tracked. "
                             "Please note that when switching between policies at runtime LRU and LFU data "
                             "will take some time to adjust."));
}

/* OBJECT IDLETIME key */
void cmd_object_idletime(struct exec *x) {
    struct key_view kv;
    if (!open_or_null(x, &kv))
        return;
    if (!evict_policy_has_frequency(databases_rules(x->engine, x->db)->policy))
        resp_int(x->out, evict_idle_ms(kv.entry, exec_local_ms(x->engine)) / MS_PER_S);
    else
        resp_error(x->out,
                   BYTES_LIT("ERR An LFU maxmemory policy is selected, idle time not tracked. Please note "
                             "that when switching between policies at runtime LRU and LFU data will take "
                             "some time to adjust."));
}

/* OBJECT REFCOUNT key. Keys never share a value. */
void cmd_object_refcount(struct exec *x) {
    struct key_view kv;
    if (open_or_null(x, &kv))
        resp_int(x->out, 1);
}

/* OBJECT HELP */
void cmd_object_help(struct exec *x) {
    static const char *const lines[] = {
        "ENCODING <key>", "    The encoding of the value at <key>.",
        "FREQ <key>",     "    The access counter of <key>, under an LFU policy.",
        "IDLETIME <key>", "    Seconds since <key> was last accessed, not under an LFU policy.",
        "REFCOUNT <key>", "    The reference count of the value at <key>.",
    };
    cmd_reply_help(x, "OBJECT", lines, COUNT_OF(lines));
}

/* MEMORY USAGE key [SAMPLES count]. Sizes are kept as running sums, so nothing needs to be sampled. */
void cmd_memory_usage(struct exec *x) {
    enum { USAGE_SAMPLES = OPT_OWN };
    static const struct opt options[] = {{"samples", USAGE_SAMPLES, 0, true}};
    struct key_view kv;
    struct opts opts;
    int64_t samples = 0;
    if (!opts_parse_or_reply(x, 3, options, COUNT_OF(options), &opts))
        return;
    for (int at = 0; samples >= 0 && opts_next_value(x, &opts, USAGE_SAMPLES, &at);)
        if (!cmd_arg_int(x, at, &samples))
            return;
    if (samples < 0)
        resp_err(x->out, REPLY_ERR_SYNTAX);
    else if (key_open_no_effects(x, x->argv[2], &kv))
        resp_int(x->out, (int64_t)key_usage_bytes(&kv));
    else
        resp_null(x->out);
}

/* MEMORY PURGE */
void cmd_memory_purge(struct exec *x) {
    mem_purge();
    resp_ok(x->out);
}

/* ---- DEBUG ---- */

/* Returns the size of the value in RDB encoding. */
static size_t serialized_bytes(const struct exec *x, const struct entry *e) {
    struct rdb_writer w;
    struct rdb_saver saver;
    struct buf body;
    size_t bytes = 0;
    bool is_done = false;
    buf_init(&body);
    rdb_writer_init(&w, &body, config_snapshots(x->engine->config)->rdbcompression);
    w.is_for_reply = true;
    rdb_saver_begin(&saver, e, RDB_TARGET_PORTABLE);
    while (!is_done) {
        is_done = rdb_saver_step(&saver, &w, SIZE_MAX);
        bytes += body.len;
        buf_clear(&body, SIZE_MAX);
    }
    buf_deinit(&body);
    return bytes;
}

/* Appends the ql_* fields that Redis reports for a quicklist. */
static void put_quicklist_info(const struct exec *x, const struct entry *e, struct buf *text) {
    struct list list = list_of(e);
    if (list.encoding != LIST_QUICKLIST)
        return;
    size_t nodes = list_node_count(&list);
    size_t bytes = 0;
    for (size_t i = 0; i < nodes; i++) {
        struct qlist_raw_node piece = list_raw_node(&list, i);
        bytes += piece.lzf_of ? piece.lzf_of : piece.data.len;
    }
    struct list_rules rules = cmd_list_rules(x);
    buf_printf(text,
               " ql_nodes:%zu ql_avg_node:%.2f ql_listpack_max:%d ql_compressed:%d ql_uncompressed_size:%zu",
               nodes, (double)list_count(&list) / (double)nodes, rules.max_listpack_size,
               rules.compress_depth != 0, bytes);
}

/* DEBUG OBJECT key */
void cmd_debug_object(struct exec *x) {
    struct key_view kv;
    if (!key_open_no_effects(x, x->argv[2], &kv) && kv.ks && !x->lent)
        kv.entry = keyspace_find(kv.ks, kv.key, kv.hash); /* also show expired keys */
    if (!kv.entry || entry_is_stub(kv.entry)) {
        resp_err(x->out, REPLY_ERR_NO_KEY);
        return;
    }
    struct buf text;
    buf_init(&text);
    int64_t idle_seconds = evict_policy_has_frequency(databases_rules(x->engine, x->db)->policy)
                               ? 0
                               : evict_idle_ms(kv.entry, exec_local_ms(x->engine)) / MS_PER_S;
    buf_printf(&text, "Value at:%p refcount:1 encoding:%s serializedlength:%zu lru:%u lru_seconds_idle:%lld",
               (const void *)kv.entry, entry_encoding_name(kv.entry), serialized_bytes(x, kv.entry),
               entry_lru(kv.entry), (long long)idle_seconds);
    if (entry_type(kv.entry) == VALUE_LIST)
        put_quicklist_info(x, kv.entry, &text);
    resp_simple(x->out, buf_bytes(&text));
    buf_deinit(&text);
}

/* DEBUG LISTPACK key */
void cmd_debug_listpack(struct exec *x) {
    struct key_view kv;
    if (!key_open_no_effects(x, x->argv[2], &kv)) {
        resp_err(x->out, REPLY_ERR_NO_KEY);
        return;
    }
    /* Matches both "listpack" and "listpackex" (a hash with field TTLs). */
    if (strncmp(entry_encoding_name(kv.entry), "listpack", strlen("listpack")) != 0) {
        resp_error(x->out, BYTES_LIT("ERR Not a listpack encoded object."));
        return;
    }
    unsigned char *copy = NULL;
    listpack_dump(entry_type(kv.entry) == VALUE_HASH ? hash_listpack(kv.entry, &copy)
                                                     : entry_object(kv.entry));
    listpack_free(copy);
    RESP_SIMPLE_LIT(x->out, "Listpack structure printed on stderr");
}

/* DEBUG DIGEST-VALUE [key ...] */
void cmd_debug_digest_value(struct exec *x) {
    resp_array(x->out, (size_t)x->argc - 2);
    for (int i = 2; i < x->argc; i++) {
        struct key_view kv;
        struct digest digest = {{0}};
        char hex[SHA1_HEX_BYTES];
        if (key_open_no_effects(x, x->argv[i], &kv))
            entry_digest(&digest, kv.entry);
        digest_hex(&digest, hex);
        resp_simple(x->out, bytes_of(hex, sizeof(hex)));
    }
}
