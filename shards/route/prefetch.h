/* prefetch.h: prefetches the keys of commands before they run.
 *
 * With a hundred thousand keys, a command has at least two cache misses, for the bucket and the entry. Those of many
 * commands can overlap (core/keyspace/keyspace_prefetch.c). In a pipeline, a whole window of commands is parsed
 * before the first runs. Without pipelining, the shard looks ahead in the input of several clients. Prefetching is
 * only a hint and never affects results. Only on the shard's own thread. */
#pragma once

#include "core/keyspace/keyspace.h"
#include "net/conn.h"

/* Keys found by lookahead and not prefetched yet. One per shard; zero-initialize it. */
struct prefetch {
    int db;
    struct keyspace_plan plan;
};

/* Connection callback: records the key of a command that is not parsed yet. */
void prefetch_lookahead(const struct conn *conn, struct bytes data);

/* Connection callback: resolves the commands and key owners of a window, and prefetches the local keys. */
void prefetch_window(struct conn *conn, struct conn_window *window);
