/* WATCH: what makes a watcher dirty, and a randomized comparison with a reference model. */
#include "shards/execute/owner/watch.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "core/config/sections/basalt.h"
#include "core/exec/key_view.h"
#include "core/value/str.h"
#include "shards/runtime/server.h"
#include "shards/server/lifecycle/server_lifecycle.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { CLIENTS = 5, KEYS = 12, DBS = 2, STEPS = 20000, START_MS = 1000000 };

struct site {
    struct config config;
    struct server *server;
    struct shard *shard;
};

static void begin(struct site *site) {
    char why[256] = "";
    config_init_defaults(&site->config);
    config_basalt_mut(&site->config)->shards = 1;
    site->server = server_new(&site->config, "test", why, sizeof why);
    cr_assert(site->server != NULL, "%s", why);
    site->server->logger = (struct logger){.fd = -1};
    site->shard = site->server->shards[0];
    engine_set_clock(&site->shard->engine, (int64_t)START_MS * 1000);
}

static void end(struct site *site) {
    server_free(site->server);
    config_deinit(&site->config);
}

static uint64_t hash_of(const struct site *site, struct bytes key) {
    return keyhash_hash(key, site->shard->engine.hash_seed);
}

static void put(const struct site *site, int db, struct bytes key, int64_t expire_ms) {
    struct exec x = {.engine = &site->shard->engine, .db = db};
    struct key_view kv;
    (void)key_open_write(&x, key, &kv);
    key_put(&kv, entry_new_str(key, BYTES_LIT("v"), expire_ms));
    effect_put_del(&kv);
}

static void drop(const struct site *site, int db, struct bytes key) {
    struct exec x = {.engine = &site->shard->engine, .db = db};
    struct key_view kv;
    if (!key_open_write(&x, key, &kv))
        return;
    key_delete(&kv);
    effect_put_del(&kv);
}

static bool take(const struct site *site, const void *client, int db, struct bytes key) {
    return watch_take(site->shard, client, db, key, hash_of(site, key));
}

static void add(const struct site *site, const void *client, int db, struct bytes key) {
    watch_add(site->shard, client, db, key, hash_of(site, key));
    watch_check(site->shard->watch);
}

Test(watch, an_expired_key_counts_as_changed) {
    struct site site;
    int client = 0;
    struct bytes key = BYTES_LIT("k");
    begin(&site);
    put(&site, 0, key, START_MS + 10);
    add(&site, &client, 0, key);
    engine_set_clock(&site.shard->engine, (int64_t)(START_MS + 20) * 1000);
    cr_assert(!take(&site, &client, 0, key));
    cr_assert(take(&site, &client, 0, key), "it is watched no longer");
    end(&site);
}

Test(watch, a_flush_changes_only_existing_keys) {
    struct site site;
    int client = 0;
    begin(&site);
    put(&site, 0, BYTES_LIT("there"), ENTRY_NO_EXPIRE);
    add(&site, &client, 0, BYTES_LIT("there"));
    add(&site, &client, 0, BYTES_LIT("absent"));
    add(&site, &client, 1, BYTES_LIT("there"));
    engine_drop_db(&site.shard->engine, 0);
    cr_assert(!take(&site, &client, 0, BYTES_LIT("there")));
    cr_assert(take(&site, &client, 0, BYTES_LIT("absent")));
    cr_assert(take(&site, &client, 1, BYTES_LIT("there")));
    cr_assert_eq(site.shard->watch->keys.count, 0);
    cr_assert(site.shard->engine.ops.on_changed == NULL, "the hook outlived the last WATCH");
    end(&site);
}

Test(watch, matches_the_reference_model) {
    struct site site;
    struct rng rng;
    char clients[CLIENTS];
    bool is_watched[CLIENTS][DBS][KEYS] = {{{false}}};
    bool is_dirty[CLIENTS][DBS][KEYS] = {{{false}}};
    begin(&site);
    rng_init(&rng, 11);
    for (int step = 0; step < STEPS; step++) {
        int c = (int)rng_below(&rng, CLIENTS);
        int db = (int)rng_below(&rng, DBS);
        int k = (int)rng_below(&rng, KEYS);
        char name[16];
        struct bytes key = bytes_of(name, (size_t)snprintf(name, sizeof name, "key:%d", k));
        struct exec x = {.engine = &site.shard->engine, .db = db};
        struct key_view kv;
        bool existed = key_open_no_effects(&x, key, &kv);
        unsigned what = (unsigned)rng_below(&rng, 4);
        if (what == 0) {
            is_dirty[c][db][k] &= is_watched[c][db][k];
            is_watched[c][db][k] = true;
            add(&site, &clients[c], db, key);
        } else if (what == 1) {
            bool is_clean = take(&site, &clients[c], db, key);
            cr_assert_eq(is_clean, !is_watched[c][db][k] || !is_dirty[c][db][k], "step %d", step);
            is_watched[c][db][k] = is_dirty[c][db][k] = false;
        } else {
            if (what == 2)
                put(&site, db, key, ENTRY_NO_EXPIRE);
            else
                drop(&site, db, key);
            for (int i = 0; i < CLIENTS; i++)
                is_dirty[i][db][k] |= what == 2 || existed;
        }
        watch_check(site.shard->watch);
    }
    end(&site);
}
