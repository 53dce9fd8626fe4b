/* repl_acceptor.c: gives cluster/acceptor its facts and connections, and carries out what it decides.
 *
 * A primary that has started without keys or an AOF makes way for a replica that has its former data. So does one
 * without persistence that has loaded the snapshot of an earlier full sync or stop. If a cluster then loses both
 * that primary and such replicas, another replica is promoted after cluster-node-timeout, although it may be empty.
 *
 *   I1  A member, or a node with min-replicas-to-ack, publishes a record from its first reply on, although its acceptor
 *       starts only once the data is loaded.
 *       Electors take a group without records for one whose failover needs no proof.
 *
 * When a primary makes way, only a replica that it has refused is promoted, because any other may have copied it, and
 * so have the greater offset. */
#include "shards/replication/role/repl_acceptor.h"

#include "cluster/acceptor/elector.h"
#include "core/base/keyhash.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/config/sections/replication.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/role/repl_introduction.h"
#include "shards/replication/role/repl_node_state.h"
#include "shards/replication/role/repl_role.h"
#include "shards/replication/role/repl_sentinels.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/storage/recovery/loading.h"

#include <inttypes.h>
#include <strings.h>

enum { REGROUP_MS = 1000, LOG_PERIOD_MS = 60000 };

/* ---- facts ---- */

static enum acceptor_data classify_data(const struct server *server) {
    const struct replica *replica = server->repl.replica;
    if (!atomic_load(&server->is_replica) && replica->source.port == 0)
        return ACCEPTOR_DATA_INTACT;
    if (replica->load != NULL)
        return ACCEPTOR_DATA_SYNCING;
    bool is_intact = replica->data == REPLICA_DATA_INTACT && replica->stream.error[0] == '\0';
    return is_intact ? ACCEPTOR_DATA_INTACT : ACCEPTOR_DATA_LOST;
}

static struct acceptor_facts gather_facts(const struct shard *shard) {
    const struct server *server = shard->server;
    const struct replica *replica = server->repl.replica;
    uint64_t upstream = keyhash_hash(bytes_cstr(replica->host), (uint64_t)replica->port) | 1;
    const struct repl_sentinels *sentinels = &server->repl.role->sentinels;
    const struct repl_acceptor *host = &server->repl.role->acceptor;
    bool may_found = host->decisions.may_found;
    return (struct acceptor_facts){
        .now_ms = repl_now_ms(shard),
        .needed = (unsigned)config_replication(server->config)->min_replicas_to_ack,
        .is_supervised = may_found || repl_now_ms(shard) < atomic_load(&sentinels->supervised_until_ms),
        .is_among_members = may_found || repl_now_ms(shard) < atomic_load(&sentinels->members_until_ms),
        .upstream = atomic_load(&server->is_replica) ? upstream : 0,
        .is_link_up = replica->state == REPLICA_LINK_UP,
        .may_have_lost_group = host->has_former_member && repl_now_ms(shard) < host->empty_until_ms,
        .data = classify_data(server),
        .history = server->repl.history->adoptions,
        .offset = server->repl.history->backlog.end,
    };
}

int64_t repl_acceptor__count_limit(const struct server *server) {
    return repl_node_state__limit(server->repl.role->state_file, &server->repl.role->acceptor.state);
}

/* The offset that a replica may acknowledge as of the last update; -1: none. */
static int64_t find_ack_offset(const struct server *server) {
    int64_t limit =
        acceptor_may_ack(&server->repl.role->acceptor.state) ? repl_acceptor__count_limit(server) : -1;
    return MIN_OF(limit, server->repl.history->backlog.end);
}

/* A change of the membership, like a write, needs this node's own record as well as the acknowledgements. */
static struct acceptor_follower follower_of(const struct server *server, struct repl_session *session) {
    struct repl_replica *replica = &session->replica;
    bool has_acked = replica->state == REPL_STATE_ONLINE && repl_acceptor__count_limit(server) >= 0;
    return (struct acceptor_follower){
        .ticket = &replica->peer.ticket,
        .host = replica->peer.host,
        .port = replica->peer.port,
        .serial = session->conn_id,
        .acked_offset = has_acked ? replica->ack.applied : -1,
    };
}

/* An AOF without keys is the true data, as of a queue that has run empty. A node that saves nothing may find the
 * snapshot of an old full sync, which unlike a backup has a position. */
static bool may_have_lost_data(const struct server *server) {
    const struct loading *loaded = server->loading;
    bool is_left_over = loaded->has_repl_offset && !config_is_persistent(server->config);
    return (loaded->key_count == 0 || is_left_over) && loaded->aof_command_count == 0;
}

static ATTR_NOINLINE void start_acceptor(struct shard *shard, const struct acceptor_facts *facts) {
    struct server *server = shard->server;
    struct repl_acceptor *host = &server->repl.role->acceptor;
    repl_node_state__load(server->repl.role->state_file, &host->state, facts);
    if (host->decisions.shard != 0) /* the cluster has decided during the load */
        acceptor_apply_decisions(&host->state, &(struct acceptor_decisions){0}, &host->decisions);
    if (facts->upstream == 0 && may_have_lost_data(server))
        host->empty_until_ms =
            facts->now_ms + (int64_t)config_replication(server->config)->repl_timeout * MS_PER_S;
    host->is_started = true;
}

/* Returns the state machine with the current facts, or NULL until the data is loaded. */
static struct acceptor *update_acceptor(struct shard *shard) {
    struct repl_acceptor *host = &shard->server->repl.role->acceptor;
    struct acceptor_facts facts = gather_facts(shard);
    if (!host->is_started && (gate_is_loading(shard->server) || shard->server->config->is_sentinel))
        return NULL;
    if (!host->is_started)
        start_acceptor(shard, &facts);
    if (facts.upstream != 0)
        host->empty_until_ms = 0;
    acceptor_update(&host->state, &facts);
    host->has_had_setting =
        facts.needed != 0 || (host->has_had_setting && acceptor_view(&host->state)->needed != 0);
    return &host->state;
}

void repl_acceptor__stop(struct shard *shard) {
    struct server *server = shard->server;
    const struct repl_history *history = server->repl.history;
    struct node_position stop = {.offset = MIN_OF(history->backlog.end, server->repl.primary->final_offset)};
    if (history->is_active)
        memcpy(stop.id, history->id, RUN_ID_CHARS);
    if (server->repl.role->acceptor.is_started)
        repl_node_state__stop(server->repl.role->state_file, update_acceptor(shard), classify_data(server),
                              &stop);
}

/* ---- a primary that has restarted empty ---- */

/* True if a failover could promote this replica, and should if its primary has lost the data. */
static bool keeps_data(const struct server *server) {
    const struct replica *replica = server->repl.replica;
    bool may_stand = server->gossip != NULL ? server->repl.role->acceptor.decisions.may_stand
                                            : config_replication(server->config)->replica_priority != 0 &&
                                                  repl_sentinels__are_watching(server);
    return may_stand && replica->has_synced_keys && replica->data == REPLICA_DATA_INTACT;
}

/* True if data under this ID is from before the start, and is not what the start has loaded. A replica that has copied
 * this process has an ID that it has made, also if the history no longer knows that ID. */
static bool is_lost_history(const struct repl_history *history, const char *id) {
    return id[0] != '?' && !repl_history_has_made(history, id) && strcasecmp(id, history->previous_id) != 0;
}

bool repl_acceptor__makes_way(struct shard *shard, const struct repl_session *session) {
    struct repl_acceptor *host = &shard->server->repl.role->acceptor;
    if (repl_now_ms(shard) >= host->empty_until_ms || !session->replica.peer.keeps_data ||
        acceptor_claim(&host->state)->count != 0)
        return false;
    if (!is_lost_history(shard->server->repl.history, session->wanted_id))
        return false;
    host->is_making_way = true;
    repl_acceptor__report_superseded(shard);
    return true;
}

void repl_acceptor__report_superseded(struct shard *shard) {
    struct server *server = shard->server;
    struct repl_acceptor *host = &server->repl.role->acceptor;
    host->is_making_way &= repl_now_ms(shard) < host->empty_until_ms;
    bool is_superseded = acceptor_is_superseded(&host->state) || host->is_making_way;
    if (gate_is_closed(server, GATE_SUPERSEDED) == is_superseded)
        return;
    gate_set(server, GATE_SUPERSEDED, is_superseded);
    if (is_superseded)
        logger_log(
            &server->logger, LOGLEVEL_WARNING,
            "This primary may lack acknowledged writes, because it has crashed, been restored or been "
            "replaced. It serves no data and waits for an election. To make its data that of the group "
            "anyway, send it REPLGROUP ACCEPT-DATA.");
}

/* ---- each event loop iteration ---- */

static void log_changes(struct server *server, struct repl_acceptor *host) {
    const struct acceptor_record *now = acceptor_view(&host->state);
    if (now->promised != host->logged.promised && now->promised > now->term && now->term != 0)
        logger_log(&server->logger, LOGLEVEL_NOTICE, "Acknowledging no writes of terms before %" PRIu64,
                   now->promised);
    if ((now->term != host->logged.term || now->version != host->logged.version) && now->term != 0)
        logger_log(&server->logger, LOGLEVEL_NOTICE,
                   "Term %" PRIu64 " of group %" PRIu64
                   "%s: members that count for min-replicas-to-ack: %u; joining or leaving: %u",
                   now->term, now->group,
                   now->term > now->promised ? " (provisional until enough replicas follow it)" : "",
                   now->settled, now->count - now->settled);
    if (now->term != host->logged.term && acceptor_may_lack_writes(&host->state))
        logger_log(&server->logger, LOGLEVEL_WARNING, "%s", ELECTOR_LOSS_WARNING);
    bool is_member = acceptor_claim(&host->state)->count != 0;
    if (is_member != host->logged.is_member)
        logger_log(
            &server->logger, LOGLEVEL_NOTICE, "Failover protection %s",
            is_member ? "begins: this node is a member of its group, whose elections keep acknowledged writes"
            : now->needed == 0
                ? "ends: the primary has min-replicas-to-ack 0, so a failover can lose acknowledged writes"
                : "ends on this node until it is a member of a group again");
    host->logged.is_member = is_member;
    host->logged.promised = now->promised;
    host->logged.term = now->term;
    host->logged.version = now->version;
}

static void log_awaited(struct shard *shard, struct repl_acceptor *host) {
    struct buf members = {0};
    if (repl_now_ms(shard) < host->awaited_log_at_ms)
        return;
    unsigned awaited = acceptor_find_awaited(&host->state);
    if (awaited == 0 && !(acceptor_lacks_supervisor(&host->state) && host->logged.promised != 0))
        return;
    host->awaited_log_at_ms = repl_now_ms(shard) + LOG_PERIOD_MS;
    acceptor_record_put_members(acceptor_view(&host->state), awaited, "", &members);
    logger_log(
        &shard->server->logger, LOGLEVEL_WARNING,
        awaited == 0
            ? "Writes are refused until a majority of the sentinels, or of the cluster, confirms that this "
              "node is still the primary. If none is left, send REPLGROUP ACCEPT-DATA to this node.%.*s"
            : "Writes are refused, because a replica counts only as a member, and a new member is admitted "
              "only with the old ones. A lower min-replicas-to-ack needs them too. These are away:%.*s. "
              "Bring them back. For one that is gone for good, send REPLGROUP REMOVE with its address here.",
        (int)members.len, members.ptr);
    buf_deinit(&members);
}

/* Only the later of two connections with one ID counts, and either node could vouch in the other's place. The
 * membership has the address of one of them. */
static void log_copy(struct shard *shard, struct repl_acceptor *host,
                     const struct acceptor_follower *follower) {
    const struct acceptor_record *view = acceptor_view(&host->state);
    int index = acceptor_record_find(view, follower->ticket->id);
    if (index < 0 || follower->acked_offset < 0 || follower->ticket->term == 0 ||
        repl_now_ms(shard) < host->copy_log_at_ms)
        return;
    const struct acceptor_address *known = &view->addresses[index];
    if (known->port == 0 || (known->port == follower->port && strcmp(known->host, follower->host) == 0))
        return;
    host->copy_log_at_ms = repl_now_ms(shard) + LOG_PERIOD_MS;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "The replicas %s:%d and %s:%d have the same ID, so they count as one member. Unless they are "
               "one node whose address has just changed, one has a copy of the other's state file. Send "
               "REPLGROUP LEAVE to the one with the copy.",
               known->host, known->port, follower->host, follower->port);
}

/* A stream that is paused or drains must keep its offset. */
static bool may_announce(const struct server *server) {
    const struct repl_history *history = server->repl.history;
    return history->is_active && !history->is_following && server->repl.primary->drain_round == 0 &&
           server->repl.role->state == REPL_ROLE_STEADY;
}

static void announce(struct shard *shard, const struct acceptor *w) {
    struct buf text = {0};
    struct acceptor_record record = *acceptor_view(w);
    record.offset = shard->server->repl.history->backlog.end;
    acceptor_record_put(&record, &text);
    repl_history_append_notice(shard->server->repl.history, REPL_NOTICE_GROUP, buf_bytes(&text));
    buf_deinit(&text);
    repl_wake(shard);
}

static void see_followers(struct shard *shard, struct acceptor *w, bool may_act) {
    struct server *server = shard->server;
    REPL_EACH_SESSION(session, server->repl.primary) {
        struct acceptor_follower follower = follower_of(server, session);
        follower.ticket->has_setting = session->replica.ack.asks_to_join;
        enum acceptor_duty duty = session->replica.is_tool ? ACCEPTOR_DUTY_NONE : acceptor_see(w, &follower);
        log_copy(shard, &server->repl.role->acceptor, &follower);
        if (may_act && duty == ACCEPTOR_DUTY_DISCONNECT && session->replica.state == REPL_STATE_ONLINE)
            repl_primary_drop(shard, session, NULL);
        if (may_act && duty == ACCEPTOR_DUTY_ANNOUNCE && may_announce(server)) {
            announce(shard, w);
            acceptor_note_announced(w, follower.ticket, server->repl.history->backlog.end);
        }
    }
}

static ATTR_NOINLINE void run_acceptor_host(struct shard *shard, struct repl_acceptor *host) {
    struct server *server = shard->server;
    struct acceptor *w = update_acceptor(shard);
    if (w == NULL)
        return;
    see_followers(shard, w, true);
    const struct acceptor_record *now = acceptor_view(w);
    if (now->version != host->logged.version || now->term != host->logged.term) {
        host->awaited_log_at_ms = repl_now_ms(shard) + 2 * REGROUP_MS;
        host->regrouping_until_ms = repl_now_ms(shard) + REGROUP_MS;
        repl_wake(shard);
    }
    if (memcmp(acceptor_source(w), &server->repl.replica->source, sizeof(struct acceptor_address)) != 0 &&
        !server->repl.history->is_stopped)
        repl_role__set_source(shard, acceptor_source(w));
    repl_node_state__run(server->repl.role->state_file, w, classify_data(server));
    if (host->owes_ack && find_ack_offset(server) > host->acked_offset) {
        host->owes_ack = false;
        server->repl.replica->stream.is_ack_due = true;
        repl_wake(shard);
    }
    repl_acceptor__report_superseded(shard);
    log_changes(server, host);
    log_awaited(shard, host);
}

void repl_acceptor__run(struct shard *shard) {
    struct repl_role *role = shard->server->repl.role;
    struct repl_acceptor *host = &role->acceptor;
    if (UNLIKELY(!host->is_started || config_replication(shard->engine.config)->min_replicas_to_ack != 0 ||
                 acceptor_is_active(&host->state) || gate_is_closed(shard->server, GATE_SUPERSEDED) ||
                 repl_node_state__is_used(role->state_file)))
        run_acceptor_host(shard, host);
}

bool repl_acceptor__counts(const struct server *server, struct repl_session *session) {
    struct acceptor_follower follower = follower_of(server, session);
    return acceptor_counts(&server->repl.role->acceptor.state, &follower);
}

bool repl_acceptor__is_regrouping(const struct shard *shard) {
    int64_t until_ms = shard->server->repl.role->acceptor.regrouping_until_ms;
    return until_ms != 0 && repl_now_ms(shard) < until_ms;
}

void repl_acceptor__describe(const struct server *server, struct buf *text) {
    struct acceptor_record record = repl_acceptor_record(server->shards[0]);
    if (record.id == 0)
        return;
    BUF_PUT_LIT(text, "acceptor:");
    acceptor_record_put(&record, text);
    unsigned replicas = record.settled ? record.settled - 1 : 0;
    buf_printf(text, "\r\ngroup_name:%" PRIu64 "\r\nmember_replicas:%u\r\n", record.group, replicas);
    buf_printf(text, "group_state_save_status:%s\r\n", repl_acceptor_has_save_error(server) ? "err" : "ok");
    if (server->repl.role->acceptor.has_had_setting &&
        config_replication(server->config)->min_replicas_to_ack == 0)
        BUF_PUT_LIT(text, "group_setting_off:1\r\n");
}

/* ---- a replica's link ---- */

static const char *check_answer(void *ctx, struct bytes reply) {
    struct acceptor_answer answer;
    if (bytes_take_prefix(&reply, "-LOADING") || bytes_take_prefix(&reply, "-BUSY"))
        return "it is still loading its data, or is busy";
    acceptor_answer_parse(bytes_take_prefix(&reply, "+") ? reply : BYTES_NONE, &answer);
    struct shard *shard = ctx;
    struct acceptor *w = update_acceptor(shard);
    const char *refusal = acceptor_accept(w, &answer);
    if (refusal != NULL && answer.record.id != 0 && answer.record.group == 0 &&
        acceptor_has_same_upstream(w) && shard->server->gossip == NULL)
        repl_introduction__begin(shard->server, &config_replication(shard->server->config)->replicaof);
    bool is_denied = bytes_take_prefix(&reply, "-NOPERM");
    return refusal != NULL && is_denied ? "NOPERM: masteruser needs +psync +replconf +ping there" : refusal;
}

void repl_acceptor__call(struct shard *shard, struct repl_handshake_options *options) {
    struct buf *text = &shard->server->repl.role->acceptor.call;
    struct acceptor *w = update_acceptor(shard);
    struct acceptor_record record = acceptor_call(w);
    text->len = 0;
    acceptor_record_put(&record, text);
    buf_put_char(text, '\0');
    options->acceptor = text->ptr;
    options->is_fetch = shard->server->repl.replica->source.port != 0;
    options->keeps_data = keeps_data(shard->server);
    /* In a cluster, a primary may return at another address, and a move to another shard ends the membership. */
    options->has_moved = record.count != 0 && !acceptor_has_same_upstream(w) && shard->server->gossip == NULL;
    options->check = check_answer;
    options->ctx = shard;
}

void repl_acceptor__hear(struct shard *shard, struct bytes text) {
    struct acceptor_record record;
    if (acceptor_record_parse(text, &record))
        acceptor_hear(update_acceptor(shard), &record);
}

int64_t repl_acceptor__ack_offset(struct shard *shard) {
    struct repl_acceptor *host = &shard->server->repl.role->acceptor;
    if (acceptor_is_active(&host->state))
        (void)update_acceptor(shard);
    host->acked_offset = find_ack_offset(shard->server);
    host->owes_ack = host->acked_offset < shard->server->repl.history->backlog.end;
    return host->acked_offset;
}

/* ---- electors ---- */

struct acceptor_record repl_acceptor_record(struct shard *shard) {
    const struct acceptor *w = update_acceptor(shard);
    unsigned needed = (unsigned)config_replication(shard->engine.config)->min_replicas_to_ack;
    needed = MAX_OF(needed, (unsigned)shard->server->repl.role->acceptor.was_member);
    if (w == NULL) /* I1 */
        return acceptor_record_of_starting(INJECTED(NO_LOADING_RECORD) ? 0 : needed);
    return acceptor_publish(w);
}

bool repl_acceptor_has_save_error(const struct server *server) {
    return repl_node_state__has_error(server->repl.role->state_file);
}

void repl_acceptor__inherit_setting(struct shard *shard) {
    struct server *server = shard->server;
    unsigned needed = acceptor_claim(&server->repl.role->acceptor.state)->needed;
    if (needed == 0 || server->repl.role->acceptor.has_had_setting)
        return;
    logger_log(
        &server->logger, LOGLEVEL_WARNING,
        "Setting min-replicas-to-ack to %u, the value of this node's group. Add it to the configuration.",
        needed);
    server->hooks->set_directive(shard, BYTES_LIT("min-replicas-to-ack"), NUM_TEXT(needed));
}

void repl_acceptor_apply_decisions(struct shard *shard, const struct acceptor_decisions *decisions) {
    struct repl_acceptor *host = &shard->server->repl.role->acceptor;
    if (memcmp(decisions, &host->decisions, sizeof *decisions) == 0)
        return;
    struct acceptor *w = update_acceptor(shard);
    if (decisions->lead != host->decisions.lead)
        repl_acceptor__inherit_setting(shard);
    if (w != NULL)
        acceptor_apply_decisions(w, &host->decisions, decisions);
    host->decisions = *decisions;
    repl_wake(shard);
}

/* The replicas are seen again, so that a stall does not make them look absent. */
struct acceptor *repl_acceptor__refresh(struct shard *shard) {
    struct acceptor *w = update_acceptor(shard);
    if (w != NULL)
        see_followers(shard, w, false);
    repl_wake(shard);
    return w;
}
