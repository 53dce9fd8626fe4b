/* memory.h: config_memory(cfg), which has a field for each row of memory.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION memory
#define CONFIG_TABLE   "core/config/sections/memory.def"
#include "core/config/config_section.def"
