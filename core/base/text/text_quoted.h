/* text_quoted.h: quoted strings, as inline commands and configuration files have them. Any thread.
 *
 * Double quotes allow the escapes \n, \r, \t, \b, \a and \xHH, and a backslash before any other byte stands for that
 * byte. Single quotes allow only \'. */
#pragma once

/* Unescapes the string whose opening quote is at `in` into *out, and advances *out by less than `end - in`. Returns a
 * pointer past the closing quote, or NULL unless that quote exists and is followed by a blank or by `end`. */
const char *text_quoted_read(const char *in, const char *end, char **out);
