/* hnsw_search.c: a greedy descent through the upper levels, then a best-first search.
 *
 * A node and its distance form one *key*, an integer that sorts like the distance. The results are a heap with the
 * farthest on top. The candidates, whose edges are still to be followed, are a heap of inverted keys, which puts the
 * nearest on top. Following a node's edges is called *expanding* it. The search ends when the nearest candidate is
 * farther than all results.
 *
 * The time goes to cache misses. The unvisited neighbours of a node are therefore collected first, and their vectors
 * are prefetched together. Most of them are farther than all results, which their quantized copies can show if they
 * have any.
 *
 * A search that runs out of candidates before it has enough results goes on at any unvisited node. A graph in several
 * pieces thus cannot make a result short, and insertions join the pieces.
 *
 * Twins, which are nodes with the same vector, lead nowhere new. If they could fill the results, the search would end
 * as soon as it met many of them. So it follows a run of twins only until it has query.count of them, and raises its
 * breadth to make up for them. A search for a new node's neighbours takes no twins of an expanded node. */
#include "core/vector/hnsw_search.h"

#include "core/base/min_max.h"

enum {
    BATCH = 32,         /* nodes that are prefetched together */
    AHEAD = 2,          /* how many vectors ahead are prefetched beyond their first lines */
    AHEAD_BYTES = 1024, /* bytes prefetched of each; the CPU prefetches the rest itself */
    HEAP_WORK = 32,
    /* A search stops reading quantized copies once they have kept this many more nodes than they dropped. */
    QUANTIZED_CREDIT = 256,
};

#define SIGN_BIT UINT32_C(0x80000000)
#define NO_KEY   UINT64_MAX

static uint64_t key_of(float distance, uint32_t id) {
    uint32_t bits;
    memcpy(&bits, &distance, sizeof bits);
    return (uint64_t)(bits & SIGN_BIT ? ~bits : bits | SIGN_BIT) << 32 | id;
}

static struct hnsw_result result_of(uint64_t key) {
    struct hnsw_result result = {.id = (uint32_t)key};
    uint32_t bits = (uint32_t)(key >> 32);
    bits = bits & SIGN_BIT ? bits ^ SIGN_BIT : ~bits;
    memcpy(&result.distance, &bits, sizeof bits);
    return result;
}

/* ---- heaps, with the greatest key first ---- */

static void sift_up(uint64_t *keys, size_t at, uint64_t key) {
    for (; at > 0 && keys[(at - 1) / 2] < key; at = (at - 1) / 2)
        keys[at] = keys[(at - 1) / 2];
    keys[at] = key;
}

static void push(struct hnsw_words *heap, uint64_t key) {
    (void)DYNARRAY_EXTEND(heap, 1);
    sift_up(heap->items, heap->count - 1, key);
}

/* Replaces the greatest key. It first moves the gap down to a leaf and then sifts up, which avoids unpredictable
 * branches. */
static void replace_top(struct hnsw_words *heap, uint64_t key) {
    uint64_t *keys = heap->items;
    size_t count = heap->count, at = 0;
    for (size_t child = 1; child < count; at = child, child = 2 * child + 1) {
        if (child + 1 < count)
            child += keys[child + 1] > keys[child];
        keys[at] = keys[child];
    }
    sift_up(keys, at, key);
}

static uint64_t pop(struct hnsw_words *heap) {
    uint64_t top = heap->items[0];
    replace_top(heap, DYNARRAY_POP(heap));
    return top;
}

void hnsw__clear_marks(struct hnsw_words *marks, const struct hnsw *graph) {
    size_t words = (size_t)graph->count / 64 + 1;
    DYNARRAY_RESERVE(marks, words);
    marks->count = words;
    memset(marks->items, 0, words * sizeof *marks->items);
}

/* ---- comparing ---- */

/* Writes the distances of at most BATCH nodes. */
ATTR_HOT_INLINE void measure_batch(const struct hnsw *graph, const struct vector *from, const uint32_t *ids,
                                   size_t count, float *distances_out) {
    const struct vector_space *space = &graph->space;
    const struct vector *vectors[BATCH];
    size_t bytes = sizeof(struct vector) + MIN_OF(space->data_bytes, AHEAD_BYTES);
    for (size_t i = 0; i < count; i++) {
        vectors[i] = hnsw_get(graph, ids[i])->vector;
        prefetch_line(vectors[i]);
        prefetch_line((const char *)vectors[i] + CACHE_LINE_BYTES);
    }
    for (size_t i = 0; i < count && i < AHEAD; i++)
        prefetch_lines(vectors[i], bytes);
    for (size_t i = 0; i < count; i++) {
        if (i + AHEAD < count)
            prefetch_lines(vectors[i + AHEAD], bytes);
        distances_out[i] = space->distance(space, from, vectors[i]);
    }
}

void hnsw__measure(const struct hnsw *graph, const struct vector *from, const struct hnsw_edges *edges,
                   float *distances_out) {
    for (size_t done = 0; done < edges->count; done += BATCH)
        measure_batch(graph, from, edges->ids + done, MIN_OF(edges->count - done, BATCH),
                      distances_out + done);
}

/* Writes the keys of at most BATCH nodes. */
static void measure(struct hnsw_search *search, const uint32_t *ids, size_t count, uint64_t *keys_out) {
    float distances[BATCH];
    measure_batch(search->graph, search->query.vector, ids, count, distances);
    for (size_t i = 0; i < count; i++)
        keys_out[i] = key_of(distances[i], ids[i]);
    budget_charge(search->budget, (int64_t)count * hnsw_distance_work(search->graph));
}

static bool is_full(const struct hnsw_search *search) {
    return search->results.count >= search->query.breadth;
}

static bool is_too_far(const struct hnsw_search *search, uint64_t key) {
    return is_full(search) && key > search->results.items[0];
}

static bool are_twins(const struct hnsw_search *search, uint64_t key, uint64_t other) {
    return UNLIKELY(key >> 32 == other >> 32) && other != NO_KEY &&
           hnsw_are_twins(search->graph, (uint32_t)key, (uint32_t)other);
}

/* Decides about a twin of the node that is being expanded. Returns false if enough twins have been found. */
static bool admit_twin(struct hnsw_search *search, bool is_accepted) {
    if (search->query.excluded != NULL || search->twins_accepted >= search->query.count)
        return false;
    search->twins_accepted += is_accepted;
    if (is_accepted && search->spare_breadth != 0) {
        search->spare_breadth--;
        search->query.breadth++;
    }
    return true;
}

/* Adds a node that is not too far. */
static void offer(struct hnsw_search *search, uint64_t key, bool is_accepted) {
    budget_charge(search->budget, HEAP_WORK);
    if (are_twins(search, key, search->expanded) && !admit_twin(search, is_accepted))
        return;
    if (search->phase == HNSW_EXPANDING)
        push(&search->candidates, ~key);
    if (!is_accepted)
        return;
    if (is_full(search))
        replace_top(&search->results, key);
    else
        push(&search->results, key);
}

static void offer_batch(struct hnsw_search *search, const uint32_t *ids, size_t count) {
    uint64_t keys[BATCH];
    measure(search, ids, count, keys);
    for (size_t i = 0; i < count; i++) {
        if (is_too_far(search, keys[i]))
            continue;
        prefetch_line(hnsw_get(search->graph, (uint32_t)keys[i])->node);
        if (search->query.accepts != NULL) /* a filter may take long, so it runs where a step can end */
            push(&search->unfiltered, ~keys[i]);
        else
            offer(search, keys[i],
                  hnsw_get(search->graph, (uint32_t)keys[i])->node != search->query.excluded);
    }
}

static void offer_unfiltered(struct hnsw_search *search) {
    uint64_t key = ~search->unfiltered.items[0];
    if (!is_too_far(search, key)) {
        const void *item = hnsw_get(search->graph, (uint32_t)key)->node->item;
        enum hnsw_verdict verdict = search->query.accepts(search->query.ctx, item, search->budget);
        if (verdict == HNSW_UNDECIDED)
            return;
        offer(search, key, verdict == HNSW_ACCEPTED);
    }
    (void)pop(&search->unfiltered);
}

/* ---- phases ---- */

static void visit(struct hnsw_search *search, uint32_t id) {
    hnsw__toggle_mark(&search->visited, id);
    offer_batch(search, &id, 1);
}

static size_t batch_size(size_t done, size_t count) {
    return MIN_OF(count - done, BATCH);
}

/* Takes one step of the descent: moves to the nearest neighbour or, if none is nearer, down one level. */
static void descend(struct hnsw_search *search) {
    uint64_t keys[BATCH];
    uint64_t before = search->nearest;
    if (search->level == search->query.level) {
        search->phase = HNSW_EXPANDING;
        hnsw__clear_marks(&search->visited, search->graph);
        visit(search, (uint32_t)before);
        return;
    }
    const struct hnsw_edges *edges = hnsw_get_edges(search->graph, (uint32_t)before, search->level);
    for (size_t done = 0; done < edges->count; done += BATCH) {
        size_t count = batch_size(done, edges->count);
        measure(search, edges->ids + done, count, keys);
        for (size_t i = 0; i < count; i++)
            if (keys[i] < search->nearest && !are_twins(search, keys[i], before) &&
                hnsw_get(search->graph, (uint32_t)keys[i])->node != search->query.excluded)
                search->nearest = keys[i];
    }
    search->level -= search->nearest == before;
}

/* Visits the next unvisited node by number. Returns false if there is none. */
static bool visit_any(struct hnsw_search *search) {
    while (search->next_id < search->graph->count && hnsw__is_marked(&search->visited, search->next_id))
        search->next_id++;
    if (search->next_id == search->graph->count)
        return false;
    visit(search, search->next_id);
    return true;
}

/* Drops those of at most BATCH nodes whose quantized copies prove that they are too far. Returns the number of the
 * others. */
static size_t drop_too_far(struct hnsw_search *search, uint32_t *ids, size_t count) {
    const struct hnsw *graph = search->graph;
    const void *copies[BATCH], *own = hnsw_quantized_of(graph, search->query.vector);
    float limit = result_of(search->results.items[0]).distance;
    size_t kept = 0;
    for (size_t i = 0; i < count; i++)
        prefetch_line(hnsw_get(graph, ids[i]));
    for (size_t i = 0; i < count; i++) {
        copies[i] = hnsw_quantized_of(graph, hnsw_get(graph, ids[i])->vector);
        prefetch_lines(copies[i], graph->quantized_bytes);
    }
    for (size_t i = 0; i < count; i++) {
        ids[kept] = ids[i];
        kept += !(graph->distance_min(graph, own, copies[i]) > limit);
    }
    search->quantized_credit += (int64_t)count - 2 * (int64_t)kept;
    budget_charge(search->budget, (int64_t)count * hnsw_distance_work(graph) / 2);
    return kept;
}

static void follow_edges(struct hnsw_search *search, uint32_t id) {
    const struct hnsw_edges *edges = hnsw_get_edges(search->graph, id, search->query.level);
    uint64_t *visited = search->visited.items;
    uint32_t fresh[BATCH];
    budget_charge(search->budget, HEAP_WORK + 2 * edges->count);
    for (size_t done = 0; done < edges->count; done += BATCH) {
        size_t count = 0;
        for (size_t i = done, end = done + batch_size(done, edges->count); i < end; i++) {
            uint32_t other = fresh[count] = edges->ids[i];
            uint64_t word = visited[other / 64], bit = UINT64_C(1) << other % 64;
            visited[other / 64] = word | bit;
            count += !(word & bit);
        }
        if (search->quantized_credit > 0 && is_full(search))
            count = drop_too_far(search, fresh, count);
        offer_batch(search, fresh, count);
    }
}

/* Counts the expansion of a node, and returns false at query.expansions_max. Twins form a chain with one useful edge
 * each, so a run of as many twins as a list can hold counts as one node. */
static bool count_expansion(struct hnsw_search *search, uint64_t key) {
    bool is_twin = are_twins(search, key, search->expanded);
    search->expanded = key;
    search->twins_expanded = is_twin ? search->twins_expanded + 1 : 0;
    search->twins_accepted = is_twin ? search->twins_accepted : 0;
    if (is_twin && search->twins_expanded % hnsw_capacity(search->graph, 0) != 0)
        return true;
    return ++search->expansions != search->query.expansions_max;
}

/* Expands the nearest candidate. Returns false if the search is over. */
static bool expand(struct hnsw_search *search) {
    if (search->candidates.count == 0)
        return !is_full(search) && search->query.level == 0 && visit_any(search);
    uint64_t key = ~pop(&search->candidates);
    if (is_too_far(search, key) || !count_expansion(search, key))
        return false;
    if (search->candidates.count != 0) /* probably the next node to expand */
        prefetch_lines(hnsw_get(search->graph, (uint32_t)~search->candidates.items[0])->node,
                       2 * CACHE_LINE_BYTES);
    follow_edges(search, (uint32_t)key);
    return true;
}

static bool scan(struct hnsw_search *search) {
    uint32_t ids[BATCH];
    size_t count = batch_size(search->next_id, search->node_count);
    for (size_t i = 0; i < count; i++)
        ids[i] = search->next_id++;
    offer_batch(search, ids, count);
    return count != 0;
}

/* One step of heapsort. */
static void sort(struct hnsw_search *search) {
    if (search->results.count == 0) {
        search->phase = HNSW_FOUND;
        return;
    }
    uint64_t key = pop(&search->results);
    search->results.items[search->results.count] = key;
    search->result_count += search->results.count < search->query.count;
    budget_charge(search->budget, HEAP_WORK);
}

void hnsw_search_begin(struct hnsw_search *search, const struct hnsw *graph, const struct hnsw_query *query) {
    search->graph = graph;
    search->node_count = search->known_count = graph->count;
    search->query = *query;
    search->query.breadth = MAX_OF(query->breadth, query->count);
    search->expanded = NO_KEY;
    search->quantized_credit = graph->quantized_bytes != 0 ? QUANTIZED_CREDIT : 0;
    search->spare_breadth = query->count;
    search->expansions = search->result_count = search->next_id = 0;
    search->candidates.count = search->results.count = search->unfiltered.count = 0;
    bool would_visit_all = graph->count <= search->query.breadth &&
                           (query->expansions_max == 0 || graph->count <= query->expansions_max);
    if (query->level == 0 && (query->is_exact || would_visit_all)) {
        search->query.breadth = query->count;
        search->phase = HNSW_SCANNING;
        return;
    }
    search->level = hnsw_get(graph, graph->entry)->node->level;
    search->nearest = key_of(hnsw_distance(graph, query->vector, graph->entry), graph->entry);
    search->phase = search->level >= query->level ? HNSW_DESCENDING : HNSW_FOUND;
}

bool hnsw_search_resume(struct hnsw_search *search, const struct hnsw *graph) {
    search->graph = graph;
    if (search->phase != HNSW_EXPANDING)
        return search->phase != HNSW_DESCENDING || graph->count == search->node_count;
    search->visited.count = (size_t)search->known_count / 64 + 1;
    while (search->known_count < graph->count) {
        hnsw__toggle_mark(&search->visited, search->known_count++);
        if (search->known_count % 64 == 0)
            DYNARRAY_PUSH(&search->visited, 0);
    }
    return graph->count - search->node_count <= search->node_count / 8;
}

void hnsw_search_deinit(struct hnsw_search *search) {
    DYNARRAY_DEINIT(&search->visited);
    DYNARRAY_DEINIT(&search->candidates);
    DYNARRAY_DEINIT(&search->results);
    DYNARRAY_DEINIT(&search->unfiltered);
}

bool hnsw_search_step(struct hnsw_search *search, struct budget *budget) {
    search->budget = budget;
    while (search->phase != HNSW_FOUND) {
        if (search->unfiltered.count != 0)
            offer_unfiltered(search);
        else if (search->phase == HNSW_DESCENDING)
            descend(search);
        else if (search->phase == HNSW_SORTING)
            sort(search);
        else if (!(search->phase == HNSW_EXPANDING ? expand(search) : scan(search)))
            search->phase = HNSW_SORTING;
        if (!budget_has_left(budget))
            break;
    }
    return search->phase == HNSW_FOUND;
}

struct hnsw_result hnsw_search_get(const struct hnsw_search *search, size_t nth) {
    dcheck(nth < search->result_count);
    return result_of(search->results.items[nth]);
}
