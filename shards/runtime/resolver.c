/* resolver.c: an LRU list of hostnames.
 *
 * I1  While an entry is pending, the background thread owns its `result`, and the entry is not freed. `host` is
 *     constant. background_io orders both hand-overs. */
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
    struct resolver *resolver;
    bool is_pending;
    bool is_slow;     /* the last lookup was slow; of several in a row, only the first is logged */
    int64_t begun_ns; /* when the pending lookup began */
    int64_t refresh_at_ns;
    char host[RESOLVER_HOST_SIZE];
    char ip[INET6_ADDRSTRLEN];     /* the last successful result; empty: none yet */
    char result[INET6_ADDRSTRLEN]; /* written by the background thread (I1) */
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

/* Prefers IPv4: data nodes with a dual-stack name such as localhost often listen only there. */
void resolver_find_blocking(const char *host, char *ip_out) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
    char ip[INET6_ADDRSTRLEN] = "";
    if (getaddrinfo(host, NULL, &hints, &found) != 0)
        return;
    dcheck(found != NULL);
    const struct addrinfo *best = found;
    while (best && best->ai_family != AF_INET)
        best = best->ai_next;
    best = best ? best : found;
    if (getnameinfo(best->ai_addr, best->ai_addrlen, ip, sizeof ip, NULL, 0, NI_NUMERICHOST) == 0)
        memcpy(ip_out, ip, sizeof ip);
    freeaddrinfo(found);
}

/* The worker thread's private copy of a lookup. It stays valid if a shutdown abandons the thread and frees the
 * entry. */
struct question {
    char host[RESOLVER_HOST_SIZE];
    char ip[INET6_ADDRSTRLEN];
};

static void ask(void *arg) {
    struct question *question = arg;
    resolver_find_blocking(question->host, question->ip);
}

static void lookup_work(struct background_io *task) {
    struct lookup *entry = CONTAINER_OF(task, struct lookup, task);
    struct io_worker *worker = entry->resolver->shard->server->background_workers[BACKGROUND_LOOKUPS];
    struct question question;
    memcpy(question.host, entry->host, sizeof question.host);
    memcpy(question.ip, entry->result, sizeof question.ip);
    if (worker != NULL)
        io_worker_call_abandonable(worker, ask, &question);
    else
        ask(&question);
    memcpy(entry->result, question.ip, sizeof entry->result);
}

static void lookup_done(struct shard *shard, struct background_io *task) {
    struct lookup *entry = CONTAINER_OF(task, struct lookup, task);
    memcpy(entry->ip, entry->result, sizeof entry->ip);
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

void resolver_find_cached(struct resolver *resolver, const char *host, char *ip_out) {
    struct lookup *entry = take_entry(resolver, host);
    link_push_back(&resolver->entries, &entry->link);
    if (entry->ip[0])
        memcpy(ip_out, entry->ip, sizeof entry->ip);
    if (entry->is_pending || resolver->pending == PENDING_MAX ||
        atomic_load(&resolver->shard->server->is_stopping) ||
        io_now_ns(resolver->shard->io) < entry->refresh_at_ns)
        return;
    entry->is_pending = true;
    entry->begun_ns = io_now_ns(resolver->shard->io);
    resolver->pending++;
    background_io_submit(resolver->shard, &entry->task);
}
