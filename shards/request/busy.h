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
    BUSY_IS_FUNCTION = 4, /* beside one of the states */
    BUSY_IS_GLOBAL = 8, /* it has taken keys of other shards, or acts as all of them: nobody can be served */
    BUSY_RUN_SHIFT = 4,
};

struct busy {
    atomic_uint_fast64_t word; /* any thread: number of the run, and enum busy_state; 0: no long script */
    atomic_uintptr_t client;   /* any thread: the connection that waits for it, not to be followed */
};

/* Is any script busy? */
bool busy_is_any(const struct server *server);

/* Does the connection wait for a long script of its own? Its later commands then wait, too, as with a server of one
 * thread. */
bool busy_is_caller(const struct server *server, const struct conn *conn);

/* Appends the -BUSY error that tells which script it is; that of a script if none is busy any more. */
void busy_put_error(const struct server *server, struct buf *error);

/* The state word of the script that holds up shard `index`, or any shard; 0 if there is none. */
uint64_t busy_word(const struct server *server, unsigned index);
uint64_t busy_any_word(const struct server *server);

/* Appends the -BUSY error for a state word. */
void busy_put_word_error(uint64_t word, struct buf *error);
