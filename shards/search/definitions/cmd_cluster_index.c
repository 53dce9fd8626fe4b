/* cmd_cluster_index.c: answers another node's requests about search definitions (definitions_wire.h).
 *
 * A node keeps nothing between two requests. Each request says what it expects, and is refused if that is not so.
 *
 *   I1  Only internal connections and the stream of a slot migration may send these commands.
 *   I2  A client's command runs with the permissions that the enabled user of the same name has on this node, or not
 *       at all.
 *   I3  A write succeeds on all shards or on none.
 *   I4  The shared revision of a node that has slots, or is getting some, does not fall.
 *   I5  Keys are deleted only while the sender waits for the reply. Once it has reported an error, its client may drop
 *       the index without the keys, and write new ones. */
#include "core/config/sections/replication.h"
#include "core/handlers/cmd.h"
#include "core/search/catalog/cmd_ft_define.h"
#include "core/search/catalog/cmd_ft_info.h"
#include "core/search/catalog/search_persist.h"
#include "core/search/schema/search_args.h"
#include "net/conn_user.h"
#include "shards/cluster/migration/migration.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/request/gate/gate.h"
#include "shards/request/slots/slots.h"
#include "shards/runtime/server.h"
#include "shards/search/definitions/definitions_wire.h"
#include "shards/search/query/search_indexing.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"

#define ERROR_INVALID "ERR Invalid request about search indexes; check that all nodes run the same version"

enum { TERMS_AT = 2, USER_AT = 3, COMMAND_AT = 4 }; /* positions in argv */

/* Writes its own reply, or none for OK. Fails with false. */
typedef bool index_handler(struct exec *x, const struct definitions_terms *terms, struct buf *why);

static bool is_moving_keys(const struct shard *shard) {
    const struct cluster_view *view = slots_view(shard);
    unsigned peers = view->paused_for;
    for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
        peers &= view->migrating_to[slot] & view->importing_from[slot]; /* CLUSTER_VIEW_NONE has all bits */
    SLOT_SET_EACH(slot, &view->claimed) { /* a claim stays for some time after the slot has arrived */
        if (view->owner[slot] != CLUSTER_VIEW_MYSELF)
            return true;
    }
    return peers != CLUSTER_VIEW_NONE || migration_has_task(shard->server);
}

static bool has_or_gets_slots(const struct shard *shard) {
    return slots_view(shard)->nodes[CLUSTER_VIEW_MYSELF].has_slots || is_moving_keys(shard);
}

static bool is_cluster_replica(const struct shard *shard) {
    return shard->engine.is_replica || slots_view(shard)->nodes[CLUSTER_VIEW_MYSELF].is_replica;
}

static uint64_t find_subject(const struct exec *x) {
    const struct search_definition *definition = search_definitions_resolve(x->engine, x->argv[1]);
    return definition != NULL ? definition->hash : 0;
}

/* Under min-replicas-to-ack, a copy that no replica acknowledges would make all later reads fail. */
static bool takes_copy(const struct shard *shard) {
    return config_replication(shard->engine.config)->min_replicas_to_ack == 0 &&
           gate_check(shard, GATE_FOR_COMMAND, CMD_WRITE | CMD_COPIES, NULL) == GATE_RUN;
}

static void reply_report(struct exec *x, uint64_t subject, uint64_t flags, struct bytes payload) {
    const struct shard *shard = x->host;
    const struct cluster_view *view = slots_view(shard);
    bool is_writable = gate_check(shard, GATE_FOR_COMMAND, CMD_WRITE, NULL) == GATE_RUN;
    struct definitions_report report = {
        .state = search_definitions_state(x->engine),
        .node = definitions_hash_id(&view->nodes[CLUSTER_VIEW_MYSELF]),
        .leader = definitions_leader(view),
        .slots = definitions_sum_slots(view, false),
        .view_number = shard->slots->last_sequence,
        .subject = subject,
        .flags = flags | (is_cluster_replica(shard) ? DEFINITIONS_IS_REPLICA : 0) |
                 (is_writable ? DEFINITIONS_IS_WRITABLE : 0) |
                 (takes_copy(shard) ? DEFINITIONS_TAKES_COPY : 0) |
                 (search_indexing_is_flushed(shard) ? DEFINITIONS_IS_FLUSHED : 0) |
                 (is_moving_keys(shard) ? DEFINITIONS_IS_MOVING : 0),
    };
    definitions_put_report(x->out, &report, payload);
}

static bool meets_terms(const struct exec *x, const struct definitions_terms *terms) {
    return search_state_compare(search_definitions_state(x->engine), terms->state) == 0 &&
           definitions_leader(slots_view(x->host)) == terms->leader;
}

/* Returns whether a write may run, according to one shard (I3). */
static bool all_shards_accept(const struct exec *x, bool is_accepted_here) {
    return x->engine->ops.search->agree(x->host, SEARCH_FITS_CLUSTER,
                                        is_accepted_here && !is_cluster_replica(x->host));
}

/* Calls the handler with `x` and the run changed to the client's command and user (I2). */
static bool run_as_client(struct exec *x, index_handler *handler, const struct definitions_terms *terms,
                          struct buf *why) {
    struct shard *shard = x->host;
    const struct request *outer = shard->run->request;
    const struct acl_user *user = acl_users_find(shard->host.users, x->argv[USER_AT]);
    struct request inner = *outer;
    inner.argc -= COMMAND_AT;
    inner.argv += COMMAND_AT;
    inner.command = command_find(inner.argc, inner.argv);
    if (inner.command == NULL || !command_arity_ok(inner.command, inner.argc))
        return search_fail(why, ERROR_INVALID);
    if (!(terms->flags & DEFINITIONS_HAS_NO_USER))
        inner.user = user != NULL && user->is_on ? user->id : CONN_USER_NONE;
    /* A write goes on, because the shards must agree on the denial (I3). */
    if (inner.user == CONN_USER_NONE && !(x->command->flags & CMD_WRITE))
        return search_fail(why, "NOPERM The user '%.*s' must exist and be enabled on every primary",
                           SEARCH_SHOWN(x->argv[USER_AT]));
    struct run run;
    run_enter(&shard->run, &run);
    run.request = &inner;
    x->command = inner.command, x->argc = inner.argc, x->argv = inner.argv;
    bool is_done = handler(x, terms, why);
    x->command = outer->command, x->argc = outer->argc, x->argv = outer->argv;
    run_leave(&shard->run, &run);
    return is_done;
}

static bool dispatch(struct exec *x, index_handler *handler, struct buf *why) {
    const struct shard *shard = x->host;
    struct definitions_terms terms = {0};
    if (shard == NULL || shard->slots == NULL || acl_enforce_user_id(shard->run->request) != 0) /* I1 */
        return search_fail(why, "ERR '%s' is only for the internal connections of a cluster",
                           x->command->fullname);
    if (x->argc > TERMS_AT + 1 && (x->is_from_primary || !definitions_read_terms(x->argv[TERMS_AT], &terms)))
        return search_fail(why, ERROR_INVALID);
    return x->argc > COMMAND_AT ? run_as_client(x, handler, &terms, why) : handler(x, &terms, why);
}

static void serve(struct exec *x, index_handler *handler) {
    struct buf why = {0};
    size_t mark = x->out->buf->len;
    if (!dispatch(x, handler, &why))
        resp_error(x->out, buf_bytes(&why));
    else if (x->out->buf->len == mark)
        resp_ok(x->out);
    buf_deinit(&why);
}

/* ---- comparing and copying ---- */

static bool serve_state(struct exec *x, [[maybe_unused]] const struct definitions_terms *terms,
                        [[maybe_unused]] struct buf *why) {
    reply_report(x, 0, 0, BYTES_LIT(""));
    return true;
}

void cmd_cluster_indexstate(struct exec *x) {
    serve(x, serve_state);
}

static bool serve_get(struct exec *x, [[maybe_unused]] const struct definitions_terms *terms,
                      [[maybe_unused]] struct buf *why) {
    struct buf image = {0};
    search_persist_save(x->engine, &image);
    reply_report(x, 0, 0, buf_bytes(&image));
    buf_deinit(&image);
    return true;
}

void cmd_cluster_indexget(struct exec *x) {
    serve(x, serve_get);
}

static uint64_t revision_of_image(struct bytes image) {
    struct rdb_file_info info = {0};
    search_persist_describe(image, &info);
    return info.indexes_revision;
}

static bool adopt(struct exec *x, struct bytes image, struct buf *why) {
    int64_t changed_at_ms = (int64_t)(revision_of_image(image) / DEFINITIONS_REVISIONS_PER_MS);
    bool are_keys_newer = search_indexing_was_slotless(x->host, changed_at_ms);
    return search_persist_adopt(x, image,
                                x->engine->ops.search->agree(x->host, SEARCH_HAS_SLOTS, are_keys_newer), why);
}

static bool serve_put(struct exec *x, const struct definitions_terms *terms, struct buf *why) {
    struct bytes image = x->argv[TERMS_AT + 1];
    bool may_fall = !search_state_is_shared(terms->state) || !has_or_gets_slots(x->host);
    if (revision_of_image(image) != terms->revision)
        return search_fail(why, ERROR_INVALID);
    if (!all_shards_accept(x,
                           meets_terms(x, terms) && (may_fall || terms->revision >= terms->state.revision)))
        return search_fail(why, DEFINITIONS_ERROR_CHANGING); /* I4 */
    return adopt(x, image, why);
}

void cmd_cluster_indexput(struct exec *x) {
    serve(x, serve_put);
}

static bool serve_offer(struct exec *x, [[maybe_unused]] const struct definitions_terms *terms,
                        struct buf *why) {
    struct search_state own = search_definitions_state(x->engine);
    if (!x->is_from_primary)
        return search_fail(why, ERROR_INVALID);
    uint64_t offered = revision_of_image(x->argv[2]);
    bool is_newer = MAX_OF(offered, own.revision) >= SEARCH_REVISION_SHARED
                        ? offered > own.revision
                        : own.count == 0 || !slots_view(x->host)->nodes[CLUSTER_VIEW_MYSELF].has_slots;
    return !all_shards_accept(x, is_newer) || adopt(x, x->argv[2], why);
}

void cmd_cluster_indexoffer(struct exec *x) {
    serve(x, serve_offer);
}

/* ---- a client's command ---- */

static bool run_step(struct exec *x, struct search_define *how, struct buf *why) {
    return cmd_ft_define_has(x->command) ? cmd_ft_define_run(x, how, why) : search_fail(why, ERROR_INVALID);
}

/* Makes the checks of admission for the client's command. */
static bool admit_write(const struct exec *x, struct buf *why) {
    enum gate_verdict verdict = gate_check(x->host, GATE_FOR_COMMAND, x->command->flags, why);
    if (verdict == GATE_WAIT)
        return search_fail(why, "TRYAGAIN Writes are paused on a primary");
    return verdict == GATE_RUN && memory_limits_admit(x->host, 0, x->command->flags, why);
}

/* A node that neither has nor imports slots is asked only about its own client, whose permissions there count too. */
static bool serve_check(struct exec *x, const struct definitions_terms *terms, struct buf *why) {
    struct search_define how = {.step = SEARCH_DEFINE_CHECK};
    if (has_or_gets_slots(x->host) && !is_cluster_replica(x->host) && !admit_write(x, why))
        return false;
    if (!meets_terms(x, terms))
        return search_fail(why, DEFINITIONS_ERROR_CHANGING);
    struct search_definition *definition = search_definitions_find(x->engine, x->argv[1]);
    if ((terms->flags & DEFINITIONS_IS_EXPIRY) &&
        (definition == NULL || !search_indexing_has_expired(x->host, definition)))
        return search_fail(why, DEFINITIONS_ERROR_IN_USE);
    if (!run_step(x, &how, why))
        return false;
    uint64_t flags = (how.deletes_keys ? DEFINITIONS_DELETES_KEYS : 0) |
                     (how.changes_marks ? DEFINITIONS_CHANGES_MARKS : 0);
    reply_report(x, find_subject(x), flags, BYTES_LIT(""));
    return true;
}

void cmd_cluster_indexcheck(struct exec *x) {
    serve(x, serve_check);
}

/* The first write step needs the exact state, which rules out a newer index with the same schema. Later ones find the
 * index by its ID, so other indexes may change meanwhile. */
static bool serve_purge(struct exec *x, const struct definitions_terms *terms, struct buf *why) {
    const struct shard *shard = x->host;
    const struct exec_write_step *write_step = x->engine->ops.search->find_write_step(x->host);
    bool has_begun = write_step != NULL && write_step->subject != 0;
    bool is_awaited = !atomic_load(&shard->run->request->to.conn->is_abandoned); /* I5 */
    struct search_define how = {.step = SEARCH_DEFINE_PURGE,
                                .is_expiry = (terms->flags & DEFINITIONS_IS_EXPIRY) != 0};
    if (!all_shards_accept(x, is_awaited && !is_moving_keys(shard) && (has_begun || meets_terms(x, terms))))
        return search_fail(why, DEFINITIONS_ERROR_CHANGING);
    return run_step(x, &how, why);
}

void cmd_cluster_indexpurge(struct exec *x) {
    serve(x, serve_purge);
}

static bool serve_apply(struct exec *x, const struct definitions_terms *terms, struct buf *why) {
    if (terms->revision <= terms->state.revision) /* I4 */
        return search_fail(why, ERROR_INVALID);
    if (!all_shards_accept(x, meets_terms(x, terms)))
        return search_fail(why, DEFINITIONS_ERROR_CHANGING);
    if (!run_step(x, &(struct search_define){.step = SEARCH_DEFINE_APPLY}, why))
        return false;
    search_definitions_set_revision(x, terms->revision);
    return true;
}

void cmd_cluster_indexapply(struct exec *x) {
    serve(x, serve_apply);
}

static bool serve_info(struct exec *x, [[maybe_unused]] const struct definitions_terms *terms,
                       struct buf *why) {
    struct buf figures = {0};
    bool has_hidden_keys = x->engine->hidden_slots != NULL;
    for (unsigned i = 0; x->engines != NULL && i < x->engine->shard_count; i++)
        has_hidden_keys |= x->engines[i]->hidden_slots != NULL;
    if (find_subject(x) != 0 && !cmd_ft_info_encode(x, &figures, why))
        return false;
    reply_report(x, find_subject(x), has_hidden_keys ? DEFINITIONS_IS_MOVING : 0, buf_bytes(&figures));
    buf_deinit(&figures);
    return true;
}

void cmd_cluster_indexinfo(struct exec *x) {
    serve(x, serve_info);
}
