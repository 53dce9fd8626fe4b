/* config.h: config_timeseries(cfg), which has a field for each row of config.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION timeseries
#define CONFIG_TABLE   "core/types/timeseries/config.def"
#include "core/config/config_section.def"
