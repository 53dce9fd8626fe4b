/* prefix_status.h: what INFO and the status page know of MEMORY PREFIXES: the progress of the running reports, and the
 * latest result. Nothing here starts a report. Any thread.
 *
 *   I1  `latest` is empty unless is_allowed is set. Both change only under the mutex, so a report that ends while the
 *       operator withdraws the permission leaves no names behind.
 *   I2  `work` and `done` are the sums over the running reports, each of which subtracts what it has added. They are
 *       read one after the other, so their ratio may be off for a moment. */
#pragma once

#include "core/base/buf.h"

#include <pthread.h>
#include <stdatomic.h>

struct config;
struct server;

/* server->prefixes. Fields are private. */
struct prefix_status {
    atomic_uint running_count;
    atomic_uint_fast64_t work, done; /* I2 */
    pthread_mutex_t mutex;
    bool is_allowed;   /* metrics-key-names */
    struct buf latest; /* a JSON object */
    int64_t latest_ms; /* monotonic */
};

void prefix_status_init(struct prefix_status *status);
void prefix_status_deinit(struct prefix_status *status);

/* Follows metrics-key-names. */
void prefix_status_configure(struct prefix_status *status, const struct config *config);

/* A report begins with some units of work, advances by them, and ends with the sum of its advances. */
void prefix_status_begin(struct prefix_status *status, uint64_t work);
void prefix_status_advance(struct prefix_status *status, uint64_t done);
void prefix_status_end(struct prefix_status *status, uint64_t work, uint64_t done);

unsigned prefix_status_running_count(const struct server *server);

/* How much of their work the running reports have done; 0 if there are none. */
unsigned prefix_status_percent(const struct server *server);

/* Copies a result for the status page, if that may show key names. */
void prefix_status_publish(struct prefix_status *status, struct bytes json);

/* If the status page may show key names, appends `,"prefixes":` and an object with these members:
 *
 *   running, percent   see the functions above
 *   age                the seconds since the latest result, if there is one
 *   latest             that result: "db" unless it covers all, "idle-seconds", "total", "rest" and the array "groups",
 *                      each row as from prefix_rows_put_json */
void prefix_status_put_json(const struct server *server, struct buf *json);
