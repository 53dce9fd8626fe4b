/* bus.h: the wire format of the cluster bus, version 1, as Redis 7.0 to 8.8 and Valkey 9.1 send it. Pure functions;
 * bus.c has the layout. */
#pragma once

#include "core/base/buf.h"
#include "core/base/slot_set.h"

enum {
    BUS_ID_CHARS = 40, /* of a node ID, a shard ID and the internal secret */
    BUS_ID_SIZE = BUS_ID_CHARS + 1,
    BUS_IP_SIZE = 46,
    BUS_NAME_CHARS_MAX = 255,
    BUS_PORT_OFFSET = 10000, /* the default bus port, relative to the client port */
    BUS_PREFIX_BYTES = 14,   /* enough for bus_check_prefix */
    BUS_HEADER_BYTES = 2256,
    BUS_CONTROL_BYTES_MAX = 4 << 20, /* of a packet without its payload */
    BUS_PAYLOAD_BYTES_MAX = 1 << 30, /* channel and message together */
};

enum bus_type {
    BUS_PING,
    BUS_PONG,
    BUS_MEET,
    BUS_FAIL,
    BUS_PUBLISH,
    BUS_VOTE_REQUEST,
    BUS_VOTE,
    BUS_UPDATE,
    BUS_MANUAL_START,
    BUS_MODULE,
    BUS_PUBLISH_SHARD,
    BUS_TYPE_COUNT,
};

enum bus_node_flag {
    NODE_PRIMARY = 1,
    NODE_REPLICA = 2,
    NODE_PFAIL = 4, /* possibly failed: one node gets no answer from it */
    NODE_FAIL = 8,  /* failed: a majority of the primaries gets no answer from it */
    NODE_MYSELF = 16,
    NODE_HANDSHAKE = 32, /* the node has a placeholder ID until it answers */
    NODE_NO_ADDRESS = 64,
    NODE_MEET = 128,           /* greet it with MEET instead of PING, until it shows that it knows us */
    NODE_WANTS_REPLICAS = 256, /* a target for replica migration */
    NODE_NO_FAILOVER = 512,
    NODE_VALKEY = 2048, /* a capability of Valkey 8 and later; never stored or sent */
    NODE_FAILING = NODE_PFAIL | NODE_FAIL,
};

enum bus_option {
    BUS_PAUSED = 1,         /* the sender accepts no writes, and its offset is final */
    BUS_FORCE_VOTE = 2,     /* vote although the primary is up */
    BUS_HAS_EXTENSIONS = 4, /* the sender understands extensions; the packet may have none */
};

/* What a Basalt node says about itself, in bits of the header that other servers ignore and leave zero. */
enum bus_mark {
    BUS_MARK_ACCEPTOR = 0x80,   /* it has min-replicas-to-ack, and understands BUS_EXT_ACCEPTOR */
    BUS_MARK_ABSTAINS = 0x40,   /* a replica that would not stand for election, because of its own data */
    BUS_MARK_RECEIVING = 0x20,  /* a replica that is applying its primary's writes */
    BUS_MARK_WILLING = 0x10,    /* a replica that would obey BUS_MARK_TAKE_OVER */
    BUS_MARK_TAKE_OVER = 0x08,  /* a primary that is stopping asks the receiver for a manual failover */
    BUS_MARK_VOLATILE = 0x04,   /* a replica without persistence */
    BUS_MARK_SAVE_ERROR = 0x02, /* a replica whose acceptor cannot save its state file */
    BUS_MARK_SUPERSEDED = 0x01, /* a primary that may lack acknowledged writes, and waits to be replaced */
    BUS_MARK_PRIMARY_SUPERSEDED = 0x100, /* a replica whose primary has BUS_MARK_SUPERSEDED */
    /* An election depends on these, so they count only in the order of the sender's own bus link (forecast.c). */
    BUS_MARKS_ORDERED = BUS_MARK_SUPERSEDED | BUS_MARK_PRIMARY_SUPERSEDED,
};

enum bus_extension_type {
    BUS_EXT_HOSTNAME,
    BUS_EXT_NODENAME,
    BUS_EXT_FORGOTTEN,
    BUS_EXT_SHARD_ID,
    BUS_EXT_SECRET,
    BUS_EXT_OTHER,
    BUS_EXT_ACCEPTOR = 0x4257, /* Basalt's own; only for nodes with BUS_MARK_ACCEPTOR */
};

struct bus_address {
    char ip[BUS_IP_SIZE]; /* empty: unknown */
    uint16_t port, tls_port, bus_port;
};

/* What a heartbeat (PING, PONG or MEET) says about a third node. */
struct bus_entry {
    char id[BUS_ID_SIZE];
    struct bus_address address;
    uint16_t flags;
    uint32_t ping_s, pong_s; /* Unix time */
};

struct bus_extension {
    enum bus_extension_type type;
    struct bytes text; /* a name, an ID, the secret or an acceptor record */
    uint64_t ttl_s;    /* BUS_EXT_FORGOTTEN */
};

/* A configuration: these slots belong to one primary as of this epoch. */
struct bus_claim {
    uint64_t epoch;
    struct slot_set slots;
};

struct bus_packet {
    uint16_t type; /* enum bus_type, or an unknown one */
    uint16_t flags;
    uint8_t options;
    bool is_cluster_down;
    uint16_t marks; /* enum bus_mark */
    char sender[BUS_ID_SIZE];
    char primary[BUS_ID_SIZE]; /* empty: the sender is a primary */
    struct bus_address address;
    uint64_t current_epoch;
    int64_t offset;         /* the sender's replication offset */
    struct bus_claim claim; /* the sender's claim or, from a replica, its primary's */

    uint16_t entry_count, extension_count; /* heartbeats */
    struct bytes entries, extensions;      /* encoded */
    char subject[BUS_ID_SIZE];             /* FAIL, UPDATE */
    struct bus_claim update;               /* UPDATE */
    struct bytes channel, message;         /* PUBLISH, PUBLISH_SHARD */
};

static inline bool bus_is_heartbeat(unsigned type) {
    return type <= BUS_MEET;
}

/* True for text that is safe in nodes.conf and in replies. A name or address may be empty. */
bool bus_is_ip(struct bytes text);
bool bus_is_id(struct bytes text);
bool bus_is_name(struct bytes text);

/* Reads a packet's length from its first BUS_PREFIX_BYTES. Returns NULL, or a static text that says what is wrong. */
const char *bus_check_prefix(const char *prefix, size_t *packet_bytes_out);

/* Validates and decodes a whole packet with a valid prefix. The result borrows `data`. Returns NULL, or a static text
 * that says what is wrong. */
const char *bus_decode(struct bytes data, struct bus_packet *packet_out);

/* Decode the first item and remove it from the view. Return false at the end, or for a malformed item, which bus_decode
 * has ruled out. */
bool bus_next_entry(struct bytes *entries, struct bus_entry *entry_out);
bool bus_next_extension(struct bytes *extensions, struct bus_extension *extension_out);

/* Append the encoded form. */
void bus_encode(struct buf *out, const struct bus_packet *packet);
void bus_encode_entry(struct buf *out, const struct bus_entry *entry);
void bus_encode_extension(struct buf *out, struct bus_extension extension);
