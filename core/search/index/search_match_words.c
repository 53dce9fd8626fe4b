/* search_match_words.c: tells which words of a hit the query has matched, for HIGHLIGHT and SUMMARIZE.
 *
 * The index has no byte offsets, so the caller splits the text again and asks about each word. A word counts if a leaf
 * stands for it, and that leaf and all its ancestors match the document. So in "green tea", the query
 * `(green coffee) | tea` has matched only "tea". As in RediSearch, the word then counts at every position and in every
 * field, even if the leaf is part of a phrase or names one field. */
#include "core/search/index/search_match_internal.h"

enum { WORD_LOOKUP_WORK = 150, PATTERN_WORD_WORK = 100, WORD_LOOKUP_WORK_MAX = 1000 };

int64_t search_match_word_work(const struct search_match *match) {
    int64_t clause_work = match->patterns != NULL ? PATTERN_WORD_WORK : SEARCH_CLAUSE_WORK;
    return WORD_LOOKUP_WORK + match->clause_count * clause_work;
}

void search_match_open_words(struct search_match *match, uint32_t number, struct budget *budget) {
    if (match->root.has_leaf)
        search_match__test(match, &match->root, search_table_find(&match->index->documents, number), budget);
}

static bool is_part_of_match(struct search_match *match, const struct search_clause *clause) {
    for (; clause != NULL && clause->matched_visit == match->visit; clause = clause->parent)
        match->work += SEARCH_POSTING_WORK;
    return clause == NULL;
}

/* Of several leaves for one term, the first in the query is chosen. The order in the hash table could vary. */
static const struct search_clause *find_exact_leaf(struct search_match *match,
                                                   const struct search_terms *terms,
                                                   const struct search_term *term) {
    const struct search_clause *found = NULL;
    for (struct hashtable_node *node = hashtable_find(&match->leaves, term->node.hash);
         node != NULL && search_match__spend(match, SEARCH_CLAUSE_WORK + term->len / 32);
         node = hashtable_find_next(node)) {
        const struct search_clause *clause = CONTAINER_OF(node, struct search_clause, leaf.node);
        if ((found == NULL || clause->id < found->id) && clause->leaf.terms == terms &&
            bytes_equal(clause->leaf.text, search_term_text(term)) && is_part_of_match(match, clause))
            found = clause;
    }
    return found;
}

static const struct search_clause *find_pattern_leaf(struct search_match *match,
                                                     const struct search_term *word) {
    for (const struct search_clause *clause = match->patterns;
         clause != NULL && search_match__spend(match, SEARCH_POSTING_WORK);
         clause = clause->leaf.next_pattern)
        if (clause->leaf.terms == &match->index->words && is_part_of_match(match, clause) &&
            search_match__is_expansion(match, &clause->leaf, word))
            return clause;
    return NULL;
}

/* RediSearch ranks fragments by the inverse document frequency of TFIDF, whichever scorer the query has. */
static double rarity_of(const struct search_match *match, uint64_t term_id) {
    if (match->statistics == NULL)
        return 1;
    uint64_t count = MAX_OF(search_statistics_count(match->statistics, term_id), 1);
    return search_scorer_find(BYTES_LIT("TFIDF"))->idf(MAX_OF(match->statistics->documents, count), count);
}

struct search_matched_word search_match_find_word(struct search_match *match, unsigned field,
                                                  struct bytes word, struct budget *budget) {
    const struct search_index *index = match->index;
    const struct search_term *term =
        search_terms_find(&index->words, word, search_terms_hash(&index->words, word));
    budget_charge(budget, WORD_LOOKUP_WORK);
    if (term == NULL || !match->root.has_leaf)
        return (struct search_matched_word){0};
    int64_t work_before = match->work;
    match->work_max += WORD_LOOKUP_WORK_MAX;
    const struct search_clause *clause = find_exact_leaf(match, &index->words, term);
    if (clause == NULL)
        clause = find_pattern_leaf(match, term);
    if (clause == NULL && term->stem != SEARCH_NO_STEM && index->fields[field].stem_frequency > 0) {
        term = search_terms_at(&index->stems, term->stem);
        clause = find_exact_leaf(match, &index->stems, term);
    }
    budget_charge(budget, match->work - work_before);
    if (clause == NULL)
        return (struct search_matched_word){0};
    uint64_t term_id = search_match__term_id(match, clause, search_term_text(term));
    return (struct search_matched_word){true, clause->id, rarity_of(match, term_id)};
}
