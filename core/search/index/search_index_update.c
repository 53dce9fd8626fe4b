/* search_index_update.c: brings one document up to date.
 *
 * An update builds a *draft* of the new record, compares it with the old record slot by slot, and changes only the
 * postings that differ. An addition is an update without old slots, and a removal is one without new slots. A long
 * text is split into words only if its *digest*, a seeded 64-bit hash, has changed. Unused terms are freed last,
 * because a word may move from one field to another.
 *
 * One document can take seconds, so an update can pause after any word or value. It first copies the indexed values,
 * and does not need the key afterwards. It then runs the functions in STAGES. Most stages go through the fields, and
 * make passes over the slot of each. struct search_update holds the position in these three loops. A stage or a pass
 * returns true when it is complete, and false if the budget has ended first. */
#include "core/base/min_max.h"
#include "core/search/index/search_index_internal.h"
#include "core/search/index/search_memory.h"
#include "core/search/index/search_summary.h"

#include <ctype.h>

enum {
    DIGESTED_BYTES_MIN = 64,  /* a shorter value has no digest */
    SCRATCH_BYTES_MAX = 8192, /* a larger scratch buffer is freed after the update */
    ERROR_KEY_BYTES_MAX = 1024,
    /* Estimates for the limit on growth. They are averages, because one document should not be refused for happening
     * to double an array. */
    TERM_TABLE_BYTES = 48,       /* a term's entries in the tables of its dictionary */
    POSTING_BYTES_PER_BYTE = 16, /* the postings for one byte of a record */
    /* Estimated nanoseconds, for struct budget: */
    UPDATE_WORK = 1000,
    VISIT_WORK = 10,     /* one term in a pass over a slot */
    SPLIT_BYTE_WORK = 4, /* one byte of a text that is split into words */
    TERM_LOOKUP_WORK = 250,
    APPEND_WORK = 200,
    POSTING_WORK = 1100,
    TERM_CHANGE_WORK = 2500,
};

/* ---- terms ---- */

/* Finds a term, or adds it. A new word is also added to the list of its stem. */
static struct search_term *open_term(struct search_index *index, struct search_terms *terms,
                                     struct bytes text, struct budget *budget) {
    uint64_t hash = search_terms_hash(terms, text);
    struct search_term *term = search_terms_find(terms, text, hash);
    budget_charge(budget, term ? TERM_LOOKUP_WORK : TERM_CHANGE_WORK);
    if (term != NULL) {
        prefetch_line(term->list.postings.tail);
        prefetch_line(term->list.next);
        return term;
    }
    term = search_terms_add(terms, text, hash);
    index->update.added_bytes += mem_usable(term) + TERM_TABLE_BYTES;
    if (terms != &index->words || text.len < SEARCH_STEMMED_BYTES_MIN)
        return term;
    struct bytes stem_text = search_stemmer_stem(index->stemmer, text);
    if (!bytes_equal(stem_text, text)) {
        struct search_term *stem = open_term(index, &index->stems, stem_text, budget);
        term->stem = stem->number;
        search_terms_add_posting(&index->stems, stem, 0, term->number);
    }
    return term;
}

static void free_if_unused(struct search_index *index, struct search_terms *terms, struct search_term *term,
                           struct budget *budget) {
    if (term == NULL || term->list.postings.count > 0)
        return;
    if (term->stem != SEARCH_NO_STEM) {
        struct search_term *stem = search_terms_at(&index->stems, term->stem);
        search_terms_remove_posting(&index->stems, stem, 0, term->number);
        free_if_unused(index, &index->stems, stem, budget);
    }
    dcheck(term->document_count == 0);
    search_terms_remove(terms, term);
    budget_charge(budget, TERM_CHANGE_WORK);
}

static uint32_t saturating_add(uint32_t a, uint32_t b) {
    return a > UINT32_MAX - b ? UINT32_MAX : a + b;
}

/* Returns true if the pass has met the term before. */
static inline bool count_term(struct search_word_counter *counter, struct search_term *term,
                              uint32_t frequency) {
    bool is_first = term->visit != counter->visit;
    term->visit = counter->visit;
    term->document_count += is_first ? (uint32_t)counter->change : 0;
    term->frequency = saturating_add(is_first ? 0 : term->frequency, frequency);
    counter->counts.frequency_max = MAX_OF(counter->counts.frequency_max, term->frequency);
    return !is_first;
}

/* Counts the words in `rest`, which is a part of the slot of a TEXT field, and removes them from it. */
static bool count_slot(struct search_index *index, struct search_word_counter *counter,
                       const struct search_index_field *field, struct bytes *rest, struct budget *budget) {
    for (uint32_t number; search_record_take_term(rest, &number);) {
        struct search_term *word = search_terms_at(&index->words, number);
        counter->counts.length = saturating_add(counter->counts.length, field->frequency);
        bool is_repeated = count_term(counter, word, field->frequency);
        if (word->stem != SEARCH_NO_STEM && field->stem_frequency > 0)
            is_repeated |=
                count_term(counter, search_terms_at(&index->stems, word->stem), field->stem_frequency);
        counter->counts.repeats |= is_repeated * search_summary_bit(word);
        if (!budget_spend(budget, VISIT_WORK))
            return false;
    }
    return true;
}

struct search_word_counts search_index__count_words(struct search_index *index, const struct bytes *slots) {
    struct search_word_counter counter = {.visit = ++index->visit};
    for (unsigned i = 0; i < index->schema->field_count; i++) {
        struct bytes slot = slots[i];
        if (index->fields[i].terms == &index->words)
            (void)count_slot(index, &counter, &index->fields[i], &slot, BUDGET_UNLIMITED);
    }
    return counter.counts;
}

/* ---- the position of a paused update ---- */

/* Returns the part of `whole` that the current pass has yet to read. The pass advances it through the pointer. */
static struct bytes *rest_of(struct search_update *update, struct bytes whole) {
    if (update->rest.ptr == NULL)
        update->rest = whole;
    return &update->rest;
}

static void next_pass(struct search_update *update) {
    update->pass++;
    update->rest = BYTES_NONE;
}

static void next_field(struct search_update *update) {
    update->field++;
    update->pass = 0;
    update->rest = BYTES_NONE;
}

/* ---- the draft ---- */

/* True if the draft so far is within search_index_limit_growth. Once false, it stays false for this draft. */
static bool draft_fits(struct search_index *index) {
    struct search_update *update = &index->update;
    size_t record_bytes = index->draft.len + index->slot.len,
           old_bytes = update->old ? mem_usable(update->old) : 0;
    size_t growth = record_bytes > old_bytes ? record_bytes - old_bytes : 0;
    size_t repeated = MIN_OF(update->repeated_bytes, growth);
    size_t posting_bytes = repeated + (growth - repeated) * POSTING_BYTES_PER_BYTE;
    update->is_too_large =
        update->is_too_large || !search_reader_check_growth(&index->reader, index->reader.values.len,
                                                            update->added_bytes + posting_bytes);
    return !update->is_too_large;
}

static void put_term(struct search_index *index, const struct search_term *term) {
    search_varint_put(&index->slot, term->number + 1);
}

static void begin_text(struct search_index *index, struct bytes text, struct budget *budget) {
    if (index->slot.len > 0)
        search_varint_put(&index->slot, 0);
    if (text.len == 0 && (index->schema->fields[index->update.field].flags & SEARCH_INDEXEMPTY))
        put_term(index, open_term(index, &index->words, text, budget));
}

static void put_word(struct search_index *index, struct search_term *word) {
    size_t len_before = index->slot.len;
    put_term(index, word);
    if (word->visit == index->visit)
        index->update.repeated_bytes += index->slot.len - len_before;
    word->visit = index->visit;
}

/* Moves the next word from *text to the current slot, unless it is a stop word. If no word is left, sets *text to a
 * NULL pointer. */
static void put_next_word(struct search_index *index, struct bytes *text, struct budget *budget) {
    struct bytes word = search_text_next_word(text, &index->word);
    if (word.len == 0)
        *text = BYTES_NONE;
    else if (!search_stop_words_has(index->schema->stop_words, word))
        put_word(index, open_term(index, &index->words, word, budget));
}

static void put_tag(struct search_index *index, struct bytes text, struct budget *budget) {
    unsigned nth = index->update.field, flags = index->schema->fields[nth].flags;
    if (text.len == 0 && !(flags & SEARCH_INDEXEMPTY))
        return;
    if (!(flags & SEARCH_CASESENSITIVE))
        text = search_text_fold(text, &index->word);
    struct search_term *tag = open_term(index, index->fields[nth].terms, text, budget);
    if (tag->visit != index->visit)
        put_term(index, tag);
    tag->visit = index->visit;
}

static struct bytes trim(const char *from, const char *to) {
    while (from < to && isspace((uint8_t)*from))
        from++;
    while (from < to && isspace((uint8_t)to[-1]))
        to--;
    return bytes_of(from, (size_t)(to - from));
}

/* Moves the next tag from *text to the current slot. After the last tag, sets *text to a NULL pointer. */
static void put_next_tag(struct search_index *index, struct bytes *text, struct budget *budget) {
    char separator = index->schema->fields[index->update.field].separator;
    const char *end = text->ptr + text->len,
               *next = separator ? memchr(text->ptr, separator, text->len) : NULL;
    put_tag(index, separator ? trim(text->ptr, next ? next : end) : *text, budget);
    *text = next ? bytes_of(next + 1, (size_t)(end - next - 1)) : BYTES_NONE;
}

static bool put_terms(struct search_index *index, struct bytes *values, struct budget *budget) {
    struct bytes *text = &index->update.text;
    bool is_text = index->schema->fields[index->update.field].kind == SEARCH_TEXT;
    while ((text->ptr != NULL || values->len > 0) && draft_fits(index)) {
        if (text->ptr == NULL) {
            *text = search_varint_take_text(values);
            if (is_text)
                begin_text(index, *text, budget);
        }
        size_t len_before = text->len;
        (is_text ? put_next_word : put_next_tag)(index, text, budget);
        if (!budget_spend(budget, (int64_t)(1 + len_before - text->len) * SPLIT_BYTE_WORK))
            return false;
    }
    return true;
}

static bool put_numbers(struct search_index *index, struct bytes *values, struct budget *budget) {
    for (uint64_t value; values->len > 0;) {
        memcpy(&value, values->ptr, sizeof value);
        *values = bytes_of(values->ptr + sizeof value, values->len - sizeof value);
        search_varint_put(&index->slot, __builtin_bswap64(value));
        if (!budget_spend(budget, VISIT_WORK))
            return false;
    }
    return true;
}

/* The hash of a field's values, in *scratch. It is absent (a NULL pointer) if the values are short. */
static struct bytes digest_of(const struct search_index *index, unsigned nth, uint64_t *scratch) {
    struct bytes values = search_reader_values(&index->reader, nth);
    if (values.len < DIGESTED_BYTES_MIN)
        return BYTES_NONE;
    *scratch = keyhash_hash(values, index->seed);
    return bytes_of(scratch, sizeof *scratch);
}

static bool has_same_digest(const struct search_index *index, unsigned nth) {
    struct bytes digest = index->old_slots[index->fields[nth].digest_slot];
    return digest.len > 0 && bytes_equal(digest, digest_of(index, nth, &(uint64_t){0}));
}

static void put_slot(struct search_index *index, struct bytes slot) {
    search_varint_put(&index->draft, slot.ptr ? slot.len + 1 : 0);
    if (slot.ptr != NULL)
        buf_put_bytes(&index->draft, slot);
}

/* Appends the slot of the current field to the draft. */
static bool draft_field(struct search_index *index, struct budget *budget) {
    struct search_update *update = &index->update;
    unsigned nth = update->field;
    const struct search_field *field = &index->schema->fields[nth];
    bool has_numbers = field->kind == SEARCH_NUMERIC || field->kind == SEARCH_GEO;
    bool has_terms = !has_numbers && field->kind != SEARCH_VECTOR && !(field->flags & SEARCH_NOINDEX);
    if (update->pass == 0) {
        index->slot.len = 0;
        bool is_present = index->reader.inputs[nth].is_present && draft_fits(index);
        if (is_present && index->fields[nth].vectors != NULL)
            update->added_bytes += search_vectors_added_bytes(index->fields[nth].vectors,
                                                              update->old ? update->old->number : UINT32_MAX,
                                                              search_reader_values(&index->reader, nth));
        if (!is_present || (has_terms && has_same_digest(index, nth))) {
            put_slot(index, is_present ? index->old_slots[nth] : BYTES_NONE);
            return true;
        }
        index->visit++;
        next_pass(update);
    }
    struct bytes *values = rest_of(update, search_reader_values(&index->reader, nth));
    if ((has_numbers && !put_numbers(index, values, budget)) ||
        (has_terms && !put_terms(index, values, budget)))
        return false;
    put_slot(index, index->slot.len ? buf_bytes(&index->slot) : BYTES_LIT(""));
    index->slot.len = 0;
    return true;
}

/* Appends the remaining slots to a draft that has those of all fields, and gives the record. Its terms exist, but
 * may still lack postings. */
static struct search_record *finish_draft(struct search_index *index) {
    for (unsigned i = 0; i < index->schema->field_count; i++) {
        struct bytes first = index->reader.inputs[i].first;
        bool is_folded = first.len > 0 && !(index->schema->fields[i].flags & SEARCH_UNF);
        if (index->fields[i].sort_slot != 0)
            put_slot(index, is_folded ? search_text_fold_fully(first, &index->word) : first);
        if (index->fields[i].digest_slot != 0)
            put_slot(index, digest_of(index, i, &(uint64_t){0}));
    }
    index->slot.len = 0;
    if (index->reader.due_ms != INT64_MAX)
        search_varint_put(&index->slot, __builtin_bswap64((uint64_t)index->reader.due_ms));
    put_slot(index, buf_bytes(&index->slot));
    size_t size = offsetof(struct search_record, data) + index->draft.len;
    struct search_record *record =
        search_memory_count(&index->document_bytes, mem_alloc_tight(MAX_OF(size, sizeof *record)));
    *record = (struct search_record){.node.hash = index->update.hash, .score = index->reader.score};
    memcpy(record->data, index->draft.ptr, index->draft.len);
    return record;
}

static void split_record(const struct search_index *index, const struct search_record *record,
                         struct bytes *slots_out) {
    if (record != NULL)
        search_record_split(record, index->due_slot + 1, slots_out);
    else
        memset(slots_out, 0, (index->due_slot + 1) * sizeof *slots_out);
}

/* Drafts the slots of all fields. If the draft becomes too large, its remaining slots are absent. */
static bool draft_fields(struct search_index *index, struct budget *budget) {
    struct search_update *update = &index->update;
    for (; update->has_document && update->field < index->schema->field_count; next_field(update))
        if (!draft_field(index, budget))
            return false;
    return true;
}

/* Turns the draft into a record. A new document gets its number here, before its vectors are stored, because a
 * vector search may ask for the key of any document that has a vector. */
static bool make_record(struct search_index *index, [[maybe_unused]] struct budget *budget) {
    struct search_update *update = &index->update;
    if (update->has_document)
        update->record = finish_draft(index);
    update->number =
        update->old ? update->old->number : search_table_add(&index->documents, &update->record->node);
    if (update->record != NULL)
        update->record->number = update->number;
    split_record(index, update->record, index->new_slots);
    return true;
}

/* ---- postings ---- */

/* The first of three passes that change the postings of a field's terms. They communicate through search_term.visit.
 * The value index->visit - 1 marks a term that has been met only in the old slot, and index->visit one that needs no
 * further change. */
static bool mark_old_terms(struct search_index *index, unsigned nth, struct budget *budget) {
    struct bytes *rest = rest_of(&index->update, index->old_slots[nth]);
    for (uint32_t number; search_record_take_term(rest, &number);) {
        search_terms_at(index->fields[nth].terms, number)->visit = index->visit - 1;
        if (!budget_spend(budget, VISIT_WORK))
            return false;
    }
    return true;
}

static bool add_new_postings(struct search_index *index, unsigned nth, struct budget *budget) {
    struct search_terms *terms = index->fields[nth].terms;
    uint32_t document = index->update.number;
    struct bytes *rest = rest_of(&index->update, index->new_slots[nth]);
    for (uint32_t number; search_record_take_term(rest, &number);) {
        struct search_term *term = search_terms_at(terms, number);
        if (term->visit < index->visit - 1) {
            search_terms_add_posting(terms, term, nth, document);
            term->document_count += terms != &index->words;
            index->posting_count++;
            budget_charge(budget, document + 1 == index->documents.end ? APPEND_WORK : POSTING_WORK);
        }
        term->visit = index->visit;
        if (!budget_spend(budget, VISIT_WORK))
            return false;
    }
    return true;
}

static bool remove_old_postings(struct search_index *index, unsigned nth, struct budget *budget) {
    struct search_terms *terms = index->fields[nth].terms;
    struct bytes *rest = rest_of(&index->update, index->old_slots[nth]);
    for (uint32_t number; search_record_take_term(rest, &number);) {
        struct search_term *term = search_terms_at(terms, number);
        if (term->visit == index->visit - 1) {
            search_terms_remove_posting(terms, term, nth, index->update.number);
            term->document_count -= terms != &index->words;
            index->posting_count--;
            budget_charge(budget, POSTING_WORK);
        }
        term->visit = index->visit;
        if (!budget_spend(budget, VISIT_WORK))
            return false;
    }
    return true;
}

static struct search_postings *values_of(struct search_index *index, unsigned slot) {
    return slot == index->due_slot ? &index->due : &index->fields[slot].values;
}

static bool remove_old_values(struct search_index *index, unsigned slot, struct budget *budget) {
    for (struct bytes *rest = rest_of(&index->update, index->old_slots[slot]); rest->len > 0;) {
        struct search_posting posting = {search_record_take_value(rest), index->update.number};
        index->posting_count -=
            search_postings_remove(values_of(index, slot), posting, &index->posting_bytes);
        if (!budget_spend(budget, POSTING_WORK))
            return false;
    }
    return true;
}

static bool add_new_values(struct search_index *index, unsigned slot, struct budget *budget) {
    for (struct bytes *rest = rest_of(&index->update, index->new_slots[slot]); rest->len > 0;) {
        struct search_posting posting = {search_record_take_value(rest), index->update.number};
        index->posting_count += search_postings_add(values_of(index, slot), posting, &index->posting_bytes);
        if (!budget_spend(budget, POSTING_WORK))
            return false;
    }
    return true;
}

/* The passes for a changed slot with terms, and for one with numbers. Each list ends with NULL. */
typedef bool slot_pass(struct search_index *index, unsigned slot, struct budget *budget);
static slot_pass *const TERM_PASSES[] = {mark_old_terms, add_new_postings, remove_old_postings, NULL};
static slot_pass *const VALUE_PASSES[] = {remove_old_values, add_new_values, NULL};

/* Runs the remaining passes over a slot. passes[0] has the number 1, because 0 stands for the caller's preparation. */
static bool run_passes(struct search_index *index, slot_pass *const *passes, unsigned slot,
                       struct budget *budget) {
    struct search_update *update = &index->update;
    if (update->pass == 0)
        next_pass(update);
    for (; passes[update->pass - 1] != NULL; next_pass(update))
        if (!passes[update->pass - 1](index, slot, budget))
            return false;
    return true;
}

static bool has_changed(const struct search_index *index, unsigned slot) {
    return !bytes_equal(index->old_slots[slot], index->new_slots[slot]);
}

/* Updates a field's vectors and its set `missing`. Returns true if its terms or values have changed too, and so need
 * the passes. */
static bool begin_field(struct search_index *index, unsigned nth, struct budget *budget) {
    struct search_update *update = &index->update;
    struct search_index_field *field = &index->fields[nth];
    unsigned flags = index->schema->fields[nth].flags;
    bool was_missing = update->old != NULL && index->old_slots[nth].ptr == NULL;
    bool is_missing = update->record != NULL && index->new_slots[nth].ptr == NULL;
    if ((flags & SEARCH_INDEXMISSING) && was_missing != is_missing) {
        struct search_posting posting = {0, update->number};
        (is_missing ? search_postings_add : search_postings_remove)(&field->missing, posting,
                                                                    &index->posting_bytes);
    }
    if (field->sort_slot != 0)
        index->sort_bytes += index->new_slots[field->sort_slot].len - index->old_slots[field->sort_slot].len;
    if (flags & SEARCH_NOINDEX)
        return false;
    if (field->vectors != NULL) {
        struct bytes blobs = update->record ? search_reader_values(&index->reader, nth) : BYTES_NONE;
        budget_charge(budget, search_vectors_put(field->vectors, update->number, blobs));
    }
    if (!has_changed(index, nth))
        return false;
    update->have_words_changed |= field->terms == &index->words;
    index->visit += 2;
    return true;
}

static bool change_fields(struct search_index *index, struct budget *budget) {
    struct search_update *update = &index->update;
    for (; update->field < index->schema->field_count; next_field(update)) {
        unsigned nth = update->field;
        if ((update->pass != 0 || begin_field(index, nth, budget)) &&
            !run_passes(index, index->fields[nth].terms ? TERM_PASSES : VALUE_PASSES, nth, budget))
            return false;
    }
    return true;
}

static bool change_due_time(struct search_index *index, struct budget *budget) {
    return !has_changed(index, index->due_slot) || run_passes(index, VALUE_PASSES, index->due_slot, budget);
}

/* Adds `change` to the document count of each distinct word and stem in the slots. */
static bool count_words(struct search_index *index, const struct bytes *slots, int change,
                        struct budget *budget) {
    struct search_update *update = &index->update;
    if (update->counter.change != change)
        update->counter = (struct search_word_counter){.visit = ++index->visit, .change = change};
    for (; update->field < index->schema->field_count; next_field(update)) {
        const struct search_index_field *field = &index->fields[update->field];
        if (field->terms == &index->words &&
            !count_slot(index, &update->counter, field, rest_of(update, slots[update->field]), budget))
            return false;
    }
    return true;
}

static bool uncount_old_words(struct search_index *index, struct budget *budget) {
    return !index->update.have_words_changed || count_words(index, index->old_slots, -1, budget);
}

static bool count_new_words(struct search_index *index, struct budget *budget) {
    struct search_update *update = &index->update;
    if (update->have_words_changed && !count_words(index, index->new_slots, 1, budget))
        return false;
    uint32_t old_length = update->old ? update->old->length : 0;
    uint32_t length = update->have_words_changed ? update->counter.counts.length : old_length;
    index->length = index->length - old_length + length;
    if (update->record != NULL)
        update->record->length = length;
    return true;
}

/* Frees each term in `slots` that has no postings. Looks only at the fields that have changed. */
static bool free_unused_terms(struct search_index *index, const struct bytes *slots, struct budget *budget) {
    struct search_update *update = &index->update;
    for (; update->field < index->schema->field_count; next_field(update)) {
        struct search_terms *terms = index->fields[update->field].terms;
        if (terms == NULL || (update->rest.ptr == NULL && !has_changed(index, update->field)))
            continue;
        struct bytes *rest = rest_of(update, slots[update->field]);
        for (uint32_t number; search_record_take_term(rest, &number);) {
            free_if_unused(index, terms, search_terms_at(terms, number), budget);
            if (!budget_spend(budget, VISIT_WORK))
                return false;
        }
    }
    return true;
}

static bool free_old_terms(struct search_index *index, struct budget *budget) {
    return index->update.old == NULL || free_unused_terms(index, index->old_slots, budget);
}

/* ---- documents ---- */

static void note_failure(struct search_index *index, struct bytes key) {
    /* The key's other indexes may use what this one has not kept. */
    if (index->reader.growth.used_bytes != NULL)
        *index->reader.growth.used_bytes -= index->reader.charged_bytes;
    index->reader.charged_bytes = 0;
    index->failures++;
    index->error_key.len = 0;
    buf_put(&index->error_key, key.ptr, MIN_OF(key.len, ERROR_KEY_BYTES_MAX));
}

/* Turns the update into a removal if its draft is too large. */
static bool discard_large_draft(struct search_index *index, struct budget *budget) {
    if (!index->update.has_document || draft_fits(index))
        return true;
    struct bytes rest = buf_bytes(&index->draft), key = search_varint_take_text(&rest);
    const uint8_t *at = (const uint8_t *)rest.ptr;
    for (unsigned i = 0; i < index->schema->field_count; i++)
        index->new_slots[i] = search_record_next_slot(&at);
    if (!free_unused_terms(index, index->new_slots, budget))
        return false;
    note_failure(index, key);
    search_excluded_add(&index->excluded, key, index->update.hash, index->reader.field_due_ms);
    index->update.has_document = false;
    return true;
}

static void tell_watches(struct search_index *index, uint32_t number, bool is_added) {
    LINK_FOR_EACH (struct search_watch, watch, &index->watches, link) {
        if (number >= watch->end)
            continue;
        search_bitmap_put(&watch->changed, number);
        if (is_added)
            search_bitmap_put(&watch->added, number);
    }
}

static bool replace_record(struct search_index *index, [[maybe_unused]] struct budget *budget) {
    const struct search_update *update = &index->update;
    search_summary_update(index);
    index->additions += update->old == NULL;
    if (update->record == NULL)
        search_table_remove(&index->documents, update->number);
    else if (update->old != NULL)
        search_table_replace(&index->documents, update->number, &update->record->node);
    tell_watches(index, update->number, update->old == NULL);
    search_memory_free(&index->document_bytes, update->old);
    return true;
}

static bool (*const STAGES[])(struct search_index *index, struct budget *budget) = {
    draft_fields,      discard_large_draft, make_record,    change_fields,  change_due_time,
    uncount_old_words, count_new_words,     free_old_terms, replace_record,
};

static void end_update(struct search_index *index) {
    struct buf *scratch[] = {&index->reader.values, &index->draft, &index->slot, &index->word};
    for (size_t i = 0; i < COUNT_OF(scratch); i++)
        buf_clear(scratch[i], SCRATCH_BYTES_MAX);
    arena_clear(&index->reader.arena);
    index->reader.growth = (struct search_growth_limit){0};
    index->reader.charged_bytes = 0;
    index->update.is_running = false;
}

bool search_index_continue_update(struct search_index *index, struct budget *budget) {
    struct search_update *update = &index->update;
    dcheck(update->is_running);
    for (; update->stage < COUNT_OF(STAGES) && (update->has_document || update->old != NULL);
         update->stage++) {
        if (!STAGES[update->stage](index, budget))
            return false;
        next_field(update);
        update->field = 0;
    }
    end_update(index);
    return true;
}

void search_index_limit_growth(struct search_index *index, struct search_growth_limit limit) {
    dcheck(!index->update.is_running);
    index->reader.growth = limit;
}

bool search_index_is_updating(const struct search_index *index) {
    return index->update.is_running;
}

void search_index__abandon_update(struct search_index *index) {
    /* The record of a new document is in the table already, and is freed with the table. */
    if (index->update.is_running && index->update.old != NULL)
        search_memory_free(&index->document_bytes, index->update.record);
    index->update.is_running = false;
}

static enum search_reading read_document(struct search_reader *reader, struct bytes key,
                                         struct search_document document) {
    reader->field_due_ms = INT64_MAX;
    if (document.entry == NULL || entry_is_expired(document.entry, document.now_ms) ||
        entry_type(document.entry) != (reader->schema->is_json ? VALUE_JSON : VALUE_HASH))
        return SEARCH_READ_FILTERED;
    if (document.is_unreadable) {
        reader->error.len = 0;
        BUF_PUT_LIT(&reader->error, "The value cannot be read from the flash file");
        return SEARCH_READ_FAILED;
    }
    return search_reader_read(reader, key, document);
}

bool search_index_update(struct search_index *index, struct bytes key, uint64_t hash,
                         struct search_document document, struct budget *budget) {
    must(!index->update.is_running);
    struct search_record *old = search_index__find(index, key, hash);
    index->reader.work = UPDATE_WORK;
    enum search_reading reading = read_document(&index->reader, key, document);
    budget_charge(budget, index->reader.work);
    if (reading == SEARCH_READ_FAILED)
        note_failure(index, key);
    search_excluded_remove(&index->excluded, key, hash);
    if (reading != SEARCH_READ)
        search_excluded_add(&index->excluded, key, hash, index->reader.field_due_ms);
    if (old == NULL && reading != SEARCH_READ) {
        end_update(index);
        return true;
    }
    index->update = (struct search_update){
        .is_running = true, .has_document = reading == SEARCH_READ, .hash = hash, .old = old};
    split_record(index, old, index->old_slots);
    search_varint_put(&index->draft, key.len);
    buf_put_bytes(&index->draft, key);
    return search_index_continue_update(index, budget);
}

bool search_index_has_key(const struct search_index *index, struct bytes key, uint64_t hash) {
    return search_index__find(index, key, hash) != NULL;
}

/* This function uses a reader of its own, because a paused update may be using index->reader. */
bool search_index_accepts(const struct search_index *index, struct bytes key,
                          struct search_document document) {
    if (document.entry == NULL)
        return false;
    struct search_reader reader = {.schema = index->schema};
    reader.inputs = arena_alloc(&reader.arena, index->schema->field_count * sizeof *reader.inputs);
    bool is_accepted = read_document(&reader, key, document) == SEARCH_READ;
    buf_deinit(&reader.values);
    buf_deinit(&reader.error);
    arena_deinit(&reader.arena);
    return is_accepted;
}
