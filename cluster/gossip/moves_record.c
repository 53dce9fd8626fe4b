/* moves_record.c: the text of the slot record (moves.c). It has no spaces, and each entry ends with a semicolon:
 *
 *   primary:ID:7;migrating:ID:5-5,9-12;paused:ID:100-199;claimed::300-300;
 *
 * An entry has a state, the peer's node ID if the state has one, and slot ranges. The first entry names the author and
 * the revision instead. The state `paused-for-stock` is a pause whose destination cannot be asked for the outcome.
 *
 * nodes.conf has the same entries, without the first, the released slots, and the open slots that a primary's own line
 * lists. */
#include "cluster/gossip/moves.h"

#include "cluster/gossip/node.h"

#include <inttypes.h>

enum move_state { MIGRATING, IMPORTING, RELEASED, PAUSED, PAUSED_FOR_STOCK, CLAIMED, KEPT, MOVE_STATE_COUNT };

static const struct {
    const char *name;
    bool has_peer;
} move_states[] = {
    [MIGRATING] = {"migrating", true},
    [IMPORTING] = {"importing", true},
    [RELEASED] = {"released", true},
    [PAUSED] = {"paused", true},
    [PAUSED_FOR_STOCK] = {"paused-for-stock", true},
    [CLAIMED] = {"claimed", false},
    [KEPT] = {"kept", false},
};

/* ---- writing ---- */

static const struct gossip_node *peer_in_state(const struct gossip *g, enum move_state state, unsigned slot) {
    if (state == PAUSED || state == PAUSED_FOR_STOCK)
        return g->moves.destination;
    if (state == MIGRATING || state == IMPORTING)
        return state == MIGRATING ? g->migrating[slot] : g->importing[slot];
    return state == RELEASED ? g->owners[slot] : NULL;
}

/* Leaves out the slots that lack the peer which the state needs. */
static void put_entries(const struct gossip *g, enum move_state state, const struct slot_set *slots,
                        struct buf *text) {
    const struct gossip_node *listed = NULL;
    size_t start = text->len;
    SLOT_SET_EACH(slot, slots) {
        const struct gossip_node *peer = peer_in_state(g, state, slot);
        unsigned first = slot;
        while (slot + 1 < KEYHASH_SLOT_COUNT && slot_set_has(slots, slot + 1) &&
               peer_in_state(g, state, slot + 1) == peer)
            slot++;
        if (!peer && move_states[state].has_peer)
            continue;
        if (text->len != start && peer == listed)
            text->ptr[text->len - 1] = ','; /* continues the entry */
        else
            buf_printf(text, "%s:%s:", move_states[state].name, peer ? peer->id : "");
        buf_printf(text, "%u-%u;", first, slot);
        listed = peer;
    }
}

void gossip_moves_put(const struct gossip *g, bool has_open_slots, struct buf *text) {
    if (has_open_slots) {
        put_entries(g, MIGRATING, &g->open, text);
        put_entries(g, IMPORTING, &g->open, text);
    }
    put_entries(g, g->moves.can_ask ? PAUSED : PAUSED_FOR_STOCK, &g->moves.paused, text);
    put_entries(g, CLAIMED, &g->moves.claimed, text);
    put_entries(g, KEPT, &g->moves.kept, text);
}

void gossip_moves_put_record(const struct gossip *g, struct buf *text) {
    buf_printf(text, "primary:%s:%" PRIu64 ";", g->myself->id, g->moves.revision);
    gossip_moves_put(g, true, text);
    put_entries(g, RELEASED, &g->moves.released, text);
}

/* ---- reading ---- */

struct move_entry {
    enum move_state state;
    struct bytes peer_id;
    struct slot_set slots;
};

static bool parse_move_entry(struct bytes text, struct move_entry *entry_out) {
    struct bytes name = bytes_take_field(&text, ':');
    *entry_out = (struct move_entry){.peer_id = bytes_take_field(&text, ':')};
    while (!bytes_is_word(name, move_states[entry_out->state].name))
        if (++entry_out->state == MOVE_STATE_COUNT)
            return false;
    do {
        struct bytes range = bytes_take_field(&text, ',');
        unsigned first, last;
        if (!slot_parse(bytes_take_field(&range, '-'), &first) || !slot_parse(range, &last) || first > last)
            return false;
        slot_set_add_range(&entry_out->slots, first, last);
    } while (text.len != 0);
    return move_states[entry_out->state].has_peer ? bus_is_id(entry_out->peer_id)
                                                  : entry_out->peer_id.len == 0;
}

static bool are_valid_entries(struct bytes text) {
    struct move_entry entry;
    bool is_valid = text.len == 0 || text.ptr[text.len - 1] == ';';
    while (is_valid && text.len != 0)
        is_valid = parse_move_entry(bytes_take_field(&text, ';'), &entry);
    return is_valid;
}

/* The stream can name a new node before a heartbeat does. Its address then follows. Returns NULL for a node that has
 * been forgotten. */
static struct gossip_node *find_peer(struct gossip *g, const struct move_entry *entry) {
    struct gossip_node *peer = gossip_node_find(g, entry->peer_id);
    if (peer || entry->state == RELEASED || gossip_is_banned(g, entry->peer_id))
        return peer;
    return gossip_node_add(g, entry->peer_id.ptr, NODE_PRIMARY | NODE_NO_ADDRESS);
}

static void apply_move_entry(struct gossip *g, const struct move_entry *entry) {
    struct gossip_moves *m = &g->moves;
    struct gossip_node *peer = move_states[entry->state].has_peer ? find_peer(g, entry) : NULL;
    if (!peer && move_states[entry->state].has_peer)
        return;
    SLOT_SET_EACH(slot, &entry->slots) {
        switch (entry->state) {
        case MIGRATING: gossip_slot_open(g, slot, peer, NULL); break;
        case IMPORTING: gossip_slot_open(g, slot, NULL, peer); break;
        case RELEASED:
            dcheck(peer != NULL);
            if (g->owners[slot] == g->myself->primary && g->myself->primary && (peer->flags & NODE_PRIMARY))
                gossip_slot_assign(g, slot, peer);
            break;
        case PAUSED:
        case PAUSED_FOR_STOCK:
            slot_set_add(&m->paused, slot);
            m->destination = peer;
            m->can_ask = entry->state == PAUSED;
            break;
        case CLAIMED: slot_set_add(&m->claimed, slot); break;
        case KEPT:
        case MOVE_STATE_COUNT: slot_set_add(&m->kept, slot); break;
        }
    }
}

bool gossip_moves_load(struct gossip *g, struct bytes text) {
    struct move_entry entry;
    if (!are_valid_entries(text))
        return false;
    while (text.len != 0 && parse_move_entry(bytes_take_field(&text, ';'), &entry))
        apply_move_entry(g, &entry);
    gossip_moves_begin_defense(g);
    return true;
}

/* A record may still be applied after this node has won its election. That record was never confirmed, so its new
 * claims are void, and their keys may be gone. The rest applies, as do the writes that follow the record. */
void gossip_moves_follow(struct gossip *g, struct bytes text) {
    struct gossip_moves *m = &g->moves;
    bool is_empty = text.len == 0, is_late = !gossip_is_replica(g->myself);
    struct bytes head = is_empty ? text : bytes_take_field(&text, ';');
    if (!is_empty && !(bytes_is_word(bytes_take_field(&head, ':'), "primary") && are_valid_entries(text))) {
        gossip_log(g, LOGLEVEL_WARNING,
                   "Ignoring an invalid slot record from the primary. Avoid a failover while slots move, and "
                   "run the same version on all nodes");
        return;
    }
    const struct gossip_node *author = is_empty ? NULL : gossip_node_find(g, bytes_take_field(&head, ':'));
    if (!is_empty && (!author || !gossip_node_shares_shard(g->myself, author)))
        return;
    gossip_moves_update(g);
    struct slot_set claimed = m->claimed;
    bool is_claim_due = m->is_claim_due;
    gossip_moves_clear(g);
    (void)gossip_moves_load(g, text);
    for (size_t i = 0; is_late && i < COUNT_OF(claimed.words); i++)
        m->claimed.words[i] &= claimed.words[i];
    m->is_claim_due = is_claim_due;
}
