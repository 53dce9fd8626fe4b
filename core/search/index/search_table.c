/* search_table.c: a hash table, and an array of pointers in pages.
 *
 * The least free number is used first, which keeps bitmaps dense and varints short.
 *
 *   I1  A page is allocated only while one of its numbers is in use.
 *   I2  open_pages lists the pages below page_count that have a free number.
 *   I3  The first page doubles until it has its full size, and only then is there another. Every shard has its own
 *       tables, so most of those of a small index hold only a few objects. */
#include "core/search/index/search_table.h"

#include "core/base/min_max.h"
#include "core/search/index/search_defrag.h"
#include "core/search/index/search_memory.h"

enum { PAGE_SLOTS_MIN = 4 };

static bool is_filled_with(const struct search_table_page *page, uint64_t bits) {
    for (unsigned word = 0; word < SEARCH_TABLE_PAGE_WORDS; word++)
        if (page->used[word] != bits)
            return false;
    return true;
}

static void extend(struct search_table *table) {
    uint32_t count = table->page_count++;
    must(count < INT32_MAX / SEARCH_TABLE_PAGE_SLOTS);
    if ((count & (count - 1)) == 0)
        table->pages =
            search_memory_resize(table->bytes, table->pages, (count ? 2 * count : 1) * sizeof *table->pages);
    table->pages[count] = NULL;
    if (count == 0)
        table->page_slots = PAGE_SLOTS_MIN;
    search_postings_add(&table->open_pages, (struct search_posting){0, count}, table->bytes); /* I2 */
}

/* Applies a change to the hash table, and accounts for its buckets. */
static void rehash(struct search_table *table, void (*change)(struct hashtable *, struct hashtable_node *),
                   struct hashtable_node *node) {
    *table->bytes -= hashtable_bytes(&table->by_hash);
    change(&table->by_hash, node);
    if (table->by_hash.count == 0)
        hashtable_deinit(&table->by_hash);
    *table->bytes += hashtable_bytes(&table->by_hash);
}

static struct search_table_page *new_page(struct search_table *table) {
    size_t slot_bytes = sizeof(struct hashtable_node *) + table->extra_bytes;
    return search_memory_count(table->bytes,
                               mem_zalloc(sizeof(struct search_table_page) + table->page_slots * slot_bytes));
}

static struct search_table_page *double_first_page(struct search_table *table) {
    dcheck(table->page_count == 1); /* I3 */
    size_t count = table->page_slots;
    table->page_slots *= 2;
    struct search_table_page *old = table->pages[0], *page = new_page(table);
    memcpy(page, old, sizeof *old + count * sizeof(struct hashtable_node *));
    memcpy(page->slots + table->page_slots, old->slots + count, count * table->extra_bytes);
    search_memory_free(table->bytes, old);
    return table->pages[0] = page;
}

uint32_t search_table_add(struct search_table *table, struct hashtable_node *node) {
    if (table->open_pages.count == 0)
        extend(table);
    struct search_posting open = search_postings_first(&table->open_pages);
    struct search_table_page *page = table->pages[open.number];
    if (page == NULL)
        page = table->pages[open.number] = new_page(table);
    unsigned word = 0;
    while (page->used[word] == UINT64_MAX)
        word++;
    unsigned slot = word * 64 + (unsigned)__builtin_ctzll(~page->used[word]);
    if (slot == table->page_slots)
        page = double_first_page(table);
    page->used[word] |= UINT64_C(1) << slot % 64;
    page->slots[slot] = node;
    if (is_filled_with(page, UINT64_MAX))
        search_postings_remove(&table->open_pages, open, table->bytes); /* I2 */
    rehash(table, hashtable_add, node);
    uint32_t number = open.number * SEARCH_TABLE_PAGE_SLOTS + slot;
    table->end = MAX_OF(table->end, number + 1);
    return number;
}

static void lower_end(struct search_table *table) {
    while (table->end > 0 && search_table_find(table, table->end - 1) == NULL) {
        uint32_t page = (table->end - 1) / SEARCH_TABLE_PAGE_SLOTS;
        table->end = table->pages[page] ? table->end - 1 : page * SEARCH_TABLE_PAGE_SLOTS;
    }
    if (table->end > 0)
        return;
    search_postings_clear_step(&table->open_pages, table->bytes, BUDGET_UNLIMITED);
    search_memory_free(table->bytes, table->pages);
    *table = (struct search_table){.bytes = table->bytes, .extra_bytes = table->extra_bytes};
}

void search_table_remove(struct search_table *table, uint32_t number) {
    uint32_t nth = number / SEARCH_TABLE_PAGE_SLOTS;
    uint32_t slot = number % SEARCH_TABLE_PAGE_SLOTS;
    struct search_table_page *page = table->pages[nth];
    rehash(table, hashtable_remove, page->slots[slot]);
    if (is_filled_with(page, UINT64_MAX))
        search_postings_add(&table->open_pages, (struct search_posting){0, nth}, table->bytes); /* I2 */
    page->used[slot / 64] &= ~(UINT64_C(1) << slot % 64);
    page->slots[slot] = NULL;
    if (is_filled_with(page, 0)) { /* I1 */
        search_memory_free(table->bytes, page);
        table->pages[nth] = NULL;
    }
    lower_end(table);
}

void search_table_replace(struct search_table *table, uint32_t number, struct hashtable_node *node) {
    struct hashtable_node **slot =
        &table->pages[number / SEARCH_TABLE_PAGE_SLOTS]->slots[number % SEARCH_TABLE_PAGE_SLOTS];
    rehash(table, hashtable_add, node);
    rehash(table, hashtable_remove, *slot);
    *slot = node;
}

void *search_table_defrag_object(struct search_table *table, uint32_t number, struct search_defrag *defrag) {
    struct hashtable_node **slot =
        &table->pages[number / SEARCH_TABLE_PAGE_SLOTS]->slots[number % SEARCH_TABLE_PAGE_SLOTS];
    uintptr_t old_address = (uintptr_t)*slot;
    *slot = mem_defrag(defrag->mem, *slot);
    if ((uintptr_t)*slot != old_address)
        hashtable_note_moved(&table->by_hash, old_address, *slot);
    return *slot;
}

bool search_table_defrag(struct search_table *table, struct search_defrag *defrag) {
    while (defrag->item < table->page_count) {
        struct search_table_page **page = &table->pages[defrag->item++];
        *page = mem_defrag(defrag->mem, *page);
        if (!search_defrag_may_continue(defrag))
            return false;
    }
    if (!search_postings_defrag(&table->open_pages, defrag))
        return false;
    table->pages = mem_defrag(defrag->mem, table->pages);
    hashtable_defrag(&table->by_hash, defrag->mem);
    defrag->item = 0;
    return true;
}

size_t search_table_check(const struct search_table *table) {
    size_t bytes = hashtable_bytes(&table->by_hash) + search_postings_check(&table->open_pages);
    size_t count = 0;
    size_t open_count = 0;
    hashtable_check(&table->by_hash);
    for (uint32_t nth = 0; nth < table->page_count; nth++) {
        const struct search_table_page *page = table->pages[nth];
        must(page == NULL || !is_filled_with(page, 0)); /* I1 */
        open_count += page == NULL || !is_filled_with(page, UINT64_MAX);
        bytes += page ? mem_usable(page) : 0;
    }
    for (uint32_t number = 0; number < table->end; number++) {
        const void *object = search_table_find(table, number);
        must((object != NULL) == (search_table_used(table, number / 64) >> number % 64 & 1));
        count += object != NULL;
        bytes += object ? mem_usable(object) : 0;
    }
    must(open_count == table->open_pages.count); /* I2 */
    must(count == table->by_hash.count);
    return bytes + (table->pages ? mem_usable(table->pages) : 0);
}
