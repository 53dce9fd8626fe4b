/* config.h: config_toy(cfg), which has a field for each row of config.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION toy
#define CONFIG_TABLE   "test/types/toy/config.def"
#include "core/config/config_section.def"
