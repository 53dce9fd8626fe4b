/* search_rows_export.c: moves the rows of the first blocking stage from one node to another.
 *
 * The receiver adds each row straight to its own sink, as it does with the rows of its shards. The message has these
 * fields (core/base/pack.h):
 *
 *   u8         EXPORT_VERSION
 *   u64        the *shape*: a digest of how the plan lays out the rows
 *   u64, u64   the total, and the number of rows
 *   u64        only for FT.HYBRID: the number of further rows, which come first and form the text list
 *   u64...     only for FT.PROFILE: the fields of each of its figures
 *   the rows   in transfers (struct search_transfer). Each has the number of its rows as a u8, the values of each
 *              row (search_pack.h), and in a GROUP then the states of each row's reducers (search_reducer.c).
 *
 * The receiver checks everything that later stages and the reply take for granted. It does not rely on the order of the
 * rows. */
#include "core/search/results/search_rows_internal.h"

#include "core/base/keyhash.h"

enum { EXPORT_VERSION = 2, EXPORT_ROW_WORK = 20, CONTENT_STRING_WORK = 20 };

static uint64_t shape_of(const struct search_rows *rows) {
    const struct search_stage *stage = &rows->plan.stages[rows->sink];
    const uint64_t facts[] = {rows->plan.command,
                              rows->sink,
                              stage->kind,
                              stage->layout.width,
                              stage->layout.key_count,
                              stage->layout.rows_max,
                              stage->reduction_count,
                              rows->profile != NULL ? rows->profile->figure_count : 0};
    return keyhash_digest(bytes_of(facts, sizeof facts));
}

enum search_progress search_rows__export_next(struct search_rows *rows, struct buf *out) {
    const struct search_stage *stage = &rows->plan.stages[rows->sink];
    if (!rows->is_exporting) {
        rows->is_exporting = true;
        pack_put_u8(out, EXPORT_VERSION);
        pack_put_u64(out, shape_of(rows));
        pack_put_u64(out, rows->total);
        pack_put_u64(out, rows->output.count);
        if (rows->plan.fusion != NULL)
            pack_put_u64(out, rows->text_list.count);
        if (rows->profile != NULL)
            search_profile_export(rows->profile, out);
    }
    struct search_transfer *transfer = &rows->transfer;
    if (transfer->at == transfer->count) {
        struct search_tree *tree = rows->text_list.count != 0 ? &rows->text_list : &rows->output;
        if (tree->count == 0)
            return SEARCH_DONE;
        search_rows__take_sources(rows, tree);
        pack_put_u8(out, (uint8_t)transfer->count);
        for (unsigned i = 0; i < transfer->count; i++)
            search_pack_put(transfer->sources[i]->values, stage->layout.width, &rows->pool, out);
    }
    do {
        for (unsigned i; (i = rows->reduction_at) < stage->reduction_count; rows->reduction_at++)
            if (!search_reducer_export_step(stage->reductions[i].reducer,
                                            search_rows__state(transfer->sources[transfer->at], stage, i),
                                            &rows->pool, out))
                return SEARCH_PAUSED;
        rows->reduction_at = 0;
    } while (++transfer->at < transfer->count && budget_has_left(rows->pool.budget));
    return SEARCH_PAUSED;
}

/* ---- importing ---- */

void search_rows_add_exported(struct search_rows *rows, struct buf *exported) {
    struct search_import *import = arena_alloc(&rows->pool.arena, sizeof *import);
    *import = (struct search_import){
        .next = rows->imports,
        .exported = *exported,
        .input = {.reader.rest = buf_bytes(exported), .bytes_max = rows->limits.bytes_max}};
    rows->imports = rows->unread = import;
    rows->others_bytes += exported->cap;
    buf_init(exported);
}

static void import_header(struct search_rows *rows, struct search_import *import) {
    const struct search_stage *stage = &rows->plan.stages[rows->sink];
    struct pack_reader *reader = &import->input.reader;
    pack_require(reader, pack_take_u8(reader) == EXPORT_VERSION);
    pack_require(reader, pack_take_u64(reader) == shape_of(rows));
    uint64_t total = pack_take_up_to(reader, SEARCH_PACK_COUNT_MAX - rows->total);
    uint64_t rows_max = stage->kind == SEARCH_STAGE_SORT ? MIN_OF(total, stage->layout.rows_max) : UINT64_MAX;
    /* The one row of GROUPBY 0 may take no bytes, so the length of the message does not bound its repetitions. */
    import->rows_left = pack_take_up_to(reader, stage->layout.width == 0 ? 1 : rows_max);
    import->text_rows_left = rows->plan.fusion != NULL ? pack_take_up_to(reader, rows_max) : 0;
    import->rows_left += import->text_rows_left;
    if (rows->profile != NULL)
        search_profile_import(rows->profile, reader);
    import->is_begun = true;
    rows->total += total;
}

static void skip_bulk_string(struct pack_reader *reader) {
    size_t len = 0, digit_count = 0;
    uint8_t c;
    pack_require(reader, pack_take_u8(reader) == '$');
    for (; (c = pack_take_u8(reader)) >= '0' && c <= '9'; digit_count++) {
        pack_require(reader, len <= UINT32_MAX && (len != 0 || digit_count == 0));
        len = 10 * len + (size_t)(c - '0');
    }
    pack_require(reader, digit_count != 0 && c == '\r' && pack_take_u8(reader) == '\n');
    (void)pack_take_bytes(reader, len);
    pack_require(reader, bytes_equal(pack_take_bytes(reader, 2), BYTES_LIT("\r\n")));
}

/* True if the value has the form of SEARCH_SOURCE_CONTENT, which is copied into the reply as it is. */
static bool is_content(struct search_value value, struct budget *budget) {
    if (value.kind != SEARCH_VALUE_STRING)
        return false;
    struct pack_reader reader = {.rest = bytes_of(value.text, value.len)};
    for (uint64_t left = 2 * (uint64_t)pack_take_u32(&reader); left != 0 && !reader.has_failed; left--) {
        skip_bulk_string(&reader);
        budget_charge(budget, CONTENT_STRING_WORK);
    }
    return pack_require(&reader, reader.rest.len == 0);
}

/* True if the row in `values` could be that of a document, apart from its content. */
static bool is_document(const struct search_rows *rows) {
    const struct search_plan *plan = &rows->plan;
    return rows->values[SEARCH_KEY_COLUMN].kind == SEARCH_VALUE_STRING &&
           (plan->score_column < 0 || rows->values[plan->score_column].kind == SEARCH_VALUE_NUMBER) &&
           (plan->fusion == NULL || rows->values[plan->fusion->order_column].kind == SEARCH_VALUE_NUMBER);
}

static void import_sorted_row(struct search_rows *rows, struct search_import *import) {
    const struct search_layout *layout = &rows->plan.stages[rows->sink].layout;
    struct search_tree *tree = import->text_rows_left != 0 ? &rows->text_list : &rows->output;
    struct pack_reader *reader = &import->input.reader;
    if (!pack_require(reader, pack_take_u8(reader) == 1) ||
        !search_pack_take(&import->input, layout->width, &rows->pool, rows->values) ||
        !pack_require(reader, is_document(rows)))
        return;
    if (search_tree_add(tree, layout, &rows->pool, rows->values, 1) != NULL && rows->plan.content_column >= 0)
        pack_require(reader, is_content(rows->values[rows->plan.content_column], rows->pool.budget));
    import->text_rows_left -= import->text_rows_left != 0;
    import->rows_left--;
}

/* Begins a transfer of groups. Returns false if the reader has failed. */
static bool import_group_keys(struct search_rows *rows, struct search_import *import) {
    size_t width = rows->plan.stages[rows->sink].layout.width;
    struct search_value values[SEARCH_SET_BATCH_MAX * SEARCH_BATCH_KEYS_MAX];
    const struct search_value *keys[SEARCH_SET_BATCH_MAX];
    static_assert(COUNT_OF(values) >= SEARCH_GROUP_KEYS_MAX, "the keys of any single group fit");
    unsigned count = pack_take_u8(&import->input.reader);
    if (!pack_require(&import->input.reader,
                      count != 0 && count <= import->rows_left && count <= search_rows__transfer_max(rows)) ||
        !search_pack_take(&import->input, count * width, &rows->pool, values))
        return false;
    for (unsigned i = 0; i < count; i++)
        keys[i] = values + i * width;
    search_rows__open_groups(rows, keys, count, rows->transfer.targets);
    rows->transfer.count = count;
    rows->transfer.at = 0;
    return true;
}

/* If a reducer pauses, the next call continues there. */
static void import_groups(struct search_rows *rows, struct search_import *import) {
    const struct search_stage *stage = &rows->plan.stages[rows->sink];
    struct search_transfer *transfer = &rows->transfer;
    if (transfer->at == transfer->count && !import_group_keys(rows, import))
        return;
    do {
        for (unsigned i; (i = rows->reduction_at) < stage->reduction_count; rows->reduction_at++)
            if (!search_reducer_import_step(stage->reductions[i].reducer,
                                            search_rows__state(transfer->targets[transfer->at], stage, i),
                                            &rows->pool, &import->input))
                return;
        rows->reduction_at = 0;
        import->rows_left--;
    } while (++transfer->at < transfer->count && budget_has_left(rows->pool.budget));
}

bool search_rows__import_next(struct search_rows *rows, struct buf *why) {
    struct search_import *import = rows->unread;
    struct pack_reader *reader = &import->input.reader;
    budget_charge(rows->pool.budget, EXPORT_ROW_WORK);
    if (!import->is_begun)
        import_header(rows, import);
    else if (import->rows_left != 0 && rows->plan.stages[rows->sink].kind == SEARCH_STAGE_GROUP)
        import_groups(rows, import);
    else if (import->rows_left != 0)
        import_sorted_row(rows, import);
    else if (pack_require(reader, reader->rest.len == 0))
        rows->unread = import->next;
    if (import->input.is_over_limit)
        return search_rows__check_bytes(rows, SIZE_MAX, why);
    return !reader->has_failed ||
           search_fail(why,
                       "ERR Another node has sent a result that does not fit the query; check that all nodes "
                       "run the same version and have the same index");
}
