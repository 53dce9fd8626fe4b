/* client_pause.h: CLIENT PAUSE: for a while clients' commands, or only those that write, wait where they are.
 *
 * Each shard has its own copy of the pause, set and ended by a message. A command that must wait is not taken: its
 * connection keeps it in its input and stands in a list until the pause is over. Replies to what was taken before still
 * leave. Nothing expires actively while a pause is on, so that a copy made meanwhile stays equal.
 *
 * Owner: whoever acts as the shard. */
#pragma once

#include "core/base/link.h"

#include <stdint.h>

struct shard;
struct conn;

struct client_pause {
    int64_t until_ms;    /* wall clock; 0: no pause */
    bool is_for_all;     /* else for commands that write */
    struct link waiting; /* connections, by paused_link */
};

void client_pause_init(struct client_pause *pause);

/* Must this connection's next command wait? */
bool client_pause_applies(const struct shard *shard, const struct conn *conn, bool may_write);

/* The connection's next command waits: its host is told to take it again when the pause is over. */
void client_pause_wait(struct shard *shard, struct conn *conn);

/* Begins a pause. One that is on is for the commands of the new one from now on, and ends when the later of both
 * does; who waits is asked again. */
void client_pause_begin(struct shard *shard, int64_t until_ms, bool is_for_all);

/* Ends it; harmless when there is none. */
void client_pause_end(struct shard *shard);

/* Ends a pause whose time is over; once a turn. */
void client_pause_check(struct shard *shard);

/* The number of connections that wait. */
unsigned client_pause_count(const struct shard *shard);
