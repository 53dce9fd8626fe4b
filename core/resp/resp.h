/* resp.h: the type bytes of the Redis serialization protocol (RESP).
 *
 * A type byte is followed by a line ending in CRLF, by a length line and that many bytes plus CRLF, or by a count line
 * and that many values. RESP2 has only the first five types. */
#pragma once

enum resp_type {
    RESP_SIMPLE = '+',     /* line: a status */
    RESP_FAILURE = '-',    /* line: an error */
    RESP_INT = ':',        /* line: a signed 64-bit number */
    RESP_BULK = '$',       /* bytes; length -1 is RESP2's null */
    RESP_ARRAY = '*',      /* values; count -1 is RESP2's null array */
    RESP_NULL = '_',       /* line: empty */
    RESP_BOOL = '#',       /* line: t or f */
    RESP_DOUBLE = ',',     /* line: a number, inf, -inf or nan */
    RESP_BIGNUM = '(',     /* line: an integer of any size */
    RESP_BLOB_ERROR = '!', /* bytes: an error */
    RESP_VERBATIM = '=',   /* bytes: three letters of format, a colon, text */
    RESP_MAP = '%',        /* twice as many values: keys, each followed by its value */
    RESP_SET = '~',        /* values */
    RESP_PUSH = '>',       /* values: an out-of-band message */
    RESP_ATTRIBUTE = '|',  /* pairs as in a map; the value they describe follows them */
};
