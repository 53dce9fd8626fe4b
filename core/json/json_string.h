/* json_string.h: UTF-8, and the escapes of JSON strings. Pure functions. */
#pragma once

#include "core/base/buf.h"

/* The length of the longest prefix that is valid UTF-8. */
size_t json_string_valid_len(struct bytes text) ATTR_PURE;

/* The length of the longest prefix that needs no escapes: one without quotes, backslashes and control characters. */
size_t json_string_plain_len(struct bytes text) ATTR_PURE;

/* Appends `text` with escapes, and without the quotes around it. */
void json_string_put_escaped(struct buf *out, struct bytes text);

/* The number of bytes that json_string_put_escaped appends. */
size_t json_string_escaped_len(struct bytes text) ATTR_PURE;

/* Reads "\uXXXX", or a surrogate pair of them, from the start of `text`. Returns its length, or 0 if it is invalid. */
size_t json_string_read_unicode(struct bytes text, uint32_t *code_out);
