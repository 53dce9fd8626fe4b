/* replica_rounds.c: applies the rounds that arrive on shard streams, on all shards at once.
 *
 * The problem. One thread cannot apply what many have written. But the streams arrive independently, and the replica
 * may have another number of shards than its primary. If each shard applied records as they came, a reader could see
 * half of an MSET, and the data would match no offset. So nothing is applied until its round's descriptor has arrived
 * on the link, and then the whole round is applied at one point of the global order.
 *
 * Example: the primary has four shards, and the replica two. Shard 0 *hosts* streams 0 and 2, and shard 1 the others.
 * The descriptor `REPLCONF ROUND 90 0 0 1 100 2 120` says that the round is the next 100 bytes of stream 1 and the next
 * 120 of stream 2, and that it advances the offset by 90.
 *
 *   shard 0       reads the descriptor, and chooses a coordinator among the hosts
 *   CHECK         shard 1 waits for 100 bytes of stream 1, and shard 0 for 120 of stream 2; both validate them
 *   ROUTE         each host turns its records into batches for the owners of their keys, and keeps those
 *   APPLY         one multicast; each shard runs its batches from all hosts, in the primary's order
 *   shard 0       moves the records to the backlog, which advances the offset by 90
 *
 * Several consecutive rounds take these steps together. If one has a command without keys, such as FLUSHALL, they are
 * merged after ROUTE instead, and replica_apply.c runs the result as one pipeline. So they are while a client
 * subscribes to keyspace events, which show the order of all writes.
 *
 * Only shard 0 can read the link and extend the backlog. All other work that grows with the number of hosts is the
 * coordinator's, so that the hosts share it.
 *
 *   I1  The rounds belong to shard 0, then to the coordinator, and then to shard 0 again. During a step each host owns
 *       its task and its parts, and may read what was set before the step.
 *   I2  No record is taken from a stream until all have been checked, and then all are applied.
 *   I3  Every shard runs its batches in the order of their places, so transactions lock keys in one order.
 *   I4  A host ends the last step only when all its batches have returned, so the rounds outlive the multicast.
 *   I5  The parts of a primary's transaction are separate commands here. So the multicast is one AOF transaction, and
 *       one commit group.
 *
 * Records of different shards commute, with two exceptions: a command with keys of several shards, which one shard logs
 * while the others log a fence, and messages, which must reach subscribers in order. Both begin new batches. */
#include "shards/replication/replica/replica_rounds.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/pubsub/event_order.h"
#include "shards/replication/history/repl_counters.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_route.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/replica/replica_streams.h"
#include "shards/request/commit/commit.h"
#include "shards/request/gate/client_pause.h"
#include "shards/runtime/batch.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/delivery.h"
#include "shards/storage/persistence/aof.h"

#include <stdlib.h>

/* Readers wait while their shard applies. A replica that is behind therefore takes only as many rounds at once as fit
 * into a few slices (turn.h), judging by the previous ones. With fewer, the messages of the steps would cost more than
 * the commands. A single round is never divided. */
enum { APPLY_SLICES = 4, SHARD_BYTES_MAX = 256 << 10, ROUNDS_MAX = 256 };

/* Shard 0 reads the link and keeps the backlog, so it takes no turn at coordinating this many hosts. With fewer, a turn
 * is cheap, and saves the two messages between shard 0 and the coordinator. */
enum { MANY_HOSTS = 8 };

enum rounds_step { ROUNDS_STEP_CHECK, ROUNDS_STEP_ROUTE, ROUNDS_STEP_APPLY };

struct round {
    struct repl_extent extent;
    unsigned first_part, part_count;
    unsigned levels;
};

/* The records of one stream in one round. */
struct part {
    struct replica_stream *stream;
    unsigned round;
    unsigned host;
    size_t bytes;       /* of the text */
    size_t value_bytes; /* of the large values; set when the records are taken */
    size_t end;         /* in the records of its stream */
    struct repl_summary summary;
    struct buf records;
};

/* One shard's share. */
struct replica_task {
    alignas(CACHE_LINE_BYTES) struct message message;
    struct replica_rounds *rounds;
    struct DYNARRAY(unsigned) parts; /* indexes into rounds->parts, ascending; empty: the shard is no host */
    size_t checked;                  /* how many of `parts` have been checked */
    enum replica_check check;
    struct replica_batch_array batches; /* sorted by destination */
    struct shard_set destinations;
    struct replica_outcome outcome;
    uint64_t busy_ticks;                 /* on a host: the longer of routing and applying (cycles.h) */
    struct commit_member *commit_member; /* NULL: there is no AOF, or the shard has no batches */
};

struct replica_rounds {
    struct message message;
    enum rounds_step step;
    bool is_started, has_returned; /* shard 0 only */
    const struct conn *like;       /* the primary's connection; its ID and address are constant */
    int64_t offset, bytes;
    uint64_t number;      /* for the senders of this server's own replicas */
    bool may_run_at_once; /* there is one shard, one stream and no AOF */
    struct DYNARRAY(struct round) rounds;
    struct DYNARRAY(struct part) parts;
    size_t stream_bytes[SHARDS_MAX];
    struct shard_set hosts;
    struct shard_set destinations; /* of all batches */
    uint64_t txn_id;
    unsigned coordinator;
    unsigned pending;
    enum replica_check check;
    struct buf merged;                /* with REPLICA_CHECK_SERIAL */
    struct replica_outcome outcome;   /* of all hosts */
    uint64_t busy_ticks;              /* of the slowest host */
    struct replica_task *other_tasks; /* of the shards from 1 on; the coordinator allocates and frees them */
    struct replica_task first_task;   /* of shard 0 */
};

static struct replica_task *task_of(struct replica_rounds *rounds, unsigned shard) {
    return shard == 0 ? &rounds->first_task : &rounds->other_tasks[shard - 1];
}

static struct part *part_of(const struct replica_task *task, size_t at) {
    return &task->rounds->parts.items[task->parts.items[at]];
}

/* ---- the hosts ---- */

static void on_task_returned(struct shard *shard, struct message *message) {
    if (--CONTAINER_OF(message, struct replica_task, message)->rounds->pending == 0)
        repl_wake(shard);
}

static void return_task(struct shard *shard, struct replica_task *task) {
    dcheck(task->rounds->step != ROUNDS_STEP_APPLY ||
           shard->as_replica->router.conn->in_flight == 0); /* I4 */
    shard->as_replica->task = NULL;
    task->message.run = on_task_returned;
    if (task->rounds->coordinator == shard->index)
        task->rounds->pending--;
    else
        shard_send(shard, task->rounds->coordinator, &task->message);
}

/* Returns false while it waits for records. */
static bool check_parts(struct shard *shard, struct replica_task *task) {
    for (; task->checked < task->parts.count; task->checked++) {
        struct part *part = part_of(task, task->checked);
        struct buf_span records = repl_frames_records(&part->stream->frames);
        part->stream->wanted_bytes = part->end;
        if (part->stream->last_taken.len != 0) /* the earlier rounds have ended */
            buf_clear(&part->stream->last_taken, SHARD_BYTES_MAX);
        if (records.text.len < part->end && !part->stream->has_ended)
            return false;
        enum replica_check check = REPLICA_CHECK_INCOMPLETE;
        if (records.text.len >= part->end) {
            records.text = bytes_of(records.text.ptr + part->end - part->bytes, part->bytes);
            check = replica_route__check(shard, records, &part->summary);
        }
        task->check = MAX_OF(check, task->check);
        if (check == REPLICA_CHECK_MALFORMED)
            replica_streams__fail(part->stream, "a record is malformed");
        if (check > REPLICA_CHECK_SERIAL)
            break;
    }
    return true;
}

static int compare_destinations(const void *a, const void *b) {
    unsigned x = ((const struct replica_batch *)a)->to, y = ((const struct replica_batch *)b)->to;
    return (x > y) - (x < y);
}

static void route_parts(struct shard *shard, struct replica_task *task) {
    struct replica_rounds *rounds = task->rounds;
    uint64_t begun = cycles_now();
    if (rounds->may_run_at_once && shard->aof != NULL) /* I5 */
        rounds->may_run_at_once = false;
    for (unsigned at = 0; at < task->parts.count; at++) {
        struct part *part = part_of(task, at);
        struct replica_place place = {.round = part->round, .part = task->parts.items[at]};
        if (shard->aof != NULL)
            replica_log__note_take(shard, part->stream, part->bytes);
        part->records = replica_streams__take(part->stream, part->bytes); /* I2 */
        part->value_bytes = buf_size(&part->records) - part->bytes;
        if (rounds->check == REPLICA_CHECK_PARALLEL)
            replica_route__run(shard, rounds->like, buf_span_all(&part->records), place,
                               rounds->may_run_at_once ? NULL : &task->batches, &task->outcome);
    }
    if (task->batches.count > 1)
        qsort(task->batches.items, task->batches.count, sizeof *task->batches.items, compare_destinations);
    for (size_t i = 0; i < task->batches.count; i++)
        shard_set_add(&task->destinations, task->batches.items[i].to);
    task->busy_ticks = cycles_now() - begun;
}

/* Appends the batches that `from` has for shard `to`. Those for others may be in use or freed. */
static void add_batches(struct replica_batch_array *out, const struct replica_task *from, unsigned to) {
    const struct replica_batch *batches = from->batches.items;
    unsigned low = 0, count = (unsigned)from->batches.count;
    for (unsigned high = count; low < high;) {
        unsigned middle = low + (high - low) / 2;
        if (batches[middle].to < to)
            low = middle + 1;
        else
            high = middle;
    }
    for (; low < count && batches[low].to == to; low++)
        DYNARRAY_PUSH(out, batches[low]);
}

static void on_task(struct shard *shard, struct message *message) {
    shard->as_replica->task = CONTAINER_OF(message, struct replica_task, message);
    repl_wake(shard);
}

static void add_stream_bytes(const struct replica_rounds *rounds, struct repl_received_ends *ends) {
    for (unsigned i = 0; i < ends->count; i++)
        ends->bytes[i] += rounds->stream_bytes[i];
}

/* Shard 0 does not change log.ends while rounds run. */
static ATTR_NOINLINE void log_rounds(struct shard *shard, const struct replica_rounds *rounds) {
    struct repl_received_ends ends = shard->server->repl.replica->log.ends;
    add_stream_bytes(rounds, &ends);
    replica_log__put_round(shard, &ends);
}

/* I5. The rounds may be gone after the last batch (I4). */
static void run_batches(struct shard *shard, const struct replica_task *task,
                        const struct replica_batch *batches, unsigned count) {
    struct commit_member *member = task->commit_member;
    bool is_logged = count != 0 && shard->aof != NULL;
    if (member != NULL)
        commit_begin_group(shard, member);
    if (is_logged)
        aof_begin_txn(shard, task->rounds->txn_id, &task->rounds->destinations);
    if (count != 0 && shard->aof != NULL && shard->index == shard_set_next(&task->rounds->destinations, 0))
        log_rounds(shard, task->rounds);
    for (unsigned i = 0; i < count; i++)
        batches[i].batch->message.run(shard, &batches[i].batch->message);
    if (is_logged)
        aof_end_txn(shard);
    if (member != NULL)
        commit_end_group(shard);
}

static void on_apply(struct shard *shard, struct message *message) {
    struct replica_task *task = CONTAINER_OF(message, struct replica_task, message);
    struct replica_rounds *rounds = task->rounds;
    struct replica_batch_array list = {0};
    SHARD_SET_FOR_EACH (host, &rounds->hosts) {
        if (shard_set_has(&task_of(rounds, host)->destinations, shard->index))
            add_batches(&list, task_of(rounds, host), shard->index);
    }
    for (unsigned at = 0; at < task->parts.count; at++)
        shard->as_replica->events->on_records(shard, rounds->number,
                                              buf_span_all(&part_of(task, at)->records));
    bool is_host = task->parts.count != 0;
    if (is_host)
        on_task(shard, message);
    if (list.count > 1)
        qsort(list.items, list.count, sizeof *list.items, replica_route__compare); /* I3 */
    uint64_t begun = cycles_now();
    run_batches(shard, task, list.items, (unsigned)list.count);
    uint64_t ticks = cycles_now() - begun;
    if (is_host && ticks > task->busy_ticks) /* only a host may still use its task (I4) */
        task->busy_ticks = ticks;
    DYNARRAY_DEINIT(&list);
}

/* Returns true if the task has ended its step. */
static bool run_task(struct shard *shard, struct replica_task *task, bool may_route) {
    enum rounds_step step = task->rounds->step;
    dcheck(task == task_of(task->rounds, shard->index)); /* I1 */
    bool has_ended = may_route;
    if (step == ROUNDS_STEP_CHECK)
        has_ended = check_parts(shard, task);
    else if (step == ROUNDS_STEP_APPLY)
        has_ended = replica_route__finish(shard, task->rounds->offset, &task->outcome);
    else if (may_route)
        route_parts(shard, task);
    else
        repl_wake(shard);
    if (has_ended)
        return_task(shard, task);
    return has_ended;
}

/* ---- the coordinator ---- */

static void give_task(struct shard *shard, struct replica_rounds *rounds, unsigned host) {
    struct replica_task *task = task_of(rounds, host);
    task->rounds = rounds;
    task->message.run = on_task;
    if (host == shard->index)
        shard->as_replica->task = task;
    else
        shard_send(shard, host, &task->message);
}

/* Gives the hosts their tasks, unless they have them. Shard 0 has taken its own already. */
static void begin_checking(struct shard *shard, struct replica_rounds *rounds) {
    unsigned other_count = shard->server->shard_count - 1;
    if (other_count == 0 || rounds->other_tasks != NULL)
        return;
    rounds->other_tasks = mem_zalloc_aligned(other_count * sizeof *rounds->other_tasks, CACHE_LINE_BYTES);
    for (unsigned i = 0; i < rounds->parts.count; i++) {
        unsigned host = rounds->parts.items[i].host;
        if (host != 0)
            DYNARRAY_PUSH(&task_of(rounds, host)->parts, i);
    }
    SHARD_SET_FOR_EACH (host, &rounds->hosts) {
        if (host != 0)
            give_task(shard, rounds, host);
    }
}

static void begin_routing(struct shard *shard, struct replica_rounds *rounds) {
    rounds->step = ROUNDS_STEP_ROUTE;
    rounds->pending = shard_set_count(&rounds->hosts);
    SHARD_SET_FOR_EACH (host, &rounds->hosts) {
        give_task(shard, rounds, host);
    }
}

/* I5 */
static void prepare_txn(struct shard *shard, struct replica_rounds *rounds) {
    rounds->txn_id = shard_next_txn_id(shard);
    if (!shard->has_lsns || shard_set_is_empty(&rounds->destinations))
        return;
    struct commit_group *group = commit_group_new(&rounds->destinations);
    unsigned rank = 0;
    SHARD_SET_FOR_EACH (to, &rounds->destinations) {
        task_of(rounds, to)->commit_member = commit_group_member(group, rank++);
    }
}

/* The destinations are woken, because a visit would make this thread do the work of all. */
static void begin_applying(struct shard *shard, struct replica_rounds *rounds) {
    struct message *messages[SHARDS_MAX];
    struct shard_set all = rounds->hosts;
    rounds->step = ROUNDS_STEP_APPLY;
    rounds->pending = shard_set_count(&rounds->hosts);
    SHARD_SET_FOR_EACH (host, &rounds->hosts) {
        shard_set_add_all(&rounds->destinations, &task_of(rounds, host)->destinations);
    }
    shard_set_add_all(&all, &rounds->destinations);
    prepare_txn(shard, rounds);
    SHARD_SET_FOR_EACH (to, &all) {
        task_of(rounds, to)->rounds = rounds;
        messages[to] = &task_of(rounds, to)->message;
        messages[to]->run = on_apply;
    }
    if (rounds->may_run_at_once) {
        /* NOLINTNEXTLINE(clang-analyzer-core.CallAndMessage): `all` is shard 0 */
        on_apply(shard, messages[0]);
        return;
    }
    delivery_multicast(shard, &all, messages);
    shard_set_add_all(&shard->outbox.to_wake, &all);
}

/* The announced size must be one that a merge can have. Records for a missing database make the rounds serial, and
 * its SELECT then fails. So a round can begin in a missing database only after a round that ends there, or its writes
 * would have no SELECT. Parallel rounds adopt the announced databases, which therefore must exist. */
static bool check_round(const struct replica_rounds *rounds, struct round *round, int db_count) {
    struct repl_summary sum = {0};
    int last_db = round == rounds->rounds.items ? REPL_DB_UNKNOWN : round[-1].extent.db_after;
    if ((round->extent.db_before >= db_count && round->extent.db_before != last_db) ||
        (round->extent.db_after >= db_count && rounds->check == REPLICA_CHECK_PARALLEL))
        return false;
    for (unsigned i = 0; i < round->part_count; i++)
        repl_summary_add(&sum, &rounds->parts.items[round->first_part + i].summary);
    round->levels = sum.levels;
    return round->extent.bytes >= (int64_t)sum.command_bytes &&
           round->extent.bytes <= repl_merge_estimate(&sum, round->extent.db_before).bytes;
}

static void combine_checks(struct replica_rounds *rounds, int db_count) {
    SHARD_SET_FOR_EACH (host, &rounds->hosts) {
        rounds->check = MAX_OF(task_of(rounds, host)->check, rounds->check);
    }
    for (unsigned i = 0; i < rounds->rounds.count; i++)
        if (rounds->check <= REPLICA_CHECK_SERIAL && !check_round(rounds, &rounds->rounds.items[i], db_count))
            rounds->check = REPLICA_CHECK_MALFORMED;
}

static void merge_rounds(struct replica_rounds *rounds) {
    struct buf_span records[SHARDS_MAX];
    for (unsigned r = 0; r < rounds->rounds.count; r++) {
        const struct round *round = &rounds->rounds.items[r];
        for (unsigned i = 0; i < round->part_count; i++)
            records[i] = buf_span_all(&rounds->parts.items[round->first_part + i].records);
        if (!repl_merge_into(repl_sink_of_buf(&rounds->merged), records, round->part_count, &round->extent))
            rounds->check = REPLICA_CHECK_MALFORMED;
    }
}

/* Sums up the hosts' results for shard 0, and frees the tasks. */
static void end_tasks(struct replica_rounds *rounds) {
    struct replica_outcome *all = &rounds->outcome;
    SHARD_SET_FOR_EACH (host, &rounds->hosts) {
        struct replica_task *task = task_of(rounds, host);
        all->skipped += task->outcome.skipped;
        all->needs_basalt |= task->outcome.needs_basalt;
        all->has_store |= task->outcome.has_store;
        if (task->outcome.error[0] != '\0')
            memcpy(all->error, task->outcome.error, sizeof all->error);
        rounds->busy_ticks = MAX_OF(task->busy_ticks, rounds->busy_ticks);
        DYNARRAY_DEINIT(&task->parts);
        DYNARRAY_DEINIT(&task->batches);
    }
    mem_free(rounds->other_tasks);
}

static void on_returned(struct shard *shard, struct message *message) {
    CONTAINER_OF(message, struct replica_rounds, message)->has_returned = true;
    repl_wake(shard);
}

static void coordinate(struct shard *shard, struct replica_rounds *rounds) {
    if (rounds->step == ROUNDS_STEP_CHECK)
        combine_checks(rounds, shard->engine.db_count);
    if (rounds->step == ROUNDS_STEP_CHECK && rounds->check <= REPLICA_CHECK_SERIAL) {
        begin_routing(shard, rounds);
        return;
    }
    client_pause_allow_solos(shard);
    if (rounds->step == ROUNDS_STEP_ROUTE && rounds->check == REPLICA_CHECK_PARALLEL) {
        begin_applying(shard, rounds);
        return;
    }
    if (rounds->step == ROUNDS_STEP_ROUTE)
        merge_rounds(rounds);
    end_tasks(rounds);
    shard->as_replica->coordinated = NULL;
    rounds->message.run = on_returned;
    if (shard->index == 0)
        rounds->has_returned = true;
    else
        shard_send(shard, 0, &rounds->message);
}

/* No round may be applied during a solo (route/solo.h). CHECK may last, so the rounds wait after that step. From then
 * on, the solo waits for their multicast. */
static bool may_coordinate(struct shard *shard, const struct replica_rounds *rounds) {
    return rounds->pending == 0 && (rounds->step != ROUNDS_STEP_CHECK || client_pause_try_delay_solos(shard));
}

ATTR_NOINLINE static void run_rounds(struct shard *shard, bool may_route) {
    const struct replica_shard *local = shard->as_replica;
    if (local->coordinated != NULL)
        begin_checking(shard, local->coordinated);
    for (;;) {
        if (local->coordinated != NULL && may_coordinate(shard, local->coordinated))
            coordinate(shard, local->coordinated);
        else if (local->task == NULL || !run_task(shard, local->task, may_route))
            return;
    }
}

void replica_rounds_run(struct shard *shard, bool may_route) {
    if (UNLIKELY(shard->as_replica->coordinated != NULL || shard->as_replica->task != NULL))
        run_rounds(shard, may_route);
}

/* ---- shard 0 ---- */

bool replica_rounds__add(struct shard *shard, const struct repl_descriptor *descriptor) {
    struct replica *replica = shard->server->repl.replica;
    unsigned shard_count = shard->server->shard_count;
    struct replica_rounds *rounds = replica->rounds;
    if (rounds == NULL)
        rounds = replica->rounds = mem_zalloc_aligned(sizeof *rounds, CACHE_LINE_BYTES);
    unsigned number = (unsigned)rounds->rounds.count, first = (unsigned)rounds->parts.count;
    if (number == ROUNDS_MAX || rounds->bytes >= (int64_t)shard_count * SHARD_BYTES_MAX ||
        (number != 0 && rounds->bytes + descriptor->extent.bytes > replica->rounds_bytes_max))
        return false;
    DYNARRAY_PUSH(&rounds->rounds, (struct round){descriptor->extent, first, descriptor->count, 0});
    rounds->bytes += descriptor->extent.bytes;
    for (unsigned i = 0; i < descriptor->count; i++) {
        const struct repl_descriptor_part *from = &descriptor->parts[i];
        struct part part = {.stream = &replica->streams->items[from->stream],
                            .round = number,
                            .host = from->stream % shard_count,
                            .bytes = from->bytes,
                            .end = rounds->stream_bytes[from->stream] += from->bytes};
        DYNARRAY_PUSH(&rounds->parts, part);
        if (part.host == 0)
            DYNARRAY_PUSH(&rounds->first_task.parts, first + i);
        shard_set_add(&rounds->hosts, part.host);
    }
    return true;
}

static void on_started(struct shard *shard, struct message *message) {
    shard->as_replica->coordinated = CONTAINER_OF(message, struct replica_rounds, message);
    repl_wake(shard);
}

bool replica_rounds__are_started(const struct replica_rounds *rounds) {
    return rounds != NULL && rounds->is_started;
}

int64_t replica_rounds_bytes(const struct replica_rounds *rounds) {
    return rounds != NULL ? rounds->bytes : 0;
}

static unsigned next_coordinator(const struct shard_set *hosts, unsigned last) {
    unsigned next = shard_set_next(hosts, last + 1);
    return next < SHARDS_MAX ? next : shard_set_next(hosts, shard_set_count(hosts) >= MANY_HOSTS ? 1 : 0);
}

void replica_rounds__start(struct shard *shard) {
    struct server *server = shard->server;
    struct replica *replica = server->repl.replica;
    struct replica_rounds *rounds = replica->rounds;
    if (rounds == NULL || rounds->is_started)
        return;
    rounds->is_started = true;
    rounds->like = replica->conn;
    rounds->offset = server->repl.history->backlog.end;
    rounds->number = server->repl.history->started_round + 1;
    rounds->may_run_at_once = server->shard_count == 1 && replica->streams->count == 1 &&
                              rounds->parts.count == rounds->rounds.count;
    /* Recovery subtracts from the unapplied writes only what has passed through the link's input. */
    if (shard->aof != NULL && !replica_unapplied_is_empty(&replica->unapplied))
        rounds->check = REPLICA_CHECK_SERIAL;
    if (!rounds->may_run_at_once && event_order_is_observed(shard))
        rounds->check = REPLICA_CHECK_SERIAL;
    rounds->coordinator = next_coordinator(&rounds->hosts, replica->last_coordinator);
    replica->last_coordinator = rounds->coordinator;
    rounds->message.run = on_started;
    rounds->step = ROUNDS_STEP_CHECK;
    rounds->pending = shard_set_count(&rounds->hosts);
    if (shard_set_has(&rounds->hosts, 0)) /* saves shard 0 a wake-up by the coordinator */
        give_task(shard, rounds, 0);
    if (rounds->coordinator == 0) {
        shard->as_replica->coordinated = rounds;
        return;
    }
    shard_send(shard, rounds->coordinator, &rounds->message);
    outbox_notify(shard); /* the other hosts must not wait while shard 0 checks its records */
}

/* Moves a round to the backlog. A replica of this server gets each part from the shard that was its host. */
static void keep_round(struct shard *shard, const struct replica_rounds *rounds, const struct round *round) {
    struct repl_backlog *backlog = &shard->server->repl.history->backlog;
    struct buf records[SHARDS_MAX];
    struct repl_descriptor descriptor;
    descriptor.extent = round->extent;
    descriptor.count = round->part_count;
    descriptor.value_bytes = 0;
    for (unsigned i = 0; i < round->part_count; i++) {
        struct part *part = &rounds->parts.items[round->first_part + i];
        descriptor.parts[i] = (struct repl_descriptor_part){part->host, part->bytes};
        descriptor.value_bytes += part->value_bytes;
        records[i] = part->records;
        buf_init(&part->records);
    }
    shard->as_replica->events->on_round(shard, rounds->number, backlog->end, &descriptor);
    repl_backlog_hold(backlog, (struct repl_round_records){records, round->part_count, round->levels},
                      &descriptor.extent);
}

static void keep_applied(struct shard *shard, const struct replica_rounds *rounds) {
    struct replica *replica = shard->server->repl.replica;
    struct repl_history *history = shard->server->repl.history;
    const struct replica_outcome *outcome = &rounds->outcome;
    repl_history_add_apply_errors(shard->server, outcome->skipped);
    if (outcome->error[0] != '\0')
        memcpy(replica->stream.error, outcome->error, sizeof outcome->error);
    if (replica->stream.error[0] != '\0')
        return;
    for (unsigned i = 0; i < rounds->rounds.count; i++)
        keep_round(shard, rounds, &rounds->rounds.items[i]);
    add_stream_bytes(rounds, &replica->log.ends);
    if (outcome->needs_basalt)
        history->backlog.level_end[REPL_LEVEL_BASALT] = history->backlog.end;
    if (outcome->has_store)
        history->backlog.store_end = history->backlog.end;
    replica->conn->db = history->backlog.db;
}

static void free_rounds(struct replica_rounds *rounds) {
    for (unsigned i = 0; i < rounds->parts.count; i++)
        buf_deinit(&rounds->parts.items[i].records);
    DYNARRAY_DEINIT(&rounds->parts);
    DYNARRAY_DEINIT(&rounds->rounds);
    buf_deinit(&rounds->merged);
    mem_free(rounds);
}

void replica_rounds__collect(struct shard *shard) {
    struct replica *replica = shard->server->repl.replica;
    struct replica_rounds *rounds = replica->rounds;
    if (rounds == NULL || !rounds->has_returned)
        return;
    replica->rounds = NULL;
    replica->last_input_ms = repl_now_ms(shard); /* I5 of replica_link.c */
    if (rounds->check == REPLICA_CHECK_PARALLEL) {
        /* The time that these rounds have taken sizes the next ones. */
        replica->rounds_bytes_max =
            APPLY_SLICES * turn_fit_into_slice(shard, rounds->bytes, rounds->busy_ticks);
        keep_applied(shard, rounds);
    } else if (rounds->check == REPLICA_CHECK_SERIAL) {
        repl_stream_insert(&replica->stream, buf_bytes(&rounds->merged));
        replica->merged_end = rounds->offset + rounds->bytes;
        add_stream_bytes(rounds, &replica->log.ends);
    } else {
        bool is_incomplete = rounds->check == REPLICA_CHECK_INCOMPLETE;
        replica_set_fault(replica,
                          is_incomplete ? REPLICA_FAULT_INCOMPLETE_ROUND : REPLICA_FAULT_MALFORMED_ROUND);
        replica->has_stream_start &= is_incomplete;
    }
    for (unsigned i = 0; i < rounds->parts.count; i++)
        server_counters(shard->server)[COUNTER_repl_input_bytes] +=
            rounds->parts.items[i].bytes + rounds->parts.items[i].value_bytes;
    free_rounds(rounds);
}
