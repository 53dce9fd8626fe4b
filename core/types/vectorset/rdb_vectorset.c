/* rdb_vectorset.c: the fields of a vector set. Source: the output of DUMP in Redis 8.8.0.
 *
 *   unsigned  the dimension
 *   unsigned  the number of elements
 *   unsigned  the quantization (enum vector_kind), plus M << 8
 *   unsigned  flags
 *   unsigned, string   with HAS_PROJECTION: the input dimension, and the matrix
 *   each element:
 *     string    its name
 *     string    with HAS_ATTRIBUTES: its attribute, or nothing
 *     string    the vector's data
 *     unsigned  how many numbers follow
 *     unsigned  its ID: any unique number
 *     unsigned  its level, plus NODE_VERSION << 24
 *     each level, from 0: the number of edges; the capacity; their IDs; the bits of the distance of the farthest edge
 *               << 32, plus its position. Nodes of version 0 lack this last number.
 *     unsigned  the bits of the vector's range << 32, plus those of its norm
 *
 * The graph is loaded as it is, without computing a distance. An edge may name a later element, so edges are resolved
 * last.
 *
 * A list is allocated with room for M edges, or 2 M on level 0. A small input with a large M and empty lists could
 * therefore take a great deal of memory. The lists of a real graph are well filled unless it is small, so the loader
 * limits the unused room to a constant plus a multiple of the edges that it has read. Lists beyond that limit get the
 * capacity of the default M. */
#include "core/base/dynarray.h"
#include "core/base/min_max.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "core/types/vectorset/vectorset.h"

#include <math.h>

enum { HAS_PROJECTION = 1, HAS_ATTRIBUTES = 2 };
enum { NODE_VERSION = 1, VERSION_SHIFT = 24, DEGREE_SHIFT = 8, DEGREE_UNSTATED = 16 };
enum { SPARE_EDGES_FIRST = 4 << 20, SPARE_EDGES_PER_EDGE = 16, CAPACITY_GRANTED = 2 * DEGREE_UNSTATED };

static uint64_t bits_of(float value) {
    uint32_t bits;
    memcpy(&bits, &value, sizeof bits);
    return bits;
}

static float float_of(uint64_t low_bits) {
    float value;
    memcpy(&value, &(uint32_t){(uint32_t)low_bits}, sizeof value);
    return value;
}

/* Replaces a distance outside [0, 2) by 2. Redis may have saved NaN, and an unknown distance is infinite. */
static float distance_in_range(float distance) {
    return distance >= 0 && distance < 2 ? distance : 2;
}

/* ---- saving ---- */

struct cursor {
    bool has_projection; /* the projection has been written */
    struct rdb_array_cursor projection;
    uint32_t id;
};

static void put_header(struct rdb_writer *w, const struct vectorset *set) {
    rdb_module_put_uint(w, set->graph.space.dimension);
    rdb_module_put_uint(w, set->graph.count);
    rdb_module_put_uint(w, set->graph.space.kind | set->graph.degree << DEGREE_SHIFT);
    rdb_module_put_uint(w, (set->projection ? HAS_PROJECTION : 0u) |
                               (set->attribute_count ? HAS_ATTRIBUTES : 0u));
    if (set->projection != NULL)
        rdb_module_put_uint(w, set->input_dimension);
}

static void put_node(struct rdb_writer *w, const struct hnsw *graph, struct hnsw_slot slot, uint32_t id) {
    uint64_t numbers = 3;
    for (uint32_t level = 0; level <= slot.node->level; level++)
        numbers += 3u + hnsw_edges_of(slot.node, level)->count;
    rdb_module_put_uint(w, numbers);
    rdb_module_put_uint(w, id + 1);
    rdb_module_put_uint(w, slot.node->level | NODE_VERSION << VERSION_SHIFT);
    for (uint32_t level = 0; level <= slot.node->level; level++) {
        const struct hnsw_edges *edges = hnsw_edges_of(slot.node, level);
        rdb_module_put_uint(w, edges->count);
        uint32_t usual = hnsw_capacity(graph, level);
        rdb_module_put_uint(w, MAX_OF(edges->capacity, usual));
        for (uint32_t i = 0; i < edges->count; i++)
            rdb_module_put_uint(w, edges->ids[i] + 1);
        rdb_module_put_uint(w, bits_of(distance_in_range(edges->farthest)) << 32);
    }
    rdb_module_put_uint(w, bits_of(slot.vector->range) << 32 | bits_of(slot.vector->norm));
}

static void save_element(struct rdb_writer *w, const struct vectorset *set, const struct cow *cow,
                         uint32_t id) {
    struct hnsw_slot slot = hnsw_read(&set->graph, cow, id);
    const struct vectorset_element *element = cow_read(cow, slot.node->item);
    rdb_module_put_string(w, vectorset_name(element));
    if (set->attribute_count != 0)
        rdb_module_put_string(w, element->attribute ? flat_view(cow_read(cow, element->attribute))
                                                    : BYTES_LIT(""));
    rdb_module_put_string(w, bytes_of(slot.vector->data, set->graph.space.data_bytes));
    put_node(w, &set->graph, slot, id);
}

static bool vectorset_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct vectorset *set = entry_object(saver->entry);
    struct cursor *cursor = RDB_SAVER_CURSOR(saver, struct cursor);
    if (!saver->is_begun)
        put_header(w, set);
    saver->is_begun = true;
    if (set->projection != NULL && !cursor->has_projection) {
        cursor->has_projection =
            rdb_module_put_array(saver, w, flat_view(set->projection), &cursor->projection, bytes_max);
        return false;
    }
    size_t begin = w->out->len;
    do
        save_element(w, set, saver->cow, cursor->id++);
    while (cursor->id < set->graph.count && w->out->len - begin < bytes_max);
    return cursor->id == set->graph.count;
}

/* ---- loading ---- */

struct loader {
    struct rdb_reader *r;
    struct vectorset *set;
    uint64_t seed;
    bool has_attributes;
    uint64_t spare_edges;                       /* the unused room, in edges, that lists may still get */
    struct DYNARRAY(struct hashtable_node) ids; /* for each node, hash_of its ID in the file */
    struct DYNARRAY(uint64_t) edges;            /* the file's IDs of all neighbours, in order */
};

/* What follows a vector's data. */
struct node_fields {
    uint32_t level;
    uint16_t counts[HNSW_LEVEL_MAX + 1];
    uint16_t capacities[HNSW_LEVEL_MAX + 1];
    float farthest[HNSW_LEVEL_MAX + 1];
    uint64_t scales; /* the bits of the vector's range << 32, plus those of its norm */
};

/* Hashes an ID of the file. The function is a bijection, so equal hashes mean equal IDs. The secret seed keeps a file
 * from choosing the buckets. */
static uint64_t hash_of(const struct loader *loader, uint64_t id) {
    for (int pass = 0; pass < 2; pass++) {
        id = (id ^ loader->seed) * UINT64_C(0x9e3779b97f4a7c15);
        id ^= id >> 32;
    }
    return id;
}

/* The capacity for a loaded list of `count` edges: the usual one, as long as loader->spare_edges allows it. */
static uint16_t choose_capacity(struct loader *loader, uint32_t level, uint16_t count) {
    uint32_t usual = hnsw_capacity(&loader->set->graph, level);
    uint32_t granted = MAX_OF((uint32_t)count, CAPACITY_GRANTED);
    loader->spare_edges += (uint64_t)count * SPARE_EDGES_PER_EDGE;
    if (usual <= granted)
        return (uint16_t)MAX_OF(count, usual);
    if (usual - granted > loader->spare_edges)
        return (uint16_t)granted;
    loader->spare_edges -= usual - granted;
    return (uint16_t)usual;
}

static void read_edges(struct loader *loader, struct node_fields *fields, uint32_t level, bool has_farthest) {
    struct rdb_reader *r = loader->r;
    uint64_t count = rdb_module_get_uint(r, HNSW_EDGES_MAX);
    size_t first = loader->edges.count;
    if (rdb_module_get_uint(r, UINT32_MAX) < count)
        rdb_reader_fail(r);
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(r); i++)
        DYNARRAY_PUSH(&loader->edges, rdb_module_get_uint(r, UINT64_MAX));
    uint64_t farthest = has_farthest ? rdb_module_get_uint(r, UINT64_MAX) : bits_of(INFINITY) << 32;
    if (count != 0 && (uint32_t)farthest >= count)
        rdb_reader_fail(r);
    fields->counts[level] = (uint16_t)count;
    fields->capacities[level] = choose_capacity(loader, level, (uint16_t)count);
    if (count == 0 || rdb_reader_has_failed(r))
        return;
    fields->farthest[level] = distance_in_range(float_of(farthest >> 32));
    dcheck(loader->edges.items != NULL);
    uint64_t *ids = loader->edges.items + first, id = ids[(uint32_t)farthest];
    ids[(uint32_t)farthest] = ids[0];
    ids[0] = id;
}

static void read_node(struct loader *loader, struct node_fields *fields) {
    struct rdb_reader *r = loader->r;
    uint64_t stated = rdb_module_get_uint(r, UINT32_MAX), numbers = 3;
    uint64_t id = rdb_module_get_uint(r, UINT64_MAX);
    uint64_t level = rdb_module_get_uint(r, NODE_VERSION << VERSION_SHIFT | HNSW_LEVEL_MAX);
    bool has_farthest = level >> VERSION_SHIFT != 0;
    fields->level = level % (1 << VERSION_SHIFT);
    if (fields->level > HNSW_LEVEL_MAX)
        rdb_reader_fail(r);
    for (uint32_t i = 0; i <= fields->level && !rdb_reader_has_failed(r); i++) {
        read_edges(loader, fields, i, has_farthest);
        numbers += 2u + has_farthest + fields->counts[i];
    }
    fields->scales = rdb_module_get_uint(r, UINT64_MAX);
    if (numbers != stated)
        rdb_reader_fail(r);
    DYNARRAY_PUSH(&loader->ids, (struct hashtable_node){.hash = hash_of(loader, id)});
    if (id > loader->set->insertions && id <= INT64_MAX / 2)
        loader->set->insertions = id;
}

struct element_fields {
    struct rdb_string name, attribute, data;
    struct node_fields node;
};

/* Returns false if there is no memory. */
static bool add_element(struct vectorset *set, const struct element_fields *fields) {
    const struct node_fields *node = &fields->node;
    struct flat *attribute;
    if (!vectorset_try_new_attribute(fields->attribute.bytes, &attribute))
        return false;
    struct vector *vector = vector_from_data(&set->graph.space, fields->data.bytes.ptr,
                                             float_of(node->scales), float_of(node->scales >> 32));
    struct vectorset_element *element =
        vectorset_add(set, fields->name.bytes, vector, node->level, node->capacities);
    if (element == NULL) {
        mem_free(vector);
        mem_free(attribute);
        return false;
    }
    vectorset_put_attribute(set, element, attribute);
    for (uint32_t level = 0; level <= node->level; level++) {
        struct hnsw_edges *edges = hnsw_edges_of(hnsw_edit(&set->graph, element->id), level);
        edges->count = node->counts[level];
        edges->farthest = node->farthest[level];
    }
    return true;
}

static void read_element(struct loader *loader) {
    struct rdb_reader *r = loader->r;
    struct element_fields fields = {0};
    rdb_module_get_string(r, &fields.name);
    if (loader->has_attributes)
        rdb_module_get_string(r, &fields.attribute);
    rdb_module_get_string(r, &fields.data);
    read_node(loader, &fields.node);
    if (fields.data.bytes.len != loader->set->graph.space.data_bytes ||
        vectorset_find(loader->set, fields.name.bytes) != NULL)
        rdb_reader_fail(r);
    if (!rdb_reader_has_failed(r) && !add_element(loader->set, &fields)) {
        r->is_out_of_memory = true;
        rdb_reader_fail(r);
    }
    rdb_string_deinit(&fields.name);
    rdb_string_deinit(&fields.attribute);
    rdb_string_deinit(&fields.data);
}

/* Reports the work for one node to the reader's meter. Returns false if the caller wants to abort the load. */
static bool meter_node(const struct loader *loader, uint32_t id) {
    return rdb_meter_spend(loader->r->meter,
                           (size_t)hnsw_get_edges(&loader->set->graph, id, 0)->count * CACHE_LINE_BYTES, 0);
}

/* Replaces the file's IDs by the graph's. An unknown one becomes a number that is out of range. */
static bool resolve_edges(struct loader *loader) {
    struct hnsw *graph = &loader->set->graph;
    struct hashtable_node *ids = loader->ids.items;
    struct hashtable table = {0};
    must(ids != NULL || graph->count == 0);
    bool is_valid = true;
    for (uint32_t id = 0; id < graph->count && is_valid; id++) {
        is_valid = hashtable_find(&table, ids[id].hash) == NULL && rdb_meter_spend(loader->r->meter, 0, 0);
        hashtable_add(&table, &ids[id]);
    }
    size_t next = 0;
    for (uint32_t id = 0; id < graph->count && is_valid; id++) {
        struct hnsw_node *node = hnsw_edit(graph, id);
        for (uint32_t level = 0; level <= node->level; level++) {
            struct hnsw_edges *edges = hnsw_edges_of(node, level);
            for (uint32_t i = 0; i < edges->count; i++) {
                const struct hashtable_node *found =
                    hashtable_find(&table, hash_of(loader, loader->edges.items[next++]));
                edges->ids[i] = found != NULL ? (uint32_t)(found - ids) : UINT32_MAX;
            }
        }
        hnsw_sort_edges(graph, id);
        is_valid = meter_node(loader, id);
    }
    hashtable_deinit(&table);
    for (uint32_t id = 0; id < graph->count && is_valid; id++)
        is_valid = hnsw_has_valid_edges(graph, id) && meter_node(loader, id);
    return is_valid;
}

/* Returns the number of elements. Leaves loader->set NULL if it fails. */
static uint64_t read_header(struct loader *loader) {
    struct rdb_reader *r = loader->r;
    uint64_t dimension = rdb_module_get_uint(r, VECTOR_DIMENSION_MAX);
    uint64_t count = rdb_module_get_uint(r, HNSW_COUNT_MAX);
    uint64_t settings = rdb_module_get_uint(r, HNSW_DEGREE_MAX << DEGREE_SHIFT | UINT8_MAX);
    uint64_t flags = rdb_module_get_uint(r, HAS_PROJECTION | HAS_ATTRIBUTES);
    uint64_t input_dimension = flags & HAS_PROJECTION ? rdb_module_get_uint(r, VECTOR_DIMENSION_MAX) : 1;
    uint32_t kind = settings & UINT8_MAX;
    uint32_t degree = settings >> DEGREE_SHIFT != 0 ? (uint32_t)(settings >> DEGREE_SHIFT) : DEGREE_UNSTATED;
    if (dimension == 0 || input_dimension == 0 || kind >= VECTOR_KIND_COUNT || degree < HNSW_DEGREE_MIN)
        rdb_reader_fail(r);
    struct flat *projection =
        flags & HAS_PROJECTION ? rdb_module_get_flat(r, input_dimension * dimension * sizeof(float)) : NULL;
    if (!rdb_reader_has_failed(r))
        loader->set =
            vectorset_new(vector_space_of((enum vector_kind)kind, (uint32_t)dimension), degree, projection);
    loader->has_attributes = flags & HAS_ATTRIBUTES;
    return count;
}

static struct entry *vectorset_load(struct rdb_reader *r, [[maybe_unused]] enum rdb_type type,
                                    const struct rdb_load *how, enum rdb_loaded *result_out) {
    struct loader loader = {.r = r, .seed = how->rules->zset.seed, .spare_edges = SPARE_EDGES_FIRST};
    uint64_t count = read_header(&loader);
    if (loader.set == NULL)
        return NULL;
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(r); i++)
        read_element(&loader);
    if (!rdb_reader_has_failed(r) && !resolve_edges(&loader))
        rdb_reader_fail(r);
    DYNARRAY_DEINIT(&loader.ids);
    DYNARRAY_DEINIT(&loader.edges);
    if (count == 0)
        *result_out = RDB_LOAD_EMPTY;
    return entry_set_expire(entry_new_object(how->key, VALUE_VECTORSET, 0, loader.set), how->expire_ms);
}

static const char *find_excess(const void *object, [[maybe_unused]] const struct config *config) {
    const struct vectorset *set = object;
    uint64_t floats = (uint64_t)set->input_dimension * set->graph.space.dimension;
    return floats > VECTORSET_CLIENT_PROJECTION_MAX ? "the dimensions of REDUCE" : NULL;
}

const struct rdb_type_ops rdb_vectorset_ops = {
    .module_versions = {.oldest = 0, .newest = 0, .written = 0},
    .save_step = vectorset_save_step,
    .load = vectorset_load,
    .find_excess = find_excess,
};
