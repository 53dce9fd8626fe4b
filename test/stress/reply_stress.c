/* reply_stress.c: several threads send replies and durability notifications to a coordinator. Replies must be
 * released in request order, and only after all their AOF records are durable.
 *
 * Owners delay and reorder some replies; some requests have two owners. Negative control: an owner reports
 * durability too early. */
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "net/conn.h"
#include "shards/request/commit/commit.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/request/inflight/reply.h"
#include "shards/runtime/inbox.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"
#include "shards/runtime/shard_conn.h"
#include "test/stress/stress.h"

enum { OWNERS = 3, REQUESTS = STRESS_IS_TSAN ? 100000 : 1000000, OUTSTANDING = 500, HELD = 8 };

struct reply_run;

/* A request that visits its owners and returns or, if `durable` is set, a durability notification. */
struct test_message {
    struct message message;
    unsigned number;
    uint64_t position;
    unsigned owner_count;
    unsigned done;
    struct reply_source sources[2];
    uint64_t durable;
    unsigned from;
};

struct reply_owner {
    struct reply_run *run;
    unsigned index;
    struct inbox *inbox;
    uint64_t written;
    atomic_uint_fast64_t durable;
};

struct reply_run {
    bool reports_early;
    struct inbox *home;
    struct reply_owner owners[OWNERS];
    atomic_bool is_done;
    bool has_failed;
    /* coordinator thread only */
    struct shard *shard;
    struct conn *conn;
    struct reply_source depends_on[OUTSTANDING][2]; /* indexed by request number % OUTSTANDING */
    unsigned released;                              /* replies released */
};

static void reply_answer(struct reply_owner *o, struct rng *rng, struct test_message *e) {
    bool has_written = rng_below(rng, 3) != 0;
    o->written += has_written;
    e->sources[e->done++] = (struct reply_source){o->index, has_written ? o->written : 0};
    struct inbox *next =
        e->done < e->owner_count ? o->run->owners[(o->index + 1) % OWNERS].inbox : o->run->home;
    inbox_push(next, &e->message);
}

static void reply_sync(struct reply_owner *o) {
    struct test_message *notification = mem_zalloc(sizeof *notification);
    uint64_t durable = o->written;
    if (!o->run->reports_early)
        atomic_store(&o->durable, durable);
    *notification = (struct test_message){.durable = durable, .from = o->index};
    inbox_push(o->run->home, &notification->message);
    stress_pause();
    atomic_store(&o->durable, durable);
}

static void *reply_owner_main(void *ctx) {
    struct reply_owner *o = ctx;
    struct test_message *held[HELD];
    unsigned held_count = 0;
    struct rng rng;
    rng_init(&rng, o->index + 7);
    while (!atomic_load(&o->run->is_done)) {
        struct message *message = inbox_take(o->inbox);
        if (!message && held_count)
            reply_answer(o, &rng, held[--held_count]);
        for (struct message *next; message; message = next) {
            next = message->next;
            struct test_message *e = (struct test_message *)(void *)message;
            if (held_count < HELD && rng_below(&rng, 10) == 0)
                held[held_count++] = e;
            else
                reply_answer(o, &rng, e);
            if (held_count && rng_below(&rng, 10) == 0)
                reply_answer(o, &rng, held[--held_count]);
        }
        if (o->written != atomic_load(&o->durable))
            reply_sync(o);
        else
            stress_pause();
    }
    return NULL;
}

/* Checks that the released replies are in order and durable. */
static void reply_check(struct reply_run *run) {
    struct buf *out = &run->conn->out;
    size_t at = 0;
    while (at < out->len) {
        unsigned number;
        memcpy(&number, out->ptr + at, sizeof number);
        at += sizeof number;
        run->has_failed |= number != run->released;
        for (unsigned i = 0; i < 2; i++) {
            struct reply_source on = run->depends_on[run->released % OUTSTANDING][i];
            run->has_failed |= on.lsn > atomic_load(&run->owners[on.from].durable);
        }
        run->released++;
    }
    buf_clear(out, SIZE_MAX);
}

static void reply_receive(struct reply_run *run, struct test_message *e) {
    if (e->durable) {
        pending_replies_commit(run->shard, e->from,
                               &(struct pending_progress){.committed = {e->durable, e->durable}}, false);
    } else {
        memset(run->depends_on[e->number % OUTSTANDING], 0, sizeof run->depends_on[0]);
        memcpy(run->depends_on[e->number % OUTSTANDING], e->sources, e->owner_count * sizeof e->sources[0]);
        reply_deliver_merged(run->shard, run->conn, e->position,
                             buf_span_plain(bytes_of(&e->number, sizeof e->number)), e->sources,
                             e->owner_count);
    }
    mem_free(e);
    reply_check(run);
}

static void reply_coordinate(struct reply_run *run) {
    struct rng rng;
    rng_init(&rng, 3);
    for (unsigned sent = 0; run->released < REQUESTS;) {
        while (sent < REQUESTS && sent - run->released < OUTSTANDING) {
            struct test_message *e = mem_zalloc(sizeof *e);
            *e = (struct test_message){.number = sent++, .owner_count = 1 + (rng_below(&rng, 4) == 0)};
            run->conn->in_flight++;
            e->position = reply_order_open(&run->conn->order, false);
            inbox_push(run->owners[rng_below(&rng, OWNERS)].inbox, &e->message);
        }
        struct message *message = inbox_take(run->home);
        if (!message)
            stress_pause();
        for (struct message *next; message; message = next) {
            next = message->next;
            reply_receive(run, (struct test_message *)(void *)message);
        }
    }
}

static bool reply_holds(unsigned reports_early) {
    struct reply_run *run = mem_zalloc(sizeof *run);
    struct conn_host host = {0};
    struct stress_threads threads = {0};
    run->reports_early = reports_early;
    run->home = inbox_new(0);
    run->shard = mem_zalloc_aligned(sizeof *run->shard, CACHE_LINE_BYTES);
    run->shard->run = &run->shard->base_run;
    struct pending_replies pending = {0};
    run->shard->pending_replies = &pending;
    pending_replies_init(run->shard->pending_replies, OWNERS);
    struct commit no_progress = {0}; /* the coordinator learns of progress only from the notifications */
    struct shard owner = {.commit = &no_progress};
    struct server server = {.shards = (struct shard *[OWNERS]){&owner, &owner, &owner}};
    run->shard->server = &server;
    run->conn = mem_zalloc(sizeof(struct shard_conn));
    run->conn->host = &host;
    host.ctx = run->shard;
    link_init_head(&host.with_output);
    reply_order_init(&run->conn->order);
    for (unsigned i = 0; i < OWNERS; i++) {
        run->owners[i] = (struct reply_owner){.run = run, .index = i, .inbox = inbox_new(0)};
        stress_start(&threads, reply_owner_main, &run->owners[i]);
    }
    reply_coordinate(run);
    atomic_store(&run->is_done, true);
    stress_join(&threads);
    bool ok = !run->has_failed;
    for (struct message *message = inbox_take(run->home), *next; message; message = next) {
        next = message->next;
        mem_free(message); /* leftover notifications */
    }
    for (unsigned i = 0; i < OWNERS; i++)
        inbox_free(run->owners[i].inbox);
    inbox_free(run->home);
    pending_replies_deinit(run->shard->pending_replies, OWNERS);
    reply_order_deinit(&run->conn->order);
    buf_deinit(&run->conn->out);
    mem_free(run->conn);
    mem_free(run->shard);
    mem_free(run);
    return ok;
}

int main(void) {
    struct stress_tally tally = {0};
    stress_expect(&tally, "replies in order and durable", reply_holds(0), true);
    stress_expect_broken(&tally, "durability reported early", reply_holds, 1);
    return stress_end(&tally);
}
