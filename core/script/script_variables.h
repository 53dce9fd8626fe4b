/* script_variables.h: notices whether a call has changed the variables of a function library.
 *
 * The *variables* are all upvalues and tables that the library's functions can reach once it has loaded. Their *image*
 * is a copy of their bytes at that time. Thread: the owner of the lua_State. */
#pragma once

#include <lua.h>

struct script_variables;

/* Replaces the array of functions on top of the stack with the image of their variables. That is a userdata, which
 * keeps the variables alive. Allocations must not fail meanwhile. */
void script_variables_record(lua_State *L);

/* True only if the variables are as they were recorded. Always false if they are too large to compare after each call,
 * or include a coroutine or a userdata. Takes time proportional to their size, and allocates nothing. */
bool script_variables_are_unchanged(const struct script_variables *image);
