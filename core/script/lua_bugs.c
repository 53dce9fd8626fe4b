/* lua_bugs.c: link-time wrappers for the bugs of Lua 5.4.4, the version of Debian 12. They do no harm in later ones.
 *
 * This is each bug that Lua has fixed from 5.4.5 to 5.4.9, by its commit. Scripts could reach these:
 *
 *   782ef85b  a comparison as the index of an upvalue        lua_bugs_index
 *   5ab6a575  the line of a call that spans lines            lua_bugs_set_line
 *   997f11f5  `break` does not close a loop's fourth value   lua_bugs_mark_to_close
 *   1e64c139  nested closing of coroutines is not counted    lua_bugs_mark_to_close
 *   3fe7be95  __close overwrites a message handler           lua_bugs_mark_to_close
 *   983bc433  a weak __newindex table is freed in a write    lua_bugs_insert
 *   0f781f83  no barrier if a table is its own __newindex    lua_bugs_note_newindex
 *   1b0f943d  the new metatable of a weak table is freed     lua_bugs_prepare_setmetatable
 *   8511e90b  a finalizer finds no room on the stack         lua_bugs_protected_call
 *   f4f4968f  half a metatable for buffers, out of memory    lua_bugs_open
 *   25da574f  an unprotected allocation for an error text    lua_bugs_open
 *   7923dbbf  unbounded recursion to name a field            lua_translate.c: hide_origin
 *   d1ee2a4d  a field of "_ENV" is called a global           lua_translate.c: hide_origin
 *   267ef461, 934fdd48  a constructor's counters overflow    lua_translate.c: parse_table
 *   f623b969  equal collation of unequal lengths             script_vm.c: script_vm_collate
 *   603b2c64  a stale stack pointer after __concat           lua_operators_concat
 *
 * Debian 12 has patched 1f3c6f45 and 42d40581; the second patch causes 603b2c64. Scripts cannot reach the others:
 *
 *   c764ca71, 26be2745, 02bab9fc  the translation has no bitwise operator, `//` or `%`
 *   a1089b41, af19891b, dfbde4c7  there is no utf8 or debug library
 *   ab859fe5, b18086ea            binary chunks are refused
 *   e288c5a9, 1b3f507f            the hook never yields
 *   a1f77a23                      the collector is never generational
 *   e282da49                      string.gmatch is that of lua_patterns.c
 *   196bb94d                      no function pops a luaL_Buffer with lua_settop
 *   2db966fc                      the registry has no loaded modules to search for a function's name
 *   f5e55be2                      there is no panic function, and scripts run protected
 *   5853c37a, 9f0c0fe0            these need a string of 2^63 bytes, or an int of 16 bits
 *   ae9a0cbb                      an assignment within a union, which GCC compiles as it was meant
 *   25b143dd, 21ff8de3, 30982bec, 9ac9d23f  these are in the stand-alone interpreter */
#include "core/script/lua_bugs.h"

#include "core/base/attr.h"
#include "core/script/lua_internals.h"
#include "core/script/lua_translate.h"
#include "core/script/script_variables.h"

#include <lauxlib.h>
#include <stddef.h>

/* ---- the compiler ---- */

void luaX_next(struct lua_lexer_head *lexer);
int luaK_exp2anyreg(struct lua_compiler_head *compiler, struct lua_expression_head *expression);
LUA_WRAP(luaK_exp2val, void, lua_bugs_index, struct lua_compiler_head *, struct lua_expression_head *);
LUA_WRAP(luaK_fixline, void, lua_bugs_set_line, struct lua_compiler_head *, int);

/* Compiles an index. A comparison must become a value before the code that loads the table. */
ATTR_USED void lua_bugs_index(struct lua_compiler_head *compiler, struct lua_expression_head *index) {
    if (index->kind == EXPRESSION_COMPARISON)
        (void)luaK_exp2anyreg(compiler, index);
    else
        lua_bugs_index_real(compiler, index);
}

/* Sets the line of the last instruction. If that is a call with a line mark, consumes the mark and uses its line. */
ATTR_USED void lua_bugs_set_line(struct lua_compiler_head *compiler, int line) {
    struct lua_lexer_head *lexer = compiler->lexer;
    if (lexer->token.kind == LUA_TRANSLATE_LINE_MARK) {
        luaX_next(lexer);
        line = (int)lexer->token.number;
        luaX_next(lexer);
    }
    lua_bugs_set_line_real(compiler, line);
}

/* ---- closing and finalizing ---- */

/* The userdata that owns the memory of a long luaL_Buffer. */
struct lua_buffer_box {
    void *block;
    size_t bytes;
};

static const char buffer_box_type[] = "_UBOX*";

LUA_WRAP(luaF_newtbcupval, void, lua_bugs_mark_to_close, lua_State *, struct lua_value *);
LUA_WRAP(luaD_pcall, int, lua_bugs_protected_call, lua_State *, void (*)(lua_State *, void *), void *,
         ptrdiff_t, ptrdiff_t);

/* Only the userdata of a luaL_Buffer is closed. The fourth value of a generic `for` is ignored, as in Lua 5.1, so no
 * script code runs as __close. A table comes here before an assignment to it (script_variables.c). */
ATTR_USED void lua_bugs_mark_to_close(lua_State *L, struct lua_value *slot) {
    if ((slot->tag & TAG_TYPE_MASK) == LUA_TUSERDATA)
        lua_bugs_mark_to_close_real(L, slot);
    else
        script_variables_note_assignment(L, slot);
}

/* Only the collector passes no `ctx`, with a finalizer and its object on top of the stack. A call of the finalizer
 * can fail for lack of stack or memory, and is not repeated. So a buffer, the only object that owns memory, is freed
 * without that call. */
ATTR_USED int lua_bugs_protected_call(lua_State *L, void (*body)(lua_State *, void *), void *ctx,
                                      ptrdiff_t top, ptrdiff_t handler) {
    struct lua_buffer_box *box = ctx == NULL ? luaL_testudata(L, -1, buffer_box_type) : NULL;
    if (LIKELY(box == NULL))
        return lua_bugs_protected_call_real(L, body, ctx, top, handler);
    void *allocator_ctx;
    lua_Alloc allocate = lib_get_allocator_real(L, &allocator_ctx);
    allocate(allocator_ctx, box->block, box->bytes, 0);
    *box = (struct lua_buffer_box){0};
    lua_pop(L, 2);
    return LUA_OK;
}

/* ---- weak tables ---- */

/* The start of each object that the collector manages. */
struct lua_object_head {
    void *next;
    uint8_t tag;
    uint8_t gc_marks;
};

/* An object with none of these marks is gray: the collector has reached it, but is not done with it. */
enum { MARKS_WHITE = 1 << 3 | 1 << 4, MARKS_BLACK = 1 << 5 };

LUA_WRAP(luaH_finishset, void, lua_bugs_insert, lua_State *, void *, const struct lua_value *,
         const struct lua_value *, struct lua_value *);

/* The table that Lua has last found as a __newindex. It may have been freed since. In the default TLS model, each
 * insertion would save its registers to read this. */
static thread_local struct lua_value last_newindex __attribute__((tls_model("initial-exec")));

/* If a metatable is its own __newindex, an assignment can overwrite that field. Lua reads the field again afterwards,
 * to tell the collector which table has changed. So it gets a copy, which it uses before any other code runs. */
const struct lua_value *lua_bugs_note_newindex(const struct lua_value *found) {
    if (found == NULL || (found->tag & TAG_TYPE_MASK) != LUA_TTABLE)
        return found;
    last_newindex = (struct lua_value){.as = found->as, .tag = found->tag};
    return &last_newindex;
}

/* Keeps the table in one of the stack's reserved slots meanwhile. */
static ATTR_NOINLINE void insert_anchored(lua_State *L, void *table, const struct lua_value *key,
                                          const struct lua_value *slot, struct lua_value *value) {
    struct lua_state_head *state = (struct lua_state_head *)L;
    state->top->as.object = table;
    state->top->tag = LUA_TTABLE | TAG_COLLECTABLE;
    state->top++;
    lua_bugs_insert_real(L, table, key, slot, value);
    state->top--;
}

/* Adds a key to a table, which can run the collector. Only a __newindex table may have no strong reference then. */
ATTR_USED void lua_bugs_insert(lua_State *L, void *table, const struct lua_value *key,
                               const struct lua_value *slot, struct lua_value *value) {
    if (LIKELY(table != last_newindex.as.object))
        lua_bugs_insert_real(L, table, key, slot, value);
    else
        insert_anchored(L, table, key, slot, value);
}

static unsigned color_of(lua_State *L, int index) {
    const struct lua_object_head *object = lua_topointer(L, index);
    return object->gc_marks & (MARKS_WHITE | MARKS_BLACK);
}

/* A table with weak keys and values stays gray, and is not visited again in that cycle. A full collection leaves every
 * object white, so there is at most one for each cycle that the collector starts by itself. */
void lua_bugs_prepare_setmetatable(lua_State *L, int index) {
    if (LIKELY(color_of(L, index) != 0) || !lua_getmetatable(L, index))
        return;
    lua_pop(L, 1);
    lua_gc(L, LUA_GCCOLLECT);
}

/* ---- a new state ---- */

/* Lua creates the metatable of buffers when it first needs one. */
static int open_buffers(lua_State *L) {
    luaL_Buffer buffer;
    const char *block = luaL_buffinitsize(L, &buffer, sizeof buffer.init + 1);
    const struct lua_buffer_box *box = luaL_testudata(L, -1, buffer_box_type);
    must(box != NULL);
    must(box->block == block);
    must(box->bytes == buffer.size);
    return 0;
}

static void check_layouts(lua_State *L) {
    static const char script[] = "local t = {[true] = 1} local function f(x) return t[x > 0] end "
                                 "return f(1) @1 == 1";
    must(luaL_loadbufferx(L, script, sizeof script - 1, "=check", "t") == LUA_OK);
    must(lua_pcall(L, 0, 1, 0) == LUA_OK);
    must(lua_toboolean(L, -1));
    lua_newtable(L);
    must((color_of(L, -1) & MARKS_WHITE) != 0);
    lua_pop(L, 2);
}

void lua_bugs_open(lua_State *L) {
    check_layouts(L);
    lua_pushcfunction(L, open_buffers);
    lua_call(L, 0, 0);
    /* Lua has one copy of each short string, so it needs no memory for this text while the registry has it. */
    lua_pushliteral(L, "error in error handling");
    (void)luaL_ref(L, LUA_REGISTRYINDEX);
}
