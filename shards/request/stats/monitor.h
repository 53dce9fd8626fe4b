/* monitor.h: the MONITOR feed.
 *
 * While any client is monitoring, each shard formats a line for every command it routes and every call from its
 * scripts. At the end of an event loop iteration or script it sends the lines in one message to each shard that has
 * monitors. A monitor therefore sees one connection's commands in order, a script before its calls, and the lines of
 * different shards in arrival order.
 *
 * Owner: the holder of the shard's baton. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "core/command/command.h"

#include <stdatomic.h>

struct shard;
struct conn;

struct monitor {
    struct link clients; /* connections of this shard, by monitor_link */
    struct buf lines;    /* formatted lines that have not been sent yet */
    /* The output size at which a monitor is closed, or SIZE_MAX. It follows the configuration. */
    size_t limit_bytes;
    bool has_dropped;  /* lines are missing, because `lines` has reached the output limit */
    atomic_uint count; /* length of `clients`; any thread may read it */
};

void monitor_init(struct monitor *monitor);
void monitor_deinit(struct monitor *monitor);

/* conn_host.on_monitor: adds or removes a monitor. */
void monitor_set_enabled(struct conn *conn, bool is_on);

/* Buffers a line for the command, unless it is an admin command. Call if server->stats->monitor_count is not 0. */
void monitor_feed(struct shard *shard, const struct conn *conn, const struct command *command, int argc,
                  const struct bytes *argv);

/* Like monitor_feed, for a call from a script. Call monitor_flush when the script ends. */
void monitor_feed_script_call(struct shard *shard, int db, const struct command *command, int argc,
                              const struct bytes *argv);

/* Sends the buffered lines to all monitors. */
void monitor_flush(struct shard *shard);
