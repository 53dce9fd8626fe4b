/* A frozen value of every type saves the same bytes, whichever commands run between the steps. A rollback
 * restores those bytes. */
#include "test/unit/core/handlers/cmd_harness.h"

#include "core/base/keyhash.h"
#include "core/config/sections/encodings.h"
#include "core/keyspace/keyspace_defrag.h"
#include "core/rdb/rdb_value.h"
#include "core/types/stream/config.h"
#include "core/value/entry_undo.h"
#include "test/unit/seed.h"

/* In a command, # is a random number below the size, ? one below 4, @ a counter and ~ a text of random length. */
static const struct kind {
    const char *fill[5];
    const char *changes[14];
    const char *shrink; /* removes most of it */
} kinds[] = {
    {{"SETRANGE k 9000 x", "SETRANGE k #0 ~"},
     {"SETBIT k #00 1", "BITFIELD k INCRBY i64 #00 77 SET i64 32760 #", "APPEND k ~", "SETRANGE k #1 ~"},
     "SET k "
     "~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~~"},
    {{"HSET k # ~ n# 1", "HPEXPIRE k 1# FIELDS 2 # n#"},
     {"HSET k # ~", "HSET k @ 1 @ 2 @ 3", "HINCRBY k n# 1", "HDEL k # # n# n#", "HPERSIST k FIELDS 1 #",
      "HPEXPIRE k 1# FIELDS 1 #"},
     "HGETALL k"},
    {{"SADD k # ~"},
     {"SADD k @ @ @ ~", "SREM k # #", "SPOP k 3", "SMOVE k other #", "SPEXPIRE k 1# MEMBERS 1 #"},
     "SPOP k #"},
    {{"SADDEX k PX 1# MEMBERS 2 # ~"},
     {"SADD k @ @ ~", "SADDEX k PX 1# MEMBERS 2 # @", "SPERSIST k MEMBERS 1 #", "SREM k # #",
      "SMOVE k other #"},
     "SPOP k #"},
    {{"ZADD k # # # @~"},
     {"ZADD k # @ # @ @ @ -@ @", "ZINCRBY k ? #", "ZADD k # #", "ZREM k # #", "ZPOPMIN k ?", "ZPOPMAX k ?"},
     "ZREMRANGEBYRANK k # -1#"},
    {{"RPUSH k ~ #"},
     {"LPUSH k ~ #", "RPUSH k # ~", "LPOP k ?", "RPOP k ?", "LSET k # ~", "LINSERT k BEFORE # ~",
      "LREM k -1 #", "LMOVE k k LEFT RIGHT"},
     "LTRIM k ? 1?"},
    {{"XADD k @ f ~", "XGROUP CREATE k g? 0", "XREADGROUP GROUP g? c??? COUNT 3 STREAMS k >",
      "XNACK k g0 FAIL IDS 1 #"},
     {"XADD k IDMP p? # * f ~", "XDEL k # #", "XACK k g? # # # # # #", "XCLAIM k g? c??? 0 # #",
      "XDELEX k DELREF IDS 2 # #", "XREADGROUP GROUP g? c???? COUNT 2 CLAIM 1 STREAMS k >",
      "XREADGROUP GROUP g? c??? COUNT 2 STREAMS k #", "XGROUP DELCONSUMER k g? c???", "XGROUP SETID k g? #",
      "XGROUP DESTROY k g#", "XGROUP CREATE k g# 0", "XNACK k g? FAIL IDS 1 #", "XTRIM k MINID ???"},
     "XTRIM k MAXLEN #"},
    {{"ARINSERT k # ~", "ARSET k #000 #"},
     {"ARSET k # ?", "ARSET k # ~", "ARMSET k #00? # #000 ~", "ARINSERT k # # #", "ARDEL k # #000",
      "ARDELRANGE k 1? 2?? 1?000 2?000", "ARSEEK k #", "ARRING k 1?? #"},
     "ARDELRANGE k ? #000"},
    {{"BF.INSERT k CAPACITY 4100 ITEMS @"}, {"BF.MADD k @ @ @ @ @ @ @ @ @ @ @ @ @ @ @ @"}, "BF.ADD k a"},
    {{"CF.RESERVE k 8192", "CF.ADD k #"}, {"CF.ADD k ?", "CF.DEL k #", "CF.DEL k ?"}, "CF.COMPACT k"},
    {{"CMS.INITBYDIM k 700 3", "CMS.INCRBY k # 1"}, {"CMS.INCRBY k # 1"}, "CMS.MERGE k 1 k WEIGHTS 0"},
    {{"TOPK.RESERVE k 300 400 2 0.9", "TOPK.ADD k ~"}, {"TOPK.INCRBY k ~ 1? # 1"}, "TOPK.ADD k a"},
    {{"TDIGEST.CREATE k COMPRESSION 600", "TDIGEST.ADD k #"},
     {"TDIGEST.ADD k # # # # # # # @"},
     "TDIGEST.RESET k"},
};

struct run {
    struct harness h;
    struct rng rng;
    unsigned size;
    unsigned counter;
};

static unsigned pick(struct run *r, size_t bound) {
    return (unsigned)rng_below(&r->rng, bound);
}

static void command(struct run *r, const char *pattern) {
    struct buf line = {0};
    for (const char *c = pattern; *c; c++) {
        if (*c == '#' || *c == '?')
            buf_printf(&line, "%u", pick(r, *c == '#' ? r->size : 4));
        else if (*c == '@')
            buf_printf(&line, "%u", ++r->counter);
        else if (*c == '~')
            buf_printf(&line, "t%0*u", (int)pick(r, 5) * 40, pick(r, 1000));
        else
            buf_put_char(&line, *c);
    }
    BUF_PUT_LIT(&line, "\r\n");
    harness_feed(&r->h.engine, &r->h.db, 2, buf_bytes(&line), &r->h.reply, NULL);
    r->h.reply.len = 0;
    while (!engine_free_step(&r->h.engine, BUDGET_FIXED(1024 * BUDGET_BLOCK_WORK)))
        continue;
    buf_deinit(&line);
}

static struct entry *find(struct run *r) {
    return keyspace_find(r->h.engine.dbs[0], BYTES_LIT("k"),
                         keyhash_hash(BYTES_LIT("k"), r->h.engine.hash_seed));
}

/* Uses only the commands in `mask`, so that one does not preserve the blocks that another forgets. */
static void change(struct run *r, const struct kind *kind, unsigned mask, unsigned count) {
    engine_set_clock(&r->h.engine, r->h.engine.now_us + 1000);
    while (count > 0) {
        unsigned i = pick(r, COUNT_OF(kind->changes));
        if (kind->changes[i] != NULL && (mask >> i & 1)) {
            command(r, kind->changes[i]);
            count--;
        }
    }
}

/* Runs commands between the steps unless `mask` is 0. */
static struct buf save(struct run *r, const struct rdb_frozen *frozen, const struct kind *kind,
                       unsigned mask) {
    struct buf out = {0};
    struct rdb_writer w;
    struct rdb_saver saver;
    rdb_writer_init(&w, &out, false);
    rdb_saver_begin_frozen(&saver, frozen);
    while (!rdb_saver_step(&saver, &w, 3000))
        change(r, kind, mask, mask ? 5 : 0);
    return out;
}

static void expect_unchanged(struct run *r, const struct rdb_frozen *frozen, const struct kind *kind,
                             unsigned mask, struct bytes wanted) {
    struct buf found = save(r, frozen, kind, mask);
    cr_assert(bytes_equal(buf_bytes(&found), wanted), "%s, commands %x, size %u", kind->fill[0], mask,
              r->size);
    buf_deinit(&found);
    if (find(r) != NULL)
        entry_check(find(r));
}

static bool is_never_pinned([[maybe_unused]] void *ctx, [[maybe_unused]] uint64_t hash) {
    return false;
}

/* Moves every block that may move. */
static void defragment(struct run *r) {
    struct keyspace_defrag pass = {.is_pinned = is_never_pinned};
    struct mem_defrag step = {.mode = MEM_DEFRAG_ALL, .budget = BUDGET_UNLIMITED};
    while (!keyspace_defrag_step(r->h.engine.dbs[0], &pass, &step))
        continue;
    keyspace_defrag_reset(&pass);
}

static struct buf save_now(struct run *r) {
    struct buf out = {0};
    struct rdb_writer w;
    struct rdb_saver saver;
    rdb_writer_init(&w, &out, false);
    rdb_saver_begin(&saver, find(r), RDB_TARGET_BASALT);
    while (!rdb_saver_step(&saver, &w, SIZE_MAX))
        continue;
    return out;
}

/* Changes the value under an undo buffer, and commits that or rolls it back. */
static void attempt(struct run *r, const struct kind *kind, unsigned mask, unsigned count,
                    bool is_committed) {
    struct entry_undo undo;
    if (find(r) == NULL || !entry_undo_begin(&undo, find(r)))
        return;
    struct buf wanted = save_now(r);
    size_t bytes = entry_bytes(find(r));
    if (!is_committed && pick(r, 3) == 0)
        command(r, kind->shrink);
    change(r, kind, mask, count);
    if (is_committed) {
        entry_undo_commit(&undo, NULL);
    } else {
        command(r, "DEL k");
        keyspace_put(r->h.engine.dbs[0], keyhash_hash(BYTES_LIT("k"), r->h.engine.hash_seed),
                     entry_undo_rollback(&undo));
        struct buf found = save_now(r);
        cr_assert(bytes_equal(buf_bytes(&found), buf_bytes(&wanted)), "%s, commands %x", kind->fill[0], mask);
        cr_assert_eq(entry_bytes(find(r)), bytes);
        buf_deinit(&found);
    }
    if (find(r) != NULL)
        entry_check(find(r));
    buf_deinit(&wanted);
}

static void run_attempts(struct run *r, const struct kind *kind, unsigned mask) {
    attempt(r, kind, mask, 1, false);
    attempt(r, kind, mask, r->size / 8, false);
    attempt(r, kind, mask, 10, true);
    attempt(r, kind, mask, 10, false);
}

static void run_round(struct run *r, const struct kind *kind, unsigned mask) {
    struct rdb_frozen frozen;
    struct cow_account *account = cow_account_new();
    run_attempts(r, kind, mask);
    defragment(r);
    cr_assert(rdb_freeze(&frozen, find(r), RDB_TARGET_BASALT, account), "%s", kind->fill[0]);
    struct buf wanted = save(r, &frozen, kind, 0);
    defragment(r);
    run_attempts(r, kind, mask);
    expect_unchanged(r, &frozen, kind, mask, buf_bytes(&wanted));
    if (pick(r, 2)) {
        engine_set_clock(&r->h.engine, r->h.engine.now_us + 100000000);
        command(r, kind->shrink);
    }
    change(r, kind, mask, r->size / 4);
    command(r, pick(r, 2) ? "DEL k" : "PEXPIRE k 1000000000");
    expect_unchanged(r, &frozen, kind, 0, buf_bytes(&wanted));
    frozen_entry_finish(&frozen.value);
    while (!frozen_entry_free_step(&frozen.value, BUDGET_FIXED(100 * BUDGET_BLOCK_WORK)))
        change(r, kind, mask, 1);
    cr_assert_eq(cow_account_bytes(account), 0);
    mem_free(account);
    buf_deinit(&frozen.tail);
    buf_deinit(&wanted);
}

static void run_case(const struct kind *kind, unsigned mask, uint64_t seed) {
    struct run r = {.size = seed % 2 ? 1500 : 150};
    rng_init(&r.rng, seed * 100000 + mask);
    harness_init(&r.h);
    r.h.engine.effects_on = false;
    r.h.engine.ops.on_event = NULL;
    r.h.engine.list_element_max = 150;
    config_encodings_mut(&r.h.config)->list_max_listpack_size = pick(&r, 2) ? 4 : 40;
    config_encodings_mut(&r.h.config)->list_compress_depth = (int)pick(&r, 3);
    config_stream_mut(&r.h.config)->stream_node_max_entries = 5;
    for (unsigned i = 0; i < r.size; i++)
        for (size_t f = 0; kind->fill[f] != NULL; f++)
            command(&r, kind->fill[f]);
    run_round(&r, kind, mask);
    harness_deinit(&r.h);
}

Test(frozen_value, commands_do_not_change_what_is_saved) {
    for (uint64_t seed = 0; seed < test_rounds(2); seed++) {
        for (const struct kind *kind = kinds; kind < kinds + COUNT_OF(kinds); kind++) {
            for (unsigned i = 0; kind->changes[i] != NULL; i++)
                run_case(kind, 1u << i, seed);
            run_case(kind, ~0u, seed);
        }
    }
}

/* Enough commands to split and merge inner nodes, and to resize directories. */
Test(frozen_value, a_rollback_restores_the_structure) {
    for (const struct kind *kind = kinds; kind < kinds + COUNT_OF(kinds); kind++) {
        struct run r = {.size = 4000};
        rng_init(&r.rng, test_seed());
        harness_init(&r.h);
        r.h.engine.effects_on = false;
        r.h.engine.ops.on_event = NULL;
        config_encodings_mut(&r.h.config)->list_max_listpack_size = 4;
        config_stream_mut(&r.h.config)->stream_node_max_entries = 2;
        for (unsigned i = 1; i <= r.size; i++) {
            for (size_t f = 0; kind->fill[f] != NULL; f++)
                command(&r, kind->fill[f]);
            if (i % 1000 == 300)
                attempt(&r, kind, ~0u, test_rounds(r.size / 2), false);
        }
        attempt(&r, kind, ~0u, r.size / 2, true);
        for (unsigned i = 0; kind->changes[i] != NULL; i++)
            attempt(&r, kind, 1u << i, test_rounds(r.size / 8), false);
        harness_deinit(&r.h);
    }
}
