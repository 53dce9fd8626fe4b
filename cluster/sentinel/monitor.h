/* monitor.h: keeps a node connected, probes it, and decides whether it is subjectively down (SDOWN). */
#pragma once

#include "cluster/sentinel/state.h"

/* Reconnects the node's sentinel links and sends the PING, INFO and hello that are due. Also runs in TILT. */
void sentinel_monitor_probe(struct sentinel_node *node);

/* Enters or leaves SDOWN. */
void sentinel_monitor_update_sdown(struct sentinel_node *node);
