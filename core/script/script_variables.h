/* script_variables.h: notices whether a call has changed the variables of a function library.
 *
 * The *variables* are all upvalues and tables that the library's functions can reach once it has loaded. Their *image*
 * knows what they were at that time. Thread: the owner of the lua_State. */
#pragma once

#include <lua.h>

struct lua_value;
struct script_variables;

/* Makes the code that the state compiles from now on call script_variables_note_assignment. Allocations must not fail
 * meanwhile. */
void script_variables_watch(lua_State *L);

/* Replaces the array of functions on top of the stack with the image of their variables. That is a userdata, which
 * keeps the variables alive. Allocations must not fail meanwhile. */
void script_variables_record(lua_State *L);

/* Call before any write to `target`, or to the __newindex tables that it leads to. It need not be a table. */
void script_variables_note_assignment(lua_State *L, const struct lua_value *target);

/* Notes the value at `index`. A C function calls this before it changes a table that a script has passed. */
void script_variables_note_write(lua_State *L, int index);

/* True only if the variables are as they were recorded, and the current call has written to none of their tables. */
bool script_variables_are_untouched(const struct script_variables *image);

/* Ends a call. True only if the variables are as they were recorded; always false if they include a coroutine or a
 * userdata. Takes time proportional to the number of upvalues and to the tables that the call has written to. */
bool script_variables_end_call(struct script_variables *image);
