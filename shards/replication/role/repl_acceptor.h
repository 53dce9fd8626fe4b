/* repl_acceptor.h: runs cluster/acceptor in the server.
 *
 * Thread: the holder of shard 0's baton. */
#pragma once

#include "cluster/acceptor/acceptor.h"

struct repl_handshake_options;
struct repl_session;
struct server;
struct shard;

/* Starts as all zeros. Commands clear `empty_until_ms` and set `has_former_member`; other files only read `state`. */
struct repl_acceptor {
    struct acceptor state;
    bool is_started;
    bool was_member;      /* according to the state file, before the load */
    bool has_had_setting; /* since its group last had none; a 0 is then the operator's choice */
    bool owes_ack;        /* the last one was withheld, or was behind the offset */
    int64_t acked_offset; /* in the last one */
    struct acceptor_decisions decisions;
    struct {
        uint64_t promised, term, version;
        bool is_member;
    } logged;
    int64_t awaited_log_at_ms;   /* the earliest time for the next line about absent members */
    int64_t copy_log_at_ms;      /* the earliest time for the next line about replicas with one ID */
    int64_t regrouping_until_ms; /* 0: the membership has never changed */
    int64_t
        empty_until_ms; /* for a primary that has started without keys: the end of its first repl-timeout */
    bool is_making_way; /* until then */
    bool has_former_member; /* a member of some group has called, and has last followed this address */
    struct buf call;        /* the text in the handshake */
};

/* ---- for the cluster bus ---- */

void repl_acceptor_apply_decisions(struct shard *shard, const struct acceptor_decisions *decisions);
struct acceptor_record repl_acceptor_record(struct shard *shard);

/* True while the state file cannot be saved. The node then makes no promise, and so cannot take part in a failover. */
bool repl_acceptor_has_save_error(const struct server *server);

/* ---- private to this directory ---- */

/* On the shard's own thread, before the replicas are served. */
void repl_acceptor__run(struct shard *shard);

/* Saves the position of the data, which no longer changes. Runs the event loop. */
void repl_acceptor__stop(struct shard *shard);

/* The state machine with the current facts and connections, for a command to change. NULL until the data is loaded. */
struct acceptor *repl_acceptor__refresh(struct shard *shard);

/* Makes the server refuse or serve data, according to whether it is superseded now. */
void repl_acceptor__report_superseded(struct shard *shard);

/* True if this primary has started empty, and the replica has the data that it had before. The primary is then
 * superseded until a failover replaces it, for at most repl-timeout. */
bool repl_acceptor__makes_way(struct shard *shard, const struct repl_session *session);

void repl_acceptor__describe(const struct server *server, struct buf *text);

/* Call before acceptor_lead: an elected node that has never been given min-replicas-to-ack takes that of its group. */
void repl_acceptor__inherit_setting(struct shard *shard);

/* Completes the options of a link that is being opened. They stay valid until the next call. */
void repl_acceptor__call(struct shard *shard, struct repl_handshake_options *options);

/* The link's on_announcement. */
void repl_acceptor__hear(struct shard *shard, struct bytes text);

/* The offset that a replica may acknowledge; -1: none. */
int64_t repl_acceptor__ack_offset(struct shard *shard);

/* The offset up to which a primary may count acknowledgements; -1: none. */
int64_t repl_acceptor__count_limit(const struct server *server);

/* True if this replica's acknowledgements count for min-replicas-to-ack. */
bool repl_acceptor__counts(const struct server *server, struct repl_session *session);

/* True just after a change of the membership, while the replicas adopt it. Writes should wait rather than fail. */
bool repl_acceptor__is_regrouping(const struct shard *shard);
