/* cmd_pubsub.c: the Pub/Sub commands.
 *
 * The SUBSCRIBE family runs on the connection's shard, which stores its subscriptions. PUBLISH runs on each shard
 * that may have subscribers, and the receiver counts are summed (shards/frontend/route/route.c). PUBSUB queries all
 * shards. */
#include "core/base/dynarray.h"
#include "core/base/keyhash.h"
#include "core/command/command_id.h"
#include "core/ds/glob.h"
#include "core/handlers/cmd.h"
#include "core/handlers/scan_args.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/topics.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/request/slots/slot_check.h"
#include "shards/runtime/server.h"

/* ---- subscribing ---- */

/* The reply types for each kind of topic. */
static const struct {
    const char *subscribe;
    const char *unsubscribe;
} words[TOPIC_KINDS] = {
    [TOPIC_CHANNELS] = {"subscribe", "unsubscribe"},
    [TOPIC_PATTERNS] = {"psubscribe", "punsubscribe"},
    [TOPIC_SHARD_CHANNELS] = {"ssubscribe", "sunsubscribe"},
};

/* Returns the subscription count for the reply to a SUBSCRIBE or UNSUBSCRIBE. Channels and patterns count together, and
 * shard channels separately. */
static int64_t topics_left(const struct conn *conn, enum topic_kind kind) {
    if (kind == TOPIC_SHARD_CHANNELS)
        return topics_count(conn, TOPIC_SHARD_CHANNELS);
    return (int64_t)topics_count(conn, TOPIC_CHANNELS) + topics_count(conn, TOPIC_PATTERNS);
}

static void reply_change(struct resp_out *out, const char *word, struct bytes name, int64_t left) {
    resp_push(out, 3);
    resp_bulk_cstr(out, word);
    resp_bulk(out, name);
    resp_int(out, left);
}

enum topic_kind pubsub_topic_kind(const struct command *command) {
    if (command_has(command, TRAIT_SHARD_CHANNELS))
        return TOPIC_SHARD_CHANNELS;
    return command->id == COMMAND_PSUBSCRIBE || command->id == COMMAND_PUNSUBSCRIBE ? TOPIC_PATTERNS
                                                                                    : TOPIC_CHANNELS;
}

unsigned pubsub_find_left_kinds(const struct command *command, int argc) {
    if (command->id == COMMAND_RESET)
        return 1U << TOPIC_CHANNELS | 1U << TOPIC_PATTERNS;
    bool is_leaving = command->id == COMMAND_UNSUBSCRIBE || command->id == COMMAND_PUNSUBSCRIBE;
    return is_leaving && argc == 1 ? 1U << pubsub_topic_kind(command) : 0;
}

static void subscribe_all(struct shard *shard, const struct request *r, struct resp_out *out) {
    enum topic_kind kind = pubsub_topic_kind(r->command);
    struct conn *conn = r->to.conn;
    for (int i = 1; i < r->argc; i++) {
        if (!conn->close_asap) /* a closing connection was already cleaned up */
            pubsub_subscribe(shard, conn, kind, r->argv[i]);
        reply_change(out, words[kind].subscribe, r->argv[i], topics_left(conn, kind));
    }
}

static void unpin_all(struct shard *shard, const struct request *r) {
    for (int i = 1; i < r->argc; i++)
        pubsub_unpin(shard, pubsub_topic_kind(r->command), r->argv[i]);
}

/* Completes a deferred SUBSCRIBE, now that all shards know of its topics. */
static void subscribe_announced(struct shard *shard, struct deferred *deferred) {
    const struct request *r = &deferred->request;
    deferred_resume(deferred);
    struct resp_out out;
    struct buf error;
    resp_out_init(&out, &deferred->reply, r->proto);
    buf_init(&error);
    /* During the announcement, the user's permissions may have changed, and a shard channel's slot may have moved. */
    if (shard->server->hooks->recheck_acl(shard, r, &error) && slot_check_is_served(shard, r, 0, &error))
        subscribe_all(shard, r, &out);
    else
        resp_error(&out, buf_bytes(&error));
    buf_deinit(&error);
    unpin_all(shard, r);
    deferred_reply(shard, deferred);
}

static void announce(struct shard *shard);

static void subscribe_all_announced(struct shard *shard) {
    LINK_POP_EACH (struct deferred, deferred, &shard->pubsub->announcing, link)
        subscribe_announced(shard, deferred);
    announce(shard);
}

static void announce_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    (void)gather, (void)out;
    publish_txn_run_change(shard, &shard->pubsub->announced, subscribe_all_announced);
}

/* Starts the announcement of the pinned topics (pubsub.c). A shard runs one announcement at a time, which covers all
 * topics that were pinned before it began. */
static void announce(struct shard *shard) {
    static const struct scatter_gather_ops ops = {.finish = announce_finish};
    struct pubsub *pubsub = shard->pubsub;
    if (!link_is_empty(&pubsub->announcing) || link_is_empty(&pubsub->unannounced))
        return;
    link_move_all(&pubsub->announcing, &pubsub->unannounced);
    scatter_gather_start_silent(shard, &ops, NULL);
}

/* Runs a command of the SUBSCRIBE family. Its reply waits for an announcement unless all its topics have had one. A
 * single shard needs no announcement. A transaction cannot wait for one, so there the client may receive a message that
 * was published before it subscribed. */
static void subscribe(struct exec *x) {
    struct shard *shard = x->host;
    bool is_announced = true;
    if (shard->server->shard_count == 1 || shard->pubsub->is_still || x->is_nested) {
        subscribe_all(shard, shard->run->request, x->out);
        return;
    }
    for (int i = 1; i < x->argc; i++)
        is_announced &= pubsub_pin(shard, pubsub_topic_kind(x->command), x->argv[i]);
    if (is_announced) {
        subscribe_all(shard, shard->run->request, x->out);
        unpin_all(shard, shard->run->request);
        return;
    }
    struct deferred *deferred = deferred_begin(x);
    deferred_pause(deferred);
    link_push_back(&shard->pubsub->unannounced, &deferred->link);
    announce(shard);
}

static void unsubscribe_all(struct exec *x, enum topic_kind kind) {
    struct conn *conn = x->conn;
    int64_t left = topics_left(conn, kind);
    uint32_t count = topics_count(conn, kind);
    if (count == 0) {
        resp_push(x->out, 3);
        resp_bulk_cstr(x->out, words[kind].unsubscribe);
        resp_null(x->out);
        resp_int(x->out, left);
        return;
    }
    for (uint32_t i = 0; i < count; i++)
        reply_change(x->out, words[kind].unsubscribe, topic_name(topics_at(conn, kind, i)), --left);
    pubsub_unsubscribe_kind(x->host, conn, kind);
}

static void unsubscribe(struct exec *x, enum topic_kind kind) {
    if (x->argc == 1) {
        unsubscribe_all(x, kind);
        return;
    }
    for (int i = 1; i < x->argc; i++) {
        pubsub_unsubscribe(x->host, x->conn, kind, x->argv[i]);
        reply_change(x->out, words[kind].unsubscribe, x->argv[i], topics_left(x->conn, kind));
    }
}

void cmd_subscribe(struct exec *x) {
    subscribe(x);
}

void cmd_psubscribe(struct exec *x) {
    for (int i = 1; i < x->argc; i++)
        if (!scan_args_check_pattern(x, x->argv[i]))
            return;
    subscribe(x);
}

void cmd_ssubscribe(struct exec *x) {
    if (x->is_nested) /* Redis allows SUBSCRIBE and PSUBSCRIBE here, for old clients */
        resp_error(x->out, BYTES_LIT("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"));
    else
        subscribe(x);
}

void cmd_unsubscribe(struct exec *x) {
    unsubscribe(x, TOPIC_CHANNELS);
}

void cmd_punsubscribe(struct exec *x) {
    unsubscribe(x, TOPIC_PATTERNS);
}

void cmd_sunsubscribe(struct exec *x) {
    unsubscribe(x, TOPIC_SHARD_CHANNELS);
}

/* ---- publishing ---- */

/* Passes the message to the replicas or, in cluster mode, to the other nodes. PUBLISH may run on several shards, and
 * only one of them does this. */
static void propagate_message(const struct exec *x) {
    const struct shard *shard = x->host;
    const struct reply_to *to = &shard->run->request->to;
    if (!shard->server->gossip) {
        if (x->is_nested || to->part == 0)
            effect_put_for_replicas(
                x, (struct effect){.db = x->db, .argc = x->argc, .argv = x->argv, .is_incidental = true});
    } else if (x->is_nested ? x->undo == NULL : to->coordinator == shard->index) {
        /* With an undo log, notify_release_held does this. */
        shard->server->hooks->publish_to_cluster(x->host, x->command, x->argv[1], x->argv[2],
                                                 x->is_nested ? shard_get_cause(shard)
                                                              : pubsub_find_announcer(shard));
    }
}

/* Returns the number of a channel's subscribers for a command of an attempt, and holds that command.
 *
 * A borrower (txn_borrow.h) locks the subscribers at its end, and counts them again then. Any other attempt fails if
 * some subscribers are on a shard that it has not locked. */
static uint64_t count_in_attempt(const struct exec *x, struct bytes channel, struct bytes payload) {
    const struct shard *shard = x->host;
    struct shard_set missed = {{0}};
    uint64_t count = 0;
    if (shard->run->keys == RUN_KEYS_BORROWED) {
        (void)pubsub_find_shards(shard, x->command, channel, &missed);
        SHARD_SET_FOR_EACH (i, &missed)
            count += pubsub_count(shard->server->shards[i], x->command, channel);
        shard_set_add_all(&x->undo->subscribers, &missed);
    } else {
        count = publish_txn_count(x, x->command, channel, &missed);
        if (!shard_set_is_empty(&missed) && !x->undo->is_guard)
            undo_fail(x->undo, UNDO_NEEDS_KEY);
    }
    notify_hold_message(x->undo, x->command, channel, payload, count);
    return count;
}

/* Publishes from inside EXEC or a script, and returns the number of receivers. There are three cases:
 *
 *   - A request with an undo log keeps the message.
 *   - Any other that has stopped all shards delivers directly.
 *   - Otherwise this is a command of EXEC. It was routed to all shards that had subscribers by then (route_plan.c), and
 *     later subscribers do not get the message. */
static uint64_t publish_nested(const struct exec *x) {
    struct shard_set missed = {{0}};
    uint64_t count = 0;
    if (x->undo != NULL) {
        count = count_in_attempt(x, x->argv[1], x->argv[2]);
    } else {
        count = publish_txn_count(x, x->command, x->argv[1], &missed);
        publish_txn_send(x, x->command, x->argv[1], x->argv[2]);
    }
    return count;
}

void cmd_publish(struct exec *x) {
    if (!pubsub_check_channel(x, x->command, x->argv[1]))
        return;
    propagate_message(x);
    uint64_t count = x->is_nested ? publish_nested(x)
                                  : pubsub_publish(x->host, pubsub_kind(x->command), x->argv[1], x->argv[2]);
    resp_int(x->out, (int64_t)count);
}

void cmd_spublish(struct exec *x) {
    cmd_publish(x);
}

/* ---- PUBSUB ---- */

static enum topic_kind query_kind(const struct request *r) {
    return command_has(r->command, TRAIT_SHARD_CHANNELS) ? TOPIC_SHARD_CHANNELS : TOPIC_CHANNELS;
}

struct channels_result {
    struct buf names; /* the channel names, encoded as RESP */
    size_t count;     /* SIZE_MAX: matching has exceeded command-work-limit */
};

enum { CHANNEL_MATCH_WORK = 1024, CHANNEL_BYTE_WORK = 16 };

/* Matches the name of a topic. A match may read the whole pattern, however short the name is. So the work beyond what
 * the name justifies is spent from `limit`, which is a fixed budget. */
static bool match_topic(struct bytes pattern, struct bytes name, struct budget *limit) {
    int64_t justified = CHANNEL_MATCH_WORK + CHANNEL_BYTE_WORK * (int64_t)name.len;
    struct budget budget = budget_fixed(budget_allowance(limit) + justified);
    bool is_match = glob_match_spending(pattern, name, GLOB_CASE, &budget);
    return budget_spend(limit, MAX_OF(budget_spent(&budget) - justified, 0)) && is_match;
}

/* Counts the topics that match `pattern` (NULL: all), and writes their names to `out` unless it is NULL. One shard
 * reports a topic: its home or, for a shard port, the port's shard if it has subscribers there. Returns SIZE_MAX
 * if matching needs too much work. */
static size_t report_topics(struct shard *shard, const struct request *r, enum topic_kind kind,
                            const struct bytes *pattern, struct resp_out *out) {
    if (!port_request_covers(r, shard->index))
        return 0;
    struct pubsub *pubsub = shard->pubsub;
    const struct link *all = port_request_is(r) ? &pubsub->of[kind].all : &pubsub->home[kind].all;
    size_t count = 0;
    struct budget limit = budget_fixed(exec_engine_work_max(&shard->engine));
    pthread_mutex_lock(&pubsub->home_mutex);
    LINK_FOR_EACH (const struct topic, topic, all, link) {
        if (budget_has_ended(&limit))
            break;
        if ((port_request_is(r) && topic->count == 0) ||
            (pattern != NULL && !match_topic(*pattern, topic_name(topic), &limit)))
            continue;
        if (out != NULL)
            resp_bulk(out, topic_name(topic));
        count++;
    }
    pthread_mutex_unlock(&pubsub->home_mutex);
    return budget_has_ended(&limit) ? SIZE_MAX : count;
}

static void channels_collect(struct shard *shard, const void *input, void *result) {
    const struct request *r = input;
    struct channels_result *a = result;
    struct resp_out out;
    resp_out_init(&out, &a->names, r->proto);
    a->count = report_topics(shard, r, query_kind(r), r->argc == 3 ? &r->argv[2] : NULL, &out);
}

static void channels_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    size_t count = 0;
    (void)shard;
    for (unsigned i = 0; i < scatter_gather_count(gather) && count != SIZE_MAX; i++) {
        size_t of_shard = ((const struct channels_result *)scatter_gather_result(gather, i))->count;
        count = of_shard != SIZE_MAX ? count + of_shard : SIZE_MAX;
    }
    if (count == SIZE_MAX)
        resp_err(out, REPLY_ERR_WORK_LIMIT);
    else
        resp_array(out, count);
    for (unsigned i = 0; i < scatter_gather_count(gather); i++) {
        struct channels_result *a = scatter_gather_result(gather, i);
        if (count != SIZE_MAX)
            resp_raw(out, buf_bytes(&a->names));
        buf_deinit(&a->names);
    }
}

static const struct scatter_gather_ops channels_ops = {.result_bytes = sizeof(struct channels_result),
                                                       .collect = channels_collect,
                                                       .finish = channels_finish,
                                                       .is_report = true};

static void reply_channels(struct exec *x) {
    if (x->argc > 3) {
        resp_errorf(x->out,
                    "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try PUBSUB HELP.",
                    (int)x->argv[1].len, x->argv[1].ptr);
        return;
    }
    if (x->argc == 2 || scan_args_check_pattern(x, x->argv[2]))
        scatter_gather_start_with_request(x, &channels_ops);
}

void cmd_pubsub_channels(struct exec *x) {
    reply_channels(x);
}

void cmd_pubsub_shardchannels(struct exec *x) {
    reply_channels(x);
}

struct numsub_result {
    struct DYNARRAY(uint32_t) counts; /* the shard's subscribers of each channel in the command */
};

static void numsub_collect(struct shard *shard, const void *input, void *result) {
    const struct request *r = input;
    struct numsub_result *a = result;
    const struct topics *topics = &shard->pubsub->of[query_kind(r)];
    for (int i = 2; i < r->argc; i++) {
        const struct topic *topic =
            topics_find(topics, r->argv[i], keyhash_hash(r->argv[i], shard->engine.hash_seed));
        uint32_t count = topic && port_request_covers(r, shard->index) ? topic->count : 0;
        DYNARRAY_PUSH(&a->counts, count);
    }
}

static void numsub_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {
    const struct request *r = scatter_gather_request(gather);
    (void)shard;
    resp_array(out, (size_t)(r->argc - 2) * 2);
    for (int i = 2; i < r->argc; i++) {
        int64_t sum = 0;
        for (unsigned s = 0; s < scatter_gather_count(gather); s++) {
            const struct numsub_result *a = scatter_gather_result(gather, s);
            sum += a->counts.items[i - 2];
        }
        resp_bulk(out, r->argv[i]);
        resp_int(out, sum);
    }
    for (unsigned s = 0; s < scatter_gather_count(gather); s++) {
        struct numsub_result *a = scatter_gather_result(gather, s);
        DYNARRAY_DEINIT(&a->counts);
    }
}

static const struct scatter_gather_ops numsub_ops = {.result_bytes = sizeof(struct numsub_result),
                                                     .collect = numsub_collect,
                                                     .finish = numsub_finish,
                                                     .is_report = true};

void cmd_pubsub_numsub(struct exec *x) {
    if (!undo_is_attempt(x->undo)) {
        scatter_gather_start_with_request(x, &numsub_ops);
        return;
    }
    resp_array(x->out, (size_t)(x->argc - 2) * 2);
    for (int i = 2; i < x->argc; i++) {
        resp_bulk(x->out, x->argv[i]);
        resp_int(x->out, (int64_t)count_in_attempt(x, x->argv[i], BYTES_NONE));
    }
}

void cmd_pubsub_shardnumsub(struct exec *x) {
    cmd_pubsub_numsub(x);
}

void cmd_pubsub_numpat(struct exec *x) {
    struct shard *shard = x->host;
    const struct request *r = shard->run->request;
    if (port_request_is(r))
        resp_int(x->out, (int64_t)report_topics(shard, r, TOPIC_PATTERNS, NULL, NULL));
    else
        resp_int(x->out, pubsub_count_topics(shard->server, TOPIC_PATTERNS));
}

void cmd_pubsub_help(struct exec *x) {
    static const char *const lines[] = {
        "CHANNELS [<pattern>]",
        "    List the channels with subscribers, optionally filtered by a pattern.",
        "NUMPAT",
        "    Count the patterns with subscribers.",
        "NUMSUB [<channel> ...]",
        "    Count the subscribers of these channels, excluding pattern subscribers.",
        "SHARDCHANNELS [<pattern>]",
        "    List shard channels with subscribers.",
        "SHARDNUMSUB [<shardchannel> ...]",
        "    Count the subscribers of these shard channels.",
    };
    cmd_reply_help(x, "PUBSUB", lines, COUNT_OF(lines));
}
