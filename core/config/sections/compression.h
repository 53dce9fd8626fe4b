/* compression.h: config_compression(cfg), which has a field for each row of compression.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION compression
#define CONFIG_TABLE   "core/config/sections/compression.def"
#include "core/config/config_section.def"
