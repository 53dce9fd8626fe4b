/* reply_limit.c: a connection that is suspended for too many commands in flight goes on the resume list once half of
 * them have replied. Only the event loop resumes parsing, because this code may run during a visit. */
#include "shards/request/waiting/reply_limit.h"

#include "shards/request/waiting/conn_suspend.h"

/* True if the commands before the wait position have been answered, or have run if that is enough
 * (run_wait_position). */
static inline bool reply_has_reached_wait_position(const struct conn *conn) {
    return LIKELY(!conn_is_before_wait_position(conn)) ||
           (conn->wait_position == shard_conn_of(conn)->route.run_wait_position &&
            reply_order_is_filled(&conn->order, conn->wait_position - 1));
}

static inline size_t reply_bytes_max(const struct conn *conn) {
    const struct shard *shard = conn->host->ctx;
    return UNLIKELY(conn->is_primary) ? REPLY_IN_FLIGHT_BYTES : shard->reply_limit->in_flight_bytes;
}

/* A short pipeline that has begun below the limits may exceed them, unless the cold budget has lowered them. */
ATTR_NOINLINE static bool reply_may_exceed_limits(const struct conn *conn) {
    return conn_is_in_short_pipeline(conn) && reply_bytes_max(conn) == REPLY_IN_FLIGHT_BYTES;
}

ATTR_LINK_INLINE bool reply_has_capacity(const struct conn *conn) {
    uint64_t outstanding = reply_order_outstanding(&conn->order);
    if (outstanding == 0)
        return true;
    if (!reply_has_reached_wait_position(conn))
        return false;
    return LIKELY(outstanding < REPLY_IN_FLIGHT_MAX &&
                  outstanding * conn->reply_bytes_estimate < reply_bytes_max(conn)) ||
           reply_may_exceed_limits(conn);
}

void reply_check_resume(struct conn *conn) {
    if (conn->is_blocked && !conn->close_asap &&
        reply_order_outstanding(&conn->order) <= REPLY_IN_FLIGHT_MAX / 2 && reply_has_capacity(conn))
        conn_resume_soon(conn);
}
