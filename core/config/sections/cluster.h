/* cluster.h: config_cluster(cfg), which has a field for each row of cluster.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION cluster
#define CONFIG_TABLE   "core/config/sections/cluster.def"
#include "core/config/config_section.def"
