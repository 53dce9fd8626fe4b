/* search_terms.c: a dictionary is a table by hash and number, and a B+ tree in byte order for patterns.
 *
 * The tree holds the first 8 bytes of each term, so that most comparisons do not read the term. A term with one
 * document in one field is a single allocation.
 *
 *   I1  The table and the tree have the same terms.
 *   I2  Between updates of the index, no posting list is empty. A term's lists are in ascending order of their
 *       fields. */
#include "core/search/index/search_terms.h"

#include "core/base/min_max.h"
#include "core/search/index/search_defrag.h"
#include "core/search/index/search_memory.h"

enum { FREE_TERM_WORK = 300 };

struct term_item {
    uint64_t head; /* the first 8 bytes of the term, big-endian and padded with zeros */
    struct search_term *term;
};

struct term_key {
    uint64_t head;
    struct bytes text;
};

static struct term_key term_key_of(struct bytes text) {
    uint64_t head = 0;
    for (size_t i = 0; i < sizeof head; i++)
        head = head << 8 | (i < text.len ? (uint8_t)text.ptr[i] : 0u);
    return (struct term_key){head, text};
}

static int compare(const void *wanted, const void *stored) {
    const struct term_key *key = wanted;
    const struct term_item *item = stored;
    if (key->head != item->head)
        return key->head < item->head ? -1 : 1;
    return bytes_compare(key->text, search_term_text(item->term));
}

static struct search_term *term_of(const struct term_item *item) {
    return item ? item->term : NULL;
}

static int compare_items(const void *a, const void *b) {
    const struct term_item *item = a;
    struct term_key key = term_key_of(search_term_text(item->term));
    return compare(&key, b);
}

static const struct ordset_type term_type = {sizeof(struct term_item), sizeof(struct term_item), compare,
                                             compare_items};

void search_terms_init(struct search_terms *terms, uint64_t seed, size_t *bytes) {
    *terms = (struct search_terms){.seed = seed, .table.bytes = bytes};
    ordset_init(&terms->by_text, &term_type, bytes);
}

struct search_term *search_terms_find(const struct search_terms *terms, struct bytes text, uint64_t hash) {
    struct hashtable_node *node = hashtable_find(&terms->table.by_hash, hash);
    while (node != NULL && !bytes_equal_short(search_term_text((struct search_term *)node), text))
        node = hashtable_find_next(node);
    return (struct search_term *)node;
}

struct search_term *search_terms_add(struct search_terms *terms, struct bytes text, uint64_t hash) {
    size_t size = offsetof(struct search_term, text) + text.len;
    struct search_term *term =
        search_memory_count(terms->table.bytes, mem_alloc_tight(MAX_OF(size, sizeof *term)));
    *term = (struct search_term){.node.hash = hash, .stem = SEARCH_NO_STEM, .len = (uint32_t)text.len};
    bytes_copy_short(term->text, text);
    term->number = search_table_add(&terms->table, &term->node);
    struct term_key key = term_key_of(text);
    ordset_add(&terms->by_text, &key, &(struct term_item){key.head, term}); /* I1 */
    return term;
}

void search_terms_remove(struct search_terms *terms, struct search_term *term) {
    struct term_key key = term_key_of(search_term_text(term));
    ordset_remove(&terms->by_text, &key, NULL); /* I1 */
    search_table_remove(&terms->table, term->number);
    search_memory_free(terms->table.bytes, term);
}

void search_terms_add_posting(struct search_terms *terms, struct search_term *term, unsigned field,
                              uint32_t number) {
    struct search_list *list = &term->list;
    while (list->field < field && list->next != NULL)
        list = list->next;
    if (list->field != field && list->postings.count > 0) {
        struct search_list *next = search_memory_count(terms->table.bytes, mem_alloc_tight(sizeof *next));
        if (list->field > field) { /* I2 */
            *next = *list;
            *list = (struct search_list){.next = next};
        } else {
            *next = (struct search_list){0};
            list->next = next;
            list = next;
        }
    }
    list->field = field;
    must(search_postings_add(&list->postings, (struct search_posting){0, number}, terms->table.bytes));
}

/* Removes an empty list, unless it is the only one. */
static void drop_list(struct search_terms *terms, struct search_list *previous, struct search_list *list) {
    struct search_list *unused = previous ? list : list->next;
    if (previous != NULL)
        previous->next = list->next;
    else if (unused != NULL)
        *list = *unused;
    search_memory_free(terms->table.bytes, unused);
}

void search_terms_remove_posting(struct search_terms *terms, struct search_term *term, unsigned field,
                                 uint32_t number) {
    struct search_list *previous = NULL;
    struct search_list *list = &term->list;
    for (; list->field != field; list = list->next)
        previous = list;
    must(search_postings_remove(&list->postings, (struct search_posting){0, number}, terms->table.bytes));
    if (list->postings.count == 0)
        drop_list(terms, previous, list); /* I2 */
}

bool search_terms_clear_step(struct search_terms *terms, struct budget *budget) {
    for (struct search_term *term; (term = term_of(ordset_last(&terms->by_text))) != NULL;) {
        if (!search_postings_clear_step(&term->list.postings, terms->table.bytes, budget))
            return false;
        if (term->list.next != NULL)
            drop_list(terms, NULL, &term->list);
        else
            search_terms_remove(terms, term);
        if (!budget_spend(budget, FREE_TERM_WORK))
            return false;
    }
    return true;
}

struct search_term *search_terms_seek(const struct search_terms *terms, struct bytes text,
                                      struct ordset_iter *iter_out) {
    struct term_key key = term_key_of(text);
    return term_of(ordset_seek_ge(&terms->by_text, &key, iter_out));
}

struct search_term *search_terms_next(struct ordset_iter *iter) {
    return term_of(ordset_next(iter));
}

struct defrag_walk {
    struct search_terms *terms;
    struct search_defrag *defrag;
};

static bool defrag_term(void *ctx, void *stored) {
    struct term_item *item = stored;
    struct search_defrag *defrag = ((struct defrag_walk *)ctx)->defrag;
    dcheck(item->term != NULL);
    unsigned nth = 0;
    for (struct search_list *list = &item->term->list; list != NULL; list = list->next) {
        if (nth++ < defrag->list)
            continue;
        if (!search_postings_defrag(&list->postings, defrag))
            return false;
        list->next = mem_defrag(defrag->mem, list->next);
        defrag->list++;
    }
    defrag->list = 0;
    item->term =
        search_table_defrag_object(&((struct defrag_walk *)ctx)->terms->table, item->term->number, defrag);
    return true;
}

bool search_terms_defrag(struct search_terms *terms, struct search_defrag *defrag) {
    if (defrag->stage == 0) {
        if (!ordset_defrag(&terms->by_text, &defrag->item, defrag->mem, defrag_term,
                           &(struct defrag_walk){terms, defrag}))
            return false;
        *defrag = (struct search_defrag){.mem = defrag->mem, .part = defrag->part, .stage = 1};
    }
    if (!search_table_defrag(&terms->table, defrag))
        return false;
    defrag->stage = 0;
    return true;
}

size_t search_terms_check(const struct search_terms *terms, uint64_t *posting_count) {
    size_t bytes = search_table_check(&terms->table) + ordset_check(&terms->by_text);
    must(terms->by_text.count == terms->table.by_hash.count); /* I1 */
    struct ordset_iter iter;
    for (const struct search_term *term = search_terms_seek(terms, BYTES_LIT(""), &iter); term;
         term = search_terms_next(&iter)) {
        must(search_terms_at(terms, term->number) == term); /* I1 */
        for (const struct search_list *list = &term->list; list != NULL; list = list->next) {
            must(list->postings.count > 0);                              /* I2 */
            must(list->next == NULL || list->field < list->next->field); /* I2 */
            bytes += search_postings_check(&list->postings) + (list->next ? mem_usable(list->next) : 0);
            *posting_count += list->postings.count;
        }
    }
    return bytes;
}
