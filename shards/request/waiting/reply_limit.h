/* reply_limit.h: how many replies a connection may have outstanding. The caller holds the coordinator's baton. */
#pragma once

#include "net/conn.h"

enum {
    REPLY_IN_FLIGHT_MAX = 1024,       /* the most outstanding commands per connection */
    REPLY_IN_FLIGHT_BYTES = 32 << 20, /* the most estimated bytes of outstanding commands or their replies */
};

/* shard->reply_limit, which output_limit_configure sets. */
struct reply_limit {
    size_t in_flight_bytes; /* for the shard's clients; at most REPLY_IN_FLIGHT_BYTES */
};

/* True if the in-flight limits and the wait position (conn.h) allow the connection another command. */
bool reply_has_capacity(const struct conn *conn);

/* Schedules a suspended connection to resume if it is not paused and is well below its in-flight limit. */
void reply_check_resume(struct conn *conn);
