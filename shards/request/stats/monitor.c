/* monitor.c: formats each line once, then copies it per monitoring shard and per client.
 *
 * Without monitors the cost is one load of server->stats->monitor_count per command. A slow monitor is subject to
 * the output buffer limits and never delays other clients.
 *
 *   I1  A shard's count is the length of its list, and monitor_count is their sum. Other threads use both only as
 *       hints: lines that reach a shard without monitors are dropped.
 *   I2  Lines are queued after the client's outstanding replies, so the +OK of MONITOR comes first.
 *   I3  One script can cause any number of lines before they are sent. Once they exceed the output limit, further
 *       lines are dropped, and the monitors get a gap (buf_ref.h) instead, which closes them. */
#include "shards/request/stats/monitor.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "shards/request/stats/redact.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"

#include <inttypes.h>

enum { MONITOR_KEEP_BYTES = 16 * 1024 };

struct monitor_lines {
    struct message message;
    struct buf text;
};

void monitor_init(struct monitor *monitor) {
    link_init_head(&monitor->clients);
    buf_init(&monitor->lines);
    monitor->limit_bytes = SIZE_MAX;
}

void monitor_deinit(struct monitor *monitor) {
    buf_deinit(&monitor->lines);
}

void monitor_set_enabled(struct conn *conn, bool is_on) {
    struct shard *shard = conn->host->ctx;
    if (is_on == link_is_linked(&shard_conn_of(conn)->monitor_link))
        return;
    if (is_on) {
        monitor_flush(shard); /* the new monitor must not see earlier commands */
        link_push_back(&shard->monitor->clients, &shard_conn_of(conn)->monitor_link);
        atomic_fetch_add_explicit(&shard->monitor->count, 1, memory_order_release);
        atomic_fetch_add_explicit(&shard->server->stats->monitor_count, 1, memory_order_release); /* I1 */
    } else {
        link_remove(&shard_conn_of(conn)->monitor_link);
        atomic_fetch_sub_explicit(&shard->monitor->count, 1, memory_order_release);
        atomic_fetch_sub_explicit(&shard->server->stats->monitor_count, 1, memory_order_release);
    }
}

/* ---- formatting ---- */

static void monitor_put_origin(struct buf *line, const struct conn *conn) {
    int len = (int)strlen(conn->addr);
    if (conn->is_unix)
        buf_printf(line, "[%d unix:%.*s]", conn->db, MAX_OF(len - 2, 0), conn->addr); /* without ":0" */
    else
        buf_printf(line, "[%d %s]", conn->db, conn->addr);
}

/* Appends the line for one command. `conn` is NULL for a call from a script. CMD_SKIP_MONITOR is ignored: in Redis it
 * only means that EVAL and similar commands feed the monitors themselves, ahead of their calls. */
static void monitor_put_line(struct shard *shard, const struct conn *conn, int db,
                             const struct command *command, int argc, const struct bytes *argv) {
    if (command->flags & CMD_ADMIN)
        return;
    struct buf *line = &shard->monitor->lines;
    if (line->len > MONITOR_KEEP_BYTES && line->len >= shard->monitor->limit_bytes) {
        shard->monitor->has_dropped = true; /* I3 */
        return;
    }
    int64_t now_us = io_fresh_wall_us(shard->io);
    int shown = redact_from(command, argc, argv);
    buf_printf(line, "+%" PRId64 ".%06d ", now_us / US_PER_S, (int)(now_us % US_PER_S));
    if (conn)
        monitor_put_origin(line, conn);
    else
        buf_printf(line, "[%d lua]", db);
    for (int i = 0; i < argc; i++) {
        buf_put_char(line, ' ');
        buf_put_quoted(line, i < shown ? argv[i] : BYTES_LIT(REDACT_TEXT));
    }
    BUF_PUT_LIT(line, "\r\n");
}

void monitor_feed(struct shard *shard, const struct conn *conn, const struct command *command, int argc,
                  const struct bytes *argv) {
    monitor_put_line(shard, conn, conn->db, command, argc, argv);
}

void monitor_feed_script_call(struct shard *shard, int db, const struct command *command, int argc,
                              const struct bytes *argv) {
    monitor_put_line(shard, NULL, db, command, argc, argv);
}

/* ---- delivery ---- */

static void monitor_deliver(struct shard *shard, const struct buf *text) {
    LINK_FOR_EACH (struct shard_conn, client, &shard->monitor->clients, monitor_link)
        conn_push_span(&client->conn, buf_span_all(text)); /* I2 */
}

static void monitor_on_lines(struct shard *shard, struct message *message) {
    struct monitor_lines *lines = CONTAINER_OF(message, struct monitor_lines, message);
    monitor_deliver(shard, &lines->text);
    buf_deinit(&lines->text);
    mem_free(lines);
}

void monitor_flush(struct shard *shard) {
    struct buf *text = &shard->monitor->lines;
    if (LIKELY(text->len == 0))
        return;
    if (shard->monitor->has_dropped)
        buf_replace_with_gap(text, 0, 0); /* I3 */
    shard->monitor->has_dropped = false;
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        struct shard *other = shard->server->shards[i];
        if (other == shard || atomic_load_explicit(&other->monitor->count, memory_order_acquire) == 0)
            continue;
        struct monitor_lines *lines = mem_zalloc_uncounted(sizeof *lines);
        lines->message.run = monitor_on_lines;
        buf_put_span(&lines->text, buf_span_all(text));
        shard_send(shard, i, &lines->message);
    }
    monitor_deliver(shard, text);
    buf_clear(text, MONITOR_KEEP_BYTES);
}
