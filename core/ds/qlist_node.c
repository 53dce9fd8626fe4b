/* qlist_node.c: a listpack that grows and shrinks cheaply at both ends.
 *
 * Pushing or popping at the head of an ordinary listpack moves all other elements, 4 KiB on average, and queues do that
 * constantly. A packed node therefore keeps free space on both sides of its listpack, and moves or grows only when a
 * push finds its side full.
 *
 *   block                                 mem_usable(block)
 *   |  gap  | header  elements  end |  rest  |
 *
 *   I1  gap + listpack_bytes <= mem_usable(block), and count matches the listpack.
 *   I2  When its side is full, a push shifts the listpack if a quarter of the block is free or the block is at its
 *       maximum size; otherwise the block grows by half. Moves are thus amortised, except in a nearly full single-node
 *       queue.
 *   I3  A pop shrinks a block that is more than three quarters empty, unless it is small.
 *   I4  Nodes are never empty: the caller frees a node instead of removing its last element.
 *
 * A node is stored compressed only if that saves at least LZF_GAIN_MIN bytes. */
#include "core/ds/qlist_node.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/ds/compress.h"

enum {
    PLAIN_HEAD = 8,
    LZF_HEAD = 8,
    LZF_GAIN_MIN = 8,      /* minimum bytes saved by compression */
    LZF_BYTES_MIN = 48,    /* smaller listpacks are not compressed */
    NODE_SHRINK_MIN = 256, /* blocks up to this size are not made smaller */
    NODE_SPARE_PART = 4,   /* I2: a quarter */
};

static void count_block(struct qlist_memory *memory, const unsigned char *block) {
    memory->bytes += mem_usable(block);
    cow_note_new(&memory->cow, block);
}

struct qlist_node qlist_node_of(unsigned char *lp, struct qlist_memory *memory) {
    size_t count = listpack_count(lp);
    must(count > 0 && count <= UINT32_MAX);
    count_block(memory, lp);
    return (struct qlist_node){.block = lp, .count = (uint32_t)count, .kind = QLIST_PACKED};
}

struct qlist_node qlist_node_new(struct bytes value, enum qlist_end end, size_t capacity,
                                 struct qlist_memory *memory) {
    size_t need = LISTPACK_EMPTY_BYTES + value.len + LISTPACK_ELEMENT_OVERHEAD_MAX;
    unsigned char *lp = listpack_new(MAX_OF(capacity, need));
    struct qlist_node node = {.block = lp, .kind = QLIST_PACKED};
    if (end == QLIST_HEAD) {
        size_t gap = mem_usable(lp) - LISTPACK_EMPTY_BYTES;
        memmove(lp + gap, lp, LISTPACK_EMPTY_BYTES);
        node.gap = gap & 0x3fffffff;
    }
    count_block(memory, lp);
    qlist_node_push(&node, end, value, 0, memory);
    return node;
}

bool qlist_node_new_plain(struct bytes value, struct qlist_memory *memory, struct qlist_node *node_out) {
    *node_out =
        (struct qlist_node){.block = mem_try_alloc(PLAIN_HEAD + value.len), .count = 1, .kind = QLIST_PLAIN};
    if (node_out->block == NULL)
        return false;
    uint64_t len = value.len;
    memcpy(node_out->block, &len, sizeof len);
    memcpy(node_out->block + PLAIN_HEAD, value.ptr, value.len);
    count_block(memory, node_out->block);
    return true;
}

void qlist_node_free(struct qlist_node *node, struct qlist_memory *memory) {
    memory->bytes -= mem_usable(node->block);
    cow_free(&memory->cow, node->block);
    node->block = NULL;
}

struct bytes qlist_node_plain(const struct qlist_node *node) {
    dcheck(node->kind == QLIST_PLAIN);
    uint64_t len;
    memcpy(&len, node->block, sizeof len);
    return bytes_of(node->block + PLAIN_HEAD, len);
}

struct lzf_head {
    uint32_t bytes;  /* uncompressed size */
    uint32_t packed; /* compressed size */
};

static struct lzf_head lzf_head(const struct qlist_node *node) {
    struct lzf_head head;
    memcpy(&head, node->block, sizeof head);
    return head;
}

struct bytes qlist_node_lzf(const struct qlist_node *node, size_t *bytes_out) {
    struct lzf_head head = lzf_head(node);
    *bytes_out = head.bytes;
    return bytes_of(node->block + LZF_HEAD, head.packed);
}

/* Bytes in use, excluding the gap. */
static size_t content_bytes(const struct qlist_node *node) {
    switch ((enum qlist_kind)node->kind) {
    case QLIST_PACKED: return listpack_bytes(qlist_node_packed(node));
    case QLIST_PLAIN: return PLAIN_HEAD + qlist_node_plain(node).len;
    case QLIST_LZF: return LZF_HEAD + lzf_head(node).packed;
    }
    must(false);
}

struct qlist_node qlist_node_dup(const struct qlist_node *node, struct qlist_memory *memory) {
    size_t bytes = content_bytes(node);
    struct qlist_node copy = {.block = mem_alloc(bytes), .count = node->count, .kind = node->kind};
    memcpy(copy.block, node->block + node->gap, bytes);
    count_block(memory, copy.block);
    return copy;
}

bool qlist_node_allows(const struct qlist_node *node, const struct qlist_limits *limits, size_t len) {
    if (node->kind != QLIST_PACKED || qlist_node_needs_plain(limits, len) || node->count >= limits->count_max)
        return false;
    return listpack_bytes(qlist_node_packed(node)) + len + LISTPACK_ELEMENT_OVERHEAD_MAX <= limits->bytes_max;
}

/* ---- push and pop ---- */

/* Puts the listpack into a new block of at least `capacity` bytes, with all free space at `end`. */
static void move_block(struct qlist_node *node, enum qlist_end end, size_t capacity,
                       struct qlist_memory *memory) {
    const unsigned char *lp = qlist_node_packed(node);
    size_t bytes = listpack_bytes(lp);
    unsigned char *block = mem_alloc(capacity);
    size_t gap = end == QLIST_HEAD ? mem_usable(block) - bytes : 0;
    memcpy(block + gap, lp, bytes);
    qlist_node_free(node, memory);
    count_block(memory, block);
    node->block = block;
    node->gap = gap & 0x3fffffff;
}

/* Moves the listpack inside its block, so that all free space is at `end`. */
static void move_inside(struct qlist_node *node, enum qlist_end end, size_t usable) {
    const unsigned char *lp = qlist_node_packed(node);
    size_t bytes = listpack_bytes(lp);
    size_t gap = end == QLIST_HEAD ? usable - bytes : 0;
    memmove(node->block + gap, lp, bytes);
    node->gap = gap & 0x3fffffff;
}

/* Makes room for an element of `len` bytes at `end`, which has too little. */
static void make_room_at_end(struct qlist_node *node, enum qlist_end end, size_t len, size_t block_max,
                             struct qlist_memory *memory) {
    size_t usable = mem_usable(node->block);
    size_t bytes = listpack_bytes(qlist_node_packed(node));
    size_t need = bytes + len + LISTPACK_ELEMENT_OVERHEAD_MAX;
    if (usable >= need && (usable - bytes >= usable / NODE_SPARE_PART || usable >= block_max)) {
        move_inside(node, end, usable);
        return;
    }
    size_t wanted = MIN_OF(usable + usable / 2, block_max);
    move_block(node, end, MAX_OF(wanted, need), memory);
}

void qlist_node_push(struct qlist_node *node, enum qlist_end end, struct bytes value, size_t block_max,
                     struct qlist_memory *memory) {
    cow_preserve(&memory->cow, node->block);
    for (;;) {
        unsigned char *lp = qlist_node_packed(node);
        if (end == QLIST_HEAD) {
            unsigned char *now = listpack_extend_front(lp, node->gap, value);
            if (LIKELY(now != NULL)) {
                node->gap = (uint32_t)(now - node->block) & 0x3fffffff;
                break;
            }
        } else {
            size_t rest = mem_usable(node->block) - node->gap - listpack_bytes(lp);
            if (LIKELY(listpack_extend_back(lp, rest, value)))
                break;
        }
        make_room_at_end(node, end, value.len, block_max, memory); /* I2 */
    }
    node->count++;
}

void qlist_node_pop(struct qlist_node *node, enum qlist_end end, struct qlist_memory *memory) {
    unsigned char *lp = qlist_node_packed(node);
    cow_preserve(&memory->cow, node->block);
    if (end == QLIST_HEAD)
        node->gap = (uint32_t)(listpack_cut_front(lp) - node->block) & 0x3fffffff;
    else
        listpack_cut_back(lp);
    node->count--;
    size_t usable = mem_usable(node->block);
    size_t bytes = listpack_bytes(qlist_node_packed(node));
    if (UNLIKELY(usable > NODE_SHRINK_MIN && bytes < usable / NODE_SPARE_PART))
        move_block(node, end, 2 * bytes, memory); /* I3 */
}

/* ---- editing and compression ---- */

unsigned char *qlist_node_take(struct qlist_node *node, struct qlist_memory *memory) {
    size_t usable = mem_usable(node->block);
    node->block = cow_take(&memory->cow, node->block);
    if (node->gap != 0)
        move_inside(node, QLIST_TAIL, usable);
    memory->bytes -= usable;
    unsigned char *lp = qlist_node_packed(node);
    node->block = NULL;
    return lp;
}

void qlist_node_put(struct qlist_node *node, unsigned char *lp, struct qlist_memory *memory) {
    dcheck(node->block == NULL);
    *node = qlist_node_of(lp, memory);
}

void qlist_node_compress(struct qlist_node *node, struct qlist_memory *memory) {
    if (node->kind != QLIST_PACKED)
        return;
    const unsigned char *lp = qlist_node_packed(node);
    struct lzf_head head = {.bytes = (uint32_t)listpack_bytes(lp)};
    if (head.bytes < LZF_BYTES_MIN)
        return;
    unsigned char *block = mem_alloc(LZF_HEAD + head.bytes);
    head.packed =
        (uint32_t)compress_pack(bytes_of(lp, head.bytes), block + LZF_HEAD, head.bytes - LZF_GAIN_MIN);
    if (head.packed == 0) {
        mem_free(block);
        return;
    }
    memcpy(block, &head, sizeof head);
    qlist_node_free(node, memory);
    node->block = mem_realloc(block, LZF_HEAD + head.packed);
    node->kind = QLIST_LZF;
    node->gap = 0;
    count_block(memory, node->block);
}

unsigned char *qlist_node_decompressed_copy(const struct qlist_node *node) {
    dcheck(node->kind == QLIST_LZF);
    struct lzf_head head = lzf_head(node);
    unsigned char *lp = mem_alloc(head.bytes);
    must(compress_unpack(bytes_of(node->block + LZF_HEAD, head.packed), lp, head.bytes));
    return lp;
}

void qlist_node_decompress(struct qlist_node *node, struct qlist_memory *memory) {
    if (node->kind != QLIST_LZF)
        return;
    unsigned char *lp = qlist_node_decompressed_copy(node);
    qlist_node_free(node, memory);
    *node = qlist_node_of(lp, memory);
}

void qlist_node_check(const struct qlist_node *node) {
    must(node->block != NULL);
    must(node->count > 0); /* I4 */
    must(node->gap + content_bytes(node) <= mem_usable(node->block));
    if (node->kind == QLIST_PACKED) {
        listpack_check(qlist_node_packed(node));
        must(listpack_count(qlist_node_packed(node)) == node->count); /* I1 */
    } else if (node->kind == QLIST_LZF) {
        unsigned char *lp = qlist_node_decompressed_copy(node);
        listpack_check(lp);
        must(listpack_count(lp) == node->count);
        listpack_free(lp);
    } else {
        must(node->count == 1);
    }
}
