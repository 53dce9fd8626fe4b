/* search_probe.c: KNN and range searches among the vectors of a field.
 *
 * A KNN search works in passes. A pass gathers the nearest documents that have not been yielded in a heap, sorts
 * them and yields them. It either scans all documents of the filter, or searches the graph and then the backlog of
 * vectors outside the graph, whichever is estimated to be cheaper. A search of the graph can be slow, as when the
 * filter's documents are all far away. Once it has cost as much as a scan, the pass scans instead.
 *
 * The caller may reject documents and ask for more. Each pass looks for four times as many as the one before: 10,
 * 40, 160 and so on. So there are few passes, whatever changes meanwhile. The last possible pass is a scan that
 * keeps all documents.
 *
 * A range search widens its search of the graph until at most half of the nodes found are in range, and marks their
 * documents. Documents that have changed since it began are candidates too.
 *
 *   I1  A pass yields nothing beyond its *horizon*, the distance up to which it has seen all documents. */
#include "core/base/dynarray.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/search/index/search_vectors_internal.h"

#include <math.h>

enum {
    GROWTH = 4,           /* each pass looks for this many times more documents than the last */
    RANGE_BREADTH = 64,   /* nodes that the first pass of a range search looks for */
    SCANNED_COUNT = 500,  /* a filter of so few documents is scanned, for an exact result */
    DESCENT_BREADTH = 10, /* the upper levels cost as much as following the edges of this many nodes */
    USES_TESTED_MAX = 32, /* a point with more uses is assumed to pass the filter */
    BATCH = 64,           /* documents of a scan whose slots are read together */
    BATCH_WORK = 20000,
    AHEAD = 4, /* vectors that a scan prefetches */
    AHEAD_BYTES = 1024,
    PROBE_STEP_WORK = 20,
};

enum phase {
    PLANNING,   /* a pass is about to begin */
    WAITING,    /* in the queue vectors->probes, as in the next two phases */
    SEARCHING,  /* searching the graph */
    COLLECTING, /* reading the documents of the nodes found and of the backlog */
    SCANNING,   /* measuring all documents of the filter, without the graph */
    SORTING,
    YIELDING,
};

struct search_probe {
    struct search_vectors *vectors;
    const struct search_vector_query *query;
    struct vector *vector;
    struct search_knn_options options;
    bool is_range;
    bool is_exact; /* the probe scans, and does not use the graph */
    enum phase phase;
    uint64_t version;  /* search_vectors.version when the probe was made */
    uint64_t *yielded; /* a bitmap of the documents that have been yielded */
    uint64_t wanted;   /* documents that this pass looks for; 0 before the first */
    double horizon;
    size_t next; /* the next document, node found or item of `best`, depending on the phase */
    struct DYNARRAY(struct search_neighbor) best; /* a heap with the farthest on top, and then sorted */
    size_t heap_count;

    struct link in_queue;
    struct hnsw_search search;
    struct budget search_budget; /* once it is spent, a scan would have been faster */
    uint64_t *collected;         /* a bitmap of the numbers that the last search has led to */
    struct link *backlog_at;     /* the list node of the last backlog point read, or the list's head */
    struct search_point *point;  /* the point whose uses are being collected, or NULL */
};

static size_t bitmap_bytes(const struct search_probe *probe) {
    return ((size_t)probe->options.number_end / 64 + 1) * sizeof(uint64_t);
}

static bool has_bit(const uint64_t *bits, uint32_t number) {
    return bits[number / 64] >> number % 64 & 1;
}

static void set_bit(uint64_t *bits, uint32_t number) {
    bits[number / 64] |= UINT64_C(1) << number % 64;
}

static uint64_t eligible_bits(const struct search_probe *probe, size_t word) {
    uint64_t bits = probe->options.filter != NULL ? probe->options.filter[word] : UINT64_MAX;
    return probe->yielded != NULL ? bits & ~probe->yielded[word] : bits;
}

static bool is_eligible(const struct search_probe *probe, uint32_t number) {
    return number < probe->options.number_end && eligible_bits(probe, number / 64) >> number % 64 & 1;
}

static int64_t distance_work(const struct search_probe *probe) {
    return hnsw_distance_work(&probe->vectors->space.graph);
}

static double measure(const struct search_probe *probe, const struct vector *vector, struct budget *budget) {
    budget_charge(budget, distance_work(probe));
    return search_vectors__distance(&probe->vectors->space, probe->vector, vector);
}

double search_probe_distance(const struct search_probe *probe, uint32_t number, struct budget *budget) {
    struct search_vector_slot slot = search_vectors__slot(probe->vectors, number);
    if (slot.only != NULL)
        return measure(probe, slot.only, budget);
    double distance = NAN;
    for (uint32_t i = 0; slot.uses != NULL && i < slot.uses->count; i++)
        distance = fmin(distance, measure(probe, slot.uses[i].vector, budget));
    return distance;
}

/* ---- the nearest documents ---- */

static struct bytes key_of_vector(const struct search_probe *probe, uint32_t number) {
    bool has_vector = search_vectors__slot(probe->vectors, number).uses != NULL;
    return has_vector ? probe->options.key_of(probe->options.ctx, number) : BYTES_NONE;
}

static bool is_nearer(const struct search_probe *probe, struct search_neighbor a, struct search_neighbor b,
                      struct budget *budget) {
    budget_charge(budget, a.distance != b.distance ? PROBE_STEP_WORK / 4 : 4 * PROBE_STEP_WORK);
    if (a.distance != b.distance)
        return a.distance < b.distance;
    return bytes_compare(key_of_vector(probe, a.number), key_of_vector(probe, b.number)) < 0;
}

static void replace_top(struct search_probe *probe, struct search_neighbor neighbor, struct budget *budget) {
    struct search_neighbor *heap = probe->best.items;
    size_t at = 0;
    for (size_t child = 1; child < probe->heap_count; at = child, child = 2 * child + 1) {
        child += child + 1 < probe->heap_count && is_nearer(probe, heap[child], heap[child + 1], budget);
        if (!is_nearer(probe, neighbor, heap[child], budget))
            break;
        heap[at] = heap[child];
    }
    heap[at] = neighbor;
}

/* Adds a document to the heap if it is among the `wanted` nearest so far. */
static void offer(struct search_probe *probe, uint32_t number, struct budget *budget) {
    struct search_neighbor neighbor = {number, search_probe_distance(probe, number, budget)};
    if (!(neighbor.distance <= probe->horizon))
        return;
    if (probe->heap_count < probe->wanted) {
        DYNARRAY_PUSH(&probe->best, neighbor);
        struct search_neighbor *heap = probe->best.items;
        size_t at = probe->heap_count++;
        for (; at > 0 && is_nearer(probe, heap[(at - 1) / 2], neighbor, budget); at = (at - 1) / 2)
            heap[at] = heap[(at - 1) / 2];
        heap[at] = neighbor;
    } else if (is_nearer(probe, neighbor, probe->best.items[0], budget)) {
        replace_top(probe, neighbor, budget);
    }
    if (probe->heap_count == probe->wanted)
        probe->horizon = probe->best.items[0].distance;
}

/* One step of heapsort. */
static void sort(struct search_probe *probe, struct budget *budget) {
    if (probe->heap_count <= 1) {
        probe->next = 0;
        probe->phase = YIELDING;
        return;
    }
    struct search_neighbor *heap = probe->best.items, last = heap[--probe->heap_count];
    heap[probe->heap_count] = heap[0];
    replace_top(probe, last, budget);
}

/* ---- scanning ---- */

/* Writes the next eligible numbers, and returns their count, which may be 0. */
static size_t take_batch(struct search_probe *probe, struct budget *budget, uint32_t numbers_out[BATCH]) {
    size_t count = 0, next = probe->next, end = probe->options.number_end;
    for (int64_t work = 0; count < BATCH && next < end && work < BATCH_WORK; work++) {
        uint64_t bits = eligible_bits(probe, next / 64) >> next % 64;
        next = bits != 0 ? next + (size_t)__builtin_ctzll(bits) : (next / 64 + 1) * 64;
        if (bits != 0 && next < end) {
            numbers_out[count++] = (uint32_t)next++;
            work += distance_work(probe);
        }
    }
    budget_charge(budget, (int64_t)(count * PROBE_STEP_WORK + (next - probe->next) / 32));
    probe->next = next;
    return count;
}

static void scan_vectors(struct search_probe *probe, struct budget *budget) {
    uint32_t numbers[BATCH];
    const struct vector *ahead[BATCH];
    size_t count = take_batch(probe, budget, numbers);
    size_t bytes = sizeof(struct vector) + probe->vectors->space.graph.space.data_bytes;
    for (size_t i = 0; i < count; i++) {
        ahead[i] = search_vectors__slot(probe->vectors, numbers[i]).only;
        prefetch_line(ahead[i]);
    }
    for (size_t i = 0; i < count + AHEAD; i++) {
        if (i < count && ahead[i] != NULL)
            prefetch_lines(ahead[i], MIN_OF(bytes, AHEAD_BYTES));
        if (i >= AHEAD)
            offer(probe, numbers[i - AHEAD], budget);
    }
    if (probe->next >= probe->options.number_end)
        probe->phase = SORTING;
}

/* ---- the graph ---- */

/* The filter of a graph search: accepts a node if one of its documents is eligible. I3 of search_vectors.c describes
 * `item`. */
static enum hnsw_verdict accepts(void *ctx, const void *item, struct budget *budget) {
    budget_charge(budget, PROBE_STEP_WORK);
    if ((uintptr_t)item % 2 == 1)
        return is_eligible(ctx, (uint32_t)((uintptr_t)item / 2)) ? HNSW_ACCEPTED : HNSW_REJECTED;
    const struct search_point *point = item;
    unsigned tested = 0;
    LINK_FOR_EACH (const struct search_point_use, use, &point->uses, in_point) {
        budget_charge(budget, 2 * PROBE_STEP_WORK);
        if (tested++ == USES_TESTED_MAX || is_eligible(ctx, use->number))
            return HNSW_ACCEPTED;
    }
    return HNSW_REJECTED;
}

static size_t breadth_of(const struct search_probe *probe) {
    size_t least = (size_t)(probe->query->ef_runtime * fmax(probe->options.oversampling, 1));
    return probe->is_range ? probe->wanted : MAX_OF(probe->wanted, least);
}

static void leave_queue(struct search_probe *probe, enum phase phase) {
    struct search_vectors *vectors = probe->vectors;
    bool was_first = vectors->probes.next == &probe->in_queue;
    link_remove(&probe->in_queue);
    if (was_first) {
        vectors->next_use = NULL;
        vectors->is_update_next = vectors->backlog_count != 0 && !link_is_empty(&vectors->probes);
    }
    probe->phase = phase;
}

static double distance_of_result(const struct search_probe *probe, size_t nth, struct budget *budget) {
    if (nth >= hnsw_search_count(&probe->search))
        return INFINITY;
    uint32_t id = hnsw_search_get(&probe->search, nth).id;
    return measure(probe, hnsw_get(&probe->vectors->space.graph, id)->vector, budget);
}

static void end_search(struct search_probe *probe, struct budget *budget) {
    const struct search_vector_query *query = probe->query;
    if (probe->is_range &&
        distance_of_result(probe, breadth_of(probe) / 2, budget) <= query->radius * (1 + query->epsilon)) {
        leave_queue(probe, PLANNING);
        return;
    }
    probe->horizon =
        probe->is_range ? query->radius : distance_of_result(probe, breadth_of(probe) - 1, budget); /* I1 */
    mem_free(probe->collected);
    probe->collected = mem_zalloc(bitmap_bytes(probe));
    probe->backlog_at = &probe->vectors->backlog;
    probe->phase = COLLECTING;
}

static void search(struct search_probe *probe, struct budget *budget) {
    struct budget part = budget_part(budget, budget_allowance(&probe->search_budget));
    bool is_done = hnsw_search_step(&probe->search, &part);
    budget_charge(budget, budget_spent(&part));
    budget_charge(&probe->search_budget, budget_spent(&part));
    if (is_done) {
        end_search(probe, budget);
    } else if (budget_has_ended(&probe->search_budget)) {
        probe->is_exact = true;
        leave_queue(probe, SCANNING);
    }
}

/* Moves to the next point: first those that the search has found, then those of the backlog. Returns NULL if that
 * point is beyond the horizon, or if none is left. */
static struct search_point *take_point(struct search_probe *probe, struct budget *budget) {
    struct search_vectors *vectors = probe->vectors;
    if (probe->next < hnsw_search_count(&probe->search)) {
        struct hnsw_result result = hnsw_search_get(&probe->search, probe->next++);
        if (result.distance > search_vectors__rounded(probe->horizon))
            return NULL;
        return search_vectors__point(vectors, hnsw_get(&vectors->space.graph, result.id)->vector);
    }
    probe->backlog_at = probe->backlog_at->next;
    if (probe->backlog_at == &vectors->backlog) {
        leave_queue(probe, SORTING);
        return NULL;
    }
    struct search_point *point = CONTAINER_OF(probe->backlog_at, struct search_point, in_backlog);
    return measure(probe, search_vectors__vector(vectors, point), budget) <= probe->horizon ? point : NULL;
}

static void collect_graph_results(struct search_probe *probe, struct budget *budget) {
    struct search_vectors *vectors = probe->vectors;
    budget_charge(budget, 2 * PROBE_STEP_WORK);
    if (probe->point == NULL || vectors->next_use == &probe->point->uses) {
        probe->point = take_point(probe, budget);
        vectors->next_use = probe->point != NULL ? probe->point->uses.next : NULL;
        return;
    }
    uint32_t number = CONTAINER_OF(vectors->next_use, struct search_point_use, in_point)->number;
    vectors->next_use = vectors->next_use->next;
    if (!is_eligible(probe, number) || has_bit(probe->collected, number))
        return;
    set_bit(probe->collected, number);
    if (!probe->is_range)
        offer(probe, number, budget);
}

void search_probe__advance(struct search_vectors *vectors, struct budget *budget) {
    struct search_probe *probe = LINK_FIRST(struct search_probe, &vectors->probes, in_queue);
    if (probe->phase == WAITING) {
        struct hnsw_query query = {
            .vector = probe->vector, .count = breadth_of(probe), .accepts = accepts, .ctx = probe};
        hnsw_search_begin(&probe->search, &vectors->space.graph, &query);
        probe->phase = SEARCHING;
    }
    if (probe->phase == SEARCHING)
        search(probe, budget);
    else
        collect_graph_results(probe, budget);
}

/* ---- passes ---- */

/* The number of documents that the first pass looks for. With oversampling it includes a margin, so that chance
 * seldom leaves the caller with too few. */
static uint64_t first_count(const struct search_probe *probe) {
    uint64_t count = probe->query->count + (probe->query->count == 0);
    double factor = probe->options.oversampling;
    return factor > 1 ? (uint64_t)(((double)count + 3 * sqrt((double)count)) * factor) : count;
}

/* Begins a pass, and chooses between a scan and the graph. Costs are counted in computed distances. To find one node
 * that passes the filter, a search follows the edges of 1 / share nodes. */
static void plan(struct search_probe *probe) {
    struct search_vectors *vectors = probe->vectors;
    uint64_t first = probe->is_range ? RANGE_BREADTH : first_count(probe);
    probe->wanted = probe->wanted == 0 ? first : GROWTH * probe->wanted;
    probe->next = probe->heap_count = probe->best.count = 0;
    probe->horizon = INFINITY;
    double documents = fmax(vectors->document_count, 1);
    double share =
        probe->options.filter != NULL ? fmin((probe->options.filter_count + 1.0) / documents, 1) : 1;
    double scan_cost = share * fmax(documents, (double)vectors->points.count);
    double search_cost = ((double)breadth_of(probe) / share + DESCENT_BREADTH) * vectors->space.graph.degree +
                         (double)vectors->backlog_count;
    probe->is_exact = probe->is_exact || scan_cost <= fmax(search_cost, SCANNED_COUNT);
    probe->search_budget = budget_fixed((int64_t)scan_cost * (distance_work(probe) + PROBE_STEP_WORK));
    probe->phase = probe->is_exact ? SCANNING : WAITING;
    if (!probe->is_exact)
        link_push_back(&vectors->probes, &probe->in_queue);
}

static void advance(struct search_probe *probe, struct budget *budget) {
    if (link_is_linked(&probe->in_queue))
        search_vectors__advance(probe->vectors, budget);
    else if (probe->phase == SCANNING)
        scan_vectors(probe, budget);
    else if (probe->phase == SORTING)
        sort(probe, budget);
    else
        plan(probe);
}

struct search_probe *search_probe_new(struct search_vectors *vectors,
                                      const struct search_vector_query *query) {
    struct search_probe *probe = mem_alloc(sizeof *probe);
    *probe = (struct search_probe){
        .vectors = vectors,
        .query = query,
        .vector = search_vectors__from_blob(&vectors->space, query->blob.ptr, 0),
        .options.number_end = (uint32_t)vectors->pages.count * SEARCH_VECTOR_PAGE_SLOTS,
        .is_range = true,
        .is_exact = query->is_exact || !vectors->space.options->is_hnsw,
        .version = vectors->version,
    };
    return probe;
}

void search_probe_free(struct search_probe *probe) {
    if (probe == NULL)
        return;
    leave_queue(probe, PLANNING);
    hnsw_search_deinit(&probe->search);
    DYNARRAY_DEINIT(&probe->best);
    mem_free(probe->collected);
    mem_free(probe->yielded);
    mem_free(probe->vector);
    mem_free(probe);
}

size_t search_probe_bytes(const struct search_probe *probe) {
    size_t bitmaps = (size_t)(probe->yielded != NULL) + (probe->collected != NULL);
    return sizeof *probe + search_vectors__size(&probe->vectors->space) +
           probe->best.capacity * sizeof *probe->best.items + bitmaps * bitmap_bytes(probe) +
           hnsw_search_bytes(&probe->search);
}

uint64_t search_probe_begin_knn(struct search_probe *probe, const struct search_knn_options *options) {
    probe->options = *options;
    probe->is_range = false;
    probe->phase = PLANNING;
    probe->wanted = 0;
    if (probe->yielded == NULL)
        probe->yielded = mem_zalloc(bitmap_bytes(probe));
    return first_count(probe);
}

/* Yields the next of the sorted documents, and returns true. If its vector has changed so that it now comes later,
 * moves it to its new place or drops it, and returns false. */
static bool try_yield(struct search_probe *probe, struct budget *budget,
                      struct search_neighbor *neighbor_out) {
    struct search_neighbor *best = probe->best.items, neighbor = best[probe->next];
    size_t at = probe->next;
    neighbor.distance = search_probe_distance(probe, neighbor.number, budget);
    bool is_within = neighbor.distance <= probe->horizon; /* I1 */
    for (; is_within && at + 1 < probe->best.count && best[at + 1].distance < neighbor.distance; at++)
        best[at] = best[at + 1];
    *neighbor_out = best[at] = neighbor;
    budget_charge(budget, PROBE_STEP_WORK + (int64_t)(at - probe->next));
    if (at != probe->next)
        return false;
    probe->next++;
    if (is_within)
        set_bit(probe->yielded, neighbor.number);
    return is_within;
}

enum search_knn_result search_probe_next(struct search_probe *probe, struct budget *budget,
                                         struct search_neighbor *neighbor_out) {
    *neighbor_out = (struct search_neighbor){0};
    do {
        if (probe->phase == YIELDING && probe->next < probe->best.count) {
            if (try_yield(probe, budget, neighbor_out))
                return SEARCH_KNN_FOUND;
        } else if (probe->phase == YIELDING && probe->is_exact && probe->best.count < probe->wanted) {
            return SEARCH_KNN_END;
        } else {
            advance(probe, budget);
        }
    } while (budget_has_left(budget));
    return SEARCH_KNN_PAUSED;
}

bool search_probe_prepare_range(struct search_probe *probe, struct budget *budget) {
    while (probe->phase < SCANNING) {
        advance(probe, budget);
        if (!budget_has_left(budget))
            break;
    }
    return probe->phase >= SCANNING;
}

uint64_t search_probe_range_candidates(const struct search_probe *probe, uint32_t word) {
    const struct search_vector_page *page = search_vectors__page(probe->vectors, word);
    if (page == NULL)
        return 0;
    bool is_changed = probe->vectors->version != probe->version && page->version > probe->version;
    return probe->is_exact || is_changed ? UINT64_MAX : probe->collected[word];
}
