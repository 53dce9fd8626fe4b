/* rdb_stream.c: the RDB form of streams.
 *
 * The fields are listed in the order in which they are stored. [v: ...] is present from RDB_STREAM_LISTPACKS_v on, and
 * `n x item` is a count followed by that many items. An ID is two lengths; a raw ID is two big-endian 64-bit numbers.
 *
 *   stream    n x node; length; last ID; [2: first ID, greatest deleted ID, entries ever added];
 *             n x group; [4: producers]
 *   node      a string with the raw ID that its entries are relative to; a string with the listpack
 *   group     name; last delivered ID; [2: entries read, or -1 as 64 bits];
 *             n x (raw ID, delivery time, delivery count) for all pending messages;
 *             n x consumer;
 *             [5: n x raw ID for the pending messages that XNACK has released]
 *   consumer  name; time when seen; [3: time when active]; n x raw ID for its pending messages
 *   producers duration in seconds; the most iids (idempotent IDs) that a producer keeps;
 *             n x (name; n x (iid, ID of its entry), oldest first);
 *             iids ever added; duplicates ever detected
 *
 * Nodes and all lists of pending messages are in ascending order.
 *
 * Output for other servers uses the Redis 7.0 encoding unless that would lose released messages or producers.
 * Entries can only be stored in listpacks, so a stream with an ambiguous string has no form for all readers.
 *
 * Loading checks that each pending message has one owner, that the consumers' pending entries lists (PELs) match the
 * group's, and that redundant lengths and IDs agree. Every loaded stream passes stream_check. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/rdb/rdb_dump.h"
#include "core/rdb/rdb_listpack.h"
#include "core/rdb/rdb_types.h"
#include "core/types/stream/stream_group.h"
#include "core/types/stream/stream_idmp.h"
#include "core/types/stream/stream_iter.h"
#include "core/types/stream/stream_node.h"

#include <endian.h>

enum {
    ID_BYTES = 16,
    NODE_BYTES_MIN = 1 + ID_BYTES + 1,
    PENDING_BYTES_MIN = ID_BYTES + 8 + 1,
    CONSUMER_BYTES_MIN = 1 + 8 + 1,
    GROUP_BYTES_MIN = 1 + 2 + 1 + 1,
    IID_BYTES_MIN = 1 + 2,
    PRODUCER_BYTES_MIN = 1 + 1 + IID_BYTES_MIN,
};

static struct stream *stream_of(const struct entry *e) {
    return entry_object(e);
}

/* ---- saving ---- */

/* Position in a stream: node or group (outer), within a group (middle), within a consumer (inner). */
struct rdb_stream_cursor {
    uint8_t stage;
    struct ordset_reader outer;
    struct ordset_reader middle;
    struct ordset_reader inner;
};

static void id_raw(struct stream_id id, unsigned char raw[ID_BYTES]) {
    uint64_t parts[2] = {htobe64(id.ms), htobe64(id.seq)};
    memcpy(raw, parts, sizeof parts);
}

static void write_raw_id(struct rdb_writer *w, struct stream_id id) {
    unsigned char raw[ID_BYTES];
    id_raw(id, raw);
    rdb_writer_raw(w, raw, sizeof raw);
}

static void write_id(struct rdb_writer *w, struct stream_id id) {
    rdb_writer_length(w, id.ms);
    rdb_writer_length(w, id.seq);
}

static bool wants_short_format(enum rdb_target target) {
    return target & (RDB_TARGET_SHORT | RDB_TARGET_REDIS_8_8);
}

static void write_node(struct rdb_writer *w, const struct stream_node *node, const struct rdb_saver *saver) {
    const unsigned char *lp = cow_read(saver->cow, node->lp);
    unsigned char raw[ID_BYTES];
    id_raw(node->first, raw);
    rdb_writer_string(w, bytes_of(raw, sizeof raw));
    if (wants_short_format(saver->target))
        rdb_listpack_write_short(w, lp);
    else
        rdb_writer_string(w, bytes_of(lp, listpack_bytes(lp)));
}

static void write_counts(struct rdb_writer *w, const struct stream *s) {
    rdb_writer_length(w, s->length);
    write_id(w, s->last_id);
    write_id(w, s->first_id);
    write_id(w, s->max_deleted_id);
    rdb_writer_length(w, s->entries_added);
    rdb_writer_length(w, s->groups.count);
}

static void write_group_head(struct rdb_writer *w, const struct stream_group *g) {
    /* `g` may be the snapshot's copy, whose name.ptr points into the original. */
    rdb_writer_string(w, bytes_of(g->name_text, g->name.len));
    write_id(w, g->last_id);
    rdb_writer_length(w, (uint64_t)g->entries_read);
    rdb_writer_length(w, g->pel.count);
}

static void write_pending(struct rdb_writer *w, const struct stream_pending *p) {
    write_raw_id(w, p->id);
    rdb_writer_time(w, p->delivery_ms);
    rdb_writer_length(w, (uint64_t)p->deliveries);
}

static void write_consumer_head(struct rdb_writer *w, const struct stream_consumer *c, enum rdb_type type) {
    rdb_writer_string(w, bytes_of(c->name_text, c->name.len));
    rdb_writer_time(w, c->seen_ms);
    if (type >= RDB_STREAM_LISTPACKS_3)
        rdb_writer_time(w, c->active_ms);
    rdb_writer_length(w, c->pel.count);
}

/* The section of the stream that the saver is writing. */
enum stage {
    STAGE_BEGIN,
    STAGE_NODES,
    STAGE_GROUPS,
    STAGE_PENDING,
    STAGE_CONSUMERS,
    STAGE_OF_CONSUMER,
    STAGE_RELEASED,
    STAGE_END
};

static const struct stream_group *current_group(const struct rdb_stream_cursor *at) {
    return cow_read(at->outer.cow, stream_group_at(ordset_reader_item(&at->outer)));
}

static void begin_groups(struct rdb_stream_cursor *at, const struct stream *s, struct rdb_writer *w) {
    write_counts(w, s);
    ordset_reader_begin(&at->outer, &s->groups, at->outer.cow);
    at->stage = STAGE_GROUPS;
}

static void write_producers(const struct entry *e, enum rdb_type type, struct rdb_writer *w) {
    static const struct stream_idmp none = {.duration_s = STREAM_IDMP_DURATION_S,
                                            .max_size = STREAM_IDMP_MAX_SIZE};
    if (type < RDB_STREAM_LISTPACKS_4)
        return;
    const struct stream_idmp *idmp = stream_of(e)->idmp;
    struct ordset_iter place;
    bool is_empty = idmp == NULL;
    if (is_empty)
        idmp = &none;
    rdb_writer_length(w, (uint64_t)idmp->duration_s);
    rdb_writer_length(w, idmp->max_size);
    rdb_writer_length(w, idmp->producers.count);
    void *item = is_empty ? NULL : ordset_seek_first(&idmp->producers, &place);
    for (; item != NULL; item = ordset_next(&place)) {
        const struct stream_producer *p = stream_producer_at(item);
        rdb_writer_string(w, p->name);
        rdb_writer_length(w, p->iids.count);
        LINK_FOR_EACH (const struct stream_iid, iid, &p->oldest, link) {
            rdb_writer_string(w, iid->name);
            write_id(w, iid->id);
        }
    }
    rdb_writer_length(w, idmp->iids_added);
    rdb_writer_length(w, idmp->duplicates);
}

static void begin_group(struct rdb_stream_cursor *at, struct rdb_writer *w) {
    if (ordset_reader_item(&at->outer) == NULL) {
        at->stage = STAGE_END;
        return;
    }
    const struct stream_group *g = current_group(at);
    write_group_head(w, g);
    ordset_reader_begin(&at->middle, &g->pel, at->outer.cow);
    at->stage = STAGE_PENDING;
}

static void put_pending(struct rdb_stream_cursor *at, struct rdb_writer *w) {
    const struct stream_group *g = current_group(at);
    const struct stream_pending *p = ordset_reader_item(&at->middle);
    if (p != NULL) {
        write_pending(w, p);
        ordset_reader_next(&at->middle);
        return;
    }
    rdb_writer_length(w, g->consumers.count);
    ordset_reader_begin(&at->middle, &g->consumers, at->outer.cow);
    at->stage = STAGE_CONSUMERS;
}

/* Starts the list of released messages, after the group's last consumer. */
static void begin_released(struct rdb_stream_cursor *at, struct rdb_saver *saver, struct rdb_writer *w) {
    const struct stream_group *g = current_group(at);
    if (saver->type == RDB_STREAM_LISTPACKS_5)
        rdb_writer_length(w, g->released_count);
    if (g->released_count > 0) /* otherwise at->middle stays at its end, so the stage writes nothing */
        ordset_reader_begin(&at->middle, &g->pel, saver->cow);
    at->stage = STAGE_RELEASED;
}

static void put_released(struct rdb_stream_cursor *at, struct rdb_writer *w) {
    const struct stream_pending *p = ordset_reader_item(&at->middle);
    if (p == NULL) {
        ordset_reader_next(&at->outer);
        at->stage = STAGE_GROUPS;
        return;
    }
    if (p->consumer == NULL)
        write_raw_id(w, p->id);
    ordset_reader_next(&at->middle);
}

static void begin_consumer(struct rdb_stream_cursor *at, struct rdb_saver *saver, struct rdb_writer *w) {
    if (ordset_reader_item(&at->middle) == NULL) {
        begin_released(at, saver, w);
        return;
    }
    const struct stream_consumer *c =
        cow_read(saver->cow, stream_consumer_at(ordset_reader_item(&at->middle)));
    write_consumer_head(w, c, saver->type);
    ordset_reader_begin(&at->inner, &c->pel, at->outer.cow);
    at->stage = STAGE_OF_CONSUMER;
}

static void put_of_consumer(struct rdb_stream_cursor *at, struct rdb_writer *w) {
    if (ordset_reader_item(&at->inner) == NULL) {
        ordset_reader_next(&at->middle);
        at->stage = STAGE_CONSUMERS;
        return;
    }
    write_raw_id(w, *(const struct stream_id *)ordset_reader_item(&at->inner));
    ordset_reader_next(&at->inner);
}

/* Writes the next node, pending message or header, and advances the cursor. */
static void advance(struct rdb_saver *saver, struct rdb_writer *w) {
    struct rdb_stream_cursor *at = RDB_SAVER_CURSOR(saver, struct rdb_stream_cursor);
    const struct stream *s = stream_of(saver->entry);
    switch ((enum stage)at->stage) {
    case STAGE_BEGIN:
        rdb_writer_length(w, s->log.count);
        ordset_reader_begin(&at->outer, &s->log, saver->cow);
        at->stage = STAGE_NODES;
        return;
    case STAGE_NODES:
        if (ordset_reader_item(&at->outer) == NULL) {
            begin_groups(at, s, w);
            return;
        }
        write_node(w, ordset_reader_item(&at->outer), saver);
        ordset_reader_next(&at->outer);
        return;
    case STAGE_GROUPS: begin_group(at, w); return;
    case STAGE_PENDING: put_pending(at, w); return;
    case STAGE_CONSUMERS: begin_consumer(at, saver, w); return;
    case STAGE_OF_CONSUMER: put_of_consumer(at, w); return;
    case STAGE_RELEASED: put_released(at, w); return;
    case STAGE_END: return;
    }
}

static bool stream_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct rdb_stream_cursor *at = RDB_SAVER_CURSOR(saver, struct rdb_stream_cursor);
    size_t before = w->out->len;
    /* Count the pieces too: looking for released messages may write nothing. */
    for (size_t pieces = 0; at->stage != STAGE_END && w->out->len - before + pieces < bytes_max; pieces++)
        advance(saver, w);
    return at->stage == STAGE_END;
}

/* True if a pending entry has no consumer (XNACK). */
static bool has_released(const struct stream *s) {
    struct ordset_iter place;
    void *item = ordset_seek_first(&s->groups, &place);
    while (item != NULL && stream_group_at(item)->released_count == 0)
        item = ordset_next(&place);
    return item != NULL;
}

/* The oldest lossless encoding. Portable output drops consumer active times rather than use a newer one. */
static enum rdb_type stream_type_of(const struct entry *e, enum rdb_target target) {
    const struct stream *s = stream_of(e);
    bool is_short = wants_short_format(target) && stream_may_be_ambiguous(s);
    if (has_released(s) || (is_short && (s->idmp != NULL || (target & RDB_TARGET_REDIS_8_8))))
        return RDB_STREAM_LISTPACKS_5;
    if (s->idmp != NULL || target == RDB_TARGET_BASALT)
        return RDB_STREAM_LISTPACKS_4;
    return is_short ? RDB_STREAM_LISTPACKS_3 : RDB_STREAM_LISTPACKS_2;
}

/* ---- saving as commands ---- */

static bool stream_is_ambiguous(const struct entry *e) {
    return stream_may_be_ambiguous(stream_of(e));
}

/* False if the stream has an entry that only a hand-made payload can create. */
static bool can_add_again(const struct stream *s) {
    struct stream_iter it;
    stream_iter_init(&it, s, STREAM_ID_MIN, STREAM_ID_MAX, false);
    while (stream_iter_next(&it))
        if (it.pair_count == 0 || stream_id_is_zero(it.id))
            return false;
    return true;
}

/* Puts a RESTORE of the stream as if all its entries had been trimmed. That keeps its groups and producers. */
static void put_trimmed_copy(const struct entry *e, const struct rdb_command_sink *sink) {
    struct stream *empty = stream_new();
    struct stream view = *stream_of(e);
    view.log = empty->log;
    view.length = 0;
    view.first_id = view.max_deleted_id = STREAM_ID_MIN;
    struct entry *copy = entry_new_object(entry_key(e), VALUE_STREAM, STREAM_ENCODING, &view);
    struct buf dump = {0};
    rdb_dump(copy, RDB_TARGET_REPLICA, true, &dump);
    entry_set_object(copy, STREAM_ENCODING, empty); /* the view owns nothing */
    entry_free(copy);
    struct bytes argv[] = {BYTES_LIT("RESTORE"), entry_key(e), BYTES_LIT("0"), buf_bytes(&dump),
                           BYTES_LIT("REPLACE")};
    sink->put(sink->ctx, COUNT_OF(argv), argv);
    buf_deinit(&dump);
}

static void put_xadd_of(struct stream_iter *it, struct bytes key, const struct rdb_command_sink *sink) {
    char id[STREAM_ID_TEXT_MAX];
    size_t argc = 3 + 2 * it->pair_count;
    struct bytes *argv = mem_alloc(argc * sizeof *argv);
    char (*numbers)[NUM_INT_TEXT_MAX] = mem_alloc(argc * sizeof *numbers);
    argv[0] = BYTES_LIT("XADD");
    argv[1] = key;
    argv[2] = bytes_of(id, stream_id_text(it->id, id));
    for (size_t i = 3; i < argc; i++) {
        if (i % 2 == 1)
            stream_iter_pair(it, &argv[i], &argv[i + 1]);
        if (argv[i].len <= NUM_INT_TEXT_MAX) /* the next pair overwrites the text of a number */
            argv[i].ptr = memcpy(numbers[i], argv[i].ptr, argv[i].len);
    }
    sink->put(sink->ctx, (int)argc, argv);
    mem_free(numbers);
    mem_free(argv);
}

static bool stream_put_commands(const struct entry *e, const struct rdb_command_sink *sink) {
    const struct stream *s = stream_of(e);
    if (s->length > sink->count_max || !can_add_again(s))
        return false;
    put_trimmed_copy(e, sink);
    sink->put(sink->ctx, 3, (struct bytes[]){BYTES_LIT("XSETID"), entry_key(e), BYTES_LIT("0-0")});
    struct stream_iter it;
    stream_iter_init(&it, s, STREAM_ID_MIN, STREAM_ID_MAX, false);
    while (stream_iter_next(&it))
        put_xadd_of(&it, entry_key(e), sink);
    char last[STREAM_ID_TEXT_MAX], added[NUM_INT_TEXT_MAX], deleted[STREAM_ID_TEXT_MAX];
    struct bytes argv[] = {BYTES_LIT("XSETID"),
                           entry_key(e),
                           bytes_of(last, stream_id_text(s->last_id, last)),
                           BYTES_LIT("ENTRIESADDED"),
                           bytes_of(added, num_from_uint(added, s->entries_added)),
                           BYTES_LIT("MAXDELETEDID"),
                           bytes_of(deleted, stream_id_text(s->max_deleted_id, deleted))};
    sink->put(sink->ctx, COUNT_OF(argv), argv);
    return true;
}

/* ---- loading ---- */

static struct stream_id id_from_raw(const unsigned char *raw) {
    uint64_t parts[2];
    memcpy(parts, raw, sizeof parts);
    return (struct stream_id){be64toh(parts[0]), be64toh(parts[1])};
}

static struct stream_id read_raw_id(struct rdb_reader *r) {
    const unsigned char *raw = rdb_reader_raw(r, ID_BYTES);
    return raw == NULL ? STREAM_ID_MIN : id_from_raw(raw);
}

static struct stream_id read_id(struct rdb_reader *r) {
    uint64_t ms = rdb_reader_length(r);
    return (struct stream_id){ms, rdb_reader_length(r)};
}

/* Reads a unix time of at least `least` that is safe for clock arithmetic. */
static int64_t read_time(struct rdb_reader *r, int64_t least) {
    int64_t ms = rdb_reader_time(r);
    if (ms < least)
        rdb_reader_fail(r);
    return rdb_reader_has_failed(r) ? 0 : ms;
}

/* Reads a length that fits int64_t. */
static int64_t read_number(struct rdb_reader *r) {
    uint64_t n = rdb_reader_length(r);
    if (n > INT64_MAX)
        rdb_reader_fail(r);
    return rdb_reader_has_failed(r) ? 0 : (int64_t)n;
}

/* Limits a loaded entries_added, entries_read or delivery count. Other servers and Basalt 0.1.0 can increment these
 * beyond STREAM_COUNTER_MAX. */
static uint64_t saturate(uint64_t counter) {
    return MIN_OF(counter, STREAM_COUNTER_MAX);
}

/* Reads and appends a node. Its IDs must follow *last, the last live ID so far, which it updates.
 *
 * Tombstones may be out of order: XSETID can lower the last ID below them, and Basalt 0.1.0 then left them in place.
 * A node that has only tombstones is left out. Redis 7.0 and Valkey can keep one. */
static void load_node(struct rdb_reader *r, struct stream *s, struct stream_id *last) {
    struct rdb_string id;
    struct stream_node_summary node;
    rdb_reader_string(r, &id);
    unsigned char *lp = rdb_listpack_read(r);
    struct stream_id first =
        id.bytes.len == ID_BYTES ? id_from_raw((const unsigned char *)id.bytes.ptr) : STREAM_ID_MIN;
    bool is_behind = s->log.count == 0 || stream_id_compare(first, *last) > 0;
    if (rdb_reader_has_failed(r) || id.bytes.len != ID_BYTES || !is_behind ||
        !stream_node_is_valid(lp, first, &node)) {
        rdb_reader_fail(r);
    } else if (node.live != 0) {
        struct stream_id before = first;
        (void)stream_id_decrement(&before);
        stream_drop_tombstones_after(s, before);
        stream_put_node(s, first, node.is_ordered ? lp : stream_node_compact(lp), node.live);
        *last = node.last_live;
        if (node.is_ordered)
            lp = NULL; /* the stream has taken it */
    }
    rdb_string_deinit(&id);
    listpack_free(lp);
}

static void load_counts(struct rdb_reader *r, struct stream *s, enum rdb_type type, struct stream_id last) {
    uint64_t length = rdb_reader_length(r);
    s->last_id = read_id(r);
    s->entries_added = s->length;
    if (type != RDB_STREAM_LISTPACKS) {
        (void)read_id(r); /* the first ID is recomputed */
        s->max_deleted_id = read_id(r);
        s->entries_added = saturate(rdb_reader_length(r));
    }
    if (length != s->length || s->entries_added < s->length || stream_id_compare(s->last_id, last) < 0 ||
        stream_id_compare(s->max_deleted_id, s->last_id) > 0) {
        rdb_reader_fail(r);
        return;
    }
    stream_drop_tombstones_after(s, s->last_id);
    stream_update_first_id(s);
}

struct pending {
    struct stream_id id;
    int64_t delivery_ms;
    int64_t deliveries;
    bool is_taken; /* assigned to a consumer, or released */
};

/* A group's pending messages, by ID. */
struct pending_list {
    struct pending *items;
    uint64_t count;
};

/* Reads an ID and claims its pending entry. Fails the reader and returns NULL if it is missing or already
 * claimed. */
static const struct pending *take_pending(struct rdb_reader *r, const struct pending_list *list) {
    struct stream_id id = read_raw_id(r);
    uint64_t from = 0, to = list->count;
    while (from < to) {
        uint64_t middle = from + (to - from) / 2;
        if (stream_id_compare(list->items[middle].id, id) < 0)
            from = middle + 1;
        else
            to = middle;
    }
    struct pending *p = &list->items[from];
    if (rdb_reader_has_failed(r) || from == list->count || stream_id_compare(p->id, id) != 0 || p->is_taken) {
        rdb_reader_fail(r);
        return NULL;
    }
    p->is_taken = true;
    return p;
}

/* Reads a consumer and assigns its entries of `pending`. */
static void load_consumer(struct rdb_reader *r, struct stream *s, struct stream_group *g, enum rdb_type type,
                          const struct pending_list *pending) {
    struct rdb_string name;
    rdb_reader_string(r, &name);
    int64_t seen_ms = read_time(r, 0);
    bool has_active = type >= RDB_STREAM_LISTPACKS_3;
    int64_t active_ms = has_active ? read_time(r, STREAM_NEVER_ACTIVE) : seen_ms;
    uint64_t count = rdb_reader_count(r, ID_BYTES);
    bool is_new = !rdb_reader_has_failed(r) && stream_find_consumer(g, name.bytes) == NULL;
    struct stream_consumer *c = is_new ? stream_add_consumer(s, g, name.bytes, seen_ms) : NULL;
    rdb_string_deinit(&name);
    if (c == NULL) {
        rdb_reader_fail(r);
        return;
    }
    c->active_ms = active_ms;
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(r); i++) {
        const struct pending *p = take_pending(r, pending);
        if (p != NULL)
            stream_set_pending(g, p->id, c, p->delivery_ms, p->deliveries);
    }
}

/* Reads the group's PEL. The array grows as the input arrives, because the count is untrusted, but never beyond that
 * count. The caller frees the result, also on failure. */
static struct pending_list load_pending(struct rdb_reader *r) {
    uint64_t count = rdb_reader_count(r, PENDING_BYTES_MIN), cap = 1;
    struct pending_list list = {.items = mem_alloc(sizeof *list.items)};
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(r); i = ++list.count) {
        if (i == cap) {
            cap = MIN_OF(2 * cap, count);
            list.items = mem_realloc(list.items, (size_t)cap * sizeof *list.items);
        }
        struct stream_id id = read_raw_id(r);
        int64_t delivery_ms = read_time(r, 0);
        list.items[i] = (struct pending){id, delivery_ms, (int64_t)saturate(rdb_reader_length(r)), false};
        if (i > 0 && stream_id_compare(list.items[i - 1].id, id) >= 0)
            rdb_reader_fail(r);
    }
    return list;
}

/* Reads a group's entries_read. The value -1 (unknown) is stored as the largest length. */
static int64_t read_entries_read(struct rdb_reader *r) {
    uint64_t n = rdb_reader_length(r);
    return n == UINT64_MAX ? STREAM_ENTRIES_READ_UNKNOWN : (int64_t)saturate(n);
}

static void load_group(struct rdb_reader *r, struct stream *s, enum rdb_type type) {
    struct rdb_string name;
    rdb_reader_string(r, &name);
    struct stream_id last_id = read_id(r);
    int64_t entries_read =
        type == RDB_STREAM_LISTPACKS ? stream_count_until(s, last_id) : read_entries_read(r);
    bool is_new = !rdb_reader_has_failed(r) && stream_find_group(s, name.bytes) == NULL;
    struct stream_group *g = is_new ? stream_add_group(s, name.bytes, last_id, entries_read) : NULL;
    rdb_string_deinit(&name);
    if (g == NULL) {
        rdb_reader_fail(r);
        return;
    }
    struct pending_list pending = load_pending(r);
    uint64_t consumers = rdb_reader_count(r, CONSUMER_BYTES_MIN);
    for (uint64_t i = 0; i < consumers && !rdb_reader_has_failed(r); i++)
        load_consumer(r, s, g, type, &pending);
    uint64_t released = type >= RDB_STREAM_LISTPACKS_5 ? rdb_reader_count(r, ID_BYTES) : 0;
    for (uint64_t i = 0; i < released && !rdb_reader_has_failed(r); i++) {
        const struct pending *p = take_pending(r, &pending);
        if (p != NULL)
            stream_set_pending(g, p->id, NULL, STREAM_RELEASED_MS, p->deliveries);
    }
    for (uint64_t i = 0; i < pending.count && !rdb_reader_has_failed(r); i++)
        if (!pending.items[i].is_taken)
            rdb_reader_fail(r);
    mem_free(pending.items);
}

static void load_producer(struct rdb_reader *r, struct stream *s) {
    struct rdb_string producer;
    rdb_reader_string(r, &producer);
    uint64_t count = rdb_reader_count(r, IID_BYTES_MIN);
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(r); i++) {
        struct rdb_string name;
        rdb_reader_string(r, &name);
        struct stream_id id = read_id(r);
        if (!rdb_reader_has_failed(r))
            stream_idmp_put(s, producer.bytes, name.bytes, id, 0); /* time 0 expires nothing */
        rdb_string_deinit(&name);
    }
    rdb_string_deinit(&producer);
}

/* Allocates IDMP state only for a stream that had a producer or has non-default settings. */
static void load_producers(struct rdb_reader *r, struct stream *s) {
    int64_t duration_s = read_number(r);
    uint64_t max_size = rdb_reader_length(r);
    uint64_t producers = rdb_reader_count(r, PRODUCER_BYTES_MIN);
    if (duration_s < 1 || duration_s > STREAM_IDMP_DURATION_S_MAX || max_size < 1 ||
        max_size > STREAM_IDMP_MAX_SIZE_MAX)
        rdb_reader_fail(r);
    if (rdb_reader_has_failed(r))
        return;
    if (producers > 0 || duration_s != STREAM_IDMP_DURATION_S || max_size != STREAM_IDMP_MAX_SIZE)
        stream_idmp_configure(s, duration_s, max_size);
    for (uint64_t i = 0; i < producers && !rdb_reader_has_failed(r); i++)
        load_producer(r, s);
    uint64_t iids_added = rdb_reader_length(r);
    uint64_t duplicates = rdb_reader_length(r);
    if (s->idmp == NULL && iids_added == 0 && duplicates == 0)
        return;
    if (s->idmp == NULL)
        stream_idmp_configure(s, duration_s, max_size);
    s->idmp->iids_added = iids_added;
    s->idmp->duplicates = duplicates;
}

static struct entry *stream_load(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                                 enum rdb_loaded *result_out) {
    struct stream *s = stream_new();
    struct stream_id last = STREAM_ID_MIN;
    uint64_t nodes = rdb_reader_count(r, NODE_BYTES_MIN);
    (void)result_out;
    for (uint64_t i = 0; i < nodes && !rdb_reader_has_failed(r); i++)
        load_node(r, s, &last);
    load_counts(r, s, type, last);
    uint64_t groups = rdb_reader_count(r, GROUP_BYTES_MIN);
    for (uint64_t i = 0; i < groups && !rdb_reader_has_failed(r); i++)
        load_group(r, s, type);
    if (type >= RDB_STREAM_LISTPACKS_4 && !rdb_reader_has_failed(r))
        load_producers(r, s);
    if (rdb_reader_has_failed(r)) {
        stream_free(s);
        return NULL;
    }
    return entry_set_expire(entry_new_object(how->key, VALUE_STREAM, stream_idmp_encoding(s), s),
                            how->expire_ms);
}

static const struct rdb_form forms[] = {
    {RDB_STREAM_LISTPACKS, 9, "(ss)lll(sll(888l)(s8(88)))", "Stream listpack"},
    {RDB_STREAM_LISTPACKS_2, 10, "(ss)llllllll(slll(888l)(s8(88)))", "Stream listpack"},
    {RDB_STREAM_LISTPACKS_3, 11, "(ss)llllllll(slll(888l)(s88(88)))", "Stream listpack"},
    {RDB_STREAM_LISTPACKS_4, 13, "(ss)llllllll(slll(888l)(s88(88)))ll(s(sll))ll", "Stream listpack"},
    {RDB_STREAM_LISTPACKS_5, 14, "(ss)llllllll(slll(888l)(s88(88))(88))ll(s(sll))ll", "Stream listpack"},
    {0},
};

const struct rdb_type_ops rdb_stream_ops = {
    .forms = forms,
    .type_of = stream_type_of,
    .save_step = stream_save_step,
    .save_tail = write_producers,
    .is_ambiguous = stream_is_ambiguous,
    .put_commands = stream_put_commands,
    .load = stream_load,
};
