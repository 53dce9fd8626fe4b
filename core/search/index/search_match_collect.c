/* search_match_collect.c: finds the matches of a query as a bitmap, one clause at a time.
 *
 * Collecting a clause looks only at the documents of one set, `within`, and adds its matches to another, `into`. An
 * AND starts with its rarest child, and passes the result to the next child as `within`. If that leaves few
 * documents, their records are tested instead of reading postings. For example, `@id:{42} @price:[0 +inf]` reads one
 * posting and tests one record, however many prices there are.
 *
 * The functions that collect return true when they are done. If the budget ends first, they leave their progress in
 * the frame of their level of the tree. Frames hold numbers and no pointers into the index, which may change
 * meanwhile. */
#include "core/base/min_max.h"
#include "core/search/index/search_match_internal.h"

enum { PAGE_WORK = 400, PREFETCH_COUNT = 32, WORD_WORK = 4, TAG_SEEK_WORK = 150 };

/* The arguments for collecting one clause. */
struct task {
    struct search_match *match;
    struct search_clause *clause;
    struct search_frame *frame;
    const struct search_bitmap *within; /* NULL: all documents of the query's hash slots */
    struct search_bitmap *into;
    struct budget *budget;
};

static bool collect(const struct task *task);

/* ---- postings ---- */

/* Collects the postings from the frame's cursor on, while their values are below `end`. Records `matched_term` for
 * their documents, unless it is SEARCH_MATCHED_TERM_EMPTY. */
static bool collect_postings(const struct task *task, const struct search_postings *set, uint64_t end,
                             uint32_t matched_term) {
    const struct slot_set *slots = task->match->hash_slots;
    struct search_matched_terms matched_terms = task->match->matched_terms;
    struct search_posting postings[SEARCH_POSTINGS_READ_MAX];
    const struct search_bitmap *within = task->within;
    const struct geohash_shape *circle =
        task->clause->kind == SEARCH_NODE_GEO ? &task->clause->node->circle : NULL;
    uint32_t number_end = task->match->watch.end;
    for (size_t count, reads = 0; (count = search_postings_read(set, &task->frame->cursor, postings)) > 0;) {
        budget_charge(task->budget,
                      SEARCH_LIST_WORK + (int64_t)count * (circle ? SEARCH_POINT_WORK : SEARCH_POSTING_WORK));
        for (size_t i = 0; matched_term != SEARCH_MATCHED_TERM_EMPTY && i < count; i++)
            search_matched_terms_add(matched_terms, postings[i].number, matched_term);
        task->match->read_count += count;
        for (size_t i = 0; i < count; i++) {
            uint32_t number = postings[i].number;
            double distance;
            if (postings[i].value >= end)
                return true;
            if ((within ? search_bitmap_has(within, number)
                        : number < number_end && search_summary_is_in(task->match->index, number, slots)) &&
                (circle == NULL || geohash_is_inside(circle, geohash_decode(postings[i].value), &distance)))
                search_bitmap_put(task->into, number);
        }
        /* A step reads at least twice, so that it sees the end of a set that grows between the steps. */
        if (reads++ > 0 && !budget_has_left(task->budget))
            return false;
    }
    return true;
}

/* The matched term for a posting list of a word. The clause's fields with equal weights score alike, so the first of
 * them stands for all, which avoids collisions. */
static uint32_t matched_term_of(const struct task *task, const struct search_term *word, unsigned field) {
    if (task->match->matched_terms.entries == NULL)
        return SEARCH_MATCHED_TERM_EMPTY;
    const struct search_index_field *fields = task->match->index->fields;
    const struct search_list *alike = &word->list;
    while (fields[alike->field].frequency != fields[field].frequency ||
           fields[alike->field].stem_frequency != fields[field].stem_frequency ||
           !search_match__has_field(task->match, task->clause, alike->field))
        alike = alike->next;
    return search_matched_terms_encode(word->number, alike->field);
}

static bool collect_leaf(const struct task *task) {
    struct search_match *match = task->match;
    struct search_frame *frame = task->frame;
    const struct search_leaf *leaf = &task->clause->leaf;
    const struct search_terms *terms =
        task->clause->kind == SEARCH_NODE_TAG ? leaf->terms : &match->index->words;
    const uint32_t *expansions = match->expansions.items;
    while (frame->part < leaf->count) {
        const struct search_term *term = search_terms_at(terms, expansions[leaf->first + frame->part]);
        for (const struct search_list *list = term ? &term->list : NULL; list != NULL; list = list->next) {
            if (list->field < frame->field || !search_match__has_field(match, task->clause, list->field))
                continue;
            if (list->field > frame->field)
                frame->cursor.number = 0;
            frame->field = list->field;
            if (!collect_postings(task, &list->postings, 1, matched_term_of(task, term, list->field)))
                return false;
        }
        frame->part++;
        frame->field = frame->cursor.number = 0;
        if (!budget_spend(task->budget, SEARCH_LIST_WORK))
            return false;
    }
    return true;
}

static bool collect_ranges(const struct task *task) {
    struct search_frame *frame = task->frame;
    for (; frame->part < task->clause->range_count; frame->part++) {
        struct geohash_range range = task->clause->ranges[frame->part];
        frame->cursor.value = MAX_OF(frame->cursor.value, range.from);
        if (!collect_postings(task, task->clause->postings, range.to, SEARCH_MATCHED_TERM_EMPTY))
            return false;
        frame->cursor = (struct search_posting){0};
    }
    return true;
}

/* ---- records ---- */

void search_match__prefetch(const struct search_match *match, const uint32_t *batch, unsigned count) {
    bool reads_slots = match->phase != SEARCH_YIELDING || !match->is_scored_by_length;
    for (unsigned i = 0; i < count; i++) {
        const char *record = (const char *)search_index__record(match->index, batch[i]);
        if (record == NULL)
            continue;
        prefetch_line(record + offsetof(struct search_record, number));
        prefetch_line(record + (reads_slots ? CACHE_LINE_BYTES : sizeof(struct search_record) + 8));
        if (reads_slots)
            prefetch_line(record + (size_t)2 * CACHE_LINE_BYTES);
    }
}

/* Prefetches the next records of `numbers`, beginning at `from`. Returns the number at which to continue. */
static uint32_t prefetch_from(const struct search_match *match, const struct search_bitmap *numbers,
                              uint32_t from) {
    uint32_t batch[PREFETCH_COUNT];
    unsigned count = 0;
    while (count < PREFETCH_COUNT && (from = search_bitmap_next(numbers, from)) != SEARCH_BITMAP_END) {
        uint64_t bits = search_bitmap_word(numbers, from / 64) >> from % 64;
        for (; bits != 0 && count < PREFETCH_COUNT; bits &= bits - 1)
            batch[count++] = from + (uint32_t)__builtin_ctzll(bits);
        from = bits ? batch[count - 1] + 1 : (from | 63) + 1;
    }
    search_match__prefetch(match, batch, count);
    return from;
}

static bool test_each(const struct task *task, const struct search_bitmap *candidates) {
    uint32_t prefetched = 0;
    for (uint32_t number;
         (number = search_bitmap_next(candidates, task->frame->number)) != SEARCH_BITMAP_END;) {
        if (number >= prefetched)
            prefetched = prefetch_from(task->match, candidates, number);
        const struct search_record *record = search_index__record(task->match->index, number);
        if (record != NULL && search_match__test(task->match, task->clause, record, task->budget))
            search_bitmap_put(task->into, number);
        task->frame->number = number + 1;
        task->match->read_count++;
        if (!budget_spend(task->budget, SEARCH_CLAUSE_WORK))
            return false;
    }
    return true;
}

static bool is_testing_cheaper(const struct task *task) {
    const struct search_clause *clause = task->clause;
    double work = SEARCH_RECORD_WORK + (double)clause->test_work;
    if (clause->has_leaf && task->match->word_filter != NULL)
        work += task->match->average_length * WORD_WORK;
    return task->within != NULL && task->within->count * work <= (double)clause->collect_work;
}

/* ---- bitmaps ---- */

/* One word of the documents that a clause without postings may match. For NOT, `current` holds the matches of its
 * child. For ALL and OPTIONAL, `current` is empty, so all bits are set. */
static uint64_t mask_of(const struct task *task, uint32_t word) {
    if (task->clause->kind == SEARCH_NODE_VECTOR_RANGE)
        return search_probe_range_candidates(task->match->probes[task->clause->node->vector], word);
    if (task->clause->kind == SEARCH_NODE_KEYS)
        return search_bitmap_word(&task->clause->keys, word);
    return ~search_bitmap_word(&task->frame->current, word);
}

/* Adds the documents that are both in task->within and in mask_of to `into`, one page at a time. */
static bool collect_masked(const struct task *task, struct search_bitmap *into) {
    const struct search_bitmap *bound =
        task->clause->kind == SEARCH_NODE_KEYS ? &task->clause->keys : task->within;
    while (task->frame->page * SEARCH_BITMAP_PAGE_BITS < task->match->watch.end) {
        uint32_t page = task->frame->page++;
        if (bound != NULL && search_bitmap_page(bound, page) == NULL)
            continue;
        for (uint32_t word = page * SEARCH_BITMAP_PAGE_WORDS; word < (page + 1) * SEARCH_BITMAP_PAGE_WORDS;
             word++) {
            uint64_t bits = task->within ? search_bitmap_word(task->within, word)
                                         : search_table_used(&task->match->index->documents, word);
            bits = bits ? bits & mask_of(task, word) : 0;
            if (task->within == NULL)
                bits = search_summary_select(task->match->index, word, bits, task->match->hash_slots,
                                             task->budget);
            search_bitmap_put_word(into, word, bits);
        }
        if (!budget_spend(task->budget, PAGE_WORK))
            return false;
    }
    return true;
}

static bool collect_vector_range(const struct task *task) {
    if (task->frame->part == 0 &&
        !search_probe_prepare_range(task->match->probes[task->clause->node->vector], task->budget))
        return false;
    task->frame->part = 1;
    return collect_masked(task, &task->frame->current) && test_each(task, &task->frame->current);
}

/* ---- the tree ---- */

static bool collect_child(const struct task *task, size_t nth, const struct search_bitmap *within,
                          struct search_bitmap *into) {
    bool is_done = collect(&(struct task){task->match, &task->clause->children[nth], task->frame + 1, within,
                                          into, task->budget});
    task->frame->part += is_done;
    return is_done;
}

static bool collect_union(const struct task *task, struct search_bitmap *into) {
    while (task->frame->part < task->clause->child_count)
        if (!collect_child(task, task->frame->part, task->within, into) || !budget_has_left(task->budget))
            return false;
    return true;
}

static bool collect_intersection(const struct task *task) {
    const struct search_clause *clause = task->clause;
    struct search_frame *frame = task->frame;
    while (frame->part < clause->child_count) {
        size_t part = frame->part;
        size_t nth = part == 0 ? clause->rarest : part - (part <= clause->rarest);
        bool is_final = part + 1 == clause->child_count && !clause->is_phrase;
        if (!collect_child(task, nth, part == 0 ? task->within : &frame->current,
                           is_final ? task->into : &frame->next))
            return false;
        search_bitmap_clear(&frame->current);
        frame->current = frame->next;
        frame->next = (struct search_bitmap){.bytes = frame->current.bytes};
        if (frame->current.count == 0)
            return true;
        if (!budget_has_left(task->budget))
            return false;
    }
    return test_each(task, &frame->current);
}

static bool collect_by_kind(const struct task *task) {
    switch (task->clause->kind) {
    case SEARCH_NODE_NONE: break;
    case SEARCH_NODE_ALL:
    case SEARCH_NODE_OPTIONAL:
    case SEARCH_NODE_KEYS: return collect_masked(task, task->into);
    case SEARCH_NODE_AND: return collect_intersection(task);
    case SEARCH_NODE_OR: return collect_union(task, task->into);
    case SEARCH_NODE_NOT:
        return collect_union(task, &task->frame->current) && collect_masked(task, task->into);
    case SEARCH_NODE_WORD:
    case SEARCH_NODE_TAG: return collect_leaf(task);
    case SEARCH_NODE_RANGE:
    case SEARCH_NODE_GEO:
    case SEARCH_NODE_MISSING: return collect_ranges(task);
    case SEARCH_NODE_VECTOR_RANGE: return collect_vector_range(task);
    }
    return true;
}

static bool collect_clause(const struct task *task) {
    struct search_frame *frame = task->frame;
    if (!(is_testing_cheaper(task) ? test_each(task, task->within) : collect_by_kind(task)))
        return false;
    budget_charge(task->budget, SEARCH_LIST_WORK + task->match->watch.end / SEARCH_BITMAP_PAGE_BITS);
    search_bitmap_clear(&frame->current);
    *frame = (struct search_frame){.current = frame->current, .next = frame->next};
    return true;
}

static bool collect(const struct task *task) {
    const struct search_clock *clock = task->match->options.clock;
    if (clock == NULL)
        return collect_clause(task);
    int64_t begun_ns = search_clock_ns(clock);
    uint64_t read_count = task->match->read_count;
    bool is_done = collect_clause(task);
    task->clause->spent_ns += (uint64_t)(search_clock_ns(clock) - begun_ns);
    task->clause->read_count += task->match->read_count - read_count;
    return is_done;
}

bool search_match__collect(struct search_match *match, struct budget *budget) {
    return collect(&(struct task){match, &match->root, match->frames, NULL, &match->found, budget});
}

/* ---- the dictionary, as some hash slots see it ---- */

/* A term's documents are counted by collecting a leaf that has only that term, in all fields. */
bool search_match__count(struct search_match *match, struct budget *budget) {
    struct search_node all_fields = {0};
    memset(&all_fields.term.fields, UINT8_MAX, sizeof all_fields.term.fields);
    while (match->uncounted.count != 0) {
        struct search_uncounted term = DYNARRAY_LAST(&match->uncounted);
        struct search_clause clause = *term.clause;
        bool is_stem = clause.leaf.terms == &match->index->stems;
        clause.node = &all_fields;
        clause.leaf.first = term.first;
        clause.leaf.count = is_stem ? clause.leaf.count : 1;
        clause.leaf.skips_nostem = is_stem;
        if (!collect(&(struct task){match, &clause, match->frames, NULL, &match->found, budget}))
            return false;
        if (match->found.count != 0)
            search_statistics_put(match->own, term.id, match->found.count);
        budget_charge(budget,
                      BUDGET_BLOCK_WORK *
                          (int64_t)MIN_OF(match->found.count, match->watch.end / SEARCH_BITMAP_PAGE_BITS));
        search_bitmap_clear(&match->found);
        match->uncounted.count--;
    }
    return true;
}

/* Looks for a posting in the query's hash slots, from the document match->cursor on. */
static enum search_match_result find_in_slots(struct search_match *match, const struct search_postings *set,
                                              struct budget *budget) {
    const struct slot_set *slots = search_match__hash_slots_now(match);
    if (slots == NULL)
        return SEARCH_MATCH_HIT;
    struct search_posting postings[SEARCH_POSTINGS_READ_MAX], cursor = {0, match->cursor};
    size_t count = cursor.number < match->watch.end ? search_postings_read(set, &cursor, postings) : 0;
    budget_charge(budget, (int64_t)count * SEARCH_POSTING_WORK);
    match->cursor = cursor.number;
    for (size_t i = 0; i < count; i++)
        if (search_summary_is_in(match->index, postings[i].number, slots))
            return SEARCH_MATCH_HIT;
    return count == 0 || count == set->count ? SEARCH_MATCH_END : SEARCH_MATCH_PAUSED;
}

enum search_match_result search_match_next_tag(struct search_match *match, unsigned field,
                                               struct budget *budget, struct bytes *tag_out) {
    const struct search_terms *tags = match->watch.end != 0 ? match->index->fields[field].terms : NULL;
    must(match->options.filter.accepts == NULL);
    *tag_out = BYTES_NONE;
    do {
        struct ordset_iter iter;
        const struct search_term *tag =
            tags ? search_terms_seek(tags, buf_bytes(&match->resume), &iter) : NULL;
        if (tag == NULL)
            return SEARCH_MATCH_END;
        *tag_out = search_term_text(tag);
        if (!bytes_equal(*tag_out, buf_bytes(&match->resume)))
            match->cursor = 0;
        enum search_match_result result = find_in_slots(match, &tag->list.postings, budget);
        budget_charge(budget, TAG_SEEK_WORK);
        match->resume.len = 0;
        buf_put_bytes(&match->resume, *tag_out);
        if (result != SEARCH_MATCH_PAUSED) { /* continue at the least text that follows the tag */
            buf_put_char(&match->resume, '\0');
            match->cursor = 0;
        }
        if (result == SEARCH_MATCH_HIT)
            return result;
    } while (budget_has_left(budget));
    return SEARCH_MATCH_PAUSED;
}
