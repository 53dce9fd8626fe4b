/* shard.c: key ownership, the clock and inbox processing. */
#include "shards/runtime/shard.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/process.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/runtime/yield.h"

static const int64_t SHARD_CLOCK_STEP_US = US_PER_S;

struct conn *shard_find_any_conn(const struct shard *shard, uint64_t id) {
    struct hashtable_node *node = hashtable_find(&shard->conns_by_id, id);
    return node ? &CONTAINER_OF(node, struct shard_conn, id_node)->conn : NULL;
}

struct conn *shard_find_conn(const struct shard *shard, uint64_t id) {
    struct conn *conn = shard_find_any_conn(shard, id);
    return conn != NULL && !conn->close_asap ? conn : NULL;
}

void shard_set_clock(struct shard *shard, int64_t wall_us) {
    int64_t back_us = shard->engine.now_us - wall_us;
    if (back_us <= 0 || back_us >= SHARD_CLOCK_STEP_US)
        engine_set_clock(&shard->engine, wall_us);
}

void shard_update_clock(struct shard *shard) {
    shard_set_clock(shard, io_fresh_wall_us(shard->io));
}

void shard_send(struct shard *from, unsigned to, struct message *message) {
    delivery_send(from, to, message);
}

bool shard_run_while_busy(struct shard *shard, struct message *message, const struct message_busy *busy) {
    (void)busy;
    message->run(shard, message);
    return true;
}

/* A message's commands are timed from shard->ticks. A batch leaves that up to date, and a reply does not need it, so a
 * series of batches takes one reading. */
static void shard_run_messages(struct shard *shard, struct message *message) {
    struct message *outer = shard->taken; /* nested call from a global transaction */
    struct running_message outer_running = shard->running;
    for (bool has_ticks = false; message != NULL; message = shard->taken) {
        shard->taken = message->next;
        shard->running = (struct running_message){message, message->run};
        message->run_while_busy = NULL;
        shard->engine.counters[COUNTER_messages]++;
        if (!has_ticks && !message->is_reply)
            shard->ticks = cycles_now();
        has_ticks = message->run == shard->outbox.run_batch;
        message->run(shard, message);
        YIELD_POINT();
    }
    shard->taken = outer;
    shard->running = outer_running;
}

/* Reads the wall clock again before messages run. A message can be newer than the last poll, by however long this
 * thread was busy or without a CPU. Its command must not run at a time before the client sent it: a lock would expire
 * early, or an expired key be returned. */
static void shard_catch_up_clock(struct shard *shard) {
    int64_t wall_us = io_fresh_wall_us(shard->io);
    if ((uint64_t)(wall_us - shard->engine.now_ms * US_PER_MS) >= US_PER_MS)
        shard_set_clock(shard, wall_us);
}

bool shard_run_inbox(struct shard *shard) {
    shard_assert_baton(shard);
    bool has_run = false;
    do {
        struct message *oldest = sequencer_take(&shard->sequencer);
        if (!oldest)
            return has_run;
        has_run = true;
        shard_catch_up_clock(shard);
        shard_run_messages(shard, oldest);
    } while (UNLIKELY(shard->sequencer.requeued != NULL));
    return true;
}

uint64_t shard_next_txn_id(struct shard *shard) {
    return (++shard->txn_count << TXN_ID_SHARD_BITS) | shard->index;
}

unsigned shard_of_slot(const struct server *server, unsigned slot) {
    return placement_slot_owner(&server->placement, slot);
}

unsigned shard_of_key(const struct server *server, struct bytes key) {
    return placement_owner(&server->placement, key);
}

void shard_observe_changes(struct shard *shard, bool *is_registered, bool is_wanted) {
    if (*is_registered == is_wanted)
        return;
    *is_registered = is_wanted;
    shard->change_observers += is_wanted ? 1 : -1;
    shard->engine.ops.on_changed = shard->change_observers != 0 ? shard->server->hooks->on_key_changed : NULL;
}

void shard_run_loop_once(struct shard *shard, bool may_sleep) {
    shard->server->hooks->run_loop_once(shard, may_sleep);
}

struct push_cause shard_get_cause(const struct shard *shard) {
    const struct request *r = shard->run->request;
    /* The connections of a replica's shard streams share one ID, so their positions identify nothing. */
    if (shard->run->cause.conn_id != 0 || r == NULL || r->to.conn == NULL || (r->flags & REQUEST_IS_STREAMED))
        return shard->run->cause;
    return shard_cause_of(&r->to);
}

/* Stops the pushes to a connection that is over its hard output limit. Only the next flush closes the connection, and
 * one script or transaction can cause any number of messages before that. */
ATTR_COLD static void shard_limit_pushes(const struct shard *shard, struct conn *conn, size_t unsent_bytes) {
    uint64_t hard_bytes =
        config_clients(shard->engine.config)->client_output_buffer_limit.of[conn->client_class].hard_bytes;
    if (hard_bytes != 0 && unsent_bytes >= hard_bytes && unsent_bytes > BLOB_SHARE_MIN_BYTES)
        conn->close_after_reply = true;
}

bool shard_push(const struct shard *shard, struct conn *conn, struct buf_span message) {
    size_t unsent_bytes = conn_queued_bytes(conn);
    if (UNLIKELY(unsent_bytes > shard->host.output_check_bytes))
        shard_limit_pushes(shard, conn, unsent_bytes);
    struct push_cause cause = shard_get_cause(shard);
    if (cause.conn_id == conn->id)
        conn_push_after(conn, cause.position, message);
    else
        conn_push_span(conn, message);
    return cause.conn_id == conn->id;
}

void shard_push_ahead(const struct shard *shard, struct conn *conn, struct buf_span message) {
    dcheck(!conn->order.is_holding);
    size_t unsent_bytes = conn_queued_bytes(conn);
    if (UNLIKELY(unsent_bytes > shard->host.output_check_bytes))
        shard_limit_pushes(shard, conn, unsent_bytes);
    if (conn_is_closing(conn))
        return;
    buf_put_span(&conn->out, message);
    conn_schedule_flush(conn);
}

struct blob *shard_find_arg_blob(void *ctx, struct bytes arg) {
    const struct shard *shard = ctx;
    return blob_list_find(shard->run->arg_blobs, arg.ptr);
}

struct conn *shard_new_primary_conn(struct shard *shard, struct conn_host *host, uint64_t id) {
    *host = (struct conn_host){.ctx = shard,
                               .extra_bytes = SHARD_CONN_EXTRA_BYTES,
                               .get_features = shard->host.get_features,
                               .query_max_bytes = SIZE_MAX,
                               .now_ms = shard->host.now_ms};
    link_init_head(&host->with_output);
    struct conn *conn = conn_new(host, id);
    shard_conn_init(conn);
    conn->is_primary = conn->is_authenticated = true;
    return conn;
}

int shard_hz(const struct shard *shard) {
    return config_process(shard->engine.config)->hz > 0 ? config_process(shard->engine.config)->hz : 10;
}

uint64_t shard_activity(const struct shard *shard) {
    return shard->iteration + shard->host.reads + shard->engine.counters[COUNTER_messages] +
           shard->engine.stats.commands;
}
