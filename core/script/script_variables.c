/* script_variables.c: copies the memory of a library's variables, and compares it later.
 *
 * Whatever way a call takes to change a variable, be it an alias, rawset, a metamethod or table.sort, it must write to
 * one of the objects that were reachable before. So comparing those objects is sound, and needs no look at the source.
 * Tables that a call builds for itself are not among them.
 *
 *   I1  The image keeps each object that it has seen alive, strings too. So equal addresses mean the same object.
 *   I2  The parts of a table are read only after its header has shown that they have the same place and size.
 *
 * The shared tables, such as `string`, are read-only views (lua_readonly.h), and are left out. Equal contents can
 * have different bytes, as after an insertion and a removal. That counts as a change. */
#include "core/script/script_variables.h"

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/script/lua_internals.h"
#include "core/script/lua_readonly.h"

#include <lauxlib.h>
#include <string.h>

enum { IMAGE_BYTES_MAX = 4 << 20, WALK_SLOTS = 8 };

struct image_upvalue {
    const struct lua_value *place;
    struct lua_value value;
};

/* The bytes of the array part and of the hash part follow. */
struct image_table {
    const struct lua_table_head *table;
    const void *array, *nodes, *metatable;
    size_t array_bytes, node_bytes;
};

struct script_variables {
    bool is_complete; /* if not, the image is empty */
    size_t upvalue_count;
    size_t table_bytes;
    struct image_upvalue upvalues[]; /* the tables follow */
};

static struct image_table image_table_of(const struct lua_table_head *table) {
    return (struct image_table){.table = table,
                                .array = table->array,
                                .nodes = table->nodes,
                                .metatable = table->metatable,
                                .array_bytes = luaH_realasize(table) * sizeof(struct lua_value),
                                .node_bytes = (size_t)TABLE_NODE_BYTES << table->log2_nodes};
}

/* ---- recording ---- */

/* A breadth-first search. `queue` and `seen` are stack indexes of tables. */
struct image_walk {
    lua_State *L;
    int queue; /* an array of the objects that have been reached (I1) */
    int seen;  /* a set of the addresses of those objects, and of their upvalues */
    lua_Integer queued_count;
    struct DYNARRAY(struct image_upvalue) upvalues;
    struct buf tables;
    bool is_complete;
};

static bool image_is_first_visit(const struct image_walk *walk, const void *address) {
    bool is_first = lua_rawgetp(walk->L, walk->seen, address) == LUA_TNIL;
    lua_pop(walk->L, 1);
    lua_pushboolean(walk->L, true);
    lua_rawsetp(walk->L, walk->seen, address);
    return is_first;
}

/* Pops a value, and queues it if it is an object that has not been seen. */
static void image_reach(struct image_walk *walk) {
    const void *address = lua_topointer(walk->L, -1);
    if (address != NULL && image_is_first_visit(walk, address))
        lua_rawseti(walk->L, walk->queue, ++walk->queued_count);
    else
        lua_pop(walk->L, 1);
}

/* Returns false, and gives the image up, if `bytes` more would make it too large. */
static bool image_has_room(struct image_walk *walk, size_t bytes) {
    walk->is_complete &=
        walk->upvalues.count * sizeof(struct image_upvalue) + walk->tables.len + bytes <= IMAGE_BYTES_MAX;
    return walk->is_complete;
}

static void image_visit_function(struct image_walk *walk, int function) {
    lua_State *L = walk->L;
    for (int i = 1; lua_getupvalue(L, function, i) != NULL; i++) {
        const void *id = lua_upvalueid(L, function, i);
        const struct lua_value *place =
            lua_iscfunction(L, function) ? id : ((const struct lua_upvalue_head *)id)->value;
        must((place->tag & TAG_TYPE_MASK) == lua_type(L, -1)); /* the layout is as expected */
        struct image_upvalue upvalue = {place, {.as = place->as, .tag = place->tag}};
        if (image_is_first_visit(walk, place) && image_has_room(walk, sizeof upvalue))
            DYNARRAY_PUSH(&walk->upvalues, upvalue);
        image_reach(walk);
    }
}

static void image_visit_table(struct image_walk *walk, int table) {
    lua_State *L = walk->L;
    struct image_table head = image_table_of(lua_topointer(L, table));
    if (lua_readonly_unwrap(L, table) ||
        !image_has_room(walk, sizeof head + head.array_bytes + head.node_bytes))
        return;
    buf_put(&walk->tables, &head, sizeof head);
    buf_put_bytes(&walk->tables, bytes_of(head.array, head.array_bytes));
    buf_put_bytes(&walk->tables, bytes_of(head.nodes, head.node_bytes));
    if (lua_getmetatable(L, table))
        image_reach(walk);
    for (lua_pushnil(L); lua_next(L, table);) {
        image_reach(walk);
        lua_pushvalue(L, -1);
        image_reach(walk);
    }
}

static void image_push(const struct image_walk *walk) {
    size_t count = walk->is_complete ? walk->upvalues.count : 0;
    struct bytes tables = walk->is_complete ? buf_bytes(&walk->tables) : BYTES_NONE;
    struct script_variables *image =
        lua_newuserdatauv(walk->L, sizeof *image + count * sizeof *image->upvalues + tables.len, 1);
    *image = (struct script_variables){
        .is_complete = walk->is_complete, .upvalue_count = count, .table_bytes = tables.len};
    for (size_t i = 0; i < count; i++)
        image->upvalues[i] = walk->upvalues.items[i];
    if (tables.len != 0)
        memcpy(image->upvalues + image->upvalue_count, tables.ptr, tables.len);
}

void script_variables_record(lua_State *L) {
    must(lua_checkstack(L, WALK_SLOTS));
    int queue = lua_gettop(L), object = queue + 2;
    struct image_walk walk = {.L = L,
                              .queue = queue,
                              .seen = queue + 1,
                              .queued_count = (lua_Integer)lua_rawlen(L, queue),
                              .is_complete = true};
    lua_newtable(L);
    for (lua_Integer i = 1; i <= walk.queued_count && walk.is_complete; i++) {
        int type = lua_rawgeti(L, queue, i);
        if (type == LUA_TFUNCTION)
            image_visit_function(&walk, object);
        else if (type == LUA_TTABLE)
            image_visit_table(&walk, object);
        else
            walk.is_complete = type == LUA_TSTRING;
        lua_settop(L, walk.seen);
    }
    lua_pop(L, 1);
    image_push(&walk);
    lua_insert(L, queue);
    lua_setiuservalue(L, queue, 1); /* I1 */
    DYNARRAY_DEINIT(&walk.upvalues);
    buf_deinit(&walk.tables);
}

/* ---- comparing ---- */

static bool image_has_same_table(const struct image_table *then) {
    struct image_table now = image_table_of(then->table);
    const char *array = (const char *)(then + 1), *nodes = array + then->array_bytes;
    if (memcmp(&now, then, sizeof now) != 0) /* I2 */
        return false;
    return (now.array_bytes == 0 || memcmp(now.array, array, now.array_bytes) == 0) &&
           memcmp(now.nodes, nodes, now.node_bytes) == 0;
}

bool script_variables_are_unchanged(const struct script_variables *image) {
    const struct image_upvalue *end = image->upvalues + image->upvalue_count;
    for (const struct image_upvalue *then = image->upvalues; then < end; then++)
        if (then->place->tag != then->value.tag || then->place->as.integer != then->value.as.integer)
            return false;
    for (size_t at = 0; at < image->table_bytes;) {
        const struct image_table *then = (const void *)((const char *)end + at);
        if (!image_has_same_table(then))
            return false;
        at += sizeof *then + then->array_bytes + then->node_bytes;
    }
    return image->is_complete;
}
