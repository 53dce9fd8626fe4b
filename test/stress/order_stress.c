/* order_stress.c: ordered delivery and batons with real threads.
 *
 * Owners drain their inboxes and sleep. Senders push to one inbox, or multicast to several, and run
 * sleeping shards themselves. Checks:
 *   - Every message runs.
 *   - Only one thread runs a shard at a time.
 *   - Each sender's order is preserved, and two flushes have the same order in all inboxes that they share.
 *   - A flush observed on one shard is already visible on its other shards.
 *
 * Negative controls disable one rule at a time. */
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"
#include "test/stress/stress.h"

#include <semaphore.h>

enum { SHARDS = 3, SENDERS = 3, FLUSHES = STRESS_IS_TSAN ? 30000 : 150000, FLUSHES_BROKEN = 300 };

enum order_rule { RULE_NONE, RULE_MULTICAST, RULE_RECHECK, RULE_EXCHANGE };

struct order_message {
    struct message message;
    unsigned sender;
    unsigned number; /* the sender's flush number */
    unsigned destinations;
    unsigned needed[SENDERS]; /* latest broadcast from each sender that this one had observed */
};

struct order_shard {
    struct shard shard; /* only its inbox, sequencer and baton are used */
    sem_t wake;
    unsigned entered; /* non-atomic, so that TSan checks the baton */
    atomic_uint inside;
    pthread_mutex_t guard; /* see order_guard */
    unsigned last[SENDERS];
    atomic_uint full[SENDERS];      /* latest broadcast run here */
    struct order_message *messages; /* one for each sender and flush */
    struct order_message **log;     /* messages in execution order */
    unsigned log_count;
};

struct order_run {
    struct server server;
    struct shard *shard_of[SHARDS];
    struct shard senders[SENDERS];
    enum order_rule broken;
    unsigned flushes; /* per sender */
    struct order_shard shards[SHARDS];
    atomic_uint sent;
    atomic_bool is_done;
    atomic_bool has_failed;
};

struct order_actor {
    struct order_run *run;
    unsigned index;
};

static void order_fail(struct order_run *run, const char *what) {
    if (!atomic_exchange(&run->has_failed, true) && run->broken == RULE_NONE)
        printf("%s\n", what);
}

static void order_run_one(struct order_run *run, struct order_shard *s, struct order_message *m) {
    if (m->number <= s->last[m->sender])
        order_fail(run, "a sender's messages were reordered");
    s->last[m->sender] = m->number;
    if (m->destinations == SHARDS)
        atomic_store_explicit(&s->full[m->sender], m->number, memory_order_release);
    for (unsigned i = 0; i < SENDERS; i++)
        if (m->needed[i] > s->last[i])
            order_fail(run, "a flush was seen in one inbox before it was in another");
    s->log[s->log_count++] = m;
}

/* Without the atomic exchange a baton gets two holders, which would corrupt the sequencer's lists, and the test would
 * crash or spin instead of reporting them. That control alone therefore uses the sequencer under a mutex. */
static void order_guard(struct order_run *run, struct order_shard *s, int (*action)(pthread_mutex_t *)) {
    if (run->broken == RULE_EXCHANGE)
        must(action(&s->guard) == 0);
}

/* Drains the inbox; the caller holds the baton. */
static void order_drain(struct order_run *run, struct order_shard *s) {
    if (atomic_fetch_add(&s->inside, 1) != 0)
        order_fail(run, "two holders of a baton");
    if (run->broken == RULE_EXCHANGE)
        stress_pause(); /* let a second holder in, even on one CPU */
    order_guard(run, s, pthread_mutex_lock);
    s->entered++;
    for (struct message *message = sequencer_take(&s->shard.sequencer), *next; message; message = next) {
        next = message->next;
        order_run_one(run, s, (struct order_message *)(void *)message);
    }
    order_guard(run, s, pthread_mutex_unlock);
    atomic_fetch_sub(&s->inside, 1);
}

/* Returns true if work remains. */
static bool order_release_baton(struct order_run *run, struct order_shard *s) {
    if (run->broken == RULE_RECHECK)
        stress_pause(); /* widen the race window */
    order_guard(run, s, pthread_mutex_lock);
    bool has_work = sequencer_release_baton(&s->shard.sequencer, &s->shard.baton);
    order_guard(run, s, pthread_mutex_unlock);
    return has_work && run->broken != RULE_RECHECK;
}

static void *order_owner_main(void *ctx) {
    const struct order_actor *actor = ctx;
    struct order_run *run = actor->run;
    struct order_shard *s = &run->shards[actor->index];
    while (!atomic_load(&run->is_done)) {
        order_drain(run, s);
        if (order_release_baton(run, s) && baton_try_take(&s->shard.baton, BATON_OWNER))
            continue;
        sem_wait(&s->wake);
        baton_reacquire(&s->shard.baton);
    }
    order_drain(run, s);
    return NULL;
}

static bool order_take_for_visit(struct order_run *run, struct order_shard *s) {
    if (run->broken != RULE_EXCHANGE)
        return baton_try_take(&s->shard.baton, BATON_VISITOR);
    if (!baton_is_free(&s->shard.baton))
        return false;
    stress_pause();
    (void)sync_try_lock(&s->shard.baton.lock);
    return true;
}

static void order_visit(struct order_run *run, struct order_shard *s) {
    while (baton_is_free(&s->shard.baton)) {
        if (!order_take_for_visit(run, s))
            return;
        order_drain(run, s);
        if (!order_release_baton(run, s))
            return;
    }
}

static void order_flush(struct order_run *run, const struct order_message *like, unsigned bits) {
    struct shard *from = &run->senders[like->sender];
    struct message *messages[SHARDS];
    struct shard_set set = {{0}};
    for (unsigned i = 0; i < SHARDS; i++) {
        if (!(bits >> i & 1))
            continue;
        struct order_message *m = &run->shards[i].messages[like->sender * run->flushes + like->number - 1];
        *m = *like;
        messages[i] = &m->message;
        shard_set_add(&set, i);
        atomic_fetch_add_explicit(&run->sent, 1, memory_order_relaxed);
        if (run->broken == RULE_MULTICAST) {
            delivery_send(from, i, messages[i]);
            stress_pause();
        }
    }
    if (run->broken != RULE_MULTICAST)
        delivery_multicast(from, &set, messages);
}

static void *order_send(void *ctx) {
    const struct order_actor *actor = ctx;
    struct order_run *run = actor->run;
    struct rng rng;
    rng_init(&rng, actor->index + 1);
    run->senders[actor->index].server = &run->server;
    for (unsigned n = 1; n <= run->flushes; n++) {
        struct order_message m = {.sender = actor->index, .number = n};
        unsigned set = 1 + (unsigned)rng_below(&rng, (1 << SHARDS) - 1);
        m.destinations = (unsigned)__builtin_popcount(set);
        for (unsigned s = 0; s < SHARDS; s++)
            for (unsigned i = 0; i < SENDERS; i++) {
                unsigned full = atomic_load_explicit(&run->shards[s].full[i], memory_order_acquire);
                m.needed[i] = full > m.needed[i] ? full : m.needed[i];
            }
        order_flush(run, &m, set);
        for (unsigned i = 0; i < SHARDS; i++)
            if (set >> i & 1)
                order_visit(run, &run->shards[i]);
        if (rng_below(&rng, 4) == 0)
            sem_post(&run->shards[rng_below(&rng, SHARDS)].wake);
    }
    return NULL;
}

/* True if the flushes common to both shards ran in the same order. */
static bool order_is_same(const struct order_shard *a, const struct order_shard *b, unsigned flushes) {
    unsigned *place = mem_zalloc((size_t)SENDERS * (flushes + 1) * sizeof *place);
    unsigned last = 0;
    bool ok = true;
    for (unsigned i = 0; i < b->log_count; i++)
        place[b->log[i]->sender * (flushes + 1) + b->log[i]->number] = i + 1;
    for (unsigned i = 0; i < a->log_count; i++) {
        unsigned at = place[a->log[i]->sender * (flushes + 1) + a->log[i]->number];
        if (at == 0)
            continue;
        ok = ok && at > last;
        last = at;
    }
    mem_free(place);
    return ok;
}

static void order_check(struct order_run *run) {
    unsigned ran = 0;
    for (unsigned i = 0; i < SHARDS; i++) {
        ran += run->shards[i].log_count;
        for (unsigned k = i + 1; k < SHARDS; k++)
            if (!order_is_same(&run->shards[i], &run->shards[k], run->flushes))
                order_fail(run, "two inboxes have two flushes in different orders");
    }
    if (ran != atomic_load(&run->sent))
        order_fail(run, "messages are lost");
}

/* After the senders finish, waits until all shards sleep and checks that the inboxes are empty. */
static void order_wait_asleep(struct order_run *run) {
    for (unsigned i = 0; i < SHARDS; i++) {
        struct order_shard *s = &run->shards[i];
        int value = 0;
        do {
            stress_pause();
            sem_getvalue(&s->wake, &value);
        } while (value > 0 || !baton_is_free(&s->shard.baton));
    }
    for (unsigned i = 0; i < SHARDS; i++) {
        struct shard *shard = &run->shards[i].shard;
        if (!baton_try_take(&shard->baton, BATON_VISITOR))
            continue;
        if (!sequencer_is_empty(&shard->sequencer))
            order_fail(run, "all sleep, and a shard has a message");
        baton_release(&shard->baton);
    }
}

static bool order_holds(unsigned broken) {
    struct order_run *run = mem_zalloc_aligned(sizeof *run, CACHE_LINE_BYTES);
    struct order_actor owners[SHARDS], senders[SENDERS];
    struct stress_threads own = {0}, send = {0};
    run->server.shards = run->shard_of;
    stamp_clock_init(&run->server.stamp_clock);
    run->broken = broken;
    run->flushes = broken ? FLUSHES_BROKEN : FLUSHES;
    for (unsigned i = 0; i < SHARDS; i++) {
        struct order_shard *s = &run->shards[i];
        baton_init(&s->shard.baton);
        run->shard_of[i] = &s->shard;
        s->shard.inbox = inbox_new(0);
        sequencer_init(&s->shard.sequencer, s->shard.inbox, &run->server.stamp_clock);
        s->messages = mem_alloc((size_t)SENDERS * run->flushes * sizeof *s->messages);
        s->log = mem_alloc((size_t)SENDERS * run->flushes * sizeof *s->log);
        sem_init(&s->wake, 0, 0);
        pthread_mutex_init(&s->guard, NULL);
        owners[i] = (struct order_actor){run, i};
        stress_start(&own, order_owner_main, &owners[i]);
    }
    for (unsigned i = 0; i < SENDERS; i++) {
        senders[i] = (struct order_actor){run, i};
        stress_start(&send, order_send, &senders[i]);
    }
    stress_join(&send);
    order_wait_asleep(run);
    atomic_store(&run->is_done, true);
    for (unsigned i = 0; i < SHARDS; i++)
        sem_post(&run->shards[i].wake);
    stress_join(&own);
    order_check(run);
    bool ok = !atomic_load(&run->has_failed);
    for (unsigned i = 0; i < SHARDS; i++) {
        mem_free(run->shards[i].messages);
        mem_free(run->shards[i].log);
        inbox_free(run->shards[i].shard.inbox);
        sem_destroy(&run->shards[i].wake);
        pthread_mutex_destroy(&run->shards[i].guard);
    }
    mem_free(run);
    return ok;
}

int main(void) {
    struct stress_tally tally = {0};
    stress_expect(&tally, "all rules", order_holds(RULE_NONE), true);
    stress_expect_broken(&tally, "without stamps", order_holds, RULE_MULTICAST);
    stress_expect_broken(&tally, "without rechecking the inbox", order_holds, RULE_RECHECK);
    stress_expect_broken(&tally, "without an atomic exchange of the baton", order_holds, RULE_EXCHANGE);
    return stress_end(&tally);
}
