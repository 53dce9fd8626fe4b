/* tracking.c: sends invalidations to the clients that have read a key, when that key changes.
 *
 * For example, a client of shard 0 sends CLIENT TRACKING ON and GET k. Shard 2 owns k, and records the client as a
 * *reader*. When any client later changes k, shard 2 forgets the readers of k and sends one message to each shard that
 * has some. Shard 0 then pushes `invalidate [k]` to its client.
 *
 * A receipt travels with these messages, so that the write's reply waits for them (receipt.h). FLUSHALL reaches all
 * shards at one point of the global order, so each shard notifies its own clients.
 *
 *   I1  engine_ops.on_changed is set while any key is tracked or broadcasting is on (shard_observe_changes).
 *   I2  Messages identify clients by ID, and are dropped if the client is gone.
 *   I3  Push messages normally overtake a blocked command, but the invalidations that this command has caused must
 *       follow its reply. They arrive before that reply, and are recognized by their push_cause.
 *   I4  If the invalidation of a flush overtakes a blocked read, another one follows the reply. The owner may have
 *       served the read just before the flush, and its reply may have been in transit.
 *   I5  If the invalidation of a key that was evicted from the table overtakes a blocked read, the keys of that read
 *       are invalidated after its reply. The owner may have evicted them while it served the read.
 *
 * With the overhead of short names, the tables can reach about half of maxmemory. Lowering maxmemory can invalidate all
 * keys. */
#include "shards/pubsub/tracking.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/command/command_id.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/memory.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/receipt.h"
#include "shards/pubsub/tracking_table.h"
#include "shards/request/inflight/key_list.h"
#include "shards/runtime/barrier.h"
#include "shards/runtime/server.h"

enum {
    TRACKING_EVICT_MAX = 100, /* keys evicted per call */
    TRACKING_HELD_BYTES_MAX = 1 << 20,
    TRACKING_BATCH_KEYS = 32, /* a table changes by this much before the totals are updated */
    TRACKING_BATCH_BYTES = 8 << 10,
    TRACKING_SHARE_MIN = 1000, /* for a limit of fewer keys per shard, the totals are not exact enough */
    TRACKING_SHARE_BYTES_MIN = 64 << 10,
};

/* An invalidation of one key for its readers on one shard. */
struct tracking_change {
    struct message message;
    struct push_cause cause;
    struct receipt *receipt;
    uint64_t hash;
    uint32_t count;
    uint32_t name_len;
    uint64_t conns[]; /* `count` client IDs; the key's name follows them */
};

void tracking_init(struct tracking *tracking) {
    *tracking = (struct tracking){0};
    tracking_table_init(&tracking->table);
    hashtable_init(&tracking->changed);
    link_init_head(&tracking->dropped);
}

/* A flushed table, freed by an incremental task. */
struct tracking_dropped {
    struct link link;
    struct tracking_table table;
};

void tracking_deinit(struct tracking *tracking) {
    must(tracking->changed.count == 0);
    tracking_free_step(tracking, BUDGET_UNLIMITED);
    tracking_table_deinit(&tracking->table);
    hashtable_deinit(&tracking->changed);
}

/* ---- a key has changed ---- */

/* Publishes the number of tracked keys, which other shards read when the limit is small. */
static void tracking_publish(struct shard *shard) {
    struct tracking *t = shard->tracking;
    uint64_t keys = t->table.keys.count, bytes = tracking_table_bytes(&t->table);
    atomic_store_explicit(&t->published_tracked, keys, memory_order_relaxed);
    if (LIKELY(keys - t->summed_keys + TRACKING_BATCH_KEYS < 2 * TRACKING_BATCH_KEYS &&
               bytes - t->summed_bytes + TRACKING_BATCH_BYTES < 2 * TRACKING_BATCH_BYTES))
        return;
    atomic_fetch_add_explicit(&shard->server->tracking->total_keys, keys - t->summed_keys,
                              memory_order_relaxed);
    atomic_fetch_add_explicit(&shard->server->tracking->total_bytes, bytes - t->summed_bytes,
                              memory_order_relaxed);
    t->summed_keys = keys;
    t->summed_bytes = bytes;
}

/* Sends an invalidation to the readers on this shard. A reader may have disconnected, or changed its tracking mode,
 * since its read. Returns false if none is left. */
static bool tracking_invalidate_readers(struct shard *shard, const struct tracking_change *c) {
    bool has_sent = false;
    struct resp_out out;
    struct buf keys;
    buf_init(&keys);
    resp_out_init(&out, &keys, 3);
    resp_array(&out, 1);
    resp_bulk(&out, bytes_of((const char *)&c->conns[c->count], c->name_len));
    for (uint32_t i = 0; i < c->count; i++) {
        struct conn *conn = shard_find_conn(shard, c->conns[i]); /* I2 */
        if (!conn || !tracking_mode(conn) || (tracking_mode(conn) & TRACKING_BROADCAST) ||
            ((tracking_mode(conn) & TRACKING_NOLOOP) && conn->id == c->cause.conn_id))
            continue;
        if (conn->blocked_client != NULL && conn->id == c->cause.conn_id &&
            c->cause.position + 1 == conn->order.next)
            conn->is_served = true; /* I3 */
        if (conn->blocked_client != NULL && c->cause.conn_id == 0)
            shard_conn_of(conn)->tracking->eviction_position = conn->order.next; /* I5 */
        tracking_send(shard, conn,
                      (struct tracking_invalidation){buf_bytes(&keys), tracking_key_bit(c->hash),
                                                     conn->id == c->cause.conn_id});
        has_sent = true;
    }
    buf_deinit(&keys);
    return has_sent;
}

static void tracking_change_arrive(struct shard *shard, struct message *message) {
    struct tracking_change *c = CONTAINER_OF(message, struct tracking_change, message);
    struct run run;
    run_enter(&shard->run, &run);
    run.cause = c->cause;
    if (tracking_invalidate_readers(shard, c))
        receipt_sign(shard, c->receipt);
    else
        receipt_release(shard, c->receipt);
    run_leave(&shard->run, &run);
    mem_free(c);
}

static struct tracking_change *tracking_change_new(const struct tracked_key *key, struct push_cause cause,
                                                   struct receipt *receipt, unsigned shard) {
    struct tracking_change *c =
        mem_alloc_uncounted(sizeof *c + key->count * sizeof c->conns[0] + key->name_len);
    *c = (struct tracking_change){.message.run = tracking_change_arrive,
                                  .cause = cause,
                                  .receipt = receipt_retain(receipt),
                                  .hash = key->node.hash,
                                  .name_len = key->name_len};
    for (uint32_t i = 0; i < key->count; i++)
        if (tracking_table_reader_shard(key->readers[i]) == shard)
            c->conns[c->count++] = tracking_table_reader_conn(key->readers[i]);
    memcpy(&c->conns[c->count], key->name, key->name_len);
    return c;
}

/* Runs the message at once if this thread holds shard `to`, so that no later reply overtakes it. Otherwise sends it. */
static void tracking_deliver(struct shard *shard, unsigned to, struct message *message) {
    if (to == shard->index || shard_stops_all(shard))
        message->run(shard->server->shards[to], message);
    else
        shard_send(shard, to, message);
}

/* True if the invalidation goes only to the connection of the command that has caused it. It follows that command's
 * reply, which therefore need not wait. */
static bool tracking_is_private(const struct shard *shard, const struct tracked_key *key,
                                struct push_cause cause) {
    return key->count == 1 && tracking_table_reader_conn(key->readers[0]) == cause.conn_id &&
           !atomic_load_explicit(&shard->server->tracking->has_redirects, memory_order_relaxed);
}

/* Sends the invalidation to each shard with readers. Takes the key. A key that is only evicted from the table needs a
 * receipt too, because its next write finds no readers. */
static void tracking_invalidate_key(struct shard *shard, struct tracked_key *key, struct push_cause cause) {
    struct shard_set shards = {{0}};
    for (uint32_t i = 0; i < key->count; i++)
        shard_set_add(&shards, tracking_table_reader_shard(key->readers[i]));
    struct receipt *receipt = tracking_is_private(shard, key, cause) ? NULL : receipt_issue(shard, cause);
    if (receipt != NULL)
        receipt_note_key(shard, key->node.hash);
    SHARD_SET_FOR_EACH (to, &shards)
        tracking_deliver(shard, to, &tracking_change_new(key, cause, receipt, to)->message);
    receipt_release(shard, receipt);
    tracking_table_free_key(key);
}

/* An implicit change, such as an expiry or the write of a script, has no writer for BCAST NOLOOP. Without BCAST, Redis
 * counts it as a write of the client that has triggered it. */
static void tracking_apply_change(struct shard *shard, int db, struct bytes key, uint64_t hash,
                                  bool is_implicit) {
    struct tracking *t = shard->tracking;
    struct push_cause cause = shard_get_cause(shard);
    struct tracked_key *known = t->table.keys.count ? tracking_table_take(&t->table, key, hash) : NULL;
    if (known) {
        tracking_publish(shard);
        tracking_invalidate_key(shard, known, cause);
    }
    if (t->is_broadcasting)
        t->is_broadcasting = tracking_broadcast(shard, db, key, hash, is_implicit);
    if (UNLIKELY(!tracking_is_on(t)))
        shard_observe_changes(shard, &t->is_observing, false); /* I1 */
}

bool tracking_has_key(const struct tracking *tracking, struct bytes key, uint64_t hash) {
    return tracking_table_find(&tracking->table, key, hash) != NULL ||
           (tracking->is_broadcasting && tracking_may_match(&tracking->prefixes, key));
}

void tracking_begin_broadcast(struct shard *shard, struct bytes prefix) {
    if (!shard->tracking->is_broadcasting)
        shard->tracking->prefixes = (struct tracking_prefixes){};
    tracking_add_prefix(&shard->tracking->prefixes, prefix);
    shard->tracking->is_broadcasting = true;
    shard_observe_changes(shard, &shard->tracking->is_observing, true); /* I1 */
}

/* ---- recording reads ---- */

static uint8_t tracking_flag_of(uint8_t mode, bool has_caching_flag) {
    if (!mode || (mode & TRACKING_BROADCAST) || ((mode & TRACKING_OPTIN) && !has_caching_flag) ||
        ((mode & TRACKING_OPTOUT) && has_caching_flag))
        return 0;
    return REQUEST_TRACK;
}

void tracking_begin_command(struct conn *conn, const struct command *command) {
    if ((command->flags & CMD_NO_AUTH) &&
        (tracking_mode(conn) & TRACKING_BROADCAST)) /* it may change the user */
        tracking_flush(conn->host->ctx);
}

/* True if the client may cache what the command reads or writes. With BCAST that is any key, and NOLOOP is there for
 * caching one's own writes. With REDIRECT, Redis does not order those with the invalidations either. */
static bool tracking_may_cache(const struct conn *conn, const struct command *command) {
    if (tracking_is_read(command) || command->id == COMMAND_EXEC || command->group == GROUP_SCRIPTING)
        return true;
    return (tracking_mode(conn) & TRACKING_BROADCAST) && tracking_redirect_id(conn) == 0 &&
           (command->keyspec_count != 0 || (command->flags & CMD_READONLY));
}

uint8_t tracking_flag(struct conn *conn, const struct request *request) {
    const struct command *command = request->command;
    uint8_t mode = tracking_mode(conn);
    bool has_caching_flag = (mode & TRACKING_CACHING) != 0;
    bool is_exec = command->id == COMMAND_EXEC;
    tracking_begin_command(conn, command);
    if (has_caching_flag && command->parent != COMMAND_CLIENT && command->id != COMMAND_MULTI && !is_exec)
        tracking_end_caching(conn);
    if (mode && reply_order_is_idle(&conn->order)) /* a read that has replied at once has used no position */
        shard_conn_of(conn)->tracking->reads_until = 0;
    if (!mode || !tracking_may_cache(conn, command))
        return 0;
    tracking_note_read(conn, request);
    return tracking_flag_of(mode, has_caching_flag);
}

uint8_t tracking_flag_in_exec(const struct conn *conn) {
    return tracking_flag_of(tracking_mode(conn), (tracking_mode(conn) & TRACKING_CACHING) != 0);
}

void tracking_end_caching(struct conn *conn) {
    struct tracking_client *client = shard_conn_of(conn)->tracking;
    if (client != NULL)
        client->mode &= (uint8_t)~TRACKING_CACHING;
}

uint64_t tracking_reader(const struct request *r) {
    /* conn->id is constant, so another shard may read it. */
    return tracking_table_reader(r->to.conn->id, r->to.coordinator);
}

/* Returns by how much all tables exceed their part of maxmemory, or 0 if this shard's table is small. The entries
 * outlast their readers, so without this limit a client that may only read could displace all data. */
static uint64_t tracking_excess_bytes(const struct shard *shard) {
    uint64_t maxmemory = config_memory(shard->engine.config)->maxmemory;
    uint64_t own = tracking_table_bytes(&shard->tracking->table);
    if (maxmemory == 0 || own <= TRACKING_SHARE_BYTES_MIN)
        return 0;
    uint64_t total = atomic_load_explicit(&shard->server->tracking->total_bytes, memory_order_relaxed) -
                     shard->tracking->summed_bytes + own;
    return total - MIN_OF(total, maxmemory / MEMORY_CLIENTS_DIVISOR);
}

static void tracking_apply_read(struct shard *shard, uint64_t reader, struct bytes key, uint64_t hash) {
    struct tracking_table *table = &shard->tracking->table;
    tracking_table_add(table, key, hash, reader);
    /* A long name is evicted itself, because making room for it could take more evictions than a call may do. */
    if (key.len > (TRACKING_EVICT_MAX - 1) * sizeof(struct tracked_key) && tracking_excess_bytes(shard) != 0)
        tracking_invalidate_key(shard, tracking_table_take(table, key, hash), (struct push_cause){0});
    tracking_publish(shard);
    shard_observe_changes(shard, &shard->tracking->is_observing, true); /* I1 */
    tracking_enforce_limit(shard);
}

/* A read or change in tracking->held. The key's name follows. */
struct tracking_use {
    uint64_t reader;
    uint64_t hash;
    size_t name_len;
    int db; /* of a change */
    bool is_read;
    bool is_implicit; /* see engine_ops.on_changed */
};

static void tracking_apply_use(struct shard *shard, const struct tracking_use *use, const char *name) {
    if (use->is_read)
        tracking_apply_read(shard, use->reader, bytes_of(name, use->name_len), use->hash);
    else
        tracking_apply_change(shard, use->db, bytes_of(name, use->name_len), use->hash, use->is_implicit);
}

void tracking_end_attempt(struct shard *shard, bool is_kept) {
    struct buf *held = &shard->tracking->held;
    struct tracking_use use;
    for (size_t at = 0; is_kept && at < held->len; at += sizeof use + use.name_len) {
        memcpy(&use, held->ptr + at, sizeof use);
        tracking_apply_use(shard, &use, held->ptr + at + sizeof use);
    }
    buf_deinit(held);
    buf_init(held);
}

static void tracking_note_use(struct shard *shard, struct tracking_use use, const char *name) {
    struct tracking *t = shard->tracking;
    if (LIKELY(shard_runner(shard)->run->undo == NULL)) {
        tracking_apply_use(shard, &use, name);
        return;
    }
    buf_put(&t->held, &use, sizeof use);
    buf_put_bytes(&t->held, bytes_of(name, use.name_len));
    shard_observe_changes(shard, &t->is_observing, true); /* I1 */
    /* Apply them early; at worst, a rollback makes some invalidations needless. */
    if (t->held.len > TRACKING_HELD_BYTES_MAX)
        tracking_end_attempt(shard, true);
}

void tracking_note_key(struct shard *shard, uint64_t reader, struct bytes key, uint64_t hash) {
    tracking_note_use(shard, (struct tracking_use){reader, hash, key.len, 0, true, false}, key.ptr);
}

void tracking_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash, bool is_implicit) {
    tracking_note_use(shard, (struct tracking_use){0, hash, key.len, db, false, is_implicit}, key.ptr);
}

/* ---- forgetting all keys ---- */

void tracking_free_step(struct tracking *tracking, struct budget *budget) {
    LINK_FOR_EACH_SAFE (struct tracking_dropped, dropped, &tracking->dropped, link) {
        if (tracking_table_deinit_step(&dropped->table, budget))
            return;
        link_remove(&dropped->link);
        mem_free(dropped);
    }
}

static bool tracking_run_free_task(struct shard *shard, [[maybe_unused]] struct task *task,
                                   struct budget *budget) {
    tracking_free_step(shard->tracking, budget);
    return tracking_has_garbage(shard->tracking);
}

static void tracking_drop_table(struct shard *shard) {
    struct tracking *t = shard->tracking;
    struct tracking_dropped *dropped = mem_alloc_uncounted(sizeof *dropped);
    *dropped = (struct tracking_dropped){.table = t->table};
    tracking_table_init(&t->table);
    tracking_publish(shard);
    link_push_back(&t->dropped, &dropped->link);
    if (link_is_linked(&t->free_task.link))
        return;
    t->free_task.step = tracking_run_free_task;
    task_add(shard, &t->free_task);
}

/* Sends a null invalidation to this shard's tracking clients, except those with one of `spared_modes`. */
static void tracking_invalidate_all(struct shard *shard, uint8_t spared_modes) {
    if (shard->tracking->clients == 0)
        return;
    struct push_cause cause = shard_get_cause(shard);
    LINK_FOR_EACH (struct conn, conn, &shard->conns, all_link) {
        if (!tracking_mode(conn) || (tracking_mode(conn) & spared_modes))
            continue;
        shard_conn_of(conn)->tracking->flush_position = conn->order.next;
        tracking_send(shard, conn,
                      (struct tracking_invalidation){BYTES_NONE, UINT64_MAX, conn->id == cause.conn_id});
    }
    receipt_sign(shard, receipt_issue(shard, cause));
}

static void tracking_sign_null(struct shard *shard, void *receipt) {
    if (shard->tracking->clients == 0)
        return;
    SHARD_SET_FOR_EACH (to, &shard->tracking->redirect_shards)
        receipt_note_forwarded(shard, to);
    receipt_sign(shard, receipt_retain(receipt));
}

static void tracking_release_null(struct shard *shard, void *receipt) {
    receipt_release(shard, receipt);
}

/* Makes the replies that show any key of this shard wait until all shards have sent their null invalidations. A shard's
 * part of a flush may be waiting for key locks, and a barrier follows it. */
static void tracking_await_nulls(struct shard *shard) {
    static const struct barrier_ops ops = {.on_exclusive = tracking_sign_null,
                                           .on_done = tracking_release_null};
    struct receipt *receipt = receipt_issue(shard, shard_get_cause(shard));
    if (receipt == NULL)
        return;
    receipt_note_all_keys(shard);
    barrier_broadcast(shard, &ops, receipt);
}

void tracking_note_flush(struct shard *shard, bool is_shard_only) {
    struct tracking *t = shard->tracking;
    /* Identifies this flush; the iteration is added because a full sync is no command. */
    uint64_t now = shard->engine.stats.commands + shard->iteration + 1;
    if (t->flushed_at == now)
        return;
    t->flushed_at = now; /* FLUSHALL empties one database after the other */
    bool has_broadcast = t->is_broadcasting && pubsub_count_topics(shard->server, TOPIC_PREFIXES) != 0;
    if ((t->table.keys.count || has_broadcast) && !is_shard_only)
        tracking_await_nulls(shard);
    if (t->table.keys.count && !is_shard_only)
        tracking_drop_table(shard);
    tracking_invalidate_all(shard, 0);
}

/* ---- limits ---- */

static void tracking_evict(struct shard *shard, uint64_t count) {
    struct tracking_table *known = &shard->tracking->table;
    for (uint64_t i = 0; i < count && i < TRACKING_EVICT_MAX && known->keys.count != 0; i++)
        tracking_invalidate_key(shard, tracking_table_take_any(known, rng_next(&shard->engine.rng)),
                                (struct push_cause){0});
    tracking_publish(shard);
}

static void tracking_on_table_dropped(struct shard *shard, struct message *message) {
    tracking_invalidate_all(shard, TRACKING_BROADCAST);
    mem_free(message);
}

void tracking_configure(struct shard *shard) {
    if (tracking_excess_bytes(shard) <= (uint64_t)TRACKING_BATCH_BYTES * shard->server->shard_count) {
        tracking_enforce_limit(shard);
        return;
    }
    /* Invalidating the keys one by one would only move their names into messages and output buffers. */
    tracking_drop_table(shard);
    for (unsigned to = 0; to < shard->server->shard_count; to++) {
        struct message *message = mem_alloc(sizeof *message);
        *message = (struct message){.run = tracking_on_table_dropped};
        tracking_deliver(shard, to, message);
    }
    tracking_await_nulls(shard);
}

/* Enforces a limit that is too small for tracking_shared.total_keys. It sums the exact counts, and only one
 * shard at a time evicts. */
static void tracking_enforce_small_limit(struct shard *shard, uint64_t max) {
    struct server *server = shard->server;
    uint64_t sum = 0;
    if (!sync_try_lock(&server->tracking->evict_lock))
        return; /* the next tick retries */
    for (unsigned i = 0; i < server->shard_count; i++)
        sum += atomic_load_explicit(&server->shards[i]->tracking->published_tracked, memory_order_relaxed);
    if (sum > max)
        tracking_evict(shard, sum - max);
    sync_unlock(&server->tracking->evict_lock);
}

/* The tracked keys of all shards, as far as the others have published theirs. */
static uint64_t tracking_estimate_keys(const struct shard *shard) {
    return atomic_load_explicit(&shard->server->tracking->total_keys, memory_order_relaxed) -
           shard->tracking->summed_keys + shard->tracking->table.keys.count;
}

void tracking_enforce_limit(struct shard *shard) {
    for (int i = 0; i < TRACKING_EVICT_MAX && tracking_excess_bytes(shard) != 0; i++)
        tracking_evict(shard, 1);
    uint64_t max = (uint64_t)config_clients(shard->engine.config)->tracking_table_max_keys;
    uint64_t share = max / shard->server->shard_count;
    uint64_t own = shard->tracking->table.keys.count;
    if (LIKELY(max == 0 || own <= share))
        return;
    if (share < TRACKING_SHARE_MIN) {
        tracking_enforce_small_limit(shard, max);
        return;
    }
    uint64_t total = tracking_estimate_keys(shard);
    if (total > max)
        tracking_evict(shard, MIN_OF(own - share, total - max));
}

bool tracking_is_over_limit(const struct shard *shard) {
    uint64_t own = shard->tracking->table.keys.count;
    if (LIKELY(own == 0))
        return false;
    uint64_t max = (uint64_t)config_clients(shard->engine.config)->tracking_table_max_keys;
    uint64_t share = max / shard->server->shard_count;
    return tracking_excess_bytes(shard) != 0 ||
           (max != 0 && own > share && (share < TRACKING_SHARE_MIN || tracking_estimate_keys(shard) > max));
}

/* ---- blocked reads, and turning tracking on and off ---- */

static void tracking_invalidate_request(struct shard *shard, const struct request *r) {
    struct key_list list = {0};
    struct buf keys = {0};
    struct resp_out out;
    key_list_add_command(&list, shard->server, r->command, r->argc, r->argv, r->db);
    resp_out_init(&out, &keys, 3);
    resp_array(&out, list.count);
    for (unsigned i = 0; i < list.count; i++)
        resp_bulk(&out, list.items[i].name);
    tracking_send(shard, r->to.conn, (struct tracking_invalidation){buf_bytes(&keys), UINT64_MAX, true});
    buf_deinit(&keys);
    key_list_deinit(&list);
}

void tracking_note_served(struct shard *shard, const struct request *r, bool is_remote) {
    const struct tracking_client *client = shard_conn_of(r->to.conn)->tracking;
    if (client == NULL || !tracking_is_read(r->command))
        return;
    if (is_remote && r->to.position < client->flush_position)
        tracking_send(shard, r->to.conn,
                      (struct tracking_invalidation){BYTES_NONE, UINT64_MAX, true}); /* I4 */
    else if (r->to.position < client->eviction_position)
        tracking_invalidate_request(shard, r); /* I5 */
}

void tracking_start(struct conn *conn, struct tracking_client options) {
    struct shard *shard = conn->host->ctx;
    struct shard_conn *state = shard_conn_of(conn);
    if (state->tracking == NULL) {
        state->tracking = mem_zalloc(sizeof *state->tracking);
        shard->tracking->clients++;
        atomic_store(&shard->server->tracking->has_clients, true);
    }
    if (options.redirect != 0) {
        shard_set_add(&shard->tracking->redirect_shards, options.redirect_shard);
        atomic_store_explicit(&shard->server->tracking->has_redirects, true, memory_order_relaxed);
    }
    options.late = state->tracking->late;
    options.reads_until = conn->order.next; /* this command may be part of an EXEC that reads */
    options.read_bits = UINT64_MAX;
    *state->tracking = options;
    state->can_receive_pushes = true;
}

void tracking_stop(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    struct shard_conn *state = shard_conn_of(conn);
    if (state->tracking == NULL)
        return;
    mem_free(state->tracking);
    state->tracking = NULL;
    state->can_receive_pushes = conn_is_subscribed(conn);
    pubsub_unsubscribe_kind(shard, conn, TOPIC_PREFIXES);
    if (--shard->tracking->clients == 0)
        shard->tracking->redirect_shards = (struct shard_set){};
}
