/* script_variables.c: copies the memory of a library's variables, and compares it after a call.
 *
 * Whatever way a call takes to change a variable, be it an alias, rawset, a metamethod or table.sort, it must write to
 * one of the objects that were reachable before. So comparing those objects is sound, and needs no look at the source.
 * Tables that a call builds for itself are not among them.
 *
 * Upvalues are copied once. Tables can be large, so they only get a mark, and are copied before a call first writes to
 * them. Each assignment reports that, and so does each C function that writes to a script's table.
 *
 *   I1  The image keeps each object that it has seen alive, strings too. So equal addresses mean the same object.
 *   I2  The parts of a table are read only after its header has shown that they have the same place and size.
 *   I3  Each table of the variables either has TABLE_SPARE_FLAG or is in `written`, which is empty between calls.
 *
 * The shared tables, such as `string`, are read-only views (lua_readonly.h), and are left out. Equal contents can
 * have different bytes, as after an insertion and a removal. That counts as a change. */
#include "core/script/script_variables.h"

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/script/lua_internals.h"
#include "core/script/lua_readonly.h"
#include "core/script/script_lua.h"

#include <lauxlib.h>
#include <string.h>

enum { WALK_SLOTS = 8, NEWINDEX_CHAIN_MAX = 2000 /* as in Lua */ };

struct image_upvalue {
    const struct lua_value *place;
    struct lua_value value;
};

/* The bytes of the array part and of the hash part follow. */
struct image_table {
    struct lua_table_head *table;
    const void *array, *nodes, *metatable;
    size_t array_bytes, node_bytes;
};

struct script_variables {
    bool is_complete;   /* the variables include no coroutine or userdata */
    struct buf written; /* struct image_table */
    size_t upvalue_count;
    struct image_upvalue upvalues[];
};

static struct image_table image_table_of(struct lua_table_head *table) {
    return (struct image_table){.table = table,
                                .array = table->array,
                                .nodes = table->nodes,
                                .metatable = table->metatable,
                                .array_bytes = luaH_realasize(table) * sizeof(struct lua_value),
                                .node_bytes = (size_t)TABLE_NODE_BYTES << table->log2_nodes};
}

static struct lua_table_head *image_table_at(lua_State *L, int index) {
    return (struct lua_table_head *)(uintptr_t)lua_topointer(L, index);
}

/* ---- recording ---- */

/* A breadth-first search. `queue` and `seen` are stack indexes of tables. */
struct image_walk {
    lua_State *L;
    int queue; /* an array of the objects that have been reached (I1) */
    int seen;  /* a set of the addresses of those objects, and of their upvalues */
    lua_Integer queued_count;
    struct DYNARRAY(struct image_upvalue) upvalues;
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

static void image_visit_function(struct image_walk *walk, int function) {
    lua_State *L = walk->L;
    for (int i = 1; lua_getupvalue(L, function, i) != NULL; i++) {
        const void *id = lua_upvalueid(L, function, i);
        const struct lua_value *place =
            lua_iscfunction(L, function) ? id : ((const struct lua_upvalue_head *)id)->value;
        must((place->tag & TAG_TYPE_MASK) == lua_type(L, -1)); /* the layout is as expected */
        struct image_upvalue upvalue = {place, {.as = place->as, .tag = place->tag}};
        if (image_is_first_visit(walk, place))
            DYNARRAY_PUSH(&walk->upvalues, upvalue);
        image_reach(walk);
    }
}

static void image_visit_table(struct image_walk *walk, int table) {
    lua_State *L = walk->L;
    if (lua_readonly_unwrap(L, table))
        return;
    image_table_at(L, table)->flags |= TABLE_SPARE_FLAG;
    if (lua_getmetatable(L, table))
        image_reach(walk);
    for (lua_pushnil(L); lua_next(L, table);) {
        image_reach(walk);
        lua_pushvalue(L, -1);
        image_reach(walk);
    }
}

static void image_push(const struct image_walk *walk) {
    size_t count = walk->upvalues.count;
    struct script_variables *image =
        lua_newuserdatauv(walk->L, sizeof *image + count * sizeof *image->upvalues, 1);
    *image = (struct script_variables){.is_complete = walk->is_complete, .upvalue_count = count};
    for (size_t i = 0; i < count; i++)
        image->upvalues[i] = walk->upvalues.items[i];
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
}

/* ---- compiling ---- */

/* The interpreter overwrites an existing field without any call that could be wrapped. So the instruction TBC comes
 * first, with the table as its operand. It only calls lua_bugs_mark_to_close, and sets no register, so error messages
 * name the same variables. */
enum { OPCODE_GET_UPVALUE = 9, OPCODE_TBC = 55 };

static const char writes_are_reported = 0; /* the address is a key in the registry */

int luaK_codeABCk(struct lua_compiler_head *compiler, int opcode, int a, int b, int c, int k);
void luaK_checkstack(struct lua_compiler_head *compiler, int count);
void luaK_exp2nextreg(struct lua_compiler_head *compiler, struct lua_expression_head *expression);
void luaK_exp2val(struct lua_compiler_head *compiler, struct lua_expression_head *expression);
LUA_WRAP(luaK_storevar, void, script_variables_compile_assignment, struct lua_compiler_head *,
         struct lua_expression_head *, struct lua_expression_head *);

void script_variables_watch(lua_State *L) {
    lua_pushboolean(L, true);
    lua_rawsetp(L, LUA_REGISTRYINDEX, &writes_are_reported);
}

static bool writes_must_report(const struct lua_lexer_head *lexer, const struct lua_expression_head *target) {
    if (target->kind < EXPRESSION_FIRST_FIELD || target->kind > EXPRESSION_LAST_FIELD)
        return false;
    if (lexer->token.kind == ',' ||
        lexer->token.kind == '}') /* a field of a constructor, so the table is new */
        return false;
    lua_State *L = lexer->L;
    bool is_reported = lua_rawgetp(L, LUA_REGISTRYINDEX, &writes_are_reported) != LUA_TNIL;
    lua_pop(L, 1);
    return is_reported;
}

/* Returns a register that holds the table of `target`. Ends the jumps of `value`, which could skip TBC. */
static int writes_load_table(struct lua_compiler_head *compiler, const struct lua_expression_head *target,
                             struct lua_expression_head *value) {
    if (target->kind != EXPRESSION_UPVALUE_FIELD) {
        luaK_exp2val(compiler, value);
        return target->as.field.table;
    }
    luaK_exp2nextreg(compiler, value);
    luaK_checkstack(compiler, 1);
    int first_free = value->as.place + 1;
    luaK_codeABCk(compiler, OPCODE_GET_UPVALUE, first_free, target->as.field.table, 0, 0);
    return first_free;
}

ATTR_USED void script_variables_compile_assignment(struct lua_compiler_head *compiler,
                                                   struct lua_expression_head *target,
                                                   struct lua_expression_head *value) {
    if (writes_must_report(compiler->lexer, target))
        luaK_codeABCk(compiler, OPCODE_TBC, writes_load_table(compiler, target, value), 0, 0, 0);
    script_variables_compile_assignment_real(compiler, target, value);
}

/* ---- writing ---- */

static ATTR_NOINLINE void image_copy_table(lua_State *L, struct lua_table_head *table) {
    struct script_variables *image = script_lua_vm(L)->run->image;
    table->flags &= (uint8_t)~TABLE_SPARE_FLAG;
    if (image == NULL) /* the library has state by now */
        return;
    struct image_table head = image_table_of(table);
    buf_put(&image->written, &head, sizeof head); /* I3 */
    buf_put_bytes(&image->written, bytes_of(head.array, head.array_bytes));
    buf_put_bytes(&image->written, bytes_of(head.nodes, head.node_bytes));
}

void script_variables_note_assignment(lua_State *L, const struct lua_value *target) {
    for (int i = 0; i < NEWINDEX_CHAIN_MAX && (target->tag & TAG_TYPE_MASK) == LUA_TTABLE; i++) {
        struct lua_table_head *table = target->as.object;
        if (UNLIKELY(table->flags & TABLE_SPARE_FLAG))
            image_copy_table(L, table);
        if (LIKELY(table->metatable == NULL))
            return;
        target = luaT_gettmbyobj(L, target, EVENT_NEWINDEX);
    }
}

void script_variables_note_write(lua_State *L, int index) {
    if (lua_istable(L, index))
        script_variables_note_assignment(L, &(struct lua_value){.as.object = image_table_at(L, index),
                                                                .tag = LUA_TTABLE | TAG_COLLECTABLE});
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

static bool image_has_same_upvalues(const struct script_variables *image) {
    const struct image_upvalue *end = image->upvalues + image->upvalue_count;
    for (const struct image_upvalue *then = image->upvalues; then < end; then++)
        if (then->place->tag != then->value.tag || then->place->as.integer != then->value.as.integer)
            return false;
    return true;
}

bool script_variables_are_untouched(const struct script_variables *image) {
    return image->is_complete && image->written.len == 0 && image_has_same_upvalues(image);
}

bool script_variables_end_call(struct script_variables *image) {
    bool is_same = image->is_complete && image_has_same_upvalues(image);
    if (LIKELY(image->written.len == 0))
        return is_same;
    for (size_t at = 0; at < image->written.len;) {
        const struct image_table *then = (const void *)(image->written.ptr + at);
        is_same = is_same && image_has_same_table(then);
        then->table->flags |= TABLE_SPARE_FLAG; /* I3 */
        at += sizeof *then + then->array_bytes + then->node_bytes;
    }
    buf_deinit(&image->written);
    image->written = (struct buf){0};
    return is_same;
}
