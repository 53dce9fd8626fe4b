/* search_vectors.c: stores the vectors of documents, and keeps the HNSW graph up to date.
 *
 * Equal vectors share one *point*, and so one node of the graph and one copy of the vector. A *use* connects a
 * document with a point:
 *
 *     document 0 --- use ---+
 *     document 1 --- use ---+--> point (1, 0)     a node of the graph
 *     document 2 --- use ------> point (0, 1)     in the backlog, not yet a node
 *
 * Adding a node is slow, so a change of a document only edits the lists of uses. Points that must enter or leave the
 * graph are appended to the *backlog*. Searches compare the points of the backlog one by one, and pass through nodes
 * that have no use.
 *
 * Removing a node renumbers another, which would break a paused search. So the graph serves one update or one probe
 * at a time. A caller that needs the graph spends its own budget on the update or probe that has it, and thus never
 * waits for another task to be scheduled. Probes go in the order of their arrival. If one ends while another waits,
 * an update goes between them, so that the backlog cannot starve.
 *
 *   I1  With HNSW, a point outside the backlog is in the graph and is used. With FLAT, all points are used.
 *   I2  While a probe has the graph, no point is freed or leaves the backlog, and no edge changes.
 *   I3  The item of a node is 2 * the document's number + 1 if its point has one use, which saves a filter two cache
 *       misses. Otherwise the item is the point. */
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/search/index/search_defrag.h"
#include "core/search/index/search_memory.h"
#include "core/search/index/search_vectors_internal.h"

#include <math.h>

enum { POINT_WORK = 150 };

static void report_bytes(struct search_vectors *vectors) {
    size_t bytes = sizeof *vectors + vectors->block_bytes + vectors->space.graph.bytes +
                   vectors->pages.capacity * sizeof(struct search_vector_page *) +
                   hashtable_bytes(&vectors->points);
    *vectors->total_bytes += bytes - vectors->reported_bytes;
    vectors->reported_bytes = bytes;
}

/* ---- points ---- */

static void *item_of(struct search_point *point) { /* I3 */
    if (link_is_empty(&point->uses) || point->uses.next != point->uses.prev)
        return point;
    return (void *)(2 * (uintptr_t)LINK_FIRST(struct search_point_use, &point->uses, in_point)->number + 1);
}

static struct search_point *find_or_add_point(struct search_vectors *vectors, const char *blob) {
    struct vector *vector = search_vectors__from_blob(&vectors->space, blob, sizeof(struct search_point));
    size_t bytes = search_vectors__size(&vectors->space);
    uint64_t hash = keyhash_hash(bytes_of(vector, bytes), vectors->hash_seed);
    for (struct hashtable_node *n = hashtable_find(&vectors->points, hash); n; n = hashtable_find_next(n)) {
        struct search_point *known = CONTAINER_OF(n, struct search_point, by_content);
        if (memcmp((const char *)known - bytes, vector, bytes) == 0) {
            mem_free(vector);
            return known;
        }
    }
    struct search_point *point =
        search_vectors__point(vectors, search_memory_count(&vectors->block_bytes, vector));
    point->by_content.hash = hash;
    link_init_head(&point->uses);
    hashtable_add(&vectors->points, &point->by_content);
    return point;
}

static void free_point(struct search_vectors *vectors, struct search_point *point) {
    hashtable_remove(&vectors->points, &point->by_content);
    search_memory_free(&vectors->block_bytes, search_vectors__vector(vectors, point));
}

/* Restores I1 and I3 after the uses of a point have changed. With FLAT, this may free the point. */
static void settle(struct search_vectors *vectors, struct search_point *point) {
    bool is_used = !link_is_empty(&point->uses);
    if (point->is_in_graph)
        hnsw_edit(&vectors->space.graph, point->id)->item = item_of(point);
    if (!vectors->space.options->is_hnsw) {
        if (!is_used)
            free_point(vectors, point);
    } else if (is_used != point->is_in_graph && !link_is_linked(&point->in_backlog)) {
        link_push_back(&vectors->backlog, &point->in_backlog);
        vectors->backlog_count++;
    }
}

static struct search_point *pop_backlog(struct search_vectors *vectors) {
    vectors->backlog_count--;
    return LINK_POP(struct search_point, &vectors->backlog, in_backlog);
}

/* ---- the graph ---- */

static void add_node(struct search_vectors *vectors, struct search_point *point) {
    struct hnsw *graph = &vectors->space.graph;
    struct vector *vector = search_vectors__vector(vectors, point);
    if (!hnsw_add(graph, vector, item_of(point), hnsw_choose_level(graph, point->by_content.hash), NULL)) {
        settle(vectors, point); /* returns it to the backlog, to try again */
        return;
    }
    vectors->block_bytes -= mem_usable(vector);
    point->id = graph->count - 1;
    point->is_in_graph = vectors->is_updating = true;
    hnsw_update_connect(&vectors->update, graph, point->id, vectors->space.options->ef_construction);
}

static void remove_node(struct search_vectors *vectors, struct search_point *point) {
    struct hnsw *graph = &vectors->space.graph;
    search_vectors__point(vectors, hnsw_get(graph, graph->count - 1)->vector)->id = point->id;
    hashtable_remove(&vectors->points, &point->by_content);
    hnsw_update_remove(&vectors->update, graph, point->id);
    vectors->is_updating = true;
}

static void begin_update(struct search_vectors *vectors) {
    struct search_point *point = pop_backlog(vectors);
    bool is_used = !link_is_empty(&point->uses);
    if (is_used && !point->is_in_graph)
        add_node(vectors, point);
    else if (!is_used && point->is_in_graph)
        remove_node(vectors, point);
    else if (!is_used)
        free_point(vectors, point);
    vectors->is_update_next = false;
    report_bytes(vectors);
}

static void end_graph_update(struct search_vectors *vectors) {
    hnsw_update_deinit(&vectors->update);
    vectors->update = (struct hnsw_update){0};
    vectors->is_updating = false;
}

void search_vectors__advance(struct search_vectors *vectors, struct budget *budget) {
    if (vectors->is_updating) {
        if (hnsw_update_step(&vectors->update, budget))
            end_graph_update(vectors);
    } else if (vectors->is_update_next || link_is_empty(&vectors->probes)) { /* I2 */
        begin_update(vectors);
        budget_charge(budget, POINT_WORK * (int64_t)vectors->space.graph.degree);
    } else {
        search_probe__advance(vectors, budget);
    }
}

size_t search_vectors_unlinked_count(const struct search_vectors *vectors) {
    return vectors->backlog_count + vectors->is_updating;
}

bool search_vectors_has_work(const struct search_vectors *vectors) {
    return search_vectors_unlinked_count(vectors) != 0;
}

bool search_vectors_work_step(struct search_vectors *vectors, struct budget *budget) {
    while (search_vectors_has_work(vectors)) {
        search_vectors__advance(vectors, budget);
        if (!budget_has_left(budget))
            break;
    }
    return !search_vectors_has_work(vectors);
}

/* ---- documents ---- */

static uint32_t use_count(struct search_vector_slot slot) {
    return slot.uses != NULL ? slot.uses->count : 0;
}

static bool has_blobs(struct search_vector_slot slot, struct bytes blobs, size_t blob_bytes) {
    if (use_count(slot) * blob_bytes != blobs.len)
        return false;
    for (uint32_t i = 0; i < use_count(slot); i++) {
        const struct vector *vector = slot.uses[i].vector;
        if (isnan(vector->norm) || memcmp(vector->data, blobs.ptr + i * blob_bytes, blob_bytes) != 0)
            return false;
    }
    return true;
}

static struct search_vector_slot *edit_slot(struct search_vectors *vectors, uint32_t number) {
    size_t nth = number / SEARCH_VECTOR_PAGE_SLOTS;
    while (vectors->pages.count <= nth)
        DYNARRAY_PUSH(&vectors->pages, NULL);
    struct search_vector_page **pages = vectors->pages.items;
    if (pages[nth] == NULL)
        pages[nth] = search_memory_count(&vectors->block_bytes, mem_zalloc(sizeof **pages));
    pages[nth]->version = ++vectors->version;
    return &pages[nth]->slots[number % SEARCH_VECTOR_PAGE_SLOTS];
}

static struct search_vector_slot add_uses(struct search_vectors *vectors, uint32_t number,
                                          struct bytes blobs) {
    size_t blob_bytes = vectors->space.options->blob_bytes;
    uint32_t count = (uint32_t)(blobs.len / blob_bytes);
    if (count == 0)
        return (struct search_vector_slot){0};
    struct search_point_use *uses =
        search_memory_count(&vectors->block_bytes, mem_alloc(count * sizeof *uses));
    for (uint32_t i = 0; i < count; i++) {
        struct search_point *point = find_or_add_point(vectors, blobs.ptr + i * blob_bytes);
        uses[i] = (struct search_point_use){
            .vector = search_vectors__vector(vectors, point), .number = number, .count = count};
        /* The use goes to the front, where a probe that is reading this list has been already. */
        link_push_front(&point->uses, &uses[i].in_point);
        settle(vectors, point);
    }
    vectors->document_count++;
    return (struct search_vector_slot){uses, count == 1 ? uses->vector : NULL};
}

/* Removes and frees the uses of a document. Returns the work done. */
static int64_t remove_uses(struct search_vectors *vectors, struct search_vector_slot slot) {
    uint32_t count = use_count(slot);
    for (uint32_t i = 0; i < count; i++) {
        if (vectors->next_use == &slot.uses[i].in_point)
            vectors->next_use = vectors->next_use->next;
        link_remove(&slot.uses[i].in_point);
        settle(vectors, search_vectors__point(vectors, slot.uses[i].vector));
    }
    vectors->document_count -= count != 0;
    search_memory_free(&vectors->block_bytes, slot.uses);
    return (int64_t)count * POINT_WORK;
}

int64_t search_vectors_put(struct search_vectors *vectors, uint32_t number, struct bytes blobs) {
    size_t blob_bytes = vectors->space.options->blob_bytes;
    struct search_vector_slot old = search_vectors__slot(vectors, number);
    dcheck(blobs.len % blob_bytes == 0);
    if (has_blobs(old, blobs, blob_bytes))
        return (int64_t)blobs.len / 8;
    struct search_vector_slot added = add_uses(vectors, number, blobs);
    *edit_slot(vectors, number) = added;
    int64_t work = remove_uses(vectors, old) + (int64_t)(use_count(added) * (POINT_WORK + blob_bytes / 2));
    report_bytes(vectors);
    return work;
}

size_t search_vectors_added_bytes(const struct search_vectors *vectors, uint32_t number, struct bytes blobs) {
    const struct search_space *space = &vectors->space;
    size_t count = blobs.len / space->options->blob_bytes,
           old_count = use_count(search_vectors__slot(vectors, number));
    size_t edge_bytes = space->options->is_hnsw ? hnsw_capacity(&space->graph, 0) * sizeof(uint32_t) : 0;
    size_t each_bytes = search_vectors__size(space) + sizeof(struct search_point) +
                        sizeof(struct search_point_use) + edge_bytes;
    return count > old_count ? (count - old_count) * each_bytes : 0;
}

/* ---- defragmentation ---- */

enum { MOVED_USES_MAX = 256 }; /* a point with more uses is not moved, because each points to it */

/* A block that has been passed to mem_defrag. */
struct move {
    uintptr_t from, to;
    size_t bytes;
};

static struct link *moved_link(struct link *link, struct move move) {
    return (uintptr_t)link - move.from < move.bytes ? (struct link *)((uintptr_t)link - move.from + move.to)
                                                    : link;
}

/* Repairs the list around a list node that is in a moved block. Its neighbours may be in that block too. */
static void relink(struct link *link, struct move move) {
    if (!link_is_linked(link))
        return;
    link->next = moved_link(link->next, move);
    link->prev = moved_link(link->prev, move);
    link->next->prev = link->prev->next = link;
}

static bool has_few_uses(const struct search_point *point) {
    size_t count = 0;
    LINK_FOR_EACH (const struct search_point_use, use, &point->uses, in_point)
        if (++count > MOVED_USES_MAX)
            return false;
    return true;
}

static void defrag_point(struct search_vectors *vectors, struct vector *vector, struct mem_defrag *mem) {
    struct search_point *point = search_vectors__point(vectors, vector);
    if (!has_few_uses(point))
        return;
    uintptr_t old_node = (uintptr_t)&point->by_content;
    struct move move = {.from = (uintptr_t)vector, .bytes = mem_usable(vector)};
    vector = mem_defrag(mem, vector);
    move.to = (uintptr_t)vector;
    if (move.to == move.from)
        return;
    point = search_vectors__point(vectors, vector);
    hashtable_note_moved(&vectors->points, old_node, &point->by_content);
    relink(&point->uses, move);
    relink(&point->in_backlog, move);
    LINK_FOR_EACH (struct search_point_use, use, &point->uses, in_point) {
        use->vector = vector;
        if (use->count == 1)
            search_vectors__page(vectors, use->number / SEARCH_VECTOR_PAGE_SLOTS)
                ->slots[use->number % SEARCH_VECTOR_PAGE_SLOTS]
                .only = vector;
    }
    if (point->is_in_graph) {
        hnsw_note_vector_moved(&vectors->space.graph, point->id, vector);
        hnsw_edit(&vectors->space.graph, point->id)->item = item_of(point); /* I3 */
    }
}

/* Moves a document's uses. A point is moved along with its first use; a point without a use is about to be freed. */
static void defrag_slot(struct search_vectors *vectors, struct search_vector_slot *slot,
                        struct mem_defrag *mem) {
    uint32_t count = use_count(*slot);
    struct move move = {.from = (uintptr_t)slot->uses, .bytes = count * sizeof *slot->uses};
    slot->uses = mem_defrag(mem, slot->uses);
    move.to = (uintptr_t)slot->uses;
    for (uint32_t i = 0; i < count && move.to != move.from; i++)
        relink(&slot->uses[i].in_point, move);
    for (uint32_t i = 0; i < count; i++)
        if (search_vectors__point(vectors, slot->uses[i].vector)->uses.next == &slot->uses[i].in_point)
            defrag_point(vectors, slot->uses[i].vector, mem);
}

bool search_vectors_is_busy(const struct search_vectors *vectors) {
    return vectors->is_updating || !link_is_empty(&vectors->probes);
}

bool search_vectors_defrag(struct search_vectors *vectors, struct search_defrag *defrag) {
    dcheck(!search_vectors_is_busy(vectors));
    while (defrag->stage == 0 && defrag->item / SEARCH_VECTOR_PAGE_SLOTS < vectors->pages.count) {
        struct search_vector_page **pages = vectors->pages.items;
        size_t nth = defrag->item / SEARCH_VECTOR_PAGE_SLOTS, slot = defrag->item % SEARCH_VECTOR_PAGE_SLOTS;
        if (slot == 0)
            pages[nth] = mem_defrag(defrag->mem, pages[nth]);
        if (pages[nth] != NULL)
            defrag_slot(vectors, &pages[nth]->slots[slot], defrag->mem);
        defrag->item += pages[nth] != NULL ? 1 : SEARCH_VECTOR_PAGE_SLOTS - slot;
        if (!search_defrag_may_continue(defrag))
            return false;
    }
    if (defrag->stage == 0) {
        vectors->pages.items = mem_defrag(defrag->mem, vectors->pages.items);
        hashtable_defrag(&vectors->points, defrag->mem);
        defrag->stage = 1;
        defrag->item = 0;
    }
    if (!hnsw_defrag(&vectors->space.graph, false, &defrag->item, defrag->mem))
        return false;
    defrag->item = defrag->stage = 0;
    return true;
}

/* ---- the whole ---- */

struct search_vectors *search_vectors_new(const struct search_vector_options *options, uint64_t hash_seed,
                                          size_t *bytes) {
    struct search_vectors *vectors = mem_alloc(sizeof *vectors);
    *vectors = (struct search_vectors){.hash_seed = hash_seed, .total_bytes = bytes};
    search_vectors__init_space(&vectors->space, options);
    link_init_head(&vectors->backlog);
    link_init_head(&vectors->probes);
    report_bytes(vectors);
    return vectors;
}

/* Frees a page, a point or a node. Returns false if none is left. */
static bool free_next(struct search_vectors *vectors, struct budget *budget) {
    budget_charge(budget, POINT_WORK);
    if (vectors->backlog_count != 0 && vectors->pages.count == 0) {
        struct search_point *point = pop_backlog(vectors);
        if (!point->is_in_graph)
            free_point(vectors, point);
        return true;
    }
    if (vectors->pages.count == 0)
        return !hnsw_free_step(&vectors->space.graph, 1);
    struct search_vector_page *page = DYNARRAY_POP(&vectors->pages);
    for (size_t i = 0; page != NULL && i < SEARCH_VECTOR_PAGE_SLOTS; i++)
        budget_charge(budget, remove_uses(vectors, page->slots[i]));
    search_memory_free(&vectors->block_bytes, page);
    return true;
}

bool search_vectors_free_step(struct search_vectors *vectors, struct budget *budget) {
    must(link_is_empty(&vectors->probes));
    while (free_next(vectors, budget)) {
        report_bytes(vectors);
        if (!budget_has_left(budget))
            return false;
    }
    dcheck(vectors->block_bytes == 0);
    *vectors->total_bytes -= vectors->reported_bytes;
    end_graph_update(vectors);
    hashtable_deinit(&vectors->points);
    DYNARRAY_DEINIT(&vectors->pages);
    mem_free(vectors);
    return true;
}

/* Asserts the invariants of one point, and returns the number of its uses. */
static size_t check_point(const struct search_vectors *vectors, struct search_point *point) {
    const struct vector *vector = search_vectors__vector(vectors, point);
    size_t count = 0;
    LINK_FOR_EACH (const struct search_point_use, use, &point->uses, in_point) {
        count++;
        must(use->vector == vector);
        must(search_vectors__slot(vectors, use->number).only == (use->count == 1 ? vector : NULL));
    }
    if (!link_is_linked(&point->in_backlog)) { /* I1 */
        must(count != 0);
        must(point->is_in_graph == vectors->space.options->is_hnsw);
    }
    if (point->is_in_graph) {
        must(hnsw_get(&vectors->space.graph, point->id)->vector == vector);
        must(hnsw_get(&vectors->space.graph, point->id)->node->item == item_of(point)); /* I3 */
    }
    return count;
}

void search_vectors_check(const struct search_vectors *vectors) {
    size_t uses = 0, nodes = 0, backlog = 0, documents = 0;
    hnsw_check(&vectors->space.graph);
    for (struct hashtable_node *n = hashtable_first(&vectors->points); n;
         n = hashtable_next(&vectors->points, n)) {
        struct search_point *point = CONTAINER_OF(n, struct search_point, by_content);
        uses += check_point(vectors, point);
        nodes += point->is_in_graph;
        backlog += link_is_linked(&point->in_backlog);
    }
    for (uint32_t number = 0; number < vectors->pages.count * SEARCH_VECTOR_PAGE_SLOTS; number++) {
        uint32_t count = use_count(search_vectors__slot(vectors, number));
        uses -= count;
        documents += count != 0;
    }
    must(uses == 0);
    must(nodes == vectors->space.graph.count);
    must(backlog == vectors->backlog_count);
    must(documents == vectors->document_count);
}
