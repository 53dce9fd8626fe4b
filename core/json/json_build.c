/* json_build.c: builds the stored form while the parser runs.
 *
 * Each token is appended to one buffer in its packed form. An open container has a header with the length 0, which its
 * end fills in. A small document is therefore complete in the buffer, without any other allocation.
 *
 * When an open container has too many items or bytes to stay packed, its items move to a tree, and a reference replaces
 * its header. Later items collect behind the reference and move in batches. A container also becomes a tree at its end
 * if it contains a reference, or has a repeated name, which the tree then resolves. */
#include "core/json/json_build.h"

#include "core/base/min_max.h"
#include "core/json/json_doc_internal.h"

void json_build_init(struct json_build *b, uint64_t seed, size_t bytes_hint) {
    b->depth = b->depth_max = 0;
    b->pool = (struct json_pool){.seed = seed};
    b->levels[0].needs_tree = false;
    buf_init(&b->bytes);
    buf_reserve(&b->bytes, sizeof(union json_scratch) + MIN_OF(bytes_hint, JSON_PACKED_BYTES_MAX));
}

static struct json_value *value_at(const struct json_build *b, size_t offset) {
    return (struct json_value *)b->bytes.ptr + offset;
}

/* An open container still has the length 0, so the loop also visits its items. */
void json_build_deinit(struct json_build *b) {
    for (size_t at = 0; b->pool.blocks != 0; at += json_value_bytes(value_at(b, at)))
        json_doc__release(&b->pool, value_at(b, at));
    buf_deinit(&b->bytes);
}

const struct json_value *json_build_value(const struct json_build *b) {
    return value_at(b, 0);
}

struct json_doc json_build_take(struct json_build *b) {
    struct json_doc doc = json_doc__adopt(&b->pool, json_build_value(b));
    b->pool.blocks = 0;
    return doc;
}

/* Moves a container's items from the buffer to its tree, creating the tree if needed. Unless `is_last`, array elements
 * that do not fill a leaf stay in the buffer. */
static ATTR_NOINLINE bool move_to_tree(struct json_build *b, struct json_build_level *level, bool is_last) {
    struct json_value tree[JSON_REFERENCE_BYTES_MAX];
    const struct json_value *container = value_at(b, level->start);
    const struct json_value *at = json_value_after(container);
    const struct json_value *end = value_at(b, b->bytes.len);
    bool is_object = json_value_kind(container) == JSON_OBJECT;
    struct bytes rest = bytes_of(at, is_object ? 0 : (size_t)(end - at));
    if (json_value_is_reference(container))
        memcpy(tree, container, json_value_bytes(container));
    else
        (void)json_tree_new(&b->pool, is_object, tree);
    uint32_t count = json_value_count(tree);
    for (; is_object && at < end; at = json_tree_skip(at, 1, true))
        json_doc__add(&b->pool, tree, at, json_value_after(at));
    rest = json_tree_append(&b->pool, json_value_tree(tree), rest, is_last);
    level->count = is_object ? 0 : level->count - (json_value_count(tree) - count);
    level->needs_tree = true;
    size_t rest_at = (size_t)(rest.ptr - b->bytes.ptr);
    (void)buf_room(&b->bytes, sizeof tree); /* the reference is longer than a header */
    memmove(b->bytes.ptr + level->start + json_value_bytes(tree), b->bytes.ptr + rest_at, rest.len);
    memcpy(b->bytes.ptr + level->start, tree, json_value_bytes(tree));
    b->bytes.len = level->start + json_value_bytes(tree) + rest.len;
    return true;
}

static inline bool end_item(struct json_build *b) {
    struct json_build_level *level = &b->levels[b->depth];
    if (b->depth != 0 &&
        (++level->count > JSON_PACKED_COUNT_MAX || b->bytes.len - level->start > JSON_PACKED_BYTES_MAX))
        return move_to_tree(b, level, false);
    return true;
}

static ATTR_NOINLINE bool end_container(struct json_build *b) {
    struct json_build_level *level = &b->levels[b->depth--];
    if (level->needs_tree) {
        (void)move_to_tree(b, level, true);
        b->levels[b->depth].needs_tree = true;
    } else {
        uint8_t *header = (uint8_t *)value_at(b, level->start);
        memcpy(header + 1, &(uint16_t){(uint16_t)(b->bytes.len - level->start - JSON_PACKED_HEADER_BYTES)},
               2);
        header[3] = (uint8_t)level->count;
    }
    return end_item(b);
}

static ATTR_NOINLINE bool look_for_repeat(struct json_build *b, struct bytes name) {
    struct json_build_level *level = &b->levels[b->depth];
    const struct json_value *at = value_at(b, level->start + JSON_PACKED_HEADER_BYTES);
    for (uint32_t left = level->count; left != 0 && !level->needs_tree;
         left--, at = json_tree_skip(at, 1, true))
        level->needs_tree = bytes_equal(json_value_string(at), name);
    return true;
}

/* Checks whether the object already has this name. A 64-bit Bloom filter avoids the scan for most names. */
static inline bool end_name(struct json_build *b, struct bytes name) {
    uint64_t *names = &b->levels[b->depth].names;
    size_t hash =
        name.len != 0 ? name.len + 5ul * (uint8_t)name.ptr[0] + 11ul * (uint8_t)name.ptr[name.len - 1] : 0;
    uint64_t bit = UINT64_C(1) << hash % 64;
    if (UNLIKELY((*names & bit) != 0))
        return look_for_repeat(b, name);
    *names |= bit;
    return true;
}

static ATTR_NOINLINE bool add_any(struct json_build *b, const struct json_token *token) {
    size_t start = b->bytes.len;
    union json_scratch *room = (void *)buf_room(&b->bytes, sizeof *room);
    if (UNLIKELY(json_value_is_reference(json_value_from_token(token, room)))) {
        (void)json_doc__copy(&b->pool, &room->value, room);
        b->levels[b->depth].needs_tree = true;
    }
    buf_commit(&b->bytes, json_value_bytes(&room->value));
    if (token->kind <= JSON_TOKEN_NAME)
        return token->kind == JSON_TOKEN_NAME ? end_name(b, token->text) : end_item(b);
    must(b->depth < JSON_DEPTH_MAX);
    b->levels[++b->depth] = (struct json_build_level){.start = start};
    b->depth_max = MAX_OF(b->depth, b->depth_max);
    return true;
}

/* Most tokens are short strings. Their path makes only tail calls, which is why the helpers return true. */
bool json_build_add(void *ctx, const struct json_token *token) {
    enum { SHORT_BYTES_MAX = 32 }; /* copied without a call */
    struct json_build *b = ctx;
    struct bytes text = token->text;
    bool is_name = token->kind == JSON_TOKEN_NAME;
    if ((!is_name && token->kind != JSON_TOKEN_STRING) || !token->is_plain || text.len > SHORT_BYTES_MAX ||
        b->bytes.cap - b->bytes.len <= text.len)
        return token->kind == JSON_TOKEN_END ? end_container(b) : add_any(b, token);
    char *to = b->bytes.ptr + b->bytes.len;
    b->bytes.len += 1 + text.len;
    *to = (char)text.len;
    (void)bytes_copy_short(to + 1, text);
    return is_name ? end_name(b, text) : end_item(b);
}
