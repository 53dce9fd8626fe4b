/* output_limit.h: enforces client-output-buffer-limit and a small fixed limit for unauthenticated clients. */
#pragma once

#include "core/config/config.h"

struct shard;
struct conn;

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
