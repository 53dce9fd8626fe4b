/* search_match_record.c: tests and scores one document by its forward record.
 *
 * The work has three parts. A scan of the record lists the terms that may matter, the *scanned terms*. Marking finds
 * the leaves of those terms, and makes them and their ancestors *active*. The evaluation then walks the tree of
 * clauses. An OR visits only its active children, so that thousands of alternatives cost little more than one. Scores
 * are added in the order of the query, so rounding is the same on all shards.
 *
 * There are two ways to scan. If the query has few terms, the record is searched for each (search_needle.h).
 * Otherwise a filter picks the words that may matter, and they are looked up among the leaves by their text. In a
 * changed document, all words are looked up.
 *
 * Many matches have the same length and the same terms equally often. A small cache of scores saves such documents
 * the marking and the evaluation. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/search/index/search_match_internal.h"

#include <math.h>

enum {
    VALUE_GAP = 99, /* unused positions between the values of an array */
    CACHE_BITS_MIN = 4,
    CACHE_BITS_MAX = 12,
    LEAF_LOOKUP_WORK = 30,
    RECORD_BYTE_WORK = 2,
    COMPARED_BYTES_PER_WORK = 32,
};

#define SCORE_KEY_MULTIPLIER UINT64_C(0x9e3779b97f4a7c15) /* odd, so different integers give different keys */

struct search_cached_score {
    uint64_t key; /* 0: empty */
    double value;
};

/* Returns the slot for `key`, which must be a hash. The first call sizes the cache by the number of matches. */
static inline struct search_cached_score *cache_slot(struct search_match *match,
                                                     struct search_score_cache *cache, uint64_t key) {
    if (UNLIKELY(cache->slots == NULL)) {
        cache->bits = CACHE_BITS_MIN;
        while (cache->bits < CACHE_BITS_MAX && match->found.count >> cache->bits > 1)
            cache->bits++;
        cache->slots = arena_zalloc(&match->arena, sizeof *cache->slots << cache->bits);
    }
    return &cache->slots[key >> (64 - cache->bits)];
}

/* ---- scanning ---- */

static inline void put_scanned_term(struct search_match *match, struct search_scanned_term scanned_term,
                                    bool is_kept) {
    DYNARRAY_PUSH(&match->scanned_terms, scanned_term);
    match->scanned_terms.count -= !is_kept;
}

/* The size by which the work on a slot is counted. The length of a term's varint depends on the other documents,
 * which a query with a key filter must not reveal. So for such a query every term counts as two bytes. */
static size_t size_of_slot(const struct search_match *match, unsigned field) {
    enum { TERM_BYTES = 2 };
    struct bytes slot = match->slots[field];
    if (LIKELY(!search_match__is_filtered(match)) || match->index->fields[field].terms == NULL)
        return slot.len;
    size_t count = 0;
    for (size_t i = 0; i < slot.len; i++)
        count += (uint8_t)slot.ptr[i] < SEARCH_VARINT_MORE;
    return count * TERM_BYTES;
}

static void scan_for_few(struct search_match *match, unsigned field) {
    struct bytes slot = match->slots[field];
    for (uint32_t i = 0; i < match->term_count; i++) {
        if (match->few[i].terms != match->index->fields[field].terms)
            continue;
        uint32_t count = search_needle_count(&match->few[i].needle, slot);
        put_scanned_term(match, (struct search_scanned_term){i, field, count}, count > 0);
        match->work += SEARCH_POSTING_WORK + (int64_t)slot.len / 4;
    }
}

/* Adds the scanned terms of a TEXT field, whose positions follow `position`. Returns the position of its last word, if
 * positions are wanted. */
static int64_t scan_words(struct search_match *match, unsigned field, int64_t position) {
    const uint8_t *at = (const uint8_t *)match->slots[field].ptr;
    const uint8_t *end = at + match->slots[field].len;
    match->work += (int64_t)size_of_slot(match, field) * RECORD_BYTE_WORK;
    while (at < end) {
        const uint8_t *from = at;
        uint32_t code = match->is_read_by_text ? (uint32_t)search_varint_read(&at) : 0;
        bool is_found =
            match->is_read_by_text || search_code_filter_next(match->word_filter, &at, end, &code);
        while (match->wants_positions && from < at)
            position += *from++ < SEARCH_VARINT_MORE;
        if (is_found && code != 0)
            put_scanned_term(match, (struct search_scanned_term){code - 1, field, position}, true);
        else if (is_found && match->wants_positions)
            position += VALUE_GAP - 1;
    }
    return position;
}

static bool has_few_terms(const struct search_match *match) {
    return match->term_count <= SEARCH_FEW_TERMS_MAX && !match->is_read_by_text && !match->wants_positions;
}

static void scan_record(struct search_match *match) {
    int64_t position = 0;
    for (unsigned field = 0; field < match->slot_count; field++) {
        struct bytes slot = match->slots[field];
        if (!match->is_scanned[field] || slot.len == 0)
            continue;
        if (has_few_terms(match))
            scan_for_few(match, field);
        else if (match->index->fields[field].terms == &match->index->words)
            position = scan_words(match, field, position);
        else
            for (uint32_t tag; search_record_take_term(&slot, &tag); match->work += SEARCH_POSTING_WORK)
                put_scanned_term(match, (struct search_scanned_term){tag, field, 0}, true);
    }
}

static inline void open_record(struct search_match *match, const struct search_record *record) {
    const uint8_t *at = search_record_slots(record);
    size_t size = 0;
    for (unsigned i = 0; i < match->slot_count; i++) {
        match->slots[i] = search_record_next_slot(&at);
        size += size_of_slot(match, i);
    }
    match->record = record;
    match->is_read_by_text =
        search_match__is_filtered(match) || search_bitmap_has(&match->watch.changed, record->number);
    match->scanned_terms.count = 0;
    search_match__allow(match, size);
    match->work = SEARCH_RECORD_WORK + match->slot_count * RECORD_BYTE_WORK;
}

/* ---- marking ---- */

static inline bool is_active(const struct search_match *match, const struct search_clause *clause) {
    return match->active[clause->id / 64] >> clause->id % 64 & 1;
}

/* A query that repeats a word multiplies its occurrences, so their memory needs a limit. */
static void put_occurrence(struct search_match *match, struct search_occurrence occurrence) {
    enum { COUNT_MIN = (4 << 20) / sizeof occurrence, PER_SCANNED_TERM = 4 };
    if (match->occurrences.count < COUNT_MIN + PER_SCANNED_TERM * match->scanned_terms.count)
        DYNARRAY_PUSH(&match->occurrences, occurrence);
    else
        match->has_failed = true;
}

static bool is_less(struct search_match *match, const struct search_term *a, const struct search_term *b) {
    if (a == b)
        return false;
    match->work += MIN_OF(a->len, b->len) / COMPARED_BYTES_PER_WORK;
    return bytes_compare(search_term_text(a), search_term_text(b)) < 0;
}

/* Records that a leaf matches a sighted term, and makes the leaf and its ancestors active. As in RediSearch, a
 * word's frequency counts all fields. A pattern is scored by only one of its terms: the first in byte order that is
 * in one of the clause's fields. */
static inline void note(struct search_match *match, struct search_clause *clause,
                        const struct search_term *term, const struct search_scanned_term *seen) {
    struct search_leaf *leaf = &clause->leaf;
    const struct search_index_field *field = &match->index->fields[seen->field];
    bool has_field = search_match__has_field(match, clause, seen->field);
    bool is_pattern = leaf->pattern != SEARCH_EXACT;
    if (UNLIKELY(match->phase == SEARCH_TESTING_VISIBLE) && match->own != NULL &&
        (leaf->terms != &match->index->stems || field->stem_frequency > 0))
        search_statistics_add(match->own, search_match__term_id(match, clause, search_term_text(term)),
                              match->record->number);
    if (is_pattern && !has_field)
        return;
    if (leaf->visit != match->visit || (is_pattern && is_less(match, term, leaf->term))) {
        leaf->visit = match->visit;
        leaf->term = term;
        leaf->frequency = 0;
    }
    leaf->frequency += (has_few_terms(match) ? (uint64_t)seen->amount : 1) *
                       (leaf->terms == &match->index->stems ? field->stem_frequency : field->frequency);
    if (!has_field)
        return;
    if (match->wants_positions && clause->kind == SEARCH_NODE_WORD)
        put_occurrence(match, (struct search_occurrence){clause, seen->amount});
    for (; clause != NULL && !is_active(match, clause); clause = clause->parent)
        match->active[clause->id / 64] |= UINT64_C(1) << clause->id % 64;
}

static void note_equal(struct search_match *match, const struct search_terms *terms,
                       const struct search_term *term, const struct search_scanned_term *seen) {
    struct hashtable_node *node = hashtable_find(&match->leaves, term->node.hash);
    for (; search_match__spend(match, LEAF_LOOKUP_WORK) && node != NULL; node = hashtable_find_next(node)) {
        struct search_clause *clause = CONTAINER_OF(node, struct search_clause, leaf.node);
        match->work += term->len / COMPARED_BYTES_PER_WORK;
        if (clause->leaf.terms == terms && bytes_equal(clause->leaf.text, search_term_text(term)))
            note(match, clause, term, seen);
    }
}

static void look_up(struct search_match *match, const struct search_scanned_term *seen) {
    const struct search_terms *terms = match->index->fields[seen->field].terms;
    const struct search_terms *stems = &match->index->stems;
    const struct search_term *term = search_terms_at(terms, seen->number);
    note_equal(match, terms, term, seen);
    if (term->stem != SEARCH_NO_STEM && match->leaves.count > 0)
        note_equal(match, stems, search_terms_at(stems, term->stem), seen);
    for (struct search_clause *clause = match->patterns;
         clause != NULL && search_match__spend(match, RECORD_BYTE_WORK); clause = clause->leaf.next_pattern)
        if (clause->leaf.terms == terms &&
            search_match__is_expansion(match, &clause->leaf, search_term_text(term)))
            note(match, clause, term, seen);
}

static void mark_active(struct search_match *match) {
    match->visit++;
    match->occurrences.count = 0;
    match->work += match->clause_count / 32;
    bytes_copy_short((char *)match->active,
                     bytes_of(match->always.items, match->always.count * sizeof *match->active));
    for (size_t i = 0; i < match->scanned_terms.count; i++) {
        const struct search_scanned_term *seen = &match->scanned_terms.items[i];
        const struct search_target *target = has_few_terms(match) ? &match->few[seen->number] : NULL;
        if (target != NULL)
            note(match, target->clause, search_terms_at(target->terms, target->number), seen);
        else
            look_up(match, seen);
    }
}

/* ---- the scores of terms ---- */

static double idf_of(struct search_match *match, const struct search_clause *clause, struct bytes text) {
    if (match->statistics == NULL)
        return 1;
    /* The counts were taken at different times, and a term may be newer than all of them. */
    uint64_t count = search_statistics_count(match->statistics, search_match__term_id(match, clause, text));
    uint64_t documents = match->statistics->documents;
    count += count == 0;
    match->work += 4 * LEAF_LOOKUP_WORK;
    return match->options.scorer->idf(MAX_OF(documents, count), count);
}

static double score_term(const struct search_match *match, const struct search_clause *clause, double idf,
                         uint64_t frequency) {
    return match->options.scorer->term(&(struct search_score_term){
        clause->weight, idf, (double)frequency, match->record->length, match->average_length});
}

/* The frequency of the term by which a pattern is scored. That term is known only after all scanned terms are
 * marked. */
static uint64_t clause_frequency(struct search_match *match, const struct search_clause *clause) {
    uint64_t frequency = 0;
    bool has_few = has_few_terms(match);
    for (size_t i = 0; i < match->scanned_terms.count; i++, match->work += RECORD_BYTE_WORK) {
        const struct search_scanned_term *seen = &match->scanned_terms.items[i];
        uint32_t number = has_few ? match->few[seen->number].number : seen->number;
        if (number == clause->leaf.term->number && (!has_few || match->few[seen->number].clause == clause))
            frequency += (has_few ? (uint64_t)seen->amount : 1) * match->index->fields[seen->field].frequency;
    }
    return frequency;
}

static double score_leaf(struct search_match *match, struct search_clause *clause) {
    struct search_leaf *leaf = &clause->leaf;
    if (leaf->pattern != SEARCH_EXACT) {
        uint64_t hash = leaf->term->node.hash;
        struct search_cached_score *cached = cache_slot(match, &match->idf_cache, hash);
        if (cached->key != hash)
            *cached = (struct search_cached_score){hash, idf_of(match, clause, search_term_text(leaf->term))};
        leaf->idf = cached->value;
        leaf->frequency = clause_frequency(match, clause);
    } else if (isnan(leaf->idf)) {
        leaf->idf = idf_of(match, clause, leaf->text);
    }
    bool is_counted = clause->kind == SEARCH_NODE_WORD && !(match->index->schema->flags & SEARCH_NOFREQS);
    return score_term(match, clause, leaf->idf, is_counted ? leaf->frequency : 1);
}

/* ---- evaluating the tree; a function returns true for a match, and has then set *score if that is wanted ---- */

static bool evaluate(struct search_match *match, struct search_clause *clause, double *score);

static bool evaluate_union(struct search_match *match, struct search_clause *clause, double *score) {
    bool takes_max = match->wants_score && (match->options.scorer->flags & SEARCH_SCORER_TAKES_MAX);
    bool is_match = false;
    uint32_t first = clause->children[0].id;
    uint32_t end = first + clause->child_count;
    for (uint32_t id = first; id < end; id++) {
        uint64_t bits = match->active[id / 64] >> id % 64;
        double part;
        id = bits ? id + (uint32_t)__builtin_ctzll(bits) : id | 63;
        if (bits == 0 || id >= end || !evaluate(match, &clause->children[id - first], &part))
            continue;
        *score = takes_max ? fmax(*score, part) : *score + part;
        is_match = true;
    }
    *score *= clause->weight;
    return is_match;
}

static bool evaluate_intersection(struct search_match *match, struct search_clause *clause, double *score) {
    for (uint32_t i = 0; i < clause->child_count; i++) {
        double part;
        if (!evaluate(match, &clause->children[i], &part))
            return false;
        *score += part;
    }
    *score *= clause->weight;
    return true;
}

static bool has_value(struct search_match *match, const struct search_clause *clause) {
    bool is_geo = clause->kind == SEARCH_NODE_GEO;
    struct bytes slot = match->slots[clause->node->field];
    while (slot.len > 0 && search_match__spend(match, is_geo ? SEARCH_POINT_WORK : SEARCH_POSTING_WORK)) {
        uint64_t value = search_record_take_value(&slot);
        double distance;
        if (is_geo ? geohash_is_inside(&clause->node->circle, geohash_decode(value), &distance)
                   : value >= clause->ranges[0].from && value < clause->ranges[0].to)
            return true;
    }
    return false;
}

static bool is_near(struct search_match *match, unsigned vector) {
    struct budget counter = budget_fixed(0);
    double distance = search_probe_distance(match->probes[vector], match->record->number, &counter);
    match->work += budget_spent(&counter);
    return distance <= match->options.query->vectors[vector].radius;
}

static inline bool evaluate_by_kind(struct search_match *match, struct search_clause *clause, double *score) {
    bool is_certain = match->wants_score && clause->is_required; /* only matches of the query are scored */
    switch (clause->kind) {
    case SEARCH_NODE_NONE: break;
    case SEARCH_NODE_ALL: *score = match->wants_score ? score_term(match, clause, 1, 1) : 0; return true;
    case SEARCH_NODE_AND:
        return evaluate_intersection(match, clause, score) &&
               (!clause->is_phrase || is_certain || search_match__is_phrase(match, clause));
    case SEARCH_NODE_OR:
    case SEARCH_NODE_OPTIONAL:
        return evaluate_union(match, clause, score) || clause->kind == SEARCH_NODE_OPTIONAL;
    case SEARCH_NODE_NOT: return is_certain || !evaluate_union(match, clause, &(double){0});
    case SEARCH_NODE_WORD:
    case SEARCH_NODE_TAG:
        if (!is_active(match, clause))
            return false;
        *score = match->wants_score ? score_leaf(match, clause) : 0;
        return true;
    case SEARCH_NODE_RANGE:
    case SEARCH_NODE_GEO:
        if (match->wants_score && (match->options.scorer->flags & SEARCH_SCORER_COUNTS_FILTERS))
            *score = score_term(match, clause, 1, 1);
        return is_certain || has_value(match, clause);
    case SEARCH_NODE_VECTOR_RANGE: return is_certain || is_near(match, clause->node->vector);
    case SEARCH_NODE_MISSING: return match->slots[clause->node->field].ptr == NULL;
    case SEARCH_NODE_KEYS: return search_bitmap_has(&clause->keys, match->record->number);
    }
    return false;
}

static bool evaluate(struct search_match *match, struct search_clause *clause, double *score) {
    *score = 0;
    if (!search_match__spend(match, SEARCH_CLAUSE_WORK) || !evaluate_by_kind(match, clause, score))
        return false;
    clause->matched_visit = match->visit;
    return true;
}

/* A fast test that rejects most candidates of an exact phrase: false if its first two words are not adjacent. The
 * pair may also span two fields, because positions run on. */
static bool may_have_pair(struct search_match *match, const struct search_clause *clause) {
    if (!clause->is_phrase || clause->pair == NULL || match->is_read_by_text)
        return true;
    bool may_begin = false;
    for (unsigned field = 0; field < match->slot_count; field++) {
        struct bytes slot = match->slots[field];
        if (match->index->fields[field].terms != &match->index->words || slot.len == 0)
            continue;
        match->work += (int64_t)slot.len / 4;
        if (may_begin || search_needle_count(clause->pair, slot) > 0)
            return true;
        may_begin = (uint8_t)slot.ptr[slot.len - 1] == clause->pair_middle;
    }
    return false;
}

bool search_match__test(struct search_match *match, struct search_clause *clause,
                        const struct search_record *record, struct budget *budget) {
    match->wants_score = false;
    match->wants_positions = clause->has_phrase;
    open_record(match, record);
    bool is_match = may_have_pair(match, clause);
    if (is_match) {
        if (clause->has_leaf)
            scan_record(match);
        mark_active(match);
        is_match = evaluate(match, clause, &(double){0});
    }
    budget_charge(budget, match->work);
    return is_match;
}

/* ---- the score of a document ---- */

static void scan_to_score(struct search_match *match, const struct search_record *record) {
    match->wants_score = true;
    match->wants_positions =
        match->has_optional_phrase || (match->options.scorer->flags & SEARCH_SCORER_BY_DISTANCE);
    open_record(match, record);
    scan_record(match);
}

static double sum_clauses(struct search_match *match) {
    double sum;
    mark_active(match);
    evaluate(match, &match->root, &sum);
    return sum;
}

static inline double cached_sum(struct search_match *match, const struct search_record *record) {
    uint64_t key = (record->length + UINT64_C(1)) * SCORE_KEY_MULTIPLIER;
    if (!match->is_scored_by_length) {
        scan_to_score(match, record);
        if (!match->is_scored_by_terms || match->is_read_by_text)
            return sum_clauses(match);
        size_t bytes = match->scanned_terms.count * sizeof *match->scanned_terms.items;
        key ^= keyhash_hash(bytes_of(match->scanned_terms.items, bytes), match->index->seed);
    }
    struct search_cached_score *cached = cache_slot(match, &match->score_cache, key);
    if (cached->key != key) {
        if (match->is_scored_by_length)
            scan_to_score(match, record);
        *cached = (struct search_cached_score){key, sum_clauses(match)};
    }
    return cached->value;
}

static double normalize(struct search_match *match, double score) {
    unsigned flags = match->options.scorer->flags;
    uint32_t divisor = flags & SEARCH_SCORER_BY_LENGTH ? match->record->length : 1;
    if (flags & SEARCH_SCORER_BY_FREQUENCY) {
        search_record_split(match->record, match->index->schema->field_count, match->slots);
        divisor = search_index__count_words(match->index, match->slots).frequency_max;
    }
    score = divisor == 0 ? 0 : score / divisor / search_match__distance(match, &match->root);
    /* This work depends on other documents (see size_of_slot), so it is added last, where it cannot fail the query. */
    if (flags & SEARCH_SCORER_BY_FREQUENCY)
        match->work += (int64_t)mem_usable(match->record) * SEARCH_CLAUSE_WORK;
    return score;
}

static double finish_score(const struct search_scorer *scorer, double score) {
    return isnan(score) ? 0 : scorer->finish ? scorer->finish(score) : score;
}

/* Scores a document of that length whose scan would find only the matched term, once. */
ATTR_NOINLINE static double score_single_scanned_term(struct search_match *match, uint32_t matched_term,
                                                      uint32_t length, struct budget *budget) {
    uint32_t term = search_matched_terms_number(matched_term),
             field = matched_term % SEARCH_MATCHED_TERM_FIELDS;
    struct search_record record = {.length = length};
    match->record = &record;
    match->wants_score = true;
    match->wants_positions = match->is_read_by_text = false;
    match->scanned_terms.count = 0;
    search_match__allow(match, 0);
    put_scanned_term(match, (struct search_scanned_term){term, field, 0}, !has_few_terms(match));
    for (uint32_t i = 0; has_few_terms(match) && i < match->term_count; i++)
        put_scanned_term(match, (struct search_scanned_term){i, field, 1}, match->few[i].number == term);
    double score = finish_score(match->options.scorer, sum_clauses(match));
    match->record = NULL;
    budget_charge(budget, match->work);
    return score;
}

double search_match__score_matched_term(struct search_match *match, uint32_t number, uint32_t matched_term,
                                        struct budget *budget) {
    uint32_t length = search_summary_get(match->index, number)->length;
    uint64_t key = ((uint64_t)matched_term << 16 | length) * SCORE_KEY_MULTIPLIER;
    struct search_cached_score *cached = cache_slot(match, &match->score_cache, key);
    if (cached->key != key)
        *cached =
            (struct search_cached_score){key, score_single_scanned_term(match, matched_term, length, budget)};
    return cached->value;
}

double search_match__score(struct search_match *match, const struct search_record *record,
                           struct budget *budget) {
    const struct search_scorer *scorer = match->options.scorer;
    double score = scorer->flags & SEARCH_SCORER_TAKES_MAX ? 1 : record->score;
    match->work = 0;
    if (scorer->term == NULL)
        return score;
    if (scorer->flags & SEARCH_SCORER_BY_DISTANCE) {
        scan_to_score(match, record);
        score = normalize(match, score * sum_clauses(match));
    } else {
        score *= cached_sum(match, record);
    }
    budget_charge(budget, match->work);
    return finish_score(scorer, score);
}
