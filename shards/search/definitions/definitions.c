/* definitions.c: starts jobs, and acts on their results.
 *
 * Besides the jobs of clients, each primary that has ever had an index runs *syncs*: jobs that only make the
 * definitions equal. One follows at once when its definitions or the cluster's members change. The pauses then double,
 * until the whole cluster runs about two syncs per second. A node that has lost everything starts none, and is found by
 * the others.
 *
 * What an operator sees in rare cases:
 *
 *   - After the primary with the lowest ID has crashed, changes fail for about cluster-node-timeout.
 *   - A change waits two seconds for a pause or a migration, and then gets TRYAGAIN. It is cancelled if its client
 *     disconnects. If one primary refuses it, as with OOM or NOPERM, nothing changes.
 *   - A primary that neither has nor imports slots gets a copy even below min-replicas-to-write. Below
 *     min-replicas-to-ack, its queries get TRYAGAIN.
 *   - A node's flush counts towards dropping the indexes for cluster-node-timeout, and later if the node has stayed
 *     empty and has not restarted. It no longer counts after a change of the definitions, or when the node gets a slot,
 *     loads a newer snapshot or changes its number of shards. CLUSTER RESET drops the indexes only of a flushed node.
 *   - The set that was changed last across nodes replaces all others. Without such a change, that of the primaries with
 *     the most slots wins. So a node from another cluster needs CLUSTER RESET.
 *   - While a Redis or Valkey primary has slots, changes and FT.INFO are refused. CLUSTER MIGRATION copies definitions
 *     from and to Redis, but may miss changes on Redis between the first import and the last.
 *
 * A key that is written during a drop that deletes keys on several nodes may stay.
 *
 * A node asks the primaries before it says that an index is missing. A change outlasts the planned stop of a
 * primary, but may get UNCONFIRMED if that node was about to apply it.
 *
 * A change that waits delays no other client. FT.INFO, like a query, outlasts the planned stop of a primary. A flush
 * counts only for a limited time on a node that has got keys again, so that flushes on different days do not add up.
 * Without a change across nodes, an empty set of indexes never wins. Creating an index with SKIPINITIALSCAN, and
 * dropping or altering one while a newer one exists, needs all primaries with slots, and gets TRYAGAIN while slots
 * move: both nodes of a move must agree on such indexes and their order. If a move begins during the command, the reply
 * is an UNCONFIRMED error that says what to do. A drop that deletes keys, and the expiry of a TEMPORARY index, also
 * need all those primaries and settled slots. */
#include "shards/search/definitions/definitions.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/search/catalog/cmd_ft_define.h"
#include "core/search/schema/search_args.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/slots/slots.h"
#include "shards/runtime/server.h"
#include "shards/search/definitions/definitions_job.h"
#include "shards/search/query/search_indexing.h"

enum {
    SYNC_PAUSE_MS_MIN = 100,
    SYNC_PAUSE_MS_PER_PRIMARY = 500,
    EXPIRY_RETRY_MS = 1000,
};

struct definitions {
    struct link changes; /* the queue of clients' changes */

    /* Shard 0. */
    struct link expiries;      /* the queue of expired indexes; all are from one tick, so none occurs twice */
    uint64_t expiry_iteration; /* the shard's iteration at that tick */
    int64_t expire_at_ms;      /* no expiry starts earlier */
    struct definitions_job sync;
    bool is_syncing;
    bool has_warned; /* of a failed sync, and none has succeeded since */
    int64_t sync_at_ms, sync_pause_ms;
    struct search_state seen_state;
    uint64_t seen_members;
    int64_t seen_flush_ms;
    unsigned seen_resets;
    bool was_outside; /* the node has been outside a cluster since it has last forgotten its revision */
};

static int64_t loop_ms(const struct shard *shard) {
    return io_now_ns(shard->io) / NS_PER_MS;
}

/* ---- clients ---- */

struct client_job {
    struct definitions_job job;
    struct deferred *deferred;
    struct bytes *user; /* a copy of the name */
};

/* True if other primaries may have definitions. A new node does not know the role of the first node that it meets. */
static bool may_have_peers(const struct cluster_view *view) {
    return cluster_view_has_other_primary(view) ||
           (view->node_count > 1 && definitions_leader(view) == 0 && view->primary == CLUSTER_VIEW_NONE);
}

static bool may_ask_nodes(const struct conn *conn) {
    const struct shard *shard = conn->host->ctx;
    return shard->slots != NULL && !conn->is_primary && !shard_conn_of(conn)->is_queueing;
}

static enum definitions_job_kind job_kind_of(const struct command *command) {
    if (cmd_ft_define_has(command))
        return DEFINITIONS_JOB_CHANGE;
    return command->scope == SCOPE_LEND ? DEFINITIONS_JOB_INFO : DEFINITIONS_JOB_LOOKUP;
}

/* The replica of the only primary passes changes on, and has all figures for FT.INFO itself. A node with a shared
 * revision has finished joining, so it lists the indexes by itself, unless all primaries may have been flushed. */
bool definitions__takes(const struct conn *conn, const struct command *command) {
    const struct shard *shard = conn->host->ctx;
    if (!may_ask_nodes(conn))
        return false;
    const struct cluster_view *view = slots_view(shard);
    if (job_kind_of(command) == DEFINITIONS_JOB_CHANGE)
        return view->primary != CLUSTER_VIEW_NONE || may_have_peers(view);
    if (job_kind_of(command) == DEFINITIONS_JOB_INFO)
        return may_have_peers(view);
    bool lists_indexes = command->scope == SCOPE_ALL && (command->flags & CMD_READONLY);
    return lists_indexes && may_have_peers(view) && !gate_is_loading(shard->server) &&
           (!search_state_is_shared(search_definitions_state(&shard->engine)) ||
            search_indexing_is_flushed(shard));
}

/* A cursor cannot exist on a node that lacks its index, so the subcommands of FT.CURSOR need no other node. */
bool definitions__may_lack(const struct conn *conn, const struct request *request) {
    const struct shard *shard = conn->host->ctx;
    return may_ask_nodes(conn) && command_has(request->command, TRAIT_QUERIES_SHARDS) &&
           request->command->parent == COMMAND_NONE && !gate_is_loading(shard->server) &&
           search_definitions_resolve(&shard->engine, request->argv[1]) == NULL &&
           may_have_peers(slots_view(shard));
}

static void on_client_job_end(struct shard *shard, struct definitions_job *job, struct bytes error) {
    struct client_job *client = CONTAINER_OF(job, struct client_job, job);
    if (error.len != 0)
        resp_error(job->out, error);
    deferred_reply(shard, client->deferred);
    mem_free(client->user);
    mem_free(client);
}

void definitions_start(struct shard *shard, const struct request *request) {
    const struct conn *conn = request->to.conn;
    struct bytes user = acl_user_name(conn->user);
    bool is_change = cmd_ft_define_has(request->command);
    struct client_job *client = mem_alloc_uncounted(sizeof *client);
    struct deferred *deferred = client->deferred = deferred_new(shard, request);
    deferred->is_call = true;
    resp_out_init(&deferred->out, &deferred->reply, request->proto);
    client->user = request_copy_args(1, &user);
    client->job = (struct definitions_job){.kind = job_kind_of(request->command),
                                           .command = request->command,
                                           .argv = deferred->argv,
                                           .argc = request->argc,
                                           .user = *client->user,
                                           .flags = conn->is_internal ? DEFINITIONS_HAS_NO_USER : 0,
                                           .out = &deferred->out,
                                           .conn = conn,
                                           .queue = is_change ? &shard->definitions->changes : NULL,
                                           .on_end = on_client_job_end};
    definitions_job_start(shard, &client->job);
}

/* ---- TEMPORARY indexes ---- */

struct expiry_job {
    struct definitions_job job;
    uint64_t index_id;
    struct bytes *texts; /* the three arguments, the creator, and why the keys are kept */
};

enum { EXPIRY_NAME = 1, EXPIRY_CREATOR = 3, EXPIRY_REASON = 4 }; /* positions in expiry_job.texts */

static void on_expiry_end(struct shard *shard, struct definitions_job *job, struct bytes error);

/* The expiry is an FT.DROPINDEX by the creator. With a `reason`, it keeps the keys, and needs no permission. */
static void start_expiry(struct shard *shard, const struct search_definition *definition,
                         struct bytes reason) {
    const struct search_schema *schema = search_index_schema(search_catalog_index(definition->handle));
    struct bytes texts[] = {BYTES_LIT("FT.DROPINDEX"), schema->name,
                            bytes_cstr(reason.len != 0 ? "_FORCEKEEPDOCS" : "DD"),
                            search_schema_creator(schema), reason};
    struct expiry_job *expiry = mem_alloc(sizeof *expiry);
    expiry->index_id = search_catalog_id(definition->handle);
    expiry->texts = request_copy_args(COUNT_OF(texts), texts);
    expiry->job = (struct definitions_job){.kind = DEFINITIONS_JOB_CHANGE,
                                           .command = command_find_name(texts[0]),
                                           .argv = expiry->texts,
                                           .argc = EXPIRY_CREATOR,
                                           .user = expiry->texts[EXPIRY_CREATOR],
                                           .flags = DEFINITIONS_IS_EXPIRY |
                                                    (reason.len != 0 ? DEFINITIONS_HAS_NO_USER : 0),
                                           .subject = definition->hash,
                                           .queue = &shard->definitions->expiries,
                                           .on_end = on_expiry_end};
    definitions_job_start(shard, &expiry->job);
}

static void on_expiry_end(struct shard *shard, struct definitions_job *job, struct bytes error) {
    struct expiry_job *expiry = CONTAINER_OF(job, struct expiry_job, job);
    bool keeps_keys = expiry->texts[EXPIRY_REASON].len != 0;
    const struct search_definition *definition =
        gate_is_loading(shard->server) ? NULL : search_definitions_find_id(&shard->engine, expiry->index_id);
    if (error.len == 0 && keeps_keys)
        search_indexing_log_kept(shard, expiry->texts[EXPIRY_NAME], expiry->texts[EXPIRY_REASON]);
    else if (definition != NULL && !keeps_keys && bytes_starts_with(error, BYTES_LIT("NOPERM")))
        start_expiry(shard, definition, error);
    else if (error.len != 0)
        shard->definitions->expire_at_ms = loop_ms(shard) + EXPIRY_RETRY_MS;
    mem_free(expiry->texts);
    mem_free(expiry);
}

void definitions_expire(struct shard *shard, uint64_t index_id) {
    struct definitions *d = shard->definitions;
    const struct cluster_view *view = slots_view(shard);
    if (definitions_leader(view) != definitions_hash_id(&view->nodes[CLUSTER_VIEW_MYSELF]) ||
        loop_ms(shard) < d->expire_at_ms ||
        (!link_is_empty(&d->expiries) && d->expiry_iteration != shard->iteration))
        return;
    const struct search_definition *definition = search_definitions_find_id(&shard->engine, index_id);
    d->expiry_iteration = shard->iteration;
    start_expiry(shard, definition,
                 bytes_cstr(search_definitions_spares_skipped(definition)
                                ? ""
                                : "it was created with SKIPINITIALSCAN"));
}

/* ---- syncs ---- */

static void on_sync_end(struct shard *shard, [[maybe_unused]] struct definitions_job *job,
                        struct bytes error) {
    struct definitions *d = shard->definitions;
    const struct cluster_view *view = slots_view(shard);
    int64_t pause_ms_max = 0;
    for (unsigned i = 0; i < view->node_count; i++)
        pause_ms_max += view->nodes[i].is_primary ? SYNC_PAUSE_MS_PER_PRIMARY : 0;
    bool is_lasting = bytes_starts_with(error, BYTES_LIT("ERR"));
    if (is_lasting && !d->has_warned)
        logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                   "The search indexes cannot be copied between primaries: %.*s. Run the same version on all "
                   "nodes, or drop the index in question",
                   (int)error.len, error.ptr);
    d->has_warned = error.len != 0 && (d->has_warned || is_lasting);
    d->is_syncing = false;
    d->sync_at_ms = loop_ms(shard) + d->sync_pause_ms;
    d->sync_pause_ms = MIN_OF(2 * d->sync_pause_ms, pause_ms_max);
}

static bool is_outside_cluster(const struct cluster_view *view) {
    for (unsigned i = 0; i < view->node_count; i++)
        if (view->nodes[i].has_slots)
            return false;
    return true;
}

/* A node that is new, or has been reset, may join a cluster and get slots at once. Its revision must not win there. */
static void forget_revision(struct shard *shard) {
    const struct cluster_view *view = slots_view(shard);
    unsigned resets = view->reset_count;
    bool is_reset = resets != shard->definitions->seen_resets;
    struct bytes note[] = {BYTES_LIT("FT.ALIASDEL"),
                           bytes_cstr(is_reset ? SEARCH_NOTE_RESET : SEARCH_NOTE_REVISION "0")};
    bool is_outside = is_outside_cluster(view);
    if (search_definitions_state(&shard->engine).revision == 0 || view->primary != CLUSTER_VIEW_NONE ||
        (!shard->engine.is_replica && search_indexing_try_send(shard, COUNT_OF(note), note))) {
        shard->definitions->seen_resets = resets;
        shard->definitions->was_outside = is_outside;
    }
}

void definitions_tick(struct shard *shard) {
    struct definitions *d = shard->definitions;
    /* The first view after a start has no ID and no slots, whatever nodes.conf says. */
    if (d == NULL || slots_view(shard)->nodes[CLUSTER_VIEW_MYSELF].id[0] == '\0')
        return;
    if (atomic_load(&shard->server->is_stopping))
        return;
    const struct cluster_view *view = slots_view(shard);
    struct search_state state = search_definitions_state(&shard->engine);
    d->was_outside =
        is_outside_cluster(view) || (d->was_outside && !view->nodes[CLUSTER_VIEW_MYSELF].has_slots);
    if (view->reset_count != d->seen_resets || d->was_outside) {
        forget_revision(shard);
        return;
    }
    if ((state.revision == 0 && state.count == 0) || d->is_syncing || shard->is_cron_paused ||
        shard->engine.is_replica || !cluster_view_has_other_primary(view))
        return;
    uint64_t members = definitions_hash_members(view);
    int64_t flush_ms = search_definitions_flushed_at_ms(&shard->engine);
    if (members != d->seen_members || flush_ms != d->seen_flush_ms ||
        search_state_compare(state, d->seen_state) != 0)
        d->sync_pause_ms = SYNC_PAUSE_MS_MIN;
    else if (loop_ms(shard) < d->sync_at_ms)
        return;
    d->seen_members = members;
    d->seen_flush_ms = flush_ms;
    d->seen_state = state;
    d->is_syncing = true;
    d->sync = (struct definitions_job){.kind = DEFINITIONS_JOB_SYNC, .on_end = on_sync_end};
    definitions_job_start(shard, &d->sync);
}

void definitions_init(struct shard *shard) {
    if (shard->slots == NULL)
        return;
    shard->definitions = mem_zalloc(sizeof *shard->definitions);
    link_init_head(&shard->definitions->changes);
    link_init_head(&shard->definitions->expiries);
}

void definitions_deinit(struct shard *shard) {
    mem_free(shard->definitions);
}
