/* search_match_filtered.c: finds the matches of a query that may see only some documents.
 *
 * The result, the scores and the work are those of an index that has only the visible documents. A first pass asks the
 * key filter about every document. A second tests each visible one by its record, and counts the statistics for the
 * scores on the way. The cost is therefore in proportion to the index, however few documents match.
 *
 * A hidden document adds one bit to the query's memory, and the time to skip it, which search-timeout does not
 * count. */
#include "core/search/index/search_match_internal.h"

bool search_match__select(struct search_match *match, struct budget *budget) {
    const struct search_key_filter *filter = &match->options.filter;
    const struct slot_set *slots = search_match__hash_slots_now(match);
    while (match->selected_end < match->watch.end) {
        uint32_t word = match->selected_end / 64;
        uint64_t bits = search_table_used(&match->index->documents, word) & UINT64_MAX
                                                                                << match->selected_end % 64;
        for (bits = search_summary_select(match->index, word, bits, slots, budget); bits != 0;
             bits &= bits - 1) {
            uint32_t number = word * 64 + (uint32_t)__builtin_ctzll(bits);
            match->selected_end = number + 1;
            if (number < match->watch.end &&
                filter->accepts(filter->ctx, search_index_key(match->index, number)))
                search_bitmap_put(&match->visible, number);
            if (!budget_spend(budget, SEARCH_RECORD_WORK + SEARCH_KEY_FILTER_WORK))
                return false;
        }
        match->selected_end = (word + 1) * 64;
        if (!budget_spend(budget, SEARCH_CLAUSE_WORK))
            return false;
    }
    return true;
}

/* Makes the scores use the number and the length of the visible documents, instead of those of the whole index. */
static void put_totals(struct search_match *match) {
    if (match->statistics == match->own) /* and not a sum from the caller */
        match->average_length =
            match->visible.count != 0 ? (double)match->visible_length / match->visible.count : 0;
    if (match->own != NULL) {
        match->own->documents = match->visible.count;
        match->own->length = match->visible_length;
    }
}

bool search_match__test_visible(struct search_match *match, struct budget *budget) {
    for (uint32_t number; !match->has_failed && (number = search_bitmap_next(
                                                     &match->visible, match->cursor)) != SEARCH_BITMAP_END;) {
        const struct search_record *record = search_index__record(match->index, number);
        match->cursor = number + 1;
        /* The number of a removed document may have gone to a hidden one. */
        if (record != NULL && !search_bitmap_has(&match->watch.added, number)) {
            match->visible_length += record->length;
            if (search_match__test(match, &match->root, record, budget))
                search_bitmap_put(&match->found, number);
        }
        if (!budget_spend(budget, SEARCH_CLAUSE_WORK))
            return false;
    }
    put_totals(match);
    match->cursor = 0;
    match->phase = SEARCH_FILTERING;
    return true;
}
