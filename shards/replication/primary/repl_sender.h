/* repl_sender.h: the primary's side of shard streams. A *stream sender* sends one shard's
 * log to one replica.
 *
 * A replica's senders are collected on the shard of its link, travel to shard 0 with PSYNC, and reach their shards at
 * the marker of a round. From then on that replica gets a descriptor on its link in place of each round.
 * repl_sender.c has an example. */
#pragma once

#include "cluster/replication/repl_descriptor.h"
#include "core/base/buf_ref.h"
#include "core/base/link.h"

struct exec;
struct repl_senders;
struct repl_link;
struct repl_session;
struct shard;

/* ---- the shard of the link ---- */

/* Handles the forms of REPLCONF that set up shard streams. Returns false, and does nothing, for any other. */
bool repl_sender_command(struct exec *x, struct repl_link *link);

/* Gives the link's senders if the replica has confirmed them. Otherwise closes any that it has, and returns NULL. */
struct repl_senders *repl_sender_take(struct repl_link *link);

/* Closes and frees senders that have not been started. Accepts NULL. Any thread. */
void repl_sender__free(struct repl_senders *senders);

/* ---- shard 0 ---- */

/* True if the session has senders that no round has started yet (repl_round__add_senders). */
bool repl_sender__is_waiting(const struct repl_session *session);

/* True if they wait, and the replica has nearly caught up on its link. Before that, they would take the link's share of
 * a slow network for records that the replica cannot apply yet, and its lag would grow. */
bool repl_sender__can_start(const struct shard *shard, struct repl_session *session);

/* True if the session's senders have all records of round `number`. */
bool repl_sender__carries(const struct repl_session *session, uint64_t number);

/* True if the session has been sent all that precedes its senders. */
bool repl_sender__have_taken_over(const struct repl_session *session);

/* Gives a descriptor to each session whose senders carry round `number`, which begins at offset `start`. */
void repl_sender_describe(struct shard *shard, uint64_t number, int64_t start,
                          const struct repl_descriptor *descriptor);

/* Round `number` has been added to the backlog. Tells the replicas whose senders begin after it. */
void repl_sender__announce(struct shard *shard, uint64_t number);

/* The bytes that wait for room in the session's sockets. */
size_t repl_sender_unsent_bytes(const struct repl_session *session);

/* Makes writes wait while the senders of a replica that keeps up are behind (repl_replica_note_senders). */
void repl_sender_pace(struct shard *shard);

/* Takes the senders of a dropped session, if it has any. primary->sender_count falls when all are closed. */
void repl_sender__stop(struct shard *shard, struct repl_session *session);

/* ---- every shard; the caller holds the baton ---- */

void repl_sender__adopt(struct shard *shard, struct repl_senders *senders);

/* Copies whole records of round `number` to the senders that carry it. The senders share the large values. */
void repl_sender_put(struct shard *shard, uint64_t number, struct buf_span records);

/* Sends the blocks of a snapshot, and releases closed senders. On the shard's own thread. */
void repl_sender_run(struct shard *shard);

/* Frees the empty buffers, and sends a heartbeat on each stream once per repl-ping-replica-period. */
void repl_sender_tick(struct shard *shard);

/* In how many milliseconds the senders need the shard's next tick. */
int64_t repl_sender_due_ms(const struct shard *shard);

/* Hands what has been put to the kernel. Returns false if a socket is full, so that the call must be repeated. */
bool repl_sender__send(struct shard *shard);
