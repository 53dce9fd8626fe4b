/* lua_messages.h: rewrites Lua 5.4 error messages to the 5.1 wording that Redis clients see. */
#pragma once

#include <lua.h>

/* If the top of the stack is a known message, replaces it. May raise a memory error. */
void lua_messages_reword(lua_State *L);
