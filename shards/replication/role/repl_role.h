/* repl_role.h: the server's role, and how it changes. Thread: the holder of shard 0's
 * baton.
 *
 * Commands only record the wanted role. repl_role__run, on shard 0's own thread, then moves towards it. */
#pragma once

#include "shards/replication/role/repl_acceptor.h"
#include "shards/replication/role/repl_election.h"
#include "shards/replication/role/repl_introduction.h"
#include "shards/replication/role/repl_sentinels.h"
#include "shards/request/inflight/drain.h"
#include "shards/runtime/server.h"

struct replica_events;

/* Client writes wait unless the state is STEADY. repl_role.c has the transitions. */
enum repl_role_state {
    REPL_ROLE_STEADY,   /* the server has the wanted role */
    REPL_ROLE_PENDING,  /* it has not; repl_role__run chooses the next step */
    REPL_ROLE_CHANGING, /* a step waits for the shards */
};

enum repl_failover {
    REPL_FAILOVER_NONE,
    REPL_FAILOVER_WAITING,     /* for the target to catch up */
    REPL_FAILOVER_IN_PROGRESS, /* this server is a replica, and asks the target to become the primary */
};

/* repl_handover.c describes the states. */
enum repl_handover {
    REPL_HANDOVER_NONE,
    REPL_HANDOVER_SEARCHING,
    REPL_HANDOVER_DRAINING,
    REPL_HANDOVER_REQUESTED,
    REPL_HANDOVER_DECLINED,
    REPL_HANDOVER_CLOSING,
    REPL_HANDOVER_DONE,
};

/* server->repl.role. The address of the wanted primary is in struct replica. Times are those of repl_now_ms. */
struct repl_role {
    enum repl_role_state state;
    char primary_id[RUN_ID_CHARS + 1]; /* cluster mode: the node ID of the wanted primary, or empty */
    bool is_paused;                    /* see replication_set_role */
    bool is_manual;      /* a REPLICAOF that no Basalt sentinel has sent has set the wanted role */
    bool has_own_id;     /* a promotion has begun, and no link has been opened since */
    struct drain drain;  /* before the demotion of a failover */
    struct link callers; /* struct deferred: REPLICAOF commands to answer when the wanted role is reached */

    enum repl_failover failover;
    int64_t failover_deadline_ms; /* 0: none */
    int64_t failover_offset;      /* that the target must reach before the demotion; -1: not known yet */
    bool is_failover_forced;

    enum repl_handover handover;
    int64_t handover_offset; /* the end of the stream when REPL_HANDOVER_REQUESTED began */
    int64_t search_at_ms;    /* of the next search for a willing sentinel; INT64_MAX while one runs */

    struct repl_acceptor acceptor;
    struct repl_node_state *state_file;
    struct repl_election election;
    struct repl_sentinels sentinels;
    struct repl_introduction introduction;
    uint64_t configured_role; /* identifies the value of `replicaof` that the next start would read */
};

/* Fill and empty server->repl.role, which replication_init_server has allocated.
 * The first also starts following the primary that the configuration names. */
void repl_role__init(struct shard *shard);
void repl_role__deinit(struct server *server);

/* The handlers for the link's events. Any thread. */
const struct replica_events *repl_role__link_events(void);

/* Records the wanted primary, also in the configuration. An empty host means none. */
void repl_role__set(struct shard *shard, const char *host, int port);

/* Like repl_role__set, for the same primary at a new address. The replica still counts as having synced with it, so it
 * protects its data if that primary has restarted empty. */
void repl_role__set_address(struct shard *shard, const char *host, int port);

/* Makes the link lead to this member, or with port 0 to the primary again. A primary is paused meanwhile. */
void repl_role__set_source(struct shard *shard, const struct acceptor_address *source);

/* Holds writes and starts a FAILOVER to replica->host, or to any replica if that is empty. */
void repl_role__begin_failover(struct shard *shard);

/* Begins or ends the pause of a cluster's manual failover (replication_set_role). */
void repl_role__set_paused(struct server *server, bool is_paused);

/* Ends the FAILOVER, if any: as a replica if `failure` is NULL, and otherwise as a primary. */
void repl_role__end_failover(struct shard *shard, const char *failure);

/* The handler of repl_session.message: attaches a new replica, refuses it, or parks it until the role is reached. */
void repl_role__admit(struct shard *shard, struct message *message);

/* True if this server is a replica that has stopped applying, so that its replicas would take old data for current. */
bool repl_role__is_stale(const struct server *server);

/* Continues the history under a new replication ID, and disconnects the replicas so that they learn it. */
void repl_role__renew_id(struct shard *shard);

/* For a former replica that starts as a primary, with unapplied writes. Runs the event loop until the promotion is
 * complete. */
void repl_role__promote_restored(struct shard *shard);

/* Drives the link to the primary, and takes the next step towards the wanted role. */
void repl_role__run(struct shard *shard);
