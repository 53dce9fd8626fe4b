/* lua_messages.h: gives the run-time errors of Lua 5.4 the wording of 5.1, which Redis clients see.
 *
 * A link-time wrapper (cmake/libs.cmake) changes each message while Lua formats it, in every lua_State. */
#pragma once

#include <lua.h>

/* Aborts the process if the wrapper does not work with the linked Lua. */
void lua_messages_check(lua_State *L);
