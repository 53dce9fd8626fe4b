/* sort_job.c: the stages of SORT: collect elements, compute weights, sort, output.
 *
 *   I1  Elements and short weights are copied to an arena, so they stay valid for the life of the job.
 *   I2  Nothing else is copied for each element, because a list can name one large value any number of times. A long
 *       weight points into its value, and is valid until STORE replaces a key. The value of a GET pattern goes straight
 *       to the reply or the new list.
 *
 * The sort is a stable merge sort, which matches Redis built with glibc. Equal numeric weights are ordered by
 * element, so the result does not depend on the encoding. As in Redis, ALPHA follows locale-collate and ignores
 * what comes after a zero byte. With STORE it compares all bytes instead, so that replicas and the AOF do not depend on
 * the locale.
 *
 * Elements are copied so that later lookups and STORE, which may access the sorted key itself, cannot invalidate
 * them. The copy costs less than the reply. */
#include "core/handlers/generic/sort_job.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/config_locale.h"
#include "core/config/sections/cluster.h"
#include "core/handlers/cmd_memory.h"
#include "core/handlers/fields/cmd_fields.h"
#include "core/handlers/generic/sort_elements.h"
#include "core/value/hash.h"

#include <math.h>
#include <stdlib.h>

enum { COLLATED_NS = 50, COLLATED_NS_PER_BYTE = 10 };
enum { COMPARED_BYTES_PER_NS = 16, REACHED_KEYS_MAX = 128, REACHED_BYTES_MAX = 64 << 10 };

struct sort_item {
    struct bytes text;
    struct bytes weight; /* sort key with ALPHA */
    double number;       /* sort key without ALPHA */
    bool has_weight;
};

/* The unit that the sort moves. `prefix` (see prefix_of) decides most comparisons without reading the item. */
struct sort_key {
    uint64_t prefix;
    const struct sort_item *item;
};

/* ---- pattern lookups ---- */

/* A key or hash field named by a BY or GET pattern. */
struct sort_lookup {
    struct bytes key;
    struct bytes field; /* valid if has_field */
    bool has_field;
};

/* Returns true if the lookup finds a string. *text_out then points into the entry or `scratch`. */
static bool read_lookup(struct exec *x, const struct sort_lookup *lookup, char scratch[NUM_INT_TEXT_MAX],
                        struct bytes *text_out) {
    struct key_view kv;
    struct hash_item item;
    *text_out = BYTES_NONE;
    if (!key_open_read(x, lookup->key, &kv))
        return false;
    if (!lookup->has_field) {
        if (entry_type(kv.entry) != VALUE_STRING)
            return false;
        *text_out = str_view(kv.entry, scratch);
        return true;
    }
    if (entry_type(kv.entry) != VALUE_HASH || !hash_find(kv.entry, lookup->field, &item))
        return false;
    if (field_expiry_is_past(x, item.expire_ms)) {
        x->has_hidden_key = true;
        return false;
    }
    if (item.value.ptr == item.value_scratch) { /* a formatted integer; must outlive `item` */
        memcpy(scratch, item.value_scratch, item.value.len);
        item.value.ptr = scratch;
    }
    *text_out = item.value;
    return true;
}

static void put_key_name(struct buf *to, const struct sort_pattern *pattern, struct bytes element) {
    buf_reserve(to, 1); /* an empty key needs a pointer too */
    buf_put_bytes(to, pattern->prefix);
    buf_put_bytes(to, element);
    buf_put_bytes(to, pattern->suffix);
}

/* Asks for access to the keys that a pattern names for the items from `first` up to `end`, many at a time. Returns
 * false if the command must be retried or must stop. */
static bool reach_pattern(struct sort_job *job, struct exec *x, struct bytes text, size_t first, size_t end) {
    struct sort_pattern pattern = sort_pattern_of(text);
    if (!sort_pattern_has_keys(&pattern) || exec_has_all_keys(x))
        return true;
    while (first < end) {
        struct bytes names[REACHED_KEYS_MAX];
        size_t count = 0, at = job->key.len = 0;
        for (; count < REACHED_KEYS_MAX && first < end && job->key.len < REACHED_BYTES_MAX; count++) {
            size_t before = job->key.len;
            put_key_name(&job->key, &pattern, job->items[first++].text);
            names[count].len = job->key.len - before;
        }
        for (size_t i = 0; i < count; at += names[i++].len)
            names[i].ptr = job->key.ptr + at;
        if (!exec_spend(x, (int64_t)(count * CMD_ELEMENT_WORK + at)) ||
            exec_reach(x, names, count, false) == EXEC_REACH_RETRY)
            return false;
    }
    return true;
}

/* Looks up the key or field that `pattern` names for `element`, as read_lookup does. Sets x->has_remote_source if that
 * key is on another shard than the destination of STORE, so that the result is propagated instead of the command. */
static bool run_lookup(struct sort_job *job, struct exec *x, const struct sort_pattern *pattern,
                       struct bytes element, char scratch[NUM_INT_TEXT_MAX], struct bytes *text_out) {
    const struct placement *placement = &x->engine->placement;
    job->key.len = 0;
    put_key_name(&job->key, pattern, element);
    struct sort_lookup lookup = {
        .key = buf_bytes(&job->key), .field = pattern->field, .has_field = pattern->kind == SORT_FIELD};
    if (job->plan.store_at && !x->has_remote_source)
        x->has_remote_source =
            placement_owner(placement, lookup.key) != placement_owner(placement, x->argv[job->plan.store_at]);
    return read_lookup(x, &lookup, scratch, text_out);
}

/* Finds the weights that BY names. Returns false if the command must stop. */
static bool find_weights(struct sort_job *job, struct exec *x) {
    struct sort_pattern by = sort_pattern_of(x->argv[job->plan.by_at]);
    char scratch[NUM_INT_TEXT_MAX];
    if (!reach_pattern(job, x, x->argv[job->plan.by_at], 0, job->item_count))
        return false;
    for (struct sort_item *item = job->items; item < job->items + job->item_count; item++) {
        item->has_weight = run_lookup(job, x, &by, item->text, scratch, &item->weight);
        if (item->has_weight && item->weight.len <= sizeof scratch) /* I1, I2 */
            item->weight = arena_copy(&job->arena, item->weight);
        if (!exec_spend(x, CMD_ELEMENT_WORK + (int64_t)(job->key.len + item->weight.len)))
            return false;
    }
    return true;
}

/* ---- collecting ---- */

static void add_element(void *ctx, struct bytes text) {
    struct sort_job *job = ctx;
    text = arena_copy(&job->arena, text);
    job->items[job->item_count++] = (struct sort_item){.text = text, .weight = text, .has_weight = true};
}

/* Applies LIMIT to `count` elements, setting job->from and job->to. */
static void find_range(struct sort_job *job, size_t count) {
    const struct sort_plan *plan = &job->plan;
    uint64_t from = (uint64_t)MAX_OF(plan->limit_start, 0);
    uint64_t left = from < count ? count - from : 0;
    uint64_t wanted = plan->limit_count < 0 ? left : MIN_OF((uint64_t)plan->limit_count, left);
    job->from = (size_t)MIN_OF(from, count);
    job->to = job->from + (size_t)wanted;
}

/* Sets have no defined order. Forces an ALPHA sort where the result must be deterministic: with STORE, and in a
 * script or transaction. */
static void force_deterministic_order(struct sort_job *job, const struct exec *x, enum value_type type) {
    if (job->plan.is_unsorted && type == VALUE_SET && (job->plan.store_at || x->is_nested)) {
        job->plan.is_unsorted = false;
        job->plan.is_alpha = true;
    }
}

static void collect(struct sort_job *job, const struct exec *x, const struct entry *e) {
    force_deterministic_order(job, x, entry_type(e));
    size_t count = sort_elements_count(e);
    find_range(job, count);
    struct sort_elements how = {.first = 0,
                                .count = count,
                                .live_from_ms = cmd_fields_live_from_ms(x),
                                .add = add_element,
                                .ctx = job};
    if (job->plan.is_unsorted && entry_type(e) != VALUE_SET) {
        how.is_reverse = job->plan.is_desc;
        how.first = job->from; /* copy only the LIMIT range */
        how.count = job->to - job->from;
        job->from = 0;
        job->to = how.count;
    }
    job->items = mem_alloc((how.count + 1) * sizeof *job->items);
    sort_elements_visit(e, &how);
    if (entry_type(e) == VALUE_SET) /* expired members were skipped */
        find_range(job, job->item_count);
    else
        dcheck(job->item_count == how.count);
}

bool sort_job_begin(struct sort_job *job, struct exec *x) {
    struct key_view kv;
    *job = (struct sort_job){0};
    if (!sort_plan_parse(&job->plan, x->command, x->argc, x->argv, x->out))
        return false;
    if (config_cluster(x->engine->config)->cluster_enabled && !exec_is_replay(x) &&
        !sort_plan_check_slots(&job->plan, x->argv, x->out))
        return false;
    if (key_open_read(x, x->argv[1], &kv)) {
        if (!sort_elements_is_sortable(entry_type(kv.entry))) {
            resp_err(x->out, REPLY_ERR_WRONGTYPE);
            return false;
        }
        cmd_fields_note_source(&kv);
        collect(job, x, kv.entry);
    }
    return job->plan.by_at == 0 || job->plan.is_unsorted || find_weights(job, x);
}

/* ---- sorting ---- */

/* Returns false after replying that a weight is not a number, or if the command must stop. A missing weight is 0. */
static bool parse_weights(struct sort_job *job, struct exec *x) {
    for (struct sort_item *item = job->items; item < job->items + job->item_count; item++) {
        if (item->has_weight && !num_parse_double(item->weight, &item->number)) {
            resp_errorf(x->out, "ERR One or more scores can't be converted into double");
            return false;
        }
        if (!exec_spend(x, (int64_t)item->weight.len))
            return false;
    }
    return true;
}

/* Ends each weight at its first zero byte. Returns false if the command must stop. */
static bool cut_weights(struct sort_job *job, struct exec *x) {
    for (struct sort_item *item = job->items; item < job->items + job->item_count; item++) {
        if (item->weight.len != 0)
            item->weight.len = strnlen(item->weight.ptr, item->weight.len);
        if (!exec_spend(x, (int64_t)(item->weight.len / COMPARED_BYTES_PER_NS)))
            return false;
    }
    return true;
}

static const char *as_c_string(struct buf *scratch, struct bytes text) {
    scratch->len = 0;
    buf_put_bytes(scratch, text);
    buf_put_char(scratch, '\0');
    return scratch->ptr;
}

/* Like is_in_order, for two items with weights under job->is_collated. */
static bool collates_in_order(struct sort_job *job, struct exec *x, const struct sort_item *a,
                              const struct sort_item *b) {
    if (!exec_spend(x, COLLATED_NS + COLLATED_NS_PER_BYTE * (int64_t)(a->weight.len + b->weight.len)))
        return true;
    int order = config_locale_compare(x->engine->config, as_c_string(&job->texts[0], a->weight),
                                      as_c_string(&job->texts[1], b->weight));
    return job->plan.is_desc ? order >= 0 : order <= 0;
}

/* With ALPHA, a missing weight sorts first. */
static int compare_items(const struct sort_plan *plan, const struct sort_item *a, const struct sort_item *b) {
    int order;
    if (!plan->is_alpha) {
        order = (a->number > b->number) - (a->number < b->number);
        if (order == 0)
            order = bytes_compare(a->text, b->text);
    } else if (a->has_weight && b->has_weight) {
        order = bytes_compare(a->weight, b->weight);
    } else {
        order = a->has_weight - b->has_weight;
    }
    return plan->is_desc ? -order : order;
}

/* Encodes the start of an item's weight as an integer. Items with different prefixes sort in the order of their
 * prefixes. */
static uint64_t prefix_of(const struct sort_plan *plan, const struct sort_item *item) {
    uint64_t bits = 0;
    if (!plan->is_alpha) {
        double number = item->number + 0.0; /* makes -0 equal to 0 */
        memcpy(&bits, &number, sizeof bits);
        bits = bits >> 63 ? ~bits : bits | UINT64_C(1) << 63;
    } else if (item->has_weight) {
        for (size_t i = 0; i < sizeof bits && i < item->weight.len; i++)
            bits |= (uint64_t)(uint8_t)item->weight.ptr[i] << (56 - 8 * i);
    }
    return plan->is_desc ? ~bits : bits;
}

/* True if `a` may stay before `b`. Always true for equal prefixes once the command must stop, which ends the sort
 * soon. */
static bool is_in_order(struct sort_job *job, struct exec *x, const struct sort_key *a,
                        const struct sort_key *b) {
    if (a->prefix != b->prefix)
        return a->prefix < b->prefix;
    if (job->is_collated && a->item->has_weight && b->item->has_weight)
        return collates_in_order(job, x, a->item, b->item);
    return !exec_spend(x, (int64_t)(a->item->weight.len / COMPARED_BYTES_PER_NS)) ||
           compare_items(&job->plan, a->item, b->item) <= 0;
}

/* Sorts keys[0..count). `spare` must hold count / 2 keys. */
static void merge_sort(struct sort_job *job, struct exec *x, struct sort_key *keys, struct sort_key *spare,
                       size_t count) {
    if (count < 2)
        return;
    size_t half = count / 2;
    merge_sort(job, x, keys, spare, half);
    merge_sort(job, x, keys + half, spare, count - half);
    if (is_in_order(job, x, &keys[half - 1], &keys[half]))
        return;
    memcpy(spare, keys, half * sizeof *keys);
    size_t left = 0;
    size_t right = half;
    for (size_t to = 0; left < half; to++) {
        bool is_left = right == count || is_in_order(job, x, &spare[left], &keys[right]);
        keys[to] = is_left ? spare[left++] : keys[right++];
    }
}

static void sort_items(struct sort_job *job, struct exec *x) {
    size_t count = job->item_count;
    if (count < 2)
        return;
    struct sort_key *keys = mem_alloc((count + count / 2) * sizeof *keys);
    for (size_t i = 0; i < count; i++)
        keys[i] =
            (struct sort_key){job->is_collated ? 0 : prefix_of(&job->plan, &job->items[i]), &job->items[i]};
    merge_sort(job, x, keys, keys + count, count);
    /* Moves the items along each cycle of the permutation. A key that points to its own place is done. */
    for (size_t start = 0; start < count; start++) {
        struct sort_item first = job->items[start];
        for (size_t to = start; keys[to].item != &job->items[to];) {
            size_t from = (size_t)(keys[to].item - job->items);
            job->items[to] = from == start ? first : job->items[from];
            keys[to].item = &job->items[to];
            to = from;
        }
    }
    mem_free(keys);
}

bool sort_job_sort(struct sort_job *job, struct exec *x) {
    if (job->plan.is_unsorted)
        return true;
    if (!job->plan.is_alpha && !parse_weights(job, x))
        return false;
    if (job->plan.is_alpha && !job->plan.store_at) {
        job->is_collated = config_locale_collates(x->engine->config);
        if (!cut_weights(job, x))
            return false;
    }
    sort_items(job, x);
    return !exec_is_stopped(x);
}

/* ---- output ---- */

struct result_sink {
    bool (*put)(void *ctx, bool exists, struct bytes text); /* returns false to stop */
    void *ctx;
};

/* Passes the value of one GET pattern for `element` to the sink. Returns false to stop. */
static bool emit_pattern(struct sort_job *job, struct exec *x, struct sort_pattern pattern,
                         struct bytes element, struct result_sink sink) {
    char scratch[NUM_INT_TEXT_MAX];
    bool exists = pattern.kind == SORT_ELEMENT;
    struct bytes text = exists ? element : BYTES_NONE;
    job->key.len = 0;
    if (sort_pattern_has_keys(&pattern))
        exists = run_lookup(job, x, &pattern, element, scratch, &text);
    return sink.put(sink.ctx, exists, text) &&
           exec_spend(x, CMD_ELEMENT_WORK + (int64_t)(job->key.len + text.len));
}

/* Passes each result value to `sink`, in order. Returns false if the sink or the command has stopped. */
static bool emit_results(struct sort_job *job, struct exec *x, struct result_sink sink) {
    for (size_t i = job->from; i < job->to; i++) {
        if (job->plan.get_count == 0 && !sink.put(sink.ctx, true, job->items[i].text))
            return false;
        for (int g = 0; g < job->plan.get_count; g++)
            if (!emit_pattern(job, x, sort_pattern_of(x->argv[job->plan.gets[g]]), job->items[i].text, sink))
                return false;
    }
    return true;
}

static bool put_reply(void *ctx, bool exists, struct bytes text) {
    struct resp_out *out = ctx;
    if (exists)
        resp_bulk(out, text);
    else
        resp_null(out);
    return true;
}

/* The list that STORE builds. GET patterns can make it far larger than all the keys that it is made of. */
struct stored_list {
    struct sort_elements_list list;
    const struct exec *x;
    uint64_t bytes;
    uint64_t replaced_bytes;   /* of the value that it replaces */
    uint64_t next_check_bytes; /* the size at which it is next compared with maxmemory */
    bool is_too_large;
};

/* With GET, the new list may take all the free memory, and that of the value that it replaces. */
static bool put_stored(void *ctx, bool exists, struct bytes text) {
    struct stored_list *stored = ctx;
    uint64_t allocated_bytes = stored->bytes;
    stored->bytes += text.len + 1;
    if (UNLIKELY(stored->bytes >= stored->next_check_bytes)) {
        stored->next_check_bytes = stored->bytes + stored->bytes / 4;
        uint64_t added_bytes = stored->bytes - MIN_OF(stored->bytes, stored->replaced_bytes);
        stored->is_too_large = !cmd_memory_fits_limit(stored->x, added_bytes, allocated_bytes);
    }
    if (!stored->is_too_large)
        sort_elements_list_add(&stored->list, exists, text);
    return !stored->is_too_large;
}

/* True if every supported server accepts the item's numeric weight. Redis 7.0 refuses a subnormal weight, and Valkey
 * 9.1 a hexadecimal one. */
static bool is_portable(const struct sort_item *item) {
    if (!item->has_weight)
        return true;
    for (size_t i = 0; i < item->weight.len; i++)
        if (item->weight.ptr[i] == 'x' || item->weight.ptr[i] == 'X')
            return false;
    return fpclassify(item->number) != FP_SUBNORMAL;
}

/* With ALPHA, the order of different elements with equal weights is unspecified. */
static bool is_tied(const struct sort_plan *plan, const struct sort_item *a, const struct sort_item *b) {
    return compare_items(plan, a, b) == 0 && !bytes_equal(a->text, b->text);
}

/* True if any replica would compute the same list from the command; see cmd_effect_store. */
static bool is_reproducible(const struct sort_job *job) {
    for (size_t i = 0; i < job->item_count && !job->plan.is_unsorted; i++) {
        const struct sort_item *item = &job->items[i];
        if (job->plan.is_alpha ? i > 0 && is_tied(&job->plan, item - 1, item) : !is_portable(item))
            return false;
    }
    return true;
}

/* Implements STORE. Returns false after replying with an OOM error, or if the command must stop. */
static bool store(struct sort_job *job, struct exec *x, size_t count) {
    struct key_view kv;
    struct bytes key = x->argv[job->plan.store_at];
    if (count == 0) {
        if (key_open_write(x, key, &kv))
            cmd_delete(&kv);
        return true;
    }
    struct stored_list stored = {.x = x,
                                 .replaced_bytes = key_ram_bytes(x, key),
                                 .next_check_bytes = job->plan.get_count != 0 ? 0 : UINT64_MAX};
    sort_elements_list_begin(&stored.list, x);
    if (!emit_results(job, x, (struct result_sink){put_stored, &stored}) || exec_is_stopped(x))
        stored.list.has_failed = true;
    struct entry *e = sort_elements_list_end(&stored.list, key);
    if (e == NULL) {
        if (stored.is_too_large)
            resp_err(x->out, REPLY_ERR_OOM);
        else
            cmd_reply_no_memory(x);
        return false;
    }
    bool can_repeat = is_reproducible(job); /* I2 */
    (void)key_open_write(x, key, &kv);
    if (!cmd_memory_may_store(&kv, e, 0))
        return false;
    key_put(&kv, e);
    cmd_effect_store(&kv, can_repeat);
    *effect_dirty_counter(&kv) += count - 1;
    exec_event(&kv, EVENT_LIST, "sortstore");
    return true;
}

void sort_job_finish(struct sort_job *job, struct exec *x) {
    size_t per_item = job->plan.get_count == 0 ? 1 : (size_t)job->plan.get_count;
    size_t count = (job->to - job->from) * per_item;
    for (int g = 0; g < job->plan.get_count; g++)
        if (!reach_pattern(job, x, x->argv[job->plan.gets[g]], job->from, job->to))
            return;
    if (job->plan.store_at) {
        if (store(job, x, count))
            resp_int(x->out, (int64_t)count);
        return;
    }
    resp_array(x->out, count);
    (void)emit_results(job, x, (struct result_sink){put_reply, x->out});
}

void sort_job_deinit(struct sort_job *job) {
    sort_plan_deinit(&job->plan);
    arena_deinit(&job->arena);
    buf_deinit(&job->key);
    buf_deinit(&job->texts[0]);
    buf_deinit(&job->texts[1]);
    mem_free(job->items);
    *job = (struct sort_job){0};
}
