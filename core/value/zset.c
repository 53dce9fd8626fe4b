/* zset.c: dispatches on a sorted set's encoding and implements the listpack encoding.
 *
 * I1  A listpack holds (name, score) pairs with unique names, ordered by score, then name.
 * I2  An integral score up to 2^62 in magnitude is stored as an integer, any other as num_from_double formats it. So -0
 *     is stored as 0, as in Redis, except by zset_keep_negative_zero.
 *
 * A listpack is searched linearly. With 128 members that takes a few hundred nanoseconds and saves two thirds of the
 * memory. */
#include "core/value/zset.h"

#include "core/base/mem.h"
#include "core/value/digest.h"

#include <math.h>
#include <stdlib.h>

#define SCORE_INT_MAX 4611686018427387904.0 /* 2^62 */

enum { BISECTED_PAIRS = 16 };

static unsigned char *listpack_in(const struct zset *z) {
    dcheck(z->encoding == ZSET_LISTPACK);
    return z->object;
}

static struct zset_index *zset_index_in(const struct zset *z) {
    dcheck(z->encoding == ZSET_INDEX);
    return z->object;
}

/* ---- scores in a listpack (I2) ---- */

static double score_at(const unsigned char *at) {
    int64_t integer;
    double score;
    char scratch[NUM_INT_TEXT_MAX];
    if (LIKELY(listpack_get_int(at, &integer)))
        return (double)integer;
    must(num_parse_double(listpack_get(at, scratch), &score));
    return score;
}

static bool is_stored_as_int(double score) {
    return fabs(score) <= SCORE_INT_MAX && score == (double)(int64_t)score;
}

/* Inserts a score before *at. */
static unsigned char *insert_score(unsigned char *lp, unsigned char **at, double score) {
    if (is_stored_as_int(score))
        return listpack_insert_int(lp, at, (int64_t)score);
    char text[NUM_DOUBLE_SHORT_MAX];
    return listpack_insert(lp, at, bytes_of(text, num_from_double(text, score)));
}

/* ---- creating ---- */

static bool is_small(const struct zset_limits *limits, size_t count, size_t name_bytes) {
    return count <= limits->entries_max && name_bytes <= limits->value_max;
}

struct zset zset_new(const struct zset_limits *limits, size_t count, size_t name_bytes) {
    if (is_small(limits, count, name_bytes))
        return (struct zset){listpack_new(0), ZSET_LISTPACK};
    return (struct zset){zset_index_new(limits->seed), ZSET_INDEX};
}

static void zset_op_free(void *object, uint8_t encoding) {
    if (encoding == ZSET_LISTPACK)
        listpack_free(object);
    else
        zset_index_free(object);
}

void zset_free(struct zset *z) {
    zset_op_free(z->object, (uint8_t)z->encoding);
    z->object = NULL;
}

struct entry *zset_entry(struct bytes key, const struct zset *z) {
    return entry_new_object(key, VALUE_ZSET, (uint8_t)z->encoding, z->object);
}

struct zset zset_of(const struct entry *e) {
    dcheck(entry_type(e) == VALUE_ZSET);
    return (struct zset){entry_object(e), (enum zset_encoding)entry_object_encoding(e)};
}

void zset_put_back(struct entry *e, const struct zset *z) {
    entry_set_object(e, (uint8_t)z->encoding, z->object);
}

static void convert_to_index(struct zset *z, const struct zset_limits *limits) {
    struct zset_index *r = zset_index_new(limits->seed);
    struct zset_iter w;
    zset_dict_reserve(&r->index, zset_count(z));
    zset_iter_begin(&w, z, 0, false);
    while (zset_iter_next(&w))
        zset_index_must_add(r, w.name, w.score);
    zset_free(z);
    *z = (struct zset){r, ZSET_INDEX};
}

void zset_reserve(struct zset *z, const struct zset_limits *limits, size_t count) {
    if (z->encoding == ZSET_LISTPACK && count > limits->entries_max)
        convert_to_index(z, limits);
}

void zset_expect(const struct zset *z, size_t count) {
    if (z->encoding == ZSET_INDEX)
        zset_dict_reserve(&zset_index_in(z)->index, count);
}

void zset_compact(struct zset *z, const struct zset_limits *limits) {
    if (z->encoding == ZSET_LISTPACK || zset_count(z) > limits->entries_max)
        return;
    struct zset_iter w;
    size_t bytes = 0;
    zset_iter_begin(&w, z, 0, false);
    while (zset_iter_next(&w)) {
        if (w.name.len > limits->value_max)
            return;
        bytes += w.name.len + NUM_DOUBLE_SHORT_MAX;
    }
    unsigned char *lp = listpack_new(0);
    if (!listpack_fits(lp, bytes, 2 * zset_count(z))) {
        listpack_free(lp);
        return;
    }
    zset_iter_begin(&w, z, 0, false);
    while (zset_iter_next(&w)) {
        unsigned char *end = NULL;
        lp = listpack_append(lp, w.name);
        lp = insert_score(lp, &end, w.score);
    }
    zset_free(z);
    *z = (struct zset){lp, ZSET_LISTPACK};
}

/* ---- reading ---- */

static size_t zset_op_count(const void *object, uint8_t encoding) {
    return encoding == ZSET_LISTPACK ? listpack_count(object) / 2 : zset_index_count(object);
}

size_t zset_count(const struct zset *z) {
    return zset_op_count(z->object, (uint8_t)z->encoding);
}

struct zset_pos zset_lookup_with(const struct zset *z, struct bytes name, struct listpack_finder *finder) {
    struct zset_pos pos = {.is_found = false};
    if (z->encoding == ZSET_INDEX) {
        pos.element = zset_index_find(zset_index_in(z), name);
        pos.is_found = pos.element != NULL;
        pos.score = pos.is_found ? pos.element->score : 0;
        return pos;
    }
    const unsigned char *lp = listpack_in(z);
    pos.at = listpack_finder_find(finder, lp, name, 1);
    pos.is_found = pos.at != NULL;
    pos.score = pos.is_found ? score_at(listpack_next(lp, pos.at)) : 0;
    return pos;
}

static bool pair_is_before(const unsigned char *at, double score, const struct rank_probe *probe) {
    char scratch[NUM_INT_TEXT_MAX];
    bool is_equal_before = probe->side == RANK_AFTER_MEMBER || probe->side == RANK_AFTER_NAME;
    if (probe->side == RANK_BEFORE_SCORE)
        return score < probe->score;
    if (probe->side == RANK_AFTER_SCORE)
        return score <= probe->score;
    if (probe->side < RANK_BEFORE_NAME && score != probe->score)
        return score < probe->score;
    int order = bytes_compare(listpack_get(at, scratch), probe->name);
    return order < 0 || (order == 0 && is_equal_before);
}

/* Returns the first pair that is not before the probe, or NULL if there is none, and outputs its rank.
 *
 * Parsing a score costs far more than stepping over it. This function therefore collects the addresses of a group of
 * pairs, and then does a binary search in the group. Names are in order only if the scores are equal, so a probe for a
 * name tries each pair, as Redis does. */
static unsigned char *find_pair(const unsigned char *lp, const struct rank_probe *probe, size_t *rank_out) {
    unsigned char *pairs[BISECTED_PAIRS];
    unsigned char *next = listpack_first(lp);
    bool is_by_name = probe->side >= RANK_BEFORE_NAME;
    for (*rank_out = 0; next != NULL;) {
        size_t count = 0;
        for (; next != NULL && count < BISECTED_PAIRS; next = listpack_next(lp, listpack_next(lp, next)))
            pairs[count++] = next;
        size_t low = 0;
        size_t high = count;
        for (size_t i = is_by_name ? 0 : count - 1; low < high; i = is_by_name ? low : (low + high) / 2) {
            if (pair_is_before(pairs[i], is_by_name ? 0 : score_at(listpack_next(lp, pairs[i])), probe))
                low = i + 1;
            else
                high = i;
        }
        *rank_out += low;
        if (low < count)
            return pairs[low];
    }
    return NULL;
}

size_t zset_find(const struct zset *z, const struct rank_probe *probe) {
    size_t rank;
    if (z->encoding == ZSET_INDEX)
        return rank_tree_find(&zset_index_in(z)->tree, probe);
    find_pair(listpack_in(z), probe, &rank);
    return rank;
}

bool zset_rank(const struct zset *z, struct bytes name, size_t *rank_out, double *score_out) {
    *rank_out = 0;
    *score_out = 0;
    if (z->encoding == ZSET_INDEX) {
        const struct zset_member *e = zset_index_find(zset_index_in(z), name);
        if (e == NULL)
            return false;
        *score_out = e->score;
        *rank_out = rank_tree_rank(&zset_index_in(z)->tree, e);
        return true;
    }
    const unsigned char *lp = listpack_in(z);
    size_t left = SIZE_MAX;
    const unsigned char *at = listpack_seek(lp, listpack_first(lp), name, 2, &left);
    if (at == NULL)
        return false;
    *rank_out = SIZE_MAX - left - 1;
    *score_out = score_at(listpack_next(lp, at));
    return true;
}

void zset_iter_begin(struct zset_iter *w, const struct zset *z, size_t rank, bool is_backward) {
    w->z = z;
    w->is_backward = is_backward;
    w->at = w->score_at = NULL;
    w->cursor = (struct rank_cursor){NULL, 0};
    if (rank >= zset_count(z))
        return;
    if (z->encoding == ZSET_INDEX)
        w->cursor = rank_tree_at(&zset_index_in(z)->tree, rank);
    else
        w->at = listpack_at(listpack_in(z), 2 * (int64_t)rank);
    rank_cursor_prefetch(&w->cursor, is_backward);
}

bool zset_iter_next_name(struct zset_iter *w) {
    if (w->z->encoding == ZSET_INDEX) {
        const struct zset_member *e = rank_cursor_get(&w->cursor);
        if (e == NULL)
            return false;
        w->name = zset_member_name(e);
        w->score = e->score;
        if (w->is_backward)
            rank_cursor_prev(&w->cursor);
        else
            rank_cursor_next(&w->cursor);
        return true;
    }
    if (w->at == NULL)
        return false;
    const unsigned char *lp = listpack_in(w->z);
    const unsigned char *score = listpack_next(lp, w->at);
    w->name = listpack_get(w->at, w->scratch);
    w->score_at = score;
    if (!w->is_backward) {
        w->at = listpack_next(lp, score);
    } else {
        const unsigned char *before = listpack_prev(lp, w->at);
        w->at = before == NULL ? NULL : listpack_prev(lp, before);
    }
    return true;
}

bool zset_iter_next(struct zset_iter *w) {
    if (!zset_iter_next_name(w))
        return false;
    if (w->score_at != NULL)
        w->score = score_at(w->score_at);
    return true;
}

struct bytes zset_iter_score_text(const struct zset_iter *w, char text[NUM_DOUBLE_SHORT_MAX]) {
    if (w->score_at != NULL)
        return listpack_get(w->score_at, text); /* I2 */
    return bytes_of(text, num_from_double(text, w->score));
}

static void scan_visit(void *ctx, struct zset_member *e) {
    const struct zset_visitor *visitor = ctx;
    visitor->visit(visitor->ctx, zset_member_name(e), (struct zset_scanned_score){.number = e->score});
}

uint64_t zset_scan(const struct zset *z, uint64_t cursor, size_t count, struct zset_visitor visitor) {
    if (z->encoding == ZSET_INDEX)
        return zset_dict_scan(&zset_index_in(z)->index, cursor, count,
                              (struct zset_dict_visitor){scan_visit, &visitor});
    struct zset_iter w;
    zset_iter_begin(&w, z, 0, false);
    char text[NUM_DOUBLE_SHORT_MAX];
    while (zset_iter_next_name(&w))
        visitor.visit(visitor.ctx, w.name,
                      (struct zset_scanned_score){.text = zset_iter_score_text(&w, text)});
    return 0;
}

/* ---- modifying ---- */

/* Inserts a pair in sorted order (I1). */
static void insert_pair(struct zset *z, struct bytes name, double score) {
    unsigned char *lp = listpack_in(z);
    struct rank_probe probe = {.side = RANK_BEFORE_MEMBER, .score = score, .name = name};
    size_t rank;
    unsigned char *at = find_pair(lp, &probe, &rank);
    bool is_last = at == NULL;
    lp = listpack_insert(lp, &at, name);
    at = is_last ? NULL : listpack_next(lp, at);
    z->object = insert_score(lp, &at, score);
}

void zset_keep_negative_zero(struct zset *z, struct bytes name) {
    if (z->encoding != ZSET_LISTPACK)
        return;
    struct rank_probe probe = {.side = RANK_BEFORE_MEMBER, .score = 0, .name = name};
    size_t rank;
    unsigned char *lp = listpack_in(z);
    unsigned char *at = listpack_next(lp, find_pair(lp, &probe, &rank));
    z->object = listpack_replace(lp, &at, BYTES_LIT("-0"));
}

bool zset_set(struct zset *z, const struct zset_limits *limits, const struct zset_pos *pos, struct bytes name,
              double score) {
    must(!isnan(score));
    if (z->encoding == ZSET_LISTPACK) {
        if (pos->is_found) {
            zset_remove(z, pos);
            insert_pair(z, name, score);
            return true;
        }
        if (is_small(limits, zset_count(z) + 1, name.len) &&
            listpack_fits(listpack_in(z), name.len + NUM_DOUBLE_SHORT_MAX, 2)) {
            insert_pair(z, name, score);
            return true;
        }
        convert_to_index(z, limits);
    } else if (pos->is_found) {
        zset_index_rescore(zset_index_in(z), pos->element, score);
        return true;
    }
    return zset_index_add(zset_index_in(z), name, score);
}

bool zset_copy_range(const struct zset *z, const struct zset_limits *limits, struct zset_range range,
                     struct zset *copy_out) {
    if (z->encoding == ZSET_INDEX && range.count > limits->entries_max) {
        size_t from = range.is_backward ? range.first + 1 - range.count : range.first;
        *copy_out = (struct zset){zset_index_copy_range(zset_index_in(z), from, range.count), ZSET_INDEX};
        return copy_out->object != NULL;
    }
    *copy_out = zset_new(limits, range.count, 0);
    struct zset_iter w;
    zset_iter_begin(&w, z, range.first, range.is_backward);
    for (; range.count > 0 && zset_iter_next(&w); range.count--) {
        if (!zset_set(copy_out, limits, &(struct zset_pos){.is_found = false}, w.name, w.score)) {
            zset_free(copy_out);
            return false;
        }
    }
    return true;
}

void zset_remove(struct zset *z, const struct zset_pos *pos) {
    must(pos->is_found);
    if (z->encoding == ZSET_INDEX) {
        zset_index_remove(zset_index_in(z), pos->element);
        return;
    }
    unsigned char *at = pos->at;
    z->object = listpack_remove(listpack_in(z), &at, 2);
}

size_t zset_remove_all(struct zset *z, const struct bytes *names, size_t count) {
    size_t removed = 0;
    if (z->encoding == ZSET_LISTPACK) {
        z->object = listpack_remove_values(listpack_in(z), names, count, 1, &removed);
        return removed;
    }
    for (size_t i = 0; i < count && zset_count(z) > 0; i++) {
        struct zset_pos pos = zset_lookup_nth(z, (struct value_elements){names, count, 1}, i, NULL);
        if (pos.is_found)
            zset_remove(z, &pos);
        removed += pos.is_found;
    }
    return removed;
}

void zset_remove_range(struct zset *z, size_t from, size_t count) {
    if (z->encoding == ZSET_INDEX)
        zset_index_remove_range(zset_index_in(z), from, count);
    else if (count > 0)
        z->object = listpack_remove_range(listpack_in(z), 2 * (int64_t)from, 2 * count);
}

/* ---- many changes in one pass ----
 *
 * A new name is appended to the listpack, where the finder sees it. Its score, like the new score of an old name, is
 * recorded only in a struct zset_change. I1 holds again after the merge. */

struct zset_change {
    size_t offset; /* in the listpack, of the pair that this change replaces */
    struct bytes name;
    double score;
};

enum { CHANGE_BYTES_MAX = NUM_DOUBLE_SHORT_MAX + LISTPACK_ELEMENT_OVERHEAD_MAX }; /* growth of a pair */

/* The index of the first change whose pair is at `at` or later in the listpack. */
static size_t change_index(const struct zset_batch *batch, const unsigned char *at) {
    size_t offset = (size_t)(at - listpack_in(batch->z));
    size_t low = 0;
    for (size_t high = batch->change_count; low < high;) {
        size_t middle = (low + high) / 2;
        if (batch->changes[middle].offset < offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool is_change_of(const struct zset_batch *batch, size_t index, const unsigned char *at) {
    return index < batch->change_count && listpack_in(batch->z) + batch->changes[index].offset == at;
}

struct zset_pos zset_batch_lookup(const struct zset_batch *batch, struct value_elements names, size_t nth) {
    struct zset_pos pos = zset_lookup_nth(batch->z, names, nth, batch->finder);
    if (UNLIKELY(batch->change_count > 0) && pos.is_found) {
        size_t index = change_index(batch, pos.at);
        if (is_change_of(batch, index, pos.at))
            pos.score = batch->changes[index].score;
    }
    return pos;
}

/* Notes the score of the pair at `at`. */
static void put_change(struct zset_batch *batch, const unsigned char *at, struct bytes name, double score) {
    if (batch->changes == NULL)
        batch->changes = mem_alloc(2 * batch->lookups * sizeof *batch->changes);
    size_t index = change_index(batch, at);
    struct zset_change *change = &batch->changes[index];
    if (!is_change_of(batch, index, at))
        memmove(change + 1, change, (batch->change_count++ - index) * sizeof *change);
    *change = (struct zset_change){(size_t)(at - listpack_in(batch->z)), name, score};
}

bool zset_batch_set(struct zset_batch *batch, const struct zset_limits *limits, const struct zset_pos *pos,
                    struct bytes name, double score) {
    struct zset *z = batch->z;
    if (LIKELY(batch->finder == NULL))
        return zset_set(z, limits, pos, name, score);
    if (!(pos->is_found || is_small(limits, zset_count(z) + 1, name.len)) ||
        !listpack_fits(listpack_in(z), name.len + (batch->change_count + 1) * CHANGE_BYTES_MAX, 2)) {
        zset_batch_end(batch);
        struct zset_pos moved = zset_lookup(z, name);
        return zset_set(z, limits, &moved, name, score);
    }
    must(!isnan(score));
    const unsigned char *at = pos->at;
    if (!pos->is_found) {
        size_t offset = listpack_bytes(listpack_in(z)) - 1;
        z->object = listpack_append_int(listpack_append(listpack_in(z), name), 0);
        at = listpack_in(z) + offset;
    }
    put_change(batch, at, name, score);
    return true;
}

static int compare_changes(const void *left, const void *right) {
    const struct zset_change *a = left, *b = right;
    return a->score < b->score ? -1 : a->score > b->score ? 1 : bytes_compare(a->name, b->name);
}

/* Writes the change as a pair of listpack elements, and returns the end of the pair. */
static unsigned char *write_change(unsigned char *to, const struct zset_change *change) {
    char text[LISTPACK_SHORT_STRING_MAX]; /* with less, GCC warns about the longest inline copy */
    to += listpack_element_write(to, change->name);
    if (is_stored_as_int(change->score))
        return to + listpack_element_write_int(to, (int64_t)change->score);
    return to + listpack_element_write(to, bytes_of(text, num_from_double(text, change->score)));
}

/* Returns a new listpack with the unchanged pairs and the `sorted` changes. */
static unsigned char *merge_changes(const struct zset_batch *batch, const struct zset_change *sorted) {
    const unsigned char *old = listpack_in(batch->z);
    const struct zset_change *end = sorted + batch->change_count;
    unsigned char *lp = listpack_new(listpack_bytes(old) + batch->change_count * CHANGE_BYTES_MAX);
    unsigned char *to = lp + LISTPACK_HEADER_BYTES;
    size_t replaced = 0;
    for (const unsigned char *at = old + LISTPACK_HEADER_BYTES, *next; *at != LISTPACK_END; at = next) {
        const unsigned char *score_element = at + listpack_element_bytes(at);
        next = score_element + listpack_element_bytes(score_element);
        if (is_change_of(batch, replaced, at)) {
            replaced++;
            continue;
        }
        double score = sorted < end ? score_at(score_element) : 0;
        for (; sorted < end; sorted++) {
            struct rank_probe probe = {
                .side = RANK_BEFORE_MEMBER, .score = sorted->score, .name = sorted->name};
            if (pair_is_before(at, score, &probe))
                break;
            to = write_change(to, sorted);
        }
        to = mempcpy(to, at, (size_t)(next - at));
    }
    for (; sorted < end; sorted++)
        to = write_change(to, sorted);
    listpack_finish(lp, to, listpack_count(old));
    return listpack_shrink(lp);
}

void zset_batch_end(struct zset_batch *batch) {
    batch->finder = NULL;
    if (LIKELY(batch->change_count == 0))
        return;
    struct zset_change *sorted = batch->changes + batch->change_count;
    memcpy(sorted, batch->changes, batch->change_count * sizeof *sorted);
    qsort(sorted, batch->change_count, sizeof *sorted, compare_changes);
    unsigned char *merged = merge_changes(batch, sorted);
    listpack_free(batch->z->object);
    batch->z->object = merged;
    mem_free(batch->changes);
    batch->change_count = 0;
}

/* ---- validation ---- */

void zset_check(const struct zset *z) {
    if (z->encoding == ZSET_INDEX) {
        zset_index_check(zset_index_in(z));
        return;
    }
    listpack_check(listpack_in(z));
    must(listpack_count(listpack_in(z)) % 2 == 0);
    struct zset_iter w;
    zset_iter_begin(&w, z, 0, false);
    for (size_t rank = 0; zset_iter_next(&w); rank++) {
        struct rank_probe probe = {.side = RANK_AFTER_MEMBER, .score = w.score, .name = w.name};
        must(zset_find(z, &probe) == rank + 1); /* I1 */
        must(zset_lookup(z, w.name).score == w.score);
    }
}

/* ---- value_ops ---- */

static bool zset_op_free_step(void *object, uint8_t encoding, struct budget *budget) {
    if (encoding == ZSET_INDEX)
        return zset_index_free_step(object, budget);
    listpack_free(object);
    return true;
}

static size_t zset_op_bytes(const void *object, uint8_t encoding) {
    return encoding == ZSET_LISTPACK ? mem_usable(object) : zset_index_bytes(object);
}

static size_t zset_op_free_effort(const void *object, uint8_t encoding) {
    return encoding == ZSET_LISTPACK ? 1 : zset_index_count(object);
}

static void zset_op_prefetch(const void *object, uint8_t encoding, struct value_search *search,
                             unsigned stage) {
    if (encoding == ZSET_LISTPACK) {
        if (stage == 0)
            prefetch_line(object);
        return;
    }
    const struct zset_index *zi = object;
    if (stage == 0)
        search->hash = zset_dict_hash(&zi->index, search->element);
    zset_dict_prefetch(&zi->index, search->hash, stage);
}

static void *zset_op_dup(const void *object, uint8_t encoding) {
    return encoding == ZSET_LISTPACK ? (void *)listpack_dup(object) : (void *)zset_index_dup(object);
}

static const char *zset_op_encoding_name(const void *object, uint8_t encoding) {
    (void)object;
    return encoding == ZSET_LISTPACK ? "listpack" : "skiplist";
}

/* A handle for read-only use. */
static struct zset as_zset(const void *object, uint8_t encoding) {
    union {
        const void *borrowed;
        void *object;
    } view = {.borrowed = object};
    return (struct zset){view.object, (enum zset_encoding)encoding};
}

static void zset_op_digest(const void *object, uint8_t encoding, struct digest *digest) {
    struct zset z = as_zset(object, encoding);
    struct zset_iter w;
    zset_iter_begin(&w, &z, 0, false);
    while (zset_iter_next(&w)) {
        struct digest element = {{0}};
        char text[NUM_DOUBLE_SHORT_MAX];
        digest_mix(&element, w.name);
        digest_mix(&element, bytes_of(text, num_from_double_digits(text, w.score)));
        digest_xor(digest, bytes_of(element.of, sizeof(element.of)));
    }
}

static void zset_op_check(const void *object, uint8_t encoding) {
    struct zset z = as_zset(object, encoding);
    zset_check(&z);
}

static bool zset_op_defrag(void **object, uint8_t encoding, struct value_cursor *cursor,
                           struct mem_defrag *defrag) {
    if (encoding != ZSET_LISTPACK && !zset_index_defrag(*object, cursor->at, defrag))
        return false;
    *object = mem_defrag(defrag, *object);
    return true;
}

static struct cow **zset_op_cow(void *object, uint8_t encoding) {
    return encoding == ZSET_INDEX ? &((struct zset_index *)object)->tree.cow : NULL;
}

const struct value_ops zset_value_ops = {
    .free = zset_op_free,
    .free_step = zset_op_free_step,
    .bytes = zset_op_bytes,
    .free_effort = zset_op_free_effort,
    .prefetch = zset_op_prefetch,
    .defrag = zset_op_defrag,
    .dup = zset_op_dup,
    .cow = zset_op_cow,
    .encoding_name = zset_op_encoding_name,
    .digest = zset_op_digest,
    .check = zset_op_check,
    .is_movable = true,
};
