/* tracking.c: from a changed key to those who have read it.
 *
 *   I1  while a key of ours is known to anybody, or broadcasts are wanted, engine_ops.on_changed is set
 *       (shard_observe_changes).
 *   I2  a message for a client names it by number and is dropped where it does not exist any more.
 *   I3  a client whose command has waited hears of what that command did behind its reply, though a command that
 *       waits is overtaken by all else: whoever runs it marks the news, which come before the reply.
 *
 * Why nothing overtakes: the owner sends the reply of a read, and later the news of a change, to the same inbox.
 * Where both happen in one batch the news is even faster; but then the reply's slot is still open, and pushed texts
 * wait behind open slots (net/reply_order.h). FLUSHALL reaches all shards at one place of the order, so each tells
 * its own clients. */
#include "shards/pubsub/tracking.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/tracking_table.h"
#include "shards/runtime/server.h"

enum {
    TRACKING_FREE_KEYS = 64,   /* freed between two looks at the clock */
    TRACKING_FORGET_MAX = 100, /* keys over the limit that are forgotten in one go */
    TRACKING_SHARE_MIN = 1000, /* a shard's share of the limit that need not be exact */
};

/* A key that some clients of one shard know has changed. */
struct tracking_change {
    struct message message;
    uint64_t writer; /* the client that did it; 0: nobody */
    bool has_waited; /* its command did, and its reply is on the way, too */
    uint32_t count;
    uint32_t name_len;
    uint64_t conns[]; /* then the name */
};

/* A text for a connection on another shard, from a client that redirects to it; or the answer that it is not there. */
struct tracking_mail {
    struct message message;
    uint64_t to;
    uint64_t from;
    unsigned from_shard;
    bool is_returned;
    size_t len;
    char keys[];
};

void tracking_init(struct tracking *tracking) {
    *tracking = (struct tracking){0};
    tracking_table_init(&tracking->table);
    hashtable_init(&tracking->changed);
    link_init_head(&tracking->dropped);
}

/* What FLUSHALL leaves, freed between later turns. */
struct tracking_dropped {
    struct task job;
    struct link link;
    struct tracking_table table;
};

static void tracking_free_dropped(struct tracking_dropped *d) {
    link_remove(&d->link);
    tracking_table_deinit(&d->table);
    mem_free(d);
}

void tracking_deinit(struct tracking *tracking) {
    must(tracking->changed.count == 0);
    struct link *node;
    while ((node = link_pop_front(&tracking->dropped)) != NULL)
        tracking_free_dropped(CONTAINER_OF(node, struct tracking_dropped, link));
    tracking_table_deinit(&tracking->table);
    hashtable_deinit(&tracking->changed);
}

/* ---- telling a client ---- */

static struct bytes tracking_null(const struct conn *conn) {
    return conn->proto >= 3 ? BYTES_LIT("_\r\n") : BYTES_LIT("$-1\r\n");
}

/* RESP2 has a form for this only as a message of a channel, for clients that expect such. */
static void tracking_push(struct conn *conn, struct bytes keys, bool is_redirected) {
    struct resp_out out;
    struct buf text;
    if (conn->proto < 3 && !(is_redirected && conn_is_subscribed(conn)))
        return;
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
    conn_push(conn, buf_bytes(&text));
    buf_deinit(&text);
}

static void tracking_note_broken(struct shard *shard, uint64_t conn_id, uint64_t redirect) {
    struct conn *conn = shard_find_conn(shard, conn_id);
    if (!conn || conn->redirect != redirect) /* I2 */
        return;
    conn->tracking |= CONN_TRACKING_BROKEN;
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

static void tracking_mail_arrive(struct shard *shard, struct message *message) {
    struct tracking_mail *mail = CONTAINER_OF(message, struct tracking_mail, message);
    if (mail->is_returned) {
        tracking_note_broken(shard, mail->from, mail->to);
        mem_free(mail);
        return;
    }
    struct conn *conn = shard_find_conn(shard, mail->to);
    if (conn && !conn->close_asap && !conn->close_after_reply) {
        tracking_push(conn, bytes_of(mail->keys, mail->len), true);
        mem_free(mail);
        return;
    }
    mail->is_returned = true;
    shard_send(shard, mail->from_shard, &mail->message);
}

void tracking_send_invalidation(struct shard *shard, struct conn *conn, struct bytes keys) {
    if (conn->redirect == 0) {
        tracking_push(conn, keys, false);
        return;
    }
    struct tracking_mail *mail = mem_alloc(sizeof *mail + keys.len);
    *mail = (struct tracking_mail){.message.run = tracking_mail_arrive,
                                   .to = conn->redirect,
                                   .from = conn->id,
                                   .from_shard = shard->index,
                                   .len = keys.len};
    if (keys.len)
        memcpy(mail->keys, keys.ptr, keys.len);
    if (conn->redirect_shard == shard->index)
        tracking_mail_arrive(shard, &mail->message);
    else
        shard_send(shard, conn->redirect_shard, &mail->message);
}

/* ---- a key has changed ---- */

/* The number of our keys that somebody knows; other shards read it when the limit is small. */
static void tracking_publish(struct shard *shard) {
    atomic_store_explicit(&shard->tracking->published_tracked, shard->tracking->table.keys.count,
                          memory_order_relaxed);
}

/* On the shard of the clients, which may have gone or changed their minds. */
static void tracking_tell_readers(struct shard *shard, const struct tracking_change *c) {
    struct resp_out out;
    struct buf keys;
    buf_init(&keys);
    resp_out_init(&out, &keys, 3);
    resp_array(&out, 1);
    resp_bulk(&out, bytes_of((const char *)&c->conns[c->count], c->name_len));
    for (uint32_t i = 0; i < c->count; i++) {
        struct conn *conn = shard_find_conn(shard, c->conns[i]); /* I2 */
        if (!conn || !conn->tracking || (conn->tracking & CONN_TRACKING_BROADCAST) ||
            ((conn->tracking & CONN_TRACKING_NOLOOP) && conn->id == c->writer))
            continue;
        if (c->has_waited && conn->id == c->writer)
            conn->is_served = conn->waiter != NULL; /* I3 */
        tracking_send_invalidation(shard, conn, buf_bytes(&keys));
    }
    buf_deinit(&keys);
}

static void tracking_change_arrive(struct shard *shard, struct message *message) {
    struct tracking_change *c = CONTAINER_OF(message, struct tracking_change, message);
    tracking_tell_readers(shard, c);
    mem_free(c);
}

static struct tracking_change *tracking_change_new(const struct tracked_key *key, uint64_t writer,
                                                   bool has_waited, unsigned shard) {
    struct tracking_change *c = mem_alloc(sizeof *c + key->count * sizeof c->conns[0] + key->name_len);
    *c = (struct tracking_change){.message.run = tracking_change_arrive,
                                  .writer = writer,
                                  .has_waited = has_waited,
                                  .name_len = key->name_len};
    for (uint32_t i = 0; i < key->count; i++)
        if (tracking_table_reader_shard(key->readers[i]) == shard)
            c->conns[c->count++] = tracking_table_reader_conn(key->readers[i]);
    memcpy(&c->conns[c->count], key->name, key->name_len);
    return c;
}

/* Tells the key's readers, whose shards may be others. Takes the key. */
static void tracking_forget(struct shard *shard, struct tracked_key *key, uint64_t writer) {
    struct shard_set shards = {{0}};
    for (uint32_t i = 0; i < key->count; i++)
        shard_set_add(&shards, tracking_table_reader_shard(key->readers[i]));
    for (unsigned to = shard_set_next(&shards, 0); to < SHARDS_MAX; to = shard_set_next(&shards, to + 1)) {
        struct tracking_change *c = tracking_change_new(key, writer, shard->is_retry, to);
        if (to == shard->index)
            tracking_change_arrive(shard, &c->message);
        else
            shard_send(shard, to, &c->message);
    }
    tracking_table_free_key(key);
}

static uint64_t tracking_writer(const struct shard *shard) {
    const struct request *r = shard->current;
    return r && r->to.conn ? r->to.conn->id : shard->tracking->changed_by;
}

void tracking_note_changed(struct shard *shard, struct bytes key, uint64_t hash) {
    struct tracking *t = shard->tracking;
    uint64_t writer = tracking_writer(shard);
    struct tracked_key *known = t->table.keys.count ? tracking_table_take(&t->table, key, hash) : NULL;
    if (known) {
        tracking_publish(shard);
        tracking_forget(shard, known, writer);
    }
    if (t->is_broadcasting)
        t->is_broadcasting = tracking_broadcast(shard, key, hash, writer);
    if (UNLIKELY(!tracking_is_on(t)))
        shard_observe_changes(shard, &t->is_observing, false); /* I1 */
}

void tracking_begin_broadcast(struct shard *shard) {
    shard->tracking->is_broadcasting = true;
    shard_observe_changes(shard, &shard->tracking->is_observing, true); /* I1 */
}

/* ---- who reads what ---- */

static uint8_t tracking_flag_of(uint8_t mode, bool is_said) {
    if (!mode || (mode & CONN_TRACKING_BROADCAST) || ((mode & CONN_TRACKING_OPTIN) && !is_said) ||
        ((mode & CONN_TRACKING_OPTOUT) && is_said))
        return 0;
    return REQUEST_TRACK;
}

uint8_t tracking_flag(struct conn *conn, const struct command *command) {
    uint8_t mode = conn->tracking;
    bool is_said = (mode & CONN_TRACKING_CACHING) != 0;
    if (is_said && command->parent != COMMAND_CLIENT && command->id != COMMAND_MULTI)
        conn->tracking &= (uint8_t)~CONN_TRACKING_CACHING; /* CLIENT CACHING is for one command */
    bool may_read =
        tracking_is_read(command) || command->id == COMMAND_EXEC || command->group == GROUP_SCRIPTING;
    return may_read ? tracking_flag_of(mode, is_said) : 0;
}

uint8_t tracking_flag_in_exec(struct conn *conn) {
    uint8_t mode = conn->tracking;
    conn->tracking &= (uint8_t)~CONN_TRACKING_CACHING;
    return tracking_flag_of(mode, (mode & CONN_TRACKING_CACHING) != 0);
}

uint64_t tracking_reader(const struct request *r) {
    /* conn->id is constant: the one thing of another shard's connection that may be read. */
    return tracking_table_reader(r->to.conn->id, r->to.coordinator);
}

void tracking_note_key(struct shard *shard, uint64_t reader, struct bytes key, uint64_t hash) {
    tracking_table_add(&shard->tracking->table, key, hash, reader);
    tracking_publish(shard);
    shard_observe_changes(shard, &shard->tracking->is_observing, true); /* I1 */
    tracking_enforce_limit(shard);
}

void tracking_note_read(struct shard *shard, const struct request *r) {
    if (!tracking_is_read(r->command))
        return; /* what runs inside it has been noted */
    struct command_keys keys;
    command_keys_init(&keys);
    if (command_keys_find(r->command, r->argc, r->argv, &keys))
        for (int i = 0; i < keys.count; i++) {
            struct bytes key = r->argv[keys.index[i]];
            tracking_note_key(shard, tracking_reader(r), key, keyhash_hash(key, shard->engine.hash_seed));
        }
    command_keys_deinit(&keys);
}

static void tracking_forget_some(struct shard *shard, uint64_t count) {
    struct tracking_table *known = &shard->tracking->table;
    for (uint64_t i = 0; i < count && i < TRACKING_FORGET_MAX && known->keys.count != 0; i++)
        tracking_forget(shard, tracking_table_take_any(known, rng_next(&shard->engine.rng)), 0);
    tracking_publish(shard);
}

/* A small limit is kept for all shards together: one shard at a time adds up what they know. */
static void tracking_keep_small_limit(struct shard *shard, uint64_t max) {
    struct server *server = shard->server;
    uint64_t sum = 0;
    if (atomic_exchange_explicit(&server->tracking->is_forgetting, true, memory_order_acquire))
        return; /* the next tick looks again */
    for (unsigned i = 0; i < server->shard_count; i++)
        sum += atomic_load_explicit(&server->shards[i]->tracking->published_tracked, memory_order_relaxed);
    if (sum > max)
        tracking_forget_some(shard, sum - max);
    atomic_store_explicit(&server->tracking->is_forgetting, false, memory_order_release);
}

void tracking_enforce_limit(struct shard *shard) {
    uint64_t max = (uint64_t)shard->engine.config->tracking_table_max_keys;
    uint64_t share = max / shard->server->shard_count;
    uint64_t own = shard->tracking->table.keys.count;
    if (LIKELY(max == 0 || own <= share))
        return;
    if (share >= TRACKING_SHARE_MIN)
        tracking_forget_some(shard, own - share);
    else
        tracking_keep_small_limit(shard, max);
}

/* ---- all keys have gone ---- */

static bool tracking_free_step(struct shard *shard, struct task *job, int64_t deadline_ns) {
    struct tracking_dropped *d = CONTAINER_OF(job, struct tracking_dropped, job);
    while (d->table.keys.count) {
        for (int i = 0; i < TRACKING_FREE_KEYS && d->table.keys.count; i++)
            tracking_table_free_key(tracking_table_take_any(&d->table, d->table.keys.bucket_count - 1));
        if (io_fresh_ns(shard->io) >= deadline_ns)
            return true;
    }
    tracking_free_dropped(d);
    return false;
}

void tracking_note_flush(struct shard *shard) {
    struct tracking *t = shard->tracking;
    const struct request *r = shard->current;
    uint64_t now = shard->engine.stats.commands + 1;
    if (t->flushed_at == now || !r || r->command->id == COMMAND_SWAPDB)
        return;
    t->flushed_at = now; /* FLUSHALL empties one database after the other */
    if (t->table.keys.count) {
        struct tracking_dropped *d = mem_alloc(sizeof *d);
        *d = (struct tracking_dropped){.job.step = tracking_free_step, .table = t->table};
        tracking_table_init(&t->table);
        tracking_publish(shard);
        link_push_back(&t->dropped, &d->link);
        task_add(shard, &d->job);
    }
    if (t->clients == 0)
        return;
    for (struct link *node = shard->conns.next; node != &shard->conns; node = node->next) {
        struct conn *conn = CONTAINER_OF(node, struct conn, all_link);
        if (conn->tracking)
            tracking_send_invalidation(shard, conn, BYTES_NONE);
    }
}

void tracking_stop(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    if (!conn->tracking)
        return;
    conn->tracking = 0;
    conn->redirect = 0;
    conn->is_listening = conn_is_subscribed(conn);
    pubsub_unsubscribe_kind(shard, conn, CONN_PREFIXES);
    shard->tracking->clients--;
}
