/* lib_cjson.c: the `cjson` library: lua-cjson behind wrappers that limit its input.
 *
 * lua-cjson allocates its buffers outside the VM's memory limit, and does not free them if a VM allocation fails.
 *
 *   I1  A text stays below CJSON_TEXT_MAX bytes, including the room that the library reserves for escapes.
 *   I2  No buffer leaks. Encoding begins only if the measured text fits. Decoding runs until the VM refuses memory,
 *       and the wrapper then frees the buffer.
 *   I3  Nesting is at most CJSON_DEPTH_MAX levels, as under Lua 5.1.
 *
 * A wrapper calls the library function in its own Lua frame, so errors name the script's line, as in Redis.
 *
 * Encoding needs twice the size of the text, for the buffer and for the result. The room for escapes limits a string to
 * about 178 MB.
 *
 * Scripts keep lua-cjson, and do not use the parser of JSON documents, because they depend on its messages and its
 * lenient numbers. */
#include "core/base/attr.h"
#include "core/base/buf.h"
#include "core/base/bytes.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/script/lib.h"
#include "core/script/lib_cjson_arrays.h"
#include "core/script/lua_internals.h"

#include <limits.h>
#include <lua-cjson.h>
#include <math.h>
#include <stdio.h>

enum {
    CJSON_TEXT_MAX = 1 << 30,
    CJSON_DEPTH_MAX = LIB_SLOTS_MAX / 3, /* a table, a key and a value for each */
    CJSON_UNCHECKED_BYTES = 1 << 20,
    CJSON_NUMBER_BYTES_MAX = 32,
    CJSON_STRING_HEADER_BYTES = 32,
    CJSON_WORD_BYTES = 5, /* "false", or "null," for a hole in an array */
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
    lua_Alloc allocate = lib_get_allocator(L, &ctx);
    void *block = allocate(ctx, NULL, 0, bytes);
    if (!block)
        cjson_fail_for_memory(L);
    allocate(ctx, block, bytes, 0);
}

/* ---- encode ---- */

/* The upvalue CJSON_OWN of cjson.encode is an array of the library's functions that return these settings. */
enum { CJSON_SPARSE_ARRAY = 1, CJSON_PRECISION };

static void cjson_push_setting(lua_State *L, int setting, int value_count) {
    lua_rawgeti(L, lua_upvalueindex(CJSON_OWN), setting);
    lua_call(L, 0, value_count);
}

/* A value's encoded size. It is never too low, and nearly exact beyond its first CJSON_UNCHECKED_BYTES. */
struct measure {
    lua_State *L;
    size_t bytes;
    size_t bytes_max;
    size_t checked_bytes;             /* `bytes` when it was last compared with the VM's free memory */
    size_t control_run_max;           /* see lib_cjson_arrays_encode */
    int precision;                    /* the significant digits of a number; 0 until it is needed */
    size_t sparse_ratio, sparse_safe; /* of encode_sparse_array, if has_sparse_setting */
    bool has_sparse_setting;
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
    size_t bytes = len + 2;
    for (size_t i = 0, run = 0; i < len; i++) {
        bytes += text[i] == '"' || text[i] == '/' || text[i] == '\\';
        if (text[i] < ' ' || text[i] == 0x7f)
            bytes += text[i] != 0 && strchr("\b\t\n\f\r", text[i]) != NULL ? 1 : GROWTH - 1;
        run = text[i] == 1 ? run + 1 : 0;
        m->control_run_max = MAX_OF(run, m->control_run_max);
    }
    measure_add(m, bytes);
}

/* Formatting a number is slow, so a short text counts the longest form. */
static size_t measure_number_bytes(struct measure *m, lua_Number number) {
    if (m->bytes < CJSON_UNCHECKED_BYTES || !isfinite(number))
        return CJSON_NUMBER_BYTES_MAX;
    if (m->precision == 0) {
        cjson_push_setting(m->L, CJSON_PRECISION, 1);
        m->precision = (int)lua_tonumber(m->L, -1);
        lua_pop(m->L, 1);
    }
    char text[CJSON_NUMBER_BYTES_MAX];
    bool is_whole = fabs(number) < 0x1p53 && number == floor(number);
    size_t digits = is_whole ? num_from_int(text, (int64_t)fabs(number)) : SIZE_MAX;
    return digits <= (size_t)m->precision ? digits + (signbit(number) != 0)
                                          : (size_t)snprintf(text, sizeof text, "%.*g", m->precision, number);
}

/* The keys of a table, which decide whether it becomes an array or an object. */
struct table_keys {
    size_t count;
    size_t index_count;  /* the keys that are whole numbers from 1 to INT_MAX */
    size_t last_index;   /* the highest of those */
    size_t number_bytes; /* the size of the numeric keys as the names of an object */
    bool has_string;
};

/* Measures the key below the top of the stack. */
static void measure_key(struct measure *m, struct table_keys *keys) {
    keys->count++;
    if (lua_type(m->L, -2) == LUA_TSTRING) {
        keys->has_string = true;
        measure_string(m, -2);
        measure_add(m, strlen(":"));
        return;
    }
    lua_Number key = lua_tonumber(m->L, -2);
    keys->number_bytes += measure_number_bytes(m, key) + strlen("\"\":");
    if (key >= 1 && key <= INT_MAX && key == floor(key)) {
        keys->index_count++;
        keys->last_index = MAX_OF(keys->last_index, (size_t)key);
    }
}

/* The greatest length of an array with `count` values that encode_sparse_array does not classify as sparse. */
static size_t measure_dense_length_max(struct measure *m, size_t count) {
    if (!m->has_sparse_setting) {
        cjson_push_setting(m->L, CJSON_SPARSE_ARRAY, 3);
        m->sparse_ratio = (size_t)lua_tonumber(m->L, -2);
        m->sparse_safe = (size_t)lua_tonumber(m->L, -1);
        m->has_sparse_setting = true;
        lua_pop(m->L, 3);
    }
    return m->sparse_ratio == 0 ? SIZE_MAX : MAX_OF(count * m->sparse_ratio, m->sparse_safe);
}

/* Adds the nulls that fill the holes of an array, or the numeric names of an object. A plain list has neither. For
 * other tables with only numeric keys, the larger of the two forms counts. */
static void measure_form(struct measure *m, const struct table_keys *keys) {
    bool is_list = keys->index_count == keys->count && keys->last_index == keys->count;
    size_t length = keys->has_string ? 0 : measure_dense_length_max(m, keys->count);
    if (is_list && (m->sparse_ratio == 0 || length <= INT_MAX))
        return;
    measure_add(m, MAX_OF(keys->number_bytes, MIN_OF(length, keys->last_index) * CJSON_WORD_BYTES));
}

static void measure_value(struct measure *m, int depth);

static void measure_table(struct measure *m, int depth) {
    enum { SLOTS = 6 }; /* a key, a value, and a setting */
    lua_State *L = m->L;
    if (depth > CJSON_DEPTH_MAX || !lua_checkstack(L, SLOTS)) {
        m->is_too_deep = true;
        return;
    }
    struct table_keys keys = {0};
    measure_add(m, strlen("{}"));
    m->has_marked_arrays |= lib_cjson_arrays_is_marked(L, -1);
    lua_pushnil(L);
    while (lua_next(L, -2)) {
        measure_key(m, &keys);
        measure_value(m, depth);
        lua_pop(L, 1);
        if (m->is_too_deep) {
            lua_pop(L, 1);
            return;
        }
        measure_add(m, strlen(","));
    }
    measure_form(m, &keys);
}

/* Measures the value on top of the stack, without popping it. */
static void measure_value(struct measure *m, int depth) {
    switch (lua_type(m->L, -1)) {
    case LUA_TSTRING: measure_string(m, -1); return;
    case LUA_TTABLE: measure_table(m, depth + 1); return;
    case LUA_TNUMBER: measure_add(m, measure_number_bytes(m, lua_tonumber(m->L, -1))); return;
    default: measure_add(m, CJSON_WORD_BYTES);
    }
}

static struct measure measure_argument(lua_State *L) {
    struct measure measure = {.L = L, .bytes_max = (size_t)lua_tonumber(L, lua_upvalueindex(CJSON_LIMIT))};
    measure_value(&measure, 0);
    return measure;
}

/* Encodes the argument, whose text has `bytes`. That takes the library's buffer and the resulting Lua string. */
static int cjson_encode_measured(lua_State *L, size_t bytes) {
    cjson_need_memory(L, 2 * bytes + CJSON_STRING_HEADER_BYTES);
    return cjson_call_library(L);
}

static int cjson_encode_unmarked(lua_State *L) {
    return cjson_encode_measured(L, measure_argument(L).bytes);
}

static int cjson_encode(lua_State *L) {
    if (lua_gettop(L) != 1)
        return cjson_call_library(L);
    struct measure measure = measure_argument(L);
    if (measure.has_marked_arrays && !measure.is_too_deep)
        return lib_cjson_arrays_encode(L, cjson_encode_unmarked, measure.control_run_max);
    return cjson_encode_measured(L, measure.bytes);
}

/* ---- decode ---- */

LUA_WRAP(strbuf_new, void *, lib_cjson_new_buffer, size_t);
LUA_WRAP(strbuf_free, void, lib_cjson_free_buffer, void *);

/* The buffer of the decoder that is running on this thread, or NULL. Only the decoder calls strbuf_new, once per text,
 * and it runs no Lua code before it has freed the buffer. */
static thread_local void *cjson_decoder_buffer;

ATTR_USED void *lib_cjson_new_buffer(size_t bytes) {
    dcheck(cjson_decoder_buffer == NULL);
    return cjson_decoder_buffer = lib_cjson_new_buffer_real(bytes);
}

ATTR_USED void lib_cjson_free_buffer(void *buffer) {
    if (buffer == cjson_decoder_buffer)
        cjson_decoder_buffer = NULL;
    lib_cjson_free_buffer_real(buffer);
}

static void cjson_run_decoder(lua_State *L, [[maybe_unused]] void *ctx) {
    cjson_call_library(L);
}

static int cjson_decode_unmarked(lua_State *L) {
    size_t len = lua_type(L, 1) == LUA_TSTRING ? lua_rawlen(L, 1) : 0;
    if (len > CJSON_TEXT_MAX) /* I1 */
        cjson_fail_for_memory(L);
    cjson_need_memory(L, len + 1); /* the library's buffer */
    int status = luaD_rawrunprotected(L, cjson_run_decoder, NULL);
    if (cjson_decoder_buffer != NULL)
        lib_cjson_free_buffer(cjson_decoder_buffer); /* I2 */
    if (status != LUA_OK)
        luaD_throw(L, status);
    return 1;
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

/* In the registry: an array of what holds the settings of the first library. They are the userdata of lua-cjson, which
 * owns no memory (cjson_keep_buffer), and two functions with a boolean upvalue. A copy has the same order. */
static const char cjson_first_settings = 0;
enum { CJSON_USERDATA = 1, CJSON_FIRST_SWITCH };
static const struct {
    const char *function;
    int upvalue;
} cjson_switches[] = {{"decode_array_with_array_mt", 1}, {"encode_keep_buffer", CJSON_OWN}};

/* Registers the settings of the library on top of the stack, if it is the first. */
static void cjson_register_settings(lua_State *L) {
    int library = lua_gettop(L);
    if (lua_rawgetp(L, LUA_REGISTRYINDEX, &cjson_first_settings) == LUA_TNIL) {
        lua_newtable(L);
        for (int i = 0; i < (int)COUNT_OF(cjson_switches); i++) {
            lua_getfield(L, library, cjson_switches[i].function);
            lua_rawseti(L, -2, CJSON_FIRST_SWITCH + i);
        }
        lua_getfield(L, library, "decode");
        lua_getupvalue(L, -1, CJSON_SETTINGS);
        lua_rawseti(L, -3, CJSON_USERDATA);
        lua_pop(L, 1);
        lua_rawsetp(L, LUA_REGISTRYINDEX, &cjson_first_settings);
    }
    lua_settop(L, library);
}

/* Pushes the array of cjson_first_settings, and returns the memory of its userdata. */
static void *cjson_push_settings(lua_State *L, size_t *bytes_out) {
    lua_rawgetp(L, LUA_REGISTRYINDEX, &cjson_first_settings);
    lua_rawgeti(L, -1, CJSON_USERDATA);
    void *settings = lua_touserdata(L, -1);
    *bytes_out = lua_rawlen(L, -1);
    lua_pop(L, 1);
    return settings;
}

/* Reads a switch of the array on top of the stack. */
static bool cjson_is_on(lua_State *L, int index) {
    lua_rawgeti(L, -1, CJSON_FIRST_SWITCH + index);
    lua_getupvalue(L, -1, cjson_switches[index].upvalue);
    bool is_on = lua_toboolean(L, -1);
    lua_pop(L, 2);
    return is_on;
}

void lib_cjson_get_settings(lua_State *L, struct buf *copy_out) {
    size_t bytes;
    const void *settings = cjson_push_settings(L, &bytes);
    copy_out->len = 0;
    buf_put(copy_out, settings, bytes);
    for (int i = 0; i < (int)COUNT_OF(cjson_switches); i++)
        buf_put_char(copy_out, (char)cjson_is_on(L, i));
    lua_pop(L, 1);
}

void lib_cjson_set_settings(lua_State *L, const struct buf *copy) {
    size_t bytes;
    void *settings = cjson_push_settings(L, &bytes);
    memcpy(settings, copy->ptr, bytes);
    for (int i = 0; i < (int)COUNT_OF(cjson_switches); i++) {
        lua_rawgeti(L, -1, CJSON_FIRST_SWITCH + i);
        lua_pushboolean(L, (copy->ptr + bytes)[i]);
        lua_setupvalue(L, -2, cjson_switches[i].upvalue);
        lua_pop(L, 1);
    }
    lua_pop(L, 1);
}

bool lib_cjson_has_settings(lua_State *L, const struct buf *copy) {
    size_t bytes;
    const void *settings = cjson_push_settings(L, &bytes);
    bool is_equal = memcmp(settings, copy->ptr, bytes) == 0;
    for (int i = 0; i < (int)COUNT_OF(cjson_switches); i++)
        is_equal &= cjson_is_on(L, i) == (copy->ptr + bytes)[i];
    lua_pop(L, 1);
    return is_equal;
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
    lua_createtable(L, CJSON_PRECISION, 0);
    lua_getfield(L, -2, "encode_sparse_array");
    lua_rawseti(L, -2, CJSON_SPARSE_ARRAY);
    lua_getfield(L, -2, "encode_number_precision");
    lua_rawseti(L, -2, CJSON_PRECISION);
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
    cjson_register_settings(L);
    return 1;
}
