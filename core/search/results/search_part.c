/* search_part.c: turns the matcher's hits into rows.
 *
 * `FT.SEARCH bikes * SORTBY price LIMIT 0 10` may have a million hits, and keeps ten. So a hit is read in three
 * parts, each only if it is needed:
 *
 *   1. Its sort keys, as many as are needed to compare it with the last row kept. Most hits lose here.
 *   2. The other *early* columns, which the stages on this shard need.
 *   3. The *late* columns, such as the content of the hash, but only if the row is still kept when the step ends.
 *
 * A row that waits for the third part is *pending*. The step charges its budget for that part in advance.
 *
 * A document may not be in RAM. Before a hit needs it, the hit goes back to the matcher, and the step ends so that it
 * can be read ahead. The documents of the matcher's next candidates are read with it: twice as many as hits have
 * needed since the last time. So a query that needs few documents reads few in vain.
 *
 * FT.HYBRID runs two matchers, one after the other. The score of a vector's hit is its negated distance, so that both
 * lists have the same columns and the same order.
 *
 *   I1  A row's mark is 1 + its position in `pending`, or else 0. No row is pending between steps, because its
 *       document may change then.
 *   I2  No hit is added while the styler has rows, because it could displace one of them.
 *
 * Every shard parses the command, and each of those copies counts as memory of the query, already while it is parsed.
 * So do the JSON paths of RETURN and LOAD, with their regular expressions. */
#include "core/search/results/search_part.h"

#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/json/json_path.h"
#include "core/search/query/search_explain.h"
#include "core/search/results/search_batch.h"
#include "core/search/results/search_rows_internal.h"
#include "core/search/results/search_styler.h"
#include "core/value/hash.h"

#include <math.h>

enum { HIT_WORK = 10, COLUMN_WORK = 5, FIND_WORK = 150, FIELD_WORK = 50 };

/* The first pending rows of a step are not charged in advance. Otherwise, with large documents, a step would end
 * before it could displace a row, and hits that arrive from worst to best would all be loaded. */
enum { PENDING_UNRESERVED = 16, FIRST_LOAD_WORK = 4000 };

/* Each late column may copy the whole document, even if a summary then drops most of it. So with styles or with many
 * such columns, a step also ends when its pending rows may need PENDING_BYTES_MAX. */
enum { PENDING_BYTES_MAX = 1 << 20, FEW_LATE_COLUMNS = 8 };

struct pending {
    struct search_row *row;
    uint32_t number; /* of the row's document */
    size_t bytes;    /* the row's share of search_part.pending_bytes */
};

struct search_part {
    struct search_part_options options;
    struct search_plan_input input;
    struct search_rows *rows; /* NULL once taken */
    struct search_match *match;
    struct search_batch *batch; /* may be NULL; empty between steps */
    const struct search_source *sources;
    unsigned width;                  /* the number of `sources` */
    enum search_list_kind list_kind; /* the list that `match` fills */
    bool is_prepared;
    bool has_all_hits;            /* `match` has ended */
    bool has_unreadable;          /* a document could not be read, so the query fails */
    unsigned late_count;          /* of columns */
    struct search_styler *styler; /* NULL without HIGHLIGHT and SUMMARIZE */
    struct DYNARRAY(struct pending) pending;
    int64_t load_work;    /* the average work of loading a pending row, in the last step that had any */
    size_t pending_bytes; /* see PENDING_BYTES_MAX */
    double score_min;     /* a hit with a lower score cannot displace any row */
    /* With options.is_ready: */
    bool sorts_by_document,
        reads_document;   /* is_beyond_limit, and any part of a row, may open the document */
    bool lacks_document;  /* the step has put a hit back */
    unsigned ready_count; /* hits that have got their document since the last such step */
    /* The state of the current hit: */
    struct search_hit hit;
    struct search_loader loader; /* has a NULL entry until a column needs the key */
    struct arena scratch;
    struct buf list;                           /* the content of a hash */
    struct DYNARRAY(struct search_value) tags; /* the items of a SEARCH_SOURCE_TAGS column */
};

static bool is_late(const struct search_source *source) {
    return !source->is_early && source->kind != SEARCH_SOURCE_STAGE;
}

static bool is_from_document(const struct search_source *source) {
    return source->kind == SEARCH_SOURCE_FIELD || source->kind == SEARCH_SOURCE_NUMBER ||
           source->kind == SEARCH_SOURCE_EXCERPT || source->kind == SEARCH_SOURCE_CONTENT;
}

static void find_document_uses(struct search_part *part) {
    const struct search_layout *layout = &part->rows->plan.stages[0].layout;
    part->reads_document = part->late_count > FEW_LATE_COLUMNS; /* see add_pending */
    for (unsigned i = 0; i < part->width; i++)
        part->reads_document |= is_from_document(&part->sources[i]);
    for (unsigned i = 0; part->rows->sink == 0 && i < layout->key_count; i++)
        part->sorts_by_document |= is_from_document(&part->sources[layout->keys[i].column]);
    part->reads_document |= part->styler != NULL;
}

struct search_part *search_part_new(const struct search_part_options *options, struct buf *why) {
    struct search_part *part = mem_alloc(sizeof *part);
    *part = (struct search_part){.options = *options, .load_work = FIRST_LOAD_WORK, .score_min = -HUGE_VAL};
    if (options->command != SEARCH_COMMAND_PROFILE || search_profile_unwrap(&part->options, why))
        part->rows = search_rows__new(&part->options, why, &part->input);
    if (part->rows == NULL) {
        search_part_free(part);
        return NULL;
    }
    part->input.match.clock = part->options.is_profiled ? &part->options.clock : NULL;
    part->match = search_match_new(options->index, &part->input.match);
    part->batch = search_batch_new(part->rows, &part->input, options->index);
    part->sources = part->input.sources.items;
    part->width = (unsigned)part->input.sources.count;
    for (unsigned i = 0; i < part->width; i++)
        part->late_count += is_late(&part->sources[i]);
    if (part->input.styles.fields != NULL)
        part->styler = search_styler_new(&part->input, search_index_schema(options->index), part->match,
                                         &part->rows->pool);
    if (options->is_ready != NULL)
        find_document_uses(part);
    part->loader.bytes_max = options->limits.bytes_max;
    return part;
}

void search_part_free(struct search_part *part) {
    if (part->match != NULL)
        search_match_free(part->match);
    if (part->rows != NULL)
        search_rows_free(part->rows);
    search_plan_input_deinit(&part->input);
    DYNARRAY_DEINIT(&part->pending);
    DYNARRAY_DEINIT(&part->tags);
    buf_deinit(&part->list);
    if (part->styler != NULL)
        search_styler_free(part->styler);
    arena_deinit(&part->scratch);
    mem_free(part);
}

bool search_part_explain(const struct search_part_options *options, struct buf *text, struct buf *why) {
    struct search_part_options tried = *options;
    const struct search_schema *schema = search_index_schema(options->index);
    struct search_request request;
    struct arena arena = {0};
    struct buf ignored = {0};
    tried.command = SEARCH_COMMAND_AGGREGATE;
    bool is_valid = search_request_parse(&tried, &arena, &ignored, &request);
    tried.command = SEARCH_COMMAND_SEARCH;
    is_valid = is_valid || search_request_parse(&tried, &arena, why, &request);
    const struct search_query *query =
        is_valid ? search_query_parse(request.text, schema, &request.query, &arena, why) : NULL;
    is_valid = query != NULL && search_explain(query, schema, text, why);
    buf_deinit(&ignored);
    arena_deinit(&arena);
    return is_valid;
}

int64_t search_part_timeout_ms(const struct search_part *part) {
    return part->input.timeout_ms;
}

/* The part of the memory that can grow while a row is read. */
static size_t current_row_bytes(const struct search_part *part) {
    return part->input.path_bytes + part->scratch.bytes + part->list.cap +
           part->tags.capacity * sizeof *part->tags.items +
           (part->rows != NULL ? search_rows_bytes(part->rows) : 0);
}

size_t search_part_bytes(const struct search_part *part) {
    return sizeof *part + part->input.arena.bytes + part->input.sources.capacity * sizeof *part->sources +
           part->pending.capacity * sizeof *part->pending.items + search_match_bytes(part->match) +
           (part->styler != NULL ? search_styler_bytes(part->styler) : 0) + current_row_bytes(part);
}

struct search_match *search_part_match(struct search_part *part) {
    return part->match;
}

struct search_rows *search_part_take_rows(struct search_part *part) {
    struct search_rows *rows = part->rows;
    part->rows = NULL;
    return rows;
}

/* ---- columns ---- */

static void spend(struct search_part *part, int64_t work) {
    budget_charge(part->rows->pool.budget, work);
}

static void end_lap(struct search_part *part, enum search_profile_step step, uint64_t count) {
    search_profile_lap(part->rows->profile, (size_t)step + part->list_kind, count);
}

static void forget_document(struct search_part *part) {
    part->loader.document.entry = NULL;
    if (part->scratch.bytes != 0)
        arena_clear(&part->scratch);
}

/* Sets part->loader.document. Returns false if the document is unreadable, which fails the step. */
static bool open_document(struct search_part *part) {
    if (part->loader.document.entry == NULL && !part->has_unreadable) {
        part->loader.document =
            part->options.find(part->options.ctx, search_index_key(part->options.index, part->hit.number));
        part->has_unreadable = part->loader.document.entry == NULL;
        part->loader.path_steps = 0;
        spend(part, FIND_WORK + part->loader.document.read_work);
    }
    return !part->has_unreadable;
}

static bool check_paths(const struct search_part *part, struct buf *why) {
    if (part->has_unreadable)
        return search_fail(why,
                           "IOERR a document cannot be read from the flash file. Check the server's log");
    return !part->loader.is_over_limit || search_fail(why, SEARCH_PATHS_ERROR);
}

static struct search_value read_field(struct search_part *part, const struct search_source *source) {
    double number;
    if (!open_document(part))
        return (struct search_value){.kind = SEARCH_VALUE_ABSENT};
    size_t path_bytes = source->is_own_path ? json_path_bytes(source->path) : 0;
    struct search_value value = search_document_get(&part->loader, source->identifier, source->path,
                                                    source->form, &part->scratch, part->rows->pool.budget);
    if (source->is_own_path)
        part->input.path_bytes = part->input.path_bytes - path_bytes + json_path_bytes(source->path);
    bool is_number = source->kind == SEARCH_SOURCE_NUMBER && search_value_to_number(value, &number);
    return is_number ? search_value_of_number(number) : value;
}

static bool is_shown(const struct search_plan *plan, struct bytes name) {
    return search_plan_find_name(plan->shown_names, plan->shown_count, name, &(size_t){0});
}

/* Reads the fields of a hash that are not shown as properties, in the form of SEARCH_SOURCE_CONTENT. As in Redis, it
 * leaves out the SCORE_FIELD. Stops at the memory limit, which the caller checks. */
static struct search_value read_content(struct search_part *part) {
    if (!open_document(part))
        return (struct search_value){.kind = SEARCH_VALUE_ABSENT};
    struct search_document document = part->loader.document;
    struct bytes score_field = search_index_schema(part->options.index)->score_field.identifier;
    struct resp_out out;
    struct hash_item item;
    uint32_t count = 0;
    part->list.len = 0;
    buf_put(&part->list, &count, sizeof count);
    resp_out_init(&out, &part->list, 2);
    for (struct hash_iter iter = hash_iter_begin(document.entry);
         part->list.len <= part->options.limits.bytes_max && hash_iter_next(&iter, &item);) {
        spend(part, FIELD_WORK);
        bool is_expired = item.expire_ms != HASH_NO_EXPIRE && item.expire_ms <= document.now_ms;
        bool is_score = score_field.len != 0 && bytes_equal(item.field, score_field);
        if (is_expired || is_score || is_shown(&part->rows->plan, item.field))
            continue;
        resp_bulk(&out, item.field);
        resp_bulk(&out, item.value);
        count++;
    }
    memcpy(part->list.ptr, &count, sizeof count);
    return search_value_of_string(buf_bytes(&part->list));
}

static void add_tag(void *ctx, struct bytes tag) {
    struct search_part *part = ctx;
    DYNARRAY_PUSH(&part->tags, search_value_of_string(arena_copy(&part->scratch, tag)));
}

static struct search_value read_tags(struct search_part *part, unsigned field) {
    part->tags.count = 0;
    search_index_visit_tags(part->options.index, part->hit.number, field, add_tag, part);
    spend(part, FIND_WORK);
    return (struct search_value){
        .kind = SEARCH_VALUE_ARRAY, .len = (uint32_t)part->tags.count, .items = part->tags.items};
}

/* Reads one column of the current hit. The value is valid until forget_document, or the end of the step. */
ATTR_HOT_INLINE struct search_value read_column(struct search_part *part,
                                                const struct search_source *source) {
    const struct search_hit *hit = &part->hit;
    switch (source->kind) {
    case SEARCH_SOURCE_STAGE: break;
    case SEARCH_SOURCE_KEY: return search_value_of_string(search_index_key(part->options.index, hit->number));
    case SEARCH_SOURCE_SCORE: return search_value_of_number(hit->score);
    case SEARCH_SOURCE_DISTANCE:
        if (isnan(hit->distances[source->nth]))
            break;
        return search_value_of_number(hit->distances[source->nth]);
    case SEARCH_SOURCE_SORT_VALUE:
        return search_index_sort_value(part->options.index, hit->number, source->nth);
    case SEARCH_SOURCE_TAGS: return read_tags(part, source->nth);
    case SEARCH_SOURCE_FIELD:
    case SEARCH_SOURCE_EXCERPT:
    case SEARCH_SOURCE_NUMBER: return read_field(part, source);
    case SEARCH_SOURCE_CONTENT: return read_content(part);
    }
    return (struct search_value){.kind = SEARCH_VALUE_ABSENT};
}

/* ---- pending rows ---- */

static size_t document_bytes(struct search_part *part) {
    return open_document(part) ? entry_bytes(part->loader.document.entry) : 0;
}

/* Counts a value that has been read from the current hit. Fails with false. */
ATTR_HOT_INLINE bool count_copy(struct search_part *part, struct search_copies *copies, size_t bytes,
                                struct buf *why) {
    if (LIKELY(search_rows__count_copy(copies, bytes)))
        return true;
    copies->source_bytes = MAX_OF(copies->source_bytes, document_bytes(part));
    return search_rows__count_copy(copies, 0) || search_fail(why, SEARCH_COPIES_ERROR);
}

static void add_pending(struct search_part *part, struct search_row *row) {
    struct pending pending = {row, part->hit.number, 0};
    if (part->styler != NULL || part->late_count > FEW_LATE_COLUMNS)
        pending.bytes = document_bytes(part) * part->late_count;
    part->pending_bytes += pending.bytes;
    if (row->mark != 0) { /* the row has displaced a pending row, and takes its place */
        part->pending_bytes -= part->pending.items[row->mark - 1].bytes;
        part->pending.items[row->mark - 1] = pending;
        return;
    }
    DYNARRAY_PUSH(&part->pending, pending);
    row->mark = (uint32_t)part->pending.count;
    if (row->mark > PENDING_UNRESERVED) /* so that the step ends early enough to load them */
        spend(part, part->load_work);
}

static bool load_row(struct search_part *part, struct pending pending, struct buf *why) {
    forget_document(part);
    part->hit.number = pending.number;
    dcheck(pending.row->mark != 0); /* I1 */
    pending.row->mark = 0;          /* I1 */
    struct search_copies copies = {0};
    for (unsigned i = 0; i < part->width; i++) {
        if (!is_late(&part->sources[i]))
            continue;
        struct search_value value = read_column(part, &part->sources[i]);
        if (value.kind == SEARCH_VALUE_ABSENT && part->sources[i].fallback != 0)
            value = read_column(part, &part->sources[part->sources[i].fallback]);
        if (!search_rows__check_bytes(part->rows, current_row_bytes(part) + value.len, why) ||
            !count_copy(part, &copies, value.len, why))
            return false;
        if (part->list.len > UINT32_MAX)
            return search_fail(why, "SEARCH_LIMIT_OVER A document is too large to be returned");
        pending.row->values[i] = search_tree_keep(&part->rows->pool, value);
    }
    if (part->styler != NULL)
        search_styler_add(part->styler, pending.row, pending.number);
    return true;
}

static bool load_pending(struct search_part *part, struct budget *budget, struct buf *why) {
    size_t count = part->pending.count;
    int64_t work_before = budget_spent(budget);
    for (size_t i = 0; i < count; i++)
        if (!load_row(part, part->pending.items[i], why))
            return false;
    if (count != 0)
        part->load_work = (budget_spent(budget) - work_before) / (int64_t)count;
    part->pending.count = 0;
    part->pending_bytes = 0;
    bool is_ok = part->styler == NULL || search_styler_step(part->styler, why);
    end_lap(part, SEARCH_PROFILE_LOADING, 0);
    return is_ok;
}

/* ---- hits ---- */

/* True if the first stage is a SORT that has no room for the hit. The last sort key of that stage is always the
 * document's key. */
static bool is_beyond_limit(struct search_part *part) {
    const struct search_rows *rows = part->rows;
    const struct search_layout *layout = &rows->plan.stages[0].layout;
    if (rows->sink != 0 || rows->output.count < layout->rows_max)
        return false;
    if (rows->output.last == NULL)
        return true;
    const struct search_value *last = rows->output.last->values;
    for (unsigned i = 0; i < layout->key_count - 1; i++) {
        struct search_sort_key key = layout->keys[i];
        const struct search_source *source = &part->sources[key.column];
        struct search_value value = source->kind == SEARCH_SOURCE_SCORE
                                        ? search_value_of_number(part->hit.score)
                                        : read_column(part, source);
        int order = search_tree_compare(key, &value, &last[key.column]);
        if (order != 0)
            return order > 0;
    }
    int order =
        search_tree__compare_texts(search_index_key(part->options.index, part->hit.number),
                                   bytes_of(last[SEARCH_KEY_COLUMN].text, last[SEARCH_KEY_COLUMN].len));
    return layout->keys[layout->key_count - 1].is_descending ? order <= 0 : order >= 0;
}

/* Adds the current row to all its remaining groups. Returns false if the budget has ended first. */
static bool join_groups(struct search_rows *rows) {
    while (rows->groups_left != 0) {
        search_rows__join_group(rows);
        if (!budget_has_left(rows->pool.budget))
            break;
    }
    return rows->groups_left == 0;
}

/* Call it after a SORT has kept a row. If that SORT is by score and is full, later hits need at least the score of
 * its last row. */
static void raise_score_min(struct search_part *part) {
    const struct search_rows *rows = part->rows;
    const struct search_layout *layout = &rows->plan.stages[rows->sink].layout;
    struct search_sort_key key = layout->keys[0];
    if (rows->sink == 0 && rows->output.count == layout->rows_max && key.is_descending &&
        part->sources[key.column].kind == SEARCH_SOURCE_SCORE)
        part->score_min = rows->output.last->values[key.column].number;
}

ATTR_NOINLINE static bool add_hit(struct search_part *part, struct buf *why) {
    struct search_rows *rows = part->rows;
    struct search_row *kept;
    struct search_copies copies = {0};
    spend(part, (int64_t)part->width * COLUMN_WORK);
    for (unsigned i = 0; i < part->width; i++) {
        const struct search_source *source = &part->sources[i];
        rows->values[i] =
            source->is_early ? read_column(part, source) : (struct search_value){.kind = SEARCH_VALUE_ABSENT};
        if (!count_copy(part, &copies, rows->values[i].len, why))
            return false;
        if (UNLIKELY(copies.bytes + part->input.path_bytes > rows->limits.bytes_max))
            return search_fail(why, SEARCH_MEMORY_ERROR);
    }
    if (!check_paths(part, why) || !search_rows__push(rows, &part->scratch, why, &kept))
        return false;
    if (kept != NULL)
        raise_score_min(part);
    if (kept != NULL && part->late_count != 0)
        add_pending(part, kept);
    if (!join_groups(rows)) /* the document may change before the next step */
        for (unsigned i = 0; i < part->width; i++)
            rows->values[i] = search_value_copy(rows->values[i], &part->scratch);
    return true;
}

/* Returns false if the document of the current hit is ready. Otherwise puts the hit back, and the step must end. */
ATTR_NOINLINE static bool put_back_if_unready(struct search_part *part) {
    spend(part, FIND_WORK);
    if (part->options.is_ready(part->options.ctx, search_index_key(part->options.index, part->hit.number))) {
        part->ready_count++;
        return false;
    }
    search_match_put_back(part->match, &part->hit);
    part->rows->total--;
    end_lap(part, SEARCH_PROFILE_MATCHING, UINT64_MAX); /* subtracts the hit, which will be counted again */
    part->lacks_document = true;
    return true;
}

/* Call it when no row is pending, because the documents that were read ahead before are given up. */
static void read_documents_ahead(struct search_part *part, uint32_t first) {
    const struct search_part_options *options = &part->options;
    const uint32_t *numbers;
    unsigned count = search_match_upcoming(part->match, &numbers);
    count = MIN_OF(count, 2 * part->ready_count);
    part->lacks_document = false;
    part->ready_count = 0;
    bool wants_more = options->read_ahead(options->ctx, search_index_key(options->index, first), true);
    for (unsigned i = 0; i < count && wants_more; i++) {
        struct bytes key = search_index_key(options->index, numbers[i]);
        spend(part, FIND_WORK);
        wants_more = key.ptr == NULL || numbers[i] == first || options->read_ahead(options->ctx, key, false);
    }
}

static enum search_progress add_hits(struct search_part *part, struct budget *budget, struct buf *why) {
    if (!join_groups(part->rows))
        return SEARCH_PAUSED;
    do {
        end_lap(part, SEARCH_PROFILE_KEEPING, 0);
        enum search_match_result result = search_match_next(part->match, budget, &part->hit);
        end_lap(part, SEARCH_PROFILE_MATCHING, result == SEARCH_MATCH_HIT);
        if (result == SEARCH_MATCH_PAUSED)
            break;
        if (result == SEARCH_MATCH_END)
            return search_match_has_failed(part->match, why) ? SEARCH_FAILED : SEARCH_DONE;
        budget_charge(budget, HIT_WORK);
        part->rows->total++;
        if (part->list_kind == SEARCH_LIST_VECTOR)
            part->hit.score = -part->hit.distances[0];
        if (part->hit.score < part->score_min)
            continue;
        if (part->batch != NULL && search_batch_add(part->batch, part->hit.number))
            continue;
        forget_document(part);
        if (UNLIKELY(part->sorts_by_document) && put_back_if_unready(part))
            break;
        if (is_beyond_limit(part))
            continue;
        if (UNLIKELY(part->reads_document) && !part->sorts_by_document && put_back_if_unready(part))
            break;
        if (!add_hit(part, why))
            return SEARCH_FAILED;
    } while (budget_has_left(budget) && part->pending_bytes < PENDING_BYTES_MAX);
    return SEARCH_PAUSED;
}

/* Without a key filter, FT.TAGVALS reads the dictionary instead of the documents. */
static enum search_progress add_all_tags(struct search_part *part, struct budget *budget) {
    struct search_rows *rows = part->rows;
    const struct search_stage *group = &rows->plan.stages[0];
    do {
        struct bytes tag;
        enum search_match_result result =
            search_match_next_tag(part->match, part->sources[group->inputs[0]].nth, budget, &tag);
        if (result != SEARCH_MATCH_HIT)
            return result == SEARCH_MATCH_END ? SEARCH_DONE : SEARCH_PAUSED;
        struct search_value value = search_value_of_string(tag);
        search_rows__open(rows, &value);
    } while (budget_spend(budget, FIND_WORK));
    return SEARCH_PAUSED;
}

/* Call it when the matcher has ended and no row is pending. Returns SEARCH_PAUSED if another list follows. */
static enum search_progress end_list(struct search_part *part) {
    if (part->rows->profile != NULL)
        search_profile_end_list(part->rows->profile, part->list_kind, part->match, part->rows->output.count);
    if (part->input.vector_query == NULL || part->list_kind == SEARCH_LIST_VECTOR)
        return SEARCH_DONE;
    part->rows->text_list = part->rows->output;
    part->rows->output = (struct search_tree){0};
    struct search_match_options options = part->input.match;
    options.query = part->input.vector_query;
    options.scorer = NULL;
    search_match_free(part->match);
    part->match = search_match_new(part->options.index, &options);
    part->list_kind = SEARCH_LIST_VECTOR;
    part->is_prepared = part->has_all_hits = false;
    part->score_min = -HUGE_VAL;
    return SEARCH_PAUSED;
}

static bool is_styling(const struct search_part *part) {
    return part->styler != NULL && !search_styler_is_idle(part->styler);
}

enum search_progress search_part_step(struct search_part *part, struct budget *budget, struct buf *why) {
    part->rows->pool.budget = budget;
    search_profile_resume(part->rows->profile);
    if (!part->is_prepared) {
        part->is_prepared = search_match_prepare(part->match, budget);
        end_lap(part, SEARCH_PROFILE_MATCHING, 0);
        if (part->is_prepared && !part->options.is_alone && search_match_needs_statistics(part->match))
            return SEARCH_NEEDS_STATISTICS;
    }
    enum search_progress progress = SEARCH_PAUSED;
    bool reads_dictionary =
        part->options.command == SEARCH_COMMAND_TAGVALS && part->options.filter.accepts == NULL;
    if (part->is_prepared && !is_styling(part)) /* I2 */
        progress = reads_dictionary ? add_all_tags(part, budget) : add_hits(part, budget, why);
    if (part->batch != NULL)
        search_batch_flush(part->batch);
    end_lap(part, SEARCH_PROFILE_KEEPING, 0);
    uint32_t last_number = part->hit.number;
    bool is_ok = progress != SEARCH_FAILED && load_pending(part, budget, why) && check_paths(part, why) &&
                 search_rows__check_bytes(part->rows, search_part_bytes(part), why);
    if (!is_ok)
        return SEARCH_FAILED;
    if (part->lacks_document)
        read_documents_ahead(part, last_number);
    part->has_all_hits |= progress == SEARCH_DONE;
    return part->has_all_hits && !is_styling(part) ? end_list(part) : SEARCH_PAUSED;
}
