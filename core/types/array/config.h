/* config.h: config_array(cfg), which has a field for each row of config.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION array
#define CONFIG_TABLE   "core/types/array/config.def"
#include "core/config/config_section.def"
