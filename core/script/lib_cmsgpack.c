/* lib_cmsgpack.c: `cmsgpack`, MessagePack to and from Lua's values.
 *
 *   Lua                                  written as
 *   number that is a 64-bit integer      the shortest integer
 *   other number                         float32 if nothing is lost, else float64
 *   string                               str
 *   table whose keys are 1..n, or empty  array
 *   other table                          map
 *   nil, functions, the 17th level       nil
 *
 * Decoding checks each length against the remaining input and preallocates nothing. As in Redis, bin and ext
 * are rejected. Nesting is limited by LIB_SLOTS_MAX.
 *
 * Tables are filled key by key in input order, nil included: presizing would change the length (#) of a sparse
 * list from what Redis gives. */
#include "core/base/attr.h"
#include "core/script/lib.h"

#include <limits.h>

enum {
    CMSGPACK_DEPTH_MAX = 16,
    CMSGPACK_BYTE_MAX = 9, /* of a number or a header */
};

/* ---- writing ---- */

/* Writes a type byte and a number of `width` bytes, 1 to 8. */
static void pack_head(struct lib_buf *to, unsigned char type, uint64_t number, unsigned width) {
    char *at = lib_buf_reserve(to, CMSGPACK_BYTE_MAX);
    uint64_t wire = __builtin_bswap64(number << (64 - 8 * width));
    at[0] = (char)type;
    memcpy(at + 1, &wire, sizeof wire);
    to->len += 1 + width;
}

/* The types of 1, 2, 4 and 8 bytes have consecutive type bytes, from 0xcc if unsigned and from 0xd0 if signed. */
static void pack_integer(struct lib_buf *to, int64_t number) {
    if (number >= -32 && number <= 127) {
        lib_buf_put_char(to, (char)number);
        return;
    }
    uint64_t significant =
        number < 0 ? ~(uint64_t)number << 1 : (uint64_t)number; /* with room for the sign */
    int log2_width = (significant > UINT8_MAX) + (significant > UINT16_MAX) + (significant > UINT32_MAX);
    pack_head(to, (unsigned char)((number < 0 ? 0xd0 : 0xcc) + log2_width), (uint64_t)number,
              1U << log2_width);
}

static void pack_number(struct lib_buf *to, double number) {
    const double limit = 9223372036854775808.0; /* 2^63 */
    if (number >= -limit && number < limit && (double)(int64_t)number == number) {
        pack_integer(to, (int64_t)number);
        return;
    }
    float small = (float)number;
    if ((double)small == number) {
        uint32_t bits;
        memcpy(&bits, &small, sizeof bits);
        pack_head(to, 0xca, bits, 4);
    } else {
        uint64_t bits;
        memcpy(&bits, &number, sizeof bits);
        pack_head(to, 0xcb, bits, 8);
    }
}

/* The type bytes of a string, an array or a map. A length up to `fix_max` is stored in the type byte `fix`. A greater
 * one follows the type byte as an 8-, 16- or 32-bit number. */
struct pack_length {
    unsigned char fix, type8, type16, type32; /* type8 is 0 where there is none */
    size_t fix_max;
};

static const struct pack_length pack_str = {0xa0, 0xd9, 0xda, 0xdb, 31};
static const struct pack_length pack_array = {0x90, 0, 0xdc, 0xdd, 15};
static const struct pack_length pack_map = {0x80, 0, 0xde, 0xdf, 15};

static void pack_length(struct lib_buf *to, const struct pack_length *kind, size_t length) {
    if (length <= kind->fix_max)
        lib_buf_put_char(to, (char)(kind->fix | length));
    else if (length <= UINT8_MAX && kind->type8)
        pack_head(to, kind->type8, length, 1);
    else if (length <= UINT16_MAX)
        pack_head(to, kind->type16, length, 2);
    else if (length <= UINT32_MAX)
        pack_head(to, kind->type32, length, 4);
    else
        luaL_error(to->L, "string too long for MessagePack");
}

static size_t pack_count_pairs(lua_State *L) {
    size_t count = 0;
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1))
        count++;
    return count;
}

/* The table on top has `count` pairs. If it has all keys from 1 to `count`, it has no others and is a list. */
static bool pack_is_list(lua_State *L, size_t count) {
    bool is_present = true;
    for (size_t key = count; key > 0 && is_present; key--) {
        is_present = lua_rawgeti(L, -1, (lua_Integer)key) != LUA_TNIL;
        lua_pop(L, 1);
    }
    return is_present;
}

/* Writes the value on top of the stack and pops it. */
static void pack_value(lua_State *L, struct lib_buf *to, int depth) {
    switch (lua_type(L, -1)) {
    case LUA_TSTRING: {
        size_t len;
        const char *text = lua_tolstring(L, -1, &len);
        pack_length(to, &pack_str, len);
        lib_buf_put(to, text, len);
        break;
    }
    case LUA_TBOOLEAN: lib_buf_put_char(to, (char)(lua_toboolean(L, -1) ? 0xc3 : 0xc2)); break;
    case LUA_TNUMBER: pack_number(to, lua_tonumber(L, -1)); break;
    case LUA_TTABLE: {
        if (depth == CMSGPACK_DEPTH_MAX) {
            lib_buf_put_char(to, (char)0xc0);
            break;
        }
        lib_reserve_stack(L, 3, "too many nested tables");
        size_t count = pack_count_pairs(L);
        if (pack_is_list(L, count)) {
            pack_length(to, &pack_array, count);
            for (size_t i = 1; i <= count; i++) {
                lua_rawgeti(L, -1, (int)i);
                pack_value(L, to, depth + 1);
            }
            break;
        }
        pack_length(to, &pack_map, count);
        lua_pushnil(L);
        while (lua_next(L, -2)) {
            lua_pushvalue(L, -2);
            pack_value(L, to, depth + 1);
            pack_value(L, to, depth + 1);
        }
        break;
    }
    default: lib_buf_put_char(to, (char)0xc0);
    }
    lua_pop(L, 1);
}

/* pack(value, ...): the values one after the other. */
static int cmsgpack_pack(lua_State *L) {
    int count = lua_gettop(L);
    if (count == 0)
        return luaL_argerror(L, 0, "MessagePack pack needs input.");
    lib_reserve_stack(L, 2, "too many arguments");
    struct lib_buf to;
    lib_buf_init(&to, L);
    for (int i = 1; i <= count; i++) {
        lua_pushvalue(L, i);
        pack_value(L, &to, 0);
    }
    lib_buf_push(&to);
    return 1;
}

/* ---- reading ---- */

enum unpack_end { UNPACK_DONE, UNPACK_SHORT, UNPACK_BAD };

enum unpack_kind : uint8_t {
    KIND_BAD,
    KIND_NIL,
    KIND_FALSE,
    KIND_TRUE,
    KIND_FLOAT32,
    KIND_FLOAT64,
    KIND_UINT,
    KIND_INT,
    KIND_STR,
    KIND_ARRAY,
    KIND_MAP,
};

/* Kind and argument width of the type bytes 0xc0 to 0xdf. */
static const struct {
    enum unpack_kind kind;
    unsigned char width;
} unpack_types[32] = {
    [0x00] = {KIND_NIL, 0},     [0x02] = {KIND_FALSE, 0}, [0x03] = {KIND_TRUE, 0}, [0x0a] = {KIND_FLOAT32, 4},
    [0x0b] = {KIND_FLOAT64, 8}, [0x0c] = {KIND_UINT, 1},  [0x0d] = {KIND_UINT, 2}, [0x0e] = {KIND_UINT, 4},
    [0x0f] = {KIND_UINT, 8},    [0x10] = {KIND_INT, 1},   [0x11] = {KIND_INT, 2},  [0x12] = {KIND_INT, 4},
    [0x13] = {KIND_INT, 8},     [0x19] = {KIND_STR, 1},   [0x1a] = {KIND_STR, 2},  [0x1b] = {KIND_STR, 4},
    [0x1c] = {KIND_ARRAY, 2},   [0x1d] = {KIND_ARRAY, 4}, [0x1e] = {KIND_MAP, 2},  [0x1f] = {KIND_MAP, 4},
};

/* Takes a header off the front of `data`. *number_out is its number or length, as 64 bits in two's complement. */
static enum unpack_end unpack_head(struct bytes *data, enum unpack_kind *kind_out, uint64_t *number_out) {
    *kind_out = KIND_BAD;
    *number_out = 0;
    if (data->len == 0)
        return UNPACK_SHORT;
    unsigned char type = (unsigned char)data->ptr[0];
    unsigned width = 0;
    uint64_t number = 0;
    if (type < 0x80 || type >= 0xe0) {
        *kind_out = KIND_INT;
        number = (uint64_t)(signed char)type;
    } else if (type >= 0xc0) {
        *kind_out = unpack_types[type - 0xc0].kind;
        width = unpack_types[type - 0xc0].width;
    } else if (type >= 0xa0) {
        *kind_out = KIND_STR;
        number = type & 31;
    } else {
        *kind_out = type >= 0x90 ? KIND_ARRAY : KIND_MAP;
        number = type & 15;
    }
    if (*kind_out == KIND_BAD)
        return UNPACK_BAD;
    if (data->len - 1 < width)
        return UNPACK_SHORT;
    for (unsigned i = 1; i <= width; i++)
        number = number << 8 | (unsigned char)data->ptr[i];
    if (*kind_out == KIND_INT && width != 0) {
        uint64_t sign = 1ULL << (8 * width - 1);
        number = (number ^ sign) - sign;
    }
    *number_out = number;
    data->ptr += 1 + width;
    data->len -= 1 + width;
    return UNPACK_DONE;
}

/* Takes one value off the front of `data` and pushes it. */
static enum unpack_end unpack_value(lua_State *L, struct bytes *data) {
    lib_reserve_stack(L, 1, "too many return values at once; use unpack_one or unpack_limit instead.");
    enum unpack_kind kind;
    uint64_t number;
    enum unpack_end end = unpack_head(data, &kind, &number);
    if (end != UNPACK_DONE)
        return end;
    switch (kind) {
    case KIND_NIL: lua_pushnil(L); break;
    case KIND_FALSE: lua_pushboolean(L, 0); break;
    case KIND_TRUE: lua_pushboolean(L, 1); break;
    case KIND_FLOAT32:
    case KIND_FLOAT64: lib_push_float(L, number, kind == KIND_FLOAT64); break;
    case KIND_UINT: /* values of 2^63 and above become negative, as in Redis */
    case KIND_INT: lua_pushnumber(L, (lua_Number)(int64_t)number); break;
    case KIND_STR:
        if (number > data->len)
            return UNPACK_SHORT;
        lua_pushlstring(L, data->ptr, number);
        data->ptr += number;
        data->len -= number;
        break;
    case KIND_ARRAY:
        lua_newtable(L);
        for (uint64_t i = 1; i <= number; i++) {
            lib_reserve_stack(L, 1, "too many nested tables");
            lua_pushinteger(L, (lua_Integer)i); /* two slots per level give the nesting limit of Redis */
            end = unpack_value(L, data);
            if (end != UNPACK_DONE)
                return end;
            lua_rawset(L, -3);
        }
        break;
    case KIND_MAP:
        lua_newtable(L);
        for (uint64_t i = 0; i < number; i++) {
            end = unpack_value(L, data);
            if (end == UNPACK_DONE)
                end = unpack_value(L, data);
            if (end != UNPACK_DONE)
                return end;
            lua_rawset(L, -3);
        }
        break;
    case KIND_BAD: return UNPACK_BAD;
    }
    return UNPACK_DONE;
}

/* Takes up to `limit` values off the front of `data`, pushes them and returns their number. Raises on invalid input. */
static int unpack_values(lua_State *L, struct bytes *data, lua_Integer limit) {
    int count = 0;
    for (; data->len > 0 && count < limit; count++) {
        enum unpack_end end = unpack_value(L, data);
        if (end == UNPACK_SHORT)
            return luaL_error(L, "Missing bytes in input.");
        if (end == UNPACK_BAD)
            return luaL_error(L, "Bad data format in input.");
    }
    return count;
}

/* unpack(data): all values in it. */
static int cmsgpack_unpack(lua_State *L) {
    struct bytes data = lib_check_bytes(L, 1);
    return unpack_values(L, &data, INT_MAX);
}

/* Pushes the next offset (-1 at the end) and up to `limit` values. With both 0 it acts as unpack. */
static int unpack_some(lua_State *L, lua_Integer limit, lua_Integer offset) {
    struct bytes data = lib_check_bytes(L, 1);
    if (offset < 0 || limit < 0) /* Redis, too, prints the input's length as the limit */
        return luaL_error(L, "Invalid request to unpack with offset of %d and limit of %d.", (int)offset,
                          (int)data.len);
    if ((size_t)offset > data.len)
        return luaL_error(L, "Start offset %d greater than input length %d.", (int)offset, (int)data.len);
    if (limit == 0 && offset == 0)
        return unpack_values(L, &data, INT_MAX);
    size_t len = data.len;
    data.ptr += offset;
    data.len -= (size_t)offset;
    lua_settop(L, 1);
    lua_pushnil(L);
    int count = unpack_values(L, &data, limit);
    lua_pushinteger(L, data.len == 0 ? -1 : (lua_Integer)(len - data.len));
    lua_replace(L, 2);
    return count + 1;
}

static int cmsgpack_unpack_one(lua_State *L) {
    return unpack_some(L, 1, luaL_optinteger(L, 2, 0));
}

static int cmsgpack_unpack_limit(lua_State *L) {
    lua_Integer limit = luaL_checkinteger(L, 2);
    return unpack_some(L, limit, luaL_optinteger(L, 3, 0));
}

int lib_cmsgpack_open(lua_State *L) {
    static const luaL_Reg functions[] = {
        {"pack", cmsgpack_pack},
        {"unpack", cmsgpack_unpack},
        {"unpack_one", cmsgpack_unpack_one},
        {"unpack_limit", cmsgpack_unpack_limit},
    };
    lib_new(L, functions, COUNT_OF(functions));
    return 1;
}
