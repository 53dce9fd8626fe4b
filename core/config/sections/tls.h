/* tls.h: config_tls(cfg), which has a field for each row of tls.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION tls
#define CONFIG_TABLE   "core/config/sections/tls.def"
#include "core/config/config_section.def"
