/* node_state.h: the one record of what a data node is, and which data it has. Pure functions.
 *
 * The record has the node's role, its identity and promise, its membership, and its claim. A claim is true only of
 * certain data, so the record also names that data. node_state_judge compares this with what a start has loaded.
 *
 * The file has three slots. The first two are written in turn and fsynced, so a power cut tears only the one on which
 * nothing relies yet. The third, the *mirror*, is never fsynced.
 *
 * A slot is padded with zeros. Numbers have 8 bytes and are little-endian; a text is a length of 4 bytes, and that
 * many.
 *
 *     0  "BASALTN1"; the last character is the version
 *     8  serial; its lowest bit selects slot 0 or 1
 *    16  the identity of the file itself, by which a start recognizes a copy; 0: unknown
 *    24  the identity of the machine's boot; 0: unknown
 *    32  a hash of the primary's address when the node last followed its group; 0: it has led it
 *    40  a hash of the cluster's shard ID; 0: no cluster
 *    48  the node's own min-replicas-to-ack
 *    56  what backs the claim after a crash: 0 nothing, 1 the mirror, 2 the AOF on the disk
 *    64  the node's port; 0: the slot has no role
 *    72  a hash of the configured `replicaof` that the role overrides; a changed setting wins
 *    80  the replication offset of a clean stop
 *    88  the identity of the AOF: of its directory and its name
 *    96  the number of segments, and for each its end: the generation times 2^36, plus the sequence number
 *        three texts: the replication ID of a clean stop, the primary's host:port if it has one, and the record
 *        the CRC-64 of the slot up to here
 *        since 0.3.1, the inode numbers of the file and of the AOF
 *
 * The record is ID-PROMISED-TERM-VERSION-OFFSET-NEEDED-SETTLED[-MEMBER...],GROUP[,ADDRESS...], in decimal, as in INFO's
 * field `acceptor`. The first SETTLED members are settled. With TERM 0 there is no claim, and VERSION and OFFSET only
 * estimate the data's term and offset. Without members, VERSION is the term that a newcomer follows, and OFFSET is 1 if
 * that term is confirmed.
 *
 * A start keeps the claim if the loaded data has the position of the clean stop, or if the claim is backed and the AOF
 * reaches all ends. The mirror counts only if the slot refers to it, and it has the same ID and the current boot. */
#pragma once

#include "cluster/acceptor/acceptor.h"
#include "core/base/shard_set.h"

enum { NODE_STATE_SLOT_BYTES = 8192, NODE_STATE_MIRROR_SLOT = 2, NODE_STATE_SLOTS = 3 };
enum { NODE_STATE_ID_CHARS = 40 };

/* What backs the claim after a crash. */
enum node_evidence {
    NODE_EVIDENCE_NONE,   /* nothing: the node may have acknowledged more than the record says */
    NODE_EVIDENCE_MIRROR, /* the mirror has the claim, and the AOF its writes, until the machine restarts */
    NODE_EVIDENCE_AOF,    /* the AOF on the disk has its writes */
};

/* How far each segment of an AOF reaches. A later end is a greater number. Count 0: there is no AOF. */
struct node_aof_ends {
    unsigned count;
    uint64_t segments[SHARDS_MAX];
    uint64_t id; /* identifies the AOF, because the ends of two cannot be compared */
};

/* A point in a replication stream. An empty ID: none. */
struct node_position {
    char id[NODE_STATE_ID_CHARS + 1];
    int64_t offset;
};

/* The role that the node has last had, and the configuration that it overrides. */
struct node_role {
    int port;                        /* on which the node listened; 0: the record has no role */
    uint64_t configured;             /* identifies the value of `replicaof` in the configuration */
    struct acceptor_address primary; /* port 0: the node is a primary */
};

/* All zeros: there is no record. */
struct node_state {
    uint64_t serial;  /* greater for a later write; a durable slot's index is its lowest bit */
    uint64_t file_id; /* identifies the file that the node has written; 0: unknown */
    uint64_t boot_id; /* identifies the machine's boot; 0: unknown */
    struct acceptor_state acceptor;
    unsigned setting; /* the node's own min-replicas-to-ack */
    struct node_role role;
    enum node_evidence evidence;
    struct node_aof_ends aof;
    struct node_position stop; /* of the data that a clean stop has saved */
    /* These complete file_id and aof.id to a struct io_fs_identity. They are 0 in a file of version 0.3.0. */
    uint64_t file_inode, aof_inode;
};

/* Appends one slot, without the padding that follows it in the file. */
void node_state_encode(const struct node_state *state, struct buf *slot);

/* Reads the latest record from a whole file, which may be one of version 0.2. The mirror counts only if it was written
 * during the boot `boot_id`. Failure writes all zeros. */
bool node_state_decode(struct bytes file, uint64_t boot_id, struct node_state *state_out) ATTR_MUST_USE;

/* True if a later version has written this whole file, in a format that node_state_decode does not know. */
bool node_state_is_newer(struct bytes file);

/* True if version 0.1 has written it. Its groups had no identity, so no later version can continue one. */
bool node_state_is_of_0_1(struct bytes file);

/* What a start has loaded. */
struct node_data {
    bool is_doubtful; /* a file is a copy, and so may be old, or the load has left out writes */
    struct node_aof_ends aof;
    struct node_position position;
    int64_t saved_at_s; /* Unix time of the snapshot; 1: unknown; 0: the data has no keys */
};

enum node_verdict {
    NODE_VERDICT_ESTIMATE, /* the node has no claim */
    NODE_VERDICT_BOUND,    /* the data has all writes of the claim, and perhaps later ones */
    NODE_VERDICT_EXACT,    /* it is also exactly that of a clean stop */
};

/* Decides what the node may claim, and changes `state` into the record that is true of the loaded data. */
enum node_verdict node_state_judge(struct node_state *state, const struct node_data *data);

/* Version 0.2 kept a running node's claim in a *checkpoint* file beside the AOF. Before node_state_judge, this makes
 * it the estimate for that AOF, unless the file is damaged, or older than the state. */
void node_state_read_checkpoint(struct node_state *state, struct bytes file, uint64_t aof_id);
