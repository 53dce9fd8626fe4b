/* search_access.h: the keys that the user of a query may read.
 *
 * Shards get a new table of users at different times, so a query carries copies of the key patterns that restrict it.
 * On a node that another one has asked, two sets of rules apply: those of the initiator, and those of this node's user
 * with the same name. The initiator's rules decide which keys the result covers. If this node's rules deny one of
 * those, the query fails. The coordinator creates and frees the structure, and any shard may read it. */
#pragma once

#include "shards/execute/acl/acl_enforce.h"
#include "shards/search/query/search_message.h"

struct search_access {
    struct acl_version version; /* of this node's user */
    struct buf own;             /* acl_list_readable for that user */
    /* Lists of patterns, as from acl_list_readable. One whose `ptr` is NULL allows all keys. */
    struct bytes wanted;    /* the initiator's */
    struct bytes permitted; /* this node's, if they differ */
    size_t pattern_count;   /* in both lists */
};

/* Copies the rules into a zeroed or freed structure, which borrows the subquery's patterns. `subquery` is NULL on the
 * initiator. Fails with false if the user is missing, or may not run a command that another node has sent. */
bool search_access_init(struct search_access *access, struct shard *shard, const struct request *request,
                        const struct search_subquery *subquery, struct buf *why);
void search_access_deinit(struct search_access *access);

/* The version that the query's user has now. */
struct acl_version search_access_version(const struct shard *shard, const struct request *request,
                                         const struct search_subquery *subquery);

/* On the initiator: appends search_subquery.user. */
void search_access_put_user(const struct search_access *access, const struct shard *shard, struct buf *name);

/* True if the result must cover the key. */
bool search_access_wants_key(const struct search_access *access, struct bytes key);

/* True if a wanted key may be read on this node too. */
bool search_access_permits_key(const struct search_access *access, struct bytes key);

/* True if every key with the prefix may be read. False if the patterns are too complex to tell. */
bool search_access_allows_prefix(const struct search_access *access, struct bytes prefix);
