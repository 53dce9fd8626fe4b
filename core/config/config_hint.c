/* config_hint.c: the example that follows the error for a bad value.
 *
 * The error itself has Redis's words, which tools look for but which rarely say what to write instead:
 *
 *     argument must be a memory value (hint: use a whole number with an optional unit, such as 64kb, 512mb or 4gb; ...)
 *
 * A plain number gets the hint of its kind. A directive with a syntax of its own has a row in `hint_examples`. */
#include "core/config/config_id.h"
#include "core/config/config_internal.h"

#include <inttypes.h>

/* A valid value, as it is written in a configuration file. */
static const char *const hint_examples[CONFIG_COUNT] = {
    [CONFIG_bind] = "127.0.0.1 -::1",
    [CONFIG_client_output_buffer_limit] = "pubsub 32mb 8mb 60",
    [CONFIG_db_maxmemory] = "1 2gb allkeys-auto",
    [CONFIG_latency_tracking_info_percentiles] = "50 99 99.9",
    [CONFIG_maxmemory_clients] = "5%",
    [CONFIG_maxmemory_scripts] = "5%",
    [CONFIG_commandlog_request_larger_than] = "1mb",
    [CONFIG_commandlog_reply_larger_than] = "1mb",
    [CONFIG_notify_keyspace_events] = "Ex",
    [CONFIG_oom_score_adj_values] = "0 200 800",
    [CONFIG_priority_subnets] = "\"10.0.0.0/8 ::1\"",
    [CONFIG_proc_title_template] = "\"{title} {listen-addr}\"",
    [CONFIG_repl_redis_modules] = "ReJSON vectorset",
    [CONFIG_replicaof] = "192.0.2.1 6379",
    [CONFIG_save] = "3600 1 300 100",
    [CONFIG_ts_compaction_policy] = "avg:1M:30d;max:1h:0d",
    [CONFIG_unixsocketperm] = "770",
};

void config__put_hint(unsigned id, size_t arg_count, struct buf *error_out) {
    const struct config__row *row = &config__rows[id];
    if (hint_examples[id] != NULL) {
        buf_printf(error_out, " (hint: a valid value is %s)", hint_examples[id]);
        return;
    }
    switch (row->kind) {
    case CONFIG__MEMORY:
        BUF_PUT_LIT(error_out,
                    " (hint: use a whole number with an optional unit, such as 64kb, 512mb or 4gb; "
                    "not a fraction or a percentage)");
        break;
    case CONFIG__INT:
    case CONFIG__INT64:
        buf_printf(error_out, " (hint: use a whole number without a unit; the default is %" PRId64 ")",
                   (int64_t)row->number);
        break;
    case CONFIG__DOUBLE:
        buf_printf(error_out, " (hint: use a decimal number; the default is %g)", row->real->value);
        break;
    case CONFIG__BOOL:
    case CONFIG__ENUM:
    case CONFIG__STRING:
    case CONFIG__SPECIAL:
        /* For a single value, the error has already listed the valid words or named the fault. */
        if (arg_count != 1 && !(row->flags & CONFIG_MULTI_ARG))
            BUF_PUT_LIT(error_out,
                        " (hint: give one value, in quotes if it has spaces, and no comment after it)");
        break;
    }
}
