/* lib_fixture.h: a bare Lua with the libraries for scripts, and tables of expressions with what they give.
 *
 * The expected texts were taken from stock Redis 7.0.15. `show` writes a value so that equal texts mean equal values:
 * strings in quotes with every unprintable byte as two hexadecimal digits, numbers with 17 digits, tables with their
 * pairs in order and their length. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/mem.h"
#include "core/script/lib.h"
#include "core/script/lua_numbers.h"

#include <criterion/criterion.h>
#include <lauxlib.h>
#include <lualib.h>

static const char lib_fixture_show[] =
    "function show(...)\n"
    "  local texts = {}\n"
    "  for i = 1, select('#', ...) do\n"
    "    local v, text = (select(i, ...)), nil\n"
    "    if type(v) == 'number' then text = string.format('%.17g', v)\n"
    "    elseif type(v) == 'string' then\n"
    "      text = \"'\" .. v:gsub('[^ -~]', function(c) return string.format('<%02x>', c:byte()) end) .. "
    "\"'\"\n"
    "    elseif type(v) == 'table' then\n"
    "      local pairs_ = {}\n"
    "      for k, x in pairs(v) do pairs_[#pairs_ + 1] = show(k) .. '=' .. show(x) .. ' ' end\n"
    "      table.sort(pairs_)\n"
    "      text = '{' .. table.concat(pairs_) .. '#' .. #v .. '}'\n"
    "    else text = tostring(v):match('^%a+') end\n"
    "    texts[i] = text\n"
    "  end\n"
    "  return table.concat(texts, ' ')\n"
    "end\n";

struct lib_row {
    const char *expression;
    const char *shown; /* "!" and the message of an error */
};

/* An allocator with a memory limit. */
struct lib_memory {
    size_t used, max;
};

static inline void *lib_fixture_allocate(void *ctx, void *block, size_t old_bytes, size_t bytes) {
    struct lib_memory *memory = ctx;
    if (!block)
        old_bytes = 0; /* for a new block Lua passes the object type here */
    if (bytes > old_bytes && memory->used + (bytes - old_bytes) > memory->max)
        return NULL;
    memory->used += bytes - old_bytes;
    if (bytes)
        return mem_realloc(block, bytes);
    mem_free(block);
    return NULL;
}

static inline lua_State *lib_fixture_open(struct lib_memory *memory) {
    static const struct {
        const char *name;
        lua_CFunction open;
    } libs[] = {{"cjson", lib_cjson_open},
                {"cmsgpack", lib_cmsgpack_open},
                {"struct", lib_struct_open},
                {"bit", lib_bit_open}};
    lua_State *L = lua_newstate(lib_fixture_allocate, memory);
    lua_numbers_check(L);
    luaL_openlibs(L);
    for (size_t i = 0; i < COUNT_OF(libs); i++) {
        cr_assert_eq(libs[i].open(L), 1);
        lua_setglobal(L, libs[i].name);
    }
    cr_assert_eq(luaL_dostring(L, lib_fixture_show), 0);
    return L;
}

static inline void lib_fixture_run(const struct lib_row *rows, size_t count) {
    struct lib_memory memory = {0, 64 * 1024 * 1024};
    lua_State *L = lib_fixture_open(&memory);
    for (size_t i = 0; i < count; i++) {
        lua_settop(L, 0);
        lua_pushfstring(L, "return show(%s)", rows[i].expression);
        const char *chunk = lua_tostring(L, -1);
        if (luaL_loadbuffer(L, chunk, strlen(chunk), "=row") != 0 || lua_pcall(L, 0, 1, 0) != 0)
            lua_pushfstring(L, "!%s", lua_tostring(L, -1));
        cr_expect_str_eq(lua_tostring(L, -1), rows[i].shown, "%s\n  gives %s\n  not   %s", rows[i].expression,
                         lua_tostring(L, -1), rows[i].shown);
    }
    lua_close(L);
    cr_expect_eq(memory.used, 0);
}

#define LIB_RUN(rows) lib_fixture_run(rows, COUNT_OF(rows))
