/* search_rows.c: runs the stages of a plan, on each shard and then on the coordinator.
 *
 * The documents of a query are spread over the shards, and sending all of them to one thread would be slow. So each
 * shard runs the stages up to the first blocking one (a SORT or a GROUP), and sends only what that stage holds. For
 * example:
 *
 *     FT.AGGREGATE bikes * GROUPBY 1 @kind REDUCE AVG 1 @price AS mean SORTBY 2 @mean DESC
 *
 *     shard 0: hits -> GROUP   road (1 row, sum 900), city (1, 400) --+
 *     shard 1: hits -> GROUP   road (1, 1500) ------------------------+-> merge   road (2, 2400), city (1, 400)
 *                                                                         finish  road 1200, city 400
 *                                                                         SORT -> reply
 *
 * The blocking stage that is being filled is the *sink*, and it keeps its rows in a tree (search_tree.h). The
 * coordinator adds the trees of the other shards to one of them. Then, for each further blocking stage, it takes the
 * rows out of the tree and passes them through the APPLY and FILTER stages in between, into a new tree. A GROUP
 * does not order its rows. It appends them, and finds them again through a hash set (search_set.h).
 *
 * The first stage of FT.HYBRID has two trees, one for each list. Both are merged before fusion gives any row its rank.
 *
 *   I1  The sink is a SORT or a GROUP. The stages from `first` up to the sink are APPLY or FILTER.
 *   I2  A SORT holds at most its offset plus its count of rows, so `LIMIT 0 10` keeps ten rows on each shard.
 *   I3  Until the merge, a row has copies of its values, because documents may change. From the merge on, rows share
 *       their values, and the pools of all shards live as long as the result. */
#include "core/search/results/search_rows_internal.h"

#include "core/base/mem.h"

#include <inttypes.h>

/* A row cannot pause between its expressions. So their work together is limited to about twice that of one. */
enum { ROW_WORK = 10, ROW_WORK_MAX = 2 * SEARCH_EXPR_BYTES_MAX };

struct search_rows *search_rows__new(const struct search_part_options *options, struct buf *why,
                                     struct search_plan_input *input_out) {
    struct search_rows *rows = mem_zalloc(sizeof *rows);
    if (!search_plan_build(options, &rows->pool.arena, why, &rows->plan, input_out)) {
        search_rows_free(rows);
        return NULL;
    }
    rng_init(&rows->pool.rng, options->random_seed);
    rows->limits = options->limits;
    rows->clock = options->clock;
    rows->begun_ns = options->begun_ns;
    if (options->is_profiled)
        rows->profile = search_profile_new(options, &rows->plan, input_out, &rows->pool.arena);
    rows->sink = rows->plan.first_blocking;
    rows->values = arena_zalloc(&rows->pool.arena, rows->plan.width_max * sizeof *rows->values);
    return rows;
}

void search_rows_free(struct search_rows *rows) {
    while (rows->others != NULL) {
        struct search_rows *other = rows->others;
        rows->others = other->next;
        search_rows_free(other);
    }
    for (struct search_import *import = rows->imports; import != NULL; import = import->next)
        buf_deinit(&import->exported);
    arena_deinit(&rows->pool.arena);
    mem_free(rows);
}

size_t search_rows_bytes(const struct search_rows *rows) {
    return sizeof *rows + rows->pool.arena.bytes + rows->others_bytes;
}

bool search_rows__check_bytes(const struct search_rows *rows, size_t bytes, struct buf *why) {
    return bytes <= rows->limits.bytes_max || search_fail(why, SEARCH_MEMORY_ERROR);
}

struct search_cursor_options search_rows_cursor_options(const struct search_rows *rows) {
    return rows->plan.cursor;
}

/* ---- one row ---- */

/* Sets groups_left to the number of groups that the current row joins: one for each combination of the items of its
 * arrays. */
static bool count_groups(struct search_rows *rows, const struct search_stage *stage, struct buf *why) {
    uint64_t count = 1;
    for (unsigned i = 0; i < stage->layout.width; i++) {
        struct search_value value = rows->values[stage->inputs[i]];
        if (value.kind == SEARCH_VALUE_ARRAY && value.len != 0)
            count *= value.len;
        if (count > UINT32_MAX)
            return search_fail(why, "SEARCH_LIMIT_OVER A row belongs to too many groups");
    }
    rows->groups_left = count;
    return true;
}

ATTR_HOT_INLINE void open_groups(struct search_rows *rows, const struct search_value *const *keys,
                                 unsigned count, struct search_row **groups_out) {
    const struct search_layout *layout = &rows->plan.stages[rows->sink].layout;
    uint32_t hashes[SEARCH_SET_BATCH_MAX];
    must(count != 0 && count <= SEARCH_SET_BATCH_MAX);
    for (unsigned i = 0; i < count; i++)
        hashes[i] = search_set_hash(&rows->groups, &rows->pool, keys[i], layout->key_count);
    search_set_prefetch_keys(&rows->groups, hashes, count);
    for (unsigned i = 0; i < count; i++) {
        struct search_value **key =
            search_set_open_key(&rows->groups, &rows->pool, keys[i], layout->key_count, hashes[i]);
        if (*key == NULL)
            *key = search_tree_append(&rows->output, layout, &rows->pool, keys[i])->values;
        groups_out[i] = CONTAINER_OF(*key, struct search_row, values);
    }
}

void search_rows__open_groups(struct search_rows *rows, const struct search_value *const *keys,
                              unsigned count, struct search_row **groups_out) {
    open_groups(rows, keys, count, groups_out);
}

struct search_row *search_rows__open(struct search_rows *rows, const struct search_value *values) {
    const struct search_stage *stage = &rows->plan.stages[rows->sink];
    if (stage->kind != SEARCH_STAGE_GROUP)
        return search_tree_add(&rows->output, &stage->layout, &rows->pool, values, 1);
    struct search_row *group;
    open_groups(rows, &values, 1, &group);
    return group;
}

void search_rows__join_group(struct search_rows *rows) {
    const struct search_stage *stage = &rows->plan.stages[rows->sink];
    struct search_value keys[SEARCH_GROUP_KEYS_MAX];
    uint64_t choices = rows->groups_left - 1; /* a mixed-radix number, with one digit for each array */
    for (unsigned i = 0; i < stage->layout.width; i++) {
        struct search_value value = rows->values[stage->inputs[i]];
        if (value.kind == SEARCH_VALUE_ARRAY && value.len != 0) {
            keys[i] = value.items[choices % value.len];
            choices /= value.len;
        } else if (value.kind == SEARCH_VALUE_ARRAY || value.kind == SEARCH_VALUE_ABSENT) {
            keys[i] = (struct search_value){.kind = SEARCH_VALUE_NULL};
        } else {
            keys[i] = value;
        }
    }
    struct search_row *group = search_rows__open(rows, keys);
    for (unsigned i; (i = rows->reduction_at) < stage->reduction_count;) {
        if (!search_reducer_add_step(stage->reductions[i].reducer, search_rows__state(group, stage, i),
                                     rows->values, &rows->pool))
            return;
        if (++rows->reduction_at < stage->reduction_count && !budget_has_left(rows->pool.budget))
            return; /* each reducer may copy a large value */
    }
    rows->reduction_at = 0;
    rows->groups_left--;
}

bool search_rows__push(struct search_rows *rows, struct arena *arena, struct buf *why,
                       struct search_row **kept_out) {
    const struct search_stage *sink = &rows->plan.stages[rows->sink];
    struct search_expr_context context = {
        .row = rows->values, .arena = arena, .budget = rows->pool.budget, .why = why};
    int64_t work_before = budget_spent(context.budget);
    /* What a copy of the results would take. They may all point into one value, and so take no memory yet. */
    struct search_copies copies = {0};
    budget_charge(context.budget, ROW_WORK);
    *kept_out = NULL;
    dcheck(sink->kind == SEARCH_STAGE_SORT || sink->kind == SEARCH_STAGE_GROUP); /* I1 */
    for (const struct search_stage *stage = &rows->plan.stages[rows->first]; stage < sink; stage++) {
        struct search_value result;
        dcheck(stage->expr != NULL); /* I1 */
        if (budget_spent(context.budget) - work_before > ROW_WORK_MAX)
            return search_fail(why, "SEARCH_LIMIT_OVER The expressions of one row process too many bytes");
        if (!search_expr_evaluate(stage->expr, &context, &result))
            return false;
        bool is_passed = stage->kind == SEARCH_STAGE_APPLY || search_value_is_true(result);
        search_profile_lap(rows->profile, SEARCH_PROFILE_STAGES + (size_t)(stage - rows->plan.stages),
                           is_passed);
        if (stage->kind == SEARCH_STAGE_APPLY) {
            rows->values[stage->column] = result;
            if (!rows->pool.is_sharing && !search_rows__count_copy(&copies, search_value_bytes(result)))
                return search_fail(why, SEARCH_COPIES_ERROR);
            if (!search_rows__check_bytes(rows, copies.bytes, why))
                return false;
        } else if (!is_passed) {
            rows->total--;
            return true;
        }
    }
    if (sink->kind == SEARCH_STAGE_GROUP)
        return count_groups(rows, sink, why);
    *kept_out = search_tree_add(&rows->output, &sink->layout, &rows->pool, rows->values, 1);
    dcheck(rows->output.count <= sink->layout.rows_max); /* I2 */
    return true;
}

/* ---- merging ---- */

void search_rows_add(struct search_rows *rows, struct search_rows *other) {
    must(other->others == NULL);
    must(other->imports == NULL);
    other->next = rows->others;
    rows->others = rows->unmerged = other;
    rows->others_bytes += search_rows_bytes(other);
    rows->total += other->total;
    if (rows->profile != NULL)
        search_profile_add(rows->profile, other->profile);
}

unsigned search_rows__transfer_max(const struct search_rows *rows) {
    const struct search_stage *stage = &rows->plan.stages[rows->sink];
    return stage->kind == SEARCH_STAGE_GROUP && stage->layout.width <= SEARCH_BATCH_KEYS_MAX
               ? SEARCH_SET_BATCH_MAX
               : 1;
}

void search_rows__take_sources(struct search_rows *rows, struct search_tree *from) {
    enum { KEY_BYTES_MAX = 4096 };
    struct search_transfer *transfer = &rows->transfer;
    unsigned count_max = search_rows__transfer_max(rows), width = rows->plan.stages[rows->sink].layout.width;
    transfer->count = transfer->at = 0;
    for (size_t bytes = 0; from->count != 0 && transfer->count < count_max && bytes < KEY_BYTES_MAX;) {
        const struct search_row *row = transfer->sources[transfer->count++] =
            search_tree_take_first(from, &rows->pool);
        for (unsigned i = 0; i < width; i++)
            bytes += row->values[i].kind == SEARCH_VALUE_ARRAY ? KEY_BYTES_MAX : row->values[i].len;
    }
}

/* Merges the next groups of another shard into the output. If a reducer pauses, the next call continues there. */
static void merge_groups(struct search_rows *rows) {
    const struct search_stage *stage = &rows->plan.stages[rows->sink];
    struct search_transfer *transfer = &rows->transfer;
    if (transfer->at == transfer->count) {
        const struct search_value *keys[SEARCH_SET_BATCH_MAX];
        search_rows__take_sources(rows, &rows->unmerged->output);
        for (unsigned i = 0; i < transfer->count; i++)
            keys[i] = transfer->sources[i]->values;
        search_rows__open_groups(rows, keys, transfer->count, transfer->targets);
    }
    do {
        struct search_row *source = transfer->sources[transfer->at],
                          *target = transfer->targets[transfer->at];
        for (unsigned i; (i = rows->reduction_at) < stage->reduction_count; rows->reduction_at++)
            if (!search_reducer_merge_step(stage->reductions[i].reducer, search_rows__state(target, stage, i),
                                           search_rows__state(source, stage, i), &rows->pool))
                return;
        search_tree_release(source, &stage->layout, &rows->pool);
        rows->reduction_at = 0;
    } while (++transfer->at < transfer->count && budget_has_left(rows->pool.budget));
}

/* Moves the first row of another shard's SORT into this one's. */
static void merge_sorted_row(struct search_rows *rows, struct search_tree *into, struct search_tree *from) {
    const struct search_layout *layout = &rows->plan.stages[rows->sink].layout;
    struct search_row *row = search_tree_take_first(from, &rows->pool);
    if (search_tree_add(into, layout, &rows->pool, row->values, 1) == NULL)
        *from = (struct search_tree){0}; /* the remaining rows are beyond the limit too */
    search_tree_release(row, layout, &rows->pool);
}

/* Merges the next piece of `unmerged`. */
static void merge_next(struct search_rows *rows) {
    struct search_rows *other = rows->unmerged;
    dcheck(rows->pool.is_sharing); /* I3 */
    if (other->text_list.count != 0)
        merge_sorted_row(rows, &rows->text_list, &other->text_list);
    else if (other->output.count == 0 && rows->transfer.at == rows->transfer.count)
        rows->unmerged = other->next;
    else if (rows->plan.stages[rows->sink].kind == SEARCH_STAGE_GROUP)
        merge_groups(rows);
    else
        merge_sorted_row(rows, &rows->output, &other->output);
}

/* Moves the next row of the input into `values`, and computes the results of its reducers. Returns false if a
 * reducer has paused, and needs another call. */
static bool read_row(struct search_rows *rows) {
    const struct search_stage *stage = &rows->plan.stages[rows->first - 1];
    unsigned width = stage->layout.width;
    if (rows->taken == NULL) {
        rows->taken = search_tree_take_first(&rows->input, &rows->pool);
        memcpy(rows->values, rows->taken->values, width * sizeof *rows->values);
        memset(rows->values + width, 0, (rows->plan.width_max - width) * sizeof *rows->values);
        budget_charge(rows->pool.budget, rows->plan.width_max);
    }
    for (unsigned i; (i = rows->reduction_at) < stage->reduction_count; rows->reduction_at++)
        if (!search_reducer_finish_step(stage->reductions[i].reducer,
                                        search_rows__state(rows->taken, stage, i), &rows->pool,
                                        &rows->values[width + i]))
            return false;
    search_tree_release(rows->taken, &stage->layout, &rows->pool);
    rows->taken = NULL;
    rows->reduction_at = 0;
    return true;
}

static bool is_fusing(const struct search_rows *rows) {
    return rows->plan.fusion != NULL && rows->sink == SEARCH_FUSION_STAGE &&
           rows->text_list.count + rows->input.count != 0;
}

/* FT.HYBRID: adds the best remaining row of a list to the union of both lists. */
static void fuse_row(struct search_rows *rows) {
    const struct search_fusion *fusion = rows->plan.fusion;
    const struct search_layout *layout = &rows->plan.stages[rows->sink].layout;
    enum search_list_kind list = rows->text_list.count != 0 ? SEARCH_LIST_TEXT : SEARCH_LIST_VECTOR;
    struct search_row *row =
        search_tree_take_first(list == SEARCH_LIST_TEXT ? &rows->text_list : &rows->input, &rows->pool);
    if (rows->rankings[list].count < fusion->length_max[list])
        search_hybrid_add_score(fusion, list, row->values[fusion->order_column].number, &rows->rankings[list],
                                search_tree_add(&rows->output, layout, &rows->pool, row->values, 1)->values);
    search_tree_release(row, layout, &rows->pool);
}

/* Call it when the sink has all its rows. They become the result, or the input of the following stages. */
static enum search_progress end_stage(struct search_rows *rows, struct buf *why) {
    const struct search_plan *plan = &rows->plan;
    search_profile_lap(rows->profile, SEARCH_PROFILE_STAGES + rows->sink,
                       rows->output.count + rows->text_list.count);
    if (plan->stages[rows->sink].sets_total)
        rows->total = rows->output.count;
    if (rows->sink == plan->stage_count - 1) {
        uint64_t rows_max = plan->command == SEARCH_COMMAND_AGGREGATE ? rows->limits.aggregate_rows_max
                                                                      : rows->limits.search_rows_max;
        if (plan->command == SEARCH_COMMAND_TAGVALS || rows->output.count <= rows_max)
            return SEARCH_DONE;
        search_fail(why, "SEARCH_LIMIT_OVER The result exceeds maximum of %" PRIu64 " rows", rows_max);
        return SEARCH_FAILED;
    }
    rows->input = rows->output;
    rows->output = (struct search_tree){0};
    rows->groups = (struct search_set){0};
    rows->skipped = 0;
    rows->first = ++rows->sink;
    while (plan->stages[rows->sink].expr != NULL)
        rows->sink++;
    return SEARCH_PAUSED;
}

/* Does one piece of the merge. If `out` is not NULL, the first sink is exported to it instead of being passed on. */
static enum search_progress advance(struct search_rows *rows, struct buf *out, struct buf *why) {
    const struct search_stage *sink = &rows->plan.stages[rows->sink];
    struct search_row *kept;
    if (rows->unmerged != NULL) {
        merge_next(rows);
    } else if (rows->unread != NULL) {
        return search_rows__import_next(rows, why) ? SEARCH_PAUSED : SEARCH_FAILED;
    } else if (out != NULL) {
        return search_rows__export_next(rows, out);
    } else if (is_fusing(rows)) {
        fuse_row(rows);
    } else if (rows->groups_left != 0) {
        search_rows__join_group(rows);
    } else if (rows->taken != NULL || rows->input.count != 0) {
        if (read_row(rows) && !search_rows__push(rows, &rows->pool.arena, why, &kept))
            return SEARCH_FAILED;
    } else if (rows->skipped < sink->offset && rows->output.count != 0) {
        search_tree_take_first(&rows->output, &rows->pool);
        rows->skipped++;
    } else {
        return end_stage(rows, why);
    }
    return SEARCH_PAUSED;
}

static enum search_progress advance_all(struct search_rows *rows, struct buf *out, struct budget *budget,
                                        struct buf *why) {
    enum search_progress progress;
    rows->pool.budget = budget;
    rows->pool.is_sharing = true;
    search_profile_resume(rows->profile);
    do {
        if (!search_rows__check_bytes(rows, search_rows_bytes(rows) + rows->pool.shared_bytes, why))
            return SEARCH_FAILED;
        progress = advance(rows, out, why);
        search_profile_lap(rows->profile, SEARCH_PROFILE_STAGES + rows->sink, 0);
    } while (progress == SEARCH_PAUSED && budget_has_left(budget));
    return progress;
}

enum search_progress search_rows_merge_step(struct search_rows *rows, struct budget *budget,
                                            struct buf *why) {
    return advance_all(rows, NULL, budget, why);
}

enum search_progress search_rows_export_step(struct search_rows *rows, struct buf *out, struct budget *budget,
                                             struct buf *why) {
    return advance_all(rows, out, budget, why);
}
