/* repl_relay.c: the write commands, options and payloads that are newer than Redis 7.0.
 *
 * repl-feature-level refuses only the clients' writes that these rules find, and never BLESS CLEAR or SPERSIST. COPY
 * and SMOVE still take existing marks and member TTLs to other keys. What a node gets from its files, its primary or an
 * atomic slot migration is not checked. MIGRATE to a node with that setting drops the mark of BLESS, and fails for a
 * set with TTLs.
 *
 * A write of Redis 8.12 is refused while an older replica is online, because one command would otherwise remove that
 * replica in the middle of an upgrade.
 *
 * A primary cannot know whether a disconnected replica will return, so the operator can pin the level with
 * repl-feature-level.
 *
 * Under `auto`, the writes of Redis 8.12, including a RESTORE of such a value, are refused while an older replica is
 * online or in a full sync, or an older server imports slots. Once the data has failed such a full sync, further
 * attempts refuse no writes, so that an operator can clean the data meanwhile. */
#include "cluster/replication/repl_relay.h"

#include "core/base/num.h"
#include "core/command/command_id.h"
#include "core/rdb/rdb_dump.h"

/* Sets of excluded levels. */
enum {
    VALKEY = 1 << REPL_LEVEL_VALKEY_9,
    NEEDS_7_4 = (1 << REPL_LEVEL_REDIS_7_4) - 1,
    NEEDS_HSETEX = VALKEY - 1,
    NEEDS_8_2 = (1 << REPL_LEVEL_REDIS_8_2) - 1,
    NEEDS_8_8 = (1 << REPL_LEVEL_REDIS_8) - 1,
    NEEDS_8_10 = (1 << REPL_LEVEL_REDIS_8_12) - 1,
    NEEDS_BASALT = (1 << REPL_LEVEL_BASALT) - 1, /* also for Valkey 9.2, which has the level of 9.0 */
};

enum { DUMP_FOOTER_BYTES = 10 };

static unsigned check_words(const struct bytes *args, int count) {
    static const struct {
        const char *word;
        unsigned excluded;
    } words[] = {
        {"ifeq", NEEDS_8_8 & ~VALKEY},
        {"ifne", NEEDS_8_8},
        {"ifdeq", NEEDS_8_8},
        {"ifdne", NEEDS_8_8},
        {"idmp", NEEDS_8_8},
        {"idmpauto", NEEDS_8_8},
        {"keepref", NEEDS_8_2},
        {"delref", NEEDS_8_2},
        {"acked", NEEDS_8_2},
        {"diff", NEEDS_8_2},
        {"diff1", NEEDS_8_2},
        {"andor", NEEDS_8_2},
        {"one", NEEDS_8_2},
    };
    unsigned excluded = 0;
    for (int i = 0; i < count; i++)
        for (size_t w = 0; w < COUNT_OF(words); w++)
            excluded |= bytes_is_word(args[i], words[w].word) ? words[w].excluded : 0;
    return excluded;
}

/* The options end at the entry's ID, which a primary sends as ms-seq. The threshold of MINID looks the same. */
static unsigned check_xadd(int argc, const struct bytes *argv) {
    int end = 2;
    while (end < argc && (memchr(argv[end].ptr, '-', argv[end].len) == NULL ||
                          bytes_is_word(argv[end - 1], "minid") || bytes_is_word(argv[end - 1], "=")))
        end++;
    return check_words(argv + 2, end - 2);
}

static unsigned check_aggregate(int argc, const struct bytes *argv) {
    for (int i = 4; i + 1 < argc; i++)
        if (bytes_is_word(argv[i], "aggregate") && bytes_is_word(argv[i + 1], "count"))
            return NEEDS_8_8;
    return 0;
}

static unsigned check_geo(int argc, const struct bytes *argv) {
    for (int i = 3; i < argc; i += bytes_is_word(argv[i], "frommember") ? 2 : 1)
        if (bytes_is_word(argv[i], "bypolygon"))
            return NEEDS_BASALT & ~VALKEY;
    return 0;
}

/* Only Redis 8.8 is known to accept options after FIELDS count field ... */
static unsigned check_fields(int argc, const struct bytes *argv, int args_per_field, unsigned excluded) {
    int64_t count;
    for (int i = 2; i + 1 < argc; i++)
        if (bytes_is_word(argv[i], "fields") && num_parse_range(argv[i + 1], 0, argc - 1, &count))
            return i + 2 + count * args_per_field == argc ? excluded : NEEDS_8_8;
    return NEEDS_8_8;
}

static unsigned check_payload(struct bytes dump) {
    unsigned version =
        dump.len < DUMP_FOOTER_BYTES ? 0 : (unsigned char)dump.ptr[dump.len - DUMP_FOOTER_BYTES];
    if (version >= RDB_VERSION_VALKEY)
        return version == RDB_VERSION_VALKEY ? NEEDS_BASALT & ~VALKEY : NEEDS_BASALT;
    if (version >= RDB_VERSION_8_10)
        return repl_level_excluded_by(REPL_LEVEL_REDIS_8_12);
    if (version > RDB_VERSION_SHARED)
        return version > RDB_VERSION_FIELD_TTL ? NEEDS_8_8 : NEEDS_7_4 | VALKEY;
    return version > RDB_VERSION_COMMON ? 1 << REPL_LEVEL_REDIS_7 : 0;
}

static unsigned check_since(const struct command *command) {
    if (strcmp(command->since, "8.12.0") == 0)
        return repl_level_excluded_by(REPL_LEVEL_REDIS_8_12);
    return strcmp(command->since, "7.1") > 0 ? NEEDS_8_8 : 0;
}

static bool has_decrement(int argc, const struct bytes *argv) {
    for (int i = 3; i < argc; i += 2)
        if (bytes_starts_with(argv[i], BYTES_LIT("-")))
            return true;
    return false;
}

static bool has_cell_size(int argc, [[maybe_unused]] const struct bytes *argv) {
    return argc > 4;
}

/* ... VECTOR HNSW count name value ... */
static bool has_vector_compression(int argc, const struct bytes *argv) {
    uint64_t left = 0;
    for (int i = 4; i < argc; i++) {
        if (left == 0) {
            if (!bytes_is_word(argv[i - 2], "vector") || !bytes_is_word(argv[i - 1], "hnsw") ||
                !num_parse_uint(argv[i], &left))
                left = 0;
        } else if (bytes_is_word(argv[i], "compression") || bytes_is_word(argv[i], "training_threshold")) {
            return true;
        } else {
            left--;
        }
    }
    return false;
}

static bool has_8_12_value([[maybe_unused]] int argc, const struct bytes *argv) {
    return rdb_dump_needs_8_12(argv[3]);
}

/* The older commands to which Redis 8.12 has added something. */
static bool (*const checks_for_8_12[COMMAND_COUNT])(int argc, const struct bytes *argv) = {
    [COMMAND_CMS_INCRBY] = has_decrement,      [COMMAND_CMS_INITBYDIM] = has_cell_size,
    [COMMAND_CMS_INITBYPROB] = has_cell_size,  [COMMAND_RESTORE] = has_8_12_value,
    [COMMAND_RESTORE_ASKING] = has_8_12_value,
};

bool repl_relay_may_need_8_12(const struct command *command) {
    return command->repl_level == REPL_LEVEL_REDIS_8_12 || checks_for_8_12[command->id] != NULL;
}

bool repl_relay_needs_8_12(const struct command *command, int argc, const struct bytes *argv) {
    return command->repl_level == REPL_LEVEL_REDIS_8_12 ||
           (checks_for_8_12[command->id] != NULL && command_arity_ok(command, argc) &&
            checks_for_8_12[command->id](argc, argv));
}

bool repl_relay_removes_8_12(const struct command *command) {
    return command->id == COMMAND_BLESS_CLEAR || command->id == COMMAND_SPERSIST;
}

bool repl_relay_is_store(const struct command *command) {
    return command->id == COMMAND_BITOP || command->id == COMMAND_ZUNIONSTORE ||
           command->id == COMMAND_ZINTERSTORE;
}

unsigned repl_relay_excluded_levels(const struct command *command, int argc, const struct bytes *argv) {
    switch ((int)command->id) {
    case COMMAND_SET:
        return argc == 5 && bytes_is_word(argv[3], "pxat") ? 0 : check_words(argv + 3, argc - 3);
    case COMMAND_BITOP: return check_words(argv + 1, 1);
    case COMMAND_XTRIM: return check_words(argv + 2, argc - 2);
    case COMMAND_XADD: return check_xadd(argc, argv);
    case COMMAND_ZUNIONSTORE:
    case COMMAND_ZINTERSTORE: return check_aggregate(argc, argv);
    case COMMAND_RESTORE:
    case COMMAND_RESTORE_ASKING: return check_payload(argv[3]);
    case COMMAND_FUNCTION_RESTORE: return check_payload(argv[2]);
    case COMMAND_HSETEX: return check_fields(argc, argv, 2, NEEDS_HSETEX);
    case COMMAND_HPEXPIREAT:
    case COMMAND_HPERSIST: return check_fields(argc, argv, 1, NEEDS_7_4);
    case COMMAND_HGETDEL: return check_fields(argc, argv, 1, NEEDS_HSETEX);
    case COMMAND_GEOSEARCHSTORE: return check_geo(argc, argv);
    case COMMAND_XDELEX:
    case COMMAND_XACKDEL: return NEEDS_8_2;
    case COMMAND_MSETEX: return NEEDS_8_8 & ~VALKEY;
    case COMMAND_DELIFEQ: return NEEDS_BASALT & ~VALKEY;
    case COMMAND_MOVE: return argc == 3 ? 0 : NEEDS_BASALT; /* REPLACE */
    case COMMAND_FT_CREATE:
    case COMMAND_FT_ALTER: /* Basalt's own effects leave these options out */
        return has_vector_compression(argc, argv) ? repl_level_excluded_by(REPL_LEVEL_REDIS_8_12) : 0;
    case COMMAND_LMOVEM: return NEEDS_8_10;
    default:
        return repl_relay_needs_8_12(command, argc, argv) ? repl_level_excluded_by(REPL_LEVEL_REDIS_8_12)
                                                          : check_since(command);
    }
}
