/* search_score.c: the scorers, and the statistics that they use.
 *
 * Some constants are floats and not doubles, because clients compare scores with those of RediSearch
 * to the last digit. Statistics are integers, so that their sum does not depend on the shard count. Merging only
 * puts them in a list: a prefix may have many terms, and only the counts of those that a hit has are ever added up.
 *
 * The ID of a term is a hash without a secret, because all nodes must agree on it. A client could therefore flood a
 * hash table of IDs, so they are kept in order instead. Exported statistics consist of u64 fields (core/base/pack.h):
 *
 *   documents, length, and for each term by ascending ID: the ID, its documents
 *
 * Unlike in Redis, scores never count deleted or overwritten documents, and BM25STD is 0 and not NaN if no document has
 * a word. All matching terms of a union count for scores, SLOP and yielded distances. $weight applies to all forms of a
 * word. TFIDF and BM25 measure the distance of words in the order of the query. */
#include "core/search/index/search_score.h"

#include "core/base/mem.h"
#include "core/base/pack.h"

#include <math.h>
#include <stdlib.h>

#define BM25_K1      1.2f
#define BM25_B       0.75f
#define TANH_STRETCH 4

/* No imported count is greater, so that sums over all nodes cannot overflow. */
#define IMPORTED_COUNT_MAX (UINT64_C(1) << 48)

enum { EXPORT_PART_TERMS_MAX = 128 }; /* from each shard or node, in one step */
enum { EXPORTED_TERM_BYTES = 16 };
static_assert(sizeof(struct search_term_total) == EXPORTED_TERM_BYTES,
              "an import copies the terms as they are");

struct term_count {
    uint64_t id;
    uint32_t document_count;
    uint32_t last_number; /* of the document that search_statistics_add has counted last */
};

static int compare_term_ids(const void *a, const void *b) {
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

struct search_statistics *search_statistics_new(void) {
    static const struct ordset_type type = {sizeof(struct term_count), sizeof(uint64_t), compare_term_ids,
                                            compare_term_ids};
    struct search_statistics *statistics = mem_zalloc(sizeof *statistics);
    ordset_init(&statistics->terms, &type, &statistics->term_bytes);
    return statistics;
}

static struct term_count *open_term_count(struct search_statistics *statistics, uint64_t id,
                                          uint32_t initial) {
    struct term_count *term = ordset_find(&statistics->terms, &id);
    return term != NULL ? term : ordset_add(&statistics->terms, &id, &(struct term_count){id, initial, 0});
}

void search_statistics_put(struct search_statistics *statistics, uint64_t id, uint32_t document_count) {
    (void)open_term_count(statistics, id, document_count);
}

void search_statistics_add(struct search_statistics *statistics, uint64_t id, uint32_t document_number) {
    struct term_count *term = open_term_count(statistics, id, 0);
    term->document_count += term->document_count == 0 || term->last_number != document_number;
    term->last_number = document_number;
}

static uint64_t count_in_part(const struct search_statistics *part, uint64_t id) {
    if (part->imported.count == 0) {
        const struct term_count *term = ordset_find(&part->terms, &id);
        return term != NULL ? term->document_count : 0;
    }
    const struct search_term_total *term =
        bsearch(&id, part->imported.items, part->imported.count, sizeof *term, compare_term_ids);
    return term != NULL ? term->document_count : 0;
}

uint64_t search_statistics_count(const struct search_statistics *statistics, uint64_t id) {
    uint64_t count = 0;
    for (; statistics != NULL; statistics = statistics->next)
        count += count_in_part(statistics, id);
    return count;
}

void search_statistics_merge(struct search_statistics *sum, struct search_statistics *other) {
    struct search_statistics *last = other;
    while (last->next != NULL)
        last = last->next;
    sum->documents += other->documents;
    sum->length += other->length;
    last->next = sum->next;
    sum->next = other;
}

void search_statistics_free(struct search_statistics *statistics) {
    while (statistics != NULL) {
        struct search_statistics *next = statistics->next;
        (void)ordset_clear_step(&statistics->terms, SIZE_MAX);
        DYNARRAY_DEINIT(&statistics->imported);
        mem_free(statistics);
        statistics = next;
    }
}

/* ---- other nodes ---- */

/* Appends the union of two sorted arrays, with the sums of their counts. */
static void put_term_union(struct search_term_totals a, struct search_term_totals b,
                           struct search_term_totals *out) {
    for (size_t i = 0, k = 0; i < a.count || k < b.count;) {
        bool takes_first = k == b.count || (i < a.count && a.items[i].id <= b.items[k].id);
        struct search_term_total term = takes_first ? a.items[i++] : b.items[k++];
        if (k < b.count && b.items[k].id == term.id)
            term.document_count += b.items[k++].document_count;
        DYNARRAY_PUSH(out, term);
    }
}

/* The IDs that one step exports, both included. */
struct id_range {
    uint64_t first, last;
};

static size_t count_terms_below(struct search_term_totals terms, uint64_t id) {
    size_t low = 0;
    for (size_t high = terms.count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (terms.items[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Appends a term unless it lies beyond the range. The range ends with the term that fills `out`. */
static bool put_term_in_range(struct search_term_total term, struct id_range *range,
                              struct search_term_totals *out) {
    if (term.id > range->last)
        return false;
    DYNARRAY_PUSH(out, term);
    if (out->count == EXPORT_PART_TERMS_MAX)
        range->last = term.id;
    return true;
}

/* Fills `out` with the terms of `count` parts of a list, and returns the part after them. It shortens the range if a
 * part has too many. `out` may then have terms beyond it, whose counts are incomplete. */
static const struct search_statistics *put_part_terms(const struct search_statistics *part, size_t count,
                                                      struct id_range *range,
                                                      struct search_term_totals *out) {
    if (count == 1) {
        struct ordset_iter iter;
        size_t at = count_terms_below(part->imported, range->first);
        while (at < part->imported.count && put_term_in_range(part->imported.items[at], range, out))
            at++;
        const struct term_count *term = ordset_seek_ge(&part->terms, &range->first, &iter);
        while (term != NULL &&
               put_term_in_range((struct search_term_total){term->id, term->document_count}, range, out))
            term = ordset_next(&iter);
        return part->next;
    }
    struct search_term_totals first = {0}, second = {0};
    part = put_part_terms(put_part_terms(part, count / 2, range, &first), count - count / 2, range, &second);
    put_term_union(first, second, out);
    DYNARRAY_DEINIT(&first);
    DYNARRAY_DEINIT(&second);
    return part;
}

bool search_statistics_export_step(struct search_statistics *statistics, struct buf *out) {
    size_t count = 1;
    for (const struct search_statistics *part = statistics->next; part != NULL; part = part->next)
        count++;
    struct id_range range = {statistics->unexported_id, UINT64_MAX};
    if (range.first == 0) {
        pack_put_u64(out, statistics->documents);
        pack_put_u64(out, statistics->length);
    }
    struct search_term_totals terms = {0};
    (void)put_part_terms(statistics, count, &range, &terms);
    for (size_t i = 0; i < terms.count && terms.items[i].id <= range.last; i++) {
        pack_put_u64(out, terms.items[i].id);
        pack_put_u64(out, terms.items[i].document_count);
    }
    DYNARRAY_DEINIT(&terms);
    statistics->unexported_id = range.last + 1;
    return range.last == UINT64_MAX;
}

struct search_statistics *search_statistics_import(struct bytes exported) {
    struct pack_reader reader = {.rest = exported};
    struct search_statistics *statistics = search_statistics_new();
    struct search_term_totals *terms = &statistics->imported;
    statistics->documents = pack_take_up_to(&reader, IMPORTED_COUNT_MAX);
    statistics->length = pack_take_u64(&reader);
    size_t count = reader.rest.len / EXPORTED_TERM_BYTES;
    bool is_valid = pack_require(&reader, reader.rest.len % EXPORTED_TERM_BYTES == 0);
    if (is_valid && count != 0) {
        DYNARRAY_RESERVE(terms, count);
        memcpy(terms->items, reader.rest.ptr, reader.rest.len);
        terms->count = count;
    }
    for (size_t i = 0; i < terms->count && is_valid; i++)
        is_valid = terms->items[i].document_count <= IMPORTED_COUNT_MAX &&
                   (i == 0 || terms->items[i].id > terms->items[i - 1].id);
    if (is_valid)
        return statistics;
    search_statistics_free(statistics);
    return NULL;
}

/* ---- scorers ---- */

static double bm25_idf(uint64_t documents, uint64_t with_term) {
    return log(1 + ((double)(documents - with_term) + 0.5) / ((double)with_term + 0.5));
}

static double whole_idf(uint64_t documents, uint64_t with_term) {
    return logb(1 + (double)(documents + 1) / (double)with_term);
}

static double bm25(const struct search_score_term *t) {
    if (t->average_length == 0) /* no document has a word; Redis gets NaN, which orders nothing either */
        return 0;
    double relative_length = BM25_B * t->length / t->average_length;
    return t->weight * t->idf * t->frequency * (BM25_K1 + 1) /
           (t->frequency + BM25_K1 * (1 - BM25_B + relative_length));
}

static double legacy_bm25(const struct search_score_term *t) {
    return t->weight * t->idf * t->frequency / (t->frequency + BM25_K1 * (0.5 + 0.5 * t->average_length));
}

static double product(const struct search_score_term *t) {
    return t->weight * t->frequency * t->idf;
}

static double squash(double score) {
    return tanh(score / TANH_STRETCH);
}

enum { LEGACY = SEARCH_SCORER_COUNTS_FILTERS | SEARCH_SCORER_BY_DISTANCE };

static const struct search_scorer scorers[] = {
    {"BM25STD", bm25_idf, bm25, NULL, 0},
    {"BM25STD.TANH", bm25_idf, bm25, squash, 0},
    {"BM25", whole_idf, legacy_bm25, NULL, LEGACY},
    {"TFIDF", whole_idf, product, NULL, LEGACY | SEARCH_SCORER_BY_FREQUENCY},
    {"TFIDF.DOCNORM", whole_idf, product, NULL, LEGACY | SEARCH_SCORER_BY_LENGTH},
    {"DISMAX", NULL, product, NULL, SEARCH_SCORER_COUNTS_FILTERS | SEARCH_SCORER_TAKES_MAX},
    {"DOCSCORE", NULL, NULL, NULL, 0},
};

const struct search_scorer *search_scorer_at(unsigned nth) {
    return nth < COUNT_OF(scorers) ? &scorers[nth] : NULL;
}

const struct search_scorer *search_scorer_find(struct bytes name) {
    for (size_t i = 0; i < COUNT_OF(scorers); i++)
        if (bytes_equal(name, bytes_cstr(scorers[i].name)))
            return &scorers[i];
    return NULL;
}
