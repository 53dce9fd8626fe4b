/* effect_reservation.c: applies each step of a reservation to the AOF and the replication log, and gives it an LSN. */
#include "shards/execute/command/effect_reservation.h"

#include "shards/execute/command/commit_command.h"
#include "shards/storage/persistence/aof.h"

/* Ends the current AOF frame first, so that the reserved LSN is above the LSNs of all earlier frames and is covered by
 * the reserved frame. */
static uint64_t reserve_lsn(struct shard *shard, bool may_write, bool is_part) {
    if (!shard->has_lsns || !may_write)
        return 0;
    if (shard->aof != NULL)
        aof_end_frame(shard);
    return commit_reserve(shard, is_part);
}

/* Reserves the place in the replication log. Call it before reserve_lsn: the chunk records the last LSN before it. */
static struct repl_chunk *reserve_chunk(struct shard *shard, bool is_fence) {
    return effect_log_is_on(shard) ? effect_log_reserve(shard, is_fence, commit_cut(shard)) : NULL;
}

void effect_reservation_reserve(struct shard *shard, struct effect_reservation *reservation,
                                const struct request *request) {
    struct repl_chunk *chunk = reserve_chunk(shard, false);
    uint64_t lsn = reserve_lsn(shard, request_may_write(request), request_is_txn_part(request));
    *reservation = (struct effect_reservation){.aof = aof_reserve(shard, request), .repl = chunk, .lsn = lsn};
}

void effect_reservation_reserve_part(struct shard *shard, struct effect_reservation *reservation,
                                     const struct request *request, uint64_t txn_id,
                                     const struct shard_set *writers) {
    struct repl_chunk *chunk = reserve_chunk(shard, writers != NULL);
    uint64_t lsn = reserve_lsn(shard, writers != NULL, true);
    *reservation = (struct effect_reservation){
        .aof = writers ? aof_reserve_part(shard, request, txn_id, writers) : NULL, .repl = chunk, .lsn = lsn};
}

static void enter(struct shard *shard, struct effect_reservation *reservation, struct repl_chunk *chunk,
                  enum repl_phase phase) {
    reservation->outer = shard->run->reservation;
    shard->run->reservation = reservation;
    if (reservation->aof != NULL)
        aof_end_frame(shard);
    reservation->outer_target = effect_log_target(shard);
    effect_log_enter(shard, chunk, phase);
}

void effect_reservation_enter(struct shard *shard, struct effect_reservation *reservation,
                              enum repl_phase phase) {
    reservation->noted_in = phase == REPL_PHASE_BEFORE ? NULL : reservation;
    enter(shard, reservation, reservation->repl, phase);
}

void effect_reservation_enter_txn(struct shard *shard, struct effect_reservation *own,
                                  struct effect_reservation *first) {
    own->noted_in = first;
    enter(shard, own, first->repl, REPL_PHASE_COMMAND);
}

void effect_reservation_leave(struct shard *shard) {
    struct effect_reservation *reservation = shard->run->reservation;
    if (reservation->aof != NULL)
        aof_leave(shard, reservation->aof);
    effect_log_leave(shard, reservation->outer_target);
    shard->run->reservation = reservation->outer;
}

void effect_reservation_append(struct effect_reservation *reservation, struct bytes effects) {
    if (reservation->aof != NULL)
        aof_append_reserved(reservation->aof, effects);
}

void effect_reservation_init_draft(struct effect_draft *draft) {
    *draft = (struct effect_draft){.reservation.repl = &draft->chunk};
}

void effect_reservation_end_draft(struct shard *shard, struct effect_draft *draft, bool is_kept) {
    if (is_kept) {
        shard->run->reservation->noted_in->effects |= draft->reservation.effects;
        effect_log_put_draft(shard, &draft->chunk);
    }
    buf_deinit(&draft->chunk.records);
}

uint64_t effect_reservation_finish(struct shard *shard, struct effect_reservation *reservation) {
    dcheck(shard->run->reservation != reservation);
    effect_log_close(shard, reservation->repl);
    bool is_in_aof = reservation->aof != NULL && aof_fill(shard, reservation->aof);
    uint64_t lsn = reservation->lsn;
    if (lsn == 0 && reservation->effects != 0)
        lsn = commit_reserve(shard, false);
    return lsn != 0 ? commit_fill(shard, lsn, reservation->effects, is_in_aof) : 0;
}

uint64_t effect_reservation_finish_stopped(struct shard *shard, struct effect_reservation *own,
                                           const struct effect_reservation *first, bool has_read) {
    if (own->lsn != 0)
        own->effects = first->effects;
    uint64_t seen = has_read ? commit_read_all_lsn(shard) : 0;
    uint64_t written = effect_reservation_finish(shard, own);
    commit_track_write_all(shard, written);
    return lsn_later(written, seen);
}

bool effect_reservation_is_entered(const struct shard *shard) {
    return shard_aof_reservation(shard) != NULL || effect_log_target(shard).chunk != NULL;
}
