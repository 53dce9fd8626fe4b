/* prefetch.c: the commands of one window are looked up together, for pipelines repeat themselves. */
#include "shards/route/prefetch.h"

#include "core/base/keyhash.h"
#include "core/command/command_hash.h"
#include "core/command/command_names.h"
#include "core/exec/exec.h"
#include "core/resp/resp_lookahead.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/shard.h"

enum { PREFETCH_FETCH_MIN = 2 /* keys from which on it is worth it */ };

_Static_assert((int)CONN_WINDOW <= (int)KEYSPACE_PLAN_MAX, "a window is one plan");

void prefetch_lookahead(const struct conn *conn, struct bytes data) {
    struct shard *shard = conn->host->ctx;
    struct prefetch *peek = shard->prefetch;
    if (peek->plan.count == 0)
        peek->db = conn->db;
    if (peek->plan.count == KEYSPACE_PLAN_MAX || peek->db != conn->db)
        return;
    struct bytes key = resp_lookahead_key(data);
    if (key.len != 0 && shard_of_key(shard->server, key) == shard->index)
        keyspace_plan_add(&peek->plan, keyhash_hash(key, shard->engine.hash_seed), true);
}

/* Where a command names the element of a value that it will look for first; 0: nowhere. */
static int prefetch_element_at(const struct command *command) {
    if (command->group == GROUP_HASH || command->group == GROUP_SET)
        return 2;
    switch (command->id) {
    case COMMAND_ZRANK:
    case COMMAND_ZREVRANK:
    case COMMAND_ZSCORE:
    case COMMAND_ZMSCORE:
    case COMMAND_ZREM: return 2;
    case COMMAND_ZADD:
    case COMMAND_ZINCRBY: return 3;
    default: return 0;
    }
}

/* What the searches for these elements will read, of all of them at a time. */
static void prefetch_elements(const struct keyspace *ks, const struct conn_window *window, int here) {
    const struct entry *entries[CONN_WINDOW];
    struct value_search searches[CONN_WINDOW];
    int count = 0;
    unsigned keys = 0;
    for (int i = 0; i < here; i++) {
        const struct conn_request *p = &window->requests[i];
        int at = p->has_hash ? prefetch_element_at(p->command) : 0;
        keys += p->has_hash;
        if (at == 0 || at >= p->argc)
            continue;
        entries[count] = keyspace_prefetched_entry(ks, keys - 1);
        searches[count].element = p->argv[at];
        count += entries[count] != NULL;
    }
    for (unsigned stage = 0; stage < VALUE_PREFETCH_STAGES; stage++)
        for (int i = 0; i < count; i++)
            keyspace_prefetch_element(entries[i], &searches[i], stage);
}

/* Says which command the request is, and of what kind. */
static void prefetch_command(const struct shard *shard, struct conn_request *p) {
    const struct command *c = command_names_find(shard->engine.names, p->argc, p->argv);
    p->command = c;
    p->has_hash = c && c->keyspec_count != 0 && c->keys[0].first == 1 && p->argc >= 2;
    p->is_simple = p->has_hash && c->scope == SCOPE_KEY && command_arity_ok(c, p->argc) &&
                   !(c->flags & (CMD_BLOCKING | CMD_ADMIN));
}

/* Pipelines repeat themselves: the same word is the same command again, if a key follows it, and no subcommand. */
static bool prefetch_is_repeated(const struct conn_request *last, const struct conn_request *p) {
    return last->has_hash && last->argc == p->argc && command_is_same_word(last->argv[0], p->argv[0]);
}

/* Does the command touch much of a present value? A write seldom touches more than it brings. */
static bool prefetch_touches_much(const struct conn_request *p) {
    return !(p->command->flags & CMD_WRITE) || (p->argc > 2 && p->argv[2].len >= KEYSPACE_LONG_VALUE_BYTES);
}

/* The keyspace in which the plan is under way now; NULL if it is not. */
static struct keyspace *prefetch_fetch(struct shard *shard, int db, const struct keyspace_plan *plan) {
    struct keyspace *ks = plan->count >= PREFETCH_FETCH_MIN ? engine_find_db(&shard->engine, db) : NULL;
    if (ks != NULL)
        keyspace_prefetch_batch(ks, plan);
    return ks;
}

void prefetch_window(struct conn *conn, struct conn_window *window) {
    struct shard *shard = conn->host->ctx;
    /* Those that run now; behind a command for another shard all go into batches, which fetch for themselves. */
    int here = conn->routed_iteration == shard->iteration ? 0 : window->count;
    bool has_elements = false;
    struct keyspace_plan plan;
    keyspace_plan_init(&plan);
    for (int i = 0; i < window->count; i++) {
        struct conn_request *p = &window->requests[i];
        if (i > 0 && prefetch_is_repeated(p - 1, p)) {
            p->command = p[-1].command;
            p->has_hash = true;
            p->is_simple = p[-1].is_simple;
        } else {
            prefetch_command(shard, p);
            if (!p->has_hash)
                continue;
            dcheck(p->command->parent == COMMAND_NONE);
            has_elements |= prefetch_element_at(p->command) != 0;
        }
        p->hash = keyhash_hash(p->argv[1], shard->engine.hash_seed);
        p->owner = shard_of_key(shard->server, p->argv[1]);
        if (i < here && p->owner != shard->index)
            here = i;
        if (i < here)
            keyspace_plan_add(&plan, p->hash, prefetch_touches_much(p));
    }
    const struct keyspace *ks = prefetch_fetch(shard, conn->db, &plan);
    if (ks == NULL)
        (void)prefetch_fetch(shard, shard->prefetch->db, &shard->prefetch->plan);
    else if (has_elements)
        prefetch_elements(ks, window, here);
    keyspace_plan_init(&shard->prefetch->plan);
    window->is_fast_path = false;
    shard->ticks = cycles_now();
}
