/* gate_test.c: every cell of the gate's table, and the state that closes each reason.
 *
 * The expected table is the one in shards/request/gate/README.md, so run this from the root of the repository. */
#include "test/unit/shards/request/gate/gate_fixture.h"

TestSuite(gate, .init = begin, .fini = end);

/* ---- the table ---- */

typedef char cell_text[16];

static void read_table(cell_text cells[GATE_REASON_COUNT][GATE_CALLER_COUNT]) {
    FILE *file = fopen("shards/request/gate/README.md", "r");
    cr_assert_not_null(file);
    char line[512];
    do
        cr_assert_not_null(fgets(line, sizeof line, file));
    while (strncmp(line, "| reason |", 10) != 0);
    cr_assert_not_null(fgets(line, sizeof line, file));
    for (int reason = 0; reason < GATE_REASON_COUNT; reason++) {
        cr_assert(fgets(line, sizeof line, file) && line[0] == '|', "row %d is missing", reason);
        const char *at = strchr(line + 1, '|');
        for (int caller = 0; caller < GATE_CALLER_COUNT; caller++) {
            const char *next = strchr(at + 1, '|');
            cr_assert_not_null(next, "%s", line);
            snprintf(cells[reason][caller], sizeof(cell_text), "%.*s", (int)(next - at - 2), at + 2);
            at = next;
        }
        cr_assert_eq(at[1], '\n', "%s", line);
    }
    cr_assert(fgets(line, sizeof line, file) && line[0] != '|', "a row too many");
    fclose(file);
}

static enum gate_verdict verdict_of_cell(const char *cell, uint32_t flags) {
    if (cell[0] == '\0')
        return GATE_RUN;
    bool applies =
        strchr(cell, '*') || (strpbrk(cell, "WAP") && (flags & CMD_WRITE)) ||
        (strchr(cell, 'A') && (flags & CMD_MAY_WRITE)) ||
        (strchr(cell, 'P') && (flags & CMD_MAY_REPLICATE)) || (strchr(cell, 'R') && (flags & CMD_READONLY)) ||
        (strchr(cell, 'L') && !(flags & CMD_LOADING)) || (strchr(cell, 'S') && !(flags & CMD_STALE));
    return !applies ? GATE_RUN : cell[0] == 'w' ? GATE_WAIT : GATE_REFUSE;
}

static const uint32_t flag_list[] = {CMD_WRITE,    CMD_MAY_WRITE, CMD_MAY_REPLICATE,
                                     CMD_READONLY, CMD_LOADING,   CMD_STALE};
enum { FLAG_SETS = 1 << COUNT_OF(flag_list) };

static uint32_t flags_of(unsigned set) {
    uint32_t flags = 0;
    for (unsigned i = 0; i < COUNT_OF(flag_list); i++)
        flags |= set >> i & 1 ? flag_list[i] : 0;
    return flags;
}

Test(gate, every_cell_is_as_documented_for_every_set_of_flags) {
    static cell_text cells[GATE_REASON_COUNT][GATE_CALLER_COUNT];
    read_table(cells);
    for (enum gate_reason reason = 0; reason < GATE_REASON_COUNT; reason++)
        for (enum gate_caller caller = 0; caller < GATE_CALLER_COUNT; caller++)
            for (unsigned set = 0; set < FLAG_SETS; set++) {
                enum gate_verdict wanted = verdict_of_cell(cells[reason][caller], flags_of(set));
                bool waits = gate__select(GATE_BIT(reason), caller, flags_of(set), GATE_WAIT) != 0;
                bool fails = gate__select(GATE_BIT(reason), caller, flags_of(set), GATE_REFUSE) != 0;
                if (waits != (wanted == GATE_WAIT) || fails != (wanted == GATE_REFUSE))
                    cr_assert_fail("reason %d, caller %d, flag set %u", reason, caller, set);
            }
}

/* ---- the state ---- */

static void assert_verdicts(cell_text *row, cell_text *other_row) {
    for (enum gate_caller caller = 0; caller < GATE_CALLER_COUNT; caller++)
        for (unsigned set = 0; set < FLAG_SETS; set++) {
            enum gate_verdict wanted = verdict_of_cell(row[caller], flags_of(set));
            if (wanted == GATE_RUN)
                wanted = verdict_of_cell(other_row[caller], flags_of(set));
            struct buf error = {0};
            if (gate_check(shard, caller, flags_of(set), &error) != wanted ||
                (error.len != 0) != (wanted == GATE_REFUSE) ||
                gate_refuses(shard, caller, flags_of(set), NULL) != (wanted == GATE_REFUSE))
                cr_assert_fail("reasons %x, caller %d, flag set %u", gate__find_reasons(shard), caller, set);
            buf_deinit(&error);
        }
}

Test(gate, each_state_gives_the_verdicts_of_its_row) {
    static cell_text cells[GATE_REASON_COUNT][GATE_CALLER_COUNT];
    read_table(cells);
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
        assert_verdicts(cells[reason], cells[implied]);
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
