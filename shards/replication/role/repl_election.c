/* repl_election.c: a command is parsed and checked on the shard of its connection, and carried out on shard 0. */
#include "shards/replication/role/repl_election.h"
#include "shards/request/waiting/busy.h"

#include "core/base/mem.h"
#include "core/config/sections/replication.h"
#include "core/handlers/cmd.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/role/repl_acceptor.h"
#include "shards/replication/role/repl_introduction.h"
#include "shards/replication/role/repl_role.h"
#include "shards/replication/role/repl_sentinels.h"
#include "shards/replication/role/replication.h"
#include "shards/request/inflight/scatter_gather.h"

#include <stdio.h>

enum { DOUBT_LOG_MS = 10000, DENIAL_SIZE = 80 };

/* The first three come from replicas, and the others from sentinels. */
enum verb { VERB_INTRODUCE, VERB_ACCEPTOR, VERB_SOURCE, VERB_FENCE, VERB_FETCH, VERB_LEAD };
static const char *const verbs[] = {"introduce", "acceptor", "source", "fence", "fetch", "lead"};

struct election_command {
    enum verb verb;
    uint64_t conn_id, term;
    struct acceptor_record call;
    bool has_moved; /* see struct repl_peer */
    struct acceptor_address source;
    char denial[DENIAL_SIZE]; /* the error reply if the sender lacks a permission; otherwise empty */
    char sender[CONN_ADDR_MAX], local_host[CONN_ADDR_MAX];
};

struct outcome {
    const char *error;             /* static, or the command's denial */
    const char *doubt;             /* why the command was ignored, for the log */
    struct acceptor_answer answer; /* ID 0: there is none */
    struct acceptor_ticket ticket;
};

struct acceptor_address repl_election__own_address(const struct config *config, const char *local_ip) {
    const char *ip = config_replication(config)->replica_announce_ip;
    int port = config_replication(config)->replica_announce_port;
    return acceptor_address_of(bytes_cstr(ip != NULL ? ip : local_ip),
                               port != 0 ? port : config_replication_port(config));
}

static void announce_address(struct shard *shard, struct acceptor *w,
                             const struct election_command *command) {
    struct repl_election *election = &shard->server->repl.role->election;
    if (election->local_host[0] == '\0')
        memcpy(election->local_host, command->local_host, sizeof election->local_host);
    struct acceptor_address address = repl_election__own_address(shard->engine.config, election->local_host);
    acceptor_set_address(w, &address);
}

/* Returns NULL, or the error reply. */
static const char *lead(struct shard *shard, struct acceptor *w, uint64_t term) {
    const struct server *server = shard->server;
    if (server->gossip != NULL || !replication_can_promote(server) ||
        server->repl.role->failover != REPL_FAILOVER_NONE || !acceptor_can_lead(w, term))
        return "ERR This node has not promised that term, has lost its data, or cannot be promoted now";
    repl_acceptor__inherit_setting(shard);
    acceptor_lead(w, term);
    if (atomic_load(&server->is_replica))
        repl_role__set(shard, "", 0);
    return NULL;
}

static void run_verb(struct shard *shard, struct acceptor *w, const struct election_command *command,
                     struct outcome *outcome) {
    switch (command->verb) {
    case VERB_INTRODUCE: break; /* comes to shard 0 only to be denied */
    case VERB_ACCEPTOR:
        announce_address(shard, w, command);
        outcome->answer = acceptor_answer(w, &command->call, &outcome->ticket, &outcome->doubt);
        break;
    case VERB_SOURCE: outcome->answer = acceptor_answer_fetch(w); break;
    case VERB_FENCE:
        outcome->doubt = acceptor_fence(w, command->term);
        outcome->error = outcome->doubt ? "ERR That term is implausibly far ahead of this node's" : NULL;
        break;
    case VERB_FETCH: acceptor_fetch(w, command->term, &command->source); break;
    case VERB_LEAD: outcome->error = lead(shard, w, command->term); break;
    }
}

static void log_doubt(struct shard *shard, const struct election_command *command, const char *doubt) {
    struct repl_election *election = &shard->server->repl.role->election;
    if (repl_now_ms(shard) < election->doubt_log_at_ms)
        return;
    election->doubt_log_at_ms = repl_now_ms(shard) + DOUBT_LOG_MS;
    logger_log(
        &shard->server->logger, LOGLEVEL_WARNING,
        "Ignoring REPLCONF %s from %s: %s. If that is no node of this group, change the password that "
        "it has used.%s",
        verbs[command->verb], command->sender, doubt,
        command->denial[0] == '\0' && command->verb == VERB_ACCEPTOR
            ? " If it is a replica that keeps calling without a sync, REPLGROUP LEAVE on it makes it take "
              "this server's data."
            : "");
}

static void collect_command(struct shard *shard, const void *input, void *result) {
    const struct election_command *command = input;
    struct outcome *outcome = result;
    bool is_member_call =
        command->verb == VERB_ACCEPTOR && command->denial[0] == '\0' && command->call.count != 0;
    shard->server->repl.role->acceptor.has_former_member |= is_member_call && !command->has_moved;
    struct acceptor *w = repl_acceptor__refresh(shard);
    if (command->denial[0] != '\0')
        outcome->error = outcome->doubt = command->denial;
    else if (w == NULL)
        outcome->error = "LOADING This node has no record until it has loaded its data";
    else
        run_verb(shard, w, command, outcome);
    if (outcome->doubt != NULL)
        log_doubt(shard, command, outcome->doubt);
}

static void finish_command(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    const struct election_command *command = scatter_gather_input(gather);
    const struct outcome *outcome = scatter_gather_result(gather, 0);
    const struct conn *conn = shard_find_conn(shard, command->conn_id);
    const struct acceptor_answer *answer = &outcome->answer;
    if (answer->record.id != 0 && conn != NULL && shard_conn_of(conn)->repl_link != NULL) {
        shard_conn_of(conn)->repl_link->peer.ticket = outcome->ticket;
        shard_conn_of(conn)->repl_link->peer.is_fetching = answer->from == ACCEPTOR_FROM_SOURCE;
    }
    if (outcome->error != NULL) {
        resp_errorf(out, "%s", outcome->error);
    } else if (answer->record.id != 0) {
        buf_put_char(out->buf, '+');
        acceptor_answer_put(answer, out->buf);
        BUF_PUT_LIT(out->buf, "\r\n");
    } else {
        resp_ok(out);
    }
}

static bool parse_command(struct bytes text, struct election_command *command) {
    if (command->verb == VERB_INTRODUCE)
        return acceptor_address_parse(text, &command->source) && command->source.port != 0;
    if (command->verb <= VERB_SOURCE)
        return acceptor_record_parse(text, &command->call);
    if (command->verb == VERB_FETCH)
        return acceptor_order_parse(text, &command->term, &command->source);
    return num_parse_uint(text, &command->term) && command->term != 0;
}

bool repl_election__command(struct exec *x) {
    static const struct scatter_gather_ops ops = {.result_bytes = sizeof(struct outcome),
                                                  .collect = collect_command,
                                                  .finish = finish_command,
                                                  .is_first_only = true,
                                                  .free_input = mem_free};
    struct election_command command = {.conn_id = x->conn->id};
    while (x->argc != 3 || !bytes_is_word(x->argv[1], verbs[command.verb]))
        if (++command.verb == COUNT_OF(verbs))
            return false;
    if (x->is_nested || !parse_command(x->argv[2], &command)) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return true;
    }
    /* A restricted iteration (busy_loop.c) cannot wait for shard 0. It runs inside the busy work, which therefore
     * cannot end before this check. */
    if (busy_is_any(((struct shard *)x->host)->server)) {
        resp_errorf(x->out, "BUSY A script or command is running. Send REPLCONF %s again later",
                    verbs[command.verb]);
        return true;
    }
    /* A record is part of a replica's handshake, so only a user who may go on to sync has reason to send one. */
    if (command.verb <= VERB_SOURCE
            ? !repl_sentinels__may_run(x->host, x->conn, (const char *[]){"psync", "?", "-1"})
            : !repl_sentinels__may_promote(x->host, x->conn))
        snprintf(command.denial, sizeof command.denial,
                 "NOPERM REPLCONF %s also needs the permission to run %s", verbs[command.verb],
                 command.verb <= VERB_SOURCE ? "PSYNC" : "REPLICAOF");
    command.has_moved = shard_conn_of(x->conn)->repl_link->peer.has_moved;
    snprintf(command.sender, sizeof command.sender, "%s", x->conn->addr);
    if (x->conn->laddr[0] != '/') /* not a UNIX socket */
        repl_peer_copy_host(x->conn->laddr, command.local_host, sizeof command.local_host);
    if (command.verb == VERB_INTRODUCE && command.denial[0] == '\0')
        repl_introduction__relay(x);
    else
        scatter_gather_start(x, &ops, memcpy(mem_alloc(sizeof command), &command, sizeof command));
    return true;
}
