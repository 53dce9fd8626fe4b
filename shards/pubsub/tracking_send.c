/* tracking_send.c: gives an invalidation its place among a client's replies.
 *
 * Two rules decide that place:
 *
 *   I1  An invalidation does not wait for the client's outstanding replies. Its receipt is signed at the next send, and
 *       those replies may themselves be waiting for that receipt (receipt.h).
 *   I2  An invalidation follows the reply of each earlier read of its key, or the client would cache a stale value. For
 *       a BCAST client, a write counts as a read.
 *
 * While such a read is outstanding, both hold only if the client gets the invalidation twice, which is harmless:
 *
 *   GET k is on its way back    invalidate [k]    "old"    invalidate [k]
 *
 * What the receiver's own command has caused only follows that command's reply, as in Redis.
 *
 * With REDIRECT, the reply and the invalidation take different sockets. To follow a reply then means to be forwarded
 * once that has been handed to the kernel. */
#include "shards/pubsub/tracking.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/pubsub/receipt.h"
#include "shards/pubsub/reply_watch.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/runtime/server.h"

enum { TRACKING_READ_KEYS_MAX = 32 }; /* a read with more keys counts as one of all keys */

/* An invalidation for the client that REDIRECT names. If that client is gone, the message returns to the shard of the
 * tracking client. */
struct tracking_redirect {
    struct message message;
    struct link link; /* in tracking_late.redirects */
    uint64_t
        reads_until; /* while it is in that list: the position that the tracking client's replies must reach */
    uint64_t to;     /* the client ID of the redirect target */
    uint64_t from;   /* the client ID of the tracking client */
    unsigned to_shard, from_shard;
    struct push_cause cause; /* the command that has changed the keys */
    size_t len;
    char keys[]; /* a RESP array of `len` bytes; empty: all keys */
};

/* The redirected invalidations that wait for one client's replies. It frees itself when the last has left. */
struct tracking_late {
    struct reply_watch watch;
    struct link redirects; /* oldest first */
};

/* ---- outstanding reads ---- */

static uint64_t tracking_request_bits(const struct shard *shard, const struct request *request) {
    const struct command *command = request->command;
    if (command->keyspec_count == 0 || command->group == GROUP_SCRIPTING ||
        request_finds_keys(command, request->argc, request->argv))
        return UINT64_MAX;
    uint64_t hashes[TRACKING_READ_KEYS_MAX];
    unsigned count = request_key_hashes(shard, request, hashes, TRACKING_READ_KEYS_MAX);
    if (count > TRACKING_READ_KEYS_MAX)
        return UINT64_MAX;
    uint64_t bits = 0;
    for (unsigned i = 0; i < count; i++)
        bits |= tracking_key_bit(hashes[i]);
    return bits;
}

void tracking_note_read(struct conn *conn, const struct request *request) {
    struct tracking_client *client = shard_conn_of(conn)->tracking;
    if (conn->order.head >= client->reads_until)
        client->read_bits = 0;
    client->read_bits |= tracking_request_bits(conn->host->ctx, request);
    client->reads_until = conn->order.next + 1;
}

/* Returns the position that the client's replies must reach before the invalidation follows its reads (I2), or 0 if
 * they have. A blocked read has not taken place yet. A read that is running needs no position if it replies at once. */
static uint64_t tracking_awaited_position(const struct conn *conn, uint64_t key_bits) {
    const struct tracking_client *client = shard_conn_of(conn)->tracking;
    bool is_blocked = conn->blocked_client != NULL && !conn->is_served && !conn->order.is_holding;
    uint64_t position = MIN_OF(client->reads_until, conn->order.next - is_blocked);
    return position > conn->order.head && (client->read_bits & key_bits) != 0 ? position : 0;
}

/* ---- pushes ---- */

static struct bytes tracking_null(const struct conn *conn) {
    return conn->proto >= 3 ? BYTES_LIT("_\r\n") : BYTES_LIT("$-1\r\n");
}

enum tracking_place { TRACKING_AHEAD = 1 << 0, TRACKING_BEHIND = 1 << 1 };

/* Pushes an invalidation ahead of the connection's outstanding replies, behind them, or both: `places` is a mask of
 * enum tracking_place. RESP2 can carry it only as a Pub/Sub message. */
static void tracking_push(const struct shard *shard, struct conn *conn, struct bytes keys, unsigned places) {
    struct resp_out out;
    struct buf text;
    buf_init(&text);
    resp_out_init(&out, &text, conn->proto);
    resp_push(&out, conn->proto >= 3 ? 2 : 3);
    if (conn->proto >= 3) {
        resp_bulk_cstr(&out, "invalidate");
    } else {
        resp_bulk_cstr(&out, "message");
        resp_bulk_cstr(&out, "__redis__:invalidate");
    }
    resp_raw(&out, keys.len ? keys : tracking_null(conn));
    if (conn->order.is_holding) /* the connection's own command is running */
        places = TRACKING_BEHIND;
    if (places & TRACKING_AHEAD)
        shard_push_ahead(shard, conn, buf_span_all(&text));
    if (places & TRACKING_BEHIND)
        shard_push(shard, conn, buf_span_all(&text));
    buf_deinit(&text);
}

/* ---- REDIRECT ---- */

static void tracking_note_broken(struct shard *shard, uint64_t conn_id, uint64_t redirect) {
    struct conn *conn = shard_find_conn(shard, conn_id);
    if (!conn || tracking_redirect_id(conn) != redirect)
        return;
    shard_conn_of(conn)->tracking->mode |= TRACKING_BROKEN;
    if (conn->proto < 3)
        return;
    struct resp_out out;
    struct buf text;
    buf_init(&text);
    resp_out_init(&out, &text, conn->proto);
    resp_push(&out, 2);
    resp_bulk_cstr(&out, "tracking-redir-broken");
    resp_int(&out, (int64_t)redirect);
    conn_push(conn, buf_bytes(&text));
    buf_deinit(&text);
}

static void tracking_on_returned(struct shard *shard, struct message *message) {
    struct tracking_redirect *redirect = CONTAINER_OF(message, struct tracking_redirect, message);
    tracking_note_broken(shard, redirect->from, redirect->to);
    mem_free(redirect);
}

static void tracking_on_redirect(struct shard *shard, struct message *message) {
    struct tracking_redirect *redirect = CONTAINER_OF(message, struct tracking_redirect, message);
    struct conn *conn = shard_find_conn(shard, redirect->to);
    if (conn == NULL || conn_is_closing(conn)) {
        redirect->message.run = tracking_on_returned;
        shard_send(shard, redirect->from_shard, &redirect->message);
        return;
    }
    struct run run;
    run_enter(&shard->run, &run);
    run.cause = redirect->cause;
    if (conn->proto >= 3 || conn_is_subscribed(conn))
        tracking_push(shard, conn, bytes_of(redirect->keys, redirect->len),
                      redirect->cause.conn_id == conn->id ? TRACKING_BEHIND : TRACKING_AHEAD);
    run_leave(&shard->run, &run);
    mem_free(redirect);
}

/* On the tracking client's shard: takes the message to the target. */
static void tracking_forward(struct shard *shard, struct message *message) {
    unsigned to = CONTAINER_OF(message, struct tracking_redirect, message)->to_shard;
    message->run = tracking_on_redirect;
    if (to == shard->index)
        tracking_on_redirect(shard, message);
    else
        shard_send(shard, to, message);
}

static struct tracking_redirect *tracking_redirect_new(const struct shard *shard, const struct conn *conn,
                                                       struct bytes keys) {
    const struct tracking_client *client = shard_conn_of(conn)->tracking;
    struct tracking_redirect *redirect = mem_alloc_uncounted(sizeof *redirect + keys.len);
    *redirect = (struct tracking_redirect){.message.run = tracking_forward,
                                           .to = client->redirect,
                                           .from = conn->id,
                                           .to_shard = client->redirect_shard,
                                           .from_shard = shard->index,
                                           .cause = shard_get_cause(shard),
                                           .len = keys.len};
    if (keys.len)
        memcpy(redirect->keys, keys.ptr, keys.len);
    return redirect;
}

static void tracking_on_replies_left(struct shard *shard, struct reply_watch *watch) {
    struct tracking_late *late = CONTAINER_OF(watch, struct tracking_late, watch);
    LINK_FOR_EACH_SAFE (struct tracking_redirect, redirect, &late->redirects, link) {
        if (redirect->reads_until > watch->position) {
            watch->position = redirect->reads_until;
            reply_watch_start(shard, watch);
            return;
        }
        link_remove(&redirect->link);
        if (watch->position == UINT64_MAX) /* the client is gone, and with it the replies */
            mem_free(redirect);
        else
            receipt_run_after_send(shard, &redirect->message);
    }
    const struct conn *conn = shard_find_conn(shard, watch->conn_id);
    struct tracking_client *client = conn != NULL ? shard_conn_of(conn)->tracking : NULL;
    if (client != NULL && client->late == late)
        client->late = NULL;
    mem_free(late);
}

/* Forwards the invalidation once the client's replies before `position` have been sent. */
static void tracking_redirect_late(struct shard *shard, const struct conn *conn, struct bytes keys,
                                   uint64_t position) {
    struct tracking_client *client = shard_conn_of(conn)->tracking;
    if (client->late == NULL) {
        client->late = mem_alloc_uncounted(sizeof *client->late);
        client->late->watch = (struct reply_watch){.conn_id = conn->id,
                                                   .position = position,
                                                   .awaits_output = true,
                                                   .on_reached = tracking_on_replies_left};
        link_init_head(&client->late->redirects);
        reply_watch_start(shard, &client->late->watch);
    }
    struct tracking_redirect *redirect = tracking_redirect_new(shard, conn, keys);
    redirect->reads_until = position;
    link_push_back(&client->late->redirects, &redirect->link);
}

static void tracking_redirect(struct shard *shard, struct conn *conn,
                              struct tracking_invalidation invalidation) {
    uint64_t position = tracking_awaited_position(conn, invalidation.key_bits);
    if (position != 0)
        tracking_redirect_late(shard, conn, invalidation.keys, position);
    struct tracking_redirect *redirect = tracking_redirect_new(shard, conn, invalidation.keys);
    receipt_note_forwarded(shard, redirect->to_shard);
    receipt_run_after_send(shard, &redirect->message); /* the reply of a read may be in the output */
}

void tracking_send(struct shard *shard, struct conn *conn, struct tracking_invalidation invalidation) {
    if (tracking_redirect_id(conn) != 0) {
        tracking_redirect(shard, conn, invalidation);
        return;
    }
    if (conn->proto < 3)
        return;
    unsigned places = TRACKING_BEHIND;
    if (!invalidation.is_own)
        places = TRACKING_AHEAD |
                 (tracking_awaited_position(conn, invalidation.key_bits) != 0 ? TRACKING_BEHIND : 0);
    tracking_push(shard, conn, invalidation.keys, places);
}
