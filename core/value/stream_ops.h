/* stream_ops.h: the value_ops of the stream type. */
#pragma once

#include "core/value/value.h"

extern const struct value_ops stream_value_ops;
