/* monitoring.h: config_monitoring(cfg), which has a field for each row of monitoring.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION monitoring
#define CONFIG_TABLE   "core/config/sections/monitoring.def"
#include "core/config/config_section.def"
