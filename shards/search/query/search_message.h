/* search_message.h: what the nodes of a cluster send each other for a query.
 *
 * The initiator sends `CLUSTER QUERY subquery command argument...`. The reply is an error, or a response in a bulk
 * string. The fields are packed (core/base/pack.h) in the order in which they are declared here, and a subquery begins
 * with the version of the format. The structures borrow their texts. Parsers do not trust their input. Thread: any. */
#pragma once

#include "core/base/pack.h"
#include "core/search/results/search_part.h"

/* The error of a node that lacks the index. The initiator then starts again, because one of the two is about to
 * change. */
#define SEARCH_ERROR_DEFINITION "TRYAGAIN The nodes of the cluster do not agree on the index yet"

#define SEARCH_ERROR_SUBQUERY                                                                                \
    "ERR Another node has sent an invalid query; check that all nodes run the same version"
#define SEARCH_ERROR_LISTED                                                                                  \
    "TRYAGAIN Too many keys are left in the slots that MIGRATE is moving; CLUSTER MIGRATION has no such "    \
    "limit"

enum {
    SEARCH_SUBQUERY_ARGS = 3,           /* before the query's own command */
    SEARCH_LISTED_BYTES_MAX = 16 << 20, /* of a list of keys, which is copied without a pause */
};

/* The keys that one node is asked about. */
struct search_assignment {
    struct bytes ranges;  /* of slots, ascending and disjoint; see search_message_take_range */
    bool is_asking;       /* as after ASKING: a node that is importing a slot answers for it too */
    struct bytes skipped; /* packed texts: keys that other nodes have counted already */
};

/* What a node needs to know besides the command. */
struct search_subquery {
    struct search_assignment assignment;
    struct bytes user;
    struct bytes patterns; /* acl_list_readable for that user on the initiator */
    struct search_limits limits;
    struct bytes statistics; /* exported; empty in the first phase */
};

/* A *redirect* names a node that the initiator must ask about some of the assigned slots. */
struct search_redirect {
    struct bytes node_id;
    struct bytes ranges;
    bool is_asking;
};

struct search_response {
    uint64_t fingerprint;   /* search_catalog_fingerprint; 0 for a data type's query */
    int64_t spent_ns;       /* the execution time of the slowest shard */
    struct bytes redirects; /* any number of packed redirects */
    struct bytes listed;    /* packed texts: the node's keys in the slots that it redirects with is_asking */
    bool is_statistics;     /* what `result` is: statistics, or else rows or a data type's result */
    bool is_flushed;        /* search_indexing_is_flushed, for an index; not sent with redirects */
    struct bytes result;    /* exported; the rest of the message, without a length */
};

void search_message_put_range(struct buf *ranges, unsigned first, unsigned last);

/* Reads the next range of slots. Returns false at the end, and if the reader fails. */
bool search_message_take_range(struct pack_reader *ranges, unsigned *first_out, unsigned *last_out);

void search_message_put_redirect(struct buf *out, const struct search_redirect *redirect);

/* Reads the next redirect. Returns false at the end, and if the reader fails. */
bool search_message_take_redirect(struct pack_reader *reader, struct search_redirect *redirect_out);

/* The parsers return false for a malformed message. They do not look into lists of keys, which may be long. */
void search_message_put_subquery(struct buf *out, const struct search_subquery *subquery);
bool search_message_parse_subquery(struct bytes message, struct search_subquery *subquery_out);
void search_message_put_response(struct buf *out, const struct search_response *response);

/* Also checks that the redirects are disjoint, and lie within the ranges that were `asked`. */
bool search_message_parse_response(struct bytes message, struct bytes asked,
                                   struct search_response *response_out);
