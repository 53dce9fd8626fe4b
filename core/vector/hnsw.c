/* hnsw.c: the storage of the graph.
 *
 * Comparing a query with every vector is too slow for a large set. So each vector is a node with edges to some of its
 * nearest neighbours, and a search follows the edges that lead closer to the query. To cross the graph in few steps,
 * there are several levels. Every node is on level 0, and each higher level has 1 / degree of the nodes of the one
 * below, so its edges span longer distances.
 *
 * Example: with degree 16, a million nodes have about 62,500 on level 1, 3,900 on level 2, and so on. In a tiny graph,
 * a search for a vector near F goes from the entry A to E on level 1, and from E to F on level 0:
 *
 *     level 1    A --------------- E
 *                |                 |
 *     level 0    A - B - C - D --- E - F - G
 *
 * An edge is stored as the 32-bit number of the neighbour, which a table of pages maps to that node's two blocks: its
 * vector, and its lists of edges. The vector is a block of its own, so that a change of edges during a snapshot or a
 * script copies only the lists. A list is allocated with its full capacity, so that choosing edges never allocates.
 *
 *   I1  If a has an edge to b on a level, then b has that level and an edge to a on it. No node has an edge to itself,
 *       or two edges to the same node on one level.
 *   I2  There are as many pages as the nodes need, and `pages` is NULL if there are no nodes.
 *   I3  `bytes` is the usable size of all blocks.
 *
 * Edges are reciprocal (I1) because Redis loads no other graph. A removal therefore finds all who link to the node, and
 * needs no tombstones. Equal vectors form a chain that hangs from the first of them; linked like others, they would
 * fill the lists around them. The same commands build the same graph on every CPU: floats are added in a fixed order,
 * without fused multiply-add, and a node's level is a hash of its name.
 *
 * An edge does not store its distance, which would take half as much memory again.
 *
 * hnswlib and Faiss would not do: they are C++, have directed graphs, and have neither slices nor copy-on-write. */
#include "core/vector/hnsw.h"

#include "core/base/rng.h"

#include <stdlib.h>

enum { FIRST_PAGE_SLOTS = 2 };

static size_t page_count(const struct hnsw *graph) {
    return ((size_t)graph->count + HNSW_PAGE_SLOTS - 1) / HNSW_PAGE_SLOTS;
}

/* Counts a new block as part of the graph, and returns it. */
static void *gain(struct hnsw *graph, void *block) {
    graph->bytes += mem_usable(block); /* I3 */
    cow_note_new(&graph->cow, block);
    return block;
}

/* Frees a block of the graph, unless a snapshot or a script's rollback still needs it. */
static void lose(struct hnsw *graph, void *block) {
    graph->bytes -= mem_usable(block);
    cow_free(&graph->cow, block);
}

/* Returns an array with room for one more item. `array` is NULL if `used_bytes` is 0. */
static void *extend(struct hnsw *graph, void *array, size_t used_bytes, size_t item_bytes,
                    size_t first_bytes) {
    if (used_bytes == 0)
        return gain(graph, mem_alloc(first_bytes));
    if (used_bytes + item_bytes <= mem_usable(array)) {
        cow_preserve(&graph->cow, array);
        return array;
    }
    void *larger = memcpy(gain(graph, mem_alloc(2 * used_bytes)), array, used_bytes);
    lose(graph, array);
    return larger;
}

static struct hnsw_slot *edit_slot(struct hnsw *graph, uint32_t id) {
    struct hnsw_slot *page = graph->pages[id / HNSW_PAGE_SLOTS];
    cow_preserve(&graph->cow, page);
    return &page[id % HNSW_PAGE_SLOTS];
}

static void push_slot(struct hnsw *graph, struct hnsw_slot slot) {
    size_t nth = graph->count / HNSW_PAGE_SLOTS, used = graph->count % HNSW_PAGE_SLOTS;
    struct hnsw_slot *old = used != 0 ? graph->pages[nth] : NULL;
    struct hnsw_slot *page = extend(graph, old, used * sizeof slot, sizeof slot,
                                    (nth == 0 ? FIRST_PAGE_SLOTS : HNSW_PAGE_SLOTS) * sizeof slot);
    if (used == 0)
        graph->pages = extend(graph, graph->pages, nth * sizeof(void *), sizeof(void *), sizeof(void *));
    else if (page != old)
        cow_preserve(&graph->cow, graph->pages);
    if (page != old)
        graph->pages[nth] = page;
    must(page != NULL);
    page[used] = (struct hnsw_slot){gain(graph, slot.vector), gain(graph, slot.node)};
    graph->count++;
}

static void pop_slot(struct hnsw *graph) {
    if (--graph->count % HNSW_PAGE_SLOTS == 0) /* I2 */
        lose(graph, graph->pages[graph->count / HNSW_PAGE_SLOTS]);
    if (graph->count == 0) {
        lose(graph, graph->pages);
        graph->pages = NULL;
    }
}

static void lose_node(struct hnsw *graph, uint32_t id) {
    struct hnsw_slot slot = *hnsw_get(graph, id);
    lose(graph, slot.vector);
    lose(graph, slot.node);
}

void hnsw_init(struct hnsw *graph, struct vector_space space, uint32_t degree) {
    *graph = (struct hnsw){.space = space, .degree = degree, .choices_max = HNSW_EDGES_MAX};
}

bool hnsw_free_step(struct hnsw *graph, size_t nodes_max) {
    for (; graph->count > 0 && nodes_max > 0; nodes_max--) {
        lose_node(graph, graph->count - 1);
        pop_slot(graph);
    }
    return graph->count == 0;
}

static void *copy_block(const void *block) {
    return memcpy(mem_alloc_tight(mem_usable(block)), block, mem_usable(block));
}

void hnsw_init_copy(struct hnsw *graph, const struct hnsw *from) {
    hnsw_init(graph, from->space, from->degree);
    graph->choices_max = from->choices_max;
    graph->entry = from->entry;
    for (uint32_t id = 0; id < from->count; id++) {
        const struct hnsw_slot *slot = hnsw_get(from, id);
        push_slot(graph, (struct hnsw_slot){copy_block(slot->vector), copy_block(slot->node)});
    }
}

struct hnsw_slot hnsw_read(const struct hnsw *graph, const struct cow *cow, uint32_t id) {
    struct hnsw_slot *const *pages = cow_read(cow, graph->pages);
    const struct hnsw_slot *page = cow_read(cow, pages[id / HNSW_PAGE_SLOTS]);
    struct hnsw_slot slot = page[id % HNSW_PAGE_SLOTS];
    return (struct hnsw_slot){(void *)(uintptr_t)cow_read(cow, slot.vector),
                              (void *)(uintptr_t)cow_read(cow, slot.node)};
}

/* ---- changing ---- */

uint32_t hnsw_choose_level(const struct hnsw *graph, uint64_t hash) {
    struct rng rng;
    uint32_t level = 0;
    rng_init(&rng, hash);
    while (level < HNSW_LEVEL_MAX && rng_below(&rng, graph->degree) == 0)
        level++;
    return level;
}

bool hnsw_add(struct hnsw *graph, struct vector *vector, void *item, uint32_t level,
              const uint16_t *capacities) {
    uint16_t usual[HNSW_LEVEL_MAX + 1];
    size_t bytes = offsetof(struct hnsw_node, level) + sizeof level;
    must(level <= HNSW_LEVEL_MAX);
    for (uint32_t i = 0; i <= level; i++)
        usual[i] = (uint16_t)hnsw_capacity(graph, i);
    capacities = capacities != NULL ? capacities : usual;
    for (uint32_t i = 0; i <= level; i++)
        bytes += sizeof(struct hnsw_edges) + capacities[i] * sizeof(uint32_t);
    struct hnsw_node *node = graph->count < HNSW_COUNT_MAX ? mem_try_alloc(bytes) : NULL;
    if (node == NULL)
        return false;
    node->item = item;
    node->level = level;
    for (uint32_t i = 0; i <= level; i++)
        *hnsw_edges_of(node, i) = (struct hnsw_edges){.capacity = capacities[i]};
    push_slot(graph, (struct hnsw_slot){vector, node});
    return true;
}

struct hnsw_node *hnsw_edit(struct hnsw *graph, uint32_t id) {
    struct hnsw_node *node = hnsw_get(graph, id)->node;
    cow_preserve(&graph->cow, node);
    return node;
}

/* Gives node `from` the unused number `to`, and updates the edges that lead to it. */
static void renumber(struct hnsw *graph, uint32_t from, uint32_t to) {
    struct hnsw_slot slot = *hnsw_get(graph, from);
    for (uint32_t level = 0; level <= slot.node->level; level++) {
        const struct hnsw_edges *edges = hnsw_edges_of(slot.node, level);
        for (uint32_t i = 0; i < edges->count; i++) {
            uint32_t *back = hnsw_edges_of(hnsw_edit(graph, edges->ids[i]), level)->ids;
            while (*back != from) /* I1 */
                back++;
            *back = to;
        }
    }
    *edit_slot(graph, to) = slot;
}

void hnsw_remove(struct hnsw *graph, uint32_t id) {
    uint32_t last = graph->count - 1;
    dcheck(hnsw_get_edges(graph, id, 0)->count == 0); /* I1 */
    lose_node(graph, id);
    if (id != last)
        renumber(graph, last, id);
    pop_slot(graph);
    if (graph->entry == last)
        graph->entry = id != last ? id : 0;
}

void hnsw_replace_vector(struct hnsw *graph, uint32_t id, struct vector *vector) {
    struct hnsw_slot *slot = edit_slot(graph, id);
    dcheck(hnsw_edges_of(slot->node, 0)->count == 0); /* the edges were chosen for the old vector */
    lose(graph, slot->vector);
    slot->vector = gain(graph, vector);
}

/* ---- loading ---- */

static int compare_ids(const void *a, const void *b) {
    uint32_t first = *(const uint32_t *)a, second = *(const uint32_t *)b;
    return (first > second) - (first < second);
}

/* Sorts each list for a binary search, except that the farthest edge stays in front. Also makes the highest node the
 * entry. */
void hnsw_sort_edges(struct hnsw *graph, uint32_t id) {
    struct hnsw_node *node = hnsw_edit(graph, id);
    for (uint32_t level = 0; level <= node->level; level++) {
        struct hnsw_edges *edges = hnsw_edges_of(node, level);
        if (edges->count > 2)
            qsort(edges->ids + 1, edges->count - 1u, sizeof *edges->ids, compare_ids);
    }
    if (node->level > hnsw_get(graph, graph->entry)->node->level)
        graph->entry = id;
}

static bool has_sorted_edge(const struct hnsw *graph, uint32_t from, uint32_t to, uint32_t level) {
    if (from >= graph->count || hnsw_get(graph, from)->node->level < level)
        return false;
    const struct hnsw_edges *edges = hnsw_get_edges(graph, from, level);
    return edges->count != 0 && (edges->ids[0] == to || bsearch(&to, edges->ids + 1, edges->count - 1u,
                                                                sizeof to, compare_ids) != NULL);
}

bool hnsw_has_valid_edges(const struct hnsw *graph, uint32_t id) {
    for (uint32_t level = 0; level <= hnsw_get(graph, id)->node->level; level++) {
        const struct hnsw_edges *edges = hnsw_get_edges(graph, id, level);
        for (uint32_t i = 0; i < edges->count; i++) {
            uint32_t other = edges->ids[i];
            bool is_repeated = i > 0 && (other == edges->ids[0] || other == edges->ids[i - 1]);
            if (other == id || is_repeated || !has_sorted_edge(graph, other, id, level)) /* I1 */
                return false;
        }
    }
    return true;
}

/* ---- maintenance ---- */

bool hnsw_defrag(struct hnsw *graph, bool moves_vectors, uint64_t *cursor, struct mem_defrag *defrag) {
    if (*cursor == 0)
        graph->pages = mem_defrag(defrag, graph->pages);
    while (*cursor < graph->count) {
        struct hnsw_slot **page = &graph->pages[*cursor / HNSW_PAGE_SLOTS];
        if (*cursor % HNSW_PAGE_SLOTS == 0)
            *page = mem_defrag(defrag, *page);
        struct hnsw_slot *slot = *page + (*cursor)++ % HNSW_PAGE_SLOTS;
        if (moves_vectors)
            slot->vector = mem_defrag(defrag, slot->vector);
        slot->node = mem_defrag(defrag, slot->node);
        if (!budget_has_left(defrag->budget))
            break;
    }
    return *cursor >= graph->count;
}

static uint32_t count_edges_to(const struct hnsw_edges *edges, uint32_t id) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < edges->count; i++)
        count += edges->ids[i] == id;
    return count;
}

static void check_edges(const struct hnsw *graph, uint32_t id, uint32_t level) {
    const struct hnsw_edges *edges = hnsw_get_edges(graph, id, level);
    must(edges->count <= edges->capacity);
    must(edges->capacity >= HNSW_DEGREE_MIN);
    for (uint32_t i = 0; i < edges->count; i++) { /* I1 */
        uint32_t other = edges->ids[i];
        must(other < graph->count);
        must(other != id);
        must(hnsw_get(graph, other)->node->level >= level);
        must(count_edges_to(hnsw_get_edges(graph, other, level), id) == 1);
    }
}

void hnsw_check(const struct hnsw *graph) {
    must((graph->pages == NULL) == (graph->count == 0)); /* I2 */
    must(graph->entry < graph->count || graph->entry == 0);
    size_t bytes = graph->pages != NULL ? mem_usable(graph->pages) : 0;
    for (size_t i = 0; i < page_count(graph); i++)
        bytes += mem_usable(graph->pages[i]);
    for (uint32_t id = 0; id < graph->count; id++) {
        const struct hnsw_slot *slot = hnsw_get(graph, id);
        bytes += mem_usable(slot->vector) + mem_usable(slot->node);
        for (uint32_t level = 0; level <= slot->node->level; level++)
            check_edges(graph, id, level);
    }
    must(bytes == graph->bytes); /* I3 */
}
