/* node.c: the node table and the slot table. Changes of slot owners and of replication roles go through this file,
 * which upholds I1 and I2 of state.h. */
#include "cluster/gossip/node.h"

#include "cluster/gossip/moves.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"

#include <stdio.h>

enum { BAN_S_MAX = 86400 };

void gossip_log(const struct gossip *g, enum loglevel level, const char *format, ...) {
    char text[512];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    g->env->log(g->ctx, level, text);
}

void gossip_random_id(struct gossip *g, char *id_out) {
    uint64_t bits[3];
    for (size_t i = 0; i < COUNT_OF(bits); i++)
        bits[i] = rng_next(&g->rng);
    num_hex(id_out, bits, BUS_ID_CHARS);
    id_out[BUS_ID_CHARS] = '\0';
}

/* ---- membership ---- */

struct gossip_node *gossip_node_find(const struct gossip *g, struct bytes id) {
    for (struct hashtable_node *at = hashtable_find(&g->by_id, keyhash_hash(id, g->hash_seed)); at;
         at = hashtable_find_next(at)) {
        struct gossip_node *node = CONTAINER_OF(at, struct gossip_node, by_id);
        if (bytes_equal(id, bytes_of(node->id, BUS_ID_CHARS)))
            return node;
    }
    return NULL;
}

void gossip_node_rename(struct gossip *g, struct gossip_node *node, const char *id) {
    if (node->id[0])
        hashtable_remove(&g->by_id, &node->by_id);
    if (id)
        memcpy(node->id, id, BUS_ID_CHARS);
    else
        gossip_random_id(g, node->id);
    node->by_id.hash = keyhash_hash(bytes_cstr(node->id), g->hash_seed);
    hashtable_add(&g->by_id, &node->by_id);
    g->version++;
}

struct gossip_node *gossip_node_add(struct gossip *g, const char *id, unsigned flags) {
    if (g->node_count == GOSSIP_NODES_MAX)
        return NULL;
    struct gossip_node *node = mem_alloc(sizeof *node);
    *node = (struct gossip_node){.flags = flags, .created_ms = g->now_ms, .index = g->node_count++};
    link_init_head(&node->replicas);
    gossip_random_id(g, node->shard_id);
    node->is_shard_id_invented = !(flags & NODE_MYSELF);
    gossip_node_rename(g, node, id);
    g->nodes = mem_realloc(g->nodes, g->node_count * sizeof(struct gossip_node *));
    return g->nodes[node->index] = node;
}

void gossip_node_free(struct gossip_node *node) {
    gossip_link_close(node->outbound);
    gossip_link_close(node->inbound);
    buf_deinit(&node->hostname);
    buf_deinit(&node->nodename);
    DYNARRAY_DEINIT(&node->reports);
    mem_free(node->slots);
    mem_free(node);
}

void gossip_node_remove(struct gossip *g, struct gossip_node *node) {
    gossip_node_make_replica(g, node, NULL);
    SLOT_SET_EACH(slot, &g->open) {
        gossip_slot_open(g, slot, g->migrating[slot] == node ? NULL : g->migrating[slot],
                         g->importing[slot] == node ? NULL : g->importing[slot]);
    }
    GOSSIP_EACH_NODE(other, g) {
        gossip_node_report(g, other, node, false);
        if (other->primary == node)
            gossip_node_make_replica(g, other, NULL);
    }
    gossip_moves_forget_node(g, node);
    if (g->manual.replica == node)
        g->manual = (struct gossip_manual_failover){0};
    g->nodes[node->index] = g->nodes[--g->node_count];
    g->nodes[node->index]->index = node->index;
    hashtable_remove(&g->by_id, &node->by_id);
    gossip_node_free(node);
    g->version++;
}

bool gossip_node_meet(struct gossip *g, const struct bus_address *address, unsigned flags) {
    GOSSIP_EACH_NODE(other, g) {
        if ((other->flags & NODE_HANDSHAKE) && gossip_address_equal(&other->address, address))
            return true;
    }
    struct gossip_node *node = gossip_node_add(g, NULL, NODE_HANDSHAKE | flags);
    if (node)
        node->address = *address;
    return node != NULL;
}

/* ---- attributes ---- */

void gossip_node_set_flags(struct gossip *g, struct gossip_node *node, unsigned mask, unsigned flags) {
    unsigned changed = (node->flags ^ flags) & mask;
    node->flags ^= changed;
    g->version += changed != 0;
}

void gossip_node_set_name(struct gossip *g, struct buf *name, struct bytes text) {
    if (bytes_equal(buf_bytes(name), text))
        return;
    name->len = 0;
    buf_put_bytes(name, text);
    g->version++;
}

bool gossip_address_equal(const struct bus_address *a, const struct bus_address *b) {
    return a->port == b->port && a->tls_port == b->tls_port && a->bus_port == b->bus_port &&
           strcmp(a->ip, b->ip) == 0;
}

void gossip_node_set_address(struct gossip *g, struct gossip_node *node, const struct bus_address *address) {
    if (node != g->myself)
        gossip_node_set_flags(g, node, NODE_NO_ADDRESS, address->ip[0] ? 0 : NODE_NO_ADDRESS);
    if (gossip_address_equal(&node->address, address))
        return;
    node->address = *address;
    gossip_link_close(node->outbound);
    g->version++;
}

/* Detaches a replica from its primary. A primary that loses its last replica this way, and not by a failure, stops
 * being a target for replica migration. */
static void leave_primary(struct gossip_node *node) {
    dcheck((node->primary != NULL) == link_is_linked(&node->sibling)); /* I2 of state.h */
    link_remove(&node->sibling);
    if (node->primary && link_is_empty(&node->primary->replicas))
        node->primary->flags &= ~(unsigned)NODE_WANTS_REPLICAS;
    node->primary = NULL;
}

void gossip_node_make_primary(struct gossip *g, struct gossip_node *node) {
    if (node->primary) {
        node->flags |= NODE_WANTS_REPLICAS;
        node->promoted_ms = g->now_ms;
    }
    leave_primary(node);
    gossip_node_set_flags(g, node, NODE_PRIMARY | NODE_REPLICA, NODE_PRIMARY);
}

void gossip_node_make_replica(struct gossip *g, struct gossip_node *node, struct gossip_node *primary) {
    must(node != primary);
    if (gossip_is_replica(node) && node->primary == primary)
        return;
    gossip_slots_assign(g, gossip_node_slots(node), NULL);
    leave_primary(node);
    gossip_node_set_flags(g, node, NODE_PRIMARY | NODE_REPLICA | NODE_WANTS_REPLICAS, NODE_REPLICA);
    g->version++;
    if (!primary)
        return;
    node->primary = primary;
    link_push_back(&primary->replicas, &node->sibling);
    primary->flags |= NODE_WANTS_REPLICAS;
    memcpy(node->shard_id, primary->shard_id, BUS_ID_CHARS);
    node->is_shard_id_invented = primary->is_shard_id_invented;
}

uint64_t gossip_node_hash_shard(const struct gossip_node *node) {
    return keyhash_hash(bytes_cstr(node->shard_id), 0) | 1;
}

bool gossip_node_shares_shard(const struct gossip_node *a, const struct gossip_node *b) {
    return strcmp(a->shard_id, b->shard_id) == 0;
}

void gossip_node_report(struct gossip *g, struct gossip_node *node, const struct gossip_node *reporter,
                        bool is_failing) {
    for (size_t i = 0; i < node->reports.count; i++)
        if (node->reports.items[i].reporter == reporter)
            node->reports.items[i] = DYNARRAY_POP(&node->reports);
    if (is_failing)
        DYNARRAY_PUSH(&node->reports, (struct gossip_failure_report){reporter, g->now_ms});
}

/* ---- slots ---- */

const struct slot_set *gossip_node_slots(const struct gossip_node *node) {
    static const struct slot_set none;
    return node->slots ? node->slots : &none;
}

/* Counts a primary that gets its first slot. It becomes a target for replica migration if the cluster uses replicas at
 * all. */
static void add_voter(struct gossip *g, struct gossip_node *node) {
    g->size++;
    if (!node->slots)
        node->slots = mem_zalloc(sizeof *node->slots);
    GOSSIP_EACH_NODE(other, g) {
        if (other->primary) {
            node->flags |= NODE_WANTS_REPLICAS;
            return;
        }
    }
}

void gossip_slot_assign(struct gossip *g, unsigned slot, struct gossip_node *owner) {
    struct gossip_node *old = g->owners[slot];
    if (old) {
        dcheck(slot_set_has(old->slots, slot)); /* I1 of state.h */
        slot_set_remove(old->slots, slot);
        slot_set_remove(&g->disowned, slot);
        g->size -= --old->slot_count == 0;
    }
    if (owner) {
        dcheck(owner->flags & NODE_PRIMARY); /* I1 of state.h */
        if (owner->slot_count++ == 0)
            add_voter(g, owner);
        slot_set_add(owner->slots, slot);
    }
    g->owners[slot] = owner;
    g->version++;
}

void gossip_slots_assign(struct gossip *g, const struct slot_set *slots, struct gossip_node *owner) {
    SLOT_SET_EACH(slot, slots) {
        gossip_slot_assign(g, slot, owner);
    }
}

void gossip_slot_open(struct gossip *g, unsigned slot, struct gossip_node *to, struct gossip_node *from) {
    if (g->migrating[slot] != to || g->importing[slot] != from)
        gossip_moves_revise(g);
    if (from)
        slot_set_add(&g->moves.kept, slot); /* I6 of moves.c */
    g->migrating[slot] = to;
    g->importing[slot] = from;
    (to || from ? slot_set_add : slot_set_remove)(&g->open, slot);
    g->version++;
}

/* ---- forgotten nodes ---- */

void gossip_ban(struct gossip *g, const char *id, uint64_t ttl_s) {
    struct gossip_ban ban = {.until_ms = g->now_ms + (int64_t)MIN_OF(ttl_s, BAN_S_MAX) * MS_PER_S};
    memcpy(ban.id, id, BUS_ID_CHARS);
    while (g->bans.count == GOSSIP_NODES_MAX || (g->bans.count != 0 && g->bans.items->until_ms <= g->now_ms))
        DYNARRAY_DROP_FRONT(&g->bans, 1);
    DYNARRAY_PUSH(&g->bans, ban);
}

bool gossip_is_banned(const struct gossip *g, struct bytes id) {
    for (size_t i = 0; i < g->bans.count; i++)
        if (g->bans.items[i].until_ms > g->now_ms && bytes_equal(id, bytes_cstr(g->bans.items[i].id)))
            return true;
    return false;
}
