/* cmd_debug.c: the DEBUG subcommands that concern the whole server. Those for single keys are in core/handlers.
 *
 * The table debug_subcommands dispatches the subcommands that have no row of their own in commands.def. As in Redis, an
 * unknown subcommand and a wrong argument count give the same error.
 *
 * RELOAD NOSAVE is refused while the AOF is on. During LOADAOF, other clients get LOADING. LISTPACK prints to
 * stderr. */
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/clients.h"
#include "core/ds/glob.h"
#include "core/exec/databases.h"
#include "core/exec/value_pass.h"
#include "core/handlers/cmd.h"
#include "core/io/io_system.h"
#include "core/value/digest.h"
#include "core/value/entry_digest.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/frontend/clients/conn_move.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/cmd_debug_state.h"
#include "shards/storage/recovery/reload.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

enum { DEBUG_TEXT_MAX = 64 };

/* Returns a NUL-terminated copy, truncated to DEBUG_TEXT_MAX. */
static const char *debug_text(struct bytes word, char text[DEBUG_TEXT_MAX]) {
    size_t len = MIN_OF(word.len, DEBUG_TEXT_MAX - 1);
    if (len)
        memcpy(text, word.ptr, len);
    text[len] = '\0';
    return text;
}

static void debug_finish_ok(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    (void)shard;
    (void)gather;
    resp_ok(out);
}

/* ---- SLEEP: blocks every shard, as it blocks all of Redis, but not the thread of the cluster bus ---- */

static void debug_sleep_collect(struct shard *shard, const void *input, void *result) {
    (void)shard;
    (void)result;
    io_sleep_ns(*(const int64_t *)input);
}

static const struct scatter_gather_ops debug_sleep_ops = {
    .collect = debug_sleep_collect, .finish = debug_finish_ok, .needs_thread = true, .free_input = mem_free};

static void debug_sleep(struct exec *x) {
    char text[DEBUG_TEXT_MAX];
    double s = strtod(debug_text(x->argv[2], text), NULL);
    if (!(s > 0))
        s = 0;
    int64_t *ns = mem_alloc(sizeof *ns);
    *ns = (int64_t)(MIN_OF(s, (double)INT32_MAX) * NS_PER_S);
    scatter_gather_start(x, &debug_sleep_ops, ns);
}

/* ---- DIGEST ---- */

struct debug_db_digest {
    struct digest keys; /* the XOR of the keys' digests, so their order does not matter */
    uint64_t count;
};

struct debug_digest_result {
    struct debug_db_digest *dbs;
};

struct debug_walk {
    struct debug_db_digest *dbs;
    int64_t now_ms;
};

static bool debug_digest_visit(void *ctx, int db, const struct entry *e, const struct entry *value) {
    struct debug_walk *walk = ctx;
    struct digest one = {{0}};
    if (entry_is_expired(e, walk->now_ms))
        return true;
    digest_mix(&one, entry_key(e));
    if (value != NULL) /* an unreadable value makes the digest differ */
        entry_digest(&one, value);
    digest_xor(&walk->dbs[db].keys, bytes_of(one.of, sizeof one.of));
    walk->dbs[db].count++;
    return true;
}

static void debug_digest_collect(struct shard *shard, [[maybe_unused]] const void *input, void *result) {
    struct debug_digest_result *a = result;
    a->dbs = mem_zalloc((size_t)shard->engine.db_count * sizeof *a->dbs);
    struct debug_walk walk = {a->dbs, shard->engine.now_ms};
    value_pass_visit_all(&shard->engine, (struct value_pass_visitor){debug_digest_visit, &walk});
}

/* For each non-empty database in order, mixes in its index and then XORs the key digests of all shards. */
static void debug_digest_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    struct digest sum = {{0}};
    char hex[SHA1_HEX_BYTES];
    for (int db = 0; db < shard->engine.db_count; db++) {
        uint8_t number[4] = {(uint8_t)(db >> 24), (uint8_t)(db >> 16), (uint8_t)(db >> 8), (uint8_t)db};
        uint64_t count = 0;
        for (unsigned s = 0; s < scatter_gather_count(gather); s++)
            count += ((struct debug_digest_result *)scatter_gather_result(gather, s))->dbs[db].count;
        if (count == 0)
            continue;
        digest_mix(&sum, bytes_of(number, sizeof number));
        for (unsigned s = 0; s < scatter_gather_count(gather); s++) {
            const struct debug_digest_result *a = scatter_gather_result(gather, s);
            for (int i = 0; i < SHA1_DIGEST_BYTES; i++)
                sum.of[i] ^= a->dbs[db].keys.of[i];
        }
    }
    digest_hex(&sum, hex);
    resp_simple(out, bytes_of(hex, sizeof hex));
    for (unsigned s = 0; s < scatter_gather_count(gather); s++)
        mem_free(((struct debug_digest_result *)scatter_gather_result(gather, s))->dbs);
}

static const struct scatter_gather_ops debug_digest_ops = {.result_bytes = sizeof(struct debug_digest_result),
                                                           .collect = debug_digest_collect,
                                                           .finish = debug_digest_finish,
                                                           .is_report = true,
                                                           .is_barrier = true};

static void debug_digest(struct exec *x) {
    scatter_gather_start(x, &debug_digest_ops, NULL);
}

/* ---- POPULATE: each shard creates the keys it owns ---- */

struct debug_populate {
    uint64_t count;
    size_t value_bytes; /* 0: no padding or truncation */
    int db;
    size_t prefix_len;
    char prefix[];
};

static void debug_populate_one(struct shard *shard, const struct debug_populate *p, uint64_t number,
                               struct buf *key, struct buf *value) {
    struct keyspace *ks;
    key->len = p->prefix_len;
    buf_printf(key, ":%" PRIu64, number);
    if (shard_of_key(shard->server, buf_bytes(key)) != shard->index)
        return;
    ks = engine_get_db(&shard->engine, p->db);
    uint64_t hash = keyhash_hash(buf_bytes(key), shard->engine.hash_seed);
    if (keyspace_find(ks, buf_bytes(key), hash))
        return;
    value->len = 0;
    buf_printf(value, "value:%" PRIu64, number);
    if (p->value_bytes > value->len) {
        size_t more = p->value_bytes - value->len;
        memset(buf_room(value, more), 0, more);
        buf_commit(value, more);
    } else if (p->value_bytes) {
        value->len = p->value_bytes;
    }
    struct entry *e = entry_new_str(buf_bytes(key), buf_bytes(value), ENTRY_NO_EXPIRE);
    if (e != NULL)
        evict_touch_new(e, hash, databases_rules(&shard->engine, keyspace_db(ks)));
    if (effect_is_wanted(&shard->engine))
        server_note_unpropagated_write(shard->server, keyhash_slot(buf_bytes(key)));
    if (e)
        keyspace_put(ks, hash, e);
}

static void debug_populate_collect(struct shard *shard, const void *input, void *result) {
    const struct debug_populate *p = input;
    struct buf key;
    struct buf value;
    (void)result;
    buf_init(&key);
    buf_init(&value);
    buf_put(&key, p->prefix, p->prefix_len);
    for (uint64_t i = 0; i < p->count; i++)
        debug_populate_one(shard, p, i, &key, &value);
    buf_deinit(&key);
    buf_deinit(&value);
}

static const struct scatter_gather_ops debug_populate_ops = {
    .collect = debug_populate_collect, .finish = debug_finish_ok, .is_barrier = true, .free_input = mem_free};

static void debug_populate(struct exec *x) {
    int64_t count;
    int64_t value_bytes = 0;
    struct bytes prefix = x->argc > 3 ? x->argv[3] : BYTES_LIT("key");
    if (!num_parse_int(x->argv[2], &count) || count < 0 ||
        (x->argc > 4 && (!num_parse_int(x->argv[4], &value_bytes) || value_bytes < 0)) ||
        (uint64_t)value_bytes > config_clients(x->engine->config)->proto_max_bulk_len) {
        resp_err(x->out, REPLY_ERR_NOT_POSITIVE);
        return;
    }
    if (gate_is_loading(((struct shard *)x->host)->server)) {
        resp_err(x->out, REPLY_ERR_LOADING);
        return;
    }
    struct debug_populate *p = mem_alloc(sizeof *p + prefix.len);
    *p = (struct debug_populate){
        .count = (uint64_t)count, .value_bytes = (size_t)value_bytes, .db = x->db, .prefix_len = prefix.len};
    if (prefix.len)
        memcpy(p->prefix, prefix.ptr, prefix.len);
    scatter_gather_start(x, &debug_populate_ops, p);
}

/* ---- PROTOCOL: a reply of each type, for testing clients ---- */

static void debug_put_numbers(struct resp_out *out, bool is_map) {
    for (int i = 0; i < 3; i++) {
        resp_int(out, i);
        if (is_map)
            resp_bool(out, i == 1);
    }
}

/* Sends two RESP values as a deferred reply, bypassing the check that a handler writes exactly one. Scripts and
 * transactions get only the second, because they would skip or miscount the first. */
static void debug_protocol_deferred(struct exec *x, bool is_push) {
    if (x->is_nested) {
        resp_bulk_cstr(x->out, is_push ? "Some real reply following the push reply"
                                       : "Some real reply following the attribute");
        return;
    }
    struct resp_out out;
    struct deferred *deferred = deferred_begin(x);
    resp_out_init(&out, &deferred->reply, deferred->request.proto);
    if (is_push) {
        resp_push(&out, 2);
        resp_bulk_cstr(&out, "server-cpu-usage");
        resp_int(&out, 42);
        resp_bulk_cstr(&out, "Some real reply following the push reply");
    } else {
        if (out.proto >= 3) {
            resp_attribute(&out, 1);
            resp_bulk_cstr(&out, "key-popularity");
            resp_array(&out, 2);
            resp_bulk_cstr(&out, "key:123");
            resp_int(&out, 90);
        }
        resp_bulk_cstr(&out, "Some real reply following the attribute");
    }
    deferred_reply(x->host, deferred);
}

static void debug_protocol(struct exec *x) {
    struct bytes kind = x->argv[2];
    if (bytes_is_word(kind, "string")) {
        resp_bulk_cstr(x->out, "Hello World");
    } else if (bytes_is_word(kind, "integer")) {
        resp_int(x->out, 12345);
    } else if (bytes_is_word(kind, "double")) {
        if (x->out->proto >= 3)
            RESP_RAW_LIT(x->out, ",3.141\r\n");
        else
            resp_bulk_cstr(x->out, "3.141");
    } else if (bytes_is_word(kind, "bignum")) {
        resp_bignum(x->out, BYTES_LIT("1234567999999999999999999999999999999"));
    } else if (bytes_is_word(kind, "null")) {
        resp_null(x->out);
    } else if (bytes_is_word(kind, "array")) {
        resp_array(x->out, 3);
        debug_put_numbers(x->out, false);
    } else if (bytes_is_word(kind, "set")) {
        resp_set(x->out, 3);
        debug_put_numbers(x->out, false);
    } else if (bytes_is_word(kind, "map")) {
        resp_map(x->out, 3);
        debug_put_numbers(x->out, true);
    } else if (bytes_is_word(kind, "attrib")) {
        debug_protocol_deferred(x, false);
    } else if (bytes_is_word(kind, "push") && x->out->proto >= 3) {
        debug_protocol_deferred(x, true);
    } else if (bytes_is_word(kind, "push")) {
        resp_errorf(x->out, "ERR RESP2 is not supported by this command");
    } else if (bytes_is_word(kind, "verbatim")) {
        resp_verbatim(x->out, "txt", BYTES_LIT("This is a verbatim\nstring"));
    } else if (bytes_is_word(kind, "true") || bytes_is_word(kind, "false")) {
        resp_bool(x->out, bytes_is_word(kind, "true"));
    } else {
        resp_errorf(x->out, "ERR Wrong protocol type name. Please use one of the following: string|integer|"
                            "double|bignum|null|array|set|map|attrib|push|verbatim|true|false");
    }
}

/* ---- PAUSE-CRON, REPLYBUFFER: per-shard flags ---- */

struct debug_switch {
    bool is_cron;
    bool is_on;
};

static void debug_switch_collect(struct shard *shard, const void *input, void *result) {
    const struct debug_switch *request = input;
    (void)result;
    if (request->is_cron)
        shard->is_cron_paused = request->is_on;
    else
        shard->is_trimming_off = !request->is_on;
}

static const struct scatter_gather_ops debug_switch_ops = {
    .collect = debug_switch_collect, .finish = debug_finish_ok, .free_input = mem_free};

static void debug_switch(struct exec *x, bool is_cron) {
    int64_t wanted;
    if (!cmd_arg_int(x, x->argc - 1, &wanted))
        return;
    struct debug_switch *request = mem_alloc(sizeof *request);
    *request = (struct debug_switch){is_cron, wanted != 0};
    scatter_gather_start(x, &debug_switch_ops, request);
}

static void debug_pause_cron(struct exec *x) {
    debug_switch(x, true);
}

struct debug_move {
    struct message message;
    uint64_t conn_id;
    unsigned to;
};

static void debug_on_move(struct shard *shard, struct message *message) {
    struct debug_move *move = CONTAINER_OF(message, struct debug_move, message);
    conn_move_request(shard, move->conn_id, move->to);
    mem_free(move);
}

/* DEBUG MOVE-CLIENT id shard. A scatter-gather would delay the move, and wait for a shard that a test has stopped. */
static void debug_move_client(struct exec *x) {
    struct shard *shard = x->host;
    int64_t id, to;
    if (!cmd_arg_int(x, 2, &id) || !cmd_arg_int(x, 3, &to))
        return;
    if (to < 0 || to >= shard->server->shard_count) {
        resp_errorf(x->out, "ERR no such shard");
        return;
    }
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        struct debug_move *move = mem_alloc(sizeof *move);
        *move = (struct debug_move){
            {.run = debug_on_move, .run_while_busy = shard_run_while_busy}, (uint64_t)id, (unsigned)to};
        shard_send(shard, i, &move->message);
    }
    resp_ok(x->out);
}

static void debug_replybuffer(struct exec *x) {
    if (bytes_is_word(x->argv[2], "resizing"))
        debug_switch(x, false);
    else
        resp_err(x->out, REPLY_ERR_SYNTAX);
}

/* ---- STRINGMATCH-TEST: fuzzes glob matching ---- */

enum { DEBUG_MATCHES = 200000, DEBUG_MATCH_BYTES = 32 };

static struct bytes debug_random_text(struct rng *rng, char *text) {
    static const char special[] = "*?[]^-\\ab";
    size_t len = rng_below(rng, DEBUG_MATCH_BYTES);
    for (size_t i = 0; i < len; i++)
        text[i] = rng_below(rng, 4) ? special[rng_below(rng, sizeof special - 1)] : (char)rng_below(rng, 256);
    return bytes_of(text, len);
}

static void debug_stringmatch(struct exec *x) {
    char pattern[DEBUG_MATCH_BYTES], text[DEBUG_MATCH_BYTES];
    uint64_t matches = 0;
    for (int i = 0; i < DEBUG_MATCHES; i++)
        matches += glob_match(debug_random_text(&x->engine->rng, pattern),
                              debug_random_text(&x->engine->rng, text), (enum glob_flags)0);
    const struct shard *shard = x->host;
    logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "DEBUG STRINGMATCH-TEST: %" PRIu64 " matches",
               matches);
    resp_simple(x->out, BYTES_LIT("Apparently Redis did not crash: test passed"));
}

/* ---- other subcommands ---- */

static void debug_change_repl_id(struct exec *x) {
    const struct shard *shard = x->host;
    replication_change_id(shard->server);
    resp_ok(x->out);
}

[[noreturn]] static void debug_oom(struct exec *x) {
    (void)x;
    mem_free(mem_alloc(SIZE_MAX / 2));
    abort();
}

static void debug_error(struct exec *x) {
    resp_error(x->out, x->argv[2]);
}

static void debug_log(struct exec *x) {
    const struct shard *shard = x->host;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING, "DEBUG LOG: %.*s", (int)x->argv[2].len,
               x->argv[2].ptr);
    resp_ok(x->out);
}

[[noreturn]] static void debug_segfault(struct exec *x) {
    (void)x;
    raise(SIGSEGV);
    abort();
}

[[noreturn]] static void debug_panic(struct exec *x) {
    const struct shard *shard = x->host;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING, "Crash requested by DEBUG PANIC");
    abort();
}

static void debug_assert(struct exec *x) {
    must(x->argc == 0);
}

static const char *const debug_help_lines[] = {
    "ASSERT",
    "    Crash by a failed assertion.",
    "CHANGE-REPL-ID",
    "    Generate a new replication ID.",
    "CLUSTERLINK KILL <TO|FROM|ALL> <node-id|ALL>",
    "    Close cluster bus connections.",
    "CONFIG-REWRITE-FORCE-ALL",
    "    Write every directive into the configuration file, including those with default values.",
    "DIGEST",
    "    Show a digest of all data.",
    "DIGEST-VALUE <key> [<key> ...]",
    "    Show a digest of the value of each key.",
    "DROP-CLUSTER-PACKET-FILTER <type>",
    "    Ignore cluster bus packets of this type; -1: none, -2: all.",
    "ERROR <text>",
    "    Return an error reply.",
#if BASALT_FAILPOINTS
    "FAILPOINT [<point> <action> [<times> [<skip>]]]",
    "    Inject an I/O error; without arguments, list the failpoints.",
#endif
    "LISTPACK <key>",
    "    Print the elements of a value that is a listpack, on the server's standard error.",
    "INTERNAL_SECRET",
    "    Return a checksum of the cluster's internal secret.",
    "LOADAOF",
    "    Fsync the AOF, discard all data and load the AOF.",
    "LOCKS",
    "    List the locked keys and the requests waiting for them.",
    "LOG <message>",
    "    Write a message to the server's log.",
    "MOVE-CLIENT <id> <shard>",
    "    Try to move a client to that shard. Does not wait for the move.",
    "OBJECT <key>",
    "    Describe the representation of a key's value.",
    "OOM",
    "    Crash by running out of memory.",
    "PANIC",
    "    Crash by abort.",
    "PAUSE-CRON <0|1>",
    "    Pause or resume periodic work on clients and expired keys.",
    "POPULATE <count> [<prefix>] [<size>]",
    "    Create missing keys named <prefix>:<number>, bypassing the AOF and replication.",
    "PROTOCOL <type>",
    "    Return a reply of this type: string, integer, double, bignum, null, array, set, map,",
    "    attrib, push, verbatim, true, false.",
    "QUICKLIST-PACKED-THRESHOLD <size>",
    "    Store list elements above this size in their own nodes; 0 restores the default.",
    "RELOAD [NOFLUSH MERGE | NOSAVE]",
    "    Encode every value as RDB and decode it again;",
    "    NOSAVE: load the last snapshot.",
    "REPLYBUFFER RESIZING <0|1>",
    "    Disable or enable freeing the buffers of idle clients.",
    "SEGFAULT",
    "    Crash by an invalid access.",
    "SET-ACTIVE-EXPIRE <0|1>",
    "    Disable or enable active expiration.",
    "SET-DISABLE-DENY-SCRIPTS <0|1>",
    "    Allow scripts to run noscript commands, including DEBUG.",
    "SET-SKIP-CHECKSUM-VALIDATION <0|1>",
    "    With 1, RESTORE does not verify payload checksums.",
    "SHARDS",
    "    Show the state of each shard, and check its locks.",
    "SLEEP <seconds>",
    "    Block all shards for the given time; decimals allowed.",
    "STRINGMATCH-TEST",
    "    Match random patterns with random texts.",
};

static void debug_help(struct exec *x) {
    cmd_reply_help(x, "DEBUG", debug_help_lines, COUNT_OF(debug_help_lines));
}

static const struct {
    const char *word;
    int argc_min;
    int argc_max;
    void (*run)(struct exec *x);
} debug_subcommands[] = {
    {"assert", 2, 2, debug_assert},
    {"change-repl-id", 2, 2, debug_change_repl_id},
    {"clusterlink", 5, 5, gossip_host_debug},
    {"config-rewrite-force-all", 2, 2, cmd_config_rewrite_all},
    {"digest", 2, 2, debug_digest},
    {"drop-cluster-packet-filter", 3, 3, gossip_host_debug},
    {"error", 3, 3, debug_error},
#if BASALT_FAILPOINTS
    {"failpoint", 2, 6, cmd_debug_state_failpoint},
#endif
    {"help", 2, 2, debug_help},
    {"internal_secret", 2, 2, gossip_host_debug},
    {"loadaof", 2, 2, reload_begin},
    {"locks", 2, 2, cmd_debug_state_locks},
    {"log", 3, 3, debug_log},
    {"move-client", 4, 4, debug_move_client},
    {"oom", 2, 2, debug_oom},
    {"panic", 2, 2, debug_panic},
    {"pause-cron", 3, 3, debug_pause_cron},
    {"populate", 3, 5, debug_populate},
    {"protocol", 3, 3, debug_protocol},
    {"replybuffer", 4, 4, debug_replybuffer},
    {"segfault", 2, 2, debug_segfault},
    {"shards", 2, 2, cmd_debug_state_shards},
    {"sleep", 3, 3, debug_sleep},
    {"stringmatch-test", 2, 2, debug_stringmatch},
};

void cmd_debug(struct exec *x) {
    struct bytes word = x->argv[1];
    for (size_t i = 0; i < COUNT_OF(debug_subcommands); i++) {
        if (bytes_is_word(word, debug_subcommands[i].word) && x->argc >= debug_subcommands[i].argc_min &&
            x->argc <= debug_subcommands[i].argc_max) {
            debug_subcommands[i].run(x);
            return;
        }
    }
    char text[DEBUG_TEXT_MAX];
    resp_errorf(x->out, "ERR unknown subcommand or wrong number of arguments for '%s'. Try DEBUG HELP.",
                debug_text(word, text));
}

/* DEBUG RELOAD runs on every shard, and each encodes and decodes its own values. With NOSAVE, shard 0 starts a
 * reload from the RDB file instead. */
void cmd_debug_reload(struct exec *x) {
    const struct shard *shard = x->host;
    if (x->argc != 3 || !bytes_is_word(x->argv[2], "nosave"))
        cmd_debug_reload_in_memory(x);
    else if (shard->index == 0)
        reload_begin_snapshot(x);
    else
        resp_ok(x->out);
}
