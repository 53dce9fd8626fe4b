/* rdb_list.c: lists.
 *
 *   RDB_LIST              count, elements
 *   RDB_LIST_ZIPLIST      a string, the ziplist
 *   RDB_LIST_QUICKLIST    count, strings that are ziplists
 *   RDB_LIST_QUICKLIST_2  count, (kind of node, a string: one element, or a listpack)
 *
 * Lists are always saved as RDB_LIST_QUICKLIST_2, and a list that is one listpack has one node. A node that is
 * compressed in memory is written as it is, because RDB compresses strings in the same way. No listpack of a list
 * holds an ambiguous string (qlist_node_needs_plain). */
#include "core/rdb/rdb_legacy.h"
#include "core/rdb/rdb_listpack.h"
#include "core/rdb/rdb_types.h"

/* ---- saving ---- */

static enum rdb_type list_type_of(const struct entry *e, enum rdb_target target) {
    (void)e;
    (void)target;
    return RDB_LIST_QUICKLIST_2;
}

static void write_piece(struct rdb_writer *w, const struct qlist_raw_node *piece) {
    rdb_writer_length(w, piece->is_plain ? RDB_NODE_PLAIN : RDB_NODE_PACKED);
    if (piece->lzf_of != 0)
        rdb_writer_compressed(w, piece->data, piece->lzf_of);
    else
        rdb_writer_string(w, piece->data);
}

static bool list_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    struct list list = list_of(saver->entry);
    size_t pieces = list_node_count(&list);
    size_t before = w->out->len;
    if (!saver->is_begun)
        rdb_writer_length(w, pieces);
    saver->is_begun = true;
    while (saver->at.list.done < pieces && w->out->len - before < bytes_max) {
        struct qlist_raw_node piece = list.encoding == LIST_QUICKLIST
                                          ? qlist_reader_next(&saver->at.list.reader, list.object, saver->cow)
                                          : list_raw_node(&list, 0);
        saver->at.list.done++;
        write_piece(w, &piece);
    }
    return saver->at.list.done == pieces;
}

/* ---- loading ---- */

static void push_text(struct list *list, const struct rdb_load *how, struct bytes text,
                      enum rdb_loaded *result_out) {
    list_grow(list, &how->rules->list, &text, 1);
    if (!list_push(list, LIST_TAIL, text))
        *result_out = RDB_LOAD_NO_MEMORY;
}

/* Reads one element and appends it. A plain node holds a large element, so an empty one is corrupt. */
static void push_element(struct rdb_reader *r, struct list *list, const struct rdb_load *how,
                         bool is_plain_node, enum rdb_loaded *result_out) {
    struct rdb_string text;
    rdb_reader_string(r, &text);
    if (is_plain_node && text.bytes.len == 0)
        rdb_reader_fail(r);
    if (!rdb_reader_has_failed(r))
        push_text(list, how, text.bytes, result_out);
    rdb_string_deinit(&text);
}

/* Appends the elements of a ziplist or listpack. Empty blocks are skipped, as in Redis. */
static void append_block(struct rdb_reader *r, struct list *list, const struct rdb_load *how,
                         bool is_listpack, enum rdb_loaded *result_out) {
    unsigned char *lp = is_listpack ? rdb_listpack_read(r) : rdb_listpack_read_as(r, rdb_legacy_ziplist);
    if (lp == NULL)
        return;
    if (listpack_count(lp) != 0 && !listpack_has_ambiguous(lp)) {
        list_append_listpack(list, &how->rules->list, lp);
        return;
    }
    char scratch[NUM_INT_TEXT_MAX];
    for (const unsigned char *at = listpack_first(lp); at != NULL; at = listpack_next(lp, at))
        push_text(list, how, listpack_get(at, scratch), result_out);
    listpack_free(lp);
}

static void load_part(struct rdb_reader *r, enum rdb_type type, struct list *list, const struct rdb_load *how,
                      enum rdb_loaded *result_out) {
    if (type == RDB_LIST) {
        push_element(r, list, how, false, result_out);
        return;
    }
    if (type != RDB_LIST_QUICKLIST_2) {
        append_block(r, list, how, false, result_out);
        return;
    }
    switch (rdb_reader_length(r)) {
    case RDB_NODE_PLAIN: push_element(r, list, how, true, result_out); return;
    case RDB_NODE_PACKED: append_block(r, list, how, true, result_out); return;
    default: rdb_reader_fail(r); return;
    }
}

static struct entry *list_load(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                               enum rdb_loaded *result_out) {
    struct list list = list_new();
    uint64_t parts = type == RDB_LIST_ZIPLIST ? 1 : rdb_reader_count(r, 1);
    for (uint64_t i = 0; i < parts && !rdb_reader_has_failed(r) && *result_out == RDB_LOADED; i++)
        load_part(r, type, &list, how, result_out);
    if (rdb_reader_has_failed(r) || list_count(&list) == 0) {
        if (*result_out == RDB_LOADED)
            *result_out = RDB_LOAD_EMPTY;
        list_free(&list);
        return NULL;
    }
    if (!how->rules->keeps_quicklist)
        list_compact(&list, &how->rules->list);
    return entry_set_expire(list_entry(&list, how->key), how->expire_ms);
}

static const struct rdb_form list_forms[] = {
    {RDB_LIST, RDB_VERSION_OLDEST, "(s)", NULL},
    {RDB_LIST_ZIPLIST, RDB_VERSION_OLDEST, "s", "List ziplist"},
    {RDB_LIST_QUICKLIST, 7, "(s)", "Quicklist"},
    {RDB_LIST_QUICKLIST_2, 10, "(ls)", "Quicklist"},
    {0},
};

const struct rdb_type_ops rdb_list_ops = {
    .forms = list_forms,
    .type_of = list_type_of,
    .save_step = list_save_step,
    .load = list_load,
};
