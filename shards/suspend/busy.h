/* busy.h: which shards are held up by a long script, so that requests for them get -BUSY.
 *
 * script_busy.c writes this state. Any thread may read it. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct buf;
struct conn;
struct server;

enum busy_state {
    BUSY_MAY_BE_KILLED = 1,
    BUSY_HAS_WRITTEN = 2,
    BUSY_KILLED = 3,
    BUSY_STATE_BITS = 3,
    BUSY_IS_FUNCTION = 4, /* flag, combined with a state */
    BUSY_IS_GLOBAL = 8,   /* uses lent keys or a global transaction: all shards are busy */
    BUSY_RUN_SHIFT = 4,
};

struct busy {
    atomic_uint_fast64_t word; /* run number and enum busy_state; 0: not busy */
    atomic_uintptr_t client;   /* the calling connection; compare only, never dereference */
};

/* Is any script busy? */
bool busy_is_any(const struct server *server);

/* True if this connection called a busy script. Its later commands wait instead of getting -BUSY, as in Redis. */
bool busy_is_caller(const struct server *server, const struct conn *conn);

/* Appends the -BUSY error for the busy script or function; the script variant if none is busy any more. */
void busy_put_error(const struct server *server, struct buf *error);

/* The state word of the script that holds up shard `index`, or any shard; 0 if there is none. */
uint64_t busy_word(const struct server *server, unsigned index);
uint64_t busy_any_word(const struct server *server);

/* Appends the -BUSY error for a state word. */
void busy_put_word_error(uint64_t word, struct buf *error);
