/* repl_feed.h: the primary's side of shard streams (ADR 149). A *feed* is one shard's stream to one replica.
 *
 * A replica's feeds are collected on the shard of its link, travel to shard 0 with PSYNC, and reach their shards at the
 * marker of a round. From then on that replica gets a reference on its link in place of each round. */
#pragma once

#include "cluster/replication/repl_handshake.h"
#include "cluster/replication/repl_reference.h"
#include "core/base/link.h"

struct exec;
struct repl_feeds;
struct repl_link;
struct repl_round;
struct repl_session;
struct shard;

/* ---- the shard of the link ---- */

/* Handles the forms of REPLCONF that set up shard streams. Returns false, and does nothing, for any other. */
bool repl_feed_command(struct exec *x, struct repl_link *link);

/* Gives the link's feeds if the replica has confirmed them. Otherwise closes any that it has, and returns NULL. */
struct repl_feeds *repl_feed_take(struct repl_link *link);

/* Closes and frees feeds that have not been started. Accepts NULL. Any thread. */
void repl_feed__free(struct repl_feeds *feeds);

/* ---- shard 0 ---- */

/* True if the session has feeds that repl_feed__start has not been called for. */
bool repl_feed__is_waiting(const struct repl_session *session);

/* True if the session's feeds have all records of round `number`. */
bool repl_feed__carries(const struct repl_session *session, uint64_t number);

/* True if the session has been sent all that precedes its feeds. */
bool repl_feed__have_taken_over(const struct repl_session *session);

/* What the session's replica accepts on its streams. */
enum repl_streams_use repl_feed__use(const struct repl_session *session);

/* Marks the session's feeds as started. Every shard must pass them to repl_feed__adopt at the marker of round
 * `number`. */
void repl_feed__start(struct shard *shard, struct repl_session *session, uint64_t number);

/* Gives a reference to each session whose feeds carry round `number`, which begins at offset `start`. */
void repl_feed_refer(struct shard *shard, uint64_t number, int64_t start,
                     const struct repl_reference *reference);

/* Round `number` has been added to the backlog. Tells the replicas whose feeds begin after it. */
void repl_feed__announce(struct shard *shard, uint64_t number);

/* The bytes that wait for room in the session's sockets, and why one of those has failed, or NULL. */
size_t repl_feed_unsent_bytes(const struct repl_session *session);
const char *repl_feed__find_fault(const struct repl_session *session);

/* Makes writes wait while the feeds of a replica that keeps up are behind (repl_replica_note_feeds). */
void repl_feed_pace(struct shard *shard);

/* Takes the feeds of a dropped session, if it has any. primary->feed_count falls when all shards have closed them. */
void repl_feed__stop(struct shard *shard, struct repl_session *session);

/* ---- every shard; the caller holds the baton ---- */

void repl_feed__adopt(struct shard *shard, struct repl_feeds *feeds);

/* Copies whole records of round `number` to the feeds that carry it. */
void repl_feed_put(struct shard *shard, uint64_t number, struct bytes records);

/* Sends preludes (repl_prelude.h), and releases closed feeds. On the shard's own thread. */
void repl_feed_run(struct shard *shard);

/* Hands what has been put to the kernel. Returns false if a socket is full, so that the call must be repeated. */
bool repl_feed__send(struct shard *shard);
