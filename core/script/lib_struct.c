/* lib_struct.c: `struct`, C's structures to and from strings.
 *
 * A format is a row of options, each a letter with an optional number:
 *
 *   b B h H l L i I   signed and unsigned integers of 1, 2, 8 and n bytes (in: n <= 32, without: 4)
 *   T                 an unsigned integer of 8 bytes
 *   f d               floating point numbers of 4 and 8 bytes
 *   cn                n characters (without: 1; c0: the whole string, or as many as the number read before says)
 *   s                 a string that a zero byte ends
 *   x                 a zero byte; nothing when reading
 *   < > !n blank      from here on: little endian, big endian, alignment up to n; nothing
 *
 * Bounds are checked as `size <= length - position`, which cannot overflow. Padding is always below 32 bytes. */
#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lib.h"

#include <ctype.h>
#include <limits.h>
#include <math.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

enum {
    STRUCT_INT_BYTES_MAX = 32,
    STRUCT_ALIGN = 8, /* of a lone "!" */
};

struct struct_layout {
    bool is_big_endian;
    size_t align_max;
};

/* Parses the number after an option. */
static int struct_number(lua_State *L, const char **format, int absent) {
    if (!isdigit((unsigned char)**format))
        return absent;
    int number = 0;
    for (; isdigit((unsigned char)**format); (*format)++) {
        if (__builtin_mul_overflow(number, 10, &number) ||
            __builtin_add_overflow(number, **format - '0', &number))
            luaL_error(L, "integral size overflow");
    }
    return number;
}

/* Size of an option's item in bytes; 0 if it is variable or there is no item. */
static size_t struct_item_size(lua_State *L, char option, const char **format) {
    switch (option) {
    case 'b':
    case 'B':
    case 'x': return 1;
    case 'h':
    case 'H': return 2;
    case 'l':
    case 'L':
    case 'T':
    case 'd': return 8;
    case 'f': return 4;
    case 'c': return (size_t)struct_number(L, format, 1);
    case 'i':
    case 'I': {
        int size = struct_number(L, format, 4);
        if (size > STRUCT_INT_BYTES_MAX)
            luaL_error(L, "integral size %d is larger than limit of %d", size, STRUCT_INT_BYTES_MAX);
        return (size_t)size;
    }
    default: return 0;
    }
}

/* Padding bytes before an item at `position`. */
static size_t struct_padding(const struct struct_layout *layout, char option, size_t size, size_t position) {
    if (size == 0 || option == 'c')
        return 0;
    size_t align = MIN_OF(size, layout->align_max);
    return (align - (position & (align - 1))) & (align - 1);
}

/* Applies an endianness or alignment option. */
static void struct_control(lua_State *L, char option, const char **format, struct struct_layout *layout) {
    switch (option) {
    case ' ': return;
    case '>': layout->is_big_endian = true; return;
    case '<': layout->is_big_endian = false; return;
    case '!': {
        int align = struct_number(L, format, STRUCT_ALIGN);
        if (align <= 0 || (align & (align - 1)) != 0)
            luaL_error(L, "alignment %d is not a power of 2", align);
        layout->align_max = (size_t)align;
        return;
    }
    default: luaL_argerror(L, 1, lua_pushfstring(L, "invalid format option '%c'", option));
    }
}

/* Converts to 64 bits. Out-of-range values give the x86-64 result on every CPU. */
static uint64_t struct_bits(double number) {
    const double limit = 9223372036854775808.0; /* 2^63 */
    if (number >= -limit && number < limit)
        return (uint64_t)(int64_t)number;
    if (number >= limit)
        return number < 2 * limit ? (uint64_t)number : 0;
    return 1ULL << 63;
}

/* Bytes beyond the eighth are zero, also for negative numbers. */
static void struct_put(luaL_Buffer *to, const struct struct_layout *layout, uint64_t bits, size_t size) {
    char text[STRUCT_INT_BYTES_MAX];
    for (size_t i = 0; i < size; i++) {
        text[layout->is_big_endian ? size - 1 - i : i] = (char)(i < 8 ? bits >> (8 * i) : 0);
    }
    luaL_addlstring(to, text, size);
}

static uint64_t struct_get(const struct struct_layout *layout, const char *data, size_t size) {
    uint64_t bits = 0;
    for (size_t i = 0; i < size; i++)
        bits = bits << 8 | (unsigned char)data[layout->is_big_endian ? i : size - 1 - i];
    return bits;
}

static size_t struct_put_string(lua_State *L, luaL_Buffer *to, int index, char option, size_t size) {
    size_t len;
    const char *text = luaL_checklstring(L, index, &len);
    if (size == 0)
        size = len;
    luaL_argcheck(L, len >= size, index + 1, "string too short"); /* Redis reports the next argument */
    luaL_addlstring(to, text, size);
    if (option == 's') {
        luaL_addchar(to, '\0');
        size++;
    }
    return size;
}

static int struct_pack(lua_State *L) {
    const char *format = luaL_checkstring(L, 1);
    struct struct_layout layout = {.align_max = 1};
    int index = 2;
    size_t position = 0;
    luaL_Buffer to;
    lua_pushnil(L); /* a missing argument must read as nil, not as the buffer's stack slot */
    luaL_buffinit(L, &to);
    while (*format != '\0') {
        char option = *format++;
        size_t size = struct_item_size(L, option, &format);
        size_t padding = struct_padding(&layout, option, size, position);
        position += padding;
        for (; padding > 0; padding--)
            luaL_addchar(&to, '\0');
        switch (option) {
        case 'b':
        case 'B':
        case 'h':
        case 'H':
        case 'l':
        case 'L':
        case 'T':
        case 'i':
        case 'I': struct_put(&to, &layout, struct_bits(luaL_checknumber(L, index++)), size); break;
        case 'x': luaL_addchar(&to, '\0'); break;
        case 'f': {
            float number = (float)luaL_checknumber(L, index++);
            uint32_t bits;
            memcpy(&bits, &number, sizeof bits);
            struct_put(&to, &layout, bits, size);
            break;
        }
        case 'd': {
            double number = luaL_checknumber(L, index++);
            uint64_t bits;
            memcpy(&bits, &number, sizeof bits);
            struct_put(&to, &layout, bits, size);
            break;
        }
        case 'c':
        case 's': size = struct_put_string(L, &to, index++, option, size); break;
        default: struct_control(L, option, &format, &layout);
        }
        position += size;
    }
    luaL_pushresult(&to);
    return 1;
}

static void struct_push_integer(lua_State *L, uint64_t bits, size_t size, bool is_signed) {
    if (!is_signed) {
        lua_pushnumber(L, (lua_Number)bits);
        return;
    }
    /* The shift's distance is taken modulo 64, as x86-64 does, for sizes beyond 8 and for 0. */
    uint64_t sign = UINT64_MAX << ((size * 8 - 1) & 63);
    if (bits & sign)
        bits |= sign;
    int64_t number;
    memcpy(&number, &bits, sizeof number);
    lua_pushnumber(L, (lua_Number)number);
}

/* Pops the previously unpacked value and returns it as the length of a "c0" item. `count` is the number of values
 * unpacked so far, and `left` the number of input bytes that remain. */
static size_t struct_pop_length(lua_State *L, int count, size_t left) {
    if (count == 0 || !lua_isnumber(L, -1))
        luaL_error(L, "format 'c0' needs a previous size");
    uint64_t length = struct_bits(lua_tonumber(L, -1));
    lua_pop(L, 1);
    luaL_argcheck(L, length <= left, 2, "data string too short");
    return length;
}

static int struct_unpack(lua_State *L) {
    const char *format = luaL_checkstring(L, 1);
    size_t len;
    const char *data = luaL_checklstring(L, 2, &len);
    lua_Integer first = luaL_optinteger(L, 3, 1);
    luaL_argcheck(L, first != 0, 3, "offset must be 1 or greater");
    size_t position = (size_t)first - 1; /* the loop checks the bounds before each item */
    int count = 0;
    struct struct_layout layout = {.align_max = 1};
    while (*format != '\0') {
        char option = *format++;
        size_t size = struct_item_size(L, option, &format);
        size_t padding = struct_padding(&layout, option, size, position);
        luaL_argcheck(L, position <= len && padding <= len - position && size <= len - position - padding, 2,
                      "data string too short");
        position += padding;
        lib_reserve_stack(L, 2, "too many results");
        switch (option) {
        case 'b':
        case 'B':
        case 'h':
        case 'H':
        case 'l':
        case 'L':
        case 'T':
        case 'i':
        case 'I':
            struct_push_integer(L, struct_get(&layout, data + position, size), size,
                                islower((unsigned char)option));
            count++;
            break;
        case 'x': break;
        case 'f':
        case 'd':
            lib_push_float(L, struct_get(&layout, data + position, size), size == sizeof(double));
            count++;
            break;
        case 'c':
            if (size == 0) {
                size = struct_pop_length(L, count, len - position);
                count--;
            }
            lua_pushlstring(L, data + position, size);
            count++;
            break;
        case 's': {
            const char *end = memchr(data + position, '\0', len - position);
            if (!end)
                return luaL_error(L, "unfinished string in data");
            size = (size_t)(end - (data + position));
            lua_pushlstring(L, data + position, size++);
            count++;
            break;
        }
        default: struct_control(L, option, &format, &layout);
        }
        position += size;
    }
    lua_pushinteger(L, (lua_Integer)(position + 1));
    return count + 1;
}

static int struct_size(lua_State *L) {
    const char *format = luaL_checkstring(L, 1);
    size_t position = 0;
    struct struct_layout layout = {.align_max = 1};
    while (*format != '\0') {
        char option = *format++;
        size_t size = struct_item_size(L, option, &format);
        position += struct_padding(&layout, option, size, position);
        luaL_argcheck(L, option != 's', 1, "option 's' has no fixed size");
        luaL_argcheck(L, option != 'c' || size != 0, 1, "option 'c0' has no fixed size");
        if (!isalnum((unsigned char)option)) /* unknown letters pass here, as in Redis */
            struct_control(L, option, &format, &layout);
        position += size;
    }
    lua_pushinteger(L, (lua_Integer)position);
    return 1;
}

int lib_struct_open(lua_State *L) {
    static const luaL_Reg functions[] = {
        {"pack", struct_pack}, {"unpack", struct_unpack}, {"size", struct_size}};
    lib_new(L, functions, COUNT_OF(functions));
    return 1;
}
