/* search_match.c: runs a query on an index that changes meanwhile.
 *
 * A query has three phases, each of which can pause:
 *
 *   1. Planning looks up its terms (search_match_plan.c).
 *   2. Collecting puts the numbers of its matches into the bitmap `found` (search_match_collect.c).
 *   3. The matches are returned in the order of their numbers, or of their distances for KNN, and are scored by their
 *      forward records (search_match_record.c).
 *
 * Writes run during the pauses. Nothing is locked, and nothing restarts after a write. The index only marks the
 * changed documents in the matcher's struct search_watch. For example, the query "tea" collects documents 0 and 1,
 * and pauses. An HSET then replaces "tea" by "coffee" in document 1. The matcher finds document 1 marked, tests its
 * new record, and skips it.
 *
 * Collecting a KNN filter that matches many documents costs more than searching the graph. Such a query first
 * *post-filters*: it tests the nearest of all documents by their records, and collects the filter only if too few of
 * them pass.
 *
 * A query with a key filter must not learn anything from the documents that the filter hides, not even through its
 * scores, its work or its memory. Dictionaries, postings and graphs mix all documents, so such a query uses none of
 * them. It *selects* the visible documents by their keys, and tests each by its record (search_match_filtered.c).
 *
 * The documents outside a query's hash slots are no secret, so a query with a set of slots runs as usual. Collecting
 * skips those documents by their summaries (search_summary.h). The dictionary's counts include them, so the documents
 * of each term are counted from its postings. Neither is needed on a shard whose documents are all in the set.
 *
 *   I1  `found` is exact for unchanged documents. Their postings stay, and so do the numbers of their terms. If a
 *       term is freed or created meanwhile, only changed documents have its number.
 *   I2  A document that has changed before collecting ends is a candidate, whatever the postings have said. Any
 *       changed candidate is tested by the text of its terms before it is returned.
 *   I3  A document added after the start is skipped, so that no key is returned twice and the work is finite.
 *   I4  Only the key of a hidden document is read. */
#include "core/search/index/search_match_internal.h"
#include "core/search/index/search_memory.h"

#include <math.h>

enum { HIT_WORK = 20, RESULT_PAGE_WORK = 150 };

/* A query post-filters only if its filter is expected to match at least 2000 documents, 200 for each result that it
 * wants, and one in OVERSAMPLING_MAX of all documents. */
enum { POST_FILTER_MATCHES_MIN = 2000, POST_FILTER_MATCHES_PER_HIT_MIN = 200, OVERSAMPLING_MAX = 4 };

struct search_match *search_match_new(struct search_index *index,
                                      const struct search_match_options *options) {
    struct search_match *match = mem_zalloc(sizeof *match);
    const struct search_query *query = options->query;
    match->index = index;
    match->options = *options;
    match->found.bytes = match->visible.bytes = &match->bitmap_bytes;
    match->watch.changed.bytes = match->watch.added.bytes = &match->bitmap_bytes;
    match->is_scanned = arena_zalloc(&match->arena, index->schema->field_count * sizeof *match->is_scanned);
    match->slots = arena_alloc(&match->arena, index->schema->field_count * sizeof *match->slots);
    match->distances = arena_alloc(&match->arena, query->vector_count * sizeof *match->distances);
    match->range_clauses = arena_zalloc(&match->arena, query->vector_count * sizeof *match->range_clauses);
    match->probes = arena_zalloc(&match->arena, query->vector_count * sizeof *match->probes);
    return match;
}

void search_match_free(struct search_match *match) {
    if (match == NULL)
        return;
    link_remove(&match->watch.link);
    for (unsigned i = 0; i < match->options.query->vector_count && match->probes[i] != NULL; i++)
        search_probe_free(match->probes[i]);
    for (unsigned i = 0; match->frames != NULL && i < match->depth; i++) {
        search_bitmap_clear(&match->frames[i].current);
        search_bitmap_clear(&match->frames[i].next);
    }
    for (struct search_clause *clause = match->keys; clause != NULL; clause = clause->next_keys)
        search_bitmap_clear(&clause->keys);
    search_bitmap_clear(&match->found);
    search_bitmap_clear(&match->visible);
    search_bitmap_clear(&match->watch.changed);
    search_bitmap_clear(&match->watch.added);
    buf_deinit(&match->resume);
    DYNARRAY_DEINIT(&match->expansions);
    DYNARRAY_DEINIT(&match->uncounted);
    DYNARRAY_DEINIT(&match->always);
    DYNARRAY_DEINIT(&match->scanned_terms);
    DYNARRAY_DEINIT(&match->occurrences);
    DYNARRAY_DEINIT(&match->chains);
    if (match->stemmer != NULL)
        search_stemmer_free(match->stemmer);
    search_statistics_free(match->own);
    hashtable_deinit(&match->leaves);
    arena_deinit(&match->arena);
    mem_free(match);
}

size_t search_match_bytes(const struct search_match *match) {
    size_t bytes = sizeof *match + match->arena.bytes + match->bitmap_bytes +
                   hashtable_bytes(&match->leaves) + match->resume.cap;
    bytes += match->expansions.capacity * sizeof *match->expansions.items +
             match->uncounted.capacity * sizeof *match->uncounted.items +
             match->always.capacity * sizeof *match->always.items +
             match->scanned_terms.capacity * sizeof *match->scanned_terms.items +
             match->occurrences.capacity * sizeof *match->occurrences.items +
             match->chains.capacity * sizeof *match->chains.items;
    if (match->own != NULL)
        bytes += sizeof *match->own + match->own->term_bytes;
    for (unsigned i = 0; i < match->options.query->vector_count && match->probes[i] != NULL; i++)
        bytes += search_probe_bytes(match->probes[i]);
    return bytes;
}

/* ---- preparing ---- */

static bool is_plain_knn(const struct search_match *match) {
    return match->options.query->has_knn && match->options.query->root->kind == SEARCH_NODE_ALL;
}

/* True if every vector is a candidate, so that KNN needs no filter. */
static bool is_knn_of_all(const struct search_match *match) {
    return is_plain_knn(match) && !search_match__is_filtered(match) && match->hash_slots == NULL;
}

static double average(uint64_t length, uint64_t documents) {
    return documents ? (double)length / (double)documents : 0;
}

/* False if the default scorer gives every match of the node the score 0. */
static bool has_terms(const struct search_node *node) {
    for (const struct search_node *child = node->first_child; child != NULL && node->kind != SEARCH_NODE_NOT;
         child = child->next_sibling)
        if (has_terms(child))
            return true;
    return node->kind == SEARCH_NODE_WORD || node->kind == SEARCH_NODE_TAG || node->kind == SEARCH_NODE_ALL;
}

/* Finds out how many documents the query's hash slots have. Returns false if the budget has ended first. */
static bool apply_hash_slots(struct search_match *match, struct budget *budget) {
    struct search_index *index = match->index;
    const struct search_key_filter *filter = &match->options.filter;
    match->totals = (struct search_totals){index->documents.by_hash.count, index->length};
    if (filter->slots != NULL && !search_summary_count(index, filter->slots, budget, &match->totals))
        return false;
    match->hash_slots = match->totals.documents < index->documents.by_hash.count ? filter->slots : NULL;
    match->additions = index->additions;
    match->is_filtered = filter->accepts != NULL || (filter->slots != NULL && match->totals.documents == 0);
    return true;
}

static void begin(struct search_match *match) {
    struct search_index *index = match->index;
    const struct search_query *query = match->options.query;
    const struct search_scorer *scorer = match->options.scorer;
    match->watch.end = match->totals.documents != 0 ? index->documents.end : 0;
    link_push_back(&index->watches, &match->watch.link);
    if (match->statistics == NULL)
        match->average_length = average(match->totals.length, match->totals.documents);
    for (unsigned i = 0; i < query->vector_count; i++) {
        struct search_vector_query *vector = arena_alloc(&match->arena, sizeof *vector);
        *vector = query->vectors[i];
        vector->is_exact |= search_match__is_filtered(match); /* I4 */
        match->probes[i] = search_probe_new(index->fields[vector->field].vectors, vector);
    }
    if (scorer == NULL || scorer->term == NULL)
        return;
    if (is_plain_knn(match) || (!(scorer->flags & SEARCH_SCORER_COUNTS_FILTERS) && !has_terms(query->root))) {
        match->options.scorer = NULL;
    } else if (scorer->idf == NULL) {
        match->statistics = NULL;
    } else if (match->statistics == NULL) {
        match->statistics = match->own = search_statistics_new();
        match->own->documents = match->totals.documents;
        match->own->length = match->totals.length;
    }
}

static struct bytes document_key(const void *index, uint32_t number) {
    return search_index_key(index, number);
}

static uint64_t begin_knn(struct search_match *match, double oversampling) {
    struct search_knn_options options = {
        .filter = match->knn_filter,
        .number_end = match->watch.end,
        .filter_count = match->found.count,
        .oversampling = oversampling,
        .key_of = document_key,
        .ctx = match->index,
    };
    return search_probe_begin_knn(match->probes[match->options.query->vector_count - 1], &options);
}

/* The fraction of the documents that a clause matches, assuming that its children are independent. The estimate of
 * an AND is closer to an upper bound. Using it would make a narrow filter look wide, and cost it its exact scan. */
static double share_of(const struct search_clause *clause, double documents) {
    bool is_and = clause->kind == SEARCH_NODE_AND, is_not = clause->kind == SEARCH_NODE_NOT;
    if (!is_and && !is_not && clause->kind != SEARCH_NODE_OR)
        return fmin((double)clause->estimate / documents, 1);
    double product = 1;
    for (uint32_t i = 0; i < clause->child_count; i++) {
        double share = share_of(&clause->children[i], documents);
        product *= is_and ? share : 1 - share;
    }
    return is_and || is_not ? product : 1 - product;
}

/* Begins to post-filter if the filter of KNN is wide enough. Filters with a phrase or a vector range are excluded,
 * because their share is unknown and testing them may be slow. */
static void try_post_filter(struct search_match *match) {
    const struct search_query *query = match->options.query;
    const struct search_vector_query *knn = &query->vectors[query->vector_count - 1];
    if (match->has_failed || match->root.has_phrase || query->vector_count > 1 || knn->is_exact ||
        !match->index->schema->fields[knn->field].vector.is_hnsw)
        return;
    double documents = fmax((double)match->index->documents.by_hash.count, 1);
    double share = share_of(&match->root, documents);
    if (match->hash_slots != NULL)
        share *= fmin((double)match->totals.documents / documents, 1);
    double matches_min = fmax(POST_FILTER_MATCHES_MIN, POST_FILTER_MATCHES_PER_HIT_MIN * (double)knn->count);
    if (share * documents < matches_min || share * OVERSAMPLING_MAX < 1)
        return;
    match->post_filter_left = begin_knn(match, fmax(1 / share, 1.25)); /* a margin even for a share of 1 */
    match->phase = SEARCH_YIELDING;
}

bool search_match_select(struct search_match *match, struct budget *budget) {
    if (!link_is_linked(&match->watch.link)) {
        if (!apply_hash_slots(match, budget))
            return false;
        begin(match);
    }
    return !search_match__is_filtered(match) || search_match__select(match, budget);
}

/* Completes the statistics, and chooses how to find the matches. */
static bool finish_preparing(struct search_match *match, struct budget *budget) {
    match->phase = SEARCH_COUNTING;
    if (!match->has_failed && !search_match__count(match, budget))
        return false;
    match->phase = is_knn_of_all(match) ? SEARCH_FILTERING : SEARCH_COLLECTING;
    if (match->options.query->has_knn && !is_knn_of_all(match))
        try_post_filter(match);
    return true;
}

bool search_match_prepare(struct search_match *match, struct budget *budget) {
    if (match->phase == SEARCH_COUNTING)
        return finish_preparing(match, budget);
    if (match->phase == SEARCH_TESTING_VISIBLE)
        return search_match__test_visible(match, budget);
    if (match->phase != SEARCH_PREPARING)
        return true;
    if (!search_match_select(match, budget) || (!search_match__plan(match, budget) && !match->has_failed))
        return false;
    match->active = arena_alloc(&match->arena, match->always.count * sizeof *match->active);
    match->frames = arena_alloc(&match->arena, match->depth * sizeof *match->frames);
    for (unsigned i = 0; i < match->depth; i++)
        match->frames[i] =
            (struct search_frame){.current.bytes = &match->bitmap_bytes, .next.bytes = &match->bitmap_bytes};
    if (search_match__is_filtered(match)) {
        match->phase = SEARCH_TESTING_VISIBLE;
        return search_match__test_visible(match, budget);
    }
    return finish_preparing(match, budget);
}

struct search_statistics *search_match_statistics(struct search_match *match) {
    struct search_statistics *own = match->own;
    match->statistics = match->own = NULL;
    return own;
}

bool search_match_needs_statistics(const struct search_match *match) {
    return match->options.scorer != NULL && match->options.scorer->idf != NULL;
}

void search_match_use_statistics(struct search_match *match, const struct search_statistics *sum) {
    match->statistics = sum;
    match->average_length = average(sum->length, sum->documents);
}

/* ---- hits ---- */

/* Sets the distances of a hit to the vectors of the ranges that yield them. A range has a distance only if it is a
 * part of the match. In `(range a)|b`, a document that has only `b` gets none, however near it is. */
static void measure_ranges(struct search_match *match, const struct search_record *record,
                           struct budget *budget) {
    const struct search_query *query = match->options.query;
    bool is_tested = false;
    for (unsigned i = 0; i < query->vector_count - query->has_knn; i++) {
        const struct search_clause *clause = match->range_clauses[i];
        match->distances[i] = NAN;
        if (clause == NULL || query->vectors[i].distance_name.len == 0)
            continue;
        if (!clause->is_required && !is_tested) {
            (void)search_match__test(match, &match->root, record, budget);
            is_tested = true;
        }
        while (!clause->is_required && clause->matched_visit == match->visit)
            clause = clause->parent;
        if (clause->is_required)
            match->distances[i] = search_probe_distance(match->probes[i], record->number, budget);
    }
}

/* Checks that a candidate still matches, and computes its score and distances. Returns false if it is not a hit. */
ATTR_HOT_INLINE bool make_hit(struct search_match *match, uint32_t number, struct budget *budget,
                              struct search_hit *hit_out) {
    const struct search_query *query = match->options.query;
    const struct search_key_filter *filter = &match->options.filter;
    const struct search_record *record = search_index__record(match->index, number);
    budget_charge(budget, HIT_WORK + (filter->accepts ? SEARCH_KEY_FILTER_WORK : 0));
    bool needs_test = match->post_filter_left != 0 || search_bitmap_has(&match->watch.changed, number);
    if (UNLIKELY(needs_test) && (record == NULL || search_bitmap_has(&match->watch.added, number) || /* I3 */
                                 !search_summary_is_in(match->index, number, match->hash_slots)))
        return false;
    if (filter->accepts != NULL && !filter->accepts(filter->ctx, search_record_key(record))) /* I4 */
        return false;
    if (UNLIKELY(needs_test) && !search_match__test(match, &match->root, record, budget)) /* I2 */
        return false;
    if (query->vector_count > (unsigned)query->has_knn)
        measure_ranges(match, record, budget);
    double score = match->options.scorer ? search_match__score(match, record, budget) : 0;
    *hit_out = (struct search_hit){.number = number, .score = score, .distances = match->distances};
    return !match->has_failed;
}

static uint32_t page_count_of(const struct search_match *match) {
    return (match->watch.end + SEARCH_BITMAP_PAGE_BITS - 1) / SEARCH_BITMAP_PAGE_BITS;
}

/* Prefetches the records in `batch` that scores will need. It lists them first, so that no unpredictable branch keeps
 * their cache misses from overlapping. */
static void prefetch_needed_record(const struct search_match *match) {
    uint32_t numbers[COUNT_OF(match->batch)];
    unsigned count = 0;
    for (unsigned i = 0; i < match->batch_count; i++)
        if (!search_bitmap_has(&match->watch.changed, match->batch[i]))
            prefetch_line(search_summary_get(match->index, match->batch[i]));
    for (unsigned i = 0; i < match->batch_count; i++) {
        numbers[count] = match->batch[i];
        count += search_match__matched_term(match, match->batch[i]) == SEARCH_MATCHED_TERM_UNKNOWN;
    }
    if (count != 0)
        search_match__prefetch(match, numbers, count);
}

/* Refills `batch` with the next candidates from `found`. Returns false if none is left. */
ATTR_NOINLINE static bool fill_batch(struct search_match *match) {
    bool is_reversed = match->options.is_reversed;
    uint32_t word_count = page_count_of(match) * SEARCH_BITMAP_PAGE_WORDS, cursor = match->cursor;
    uint32_t step = is_reversed ? UINT32_MAX : 1;
    unsigned count = 0;
    while (count < SEARCH_BATCH_MIN && cursor < word_count) {
        uint32_t word = is_reversed ? word_count - 1 - cursor : cursor;
        const uint64_t *page = search_bitmap_page(&match->found, word / SEARCH_BITMAP_PAGE_WORDS);
        if (page == NULL) {
            cursor += SEARCH_BITMAP_PAGE_WORDS;
            continue;
        }
        while (++cursor % SEARCH_BITMAP_PAGE_WORDS != 0 && page[word % SEARCH_BITMAP_PAGE_WORDS] == 0)
            word += step;
        uint64_t bits = page[word % SEARCH_BITMAP_PAGE_WORDS];
        for (bits = is_reversed ? num_reverse_bits(bits) : bits; bits != 0; bits &= bits - 1) {
            match->batch[count] = word * 64 + ((uint32_t)__builtin_ctzll(bits) ^ (is_reversed ? 63u : 0));
            count += match->batch[count] < match->watch.end;
        }
    }
    match->cursor = cursor;
    match->batch_count = count;
    match->batch_at = 0;
    if (match->matched_terms.entries != NULL)
        prefetch_needed_record(match);
    else if (!match->options.is_counting)
        search_match__prefetch(match, match->batch, count);
    return count != 0;
}

static enum search_match_result next_by_number(struct search_match *match, struct budget *budget,
                                               struct search_hit *hit_out) {
    do {
        if (match->batch_at == match->batch_count && !fill_batch(match))
            return SEARCH_MATCH_END;
        uint32_t number = match->batch[match->batch_at++],
                 matched_term = search_match__matched_term(match, number);
        if (matched_term != SEARCH_MATCHED_TERM_UNKNOWN) {
            budget_charge(budget, HIT_WORK);
            *hit_out = (struct search_hit){
                .number = number,
                .score = search_match__score_matched_term(match, number, matched_term, budget),
                .distances = match->distances};
            return match->has_failed ? SEARCH_MATCH_END : SEARCH_MATCH_HIT;
        }
        if (make_hit(match, number, budget, hit_out))
            return SEARCH_MATCH_HIT;
    } while (budget_has_left(budget));
    return SEARCH_MATCH_PAUSED;
}

static enum search_match_result next_by_distance(struct search_match *match, struct budget *budget,
                                                 struct search_hit *hit_out) {
    unsigned knn = match->options.query->vector_count - 1;
    uint64_t count = match->options.query->vectors[knn].count;
    if (match->hit_count == count)
        return SEARCH_MATCH_END;
    do {
        struct search_neighbor neighbor;
        enum search_knn_result result = search_probe_next(match->probes[knn], budget, &neighbor);
        if (result != SEARCH_KNN_FOUND)
            return result == SEARCH_KNN_END ? SEARCH_MATCH_END : SEARCH_MATCH_PAUSED;
        match->distances[knn] = neighbor.distance;
        bool is_hit = make_hit(match, neighbor.number, budget, hit_out);
        match->hit_count += is_hit;
        if (match->post_filter_left != 0 && match->hit_count < count && --match->post_filter_left == 0)
            match->phase = SEARCH_COLLECTING;
        if (is_hit)
            return SEARCH_MATCH_HIT;
    } while (budget_has_left(budget) && match->phase == SEARCH_YIELDING);
    return SEARCH_MATCH_PAUSED;
}

/* Adds the changed documents to `found` (I2). For KNN, also copies `found` to the array knn_filter. A document that
 * is not in `found` and changes only later may be missed, because it has not matched throughout. */
static bool complete_candidates(struct search_match *match, struct budget *budget) {
    uint32_t page_count = page_count_of(match);
    if (match->options.query->has_knn && match->knn_filter == NULL)
        match->knn_filter = arena_alloc(&match->arena, (size_t)page_count * SEARCH_BITMAP_PAGE_BITS / 8);
    while (match->cursor < page_count) {
        uint32_t page = match->cursor++;
        uint32_t first = page * SEARCH_BITMAP_PAGE_WORDS;
        const uint64_t *changed = search_bitmap_page(&match->watch.changed, page);
        for (uint32_t i = 0; changed != NULL && i < SEARCH_BITMAP_PAGE_WORDS; i++)
            search_bitmap_put_word(&match->found, first + i, changed[i]);
        const uint64_t *found = search_bitmap_page(&match->found, page);
        for (uint32_t i = 0; match->knn_filter != NULL && i < SEARCH_BITMAP_PAGE_WORDS; i++)
            match->knn_filter[first + i] = found ? found[i] : 0;
        if ((changed != NULL || match->knn_filter != NULL) && !budget_spend(budget, RESULT_PAGE_WORK))
            return false;
    }
    match->cursor = 0;
    return true;
}

/* True if the query is one word or pattern, whose score depends only on frequencies and the length. */
static bool can_use_matched_terms(const struct search_match *match) {
    const struct search_scorer *scorer = match->options.scorer;
    return match->root.node->kind == SEARCH_NODE_WORD && match->options.query->vector_count == 0 &&
           scorer != NULL && scorer->term != NULL && !(scorer->flags & SEARCH_SCORER_BY_DISTANCE);
}

ATTR_NOINLINE static bool find_candidates(struct search_match *match, struct budget *budget) {
    const struct search_query *query = match->options.query;
    must(match->phase >= SEARCH_COLLECTING);
    must(match->statistics != NULL || !search_match_needs_statistics(match));
    if (match->phase == SEARCH_COLLECTING && match->matched_terms.entries == NULL &&
        can_use_matched_terms(match))
        search_matched_terms_init(&match->matched_terms, &match->arena, match->root.estimate);
    if (match->phase == SEARCH_COLLECTING && !search_match__collect(match, budget))
        return false;
    match->phase = SEARCH_FILTERING;
    if (!is_knn_of_all(match) && !complete_candidates(match, budget))
        return false;
    if (query->has_knn)
        (void)begin_knn(match, 1);
    match->phase = SEARCH_YIELDING;
    return true;
}

void search_match_put_back(struct search_match *match, const struct search_hit *hit) {
    if (!match->options.query->has_knn) {
        match->batch_at--;
        return;
    }
    match->put_back = (struct search_neighbor){
        .number = hit->number, .distance = hit->distances[match->options.query->vector_count - 1]};
    match->has_put_back = true;
    match->hit_count--;
}

unsigned search_match_upcoming(const struct search_match *match, const uint32_t **numbers_out) {
    *numbers_out = match->batch + match->batch_at;
    return match->batch_count - match->batch_at;
}

/* Returns false if the neighbour that was put back is no longer a hit. Its vector may have changed meanwhile. */
ATTR_NOINLINE static bool repeat_neighbor(struct search_match *match, struct budget *budget,
                                          struct search_hit *hit_out) {
    unsigned knn = match->options.query->vector_count - 1;
    uint32_t number = match->put_back.number;
    match->has_put_back = false;
    match->distances[knn] = search_bitmap_has(&match->watch.changed, number)
                                ? search_probe_distance(match->probes[knn], number, budget)
                                : match->put_back.distance;
    bool is_hit = !isnan(match->distances[knn]) && make_hit(match, number, budget, hit_out);
    match->hit_count += is_hit;
    return is_hit;
}

enum search_match_result search_match_next(struct search_match *match, struct budget *budget,
                                           struct search_hit *hit_out) {
    if (match->has_failed)
        return SEARCH_MATCH_END;
    if (UNLIKELY(match->has_put_back) && repeat_neighbor(match, budget, hit_out))
        return SEARCH_MATCH_HIT;
    if (match->phase != SEARCH_YIELDING && !find_candidates(match, budget))
        return SEARCH_MATCH_PAUSED;
    return match->options.query->has_knn ? next_by_distance(match, budget, hit_out)
                                         : next_by_number(match, budget, hit_out);
}

bool search_match_has_failed(const struct search_match *match, struct buf *why) {
    if (match->has_failed)
        BUF_PUT_LIT(why, "SEARCH_LIMIT_OVER The query takes too much work for one document");
    return match->has_failed;
}

/* Returns the end of what it has written. The forms of a stemmed word are not nodes, so they are left out. */
static struct search_figures *put_figures(const struct search_clause *clause,
                                          struct search_figures *figures) {
    *figures++ = (struct search_figures){clause->spent_ns, clause->read_count, clause->estimate};
    for (uint32_t i = 0; clause->node->first_child != NULL && i < clause->child_count; i++)
        figures = put_figures(&clause->children[i], figures);
    return figures;
}

bool search_match_figures(const struct search_match *match, struct search_figures *figures) {
    if (match->options.filter.accepts != NULL) { /* I4 */
        figures->count = match->visible.count;
        return false;
    }
    put_figures(&match->root, figures);
    return true;
}
