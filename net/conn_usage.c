/* conn_usage.c: the records of a shard's users, in a hash table by ID. IDs are consecutive, so each is its own hash.
 *
 *   I1  A record is in table->unused exactly if no connection points to it. */
#include "net/conn_usage.h"

#include "core/base/mem.h"
#include "net/conn_user.h"

void conn_usage_table_init(struct conn_usage_table *table) {
    hashtable_init(&table->by_user);
    link_init_head(&table->unused);
}

void conn_usage_table_deinit(struct conn_usage_table *table) {
    while (!link_is_empty(&table->unused))
        conn_usage_remove(LINK_FIRST(struct conn_usage, &table->unused, unused_link));
    must(table->by_user.count == 0); /* I1 */
    hashtable_deinit(&table->by_user);
}

struct conn_usage *conn_usage_get(struct conn_usage_table *table, uint32_t user_id) {
    struct hashtable_node *node = hashtable_find(&table->by_user, user_id);
    if (node != NULL)
        return CONTAINER_OF(node, struct conn_usage, node);
    struct heap *outer = mem_use_heap(NULL);
    struct conn_usage *usage = mem_alloc(sizeof *usage);
    *usage = (struct conn_usage){.user_id = user_id, .table = table, .node.hash = user_id};
    hashtable_add(&table->by_user, &usage->node);
    mem_use_heap(outer);
    link_push_back(&table->unused, &usage->unused_link); /* I1 */
    return usage;
}

void conn_usage_remove(struct conn_usage *usage) {
    must(usage->conn_count == 0);
    link_remove(&usage->unused_link);
    struct heap *outer = mem_use_heap(NULL);
    hashtable_remove(&usage->table->by_user, &usage->node);
    mem_free(usage);
    mem_use_heap(outer);
}

static uint32_t conn_usage_find_user(const struct conn *conn) {
    uint32_t id = conn_user_get_id(conn);
    return id != CONN_USER_NONE ? id : 0;
}

void conn_usage_join(struct conn *conn, struct conn_usage_table *table) {
    must(conn->usage == NULL);
    struct conn_usage *usage = conn->usage = conn_usage_get(table, conn_usage_find_user(conn));
    if (usage->conn_count++ == 0)
        link_remove(&usage->unused_link); /* I1 */
    usage->counts.of[CONN_USAGE_CONNECTED]++;
}

void conn_usage_leave(struct conn *conn) {
    struct conn_usage *usage = conn->usage;
    if (--usage->conn_count == 0)
        link_push_back(&usage->table->unused, &usage->unused_link); /* I1 */
    usage->counts.of[CONN_USAGE_CONNECTED]--;
    conn->usage = NULL;
}

void conn_usage_follow_user(struct conn *conn) {
    if (conn->usage == NULL || conn->usage->user_id == conn_usage_find_user(conn))
        return;
    struct conn_usage_table *table = conn->usage->table;
    conn_usage_leave(conn);
    conn_usage_join(conn, table);
    conn_usage_add(conn->usage, CONN_USAGE_CONNECTIONS, 1);
}
