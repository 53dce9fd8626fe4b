/* client_pause.c: a deadline and a count of holds, kept in step with the bits of the shard's word.
 *
 *   I1  One of the two pause bits is set exactly while pause_until_ms is not 0, and the bit of GATE_HOLD exactly while
 *       hold_count is not 0.
 *   I2  Any change of the pause moves its connections to shard->resume, which the shard's own thread processes. Under a
 *       new pause they return to the list. */
#include "shards/request/gate/client_pause.h"

#include "core/base/min_max.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/gate/gate_state.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"

void client_pause_recheck_retries(struct shard *shard) {
    shard->gate->has_retries_due = true;
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

bool client_pause_take_recheck(struct shard *shard) {
    if (LIKELY(!shard->gate->has_retries_due))
        return false;
    shard->gate->has_retries_due = false;
    return true;
}

static void set_pause(struct shard *shard, int64_t until_ms, bool is_for_all) {
    struct gate *gate = shard->gate;
    gate->pause_until_ms = until_ms;
    gate__set_local(gate, GATE_PAUSE_WRITES, until_ms != 0 && !is_for_all); /* I1 */
    gate__set_local(gate, GATE_PAUSE_ALL, until_ms != 0 && is_for_all);
    conn_suspend_end(shard, SUSPEND_PAUSE); /* I2 */
    client_pause_recheck_retries(shard);
}

void client_pause_begin(struct shard *shard, int64_t until_ms, bool is_for_all) {
    set_pause(shard, MAX_OF(until_ms, shard->gate->pause_until_ms), is_for_all);
}

void client_pause_end(struct shard *shard) {
    set_pause(shard, 0, false);
}

void client_pause_check(struct shard *shard) {
    if (UNLIKELY(shard->gate->pause_until_ms != 0) &&
        io_now_ns(shard->io) / NS_PER_MS >= shard->gate->pause_until_ms)
        client_pause_end(shard);
}

bool client_pause_has_deadline(const struct shard *shard) {
    return shard->gate->pause_until_ms != 0;
}

int64_t client_pause_until_ms(const struct shard *shard) {
    return shard->gate->pause_until_ms;
}

void client_pause_hold(struct shard *shard) {
    shard->gate->hold_count++;
    gate_cause_set(shard->server, GATE_CAUSE_TRANSACTION, true);
    gate__set_local(shard->gate, GATE_HOLD, true); /* I1 */
}

void client_pause_release(struct shard *shard) {
    must(shard->gate->hold_count > 0);
    dcheck(shard->gate->word & GATE_BIT(GATE_HOLD)); /* I1 */
    gate_cause_set(shard->server, GATE_CAUSE_TRANSACTION, false);
    shard->gate->ended_holds++;
    if (--shard->gate->hold_count != 0)
        return;
    gate__set_local(shard->gate, GATE_HOLD, false); /* I1 */
    client_pause_recheck_retries(shard);            /* wakes the shard, also for client_pause_resume_held */
}

uint32_t client_pause_count_ended_holds(const struct shard *shard) {
    return shard->gate->ended_holds;
}

void client_pause_set_solo(struct shard *shard, enum client_pause_solo solo) {
    gate__set_local(shard->gate, GATE_SOLO, solo != CLIENT_PAUSE_NO_SOLO);
    shard->gate->is_solo_granted = solo == CLIENT_PAUSE_SOLO_GRANTED;
    if (solo == CLIENT_PAUSE_NO_SOLO)
        conn_suspend_end(shard, SUSPEND_SOLO);
}

bool client_pause_try_grant_solo(struct shard *shard) {
    if ((shard->gate->word & GATE_BIT(GATE_SOLO)) || shard->gate->delays_solos)
        return false;
    client_pause_set_solo(shard, CLIENT_PAUSE_SOLO_GRANTED);
    return true;
}

bool client_pause_try_delay_solos(struct shard *shard) {
    shard->gate->delays_solos =
        !(shard->gate->word & GATE_BIT(GATE_SOLO)) || atomic_load(&shard->server->is_stopping);
    return shard->gate->delays_solos;
}

void client_pause_allow_solos(struct shard *shard) {
    shard->gate->delays_solos = false;
}

bool client_pause_delays_solos(const struct shard *shard) {
    return shard->gate->delays_solos;
}

/* A hold or solo does not apply while a script is busy, because it must be possible to kill the script. While a shard
 * is stuck, it does not apply to AUTH and SHUTDOWN. */
void client_pause_resume_held(struct shard *shard) {
    if (UNLIKELY(busy_is_any(shard->server))) {
        conn_suspend_end(shard, SUSPEND_SOLO);
        conn_suspend_end(shard, SUSPEND_SOLOIST);
    }
    if (conn_suspend_has_any(shard, SUSPEND_HOLD) &&
        (shard->gate->hold_count == 0 || busy_is_any(shard->server) || busy_is_any_stuck(shard->server)))
        conn_suspend_end_now(shard, SUSPEND_HOLD);
}
