/* Fuzz target: definitions, documents, queries and expressions of search.
 *
 * An input is the RDB record of definitions, or lines of arguments that are separated by tabs. The first line has those
 * of FT.CREATE. The others begin with a letter:
 *
 *   H key field value ...   sets a hash            S index query ...   FT.SEARCH
 *   J key text              sets JSON, or deletes  A index query ...   FT.AGGREGATE
 *   D statistics rows       sets the damage        T index field       FT.TAGVALS
 *                                                  Y index ...         FT.HYBRID
 *                                                  P index ...         FT.PROFILE
 *
 * A schema survives a copy and an RDB record unchanged. Indexes keep their invariants. A command gives valid replies:
 * the same on one shard in long steps as on two shards or two nodes in short ones, unless it is approximate or random.
 * If the messages between the nodes are damaged, a command gives an error or any valid reply. So does
 * FT.PROFILE, whose figures depend on the shards. The arguments of every command also go to FT.EXPLAIN. */
#include "core/base/keyhash.h"
#include "core/rdb/rdb_module.h"
#include "core/resp/resp_read.h"
#include "core/search/results/search_part.h"
#include "core/search/schema/search_describe.h"
#include "core/search/schema/search_rdb.h"
#include "core/types/json/json.h"
#include "core/value/hash.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    SEED = 1,
    LINES_MAX = 32,
    ARGS_MAX = 128,
    KEY_COUNT = 8,
    LONG_STEP = 1000000,
    WORK_MAX = 20 * LONG_STEP
};

/* Changes to the two kinds of messages between nodes, as the argument `edits` of apply_damage. */
struct damage {
    struct bytes statistics, rows;
};

struct world {
    struct damage damage;
    struct search_index *indexes[3]; /* of all keys, the even ones, and the odd ones */
    struct entry *entries[KEY_COUNT];
    bool is_approximate;
};

/* The last part takes the rest. */
static int split(struct bytes text, char separator, struct bytes *parts, int count_max) {
    int count = 0;
    for (const char *end; count + 1 < count_max && (end = memchr(text.ptr, separator, text.len)) != NULL;
         count++) {
        parts[count] = bytes_of(text.ptr, (size_t)(end - text.ptr));
        text = bytes_of(end + 1, text.len - parts[count].len - 1);
    }
    parts[count] = text;
    return count + 1;
}

/* ---- definitions ---- */

/* `original` is NULL if the record is untrusted. */
static void on_refused(void *original, [[maybe_unused]] struct bytes name, struct bytes why) {
    must(original == NULL);
    must(why.len != 0);
}

static bool read_record(struct bytes record, struct search_rdb_visitor visitor) {
    struct rdb_reader r;
    rdb_reader_init(&r, record);
    rdb_reader_byte(&r);
    search_rdb_read(&r, rdb_module_version(rdb_reader_length(&r)), visitor);
    return !rdb_reader_has_failed(&r);
}

static void check_equal(void *original, const struct search_rdb_index *index) {
    struct arena arena = {0};
    int count, other_count;
    const struct bytes *ours = search_describe_arguments(original, &arena, &count);
    const struct bytes *others = search_describe_arguments(index->schema, &arena, &other_count);
    must(count == other_count);
    for (int i = 0; i < count; i++)
        must(bytes_equal(ours[i], others[i]));
    arena_deinit(&arena);
}

static void check_definition([[maybe_unused]] void *ctx, const struct search_rdb_index *index) {
    struct search_schema *copy = search_schema_copy(index->schema);
    check_equal(copy, index);
    struct buf record = {0};
    struct rdb_writer w;
    rdb_writer_init(&w, &record, false);
    search_rdb_write(&w, index, 1);
    must(read_record(buf_bytes(&record), (struct search_rdb_visitor){check_equal, on_refused, copy}));
    buf_deinit(&record);
    search_schema_free(copy);
}

/* ---- documents ---- */

static struct entry *new_hash(struct bytes key, const struct bytes *pairs, int count) {
    const struct hash_limits limits = {.fields_max = 16, .string_bytes_max = 64, .seed = SEED};
    struct entry *entry = count >= 2 ? hash_new_entry(key) : NULL;
    for (int i = 0; i + 1 < count; i += 2) {
        enum hash_result result = hash_put(entry, &limits, pairs[i], pairs[i + 1], HASH_NO_EXPIRE);
        (void)result;
    }
    return entry;
}

static struct entry *new_json(struct bytes key, struct bytes text) {
    struct json_build build;
    json_build_init(&build, SEED, 0);
    bool is_valid = json_parse(text, json_build_add, &build, NULL) == JSON_PARSED;
    struct entry *entry = is_valid ? json_new(key, json_build_take(&build)) : NULL;
    json_build_deinit(&build);
    return entry;
}

static struct search_document find_document(void *ctx, struct bytes key) {
    const struct world *world = ctx;
    return (struct search_document){.entry = world->entries[key.ptr[0] - '0']};
}

static void set_document(struct world *world, const struct bytes *argv, int argc) {
    unsigned nth = argv[1].len != 0 ? (uint8_t)argv[1].ptr[0] % KEY_COUNT : 0;
    struct bytes key = bytes_of(&"01234567"[nth], 1);
    if (world->entries[nth] != NULL)
        entry_free(world->entries[nth]);
    world->entries[nth] =
        bytes_is_word(argv[0], "H") ? new_hash(key, argv + 2, argc - 2) : new_json(key, argv[2]);
    search_index_update(world->indexes[0], key, keyhash_hash(key, SEED), find_document(world, key),
                        BUDGET_UNLIMITED);
    search_index_update(world->indexes[1 + nth % 2], key, keyhash_hash(key, SEED + 1 + nth % 2),
                        find_document(world, key), BUDGET_UNLIMITED);
    search_index_link_step(world->indexes[0], BUDGET_FIXED(LONG_STEP));
}

/* ---- commands ---- */

struct run {
    struct search_index **indexes;
    int shard_count;
    int64_t step_work, spent_work;
    struct buf why, replies;
    bool has_nodes; /* the second shard is on another node */
    struct damage damage;
};

/* Each pair of bytes moves a position forwards, and replaces or appends a byte there. A last single byte cuts as many
 * off the end. */
static void apply_damage(struct buf *message, struct bytes edits) {
    for (size_t i = 0, at = 0; i + 1 < edits.len; i += 2) {
        at += (uint8_t)edits.ptr[i];
        if (at < message->len)
            message->ptr[at] = edits.ptr[i + 1];
        else
            buf_put_char(message, edits.ptr[i + 1]);
    }
    if (edits.len % 2 != 0)
        message->len -= MIN_OF(message->len, (size_t)(uint8_t)edits.ptr[edits.len - 1]);
}

/* Takes statistics, and gives them as the other shard receives them. Refused ones stay as they are. */
static struct search_statistics *send_statistics(const struct run *run,
                                                 struct search_statistics *statistics) {
    if (!run->has_nodes)
        return statistics;
    struct buf message = {0};
    while (!search_statistics_export_step(statistics, &message))
        continue;
    apply_damage(&message, run->damage.statistics);
    struct search_statistics *received = search_statistics_import(buf_bytes(&message));
    must(received != NULL || run->damage.statistics.len != 0);
    buf_deinit(&message);
    if (received == NULL)
        return statistics;
    search_statistics_free(statistics);
    return received;
}

/* Takes `other`, and adds it to `rows`. */
static void send_rows(struct run *run, struct search_rows *rows, struct search_rows *other) {
    if (!run->has_nodes) {
        search_rows_add(rows, other);
        return;
    }
    struct buf message = {0};
    while (search_rows_export_step(other, &message, BUDGET_FIXED(run->step_work), &run->why) == SEARCH_PAUSED)
        continue;
    search_rows_free(other);
    apply_damage(&message, run->damage.rows);
    search_rows_add_exported(rows, &message);
}

/* Steps the part, or else merges the rows. Gives up like a timeout. */
static enum search_progress advance(struct run *run, struct search_part *part, struct search_rows *rows) {
    enum search_progress progress = SEARCH_PAUSED;
    while (progress == SEARCH_PAUSED) {
        if (run->spent_work > WORK_MAX)
            return SEARCH_FAILED;
        struct budget budget = budget_fixed(run->step_work);
        progress = part != NULL ? search_part_step(part, &budget, &run->why)
                                : search_rows_merge_step(rows, &budget, &run->why);
        run->spent_work += budget_spent(&budget);
    }
    must(progress != SEARCH_FAILED || run->why.len != 0);
    return progress;
}

/* NULL if a shard fails. */
static struct search_rows *run_parts(struct run *run, struct search_part_options options) {
    struct search_part *parts[2] = {0};
    enum search_progress progress[2] = {SEARCH_DONE, SEARCH_DONE};
    options.is_alone = run->shard_count == 1;
    for (int i = 0; i < run->shard_count; i++) {
        options.index = run->indexes[i];
        parts[i] = search_part_new(&options, &run->why);
        must(parts[i] != NULL || run->why.len != 0);
        progress[i] = parts[i] != NULL ? advance(run, parts[i], NULL) : SEARCH_FAILED;
    }
    struct search_statistics *sum = NULL;
    if (progress[0] == SEARCH_NEEDS_STATISTICS && progress[1] == SEARCH_NEEDS_STATISTICS) {
        sum = search_match_statistics(search_part_match(parts[0]));
        search_statistics_merge(sum,
                                send_statistics(run, search_match_statistics(search_part_match(parts[1]))));
        sum = send_statistics(run, sum);
        for (int i = 0; i < 2; i++) {
            search_match_use_statistics(search_part_match(parts[i]), sum);
            progress[i] = advance(run, parts[i], NULL);
        }
    }
    struct search_rows *rows = NULL;
    if (progress[0] == SEARCH_DONE && progress[1] == SEARCH_DONE) {
        rows = search_part_take_rows(parts[0]);
        if (parts[1] != NULL)
            send_rows(run, rows, search_part_take_rows(parts[1]));
    }
    for (int i = 0; i < 2 && parts[i] != NULL; i++)
        search_part_free(parts[i]);
    if (sum != NULL)
        search_statistics_free(sum);
    return rows;
}

static bool run_command(struct run *run, const struct search_part_options *options) {
    struct search_rows *rows = run_parts(run, *options);
    if (rows == NULL)
        return false;
    bool is_done = advance(run, NULL, rows) == SEARCH_DONE;
    struct search_cursor_options cursor = search_rows_cursor_options(rows);
    for (bool has_more = is_done; has_more; has_more = search_rows_has_more(rows)) {
        size_t start = run->replies.len;
        struct resp_out out;
        resp_out_init(&out, &run->replies, (uint8_t)(2 + options->argc % 2));
        while (!search_rows_reply_step(rows, cursor.is_wanted ? cursor.count : UINT64_MAX, &out,
                                       BUDGET_FIXED(run->step_work)))
            continue;
        struct bytes reply = bytes_of(run->replies.ptr + start, run->replies.len - start);
        must(resp_reply_skip(reply) == reply.len);
    }
    search_rows_free(rows);
    return is_done;
}

static int64_t read_stopped_clock([[maybe_unused]] const void *ctx) {
    return 0;
}

static void check_explanation(struct search_part_options options, struct search_index *index) {
    struct buf text = {0}, why = {0};
    options.index = index;
    bool is_valid = search_part_explain(&options, &text, &why);
    must(is_valid ? text.ptr[text.len - 1] == '\n' : why.len != 0);
    buf_deinit(&text);
    buf_deinit(&why);
}

static void check_command(struct world *world, enum search_command command, const struct bytes *argv,
                          int argc) {
    struct search_part_options options = {
        .command = command,
        .argv = argv,
        .argc = argc,
        .find = find_document,
        .ctx = world,
        .limits = {.search_rows_max = 1000,
                   .aggregate_rows_max = 1000,
                   .bytes_max = 4 << 20,
                   .default_dialect = 2},
        .clock.now_ns = read_stopped_clock,
        .random_seed = SEED,
    };
    struct run runs[] = {
        {.indexes = world->indexes, .shard_count = 1, .step_work = LONG_STEP},
        {.indexes = world->indexes + 1, .shard_count = 2, .step_work = 1},
        {.indexes = world->indexes + 1,
         .shard_count = 2,
         .step_work = 1,
         .has_nodes = true,
         .damage = world->damage},
    };
    check_explanation(options, world->indexes[0]);
    bool may_differ = world->is_approximate || command == SEARCH_COMMAND_PROFILE;
    for (int i = 0; i < argc; i++)
        may_differ |= bytes_is_word(argv[i], "RANDOM_SAMPLE");
    bool is_valid = run_command(&runs[0], &options);
    for (struct run *run = runs + 1; is_valid && run < runs + COUNT_OF(runs); run++) {
        bool is_damaged = run->damage.statistics.len + run->damage.rows.len != 0;
        if (run_command(run, &options) && !may_differ && !is_damaged)
            must(bytes_equal(buf_bytes(&runs[0].replies), buf_bytes(&run->replies)));
        must(is_damaged || run->why.len == 0 ||
             memmem(run->why.ptr, run->why.len, "Another node", 12) == NULL);
    }
    for (size_t i = 0; i < COUNT_OF(runs); i++) {
        buf_deinit(&runs[i].why);
        buf_deinit(&runs[i].replies);
    }
}

static void run_line(struct world *world, struct bytes line) {
    struct bytes argv[ARGS_MAX];
    int argc = split(line, '\t', argv, ARGS_MAX);
    if (argc < 3)
        return;
    if (bytes_is_word(argv[0], "S"))
        check_command(world, SEARCH_COMMAND_SEARCH, argv, argc);
    else if (bytes_is_word(argv[0], "A"))
        check_command(world, SEARCH_COMMAND_AGGREGATE, argv, argc);
    else if (bytes_is_word(argv[0], "T"))
        check_command(world, SEARCH_COMMAND_TAGVALS, argv, 3);
    else if (bytes_is_word(argv[0], "D"))
        world->damage = (struct damage){argv[1], argv[2]};
    else if (bytes_is_word(argv[0], "Y"))
        check_command(world, SEARCH_COMMAND_HYBRID, argv, argc);
    else if (bytes_is_word(argv[0], "P"))
        check_command(world, SEARCH_COMMAND_PROFILE, argv, argc);
    else
        set_document(world, argv, argc);
}

static void run_lines(const struct search_schema *schema, const struct bytes *lines, int count) {
    struct world world = {0};
    for (unsigned i = 0; i < schema->field_count; i++)
        world.is_approximate |= schema->fields[i].vector.is_hnsw;
    for (size_t i = 0; i < COUNT_OF(world.indexes); i++)
        world.indexes[i] = search_index_new(schema, SEED + i);
    for (int i = 0; i < count; i++)
        run_line(&world, lines[i]);
    for (size_t i = 0; i < COUNT_OF(world.indexes); i++) {
        search_index_check(world.indexes[i]);
        while (!search_index_free_step(world.indexes[i], BUDGET_FIXED(LONG_STEP)))
            continue;
    }
    for (int i = 0; i < KEY_COUNT; i++)
        if (world.entries[i] != NULL)
            entry_free(world.entries[i]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    if (size == 0 || data[0] == RDB_OP_MODULE_AUX) {
        read_record(bytes_of(data, size), (struct search_rdb_visitor){check_definition, on_refused, NULL});
        return 0;
    }
    struct bytes lines[LINES_MAX], argv[ARGS_MAX];
    int line_count = split(bytes_of(data, size), '\n', lines, LINES_MAX);
    struct buf why = {0};
    struct search_schema *schema = search_schema_new(argv, split(lines[0], '\t', argv, ARGS_MAX), &why);
    must((schema == NULL) == (why.len != 0));
    if (schema != NULL) {
        check_definition(NULL, &(struct search_rdb_index){.schema = schema});
        run_lines(schema, lines + 1, line_count - 1);
    }
    search_schema_free(schema);
    buf_deinit(&why);
    return 0;
}
