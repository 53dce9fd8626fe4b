/* repl_sender.c: collects a replica's stream connections, and writes to them from whichever thread holds the baton.
 *
 * The problem. If all writes reached a replica through shard 0, that one thread would limit the whole server. And a
 * reply would either wait for the next round, or leave before its write was on the way to the replica. So each shard
 * sends its own log on a connection of its own, before it sends its replies.
 *
 * The replica opens these connections like any client, so they arrive on arbitrary shards. A token in their first
 * command names the link that they belong to. Example, for a primary with two shards and a link on shard 1:
 *
 *   link        REPLCONF capa shard-streams-4    shard 1 creates the set of senders, and replies with the token
 *   stream 0    REPLCONF STREAM token INDEX 0    the socket stops being a client's, and moves to shard 1
 *   stream 1    REPLCONF STREAM token INDEX 1    so does this one
 *   link        REPLCONF SHARD-STREAMS use       the replica confirms them (enum repl_streams_use)
 *   link        PSYNC                            the set moves to shard 0, with the session
 *
 *   the link's shard --PSYNC--> shard 0 --marker of round 7--> sender i on shard i --close--> shard 0 frees the set
 *
 * The senders now carry round 8 and all later ones. What the replica lacks before that comes first: missed writes as
 * standard stream on the link, and a snapshot on the link or in blocks (the initial transfer). After a partial resync,
 * the marker waits until the link has nearly caught up. A send never blocks. What a full socket does not take stays in
 * the sender, and writes are paused for a short time if that grows large (repl_replica.h, "pacing").
 *
 * A sender's output is kept like a connection's. New frames go to the buffer `out`, which is reused if the socket takes
 * all of it. Otherwise it becomes a block of the queue `waiting`, so the output of a slow replica is never moved. Large
 * values are only referenced, and each is released as soon as it is sent.
 *
 *   I1  Until the senders are started, one shard owns all of them. From the marker until its close message returns,
 *       each sender belongs to its shard, which may also read the constant fields of the set and use its atomics.
 *   I2  Shard 0 sends both the marker and the close messages, so they arrive in that order.
 *   I3  `unsent_bytes` is the sum of all `reported_bytes`. It changes only while a socket is full or records are held.
 *   I4  A sender that has a socket counts towards maxclients.
 *   I5  A snapshot's blocks precede the sender's records, so a replica that has no room for records still gets the
 *       whole snapshot. Until they are sent, the sender's output has nothing else.
 *   I6  The pieces of a block follow each other, so a replica can decode a stream as it arrives.
 *   I7  A sender's element of `positions` has one writer, which stores it after the send and before COMMIT_STREAMS
 *       rises. It includes what a full or broken socket has not taken, so that nothing survives without that.
 *
 * The primary holds new writes twice until the replica has loaded its snapshot: in the backlog, and in the senders.
 *
 * While one shard runs a long command, the other shards' writes are still sent and answered, but no round ends, so WAIT
 * waits. An established stream takes the place of an ordinary client, even if the replica is in priority-subnets.
 *
 * The records that are held behind a snapshot count against the replica's output limit, and its blocks do not.
 * Heartbeats keep a firewall from forgetting an idle stream, so shard 0 sends them on those that still wait for
 * their full sync.
 *
 * The streams start at a marker, so the shard counts of successive primaries do not matter. With an offset for each
 * stream, a partial resync would need equal counts. Nor can the streams carry the AOF's effects, which replace a small
 * cross-shard command by its result. */
#include "shards/replication/primary/repl_sender.h"

#include "cluster/replication/repl_handshake.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/replication.h"
#include "net/conn_user.h"
#include "shards/replication/history/repl_counters.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_sender_internal.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/runtime/delivery.h"
#include "shards/storage/persistence/snapshot.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    SENDER_KEEP_BYTES = 256 << 10,
    SENDER_BLOCK_BYTES = 64 << 10, /* `out` joins a queue that is not empty when it has this size */
    LONG_TEXT_BYTES = 128 << 10,
    SEND_PIECES_MAX = 128,
    ID_DIGITS = 16,
    SHARD_DIGITS = 4,
};

/* ---- connecting ---- */

/* A stream's connection, on its way to the shard of its link. */
struct arrival {
    struct message message;
    struct shard *shard;
    struct io_sender *socket;
    char token[REPL_TOKEN_SIZE];
    unsigned home;
    uint64_t conn_id;
    uint32_t user_id;
    int64_t index;
};

static void offer(struct exec *x, struct repl_link *link) {
    const struct shard *shard = x->host;
    unsigned count = shard->server->shard_count;
    char secret[RUN_ID_CHARS + 1] = "";
    repl_sender__free(link->senders);
    link->senders = NULL;
    if (!config_replication(x->engine->config)->repl_shard_streams || link_is_linked(&link->link)) {
        resp_ok(x->out);
        return;
    }
    struct repl_senders *set = link->senders =
        mem_zalloc_aligned(sizeof *set + count * sizeof set->senders[0], CACHE_LINE_BYTES);
    server_make_id(secret);
    set->server = shard->server;
    set->user_id = conn_user_get_id(link->conn);
    set->count = count;
    set->first_offset = -1;
    snprintf(set->token, sizeof set->token, "%0*x%0*" PRIx64 "%s", SHARD_DIGITS, shard->index, ID_DIGITS,
             link->conn->id, secret);
    char text[2 * REPL_TOKEN_SIZE];
    int length = snprintf(text, sizeof text, "OK shard-streams %u %s", count, set->token);
    resp_simple(x->out, bytes_of(text, (size_t)length));
}

static void grant_deps(struct exec *x, const struct repl_link *link) {
    if (link->senders != NULL)
        link->senders->has_deps = true;
    resp_ok(x->out);
}

static void confirm(struct exec *x, struct repl_link *link) {
    struct repl_senders *set = link->senders;
    int64_t use = REPL_STREAMS_UNUSED;
    (void)num_parse_range(x->argv[2], REPL_STREAMS_STORE_BLOCKS, REPL_STREAMS_DECODE_BLOCKS, &use);
    if (use != REPL_STREAMS_UNUSED && (set == NULL || set->open_count != set->count)) {
        resp_errorf(x->out, "ERR not all shard streams are connected");
        return;
    }
    if (set != NULL)
        set->use = (enum repl_streams_use)use;
    resp_ok(x->out);
}

static bool send_line(struct io_sender *socket, struct bytes line) {
    size_t sent;
    return io_sender_send(socket, line, &sent) == ERR_OK && sent == line.len && io_sender_is_flushed(socket);
}

static void on_arrival(struct shard *shard, struct message *message) {
    struct arrival *arrival = CONTAINER_OF(message, struct arrival, message);
    const struct conn *conn = shard_find_conn(shard, arrival->conn_id);
    const struct repl_link *link = conn != NULL ? shard_conn_of(conn)->repl_link : NULL;
    struct repl_senders *set = link != NULL ? link->senders : NULL;
    bool is_wanted = set != NULL && bytes_equal_secret(bytes_cstr(set->token), bytes_cstr(arrival->token)) &&
                     arrival->user_id == set->user_id && arrival->index >= 0 && arrival->index < set->count &&
                     set->senders[arrival->index].socket == NULL;
    struct bytes reply =
        is_wanted ? BYTES_LIT("+OK\r\n") : BYTES_LIT("-ERR no link waits for this stream\r\n");
    if (send_line(arrival->socket, reply) && is_wanted) {
        set->senders[arrival->index] = (struct repl_sender){
            .set = set,
            .socket = arrival->socket,
            .frames.id = repl_frames_id(bytes_cstr(set->token), (unsigned)arrival->index)};
        set->open_count++;
        atomic_fetch_add(&set->server->conn_count, 1); /* I4; it was admitted as a client */
    } else {
        io_sender_close(arrival->socket);
    }
    mem_free(arrival);
}

static void on_socket(void *ctx, struct io_sender *socket) {
    struct arrival *arrival = ctx;
    arrival->socket = socket;
    if (socket != NULL && !atomic_load(&arrival->shard->server->is_stopping)) {
        shard_send(arrival->shard, arrival->home, &arrival->message);
        return;
    }
    if (socket != NULL)
        io_sender_close(socket);
    mem_free(arrival);
}

/* REPLCONF STREAM token INDEX index */
static void join(struct exec *x, const struct repl_link *link) {
    struct shard *shard = x->host;
    struct arrival arrival = {.message = {.run = on_arrival, .run_while_busy = shard_run_while_busy},
                              .shard = shard,
                              .user_id = conn_user_get_id(x->conn)};
    if (x->argv[2].len < sizeof arrival.token)
        memcpy(arrival.token, x->argv[2].ptr, x->argv[2].len);
    if (sscanf(arrival.token, "%4x%16" SCNx64, &arrival.home, &arrival.conn_id) != 2 ||
        arrival.home >= shard->server->shard_count || !num_parse_int(x->argv[4], &arrival.index) ||
        x->is_nested || link_is_linked(&link->link)) {
        resp_errorf(x->out, "ERR no link waits for this stream");
        return;
    }
    struct arrival *copy = mem_alloc(sizeof *copy);
    *copy = arrival;
    resp_ok(x->out); /* discarded */
    conn_hand_over(x->conn, on_socket, copy);
}

bool repl_sender_command(struct exec *x, struct repl_link *link) {
    if (x->argc == 3 && bytes_is_word(x->argv[1], "capa") &&
        bytes_is_word(x->argv[2], REPL_STREAMS_CAPABILITY))
        offer(x, link);
    else if (x->argc == 3 && bytes_is_word(x->argv[1], "capa") &&
             bytes_is_word(x->argv[2], REPL_DEPS_CAPABILITY))
        grant_deps(x, link);
    else if (x->argc == 3 && bytes_is_word(x->argv[1], "shard-streams"))
        confirm(x, link);
    else if (x->argc == 5 && bytes_is_word(x->argv[1], "stream") && bytes_is_word(x->argv[3], "index"))
        join(x, link);
    else
        return false;
    return true;
}

static void close_socket(struct repl_sender *sender) {
    if (sender->socket != NULL) {
        io_sender_close(sender->socket);
        atomic_fetch_sub(&sender->set->server->conn_count, 1); /* I4 */
    }
    sender->socket = NULL;
    buf_deinit(&sender->out);
    buf_deinit(&sender->held);
    out_queue_deinit(&sender->waiting);
    sender->phase = SENDER_RECORDS;
}

void repl_sender__free(struct repl_senders *senders) {
    for (unsigned i = 0; senders != NULL && i < senders->count; i++)
        close_socket(&senders->senders[i]);
    mem_free(senders);
}

struct repl_senders *repl_sender_take(struct repl_link *link) {
    struct repl_senders *set = link->senders;
    link->senders = NULL;
    if (set != NULL && set->use != REPL_STREAMS_UNUSED && link->peer.level == REPL_LEVEL_BASALT &&
        link->peer.has_psync2 && !link->peer.is_rdb_only && link->peer.filter == REPL_FILTER_NONE)
        return set;
    repl_sender__free(set);
    return NULL;
}

/* ---- every shard: sending ---- */

void repl_sender__adopt(struct shard *shard, struct repl_senders *senders) {
    struct repl_sender *sender = &senders->senders[shard->index];
    sender->phase = senders->first_phase;
    repl_deps_writer_init(&sender->deps, senders->count);
    link_push_back(&shard->as_primary->senders, &sender->link);
}

/* Closes the sender's socket and makes shard 0 drop the replica. `reason` is a string constant. */
static void fail_sender(struct shard *shard, struct repl_sender *sender, const char *reason) {
    close_socket(sender);
    atomic_store(&sender->set->fault, reason);
    repl_wake_shard(shard, 0);
}

/* The bytes that the sender has yet to hand to its socket, apart from `held`. */
static size_t output_bytes(const struct repl_sender *sender) {
    return sender->waiting.bytes + buf_size(&sender->out);
}

static bool is_sent(const struct repl_sender *sender) {
    return sender->socket == NULL || (output_bytes(sender) == 0 && io_sender_is_flushed(sender->socket));
}

/* I3. Shard 0 is woken when writes must begin or cease to wait. */
static void report_sender_progress(struct shard *shard, struct repl_sender *sender, size_t sent) {
    size_t unsent = sender->phase == SENDER_RECORDS ? output_bytes(sender) : buf_size(&sender->held);
    size_t change = unsent - sender->reported_bytes; /* may wrap */
    if (sender->reported_bytes != 0 && sent != 0)
        atomic_fetch_add_explicit(&sender->set->drained_bytes, sent, memory_order_relaxed);
    sender->reported_bytes = unsent;
    if (LIKELY(change == 0))
        return;
    size_t before = atomic_fetch_add_explicit(&sender->set->unsent_bytes, change, memory_order_relaxed);
    if ((before > REPL_OWED_BYTES) != (before + change > REPL_OWED_BYTES))
        repl_wake_shard(shard, 0);
}

/* Sends blocks until the queue is empty or the socket is full. Adds to *sent. */
static enum err send_waiting(struct repl_sender *sender, size_t *sent) {
    while (sender->waiting.count != 0) {
        struct iovec pieces[SEND_PIECES_MAX];
        size_t count = COUNT_OF(pieces), taken;
        size_t offered = out_queue_peek(&sender->waiting, pieces, &count, INT32_MAX);
        enum err e = io_sender_send_pieces(sender->socket, pieces, count, &taken);
        out_queue_consume(&sender->waiting, taken);
        *sent += taken;
        if (e != ERR_OK || taken != offered)
            return e;
    }
    return ERR_OK;
}

/* Sends `out`, which has no references, while the queue is empty. Adds to *sent. */
static enum err send_out(struct repl_sender *sender, size_t *sent) {
    size_t taken;
    enum err e = io_sender_send(sender->socket, buf_bytes(&sender->out), &taken);
    *sent += taken;
    if (taken == sender->out.len) {
        buf_clear(&sender->out, MAX_OF(SENDER_KEEP_BYTES, 2 * taken));
    } else {
        out_queue_push(&sender->waiting, &sender->out);
        out_queue_consume(&sender->waiting, taken);
    }
    return e;
}

/* Writes as much of the output as the socket takes. The sender must have a socket. */
static void send_some(struct shard *shard, struct repl_sender *sender) {
    dcheck(sender->set->first_round == 0 || sender == &sender->set->senders[shard->index]); /* I1 */
    bool was_empty = output_bytes(sender) == 0;
    size_t sent = 0;
    if (sender->out.refs != NULL || (sender->waiting.count != 0 && sender->out.len >= SENDER_BLOCK_BYTES))
        out_queue_push(&sender->waiting, &sender->out);
    enum err e = send_waiting(sender, &sent);
    if (e == ERR_OK && sender->waiting.count == 0)
        e = send_out(sender, &sent);
    if (e != ERR_OK)
        fail_sender(shard, sender, "the connection of one of its shard streams was lost");
    if (sender->phase != SENDER_RECORDS && (sent != 0 || was_empty))
        sender->stalled_ms = 0;
    report_sender_progress(shard, sender, sent);
}

/* A long text goes to the socket without a copy, as far as the socket takes it. A failure shows in the next send. */
static void put_long_text(struct shard *shard, struct repl_sender *sender, struct buf_span records,
                          struct bytes deps) {
    size_t sent = 0;
    repl_frames_put_head(&sender->frames, records, deps, &sender->out);
    send_some(shard, sender);
    if (sender->socket == NULL)
        return;
    if (output_bytes(sender) == 0 && io_sender_send(sender->socket, records.text, &sent) != ERR_OK)
        sent = 0;
    buf_put(&sender->out, records.text.ptr + sent, records.text.len - sent);
}

/* Returns the dependencies of a frame of round `number` that is made now. */
static struct bytes find_deps(const struct shard *shard, struct repl_sender *sender, uint64_t number,
                              char room[static REPL_DEPS_BYTES_MAX]) {
    const struct repl_senders *set = sender->set;
    uint64_t positions[SHARDS_MAX];
    if (!set->has_deps)
        return BYTES_NONE;
    for (unsigned i = 0, count = set->count; i < count; i++)
        positions[i] = atomic_load_explicit(&set->positions[i], memory_order_acquire);
    positions[shard->index] = 0;
    return repl_deps_encode(&sender->deps, number, positions, room);
}

/* I7 */
static void publish_position(const struct shard *shard, struct repl_sender *sender) {
    if (sender->position == sender->published_position)
        return;
    sender->published_position = sender->position;
    atomic_store_explicit(&sender->set->positions[shard->index], sender->position, memory_order_release);
}

void repl_sender_put(struct shard *shard, uint64_t number, struct buf_span records) {
    char room[REPL_DEPS_BYTES_MAX];
    LINK_FOR_EACH (struct repl_sender, sender, &shard->as_primary->senders, link) {
        if (number <= sender->set->first_round)
            continue;
        sender->position += records.text.len; /* I7 */
        if (sender->socket == NULL)
            continue;
        struct bytes deps = find_deps(shard, sender, number, room);
        if (sender->phase == SENDER_RECORDS && records.text.len >= LONG_TEXT_BYTES)
            put_long_text(shard, sender, records, deps);
        else
            repl_frames_put(&sender->frames, records, deps,
                            sender->phase == SENDER_RECORDS ? &sender->out : &sender->held);
    }
}

bool repl_sender__send(struct shard *shard) {
    bool is_all_sent = link_is_empty(&shard->as_primary->blocks);
    LINK_FOR_EACH (struct repl_sender, sender, &shard->as_primary->senders, link) {
        if (!is_sent(sender))
            send_some(shard, sender);
        publish_position(shard, sender);
        is_all_sent &= is_sent(sender) && sender->phase != SENDER_ENDING;
    }
    return is_all_sent;
}

/* ---- every shard: the initial transfer ---- */

enum { PIECE_BYTES = 4 * REPL_BLOCK_BYTES_MAX };

struct block_write {
    struct link link;
    struct io_file_op *op;
    uint64_t block_end;
};

void repl_sender__add_block(struct shard *shard, struct snapshot *snapshot, struct io_file_op *op,
                            uint64_t block_end) {
    struct block_write *write = mem_alloc(sizeof *write);
    *write = (struct block_write){.op = op, .block_end = block_end};
    shard->as_primary->snapshot = snapshot;
    link_push_back(&shard->as_primary->blocks, &write->link);
    repl_wake(shard);
}

void repl_sender__end_blocks(struct shard *shard) {
    shard->as_primary->block_offset = 0;
    LINK_FOR_EACH (struct repl_sender, sender, &shard->as_primary->senders, link) {
        if (sender->phase == SENDER_BLOCKS)
            sender->phase = SENDER_ENDING;
    }
    repl_wake(shard);
}

/* I6. NULL if the next write has not been made yet, or a sender has no room for it. */
static struct block_write *find_write(struct shard *shard, bool has_failed) {
    struct repl_primary_shard *local = shard->as_primary;
    LINK_FOR_EACH (struct repl_sender, sender, &shard->as_primary->senders, link) {
        if (sender->phase == SENDER_BLOCKS && output_bytes(sender) != 0 && !has_failed)
            return NULL;
    }
    LINK_FOR_EACH (struct block_write, write, &local->blocks, link) {
        if (has_failed || local->block_offset == 0 || local->block_offset == write->op->offset)
            return write;
    }
    return NULL;
}

/* Removes a piece from the start of the write, so that a large element is not copied whole to each sender. */
static void put_write(struct shard *shard, const struct block_write *write) {
    struct io_file_op *op = write->op;
    struct bytes piece = bytes_of(op->data.ptr, MIN_OF(op->data.len, PIECE_BYTES));
    LINK_FOR_EACH (struct repl_sender, sender, &shard->as_primary->senders, link) {
        if (sender->phase != SENDER_BLOCKS)
            continue;
        repl_frames_put_blocks(&sender->frames, op->offset, write->block_end, piece, &sender->out);
        send_some(shard, sender);
    }
    op->offset += piece.len;
    op->data = bytes_of(piece.ptr + piece.len, op->data.len - piece.len);
    shard->as_primary->block_offset = op->offset == write->block_end ? 0 : op->offset;
}

/* Sends blocks of the running snapshot, at the pace of the slowest sender. On the shard's own thread. */
static void send_blocks(struct shard *shard) {
    bool has_failed = atomic_load(&shard->as_primary->snapshot->fault) != ERR_OK;
    for (struct block_write *write; (write = find_write(shard, has_failed)) != NULL;) {
        struct io_file_op *op = write->op;
        if (!has_failed)
            put_write(shard, write);
        if (!has_failed && op->data.len != 0)
            continue;
        link_remove(&write->link);
        mem_free(write);
        op->on_done(op, ERR_OK, 0);
        repl_wake(shard);
    }
}

static void release_records(struct shard *shard, struct repl_sender *sender) {
    if (sender->phase != SENDER_ENDING) /* I5 */
        return;
    buf_deinit(&sender->out);
    sender->out = sender->held;
    buf_init(&sender->held);
    sender->phase = SENDER_RECORDS;
    repl_wake(shard);
}

/* Sends output that precedes the sender's records, and then releases those. On the shard's own thread. */
static void run_transfer(struct shard *shard, struct repl_sender *sender) {
    int64_t now_ms = repl_now_ms(shard);
    send_some(shard, sender);
    if (output_bytes(sender) == 0)
        release_records(shard, sender);
    else if (sender->stalled_ms == 0)
        sender->stalled_ms = now_ms;
    else if ((now_ms - sender->stalled_ms) / MS_PER_S >
             config_replication(shard->engine.config)->repl_timeout)
        fail_sender(shard, sender, "it has not read its snapshot within repl-timeout");
}

/* ---- every shard: closing and heartbeats ---- */

static void on_sender_closed(struct shard *shard, struct message *message) {
    struct repl_senders *set = CONTAINER_OF(message, struct repl_sender, message)->set;
    if (--set->open_count != 0)
        return;
    mem_free(set);
    shard->server->repl.primary->sender_count--;
    repl_wake(shard);
}

static void on_close(struct shard *shard, struct message *message) {
    struct repl_sender *sender = CONTAINER_OF(message, struct repl_sender, message);
    dcheck(link_is_linked(&sender->link)); /* I2 */
    close_socket(sender);
    sender->is_closed = true;
    repl_wake(shard);
}

static int64_t heartbeat_due_ms(const struct shard *shard) {
    int64_t period_ms =
        (int64_t)config_replication(shard->engine.config)->repl_ping_replica_period * MS_PER_S;
    return MAX_OF(shard->as_primary->last_heartbeat_ms + period_ms - io_now_ns(shard->io) / NS_PER_MS,
                  DUE_NOW);
}

static void send_heartbeat(struct shard *shard, struct repl_sender *sender) {
    if (sender->socket == NULL || output_bytes(sender) != 0)
        return;
    buf_put_char(&sender->out, REPL_FRAMES_HEARTBEAT);
    send_some(shard, sender);
}

void repl_sender_tick(struct shard *shard) {
    bool is_due = heartbeat_due_ms(shard) == DUE_NOW;
    if (is_due)
        shard->as_primary->last_heartbeat_ms = io_now_ns(shard->io) / NS_PER_MS;
    LINK_FOR_EACH (struct repl_sender, sender, &shard->as_primary->senders, link) {
        if (is_due)
            send_heartbeat(shard, sender);
        buf_trim(&sender->out);
    }
    if (!is_due || shard->index != 0)
        return;
    REPL_EACH_SESSION(session, shard->server->repl.primary) { /* I1; a full sync may wait long for its turn */
        for (unsigned i = 0; repl_sender__is_waiting(session) && i < session->senders->count; i++)
            send_heartbeat(shard, &session->senders->senders[i]);
    }
}

void repl_sender_run(struct shard *shard) {
    LINK_FOR_EACH_SAFE (struct repl_sender, sender, &shard->as_primary->senders, link) {
        if (UNLIKELY(sender->phase != SENDER_RECORDS))
            run_transfer(shard, sender);
        if (LIKELY(!sender->is_closed))
            continue;
        link_remove(&sender->link);
        repl_deps_writer_deinit(&sender->deps);
        sender->message.run = on_sender_closed;
        shard_send(shard, 0, &sender->message);
    }
    if (UNLIKELY(!link_is_empty(&shard->as_primary->blocks)))
        send_blocks(shard);
}

int64_t repl_sender_due_ms(const struct shard *shard) {
    LINK_FOR_EACH (const struct repl_sender, sender, &shard->as_primary->senders, link)
        if (sender->phase != SENDER_RECORDS) /* an initial transfer can time out */
            return DUE_NOW;
    return link_is_empty(&shard->as_primary->senders) ? DUE_NEVER : heartbeat_due_ms(shard);
}

/* ---- shard 0 ---- */

bool repl_sender__is_waiting(const struct repl_session *session) {
    return session->senders != NULL && session->senders->first_round == 0;
}

bool repl_sender__can_start(const struct shard *shard, struct repl_session *session) {
    const struct repl_backlog *backlog = &shard->server->repl.history->backlog;
    return repl_sender__is_waiting(session) && session->replica.state == REPL_STATE_ONLINE &&
           repl_replica_lag_bytes(&session->replica, backlog, repl_now_ms(shard)) <= REPL_PIECE_BYTES;
}

bool repl_sender__carries(const struct repl_session *session, uint64_t number) {
    return session->senders != NULL && session->senders->first_round != 0 &&
           number > session->senders->first_round;
}

bool repl_sender__have_taken_over(const struct repl_session *session) {
    const struct repl_senders *set = session->senders;
    return set != NULL && set->first_offset >= 0 && session->replica.sent_offset >= set->first_offset;
}

void repl_sender_describe(struct shard *shard, uint64_t number, int64_t start,
                          const struct repl_descriptor *descriptor) {
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        if (!repl_sender__carries(session, number) || !repl_replica_needs_stream(&session->replica))
            continue;
        repl_replica_add_descriptor(&session->replica, start, descriptor);
        server_counters(shard->server)[COUNTER_repl_output_bytes] += descriptor->value_bytes;
        for (unsigned i = 0; i < descriptor->count; i++)
            server_counters(shard->server)[COUNTER_repl_output_bytes] += descriptor->parts[i].bytes;
    }
}

/* A relay's senders mix the records of several shards, so what they hold beyond the last descriptor is of no use. */
void repl_sender__announce(struct shard *shard, uint64_t number) {
    struct repl_history *history = shard->server->repl.history;
    REPL_EACH_SESSION(session, shard->server->repl.primary) {
        if (session->senders == NULL || session->senders->first_round != number || history->is_following ||
            !repl_replica_needs_stream(&session->replica))
            continue;
        session->senders->first_offset = session->replica.missed_end = history->backlog.end;
        struct repl_descriptor empty = {.extent = {0, REPL_DB_UNKNOWN, REPL_DB_UNKNOWN}};
        repl_replica_add_descriptor(&session->replica, history->backlog.end, &empty);
    }
}

size_t repl_sender_unsent_bytes(const struct repl_session *session) {
    return session->senders ? atomic_load_explicit(&session->senders->unsent_bytes, memory_order_relaxed) : 0;
}

void repl_sender_pace(struct shard *shard) {
    struct repl_primary *primary = shard->server->repl.primary;
    bool must_wait = false;
    REPL_EACH_SESSION(session, primary) {
        if (session->senders == NULL || shard->server->repl.history->is_following)
            continue;
        uint64_t drained = atomic_load_explicit(&session->senders->drained_bytes, memory_order_relaxed) +
                           session->replica.resent_bytes;
        if (drained != session->replica.senders_drained_bytes)
            gate_cause_note_progress(shard->server, GATE_CAUSE_REPLICA);
        must_wait |= repl_replica_note_senders(&session->replica, repl_sender_unsent_bytes(session), drained,
                                               repl_now_ms(shard));
    }
    if (must_wait != primary->is_pacing)
        gate_cause_set(shard->server, GATE_CAUSE_REPLICA, must_wait);
    primary->is_pacing = must_wait;
}

void repl_sender__stop(struct shard *shard, struct repl_session *session) {
    struct repl_senders *set = session->senders;
    struct message *messages[SHARDS_MAX];
    session->senders = NULL;
    if (set == NULL || set->first_round == 0) {
        repl_sender__free(set);
        return;
    }
    for (unsigned i = 0; i < set->count; i++) {
        messages[i] = &set->senders[i].message;
        messages[i]->run = on_close;
    }
    delivery_broadcast(shard, messages); /* I2 */
}
