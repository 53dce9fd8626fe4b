/* security.h: config_security(cfg), which has a field for each row of security.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION security
#define CONFIG_TABLE   "core/config/sections/security.def"
#include "core/config/config_section.def"
