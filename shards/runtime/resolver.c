/* resolver.c: an LRU list of hostnames.
 *
 * I1  While an entry is pending, the background thread owns its `result`, and the entry is not freed. `host` is
 *     constant. background_io orders both hand-overs. Only shard 0 may use it, so another shard's entry travels there
 *     and back as a message. Shard 0 touches only `task` and `message`.
 *
 * A slow name server is logged, but is no stall in the sense of disk_stall.h, and a shutdown does not wait for it. */
#include "shards/runtime/resolver.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/io/io_worker.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/server.h"

#include <inttypes.h>
#include <netdb.h>
#include <stdio.h>

enum { ENTRIES_MAX = 4096, PENDING_MAX = 64, REFRESH_NS = NS_PER_S, SLOW_NS = 2 * NS_PER_S };

struct lookup {
    struct link link;
    struct background_io task;
    struct message message;
    struct resolver *resolver;
    bool is_pending;
    bool is_slow;     /* the last lookup was slow; of several in a row, only the first is logged */
    int64_t begun_ns; /* when the pending lookup began */
    int64_t refresh_at_ns;
    char host[RESOLVER_HOST_SIZE];
    struct outbound_addresses addresses; /* the last successful result, if any */
    struct outbound_addresses result;    /* written by the background thread (I1) */
};

void resolver_init(struct resolver *resolver, struct shard *shard) {
    *resolver = (struct resolver){.shard = shard};
    link_init_head(&resolver->entries);
}

void resolver_deinit(struct resolver *resolver) {
    must(resolver->pending == 0); /* I1 */
    LINK_POP_EACH (struct lookup, entry, &resolver->entries, link)
        mem_free(entry);
}

void resolver_find_blocking(const char *host, struct outbound_addresses *addresses_out) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
    struct outbound_addresses all = {0};
    if (getaddrinfo(host, NULL, &hints, &found) != 0)
        return;
    for (const struct addrinfo *a = found; a != NULL && all.count < OUTBOUND_ADDRESSES_MAX; a = a->ai_next)
        if (getnameinfo(a->ai_addr, a->ai_addrlen, all.ips[all.count], INET6_ADDRSTRLEN, NULL, 0,
                        NI_NUMERICHOST) == 0)
            all.count++;
    freeaddrinfo(found);
    if (all.count != 0)
        *addresses_out = all;
}

/* The worker thread's private copy of a lookup. It stays valid if a shutdown abandons the thread and frees the
 * entry. */
struct question {
    char host[RESOLVER_HOST_SIZE];
    struct outbound_addresses addresses;
};

static void ask(void *arg) {
    struct question *question = arg;
    resolver_find_blocking(question->host, &question->addresses);
}

static void lookup_work(struct background_io *task) {
    struct lookup *entry = CONTAINER_OF(task, struct lookup, task);
    struct io_worker *worker = entry->resolver->shard->server->background_workers[BACKGROUND_LOOKUPS];
    struct question question;
    memcpy(question.host, entry->host, sizeof question.host);
    question.addresses = entry->result;
    if (worker != NULL)
        io_worker_call_abandonable(worker, ask, &question);
    else
        ask(&question);
    entry->result = question.addresses;
}

static void end_lookup(struct shard *shard, struct message *message) {
    struct lookup *entry = CONTAINER_OF(message, struct lookup, message);
    entry->addresses = entry->result;
    int64_t now_ns = io_now_ns(shard->io), took_ns = now_ns - entry->begun_ns;
    if (took_ns >= SLOW_NS && !entry->is_slow)
        logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                   "DNS is slow: looking up '%s' took %" PRId64
                   " ms. Check the name servers, or use an IP address.",
                   entry->host, took_ns / NS_PER_MS);
    entry->is_slow = took_ns >= SLOW_NS;
    entry->refresh_at_ns = now_ns + REFRESH_NS;
    entry->is_pending = false;
    entry->resolver->pending--;
}

/* Runs `run` for the entry on the shard `to`. */
static void pass_entry(struct shard *shard, unsigned to, struct lookup *entry,
                       void (*run)(struct shard *shard, struct message *message)) {
    entry->message = (struct message){.run = run};
    if (to == shard->index)
        run(shard, &entry->message);
    else
        shard_send(shard, to, &entry->message);
}

static void lookup_done(struct shard *shard, struct background_io *task) {
    struct lookup *entry = CONTAINER_OF(task, struct lookup, task);
    pass_entry(shard, entry->resolver->shard->index, entry, end_lookup);
}

/* On shard 0, which may have abandoned the queue while the entry was on its way. */
static void submit_lookup(struct shard *shard, struct message *message) {
    struct lookup *entry = CONTAINER_OF(message, struct lookup, message);
    if (atomic_load(&shard->server->is_stopping))
        lookup_done(shard, &entry->task);
    else
        background_io_submit(shard, &entry->task);
}

/* Returns the host's entry, new if need be, and removes it from the list. */
static struct lookup *take_entry(struct resolver *resolver, const char *host) {
    struct lookup *entry, *oldest = NULL;
    LINK_FOR_EACH (struct lookup, known, &resolver->entries, link) {
        if (strcmp(known->host, host) == 0) {
            link_remove(&known->link);
            return known;
        }
        if (!oldest && !known->is_pending) /* I1 */
            oldest = known;
    }
    if (oldest && resolver->count == ENTRIES_MAX) {
        entry = oldest;
        link_remove(&entry->link);
    } else {
        entry = mem_alloc(sizeof *entry);
        resolver->count++;
    }
    *entry = (struct lookup){.resolver = resolver,
                             .task = {.queue = BACKGROUND_LOOKUPS, .work = lookup_work, .done = lookup_done}};
    snprintf(entry->host, sizeof entry->host, "%s", host);
    return entry;
}

void resolver_find_cached(struct resolver *resolver, const char *host,
                          struct outbound_addresses *addresses_out) {
    struct lookup *entry = take_entry(resolver, host);
    link_push_back(&resolver->entries, &entry->link);
    if (entry->addresses.count != 0)
        *addresses_out = entry->addresses;
    if (entry->is_pending || resolver->pending == PENDING_MAX ||
        atomic_load(&resolver->shard->server->is_stopping) ||
        io_now_ns(resolver->shard->io) < entry->refresh_at_ns)
        return;
    entry->is_pending = true;
    entry->begun_ns = io_now_ns(resolver->shard->io);
    resolver->pending++;
    pass_entry(resolver->shard, 0, entry, submit_lookup);
}

bool resolver_is_pending(const struct resolver *resolver, const char *host) {
    LINK_FOR_EACH (const struct lookup, entry, &resolver->entries, link)
        if (strcmp(entry->host, host) == 0)
            return entry->is_pending;
    return false;
}
