/* power_sim.c: crash recovery on a simulated disk, scheduling whole event loop iterations.
 *
 * For each seed the server repeatedly serves clients, crashes or loses power, and restarts, sometimes with another
 * shard count. After each recovery:
 *   registers  Keys written by one cross-shard MSET are equal. With appendfsync always, no acknowledged MSET is
 *              lost.
 *   counter    With always, no increment that was acknowledged or read is lost.
 *   causal     A pipeline sets a, then b. b is never ahead of a.
 *   ring       A token moved by RENAME is never duplicated, and with always never lost.
 *
 * Other clients make random writes with TTLs, and some runs keep changing appendfsync. If the server was idle for
 * three seconds before the crash, the data must be identical after recovery.
 *
 * Usage: power_sim [SEEDS [FIRST]]. Replay a failure with "power_sim 1 SEED". */
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/network.h"
#include "core/config/sections/process.h"
#include "core/resp/resp_read.h"
#include "core/value/str.h"
#include "shards/frontend/clients/accept.h"
#include "shards/runtime/inbox.h"
#include "shards/runtime/server.h"
#include "shards/server/lifecycle/event_loop.h"
#include "shards/server/lifecycle/server_hooks.h"
#include "shards/server/lifecycle/server_lifecycle.h"
#include "shards/server/lifecycle/shard_lifecycle.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/recovery/recovery.h"
#include "test/sim/harness/seeds.h"
#include "test/sim/io/io_sim_server.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    POWER_PORT = 7000,
    POWER_KEYS = 4,
    POWER_CYCLES = 4,
    POWER_CHAOS_KEYS = 8,
    POWER_STEPS_MAX = 3000, /* between restarts */
};

enum power_role {
    ROLE_REGISTER,
    ROLE_COUNT,
    ROLE_READ,
    ROLE_CAUSE,
    ROLE_RING,
    ROLE_CHAOS,
    ROLE_CHAOS_2,
    ROLES
};

struct power_client {
    enum power_role role;
    int fd;
    int replies_due;
    bool is_count; /* the pending request returns the counter */
    struct buf to_send;
    struct buf received;
};

#define POWER_DIGITS "01234567890123456789"

/* What clients know. */
struct power_model {
    int64_t register_sent, register_answered;
    int64_t count_sent, count_answered; /* acknowledged by INCR or observed by a read */
    int64_t causal_sent, causal_answered;
    bool has_token;
    bool has_digits;
};

struct power_run {
    uint64_t seed;
    struct rng rng;
    struct io_sim *sim;
    bool is_always;
    bool is_mixed; /* appendfsync keeps changing: check only the common guarantees */
    struct config *config;
    struct server *server;
    struct listener *listener;
    struct power_client clients[ROLES];
    struct power_model model;
    char keys[POWER_KEYS][16]; /* spread over the slots */
    bool has_failed;
};

static void power_fail(struct power_run *run, const char *what, int64_t actual, int64_t wanted) {
    printf("seed %llu (%s): %s: %lld, %lld\n", (unsigned long long)run->seed,
           run->is_mixed    ? "mixed"
           : run->is_always ? "always"
                            : "everysec",
           what, (long long)actual, (long long)wanted);
    run->has_failed = true;
}

/* ---- the server ---- */

static bool power_start(struct power_run *run, unsigned shards) {
    char why[256] = "";
    run->config = mem_zalloc(sizeof *run->config);
    config_init_defaults(run->config);
    config_network_mut(run->config)->protected_mode = false; /* simulated clients have no address */
    config_basalt_mut(run->config)->shards = (int)shards;
    config_basalt_mut(run->config)->visiting = rng_below(&run->rng, 2) != 0;
    config_aof_mut(run->config)->appendonly = true;
    config_aof_mut(run->config)->auto_aof_rewrite_percentage =
        rng_below(&run->rng, 2) ? 1 : 0; /* 1: rewrite continuously */
    config_aof_mut(run->config)->auto_aof_rewrite_min_size = 1;
    config_process_mut(run->config)->hz =
        rng_below(&run->rng, 2) ? 500 : 10; /* 500: frequent epoch markers and expiry */
    config_aof_mut(run->config)->appendfsync = run->is_always || (run->is_mixed && rng_below(&run->rng, 2))
                                                   ? APPENDFSYNC_ALWAYS
                                                   : APPENDFSYNC_EVERYSEC;
    run->server = server_new(run->config, "sim", why, sizeof why);
    must(run->server != NULL);
    io_sim_attach_server(run->server, run->sim, 0);
    run->server->logger = (struct logger){.fd = getenv("POWER_LOG") ? 1 : -1};
    for (unsigned i = 0; i < shards; i++) {
        server_set_up_shard(run->server->shards[i]);
        bool is_open = event_loop_open(run->server->shards[i], why, sizeof why);
        must(is_open);
    }
    struct recovery *recovery = recovery_new(run->server);
    bool ok = recovery_run_single_thread(recovery);
    recovery_free(recovery);
    if (!ok) {
        power_fail(run, "the AOF could not be loaded", 0, 0);
        return false;
    }
    run->listener = mem_zalloc(sizeof *run->listener);
    run->listener->ctx = run->server->shards[0];
    run->listener->io.on_accept = accept_on_connection;
    run->listener->io.fd = io_sim_listen(run->sim, POWER_PORT);
    must(run->listener->io.fd >= 0);
    enum err e = io_listener_start(run->server->shards[0]->io, &run->listener->io);
    must(e == ERR_OK);
    return true;
}

static void power_step_shard(struct power_run *run, const struct io *io) {
    struct shard *shard = NULL;
    for (unsigned i = 0; i < run->server->shard_count; i++)
        if (run->server->shards[i]->io == io)
            shard = run->server->shards[i];
    must(shard != NULL);
    if (!baton_is_held(&shard->baton))
        baton_reacquire(&shard->baton);
    event_loop_run_once(shard, rng_below(&run->rng, 2) == 0);
    key_locks_check(&shard->locks);
    if (rng_below(&run->rng, 3) == 0) {
        io_wake(shard->io);
        return;
    }
    if (sequencer_release_baton(&shard->sequencer, &shard->baton) &&
        baton_try_take(&shard->baton, BATON_OWNER))
        io_wake(shard->io);
}

static void power_crash(struct power_run *run, bool is_power_cut) {
    if (is_power_cut)
        io_sim_power_cut(run->sim, 0);
    io_sim_unlock_files(run->sim, 0);
    for (int i = 0; i < ROLES; i++) {
        buf_deinit(&run->clients[i].to_send);
        buf_deinit(&run->clients[i].received);
        if (run->clients[i].fd >= 0)
            io_sim_reset(run->sim, run->clients[i].fd);
    }
    int listening = run->listener ? run->listener->io.fd : -1;
    for (unsigned i = 0; i < run->server->shard_count; i++)
        io_sim_kill(run->server->shards[i]->io, is_power_cut);
    io_sim_unlock_files(run->sim, 0);
    if (listening >= 0)
        io_sim_close_fd(run->sim, listening);
    mem_free(run->listener);
    run->listener = NULL;
}

/* ---- clients ---- */

static void power_command(struct power_client *c, int argc, const char *const *argv) {
    buf_printf(&c->to_send, "*%d\r\n", argc);
    for (int i = 0; i < argc; i++)
        buf_printf(&c->to_send, "$%zu\r\n%s\r\n", strlen(argv[i]), argv[i]);
    c->replies_due++;
}

#define COMMAND(c, ...)                                                                                      \
    power_command((c), (int)(sizeof((const char *const[]){__VA_ARGS__}) / sizeof(const char *)),             \
                  (const char *const[]){__VA_ARGS__})

static void power_request_chaos(struct power_run *run, struct power_client *c) {
    char a[24], b[24], third[24], value[24];
    snprintf(a, sizeof a, "x%d", (int)rng_below(&run->rng, POWER_CHAOS_KEYS));
    snprintf(b, sizeof b, "x%d", (int)rng_below(&run->rng, POWER_CHAOS_KEYS));
    snprintf(value, sizeof value, "%d", (int)rng_below(&run->rng, 1000));
    snprintf(third, sizeof third, "x%d", (int)rng_below(&run->rng, POWER_CHAOS_KEYS));
    switch (rng_below(&run->rng, 10)) {
    case 0: COMMAND(c, "SET", a, value, "PX", rng_below(&run->rng, 2) ? "1" : "20"); return;
    case 1: COMMAND(c, "SET", a, value, "EX", "100000"); return;
    case 2: COMMAND(c, "APPEND", a, value); return;
    case 3: COMMAND(c, "DEL", a, b); return;
    case 4: COMMAND(c, "MSET", a, value, b, "m", third, "t"); return;
    case 5: COMMAND(c, "PEXPIRE", a, "2"); return;
    case 6: COMMAND(c, "COPY", a, b, "REPLACE"); return;
    case 7: COMMAND(c, "MSETNX", a, value, b, "n"); return;
    case 8:
        if (rng_below(&run->rng, 20) == 0)
            COMMAND(c, "SWAPDB", "1", "2");
        else
            COMMAND(c, "LCS", a, b);
        return;
    default: COMMAND(c, "RENAME", a, b); return;
    }
}

static void power_request_read(struct power_run *run, struct power_client *c) {
    c->is_count = false;
    /* "digits" contains the counter's value as a subsequence, so LCS reads the counter in a cross-shard transaction. */
    if (!run->model.has_digits) {
        COMMAND(c, "SET", "digits", POWER_DIGITS POWER_DIGITS POWER_DIGITS POWER_DIGITS POWER_DIGITS);
        return;
    }
    if (rng_below(&run->rng, 3) == 0) {
        COMMAND(c, "LCS", run->keys[rng_below(&run->rng, POWER_KEYS)], "digits"); /* MSETs wait meanwhile */
        return;
    }
    c->is_count = true;
    if (rng_below(&run->rng, 2))
        COMMAND(c, "LCS", "count", "digits");
    else
        COMMAND(c, "GET", "count");
}

static void power_request(struct power_run *run, struct power_client *c) {
    struct power_model *f = &run->model;
    char number[24], a[24], b[24];
    switch (c->role) {
    case ROLE_REGISTER:
        snprintf(number, sizeof number, "%lld", (long long)++f->register_sent);
        if (rng_below(&run->rng, 2)) /* locks a key, so that a part of the MSET has to wait */
            COMMAND(c, "LCS", run->keys[rng_below(&run->rng, POWER_KEYS)], "digits");
        COMMAND(c, "MSET", run->keys[0], number, run->keys[1], number, run->keys[2], number, run->keys[3],
                number);
        return;
    case ROLE_COUNT:
        f->count_sent++;
        c->is_count = true;
        COMMAND(c, "INCR", "count");
        return;
    case ROLE_READ: power_request_read(run, c); return;
    case ROLE_CAUSE:
        snprintf(number, sizeof number, "%lld", (long long)++f->causal_sent);
        snprintf(a, sizeof a, "c%s", run->keys[0]);
        snprintf(b, sizeof b, "c%s", run->keys[1]);
        COMMAND(c, "SET", a, number);
        COMMAND(c, "SET", b, number);
        return;
    case ROLE_RING:
        snprintf(a, sizeof a, "r%s", run->keys[rng_below(&run->rng, POWER_KEYS)]);
        snprintf(b, sizeof b, "r%s", run->keys[rng_below(&run->rng, POWER_KEYS)]);
        if (f->has_token)
            COMMAND(c, "RENAME", a, b);
        else
            COMMAND(c, "SET", a, "token");
        return;
    case ROLE_CHAOS:
    case ROLE_CHAOS_2:
        for (uint64_t n = rng_below(&run->rng, 12); n != UINT64_MAX; n--)
            power_request_chaos(run, c);
        return;
    case ROLES: return;
    }
}

static int64_t power_number(struct bytes reply) {
    if (reply.ptr[0] == '+' || (reply.ptr[0] == '$' && reply.ptr[1] == '-'))
        return 0;
    const char *digits =
        reply.ptr[0] == '$' ? (const char *)memchr(reply.ptr, '\n', reply.len) + 1 : reply.ptr + 1;
    return strtoll(digits, NULL, 10);
}

static void power_answered(struct power_run *run, const struct power_client *c, struct bytes reply) {
    struct power_model *f = &run->model;
    switch (c->role) {
    case ROLE_REGISTER: f->register_answered = f->register_sent; return;
    case ROLE_COUNT:
    case ROLE_READ:
        f->has_digits |= c->role == ROLE_READ;
        if (!c->is_count)
            return;
        if (power_number(reply) > f->count_answered)
            f->count_answered = power_number(reply);
        return;
    case ROLE_CAUSE: f->causal_answered = f->causal_sent; return;
    case ROLE_RING: f->has_token = true; return;
    case ROLE_CHAOS:
    case ROLE_CHAOS_2:
    case ROLES: return;
    }
}

static void power_client_step(struct power_run *run, struct power_client *c, bool may_send) {
    if (c->replies_due == 0 && may_send)
        power_request(run, c);
    if (c->to_send.len) {
        ssize_t n = io_sim_write(run->sim, c->fd, buf_bytes(&c->to_send));
        must(n >= 0);
        buf_consume(&c->to_send, (size_t)n);
    }
    char bytes[4096];
    ssize_t n = io_sim_read(run->sim, c->fd, bytes, sizeof bytes);
    if (n <= 0)
        return;
    buf_put(&c->received, bytes, (size_t)n);
    size_t at = 0;
    for (int whole = 0; whole < c->replies_due; whole++) {
        size_t len = resp_reply_skip(bytes_of(c->received.ptr + at, c->received.len - at));
        must(len != RESP_REPLY_BROKEN);
        if (len == 0)
            return;
        at += len;
    }
    c->replies_due = 0;
    power_answered(run, c, bytes_of(c->received.ptr, at));
    buf_consume(&c->received, at);
}

static void power_connect(struct power_run *run) {
    for (int i = 0; i < ROLES; i++) {
        run->clients[i] = (struct power_client){.role = (enum power_role)i};
        run->clients[i].fd = io_sim_connect(run->sim, POWER_PORT);
        must(run->clients[i].fd >= 0);
    }
}

/* ---- checks ---- */

static const struct entry *power_find(struct power_run *run, const char *key) {
    struct engine *engine = &run->server->shards[shard_of_key(run->server, bytes_cstr(key))]->engine;
    struct keyspace *ks = engine_find_db(engine, 0);
    return ks ? keyspace_find(ks, bytes_cstr(key), keyspace_hash(ks, bytes_cstr(key))) : NULL;
}

static int64_t power_value(struct power_run *run, const char *key) {
    const struct entry *e = power_find(run, key);
    char scratch[NUM_INT_TEXT_MAX];
    char text[32] = "";
    if (!e)
        return 0;
    struct bytes value = str_view(e, scratch);
    memcpy(text, value.ptr, value.len < sizeof text - 1 ? value.len : sizeof text - 1);
    return strtoll(text, NULL, 10);
}

/* Checks the recovered data and resets the clients' expectations to it. */
static void power_check(struct power_run *run) {
    struct power_model *f = &run->model;
    int64_t registers = power_value(run, run->keys[0]);
    for (int i = 1; i < POWER_KEYS; i++)
        if (power_value(run, run->keys[i]) != registers)
            power_fail(run, "a torn MSET", power_value(run, run->keys[i]), registers);
    if (registers > f->register_sent || (run->is_always && registers < f->register_answered))
        power_fail(run, "registers", registers, f->register_answered);
    int64_t count = power_value(run, "count");
    if (count > f->count_sent || (run->is_always && count < f->count_answered))
        power_fail(run, "counter", count, f->count_answered);
    char a[24], b[24];
    snprintf(a, sizeof a, "c%s", run->keys[0]);
    snprintf(b, sizeof b, "c%s", run->keys[1]);
    int64_t cause = power_value(run, a), effect = power_value(run, b);
    if (cause < effect)
        power_fail(run, "an effect without its cause", cause, effect);
    if (run->is_always && (cause < f->causal_answered || effect < f->causal_answered))
        power_fail(run, "causes", cause, f->causal_answered);
    int tokens = 0;
    for (int i = 0; i < POWER_KEYS; i++) {
        snprintf(a, sizeof a, "r%s", run->keys[i]);
        tokens += power_find(run, a) != NULL;
    }
    if (tokens > 1 || (run->is_always && f->has_token && tokens == 0))
        power_fail(run, "tokens", tokens, 1);
    f->register_sent = f->register_answered = registers;
    f->count_sent = f->count_answered = count;
    f->causal_sent = cause > effect ? cause : effect;
    f->causal_answered = cause < effect ? cause : effect;
    f->has_token = tokens == 1;
    f->has_digits = power_find(run, "digits") != NULL;
}

/* ---- digests ---- */

struct power_digest {
    int64_t now_ms;
    uint64_t keys;
    uint64_t sum;
};

static void power_digest_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct power_digest *d = ctx;
    char scratch[NUM_INT_TEXT_MAX];
    (void)hash;
    if (entry_is_expired(e, d->now_ms))
        return;
    struct bytes key = entry_key(e), value = str_view(e, scratch);
    uint64_t h = (uint64_t)entry_expire_ms(e) * 0x9e3779b97f4a7c15u;
    for (size_t i = 0; i < key.len; i++)
        h = (h ^ (unsigned char)key.ptr[i]) * 0x100000001b3u;
    for (size_t i = 0; i < value.len; i++)
        h = (h ^ (unsigned char)value.ptr[i]) * 0x100000001b5u;
    d->sum += h;
    d->keys++;
}

static struct power_digest power_digest(const struct power_run *run) {
    struct power_digest d = {.now_ms = io_wall_ms(run->server->shards[0]->io)};
    for (unsigned i = 0; i < run->server->shard_count; i++) {
        struct keyspace *ks = engine_find_db(&run->server->shards[i]->engine, 0);
        for (uint64_t at = 0; ks && at != KEYSPACE_POSITION_END;)
            at = keyspace_scan(ks, at, 1000, (struct keyspace_visitor){power_digest_visit, &d});
    }
    return d;
}

/* ---- crash cycles ---- */

/* Runs the clients and the server. Without may_send, clients only finish their pending requests. */
static void power_work(struct power_run *run, uint64_t steps, bool may_send) {
    for (uint64_t i = 0; i < steps; i++) {
        if (run->is_mixed && rng_below(&run->rng, 200) == 0)
            config_aof_mut(run->server->config)->appendfsync =
                config_aof(run->server->config)->appendfsync == APPENDFSYNC_ALWAYS ? APPENDFSYNC_EVERYSEC
                                                                                   : APPENDFSYNC_ALWAYS;
        if (rng_below(&run->rng, 3)) {
            power_client_step(run, &run->clients[rng_below(&run->rng, ROLES)], may_send);
            continue;
        }
        struct io *io = io_sim_step(run->sim);
        if (io)
            power_step_shard(run, io);
    }
}

static bool power_is_quiet(const struct power_run *run) {
    for (int i = 0; i < ROLES; i++)
        if (run->clients[i].replies_due)
            return false;
    return true;
}

/* Drains all requests, then idles for three seconds. */
static void power_quiesce(struct power_run *run) {
    for (int i = 0; !power_is_quiet(run); i++) {
        if (i == 4000) {
            power_fail(run, "clients hang", 0, 0);
            return;
        }
        power_work(run, 50, false);
    }
    int64_t until_ns = io_sim_now_ns(run->sim) + 3000000000;
    while (io_sim_now_ns(run->sim) < until_ns)
        power_work(run, 50, false);
}

static unsigned power_choose_shards(struct power_run *run) {
    return 1 + (unsigned)rng_below(&run->rng, 4);
}

static bool power_one(uint64_t seed) {
    struct power_run run = {.seed = seed};
    rng_init(&run.rng, seed);
    run.is_mixed = rng_below(&run.rng, 4) == 0;
    run.is_always = !run.is_mixed && rng_below(&run.rng, 2) != 0;
    run.sim = io_sim_new(&(struct io_sim_options){.seed = seed});
    for (unsigned i = 0; i < POWER_KEYS; i++)
        snprintf(run.keys[i], sizeof run.keys[i], "k%u", i * 7);
    unsigned shards = power_choose_shards(&run);
    for (int generation = 0; generation < POWER_CYCLES && !run.has_failed; generation++) {
        if (rng_below(&run.rng, 4) == 0)
            shards = power_choose_shards(&run);
        if (!power_start(&run, shards))
            break;
        power_check(&run);
        power_connect(&run);
        power_work(&run, rng_below(&run.rng, POWER_STEPS_MAX), true);
        bool is_quiesced = rng_below(&run.rng, 2) == 0;
        if (is_quiesced)
            power_quiesce(&run);
        struct power_digest before = power_digest(&run);
        power_crash(&run, rng_below(&run.rng, 3) != 0);
        if (!is_quiesced || run.has_failed)
            continue;
        if (!power_start(&run, shards))
            break;
        struct power_digest after = power_digest(&run);
        if (after.keys != before.keys || after.sum != before.sum)
            power_fail(&run, "other data after recovery: keys", (int64_t)after.keys, (int64_t)before.keys);
        for (int i = 0; i < ROLES; i++)
            run.clients[i] = (struct power_client){.fd = -1};
        power_crash(&run, true);
    }
    if (run.has_failed)
        return false; /* a failed run cannot be freed cleanly */
    io_sim_free(run.sim);
    return true;
}

/* Simulated crashes leak about 2 MB per seed. */
int main(int argc, char **argv) {
    return seeds_main(
        argc, argv, &(struct seeds_options){.one = power_one, .count = 100, .per_child = 25, .leaks = true});
}
