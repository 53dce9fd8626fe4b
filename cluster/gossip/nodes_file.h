/* nodes_file.h: the line format of nodes.conf and CLUSTER NODES. gossip.h declares loading and exporting. */
#pragma once

#include "cluster/gossip/state.h"

/* Who a line is for: nodes.conf, or a client with or without TLS. */
enum gossip_line { GOSSIP_LINE_FILE, GOSSIP_LINE_PLAIN, GOSSIP_LINE_TLS };

/* Appends a node's line, without the newline. The file has additional fields after the address. */
void gossip_put_node(const struct gossip *g, const struct gossip_node *node, enum gossip_line kind,
                     struct buf *text);
