/* vectorset.h: a vector set: named elements, each with a vector and perhaps an attribute, in an HNSW graph.
 *
 * An element is the item of its node. Functions that change the graph begin a struct hnsw_update, which the caller must
 * complete before the set is used again. Thread: the owner's. */
#pragma once

#include "core/ds/flat.h"
#include "core/ds/ordset.h"
#include "core/value/entry.h"
#include "core/vector/hnsw_update.h"

enum { VECTORSET_CLIENT_PROJECTION_MAX = 1 << 24 }; /* the most floats in a client's projection */

struct vectorset_element {
    struct flat *attribute; /* immutable and not empty, or NULL */
    uint32_t id;            /* the number of the element's node in the graph */
    uint32_t name_len;
    char name[];
};

struct vectorset {
    struct hnsw graph;   /* has the copy-on-write slot */
    struct ordset names; /* of struct vectorset_element *, by name */
    /* The matrix of REDUCE, or NULL. It is immutable, and has a row of input_dimension floats for each
     * dimension. */
    struct flat *projection;
    uint32_t input_dimension; /* 0 without a projection */
    uint32_t attribute_count;
    /* A unique number by which a paused VSIM recognizes the set. VSIM assigns it. Changing or removing an element
     * resets it to 0, so that the paused search cannot continue. Adding an element keeps it. */
    uint64_t version;
    uint64_t insertions; /* successful VADD calls, including updates; for VINFO */
    size_t bytes;        /* of the set's blocks, except this struct and the graph's blocks */
};

/* Gives an empty set, which takes the projection. */
struct vectorset *vectorset_new(struct vector_space space, uint32_t degree, struct flat *projection);
void vectorset_free(struct vectorset *set);

/* Gives Redis's projection between these dimensions, or NULL if there is no memory. */
struct flat *vectorset_try_new_projection(uint32_t input_dimension, uint32_t dimension);

/* Gives a vector for the set. If `count` is the set's input_dimension, the components are projected. Otherwise it must
 * be the set's dimension. */
struct vector *vectorset_new_vector(const struct vectorset *set, const float *components, uint32_t count);

static inline struct bytes vectorset_name(const struct vectorset_element *element) {
    return bytes_of(element->name, element->name_len);
}

static inline const struct vectorset_element *vectorset_get(const struct vectorset *set, uint32_t id) {
    return hnsw_get(&set->graph, id)->node->item;
}

/* The element with this name, or NULL. */
struct vectorset_element *vectorset_find(const struct vectorset *set, struct bytes name);

/* Gives a copy of the text as an attribute, which is NULL for an empty one. Returns false if there is no memory. */
bool vectorset_try_new_attribute(struct bytes text, struct flat **attribute_out) ATTR_MUST_USE;

/* Takes the attribute, which may be NULL, in place of the element's. */
void vectorset_put_attribute(struct vectorset *set, struct vectorset_element *element,
                             struct flat *attribute);

/* Adds an element with a new name and without edges, as hnsw_add does. Returns NULL if there is no room. */
struct vectorset_element *vectorset_add(struct vectorset *set, struct bytes name, struct vector *vector,
                                        uint32_t level, const uint16_t *capacities) ATTR_MUST_USE;

/* Frees the element, and begins `update` to repair the graph. */
void vectorset_remove(struct vectorset *set, struct vectorset_element *element, struct hnsw_update *update);
