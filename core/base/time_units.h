/* time_units.h: factors between units of time. They are ints: widen the other operand where a product may be large. */
#pragma once

enum {
    MS_PER_S = 1000,
    US_PER_MS = 1000,
    NS_PER_US = 1000,
    US_PER_S = 1000000,
    NS_PER_MS = 1000000,
    NS_PER_S = 1000000000,
};
