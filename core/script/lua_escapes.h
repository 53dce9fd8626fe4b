/* lua_escapes.h: translates Lua 5.1 string escapes for the 5.4 compiler.
 *
 * Lua 5.1 ignores the backslash of an unknown escape: '\.' is "." and '\x41' is "x41". Lua 5.4 rejects the
 * first and decodes the second. Thread: any. */
#pragma once

#include "core/base/buf.h"

/* Appends `text` without those backslashes. Returns false and appends nothing if there are none. */
bool lua_escapes_translate(struct bytes text, struct buf *translated);
