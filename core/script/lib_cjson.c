/* lib_cjson.c: the `cjson` library: lua-cjson behind wrappers that limit its input.
 *
 * lua-cjson allocates outside the VM's memory limit and must not be interrupted by a Lua error, so input is
 * measured first:
 *
 *   I1  Encoded JSON, with worst-case escaping, stays below CJSON_TEXT_MAX bytes.
 *   I2  No VM allocation fails inside the library: an upper bound of its needs is available before the call.
 *   I3  Nesting is at most CJSON_DEPTH_MAX levels, as under Lua 5.1.
 *
 * A wrapper calls the library function in its own Lua frame, so errors name the script's line, as in Redis. */
#include "core/base/attr.h"
#include "core/base/bytes.h"
#include "core/base/min_max.h"
#include "core/script/lib.h"
#include "core/script/lib_cjson_arrays.h"

#include <limits.h>
#include <lua-cjson.h>

enum {
    CJSON_TEXT_MAX = 1 << 30,
    CJSON_DEPTH_MAX = LIB_SLOTS_MAX / 3, /* a table, a key and a value for each */
    CJSON_UNCHECKED_BYTES = 1 << 20,
    CJSON_NUMBER_BYTES = 32,
    CJSON_HOLE_BYTES = 5, /* "null," */
    /* Upper bound of VM memory per decoded value: a table plus its slot in a growing parent. */
    CJSON_VALUE_BYTES = 200,
};

/* The upvalues of a wrapper: lua-cjson's settings, which the library expects first; the wrapped function; a value that
 * each wrapper uses in its own way; and the limit on the encoded size in bytes. */
enum { CJSON_SETTINGS = 1, CJSON_FUNCTION, CJSON_OWN, CJSON_LIMIT };

static int cjson_call_library(lua_State *L) {
    return lua_tocfunction(L, lua_upvalueindex(CJSON_FUNCTION))(L);
}

static void cjson_fail_for_memory(lua_State *L) {
    lua_pushliteral(L, "not enough memory");
    lua_error(L);
}

/* Raises "not enough memory" unless the VM could allocate `bytes` now. It finds out by allocating and freeing them
 * (I2). */
static void cjson_need_memory(lua_State *L, size_t bytes) {
    if (bytes > INT_MAX)
        cjson_fail_for_memory(L);
    void *ctx;
    lua_Alloc allocate = lua_getallocf(L, &ctx);
    void *block = allocate(ctx, NULL, 0, bytes);
    if (!block) {
        lua_gc(L, LUA_GCCOLLECT, 0);
        block = allocate(ctx, NULL, 0, bytes);
    }
    if (!block)
        cjson_fail_for_memory(L);
    allocate(ctx, block, bytes, 0);
}

/* ---- encode ---- */

/* An upper bound of a value's encoded size. */
struct measure {
    lua_State *L;
    size_t bytes;
    size_t bytes_max;
    size_t checked_bytes;   /* `bytes` when it was last compared with the VM's free memory */
    size_t control_run_max; /* see lib_cjson_arrays_encode */
    bool has_marked_arrays;
    bool is_too_deep; /* stop measuring: the library will reject the value */
};

/* A small table can refer to one string many times. Measuring cannot be killed, so it must end soon after the text has
 * outgrown the script's memory, and not only at `bytes_max`. */
static void measure_add(struct measure *m, size_t bytes) {
    m->bytes += bytes;
    if (m->bytes > m->bytes_max)
        cjson_fail_for_memory(m->L);
    if (m->bytes > 2 * m->checked_bytes + CJSON_UNCHECKED_BYTES) {
        cjson_need_memory(m->L, m->bytes);
        m->checked_bytes = m->bytes;
    }
}

static void measure_string(struct measure *m, int index) {
    enum { GROWTH = 6 }; /* "\u0000" */
    size_t len;
    const unsigned char *text = (const unsigned char *)lua_tolstring(m->L, index, &len);
    if (len > (m->bytes_max - m->bytes) / GROWTH) /* I1 */
        cjson_fail_for_memory(m->L);
    size_t escapes = 0;
    for (size_t i = 0, run = 0; i < len; i++) {
        escapes += text[i] < ' ' || text[i] == '"' || text[i] == '/' || text[i] == '\\' || text[i] == 0x7f;
        run = text[i] == 1 ? run + 1 : 0;
        m->control_run_max = MAX_OF(run, m->control_run_max);
    }
    measure_add(m, len + escapes * (GROWTH - 1) + 2);
}

/* Adds the nulls that fill the holes of an array with `count` entries and the highest index `last`. The library writes
 * them unless its encode_sparse_array setting (upvalue CJSON_OWN) classifies the table as sparse. */
static void measure_holes(struct measure *m, lua_Number count, lua_Number last) {
    lua_State *L = m->L;
    lua_pushvalue(L, lua_upvalueindex(CJSON_OWN));
    lua_call(L, 0, 3);
    lua_Number ratio = lua_tonumber(L, -2);
    lua_Number safe = lua_tonumber(L, -1);
    lua_pop(L, 3);
    if (ratio == 0 || last <= count * ratio || last <= safe)
        measure_add(m, (size_t)last * CJSON_HOLE_BYTES);
}

static void measure_value(struct measure *m, int depth);

static void measure_table(struct measure *m, int depth) {
    enum { SLOTS = 6 }; /* a key, a value, and what measure_holes needs */
    lua_State *L = m->L;
    if (depth > CJSON_DEPTH_MAX || !lua_checkstack(L, SLOTS)) {
        m->is_too_deep = true;
        return;
    }
    lua_Number count = 0;
    lua_Number last = 0;
    measure_add(m, 2);
    m->has_marked_arrays |= lib_cjson_arrays_is_marked(L, -1);
    lua_pushnil(L);
    while (lua_next(L, -2)) {
        if (lua_type(L, -2) == LUA_TSTRING) {
            measure_string(m, -2);
        } else if (lua_type(L, -2) == LUA_TNUMBER) {
            lua_Number key = lua_tonumber(L, -2);
            if (key > last && key <= INT_MAX)
                last = key;
            measure_add(m, CJSON_NUMBER_BYTES);
        }
        measure_value(m, depth);
        lua_pop(L, 1);
        if (m->is_too_deep) {
            lua_pop(L, 1);
            return;
        }
        measure_add(m, 2);
        count++;
    }
    if (last > count)
        measure_holes(m, count, last);
}

/* Measures the value on top of the stack, without popping it. */
static void measure_value(struct measure *m, int depth) {
    switch (lua_type(m->L, -1)) {
    case LUA_TSTRING: measure_string(m, -1); return;
    case LUA_TTABLE: measure_table(m, depth + 1); return;
    default: measure_add(m, CJSON_NUMBER_BYTES);
    }
}

static struct measure measure_argument(lua_State *L) {
    struct measure measure = {.L = L, .bytes_max = (size_t)lua_tonumber(L, lua_upvalueindex(CJSON_LIMIT))};
    measure_value(&measure, 0);
    return measure;
}

static int cjson_encode_unmarked(lua_State *L) {
    /* The library's buffer plus the resulting Lua string. */
    cjson_need_memory(L, 2 * measure_argument(L).bytes);
    return cjson_call_library(L);
}

static int cjson_encode(lua_State *L) {
    if (lua_gettop(L) != 1)
        return cjson_call_library(L);
    struct measure measure = measure_argument(L);
    if (measure.has_marked_arrays && !measure.is_too_deep)
        return lib_cjson_arrays_encode(L, cjson_encode_unmarked, measure.control_run_max);
    cjson_need_memory(L, 2 * measure.bytes);
    return cjson_call_library(L);
}

/* ---- decode ---- */

static int cjson_decode_unmarked(lua_State *L) {
    if (lua_gettop(L) == 1 && lua_isstring(L, 1)) {
        size_t len;
        const char *text = lua_tolstring(L, 1, &len);
        size_t values = 1;
        for (size_t i = 0; i < len; i++)
            values += text[i] == '[' || text[i] == '{' || text[i] == ',' || text[i] == ':';
        cjson_need_memory(L, 2 * len + values * CJSON_VALUE_BYTES);
    }
    return cjson_call_library(L);
}

/* cjson.decode. The upvalue CJSON_OWN is the function decode_array_with_array_mt, whose own upvalue holds that
 * setting. */
static int cjson_decode(lua_State *L) {
    cjson_decode_unmarked(L); /* raises the errors, with their positions in the original text */
    lua_getupvalue(L, lua_upvalueindex(CJSON_OWN), 1);
    if (!lua_toboolean(L, -1)) {
        lua_pop(L, 1);
        return 1;
    }
    lua_settop(L, 1);
    return lib_cjson_arrays_decode(L, cjson_decode_unmarked);
}

/* ---- settings ---- */

/* cjson.decode_array_with_array_mt([on]) gets or sets whether decoded arrays are marked. The upvalue holds the
 * setting. */
static int cjson_set_array_marking(lua_State *L) {
    static const char *const words[] = {"off", "on", NULL};
    luaL_argcheck(L, lua_gettop(L) <= 1, 2, "found too many arguments");
    if (!lua_isnoneornil(L, 1)) {
        lua_pushboolean(L, lua_isboolean(L, 1) ? lua_toboolean(L, 1) : luaL_checkoption(L, 1, NULL, words));
        lua_replace(L, lua_upvalueindex(1));
    }
    lua_pushvalue(L, lua_upvalueindex(1));
    return 1;
}

static int cjson_set_depth(lua_State *L) {
    if (lua_isnumber(L, 1) && lua_tonumber(L, 1) > CJSON_DEPTH_MAX) {
        lua_pushinteger(L, CJSON_DEPTH_MAX);
        lua_replace(L, 1);
    }
    return cjson_call_library(L);
}

/* Records the setting without applying it: a retained buffer would bypass the memory limit. */
static int cjson_keep_buffer(lua_State *L) {
    if (!lua_isnoneornil(L, 1)) {
        cjson_call_library(L);
        lua_replace(L, lua_upvalueindex(CJSON_OWN));
        lua_settop(L, 0);
        lua_pushboolean(L, false);
        cjson_call_library(L);
    }
    lua_pushvalue(L, lua_upvalueindex(CJSON_OWN));
    return 1;
}

/* Wraps function `name` of the table at index -2. Pops the value for the upvalue CJSON_OWN. */
static void cjson_guard(lua_State *L, const char *name, lua_CFunction guard, size_t text_max_bytes) {
    lua_getfield(L, -2, name);
    lua_getupvalue(L, -1, CJSON_SETTINGS); /* stack: own function settings */
    lua_rotate(L, -3, 1);
    lua_rotate(L, -2, 1); /* stack: settings function own */
    lua_pushnumber(L, (lua_Number)text_max_bytes);
    lua_pushcclosure(L, guard, CJSON_LIMIT);
    lua_setfield(L, -2, name);
}

/* This function is also cjson.new(), which gives a script another library table with separate settings. */
int lib_cjson_open(lua_State *L) {
    return lib_cjson_open_limited(L, CJSON_TEXT_MAX);
}

int lib_cjson_open_limited(lua_State *L, size_t text_max_bytes) {
    luaopen_cjson(L);
    lua_getfield(L, -1, "encode_keep_buffer");
    lua_pushboolean(L, false);
    lua_call(L, 1, 0);
    lua_getfield(L, -1, "encode_sparse_array");
    cjson_guard(L, "encode", cjson_encode, text_max_bytes);
    lua_pushboolean(L, false);
    lua_pushcclosure(L, cjson_set_array_marking, 1);
    lua_pushvalue(L, -1);
    lua_setfield(L, -3, "decode_array_with_array_mt");
    cjson_guard(L, "decode", cjson_decode, text_max_bytes);
    lua_pushnil(L);
    cjson_guard(L, "encode_max_depth", cjson_set_depth, text_max_bytes);
    lua_pushnil(L);
    cjson_guard(L, "decode_max_depth", cjson_set_depth, text_max_bytes);
    lua_pushboolean(L, true);
    cjson_guard(L, "encode_keep_buffer", cjson_keep_buffer, text_max_bytes);
    lua_pushcfunction(L, lib_cjson_open);
    lua_setfield(L, -2, "new");
    return 1;
}
