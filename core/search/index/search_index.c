/* search_index.c: creates, frees and inspects an index. search_index_update.c changes its documents.
 *
 * A query must find the documents that have a term without reading the others. A change must find the terms that a
 * document had, although the old value of its key is gone. So the index stores both directions. For example:
 *
 *     FT.CREATE teas SCHEMA title TEXT price NUMERIC
 *     HSET tea:a title "green tea" price 4
 *     HSET tea:b title "roasted tea" price 3
 *
 *     forward records (search_record.h)        words (search_terms.h)      postings (search_postings.h)
 *     document  key    title   price           0  green   -------------->  documents 0
 *     0         tea:a  0 1     4               1  tea     -------------->  documents 0, 1
 *     1         tea:b  2 1     3               2  roasted -------------->  documents 1
 *
 *                                              stem "roast" ------------>  words 2
 *                                              field price ------------->  (3, document 1), (4, document 0)
 *
 * The forward records are authoritative, and the dictionaries and postings are derived from them. Removing a
 * document removes exactly the postings that its record lists, so there are no tombstones and no garbage collection.
 * Postings hold no positions or frequencies; phrases and scores read those from the records.
 *
 * search_index_check asserts these invariants, which hold between updates:
 *
 *   I1  There is one posting for each distinct term or value in a slot of an indexed field, for each absent slot
 *       with INDEXMISSING, and for each expiry time. There is no other posting of a document.
 *   I2  The list of a stem has exactly the words whose field `stem` names it.
 *   I3  `length` is the sum of the lengths of all documents. Each byte counter is the sum of its allocations.
 *
 * Throughout core/search, a function that fails appends the text of an error reply, without the `-`, to its argument
 * `why`, and changes nothing else. Long work runs in steps, each of which charges a budget and always makes
 * progress.
 *
 * Each directory of core/search uses only those before it in this list: text, expr, schema, query, index, results,
 * catalog. From outside, index/ is used through search_index.h (with search_document.h) and search_match.h, query/
 * through search_query.h and search_explain.h, and results/ through search_part.h and search_rows.h. */
#include "core/base/min_max.h"
#include "core/search/index/search_index_internal.h"
#include "core/search/index/search_memory.h"
#include "core/search/index/search_summary.h"

enum { FREE_DOCUMENT_WORK = 150, FREQUENCY_MAX = 1 << 20, STEM_WEIGHT_DIVISOR = 5 };

/* Converts the WEIGHT of a field to what one occurrence of a word counts. As in RediSearch, that is a whole number. */
static uint32_t frequency_of_weight(double weight) {
    return (uint32_t)CLAMP(weight, 1, FREQUENCY_MAX);
}

static void init_field(struct search_index *index, unsigned nth) {
    const struct search_field *definition = &index->schema->fields[nth];
    struct search_index_field *field = &index->fields[nth];
    switch (definition->kind) {
    case SEARCH_TEXT:
        field->terms = &index->words;
        field->frequency = frequency_of_weight(definition->weight);
        if (!(definition->flags & SEARCH_NOSTEM))
            field->stem_frequency = frequency_of_weight(definition->weight / STEM_WEIGHT_DIVISOR);
        break;
    case SEARCH_TAG:
        field->terms = arena_alloc(&index->arena, sizeof *field->terms);
        search_terms_init(field->terms, keyhash_hash(bytes_of(&nth, sizeof nth), index->seed),
                          &index->posting_bytes);
        break;
    case SEARCH_VECTOR:
        field->vectors = search_vectors_new(&definition->vector, index->seed, &index->vector_bytes);
        return;
    case SEARCH_NUMERIC: return;
    case SEARCH_GEO: break;
    }
    if (definition->flags & SEARCH_SORTABLE)
        field->sort_slot = index->due_slot++;
    if (field->terms != NULL)
        field->digest_slot = index->due_slot++;
}

struct search_index *search_index_new(const struct search_schema *schema, uint64_t hash_seed) {
    struct search_index *index = mem_zalloc(sizeof *index + schema->field_count * sizeof *index->fields);
    index->schema = index->reader.schema = schema;
    index->seed = hash_seed;
    index->documents.bytes = &index->document_bytes;
    index->documents.extra_bytes = sizeof(struct search_summary);
    index->excluded.keys.bytes = &index->posting_bytes;
    index->stemmer = search_stemmer_new(schema->language);
    index->due_slot = schema->field_count;
    link_init_head(&index->watches);
    search_terms_init(&index->words, hash_seed, &index->posting_bytes);
    search_terms_init(&index->stems, keyhash_hash(BYTES_LIT("stems"), hash_seed), &index->posting_bytes);
    for (unsigned i = 0; i < schema->field_count; i++)
        init_field(index, i);
    index->reader.inputs = arena_alloc(&index->arena, schema->field_count * sizeof(struct search_input));
    index->old_slots = arena_alloc(&index->arena, (index->due_slot + 1) * sizeof(struct bytes));
    index->new_slots = arena_alloc(&index->arena, (index->due_slot + 1) * sizeof(struct bytes));
    return index;
}

static bool clear_field_step(struct search_index *index, struct search_index_field *field,
                             struct budget *budget) {
    if (field->vectors != NULL && !search_vectors_free_step(field->vectors, budget))
        return false;
    field->vectors = NULL;
    return (field->terms == NULL || search_terms_clear_step(field->terms, budget)) &&
           search_postings_clear_step(&field->values, &index->posting_bytes, budget) &&
           search_postings_clear_step(&field->missing, &index->posting_bytes, budget);
}

bool search_index_free_step(struct search_index *index, struct budget *budget) {
    must(link_is_empty(&index->watches));
    search_index__abandon_update(index);
    for (unsigned i = 0; i < index->schema->field_count; i++)
        if (!clear_field_step(index, &index->fields[i], budget))
            return false;
    if (!search_terms_clear_step(&index->stems, budget) ||
        !search_excluded_clear_step(&index->excluded, budget) ||
        !search_postings_clear_step(&index->due, &index->posting_bytes, budget))
        return false;
    while (index->documents.end > 0) {
        struct search_record *record = search_index__record(index, index->documents.end - 1);
        search_table_remove(&index->documents, index->documents.end - 1);
        search_memory_free(&index->document_bytes, record);
        if (!budget_spend(budget, FREE_DOCUMENT_WORK))
            return false;
    }
    search_memory_free(&index->document_bytes, index->slot_totals);
    dcheck(index->document_bytes + index->posting_bytes == 0); /* I3 */
    struct buf *bufs[] = {&index->error_key, &index->reader.error, &index->reader.values,
                          &index->draft,     &index->slot,         &index->word};
    for (size_t i = 0; i < COUNT_OF(bufs); i++)
        buf_deinit(bufs[i]);
    search_stemmer_free(index->stemmer);
    arena_deinit(&index->reader.arena);
    arena_deinit(&index->arena);
    mem_free(index);
    return true;
}

const struct search_schema *search_index_schema(const struct search_index *index) {
    return index->schema;
}

size_t search_index_unlinked_count(const struct search_index *index) {
    size_t count = 0;
    for (unsigned i = 0; i < index->schema->field_count; i++)
        if (index->fields[i].vectors != NULL)
            count += search_vectors_unlinked_count(index->fields[i].vectors);
    return count;
}

bool search_index_link_step(struct search_index *index, struct budget *budget) {
    dcheck(!index->update.is_running);
    for (unsigned i = 0; i < index->schema->field_count; i++)
        if (index->fields[i].vectors != NULL && !search_vectors_work_step(index->fields[i].vectors, budget))
            return false;
    return true;
}

/* ---- documents ---- */

struct search_record *search_index__find(const struct search_index *index, struct bytes key, uint64_t hash) {
    struct hashtable_node *node = hashtable_find(&index->documents.by_hash, hash);
    while (node != NULL && !bytes_equal_short(search_record_key((struct search_record *)node), key))
        node = hashtable_find_next(node);
    return (struct search_record *)node;
}

bool search_index_find_due(const struct search_index *index, int64_t now_ms, struct bytes *key_out) {
    if (search_excluded_find_due(&index->excluded, now_ms, key_out))
        return true;
    if (index->due.count == 0)
        return false;
    struct search_posting first = search_postings_first(&index->due);
    *key_out = search_index_key(index, first.number);
    return (int64_t)first.value <= now_ms;
}

uint32_t search_index_number_end(const struct search_index *index) {
    return index->documents.end;
}

struct bytes search_index_key(const struct search_index *index, uint32_t number) {
    const struct search_record *record = search_index__record(index, number);
    return record ? search_record_key(record) : BYTES_NONE;
}

struct search_value search_index_sort_value(const struct search_index *index, uint32_t number,
                                            unsigned field) {
    const struct search_record *record = search_index__record(index, number);
    unsigned sort_slot = index->fields[field].sort_slot;
    struct bytes slot = search_record_slot(record, sort_slot ? sort_slot : field);
    if (sort_slot != 0 && slot.ptr != NULL)
        return search_value_of_string(slot);
    if (slot.len > 0)
        return search_value_of_number(search_reader_decode(search_record_take_value(&slot)));
    return (struct search_value){.kind = SEARCH_VALUE_ABSENT};
}

void search_index_visit_tags(const struct search_index *index, uint32_t number, unsigned field,
                             void (*visit)(void *ctx, struct bytes tag), void *ctx) {
    struct bytes slot = search_record_slot(search_index__record(index, number), field);
    for (uint32_t tag; search_record_take_term(&slot, &tag);)
        visit(ctx, search_term_text(search_terms_at(index->fields[field].terms, tag)));
}

/* ---- defragmentation ---- */

/* A pass goes through these four parts, and then through two parts for each field: its contents and its `missing`. */
enum { PART_DOCUMENTS, PART_WORDS, PART_STEMS, PART_DUE, PART_FIELDS };

static bool defrag_documents(struct search_index *index, struct search_defrag *defrag) {
    while (defrag->stage == 0 && defrag->item < index->documents.end) {
        uint32_t number = (uint32_t)defrag->item++;
        if (search_index__record(index, number) != NULL)
            (void)search_table_defrag_object(&index->documents, number, defrag);
        if (!budget_spend(defrag->mem->budget, 1))
            return false;
    }
    if (defrag->stage == 0) {
        index->slot_totals = mem_defrag(defrag->mem, index->slot_totals);
        defrag->stage = 1;
        defrag->item = 0;
    }
    return search_table_defrag(&index->documents, defrag);
}

static struct search_index_field *field_of_part(struct search_index *index, unsigned part) {
    return &index->fields[(part - PART_FIELDS) / 2];
}

static bool defrag_part(struct search_index *index, struct search_defrag *defrag) {
    switch (defrag->part) {
    case PART_DOCUMENTS: return defrag_documents(index, defrag);
    case PART_WORDS: return search_terms_defrag(&index->words, defrag);
    case PART_STEMS: return search_terms_defrag(&index->stems, defrag);
    case PART_DUE: return search_postings_defrag(&index->due, defrag);
    default: break;
    }
    struct search_index_field *field = field_of_part(index, defrag->part);
    if ((defrag->part - PART_FIELDS) % 2 == 1)
        return search_postings_defrag(&field->missing, defrag);
    if (field->vectors != NULL)
        return search_vectors_defrag(field->vectors, defrag);
    if (field->terms != NULL && field->terms != &index->words)
        return search_terms_defrag(field->terms, defrag);
    return search_postings_defrag(&field->values, defrag);
}

bool search_index_defrag_step(struct search_index *index, struct mem_defrag *mem) {
    struct search_defrag *defrag = &index->defrag;
    if (search_index_is_updating(index))
        return true;
    while (defrag->part < PART_FIELDS + 2 * index->schema->field_count) {
        const struct search_vectors *vectors =
            defrag->part >= PART_FIELDS ? field_of_part(index, defrag->part)->vectors : NULL;
        if (vectors != NULL && search_vectors_is_busy(vectors))
            return true;
        defrag->mem = mem;
        if (!defrag_part(index, defrag))
            return false;
        *defrag = (struct search_defrag){.part = defrag->part + 1};
        if (!budget_has_left(mem->budget))
            return false;
    }
    defrag->part = 0;
    struct buf *bufs[] = {&index->error_key, &index->reader.error, &index->reader.values,
                          &index->draft,     &index->slot,         &index->word};
    for (size_t i = 0; i < COUNT_OF(bufs); i++)
        bufs[i]->ptr = mem_defrag(mem, bufs[i]->ptr);
    arena_deinit(&index->reader.arena);
    return true;
}

/* ---- inspection ---- */

size_t search_index_bytes(const struct search_index *index) {
    size_t scratch = index->error_key.cap + index->reader.error.cap + index->reader.values.cap +
                     index->reader.arena.bytes + index->draft.cap + index->slot.cap + index->word.cap;
    return mem_usable(index) + index->arena.bytes + scratch + index->document_bytes + index->posting_bytes +
           index->vector_bytes;
}

struct search_index_info search_index_info(const struct search_index *index) {
    struct search_index_info info = {
        .documents = index->documents.by_hash.count,
        .terms = index->words.table.by_hash.count + index->stems.table.by_hash.count,
        .postings = index->posting_count - index->due.count,
        .failures = index->failures,
        .document_bytes = index->document_bytes - index->sort_bytes,
        .posting_bytes = index->posting_bytes,
        .sort_bytes = index->sort_bytes,
        .vector_bytes = index->vector_bytes,
        .unlinked_vectors = search_index_unlinked_count(index),
        .last_error = buf_bytes(&index->reader.error),
        .last_error_key = buf_bytes(&index->error_key),
    };
    return info;
}

static void check_posting(const struct search_postings *set, uint64_t value, uint32_t number) {
    struct search_posting found[SEARCH_POSTINGS_READ_MAX];
    must(search_postings_read(set, &(struct search_posting){value, number}, found) > 0);
    must(found[0].value == value && found[0].number == number);
}

/* Checks I1 and I2 in one direction: each term and value in a slot of the record has its posting. */
static void check_slot(const struct search_index *index, const struct search_record *record, unsigned nth) {
    const struct search_index_field *field = &index->fields[nth];
    unsigned flags = index->schema->fields[nth].flags;
    struct bytes slot = search_record_slot(record, nth);
    if (slot.ptr == NULL && (flags & SEARCH_INDEXMISSING))
        check_posting(&field->missing, 0, record->number);
    for (uint32_t number; field->terms != NULL && search_record_take_term(&slot, &number);) {
        const struct search_term *term = search_terms_at(field->terms, number);
        const struct search_list *list = &term->list;
        while (list->field != nth)
            list = list->next;
        check_posting(&list->postings, 0, record->number);
        must(term->document_count >= list->postings.count);
        must(term->list.next != NULL || term->document_count == list->postings.count);
        if (term->stem != SEARCH_NO_STEM)
            check_posting(&search_terms_at(&index->stems, term->stem)->list.postings, 0, number);
    }
    while (slot.len > 0 && !(flags & SEARCH_NOINDEX))
        check_posting(&field->values, search_record_take_value(&slot), record->number);
}

void search_index_check(const struct search_index *index) {
    must(!index->update.is_running);
    uint64_t postings = index->due.count;
    uint64_t length = 0;
    size_t bytes = search_postings_check(&index->due) + search_terms_check(&index->words, &postings) +
                   search_terms_check(&index->stems, &(uint64_t){0}) +
                   search_excluded_check(&index->excluded);
    for (unsigned i = 0; i < index->schema->field_count; i++) {
        const struct search_index_field *field = &index->fields[i];
        bytes += search_postings_check(&field->values) + search_postings_check(&field->missing);
        postings += field->values.count;
        if (index->schema->fields[i].kind == SEARCH_TAG)
            bytes += search_terms_check(field->terms, &postings);
        if (field->vectors != NULL)
            search_vectors_check(field->vectors);
    }
    for (uint32_t number = 0; number < index->documents.end; number++) {
        const struct search_record *record = search_index__record(index, number);
        if (record == NULL)
            continue;
        must(record->number == number);
        length += record->length;
        for (unsigned i = 0; i < index->schema->field_count; i++)
            check_slot(index, record, i);
        struct bytes due = search_record_slot(record, index->due_slot);
        if (due.len > 0)
            check_posting(&index->due, search_record_take_value(&due), number);
    }
    must(postings == index->posting_count);
    must(length == index->length); /* I3 */
    must(bytes == index->posting_bytes);
    must(search_table_check(&index->documents) + search_summary_check(index) == index->document_bytes);
}
