/* search_summary.c: keeps the summaries, and the totals of each hash slot.
 *
 * During resharding, every query is restricted to some hash slots, and its scores need the number and the length of
 * their documents. A small index adds up its summaries. A large one keeps totals for each slot. The first query that
 * needs them builds them in steps, so a server that never reshards does not pay for them.
 *
 *   I1  A document's summary agrees with its record.
 *   I2  The totals include exactly the documents whose numbers are below their `end`. */
#include "core/search/index/search_summary.h"

#include "core/search/index/search_memory.h"

enum {
    TOTALS_DOCUMENTS_MIN = KEYHASH_SLOT_COUNT, /* fewer summaries are read as fast as the totals */
    SUMMARY_WORK = 2,
};

struct search_slot_totals {
    uint32_t end; /* UINT32_MAX once the totals are complete */
    uint32_t documents[KEYHASH_SLOT_COUNT];
    uint64_t lengths[KEYHASH_SLOT_COUNT];
};

uint64_t search_summary_select(const struct search_index *index, uint32_t word, uint64_t bits,
                               const struct slot_set *slots, struct budget *budget) {
    if (slots == NULL || bits == 0)
        return bits;
    const struct search_summary *summaries = search_summary_get(index, word * 64);
    uint64_t selected = 0;
    for (unsigned i = MIN_OF(index->documents.page_slots, 64u); i-- > 0;)
        selected = 2 * selected + slot_set_has(slots, summaries[i].hash_slot);
    budget_charge(budget, 64 * SUMMARY_WORK);
    return bits & selected;
}

static void add_to_slot(struct search_slot_totals *totals, unsigned slot, int sign, uint32_t length) {
    totals->documents[slot] += (uint32_t)sign;
    totals->lengths[slot] += (uint64_t)(sign * (int64_t)length);
}

void search_summary_update(struct search_index *index) {
    const struct search_update *update = &index->update;
    const struct search_record *record = update->record;
    struct search_summary *summary = search_summary_get(index, update->number);
    bool is_counted = index->slot_totals != NULL && update->number < index->slot_totals->end;
    if (update->old == NULL)
        *summary = (struct search_summary){.hash_slot = keyhash_slot(search_record_key(record)) &
                                                        (KEYHASH_SLOT_COUNT - 1u)};
    else if (is_counted)
        add_to_slot(index->slot_totals, summary->hash_slot, -1, update->old->length); /* I2 */
    if (record != NULL) {
        summary->length = (uint16_t)MIN_OF(record->length, UINT16_MAX);
        summary->has_score = record->score != 1;
        if (update->have_words_changed)
            summary->repeats = record->length < UINT16_MAX ? update->counter.counts.repeats : UINT32_MAX;
        if (is_counted)
            add_to_slot(index->slot_totals, summary->hash_slot, 1, record->length); /* I2 */
    } else if (index->documents.by_hash.count == 1) { /* the last document goes */
        search_memory_free(&index->document_bytes, index->slot_totals);
        index->slot_totals = NULL;
    }
}

static inline uint32_t document_length(const struct search_index *index, uint32_t number) {
    uint32_t length = search_summary_get(index, number)->length;
    return LIKELY(length < UINT16_MAX) ? length : search_index__record(index, number)->length;
}

static bool complete_totals(struct search_index *index, struct budget *budget) {
    if (index->slot_totals == NULL)
        index->slot_totals =
            search_memory_count(&index->document_bytes, mem_zalloc(sizeof *index->slot_totals));
    struct search_slot_totals *totals = index->slot_totals;
    while (totals->end < index->documents.end) {
        for (uint64_t bits = search_table_used(&index->documents, totals->end / 64); bits != 0;
             bits &= bits - 1) {
            uint32_t number = totals->end + (uint32_t)__builtin_ctzll(bits);
            add_to_slot(totals, search_summary_get(index, number)->hash_slot, 1,
                        document_length(index, number));
        }
        totals->end += 64;
        if (!budget_spend(budget, 64 * 4 * SUMMARY_WORK))
            return false;
    }
    totals->end = UINT32_MAX;
    return true;
}

static struct search_totals sum_summaries(const struct search_index *index, const struct slot_set *slots,
                                          struct budget *budget) {
    struct search_totals sum = {0};
    for (uint32_t word = 0; word * 64 < index->documents.end; word++) {
        uint64_t bits =
            search_summary_select(index, word, search_table_used(&index->documents, word), slots, budget);
        for (; bits != 0; bits &= bits - 1, sum.documents++)
            sum.length += document_length(index, word * 64 + (uint32_t)__builtin_ctzll(bits));
    }
    return sum;
}

static struct search_totals sum_slots(const struct search_slot_totals *totals, const struct slot_set *slots,
                                      struct budget *budget) {
    struct search_totals sum = {0};
    SLOT_SET_EACH(slot, slots) {
        unsigned first = slot;
        slot = slot_set_range_last(slots, first);
        for (unsigned i = first; i <= slot; i++) {
            sum.documents += totals->documents[i];
            sum.length += totals->lengths[i];
        }
        budget_charge(budget, slot - first + SUMMARY_WORK);
    }
    return sum;
}

bool search_summary_count(struct search_index *index, const struct slot_set *slots, struct budget *budget,
                          struct search_totals *totals_out) {
    *totals_out = (struct search_totals){0};
    if (slot_set_next(slots, 0) == KEYHASH_SLOT_COUNT)
        return true;
    bool is_small = index->documents.end < TOTALS_DOCUMENTS_MIN;
    if (!is_small && !complete_totals(index, budget))
        return false;
    *totals_out =
        is_small ? sum_summaries(index, slots, budget) : sum_slots(index->slot_totals, slots, budget);
    return true;
}

size_t search_summary_check(const struct search_index *index) {
    const struct search_slot_totals *totals = index->slot_totals;
    struct search_slot_totals *expected = totals != NULL ? mem_zalloc(sizeof *expected) : NULL;
    for (uint32_t number = 0; number < index->documents.end; number++) {
        const struct search_record *record = search_index__record(index, number);
        if (record == NULL)
            continue;
        const struct search_summary *summary = search_summary_get(index, number);
        must(summary->hash_slot == keyhash_slot(search_record_key(record))); /* I1 */
        must(summary->has_score == (record->score != 1));
        must(document_length(index, number) == record->length);
        if (totals != NULL && number < totals->end)
            add_to_slot(expected, summary->hash_slot, 1, record->length);
    }
    if (totals == NULL)
        return 0;
    must(memcmp(totals->documents, expected->documents, sizeof totals->documents) == 0); /* I2 */
    must(memcmp(totals->lengths, expected->lengths, sizeof totals->lengths) == 0);
    mem_free(expected);
    return mem_usable(totals);
}
