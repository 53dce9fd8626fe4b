/* lua_operators.h: the operators of Lua 5.1 on Lua 5.4, by link-time wrappers (cmake/libs.cmake).
 *
 * Arithmetic converts strings without metamethods, # ignores __len, and ==, < and <= use a metamethod only if both
 * operands have the same one. This applies to every lua_State in the process. */
#pragma once

#include <lua.h>

/* a % b, which lua_translate.h turns into a call. Arguments: a, b, and for error messages what each of them is, such as
 * "local 'x'", or nil. */
int lua_operators_modulo(lua_State *L);

/* Aborts the process if the wrappers do not work with the linked Lua. */
void lua_operators_check(lua_State *L);
