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
 * One driver, struct_walk, turns the format into fields and keeps the offset. pack, unpack and size each give it a
 * function that handles one field.
 *
 * Bounds are checked as `size <= length - position`, which cannot overflow. Padding is always below 32 bytes. */
#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lib.h"

#include <ctype.h>
#include <limits.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

enum {
    STRUCT_INT_BYTES_MAX = 32,
    STRUCT_ALIGN = 8, /* of a lone "!" */
};

enum field_kind : uint8_t {
    FIELD_NONE, /* a setting, or an unknown option */
    FIELD_SIGNED,
    FIELD_UNSIGNED,
    FIELD_FLOAT,
    FIELD_FILLER,
    FIELD_CHARS,
    FIELD_TERMINATED,
};

static const struct {
    enum field_kind kind;
    uint8_t bytes; /* unless a number follows */
    bool takes_number;
} struct_options[UINT8_MAX + 1] = {
    ['b'] = {FIELD_SIGNED, 1, false},   ['B'] = {FIELD_UNSIGNED, 1, false},
    ['h'] = {FIELD_SIGNED, 2, false},   ['H'] = {FIELD_UNSIGNED, 2, false},
    ['i'] = {FIELD_SIGNED, 4, true},    ['I'] = {FIELD_UNSIGNED, 4, true},
    ['l'] = {FIELD_SIGNED, 8, false},   ['L'] = {FIELD_UNSIGNED, 8, false},
    ['T'] = {FIELD_UNSIGNED, 8, false}, ['x'] = {FIELD_FILLER, 1, false},
    ['f'] = {FIELD_FLOAT, 4, false},    ['d'] = {FIELD_FLOAT, 8, false},
    ['c'] = {FIELD_CHARS, 1, true},     ['s'] = {FIELD_TERMINATED, 0, false},
};

struct field {
    enum field_kind kind;
    size_t padding; /* the bytes before the field */
    size_t bytes;   /* 0 if the data decide */
};

/* The state of one call. */
struct walk {
    lua_State *L;
    const char *format; /* what remains of it */
    size_t offset;      /* in the packed string: the end of the previous field */
    size_t align_max;
    bool is_big_endian;
    bool skips_unknown_letters;
    int top; /* pack: the index of the last argument that was used; unpack: that of the last argument */
    struct bytes packed; /* unpack: the input */
    luaL_Buffer *out;    /* pack: the output */
};

/* ---- the format ---- */

/* Takes the number off the front of the format, if there is one. */
static int take_number(struct walk *w, int otherwise) {
    if (!isdigit((unsigned char)*w->format))
        return otherwise;
    char *rest;
    unsigned long long number = strtoull(w->format, &rest, 10);
    w->format = rest;
    return number <= INT_MAX ? (int)number : luaL_error(w->L, "integral size overflow");
}

/* The field of the option that was just taken off the format. */
static inline struct field take_field(struct walk *w, uint8_t option) {
    struct field field = {.kind = struct_options[option].kind, .bytes = struct_options[option].bytes};
    if (struct_options[option].takes_number)
        field.bytes = (size_t)take_number(w, (int)field.bytes);
    if (field.kind == FIELD_CHARS)
        return field;
    if (field.bytes > STRUCT_INT_BYTES_MAX)
        luaL_error(w->L, "integral size %d is larger than limit of %d", (int)field.bytes,
                   STRUCT_INT_BYTES_MAX);
    /* For a power of two this is the distance to its next multiple. For other sizes it gives the padding of Redis. */
    size_t mask = CLAMP(field.bytes, 1, w->align_max) - 1;
    field.padding = ((~w->offset & mask) + 1) & mask;
    return field;
}

static void apply_setting(struct walk *w, uint8_t option) {
    if (option == '<' || option == '>') {
        w->is_big_endian = option == '>';
    } else if (option == '!') {
        w->align_max = (size_t)take_number(w, STRUCT_ALIGN);
        if (__builtin_popcountll(w->align_max) != 1)
            luaL_error(w->L, "alignment %d is not a power of 2", (int)w->align_max);
    } else if (option != ' ' && !(w->skips_unknown_letters && isalnum(option))) {
        luaL_argerror(w->L, 1, lua_pushfstring(w->L, "invalid format option '%c'", option));
    }
}

/* Calls `handle` for each option. It returns the size of the field without the padding. */
static inline void struct_walk(struct walk *w, size_t (*handle)(struct walk *w, struct field field)) {
    w->align_max = 1;
    for (uint8_t option; (option = (uint8_t)*w->format++) != '\0';) {
        struct field field = take_field(w, option);
        size_t bytes = handle(w, field);
        w->offset += field.padding + bytes;
        if (field.kind == FIELD_NONE)
            apply_setting(w, option);
    }
}

/* Where the byte of weight 256^`rank` is in a number of `bytes`. */
static size_t byte_place(const struct walk *w, size_t rank, size_t bytes) {
    return w->is_big_endian ? bytes - 1 - rank : rank;
}

/* ---- pack ---- */

/* Converts to 64 bits. Out-of-range values give the x86-64 result on every CPU. */
static uint64_t integer_bits(double number) {
    const double limit = 9223372036854775808.0; /* 2^63 */
    if (number >= -limit && number < limit)
        return (uint64_t)(int64_t)number;
    if (number >= limit)
        return number < 2 * limit ? (uint64_t)number : 0;
    return 1ULL << 63;
}

static uint64_t float_bits(double number, size_t bytes) {
    union {
        float small;
        double large;
        uint32_t small_bits;
        uint64_t large_bits;
    } as = {.large = number};
    if (bytes == sizeof(double))
        return as.large_bits;
    as.small = (float)number;
    return as.small_bits;
}

static size_t pack_text(struct walk *w, struct field field) {
    struct bytes text = lib_check_bytes(w->L, ++w->top);
    if (text.len < field.bytes)
        luaL_argerror(w->L, w->top + 1, "string too short"); /* Redis reports the next argument */
    /* A Lua string is followed by a zero byte, which serves as the terminator. */
    size_t bytes = field.bytes > 0 ? field.bytes : text.len + (field.kind == FIELD_TERMINATED);
    luaL_addlstring(w->out, text.ptr, bytes);
    return bytes;
}

/* Padding, fillers and the bytes of an integer beyond the eighth are zero, also for a negative number. */
static size_t pack_field(struct walk *w, struct field field) {
    if (field.kind == FIELD_CHARS || field.kind == FIELD_TERMINATED)
        return pack_text(w, field);
    uint64_t bits = 0;
    if (field.kind != FIELD_NONE && field.kind != FIELD_FILLER) {
        double number = luaL_checknumber(w->L, ++w->top);
        bits = field.kind == FIELD_FLOAT ? float_bits(number, field.bytes) : integer_bits(number);
    }
    size_t total = field.padding + field.bytes;
    char *place = memset(luaL_prepbuffsize(w->out, total), 0, total);
    for (size_t rank = 0; rank < MIN_OF(field.bytes, sizeof bits); rank++)
        place[field.padding + byte_place(w, rank, field.bytes)] = (char)(bits >> 8 * rank);
    luaL_addsize(w->out, total);
    return field.bytes;
}

static int struct_pack(lua_State *L) {
    luaL_Buffer out;
    struct walk w = {.L = L, .format = luaL_checkstring(L, 1), .top = 1, .out = &out};
    lua_pushnil(L); /* a missing argument must read as nil, not as the buffer's stack slot */
    luaL_buffinit(L, &out);
    struct_walk(&w, pack_field);
    luaL_pushresult(&out);
    return 1;
}

/* ---- unpack ---- */

static void need_input(const struct walk *w, size_t bytes) {
    if (w->offset > w->packed.len || bytes > w->packed.len - w->offset)
        luaL_argerror(w->L, 2, "data string too short");
}

static void unpack_number(const struct walk *w, struct field field, const char *place) {
    uint64_t bits = 0;
    for (size_t rank = 0; rank < MIN_OF(field.bytes, sizeof bits); rank++)
        bits |= (uint64_t)(uint8_t)place[byte_place(w, rank, field.bytes)] << 8 * rank;
    /* For sizes beyond 8 and for 0, Redis on x86-64 takes the position of the sign modulo 64. */
    uint64_t magnitude_max = (1ULL << (8 * field.bytes - 1) % 64) - 1;
    if (field.kind == FIELD_FLOAT)
        lib_push_float(w->L, bits, field.bytes == sizeof(double));
    else if (field.kind == FIELD_SIGNED && bits > magnitude_max)
        lua_pushnumber(w->L, (lua_Number)(int64_t)(bits | ~magnitude_max));
    else
        lua_pushnumber(w->L, (lua_Number)bits);
}

/* Pops the previous result and returns it as the length of a "c0" field. */
static size_t pop_length(const struct walk *w) {
    int is_number = false;
    lua_Number length = lua_gettop(w->L) > w->top ? lua_tonumberx(w->L, -1, &is_number) : 0;
    if (!is_number)
        luaL_error(w->L, "format 'c0' needs a previous size");
    lua_pop(w->L, 1);
    return integer_bits(length);
}

/* Pushes the text at the current offset. Text is never padded. */
static size_t unpack_text(const struct walk *w, struct field field) {
    const char *text = w->packed.ptr + w->offset;
    size_t available = w->packed.len - w->offset;
    bool is_terminated = field.kind == FIELD_TERMINATED;
    size_t len = is_terminated ? strnlen(text, available) : field.bytes > 0 ? field.bytes : pop_length(w);
    if (is_terminated && len == available)
        luaL_error(w->L, "unfinished string in data");
    need_input(w, len);
    lua_pushlstring(w->L, text, len);
    return len + is_terminated;
}

static size_t unpack_field(struct walk *w, struct field field) {
    need_input(w, field.padding + field.bytes);
    lib_reserve_stack(w->L, 2, "too many results");
    if (field.kind == FIELD_CHARS || field.kind == FIELD_TERMINATED)
        return unpack_text(w, field);
    if (field.kind != FIELD_NONE && field.kind != FIELD_FILLER)
        unpack_number(w, field, w->packed.ptr + w->offset + field.padding);
    return field.bytes;
}

/* Returns the values and then the position after them. */
static int struct_unpack(lua_State *L) {
    struct walk w = {.L = L, .format = luaL_checkstring(L, 1), .top = lua_gettop(L)};
    w.packed = lib_check_bytes(L, 2);
    w.offset = (size_t)luaL_optinteger(L, 3, 1) - 1;
    luaL_argcheck(L, w.offset != SIZE_MAX, 3, "offset must be 1 or greater");
    struct_walk(&w, unpack_field);
    lua_pushinteger(L, (lua_Integer)(w.offset + 1));
    return lua_gettop(L) - w.top;
}

/* ---- size ---- */

static size_t measure_field(struct walk *w, struct field field) {
    if (field.bytes == 0 && (field.kind == FIELD_CHARS || field.kind == FIELD_TERMINATED))
        luaL_argerror(
            w->L, 1,
            lua_pushfstring(w->L, "option '%s' has no fixed size", field.kind == FIELD_CHARS ? "c0" : "s"));
    return field.bytes;
}

static int struct_size(lua_State *L) {
    struct walk w = {
        .L = L, .format = luaL_checkstring(L, 1), .skips_unknown_letters = true}; /* as in Redis */
    struct_walk(&w, measure_field);
    lua_pushinteger(L, (lua_Integer)w.offset);
    return 1;
}

int lib_struct_open(lua_State *L) {
    static const luaL_Reg functions[] = {
        {"pack", struct_pack}, {"unpack", struct_unpack}, {"size", struct_size}};
    lib_new(L, functions, COUNT_OF(functions));
    return 1;
}
