/* aof.h: config_aof(cfg), which has a field for each row of aof.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION aof
#define CONFIG_TABLE   "core/config/sections/aof.def"
#include "core/config/config_section.def"
