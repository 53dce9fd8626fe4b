/* state.h: the data structures of the cluster state machine.
 *
 * The problem. The nodes of a cluster must agree on which primary owns each of the 16384 slots, and replace a primary
 * that has failed, without a coordinator. So every node keeps a table of all nodes and slots, and exchanges heartbeats
 * with the others over two TCP connections per pair, the bus links. Where two claims to a slot conflict, the one with
 * the higher config epoch wins.
 *
 * Example: A, B and C are primaries, B1 is a replica of B, and cluster-node-timeout is 15 s. B stops.
 *
 *   1. A gets no PONG from B for 15 s and marks it PFAIL. So does C, and tells A at once.                 health.c
 *   2. A now knows two of three voters that suspect B. It marks B as FAIL and tells all nodes.            health.c
 *   3. B1 raises the current epoch from 7 to 8 and asks for votes.                                        failover.c
 *   4. A and C each save that they have voted in epoch 8, and then answer.                                failover.c
 *   5. B1 claims the slots of B with config epoch 8. All nodes accept that, also B when it returns.       ownership.c
 *
 *   gossip.owners[slot] ---> gossip_node B <--- primary --- gossip_node B1 <--- gossip.nodes[], gossip.by_id
 *                              slots, config_epoch            outbound, inbound ---> gossip_link
 *
 * Times are those of gossip.now_ms; 0 means never.
 *   I1  owners[s] == n exactly if n->slots contains s. Only primaries own slots.
 *   I2  n->primary == p exactly if n is on p->replicas. Then n has NODE_REPLICA; p may briefly have it too.
 *   I3  Only gossip_flush and gossip_disconnect free a bus link, and by then no node refers to it. So a handler may
 *       close the bus link that it is reading. */
#pragma once

#include "cluster/gossip/gossip.h"
#include "core/base/dynarray.h"
#include "core/base/keyhash.h"
#include "core/base/link.h"
#include "core/base/rng.h"
#include "core/ds/hashtable.h"

enum { GOSSIP_NODES_MAX = 16384 };

/* A bus link: one TCP connection with another node. */
struct gossip_link {
    struct gossip *gossip;
    struct gossip_node *node; /* NULL: closed, or inbound from an unknown node */
    void *socket;             /* the host's handle (gossip_env) */
    struct link pending;      /* on gossip.pending_links */
    struct link anonymous;    /* on gossip.anonymous_links */
    bool is_inbound, is_closed;
    int64_t created_ms, input_ms;
    uint64_t packet_count;   /* received */
    int64_t created_wall_ms; /* converted once, because the offset between the clocks varies */
    struct buf in, out;
    size_t unsent_bytes;                              /* what the socket had yet to send at the last flush */
    char peer_ip[BUS_IP_SIZE], local_ip[BUS_IP_SIZE]; /* inbound only */
    char sender[BUS_ID_SIZE];                         /* the ID in its last packet while it was anonymous */
};

/* A primary's statement that it cannot reach a node. */
struct gossip_failure_report {
    const struct gossip_node *reporter;
    int64_t at_ms;
};

/* What this node knows about one node of the cluster, itself included. */
struct gossip_node {
    unsigned flags; /* enum bus_node_flag */
    unsigned slot_count;
    struct gossip_link *outbound; /* carries everything that we send, except answers to heartbeats */
    int64_t ping_ms;              /* of the oldest unanswered PING */
    /* When its last PONG and its last packet of any kind arrived, when it was marked FAIL, and when it was added. */
    int64_t pong_ms, input_ms, failed_ms, created_ms;
    struct gossip_link *inbound; /* opened by that node; we send only PONGs on it */

    struct hashtable_node by_id;
    char id[BUS_ID_SIZE], shard_id[BUS_ID_SIZE];
    struct bus_address address;
    bool has_extensions, is_valkey; /* from its last heartbeat */
    bool is_shard_id_invented;      /* shard_id is random: the shard's primary has not announced it yet */
    unsigned marks;                 /* enum bus_mark, as last announced; forecast.c sets them */
    struct buf hostname, nodename;
    unsigned index; /* in gossip.nodes */

    struct gossip_node *primary;   /* NULL also for a replica whose primary is unknown */
    struct link replicas, sibling; /* the list of its replicas; its list node in its primary's list */
    struct slot_set *slots;        /* NULL until it has owned one */
    uint64_t config_epoch;         /* of its claim; the higher one wins a slot */
    int64_t promoted_ms;           /* when we learned that it is no longer a replica */
    bool may_be_successor; /* the node took its first slots from our shard, and has not named its own since */
    uint64_t seen_epoch;   /* the highest current epoch that it has sent */
    int64_t offset;
    struct acceptor_record acceptor; /* known only for the nodes of our own shard */

    struct DYNARRAY(struct gossip_failure_report) reports; /* about this node, at most one per reporter */
    uint64_t vote_epoch;                                   /* the last epoch in which it voted for us */
    int64_t voted_ms, backed_ms;                           /* when we last voted to replace it, and for it */
    int64_t orphaned_ms;                                   /* since when it has had no working replica */
    uint64_t heartbeat; /* the heartbeat_count of our last heartbeat that described it */
};

/* A forgotten node, which gossip must not add again. */
struct gossip_ban {
    char id[BUS_ID_SIZE];
    int64_t until_ms;
};

/* This replica's attempt to replace its primary. */
struct gossip_election {
    int64_t start_ms; /* when votes are requested */
    uint64_t epoch;   /* of the request for votes; 0 before it is sent */
    uint64_t term;    /* the term that fences the old primary first (fencing.h); 0: none */
    unsigned rank;    /* the number of sibling replicas that should go first */
    unsigned votes, request_count;
    int64_t retry_ms; /* when votes are requested again; 0 unless the request in `epoch` looks lost */
    bool is_prompt;   /* the first request may precede start_ms (failover.c) */
    int64_t fetch_ms; /* when the acceptor was last told to fetch; 0: never */
    bool is_refusal_logged, is_loss_logged;
};

struct gossip_manual_failover {
    int64_t deadline_ms;         /* 0: there is none */
    struct gossip_node *replica; /* on the primary: the replica that asked for the failover */
    bool has_offset;             /* the primary has paused */
    int64_t offset;              /* on the replica: the offset at which the primary paused */
    bool is_ready;               /* on the replica: it may request votes */
    bool is_forced;              /* CLUSTER FAILOVER FORCE or TAKEOVER: no proof is needed */
};

/* The attempt of a primary that is stopping to have itself replaced (handover.c). */
struct gossip_handover {
    enum {
        GOSSIP_HANDOVER_NONE,
        GOSSIP_HANDOVER_CHOOSING,
        GOSSIP_HANDOVER_ASKING,
        GOSSIP_HANDOVER_DECLINED
    } state;
    int64_t since_ms;
    int64_t offset;              /* that the successor needs */
    char successor[BUS_ID_SIZE]; /* from GOSSIP_HANDOVER_ASKING on */
};

/* The attempts of a primary that cannot serve (struct gossip_fitness) to have itself replaced. */
struct gossip_resignation {
    int64_t failing_ms; /* since when it refuses writes */
    int64_t attempt_ms; /* when the latest attempt began */
    unsigned attempt_count;
    int64_t sampled_ms; /* when offsets[1] was taken */
    int64_t offsets[2]; /* our offset at two times while we were fit, a node timeout apart; older first */
};

/* This shard's slot record (moves.c), apart from the open slots. A replica has a copy of its primary's. */
struct gossip_moves {
    struct slot_set paused, claimed, kept;
    struct gossip_node *destination; /* of the paused slots */
    bool can_ask;                    /* see struct slot_change */
    int64_t defend_until_ms;         /* then the claimed slots that this shard owns leave the record */
    int64_t ticked_ms;

    /* Only a primary uses these. */
    bool is_primary; /* as of the last gossip_moves_update, like `owned` */
    struct slot_set owned;
    struct slot_set released;
    struct slot_set unconfirmed; /* open slots that the view does not show yet */
    uint64_t revision, confirmed;
    uint64_t epoch;    /* the current epoch when the revision began */
    bool is_claim_due; /* the claimed slots are taken when the revision is confirmed */
    unsigned defense_count;
};

/* Copies of the cluster-* directives, as gossip_configure derives them. */
struct gossip_settings {
    int64_t timeout_ms, ping_interval_ms;
    int64_t manual_timeout_ms; /* the primary pauses a tenth longer, to outlast the replica's attempt */
    int64_t ban_s;
    int64_t data_age_max_ms; /* a replica with older data does not stand; 0: no limit */
    bool abstains_if_empty;  /* cluster-replica-no-failover is if-empty */
    unsigned migration_barrier;
    bool allows_migration, requires_coverage, announces_ip;
    bool is_tls, replicates_with_tls;
    unsigned good_replicas_needed; /* min-replicas-to-write, if it is in effect */
    bool is_persistent;            /* config_keeps_data */
    bool needs_acks;               /* min-replicas-to-ack is set */
    uint64_t send_bytes_max;       /* 0: no limit */
    enum cluster_endpoint endpoint;
};

struct gossip {
    const struct gossip_env *env;
    void *ctx;
    struct gossip_settings settings;
    struct rng rng;
    uint64_t hash_seed;
    uint16_t bus_port;
    char secret[BUS_ID_SIZE];
    int64_t now_ms, wall_offset_ms;
    uint64_t version, evaluated_version; /* see gossip_version; its value when is_up was last computed */

    struct gossip_node *myself, **nodes;
    unsigned node_count;
    struct hashtable by_id;
    struct DYNARRAY(struct gossip_ban) bans;
    uint64_t current_epoch, last_vote_epoch; /* both are saved in nodes.conf */

    struct link pending_links;   /* bus links that are closed or have output */
    struct link anonymous_links; /* inbound bus links whose node is not known yet */
    unsigned link_count;
    uint64_t heartbeat_count;
    int64_t random_ping_ms;
    int64_t dropped_type; /* DEBUG DROP-CLUSTER-PACKET-FILTER; -1: none, -2: all */
    uint64_t sent[BUS_TYPE_COUNT], received[BUS_TYPE_COUNT], overflow_count;

    bool is_up;          /* cluster_state */
    bool is_restarting;  /* from loading a file with other nodes until the first tick */
    bool is_failure_new; /* our primary was marked FAIL, and this node has not been a candidate since */
    bool has_suspects;   /* false: no node has NODE_PFAIL */
    unsigned size;       /* primaries with slots; they are the voters */
    /* Another node has announced a new acceptor ID; see pass_on_ids in fencing.c. */
    bool has_new_acceptor_id;
    /* After a restart or partition, a primary stays down until then, to learn whether it was replaced. */
    int64_t down_until_ms;
    int64_t informed_ms;   /* from then on it would know of a successor; 0 until a majority has answered */
    unsigned reset_count;  /* see struct cluster_view */
    int64_t replicated_ms; /* when a replica's data was last known to be current */
    bool has_save_error;   /* see gossip_progress */
    bool has_former_data;  /* see gossip_progress */
    bool is_link_up;       /* the replication link, as last reported */
    struct gossip_role role;
    struct gossip_election election;
    struct gossip_manual_failover manual;
    struct gossip_fitness fitness;
    struct gossip_resignation resignation;
    struct gossip_handover handover;
    struct gossip_moves moves;

    struct slot_set disowned; /* assigned slots that their owner no longer claims */
    struct slot_set lost;     /* see gossip_take_lost_slots */
    struct slot_set open;     /* the slots that have an entry in `migrating` or `importing` */
    struct gossip_node *owners[KEYHASH_SLOT_COUNT];
    struct gossip_node *migrating[KEYHASH_SLOT_COUNT], *importing[KEYHASH_SLOT_COUNT];
};

/* Iterates over all nodes, including this one. The body may remove the current node. */
#define GOSSIP_EACH_NODE(node, g)                                                                            \
    for (struct gossip_node **node##_at = (g)->nodes + (g)->node_count, *node;                               \
         node##_at != (g)->nodes && (node = *--node##_at, true);)

#define GOSSIP_EACH_REPLICA(node, of) LINK_FOR_EACH (struct gossip_node, node, &(of)->replicas, sibling)

/* The node whose slots and epoch `node` advertises: its primary, or itself. */
static inline const struct gossip_node *gossip_primary_of(const struct gossip_node *node) {
    return node->primary ? node->primary : node;
}

/* Iterates over this node's shard: the primary, then its replicas. Pass NULL to begin; returns NULL at the end. */
static inline struct gossip_node *gossip_next_in_shard(const struct gossip *g,
                                                       const struct gossip_node *node) {
    struct gossip_node *primary = g->myself->primary ? g->myself->primary : g->myself;
    if (!node)
        return primary;
    if (node == primary)
        return LINK_FIRST(struct gossip_node, &primary->replicas, sibling);
    return LINK_NEXT(struct gossip_node, node, &primary->replicas, sibling);
}

static inline bool gossip_is_replica(const struct gossip_node *node) {
    return (node->flags & NODE_REPLICA) != 0;
}

static inline bool gossip_is_fit(const struct gossip *g) {
    return !g->fitness.is_failing && g->fitness.stuck_ms == 0 && !g->fitness.has_stopped;
}

/* An unfit replica announces no data, so that all siblings rank before it and its primary does not rely on it. */
static inline int64_t gossip_announced_offset(const struct gossip *g) {
    return gossip_is_replica(g->myself) && !gossip_is_fit(g) ? 0 : g->myself->offset;
}

/* A majority of the primaries that have slots. */
static inline unsigned gossip_quorum(const struct gossip *g) {
    return g->size / 2 + 1;
}

static inline int64_t gossip_wall_ms(const struct gossip *g, int64_t at_ms) {
    return at_ms ? at_ms + g->wall_offset_ms : 0;
}

/* Raises a persistent epoch to at least `value`. */
static inline void gossip_raise_epoch(struct gossip *g, uint64_t *epoch, uint64_t value) {
    if (value > *epoch) {
        *epoch = value;
        g->version++;
    }
}
