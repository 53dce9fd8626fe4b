/* prefix_status.c: counters for the progress, and a text under a mutex that is held only to copy it. */
#include "shards/server/prefixes/prefix_status.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/monitoring.h"
#include "core/io/io_system.h"
#include "shards/runtime/server.h"

#include <inttypes.h>

void prefix_status_init(struct prefix_status *status) {
    pthread_mutex_init(&status->mutex, NULL);
}

void prefix_status_deinit(struct prefix_status *status) {
    dcheck(atomic_load(&status->running_count) == 0);
    dcheck(atomic_load(&status->done) == 0); /* I2 */
    buf_deinit(&status->latest);
    pthread_mutex_destroy(&status->mutex);
}

void prefix_status_configure(struct prefix_status *status, const struct config *config) {
    pthread_mutex_lock(&status->mutex);
    status->is_allowed = config_monitoring(config)->metrics_key_names;
    if (!status->is_allowed)
        buf_deinit(&status->latest); /* I1 */
    pthread_mutex_unlock(&status->mutex);
}

void prefix_status_begin(struct prefix_status *status, uint64_t work) {
    atomic_fetch_add(&status->running_count, 1);
    atomic_fetch_add(&status->work, work);
}

void prefix_status_advance(struct prefix_status *status, uint64_t done) {
    atomic_fetch_add(&status->done, done);
}

void prefix_status_end(struct prefix_status *status, uint64_t work, uint64_t done) {
    atomic_fetch_sub(&status->done, done); /* I2 */
    atomic_fetch_sub(&status->work, work);
    atomic_fetch_sub(&status->running_count, 1);
}

unsigned prefix_status_running_count(const struct server *server) {
    return atomic_load(&server->prefixes->running_count);
}

unsigned prefix_status_percent(const struct server *server) {
    const struct prefix_status *status = server->prefixes;
    uint64_t work = atomic_load(&status->work), done = atomic_load(&status->done);
    return work != 0 ? (unsigned)(100 * MIN_OF(done, work) / work) : 0;
}

void prefix_status_publish(struct prefix_status *status, struct bytes json) {
    pthread_mutex_lock(&status->mutex);
    if (status->is_allowed) { /* I1 */
        buf_clear(&status->latest, 0);
        buf_put_bytes(&status->latest, json);
        status->latest_ms = io_clock_ms(CLOCK_MONOTONIC);
    }
    pthread_mutex_unlock(&status->mutex);
}

void prefix_status_put_json(const struct server *server, struct buf *json) {
    struct prefix_status *status = server->prefixes;
    pthread_mutex_lock(&status->mutex);
    if (status->is_allowed) {
        buf_printf(json, ",\"prefixes\":{\"running\":%u,\"percent\":%u", prefix_status_running_count(server),
                   prefix_status_percent(server));
        if (status->latest.len != 0) {
            buf_printf(json, ",\"age\":%" PRId64 ",\"latest\":",
                       (io_clock_ms(CLOCK_MONOTONIC) - status->latest_ms) / MS_PER_S);
            buf_put_bytes(json, buf_bytes(&status->latest));
        }
        buf_put_char(json, '}');
    }
    pthread_mutex_unlock(&status->mutex);
}
