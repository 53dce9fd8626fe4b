/* replica_link.h: the connection to this server's primary. Thread: shard 0's own, unless noted.
 *
 * The role drives the link, because only the role knows whether elections allow a connection or an acknowledgement. In
 * each iteration of the event loop it makes these calls:
 *
 *   receive -> maintain [-> acknowledge] -> settle -> [connect [-> begin_handshake]] -> outbound_flush */
#pragma once

#include "core/base/bytes.h"

struct repl_handshake_options;
struct replica;
struct replica_events;
struct shard;

/* On every shard: create and free shard->as_replica, and for shard 0 server->repl.replica. Borrows `events`. */
void replica_link_init(struct shard *shard, const struct replica_events *events);
void replica_link_deinit(struct shard *shard);

/* ---- each iteration ---- */

/* Advances the handshake, the full sync and the offset, as far as the input and the replies allow. */
void replica_link_receive(struct shard *shard);

/* Closes the link if it has failed, or if the role has an `objection`, which may be NULL. Returns true if the caller
 * must now call replica_link_acknowledge. */
bool replica_link_maintain(struct shard *shard, const char *objection);

/* Sends REPLCONF ACK. An `offset` of -1 confirms nothing. `asks_to_join` is that of struct repl_ack. */
void replica_link_acknowledge(struct shard *shard, int64_t offset, bool asks_to_join);

/* Takes a closing link to state DOWN, once all its work has finished. */
void replica_link_settle(struct shard *shard);

/* Opens a socket if the link is down and an attempt is due. Returns true if the caller must now begin the handshake. */
bool replica_link_connect(struct shard *shard);

/* Completes `options`, in which the role has set the fields about failovers and elections, and sends the first
 * request. */
void replica_link_begin_handshake(struct shard *shard, struct repl_handshake_options *options);

/* ---- a promotion ---- */

/* Starts applying replica->unapplied. The link must be DOWN, and is DOWN again when that has ended. */
void replica_link_apply_unapplied(struct shard *shard);

/* ---- reports ---- */

/* Bytes of the stream that wait for a full sync to be loaded. */
size_t replica_link_buffered_bytes(const struct replica *replica);

/* True if the link is down because of a failure, and naming the same primary again should retry at once. */
bool replica_link_has_failed(const struct replica *replica);

/* Records and logs why the link is down. */
void replica_link__report(struct shard *shard, const char *reason);
