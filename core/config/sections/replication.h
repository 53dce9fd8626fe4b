/* replication.h: config_replication(cfg), which has a field for each row of replication.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION replication
#define CONFIG_TABLE   "core/config/sections/replication.def"
#include "core/config/config_section.def"
