/* clients.h: config_clients(cfg), which has a field for each row of clients.def. */
#pragma once

#include "core/config/sections/config_struct.h"

#define CONFIG_SECTION clients
#define CONFIG_TABLE   "core/config/sections/clients.def"
#include "core/config/config_section.def"
