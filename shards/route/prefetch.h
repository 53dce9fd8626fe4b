/* prefetch.h: looks at commands before they run, and fetches the memory that they will need.
 *
 * With a hundred thousand keys a command misses the cache at least twice, for the bucket and for the entry; those of
 * many commands can be fetched together (core/keyspace/keyspace_prefetch.c). Of a pipeline, all commands of a window
 * are known before the first one runs. With clients that send one command and wait, the shard glances at the bytes of
 * several clients before it reads the first one's. All this is a guess: whatever happens meanwhile, only time is
 * lost. */
#pragma once

#include "core/keyspace/keyspace.h"
#include "net/conn.h"

/* Keys that were glanced at and are not fetched yet; one per shard. Zeros are a good beginning. */
struct prefetch {
    int db;
    struct keyspace_plan plan;
};

/* conn_host.on_lookahead: notes the key of a command that is not read yet. */
void prefetch_lookahead(const struct conn *conn, struct bytes data);

/* conn_host.on_prefetch: finds the commands and owners of a window, and begins to fetch what the local ones will
 * touch. */
void prefetch_window(struct conn *conn, struct conn_window *window);
