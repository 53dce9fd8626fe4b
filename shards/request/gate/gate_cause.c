/* gate_cause.c: each sample adds to the idle time of the causes that have a wait, and progress resets that time.
 *
 * Time is counted in samples and not read from a clock, so a process that has been paused does not look stalled.
 *
 *   I1  Only the main thread raises idle_ms, by compare-and-swap, so it never undoes a report of progress.
 *
 * A stall by itself neither changes the reply to PING nor starts a failover. A write that has run, and only waits for
 * its own append to the AOF, is no stall: health reports it as disk-stuck.
 *
 * The AOF and the flash tier need all shards to make progress, so a long command can stall them although the device
 * is sound. A replica that stops reading holds up writes for less than a second (REPL_CREDIT_MS), so a stall of that
 * cause points to a busy shard too. */
#include "shards/request/gate/gate_cause.h"

#include "core/base/time_units.h"
#include "shards/request/gate/gate_state.h"
#include "shards/runtime/server.h"

#define NO_COUNTER GATE_REASON_COUNT

static const struct {
    enum gate_reason reason;
    const char *name, *text;
} causes[GATE_CAUSE_COUNT] = {
#define CAUSE(id, name, reason, text)                                                                        \
    [GATE_CAUSE_##id] = {reason, name, "writes are stalled, waiting for " text},
#include "shards/request/gate/gate_cause.def"
#undef CAUSE
};

void gate_cause_set(struct server *server, enum gate_cause cause, bool is_waiting) {
    int before = atomic_fetch_add(&server->gate->causes[cause].wait_count, is_waiting ? 1 : -1);
    must(is_waiting || before > 0);
    if (!is_waiting)
        gate_cause_note_progress(server, cause);
    if (causes[cause].reason != NO_COUNTER)
        gate_set(server, causes[cause].reason, is_waiting);
}

void gate_cause_note_progress(struct server *server, enum gate_cause cause) {
    atomic_int *idle_ms = &server->gate->causes[cause].idle_ms;
    if (atomic_load_explicit(idle_ms, memory_order_relaxed) != 0)
        atomic_store(idle_ms, 0);
}

static bool cause_is_stalled(const struct server *server, enum gate_cause cause) {
    return atomic_load(&server->gate->causes[cause].idle_ms) > GATE_STALL_MS;
}

void gate_cause_sample(struct server *server, int period_ms) {
    if (atomic_load(&server->is_stopping)) /* the waits of a shutdown never end */
        return;
    for (enum gate_cause cause = GATE_CAUSE_NONE + 1; cause < GATE_CAUSE_COUNT; cause++) {
        struct gate_cause_state *state = &server->gate->causes[cause];
        int idle_ms = atomic_load(&state->idle_ms);
        if (atomic_load(&state->wait_count) == 0)
            gate_cause_note_progress(server, cause);
        else if (idle_ms <= GATE_STALL_MS)
            atomic_compare_exchange_strong(&state->idle_ms, &idle_ms, idle_ms + period_ms); /* I1 */
        if (cause_is_stalled(server, cause) == state->is_logged)
            continue;
        state->is_logged = !state->is_logged;
        if (state->is_logged)
            logger_log(&server->logger, LOGLEVEL_WARNING, "No progress for %d seconds: %s (%s)",
                       (int)(GATE_STALL_MS / MS_PER_S), causes[cause].text, causes[cause].name);
        else
            logger_log(&server->logger, LOGLEVEL_WARNING, "The stall of writes has ended (%s)",
                       causes[cause].name);
    }
}

struct gate_stall gate_cause_find_stall(const struct server *server) {
    for (enum gate_cause cause = GATE_CAUSE_NONE + 1; cause < GATE_CAUSE_COUNT; cause++)
        if (cause_is_stalled(server, cause))
            return (struct gate_stall){cause, causes[cause].name, causes[cause].text};
    return (struct gate_stall){.name = "none"};
}

#undef NO_COUNTER
