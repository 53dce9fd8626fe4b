/* hnsw_update.c: chooses the edges of a new node, and repairs those around a removed one.
 *
 * Edges are reciprocal and lists are bounded. So an edge to a node whose list is full displaces another edge, at both
 * of its ends. Always dropping the farthest edge would cut the few edges between clusters first.
 *
 *   I1  Adding an edge never disconnects two nodes. A displaced edge either is part of a triangle, or is *split*: the
 *       new node n is put between its ends, so that a - b becomes a - n - b.
 *
 * A search finds the new node's nearest neighbours, the *candidates*. The node goes through them in up to three passes
 * (`passes`). As in the paper, the first pass takes a candidate only if it is nearer to the node than to every
 * neighbour taken so far, so that the edges point in different directions. The later passes run only if the list is
 * still short.
 *
 * Twins, which are nodes with the same vector, would fill each other's lists and those of their neighbours. So only the
 * first twin chooses edges, and later ones form a chain that hangs from it. A twin that has chosen edges on a higher
 * level does so on all lower levels too, because searches descend through it.
 *
 * The neighbours of a removed node are *orphans*. Each has room for one edge, and takes the nearest other orphan that
 * is not yet its neighbour. An orphan that is left with few edges searches for more, like a new node. */
#include "core/vector/hnsw_update.h"

#include "core/base/min_max.h"

#include <math.h>

enum {
    VICTIM_TRIES = 4,     /* the farthest edges of a full list that are considered */
    REPAIR_BREADTH = 100, /* the breadth of an orphan's search, unless the degree is greater */
};

struct pass {
    bool is_diverse; /* skips a candidate that is nearer to a neighbour already taken */
    bool is_forced;  /* displaces even edges that are shorter than the new one */
    uint8_t eighths; /* the pass ends when the list is this many eighths full */
};

static const struct pass passes[] = {
    {.is_diverse = true, .eighths = 8},
    {.eighths = 4},
    {.is_forced = true, .eighths = 1},
};

/* ---- lists of the current level ---- */

static const struct hnsw_edges *list(const struct hnsw_update *update, uint32_t id) {
    return hnsw_get_edges(update->graph, id, update->level);
}

static struct hnsw_edges *edit_list(struct hnsw_update *update, uint32_t id) {
    return hnsw_edges_of(hnsw_edit(update->graph, id), update->level);
}

static uint32_t room(const struct hnsw_edges *edges) {
    return (uint32_t)edges->capacity - edges->count;
}

static float distance_between(struct hnsw_update *update, uint32_t a, uint32_t b) {
    budget_charge(update->budget, hnsw_distance_work(update->graph));
    return hnsw_distance(update->graph, hnsw_get(update->graph, a)->vector, b);
}

static uint32_t position(const struct hnsw_edges *edges, uint32_t id) {
    uint32_t at = 0;
    while (at < edges->count && edges->ids[at] != id)
        at++;
    return at;
}

static bool has_edge(const struct hnsw_edges *edges, uint32_t id) {
    return position(edges, id) < edges->count;
}

static void toggle_marks(struct hnsw_update *update, const struct hnsw_edges *edges) {
    for (uint32_t i = 0; i < edges->count; i++)
        hnsw__toggle_mark(&update->marks, edges->ids[i]);
}

static void set_farthest(struct hnsw_edges *edges, uint32_t at, float distance) {
    uint32_t id = edges->ids[at];
    edges->ids[at] = edges->ids[0];
    edges->ids[0] = id;
    edges->farthest = distance;
}

static void add_edge(struct hnsw_edges *edges, uint32_t id, float distance) {
    must(room(edges) > 0);
    edges->ids[edges->count++] = id;
    if (edges->count == 1 || distance > edges->farthest)
        set_farthest(edges, edges->count - 1u, distance);
}

static void drop_edge(struct hnsw_edges *edges, uint32_t id) {
    uint32_t at = position(edges, id);
    must(at < edges->count);
    edges->ids[at] = edges->ids[--edges->count];
    if (at == 0)
        edges->farthest = edges->count != 0 ? INFINITY : 0;
}

static void join(struct hnsw_update *update, uint32_t a, uint32_t b, float distance) {
    add_edge(edit_list(update, a), b, distance);
    add_edge(edit_list(update, b), a, distance);
}

/* Returns the distance of each edge, valid until the next call. */
static float *measure_edges(struct hnsw_update *update, uint32_t id) {
    const struct hnsw_edges *edges = list(update, id);
    DYNARRAY_RESERVE(&update->distances, edges->count);
    hnsw__measure(update->graph, hnsw_get(update->graph, id)->vector, edges, update->distances.items);
    budget_charge(update->budget, edges->count * hnsw_distance_work(update->graph));
    return update->distances.items;
}

static uint32_t find_greatest(const float *distances, uint32_t count) {
    uint32_t at = 0;
    for (uint32_t i = 1; i < count; i++)
        at = distances[i] > distances[at] ? i : at;
    return at;
}

/* Finds the farthest edge if it is unknown. */
static void refresh(struct hnsw_update *update, uint32_t id) {
    if (!isinf(list(update, id)->farthest))
        return;
    const float *distances = measure_edges(update, id);
    struct hnsw_edges *edges = edit_list(update, id);
    uint32_t at = find_greatest(distances, edges->count);
    set_farthest(edges, at, distances[at]);
}

/* ---- connecting ---- */

static bool has_marked_edge(const struct hnsw_update *update, const struct hnsw_edges *edges) {
    for (uint32_t i = 0; i < edges->count; i++)
        if (hnsw__is_marked(&update->marks, edges->ids[i]))
            return true;
    return false;
}

/* Returns the position of an edge of node `id` that is longer than `limit`, and that is part of a triangle once `id` is
 * connected to the current node. Returns edges->count if none of the VICTIM_TRIES longest is. */
static uint32_t find_redundant(struct hnsw_update *update, uint32_t id, float *distances, float limit) {
    const struct hnsw_edges *edges = list(update, id);
    uint32_t tried[VICTIM_TRIES], found = edges->count, tries = 0;
    float saved[VICTIM_TRIES];
    toggle_marks(update, edges);
    hnsw__toggle_mark(&update->marks, update->id);
    for (; tries < VICTIM_TRIES && found == edges->count; tries++) {
        uint32_t at = tried[tries] = find_greatest(distances, edges->count);
        const struct hnsw_edges *victim = list(update, edges->ids[at]);
        saved[tries] = distances[at];
        if (distances[at] > limit && victim->count > victim->capacity / 4 && has_marked_edge(update, victim))
            found = at;
        distances[at] = -INFINITY;
    }
    while (tries-- > 0)
        distances[tried[tries]] = saved[tries];
    toggle_marks(update, edges);
    hnsw__toggle_mark(&update->marks, update->id);
    return found;
}

/* Connects the current node to a node whose list is full, in place of an edge that is longer than `limit` (I1). */
static void displace(struct hnsw_update *update, struct hnsw_result full, float limit) {
    float *distances = measure_edges(update, full.id);
    uint32_t count = list(update, full.id)->count;
    uint32_t at = find_redundant(update, full.id, distances, limit);
    bool is_split = at == count;
    at = is_split ? find_greatest(distances, count) : at;
    uint32_t victim = list(update, full.id)->ids[at];
    const struct hnsw_edges *own = list(update, update->id);
    is_split = is_split && !has_edge(own, victim);
    if (distances[at] <= limit || (is_split && room(own) < 2))
        return;
    struct hnsw_edges *edges = edit_list(update, full.id);
    edges->ids[at] = update->id;
    distances[at] = full.distance;
    at = find_greatest(distances, count);
    set_farthest(edges, at, distances[at]);
    add_edge(edit_list(update, update->id), full.id, full.distance);
    drop_edge(edit_list(update, victim), full.id);
    if (is_split)
        join(update, update->id, victim, distance_between(update, update->id, victim));
    refresh(update, victim);
}

/* True if the candidate is nearer to one of the current node's neighbours than to the current node. */
static bool is_covered(struct hnsw_update *update, struct hnsw_result candidate) {
    const struct hnsw_edges *own = list(update, update->id);
    for (uint32_t i = 1; i <= own->count; i++) /* the farthest, ids[0], comes last */
        if (distance_between(update, candidate.id, own->ids[i < own->count ? i : 0]) < candidate.distance)
            return true;
    return false;
}

static void consider(struct hnsw_update *update, const struct pass *pass, struct hnsw_result candidate) {
    const struct hnsw_edges *own = list(update, update->id), *other = list(update, candidate.id);
    float limit = pass->is_forced ? -INFINITY : candidate.distance;
    budget_charge(update->budget, 16 + own->count);
    if ((room(other) == 0 && other->farthest <= limit) || has_edge(own, candidate.id) ||
        (pass->is_diverse && is_covered(update, candidate)))
        return;
    if (room(other) > 0)
        join(update, update->id, candidate.id, candidate.distance);
    else
        displace(update, candidate, limit);
}

/* True if candidate `nth` is a twin of the previous one. Twins have the same distance, so they are next to each
 * other. */
static bool repeats_previous(const struct hnsw_update *update, size_t nth) {
    if (nth == 0)
        return false;
    struct hnsw_result a = hnsw_search_get(&update->search, nth - 1),
                       b = hnsw_search_get(&update->search, nth);
    return a.distance == b.distance && hnsw_are_twins(update->graph, a.id, b.id);
}

/* Returns the position of an edge to a twin of the current node, or edges->count. */
static uint32_t find_twin_edge(const struct hnsw_update *update, const struct hnsw_edges *edges) {
    uint32_t at = 0;
    while (at < edges->count && !hnsw_are_twins(update->graph, update->id, edges->ids[at]))
        at++;
    budget_charge(update->budget, 8 * (int64_t)at);
    return at;
}

/* Puts the current node, which has no edge to a twin, into the chain directly after `twin` (I1). */
static void join_chain(struct hnsw_update *update, struct hnsw_result twin) {
    const struct hnsw_edges *edges = list(update, twin.id);
    uint32_t at = find_twin_edge(update, edges);
    if (at == edges->count || room(list(update, update->id)) < 2) {
        if (room(list(update, update->id)) > 0)
            consider(update, &(struct pass){.is_forced = true}, twin);
        return;
    }
    uint32_t next = edges->ids[at];
    drop_edge(edit_list(update, twin.id), next);
    drop_edge(edit_list(update, next), twin.id);
    join(update, update->id, twin.id, twin.distance);
    join(update, update->id, next, twin.distance);
    refresh(update, twin.id);
    refresh(update, next);
}

/* Returns true if the search has found a twin, whose chain the current node is now part of. */
static bool try_join_twin(struct hnsw_update *update) {
    float distance = distance_between(update, update->id, update->id);
    for (size_t i = 0; i < hnsw_search_count(&update->search); i++) {
        struct hnsw_result candidate = hnsw_search_get(&update->search, i);
        if (candidate.distance > distance)
            break;
        if (candidate.distance < distance || !hnsw_are_twins(update->graph, update->id, candidate.id))
            continue;
        const struct hnsw_edges *own = list(update, update->id);
        if (find_twin_edge(update, own) == own->count)
            join_chain(update, candidate);
        return true;
    }
    return false;
}

/* Considers one candidate. Returns false after the last pass. */
static bool select_next(struct hnsw_update *update) {
    const struct pass *pass = &passes[update->pass];
    const struct hnsw_edges *own = list(update, update->id);
    if (update->next < hnsw_search_count(&update->search) && own->count < update->graph->choices_max &&
        own->count * 8 < own->capacity * pass->eighths) {
        if (!repeats_previous(update, update->next))
            consider(update, pass, hnsw_search_get(&update->search, update->next));
        update->next++;
        return true;
    }
    update->next = 0;
    return ++update->pass < COUNT_OF(passes);
}

static void begin_search(struct hnsw_update *update) {
    struct hnsw_list_name name = DYNARRAY_POP(&update->unconnected);
    const struct hnsw_slot *slot = hnsw_get(update->graph, name.id);
    update->has_chosen &= update->id == name.id;
    update->id = name.id;
    update->level = name.level;
    update->next = update->pass = 0;
    update->phase = HNSW_SEARCHING;
    hnsw_search_begin(
        &update->search, update->graph,
        &(struct hnsw_query){
            .vector = slot->vector, .count = update->breadth, .level = name.level, .excluded = slot->node});
}

/* Ends the work on one list. A node becomes the entry only after its level 0 is connected: before that, the searches
 * for its own neighbours would start at a node without edges. */
static void end_selection(struct hnsw_update *update) {
    struct hnsw *graph = update->graph;
    if (update->level == 0 &&
        hnsw_get(graph, update->id)->node->level > hnsw_get(graph, graph->entry)->node->level)
        graph->entry = update->id;
    update->phase = HNSW_PAIRING;
}

static void end_search(struct hnsw_update *update) {
    if (!update->has_chosen && try_join_twin(update)) {
        end_selection(update);
        return;
    }
    update->has_chosen = true;
    update->phase = HNSW_SELECTING;
}

/* ---- removing ---- */

static void pair_orphan(struct hnsw_update *update, struct hnsw_list_name orphan) {
    update->level = orphan.level;
    refresh(update, orphan.id);
    const struct hnsw_edges *own = list(update, orphan.id);
    struct hnsw_result best = {orphan.id, INFINITY};
    budget_charge(update->budget, 8 * (int64_t)update->orphans.count);
    toggle_marks(update, own);
    for (size_t i = 0; room(own) > 0 && i < update->orphans.count; i++) {
        struct hnsw_list_name other = update->orphans.items[i];
        if (other.level != orphan.level || other.id == orphan.id ||
            hnsw__is_marked(&update->marks, other.id) || room(list(update, other.id)) == 0)
            continue;
        float distance = distance_between(update, orphan.id, other.id);
        best = distance < best.distance ? (struct hnsw_result){other.id, distance} : best;
    }
    toggle_marks(update, own);
    if (best.id != orphan.id)
        join(update, orphan.id, best.id, best.distance);
    if (own->count < own->capacity / 4 && own->count + 1u < update->graph->count)
        DYNARRAY_PUSH(&update->unconnected, orphan);
}

/* Replaces the entry `id` by the highest of its former neighbours and one arbitrary other node. */
static void replace_entry(struct hnsw_update *update, uint32_t id) {
    struct hnsw *graph = update->graph;
    graph->entry = id == 0 && graph->count > 1;
    for (size_t i = 0; i < update->orphans.count; i++) {
        uint32_t other = update->orphans.items[i].id;
        if (hnsw_get(graph, other)->node->level >= hnsw_get(graph, graph->entry)->node->level)
            graph->entry = other;
    }
}

static void disconnect_node(struct hnsw_update *update, uint32_t id) {
    struct hnsw_node *node = hnsw_edit(update->graph, id);
    for (update->level = 0; update->level <= node->level; update->level++) {
        struct hnsw_edges *edges = hnsw_edges_of(node, update->level);
        for (uint32_t i = 0; i < edges->count; i++) { /* the farthest neighbour chooses first */
            drop_edge(edit_list(update, edges->ids[i]), id);
            DYNARRAY_PUSH(&update->orphans, (struct hnsw_list_name){edges->ids[i], update->level});
        }
        edges->count = 0;
        edges->farthest = 0;
    }
    if (update->graph->entry == id)
        replace_entry(update, id);
}

/* ---- updates ---- */

static void begin(struct hnsw_update *update, struct hnsw *graph, size_t breadth) {
    update->graph = graph;
    update->breadth = breadth;
    hnsw__clear_marks(&update->marks, graph);
}

void hnsw_update_connect(struct hnsw_update *update, struct hnsw *graph, uint32_t id, size_t breadth) {
    begin(update, graph, MAX_OF(breadth, graph->degree));
    for (uint32_t level = 0; level <= hnsw_get(graph, id)->node->level; level++)
        DYNARRAY_PUSH(&update->unconnected, (struct hnsw_list_name){id, level});
}

void hnsw_update_move(struct hnsw_update *update, struct hnsw *graph, uint32_t id, struct vector *vector,
                      size_t breadth) {
    hnsw_update_connect(update, graph, id, breadth);
    disconnect_node(update, id);
    hnsw_replace_vector(graph, id, vector);
}

void hnsw_update_remove(struct hnsw_update *update, struct hnsw *graph, uint32_t id) {
    begin(update, graph, MAX_OF(REPAIR_BREADTH, graph->degree));
    disconnect_node(update, id);
    hnsw_remove(graph, id);
    for (size_t i = 0; i < update->orphans.count; i++)
        if (update->orphans.items[i].id == graph->count)
            update->orphans.items[i].id = id;
}

/* Returns false if nothing is left to do. */
static bool advance(struct hnsw_update *update) {
    if (update->phase == HNSW_SEARCHING) {
        if (hnsw_search_step(&update->search, update->budget))
            end_search(update);
    } else if (update->phase == HNSW_SELECTING) {
        if (!select_next(update))
            end_selection(update);
    } else if (update->orphans_done < update->orphans.count) {
        pair_orphan(update, update->orphans.items[update->orphans_done++]);
    } else if (update->unconnected.count != 0) {
        begin_search(update);
    } else {
        return false;
    }
    return true;
}

bool hnsw_update_step(struct hnsw_update *update, struct budget *budget) {
    update->budget = budget;
    while (advance(update))
        if (!budget_has_left(budget))
            return false;
    return true;
}

void hnsw_update_deinit(struct hnsw_update *update) {
    hnsw_search_deinit(&update->search);
    DYNARRAY_DEINIT(&update->orphans);
    DYNARRAY_DEINIT(&update->unconnected);
    DYNARRAY_DEINIT(&update->marks);
    DYNARRAY_DEINIT(&update->distances);
}
