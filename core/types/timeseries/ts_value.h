/* ts_value.h: the text of a sample's value. Pure functions. Source: the replies of RedisTimeSeries 8.8.0. */
#pragma once

#include "core/base/num.h"

enum { TS_VALUE_TEXT_MAX = NUM_DOUBLE_SHORT_MAX };

/* Accepts a finite number in the syntax of JSON, or "nan" in any case and with any sign. */
bool ts_value_parse(struct bytes text, double *value_out) ATTR_MUST_USE;

/* Writes the form of RESP2 replies, without a NUL, and returns its length: "12.5", "5E-1", "1E16", "NaN". */
size_t ts_value_format(char *text, double value);
