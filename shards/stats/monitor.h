/* monitor.h: MONITOR: clients that are shown every command.
 *
 * A shard writes down the commands that it routes, as lines, while anybody in the server monitors, and the calls of
 * the scripts that it runs. At the end of a turn, or of a script, the lines go, as one message, to each shard that
 * has monitors, and from there to the clients. So a monitor sees the commands of one connection in their order, a
 * script before its calls, and what different shards do in the order in which the lines arrive.
 *
 * Owner: whoever acts as the shard. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "core/command/command.h"

#include <stdatomic.h>

struct shard;
struct conn;

struct monitor {
    struct link clients; /* connections of this shard, by monitor_link */
    struct buf lines;    /* not sent yet */
    atomic_uint count;   /* our connections that MONITOR */
};

void monitor_init(struct monitor *monitor);
void monitor_deinit(struct monitor *monitor);

/* conn_host.on_monitor: the connection begins or ends to be shown commands. */
void monitor_set_enabled(struct conn *conn, bool is_on);

/* Writes the command down, unless it is one that is not shown. Call it while server->metrics->monitor_count is not
 * 0. */
void monitor_feed(struct shard *shard, const struct conn *conn, const struct command *command, int argc,
                  const struct bytes *argv);

/* The same for what a script calls. Call monitor_flush when it has ended. */
void monitor_feed_script_call(struct shard *shard, int db, const struct command *command, int argc,
                              const struct bytes *argv);

/* Sends the lines that were written down. */
void monitor_flush(struct shard *shard);

/* Appends the text between quotes, bytes outside ASCII as \xHH. */
void monitor_put_quoted(struct buf *line, struct bytes text);
