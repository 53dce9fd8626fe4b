/* search_match_phrase.c: the positions of a query's words in one document.
 *
 * Positions run on through all TEXT fields in the order of the schema, as in RediSearch. A child of a phrase has the
 * position of each word that it has matched. A child without words, such as a tag, is ignored.
 *
 * A phrase matches if one position can be chosen for each child so that at most `slop` other positions lie between
 * the first and the last. In "green roasted tea", the words "green" and "tea" have the positions 1 and 3, which
 * needs a slop of 1. The occurrences are in ascending order, so one pass is enough. For each occurrence it keeps the
 * choice that ends there and starts latest, which is the shortest.
 *
 * Unlike in Redis, each word of a phrase needs its own position, so "dog dog" does not match one dog, and @f:"a b"
 * needs the phrase itself in that field. SLOP and INORDER work on any JSON path. */
#include "core/base/min_max.h"
#include "core/search/index/search_match_internal.h"

#include <math.h>

/* An iterator over the occurrences that belong to the children of one clause. */
struct walk {
    struct search_match *match;
    const struct search_clause *clause;
    size_t next; /* position in match->occurrences */
    /* the current occurrence */
    struct search_clause *child;
    int64_t position;
};

/* Moves to the next occurrence that is part of a child's match. */
static inline bool walk_next(struct walk *walk) {
    struct search_match *match = walk->match;
    while (walk->next < match->occurrences.count) {
        const struct search_occurrence *occurrence = &match->occurrences.items[walk->next++];
        for (struct search_clause *at = occurrence->clause; at != NULL; at = at->parent) {
            if (!search_match__spend(match, SEARCH_POSTING_WORK))
                return false;
            if (at->matched_visit != match->visit)
                break;
            if (at->parent == walk->clause) {
                walk->child = at;
                walk->position = occurrence->position;
                return true;
            }
        }
    }
    return false;
}

/* Ranks the children that have words, and gives each a zeroed chain. */
static struct search_chain *rank_children(struct search_match *match, struct search_clause *clause,
                                          uint32_t *count_out) {
    uint32_t count = 0;
    for (uint32_t i = 0; i < clause->child_count; i++)
        clause->children[i].rank = 0;
    for (struct walk walk = {.match = match, .clause = clause}; walk_next(&walk);)
        walk.child->rank = 1;
    for (uint32_t i = 0; i < clause->child_count; i++)
        if (clause->children[i].rank != 0)
            clause->children[i].rank = count++;
    match->work += (int64_t)clause->child_count * SEARCH_POSTING_WORK;
    *count_out = count;
    match->chains.count = 0;
    return memset(DYNARRAY_EXTEND(&match->chains, count + 1), 0, (count + 1) * sizeof(struct search_chain));
}

/* True if each child can have a later position than the child before it, with at most `span_max` from first to last. */
static bool is_in_order(struct walk walk, struct search_chain *chains, uint32_t count, int64_t span_max) {
    while (walk_next(&walk)) {
        struct search_chain *chain = &chains[walk.child->rank];
        if (chain->position == walk.position)
            continue;
        chain->earlier_start = chain->start;
        chain->position = chain->start = walk.position;
        if (chain > chains)
            chain->start = chain[-1].position < walk.position ? chain[-1].start : chain[-1].earlier_start;
        if (chain == &chains[count - 1] && chain->start > 0 && walk.position - chain->start <= span_max)
            return true;
    }
    return false;
}

/* True if all children have positions within `span_max`, in any order. Children may share a position, but the choice
 * needs at least two distinct positions. */
static bool is_close(struct walk walk, struct search_chain *chains, uint32_t count, int64_t span_max) {
    int64_t latest = 0;
    int64_t earlier = 0;
    while (walk_next(&walk) && search_match__spend(walk.match, count)) {
        if (walk.position > latest)
            earlier = latest;
        latest = chains[walk.child->rank].position = walk.position;
        int64_t start = earlier;
        for (uint32_t i = 0; i < count; i++)
            start = MIN_OF(chains[i].position, start);
        if (start > 0 && latest - start <= span_max)
            return true;
    }
    return false;
}

bool search_match__is_phrase(struct search_match *match, struct search_clause *clause) {
    uint32_t count;
    struct search_chain *chains = rank_children(match, clause, &count);
    int64_t slop = clause->node->phrase.slop;
    struct walk walk = {.match = match, .clause = clause};
    return count < 2 || (clause->node->phrase.is_in_order ? is_in_order : is_close)(
                            walk, chains, count, slop < 0 ? INT64_MAX : slop + count - 1);
}

/* The distance is the Euclidean norm of the gaps between neighbouring children, rounded down. If that is 0, it is
 * the number of matched children less one, but at least 1. */
double search_match__distance(struct search_match *match, struct search_clause *clause) {
    if (clause->kind != SEARCH_NODE_AND && clause->kind != SEARCH_NODE_OR)
        return 1;
    uint32_t count;
    struct search_chain *chains = rank_children(match, clause, &count);
    for (uint32_t i = 1; i < count; i++)
        chains[i].gap = INT64_MAX;
    for (struct walk walk = {.match = match, .clause = clause}; walk_next(&walk);) {
        uint32_t rank = walk.child->rank;
        chains[rank].position = walk.position;
        for (uint32_t i = MAX_OF(rank, 1); i <= rank + 1 && i < count; i++) {
            int64_t other = chains[i == rank ? i - 1 : i].position;
            if (other > 0)
                chains[i].gap = MIN_OF(chains[i].gap, walk.position - other);
        }
    }
    double squares = 0;
    double matched = 0;
    for (uint32_t i = 1; i < count; i++)
        squares += (double)chains[i].gap * (double)chains[i].gap;
    for (uint32_t i = 0; i < clause->child_count; i++)
        matched += clause->children[i].matched_visit == match->visit;
    return squares > 0 ? floor(sqrt(squares)) : fmax(matched - 1, 1);
}
