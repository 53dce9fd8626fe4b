/* cluster_map.h: the slot-to-endpoint map, read once with CLUSTER SLOTS before the run. */
#pragma once

#include "core/base/keyhash.h"

#include <stdint.h>

enum { CLUSTER_ENDPOINTS_MAX = 256 };

struct cluster_map {
    uint16_t ports[CLUSTER_ENDPOINTS_MAX];
    char hosts[CLUSTER_ENDPOINTS_MAX][64];
    uint32_t endpoint_count;
    uint8_t owner[KEYHASH_SLOT_COUNT]; /* index of an endpoint */
};

/* Queries host:port. Exits if the reply is malformed or a slot has no owner. */
void cluster_map_read(struct cluster_map *map, const char *host, uint16_t port);
