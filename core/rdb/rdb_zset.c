/* rdb_zset.c: sorted sets.
 *
 *   RDB_ZSET           count, (member, score as text)
 *   RDB_ZSET_2         count, (member, score in binary)
 *   RDB_ZSET_ZIPLIST   a string, the ziplist of member, score
 *   RDB_ZSET_LISTPACK  a string, the listpack of member, score
 *
 * Saving uses RDB_ZSET_2, in descending order as Redis does, or RDB_ZSET_LISTPACK. Loading inserts elements
 * one by one, so it does not trust their order and validates each member and score. */
#include "core/rdb/rdb_legacy.h"
#include "core/rdb/rdb_listpack.h"
#include "core/rdb/rdb_types.h"

#include <math.h>

enum { ELEMENT_BYTES_MIN = 2 };

/* ---- saving ---- */

static enum rdb_type zset_type_of(const struct entry *e, enum rdb_target target) {
    struct zset zset = zset_of(e);
    bool is_copied = zset.encoding == ZSET_LISTPACK &&
                     (target == RDB_TARGET_BASALT || !listpack_has_ambiguous(zset.object));
    return is_copied ? RDB_ZSET_LISTPACK : RDB_ZSET_2;
}

static void save_small_zset(const struct zset *zset, enum rdb_type type, struct rdb_writer *w) {
    if (type == RDB_ZSET_LISTPACK) {
        rdb_writer_string(w, bytes_of(zset->object, listpack_bytes(zset->object)));
        return;
    }
    struct zset_iter it;
    rdb_writer_length(w, zset_count(zset));
    zset_iter_begin(&it, zset, zset_count(zset) - 1, true);
    while (zset_iter_next(&it)) {
        rdb_writer_string(w, it.name);
        rdb_writer_double(w, it.score);
    }
}

static void begin_zset_walk(struct rdb_saver *saver, struct rdb_writer *w) {
    const struct zset_index *index = entry_object(saver->entry);
    rdb_writer_length(w, zset_index_count(index));
    saver->at.zset = (struct rank_cursor){index->tree.last, 0};
    saver->is_begun = true;
}

static bool zset_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    struct zset zset = zset_of(saver->entry);
    if (zset.encoding == ZSET_LISTPACK) {
        save_small_zset(&zset, saver->type, w);
        return true;
    }
    size_t before = w->out->len;
    if (!saver->is_begun)
        begin_zset_walk(saver, w);
    while (w->out->len - before < bytes_max) {
        const struct zset_member *member = rank_cursor_read_back(&saver->at.zset, saver->cow);
        if (member == NULL)
            return true;
        rdb_writer_string(w, zset_member_name(member));
        rdb_writer_double(w, member->score);
    }
    return false;
}

/* ---- loading ---- */

static void add_element(struct rdb_reader *r, struct zset *zset, const struct rdb_load *how,
                        struct bytes name, double score, enum rdb_loaded *result_out) {
    if (isnan(score))
        rdb_reader_fail(r);
    if (rdb_reader_has_failed(r))
        return;
    struct zset_pos pos = zset_lookup(zset, name);
    if (pos.is_found)
        rdb_reader_fail(r);
    else if (!zset_set(zset, &how->rules->zset, &pos, name, score))
        *result_out = RDB_LOAD_NO_MEMORY;
    else if (score == 0 && signbit(score))
        zset_keep_negative_zero(zset, name);
}

static struct zset load_elements(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                                 enum rdb_loaded *result_out) {
    uint64_t count = rdb_reader_count(r, ELEMENT_BYTES_MIN);
    struct zset zset = zset_new(&how->rules->zset, (size_t)count, 0);
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(r) && *result_out == RDB_LOADED; i++) {
        struct rdb_string name;
        rdb_reader_string(r, &name);
        double score = type == RDB_ZSET ? rdb_reader_double_text(r) : rdb_reader_double(r);
        /* The score -0 keeps its sign only if the result is too large for a listpack, which is not yet known. So the
         * set becomes a zset index now, and zset_compact decides at the end. */
        if (score == 0 && signbit(score))
            zset_reserve(&zset, &how->rules->zset, SIZE_MAX);
        add_element(r, &zset, how, name.bytes, score, result_out);
        rdb_string_deinit(&name);
    }
    zset_compact(&zset, &how->rules->zset);
    return zset;
}

/* Decodes a listpack element as a score. */
static double score_of(struct rdb_reader *r, const unsigned char *at) {
    char scratch[NUM_INT_TEXT_MAX];
    int64_t integer;
    double score = 0;
    if (listpack_get_int(at, &integer))
        score = (double)integer;
    else if (!num_parse_double(listpack_get(at, scratch), &score))
        rdb_reader_fail(r);
    return score;
}

/* Gives a listpack, converting a ziplist; NULL if corrupt. */
static unsigned char *read_zset_block(struct rdb_reader *r, enum rdb_type type) {
    unsigned char *lp =
        type == RDB_ZSET_ZIPLIST ? rdb_listpack_read_as(r, rdb_legacy_ziplist) : rdb_listpack_read(r);
    if (lp == NULL || listpack_count(lp) % 2 != 0)
        rdb_reader_fail(r);
    return lp;
}

static struct zset load_zset_block(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                                   enum rdb_loaded *result_out) {
    unsigned char *lp = read_zset_block(r, type);
    size_t count = rdb_reader_has_failed(r) ? 0 : listpack_count(lp) / 2;
    struct zset zset = zset_new(&how->rules->zset, count, 0);
    const unsigned char *at = count == 0 ? NULL : listpack_first(lp);
    for (; at != NULL && !rdb_reader_has_failed(r) && *result_out == RDB_LOADED;) {
        char scratch[NUM_INT_TEXT_MAX];
        struct bytes name = listpack_get(at, scratch);
        const unsigned char *score = listpack_next(lp, at);
        add_element(r, &zset, how, name, score_of(r, score), result_out);
        at = listpack_next(lp, score);
    }
    listpack_free(lp);
    return zset;
}

static struct entry *zset_load(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                               enum rdb_loaded *result_out) {
    bool is_block = type == RDB_ZSET_ZIPLIST || type == RDB_ZSET_LISTPACK;
    struct zset zset =
        is_block ? load_zset_block(r, type, how, result_out) : load_elements(r, type, how, result_out);
    if (rdb_reader_has_failed(r) || zset_count(&zset) == 0) {
        if (*result_out == RDB_LOADED)
            *result_out = RDB_LOAD_EMPTY;
        zset_free(&zset);
        return NULL;
    }
    return entry_set_expire(zset_entry(how->key, &zset), how->expire_ms);
}

static const struct rdb_form zset_forms[] = {
    {RDB_ZSET, RDB_VERSION_OLDEST, "(sd)", NULL},
    {RDB_ZSET_2, 8, "(s8)", NULL},
    {RDB_ZSET_ZIPLIST, RDB_VERSION_OLDEST, "s", "Zset ziplist"},
    {RDB_ZSET_LISTPACK, 10, "s", "Zset listpack"},
    {0},
};

const struct rdb_type_ops rdb_zset_ops = {
    .forms = zset_forms,
    .type_of = zset_type_of,
    .save_step = zset_save_step,
    .load = zset_load,
};
