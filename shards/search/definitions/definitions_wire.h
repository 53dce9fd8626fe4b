/* definitions_wire.h: the messages about search definitions that nodes exchange.
 *
 *   CLUSTER INDEXSTATE                         replies with a report
 *   CLUSTER INDEXGET                           a report whose payload is the image of search_persist.h
 *   CLUSTER INDEXPUT terms image               OK
 *   CLUSTER INDEXOFFER image                   OK; occurs only in the stream of a slot migration
 *   CLUSTER INDEXCHECK terms user command...   a report
 *   CLUSTER INDEXPURGE terms user command...   OK
 *   CLUSTER INDEXAPPLY terms user command...   OK
 *   CLUSTER INDEXINFO terms user FT.INFO name  a report whose payload has the figures of cmd_ft_info.h
 *
 * Terms and reports are bulk strings. They hold the fields of their struct in order, each as 8 bytes, little endian. A
 * report's payload follows its fields. An error with the code TRYAGAIN means that the condition is likely to pass, and
 * that no definition has changed. Thread: any. */
#pragma once

#include "cluster/view/cluster_view.h"
#include "core/search/catalog/search_definitions.h"

#define DEFINITIONS_ERROR_CHANGING "TRYAGAIN The nodes do not agree on the cluster or its indexes yet"
#define DEFINITIONS_ERROR_MOVING   "TRYAGAIN The keys of an index cannot be deleted while slots are moving"
#define DEFINITIONS_ERROR_IN_USE   "TRYAGAIN The index has not expired on every primary"

/* The revision of a change across nodes is at least its unix time in milliseconds times this. That leaves room for the
 * drops of a flush, which count 1 each. */
enum { DEFINITIONS_REVISIONS_PER_MS = 1 << 16 };

enum definitions_flag {
    /* In terms. */
    DEFINITIONS_IS_EXPIRY = 1 << 0,
    DEFINITIONS_HAS_NO_USER = 1 << 1, /* no ACL applies */
    /* In a report. */
    DEFINITIONS_IS_REPLICA = 1 << 2,
    DEFINITIONS_IS_WRITABLE = 1 << 3,
    DEFINITIONS_IS_MOVING = 1 << 4,     /* some keys may be on this node and another, or on their way */
    DEFINITIONS_DELETES_KEYS = 1 << 5,  /* the checked command does */
    DEFINITIONS_CHANGES_MARKS = 1 << 6, /* see search_define.changes_marks */
    DEFINITIONS_TAKES_COPY = 1 << 7,    /* INDEXPUT would run, even if the node is not writable */
    DEFINITIONS_IS_FLUSHED = 1 << 8,    /* see search_indexing_is_flushed */
};

/* The *terms* of a request: what its sender expects of the node. */
struct definitions_terms {
    struct search_state state;
    uint64_t leader;   /* see definitions_leader */
    uint64_t revision; /* after INDEXAPPLY or INDEXPUT */
    uint64_t flags;    /* enum definitions_flag */
};

/* A *report*: what a node says about itself. */
struct definitions_report {
    struct search_state state;
    uint64_t node;        /* see definitions_hash_id */
    uint64_t leader;      /* see definitions_leader */
    uint64_t slots;       /* definitions_sum_slots of its own slots */
    uint64_t view_number; /* changes with each of its cluster views */
    uint64_t subject;     /* search_definition.hash of the index that the command names; 0: none */
    uint64_t flags;       /* enum definitions_flag */
};

/* These two write one bulk string. */
void definitions_put_terms(struct resp_out *out, const struct definitions_terms *terms);
void definitions_put_report(struct resp_out *out, const struct definitions_report *report,
                            struct bytes payload);

/* These two return false if the untrusted input is invalid. `reply` is one complete reply in RESP, and the payload
 * points into it. */
bool definitions_read_terms(struct bytes argument, struct definitions_terms *terms_out);
bool definitions_read_report(struct bytes reply, struct definitions_report *report_out,
                             struct bytes *payload_out);

/* A hash of the node's ID. Never 0. */
uint64_t definitions_hash_id(const struct cluster_view_node *node);

/* Returns definitions_hash_id of the *leader*, which orders all changes: the primary with the lowest ID among those
 * that have slots and have not failed. 0 if there is none. */
uint64_t definitions_leader(const struct cluster_view *view);

/* A hash of the nodes with their addresses and roles, and of whether they have slots or have failed. */
uint64_t definitions_hash_members(const struct cluster_view *view);

/* The sum of a hash of each slot that this node owns, or with `of_all` that any node owns. The nodes' own sums add up
 * to the second kind only if they cover each slot once. */
uint64_t definitions_sum_slots(const struct cluster_view *view, bool of_all);
