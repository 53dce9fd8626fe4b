/* list.c: dispatches on a list's encoding and converts between encodings.
 *
 * Conversion is cheap in both directions: a listpack becomes the only node of a quicklist, and a quicklist with one
 * packed node returns its listpack.
 *
 * list-max-listpack-size is an element count (with a cap of 8192 bytes), or -1 to -5 for 4, 8, 16, 32 or 64 KiB. It
 * also limits quicklist nodes. A list converts when Redis's estimate (the listpack plus the new strings, without their
 * overhead) exceeds the limit, and converts back only at half of it, to avoid flapping.
 *
 *   I1  A listpack exceeds the limit in force at its last insert by at most that insert's overhead, so it stays far
 *       below LISTPACK_BYTES_MAX.
 *   I2  A listpack is not preallocated beyond its size class. */
#include "core/value/list.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/value/digest.h"

enum {
    LIST_BYTES_SAFE = 8192, /* size cap when the limit is an element count */
    LIST_SIZE_LEVELS = 5,   /* -1 .. -5 */
};

/* The limits of one listpack, and so of a qlist's nodes. */
static struct qlist_limits limits_of(const struct list_rules *rules) {
    static const size_t levels[LIST_SIZE_LEVELS] = {4096, 8192, 16384, 32768, 65536};
    struct qlist_limits limits = {
        .bytes_max = LIST_BYTES_SAFE,
        .count_max = SIZE_MAX,
        .depth = (size_t)MAX_OF(rules->compress_depth, 0),
    };
    int size = rules->max_listpack_size;
    if (size >= 0)
        limits.count_max = size == 0 ? 1 : (size_t)size;
    else
        limits.bytes_max = levels[size < -LIST_SIZE_LEVELS ? LIST_SIZE_LEVELS - 1 : -1 - size];
    limits.element_max =
        rules->element_max > 0 ? MIN_OF(rules->element_max, limits.bytes_max) : limits.bytes_max;
    return limits;
}

struct list list_new(void) {
    return (struct list){listpack_new(0), LIST_LISTPACK};
}

void list_free(struct list *l) {
    list_value_ops.free(l->object, l->encoding);
    l->object = NULL;
}

size_t list_count(const struct list *l) {
    return l->encoding == LIST_LISTPACK ? listpack_count(l->object) : qlist_count(l->object);
}

static enum qlist_end qlist_end_of(enum list_end end) {
    return end == LIST_HEAD ? QLIST_HEAD : QLIST_TAIL;
}

struct bytes list_peek(const struct list *l, enum list_end end, char scratch[NUM_INT_TEXT_MAX]) {
    if (l->encoding == LIST_QUICKLIST)
        return qlist_peek(l->object, qlist_end_of(end), scratch);
    const unsigned char *at = end == LIST_HEAD ? listpack_first(l->object) : listpack_last(l->object);
    must(at != NULL);
    return listpack_get(at, scratch);
}

void list_iter_init(struct list_iter *it, const struct list *l, size_t index, bool is_backward) {
    if (l->encoding == LIST_LISTPACK)
        qlist_iter_init_listpack(&it->in, l->object, index, is_backward);
    else
        qlist_iter_init(&it->in, l->object, index, is_backward);
}

void list_iter_deinit(struct list_iter *it) {
    qlist_iter_deinit(&it->in);
}

/* ---- conversion ---- */

static void convert_to_qlist(struct list *l, const struct qlist_limits *limits) {
    struct qlist *q = qlist_new(limits);
    qlist_append_listpack(q, l->object);
    *l = (struct list){q, LIST_QUICKLIST};
}

/* Converts to a listpack if the list fits in 1/`parts` of the limit. */
static void try_listpack(struct list *l, const struct list_rules *rules, size_t parts) {
    const unsigned char *lp = qlist_only_listpack(l->object);
    if (lp == NULL)
        return;
    struct qlist_limits limits = limits_of(rules);
    bool is_counted = limits.count_max != SIZE_MAX;
    if (is_counted ? listpack_count(lp) > limits.count_max / parts
                   : listpack_bytes(lp) > limits.bytes_max / parts)
        return;
    *l = (struct list){listpack_shrink(qlist_into_listpack(l->object)), LIST_LISTPACK};
}

void list_grow(struct list *l, const struct list_rules *rules, const struct bytes *values, size_t count) {
    if (l->encoding != LIST_LISTPACK)
        return;
    struct qlist_limits limits = limits_of(rules);
    size_t bytes = listpack_bytes(l->object); /* SIZE_MAX: a value needs a plain node */
    for (size_t i = 0; i < count && bytes <= limits.bytes_max; i++)
        bytes = listpack_is_ambiguous_length(values[i].len) ? SIZE_MAX : bytes + values[i].len;
    if (bytes > limits.bytes_max ||
        (limits.count_max != SIZE_MAX && listpack_count(l->object) + count > limits.count_max))
        convert_to_qlist(l, &limits); /* I1 */
}

void list_shrink(struct list *l, const struct list_rules *rules) {
    if (l->encoding == LIST_QUICKLIST)
        try_listpack(l, rules, 2);
}

void list_compact(struct list *l, const struct list_rules *rules) {
    if (l->encoding == LIST_QUICKLIST)
        try_listpack(l, rules, 1);
    else
        list_grow(l, rules, NULL, 0);
}

/* ---- modifying ---- */

bool list_push(struct list *l, enum list_end end, struct bytes value) {
    if (l->encoding == LIST_QUICKLIST)
        return qlist_push(l->object, qlist_end_of(end), value);
    l->object = end == LIST_HEAD ? listpack_prepend(l->object, value) : listpack_append(l->object, value);
    return true;
}

void list_pop(struct list *l, enum list_end end) {
    if (l->encoding == LIST_QUICKLIST) {
        qlist_pop(l->object, qlist_end_of(end));
        return;
    }
    unsigned char *at = end == LIST_HEAD ? listpack_first(l->object) : listpack_last(l->object);
    must(at != NULL);
    l->object = listpack_remove(l->object, &at, 1);
}

bool list_insert(struct list *l, size_t index, struct bytes value) {
    if (l->encoding == LIST_QUICKLIST)
        return qlist_insert(l->object, index, value);
    unsigned char *at = listpack_at(l->object, (int64_t)index);
    l->object = listpack_insert(l->object, &at, value);
    return true;
}

bool list_replace(struct list *l, size_t index, struct bytes value) {
    if (l->encoding == LIST_QUICKLIST)
        return qlist_replace(l->object, index, value);
    unsigned char *at = listpack_at(l->object, (int64_t)index);
    must(at != NULL);
    l->object = listpack_replace(l->object, &at, value);
    return true;
}

void list_remove(struct list *l, size_t index, size_t count) {
    if (l->encoding == LIST_QUICKLIST)
        qlist_remove(l->object, index, count);
    else
        l->object = listpack_remove_range(l->object, (int64_t)index, count);
}

size_t list_remove_equal(struct list *l, enum list_end end, struct bytes value, size_t limit) {
    if (l->encoding == LIST_QUICKLIST)
        return qlist_remove_equal(l->object, qlist_end_of(end), value, limit);
    unsigned char *lp = l->object;
    unsigned char *at = end == LIST_HEAD ? listpack_first(lp) : listpack_last(lp);
    size_t removed = 0;
    size_t left = SIZE_MAX;
    while (removed < limit && (at = listpack_seek(lp, at, value, end == LIST_HEAD ? 1 : -1, &left)) != NULL) {
        lp = listpack_remove(lp, &at, 1);
        if (end == LIST_TAIL)
            at = at == NULL ? listpack_last(lp) : listpack_prev(lp, at);
        removed++;
    }
    l->object = lp;
    return removed;
}

/* ---- RDB support ---- */

void list_append_listpack(struct list *l, const struct list_rules *rules, unsigned char *lp) {
    if (l->encoding == LIST_LISTPACK) {
        struct qlist_limits limits = limits_of(rules);
        convert_to_qlist(l, &limits);
    }
    qlist_append_listpack(l->object, lp);
}

size_t list_node_count(const struct list *l) {
    return l->encoding == LIST_LISTPACK ? 1 : qlist_nodes(l->object);
}

struct qlist_raw_node list_raw_node(const struct list *l, size_t number) {
    if (l->encoding == LIST_QUICKLIST)
        return qlist_raw_node(l->object, number);
    return (struct qlist_raw_node){.data = bytes_of(l->object, listpack_bytes(l->object))};
}

/* ---- checking ---- */

void list_check(const struct list *l) {
    if (l->encoding == LIST_LISTPACK)
        listpack_check(l->object);
    else
        qlist_check(l->object);
}

/* ---- value_ops ---- */

static void list_op_free(void *object, uint8_t encoding) {
    if (encoding == LIST_LISTPACK)
        listpack_free(object);
    else
        qlist_free(object);
}

static bool list_op_free_step(void *object, uint8_t encoding, struct budget *budget) {
    if (encoding == LIST_QUICKLIST)
        return qlist_free_step(object, budget);
    listpack_free(object);
    return true;
}

static size_t list_op_bytes(const void *object, uint8_t encoding) {
    return encoding == LIST_LISTPACK ? mem_usable(object) : qlist_bytes(object);
}

static size_t list_op_free_effort(const void *object, uint8_t encoding) {
    return encoding == LIST_LISTPACK ? 1 : 1 + qlist_nodes(object);
}

static void *list_op_dup(const void *object, uint8_t encoding) {
    return encoding == LIST_LISTPACK ? (void *)listpack_dup(object) : (void *)qlist_dup(object);
}

static const char *list_op_encoding_name(const void *object, uint8_t encoding) {
    (void)object;
    return encoding == LIST_LISTPACK ? "listpack" : "quicklist";
}

static void list_op_digest(const void *object, uint8_t encoding, struct digest *digest) {
    struct qlist_iter it;
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes value;
    if (encoding == LIST_LISTPACK)
        qlist_iter_init_listpack(&it, object, 0, false);
    else
        qlist_iter_init(&it, object, 0, false);
    while (qlist_iter_next(&it, scratch, &value))
        digest_mix(digest, value);
    qlist_iter_deinit(&it);
}

static void list_op_check(const void *object, uint8_t encoding) {
    union {
        const void *in;
        void *out;
    } pun = {.in = object}; /* casts away const */
    struct list l = {pun.out, encoding};
    list_check(&l);
}

static bool list_op_defrag(void **object, uint8_t encoding, struct value_cursor *cursor,
                           struct mem_defrag *defrag) {
    if (encoding != LIST_LISTPACK && !qlist_defrag(*object, cursor->at, defrag))
        return false;
    *object = mem_defrag(defrag, *object);
    return true;
}

static struct cow **list_op_cow(void *object, uint8_t encoding) {
    return encoding == LIST_QUICKLIST ? qlist_cow(object) : NULL;
}

const struct value_ops list_value_ops = {
    .free = list_op_free,
    .free_step = list_op_free_step,
    .bytes = list_op_bytes,
    .free_effort = list_op_free_effort,
    .defrag = list_op_defrag,
    .dup = list_op_dup,
    .cow = list_op_cow,
    .encoding_name = list_op_encoding_name,
    .digest = list_op_digest,
    .check = list_op_check,
    .is_movable = true,
};
