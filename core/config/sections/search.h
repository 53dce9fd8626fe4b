/* search.h: config_search(cfg), which has a field for each row of search.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION search
#define CONFIG_TABLE   "core/config/sections/search.def"
#include "core/config/config_section.def"
