/* repl_acceptor.h: runs cluster/acceptor in the server (docs/design/failover.md).
 *
 * Thread: the holder of shard 0's baton. */
#pragma once

#include "cluster/acceptor/acceptor.h"

struct repl_handshake_options;
struct repl_session;
struct repl_acceptor;
struct server;
struct shard;

/* ---- for the cluster bus ---- */

void repl_acceptor_apply_decisions(struct shard *shard, const struct acceptor_decisions *decisions);
struct acceptor_record repl_acceptor_record(struct shard *shard);
bool repl_acceptor_is_electable(const struct server *server); /* see acceptor_is_electable */

/* True while the state file cannot be saved. The node then makes no promise, and so cannot take part in a failover. */
bool repl_acceptor_has_save_error(const struct server *server);

/* ---- private to this directory ---- */

void repl_acceptor__init(struct server *server);
void repl_acceptor__deinit(struct server *server);

/* Appends the record of the last clean stop, if that is evidence for data with this replication ID and offset. Call
 * it while the data is loading. */
void repl_acceptor__describe_stop(const struct server *server, const char *id, int64_t offset,
                                  struct buf *text);

/* Copies the text of the checkpoint that was found with the data, which may be empty. */
void repl_acceptor__restore(struct server *server, struct bytes checkpoint);

/* On the shard's own thread, before the replicas are served. */
void repl_acceptor__run(struct shard *shard);

/* Saves the position of the data, which no longer changes. Runs the event loop. */
void repl_acceptor__stop(struct shard *shard);

const struct acceptor *repl_acceptor__state(const struct server *server);

/* The state machine with the current facts and connections, for a command to change. */
struct acceptor *repl_acceptor__refresh(struct shard *shard);

/* Makes the server refuse or serve data, as acceptor_is_superseded says now. */
void repl_acceptor__report_superseded(struct server *server);

void repl_acceptor__describe(const struct server *server, struct buf *text);

/* False until the data is loaded and min-replicas-to-ack has been set. */
bool repl_acceptor__is_started(const struct server *server);

/* A Basalt sentinel watches this primary, so it may begin its first term. */
void repl_acceptor__note_supervised(struct server *server);

/* Completes the options of a link that is being opened. They stay valid until the next call. */
void repl_acceptor__call(struct shard *shard, struct repl_handshake_options *options);

/* The offset that a replica may acknowledge; -1: none. */
int64_t repl_acceptor__ack_offset(struct shard *shard);

/* The offset up to which a primary may count acknowledgements; -1: none. */
int64_t repl_acceptor__count_limit(const struct server *server);

/* True if this replica's acknowledgements count for min-replicas-to-ack. */
bool repl_acceptor__counts(const struct server *server, const struct repl_session *session);

/* The offset from which the backlog must be kept for replicas that reconnect to learn the membership, or INT64_MAX. */
int64_t repl_acceptor__kept_offset(const struct repl_acceptor *host);

/* True just after a change of the membership, for which the replicas reconnect. Writes should wait rather than fail. */
bool repl_acceptor__is_regrouping(const struct shard *shard);
