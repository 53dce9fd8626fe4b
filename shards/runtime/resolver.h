/* resolver.h: a hostname cache that is filled on a background thread, so that a slow DNS server does not stall
 * the event loop. For the thread of one shard. */
#pragma once

#include "core/base/link.h"
#include "net/outbound.h"

enum { RESOLVER_HOST_SIZE = 256 };

struct shard;

struct resolver {
    struct shard *shard;
    struct link entries; /* least recently used first */
    size_t count;
    size_t pending; /* lookups in flight; must be 0 at resolver_deinit */
};

void resolver_init(struct resolver *resolver, struct shard *shard);
void resolver_deinit(struct resolver *resolver);

/* Look up a hostname. Both functions write its addresses in the order of getaddrinfo(3) if there are any, and otherwise
 * leave addresses_out unchanged. resolver_find_cached never blocks: it writes the last successful result, and starts a
 * new lookup if that is missing or old, unless the server is stopping. */
void resolver_find_cached(struct resolver *resolver, const char *host,
                          struct outbound_addresses *addresses_out);
void resolver_find_blocking(const char *host, struct outbound_addresses *addresses_out);

/* True while this hostname is being looked up. */
bool resolver_is_pending(const struct resolver *resolver, const char *host);
