/* cmd_json_change.c: orders the matches of a write, checks its limits, and propagates it.
 *
 * One change must not move the place of a later one. So matches are changed from the inside out, and from the end of
 * each array: deleting $[0,2] removes element 2 first. Members are changed in the order of their names, as in Redis.
 * That order is visible, because the last member of an object moves into the position of a deleted one.
 *
 * A command with a plain path (json_path.h) is propagated unchanged. For any other path, a new command is built for
 * each place, since a Redis replica would refuse the path or find other matches. */
#include "core/base/dynarray.h"
#include "core/handlers/cmd_memory.h"
#include "core/types/json/cmd_json.h"

#include "core/types/json/errors.def"

#include <stdlib.h>

enum { COPIED_BYTES_PER_STEP = 2 }; /* of a value that is added in several places */

bool json_change_open(struct json_change *change, struct exec *x, struct bytes key, int path_at) {
    change->path_at = path_at < x->argc ? path_at : 0;
    change->name = BYTES_NONE;
    change->operand_count = change->path_at != 0 ? (size_t)(x->argc - path_at - 1) : 0;
    change->operands = x->argv + x->argc - change->operand_count;
    change->is_new = change->is_by_value = change->is_merge = false;
    change->replacement = NULL;
    change->order = NULL;
    change->count = 0;
    change->added = change->repeated = change->widened = change->visits = change->inner_steps = 0;
    return json_call_open(&change->call, x, key, true);
}

void json_change_close(struct json_change *change) {
    json_call_close(&change->call);
    mem_free(change->order);
}

bool json_change_find(struct json_change *change) {
    struct json_call *call = &change->call;
    if (call->doc.block == NULL)
        return json_reply_error(call->x, REPLY_ERR_JSON_NO_KEY);
    return json_call_find(call, json_arg_path(call->x, change->path_at));
}

bool json_change_check_replay(const struct json_change *change) {
    struct exec *x = change->call.x;
    return change->call.matches.count != 0 || change->is_new || !exec_may_replay_redis(x) ||
           json_reply_error(x, REPLY_ERR_JSON_DEEP_PATH);
}

void json_change_note_missing(const struct json_change *change) {
    if (change->call.matches.has_missing_name && exec_may_replay_redis(change->call.x))
        exec_note_ambiguous(change->call.x, change->call.kv.key,
                            "with json-auto-create-deep-paths, it creates a path that stays missing here");
}

void json_change_place(const struct json_change *change, size_t nth, struct json_place *place_out) {
    exec_spend_unstoppable(change->call.x, JSON_PLACE_WORK); /* every loop that changes places comes here */
    json_matches_place(&change->call.matches, change->order[nth], place_out);
    if (change->name.ptr != NULL)
        place_out->steps[place_out->depth++] = (struct json_step){change->name, 0};
}

/* Orders two places by their first differing step: names ascending, indexes descending. Returns 0 if the places are
 * equal or one is inside the other. */
static int compare_steps(const struct json_place *a, const struct json_place *b) {
    for (unsigned i = 0; i < a->depth && i < b->depth; i++) {
        const struct json_step *x = &a->steps[i];
        const struct json_step *y = &b->steps[i];
        if (x->index != y->index)
            return x->name.ptr != NULL ? bytes_compare(x->name, y->name) : x->index > y->index ? -1 : 1;
    }
    return 0;
}

static int compare_matches(const void *first, const void *second, void *matches) {
    struct json_place a;
    struct json_place b;
    uint32_t i = *(const uint32_t *)first;
    uint32_t j = *(const uint32_t *)second;
    json_matches_place(matches, i, &a);
    json_matches_place(matches, j, &b);
    int order = compare_steps(&a, &b);
    return order != 0 ? order : a.depth != b.depth ? (int)b.depth - (int)a.depth : (i > j) - (i < j);
}

bool json_change_is_repeated(const struct json_change *change, size_t nth) {
    const struct json_match *at = change->call.matches.at;
    return nth != 0 && at[change->order[nth]].value == at[change->order[nth - 1]].value;
}

/* Drops the chosen matches that are repeated or inside another. In the sorted order, those come just before the match
 * that contains them. */
static void keep_outermost(struct json_change *change) {
    struct json_place places[2];
    size_t kept = 0;
    for (size_t i = change->count; i-- > 0;) {
        json_change_place(change, i, &places[kept % 2]);
        if (kept == 0 || compare_steps(&places[0], &places[1]) != 0)
            change->order[change->count - ++kept] = change->order[i];
    }
    memmove(change->order, change->order + change->count - kept, kept * sizeof *change->order);
    change->count = kept;
}

void json_change_choose(struct json_change *change, unsigned kinds, unsigned flags) {
    struct json_matches *matches = &change->call.matches;
    change->order = mem_alloc((matches->count + 1) * sizeof *change->order);
    for (size_t i = 0; i < matches->count; i++)
        if ((kinds >> json_value_kind(matches->at[i].value) & 1) != 0)
            change->order[change->count++] = (uint32_t)i;
    if (change->count < 2 || (change->call.path.is_plain && (flags & JSON_CHANGE_SORTED) == 0))
        return;
    qsort_r(change->order, change->count, sizeof *change->order, compare_matches, matches);
    if ((flags & JSON_CHANGE_OUTERMOST) != 0)
        keep_outermost(change);
}

void json_change_note_numbers(struct json_change *change) {
    struct json_place place;
    for (size_t i = 0; i < change->count && !change->is_by_value; i++) {
        if (!json_value_is_number(change->call.matches.at[change->order[i]].value))
            continue;
        json_change_place(change, i, &place);
        change->is_by_value = place.depth != 0 && place.steps[place.depth - 1].name.ptr == NULL;
    }
    change->call.path.is_plain &= !change->is_by_value;
}

/* The bytes that `old` grows by when `value` replaces it or is merged into it. O(size of `value`). */
static uint64_t growth_of(const struct json_value *old, const struct json_value *value, bool is_merge) {
    if (!is_merge || json_value_kind(old) != JSON_OBJECT || json_value_kind(value) != JSON_OBJECT) {
        size_t bytes = json_doc_value_bytes(value, SIZE_MAX);
        return bytes - json_doc_value_bytes(old, bytes);
    }
    uint64_t growth = 0;
    struct json_iter it, found;
    for (json_iter_init(&it, value, 0, NULL); json_iter_next(&it);) {
        dcheck(it.name != NULL);
        if (json_value_find_name(old, json_value_string(it.name), &found))
            growth += growth_of(found.value, it.value, true);
        else if (json_value_kind(it.value) != JSON_NULL)
            growth += json_doc_value_bytes(it.name, SIZE_MAX) + json_doc_value_bytes(it.value, SIZE_MAX);
    }
    return growth;
}

/* `added` is the part of change->added for the chosen matches. What they replace is subtracted. Only measured growth is
 * claimed: change->added is a length of text, which can be far more, and other shards would evict keys for it. */
static bool fits_maxmemory(const struct json_change *change, uint64_t added) {
    const struct exec *x = change->call.x;
    if (change->replacement == NULL)
        return cmd_memory_fits_limit(x, change->added, 0);
    uint64_t growth = 0;
    for (size_t i = 0; i < change->count; i++)
        growth +=
            growth_of(change->call.matches.at[change->order[i]].value, change->replacement, change->is_merge);
    return cmd_memory_fits_limit(x, change->added - added + growth, 0) && cmd_memory_claim(x, growth, 0);
}

/* The paths of the places count as added bytes too, because each may be propagated as a command of its own. */
bool json_change_fits(struct json_change *change, int first, int last, unsigned depth) {
    struct json_call *call = &change->call;
    struct exec *x = call->x;
    bool is_replay = exec_is_replay(x);
    uint64_t each = change->name.len;
    uint64_t places = 0;
    uint64_t steps = 0;
    struct json_place place;
    for (int i = first; i <= last; i++)
        each += x->argv[i].len + 1;
    for (size_t i = 0; i < change->count; i++) {
        json_change_place(change, i, &place);
        if (place.depth + depth > (is_replay ? JSON_DEPTH_MAX : JSON_WRITE_DEPTH_MAX) && first <= last)
            return json_reply_error(x, REPLY_ERR_JSON_DEPTH);
        for (unsigned step = 0; !call->path.is_plain && step < place.depth; step++)
            places += place.steps[step].name.len + 4;
        if (steps < call->matches.steps_left + JSON_STEPS_PER_BYTE * each && !is_replay)
            steps += change->visits * call->matches.at[change->order[i]].place_steps + change->inner_steps;
    }
    uint64_t added = each < JSON_DOC_TEXT_MAX ? each * change->count : JSON_DOC_TEXT_MAX;
    change->added += added;
    change->repeated += change->count > 1 ? added + places : 0;
    if (!is_replay && change->repeated > exec_string_bytes_max(x))
        return json_reply_error(x, REPLY_ERR_JSON_GROWTH);
    steps += change->count > 1 && !is_replay ? added / COPIED_BYTES_PER_STEP : 0;
    if (steps > JSON_STEPS_PER_BYTE * each && !json_call_spend(call, steps - JSON_STEPS_PER_BYTE * each))
        return json_reply_error(x, REPLY_ERR_JSON_STEPS);
    uint64_t len = json_call_size(call) + change->widened;
    if (change->added > JSON_DOC_TEXT_MAX ||
        len + change->added * (is_replay ? 1 : JSON_TEXT_GROWTH_MAX) > JSON_DOC_TEXT_MAX)
        return json_reply_error(x, REPLY_ERR_JSON_SIZE);
    if (change->count > 1 && !fits_maxmemory(change, added))
        return json_reply_error(x, REPLY_ERR_OOM);
    return cmd_memory_probe(x, added);
}

void json_change_replace(struct json_change *change, struct json_doc doc) {
    struct json_call *call = &change->call;
    if (call->doc.is_large)
        lazyfree_put(&call->x->engine->lazyfree, json_new(BYTES_LIT(""), call->doc));
    else
        json_doc_free(call->doc);
    call->doc = doc;
}

void json_change_put(struct json_change *change, const struct json_place *place,
                     const struct json_value *value) {
    if (place->depth == 0)
        json_change_replace(change, json_doc_new(value, change->call.doc.seed));
    else
        json_doc_put(&change->call.doc, place, value);
}

void json_change_store(struct json_change *change) {
    struct key_view *kv = &change->call.kv;
    if (kv->entry == NULL) {
        key_put(kv, json_new(kv->key, change->call.doc));
        return;
    }
    json_set_doc(kv->entry, change->call.doc);
    key_swap(kv, kv->entry);
}

void json_change_effect(struct json_change *change, struct bytes name, const struct json_place *place,
                        const struct bytes *operands, size_t operand_count) {
    struct buf path = {0};
    struct DYNARRAY(struct bytes) argv = {0};
    if (effect_try_count(&change->call.kv))
        return;
    json_path_put_place(&path, place);
    const struct bytes head[] = {name, change->call.kv.key, buf_bytes(&path)};
    memcpy(DYNARRAY_EXTEND(&argv, COUNT_OF(head)), head, sizeof head);
    for (size_t i = 0; i < operand_count; i++)
        DYNARRAY_PUSH(&argv, operands[i]);
    effect_put(&change->call.kv, (int)argv.count, argv.items);
    DYNARRAY_DEINIT(&argv);
    buf_deinit(&path);
}

static void put_value_effect(struct json_change *change, const struct json_place *place) {
    struct buf text = {0};
    (void)json_write(&(struct json_writer){.out = &text, .len_max = SIZE_MAX},
                     json_doc_find(change->call.doc, place));
    json_change_effect(change, BYTES_LIT("JSON.SET"), place, (struct bytes[]){buf_bytes(&text)}, 1);
    buf_deinit(&text);
}

void json_change_publish(struct json_change *change, const char *event) {
    struct key_view *kv = &change->call.kv;
    struct json_place place;
    if (change->is_by_value)
        keep_outermost(change);
    if (change->call.path.is_plain) {
        effect_put_verbatim(kv);
    } else {
        for (size_t i = 0; i < change->count; i++) {
            json_change_place(change, i, &place);
            if (change->is_by_value)
                put_value_effect(change, &place);
            else
                json_change_effect(change, kv->x->argv[0], &place, change->operands, change->operand_count);
        }
        *effect_dirty_counter(kv) -= change->count - 1;
    }
    exec_event(kv, EVENT_MODULE, event);
}

void json_change_end(struct json_change *change, const char *event) {
    if (change->count == 0)
        return;
    json_change_store(change);
    json_change_publish(change, event);
}
