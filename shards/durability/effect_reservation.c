/* effect_reservation.c: applies each step to both logs. */
#include "shards/durability/effect_reservation.h"

#include "shards/durability/aof.h"

void effect_reservation_reserve(struct shard *shard, struct effect_reservation *reservation,
                                const struct request *request) {
    *reservation = (struct effect_reservation){.aof = aof_reserve(shard, request),
                                               .repl = repl_log_reserve(shard->repl_log)};
}

void effect_reservation_reserve_part(struct shard *shard, struct effect_reservation *reservation,
                                     uint64_t txn_id, const struct shard_set *writers) {
    *reservation =
        (struct effect_reservation){.aof = writers ? aof_reserve_part(shard, txn_id, writers) : NULL,
                                    .repl = repl_log_reserve(shard->repl_log)};
}

static void enter(struct shard *shard, struct effect_reservation *reservation, struct repl_chunk *chunk,
                  enum repl_phase phase) {
    reservation->outer = shard->reservation;
    shard->reservation = reservation;
    if (reservation->aof != NULL)
        aof_enter(shard);
    reservation->outer_target = repl_log_enter(shard->repl_log, chunk, phase);
}

void effect_reservation_enter(struct shard *shard, struct effect_reservation *reservation,
                              enum repl_phase phase) {
    enter(shard, reservation, reservation->repl, phase);
}

void effect_reservation_enter_txn(struct shard *shard, struct effect_reservation *own,
                                  const struct effect_reservation *first) {
    enter(shard, own, first->repl, REPL_PHASE_COMMAND);
}

void effect_reservation_leave(struct shard *shard) {
    struct effect_reservation *reservation = shard->reservation;
    if (reservation->aof != NULL)
        aof_leave(shard, reservation->aof);
    repl_log_leave(shard->repl_log, reservation->outer_target);
    shard->reservation = reservation->outer;
}

void effect_reservation_append(struct effect_reservation *reservation, struct bytes effects) {
    if (reservation->aof != NULL)
        aof_append_reserved(reservation->aof, effects);
}

uint64_t effect_reservation_finish(struct shard *shard, struct effect_reservation *reservation) {
    dcheck(shard->reservation != reservation);
    repl_log_close(reservation->repl);
    return reservation->aof != NULL ? aof_fill(shard, reservation->aof) : 0;
}

bool effect_reservation_is_entered(const struct shard *shard) {
    return shard_aof_reservation(shard) != NULL || repl_log_is_in_reservation(shard->repl_log);
}
