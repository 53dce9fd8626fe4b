/* vectorset.c: the elements of a vector set, its projection, and its value_ops.
 *
 * Commands address an element by name, while the graph (core/vector/hnsw.h) knows only numbered nodes. An element
 * connects the two. It holds the name, the attribute and its node's number, and it is both the item of that node and an
 * item of the ordered set `names`.
 *
 * Example: after `VADD s VALUES 2 1 0 pear` and `VADD s VALUES 2 0 1 apple SETATTR '{"red":true}'`:
 *
 *     names            elements                          graph
 *     "apple"  ----->  id 1, "apple", {"red":true}  <--  node 1
 *     "pear"   ----->  id 0, "pear", no attribute   <--  node 0
 *
 * Nodes are numbered without gaps, so `VREM s pear` gives the number 0 to apple.
 *
 *   I1  Each node's item is an element with the node's ID, and `names` has exactly those elements.
 *   I2  `bytes` and `attribute_count` are exact. */
#include "core/types/vectorset/vectorset.h"

#include "core/base/num.h"
#include "core/value/digest.h"

#include <math.h>

enum { PROJECTED_ROWS = 8 };

static struct vectorset_element *element_of(const void *item) {
    return *(struct vectorset_element *const *)item;
}

static int compare_names(const void *wanted, const void *key) {
    return bytes_compare(*(const struct bytes *)wanted, vectorset_name(element_of(key)));
}

static int compare_keys(const void *a, const void *b) {
    return bytes_compare(vectorset_name(element_of(a)), vectorset_name(element_of(b)));
}

static const struct ordset_type names_type = {sizeof(void *), sizeof(void *), compare_names, compare_keys};

/* Counts a new block, which may be NULL, as part of the set, and returns it. */
static void *gain(struct vectorset *set, void *block) {
    if (block != NULL) {
        set->bytes += mem_usable(block); /* I2 */
        cow_note_new(&set->graph.cow, block);
    }
    return block;
}

/* Frees a block of the set, unless a snapshot or a script's rollback still needs it. NULL is allowed. */
static void lose(struct vectorset *set, void *block) {
    if (block != NULL) {
        set->bytes -= mem_usable(block);
        cow_free(&set->graph.cow, block);
    }
}

struct vectorset *vectorset_new(struct vector_space space, uint32_t degree, struct flat *projection) {
    struct vectorset *set = mem_zalloc(sizeof *set);
    hnsw_init(&set->graph, space, degree);
    ordset_init(&set->names, &names_type, &set->bytes);
    ordset_use_cow(&set->names, &set->graph.cow);
    set->projection = gain(set, projection);
    set->input_dimension =
        projection != NULL ? (uint32_t)(projection->len / sizeof(float) / space.dimension) : 0;
    return set;
}

/* ---- projection ---- */

/* The projection is the first rows and columns of a Hadamard matrix, scaled by 1 / sqrt(input_dimension). */
struct flat *vectorset_try_new_projection(uint32_t input_dimension, uint32_t dimension) {
    struct flat *projection = flat_try_new((size_t)input_dimension * dimension * sizeof(float));
    if (projection == NULL)
        return NULL;
    float *at = (float *)(void *)projection->data;
    float magnitude = 1 / sqrtf((float)input_dimension);
    for (uint32_t row = 0; row < dimension; row++)
        for (uint32_t column = 0; column < input_dimension; column++)
            *at++ = __builtin_parity(row & column) ? -magnitude : magnitude;
    return projection;
}

/* Multiplies the input by the projection. Each sum is taken in order, so that it rounds as in Redis. Working on several
 * rows at once hides the latency of the additions. `output` needs room for PROJECTED_ROWS more floats than the
 * dimension. */
static void project(const struct vectorset *set, const float *input, float *output) {
    uint32_t dimension = set->graph.space.dimension;
    for (uint32_t first = 0; first < dimension; first += PROJECTED_ROWS) {
        const float *rows[PROJECTED_ROWS];
        float sums[PROJECTED_ROWS] = {0};
        for (uint32_t i = 0; i < PROJECTED_ROWS; i++)
            rows[i] = (const float *)(const void *)set->projection->data +
                      (size_t)(first + i < dimension ? first + i : first) * set->input_dimension;
        for (uint32_t column = 0; column < set->input_dimension; column++) {
#pragma GCC unroll 8
            for (uint32_t i = 0; i < PROJECTED_ROWS; i++)
                sums[i] += rows[i][column] * input[column];
        }
        memcpy(output + first, sums, sizeof sums);
    }
}

struct vector *vectorset_new_vector(const struct vectorset *set, const float *components, uint32_t count) {
    if (count != set->input_dimension)
        return vector_new(&set->graph.space, components);
    float *projected = mem_alloc((set->graph.space.dimension + PROJECTED_ROWS) * sizeof(float));
    project(set, components, projected);
    struct vector *vector = vector_new(&set->graph.space, projected);
    mem_free(projected);
    return vector;
}

/* ---- elements ---- */

struct vectorset_element *vectorset_find(const struct vectorset *set, struct bytes name) {
    const void *item = ordset_find(&set->names, &name);
    return item != NULL ? element_of(item) : NULL;
}

bool vectorset_try_new_attribute(struct bytes text, struct flat **attribute_out) {
    *attribute_out = text.len != 0 ? flat_try_new(text.len) : NULL;
    if (*attribute_out != NULL)
        memcpy((*attribute_out)->data, text.ptr, text.len);
    return text.len == 0 || *attribute_out != NULL;
}

void vectorset_put_attribute(struct vectorset *set, struct vectorset_element *element,
                             struct flat *attribute) {
    set->attribute_count += attribute != NULL;
    set->attribute_count -= element->attribute != NULL;
    lose(set, element->attribute);
    cow_preserve(&set->graph.cow, element);
    element->attribute = gain(set, attribute);
}

static void add_name(struct vectorset *set, struct vectorset_element *element) {
    struct bytes name = vectorset_name(gain(set, element));
    (void)ordset_add(&set->names, &name, &element);
}

struct vectorset_element *vectorset_add(struct vectorset *set, struct bytes name, struct vector *vector,
                                        uint32_t level, const uint16_t *capacities) {
    struct vectorset_element *element =
        name.len <= UINT32_MAX ? mem_try_alloc(sizeof *element + name.len) : NULL;
    if (element == NULL || !hnsw_add(&set->graph, vector, element, level, capacities)) {
        mem_free(element);
        return NULL;
    }
    *element = (struct vectorset_element){.id = set->graph.count - 1, .name_len = (uint32_t)name.len};
    (void)bytes_copy_short(element->name, name);
    add_name(set, element);
    return element;
}

void vectorset_remove(struct vectorset *set, struct vectorset_element *element, struct hnsw_update *update) {
    struct bytes name = vectorset_name(element);
    uint32_t id = element->id;
    dcheck(vectorset_get(set, id) == element); /* I1 */
    bool was_present = ordset_remove(&set->names, &name, NULL);
    must(was_present);
    set->attribute_count -= element->attribute != NULL;
    lose(set, element->attribute);
    lose(set, element);
    hnsw_update_remove(update, &set->graph, id);
    if (id < set->graph.count) { /* I1 */
        struct vectorset_element *renumbered = hnsw_get(&set->graph, id)->node->item;
        cow_preserve(&set->graph.cow, renumbered);
        renumbered->id = id;
    }
}

/* ---- value_ops ---- */

static bool ops_free_step(void *object, [[maybe_unused]] uint8_t encoding, struct budget *budget) {
    struct vectorset *set = object;
    if (cow_abandon(&set->graph.cow))
        return true;
    while (set->graph.count > 0) {
        if (!budget_has_left(budget))
            return false;
        struct vectorset_element *element = hnsw_get(&set->graph, set->graph.count - 1)->node->item;
        mem_free(element->attribute);
        mem_free(element);
        (void)hnsw_free_step(&set->graph, 1);
        budget_charge(budget, 4 * BUDGET_BLOCK_WORK);
    }
    while (!ordset_clear_step(&set->names, 1))
        if (!budget_spend(budget, BUDGET_BLOCK_WORK))
            return false;
    mem_free(set->projection);
    mem_free(set);
    return true;
}

void vectorset_free(struct vectorset *set) {
    bool is_freed = ops_free_step(set, 0, BUDGET_UNLIMITED);
    must(is_freed);
}

static void ops_free(void *object, [[maybe_unused]] uint8_t encoding) {
    vectorset_free(object);
}

static size_t ops_bytes(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct vectorset *set = object;
    return mem_usable(set) + set->bytes + set->graph.bytes;
}

static size_t ops_free_effort(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct vectorset *set = object;
    return 4 + (size_t)3 * set->graph.count + set->attribute_count;
}

struct defrag_pass {
    struct vectorset *set;
    struct mem_defrag *defrag;
};

static bool defrag_element(void *ctx, void *item) {
    const struct defrag_pass *pass = ctx;
    struct vectorset_element *element = mem_defrag(pass->defrag, element_of(item));
    element->attribute = mem_defrag(pass->defrag, element->attribute);
    *(struct vectorset_element **)item = element;
    hnsw_get(&pass->set->graph, element->id)->node->item = element; /* I1 */
    return true;
}

static bool ops_defrag(void **object, [[maybe_unused]] uint8_t encoding, struct value_cursor *cursor,
                       struct mem_defrag *defrag) {
    struct vectorset *set = *object;
    if (cursor->at[0]++ == 0) {
        set = *object = mem_defrag(defrag, set);
        set->names.bytes = &set->bytes;
        ordset_use_cow(&set->names, &set->graph.cow);
        set->projection = mem_defrag(defrag, set->projection);
    }
    return hnsw_defrag(&set->graph, true, &cursor->at[1], defrag) &&
           ordset_defrag(&set->names, &cursor->at[2], defrag, defrag_element,
                         &(struct defrag_pass){set, defrag});
}

static void *ops_dup(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct vectorset *from = object;
    struct vectorset *set = vectorset_new(from->graph.space, from->graph.degree,
                                          from->projection ? flat_dup(from->projection) : NULL);
    struct ordset_iter iter;
    hnsw_init_copy(&set->graph, &from->graph);
    set->insertions = from->insertions;
    for (const void *item = ordset_seek_first(&from->names, &iter); item != NULL; item = ordset_next(&iter)) {
        const struct vectorset_element *original = element_of(item);
        size_t bytes = sizeof *original + original->name_len;
        struct vectorset_element *element = memcpy(mem_alloc(bytes), original, bytes);
        element->attribute = NULL;
        hnsw_edit(&set->graph, element->id)->item = element;
        add_name(set, element);
        vectorset_put_attribute(set, element, original->attribute ? flat_dup(original->attribute) : NULL);
    }
    return set;
}

static struct cow **ops_cow(void *object, [[maybe_unused]] uint8_t encoding) {
    return &((struct vectorset *)object)->graph.cow;
}

/* Digests the count and the dimension together, and then each element's data, name and attribute together. The results
 * are combined by XOR, so the order of the elements does not matter. */
static void ops_digest(const void *object, [[maybe_unused]] uint8_t encoding, struct digest *digest) {
    const struct vectorset *set = object;
    struct digest sequence = {{0}};
    char text[NUM_INT_TEXT_MAX];
    digest_mix(&sequence, bytes_of(text, num_from_uint(text, set->graph.count)));
    digest_mix(&sequence, bytes_of(text, num_from_uint(text, set->graph.space.dimension)));
    digest_xor(digest, bytes_of(sequence.of, sizeof sequence.of));
    for (uint32_t id = 0; id < set->graph.count; id++) {
        const struct vectorset_element *element = vectorset_get(set, id);
        sequence = (struct digest){{0}};
        digest_mix(&sequence, bytes_of(hnsw_get(&set->graph, id)->vector->data, set->graph.space.data_bytes));
        digest_mix(&sequence, vectorset_name(element));
        if (element->attribute != NULL)
            digest_mix(&sequence, flat_view(element->attribute));
        digest_xor(digest, bytes_of(sequence.of, sizeof sequence.of));
    }
}

static void ops_check(const void *object, uint8_t encoding) {
    const struct vectorset *set = object;
    size_t bytes = ordset_check(&set->names) + (set->projection != NULL ? mem_usable(set->projection) : 0);
    uint32_t attribute_count = 0;
    must(encoding == 0);
    must(set->graph.count != 0);
    must(set->names.count == set->graph.count);
    hnsw_check(&set->graph);
    for (uint32_t id = 0; id < set->graph.count; id++) { /* I1 */
        const struct vectorset_element *element = vectorset_get(set, id);
        must(element->id == id);
        must(vectorset_find(set, vectorset_name(element)) == element);
        attribute_count += element->attribute != NULL;
        bytes += mem_usable(element) + (element->attribute != NULL ? mem_usable(element->attribute) : 0);
    }
    must(bytes == set->bytes); /* I2 */
    must(attribute_count == set->attribute_count);
}

const struct value_ops vectorset_value_ops = {
    .free = ops_free,
    .free_step = ops_free_step,
    .bytes = ops_bytes,
    .free_effort = ops_free_effort,
    .defrag = ops_defrag,
    .dup = ops_dup,
    .cow = ops_cow,
    .digest = ops_digest,
    .check = ops_check,
};
