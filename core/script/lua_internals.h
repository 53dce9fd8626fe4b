/* lua_internals.h: the private layouts and functions of Lua 5.4 that the link-time wrappers use.
 *
 * Debian does not install Lua's private headers, so they are declared here. They are the same from 5.4.4 to 5.4.8.
 * lua_numbers_check and lua_operators_check verify them against the linked library. */
#pragma once

#include <lua.h>

#include <stdint.h>

/* A value's tag is its LUA_T* type in the low four bits, plus a variant, plus TAG_COLLECTABLE. */
enum { TAG_TYPE_MASK = 15, TAG_INTEGER = 3, TAG_FLOAT = 19, TAG_FALSE = 1, TAG_COLLECTABLE = 64 };

/* A value or a stack slot. Set the fields one by one: a stack slot keeps other data in the padding. */
struct lua_value {
    union {
        lua_Integer integer;
        lua_Number number;
        void *object;
    } as;
    uint8_t tag;
};

struct lua_string_head {
    void *next;
    uint8_t tag;
    uint8_t gc_marks;
    uint8_t reserved_word; /* 0: an ordinary name */
};

/* The start of a table, which lua_readonly_check verifies. */
struct lua_table_head {
    void *next;
    uint8_t type;
    uint8_t marks;
    uint8_t flags; /* Lua uses all but TABLE_SPARE_FLAG, which is clear in a new table */
    uint8_t log2_nodes;
    uint32_t array_limit; /* only a hint of the size; see luaH_realasize */
    void *array;          /* of struct lua_value */
    void *nodes;          /* the hash part: one shared address for all empty ones */
    void *last_free_node;
    void *metatable;
};

enum { TABLE_NODE_BYTES = 24, TABLE_SPARE_FLAG = 1 << 6 };

/* The start of an upvalue of a Lua function. */
struct lua_upvalue_head {
    void *next;
    uint8_t tag;
    uint8_t gc_marks;
    struct lua_value *value;
};

/* The start of lua_State, which the tests of lua_stack verify. */
struct lua_state_head {
    void *next;
    uint8_t flags[4];
    uint16_t call_count;
    struct lua_value *top; /* the first free slot */
};

/* The start of Lua's LexState. */
struct lua_lexer_head {
    int character;
    int line;
    int previous_line;
    struct {
        int kind; /* for a token of one character, that character */
        lua_Number number;
    } token, next_token;
    void *compiler;
    lua_State *L;
};

/* The start of Lua's FuncState. */
struct lua_compiler_head {
    void *prototype;
    void *outer;
    struct lua_lexer_head *lexer;
};

/* The start of Lua's expdesc. */
struct lua_expression_head {
    int kind;
    union {
        lua_Number number;
        int place; /* a register */
        struct {
            short key;
            uint8_t table; /* a register, or with EXPRESSION_UPVALUE_FIELD an upvalue */
        } field;
    } as;
};

/* The kinds from FIRST_FIELD to LAST_FIELD index a table. */
enum {
    EXPRESSION_FIRST_FIELD = 12,
    EXPRESSION_UPVALUE_FIELD = 13,
    EXPRESSION_LAST_FIELD = 15,
    EXPRESSION_COMPARISON = 16
};

/* A stack's block has this many slots beyond its size. */
enum { STACK_RESERVED_SLOTS = 5 };

/* Metamethods. The arithmetic ones are in the order of LUA_OPADD and its successors. */
enum lua_event {
    EVENT_NEWINDEX = 1,
    EVENT_LEN = 4,
    EVENT_EQ = 5,
    EVENT_ADD = 6,
    EVENT_UNM = 18,
    EVENT_LT = 20,
    EVENT_LE = 21
};

struct lua_string_head *luaS_newlstr(lua_State *L, const char *text, size_t len);
unsigned luaH_realasize(const struct lua_table_head *table);
const char *luaO_pushfstring(lua_State *L, const char *format, ...);
int luaO_rawarith(lua_State *L, int operation, const struct lua_value *a, const struct lua_value *b,
                  struct lua_value *result);
/* Converts an integer or a string; returns 0 for a float. */
int luaV_tonumber_(const struct lua_value *value, lua_Number *number_out);
/* Compares two values. With L == NULL it uses no metamethods. */
int luaV_equalobj(lua_State *L, const struct lua_value *a, const struct lua_value *b);
/* The value's metamethod, or a nil value. */
const struct lua_value *luaT_gettmbyobj(lua_State *L, const struct lua_value *value, enum lua_event event);
/* Returns the status of an error or a yield without unwinding Lua's call frames; luaD_throw passes it on. */
int luaD_rawrunprotected(lua_State *L, void (*function)(lua_State *L, void *ctx), void *ctx);
[[noreturn]] void luaD_throw(lua_State *L, int status);
int luaD_reallocstack(lua_State *L, int slots, int may_raise);
[[noreturn]] void luaG_typeerror(lua_State *L, const struct lua_value *value, const char *operation);
[[noreturn]] void luaG_ordererror(lua_State *L, const struct lua_value *a, const struct lua_value *b);

/* Declares the wrapper `name` of a library function, and `name_real`, which is the function itself. The function must
 * also be listed in cmake/libs.cmake. */
#define LUA_WRAP(symbol, result, name, ...)                                                                  \
    result name##_real(__VA_ARGS__) __asm__("__real_" #symbol);                                              \
    result name(__VA_ARGS__) __asm__("__wrap_" #symbol)

/* Lua collects garbage before it gives up on an allocation, but luaL_Buffer calls the allocator directly. So
 * lua_getallocf returns an allocator that collects too (lib.c). lua_setallocf needs that of the real function. */
LUA_WRAP(lua_getallocf, lua_Alloc, lib_get_allocator, lua_State *, void **);
