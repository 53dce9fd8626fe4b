/* json_doc.h: a document: the owner of a stored value (json_value.h), and the changes to it.
 *
 * A small document is one block, the packed value itself, which changes reallocate. A large one has a fixed block with
 * a copy-on-write slot (core/ds/cow.h), and a change touches O(log n) small blocks for each level of nesting above the
 * changed value. Adding or dropping a value also takes time in proportion to that value.
 *
 * The caller keeps the depth within JSON_DEPTH_MAX and the text within JSON_DOC_TEXT_MAX. Thread: one at a time. */
#pragma once

#include "core/base/budget.h"
#include "core/json/json_value.h"

struct mem_defrag;

#define JSON_DOC_TEXT_MAX UINT64_C(0xffffffff)

/* A handle to a document. Functions that change the document may update it. */
struct json_doc {
    void *block; /* the packed root value, or a struct json_large */
    bool is_large;
    uint64_t seed; /* secret, for the hashes of names; needed only to change a small document */
};

/* Gives a document with a copy of the value. */
struct json_doc json_doc_new(const struct json_value *value, uint64_t seed);
struct json_doc json_doc_dup(struct json_doc doc);

/* Frees blocks until the budget ends. Returns true when done; until then no other operation is allowed. */
bool json_doc_free_step(struct json_doc doc, struct budget *budget);

/* Frees the document. Its block may be NULL. */
void json_doc_free(struct json_doc doc);

const struct json_value *json_doc_root(struct json_doc doc);

/* Allocated bytes and blocks. O(1). */
size_t json_doc_bytes(struct json_doc doc);
size_t json_doc_blocks(struct json_doc doc);

/* The json_write_bound of the root. O(1) for a large document, also a frozen one. */
uint64_t json_doc_text_bound(struct json_doc doc);

/* The document's copy-on-write slot, or NULL for a small document. */
struct cow **json_doc_cow(struct json_doc doc);

/* As value_ops.defrag, with `position_count` positions, which are initially zero. */
bool json_doc_defrag(struct json_doc *doc, uint64_t *positions, size_t position_count,
                     struct mem_defrag *defrag);

/* Asserts all invariants. */
void json_doc_check(struct json_doc doc);

/* The bytes that a value and all that it references occupy, or `bytes_max` if that is less. O(result). */
size_t json_doc_value_bytes(const struct json_value *value, size_t bytes_max);

/* ---- changes; values and names are copied, and must not point into the document ---- */

struct json_step {
    struct bytes name; /* of a member; a NULL pointer for an element */
    uint32_t index;    /* of an element */
};

/* The location of a value: the names and indexes that lead to it from the root. */
struct json_place {
    unsigned depth;
    struct json_step steps[JSON_DEPTH_MAX + 1];
};

/* The value at a place, or NULL if there is none. */
const struct json_value *json_doc_find(struct json_doc doc, const struct json_place *place);

/* Replaces an existing value, or adds a member to an existing object. The root of a large document cannot be replaced:
 * make a new document. */
void json_doc_put(struct json_doc *doc, const struct json_place *place, const struct json_value *value);

/* Removes an existing value other than the root. The last member of an object takes the place of a removed one. */
void json_doc_remove(struct json_doc *doc, const struct json_place *place);

/* These change the array at `place`. json_doc_insert inserts before `index`, which may be the count. json_doc_cut
 * removes `count` existing elements from `index` on. */
void json_doc_insert(struct json_doc *doc, const struct json_place *place, uint32_t index,
                     const struct json_value *value);
void json_doc_cut(struct json_doc *doc, const struct json_place *place, uint32_t index, uint32_t count);

/* Appends valid UTF-8 to the string at `place`, in amortised O(text). */
void json_doc_append_text(struct json_doc *doc, const struct json_place *place, struct bytes text);
