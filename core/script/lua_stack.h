/* lua_stack.h: keeps pointers into a Lua stack valid across a call. Thread: the owner of the lua_State. */
#pragma once

#include <lua.h>

/* Calls `body`, which may resize the stack of `L`, and then moves the stack back to its former address and size. That
 * needs no memory and cannot fail. `body` must leave as many values as it found. Calls may nest. An error or a yield
 * passes through and leaves the stack where it is.
 *
 * During the call, the state's allocator is a proxy. */
void lua_stack_call_pinned(lua_State *L, void (*body)(lua_State *L));
