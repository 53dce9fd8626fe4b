/* node_state_test.c: what a start makes of each combination of record and data. */
#include "cluster/acceptor/node_state.h"
#include "core/base/digest/crc64.h"

#include <criterion/criterion.h>
#include <inttypes.h>

#define STREAM_ID "0123456789012345678901234567890123456789"

enum { BOOT = 7, TERM = 5, OFFSET = 900, SAVED_AT_S = 1700000000 };

static struct node_state member(enum node_evidence evidence) {
    return (struct node_state){.serial = 2,
                               .boot_id = BOOT,
                               .acceptor.record = {.group = 1,
                                                   .id = 2,
                                                   .promised = TERM,
                                                   .term = TERM,
                                                   .version = 3,
                                                   .offset = OFFSET,
                                                   .needed = 1,
                                                   .count = 2,
                                                   .settled = 2,
                                                   .members = {2, 4}},
                               .role = {6379, 1, {"h", 6380}},
                               .evidence = evidence,
                               .aof = {2, {10, 20}, 0}};
}

static void put_slot(struct buf *file, size_t index, const struct node_state *state) {
    while (file->len < index * NODE_STATE_SLOT_BYTES)
        buf_put_char(file, '\0');
    node_state_encode(state, file);
}

enum { NO_STOP, STOP };
static const struct {
    const char *name;
    enum node_evidence evidence;
    int stop;
    struct node_data data;
    enum node_verdict verdict;
    int64_t offset;
} cases[] = {
    {"current AOF", NODE_EVIDENCE_AOF, NO_STOP, {.aof = {2, {10, 20}, 0}}, NODE_VERDICT_BOUND, OFFSET},
    {"longer AOF", NODE_EVIDENCE_MIRROR, NO_STOP, {.aof = {2, {11, 20}, 0}}, NODE_VERDICT_BOUND, OFFSET},
    {"resharded AOF", NODE_EVIDENCE_AOF, NO_STOP, {.aof = {1, {99}, 0}}, NODE_VERDICT_BOUND, OFFSET},
    {"old AOF", NODE_EVIDENCE_AOF, NO_STOP, {.aof = {2, {10, 19}, 0}}, NODE_VERDICT_ESTIMATE, OFFSET},
    {"copied AOF",
     NODE_EVIDENCE_AOF,
     NO_STOP,
     {.is_doubtful = true, .aof = {2, {10, 20}, 0}},
     NODE_VERDICT_ESTIMATE,
     OFFSET},
    {"another AOF", NODE_EVIDENCE_AOF, NO_STOP, {.aof = {2, {10, 20}, 1}}, NODE_VERDICT_ESTIMATE, 0},
    {"missing AOF", NODE_EVIDENCE_AOF, NO_STOP, {0}, NODE_VERDICT_ESTIMATE, 0},
    {"power cut", NODE_EVIDENCE_NONE, NO_STOP, {.aof = {2, {10, 20}, 0}}, NODE_VERDICT_ESTIMATE, OFFSET},
    {"periodic snapshot",
     NODE_EVIDENCE_NONE,
     NO_STOP,
     {.saved_at_s = SAVED_AT_S},
     NODE_VERDICT_ESTIMATE,
     SAVED_AT_S},
    {"final snapshot",
     NODE_EVIDENCE_NONE,
     STOP,
     {.position = {STREAM_ID, OFFSET}},
     NODE_VERDICT_EXACT,
     OFFSET},
    {"last writes", NODE_EVIDENCE_NONE, STOP, {.position = {STREAM_ID, 950}}, NODE_VERDICT_EXACT, 950},
    {"old snapshot", NODE_EVIDENCE_NONE, STOP, {.position = {STREAM_ID, 899}}, NODE_VERDICT_ESTIMATE, 0},
    {"foreign snapshot", NODE_EVIDENCE_NONE, STOP, {.position = {"other", OFFSET}}, NODE_VERDICT_ESTIMATE, 0},
    {"copied stop",
     NODE_EVIDENCE_NONE,
     STOP,
     {.is_doubtful = true, .position = {STREAM_ID, OFFSET}},
     NODE_VERDICT_ESTIMATE,
     OFFSET},
    {"old record", NODE_EVIDENCE_NONE, NO_STOP, {.position = {STREAM_ID, OFFSET}}, NODE_VERDICT_ESTIMATE, 0},
    {"crash in the start", NODE_EVIDENCE_AOF, STOP, {.aof = {2, {10, 20}, 0}}, NODE_VERDICT_BOUND, OFFSET},
};

Test(node_state, a_claim_stands_only_with_the_data_that_the_record_names) {
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct node_state state = member(cases[i].evidence);
        const struct acceptor_record *r = &state.acceptor.record;
        if (cases[i].stop == STOP)
            state.stop = (struct node_position){STREAM_ID, OFFSET};
        enum node_verdict verdict = node_state_judge(&state, &cases[i].data);
        cr_expect(verdict == cases[i].verdict && r->offset == cases[i].offset, "%s", cases[i].name);
        cr_expect_eq(r->term, verdict == NODE_VERDICT_ESTIMATE ? 0 : TERM, "%s", cases[i].name);
        cr_expect(r->id == 2 && r->promised == TERM && r->count == 2 && state.stop.id[0] == '\0', "%s",
                  cases[i].name);
    }
}

Test(node_state, a_missing_record_claims_nothing) {
    struct node_state state = {0};
    cr_assert_eq(node_state_judge(&state, &(struct node_data){.aof = {1, {9}, 0}, .saved_at_s = 1}),
                 NODE_VERDICT_ESTIMATE);
    cr_assert(state.acceptor.record.id == 0 && state.acceptor.record.offset == 0);
}

Test(node_state, a_slot_with_any_wrong_or_missing_byte_gives_way_to_the_other) {
    struct node_state older = member(NODE_EVIDENCE_AOF), newer = older, loaded;
    struct buf file = {0};
    newer.serial++;
    put_slot(&file, 0, &older);
    put_slot(&file, 1, &newer);
    file.len -= 2 * sizeof(uint64_t); /* the inodes are optional */
    cr_assert(node_state_decode(buf_bytes(&file), BOOT, &loaded) && loaded.serial == newer.serial);
    cr_assert(loaded.role.primary.port == 6380 && loaded.aof.segments[1] == 20);
    for (size_t i = NODE_STATE_SLOT_BYTES; i < file.len; i++) {
        cr_assert(node_state_decode(bytes_of(file.ptr, i), BOOT, &loaded) && loaded.serial == older.serial);
        file.ptr[i] ^= 1;
        cr_assert(node_state_decode(buf_bytes(&file), BOOT, &loaded) && loaded.serial == older.serial);
        file.ptr[i] ^= 1;
    }
    file.ptr[20] ^= 1;
    cr_assert(!node_state_decode(bytes_of(file.ptr, file.len - 1), BOOT, &loaded) && loaded.role.port == 0);
    buf_deinit(&file);
}

Test(node_state, the_mirror_counts_only_until_the_machine_restarts) {
    struct node_state durable = member(NODE_EVIDENCE_MIRROR), mirror = durable, loaded;
    struct buf file = {0};
    mirror.acceptor.record.offset++;
    put_slot(&file, 0, &durable);
    put_slot(&file, NODE_STATE_MIRROR_SLOT, &mirror);
    file.len -= 2 * sizeof(uint64_t); /* the inodes are optional */
    cr_assert(node_state_decode(buf_bytes(&file), BOOT, &loaded));
    cr_assert(loaded.evidence == NODE_EVIDENCE_MIRROR && loaded.acceptor.record.offset == OFFSET + 1);
    cr_assert(node_state_decode(buf_bytes(&file), BOOT + 1, &loaded));
    cr_assert(loaded.evidence == NODE_EVIDENCE_NONE && loaded.acceptor.record.offset == OFFSET);
    cr_assert(node_state_decode(bytes_of(file.ptr, file.len - 1), BOOT, &loaded));
    cr_assert_eq(loaded.evidence, NODE_EVIDENCE_NONE);
    buf_deinit(&file);
}

Test(node_state, a_file_of_version_0_2_keeps_the_claim_of_its_clean_stop) {
    static const char *const positions[] = {"h:1@" STREAM_ID " replica", STREAM_ID " primary", "",
                                            STREAM_ID " replica;2-5-4-1-0-1-0,1"};
    for (size_t i = 0; i < COUNT_OF(positions); i++) {
        struct node_state state;
        struct buf file = {0};
        buf_printf(&file, "2-5-5-3-900-1-2-2-4,1,h:2,h:1\n%s\n0 0 0 1\n0\n", positions[i]);
        buf_printf(&file, "%" PRIu64 "\nstopped 1 900\n", crc64_feed(0, file.ptr, file.len));
        cr_assert(node_state_decode(buf_bytes(&file), BOOT, &state) && state.setting == 1);
        cr_assert_eq(node_state_judge(&state, &(struct node_data){.position = {STREAM_ID, OFFSET}}),
                     i < 2 ? NODE_VERDICT_EXACT : NODE_VERDICT_ESTIMATE);
        buf_deinit(&file);
    }
}
