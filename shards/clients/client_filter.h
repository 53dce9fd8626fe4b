/* client_filter.h: the filters of CLIENT LIST and CLIENT KILL: those of Redis 8.8, and those that Valkey 9.1 adds. */
#pragma once

#include "net/conn.h"

struct client_filter;
struct exec;

/* Gives the filter in the arguments of the command, as one allocation for mem_free that borrows nothing. It is
 * immutable, so any thread may use it. Returns NULL after replying with an error. */
struct client_filter *client_filter_parse(struct exec *x);

/* Returns the number of IDs to which the filter is limited, or 0 if it is not. They are sorted and distinct. */
size_t client_filter_ids(const struct client_filter *filter, const int64_t **ids_out);

/* True if the connection meets all conditions. On the connection's thread. */
bool client_filter_matches(const struct client_filter *filter, const struct conn *conn);
