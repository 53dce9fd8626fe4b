/* json_doc.c: copies, frees, defragments and checks documents.
 *
 * Most JSON documents are small, and should cost about as much memory as their text. A few are huge, and changing one
 * value in them must not rewrite the whole. So a value has two forms (json_value.h). A *packed* value is a run of bytes
 * without pointers. An array or object with more than 128 items or 4,096 bytes is instead a *reference* to a B+ tree
 * (json_tree.h), whose leaves hold packed values and further references. A string of more than 1,024 bytes is a
 * reference too, and so is every container around a reference.
 *
 * Example: {"id":7,"tags":["a","b"]} is a *small* document, one block of 21 bytes:
 *
 *     OBJECT 17 2 | 2 "id" | 135 | 4 "tags" | ARRAY 4 2 | 1 "a" | 1 "b"
 *
 * The two numbers after a container's tag are its length in bytes and its count; the tag 135 is the integer 7. When
 * JSON.ARRAPPEND adds a 129th element to the array, the document becomes *large*:
 *
 *     struct json_large --> object tree --> leaf: "id" 7 "tags" ARRAY_TREE
 *                                                                   |
 *                                           array tree --> leaves: "a" "b" ...
 *
 *   I1  The root of a large document is a reference. A small document has no references.
 *   I2  text_bound is the json_write_bound of the root, so that a snapshot can write a length before the text.
 *   I3  The bytes of a long string never change. The string only grows into the spare room of its block. Neither a
 *       snapshot nor a script's rollback looks at that room, because the length is stored in the reference.
 *
 * Documents share no names, so each stores those of its members. */
#include "core/base/min_max.h"
#include "core/json/json_doc_internal.h"
#include "core/json/json_string.h"
#include "core/json/json_write.h"

struct json_doc json_doc__adopt(const struct json_pool *pool, const struct json_value *root) {
    size_t bytes = json_value_bytes(root);
    if (!json_value_is_reference(root)) /* I1 */
        return (struct json_doc){memcpy(mem_alloc_tight(bytes), root, bytes), false, pool->seed};
    struct json_large *large = mem_alloc(sizeof *large);
    *large = (struct json_large){.pool = *pool, .text_bound = json_write_bound(root)};
    memcpy(large->root, root, bytes);
    return (struct json_doc){large, true, pool->seed};
}

const struct json_value *json_doc__copy(struct json_pool *pool, const struct json_value *value, void *to) {
    struct json_iter it;
    if (!json_value_is_reference(value))
        return value;
    if (value->tag == JSON_TAG_LONG_STRING) {
        struct bytes text = json_value_string(value);
        text.ptr = memcpy(json_tree_pool_alloc(pool, text.len), text.ptr, text.len);
        json_value_put_long_string(to, text);
        return to;
    }
    json_iter_init(&it, value, 0, NULL);
    struct json_tree *tree = json_tree_new(pool, it.is_object, to);
    while (json_iter_next(&it)) {
        uint8_t name[JSON_REFERENCE_BYTES_MAX];
        uint8_t item[JSON_REFERENCE_BYTES_MAX];
        json_tree_insert(pool, tree, it.index, it.name != NULL ? json_doc__copy(pool, it.name, name) : NULL,
                         json_doc__copy(pool, it.value, item));
    }
    return to;
}

void json_doc__release(struct json_pool *pool, const struct json_value *value) {
    struct json_iter it;
    if (value == NULL || !json_value_is_reference(value))
        return;
    if (value->tag == JSON_TAG_LONG_STRING) {
        json_tree_pool_free(pool, json_value__pointer(value));
        return;
    }
    for (json_iter_init(&it, value, 0, NULL); json_iter_next(&it);) {
        json_doc__release(pool, it.name);
        json_doc__release(pool, it.value);
    }
    json_tree_free(pool, json_value_tree(value));
}

void json_doc__add(struct json_pool *pool, const struct json_value *tree, const struct json_value *name,
                   const struct json_value *value) {
    struct json_iter old;
    if (name == NULL || !json_value_find_name(tree, json_value_string(name), &old)) {
        json_tree_insert(pool, json_value_tree(tree), json_value_count(tree), name, value);
        return;
    }
    json_doc__release(pool, name);
    json_doc__release(pool, old.value);
    json_tree_replace(pool, json_value_tree(tree), old.index, value);
}

static struct json_large *large_of(struct json_doc doc) {
    dcheck(doc.is_large);
    return doc.block;
}

struct json_doc json_doc_new(const struct json_value *value, uint64_t seed) {
    struct json_pool pool = {.seed = seed};
    uint8_t root[JSON_REFERENCE_BYTES_MAX];
    return json_doc__adopt(&pool, json_doc__copy(&pool, value, root));
}

struct json_doc json_doc_dup(struct json_doc doc) {
    return json_doc_new(json_doc_root(doc), doc.is_large ? large_of(doc)->pool.seed : doc.seed);
}

const struct json_value *json_doc_root(struct json_doc doc) {
    return doc.is_large ? large_of(doc)->root : doc.block;
}

size_t json_doc_bytes(struct json_doc doc) {
    return mem_usable(doc.block) + (doc.is_large ? large_of(doc)->pool.bytes : 0);
}

size_t json_doc_blocks(struct json_doc doc) {
    return 1 + (doc.is_large ? large_of(doc)->pool.blocks : 0);
}

uint64_t json_doc_text_bound(struct json_doc doc) {
    return doc.is_large ? large_of(doc)->text_bound : json_write_bound(doc.block);
}

struct cow **json_doc_cow(struct json_doc doc) {
    return doc.is_large ? &large_of(doc)->pool.cow : NULL;
}

static void set_pointer(const struct json_value *reference, const void *pointer) {
    memcpy((void *)(uintptr_t)json_value_payload(reference), &pointer, sizeof pointer);
}

/* Frees what a value references, leaf by leaf from the first, until the pool is down to `blocks_min` blocks. Returns
 * true when all is freed. The reference's pointer is then NULL, so that the next call skips it. */
static bool free_step(struct json_pool *pool, const struct json_value *value, size_t blocks_min) {
    if (!json_value_is_reference(value) || json_value__pointer(value) == NULL)
        return true;
    struct json_tree *tree = json_value_tree(value);
    for (uint32_t run; tree != NULL && tree->count != 0; json_tree_cut(pool, tree, 0, run)) {
        const struct json_value *at = json_tree_seek(tree, 0, NULL, &run);
        for (size_t left = (size_t)run << tree->is_object; left != 0; left--, at = json_value_after(at))
            if (json_value_is_reference(at) && !free_step(pool, at, blocks_min))
                return false;
        if (pool->blocks <= blocks_min)
            return false;
    }
    json_doc__release(pool, value);
    set_pointer(value, NULL);
    return true;
}

bool json_doc_free_step(struct json_doc doc, struct budget *budget) {
    struct json_large *large = doc.block;
    for (bool is_done = !doc.is_large; !is_done;) {
        if (!budget_has_left(budget))
            return false;
        size_t blocks = large->pool.blocks,
               step = (size_t)(budget_allowance(budget) - 1) / BUDGET_BLOCK_WORK + 1;
        is_done = free_step(&large->pool, large->root, blocks > step ? blocks - step : 0);
        budget_charge(budget, (int64_t)(1 + blocks - large->pool.blocks) * BUDGET_BLOCK_WORK);
    }
    mem_free(doc.block);
    return true;
}

void json_doc_free(struct json_doc doc) {
    bool is_freed = json_doc_free_step(doc, BUDGET_UNLIMITED);
    must(is_freed);
}

/* Defragments what a value references. positions[0] is the item at which this tree continues, and the later positions
 * belong to the trees inside it. A tree that is nested too deeply to have a position is done without a pause. */
static bool defrag_value(const struct json_value *value, uint64_t *positions, size_t position_count,
                         struct mem_defrag *defrag) {
    uint64_t own = 0;
    uint64_t *at = position_count != 0 ? positions : &own;
    size_t deeper_count = position_count != 0 ? position_count - 1 : 0;
    if (!json_value_is_reference(value))
        return true;
    set_pointer(value, mem_defrag(defrag, json_value__pointer(value)));
    struct json_tree *tree = json_value_tree(value);
    if (tree == NULL)
        return true;
    if (*at == 0) {
        tree->names = mem_defrag(defrag, tree->names);
        tree->old_names = mem_defrag(defrag, tree->old_names);
    }
    if (tree->count == 0)
        json_tree_defrag_leaf(tree, 0, defrag);
    for (uint32_t run; *at < tree->count;) {
        json_tree_defrag_leaf(tree, (uint32_t)*at, defrag);
        const struct json_value *item = json_tree_seek(tree, (uint32_t)*at, NULL, &run);
        for (; run != 0; run--, ++*at)
            for (int part = tree->is_object; part >= 0; part--, item = json_value_after(item))
                if (!defrag_value(item, at + 1, deeper_count, defrag))
                    return false;
        if (position_count != 0 && !budget_has_left(defrag->budget) && *at < tree->count)
            return false;
    }
    memset(at, 0, position_count * sizeof *at);
    return true;
}

bool json_doc_defrag(struct json_doc *doc, uint64_t *positions, size_t position_count,
                     struct mem_defrag *defrag) {
    if (!defrag_value(json_doc_root(*doc), positions, position_count, defrag))
        return false;
    doc->block = mem_defrag(defrag, doc->block);
    return true;
}

/* Checks a value, and adds the blocks that it references to *sum. */
static void check_value(const struct json_value *value, unsigned depth, struct json_pool *sum) {
    struct json_iter it;
    must(value->tag < JSON_TAG_END);
    must(json_value_bytes(value) <= JSON_PACKED_BYTES_MAX);
    if (json_value_kind(value) == JSON_STRING)
        must(json_string_valid_len(json_value_string(value)) == json_value_string(value).len);
    if (value->tag == JSON_TAG_LONG_STRING) {
        sum->bytes += mem_usable(json_value__pointer(value));
        sum->blocks++;
    }
    if (!json_value_is_container(value))
        return;
    size_t blocks = sum->blocks;
    must(depth < JSON_DEPTH_MAX);
    for (json_iter_init(&it, value, 0, NULL); json_iter_next(&it);) {
        must(it.name == NULL || json_value_kind(it.name) == JSON_STRING);
        if (it.name != NULL)
            check_value(it.name, depth + 1, sum);
        check_value(it.value, depth + 1, sum);
    }
    if (json_value_is_reference(value))
        json_tree_check(json_value_tree(value), sum);
    else
        must(it.next == json_value_after(value) && sum->blocks == blocks);
}

void json_doc_check(struct json_doc doc) {
    struct json_pool sum = {.bytes = mem_usable(doc.block), .blocks = 1};
    must(json_value_is_reference(json_doc_root(doc)) == doc.is_large); /* I1 */
    check_value(json_doc_root(doc), 0, &sum);
    must(sum.bytes == json_doc_bytes(doc) && sum.blocks == json_doc_blocks(doc));
    must(json_doc_text_bound(doc) == json_write_bound(json_doc_root(doc))); /* I2 */
}

size_t json_doc_value_bytes(const struct json_value *value, size_t bytes_max) {
    struct json_iter it;
    size_t bytes = json_value_bytes(value);
    if (value->tag == JSON_TAG_LONG_STRING)
        bytes += json_value_string(value).len;
    else if (json_value_is_reference(value))
        for (json_iter_init(&it, value, 0, NULL); bytes < bytes_max && json_iter_next(&it);) {
            bytes += it.name != NULL ? json_doc_value_bytes(it.name, bytes_max - bytes) : 0;
            bytes += json_doc_value_bytes(it.value, bytes_max - bytes);
        }
    return MIN_OF(bytes, bytes_max);
}
