/* json.c: the value_ops of JSON documents. The encoding is 1 for a large document. RedisJSON has no digest, so
 * DEBUG DIGEST covers the key and the type of a document, but not its contents. */
#include "core/types/json/json.h"

static struct json_doc doc_of(const void *object, uint8_t encoding) {
    return (struct json_doc){(void *)(uintptr_t)object, encoding != 0, 0};
}

struct entry *json_new(struct bytes key, struct json_doc doc) {
    return entry_new_object(key, VALUE_JSON, doc.is_large, doc.block);
}

struct json_doc json_doc_of(const struct entry *e, uint64_t seed) {
    return (struct json_doc){entry_object(e), entry_object_encoding(e) != 0, seed};
}

void json_set_doc(struct entry *e, struct json_doc doc) {
    entry_set_object(e, doc.is_large, doc.block);
}

static struct cow **ops_cow(void *object, uint8_t encoding) {
    return json_doc_cow(doc_of(object, encoding));
}

static bool ops_free_step(void *object, uint8_t encoding, struct budget *budget) {
    struct cow **slot = ops_cow(object, encoding);
    return (slot != NULL && cow_abandon(slot)) || json_doc_free_step(doc_of(object, encoding), budget);
}

static void ops_free(void *object, uint8_t encoding) {
    bool is_freed = ops_free_step(object, encoding, BUDGET_UNLIMITED);
    must(is_freed);
}

static size_t ops_bytes(const void *object, uint8_t encoding) {
    return json_doc_bytes(doc_of(object, encoding));
}

static size_t ops_free_effort(const void *object, uint8_t encoding) {
    return json_doc_blocks(doc_of(object, encoding));
}

static bool ops_defrag(void **object, uint8_t encoding, struct value_cursor *cursor,
                       struct mem_defrag *defrag) {
    struct json_doc doc = doc_of(*object, encoding);
    bool is_done = json_doc_defrag(&doc, cursor->at, COUNT_OF(cursor->at), defrag);
    *object = doc.block;
    return is_done;
}

static void *ops_dup(const void *object, uint8_t encoding) {
    return json_doc_dup(doc_of(object, encoding)).block;
}

static void ops_check(const void *object, uint8_t encoding) {
    json_doc_check(doc_of(object, encoding));
}

const struct value_ops json_value_ops = {
    .free = ops_free,
    .free_step = ops_free_step,
    .bytes = ops_bytes,
    .free_effort = ops_free_effort,
    .defrag = ops_defrag,
    .dup = ops_dup,
    .cow = ops_cow,
    .check = ops_check,
    .is_movable = true,
};
