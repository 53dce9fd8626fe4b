/* lua_translate.h: compiles Lua 5.1 source with the compiler of Lua 5.4. Thread: the owner of the lua_State. */
#pragma once

#include "core/base/bytes.h"

#include <lua.h>

struct script_keys;

/* In a translation, this character and a number may follow the arguments of a call. They give the call's line. */
enum { LUA_TRANSLATE_LINE_MARK = '@' };

/* Prepares a new state: `goto` becomes an ordinary name. */
void lua_translate_open(lua_State *L);

/* Pushes the function, whose first upvalue is its table of globals, or a message in the words of Lua 5.1. Returns a Lua
 * status and never raises. `name` is the chunk name. Precompiled chunks are refused. */
int lua_translate_compile(lua_State *L, struct bytes text, const char *name);

/* Only parses, and reports each construct to `proof`. Returns false if the text is invalid. Any thread. */
bool lua_translate_parse(struct bytes text, struct script_keys *proof);
