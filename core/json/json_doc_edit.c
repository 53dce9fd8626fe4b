/* json_doc_edit.c: changes documents. The invariants I1 to I3 are listed in json_doc.c.
 *
 * The route from the root to a container leads first through trees, and then through packed containers. The first
 * packed container on the route is the *outer* value. Any change inside it rewrites it as a whole, which is cheap
 * because it has at most 4,096 bytes. For example, in a huge array of small objects, setting $[7].a.b rewrites element
 * 7.
 *
 * If the result would be too large to pack, or would contain a reference, the outer value first becomes a tree, and the
 * change is tried again. A tree never becomes packed again. */
#include "core/json/json_doc_internal.h"
#include "core/json/json_string.h"
#include "core/json/json_write.h"

/* A value, and what must be updated when it changes. */
struct spot {
    const struct json_value *value;
    const struct json_value *outer; /* the outermost packed value around `value`, or else `value` itself */
    struct json_tree *tree;         /* the tree that has `outer` as an item; NULL if `outer` is the root */
    uint32_t index;                 /* the position of `outer` in `tree` */
    unsigned packed_count;
    /* The offsets in `outer` of the containers around the value, and of the value itself. Their lengths change with
     * it. */
    uint16_t packed[JSON_DEPTH_MAX + 1];
};

/* A change to the items of one container. */
struct change {
    uint32_t index;
    uint32_t removed;  /* items removed from `index` on; a member that gets `value` keeps its name */
    struct bytes name; /* of a new member */
    const struct json_value *value; /* the value to put at `index`; NULL if items are only removed */
};

static bool find_step(const struct json_value *v, const struct json_step *step, struct json_iter *it_out) {
    if (step->name.ptr != NULL)
        return json_value_kind(v) == JSON_OBJECT && json_value_find_name(v, step->name, it_out);
    return json_value_kind(v) == JSON_ARRAY && json_value_find_index(v, step->index, it_out);
}

static bool find_spot(struct json_doc doc, const struct json_step *steps, unsigned depth, struct spot *spot) {
    spot->value = spot->outer = json_doc_root(doc);
    spot->tree = NULL;
    spot->index = 0;
    spot->packed[0] = 0;
    spot->packed_count = 1;
    for (unsigned i = 0; i < depth; i++) {
        struct json_iter it;
        if (!find_step(spot->value, &steps[i], &it))
            return false;
        if (json_value_is_reference(spot->value)) {
            spot->tree = json_value_tree(spot->value);
            spot->index = it.index;
            spot->outer = it.value;
        } else {
            spot->packed[spot->packed_count++] = (uint16_t)(it.value - spot->outer);
        }
        spot->value = it.value;
    }
    return true;
}

static void get_spot(struct json_doc doc, const struct json_step *steps, unsigned depth, struct spot *spot) {
    bool exists = find_spot(doc, steps, depth, spot);
    must(exists);
}

const struct json_value *json_doc_find(struct json_doc doc, const struct json_place *place) {
    struct spot spot;
    return find_spot(doc, place->steps, place->depth, &spot) ? spot.value : NULL;
}

static void replace_small(struct json_doc *doc, struct json_doc by) {
    must(!doc->is_large);
    json_doc_free(*doc);
    *doc = by;
}

/* Turns the spot's outer value into a tree. That makes a small document large, and invalidates the spot. */
static void unpack_outer(struct json_doc *doc, const struct spot *spot) {
    struct json_pool own = {.seed = doc->seed};
    struct json_pool *pool = doc->is_large ? &((struct json_large *)doc->block)->pool : &own;
    struct json_value reference[JSON_REFERENCE_BYTES_MAX];
    struct json_iter it;
    json_iter_init(&it, spot->outer, 0, NULL);
    struct json_tree *tree = json_tree_new(pool, it.is_object, reference);
    while (json_iter_next(&it))
        json_tree_insert(pool, tree, it.index, it.name, it.value);
    if (doc->is_large)
        json_tree_replace(pool, spot->tree, spot->index, reference);
    else
        replace_small(doc, json_doc__adopt(pool, reference));
}

static struct bytes between(const struct json_value *from, const struct json_value *to) {
    return bytes_of(from, (size_t)(to - from));
}

/* Writes the changed outer value to `to`. Returns false if it cannot be packed. */
static bool rewrite_outer(const struct spot *spot, const struct change *c, const struct json_value *name,
                          uint8_t to[JSON_PACKED_BYTES_MAX]) {
    bool is_object = spot->value->tag == JSON_TAG_OBJECT;
    uint32_t count = json_value_count(spot->value) + (c->value != NULL) - c->removed;
    const struct json_value *from =
        json_tree_skip(spot->value + JSON_PACKED_HEADER_BYTES, c->index, is_object);
    const struct json_value *rest = json_tree_skip(from, c->removed, is_object);
    struct bytes parts[4] = {0};
    if (c->value != NULL) {
        if (json_value_is_reference(c->value) || (name != NULL && json_value_is_reference(name)))
            return false;
        parts[1] = is_object ? json_value_view(name != NULL ? name : from) : BYTES_NONE;
        parts[2] = json_value_view(c->value);
    } else if (is_object && c->index != count) {
        const struct json_value *last = json_tree_skip(rest, count - c->index - 1, true);
        parts[2] = between(rest, last);
        rest = json_value_after(spot->value);
        parts[1] = between(last, rest);
    }
    parts[0] = between(spot->outer, from);
    parts[3] = between(rest, json_value_after(spot->outer));
    size_t bytes = parts[0].len + parts[1].len + parts[2].len + parts[3].len;
    if (bytes > JSON_PACKED_BYTES_MAX || count > JSON_PACKED_COUNT_MAX)
        return false;
    char *at = (char *)to;
    for (size_t i = 0; i < COUNT_OF(parts); i++)
        at = bytes_copy_short(at, parts[i]);
    for (unsigned i = 0; i < spot->packed_count; i++) {
        size_t length =
            json_value__length(spot->outer + spot->packed[i]) + bytes - json_value_bytes(spot->outer);
        memcpy(to + spot->packed[i] + 1, &(uint16_t){(uint16_t)length}, 2);
    }
    to[spot->value - spot->outer + 3] = (uint8_t)count;
    return true;
}

/* The change in the bound of the text, modulo 2^64. Each item counts with the comma or bracket after it. */
static uint64_t text_change(const struct json_value *container, const struct change *c,
                            const struct json_value *name) {
    uint32_t count = json_value_count(container);
    uint64_t change = (uint64_t)(count + (c->value != NULL) - c->removed == 0) - (count == 0);
    struct json_iter it;
    change += (name != NULL ? json_write_bound(name) + 1 : 0) +
              (c->value != NULL ? json_write_bound(c->value) + 1 : 0);
    json_iter_init(&it, container, c->index, NULL);
    for (uint32_t left = c->removed; left != 0 && json_iter_next(&it); left--)
        change -= (it.name != NULL && c->value == NULL ? json_write_bound(it.name) + 1 : 0) +
                  json_write_bound(it.value) + 1;
    return change;
}

static void change_tree(struct json_pool *pool, const struct json_value *container, const struct change *c,
                        const struct json_value *name) {
    struct json_tree *tree = json_value_tree(container);
    struct json_value new_name[JSON_REFERENCE_BYTES_MAX];
    struct json_value new_value[JSON_REFERENCE_BYTES_MAX];
    struct json_value old_name[JSON_REFERENCE_BYTES_MAX] = {{JSON_TAG_NULL}};
    struct json_iter it;
    json_iter_init(&it, container, c->index, NULL);
    for (uint32_t left = c->removed; left != 0 && json_iter_next(&it); left--) {
        json_doc__release(pool, it.value);
        if (it.name != NULL && it.name->tag == JSON_TAG_LONG_STRING && c->value == NULL)
            memcpy(old_name, it.name, sizeof old_name);
    }
    if (c->value != NULL && c->removed != 0)
        json_tree_replace(pool, tree, c->index, json_doc__copy(pool, c->value, new_value));
    else if (c->value != NULL)
        json_tree_insert(pool, tree, c->index, name != NULL ? json_doc__copy(pool, name, new_name) : NULL,
                         json_doc__copy(pool, c->value, new_value));
    else if (tree->is_object)
        json_tree_remove_member(pool, tree, c->index);
    else
        json_tree_cut(pool, tree, c->index, c->removed);
    json_doc__release(pool, old_name);
}

/* Applies a change to a container. `steps` lead to the container, and `spot` has been found with them. */
static void apply(struct json_doc *doc, const struct json_step *steps, unsigned depth, struct spot *spot,
                  const struct change *c) {
    union json_scratch scratch;
    uint8_t rewritten[JSON_PACKED_BYTES_MAX];
    const struct json_value *outer = (const struct json_value *)rewritten;
    const struct json_value *name = c->name.ptr != NULL ? json_value_from_string(c->name, &scratch) : NULL;
    while (!json_value_is_reference(spot->value) && !rewrite_outer(spot, c, name, rewritten)) {
        unpack_outer(doc, spot);
        get_spot(*doc, steps, depth, spot);
    }
    if (!doc->is_large) {
        replace_small(doc, json_doc_new(outer, doc->seed));
        return;
    }
    struct json_large *large = doc->block;
    large->text_bound += text_change(spot->value, c, name); /* I2 */
    if (json_value_is_reference(spot->value))
        change_tree(&large->pool, spot->value, c, name);
    else
        json_tree_replace(&large->pool, spot->tree, spot->index, outer);
}

/* Replaces, adds or, without a value, removes what the last step names. */
static void change_item(struct json_doc *doc, const struct json_place *place,
                        const struct json_value *value) {
    const struct json_step *last = &place->steps[place->depth - 1];
    struct spot spot;
    struct json_iter it;
    get_spot(*doc, place->steps, place->depth - 1, &spot);
    struct change c = {.index = json_value_count(spot.value), .name = last->name, .value = value};
    if (find_step(spot.value, last, &it))
        c = (struct change){.index = it.index, .removed = 1, .value = value};
    else
        must(value != NULL && last->name.ptr != NULL && json_value_kind(spot.value) == JSON_OBJECT);
    apply(doc, place->steps, place->depth - 1, &spot, &c);
}

void json_doc_put(struct json_doc *doc, const struct json_place *place, const struct json_value *value) {
    if (place->depth == 0)
        replace_small(doc, json_doc_new(value, doc->seed));
    else
        change_item(doc, place, value);
}

void json_doc_remove(struct json_doc *doc, const struct json_place *place) {
    must(place->depth != 0);
    change_item(doc, place, NULL);
}

static void change_array(struct json_doc *doc, const struct json_place *place, const struct change *c) {
    struct spot spot;
    get_spot(*doc, place->steps, place->depth, &spot);
    must(json_value_kind(spot.value) == JSON_ARRAY);
    must((uint64_t)c->index + c->removed <= json_value_count(spot.value));
    apply(doc, place->steps, place->depth, &spot, c);
}

void json_doc_insert(struct json_doc *doc, const struct json_place *place, uint32_t index,
                     const struct json_value *value) {
    change_array(doc, place, &(struct change){.index = index, .value = value});
}

void json_doc_cut(struct json_doc *doc, const struct json_place *place, uint32_t index, uint32_t count) {
    if (count != 0)
        change_array(doc, place, &(struct change){.index = index, .removed = count});
}

static void grow_long_string(struct json_large *large, const struct spot *spot, struct bytes text) {
    struct json_value reference[JSON_REFERENCE_BYTES_MAX];
    char *block = json_value__pointer(spot->value);
    size_t len = json_value_string(spot->value).len;
    if (len + text.len > mem_usable(block)) {
        char *larger = memcpy(json_tree_pool_alloc(&large->pool, len + text.len + len / 4), block, len);
        json_tree_pool_free(&large->pool, block);
        block = larger;
    }
    (void)bytes_copy_short(block + len, text); /* I3 */
    large->text_bound += json_string_escaped_len(text);
    json_value_put_long_string(reference, bytes_of(block, len + text.len));
    if (spot->tree != NULL)
        json_tree_replace(&large->pool, spot->tree, spot->index, reference);
    else
        memcpy(large->root, reference, sizeof reference);
}

void json_doc_append_text(struct json_doc *doc, const struct json_place *place, struct bytes text) {
    struct spot spot;
    struct buf joined = {0};
    union json_scratch scratch;
    get_spot(*doc, place->steps, place->depth, &spot);
    if (spot.value->tag == JSON_TAG_LONG_STRING) {
        grow_long_string(doc->block, &spot, text);
        return;
    }
    buf_put_bytes(&joined, json_value_string(spot.value));
    buf_put_bytes(&joined, text);
    json_doc_put(doc, place, json_value_from_string(buf_bytes(&joined), &scratch));
    buf_deinit(&joined);
}
