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
 *   each row   its values (search_pack.h), and in a GROUP the state of each reducer (search_reducer.c)
 *
 * The receiver checks everything that later stages and the reply take for granted. It does not rely on the order of the
 * rows. */
#include "core/search/results/search_rows_internal.h"

#include "core/base/keyhash.h"

enum { EXPORT_VERSION = 1, EXPORT_ROW_WORK = 20, CONTENT_STRING_WORK = 20 };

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
    if (rows->taken == NULL) {
        struct search_tree *tree = rows->text_list.count != 0 ? &rows->text_list : &rows->output;
        if (tree->count == 0)
            return SEARCH_DONE;
        rows->taken = search_tree_take_first(tree, &rows->pool);
        search_pack_put(rows->taken->values, stage->layout.width, &rows->pool, out);
    }
    for (unsigned i; (i = rows->reduction_at) < stage->reduction_count; rows->reduction_at++)
        if (!search_reducer_export_step(stage->reductions[i].reducer,
                                        search_rows__state(rows->taken, stage, i), &rows->pool, out))
            return SEARCH_PAUSED;
    rows->taken = NULL;
    rows->reduction_at = 0;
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

/* True if the row in `values` could be that of a document. */
static bool is_document(const struct search_rows *rows) {
    const struct search_plan *plan = &rows->plan;
    return rows->values[SEARCH_KEY_COLUMN].kind == SEARCH_VALUE_STRING &&
           (plan->score_column < 0 || rows->values[plan->score_column].kind == SEARCH_VALUE_NUMBER) &&
           (plan->fusion == NULL || rows->values[plan->fusion->order_column].kind == SEARCH_VALUE_NUMBER) &&
           (plan->content_column < 0 || is_content(rows->values[plan->content_column], rows->pool.budget));
}

/* If a reducer pauses, the next call continues with the same row. */
static void import_row(struct search_rows *rows, struct search_import *import) {
    const struct search_stage *stage = &rows->plan.stages[rows->sink];
    if (import->group == NULL) {
        if (!search_pack_take(&import->input, stage->layout.width, &rows->pool, rows->values) ||
            !pack_require(&import->input.reader, stage->kind == SEARCH_STAGE_GROUP || is_document(rows)))
            return;
        import->group = import->text_rows_left != 0
                            ? search_tree_add(&rows->text_list, &stage->layout, &rows->pool, rows->values, 1)
                            : search_rows__open(rows, rows->values);
        import->text_rows_left -= import->text_rows_left != 0;
    }
    for (unsigned i; (i = rows->reduction_at) < stage->reduction_count; rows->reduction_at++)
        if (!search_reducer_import_step(stage->reductions[i].reducer,
                                        search_rows__state(import->group, stage, i), &rows->pool,
                                        &import->input))
            return;
    rows->reduction_at = 0;
    import->group = NULL;
    import->rows_left--;
}

bool search_rows__import_next(struct search_rows *rows, struct buf *why) {
    struct search_import *import = rows->unread;
    struct pack_reader *reader = &import->input.reader;
    budget_charge(rows->pool.budget, EXPORT_ROW_WORK);
    if (!import->is_begun)
        import_header(rows, import);
    else if (import->rows_left != 0)
        import_row(rows, import);
    else if (pack_require(reader, reader->rest.len == 0))
        rows->unread = import->next;
    if (import->input.is_over_limit)
        return search_rows__check_bytes(rows, SIZE_MAX, why);
    return !reader->has_failed ||
           search_fail(why,
                       "ERR Another node has sent a result that does not fit the query; check that all nodes "
                       "run the same version and have the same index");
}
