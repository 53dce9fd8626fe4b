/* counters.h: the layout of engine.counters, the one array in which a shard counts events.
 *
 * A counter is a row in its feature's table, such as command_counters.def. The table's header names its index:
 *
 *     x->engine->counters[COUNTER_keyspace_hits]++;
 *
 * Only the thread that is running the shard may use the array. CONFIG RESETSTAT zeroes it.
 *
 * Each table has a block of the array, with room to spare. A new counter therefore changes neither this header nor the
 * users of other tables. A new table needs a block here, and an include in stats.def and in info_sample.c. */
#pragma once

#define COUNTERS__BLOCK(name, count)                                                                         \
    COUNTERS_##name##_FIRST, COUNTERS_##name##_LAST = COUNTERS_##name##_FIRST - 1 + (count)

enum {
    COUNTERS__BLOCK(COMMAND, 10),
    COUNTERS__BLOCK(ENGINE, 6),
    COUNTERS__BLOCK(TRAFFIC, 32),
    COUNTERS__BLOCK(SLOWLOG, 8),
    COUNTERS__BLOCK(MEMORY, 16),
    COUNTERS__BLOCK(DEFRAG, 8),
    COUNTERS__BLOCK(COMPRESSION, 8),
    COUNTERS__BLOCK(TIER, 24),
    COUNTERS__BLOCK(ACL, 8),
    COUNTERS__BLOCK(TXN, 24),
    COUNTERS__BLOCK(REPL, 16),
    COUNTERS_MAX,

    /* The numbers of counters at the start of the array that are saved and restored. */
    COUNTERS_ROLLED_BACK = COUNTERS_COMMAND_LAST + 1, /* around a script's failed attempt */
    COUNTERS_NOT_REPLAYED = COUNTERS_ENGINE_LAST + 1, /* around the replay of an AOF */
};

/* Joins the value of the macro `block` and a suffix, for counter_ids.def. */
#define COUNTERS__NAME(block, suffix) COUNTERS__JOIN(block, suffix)
#define COUNTERS__JOIN(block, suffix) COUNTERS_##block##suffix
