/* cmd_zset_move.c: ZMOVE, BZMOVE and ZMOVEMEMBER. Source: the documentation of Redis 8.12.
 *
 * Members move one at a time, so even a large move needs no second copy of the set. They are propagated in batches, as
 * a ZREM of the source and a ZADD of the destination. Every replica knows those, and each names only one key.
 *
 * The reply lists the moved members with their scores.
 *
 * A move is atomic, on any shards. ZMOVE takes the member with the lowest score (MIN), the one with the highest
 * (MAX), or all of a range (BYSCORE). With COUNT, it takes up to that many. BZMOVE waits up to its timeout for a
 * member, and ZMOVEMEMBER moves the named ones. */
#include "core/exec/effect_batch.h"
#include "core/handlers/opts.h"
#include "core/handlers/zset/cmd_zset.h"

enum { ZMOVE_BATCH = 128, ZMOVE_BATCH_BYTES = 64 << 10, ZMOVE_MEMBER_WORK = 500 };

struct zmove {
    struct exec *x;
    struct key_view source, destination;
    struct zset from, to; /* to.object is NULL while the destination does not exist */
    struct zset_limits limits;
    size_t reply_mark; /* valid if `moved` is not 0 */
    size_t moved;
    bool is_destination_changed;
    bool is_out_of_memory;     /* a long name could not be allocated, so the move ends before that member */
    struct effect_batch batch; /* the score and the name of each member that is not propagated yet */
    size_t batch_changes;      /* those of them that the destination did not have with this score */
};

/* Opens both keys. Unless the result is CMD_ZSET_OPEN, nothing can move, and zmove_end must not be called. */
static enum cmd_zset_found zmove_begin(struct exec *x, struct zmove *m) {
    *m = (struct zmove){.x = x, .limits = cmd_zset_limits(x)};
    enum cmd_zset_found result = cmd_zset_open_write(x, x->argv[1], &m->source, &m->from);
    if (result != CMD_ZSET_OPEN)
        return result;
    if (bytes_equal(x->argv[1], x->argv[2]))
        return CMD_ZSET_NONE;
    result = cmd_zset_open_write(x, x->argv[2], &m->destination, &m->to);
    return result == CMD_ZSET_WRONGTYPE ? result : CMD_ZSET_OPEN;
}

/* Stores both sets in their entries again, and propagates the batch. */
static void zmove_flush(struct zmove *m) {
    size_t count = m->batch.count / 2;
    zset_put_back(m->source.entry, &m->from);
    if (m->destination.entry != NULL)
        zset_put_back(m->destination.entry, &m->to);
    if (count == 0)
        return;
    struct bytes *zadd = effect_batch_argv(&m->batch, "ZADD", m->destination.key);
    struct bytes *zrem = mem_alloc((2 + count) * sizeof *zrem);
    for (size_t i = 0; i < count; i++)
        zrem[2 + i] = zadd[3 + 2 * i];
    zrem[0] = BYTES_LIT("ZREM");
    zrem[1] = m->source.key;
    effect_put(&m->source, 2 + (int)count, zrem);
    *effect_dirty_counter(&m->source) += count - 1;
    if (m->batch_changes != 0) {
        effect_put(&m->destination, 2 + 2 * (int)count, zadd);
        *effect_dirty_counter(&m->destination) += m->batch_changes - 1;
        m->is_destination_changed = true;
    }
    mem_free(zadd);
    mem_free(zrem);
    effect_batch_clear(&m->batch);
    m->batch_changes = 0;
    exec_spend_unstoppable(m->x, (int64_t)count * ZMOVE_MEMBER_WORK);
}

/* Adds a member to the destination, the reply and the batch, if `condition` allows that: OPT_NX, OPT_XX or 0. If the
 * result is true, the caller must remove the member from the source. */
static bool zmove_add(struct zmove *m, struct bytes name, double score, uint32_t condition) {
    size_t usual = m->batch.text.len < ZMOVE_BATCH_BYTES ? ZMOVE_BATCH : 1;
    if (m->batch.count / 2 >= effect_batch_min(usual, m->source.key.len + m->destination.key.len))
        zmove_flush(m);
    if (m->to.object == NULL)
        m->to = zset_new(&m->limits, 1, name.len);
    struct zset_pos pos = zset_lookup(&m->to, name);
    if (condition == (pos.is_found ? OPT_NX : OPT_XX))
        return false;
    bool is_change = !pos.is_found || pos.score != score;
    m->is_out_of_memory = is_change && !zset_set(&m->to, &m->limits, &pos, name, score);
    if (m->is_out_of_memory)
        return false;
    char text[NUM_DOUBLE_SHORT_MAX];
    effect_batch_add(&m->batch, bytes_of(text, num_from_double(text, score)));
    effect_batch_add(&m->batch, name);
    m->batch_changes += is_change;
    if (m->moved++ == 0)
        m->reply_mark = resp_defer(m->x->out);
    resp_array(m->x->out, 2);
    resp_bulk(m->x->out, name);
    resp_double(m->x->out, score);
    return true;
}

/* Closes both keys, publishes `event` for the source, and completes the reply. */
static void zmove_end(struct zmove *m, const char *event) {
    zmove_flush(m);
    buf_deinit(&m->batch.text);
    bool is_deleted = cmd_zset_close(&m->source, &m->from);
    if (m->moved != 0)
        exec_event(&m->source, EVENT_ZSET, event);
    if (is_deleted)
        exec_event(&m->source, EVENT_GENERIC, "del");
    if (m->destination.entry != NULL)
        cmd_zset_close(&m->destination, &m->to);
    else if (m->moved != 0)
        key_put(&m->destination, zset_entry(m->destination.key, &m->to));
    else if (m->to.object != NULL)
        zset_free(&m->to);
    if (m->is_destination_changed)
        exec_event(&m->destination, EVENT_ZSET, "zadd");
    if (m->moved != 0)
        resp_defer_array(m->x->out, m->reply_mark, m->moved);
    else if (m->is_out_of_memory)
        cmd_reply_no_memory(m->x);
    else
        resp_null_array(m->x->out);
}

/* ---- ZMOVE, BZMOVE ---- */

struct zmove_selection {
    struct cmd_zset_range range;
    bool is_max; /* takes the highest members of the range, and not the lowest */
    int64_t count;
    const char *event;
};

/* Parses MIN or MAX in argv[3]. Returns false after replying with an error. */
static bool zmove_read_end(struct exec *x, struct zmove_selection *selection_out) {
    bool is_max = bytes_is_word(x->argv[3], "max");
    *selection_out = (struct zmove_selection){.range = {.by = CMD_ZSET_BY_RANK, .last = -1},
                                              .is_max = is_max,
                                              .count = 1,
                                              .event = is_max ? "zpopmax" : "zpopmin"};
    return cmd_require(x, is_max || bytes_is_word(x->argv[3], "min"), REPLY_ERR_SYNTAX);
}

/* Parses an optional COUNT, which must be all of argv[at..]. Returns false after replying with an error. */
static bool zmove_read_count(struct exec *x, int at, int64_t *count) {
    return at == x->argc ||
           (cmd_require(x, at + 2 == x->argc && bytes_is_word(x->argv[at], "count"), REPLY_ERR_SYNTAX) &&
            cmd_require(x, num_parse_int(x->argv[at + 1], count) && *count > 0, REPLY_ERR_COUNT_POSITIVE));
}

/* Performs the move and replies. Returns false, without a reply, if the source is missing or is the destination. */
static bool zmove_try(struct exec *x, const struct zmove_selection *selection) {
    struct zmove m;
    enum cmd_zset_found result = zmove_begin(x, &m);
    if (result != CMD_ZSET_OPEN)
        return result == CMD_ZSET_WRONGTYPE;
    size_t first, length = cmd_zset_range_ranks(&m.from, &selection->range, false, &first);
    while (m.moved < MIN_OF(length, (size_t)selection->count) && !m.is_out_of_memory) {
        size_t rank = selection->is_max ? first + length - 1 - m.moved : first;
        struct zset_iter it;
        zset_iter_begin(&it, &m.from, rank, selection->is_max);
        must(zset_iter_next(&it));
        if (zmove_add(&m, it.name, it.score, 0))
            zset_remove_range(&m.from, rank, 1);
    }
    zmove_end(&m, selection->event);
    return true;
}

/* ZMOVE source destination MIN | MAX | BYSCORE min max [COUNT count] */
void cmd_zmove(struct exec *x) {
    struct zmove_selection selection = {.count = INT64_MAX, .event = "zrem"};
    bool is_by_score = x->argc >= 6 && bytes_is_word(x->argv[3], "byscore");
    bool ok = is_by_score ? cmd_zset_arg_range(x, CMD_ZSET_BY_SCORE, 4, 5, &selection.range)
                          : zmove_read_end(x, &selection);
    if (ok && zmove_read_count(x, is_by_score ? 6 : 4, &selection.count) && !zmove_try(x, &selection))
        resp_null_array(x->out);
}

/* BZMOVE source destination MIN | MAX timeout [COUNT count] */
void cmd_bzmove(struct exec *x) {
    struct zmove_selection selection;
    int64_t timeout_ms;
    if (!zmove_read_end(x, &selection) || !cmd_arg_timeout_seconds(x, 4, &timeout_ms) ||
        !zmove_read_count(x, 5, &selection.count) || zmove_try(x, &selection))
        return;
    if (bytes_equal(x->argv[1], x->argv[2]))
        resp_null_array(x->out);
    else
        exec_block(x, &(struct exec_block){
                          .first_key = 1, .key_count = 1, .timeout_ms = timeout_ms, .is_null_array = true});
}

/* ---- ZMOVEMEMBER ---- */

struct zmove_members {
    const struct bytes *names;
    int64_t count;
    uint32_t condition;
};

/* Returns the text of an error reply, or BYTES_NONE. The condition may precede or follow the members. */
static struct bytes zmove_read_members(const struct exec *x, struct zmove_members *members) {
    for (int i = 3; i < x->argc; i++) {
        uint32_t option = bytes_is_word(x->argv[i], "nx")   ? OPT_NX
                          : bytes_is_word(x->argv[i], "xx") ? OPT_XX
                                                            : 0;
        if (option & ~members->condition) {
            members->condition |= option;
            continue;
        }
        if (members->names != NULL || !bytes_is_word(x->argv[i], "members") || ++i == x->argc)
            return reply_err_text(REPLY_ERR_SYNTAX);
        if (!num_parse_int(x->argv[i], &members->count) || members->count < 1)
            return BYTES_LIT("ERR Number of members must be a positive integer");
        if (members->count >= x->argc - i)
            return BYTES_LIT("ERR The `num-members` parameter must match the number of arguments");
        members->names = &x->argv[i + 1];
        i += (int)members->count;
    }
    return members->condition == (OPT_NX | OPT_XX) ? reply_err_text(REPLY_ERR_ZADD_NX_XX) : BYTES_NONE;
}

/* ZMOVEMEMBER source destination [NX | XX] MEMBERS count member ... */
void cmd_zmovemember(struct exec *x) {
    struct zmove_members members = {0};
    struct zmove m;
    struct bytes error = zmove_read_members(x, &members);
    if (error.ptr != NULL) {
        resp_error(x->out, error);
        return;
    }
    enum cmd_zset_found result = zmove_begin(x, &m);
    if (result == CMD_ZSET_NONE)
        resp_null_array(x->out);
    if (result != CMD_ZSET_OPEN)
        return;
    for (int64_t i = 0; i < members.count && !m.is_out_of_memory; i++) {
        struct zset_pos pos = zset_lookup(&m.from, members.names[i]);
        if (pos.is_found && zmove_add(&m, members.names[i], pos.score, members.condition))
            zset_remove(&m.from, &pos);
    }
    zmove_end(&m, "zrem");
}
