/* repl_primary.h: the list of this server's replicas. Each has a *session* on shard 0, where all this runs. */
#pragma once

#include <stdint.h>

struct repl_session;
struct server;
struct shard;

/* On every shard: create and free shard->as_primary and shard->repl_log, and for shard 0 server->repl.primary. */
void repl_primary_init(struct shard *shard);
void repl_primary_deinit(struct shard *shard);

/* Takes a session, lists it, and decides between a partial resync and a full sync. */
void repl_primary_attach(struct shard *shard, struct repl_session *session);

/* Takes a session that was never listed, and answers its PSYNC with the error `refusal`. */
void repl_primary_refuse(struct shard *shard, struct repl_session *session, const char *refusal);

/* Frees a session that was never listed, or has been dropped. */
void repl_primary_free_session(struct repl_session *session);

/* Logs the reason, which may be NULL, closes the connection and takes the session. */
void repl_primary_drop(struct shard *shard, struct repl_session *session, const char *reason);
void repl_primary_drop_all(struct shard *shard, const char *reason);

/* Drops a session whose level may be raised, because the data at `offset` needs more. It returns with the next. */
void repl_primary__raise_level(struct shard *shard, struct repl_session *session, int64_t offset);

/* Turns the logs on, under a new replication ID. */
void repl_primary__activate(struct shard *shard);

/* Drops all replicas, frees the backlog and turns the logs off. */
void repl_primary_deactivate(struct shard *shard, const char *reason);

/* What the role knows, and the sessions depend on. */
struct repl_primary_facts {
    bool is_role_changing; /* a promotion, demotion or FAILOVER has begun and not ended */
    bool is_applying;      /* commands of this server's own primary are in flight */
    bool is_stale;         /* this server has stopped applying those commands */
};

/* Serves the replicas, trims the backlog, and starts a full sync or a round if one is due. The history must be active.
 * On the shard's own thread. */
void repl_primary_run(struct shard *shard, const struct repl_primary_facts *facts);

/* ---- draining ---- */

bool repl_primary_has_online_replica(const struct server *server);

/* Pause and resume writes, so that the replicas can catch up. */
void repl_primary_begin_drain(struct shard *shard);
void repl_primary_end_drain(struct server *server);

/* True when every online replica has acknowledged every write. */
bool repl_primary_is_drained(const struct server *server);

/* True when at least one replica has acknowledged every write. Only while writes are paused. */
bool repl_primary_has_drained_replica(const struct server *server);
