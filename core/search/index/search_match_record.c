/* search_match_record.c: tests and scores one document by its forward record.
 *
 * A scan first finds the leaves that have a term in the document, and marks them and their ancestors as active. A union
 * visits only its active children, so that thousands of alternatives cost little more than one. Scores are added in the
 * order of the query, which is the same on all shards.
 *
 * There are two scans. With few terms, the record is searched for the code of each. Otherwise each of its terms is
 * looked up among the leaves by text; in an unchanged document, a filter of codes skips most words first. */
#include "core/base/mem.h"
#include "core/search/index/search_match_internal.h"

#include <math.h>

enum {
    VALUE_GAP = 99, /* unused positions between the values of an array */
    CACHE_SLOTS = 128,
    LOOKUP_WORK = 30,
    BYTE_WORK = 2,
};

struct search_cached_score {
    uint64_t key; /* 0: empty */
    double value;
};

static struct search_cached_score *cache_slot(struct search_match *match, struct search_cached_score **cache,
                                              uint64_t key) {
    if (*cache == NULL)
        *cache = arena_zalloc(&match->arena, CACHE_SLOTS * sizeof **cache);
    return &(*cache)[key % CACHE_SLOTS];
}

/* ---- scanning ---- */

/* Occurrences of a term in one field. */
struct sighting {
    const struct search_term *term;
    unsigned field;
    uint32_t count;
    int64_t position;
};

static inline bool is_active(const struct search_match *match, const struct search_clause *clause) {
    return match->active[clause->id / 64] >> clause->id % 64 & 1;
}

/* As in RediSearch, a word's frequency counts all fields, and a pattern is scored by one of its terms: here the least
 * that is in one of the clause's fields, with its frequency in those. */
static inline void note(struct search_match *match, struct search_clause *clause,
                        const struct sighting *seen) {
    struct search_leaf *leaf = &clause->leaf;
    const struct search_index_field *field = &match->index->fields[seen->field];
    bool has_field = search_match__has_field(match, clause, seen->field);
    bool is_pattern = leaf->pattern != SEARCH_EXACT;
    if (is_pattern && !has_field)
        return;
    if (leaf->visit != match->visit ||
        (is_pattern && bytes_compare(search_term_text(seen->term), search_term_text(leaf->term)) < 0)) {
        leaf->visit = match->visit;
        leaf->term = seen->term;
        leaf->frequency = 0;
    }
    if (!is_pattern || leaf->term == seen->term)
        leaf->frequency += (uint64_t)seen->count *
                           (leaf->terms == &match->index->stems ? field->stem_frequency : field->frequency);
    if (!has_field)
        return;
    if (match->wants_positions && clause->kind == SEARCH_NODE_WORD)
        buf_put(&match->occurrences, &(struct search_occurrence){clause, seen->position},
                sizeof(struct search_occurrence));
    for (; clause != NULL && !is_active(match, clause); clause = clause->parent)
        match->active[clause->id / 64] |= UINT64_C(1) << clause->id % 64;
}

static uint32_t count_needle(struct bytes slot, const struct search_needle *needle) {
    if (slot.len < needle->len)
        return 0;
    const uint8_t *start = (const uint8_t *)slot.ptr;
    const uint8_t *end = start + slot.len;
    size_t last = needle->len - 1u;
    uint32_t count = 0;
    for (const uint8_t *at = start + last; (at = memchr(at, needle->code[last], (size_t)(end - at))) != NULL;
         at++) {
        const uint8_t *code = at - last;
        bool is_equal = code == start || !(code[-1] & SEARCH_VARINT_MORE);
        for (size_t i = 0; i < last; i++)
            is_equal &= code[i] == needle->code[i];
        count += is_equal;
    }
    return count;
}

static const struct search_terms *terms_in_records(const struct search_match *match,
                                                   const struct search_clause *clause) {
    return clause->kind == SEARCH_NODE_TAG ? clause->leaf.terms : &match->index->words;
}

static void scan_for_few(struct search_match *match, unsigned field) {
    const struct search_terms *terms = match->index->fields[field].terms;
    for (const struct search_needle *needle = match->few; needle < match->few + match->term_count; needle++) {
        if (terms_in_records(match, needle->clause) != terms)
            continue;
        uint32_t count = count_needle(match->slots[field], needle);
        match->work += SEARCH_CLAUSE_WORK * (int64_t)(count + 1) + (int64_t)match->slots[field].len / 8;
        if (count > 0)
            note(match, needle->clause,
                 &(struct sighting){search_terms_at(terms, needle->number), field, count, 0});
    }
}

static void note_equal(struct search_match *match, const struct search_terms *terms,
                       const struct search_term *term, const struct sighting *seen) {
    struct hashtable_node *node = hashtable_find(&match->leaves, term->node.hash);
    for (; search_match__spend(match, LOOKUP_WORK) && node != NULL; node = hashtable_find_next(node)) {
        struct search_clause *clause = CONTAINER_OF(node, struct search_clause, leaf.node);
        if (clause->leaf.terms == terms && bytes_equal(clause->leaf.text, search_term_text(term)))
            note(match, clause, seen);
    }
}

ATTR_NOINLINE static void look_up(struct search_match *match, unsigned field, uint32_t number,
                                  int64_t position) {
    const struct search_terms *terms = match->index->fields[field].terms;
    const struct search_terms *stems = &match->index->stems;
    struct sighting seen = {search_terms_at(terms, number), field, 1, position};
    note_equal(match, terms, seen.term, &seen);
    if (seen.term->stem != SEARCH_NO_STEM && match->leaves.count > 0)
        note_equal(match, stems, search_terms_at(stems, seen.term->stem), &seen);
    for (struct search_clause *clause = match->patterns;
         clause != NULL && search_match__spend(match, BYTE_WORK); clause = clause->leaf.next_pattern)
        if (clause->leaf.terms == terms && search_match__is_expansion(match, &clause->leaf, seen.term))
            note(match, clause, &seen);
}

/* Returns the position of the last word. The loop has no branch on the length of a code, which is unpredictable. */
static int64_t scan_words(struct search_match *match, unsigned field, int64_t position, bool is_changed) {
    struct bytes slot = match->slots[field];
    const uint64_t *filter = match->word_filter;
    uint32_t code = 0;
    for (size_t i = 0; i < slot.len; i++) {
        uint8_t byte = (uint8_t)slot.ptr[i];
        uint32_t is_last = byte < SEARCH_VARINT_MORE;
        code = code << 7 | (byte & 0x7f);
        position += is_last;
        if (UNLIKELY(is_last & (filter[code % SEARCH_WORD_FILTER_BITS / 64] >> code % 64 | is_changed))) {
            if (code == 0)
                position += VALUE_GAP - 1;
            else
                look_up(match, field, code - 1, position);
        }
        code &= is_last - 1;
    }
    match->work += (int64_t)slot.len * BYTE_WORK;
    return position;
}

static void scan(struct search_match *match) {
    bool is_changed = search_bitmap_has(&match->watch.changed, match->record->number);
    bool has_few = match->term_count <= SEARCH_FEW_TERMS_MAX && !is_changed && !match->wants_positions;
    int64_t position = 0;
    for (unsigned field = 0; field < match->slot_count; field++) {
        struct bytes slot = match->slots[field];
        if (!match->is_scanned[field])
            continue;
        if (has_few)
            scan_for_few(match, field);
        else if (match->index->fields[field].terms == &match->index->words)
            position = scan_words(match, field, position, is_changed);
        else
            for (uint32_t tag; search_record_take_term(&slot, &tag);)
                look_up(match, field, tag, 0);
    }
}

static void open_record(struct search_match *match, const struct search_clause *clause,
                        const struct search_record *record) {
    const uint8_t *at = search_record_slots(record);
    for (unsigned i = 0; i < match->slot_count; i++)
        match->slots[i] = search_record_next_slot(&at);
    match->record = record;
    match->visit++;
    match->occurrences.len = 0;
    bytes_copy_short((char *)match->active, buf_bytes(&match->always));
    search_match__allow(match, (size_t)(at - record->data));
    match->work = SEARCH_RECORD_WORK + match->slot_count * BYTE_WORK + match->clause_count / 32;
    if (clause->has_leaf)
        scan(match);
}

/* ---- the scores of terms ---- */

static double idf_of(struct search_match *match, uint64_t hash) {
    if (match->statistics == NULL)
        return 1;
    /* The counts were taken at different times, and a term may be newer than all of them. */
    uint64_t count = search_statistics_count(match->statistics, hash);
    uint64_t documents = match->statistics->documents;
    count += count == 0;
    match->work += 4 * LOOKUP_WORK;
    return match->options.scorer->idf(documents > count ? documents : count, count);
}

static double score_term(const struct search_match *match, const struct search_clause *clause, double idf,
                         uint64_t frequency) {
    return match->options.scorer->term(&(struct search_score_term){
        clause->weight, idf, (double)frequency, match->record->length, match->average_length});
}

static double score_leaf(struct search_match *match, struct search_clause *clause) {
    struct search_leaf *leaf = &clause->leaf;
    if (leaf->pattern != SEARCH_EXACT) {
        uint64_t hash = leaf->term->node.hash;
        struct search_cached_score *cached = cache_slot(match, &match->idf_cache, hash);
        if (cached->key != hash)
            *cached = (struct search_cached_score){hash, idf_of(match, hash)};
        leaf->idf = cached->value;
    } else if (isnan(leaf->idf)) {
        leaf->idf = idf_of(match, leaf->node.hash);
    }
    bool is_counted = clause->kind == SEARCH_NODE_WORD && !(match->index->schema->flags & SEARCH_NOFREQS);
    return score_term(match, clause, leaf->idf, is_counted ? leaf->frequency : 1);
}

/* ---- the tree; a function that returns true has set *score, if it is wanted ---- */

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
    int64_t work_left = 0;
    double distance = search_probe_distance(match->probes[vector], match->record->number, &work_left);
    match->work -= work_left;
    return distance <= match->options.query->vectors[vector].radius;
}

static inline bool evaluate_by_kind(struct search_match *match, struct search_clause *clause, double *score) {
    bool is_certain = match->wants_score && clause->is_required;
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

bool search_match__test(struct search_match *match, struct search_clause *clause,
                        const struct search_record *record, int64_t *work_left) {
    match->wants_score = false;
    match->wants_positions = clause->has_phrase;
    open_record(match, clause, record);
    bool is_match = evaluate(match, clause, &(double){0});
    *work_left -= match->work;
    return is_match;
}

/* ---- the score of a document ---- */

static double sum_clauses(struct search_match *match, const struct search_record *record) {
    double sum;
    match->wants_score = true;
    match->wants_positions =
        match->has_optional_phrase || (match->options.scorer->flags & SEARCH_SCORER_BY_DISTANCE);
    open_record(match, &match->root, record);
    evaluate(match, &match->root, &sum);
    return sum;
}

static double normalize(struct search_match *match, double score) {
    unsigned flags = match->options.scorer->flags;
    uint32_t divisor = flags & SEARCH_SCORER_BY_LENGTH ? match->record->length : 1;
    if (flags & SEARCH_SCORER_BY_FREQUENCY) {
        search_record_split(match->record, match->index->schema->field_count, match->slots);
        divisor = search_index__count_words(match->index, match->slots, 0).frequency_max;
        match->work += (int64_t)mem_usable(match->record) * SEARCH_CLAUSE_WORK;
    }
    return divisor == 0 ? 0 : score / divisor / search_match__distance(match, &match->root);
}

double search_match__score(struct search_match *match, const struct search_record *record,
                           int64_t *work_left) {
    const struct search_scorer *scorer = match->options.scorer;
    double score = scorer->flags & SEARCH_SCORER_TAKES_MAX ? 1 : record->score;
    match->work = 0;
    if (scorer->term == NULL)
        return score;
    if (scorer->flags & SEARCH_SCORER_BY_DISTANCE) {
        score = normalize(match, score * sum_clauses(match, record));
    } else if (match->is_scored_by_length) {
        uint64_t key = record->length + UINT64_C(1);
        struct search_cached_score *cached = cache_slot(match, &match->score_cache, key);
        if (cached->key != key)
            *cached = (struct search_cached_score){key, sum_clauses(match, record)};
        score *= cached->value;
    } else {
        score *= sum_clauses(match, record);
    }
    *work_left -= match->work;
    return isnan(score) ? 0 : scorer->finish ? scorer->finish(score) : score;
}
