/* definitions_job.c: the steps of a job. Each step is one exchange.
 *
 *          +-- nodes differ --> get --> put --> poll
 *          +-- all are flushed --> clear --> poll
 *          |
 *   poll --+-- a change --> check here --> check --> commit --> spread --> poll --> OK
 *          |                                 +-- keys to delete --> purge --> poll
 *          +-- a lookup --> the reply
 *          +-- FT.INFO --> info --> the reply
 *                            +-- slots are moving --> count --> info
 *
 * The commit is a compare-and-swap on the leader. Of two jobs that have polled the same state, one commits. The other
 * polls again, and its next check may fail with "Index already exists". A step that meets a passing condition also
 * returns to the poll. The job gives up when the newest state has stayed the same for too many polls.
 *
 * A job is *blocked* if it must poll again for any reason but a disagreement, such as a pause or a slot migration.
 * Other jobs then overtake it, and their changes do not prolong its wait.
 *
 *   I1  A change starts from the newest state of a majority of the primaries with slots, and succeeds only when such a
 *       majority has it. So it includes every earlier change that has succeeded.
 *   I2  A job acts only while all primaries with slots that it reaches name the same leader.
 *   I3  Nothing changes until every reachable primary that has or imports slots has accepted the command in a check.
 *       No other node, except the client's own, can make a command fail.
 *   I4  Only a primary with slots is a source of definitions.
 *   I5  An index is dropped with its keys only after all primaries have deleted theirs, with no slot moving from before
 *       the first deletion until after the last. Copying definitions never deletes a key.
 *   I6  Revisions that are not shared (search_definitions.h) decide no conflict, because a node that joins may have
 *       counted more changes than its cluster. Such indexes replace others only if all primaries with slots reply.
 *   I7  A change that affects skip marks succeeds only if all primaries with slots take part, and no slot moves from
 *       its check until they all have it.
 *
 * The higher revision wins, then the greater number of indexes, then the higher digest. A change sets the revision to
 * the time, or above the old one, and so outweighs an earlier change that reached only a node that then failed. The
 * *leader* is the primary with the lowest ID that has slots and has not failed. It is not elected, so a change fails
 * from its crash until it is marked as failed. Definitions are never merged: if two clusters are joined, one set of
 * indexes remains. A flush keeps the definitions until all primaries with slots are flushed. Otherwise the repair would
 * bring them back while a client flushes one node after the other. The older indexes are lost if a majority loses its
 * data, and a change is made before any other primary is back. While a wrong clock has put the revision ahead of the
 * time, an unconfirmed change on a failed leader may outweigh the next change.
 *
 * A change takes six round trips. The cluster bus could not carry the definitions: they may take 64 MiB, and would
 * be saved apart from the keys. */
#include "shards/search/definitions/definitions_job.h"

#include "core/base/keyhash.h"
#include "core/base/min_max.h"
#include "core/base/pack.h"
#include "core/command/command_names.h"
#include "core/search/catalog/cmd_ft_info.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/slots/slots.h"
#include "shards/runtime/server.h"

/* A poll waits STALL_DELAY_MS for each earlier stall, so n stalls take about n * n milliseconds. */
enum {
    STALL_DELAY_MS = 2,
    STALLS_BEFORE_COPY = 5, /* until then, a difference is taken for a change that another job is spreading */
    STALLS_SHORT = 20,      /* the limit without a client, and for the wait for replicas */
    STALLS_UNREACHABLE = 32, /* the wait for a primary that cannot be called, or for news of its successor */
    STALLS_MAX = 45,
};

enum step_id { POLL, GET, PUT, CLEAR, CHECK_HERE, CHECK, PURGE, COMMIT, SPREAD, INFO, COUNT };

typedef bool member_test(const struct definitions_job *job, const struct definitions_member *m);

struct definitions_step {
    const char *word; /* the subcommand of CLUSTER */
    member_test *asks;
    void (*put_request)(const struct definitions_job *job, const struct definitions_member *m,
                        struct resp_out *out);
    enum definitions_reply expected;
    bool needs_all; /* any error ends the job, or makes it poll again */
    void (*on_end)(struct definitions_job *job);
};

static void begin_step(struct definitions_job *job, enum step_id id);

/* ---- the members ---- */

static bool is_myself(const struct definitions_job *job, const struct definitions_member *m) {
    return m == job->exchange.members;
}

static bool is_leader(const struct definitions_job *job, const struct definitions_member *m) {
    return definitions_hash_id(&m->call.node) == job->exchange.leader;
}

static bool is_owner([[maybe_unused]] const struct definitions_job *job, const struct definitions_member *m) {
    return m->call.node.has_slots;
}

static bool is_absent_owner(const struct definitions_job *job, const struct definitions_member *m) {
    return is_owner(job, m) && !m->takes_part;
}

static bool is_polled(const struct definitions_job *job, const struct definitions_member *m) {
    const struct cluster_view_node *node = &m->call.node;
    bool is_wanted = node->is_primary || (node->is_replica && job->is_committed && job->out != NULL);
    return is_myself(job, m) || (is_wanted && !node->is_failed && m->call.status != NODE_CALL_SILENT);
}

static bool disagrees(const struct definitions_job *job, const struct definitions_member *m) {
    if (m->takes_part)
        return is_owner(job, m) != (m->report.slots != 0);
    return is_owner(job, m) && m->has_replied;
}

/* Returns 0 if the member has the newest state, <0 if its own is known to be older, and otherwise >0. */
static int compare_with_newest(const struct definitions_job *job, const struct definitions_member *m) {
    struct search_state state = m->report.state;
    int order = search_state_compare(state, job->newest);
    if (order == 0 || search_state_is_shared(state) || search_state_is_shared(job->newest))
        return order;
    return state.count == 0 || state.digest == job->newest.digest ? -1 : 1; /* I6 */
}

static bool is_in_conflict(const struct definitions_job *job, const struct definitions_member *m) {
    return is_owner(job, m) && m->takes_part && compare_with_newest(job, m) > 0;
}

static bool is_active_primary(const struct definitions_member *m) {
    return m->takes_part && !(m->report.flags & DEFINITIONS_IS_REPLICA);
}

static bool is_moving([[maybe_unused]] const struct definitions_job *job,
                      const struct definitions_member *m) {
    return is_active_primary(m) && (m->report.flags & DEFINITIONS_IS_MOVING);
}

static bool may_have_keys(const struct definitions_job *job, const struct definitions_member *m) {
    return is_owner(job, m) || is_moving(job, m);
}

static bool has_newest(const struct definitions_job *job, const struct definitions_member *m) {
    return is_owner(job, m) && m->takes_part && compare_with_newest(job, m) == 0;
}

static const struct definitions_member *find_member(const struct definitions_job *job, member_test *test) {
    DEFINITIONS_EACH(m, &job->exchange) {
        if (test(job, m))
            return m;
    }
    return NULL;
}

static bool can_get_copy(const struct definitions_member *m) {
    return is_active_primary(m) && !m->is_left_out &&
           (m->report.flags & (DEFINITIONS_IS_WRITABLE | DEFINITIONS_TAKES_COPY));
}

/* A primary may be ahead with definitions that the cluster has never had (I4, I6). But it may also have them from a
 * primary that is down, or from the Redis node whose slots it is importing. */
static bool needs_copy(const struct definitions_job *job, const struct definitions_member *m) {
    int order = compare_with_newest(job, m);
    if (order == 0 || !can_get_copy(m))
        return false;
    bool may_be_importing = is_moving(job, m) && (search_state_is_shared(m->report.state) ||
                                                  find_member(job, is_absent_owner) != NULL);
    return order < 0 || (job->is_newest_certain && !may_be_importing);
}

static bool is_source(const struct definitions_job *job, const struct definitions_member *m) {
    return m == find_member(job, has_newest);
}

static bool gets_change(const struct definitions_job *job, const struct definitions_member *m) {
    return is_active_primary(m) && compare_with_newest(job, m) <= 0;
}

static bool is_checked(const struct definitions_job *job, const struct definitions_member *m) {
    return gets_change(job, m) && may_have_keys(job, m) && !is_myself(job, m);
}

static bool is_follower(const struct definitions_job *job, const struct definitions_member *m) {
    return gets_change(job, m) && !is_leader(job, m) &&
           (may_have_keys(job, m) || (m->report.flags & DEFINITIONS_IS_WRITABLE));
}

static bool lacks_change(const struct definitions_job *job, const struct definitions_member *m) {
    return m->takes_part && m->report.state.revision < job->revision;
}

static bool is_late_primary(const struct definitions_job *job, const struct definitions_member *m) {
    return may_have_keys(job, m) && lacks_change(job, m);
}

static bool is_needed_member(const struct definitions_job *job, const struct definitions_member *m) {
    return is_owner(job, m) || is_myself(job, m);
}

static bool has_failed([[maybe_unused]] const struct definitions_job *job,
                       const struct definitions_member *m) {
    return m->is_asked && !m->has_replied;
}

/* True if, by the latest reports, each key is on exactly one of the primaries with slots. */
static bool are_slots_settled(const struct definitions_job *job) {
    uint64_t sum = 0;
    DEFINITIONS_EACH(m, &job->exchange) {
        sum += is_owner(job, m) ? m->report.slots : 0;
    }
    return find_member(job, is_moving) == NULL &&
           sum == definitions_sum_slots(slots_view(job->exchange.shard), true);
}

/* A hash of which primaries have which slots, by the latest reports. Never 0. */
static uint64_t hash_owners(const struct definitions_job *job) {
    uint64_t sum = 0;
    DEFINITIONS_EACH(m, &job->exchange) {
        sum += is_owner(job, m) && m->takes_part ? (m->report.node | 1) * m->report.slots : 0;
    }
    return sum | 1;
}

/* ---- ending and waiting ---- */

static void leave_queue(struct definitions_job *job) {
    if (!link_is_linked(&job->link))
        return;
    link_remove(&job->link);
    if (!link_is_empty(job->queue))
        begin_step(LINK_FIRST(struct definitions_job, job->queue, link), POLL);
}

static void poll_in_turn(struct definitions_job *job) {
    if (job->queue != NULL && !link_is_linked(&job->link))
        link_push_back(job->queue, &job->link);
    if (job->queue == NULL || job->queue->next == &job->link)
        begin_step(job, POLL);
}

/* Ends the job with the error in job->why, if there is one. Clients repeat a command after TRYAGAIN and CLUSTERDOWN, so
 * an error after the commit has another code. */
static void end_job(struct definitions_job *job) {
    struct buf error = {0};
    if (job->why.len != 0 && job->is_committed)
        BUF_PUT_LIT(&error,
                    "UNCONFIRMED The change may still reach all primaries; check with FT.INFO. The cause: ");
    buf_put_bytes(&error, buf_bytes(&job->why));
    if (job->why.len != 0 && job->has_purged && !job->is_committed)
        BUF_PUT_LIT(&error, " (the index was not dropped, but some of its keys may have been deleted)");
    leave_queue(job);
    definitions_exchange_deinit(&job->exchange);
    buf_deinit(&job->image);
    buf_deinit(&job->why);
    job->on_end(job->exchange.shard, job, buf_bytes(&error));
    buf_deinit(&error);
}

/* Polls again if job->why is a passing condition, and otherwise ends the job. */
static void retry_or_end(struct definitions_job *job) {
    bool is_blocked = !bytes_equal(buf_bytes(&job->why), BYTES_LIT(DEFINITIONS_ERROR_CHANGING));
    job->stalls++;
    job->blocks += is_blocked;
    if (!bytes_starts_with(buf_bytes(&job->why), BYTES_LIT("TRYAGAIN")) ||
        job->stalls > (job->out != NULL ? STALLS_MAX : STALLS_SHORT) ||
        atomic_load(&job->exchange.shard->server->is_stopping)) {
        end_job(job);
    } else if (is_blocked && job->out != NULL) {
        leave_queue(job);
        begin_step(job, POLL);
    } else {
        poll_in_turn(job);
    }
}

static void stop_for(struct definitions_job *job, const char *error) {
    buf_put_bytes(&job->why, bytes_cstr(error));
    retry_or_end(job);
}

static void stop_for_member(struct definitions_job *job, const struct definitions_member *m) {
    bool is_outcome_unknown = job->is_committed && job->step->asks == is_leader; /* the commit has failed */
    if (job->out != NULL && job->stalls < STALLS_UNREACHABLE && !is_outcome_unknown &&
        node_call_may_pass(job->exchange.shard, &m->call))
        BUF_PUT_LIT(&job->why, "TRYAGAIN A primary cannot be called");
    else
        definitions_exchange_put_error(m, &job->why);
    retry_or_end(job);
}

static void wait_for_agreement(struct definitions_job *job) {
    stop_for(job, DEFINITIONS_ERROR_CHANGING);
}

/* ---- making the definitions equal ---- */

/* The weight of a state in a conflict: its revision if that is shared. Otherwise it is the number of slots whose
 * primaries have these indexes, which is lower than any shared revision (I6). */
static uint64_t weigh(const struct definitions_job *job, struct search_state state) {
    uint64_t slots = 0;
    if (search_state_is_shared(state))
        return state.revision;
    DEFINITIONS_EACH(m, &job->exchange) {
        slots += m->takes_part && m->report.state.digest == state.digest ? m->slot_count : 0;
    }
    return state.count != 0 ? slots : 0;
}

static struct search_state find_newest(const struct definitions_job *job) {
    struct search_state newest = {0};
    uint64_t weight_max = 0;
    DEFINITIONS_EACH(m, &job->exchange) {
        int order = search_state_compare(m->report.state, newest);
        if (!is_owner(job, m) || !m->takes_part || order == 0) /* I4 */
            continue;
        uint64_t weight = weigh(job, m->report.state);
        if (weight > weight_max || (weight == weight_max && order > 0)) {
            newest = m->report.state;
            weight_max = weight;
        }
    }
    return newest;
}

static void read_poll(struct definitions_job *job) {
    job->is_newest_certain = slots_view(job->exchange.shard)->is_ok;
    DEFINITIONS_EACH(m, &job->exchange) {
        bool is_demoted = is_owner(job, m) && (m->report.flags & DEFINITIONS_IS_REPLICA);
        m->takes_part = m->has_replied && m->report.leader == job->exchange.leader && !is_demoted;
        if (is_absent_owner(job, m))
            job->is_newest_certain &= m->call.status == NODE_CALL_UNSUPPORTED;
    }
    struct search_state newest = find_newest(job);
    if (search_state_compare(newest, job->newest) > 0 && !job->is_committed)
        job->stalls = job->blocks;
    job->newest = newest;
}

static bool is_refusing_owner(const struct definitions_job *job, const struct definitions_member *m) {
    return is_owner(job, m) && m->call.status == NODE_CALL_REFUSED;
}

/* Returns a primary without which the job's command cannot go on, or NULL (I1). A node that refuses the connection is
 * up, and will soon have the cluster's secret. */
static const struct definitions_member *find_missing(const struct definitions_job *job) {
    if (job->kind == DEFINITIONS_JOB_SYNC)
        return NULL;
    if (job->kind == DEFINITIONS_JOB_LOOKUP) /* any one source will do */
        return find_member(job, job->is_newest_certain || find_member(job, has_newest) != NULL
                                    ? is_refusing_owner
                                    : is_absent_owner);
    int lead = 0;
    DEFINITIONS_EACH(m, &job->exchange) {
        lead += !is_owner(job, m) ? 0 : m->takes_part ? 1 : -1;
        bool is_needed = job->kind == DEFINITIONS_JOB_INFO || (is_leader(job, m) && !job->is_committed) ||
                         m->call.status == NODE_CALL_UNSUPPORTED || m->call.status == NODE_CALL_REFUSED;
        if (is_absent_owner(job, m) && is_needed)
            return m;
    }
    return lead > 0 ? NULL : find_member(job, is_absent_owner);
}

/* Under another leader, a higher revision need not include the change. */
static void confirm(struct definitions_job *job) {
    if (job->exchange.leader != job->commit_leader && job->newest.revision != job->revision) {
        stop_for(job, "the primaries have changed meanwhile");
    } else if (find_member(job, job->stalls < STALLS_SHORT ? lacks_change : is_late_primary) != NULL) {
        wait_for_agreement(job);
    } else if (job->checked_owners != 0 &&
               (job->checked_owners != hash_owners(job) || !are_slots_settled(job))) { /* I7 */
        stop_for(job, "slots may have moved meanwhile, so indexes with SKIPINITIALSCAN may include older "
                      "keys; drop those without DD and create them again");
    } else {
        if (job->out != NULL)
            resp_ok(job->out);
        end_job(job);
    }
}

/* Like a paused command, a blocked job ends with its client, which may write new keys after it has given up. */
static bool is_given_up(const struct definitions_job *job) {
    return job->blocks != 0 && !job->has_purged && !job->is_committed && job->conn != NULL &&
           atomic_load(&job->conn->is_abandoned);
}

/* Replies once this node has the newest definitions. A query is not run here, so its client must send it again. */
static void answer_lookup(struct definitions_job *job) {
    const struct definitions_member *myself = job->exchange.members;
    struct engine *engine = &job->exchange.shard->engine;
    if (myself->report.state.digest != job->newest.digest &&
        (compare_with_newest(job, myself) < 0 || needs_copy(job, myself))) {
        wait_for_agreement(job);
        return;
    }
    if (!gate_refuses(job->exchange.shard, GATE_FOR_RETRY, 0, &job->why)) {
        if (!command_has(job->command, TRAIT_FINDS_KEYS))
            cmd_ft_info_reply_names(engine, job->out);
        else if (search_catalog_find(engine, 0, job->argv[1], &job->why) != NULL)
            BUF_PUT_LIT(&job->why, "TRYAGAIN This node has only just got the index");
    }
    end_job(job);
}

static bool prevents_clear(const struct definitions_job *job, const struct definitions_member *m) {
    bool is_flushed = has_newest(job, m) && (m->report.flags & DEFINITIONS_IS_FLUSHED);
    return (is_owner(job, m) && !is_flushed) || (is_leader(job, m) && !can_get_copy(m));
}

static void on_polled(struct definitions_job *job) {
    read_poll(job);
    const struct definitions_member *missing = find_missing(job);
    bool is_unequal = find_member(job, needs_copy) != NULL;
    if (is_given_up(job))
        stop_for(job, DEFERRED_ERROR_ABANDONED);
    else if (job->exchange.leader == 0)
        stop_for(job, "CLUSTERDOWN No working primary has slots");
    else if (find_member(job, disagrees) != NULL) /* I2 */
        wait_for_agreement(job);
    else if (missing != NULL)
        stop_for_member(job, missing);
    else if (is_unequal && job->stalls >= STALLS_BEFORE_COPY)
        begin_step(job, GET);
    else if (job->is_committed)
        confirm(job);
    else if (find_member(job, prevents_clear) == NULL)
        begin_step(job, CLEAR);
    else if (job->kind == DEFINITIONS_JOB_INFO)
        begin_step(job, INFO);
    else if (job->kind == DEFINITIONS_JOB_LOOKUP)
        answer_lookup(job);
    else if (is_unequal || find_member(job, is_in_conflict) != NULL)
        wait_for_agreement(job);
    else if (job->kind == DEFINITIONS_JOB_CHANGE)
        begin_step(job, CHECK_HERE);
    else
        end_job(job);
}

/* If only Redis nodes have slots, there is no source, and the image is empty. */
static void on_got(struct definitions_job *job) {
    job->image.len = 0;
    DEFINITIONS_EACH(m, &job->exchange) {
        if (m->is_asked && compare_with_newest(job, m) != 0) {
            wait_for_agreement(job);
            return;
        }
        if (m->is_asked)
            buf_put_bytes(&job->image, m->payload);
    }
    begin_step(job, PUT);
}

static void on_put(struct definitions_job *job) {
    DEFINITIONS_EACH(m, &job->exchange) {
        if (!has_failed(job, m))
            continue;
        if (is_needed_member(job, m) || job->kind == DEFINITIONS_JOB_SYNC) {
            stop_for_member(job, m);
            return;
        }
        m->is_left_out = true; /* I3 */
    }
    wait_for_agreement(job);
}

/* ---- a change ---- */

static void on_checked_here(struct definitions_job *job) {
    if (job->subject != 0 && job->subject != job->exchange.members->report.subject)
        stop_for(job, "ERR Another client has changed the index or its alias meanwhile");
    else
        begin_step(job, CHECK);
}

static uint64_t next_revision(const struct definitions_job *job) {
    uint64_t by_clock = (uint64_t)job->exchange.shard->engine.now_ms * DEFINITIONS_REVISIONS_PER_MS;
    uint64_t previous = MAX_OF(job->newest.revision, SEARCH_REVISION_SHARED);
    return MAX_OF(previous + DEFINITIONS_REVISIONS_PER_MS, by_clock);
}

static void commit(struct definitions_job *job) {
    job->revision = next_revision(job);
    job->commit_leader = job->exchange.leader;
    begin_step(job, COMMIT);
}

static bool needs_purge(const struct definitions_job *job, const struct definitions_member *m) {
    return is_owner(job, m) && (!job->is_purge_complete || m->purged_view != m->report.view_number); /* I5 */
}

static void purge(struct definitions_job *job) {
    DEFINITIONS_EACH(m, &job->exchange) {
        m->purged_view = m->report.view_number;
    }
    job->subject = job->exchange.members->report.subject;
    job->has_purged = true;
    job->is_purge_complete = false;
    if (job->out != NULL)
        leave_queue(job);
    begin_step(job, PURGE);
}

static bool reports_changed_marks([[maybe_unused]] const struct definitions_job *job,
                                  const struct definitions_member *m) {
    return m->takes_part && (m->report.flags & DEFINITIONS_CHANGES_MARKS);
}

static void on_checked(struct definitions_job *job) {
    bool deletes_keys = (job->exchange.members->report.flags & DEFINITIONS_DELETES_KEYS) != 0;
    bool changes_marks = find_member(job, reports_changed_marks) != NULL;
    job->checked_owners = changes_marks ? hash_owners(job) : 0; /* I7 */
    const struct definitions_member *absent = find_member(job, is_absent_owner);
    if ((deletes_keys || changes_marks) && absent != NULL)
        stop_for_member(job, absent);
    else if (deletes_keys && !are_slots_settled(job))
        stop_for(job, DEFINITIONS_ERROR_MOVING);
    else if (changes_marks && !are_slots_settled(job))
        stop_for(job, "TRYAGAIN Indexes with SKIPINITIALSCAN cannot change while slots are moving");
    else if (deletes_keys && find_member(job, needs_purge) != NULL)
        purge(job);
    else
        commit(job);
}

static void on_purged(struct definitions_job *job) {
    job->is_purge_complete = true;
    stop_for(job, DEFINITIONS_ERROR_MOVING); /* the next check shows whether any have moved */
}

/* An error of the leader means that it has not applied the change, unless its replicas have failed to confirm it. */
static void on_committed(struct definitions_job *job) {
    const struct definitions_member *failed = find_member(job, has_failed);
    job->is_committed = failed == NULL || (failed->call.status != NODE_CALL_ANSWERED &&
                                           failed->call.status != NODE_CALL_REFUSED);
    if (failed != NULL) {
        stop_for_member(job, failed);
        return;
    }
    job->stalls = 0;
    begin_step(job, SPREAD);
}

/* ---- FT.INFO ---- */

/* Adds up the figures. Returns false unless all are valid and belong to the definition, which may be NULL. */
static bool add_figures(const struct definitions_job *job, const struct search_definition *definition,
                        struct search_totals *totals) {
    DEFINITIONS_EACH(m, &job->exchange) {
        if (m->is_asked && m->report.subject != (definition != NULL ? definition->hash : 0))
            return false;
        if (definition != NULL && is_owner(job, m) && !cmd_ft_info_add(totals, m->payload))
            return false;
    }
    return true;
}

static void on_info(struct definitions_job *job) {
    struct engine *engine = &job->exchange.shard->engine;
    struct search_totals totals = {0};
    if (gate_refuses(job->exchange.shard, GATE_FOR_RETRY, 0, &job->why)) { /* a load is using the engine */
        end_job(job);
        return;
    }
    const struct search_definition *definition = search_definitions_resolve(engine, job->argv[1]);
    if (!add_figures(job, definition, &totals)) {
        wait_for_agreement(job);
    } else if (definition == NULL) {
        (void)search_catalog_find(engine, 0, job->argv[1], &job->why);
        end_job(job);
    } else if (!job->has_count && !are_slots_settled(job)) {
        begin_step(job, COUNT);
    } else {
        totals.sum.documents = job->has_count ? job->documents : totals.sum.documents;
        cmd_ft_info_reply(definition, &totals, job->out);
        end_job(job);
    }
}

static void on_counted(struct definitions_job *job) {
    struct bytes reply = buf_bytes(&job->exchange.members->call.reply), head = BYTES_LIT("*1\r\n:");
    job->has_count =
        bytes_starts_with(reply, head) &&
        num_parse_uint(bytes_of(reply.ptr + head.len, reply.len - head.len - 2), &job->documents);
    if (job->has_count)
        begin_step(job, INFO);
    else
        wait_for_agreement(job);
}

/* ---- requests ---- */

static void put_head(const struct definitions_job *job, size_t argument_count, struct resp_out *out) {
    resp_array(out, 2 + argument_count);
    resp_bulk(out, BYTES_LIT("CLUSTER"));
    resp_bulk(out, bytes_cstr(job->step->word));
}

static void put_plain(const struct definitions_job *job, [[maybe_unused]] const struct definitions_member *m,
                      struct resp_out *out) {
    put_head(job, 0, out);
}

static void put_image(const struct definitions_job *job, const struct definitions_member *m,
                      struct resp_out *out) {
    put_head(job, 2, out);
    definitions_put_terms(
        out, &(struct definitions_terms){m->report.state, job->exchange.leader, job->newest.revision, 0});
    resp_bulk(out, job->image.len != 0 ? buf_bytes(&job->image) : BYTES_LIT(""));
}

/* An image without indexes is only its revision. The other primaries then copy it from the leader. */
static void put_empty_image(const struct definitions_job *job,
                            [[maybe_unused]] const struct definitions_member *m, struct resp_out *out) {
    uint64_t revision = next_revision(job);
    struct buf image = {0};
    pack_put_u64(&image, revision);
    put_head(job, 2, out);
    definitions_put_terms(out, &(struct definitions_terms){job->newest, job->exchange.leader, revision, 0});
    resp_bulk(out, buf_bytes(&image));
    buf_deinit(&image);
}

static void put_command(const struct definitions_job *job,
                        [[maybe_unused]] const struct definitions_member *m, struct resp_out *out) {
    put_head(job, 2 + (size_t)job->argc, out);
    definitions_put_terms(
        out, &(struct definitions_terms){job->newest, job->exchange.leader, job->revision, job->flags});
    resp_bulk(out, job->user);
    resp_bulk(out, bytes_cstr(job->command->name)); /* rename-command may differ between nodes */
    for (int i = 1; i < job->argc; i++)
        resp_bulk(out, job->argv[i]);
}

/* A query counts each document once while slots move. The step before has shown that the user may read them all. */
static void put_count(const struct definitions_job *job, [[maybe_unused]] const struct definitions_member *m,
                      struct resp_out *out) {
    static const char *const options[] = {"*", "LIMIT", "0", "0", "TIMEOUT", "0"};
    const struct command_names *names = job->exchange.shard->engine.names;
    struct bytes name = BYTES_LIT("ft.search");
    resp_array(out, 2 + COUNT_OF(options));
    resp_bulk(out, names != NULL ? command_names_current(names, command_find_name(name)) : name);
    resp_bulk(out, job->argv[1]);
    for (size_t i = 0; i < COUNT_OF(options); i++)
        resp_bulk(out, bytes_cstr(options[i]));
}

static const struct definitions_step steps[] = {
    [POLL] = {"INDEXSTATE", is_polled, put_plain, DEFINITIONS_REPLY_REPORT, false, on_polled},
    [GET] = {"INDEXGET", is_source, put_plain, DEFINITIONS_REPLY_REPORT, true, on_got},
    [PUT] = {"INDEXPUT", needs_copy, put_image, DEFINITIONS_REPLY_OK, false, on_put},
    [CLEAR] = {"INDEXPUT", is_leader, put_empty_image, DEFINITIONS_REPLY_OK, true, wait_for_agreement},
    [CHECK_HERE] = {"INDEXCHECK", is_myself, put_command, DEFINITIONS_REPLY_REPORT, true, on_checked_here},
    [CHECK] = {"INDEXCHECK", is_checked, put_command, DEFINITIONS_REPLY_REPORT, true, on_checked}, /* I3 */
    [PURGE] = {"INDEXPURGE", is_owner, put_command, DEFINITIONS_REPLY_OK, true, on_purged},
    [COMMIT] = {"INDEXAPPLY", is_leader, put_command, DEFINITIONS_REPLY_OK, false, on_committed},
    [SPREAD] = {"INDEXAPPLY", is_follower, put_command, DEFINITIONS_REPLY_OK, false, poll_in_turn},
    [INFO] = {"INDEXINFO", is_needed_member, put_command, DEFINITIONS_REPLY_REPORT, true, on_info},
    [COUNT] = {NULL, is_myself, put_count, DEFINITIONS_REPLY_ARRAY, true, on_counted},
};

static void begin_step(struct definitions_job *job, enum step_id id) {
    job->step = &steps[id];
    job->why.len = 0;
    if (id == POLL)
        definitions_exchange_refresh(&job->exchange);
    definitions_exchange_begin(&job->exchange, job->step->expected);
    DEFINITIONS_EACH(m, &job->exchange) {
        if (!job->step->asks(job, m))
            continue;
        job->step->put_request(job, m, &(struct resp_out){.buf = &m->call.request, .proto = 2});
        m->call.user = (uint32_t)keyhash_hash(job->user, 0);
        m->call.pool = id == PURGE || id == COUNT ? NODE_CALL_POOL_DOCUMENTS : NODE_CALL_POOL_DEFINITIONS;
        definitions_exchange_ask(m, id == POLL ? job->stalls * STALL_DELAY_MS : 0);
    }
    if (job->exchange.pending == 0)
        job->step->on_end(job);
}

static void on_exchange_end(struct definitions_exchange *exchange) {
    struct definitions_job *job = CONTAINER_OF(exchange, struct definitions_job, exchange);
    const struct definitions_member *failed = job->step->needs_all ? find_member(job, has_failed) : NULL;
    if (failed != NULL)
        stop_for_member(job, failed);
    else
        job->step->on_end(job);
}

void definitions_job_start(struct shard *shard, struct definitions_job *job) {
    job->exchange = (struct definitions_exchange){.shard = shard, .on_end = on_exchange_end};
    poll_in_turn(job);
}
