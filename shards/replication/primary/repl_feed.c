/* repl_feed.c: collects a replica's stream connections, and writes to them from whichever thread holds the baton.
 *
 *   I1  until the feeds are started, one shard owns all of them. From the marker until its close message returns, each
 *       feed belongs to its shard, which may also read the constant fields of the set and use its atomics.
 *   I2  shard 0 sends both the marker and the close messages, so they arrive in that order.
 *   I3  `unsent_bytes` is the sum of all `reported_bytes`. It changes only while a socket is full or records are held.
 *   I4  a feed that has a sender counts towards maxclients. */
#include "shards/replication/primary/repl_feed.h"

#include "cluster/replication/repl_handshake.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/replication.h"
#include "core/handlers/cmd.h"
#include "net/conn_user.h"
#include "shards/gate/gate.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_feed_internal.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/runtime/delivery.h"

#include <inttypes.h>
#include <stdio.h>

enum { FEED_KEEP_BYTES = 256 << 10, LARGE_BYTES = 128 << 10, ID_DIGITS = 16, SHARD_DIGITS = 4 };

/* ---- connecting ---- */

/* A stream's connection, on its way to the shard of its link. */
struct arrival {
    struct message message;
    struct shard *shard;
    struct io_sender *sender;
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
    repl_feed__free(link->feeds);
    link->feeds = NULL;
    if (!config_replication(x->engine->config)->repl_shard_streams || link_is_linked(&link->link)) {
        resp_ok(x->out);
        return;
    }
    struct repl_feeds *set = link->feeds =
        mem_zalloc_aligned(sizeof *set + count * sizeof set->feeds[0], CACHE_LINE_BYTES);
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

static void confirm(struct exec *x, struct repl_link *link) {
    struct repl_feeds *set = link->feeds;
    int64_t use = REPL_STREAMS_UNUSED;
    if (!num_parse_int(x->argv[2], &use) || use < 0 || use > REPL_STREAMS_DECODE_BLOCKS)
        use = REPL_STREAMS_UNUSED;
    if (use != REPL_STREAMS_UNUSED && (set == NULL || set->open_count != set->count)) {
        resp_errorf(x->out, "ERR not all shard streams are connected");
        return;
    }
    if (set != NULL)
        set->use = (enum repl_streams_use)use;
    resp_ok(x->out);
}

static bool send_line(struct io_sender *sender, struct bytes line) {
    size_t sent;
    return io_sender_send(sender, line, &sent) == ERR_OK && sent == line.len && io_sender_is_flushed(sender);
}

static void on_arrival(struct shard *shard, struct message *message) {
    struct arrival *arrival = CONTAINER_OF(message, struct arrival, message);
    const struct conn *conn = shard_find_conn(shard, arrival->conn_id);
    struct repl_feeds *set =
        conn != NULL && shard_conn_of(conn)->repl_link != NULL ? shard_conn_of(conn)->repl_link->feeds : NULL;
    unsigned char difference = 0; /* the time must not depend on the secret */
    for (size_t i = 0; set != NULL && i < sizeof set->token; i++)
        difference |= (unsigned char)(set->token[i] ^ arrival->token[i]);
    bool is_wanted = set != NULL && difference == 0 && arrival->user_id == set->user_id &&
                     arrival->index >= 0 && arrival->index < set->count &&
                     set->feeds[arrival->index].sender == NULL;
    struct bytes reply =
        is_wanted ? BYTES_LIT("+OK\r\n") : BYTES_LIT("-ERR no link waits for this stream\r\n");
    if (send_line(arrival->sender, reply) && is_wanted) {
        set->feeds[arrival->index] =
            (struct repl_feed){.set = set,
                               .sender = arrival->sender,
                               .frames.id = repl_frames_id(bytes_cstr(set->token), (unsigned)arrival->index)};
        set->open_count++;
        atomic_fetch_add(&set->server->conn_count, 1); /* I4; it was admitted as a client */
    } else {
        io_sender_close(arrival->sender);
    }
    mem_free(arrival);
}

static void on_sender(void *ctx, struct io_sender *sender) {
    struct arrival *arrival = ctx;
    arrival->sender = sender;
    if (sender != NULL && !atomic_load(&arrival->shard->server->is_stopping)) {
        shard_send(arrival->shard, arrival->home, &arrival->message);
        return;
    }
    if (sender != NULL)
        io_sender_close(sender);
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
    conn_hand_over(x->conn, on_sender, copy);
}

bool repl_feed_command(struct exec *x, struct repl_link *link) {
    if (x->argc == 3 && bytes_is_word(x->argv[1], "capa") && bytes_is_word(x->argv[2], "shard-streams"))
        offer(x, link);
    else if (x->argc == 3 && bytes_is_word(x->argv[1], "shard-streams"))
        confirm(x, link);
    else if (x->argc == 5 && bytes_is_word(x->argv[1], "stream") && bytes_is_word(x->argv[3], "index"))
        join(x, link);
    else
        return false;
    return true;
}

static void close_sender(struct repl_feed *feed) {
    if (feed->sender != NULL) {
        io_sender_close(feed->sender);
        atomic_fetch_sub(&feed->set->server->conn_count, 1); /* I4 */
    }
    feed->sender = NULL;
    buf_deinit(&feed->out);
    buf_deinit(&feed->held);
    feed->sent_bytes = 0;
    feed->phase = FEED_RECORDS;
}

void repl_feed__free(struct repl_feeds *feeds) {
    for (unsigned i = 0; feeds != NULL && i < feeds->count; i++)
        close_sender(&feeds->feeds[i]);
    mem_free(feeds);
}

struct repl_feeds *repl_feed_take(struct repl_link *link) {
    struct repl_feeds *set = link->feeds;
    link->feeds = NULL;
    if (set != NULL && set->use != REPL_STREAMS_UNUSED && link->peer.level == REPL_LEVEL_BASALT &&
        link->peer.has_psync2 && !link->peer.is_rdb_only && link->peer.filter == REPL_FILTER_NONE)
        return set;
    repl_feed__free(set);
    return NULL;
}

/* ---- every shard ---- */

void repl_feed__adopt(struct shard *shard, struct repl_feeds *feeds) {
    struct repl_feed *feed = &feeds->feeds[shard->index];
    repl_prelude__begin(shard, feed);
    link_push_back(&shard->as_primary->feeds, &feed->link);
}

void repl_feed__fail(struct shard *shard, struct repl_feed *feed, const char *reason) {
    close_sender(feed);
    atomic_store(&feed->set->fault, reason);
    repl_wake_shard(shard, 0);
}

static bool is_sent(const struct repl_feed *feed) {
    return feed->sender == NULL || (feed->out.len == 0 && io_sender_is_flushed(feed->sender));
}

/* I3. Shard 0 is woken when writes must begin or cease to wait. */
static void report_feed_progress(struct shard *shard, struct repl_feed *feed, size_t sent) {
    size_t unsent = feed->phase == FEED_RECORDS ? feed->out.len - feed->sent_bytes : feed->held.len;
    size_t change = unsent - feed->reported_bytes; /* may wrap */
    if (feed->reported_bytes != 0 && sent != 0)
        atomic_fetch_add_explicit(&feed->set->drained_bytes, sent, memory_order_relaxed);
    feed->reported_bytes = unsent;
    if (LIKELY(change == 0))
        return;
    size_t before = atomic_fetch_add_explicit(&feed->set->unsent_bytes, change, memory_order_relaxed);
    if ((before > REPL_OWED_BYTES) != (before + change > REPL_OWED_BYTES))
        repl_wake_shard(shard, 0);
}

void repl_feed__send_some(struct shard *shard, struct repl_feed *feed) {
    struct bytes rest = feed->out.len != 0
                            ? bytes_of(feed->out.ptr + feed->sent_bytes, feed->out.len - feed->sent_bytes)
                            : BYTES_NONE;
    size_t sent = 0;
    if (io_sender_send(feed->sender, rest, &sent) != ERR_OK) {
        repl_feed__fail(shard, feed, "the connection of one of its shard streams was lost");
    } else if (sent == rest.len) {
        buf_clear(&feed->out, MAX_OF(FEED_KEEP_BYTES, 2 * rest.len));
        feed->sent_bytes = 0;
    } else if ((feed->sent_bytes += sent) > feed->out.len / 2) { /* more often would take quadratic time */
        buf_consume(&feed->out, feed->sent_bytes);
        feed->sent_bytes = 0;
    }
    if (feed->phase != FEED_RECORDS && (sent != 0 || rest.len == 0))
        feed->stalled_ms = 0;
    report_feed_progress(shard, feed, sent);
}

/* Large records go to the socket without a copy, as far as it takes them. A failure shows in the next send. */
static void put_large(struct shard *shard, struct repl_feed *feed, struct bytes records) {
    size_t sent = 0;
    repl_frames_put_line(&feed->frames, records, &feed->out);
    repl_feed__send_some(shard, feed);
    if (feed->sender == NULL)
        return;
    if (feed->out.len == 0 && io_sender_send(feed->sender, records, &sent) != ERR_OK)
        sent = 0;
    buf_put(&feed->out, records.ptr + sent, records.len - sent);
}

void repl_feed_put(struct shard *shard, uint64_t number, struct bytes records) {
    struct link *feeds = &shard->as_primary->feeds;
    LINK_FOR_EACH (struct repl_feed, feed, feeds, link) {
        if (feed->sender == NULL || number <= feed->set->first_round)
            continue;
        if (feed->phase == FEED_RECORDS && records.len >= LARGE_BYTES)
            put_large(shard, feed, records);
        else
            repl_frames_put(&feed->frames, records, feed->phase == FEED_RECORDS ? &feed->out : &feed->held);
    }
}

bool repl_feed__send(struct shard *shard) {
    struct link *feeds = &shard->as_primary->feeds;
    bool is_all_sent = link_is_empty(&shard->as_primary->blocks);
    LINK_FOR_EACH (struct repl_feed, feed, feeds, link) {
        if (!is_sent(feed))
            repl_feed__send_some(shard, feed);
        is_all_sent &= is_sent(feed) && feed->phase != FEED_ENDING;
    }
    return is_all_sent;
}

static void on_feed_closed(struct shard *shard, struct message *message) {
    struct repl_feeds *set = CONTAINER_OF(message, struct repl_feed, message)->set;
    if (--set->open_count != 0)
        return;
    mem_free(set);
    shard->server->repl.primary->feed_count--;
    repl_wake(shard);
}

static void on_close(struct shard *shard, struct message *message) {
    struct repl_feed *feed = CONTAINER_OF(message, struct repl_feed, message);
    close_sender(feed);
    feed->is_closed = true;
    repl_wake(shard);
}

void repl_feed_run(struct shard *shard) {
    struct link *feeds = &shard->as_primary->feeds;
    LINK_FOR_EACH_SAFE (struct repl_feed, feed, feeds, link) {
        if (UNLIKELY(feed->phase != FEED_RECORDS || feed->has_loan))
            repl_prelude__run(shard, feed);
        if (LIKELY(!feed->is_closed) || feed->has_loan)
            continue;
        link_remove(&feed->link);
        feed->message.run = on_feed_closed;
        shard_send(shard, 0, &feed->message);
    }
    if (UNLIKELY(!link_is_empty(&shard->as_primary->blocks)))
        repl_prelude__send_blocks(shard);
}

/* ---- shard 0 ---- */

enum repl_streams_use repl_feed__use(const struct repl_session *session) {
    return session->feeds != NULL ? session->feeds->use : REPL_STREAMS_UNUSED;
}

bool repl_feed__is_waiting(const struct repl_session *session) {
    return session->feeds != NULL && session->feeds->first_round == 0;
}

bool repl_feed__carries(const struct repl_session *session, uint64_t number) {
    return session->feeds != NULL && session->feeds->first_round != 0 && number > session->feeds->first_round;
}

bool repl_feed__have_taken_over(const struct repl_session *session) {
    const struct repl_feeds *set = session->feeds;
    return set != NULL && set->first_offset >= 0 && session->replica.sent_offset >= set->first_offset;
}

void repl_feed__start(struct shard *shard, struct repl_session *session, uint64_t number) {
    session->feeds->first_round = number;
    if (session->replica.state == REPL_STATE_ONLINE)
        repl_prelude__lend_gap(shard, session);
    shard->server->repl.primary->feed_count++;
}

void repl_feed_refer(struct shard *shard, uint64_t number, int64_t start,
                     const struct repl_reference *reference) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    REPL_EACH_SESSION(session, primary) {
        if (!repl_feed__carries(session, number) || !repl_replica_needs_stream(&session->replica))
            continue;
        repl_replica_add_reference(&session->replica, start, reference);
        for (unsigned i = 0; i < reference->count; i++)
            history->counters.output_bytes += reference->parts[i].bytes;
    }
}

/* A relay's feeds mix the records of several shards, so what they hold beyond the last reference is of no use. */
void repl_feed__announce(struct shard *shard, uint64_t number) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    REPL_EACH_SESSION(session, primary) {
        if (session->feeds == NULL || session->feeds->first_round != number || history->is_following ||
            !repl_replica_needs_stream(&session->replica))
            continue;
        session->feeds->first_offset = history->backlog.end;
        struct repl_reference empty = {.extent = {0, REPL_DB_UNKNOWN, REPL_DB_UNKNOWN}};
        repl_replica_add_reference(&session->replica, history->backlog.end, &empty);
    }
}

size_t repl_feed_unsent_bytes(const struct repl_session *session) {
    return session->feeds ? atomic_load_explicit(&session->feeds->unsent_bytes, memory_order_relaxed) : 0;
}

const char *repl_feed__find_fault(const struct repl_session *session) {
    return session->feeds != NULL ? atomic_load(&session->feeds->fault) : NULL;
}

void repl_feed_pace(struct shard *shard) {
    struct repl_history *history = shard->server->repl.history;
    struct repl_primary *primary = shard->server->repl.primary;
    bool must_wait = false;
    REPL_EACH_SESSION(session, primary) {
        if (session->feeds == NULL || history->is_following)
            continue;
        uint64_t drained = atomic_load_explicit(&session->feeds->drained_bytes, memory_order_relaxed);
        must_wait |= repl_replica_note_feeds(&session->replica, repl_feed_unsent_bytes(session), drained,
                                             repl_now_ms(shard));
    }
    if (must_wait != primary->is_pacing)
        gate_set(shard->server, GATE_STREAM_PAUSED, must_wait);
    primary->is_pacing = must_wait;
}

void repl_feed__stop(struct shard *shard, struct repl_session *session) {
    struct repl_feeds *set = session->feeds;
    struct message *messages[SHARDS_MAX];
    session->feeds = NULL;
    if (set == NULL || set->first_round == 0) {
        repl_feed__free(set);
        return;
    }
    for (unsigned i = 0; i < set->count; i++) {
        messages[i] = &set->feeds[i].message;
        messages[i]->run = on_close;
    }
    delivery_broadcast(shard, messages); /* I2 */
}
