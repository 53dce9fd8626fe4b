/* config.h: config_cuckoo(cfg), which has a field for each row of config.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION cuckoo
#define CONFIG_TABLE   "core/types/cuckoo/config.def"
#include "core/config/config_section.def"
