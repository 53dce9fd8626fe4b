/* aof_fixture.h: a server with an AOF on a simulated disk. */
#pragma once

#include "core/base/mem.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/basalt.h"
#include "core/value/str.h"
#include "shards/execute/owner/execute.h"
#include "shards/runtime/server.h"
#include "shards/server/lifecycle/event_loop.h"
#include "shards/server/lifecycle/server_hooks.h"
#include "shards/server/lifecycle/server_lifecycle.h"
#include "shards/server/lifecycle/shard_lifecycle.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/recovery/recovery.h"
#include "shards/storage/recovery/recovery_internal.h"
#include "test/sim/io/io_sim_server.h"

#include <criterion/criterion.h>
#include <stdio.h>

/* Runs successive servers on one simulated disk. */
struct aof_fixture {
    struct io_sim *sim;
    struct io_fs *fs;
    struct config *config;
    struct server *server;
    bool is_aof_off;         /* appendonly no, and nothing is loaded */
    bool refuses_tails;      /* aof-load-truncated no */
    bool is_everysec;        /* appendfsync; always otherwise */
    const char *more_config; /* lines of directives, or NULL */
};

/* Killed servers cannot be freed cleanly. They stay reachable here so that leak detection ignores them. */
static struct {
    struct server *server;
    struct config *config;
} killed_servers[1024];
static size_t killed_count;

static inline void fixture_begin(struct aof_fixture *fixture) {
    *fixture = (struct aof_fixture){.sim = io_sim_new(&(struct io_sim_options){.seed = 1})};
    fixture->fs = io_sim_fs(fixture->sim, 0);
}

static inline void fixture_end(struct aof_fixture *fixture) {
    io_sim_free(fixture->sim);
}

static inline bool fixture_start(struct aof_fixture *fixture, int shards) {
    char why[256] = "";
    fixture->config = mem_zalloc(sizeof *fixture->config);
    config_init_defaults(fixture->config);
    config_basalt_mut(fixture->config)->shards = shards;
    config_aof_mut(fixture->config)->appendonly = !fixture->is_aof_off;
    config_aof_mut(fixture->config)->aof_load_truncated = !fixture->refuses_tails;
    config_aof_mut(fixture->config)->appendfsync =
        fixture->is_everysec ? APPENDFSYNC_EVERYSEC : APPENDFSYNC_ALWAYS;
    if (fixture->more_config)
        cr_assert(config_load_text(fixture->config, bytes_cstr(fixture->more_config), &(struct buf){0}));
    fixture->server = server_new(fixture->config, "test", why, sizeof why);
    cr_assert(fixture->server != NULL, "%s", why);
    cr_assert_lt(killed_count, COUNT_OF(killed_servers));
    killed_servers[killed_count].server = fixture->server;
    killed_servers[killed_count++].config = fixture->config;
    io_sim_attach_server(fixture->server, fixture->sim, 0);
    fixture->server->logger = (struct logger){.fd = -1};
    for (int i = 0; i < shards; i++) {
        server_set_up_shard(fixture->server->shards[i]);
        cr_assert(event_loop_open(fixture->server->shards[i], why, sizeof why));
    }
    if (fixture->is_aof_off)
        return true;
    struct recovery *recovery = recovery_new(fixture->server);
    bool ok = recovery_run_single_thread(recovery);
    recovery_free(recovery);
    return ok;
}

/* Flushes every shard's AOF and advances the clock. */
static inline void fixture_iterate(struct aof_fixture *fixture) {
    for (int i = 0; i < 40; i++) {
        for (unsigned k = 0; k < fixture->server->shard_count; k++)
            event_loop_run_once(fixture->server->shards[k], false);
        io_sim_advance(fixture->sim, 10000000);
    }
}

/* Simulates a kill. Tables are freed, because leak detection cannot follow their tagged pointers. */
static inline void fixture_kill(struct aof_fixture *fixture) {
    io_sim_unlock_files(fixture->sim, 0);
    for (unsigned k = 0; k < fixture->server->shard_count; k++) {
        io_sim_kill(fixture->server->shards[k]->io, false);
        engine_deinit(&fixture->server->shards[k]->engine);
    }
}

/* Runs a command on one key on its owner. */
static inline void fixture_run(struct aof_fixture *fixture, int db, int argc, const char *const *words) {
    struct bytes argv[8];
    struct buf reply = {0};
    uint64_t lsn;
    for (int i = 0; i < argc; i++)
        argv[i] = bytes_cstr(words[i]);
    struct shard *shard = fixture->server->shards[argc > 1 ? shard_of_key(fixture->server, argv[1]) : 0];
    struct request r = {
        .command = command_find(argc, argv), .argv = argv, .argc = argc, .db = db, .proto = 2};
    cr_assert(execute_request(shard, &r, &reply, &lsn));
    cr_assert_neq(reply.ptr[0], '-', "%.*s", (int)reply.len, reply.ptr);
    buf_deinit(&reply);
}

#define RUN(fixture, db, ...)                                                                                \
    fixture_run((fixture), (db), (int)(sizeof((const char *const[]){__VA_ARGS__}) / sizeof(const char *)),   \
                (const char *const[]){__VA_ARGS__})

static inline void cr_assert_value(struct aof_fixture *fixture, int db, const char *key, const char *wanted) {
    struct shard *shard = fixture->server->shards[shard_of_key(fixture->server, bytes_cstr(key))];
    struct keyspace *ks = engine_find_db(&shard->engine, db);
    const struct entry *e =
        ks ? keyspace_find(ks, bytes_cstr(key), keyspace_hash(ks, bytes_cstr(key))) : NULL;
    char scratch[NUM_INT_TEXT_MAX];
    cr_assert((e != NULL) == (wanted != NULL), "%s in database %d", key, db);
    if (e)
        cr_assert(bytes_equal(str_view(e, scratch), bytes_cstr(wanted)), "%s in database %d", key, db);
}
