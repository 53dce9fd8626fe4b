/* conn_withhold.h: keeps the end of a connection's output from being sent for a time (conn_write.c).
 *
 * An *output offset* counts the bytes of the connection's output since it was opened. Withheld output counts towards
 * the limits like any other. Any holder of the shard's baton may call these functions. */
#pragma once

#include "net/conn.h"

#define CONN_WITHHOLD_NONE UINT64_MAX

/* The offset at which the next output begins, apart from the replies and pushes that are still being ordered. */
static inline uint64_t conn_output_offset(const struct conn *conn) {
    return conn->activity.net_out_bytes + conn->waiting.bytes + buf_size(&conn->out);
}

/* Sends nothing from `offset` on, until the next call. The output before it is flushed as usual. */
void conn_withhold_output(struct conn *conn, uint64_t offset);
