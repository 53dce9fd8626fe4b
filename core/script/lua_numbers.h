/* lua_numbers.h: Lua 5.1 number semantics (doubles only) on Lua 5.4.
 *
 * The linker redirects calls inside liblua5.4.a to lua_numbers.c (--wrap, cmake/libs.cmake). As a result 10 /
 * 2 prints as "5", %d accepts 3.7, and large numbers do not wrap. This applies to every lua_State in the
 * process. */
#pragma once

#include <lua.h>

/* Aborts the process if the wrappers do not work with the linked Lua. */
void lua_numbers_check(lua_State *L);

/* Truncates towards zero. NaN and values out of range give INT64_MIN, as in Redis on x86-64. */
lua_Integer lua_numbers_truncate(lua_Number number);
