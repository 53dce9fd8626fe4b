/* network.h: config_network(cfg), which has a field for each row of network.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION network
#define CONFIG_TABLE   "core/config/sections/network.def"
#include "core/config/config_section.def"
