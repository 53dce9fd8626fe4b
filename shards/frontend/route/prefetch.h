/* prefetch.h: prefetches the keys of commands before they run.
 *
 * With a hundred thousand keys, a command has at least two cache misses, for the bucket and the entry. Those of many
 * commands can overlap (core/keyspace/keyspace_prefetch.c). In a pipeline, a whole window of commands is parsed
 * before the first runs. Without pipelining, the shard looks ahead in the input of several clients. Prefetching is
 * only a hint and never affects results. Only on the shard's own thread. */
#pragma once

#include "core/command/command_hash.h"
#include "core/keyspace/keyspace.h"
#include "net/conn.h"

struct shard;

enum { PREFETCH_KIND_BITS = 6 };

enum prefetch_need {
    PREFETCH_NEEDS_TIMING = 1 << 0,   /* the command lacks TRAIT_CONSTANT_COST */
    PREFETCH_NEEDS_ELEMENTS = 1 << 1, /* the command looks up a field, member or index */
    PREFETCH_NEEDS_READERS = 1 << 2,  /* an older replica may be unable to apply the command */
    PREFETCH_NEEDS_VALUES = 1 << 3,   /* the command, or one of its options, may read a value */
    PREFETCH_NEEDS_ROUTING = 1 << 4, /* the command is not simple, so it may need more than its key's owner */
    PREFETCH_NEEDS_WAKES = 1 << 5,   /* the command may wake a blocked client */
};

/* What is known of all requests with this name, in this spelling, and this argument count. argv[1] is their key. */
struct prefetch_kind {
    struct command_words name;
    const struct command *command;
    int argc; /* 0, which matches no request, if `name` does not cover the whole name */
    uint8_t name_len;
    bool is_simple; /* see struct conn_request */
    bool is_write;
    uint16_t needs; /* enum prefetch_need and enum audience_kind */
};

/* One per shard; zero-initialize it. */
struct prefetch {
    struct prefetch_kind kinds[1 << PREFETCH_KIND_BITS]; /* a direct-mapped cache */
    const struct conn_request *must_wait; /* the result of audience_check_window for the current window */
    int db;
    struct keyspace_plan plan; /* keys of `db` that were found by lookahead and are not prefetched yet */
};

/* Connection callback: records the key of a command that is not parsed yet. */
void prefetch_lookahead(const struct conn *conn, struct bytes data);

/* Sets the command of a request that is in no window yet, and whether it is simple. Returns its needs. */
unsigned prefetch_look_up(const struct shard *shard, struct conn_request *request);

/* Connection callback: resolves the commands and key owners of a window, and prefetches the local keys. */
void prefetch_window(struct conn *conn, struct conn_window *window);
