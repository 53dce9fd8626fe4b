/* stream_ops.h: the value_ops of the stream type. */
#pragma once

#include "core/value/value.h"

extern const struct value_ops stream_value_ops;

/* value_ops.defrag for streams. */
bool stream_defrag(void **object, uint8_t encoding, struct value_cursor *cursor, struct mem_defrag *defrag);
