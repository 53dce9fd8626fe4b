/* search_index.h: one shard's part of an index.
 *
 * A *document* is a hash or JSON key that the index holds. It has a small *number*, which it keeps through changes
 * until it is removed; the number is then used again. A *matcher* is a running query (search_match.h).
 *
 * The index copies what it needs, and holds no pointer to an entry. search_index.c describes its structure. Not
 * thread-safe. */
#pragma once

#include "core/search/index/search_document.h"

struct mem_defrag;
struct search_index;

/* Gives an empty index, which borrows the schema until it is freed. The `hash` of a key in the functions below is
 * keyhash_hash with `hash_seed`. */
struct search_index *search_index_new(const struct search_schema *schema, uint64_t hash_seed);

/* Frees a part of the index, which must have no matcher. Returns true when all is freed. Between the steps, only
 * search_index_bytes may be called. */
bool search_index_free_step(struct search_index *index, struct budget *budget);

const struct search_schema *search_index_schema(const struct search_index *index);

/* Adds, changes or removes the document of a key, so that the index agrees with `document`. The key must have one of
 * the schema's prefixes. The entry may be NULL, expired or of any type. A document with a value that its field
 * cannot hold is left out, and counted as a failure. The call is cheap if no indexed field has changed.
 *
 * Returns false if the budget has ended first. The update is then *in progress*, and no longer needs the key or the
 * entry. Until search_index_continue_update has completed it, do not begin another update, run a matcher or call
 * search_index_link_step. */
bool search_index_update(struct search_index *index, struct bytes key, uint64_t hash,
                         struct search_document document, struct budget *budget);

/* Makes the next update leave its document out, as a failure, if it would add more to the index than `limit` allows.
 * Without this call, an update has no limit. */
void search_index_limit_growth(struct search_index *index, struct search_growth_limit limit);

/* Continues the update in progress, and returns true when it is complete. */
bool search_index_continue_update(struct search_index *index, struct budget *budget);
bool search_index_is_updating(const struct search_index *index);

/* True if the index has a document with this key. */
bool search_index_has_key(const struct search_index *index, struct bytes key, uint64_t hash);

/* True if `document` has the schema's type, passes its FILTER and has valid values. Ignores the limit on growth. */
bool search_index_accepts(const struct search_index *index, struct bytes key,
                          struct search_document document);

/* Finds a key that is *due*: it needs search_index_update because the key, or one of its indexed fields, has expired
 * since its last update. That includes a hash that was left out. Returns false if there is none.
 * The key is borrowed until the index changes. */
bool search_index_find_due(const struct search_index *index, int64_t now_ms, struct bytes *key_out);

/* The number of vectors that wait to enter or leave an HNSW graph. Searches compare such vectors one by one, so
 * queries get slower as they pile up. */
size_t search_index_unlinked_count(const struct search_index *index);

/* Adds waiting vectors to their graphs, which is called *linking* them, and removes unused ones. Returns true if
 * none is left. */
bool search_index_link_step(struct search_index *index, struct budget *budget);

/* All document numbers are below the result. */
uint32_t search_index_number_end(const struct search_index *index);

/* Borrows a document's key until the index changes. Its pointer is NULL if the number is unused. */
struct bytes search_index_key(const struct search_index *index, uint32_t number);

/* The value by which a document is sorted in a NUMERIC or SORTABLE field, without reading its entry. A string is
 * borrowed until the index changes. */
struct search_value search_index_sort_value(const struct search_index *index, uint32_t number,
                                            unsigned field);

/* Calls `visit` with each of a document's tags in a TAG field. */
void search_index_visit_tags(const struct search_index *index, uint32_t number, unsigned field,
                             void (*visit)(void *ctx, struct bytes tag), void *ctx);

/* Passes the blocks of the documents, terms, postings and vectors to mem_defrag. Returns false if the budget has
 * ended first. Returns true at the end of a pass, and also if an update or a vector search is in the way. The next
 * call continues where this one has stopped. Matchers are not affected, but borrowed texts become invalid. */
bool search_index_defrag_step(struct search_index *index, struct mem_defrag *mem);

/* The bytes that the index has allocated. O(1). */
size_t search_index_bytes(const struct search_index *index);

/* The figures for FT.INFO. The texts are borrowed until the index changes. */
struct search_index_info {
    uint64_t documents, terms, postings, failures;
    uint64_t document_bytes, posting_bytes, sort_bytes, vector_bytes;
    uint64_t unlinked_vectors;
    struct bytes last_error, last_error_key;
};

struct search_index_info search_index_info(const struct search_index *index);

/* Asserts all invariants. */
void search_index_check(const struct search_index *index);
