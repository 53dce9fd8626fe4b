/* search_defrag.h: the position of a defragmentation pass in an index.
 *
 * The index may change in any way between two steps. A position therefore holds no pointer, and every value is safe:
 * a change can at worst make the pass miss a block. Each field is 0 at the start, and again when its loop has ended. */
#pragma once

#include "core/base/mem.h"

struct search_defrag {
    struct mem_defrag *mem; /* the state of the current step, with its budget */
    unsigned part;          /* the index's documents, a dictionary, or a structure of one field */
    unsigned stage;         /* within a table, a dictionary or the vectors of a field */
    uint64_t item;          /* the page, document, term or node within the stage */
    unsigned list;          /* the posting list within the current term */
    uint64_t block;         /* in the current set of postings */
};

static inline bool search_defrag_may_continue(const struct search_defrag *defrag) {
    return budget_has_left(defrag->mem->budget);
}
