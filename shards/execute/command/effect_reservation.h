/* effect_reservation.h: keeps a request's place in the AOF and in the replication log until it runs.
 *
 * Both logs are in arrival order (aof.c, effect_log.h). A request that runs later than it arrived, because it waits for
 * key locks or is part of a transaction, therefore reserves its place on arrival:
 *
 *   reserve   once, on arrival
 *   enter     effects now go to the reservation
 *   leave     they go where they went before; enter and leave may be repeated
 *   finish    once, also if the request never ran; what follows it in the logs may then be written
 *
 * All functions work with either log off. The struct is in shard.h, for the layers that embed it. The caller holds
 * the baton of `shard`, which is the one that made the reservation unless stated otherwise. */
#pragma once

#include "shards/request/commit/effect_log.h"
#include "shards/runtime/shard.h"

/* Reserves the place of a request that has to wait for key locks on this shard. */
void effect_reservation_reserve(struct shard *shard, struct effect_reservation *reservation,
                                const struct request *request);

/* Reserves the place of this shard's part of a transaction. `writers` are the shards that write a part to their AOF;
 * NULL if it only reads. */
void effect_reservation_reserve_part(struct shard *shard, struct effect_reservation *reservation,
                                     const struct request *request, uint64_t txn_id,
                                     const struct shard_set *writers);

/* Directs the shard's effects to `reservation` until effect_reservation_leave. Calls may nest. */
void effect_reservation_enter(struct shard *shard, struct effect_reservation *reservation,
                              enum repl_phase phase);

/* Like effect_reservation_enter, for the command of a transaction. Replicas get all its effects in one piece, from the
 * reservation of its `first` part, which may be another shard's. `own` is all zero on a shard that has no part.
 * The caller copies first->effects to the other parts that write. */
void effect_reservation_enter_txn(struct shard *shard, struct effect_reservation *own,
                                  struct effect_reservation *first);

/* Leaves the reservation that was entered last. */
void effect_reservation_leave(struct shard *shard);

/* Copies to the AOF reservation the RESP-encoded effects that another shard has produced on this shard's keys. The
 * replication log already has them. */
void effect_reservation_append(struct effect_reservation *reservation, struct bytes effects);

/* A *draft* collects the effects for replicas of a transaction that runs before it has a place. Pass its `reservation`
 * to effect_reservation_enter_txn as `first`. It must not move. */
struct effect_draft {
    struct effect_reservation reservation;
    struct repl_chunk chunk;
};

void effect_reservation_init_draft(struct effect_draft *draft);

/* With `is_kept`, appends the draft's effects to the reservation that is entered. Frees them in any case. */
void effect_reservation_end_draft(struct shard *shard, struct effect_draft *draft, bool is_kept);

/* Completes the reservation. Returns the LSN that a reply to its effects must wait for, or 0. */
uint64_t effect_reservation_finish(struct shard *shard, struct effect_reservation *reservation);

/* Like effect_reservation_finish, on a stopped shard, any of whose keys the transaction may have written. `first` is as
 * in effect_reservation_enter_txn. With `has_read`, the result also covers all earlier writes. */
uint64_t effect_reservation_finish_stopped(struct shard *shard, struct effect_reservation *own,
                                           const struct effect_reservation *first, bool has_read);

/* True if effects now go to a place before those of requests that have already run. */
bool effect_reservation_is_entered(const struct shard *shard);
