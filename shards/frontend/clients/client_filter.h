/* client_filter.h: the filters of CLIENT LIST and CLIENT KILL: those of Redis 8.8, and those that Valkey 9.1 adds. */
#pragma once

#include "net/conn.h"

struct client_filter;
struct exec;

/* Parses the arguments of CLIENT LIST or CLIENT KILL, and gives the filter. It is one allocation, to be freed with
 * mem_free, and it is immutable, so any thread may use it. Returns NULL after replying with an error. */
struct client_filter *client_filter_parse(struct exec *x);

/* If the filter has an ID condition, points *ids_out to its client IDs, sorted and distinct, and returns their number.
 * Otherwise returns 0. */
size_t client_filter_ids(const struct client_filter *filter, const int64_t **ids_out);

/* True if the connection meets all conditions. On the connection's thread. */
bool client_filter_matches(const struct client_filter *filter, const struct conn *conn);
