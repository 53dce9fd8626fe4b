/* describe.h: the replies that describe nodes and scripts. Field names and order are those of Redis 8.8. */
#pragma once

#include "cluster/sentinel/state.h"

/* The map of SENTINEL MASTER. */
void sentinel_describe_node(const struct sentinel_node *node, struct resp_out *out);

/* The reply of SENTINEL SENTINELS or REPLICAS, without the replicas that have replica-announced off. */
void sentinel_describe_nodes(struct sentinel_group *group, const struct sentinel_request *r);

/* An array of [age in milliseconds, last INFO or null] for the primary and each replica. */
void sentinel_describe_info_cache(const struct sentinel_group *group, struct resp_out *out);

/* The reply of SENTINEL PENDING-SCRIPTS. */
void sentinel_describe_scripts(struct sentinel *s, const struct sentinel_request *r);

/* Appends the text of SENTINEL CKQUORUM. True if enough sentinels are up for a failover. */
bool sentinel_describe_quorum(const struct sentinel_group *group, struct buf *text);
