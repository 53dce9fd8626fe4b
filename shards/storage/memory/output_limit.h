/* output_limit.h: enforces client-output-buffer-limit and a small fixed limit for unauthenticated clients. */
#pragma once

#include "core/base/buf_ref.h"
#include "core/config/config.h"

struct shard;
struct conn;
struct resp_client;

enum {
    OUTPUT_LIMIT_UNAUTH_BYTES = 17 * 1024, /* as in Redis */
    OUTPUT_LIMIT_EXEMPT_BYTES = 16 * 1024, /* output up to this size never counts against a limit */
};

/* True if `bytes` violates the limit. *soft_since_ms tracks when the soft limit was reached; 0 while below it. */
bool output_limit_is_over(const struct config_output_limit *limit, size_t bytes, int64_t now_ms,
                          int64_t *soft_since_ms);

/* Returns the output size above which some limit may apply, or SIZE_MAX if there is no limit. */
size_t output_limit_check_bytes(const struct config *config, bool requires_auth);

/* conn_host.on_output_check: closes the connection and logs it if it is over its limit. On the connection's thread. */
void output_limit_check(struct conn *conn);

/* Returns the bytes that a reply adds to shard_conn.undelivered: its size, or 0 if that is below
 * BLOB_SHARE_MIN_BYTES. With `is_part` (REQUEST_IS_PART), the size excludes the trailer, which the client never gets
 * (fanout_clock.h). */
size_t output_limit_counted_bytes(struct buf_span reply, bool is_part);

/* Counts the complete reply at offset `begin` of `reply` in shard_conn.undelivered, and returns the amount
 * (output_limit_counted_bytes). Pass that amount to shard_conn_note_delivered on delivery. If the client's output now
 * exceeds its hard limit or maxmemory-clients, the reply is replaced by a gap (buf_ref.h), which closes the connection.
 * `shard` has run the request, and need not be the connection's shard.
 *
 *
 * Invariant: undelivered.bytes is the sum of these amounts over the undelivered replies. It publishes no other
 * data. */
size_t output_limit_count_reply(const struct shard *shard, struct conn *conn, struct buf *reply, size_t begin,
                                bool is_part);

/* resp_client.limit_bytes of shard->reply_client: the output size at which the client of the running command is closed,
 * or SIZE_MAX. */
size_t output_limit_of_current(const struct resp_client *client);

/* True if the connection has more output than the hard client-output-buffer-limit, so that the next flush closes it. */
bool output_limit_is_exceeded(const struct shard *shard, const struct conn *conn);

/* Recomputes the limits that the shard's connections and MONITOR cache. The caller holds the baton. */
void output_limit_configure(struct shard *shard);
