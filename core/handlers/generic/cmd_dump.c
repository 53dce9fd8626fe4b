/* cmd_dump.c: DUMP and RESTORE.
 *
 * RESTORE is propagated with ABSTTL and REPLACE, so replay depends on neither the clock nor the old value. Errors
 * are checked in Redis's order: options, existing key, TTL, payload.
 *
 * Payloads are always fully validated (core/rdb), regardless of `sanitize-dump-payload`.
 *
 * Under ulimit -v or strict overcommit, DUMP replies OOM unless three times the size of the value can be mapped, even
 * if the value is mostly empty. */
#include "core/handlers/generic/cmd_dump.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/encodings.h"
#include "core/config/sections/snapshots.h"
#include "core/exec/databases.h"
#include "core/exec/engine_counters.h"
#include "core/exec/key_links.h"
#include "core/handlers/cmd_memory.h"
#include "core/handlers/opts.h"
#include "core/rdb/rdb_dump.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"

enum { DUMP_COPIES = 3 }; /* the payload, the reply, and room for their buffers to grow */

enum rdb_target cmd_dump_target(const struct config *config) {
    return config_snapshots(config)->rdb_stream_format == LISTPACK_FORMAT_CURRENT ? RDB_TARGET_SHORT
                                                                                  : RDB_TARGET_PORTABLE;
}

/* DUMP key. As in Redis, the payload does not name the value's linked keys (core/exec/key_links.h). */
void cmd_dump(struct exec *x) {
    struct key_view kv;
    struct buf dump;
    if (!key_open_read(x, x->argv[1], &kv)) {
        resp_null(x->out);
        return;
    }
    if (!cmd_memory_probe(x, DUMP_COPIES * entry_bytes(kv.entry)))
        return;
    buf_init(&dump);
    struct entry *unlinked = key_links_has_any(kv.entry) ? entry_dup(kv.entry, kv.key) : NULL;
    if (unlinked != NULL)
        key_links_clear(unlinked);
    rdb_dump(unlinked != NULL ? unlinked : kv.entry, cmd_dump_target(x->engine->config),
             config_snapshots(x->engine->config)->rdbcompression, &dump);
    entry_free(unlinked);
    resp_bulk(x->out, buf_bytes(&dump));
    buf_deinit(&dump);
}

enum { FREQ_MAX = 255 };

struct restore {
    bool is_replace;
    bool is_absolute;
    int64_t idle_seconds; /* -1: not given */
    int64_t frequency;    /* -1: not given */
    int64_t expire_ms;
};

static bool parse_bounded(struct exec *x, int i, int64_t max, const char *error, int64_t *value_out) {
    if (!cmd_arg_int(x, i, value_out))
        return false;
    if (*value_out >= 0 && *value_out <= max)
        return true;
    resp_error(x->out, bytes_cstr(error));
    return false;
}

/* Parses the options, reporting errors in argument order. Returns false after replying with an error. */
static bool parse_options(struct exec *x, struct restore *args) {
    *args = (struct restore){.idle_seconds = -1, .frequency = -1};
    bool ok = true;
    for (int i = 4; ok && i < x->argc; i++) {
        bool has_value = i + 1 < x->argc;
        if (bytes_is_word(x->argv[i], "replace")) {
            args->is_replace = true;
        } else if (bytes_is_word(x->argv[i], "absttl")) {
            args->is_absolute = true;
        } else if (has_value && args->frequency < 0 && bytes_is_word(x->argv[i], "idletime")) {
            ok = parse_bounded(x, ++i, INT64_MAX, "ERR Invalid IDLETIME value, must be >= 0",
                               &args->idle_seconds);
        } else if (has_value && args->idle_seconds < 0 && bytes_is_word(x->argv[i], "freq")) {
            ok = parse_bounded(x, ++i, FREQ_MAX, "ERR Invalid FREQ value, must be >= 0 and <= 255",
                               &args->frequency);
        } else {
            resp_err(x->out, REPLY_ERR_SYNTAX);
            ok = false;
        }
    }
    return ok;
}

/* Parses the TTL in argv[2], where 0 means none. Returns false after replying with an error. */
static bool parse_ttl(struct exec *x, struct restore *args) {
    int64_t time;
    args->expire_ms = ENTRY_NO_EXPIRE;
    if (!cmd_arg_int(x, 2, &time))
        return false;
    if (time < 0) {
        resp_err(x->out, REPLY_ERR_TTL_INVALID);
        return false;
    }
    if (time == 0)
        return true;
    if (!args->is_absolute && !num_add(time, exec_now_ms(x), &time)) {
        opts_reply_expire_error(x);
        return false;
    }
    args->expire_ms = time;
    return true;
}

struct rdb_rules cmd_dump_rules(struct engine *engine) {
    const struct config *config = engine->config;
    return (struct rdb_rules){
        .list = {.max_listpack_size = config_encodings(config)->list_max_listpack_size,
                 .compress_depth = config_encodings(config)->list_compress_depth},
        .set = {.intset_max = (size_t)config_encodings(config)->set_max_intset_entries,
                .listpack_max = (size_t)config_encodings(config)->set_max_listpack_entries,
                .listpack_value_max = (size_t)config_encodings(config)->set_max_listpack_value,
                .seed = engine->hash_seed ^ rng_next(&engine->rng)},
        .zset = {.entries_max = (size_t)config_encodings(config)->zset_max_listpack_entries,
                 .value_max = (size_t)config_encodings(config)->zset_max_listpack_value,
                 .seed = engine->hash_seed},
        .hash = {.fields_max = (size_t)config_encodings(config)->hash_max_listpack_entries,
                 .string_bytes_max = (size_t)config_encodings(config)->hash_max_listpack_value,
                 .seed = engine->hash_seed ^ rng_next(&engine->rng)},
    };
}

static void reply_corrupt(struct exec *x) {
    const struct engine_ops *ops = &x->engine->ops;
    resp_err(x->out, REPLY_ERR_DUMP_FORMAT);
    if (ops->on_corrupt_payload != NULL)
        ops->on_corrupt_payload(
            ops->ctx, x->argv[3].len > 0 ? rdb_container_name((unsigned char)x->argv[3].ptr[0]) : "");
}

bool cmd_dump_skip_value(struct exec *x, int db, struct bytes key) {
    struct key_view kv;
    if (!exec_is_replay(x) || config_snapshots(x->engine->config)->load_error_behavior != LOAD_ERROR_SKIP)
        return false;
    if (key_open_write_db(x, db, key, &kv))
        cmd_delete(&kv);
    return !x->engine->is_replaying;
}

/* If Basalt lacks the payload's type: replies and returns true. A client gets an error, whatever load-error-behavior
 * is. */
static bool reply_absent(struct exec *x) {
    char why[RDB_MODULE_WHY_MAX];
    if (!rdb_dump_is_absent(x->argv[3], why))
        return false;
    if (cmd_dump_skip_value(x, x->db, x->argv[1]))
        resp_ok(x->out);
    else
        resp_errorf(x->out, "ERR Bad data format: the value %s", why);
    return true;
}

/* If the value exceeds a limit of its type's commands: replies with that error and returns true. A replayed RESTORE is
 * exempt. */
static bool reply_excess(struct exec *x, const struct entry *e) {
    const struct rdb_type_ops *ops = data_type_get(entry_type(e))->rdb;
    if (ops->find_excess == NULL || exec_is_replay(x))
        return false;
    const char *limit = ops->find_excess(entry_object(e), x->engine->config);
    if (limit != NULL)
        resp_errorf(x->out, "ERR the value exceeds a limit: %s", limit);
    return limit != NULL;
}

/* An rdb_expansion.admit for the value that is to replace that of the key view `ctx`. */
static bool admit_expansion(void *ctx, enum value_type type, uint64_t bytes) {
    (void)type;
    const struct key_view *kv = ctx;
    uint64_t old_bytes = kv->entry != NULL ? entry_bytes(kv->entry) : 0;
    return bytes <= old_bytes || cmd_memory_claim(kv->x, bytes - old_bytes, 0);
}

/* Passes the work of a load on to the command's budget. The size of a compressed payload does not bound that work. */
struct restore_meter {
    struct rdb_meter meter;
    struct exec *x;
};

static int64_t renew_restore_meter(struct budget *budget) {
    struct exec *x = CONTAINER_OF(budget, struct restore_meter, meter.budget)->x;
    return exec_spend(x, BUDGET_ALLOWANCE) ? BUDGET_ALLOWANCE : 0;
}

/* Gives the entry deserialized from argv[3]. Returns NULL after replying with an error, or after a kill. */
static struct entry *read_payload(struct key_view *kv, const struct restore *args) {
    struct exec *x = kv->x;
    if (!(x->engine->is_checksum_skipped ? rdb_dump_has_min_length(x->argv[3])
                                         : rdb_dump_is_valid(x->argv[3])) ||
        (config_snapshots(x->engine->config)->rdb_version_check == RDB_VERSION_CHECK_STRICT &&
         !exec_is_replay(x) && !rdb_format_is_known_version(rdb_dump_version(x->argv[3])))) {
        resp_err(x->out, REPLY_ERR_DUMP_PAYLOAD);
        return NULL;
    }
    struct rdb_rules rules = cmd_dump_rules(x->engine);
    rules.expansion = (struct rdb_expansion){exec_string_bytes_max(x), admit_expansion, kv};
    struct rdb_load load = {.key = x->argv[1], .expire_ms = args->expire_ms, .rules = &rules};
    enum rdb_loaded result;
    struct restore_meter work = {{.budget = budget_renewable(BUDGET_ALLOWANCE, renew_restore_meter)}, x};
    struct entry *e = rdb_dump_load(x->argv[3], &load, &work.meter, &result);
    if (exec_is_stopped(x)) {
        entry_free(e);
        return NULL;
    }
    if (result == RDB_LOAD_NO_MEMORY)
        cmd_reply_no_memory(x);
    else if (result == RDB_LOAD_TOO_LARGE)
        resp_errorf(x->out, "ERR the value " RDB_TOO_LARGE_TEXT);
    else if (result != RDB_LOADED && !reply_absent(x))
        reply_corrupt(x);
    if (e == NULL || !reply_excess(x, e))
        return e;
    entry_free(e);
    return NULL;
}

void cmd_dump_set_access(const struct evict_rules *rules, struct entry *e, int64_t idle_seconds,
                         int64_t frequency) {
    if (evict_policy_is_lfu(rules->policy)) {
        if (frequency >= 0)
            entry_set_lru(e, evict_from_frequency((uint8_t)frequency, rules->now_ms));
    } else if (idle_seconds >= 0 && !evict_policy_has_frequency(rules->policy)) {
        int64_t idle_ms;
        if (!num_mul(idle_seconds, 1000, &idle_ms))
            idle_ms = INT64_MAX;
        entry_set_lru(e, evict_from_idle(idle_ms, rules->now_ms));
    }
}

/* RESTORE key 0|ms payload ABSTTL REPLACE [IDLETIME s | FREQ n] */
static void put_effect(struct key_view *kv, const struct restore *args) {
    struct exec *x = kv->x;
    char time[NUM_INT_TEXT_MAX], access[NUM_INT_TEXT_MAX];
    int64_t expire_ms = args->expire_ms == ENTRY_NO_EXPIRE ? 0 : args->expire_ms;
    struct bytes argv[8] = {BYTES_LIT("RESTORE"),
                            kv->key,
                            bytes_of(time, num_from_int(time, expire_ms)),
                            x->argv[3],
                            BYTES_LIT("ABSTTL"),
                            BYTES_LIT("REPLACE")};
    int argc = 6;
    if (args->idle_seconds >= 0 || args->frequency >= 0) {
        bool is_idle = args->idle_seconds >= 0;
        argv[argc++] = is_idle ? BYTES_LIT("IDLETIME") : BYTES_LIT("FREQ");
        argv[argc++] = bytes_of(access, num_from_int(access, is_idle ? args->idle_seconds : args->frequency));
    }
    effect_put(kv, argc, argv);
}

/* A payload from MIGRATE names the value's linked keys. In cluster mode the value keeps them, because linked keys share
 * a slot. Elsewhere they are dropped, because commands that are already in flight have been routed without knowing of
 * them. Returns true if any were dropped. */
static bool drop_links(const struct exec *x, struct entry *e) {
    if (!key_links_has_any(e) || !key_links_are_followed(x) || x->engine->is_replaying ||
        config_cluster(x->engine->config)->cluster_enabled)
        return false;
    key_links_clear(e);
    return true;
}

/* RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency] */
void cmd_restore(struct exec *x) {
    struct restore args;
    struct key_view kv;
    if (!parse_options(x, &args))
        return;
    bool dest_exists = key_open_write(x, x->argv[1], &kv);
    if (dest_exists && !args.is_replace) {
        resp_err(x->out, REPLY_ERR_BUSYKEY);
        return;
    }
    if (!parse_ttl(x, &args))
        return;
    x->engine->counters[COUNTER_restore_payloads]++;
    struct entry *e = read_payload(&kv, &args);
    if (e == NULL)
        return;
    if (entry_is_expired(e, exec_now_ms(x)) && !exec_is_replay(x)) {
        resp_ok(x->out);
        entry_free(e);
        if (dest_exists)
            cmd_delete(&kv);
        return;
    }
    if (!cmd_memory_may_store(&kv, e, x->argv[3].len))
        return;
    resp_ok(x->out);
    bool is_unlinked = drop_links(x, e);
    enum key_overwrite overwrite = key_put_as_new(&kv, e);
    cmd_dump_set_access(databases_rules(x->engine, x->db), kv.entry, args.idle_seconds, args.frequency);
    /* A replay of the original payload would verify its checksum. */
    if (is_unlinked || x->engine->is_checksum_skipped)
        cmd_effect_full_value(&kv);
    else
        put_effect(&kv, &args);
    exec_event(&kv, EVENT_GENERIC, "restore");
    key_publish_overwrite(&kv, overwrite);
}
