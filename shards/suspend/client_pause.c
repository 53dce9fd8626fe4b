/* client_pause.c: a deadline, and the connections that are suspended until then.
 *
 *   I1  A connection has SUSPEND_PAUSE only while is_blocked, that is, while it has a postponed command.
 *   I2  Ending a pause moves them all to shard->resume, which the shard's own thread processes. Under a new pause
 *       they return to the list.
 *   I3  A client cannot observe a hold. Unlike a paused one, it does not count as blocked, and its commands run even
 *       if it has disconnected. */
#include "shards/suspend/client_pause.h"

#include "net/conn.h"
#include "shards/runtime/server.h"
#include "shards/suspend/busy.h"
#include "shards/suspend/conn_suspend.h"

bool client_pause_applies(const struct shard *shard, const struct conn *conn, bool may_write) {
    const struct client_pause *pause = shard->pause;
    if (pause->until_ms == 0 || conn->is_exempt_from_pause)
        return false;
    return pause->is_for_all || may_write;
}

bool client_pause_postpone(struct shard *shard, struct conn *conn, bool may_write) {
    conn->is_postponed = client_pause_applies(shard, conn, may_write); /* I3 */
    if (!conn->is_postponed && !client_pause_holds(shard, conn))
        return false;
    conn_suspend(conn, conn->is_postponed ? SUSPEND_PAUSE : SUSPEND_HOLD); /* I1 */
    return true;
}

void client_pause_recheck_retries(struct shard *shard) {
    shard->pause->may_have_ended = true;
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* I2 */
static void client_pause_resume_all(struct shard *shard) {
    conn_suspend_end(shard, SUSPEND_PAUSE);
    client_pause_recheck_retries(shard);
}

void client_pause_begin(struct shard *shard, int64_t until_ms, bool is_for_all) {
    if (until_ms > shard->pause->until_ms)
        shard->pause->until_ms = until_ms;
    shard->pause->is_for_all = is_for_all;
    client_pause_resume_all(shard);
}

void client_pause_end(struct shard *shard) {
    shard->pause->until_ms = 0;
    client_pause_resume_all(shard);
}

void client_pause_hold(struct shard *shard) {
    shard->pause->hold_count++;
}

void client_pause_release(struct shard *shard) {
    must(shard->pause->hold_count > 0);
    if (--shard->pause->hold_count == 0)
        client_pause_recheck_retries(shard); /* wakes the shard, also for client_pause_resume_held */
}

static bool is_holding(const struct shard *shard) {
    return shard->pause->hold_count != 0 && !busy_is_any(shard->server);
}

bool client_pause_holds(const struct shard *shard, const struct conn *conn) {
    return is_holding(shard) && !conn->is_exempt_from_pause;
}

void client_pause_resume_held(struct shard *shard) {
    if (conn_suspend_has_any(shard, SUSPEND_HOLD) && !is_holding(shard))
        conn_suspend_end_now(shard, SUSPEND_HOLD);
}

void client_pause_check(struct shard *shard) {
    if (UNLIKELY(shard->pause->until_ms != 0) && shard->engine.now_ms >= shard->pause->until_ms)
        client_pause_end(shard);
}
