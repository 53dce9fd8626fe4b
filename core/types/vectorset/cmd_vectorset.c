/* cmd_vectorset.c: the arguments that vector set commands share, and the reads other than VSIM.
 *
 * The commands publish no keyspace events. Unlike in Redis 8.8:
 *
 *   - The graph is built differently, so VLINKS, max-level and the order of equal scores differ. Scores may differ from
 *     the seventh digit on.
 *   - A vector whose length is not a finite float is refused, unless it comes from a primary or a file.
 *   - SETATTR "" gives a new element no attribute. If REDUCE keeps the dimension, VSIM projects its query too.
 *   - Reads need only read permission, and the commands are in @read or @write, and @fast or @slow.
 *   - Errors and COMMAND spell the commands in lower case. vset-uid is a hash of the key's name, and hnsw-max-node-uid
 *     restarts from the size after a reload. */
#include "core/types/vectorset/cmd_vectorset.h"

#include "core/base/digest/crc64.h"
#include "core/base/min_max.h"

#include "core/types/vectorset/errors.def"

#include <math.h>

static const char *const kind_names[VECTOR_KIND_COUNT] = {
    [VECTOR_FLOATS] = "f32",
    [VECTOR_INT8] = "int8",
    [VECTOR_SIGNS] = "bin",
};

bool cmd_vectorset_get(struct key_view *kv, struct vectorset **set_out) {
    bool is_set = key_check_type(kv, VALUE_VECTORSET);
    *set_out = is_set && kv->entry != NULL ? entry_object(kv->entry) : NULL;
    return is_set;
}

bool cmd_vectorset_open(struct exec *x, struct vectorset **set_out) {
    struct key_view kv;
    (void)key_open_read(x, x->argv[1], &kv);
    return cmd_vectorset_get(&kv, set_out);
}

/* The element that argv[2] names, or NULL. */
static const struct vectorset_element *find_element(const struct exec *x, const struct vectorset *set) {
    return set != NULL ? vectorset_find(set, x->argv[2]) : NULL;
}

/* ---- arguments ---- */

bool cmd_vectorset_parse_int(struct exec *x, int i, int64_t min, int64_t max, const struct reply_err *err,
                             int64_t *value_out) {
    if (num_parse_int(x->argv[i], value_out) && *value_out >= min && *value_out <= max)
        return true;
    resp_err(x->out, err);
    return false;
}

/* Parses a dimension. Returns 0 if it is invalid. */
static uint32_t parse_dimension(struct bytes text) {
    int64_t value;
    return num_parse_int(text, &value) && value > 0 && value <= VECTOR_DIMENSION_MAX ? (uint32_t)value : 0;
}

static bool parse_components(const struct exec *x, int at, struct cmd_vectorset_input *input) {
    struct bytes next = x->argv[at + 1];
    bool is_blob = bytes_is_word(x->argv[at], "fp32");
    if (is_blob && next.len % sizeof(float) == 0 && next.len <= VECTOR_DIMENSION_MAX * sizeof(float))
        input->count = (uint32_t)(next.len / sizeof(float));
    else if (bytes_is_word(x->argv[at], "values"))
        input->count = parse_dimension(next);
    input->end = at + 2 + (is_blob ? 0 : (int)input->count);
    if (input->count == 0 || input->count < input->reduced || input->end > x->argc)
        return false;
    input->components = mem_alloc(input->count * sizeof(float));
    if (is_blob)
        memcpy(input->components, next.ptr, next.len);
    for (int i = at + 2; i < input->end; i++) {
        double value;
        if (!num_parse_double(x->argv[i], &value))
            return false;
        input->components[i - at - 2] = (float)value;
    }
    return true;
}

bool cmd_vectorset_parse_input(struct exec *x, bool can_reduce, struct cmd_vectorset_input *input_out) {
    bool is_reduced = can_reduce && bytes_is_word(x->argv[2], "reduce");
    int at = is_reduced ? 4 : 2;
    *input_out = (struct cmd_vectorset_input){.reduced = is_reduced ? parse_dimension(x->argv[3]) : 0};
    if (at + 1 < x->argc && is_reduced == (input_out->reduced != 0) && parse_components(x, at, input_out))
        return true;
    mem_free(input_out->components);
    input_out->components = NULL;
    resp_err(x->out, REPLY_ERR_VECTORSET_VECTOR);
    return false;
}

void cmd_vectorset_reply_dimension(struct exec *x, const struct vectorset *set, uint32_t count) {
    resp_errorf(x->out, "ERR Vector dimension mismatch - got %u but set has %u", count,
                set->graph.space.dimension);
}

void cmd_vectorset_reply_input_dimension(struct exec *x, const struct vectorset *set, uint32_t count) {
    resp_errorf(x->out, "ERR Input dimension mismatch for projection - got %u but projection expects %u",
                count, set->input_dimension);
}

struct vector *cmd_vectorset_new_vector(struct exec *x, const struct vectorset *set,
                                        const struct cmd_vectorset_input *input) {
    if (input->count != set->graph.space.dimension && input->count != set->input_dimension) {
        (set->projection ? cmd_vectorset_reply_input_dimension : cmd_vectorset_reply_dimension)(x, set,
                                                                                                input->count);
        return NULL;
    }
    struct vector *vector = vectorset_new_vector(set, input->components, input->count);
    if (isfinite(vector->norm) || exec_is_replay(x)) /* Redis also stores vectors that are not finite */
        return vector;
    mem_free(vector);
    resp_err(x->out, REPLY_ERR_VECTORSET_VECTOR);
    return NULL;
}

/* ---- the set ---- */

/* VCARD key */
void cmd_vcard(struct exec *x) {
    struct vectorset *set;
    if (cmd_vectorset_open(x, &set))
        resp_int(x->out, set != NULL ? set->graph.count : 0);
}

/* VDIM key */
void cmd_vdim(struct exec *x) {
    struct vectorset *set;
    if (!cmd_vectorset_open(x, &set))
        return;
    if (set == NULL)
        resp_err(x->out, REPLY_ERR_VECTORSET_NO_KEY);
    else
        resp_int(x->out, set->graph.space.dimension);
}

/* VINFO key. Shards share no counter, so the set's ID is a hash of its key. */
void cmd_vinfo(struct exec *x) {
    struct vectorset *set;
    if (!cmd_vectorset_open(x, &set))
        return;
    if (set == NULL) {
        resp_null_array(x->out);
        return;
    }
    const struct hnsw *graph = &set->graph;
    const struct {
        const char *name;
        uint64_t value;
    } fields[] = {
        {"hnsw-m", graph->degree},
        {"vector-dim", graph->space.dimension},
        {"projection-input-dim", set->input_dimension},
        {"size", graph->count},
        {"max-level", hnsw_get(graph, graph->entry)->node->level},
        {"attributes-count", set->attribute_count},
        {"vset-uid", crc64_feed(0, x->argv[1].ptr, x->argv[1].len) & INT32_MAX},
        {"hnsw-max-node-uid", set->insertions},
    };
    resp_map(x->out, 1 + COUNT_OF(fields));
    RESP_SIMPLE_LIT(x->out, "quant-type");
    resp_simple(x->out, bytes_cstr(kind_names[graph->space.kind]));
    for (size_t i = 0; i < COUNT_OF(fields); i++) {
        resp_simple(x->out, bytes_cstr(fields[i].name));
        resp_int(x->out, (int64_t)fields[i].value);
    }
}

/* ---- one element ---- */

/* VISMEMBER key element */
void cmd_vismember(struct exec *x) {
    struct vectorset *set;
    if (cmd_vectorset_open(x, &set))
        resp_bool(x->out, find_element(x, set) != NULL);
}

void cmd_vectorset_reply_attribute(struct resp_out *out, const struct vectorset_element *element) {
    if (element != NULL && element->attribute != NULL)
        resp_bulk(out, flat_view(element->attribute));
    else
        resp_null(out);
}

/* VGETATTR key element */
void cmd_vgetattr(struct exec *x) {
    struct vectorset *set;
    if (cmd_vectorset_open(x, &set))
        cmd_vectorset_reply_attribute(x->out, find_element(x, set));
}

/* Returns the element that argv[2] names. Otherwise replies with an error or a null. */
static const struct vectorset_element *open_element(struct exec *x, struct vectorset **set_out) {
    if (!cmd_vectorset_open(x, set_out))
        return NULL;
    const struct vectorset_element *element = find_element(x, *set_out);
    if (element == NULL)
        resp_null(x->out);
    return element;
}

static void reply_raw(struct resp_out *out, const struct vector_space *space, const struct vector *vector) {
    resp_array(out, space->kind == VECTOR_INT8 ? 4 : 3);
    resp_simple(out, bytes_cstr(kind_names[space->kind]));
    resp_bulk(out, bytes_of(vector->data, space->data_bytes));
    resp_double(out, vector->norm);
    if (space->kind == VECTOR_INT8)
        resp_double(out, vector->range);
}

/* VEMB key element [RAW] */
void cmd_vemb(struct exec *x) {
    for (int i = 3; i < x->argc; i++) {
        if (!bytes_is_word(x->argv[i], "raw")) {
            resp_err(x->out, REPLY_ERR_VECTORSET_OPTION);
            return;
        }
    }
    struct vectorset *set;
    const struct vectorset_element *element = open_element(x, &set);
    if (element == NULL)
        return;
    const struct vector_space *space = &set->graph.space;
    const struct vector *vector = hnsw_get(&set->graph, element->id)->vector;
    if (x->argc > 3) {
        reply_raw(x->out, space, vector);
        return;
    }
    resp_array(x->out, space->dimension);
    for (uint32_t i = 0; i < space->dimension; i++)
        resp_double(x->out, vector_component(space, vector, i));
}

/* VLINKS key element [WITHSCORES] */
void cmd_vlinks(struct exec *x) {
    bool has_scores = x->argc == 4 && bytes_is_word(x->argv[3], "withscores");
    if (x->argc > 3 && !has_scores) {
        cmd_reply_arity(x);
        return;
    }
    struct vectorset *set;
    const struct vectorset_element *element = open_element(x, &set);
    if (element == NULL)
        return;
    const struct hnsw_slot *slot = hnsw_get(&set->graph, element->id);
    resp_array(x->out, slot->node->level + 1);
    for (uint32_t level = slot->node->level + 1; level-- > 0;) {
        const struct hnsw_edges *edges = hnsw_edges_of(slot->node, level);
        (has_scores ? resp_map : resp_array)(x->out, edges->count);
        for (uint32_t i = 0; i < edges->count; i++) {
            resp_bulk(x->out, vectorset_name(vectorset_get(set, edges->ids[i])));
            if (has_scores)
                resp_double(x->out,
                            cmd_vectorset_score(hnsw_distance(&set->graph, slot->vector, edges->ids[i])));
        }
    }
}

/* ---- several elements ---- */

static void reply_random(struct exec *x, const struct vectorset *set) {
    resp_bulk(x->out,
              vectorset_name(vectorset_get(set, (uint32_t)rng_below(&x->engine->rng, set->graph.count))));
}

/* Floyd's algorithm: each subset of `count` elements is equally likely. */
static void reply_distinct(struct exec *x, const struct vectorset *set, uint32_t count) {
    uint32_t total = set->graph.count;
    uint8_t *taken = mem_zalloc(total / 8 + 1);
    resp_array(x->out, count);
    for (uint32_t last = total - count; last < total; last++) {
        uint32_t id = (uint32_t)rng_below(&x->engine->rng, last + 1);
        id = taken[id / 8] >> id % 8 & 1 ? last : id;
        taken[id / 8] |= (uint8_t)(1 << id % 8);
        resp_bulk(x->out, vectorset_name(vectorset_get(set, id)));
    }
    mem_free(taken);
}

/* VRANDMEMBER key [count]. A negative count allows repeats, and is limited even for a missing key. */
void cmd_vrandmember(struct exec *x) {
    struct vectorset *set = NULL;
    int64_t count = 1;
    if (x->argc > 3) {
        cmd_reply_arity(x);
        return;
    }
    if ((x->argc == 3 && !cmd_arg_int_or(x, 2, &count, REPLY_ERR_VECTORSET_SAMPLE_COUNT)) ||
        !cmd_check_sample_count(x, count) || (count != 0 && !cmd_vectorset_open(x, &set)))
        return;
    if (x->argc == 2 && set == NULL) {
        resp_null(x->out);
    } else if (x->argc == 2) {
        reply_random(x, set);
    } else if (set == NULL) {
        resp_array(x->out, 0);
    } else if (count > 0) {
        reply_distinct(x, set, (uint32_t)MIN_OF(count, set->graph.count));
    } else {
        resp_array(x->out, (size_t)-count);
        for (; count < 0 && exec_spend(x, CMD_ELEMENT_WORK); count++)
            reply_random(x, set);
    }
}

struct bound {
    char kind; /* '-', '+', '[' or '(' */
    struct bytes name;
};

static bool parse_bound(struct exec *x, int i, const struct reply_err *err, struct bound *bound_out) {
    struct bytes text = x->argv[i];
    *bound_out =
        text.len != 0 ? (struct bound){text.ptr[0], bytes_of(text.ptr + 1, text.len - 1)} : (struct bound){0};
    if (text.len == 1 ? bound_out->kind == '-' || bound_out->kind == '+'
                      : bound_out->kind == '[' || bound_out->kind == '(')
        return true;
    resp_err(x->out, err);
    return false;
}

static size_t reply_range(struct exec *x, const struct vectorset *set, const struct bound bounds[2],
                          uint64_t count_max) {
    struct ordset_iter iter;
    size_t count = 0;
    for (struct vectorset_element *const *item = ordset_seek_ge(&set->names, &bounds[0].name, &iter);
         item != NULL && count < count_max; item = ordset_next(&iter)) {
        struct bytes name = vectorset_name(*item);
        if (bounds[1].kind != '+' && bytes_compare(name, bounds[1].name) >= (bounds[1].kind == '[' ? 1 : 0))
            break;
        if (bounds[0].kind == '(' && bytes_equal(name, bounds[0].name))
            continue;
        resp_bulk(x->out, name);
        count++;
    }
    return count;
}

/* VRANGE key start end [count]. Lists names in the order of their bytes. A bound is -, +, [name or (name. */
void cmd_vrange(struct exec *x) {
    struct vectorset *set;
    struct bound bounds[2];
    int64_t count = -1;
    if (x->argc > 5) {
        cmd_reply_arity(x);
        return;
    }
    if ((x->argc == 5 && !cmd_arg_int_or(x, 4, &count, REPLY_ERR_VECTORSET_RANGE_COUNT)) ||
        !parse_bound(x, 2, REPLY_ERR_VECTORSET_START, &bounds[0]) ||
        !parse_bound(x, 3, REPLY_ERR_VECTORSET_END, &bounds[1]))
        return;
    if (bounds[0].kind == '+' || bounds[1].kind == '-') {
        resp_err(x->out, REPLY_ERR_VECTORSET_BOUNDS);
        return;
    }
    if (!cmd_vectorset_open(x, &set))
        return;
    size_t mark = resp_defer(x->out);
    resp_defer_array(x->out, mark, set != NULL ? reply_range(x, set, bounds, (uint64_t)count) : 0);
}
