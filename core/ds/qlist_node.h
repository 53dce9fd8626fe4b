/* qlist_node.h: a quicklist node. Private to qlist*.c.
 *
 * A node is a 16-byte element of its span's array and owns one block, of one of three kinds:
 *
 *   PACKED   a listpack that starts `gap` bytes into the block
 *   PLAIN    one element too long for a listpack: 8-byte length, then the bytes
 *   LZF      a compressed listpack: 4-byte original size, 4-byte compressed size, then the data
 *
 * Functions that allocate, change or free a block update the list's struct qlist_memory. */
#pragma once

#include "core/ds/cow.h"
#include "core/ds/listpack.h"

enum qlist_kind { QLIST_PACKED, QLIST_PLAIN, QLIST_LZF };

enum qlist_end { QLIST_HEAD, QLIST_TAIL };

/* Size limits of a node. */
struct qlist_limits {
    size_t bytes_max;   /* maximum listpack size */
    size_t count_max;   /* maximum number of elements */
    size_t depth;       /* uncompressed nodes at each end; 0 disables compression */
    size_t element_max; /* a longer element gets a plain node; 0: bytes_max */
};

/* True if an element of this length gets a plain node. An ambiguous string does, so that all nodes can be saved as they
 * are for any reader. */
static inline bool qlist_node_needs_plain(const struct qlist_limits *limits, size_t len) {
    return len > limits->element_max || listpack_is_ambiguous_length(len);
}

struct qlist_memory {
    size_t bytes; /* total allocated */
    /* The copy-on-write slot (cow.h) for blocks and spans; a snapshot does not read a span's `prev` and `elements`. */
    struct cow *cow;
};

struct qlist_node {
    unsigned char *block;
    uint32_t count; /* elements */
    uint32_t kind : 2;
    uint32_t gap : 30;
};

/* Creates a packed node that takes ownership of a non-empty listpack. */
struct qlist_node qlist_node_of(unsigned char *lp, struct qlist_memory *memory);

/* Creates a packed node with one element and at least `capacity` bytes, with the free space at `end`. */
struct qlist_node qlist_node_new(struct bytes value, enum qlist_end end, size_t capacity,
                                 struct qlist_memory *memory);

/* Creates a plain node. Returns false when out of memory. */
bool qlist_node_new_plain(struct bytes value, struct qlist_memory *memory,
                          struct qlist_node *node_out) ATTR_MUST_USE;

void qlist_node_free(struct qlist_node *node, struct qlist_memory *memory);

/* Returns a copy, which the caller owns. */
struct qlist_node qlist_node_dup(const struct qlist_node *node, struct qlist_memory *memory);

/* True if the node is packed and another element of `len` bytes stays within the limits. */
bool qlist_node_allows(const struct qlist_node *node, const struct qlist_limits *limits, size_t len);

/* Push and pop on a packed node, usually without moving other elements. Pop must not empty the node. The block grows
 * past `block_max` bytes only if the element needs it. */
void qlist_node_push(struct qlist_node *node, enum qlist_end end, struct bytes value, size_t block_max,
                     struct qlist_memory *memory);
void qlist_node_pop(struct qlist_node *node, enum qlist_end end, struct qlist_memory *memory);

/* The listpack of a packed node. */
static inline unsigned char *qlist_node_packed(const struct qlist_node *node) {
    dcheck(node->kind == QLIST_PACKED);
    return node->block + node->gap;
}

/* The element of a plain node. */
struct bytes qlist_node_plain(const struct qlist_node *node);

/* Returns an LZF node's compressed bytes, and sets *bytes_out to the size of its listpack when decompressed. */
struct bytes qlist_node_lzf(const struct qlist_node *node, size_t *bytes_out);

/* To edit a packed node with the listpack functions, call qlist_node_take, which detaches its listpack as an ordinary
 * block. Then pass the result, which must not be empty, to qlist_node_put. */
unsigned char *qlist_node_take(struct qlist_node *node, struct qlist_memory *memory);
void qlist_node_put(struct qlist_node *node, unsigned char *lp, struct qlist_memory *memory);

/* Compresses a packed node if that saves space. Ignores other kinds. */
void qlist_node_compress(struct qlist_node *node, struct qlist_memory *memory);

/* Decompresses an LZF node. Ignores other kinds. */
void qlist_node_decompress(struct qlist_node *node, struct qlist_memory *memory);

/* Returns a decompressed copy of an LZF node's listpack, which the caller frees. */
unsigned char *qlist_node_decompressed_copy(const struct qlist_node *node);

/* Asserts all invariants. */
void qlist_node_check(const struct qlist_node *node);
