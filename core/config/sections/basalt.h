/* basalt.h: config_basalt(cfg), which has a field for each row of basalt.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION basalt
#define CONFIG_TABLE   "core/config/sections/basalt.def"
#include "core/config/config_section.def"
