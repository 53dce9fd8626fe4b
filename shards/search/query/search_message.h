/* search_message.h: what the nodes of a cluster send each other for a query (docs/design/search.md).
 *
 * The origin sends `CLUSTER QUERY inquiry command argument...`. The reply is an error, or an answer in a bulk string.
 * The fields are packed (core/base/pack.h) in the order in which they are declared here, and an inquiry begins with
 * the version of the format. The structures borrow their texts. Parsers do not trust their input. Thread: any. */
#pragma once

#include "core/base/pack.h"
#include "core/search/results/search_part.h"

/* The error of a node that lacks the index. The origin then starts again, because one of the two is about to change. */
#define SEARCH_ERROR_DEFINITION "TRYAGAIN The nodes of the cluster do not agree on the index yet"

#define SEARCH_ERROR_INQUIRY                                                                                 \
    "ERR Another node has sent an invalid query; check that all nodes run the same version"
#define SEARCH_ERROR_LISTED                                                                                  \
    "TRYAGAIN Too many keys are left in the slots that MIGRATE is moving; CLUSTER MIGRATION has no such "    \
    "limit"

enum {
    SEARCH_INQUIRY_ARGS = 3,            /* before the query's own command */
    SEARCH_LISTED_BYTES_MAX = 16 << 20, /* of a list of keys, which is copied without a pause */
};

/* The keys that one node is asked about. */
struct search_assignment {
    struct bytes ranges;  /* of slots, ascending and disjoint; see search_message_take_range */
    bool is_asking;       /* as after ASKING: a node that is importing a slot answers for it too */
    struct bytes skipped; /* packed texts: keys that other nodes have counted already */
};

/* What a node needs to know besides the command. */
struct search_inquiry {
    struct search_assignment assignment;
    struct bytes user;
    struct bytes patterns; /* acl_list_readable for that user on the origin */
    struct search_limits limits;
    struct bytes statistics; /* exported; empty in the first round */
};

/* A *referral* names a node that the origin must ask about some of the assigned slots. */
struct search_referral {
    struct bytes node_id;
    struct bytes ranges;
    bool is_asking;
};

struct search_answer {
    uint64_t fingerprint;   /* search_catalog_fingerprint; 0 for a data type's query */
    int64_t spent_ns;       /* the execution time of the slowest shard */
    struct bytes referrals; /* any number of packed referrals */
    struct bytes listed;    /* packed texts: the node's keys in the slots that it refers on with is_asking */
    bool is_statistics;     /* what `result` is: statistics, or else rows or a data type's result */
    bool is_flushed;        /* search_indexing_is_flushed, for an index; not sent with referrals */
    struct bytes result;    /* exported; the rest of the message, without a length */
};

void search_message_put_range(struct buf *ranges, unsigned first, unsigned last);

/* Reads the next range of slots. Returns false at the end, and if the reader fails. */
bool search_message_take_range(struct pack_reader *ranges, unsigned *first_out, unsigned *last_out);

void search_message_put_referral(struct buf *out, const struct search_referral *referral);

/* Reads the next referral. Returns false at the end, and if the reader fails. */
bool search_message_take_referral(struct pack_reader *reader, struct search_referral *referral_out);

/* The parsers return false for a malformed message. They do not look into lists of keys, which may be long. */
void search_message_put_inquiry(struct buf *out, const struct search_inquiry *inquiry);
bool search_message_parse_inquiry(struct bytes message, struct search_inquiry *inquiry_out);
void search_message_put_answer(struct buf *out, const struct search_answer *answer);

/* Also checks that the referrals are disjoint, and lie within the ranges that were `asked`. */
bool search_message_parse_answer(struct bytes message, struct bytes asked, struct search_answer *answer_out);
