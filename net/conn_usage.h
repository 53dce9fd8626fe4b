/* conn_usage.h: what each ACL user has used of one shard, since the shard last reported it.
 *
 * A connection points to the record of its user, so that counting takes one addition and no reader has to visit the
 * connections. A login moves it to another record, and what it has counted so far stays with the earlier user.
 * Connections that have not logged in, and those of other nodes, share the record with the ID 0.
 *
 * Records are allocated without a heap, so they do not count towards maxmemory. For the holder of the shard's baton. */
#pragma once

#include "core/base/link.h"
#include "core/ds/hashtable.h"

struct conn;

/* The figures, with their names in ACL STATS. CPU time is in the host's ticks until it is shown. */
#define CONN_USAGE_FIGURES(X)                                                                                \
    X(CONNECTED, "connected_clients")                                                                        \
    X(CONNECTIONS, "total_connections_received")                                                             \
    X(COMMANDS, "total_commands_processed")                                                                  \
    X(CPU, "total_cpu_usec")                                                                                 \
    X(IN_BYTES, "total_net_input_bytes")                                                                     \
    X(OUT_BYTES, "total_net_output_bytes")

enum conn_usage_figure {
#define X(id, name) CONN_USAGE_##id,
    CONN_USAGE_FIGURES(X)
#undef X
        CONN_USAGE_COUNT
};

/* CONN_USAGE_CONNECTED is the only figure that can fall, so a change of it may wrap around. */
struct conn_usage_counts {
    uint64_t of[CONN_USAGE_COUNT];
};

struct conn_usage {
    uint32_t user_id;
    uint32_t conn_count;             /* the connections that point here */
    struct conn_usage_counts counts; /* the changes since the host last zeroed them */
    struct conn_usage_table *table;
    struct hashtable_node node;
    struct link unused_link; /* in table->unused while conn_count is 0 */
};

struct conn_usage_table {
    struct hashtable by_user;
    struct link unused; /* the host reports and removes these records from time to time */
};

void conn_usage_table_init(struct conn_usage_table *table);

/* Frees all records. No connection may point to one. */
void conn_usage_table_deinit(struct conn_usage_table *table);

/* Returns the record of a user, and creates it if necessary. */
struct conn_usage *conn_usage_get(struct conn_usage_table *table, uint32_t user_id);

/* Frees a record without connections. */
void conn_usage_remove(struct conn_usage *usage);

/* Begin and end counting a connection in a shard's table. It must have a user (conn_user.h). A connection with a socket
 * must be in a table whenever it receives or sends. */
void conn_usage_join(struct conn *conn, struct conn_usage_table *table);
void conn_usage_leave(struct conn *conn);

/* Call after the connection's user may have changed. If it has, this counts as a new connection of that user. */
void conn_usage_follow_user(struct conn *conn);

static inline void conn_usage_add(struct conn_usage *usage, enum conn_usage_figure figure, uint64_t amount) {
    usage->counts.of[figure] += amount;
}
