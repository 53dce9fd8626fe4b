/* gate_promise_test.c: every pair of a reason and a kind of work, against what the reason promises.
 *
 * Nothing here reads the gate's table. Callers and commands are described by what they do, and each promise is one
 * sentence about such properties. So a caller that a row has forgotten fails, and so does work that is stopped without
 * need. A new reason or caller does not compile until it is described. */
#include "core/command/command_id.h"
#include "shards/request/gate/gate_request.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/shard_conn.h"
#include "test/unit/shards/request/gate/gate_fixture.h"

TestSuite(gate_promise, .init = begin, .fini = end);

/* ---- the work ---- */

struct sample {
    enum command_id id;
    bool writes;     /* it is known to change data */
    bool may_append; /* it may change data */
    bool propagates; /* it may add to the replication stream */
    bool reads;
};

static const struct sample samples[] = {
    {COMMAND_SET, .writes = true, .may_append = true, .propagates = true},
    {COMMAND_BLPOP, .writes = true, .may_append = true, .propagates = true},
    {COMMAND_PFCOUNT, .may_append = true, .propagates = true, .reads = true},
    {COMMAND_PUBLISH, .propagates = true},
    {COMMAND_GET, .reads = true},
    {.id = COMMAND_INFO},
};

enum stage {
    STAGE_NEW,       /* a client's request that is being admitted */
    STAGE_RESTARTED, /* a client's request that was admitted earlier, and takes its place in the serial order now */
    STAGE_RUNNING,  /* a part of a client's request that has its place; it cannot wait */
    STAGE_STREAM,   /* writes that another server has accepted */
    STAGE_OWN,      /* writes that this server starts */
    STAGE_EXPIRY,   /* deletions that a restart or a replica's promotion would repeat */
    STAGE_QUESTION, /* starts no work */
};

struct work {
    enum gate_caller caller;
    enum stage stage;
    bool is_accepted; /* its write has been judged before, here or elsewhere */
    bool only_writes, only_uses_keys;
};

static struct work describe(enum gate_caller caller) {
    switch (caller) {
    case GATE_FOR_COMMAND: return (struct work){caller, .stage = STAGE_NEW};
    case GATE_FOR_RETRY: return (struct work){caller, STAGE_RESTARTED, .is_accepted = true};
    case GATE_FOR_UNORDERED:
        return (struct work){caller, STAGE_RESTARTED, .is_accepted = true, .only_uses_keys = true};
    case GATE_FOR_UNBLOCKED: return (struct work){caller, STAGE_RESTARTED, .only_uses_keys = true};
    case GATE_FOR_SCRIPT:
    case GATE_FOR_SCRIPT_CALL: return (struct work){caller, STAGE_RUNNING, .only_uses_keys = true};
    case GATE_FOR_BLOCKING:
        return (struct work){caller, STAGE_RUNNING, .is_accepted = true, .only_uses_keys = true};
    case GATE_FOR_PRIMARY:
    case GATE_FOR_IMPORT:
        return (struct work){caller, STAGE_STREAM, .is_accepted = true, .only_writes = true};
    case GATE_FOR_MIGRATION:
        return (struct work){caller, STAGE_OWN, .is_accepted = true, .only_writes = true};
    case GATE_FOR_DELAYED: return (struct work){caller, STAGE_OWN, .only_writes = true};
    case GATE_FOR_EXPIRY:
        return (struct work){caller, STAGE_EXPIRY, .is_accepted = true, .only_writes = true};
    case GATE_FOR_PING:
    case GATE_FOR_LAST_INPUT: return (struct work){caller, STAGE_QUESTION, .only_writes = true};
    case GATE_FOR_BUSY:
    case GATE_FOR_REDIRECT: return (struct work){caller, .stage = STAGE_QUESTION};
    case GATE_CALLER_COUNT: break;
    }
    abort();
}

static bool can_occur(struct work work, struct sample sample) {
    if (work.only_writes)
        return sample.writes;
    return !work.only_uses_keys || sample.writes || (sample.reads && !sample.may_append);
}

static bool is_of_client(struct work work) {
    return work.stage == STAGE_NEW || work.stage == STAGE_RESTARTED || work.stage == STAGE_RUNNING;
}

static bool takes_place(struct work work) {
    return work.stage != STAGE_RUNNING && work.stage != STAGE_EXPIRY;
}

/* ---- the promises ---- */

/* Sets of verdicts. */
enum { RUNS = 1 << GATE_RUN, WAITS = 1 << GATE_WAIT, FAILS = 1 << GATE_REFUSE };

static unsigned waits_if(bool condition) {
    return condition ? WAITS : RUNS;
}

static unsigned fails_if(bool condition) {
    return condition ? FAILS : RUNS;
}

/* No write is accepted. One that has been may finish. */
static unsigned accepts_no_write(struct work work, struct sample sample) {
    return fails_if(sample.writes && !work.is_accepted);
}

/* No client's write takes a place, not even an accepted one. */
static bool is_late_write(struct work work, struct sample sample) {
    return sample.writes && work.stage == STAGE_RESTARTED;
}

/* No command that uses data begins, in a script or outside one. */
static bool begins_to_use_data(struct work work, struct sample sample) {
    bool begins = work.stage == STAGE_NEW || (work.stage == STAGE_RUNNING && !work.is_accepted);
    return begins && (sample.writes || sample.reads);
}

/* Nothing is added to the replication stream. */
static bool adds_to_stream(struct work work, struct sample sample) {
    return sample.propagates && takes_place(work);
}

/* The verdicts with which a reason keeps its promise. */
static unsigned promise(enum gate_reason reason, struct work work, struct sample sample) {
    bool is_new = work.stage == STAGE_NEW, is_expiry = work.stage == STAGE_EXPIRY;
    switch (reason) {
    case GATE_LOADING: /* Nothing new uses the data. The load waits for what is in flight, which may end either way. */
        if (work.stage == STAGE_RESTARTED)
            return RUNS | FAILS;
        return is_expiry ? WAITS : fails_if(is_new && begins_to_use_data(work, sample));
    case GATE_DEMOTED: /* No client changes data, or begins to wait for doing so. */
        return sample.writes && is_of_client(work) ? FAILS : accepts_no_write(work, sample);
    case GATE_SUPERSEDED: /* Clients get no data, and none of their writes is acknowledged. */
        return fails_if(begins_to_use_data(work, sample) || is_late_write(work, sample));
    case GATE_STALE: return fails_if(begins_to_use_data(work, sample));
    case GATE_SNAPSHOT_ERROR:
    case GATE_SNAPSHOT_STALL:
    case GATE_AOF_STALL:
    case GATE_AOF_ERROR:
    case GATE_READ_ONLY: return accepts_no_write(work, sample);
    case GATE_TOO_FEW_REPLICAS: return is_late_write(work, sample) ? FAILS : accepts_no_write(work, sample);
    case GATE_REPLICA: /* A replica gets keys only from its primary. */
        return waits_if(work.caller == GATE_FOR_IMPORT);
    case GATE_REPLICA_AOF_ERROR: /* A replica applies nothing that it cannot store. */
        return waits_if(work.caller == GATE_FOR_PRIMARY);
    case GATE_BACKPRESSURE: /* No more is taken on. What is in flight is bounded, and finishes. */
        return waits_if(sample.may_append && takes_place(work) && work.stage != STAGE_RESTARTED);
    case GATE_SEALED: /* The data does not change any more. */
        return waits_if(sample.may_append && takes_place(work));
    case GATE_STREAM_PAUSED:
    case GATE_FAILOVER: return waits_if(adds_to_stream(work, sample));
    case GATE_PROMOTION: /* No new read misses the writes that are left to apply. */
        return waits_if(adds_to_stream(work, sample) || (is_new && sample.reads));
    case GATE_HANDOVER: /* The stream does not even grow by expiry. */
    case GATE_PAUSE_WRITES: return waits_if(adds_to_stream(work, sample) || is_expiry);
    case GATE_PAUSE_ALL: return waits_if(adds_to_stream(work, sample) || is_expiry || is_new);
    case GATE_HOLD: /* No command is admitted or starts again, apart from a blocked read that gets its reply. */
        if (work.caller == GATE_FOR_UNBLOCKED)
            return waits_if(sample.writes);
        return waits_if(is_new || work.stage == STAGE_RESTARTED || work.caller == GATE_FOR_DELAYED);
    case GATE_SOLO: /* No other client, and no primary, begins to use data. The solo's writes serve blocked clients. */
        return waits_if((is_new || work.caller == GATE_FOR_RETRY || work.caller == GATE_FOR_PRIMARY) &&
                        (sample.propagates || sample.reads));
    case GATE_KEYS_MOVING:
    case GATE_SLOTS_MOVING: /* No command changes the keys. The migration's own work goes on. */
        return waits_if(adds_to_stream(work, sample) &&
                        (is_of_client(work) || work.caller == GATE_FOR_DELAYED));
    case GATE_REASON_COUNT: break;
    }
    abort();
}

/* The reasons that are never in force without another. */
static uint32_t with_companions(enum gate_reason reason) {
    static const uint32_t companions[GATE_REASON_COUNT] = {
        [GATE_DEMOTED] = GATE_BIT(GATE_READ_ONLY),        [GATE_FAILOVER] = GATE_BIT(GATE_STREAM_PAUSED),
        [GATE_PROMOTION] = GATE_BIT(GATE_STREAM_PAUSED),  [GATE_HANDOVER] = GATE_BIT(GATE_STREAM_PAUSED),
        [GATE_SLOTS_MOVING] = GATE_BIT(GATE_KEYS_MOVING),
    };
    return GATE_BIT(reason) | companions[reason];
}

static bool is_any_of(enum gate_reason reason, uint32_t reasons) {
    return (with_companions(reason) & reasons) != 0;
}

/* The verdict for a caller that only asks what state the server is in. */
static unsigned answer(enum gate_reason reason, enum gate_caller caller, struct sample sample) {
    uint32_t of_disk = GATE_BIT(GATE_SNAPSHOT_ERROR) | GATE_BIT(GATE_SNAPSHOT_STALL) |
                       GATE_BIT(GATE_AOF_STALL) | GATE_BIT(GATE_AOF_ERROR);
    uint32_t of_causes = GATE_BIT(GATE_BACKPRESSURE) | GATE_BIT(GATE_SEALED) | GATE_BIT(GATE_STREAM_PAUSED);
    if (caller == GATE_FOR_PING) /* A monitor learns of errors of the disk. */
        return fails_if(is_any_of(reason, of_disk));
    if (caller == GATE_FOR_BUSY) /* A write that gets BUSY instead of waiting does not slip through. */
        return waits_if(sample.may_append && is_any_of(reason, of_causes));
    if (caller == GATE_FOR_REDIRECT) /* No client is sent to a server that is not the primary yet. */
        return waits_if(is_any_of(reason, GATE_BIT(GATE_STREAM_PAUSED)));
    cr_assert_eq(caller, GATE_FOR_LAST_INPUT); /* An operator's pause does not keep a failed link open. */
    return waits_if(is_any_of(reason, GATE_CLIENT_PAUSES));
}

static unsigned allowed_verdicts(enum gate_reason reason, struct work work, struct sample sample) {
    if (work.stage == STAGE_QUESTION)
        return answer(reason, work.caller, sample);
    unsigned verdicts = promise(reason, work, sample);
    if (work.caller != GATE_FOR_UNORDERED)
        return verdicts;
    /* Waiting only sends it back to be judged as a retry. That is always safe, and its only way to stop. */
    return WAITS | (verdicts & RUNS);
}

static void expect_promise(enum gate_reason promised, uint32_t reasons) {
    for (enum gate_caller caller = 0; caller < GATE_CALLER_COUNT; caller++)
        for (const struct sample *sample = samples; sample < samples + COUNT_OF(samples); sample++) {
            const struct command *command = command_get(sample->id);
            enum gate_verdict verdict = verdict_of(reasons, caller, command->flags);
            if (can_occur(describe(caller), *sample))
                cr_expect(allowed_verdicts(promised, describe(caller), *sample) >> verdict & 1,
                          "reason %d, caller %d, %s: verdict %d", promised, caller, command->fullname,
                          verdict);
        }
}

/* Of I3 in repl_handover.c, this shows that the closed gate stops active expiry, but not that a handover closes it. */
Test(gate_promise, each_reason_keeps_its_promise_for_each_kind_of_work) {
    for (enum gate_reason reason = 0; reason < GATE_REASON_COUNT; reason++)
        expect_promise(reason, with_companions(reason));
}

/* The promise that a cause needs; GATE_REASON_COUNT if its feature stops the work itself. */
static enum gate_reason need_of(enum gate_cause cause) {
    switch (cause) {
    case GATE_CAUSE_SCRIPT:
    case GATE_CAUSE_AOF:
    case GATE_CAUSE_SNAPSHOT:
    case GATE_CAUSE_FLASH: return GATE_BACKPRESSURE; /* a late write is only more to hold */
    case GATE_CAUSE_FINAL_SAVE:
    case GATE_CAUSE_DEMOTION: return GATE_SEALED; /* it would be acknowledged and lost */
    case GATE_CAUSE_FINAL_SYNC:
    case GATE_CAUSE_ROLE_CHANGE:
    case GATE_CAUSE_REPL_LOG:
    case GATE_CAUSE_REPLICA: return GATE_STREAM_PAUSED; /* it would lengthen the stream */
    case GATE_CAUSE_NONE:
    case GATE_CAUSE_FLASH_LOAD:
    case GATE_CAUSE_TRANSACTION:
    case GATE_CAUSE_MIGRATION:
    case GATE_CAUSE_COUNT: break;
    }
    return GATE_REASON_COUNT;
}

Test(gate_promise, each_cause_gets_the_promise_that_it_needs) {
    for (enum gate_cause cause = GATE_CAUSE_NONE + 1; cause < GATE_CAUSE_COUNT; cause++) {
        gate_cause_set(server, cause, true);
        if (need_of(cause) != GATE_REASON_COUNT)
            expect_promise(need_of(cause), gate__find_reasons(shard));
        else
            cr_expect(gate_is_open(shard), "cause %d", cause);
        gate_cause_set(server, cause, false);
    }
}

/* ---- clients that leave ---- */

/* The callers of pauseActions in Redis 8.12: CLIENT PAUSE, FAILOVER, CLUSTER FAILOVER, a shutdown, a slot handoff. */
static bool is_pause_of_redis(enum gate_reason reason) {
    return is_any_of(reason, GATE_CLIENT_PAUSES | GATE_BIT(GATE_FAILOVER) | GATE_BIT(GATE_SLOTS_MOVING));
}

/* What Redis would have run is run, but no element goes to a client that has left. A hold cannot be observed. */
static enum conn_postponement promise_to_leaver(enum gate_reason reason, struct sample sample) {
    if (is_pause_of_redis(reason))
        return CONN_POSTPONED;
    return sample.id == COMMAND_BLPOP && reason != GATE_HOLD ? CONN_POSTPONED_IF_LAST : CONN_NOT_POSTPONED;
}

/* Offers each sample as a client's command, and returns how many have had to wait. */
static unsigned expect_promise_to_leavers(enum gate_reason reason) {
    const struct bytes argv[] = {BYTES_LIT("name"), BYTES_LIT("key"), BYTES_LIT("0")};
    unsigned waited = 0;
    for (const struct sample *sample = samples; sample < samples + COUNT_OF(samples); sample++) {
        struct shard_conn client = {.conn.host = &shard->host};
        struct gate_request request = {
            .command = command_get(sample->id), .argc = COUNT_OF(argv), .argv = argv};
        if (!gate_request_postpone(shard, &client.conn, GATE_FOR_COMMAND, &request))
            continue;
        link_remove(&client.conn.paused_link);
        waited++;
        cr_expect_eq(client.conn.postponement, promise_to_leaver(reason, *sample), "reason %d, %s", reason,
                     request.command->fullname);
    }
    return waited;
}

Test(gate_promise, a_client_that_leaves_loses_its_commands_only_in_the_pauses_of_redis) {
    for (enum gate_reason reason = 0; reason < GATE_REASON_COUNT; reason++) {
        bool pauses_stream = reason != GATE_STREAM_PAUSED && is_any_of(reason, GATE_BIT(GATE_STREAM_PAUSED));
        set_state(reason, true);
        if (pauses_stream)
            gate_close(server, GATE_STREAM_PAUSED);
        bool stops_pop = promise(reason, describe(GATE_FOR_COMMAND), samples[1]) == WAITS;
        cr_expect_eq(expect_promise_to_leavers(reason) != 0, stops_pop, "reason %d", reason);
        if (pauses_stream)
            gate_open(server, GATE_STREAM_PAUSED);
        set_state(reason, false);
    }
}

Test(gate_promise, another_wait_does_not_hide_a_pause_of_redis) {
    gate_close(server, GATE_BACKPRESSURE);
    for (enum gate_reason reason = 0; reason < GATE_REASON_COUNT; reason++) {
        if (!is_pause_of_redis(reason))
            continue;
        set_state(reason, true);
        cr_expect_neq(expect_promise_to_leavers(reason), 0);
        set_state(reason, false);
    }
}
