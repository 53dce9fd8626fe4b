/* lua_matcher.h: finds the matches of a Lua 5.1 pattern (manual, section 5.4.1) in a string.
 *
 * A matcher borrows the subject and the pattern, and needs no cleanup. Thread: the owner of the lua_State. */
#pragma once

#include "core/base/bytes.h"

#include <lua.h>

#include <stdint.h>

enum { MATCHER_CAPTURES_MAX = 32, MATCHER_PROGRAM_MAX = 32 };

/* A set of byte values, one bit for each. */
struct byte_set {
    uint64_t words[4];
};

/* One decoded item of a pattern. */
struct matcher_instruction {
    uint8_t opcode;
    const char *operand; /* in the pattern: the digit of a back-reference, or the two delimiters of %b */
    const char *next;    /* in the pattern: the following item */
    struct byte_set set;
};

/* A part of the subject. `end` is NULL for a position capture. */
struct matcher_span {
    const char *begin, *end;
};

struct lua_matcher {
    lua_State *L;
    struct bytes subject;
    const char *pattern;
    bool is_anchored;
    size_t offset; /* where the next search starts; beyond the subject if no match can follow */

    /* The latest match. */
    struct matcher_span match;
    struct matcher_span captures[MATCHER_CAPTURES_MAX];
    int capture_count;
    uint32_t unclosed; /* one bit for each capture that lacks its ')' */

    /* Private. */
    ptrdiff_t steps_left;
    unsigned decoded_count;
    struct matcher_instruction program[MATCHER_PROGRAM_MAX + 1];
};

/* The pattern ends at its first zero byte. Unless `may_anchor`, a leading '^' is an ordinary character. */
void lua_matcher_init(struct lua_matcher *m, lua_State *L, struct bytes subject, const char *pattern,
                      bool may_anchor);

/* Finds the first match from m->offset on and moves the offset past it. Returns false if there is none. Raises a Lua
 * error if it reaches a malformed part of the pattern, or if the script is aborted. */
bool lua_matcher_next(struct lua_matcher *m);

/* Counts work that the caller does for a match. Raises a Lua error if the script is aborted. */
void lua_matcher_charge(struct lua_matcher *m, size_t steps);
