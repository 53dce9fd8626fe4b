/* TTLs of set members: replies, effects and events. Replies and events follow the source of Redis 8.12 (t_set.c) and
 * its page on sets; they were not compared with a running server. */
#include "core/exec/command_counters.h"
#include "test/unit/core/handlers/cmd_harness.h"

/* clang-format off */
STEPS_TEST(cmd_set_ttl, ttls_are_set_read_and_removed,
    {"SEXPIRE s 1 MEMBERS 2 a b", "*2 :-2 :-2", "", ""},
    {"SADD s a b c", ":3"},
    {"SEXPIRE s 10 MEMBERS 2 x a", "*2 :-2 :1", "SPEXPIREAT s 1010000 MEMBERS 1 a", "sexpire"},
    {"SPEXPIRE s 1500 members 2 a b NX", "*2 :0 :1", "SPEXPIREAT s 1001500 MEMBERS 1 b", "sexpire"},
    {"STTL s MEMBERS 4 a b c x", "*4 :10 :2 :-1 :-2"},
    {"SPTTL s MEMBERS 1 b", "*1 :1500"},
    {"SMEMBERS s", "*3 $1 b $1 a $1 c"},
    {"SEXPIREAT s 1005 GT MEMBERS 3 a b c", "*3 :0 :1 :0"},
    {"SPEXPIREAT s 1006001 LT MEMBERS 3 a b c", "*3 :1 :0 :1"},
    {"SEXPIRETIME s MEMBERS 2 a b", "*2 :1007 :1005"},
    {"SPEXPIRETIME s MEMBERS 1 a", "*1 :1006001"},
    {"SPERSIST s MEMBERS 3 a a x", "*3 :1 :-1 :-2", "SPERSIST s MEMBERS 1 a", "spersist"},
    {"SEXPIRE s 0 MEMBERS 3 a b c", "*3 :2 :2 :2", "SREM s a b c", "srem del"})

STEPS_TEST(cmd_set_ttl, only_a_real_ttl_changes_the_encoding,
    {"SADDEX s MEMBERS 3 1 2 3", ":1", "SADD s 1 2 3", "sadd"},
    {"SEXPIRE s 10 XX MEMBERS 2 1 x", "*2 :0 :-2", "", ""},
    {"SEXPIRE s 0 MEMBERS 2 3 3", "*2 :2 :-2", "SREM s 3", "srem"},
    {"SPERSIST s MEMBERS 1 1", "*1 :-1", "", ""},
    {"STTL s MEMBERS 2 1 x", "*2 :-1 :-2"},
    {"OBJECT ENCODING s", "$6 intset"},
    {"SEXPIRE s 10 MEMBERS 1 2", "*1 :1"},
    {"OBJECT ENCODING s", "$10 listpackex"},
    {"SADD s 12345678901234567890123456789012345678901234567890123456789012345", ":1"},
    {"OBJECT ENCODING s", "$9 hashtable"},
    {"STTL s MEMBERS 2 1 2", "*2 :-1 :10"})

STEPS_TEST(cmd_set_ttl, errors_speak_of_members,
    {"HSET h a 1", ":1"},
    {"STTL h MEMBERS 1 a", "-WRONGTYPE Operation against a key holding the wrong kind of value"},
    {"SADDEX s EX 1 MEMBERS 1 a", ":1"},
    {"HTTL s FIELDS 1 a", "-WRONGTYPE Operation against a key holding the wrong kind of value"},
    {"STTL s FIELDS 1 a", "-ERR Mandatory argument MEMBERS is missing or not at the right position"},
    {"STTL s MEMBERS 0 a", "-ERR Number of members must be a positive integer"},
    {"SPERSIST s MEMBERS 2 a", "-ERR The `nummembers` parameter must match the number of arguments"},
    {"SEXPIRE s 1 MEMBERS 0 a", "-ERR Parameter `numMembers` should be greater than 0"},
    {"SEXPIRE s 1 NX MEMBERS 1", "-ERR MEMBERS requires at least nummembers and one member argument"},
    {"SADDEX s MEMBERS 0 a", "-ERR invalid number of members"},
    {"SADDEX s MEMBERS 1 a MEMBERS 1 b", "-ERR MEMBERS keyword specified multiple times"},
    {"SADDEX s MNX MXX MEMBERS 1 a", "-ERR Only one of MXX or MNX arguments can be specified"},
    {"SADDEX s FNX MEMBERS 1 a", "-ERR unknown argument: FNX"},
    {"SADDEX s MNX EX 1", "-ERR missing MEMBERS argument", "", ""})

STEPS_TEST(cmd_set_ttl, saddex_reports_and_propagates_only_changes,
    {"SADDEX s MXX MEMBERS 1 a", ":0", "", ""},
    {"SADDEX s PXAT 1 MEMBERS 1 a", ":0", "", ""},
    {"SADDEX s MNX EX 1 MEMBERS 3 a b a", ":1", "SADDEX s PXAT 1001000 MEMBERS 2 a b", "sadd sexpire"},
    {"SADDEX s PX 1000 MEMBERS 1 a", ":0", "", ""},
    {"SADDEX s MNX MEMBERS 2 c a", ":0", "", ""},
    {"SADDEX s MXX MEMBERS 2 a c", ":0", "", ""},
    {"SADDEX s KEEPTTL MEMBERS 2 a c", ":1", "SADD s c", "sadd"},
    {"SADD s a d", ":1", "SADD s d", "sadd"},
    {"SADDEX s MEMBERS 2 b c MXX", ":1", "SADDEX s MEMBERS 1 b", "sadd"},
    {"STTL s MEMBERS 3 a b c", "*3 :1 :-1 :-1"},
    {"SADDEX s EX 0 MEMBERS 5 a b c d x", ":1", "SREM s a b c d", "srem del"})

STEPS_TEST(cmd_set_ttl, lookups_delete_an_expired_member_and_iterations_skip_it,
    {"SADDEX s PX 10 MEMBERS 6 a b c d e f", ":1"},
    {"SADD s 7", ":1"},
    {"@clock 1000010"},
    {"SMEMBERS s", "*1 $1 7", "", ""},
    {"SSCAN s 0", "*2 $1 0 *1 $1 7", "", ""},
    {"SORT s LIMIT 0 3", "*1 $1 7", "", ""},
    {"SUNIONCARD 1 s APPROX", ":1"},
    {"STTL s MEMBERS 1 a", "*1 :-2", "", ""},
    {"SCARD s", ":7"},
    {"SISMEMBER s a", ":0", "SREM s a", "sexpired"},
    {"SMISMEMBER s b 7 b", "*3 :0 :1 :0", "SREM s b", "sexpired"},
    {"SMOVE s t c", ":0", "SREM s c", "sexpired"},
    {"SREM s d", ":1", "SREM s d", "srem"},
    {"SRANDMEMBER s -2", "*2 $1 7 $1 7", "SREM s f e", "sexpired"},
    {"SPEXPIRE s 10 MEMBERS 1 7", "*1 :1"},
    {"@clock 1000020"},
    {"SPOP s", "$-1", "SREM s 7", "sexpired del"})

/* The harness compares the key's TTL after the replay, which a deletion of the last field ends. */
STEPS_TEST(cmd_set_ttl, replacing_the_last_expired_member_or_field_replays_exactly,
    {"SADDEX s PX 10 MEMBERS 1 a", ":1"},
    {"HSETEX h PX 10 FIELDS 1 a 1", ":1"},
    {"EXPIRE s 100", ":1"},
    {"EXPIRE h 100", ":1"},
    {"@clock 1000010"},
    {"SADD s a", ":1", "SADDEX s MEMBERS 1 a", "sadd"},
    {"HSETEX h FNX FIELDS 1 a 2", ":1", "HDEL h a | HSET h a 2", "hexpired del hset"})

STEPS_TEST(cmd_set_ttl, smove_takes_the_ttl_along,
    {"SADDEX s EX 1 MEMBERS 2 a b", ":1"},
    {"SMOVE s t a", ":1", "SADDEX t PXAT 1001000 MEMBERS 1 a | SREM s a", "srem sadd sexpire"},
    {"SADD s a", ":1"},
    {"SMOVE s t a", ":1", "SADDEX t MEMBERS 1 a | SREM s a", "srem spersist"},
    {"SADD t b", ":1"},
    {"SMOVE s t b", ":1", "SADDEX t PXAT 1001000 MEMBERS 1 b | SREM s b", "srem del sexpire"})
/* clang-format on */

static bool kill_command([[maybe_unused]] void *ctx, [[maybe_unused]] struct exec *x,
                         [[maybe_unused]] bool may_stop) {
    return false;
}

static void ignore_check_out([[maybe_unused]] void *ctx) {
}

/* A replica removes them from a copy. */
Test(cmd_set_ttl, the_removal_of_many_expired_members_can_be_killed) {
    static const struct {
        const char *add, *value, *sample;
        bool is_replica;
    } rows[] = {
        {"SADDEX k PX 1 MEMBERS", "", "SPOP k", false},
        {"SADDEX k PX 1 MEMBERS", "", "SRANDMEMBER k", true},
        {"HSETEX k PX 1 FIELDS", " v", "HRANDFIELD k", false},
    };
    enum { MEMBERS = 9000 };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct harness h;
        struct buf add = {0};
        harness_init(&h);
        buf_printf(&add, "%s %d", rows[i].add, MEMBERS);
        for (int n = 0; n < MEMBERS; n++)
            buf_printf(&add, " %d%s", n, rows[i].value);
        harness_steps(&h, (struct step[]){{add.ptr, ":1"}, {"@clock 2000000"}}, 2);
        h.engine.is_replica = rows[i].is_replica;
        h.engine.ops.on_check_in = kill_command;
        h.engine.ops.on_check_out = ignore_check_out;
        cr_expect(strstr(harness_run(&h, rows[i].sample, NULL), "killed"), "%s", rows[i].sample);
        cr_expect_lt(h.engine.counters[COUNTER_expired_subkeys], MEMBERS);
        h.engine.ops.on_check_in = NULL;
        h.engine.ops.on_check_out = NULL;
        cr_expect_str_eq(harness_run(&h, rows[i].sample, NULL), "$-1");
        buf_deinit(&add);
        harness_deinit(&h);
    }
}
