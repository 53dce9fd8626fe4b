/* nodes_file.h: the line format of nodes.conf and CLUSTER NODES. gossip.h declares loading and exporting. */
#pragma once

#include "cluster/gossip/state.h"

/* Appends a node's line, without the newline. The file has additional fields after the address. */
void gossip_put_node(const struct gossip *g, const struct gossip_node *node, bool is_file, struct buf *text);
