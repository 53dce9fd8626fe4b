/* search_index_update.c: brings one document up to date.
 *
 * An update drafts the new record, compares it with the old one slot by slot, and changes only the postings that
 * differ. An addition and a removal are the same with no old or no new slots. A long text is split into words only if
 * its seeded 64-bit hash has changed. Unused terms are freed last, because a word may move between fields. */
#include "core/search/index/search_index_internal.h"
#include "core/search/index/search_memory.h"

#include <ctype.h>

enum {
    STEMMED_BYTES_MIN = 4,
    DIGESTED_BYTES_MIN = 64,
    SCRATCH_BYTES_MAX = 8192,
    ERROR_KEY_BYTES_MAX = 1024,
    UPDATE_WORK = 1000,
    LOOKUP_WORK = 250,
    APPEND_WORK = 200,
    POSTING_WORK = 1100,
    TERM_WORK = 2500,
};

/* ---- terms ---- */

static struct search_term *open_term(struct search_index *index, struct search_terms *terms,
                                     struct bytes text) {
    uint64_t hash = search_terms_hash(terms, text);
    struct search_term *term = search_terms_find(terms, text, hash);
    index->reader.work += term ? LOOKUP_WORK : TERM_WORK;
    if (term != NULL) {
        prefetch_line(term->list.postings.tail);
        prefetch_line(term->list.next);
        return term;
    }
    term = search_terms_add(terms, text, hash);
    if (terms != &index->words || text.len < STEMMED_BYTES_MIN)
        return term;
    struct bytes stem_text = search_stemmer_stem(index->stemmer, text);
    if (!bytes_equal(stem_text, text)) {
        struct search_term *stem = open_term(index, &index->stems, stem_text);
        term->stem = stem->number;
        search_terms_link(&index->stems, stem, 0, term->number);
    }
    return term;
}

static void free_if_unused(struct search_index *index, struct search_terms *terms, struct search_term *term) {
    if (term == NULL || term->list.postings.count > 0)
        return;
    if (term->stem != SEARCH_NO_STEM) {
        struct search_term *stem = search_terms_at(&index->stems, term->stem);
        search_terms_unlink(&index->stems, stem, 0, term->number);
        free_if_unused(index, &index->stems, stem);
    }
    dcheck(term->document_count == 0);
    search_terms_remove(terms, term);
    index->reader.work += TERM_WORK;
}

static uint32_t saturating_add(uint32_t a, uint32_t b) {
    return a > UINT32_MAX - b ? UINT32_MAX : a + b;
}

struct word_counter {
    uint64_t visit;
    int change;
    struct search_word_counts counts;
};

static inline void count_term(struct word_counter *counter, struct search_term *term, uint32_t frequency) {
    bool is_first = term->visit != counter->visit;
    term->visit = counter->visit;
    term->document_count += is_first ? (uint32_t)counter->change : 0;
    term->frequency = saturating_add(is_first ? 0 : term->frequency, frequency);
    if (term->frequency > counter->counts.frequency_max)
        counter->counts.frequency_max = term->frequency;
}

struct search_word_counts search_index__count_words(struct search_index *index, const struct bytes *slots,
                                                    int change) {
    struct word_counter counter = {.visit = ++index->visit, .change = change};
    for (unsigned i = 0; i < index->schema->field_count; i++) {
        const struct search_index_field *field = &index->fields[i];
        struct bytes slot = field->terms == &index->words ? slots[i] : BYTES_NONE;
        for (uint32_t number; search_record_take_term(&slot, &number);) {
            struct search_term *word = search_terms_at(&index->words, number);
            counter.counts.length = saturating_add(counter.counts.length, field->frequency);
            count_term(&counter, word, field->frequency);
            if (word->stem != SEARCH_NO_STEM && field->stem_frequency > 0)
                count_term(&counter, search_terms_at(&index->stems, word->stem), field->stem_frequency);
        }
    }
    return counter.counts;
}

/* ---- the draft ---- */

static void put_words(struct search_index *index, unsigned nth, struct bytes text) {
    if (index->slot.len > 0)
        search_varint_put(&index->slot, 0);
    if (text.len == 0 && (index->schema->fields[nth].flags & SEARCH_INDEXEMPTY))
        search_varint_put(&index->slot, open_term(index, &index->words, text)->number + 1);
    for (struct bytes word; (word = search_text_next_word(&text, &index->word)).len > 0;)
        if (!search_stop_words_has(index->schema->stop_words, word))
            search_varint_put(&index->slot, open_term(index, &index->words, word)->number + 1);
}

static void put_tag(struct search_index *index, unsigned nth, struct bytes text) {
    unsigned flags = index->schema->fields[nth].flags;
    if (text.len == 0 && !(flags & SEARCH_INDEXEMPTY))
        return;
    if (!(flags & SEARCH_CASESENSITIVE))
        text = search_text_fold(text, &index->word);
    struct search_term *tag = open_term(index, index->fields[nth].terms, text);
    if (tag->visit != index->visit)
        search_varint_put(&index->slot, tag->number + 1);
    tag->visit = index->visit;
}

static struct bytes trim(const char *from, const char *to) {
    while (from < to && isspace((uint8_t)*from))
        from++;
    while (from < to && isspace((uint8_t)to[-1]))
        to--;
    return bytes_of(from, (size_t)(to - from));
}

static void put_tags(struct search_index *index, unsigned nth, struct bytes text) {
    char separator = index->schema->fields[nth].separator;
    if (separator == 0) {
        put_tag(index, nth, text);
        return;
    }
    const char *at = text.ptr;
    const char *end = at + text.len;
    for (const char *next; (next = memchr(at, separator, (size_t)(end - at))) != NULL; at = next + 1)
        put_tag(index, nth, trim(at, next));
    put_tag(index, nth, trim(at, end));
}

/* Absent for a short value. */
static struct bytes digest_of(const struct search_index *index, unsigned nth, uint64_t *scratch) {
    struct bytes values = search_reader_values(&index->reader, nth);
    if (values.len < DIGESTED_BYTES_MIN)
        return BYTES_NONE;
    *scratch = keyhash_hash(values, index->seed);
    return bytes_of(scratch, sizeof *scratch);
}

static struct bytes draft_field(struct search_index *index, unsigned nth) {
    const struct search_field *field = &index->schema->fields[nth];
    struct bytes values = search_reader_values(&index->reader, nth);
    uint64_t value;
    if (!index->reader.inputs[nth].is_present)
        return BYTES_NONE;
    index->slot.len = 0;
    if (field->kind == SEARCH_NUMERIC || field->kind == SEARCH_GEO) {
        for (size_t at = 0; at < values.len; at += sizeof value) {
            memcpy(&value, values.ptr + at, sizeof value);
            search_varint_put(&index->slot, __builtin_bswap64(value));
        }
    } else if (field->kind != SEARCH_VECTOR && !(field->flags & SEARCH_NOINDEX)) {
        struct bytes digest = index->old_slots[index->fields[nth].digest_slot];
        if (digest.len > 0 && bytes_equal(digest, digest_of(index, nth, &value)))
            return index->old_slots[nth];
        index->visit++;
        index->reader.work += 4 * (int64_t)values.len;
        while (values.len > 0)
            (field->kind == SEARCH_TEXT ? put_words : put_tags)(index, nth, search_varint_take_text(&values));
    }
    return index->slot.len ? buf_bytes(&index->slot) : BYTES_LIT("");
}

static void put_slot(struct search_index *index, struct bytes slot) {
    search_varint_put(&index->draft, slot.ptr ? slot.len + 1 : 0);
    if (slot.ptr != NULL)
        buf_put_bytes(&index->draft, slot);
}

/* Gives the record of what has been read. Its terms exist, but may lack postings. */
static struct search_record *draft_record(struct search_index *index, struct bytes key, uint64_t hash) {
    search_varint_put(&index->draft, key.len);
    buf_put_bytes(&index->draft, key);
    for (unsigned i = 0; i < index->schema->field_count; i++)
        put_slot(index, draft_field(index, i));
    for (unsigned i = 0; i < index->schema->field_count; i++) {
        struct bytes first = index->reader.inputs[i].first;
        bool is_folded = first.len > 0 && !(index->schema->fields[i].flags & SEARCH_UNF);
        if (index->fields[i].sort_slot != 0)
            put_slot(index, is_folded ? search_text_fold(first, &index->word) : first);
        if (index->fields[i].digest_slot != 0)
            put_slot(index, digest_of(index, i, &(uint64_t){0}));
    }
    index->slot.len = 0;
    if (index->reader.due_ms != INT64_MAX)
        search_varint_put(&index->slot, __builtin_bswap64((uint64_t)index->reader.due_ms));
    put_slot(index, buf_bytes(&index->slot));
    size_t size = offsetof(struct search_record, data) + index->draft.len;
    struct search_record *record = search_memory_count(
        &index->document_bytes, mem_alloc_tight(size > sizeof *record ? size : sizeof *record));
    *record = (struct search_record){.node.hash = hash, .score = index->reader.score};
    memcpy(record->data, index->draft.ptr, index->draft.len);
    return record;
}

/* ---- postings ---- */

static void change_terms(struct search_index *index, unsigned nth, uint32_t document) {
    struct search_terms *terms = index->fields[nth].terms;
    bool is_tag = terms != &index->words;
    uint64_t only_old = ++index->visit;
    uint64_t done = ++index->visit;
    uint32_t number;
    for (struct bytes slot = index->old_slots[nth]; search_record_take_term(&slot, &number);)
        search_terms_at(terms, number)->visit = only_old;
    for (struct bytes slot = index->new_slots[nth]; search_record_take_term(&slot, &number);) {
        struct search_term *term = search_terms_at(terms, number);
        if (term->visit < only_old) {
            search_terms_link(terms, term, nth, document);
            term->document_count += is_tag;
            index->posting_count++;
            index->reader.work += document + 1 == index->documents.end ? APPEND_WORK : POSTING_WORK;
        }
        term->visit = done;
    }
    for (struct bytes slot = index->old_slots[nth]; search_record_take_term(&slot, &number);) {
        struct search_term *term = search_terms_at(terms, number);
        if (term->visit == only_old) {
            search_terms_unlink(terms, term, nth, document);
            term->document_count -= is_tag;
            index->posting_count--;
            index->reader.work += POSTING_WORK;
        }
        term->visit = done;
    }
}

static void change_values(struct search_index *index, struct search_postings *set, unsigned nth,
                          uint32_t document) {
    for (struct bytes slot = index->old_slots[nth]; slot.len > 0; index->reader.work += POSTING_WORK) {
        struct search_posting posting = {search_record_take_value(&slot), document};
        index->posting_count -= search_postings_remove(set, posting, &index->posting_bytes);
    }
    for (struct bytes slot = index->new_slots[nth]; slot.len > 0; index->reader.work += POSTING_WORK) {
        struct search_posting posting = {search_record_take_value(&slot), document};
        index->posting_count += search_postings_add(set, posting, &index->posting_bytes);
    }
}

static bool has_changed(const struct search_index *index, unsigned slot) {
    return !bytes_equal(index->old_slots[slot], index->new_slots[slot]);
}

/* Either record may be NULL. Returns true if words have changed. */
static bool change_field(struct search_index *index, unsigned nth, const struct search_record *old,
                         const struct search_record *record) {
    struct search_index_field *field = &index->fields[nth];
    unsigned flags = index->schema->fields[nth].flags;
    const struct search_record *either = record ? record : old;
    bool was_missing = old != NULL && index->old_slots[nth].ptr == NULL;
    bool is_missing = record != NULL && index->new_slots[nth].ptr == NULL;
    if ((flags & SEARCH_INDEXMISSING) && was_missing != is_missing) {
        struct search_posting posting = {0, either->number};
        (is_missing ? search_postings_add : search_postings_remove)(&field->missing, posting,
                                                                    &index->posting_bytes);
    }
    if (field->sort_slot != 0)
        index->sort_bytes += index->new_slots[field->sort_slot].len - index->old_slots[field->sort_slot].len;
    if (flags & SEARCH_NOINDEX)
        return false;
    if (field->vectors != NULL) {
        struct bytes blobs = record ? search_reader_values(&index->reader, nth) : BYTES_NONE;
        index->reader.work += search_vectors_put(field->vectors, either->number, blobs);
    }
    if (!has_changed(index, nth))
        return false;
    if (field->terms != NULL)
        change_terms(index, nth, either->number);
    else
        change_values(index, &field->values, nth, either->number);
    return field->terms == &index->words;
}

static void change_postings(struct search_index *index, const struct search_record *old,
                            struct search_record *record) {
    bool have_words_changed = false;
    for (unsigned i = 0; i < index->schema->field_count; i++)
        have_words_changed |= change_field(index, i, old, record);
    if (has_changed(index, index->due_slot))
        change_values(index, &index->due, index->due_slot, (record ? record : old)->number);
    uint32_t length = old ? old->length : 0;
    if (have_words_changed) {
        index->length -= search_index__count_words(index, index->old_slots, -1).length;
        length = search_index__count_words(index, index->new_slots, 1).length;
        index->length += length;
        index->reader.work += 10 * (int64_t)index->draft.len;
    }
    if (record != NULL)
        record->length = length;
    for (unsigned i = 0; old != NULL && i < index->schema->field_count; i++) {
        struct search_terms *terms = index->fields[i].terms;
        struct bytes slot = terms != NULL && has_changed(index, i) ? index->old_slots[i] : BYTES_NONE;
        for (uint32_t number; search_record_take_term(&slot, &number);)
            free_if_unused(index, terms, search_terms_at(terms, number));
    }
}

/* ---- documents ---- */

static void tell_watches(struct search_index *index, uint32_t number, bool is_added) {
    for (struct link *at = index->watches.next; at != &index->watches; at = at->next) {
        struct search_watch *watch = CONTAINER_OF(at, struct search_watch, link);
        if (number >= watch->end)
            continue;
        search_bitmap_put(&watch->changed, number);
        if (is_added)
            search_bitmap_put(&watch->added, number);
    }
}

static void split_record(const struct search_index *index, const struct search_record *record,
                         struct bytes *slots_out) {
    if (record != NULL)
        search_record_split(record, index->due_slot + 1, slots_out);
    else
        memset(slots_out, 0, (index->due_slot + 1) * sizeof *slots_out);
}

/* Takes both records, of which one may be NULL. A document has its key whenever it has a vector. */
static void replace_record(struct search_index *index, struct search_record *old,
                           struct search_record *record) {
    uint32_t number = old ? old->number : search_table_add(&index->documents, &record->node);
    if (record != NULL)
        record->number = number;
    split_record(index, record, index->new_slots);
    change_postings(index, old, record);
    if (record == NULL)
        search_table_remove(&index->documents, number);
    else if (old != NULL)
        search_table_replace(&index->documents, number, &record->node);
    tell_watches(index, number, old == NULL);
    search_memory_free(&index->document_bytes, old);
}

/* True if the document belongs in the index. */
static bool read_document(struct search_index *index, struct bytes key, struct search_document document) {
    if (document.entry == NULL || entry_is_expired(document.entry, document.now_ms) ||
        entry_type(document.entry) != (index->schema->is_json ? VALUE_JSON : VALUE_HASH))
        return false;
    enum search_reading reading = search_reader_read(&index->reader, key, document);
    if (reading == SEARCH_READ_FAILED) {
        index->failures++;
        index->error_key.len = 0;
        buf_put(&index->error_key, key.ptr, key.len < ERROR_KEY_BYTES_MAX ? key.len : ERROR_KEY_BYTES_MAX);
    }
    return reading == SEARCH_READ;
}

int64_t search_index_update(struct search_index *index, struct bytes key, uint64_t hash,
                            struct search_document document) {
    index->reader.work = UPDATE_WORK;
    struct search_record *old = search_index__find(index, key, hash);
    split_record(index, old, index->old_slots);
    struct search_record *record =
        read_document(index, key, document) ? draft_record(index, key, hash) : NULL;
    if (old != NULL || record != NULL)
        replace_record(index, old, record);
    struct buf *scratch[] = {&index->reader.values, &index->draft, &index->slot, &index->word};
    for (size_t i = 0; i < COUNT_OF(scratch); i++)
        buf_clear(scratch[i], SCRATCH_BYTES_MAX);
    arena_clear(&index->reader.arena);
    return index->reader.work;
}
