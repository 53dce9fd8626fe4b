/* search_index.h: one shard's part of an index.
 *
 * It copies what it needs, and holds no pointer to an entry. A document has a small *number*, which it keeps through
 * changes until it is removed; the number is then used again. Not thread-safe. */
#pragma once

#include "core/search/index/search_document.h"

struct mem_defrag;
struct search_index;

/* Borrows the schema until it is freed. `hash_seed` is that of the hashes of keys. */
struct search_index *search_index_new(const struct search_schema *schema, uint64_t hash_seed);

/* Returns true when it is freed; until then only search_index_bytes is allowed. It must have no matcher. */
bool search_index_free_step(struct search_index *index, struct budget *budget);

const struct search_schema *search_index_schema(const struct search_index *index);

/* Makes the index agree with what a key with one of its prefixes holds. The entry may be NULL, expired or of any type.
 * A document with a value that its field cannot hold is left out, and counted as a failure. Cheap if no indexed field
 * has changed. Returns false if the budget has ended first. The update is then *in progress*, and no longer needs the
 * key or the entry. Until it is complete, no other may begin, matchers must not run and no vectors may be linked. */
bool search_index_update(struct search_index *index, struct bytes key, uint64_t hash,
                         struct search_document document, struct budget *budget);

/* From now on, a document is left out as a failure if it would add more than about `bytes` to the index, counting the
 * copy of its values that an update needs. Initially there is no such limit. */
void search_index_limit_growth(struct search_index *index, size_t bytes);

/* Continues the update in progress, and returns true when it is complete. */
bool search_index_continue_update(struct search_index *index, struct budget *budget);
bool search_index_is_updating(const struct search_index *index);

/* True if the index has a document with this key, and if it would have one after an update with `document`. */
bool search_index_has_key(const struct search_index *index, struct bytes key, uint64_t hash);
bool search_index_accepts(const struct search_index *index, struct bytes key,
                          struct search_document document);

/* Finds a key that needs search_index_update because it, or one of its indexed fields, has expired since the last.
 * The key is borrowed until the index changes. */
bool search_index_find_due(const struct search_index *index, int64_t now_ms, struct bytes *key_out);

/* The vectors that wait to enter or leave a graph. Results do not depend on that work, but queries get slower as it
 * piles up. The step returns true if none is left. */
size_t search_index_unlinked_count(const struct search_index *index);
bool search_index_link_step(struct search_index *index, struct budget *budget);

/* All numbers are below this. */
uint32_t search_index_number_end(const struct search_index *index);

/* Borrows a document's key until the index changes. A NULL pointer if the number is unused. */
struct bytes search_index_key(const struct search_index *index, uint32_t number);

/* What a document is sorted by in a NUMERIC or SORTABLE field, without reading its entry. Borrowed likewise. */
struct search_value search_index_sort_value(const struct search_index *index, uint32_t number,
                                            unsigned field);

/* Calls `visit` with each of a document's tags in a TAG field. */
void search_index_visit_tags(const struct search_index *index, uint32_t number, unsigned field,
                             void (*visit)(void *ctx, struct bytes tag), void *ctx);

/* The least tag of a TAG field that is not less than `from`, borrowed until the index changes; or a NULL pointer. */
struct bytes search_index_find_tag(const struct search_index *index, unsigned field, struct bytes from);

/* Passes the blocks of the documents, terms, postings and vectors to mem_defrag. Returns false if its budget has ended
 * first. Returns true at the end of a pass, and also if an update or a vector search is in the way. The index keeps its
 * position in either case. Matchers are not affected, but borrowed texts become invalid. */
bool search_index_defrag_step(struct search_index *index, struct mem_defrag *mem);

/* Allocated bytes. O(1). */
size_t search_index_bytes(const struct search_index *index);

/* For FT.INFO. The texts are borrowed until the index changes. */
struct search_index_info {
    uint64_t documents, terms, postings, failures;
    uint64_t document_bytes, posting_bytes, sort_bytes, vector_bytes;
    uint64_t unlinked_vectors;
    struct bytes last_error, last_error_key;
};

struct search_index_info search_index_info(const struct search_index *index);

/* Asserts all invariants. */
void search_index_check(const struct search_index *index);
