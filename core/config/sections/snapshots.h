/* snapshots.h: config_snapshots(cfg), which has a field for each row of snapshots.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION snapshots
#define CONFIG_TABLE   "core/config/sections/snapshots.def"
#include "core/config/config_section.def"
