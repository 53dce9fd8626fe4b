/* config.h: config_stream(cfg), which has a field for each row of config.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION stream
#define CONFIG_TABLE   "core/types/stream/config.def"
#include "core/config/config_section.def"
