/* migrate_queue.c: runs the MIGRATE jobs on shard 0.
 *
 * Jobs run concurrently, each on its own connection. One that shares a key with an older job waits for it.
 *
 * In Redis 8.8, a MIGRATE that has timed out can still take effect seconds later, because the kernel retransmits its
 * RESTORE from the closed socket. That is the reason for I5 of migration.h. */
#include "core/base/mem.h"
#include "core/config/sections/replication.h"
#include "shards/cluster/migration/migrate_internal.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/slots/slots.h"
#include "shards/runtime/cycles.h"

enum { IDLE_SOCKETS_MAX = 64 }; /* as in Redis */
enum { STALL_MS = 500, HELD_MS_MAX = 2000 };

/* ---- connections ---- */

static void on_target_data(void *ctx, struct bytes data) {
    struct migrate_job *job = ctx;
    job->has_new_input = true;
    key_transfer_feed(&job->transfer, data);
}

static void on_target_end(void *ctx) {
    struct migrate_job *job = ctx;
    job->is_broken = true;
}

static void release_socket(struct migrate_job *job) {
    job->socket->db = job->transfer.options.db;
    peer_pool_release(job->socket, !job->is_broken && !job->transfer.is_failed);
    job->socket = NULL;
    job->is_broken = false;
}

/* ---- the pause ---- */

static bool job_has_key(const struct key_pause *pause, struct bytes key, uint64_t hash) {
    return key_transfer_find(&CONTAINER_OF(pause, const struct migrate_job, pause)->transfer, key, hash) !=
           NULL;
}

/* key_pause.on_changed: marks a key that has changed during its transfer. Two kinds of write were admitted before the
 * pause and may run during it: a blocked command such as BLMOVE, and a script that is retried as a global transaction.
 * The expiry of hash fields or set members does not count as a change, because the target has their TTLs. */
static void on_changed(struct key_pause *pause, const struct shard *shard, int db, struct bytes name,
                       uint64_t hash) {
    struct migrate_job *job = CONTAINER_OF(pause, struct migrate_job, pause);
    struct transfer_key *key = db == job->db ? key_transfer_find(&job->transfer, name, hash) : NULL;
    if (key == NULL)
        return;
    const struct keyspace *ks = engine_find_db(&shard->engine, db);
    const struct entry *e = ks == NULL ? NULL : keyspace_find(ks, name, hash);
    if (e == NULL || !entry_has_field_ttls(e) || entry_may_have_records(e) || shard_stops_all(shard))
        key->is_modified = true;
}

static bool shares_key_with_older(const struct migrate_queue *queue, const struct migrate_job *job) {
    const struct key_transfer *t = &job->transfer;
    for (struct link *node = job->first->link.prev; node != &queue->jobs; node = node->prev)
        for (size_t i = 0; i < t->key_count; i++)
            if (job_has_key(&CONTAINER_OF(node, struct migrate_job, link)->pause, t->keys[i].name,
                            t->keys[i].node.hash))
                return true;
    return false;
}

/* In EXEC, a key that an earlier command moves no longer exists for this one. */
static void skip_moved_keys(struct migrate_job *job) {
    for (const struct migrate_job *earlier = job->previous; earlier != NULL; earlier = earlier->previous) {
        for (size_t i = 0; i < job->transfer.key_count && !earlier->transfer.options.is_copy; i++) {
            struct transfer_key *key = &job->transfer.keys[i];
            const struct transfer_key *moved =
                key_transfer_find(&earlier->transfer, key->name, key->node.hash);
            if (moved != NULL && moved->state == TRANSFER_KEY_ACCEPTED)
                key->state = TRANSFER_KEY_MISSING;
        }
    }
}

/* ---- steps; each returns the next ---- */

static bool is_timed_out(const struct shard *shard, const struct migrate_job *job) {
    return migration__now_ms(shard) - job->progress_ms > job->transfer.options.timeout_ms ||
           atomic_load(&shard->server->is_stopping);
}

static void note_transfer(struct shard *shard, struct migrate_job *job) {
    job->progress_ms = migration__now_ms(shard);
    gate_cause_note_progress(shard->server, GATE_CAUSE_MIGRATION);
}

static void send_to_target(struct shard *shard, struct migrate_job *job, struct buf *out) {
    if (out->len != 0) {
        outbound_write(job->socket->outbound, buf_bytes(out));
        note_transfer(shard, job);
        migration__wake(shard);
    }
    buf_deinit(out);
}

static enum migrate_step return_job(struct shard *shard, struct migrate_job *job) {
    job->transfer_ticks = cycles_now() - job->begun_ticks;
    if (job->next == NULL) {
        job->first->message.run = cmd_migrate__on_sent;
        shard_send(shard, job->home, &job->first->message);
    }
    return MIGRATE_DELETING;
}

static enum migrate_step connect_job(struct shard *shard, struct migrate_job *job) {
    struct migrate_queue *queue = shard->migration->queue;
    struct key_transfer *t = &job->transfer;
    if (key_transfer_count(t, TRANSFER_KEY_SERIALIZED) == 0)
        return return_job(shard, job);
    struct peer target = peer_at(shard, PEER_MIGRATE, t->options.host, t->options.port);
    struct peer_pool_conn *socket = job->socket = peer_pool_take(&queue->pool, target, job);
    if (socket == NULL && queue->resolver.pending != 0 && !is_timed_out(shard, job))
        return MIGRATE_CONNECTING;
    if (socket == NULL) {
        key_transfer_fail(t, false);
        return return_job(shard, job);
    }
    struct buf out = {0};
    key_transfer_begin(t, !socket->is_reused || socket->db != t->options.db, &out);
    send_to_target(shard, job, &out);
    return MIGRATE_SENDING;
}

/* I4 of migration.h. A primary that has been replaced could otherwise overwrite the target's newer values. */
static enum migrate_step confirm_values(struct shard *shard, struct migrate_job *job) {
    const struct config *config = shard->engine.config;
    bool is_exempt = config_replication(config)->min_replicas_to_ack == 0 ||
                     (shard->engine.is_replica && !config_replication(config)->replica_read_only);
    if (migration__now_ms(shard) - job->polled_ms >
        STALL_MS) /* a failover may have followed the acknowledgements */
        job->ack_wait = (struct repl_ack_wait){0};
    job->polled_ms = migration__now_ms(shard);
    if (is_exempt || repl_ack_wait_poll(shard, &job->ack_wait, BYTES_LIT(""))) {
        job->ack_wait = (struct repl_ack_wait){0};
        job->progress_ms = migration__now_ms(shard);
        return connect_job(shard, job);
    }
    if (!is_timed_out(shard, job))
        return MIGRATE_CONFIRMING;
    if (job->transfer.error.len == 0)
        BUF_PUT_LIT(&job->transfer.error, "NOREPLICAS The keys were not sent, because too few replicas have "
                                          "acknowledged them (min-replicas-to-ack)");
    key_transfer_fail(&job->transfer, false);
    return return_job(shard, job);
}

/* I5 of migration.h. The successor of a node that is cut off may move the same keys, long before the timeout. */
static bool may_be_replaced(const struct shard *shard) {
    return shard->slots != NULL && config_replication(shard->engine.config)->min_replicas_to_ack != 0 &&
           (!slots_view(shard)->is_ok || shard->engine.is_replica);
}

static enum migrate_step exchange(struct shard *shard, struct migrate_job *job) {
    struct key_transfer *t = &job->transfer;
    struct peer_pool_conn *socket = job->socket;
    struct buf out = {0};
    /* If the target had closed the idle connection, start again on another. */
    if (job->is_broken && socket->is_reused && !t->has_input) {
        release_socket(job);
        return MIGRATE_CONNECTING;
    }
    if (job->has_new_input)
        note_transfer(shard, job);
    job->has_new_input = false;
    if (!outbound_has_queued(socket->outbound))
        key_transfer_poll(t, shard->engine.now_ms, &out);
    send_to_target(shard, job, &out);
    if (!key_transfer_is_done(t) && (job->is_broken || is_timed_out(shard, job) || may_be_replaced(shard)))
        key_transfer_fail(t, outbound_was_connected(socket->outbound));
    if (!key_transfer_is_done(t))
        return MIGRATE_SENDING;
    release_socket(job);
    if (t->is_failed || key_transfer_count(t, TRANSFER_KEY_WANTED) == 0)
        return return_job(shard, job);
    /* The target has refused hashes with field TTLs in Redis's format, so they are sent again in Valkey's. */
    t->format = RDB_TARGET_VALKEY;
    migrate_dump__start(shard, job);
    return MIGRATE_CONFIRMING;
}

/* Checks the user's permissions, and has the values serialized. The check is needed here because the keys leave before
 * the command runs, and the job may have waited in MULTI or behind other jobs. */
static enum migrate_step read_keys(struct shard *shard, struct migrate_job *job) {
    struct acl_request request = {ACL_CONTEXT_TOPLEVEL, command_find_name(BYTES_LIT("migrate")), job->argc,
                                  job->argv, job->db};
    if (!acl_enforce_is_allowed(shard, job->user, &request)) {
        /* The client gets NOPERM when the command is checked again. */
        key_transfer_fail(&job->transfer, false);
        return return_job(shard, job);
    }
    migrate_dump__start(shard, job);
    job->progress_ms = migration__now_ms(shard);
    return MIGRATE_CONFIRMING;
}

/* True if new jobs wait for readers that earlier jobs have disturbed (slots_hold_keys). After a wait, jobs run for as
 * long as it has lasted. So readers can at most halve the speed of a resharding. */
static bool gives_way(const struct shard *shard, struct migrate_queue *queue) {
    int64_t now_ns = io_now_ns(shard->io);
    bool is_held =
        shard->slots != NULL && now_ns >= queue->free_until_ns && atomic_load(&shard->slots->key_holds) != 0;
    if (is_held && queue->held_since_ns == 0)
        queue->held_since_ns = now_ns;
    if (is_held && (now_ns - queue->held_since_ns) / NS_PER_MS < HELD_MS_MAX)
        return true;
    if (queue->held_since_ns != 0)
        queue->free_until_ns = now_ns + (now_ns - queue->held_since_ns);
    queue->held_since_ns = 0;
    return false;
}

static void run_job(struct shard *shard, struct migrate_job *job) {
    enum migrate_step before = job->step;
    if (job->pause.is_changing || job->pending_dumps != 0) {
        job->progress_ms = migration__now_ms(shard);
        return;
    }
    switch (job->step) {
    case MIGRATE_QUEUED:
        if ((job->previous != NULL ? job->previous->step != MIGRATE_DELETING
                                   : gives_way(shard, shard->migration->queue)) ||
            shares_key_with_older(shard->migration->queue, job))
            return;
        job->begun_ticks = cycles_now();
        skip_moved_keys(job);
        key_pause_set(shard, &job->pause, true);
        job->step = MIGRATE_PAUSING;
        return;
    case MIGRATE_PAUSING: job->step = read_keys(shard, job); break;
    case MIGRATE_CONFIRMING: job->step = confirm_values(shard, job); break;
    case MIGRATE_CONNECTING: job->step = connect_job(shard, job); break;
    case MIGRATE_SENDING: job->step = exchange(shard, job); break;
    case MIGRATE_DELETING: break;
    case MIGRATE_RESUMING:
        link_remove(&job->link);
        key_transfer_deinit(&job->transfer);
        mem_free(job->argv);
        mem_free(job);
        return;
    }
    if (job->step != before)
        migration__wake(shard);
}

/* ---- the queue ---- */

void migrate_queue__add(struct shard *shard, struct message *message) {
    for (struct migrate_job *job = CONTAINER_OF(message, struct migrate_job, message); job; job = job->next) {
        job->pause = (struct key_pause){.has_key = job_has_key, .on_changed = on_changed};
        link_push_back(&shard->migration->queue->jobs, &job->link);
    }
    migration__wake(shard);
}

void migrate_queue__end(struct shard *shard, struct message *message) {
    for (struct migrate_job *job = CONTAINER_OF(message, struct migrate_job, message); job; job = job->next) {
        dcheck(job->step == MIGRATE_DELETING);
        job->step = MIGRATE_RESUMING;
        key_pause_set(shard, &job->pause, false);
    }
}

void migrate_queue__run(struct shard *shard) {
    struct migrate_queue *queue = shard->migration->queue;
    if (LIKELY(link_is_empty(&queue->jobs) && queue->pool.idle_count == 0))
        return;
    outbound_flush(&queue->sockets);
    peer_pool_trim(&queue->pool, IDLE_SOCKETS_MAX);
    LINK_FOR_EACH_SAFE (struct migrate_job, job, &queue->jobs, link)
        run_job(shard, job);
}

struct migrate_queue *migrate_queue__new(struct shard *shard) {
    static const struct outbound_ops ops = {on_target_data, on_target_end};
    struct migrate_queue *queue = mem_zalloc(sizeof *queue);
    link_init_head(&queue->jobs);
    queue->pool = (struct peer_pool){.shard = shard,
                                     .kind = PEER_MIGRATE,
                                     .ops = &ops,
                                     .sockets = &queue->sockets,
                                     .resolver = &queue->resolver};
    link_init_head(&queue->pool.idle);
    link_init_head(&queue->sockets.all);
    resolver_init(&queue->resolver, shard);
    return queue;
}

void migrate_queue__free(struct migrate_queue *queue) {
    resolver_deinit(&queue->resolver);
    mem_free(queue);
}

void migration_stop_jobs(struct shard *shard) {
    const struct migrate_queue *queue = shard->migration->queue;
    SHARD_WAIT_UNTIL(shard, link_is_empty(&queue->jobs) && link_is_empty(&queue->sockets.all) &&
                                queue->resolver.pending == 0);
}

unsigned migration_cached_sockets(const struct server *server) {
    return server->shards[0]->migration->queue->pool.idle_count;
}
