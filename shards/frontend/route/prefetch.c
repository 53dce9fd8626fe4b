/* prefetch.c: resolves a window of commands together.
 *
 * An application uses few commands, so what follows from a name and an argument count is kept in a small direct-mapped
 * cache. It needs no invalidation: the command table and rename-command are constant. */
#include "shards/frontend/route/prefetch.h"

#include "cluster/replication/repl_relay.h"
#include "core/base/keyhash.h"
#include "core/command/command_names.h"
#include "core/exec/exec.h"
#include "core/resp/resp_lookahead.h"
#include "shards/execute/blocking/wake_index.h"
#include "shards/frontend/route/audience.h"
#include "shards/frontend/route/route_stretch.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"

enum { PREFETCH_FETCH_MIN = 2 /* fewest keys worth prefetching */ };

static_assert((int)CONN_WINDOW <= (int)KEYSPACE_PLAN_MAX, "a window is one plan");

void prefetch_lookahead(const struct conn *conn, struct bytes data) {
    struct shard *shard = conn->host->ctx;
    struct prefetch *lookahead = shard->prefetch;
    if (lookahead->plan.count == 0)
        lookahead->db = conn->db;
    if (lookahead->plan.count == KEYSPACE_PLAN_MAX || lookahead->db != conn->db)
        return;
    struct bytes key = resp_lookahead_key(data);
    if (key.len != 0 && shard_of_key(shard->server, key) == shard->index)
        keyspace_plan_add(&lookahead->plan, keyhash_hash(key, shard->engine.hash_seed), true);
}

/* Returns the argv index of the first field, member or index that the command looks up; 0: none. */
static int prefetch_element_at(const struct command *command) {
    return command->group == GROUP_HASH || command->group == GROUP_SET ? 2 : command->element_at;
}

/* Prefetches the fields and members that the first `local_count` commands look up, one stage at a time across all
 * commands. */
static void prefetch_elements(const struct keyspace *ks, const struct conn_window *window, int local_count) {
    const struct entry *entries[CONN_WINDOW];
    struct value_search searches[CONN_WINDOW];
    int count = 0;
    unsigned keys = 0;
    for (int i = 0; i < local_count; i++) {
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

/* Looks up and classifies the request's command. If argv[1] is its key, and thus no subcommand, fills `kind` and
 * returns it; otherwise NULL. */
ATTR_NOINLINE static struct prefetch_kind *
prefetch_classify(const struct shard *shard, struct conn_request *p, struct prefetch_kind *kind) {
    const struct command *c = p->command = command_names_find(shard->engine.names, p->argc, p->argv);
    if (c == NULL || c->keyspec_count == 0 || c->keys[0].first != 1 || p->argc < 2)
        return NULL;
    dcheck(c->parent == COMMAND_NONE);
    *kind = (struct prefetch_kind){
        .name = command_words(p->argv[0]),
        .name_len = (uint8_t)p->argv[0].len,
        .argc = p->argv[0].len <= COMMAND_WORDS_MAX ? p->argc : 0,
        .is_write = (c->flags & CMD_WRITE) != 0,
        .command = c,
        .is_simple = (c->scope == SCOPE_KEY || (c->scope == SCOPE_SPLIT && p->argc == 2)) &&
                     command_arity_ok(c, p->argc) && !(c->flags & (CMD_BLOCKING | CMD_ADMIN)) &&
                     !command_has(c, TRAIT_FOLLOWS_LINKS | TRAIT_WAITS_UNORDERED),
        .needs =
            (uint16_t)(audience_kinds_of(c) | (wake_index_may_wake(c) ? PREFETCH_NEEDS_WAKES : 0) |
                       (command_has(c, TRAIT_CONSTANT_COST) ? 0 : PREFETCH_NEEDS_TIMING) |
                       (prefetch_element_at(c) != 0 ? PREFETCH_NEEDS_ELEMENTS : 0) |
                       (command_has(c, TRAIT_IGNORES_VALUES) && p->argc <= 3 ? 0 : PREFETCH_NEEDS_VALUES) |
                       (repl_relay_may_need_8_12(c) ? PREFETCH_NEEDS_READERS : 0)),
    };
    kind->needs |= kind->is_simple ? 0 : PREFETCH_NEEDS_ROUTING;
    return kind;
}

/* Sets the request's command. Returns its kind, or NULL if argv[1] is not its key. */
ATTR_HOT_INLINE const struct prefetch_kind *prefetch_resolve(const struct shard *shard,
                                                             struct conn_request *p) {
    struct command_words name = command_words(p->argv[0]);
    uint64_t hash = (name.head + name.tail + (unsigned)p->argc) * UINT64_C(0x9e3779b97f4a7c15);
    struct prefetch_kind *kind = &shard->prefetch->kinds[hash >> (64 - PREFETCH_KIND_BITS)];
    bool is_cached = LIKELY(kind->name.head == name.head) && LIKELY(kind->name.tail == name.tail) &&
                     LIKELY(kind->name_len == p->argv[0].len) && LIKELY(kind->argc == p->argc);
    if (UNLIKELY(!is_cached) && (kind = prefetch_classify(shard, p, kind)) == NULL)
        return NULL;
    p->command = kind->command;
    p->has_hash = true;
    p->is_simple = kind->is_simple;
    return kind;
}

unsigned prefetch_look_up(const struct shard *shard, struct conn_request *request) {
    const struct prefetch_kind *kind = prefetch_resolve(shard, request);
    request->has_hash = false;
    unsigned needs =
        kind != NULL ? kind->needs : PREFETCH_NEEDS_ROUTING | audience_kinds_of(request->command);
    return UNLIKELY(needs & AUDIENCE_BY_KEY) ? audience_resolve(shard, needs, request) : needs;
}

/* True if the command probably touches much of the existing value. A write rarely touches more than it supplies. */
static bool prefetch_touches_much(const struct prefetch_kind *kind, const struct conn_request *p) {
    return !kind->is_write || (p->argc > 2 && p->argv[2].len >= KEYSPACE_LONG_VALUE_BYTES);
}

/* Starts the prefetch and returns its keyspace, or NULL if it was skipped. */
static struct keyspace *prefetch_fetch(struct shard *shard, int db, const struct keyspace_plan *plan) {
    struct keyspace *ks = plan->count >= PREFETCH_FETCH_MIN ? engine_find_db(&shard->engine, db) : NULL;
    if (ks != NULL)
        keyspace_prefetch_batch(ks, plan);
    return ks;
}

/* Sends the commands that a replica may refuse to the slow path. */
static void prefetch_restrict_for_replica(const struct shard *shard, struct conn_window *window) {
    bool refuses_reads = gate_refuses(shard, GATE_FOR_COMMAND, CMD_LOADING, NULL);
    for (struct conn_request *p = window->requests; p < window->requests + window->count; p++)
        p->is_simple = p->is_simple && !refuses_reads && !(p->command->flags & CMD_WRITE);
}

/* Sends the commands that gate_refuses_for_readers may refuse to the slow path. */
ATTR_NOINLINE static void prefetch_restrict_for_readers(struct conn_window *window) {
    for (struct conn_request *p = window->requests; p < window->requests + window->count; p++)
        p->is_simple = p->is_simple && !repl_relay_needs_8_12(p->command, p->argc, p->argv);
}

/* Sends the writes that may need a serving transaction (txn_serve.h) to the slow path. That goes through the outbox, so
 * the rest of a short pipeline must too. */
ATTR_NOINLINE static void prefetch_restrict_for_wakes(const struct shard *shard, struct conn_window *window) {
    for (struct conn_request *p = window->requests; p < window->requests + window->count; p++) {
        if (!p->has_hash || !wake_index_may_need(shard->server, p->command, p->hash))
            continue;
        p->is_simple = false;
        if (window->pipeline != NULL && shard->server->shard_count > 1)
            window->pipeline->may_spread = window->pipeline->is_short;
    }
}

/* Sends the commands that a shard port redirects to the slow path. */
static void prefetch_restrict_for_port(const struct shard *shard, struct conn_window *window) {
    for (struct conn_request *p = window->requests; p < window->requests + window->count; p++)
        p->is_simple = p->is_simple && p->owner == shard->index;
}

/* Sends all commands of the window to the slow path, because only that measures requests for COMMANDLOG. */
static void prefetch_restrict_for_sizes(const struct shard *shard, struct conn_window *window) {
    for (struct conn_request *p = window->requests; p < window->requests + window->count; p++)
        p->is_simple = false;
    window->may_be_large = shard->large_request_bytes < CONN_LARGE_REQUEST_BYTES;
}

/* False if no command of the window can expand a large value, as in a pipeline of SETs. */
ATTR_NOINLINE static bool prefetch_has_slow_call(const struct engine *engine,
                                                 const struct conn_window *window) {
    for (const struct conn_request *p = window->requests; p < window->requests + window->count; p++)
        if (p->has_hash && engine_call_may_be_slow(engine, p->command, p->argc, p->argv))
            return true;
    return false;
}

/* Sets the request's owner, and in cluster mode its slot. */
static void prefetch_place(const struct shard *shard, struct conn_request *p) {
    if (LIKELY(!shard->slots)) {
        p->owner = shard_of_key(shard->server, p->argv[1]);
        return;
    }
    p->slot = keyhash_slot(p->argv[1]);
    p->owner = shard_of_slot(shard->server, p->slot);
}

/* Updates the pipeline with what its current window needs. Returns may_spread: the window then goes into batches. */
static inline bool prefetch_note_pipeline(const struct shard *shard, struct conn *conn, unsigned needs,
                                          bool has_local_keys) {
    struct conn_pipeline *pipeline = shard->host.window.pipeline;
    turn_note_window(&shard_conn_of(conn)->turn, pipeline);
    if (!pipeline->is_short || shard->server->shard_count == 1)
        return pipeline->may_spread = false;
    /* A shard port redirects the keys of other shards, so its later windows have none. */
    bool is_rest_local = pipeline->unparsed.len == 0 || conn->is_shard_port;
    return pipeline->may_spread = !has_local_keys || (needs & PREFETCH_NEEDS_ROUTING) || !is_rest_local;
}

void prefetch_window(struct conn *conn, struct conn_window *window) {
    struct shard *shard = conn->host->ctx;
    struct conn_request *end = window->requests + window->count;
    /* The commands before local_end run immediately. From the first remote command on, all go into batches, which
     * prefetch separately. */
    const struct conn_request *local_end =
        shard_conn_of(conn)->route.iteration == shard->iteration ? window->requests : end;
    bool has_slots = shard->slots != NULL || shard->server->shard_count > 1;
    unsigned needs = 0;
    struct keyspace_plan plan;
    keyspace_plan_init(&plan);
    for (struct conn_request *p = window->requests; p != end; p++) {
        const struct prefetch_kind *kind = prefetch_resolve(shard, p);
        if (kind == NULL) {
            needs |= PREFETCH_NEEDS_ROUTING | audience_classify(shard, conn, p);
            continue;
        }
        needs |= kind->needs;
        p->hash = keyhash_hash(p->argv[1], shard->engine.hash_seed);
        p->owner = 0;
        if (has_slots) {
            prefetch_place(shard, p);
            if (p < local_end && p->owner != shard->index)
                local_end = p;
        }
        if (p < local_end)
            keyspace_plan_add(&plan, p->hash, prefetch_touches_much(kind, p));
    }
    window->is_timed = (needs & PREFETCH_NEEDS_TIMING) ||
                       (engine_reads_may_be_slow(&shard->engine) && (needs & PREFETCH_NEEDS_VALUES) &&
                        prefetch_has_slow_call(&shard->engine, window));
    if (window->pipeline != NULL && prefetch_note_pipeline(shard, conn, needs, local_end == end))
        keyspace_plan_init(&plan);
    const struct keyspace *ks = prefetch_fetch(shard, conn->db, &plan);
    if (ks == NULL)
        (void)prefetch_fetch(shard, shard->prefetch->db, &shard->prefetch->plan);
    else if (needs & PREFETCH_NEEDS_ELEMENTS)
        prefetch_elements(ks, window, (int)(local_end - window->requests));
    keyspace_plan_init(&shard->prefetch->plan);
    if (UNLIKELY(atomic_load(&shard->server->is_replica)) && !conn->is_primary)
        prefetch_restrict_for_replica(shard, window);
    if (UNLIKELY(needs & PREFETCH_NEEDS_READERS))
        prefetch_restrict_for_readers(window);
    if (UNLIKELY(conn->is_shard_port))
        prefetch_restrict_for_port(shard, window);
    if (UNLIKELY(window->may_be_large))
        prefetch_restrict_for_sizes(shard, window);
    if (window->pipeline != NULL && (window->pipeline->unparsed.len | (needs & PREFETCH_NEEDS_ROUTING)) != 0)
        needs |= route_stretch_look_ahead(shard, conn, needs);
    shard->prefetch->must_wait =
        audience_matters(shard, needs) ? audience_check_window(shard, conn, needs) : NULL;
    if (needs & PREFETCH_NEEDS_WAKES) /* after the other shards have routed what this window has waited for */
        prefetch_restrict_for_wakes(shard, window);
    shard->ticks = cycles_now();
}
