/* config.h: config_bloom(cfg), which has a field for each row of config.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION bloom
#define CONFIG_TABLE   "core/types/bloom/config.def"
#include "core/config/config_section.def"
