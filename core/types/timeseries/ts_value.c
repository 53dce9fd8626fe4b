/* ts_value.c: parses and formats values. The digits are the shortest that identify the double; only their layout is
 * that of RedisTimeSeries. */
#include "core/types/timeseries/ts_value.h"

#include <math.h>

static const char *skip_digits(const char *at, const char *end) {
    while (at != end && *at >= '0' && *at <= '9')
        at++;
    return at;
}

static bool is_json_number(struct bytes text) {
    const char *end = text.ptr + text.len, *digits = text.ptr + (*text.ptr == '-'),
               *at = skip_digits(digits, end);
    if (at == digits || (*digits == '0' && at - digits > 1))
        return false;
    if (at != end && *at == '.') {
        digits = at + 1;
        at = skip_digits(digits, end);
        if (at == digits)
            return false;
    }
    if (at == end || (*at != 'e' && *at != 'E'))
        return at == end;
    digits = at + 1 + (at + 1 != end && (at[1] == '-' || at[1] == '+'));
    return digits != end && skip_digits(digits, end) == end;
}

bool ts_value_parse(struct bytes text, double *value_out) {
    *value_out = NAN;
    if (text.len == 0)
        return false;
    if (LIKELY(is_json_number(text)))
        return (num_parse_double(text, value_out) || num_parse_double_lenient(text, value_out)) &&
               isfinite(*value_out);
    size_t sign = *text.ptr == '-' || *text.ptr == '+';
    return bytes_is_word(bytes_of(text.ptr + sign, text.len - sign), "nan");
}

/* Writes the digits, with a point after the first `whole` of them unless that is all. */
static char *put_digits(char *at, struct bytes digits, size_t whole) {
    at = bytes_copy_short(at, bytes_of(digits.ptr, whole));
    if (whole == digits.len)
        return at;
    *at++ = '.';
    return bytes_copy_short(at, bytes_of(digits.ptr + whole, digits.len - whole));
}

size_t ts_value_format(char *text, double value) {
    char *at = text;
    if (isnan(value))
        return (size_t)(bytes_copy_short(at, BYTES_LIT("NaN")) - text);
    if (signbit(value))
        *at++ = '-';
    value = fabs(value);
    if (value < 0x1p53 && value == (double)(int64_t)value)
        return (size_t)(at - text) + num_from_int(at, (int64_t)value);
    if (isinf(value))
        return (size_t)(bytes_copy_short(at, BYTES_LIT("Infinity")) - text);
    struct num_decimal d = num_decimal_of(value);
    for (; d.digits % 10 == 0; d.exponent++)
        d.digits /= 10;
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes digits = bytes_of(scratch, num_from_uint(scratch, d.digits));
    int whole = (int)digits.len + d.exponent;
    if (whole > 0 && d.exponent <= 0)
        return (size_t)(put_digits(at, digits, (size_t)whole) - text);
    at = put_digits(at, digits, 1);
    *at++ = 'E';
    return (size_t)(at - text) + num_from_int(at, whole - 1);
}
