/* gate_test.c: the state that closes each reason, and the errors. gate_promise_test.c checks the table's verdicts. */
#include "test/unit/shards/request/gate/gate_fixture.h"

TestSuite(gate, .init = begin, .fini = end);

static const uint32_t flag_list[] = {CMD_WRITE,    CMD_MAY_WRITE, CMD_MAY_REPLICATE,
                                     CMD_READONLY, CMD_LOADING,   CMD_STALE};
enum { FLAG_SETS = 1 << COUNT_OF(flag_list) };

static uint32_t flags_of(unsigned set) {
    uint32_t flags = 0;
    for (unsigned i = 0; i < COUNT_OF(flag_list); i++)
        flags |= set >> i & 1 ? flag_list[i] : 0;
    return flags;
}

static void assert_verdicts(uint32_t reasons) {
    for (enum gate_caller caller = 0; caller < GATE_CALLER_COUNT; caller++)
        for (unsigned set = 0; set < FLAG_SETS; set++) {
            enum gate_verdict wanted = verdict_of(reasons, caller, flags_of(set));
            struct buf error = {0};
            if (gate_check(shard, caller, flags_of(set), &error) != wanted ||
                (error.len != 0) != (wanted == GATE_REFUSE) ||
                gate_refuses(shard, caller, flags_of(set), NULL) != (wanted == GATE_REFUSE))
                cr_assert_fail("reasons %x, caller %d, flag set %u", gate__find_reasons(shard), caller, set);
            buf_deinit(&error);
        }
}

Test(gate, each_state_gives_the_verdicts_of_its_row) {
    uint32_t of_role =
        GATE_BIT(GATE_DEMOTED) | GATE_BIT(GATE_REPLICA) | GATE_BIT(GATE_STALE) | GATE_BIT(GATE_READ_ONLY);
    for (enum gate_reason reason = 0; reason < GATE_REASON_COUNT; reason++) {
        enum gate_reason implied = reason == GATE_DEMOTED             ? GATE_REPLICA
                                   : reason == GATE_REPLICA_AOF_ERROR ? GATE_AOF_ERROR
                                   : reason == GATE_SLOTS_MOVING      ? GATE_KEYS_MOVING
                                                                      : reason;
        set_state(reason, true);
        cr_assert_eq(gate__find_reasons(shard), GATE_BIT(reason) | GATE_BIT(implied), "reason %d", reason);
        cr_assert_eq(gate_is_open(shard), (GATE_BIT(reason) & of_role) != 0, "reason %d", reason);
        cr_assert_eq(gate_stops_lazy_expiry(shard), (GATE_BIT(reason) & GATE_CLIENT_PAUSES) != 0);
        assert_verdicts(GATE_BIT(reason) | GATE_BIT(implied));
        set_state(reason, false);
        cr_assert(gate_is_open(shard) && gate__find_reasons(shard) == 0, "reason %d", reason);
    }
}

static void assert_error(enum gate_caller caller, const char *prefix) {
    struct buf error = {0};
    cr_assert(gate_refuses(shard, caller, CMD_WRITE, &error));
    buf_put_char(&error, '\0');
    cr_assert_eq(strncmp(error.ptr, prefix, strlen(prefix)), 0, "%s", error.ptr);
    buf_deinit(&error);
}

/* Redis 8.8, processCommand in server.c: disk errors come before NOREPLICAS. */
Test(gate, the_first_reason_supplies_the_error_and_waiting_comes_first) {
    set_state(GATE_TOO_FEW_REPLICAS, true);
    assert_error(GATE_FOR_COMMAND, "NOREPLICAS");
    gate_set_aof_fault(server, ERR_NOSPACE);
    assert_error(GATE_FOR_COMMAND, "MISCONF Errors writing to the AOF file: No space");
    gate_close(server, GATE_SNAPSHOT_ERROR);
    assert_error(GATE_FOR_SCRIPT_CALL, "MISCONF Redis is configured to save RDB snapshots");
    gate_close(server, GATE_SUPERSEDED);
    assert_error(GATE_FOR_COMMAND, "MASTERDOWN This primary");
    assert_error(GATE_FOR_SCRIPT, "MASTERDOWN This primary");
    assert_error(GATE_FOR_SCRIPT_CALL, "ERR Can not execute");
    assert_error(GATE_FOR_RETRY, "MASTERDOWN This primary");
    gate_open(server, GATE_SUPERSEDED);
    client_pause_begin(shard, INT64_MAX, false);
    assert_error(GATE_FOR_RETRY, "NOREPLICAS");
    cr_assert_eq(gate_check(shard, GATE_FOR_RETRY, CMD_WRITE, NULL), GATE_WAIT);
}

Test(gate, counters_nest_and_flags_do_not) {
    for (int i = 0; i < 3 * SHARDS_MAX; i++) {
        gate_close(server, GATE_BACKPRESSURE);
        gate_close(server, GATE_LOADING);
    }
    cr_assert_eq(gate_set_aof_fault(server, ERR_IO), ERR_OK);
    cr_assert_eq(gate_set_aof_fault(server, ERR_OK), ERR_IO);
    gate_open(server, GATE_LOADING);
    for (int i = 0; i < 3 * SHARDS_MAX; i++) {
        cr_assert_eq(gate__find_reasons(shard), GATE_BIT(GATE_BACKPRESSURE));
        gate_open(server, GATE_BACKPRESSURE);
    }
    cr_assert(gate_is_open(shard));
}

Test(gate, the_configuration_can_ignore_disk_errors) {
    gate_close(server, GATE_SNAPSHOT_ERROR);
    gate_close(server, GATE_SNAPSHOT_STALL);
    gate_close(server, GATE_AOF_STALL);
    gate_set_aof_fault(server, ERR_IO);
    config_snapshots_mut(&config)->stop_writes_on_bgsave_error = config_aof_mut(&config)->appendonly = false;
    config_replication_mut(&config)->replica_ignore_disk_write_errors = true;
    cr_assert_eq(gate__find_reasons(shard), GATE_BIT(GATE_AOF_ERROR), "the AOF is still open");
    gate_set_has_aof(shard, false);
    cr_assert_eq(gate__find_reasons(shard), 0);
}

Test(gate, enough_replicas_keep_the_fast_path) {
    set_state(GATE_TOO_FEW_REPLICAS, true);
    atomic_store(&server->good_replicas, 1);
    cr_assert(gate_is_open(shard) && gate__find_reasons(shard) == 0);
    config_replication_mut(&config)->min_replicas_to_ack = 1;
    cr_assert(!gate_is_open(shard) && gate_is_in_force(shard, GATE_TOO_FEW_REPLICAS));
}
