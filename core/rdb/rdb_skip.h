/* rdb_skip.h: skips RDB data without decoding it.
 *
 * A layout string lists the fields from left to right:
 *
 *   l   length                s   string             8, 4, 1   that many bytes
 *   d   double as text        m   the fields of a module value
 *   ( ) a count, then that many repetitions of the enclosed layout
 *
 * For example, a hash is (ss) and a sorted set (s8). */
#pragma once

#include "core/rdb/rdb_window.h"

/* Advances past the fields in constant memory. Fails the reader on truncated or corrupt input. */
void rdb_skip(struct rdb_window *w, const char *layout);
