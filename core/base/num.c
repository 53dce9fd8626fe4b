/* num.c: number parsing and formatting.
 *
 * Integers are formatted two digits at a time from a table. Parsing checks for overflow only at the 20th digit, since
 * 19 digits always fit a uint64_t.
 *
 * Doubles are formatted with Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers",
 * 2010). Its digits always parse back to the value, and are the fewest possible for all but about one double in a
 * thousand. Redis uses the same algorithm, so replies and DEBUG DIGEST agree for those too.
 *
 * Parsing uses strtod, with a fast path for plain decimals of up to 19 digits. Integers up to 2^53 and powers of ten up
 * to 10^22 are exact doubles, so their quotient is correctly rounded. Larger mantissas use 128-bit integer division. */
#include "core/base/num.h"

#include "core/base/num_fixed.h"

#include <ctype.h>
#include <endian.h>
#include <errno.h>
#include <math.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>

/* ---- Integers ---- */

const char num_two_digits[] =
    "00010203040506070809101112131415161718192021222324252627282930313233343536373839"
    "40414243444546474849505152535455565758596061626364656667686970717273747576777879"
    "8081828384858687888990919293949596979899";

static const uint64_t whole_powers_of_ten[20] = {1,
                                                 10,
                                                 100,
                                                 1000,
                                                 10000,
                                                 100000,
                                                 1000000,
                                                 10000000,
                                                 100000000,
                                                 1000000000,
                                                 10000000000,
                                                 100000000000,
                                                 1000000000000,
                                                 10000000000000,
                                                 100000000000000,
                                                 1000000000000000,
                                                 10000000000000000,
                                                 100000000000000000,
                                                 1000000000000000000,
                                                 10000000000000000000u};

/* The bit length determines the digit count to within one. */
static size_t count_digits(uint64_t value) {
    size_t bits = 64 - (size_t)__builtin_clzll(value | 1);
    size_t count = bits * 1233 >> 12; /* bits * log10(2) */
    return count + ((value | 1) >= whole_powers_of_ten[count]);
}

/* Writes the last `count` digits of `value`. */
static void put_digits(char *text, size_t count, uint64_t value) {
    while (count >= 2) {
        count -= 2;
        memcpy(text + count, num_two_digits + 2 * (value % 100), 2);
        value /= 100;
    }
    if (count)
        text[0] = (char)('0' + value % 10);
}

size_t num_from_uint(char *text, uint64_t value) {
    size_t count = count_digits(value);
    put_digits(text, count, value);
    return count;
}

void num_hex(char *text, const void *bytes, size_t digits) {
    const uint8_t *at = bytes;
    for (size_t i = 0; i < digits; i++)
        text[i] = "0123456789abcdef"[at[i / 2] >> (i % 2 ? 0 : 4) & 15];
}

size_t num_from_int(char *text, int64_t value) {
    if (value >= 0)
        return num_from_uint(text, (uint64_t)value);
    text[0] = '-';
    return 1 + num_from_uint(text + 1, 0 - (uint64_t)value);
}

bool num_parse_uint(struct bytes text, uint64_t *value_out) {
    if (text.len == 0 || text.len > 20)
        return false;
    if (text.ptr[0] == '0' && text.len > 1)
        return false;
    uint64_t value = 0;
    for (size_t i = 0; i < text.len; i++) {
        unsigned digit = (unsigned)(unsigned char)text.ptr[i] - '0';
        if (digit > 9)
            return false;
        if (i == 19 && (value > UINT64_MAX / 10 || value * 10 > UINT64_MAX - digit))
            return false;
        value = value * 10 + digit;
    }
    *value_out = value;
    return true;
}

bool num_parse_int(struct bytes text, int64_t *value_out) {
    bool is_negative = text.len != 0 && text.ptr[0] == '-';
    struct bytes digits = is_negative ? bytes_of(text.ptr + 1, text.len - 1) : text;
    uint64_t magnitude;
    if (!num_parse_uint(digits, &magnitude))
        return false;
    if (is_negative) {
        if (magnitude == 0 || magnitude > (uint64_t)INT64_MAX + 1)
            return false;
        *value_out = (int64_t)(0 - magnitude);
    } else {
        if (magnitude > INT64_MAX)
            return false;
        *value_out = (int64_t)magnitude;
    }
    return true;
}

bool num_parse_range(struct bytes text, int64_t min, int64_t max, int64_t *value_out) {
    int64_t value;
    if (!num_parse_int(text, &value) || value < min || value > max)
        return false;
    *value_out = value;
    return true;
}

bool num_parse_memory(struct bytes text, uint64_t *bytes_out) {
    static const struct {
        const char *suffix;
        uint64_t unit;
    } units[] = {
        {"", 1},        {"b", 1},        {"k", 1000},       {"kb", 1 << 10},
        {"m", 1000000}, {"mb", 1 << 20}, {"g", 1000000000}, {"gb", 1 << 30},
    };
    if (text.len == 0)
        return false;
    size_t digits = 0;
    while (digits < text.len && text.ptr[digits] >= '0' && text.ptr[digits] <= '9')
        digits++;
    size_t zeros = 0;
    while (zeros + 1 < digits && text.ptr[zeros] == '0')
        zeros++;
    uint64_t count;
    if (!num_parse_uint(bytes_of(text.ptr + zeros, digits - zeros), &count))
        return false;
    struct bytes suffix = bytes_of(text.ptr + digits, text.len - digits);
    for (size_t i = 0; i < COUNT_OF(units); i++)
        if (bytes_is_word(suffix, units[i].suffix)) {
            uint64_t total;
            if (ckd_mul(&total, count, units[i].unit))
                return false;
            *bytes_out = total;
            return true;
        }
    return false;
}

/* ---- Reading floating point numbers ---- */

static const double powers_of_ten[] = {1e0,  1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7,  1e8,  1e9,  1e10, 1e11,
                                       1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20, 1e21, 1e22};

enum {
    EXACT_DECIMALS_MAX = 19, /* 10^19 is the largest power of ten of 64 bits */
    DECIMAL_TEXT_MAX = 64,   /* leading zeros included */
};

__extension__ typedef unsigned __int128 uint128;

/* digits / 10^decimals, correctly rounded, for digits > 2^53 and decimals <= 19. The quotient has about 10 guard bits,
 * and a nonzero remainder sets the lowest as a sticky bit. */
static double quotient(uint64_t digits, size_t decimals) {
    uint64_t divisor = whole_powers_of_ten[decimals];
    int shift = 63 + __builtin_clzll(digits) - __builtin_clzll(divisor); /* 2^62 <= quotient < 2^64 */
    uint128 dividend = (uint128)digits << shift;
    uint64_t whole = (uint64_t)(dividend / divisor);
    bool has_remainder = (uint128)whole * divisor != dividend;
    uint64_t scale_bits = (uint64_t)(1023 - shift) << 52; /* the bits of the double 2^-shift */
    double scale;
    memcpy(&scale, &scale_bits, sizeof scale);
    return (double)(whole | has_remainder) * scale;
}

/* Appends the eight bytes at `at` to *digits, unless one is not a digit. Pairs are combined, then fours. */
static bool add_eight_digits(const char *at, uint64_t *digits) {
    uint64_t word;
    memcpy(&word, at, sizeof word);
    word = le64toh(word) ^ UINT64_C(0x3030303030303030);
    if (((word | (word + UINT64_C(0x7676767676767676))) & UINT64_C(0x8080808080808080)) != 0)
        return false;
    word = (word * 10 + (word >> 8)) & UINT64_C(0x00ff00ff00ff00ff);
    word = (word * 100 + (word >> 16)) & UINT64_C(0x0000ffff0000ffff);
    *digits = *digits * 100000000 + (uint32_t)(word * 10000 + (word >> 32));
    return true;
}

/* Appends digits to *digits while it has fewer than 19, and returns where they end. */
static inline const char *add_digits(const char *at, const char *end, uint64_t *digits) {
    for (unsigned digit; at < end && (digit = (unsigned)(unsigned char)*at - '0') <= 9 &&
                         *digits < UINT64_C(1000000000000000000);
         at++)
        *digits = *digits * 10 + digit;
    return at;
}

/* Fast path for decimals such as "-12.5": an optional minus sign, at most 19 significant digits and an optional
 * point. */
static bool parse_decimal(struct bytes text, double *value_out) {
    bool is_negative = text.ptr[0] == '-';
    uint64_t digits = 0;
    size_t decimals = 0;
    const char *end = text.ptr + text.len;
    if (text.len > DECIMAL_TEXT_MAX)
        return false;
    const char *at = add_digits(text.ptr + is_negative, end, &digits);
    bool has_whole_part = at != text.ptr + is_negative;
    if (at < end && *at == '.') {
        decimals = (size_t)(end - ++at);
        while (end - at >= 8 && digits < UINT64_C(100000000000) && add_eight_digits(at, &digits))
            at += 8;
        at = add_digits(at, end, &digits);
    }
    double value = (double)digits;
    if (at != end || (!has_whole_part && decimals == 0) || decimals >= COUNT_OF(powers_of_ten))
        return false;
    if (digits <= UINT64_C(1) << 53)
        value /= powers_of_ten[decimals];
    else if (decimals > EXACT_DECIMALS_MAX)
        return false;
    else if (decimals > 0)
        value = quotient(digits, decimals);
    *value_out = is_negative ? -value : value;
    return true;
}

/* Makes a NUL-terminated copy. Returns false if `text` is empty, too long or starts with a space. */
static bool copy_float_text(struct bytes text, char copy[NUM_DOUBLE_TEXT_MAX]) {
    if (text.len == 0 || text.len >= NUM_DOUBLE_TEXT_MAX || isspace((unsigned char)text.ptr[0]))
        return false;
    memcpy(copy, text.ptr, text.len);
    copy[text.len] = '\0';
    return true;
}

bool num_parse_double(struct bytes text, double *value_out) {
    if (text.len != 0 && parse_decimal(text, value_out))
        return true;
    char copy[NUM_DOUBLE_TEXT_MAX];
    if (!copy_float_text(text, copy))
        return false;
    char *end;
    errno = 0;
    double value = strtod(copy, &end);
    if (end != copy + text.len || isnan(value))
        return false;
    if (errno == ERANGE && (isinf(value) || fpclassify(value) == FP_ZERO))
        return false;
    *value_out = value;
    return true;
}

bool num_parse_double_lenient(struct bytes text, double *value_out) {
    if (text.len != 0 && parse_decimal(text, value_out))
        return true;
    char copy[NUM_DOUBLE_TEXT_MAX];
    if (text.len >= sizeof copy)
        return false;
    if (text.len != 0)
        memcpy(copy, text.ptr, text.len);
    copy[text.len] = '\0';
    char *end;
    *value_out = strtod(copy, &end);
    return *end == '\0' && !isnan(*value_out);
}

bool num_parse_longdouble(struct bytes text, long double *value_out) {
    char copy[NUM_DOUBLE_TEXT_MAX];
    if (!copy_float_text(text, copy))
        return false;
    char *end;
    errno = 0;
    long double value = strtold(copy, &end);
    if (end != copy + text.len || isnan(value))
        return false;
    if (errno == ERANGE && (isinf(value) || fpclassify(value) == FP_ZERO))
        return false;
    *value_out = value;
    return true;
}

/* ---- Printing floating point numbers ---- */

enum {
    DOUBLE_PLAIN_ZEROS = 7,     /* an integer with fewer trailing zeros has no exponent */
    DOUBLE_PLAIN_DECIMALS = 7,  /* a fraction with fewer decimals has no exponent */
    DOUBLE_PLAIN_MAGNITUDE = 4, /* a fraction with a smaller absolute exponent is printed without it */
    SCALE_POWER_MIN = -348,
    SCALE_POWER_STEP = 8,
    SCALED_EXPONENT_MIN = -60, /* leaves 4 to 32 bits before the binary point */
};

#define TWO_TO_62 4611686018427387904.0

/* The leading 64 bits, rounded, of 10^(SCALE_POWER_MIN + SCALE_POWER_STEP * i). */
static const uint64_t scales[] = {
    0xfa8fd5a0081c0288, 0xbaaee17fa23ebf76, 0x8b16fb203055ac76, 0xcf42894a5dce35ea, 0x9a6bb0aa55653b2d,
    0xe61acf033d1a45df, 0xab70fe17c79ac6ca, 0xff77b1fcbebcdc4f, 0xbe5691ef416bd60c, 0x8dd01fad907ffc3c,
    0xd3515c2831559a83, 0x9d71ac8fada6c9b5, 0xea9c227723ee8bcb, 0xaecc49914078536d, 0x823c12795db6ce57,
    0xc21094364dfb5637, 0x9096ea6f3848984f, 0xd77485cb25823ac7, 0xa086cfcd97bf97f4, 0xef340a98172aace5,
    0xb23867fb2a35b28e, 0x84c8d4dfd2c63f3b, 0xc5dd44271ad3cdba, 0x936b9fcebb25c996, 0xdbac6c247d62a584,
    0xa3ab66580d5fdaf6, 0xf3e2f893dec3f126, 0xb5b5ada8aaff80b8, 0x87625f056c7c4a8b, 0xc9bcff6034c13053,
    0x964e858c91ba2655, 0xdff9772470297ebd, 0xa6dfbd9fb8e5b88f, 0xf8a95fcf88747d94, 0xb94470938fa89bcf,
    0x8a08f0f8bf0f156b, 0xcdb02555653131b6, 0x993fe2c6d07b7fac, 0xe45c10c42a2b3b06, 0xaa242499697392d3,
    0xfd87b5f28300ca0e, 0xbce5086492111aeb, 0x8cbccc096f5088cc, 0xd1b71758e219652c, 0x9c40000000000000,
    0xe8d4a51000000000, 0xad78ebc5ac620000, 0x813f3978f8940984, 0xc097ce7bc90715b3, 0x8f7e32ce7bea5c70,
    0xd5d238a4abe98068, 0x9f4f2726179a2245, 0xed63a231d4c4fb27, 0xb0de65388cc8ada8, 0x83c7088e1aab65db,
    0xc45d1df942711d9a, 0x924d692ca61be758, 0xda01ee641a708dea, 0xa26da3999aef774a, 0xf209787bb47d6b85,
    0xb454e4a179dd1877, 0x865b86925b9bc5c2, 0xc83553c5c8965d3d, 0x952ab45cfa97a0b3, 0xde469fbd99a05fe3,
    0xa59bc234db398c25, 0xf6c69a72a3989f5c, 0xb7dcbf5354e9bece, 0x88fcf317f22241e2, 0xcc20ce9bd35c78a5,
    0x98165af37b2153df, 0xe2a0b5dc971f303a, 0xa8d9d1535ce3b396, 0xfb9b7cd9a4a7443c, 0xbb764c4ca7a44410,
    0x8bab8eefb6409c1a, 0xd01fef10a657842c, 0x9b10a4e5e9913129, 0xe7109bfba19c0c9d, 0xac2820d9623bf429,
    0x80444b5e7aa7cf85, 0xbf21e44003acdd2d, 0x8e679c2f5e44ff8f, 0xd433179d9c8cb841, 0x9e19db92b4e31ba9,
    0xeb96bf6ebadf77d9, 0xaf87023b9bf0ee6b};

/* The numbers that parse to one double, in fixed point: all fields have `shift` bits after the binary point. */
struct interval {
    uint64_t upper;
    uint64_t width;
    uint64_t distance; /* from the double to `upper` */
    int shift;
    int exponent; /* the numbers were multiplied by 10^-exponent */
};

/* The binary exponent that goes with the leading 64 bits of 10^power. 217706 / 2^16 approximates log2(10). */
static int scale_exponent(int power) {
    return (power * 217706 >> 16) - 63;
}

static uint64_t high_product(uint64_t a, uint64_t b) {
    return (uint64_t)(((uint128)a * b + (UINT64_C(1) << 63)) >> 64);
}

/* Requires a positive finite value. The interval is narrowed by the rounding error of the scaling. */
static struct interval scaled_interval(double value) {
    const uint64_t hidden_bit = UINT64_C(1) << 52;
    uint64_t bits;
    memcpy(&bits, &value, sizeof bits);
    bool is_normal = bits >= hidden_bit;
    uint64_t mantissa = is_normal ? (bits & (hidden_bit - 1)) | hidden_bit : bits;
    int zeros = __builtin_clzll(mantissa);
    int exponent = (is_normal ? (int)(bits >> 52) : 1) - 1075 - zeros;
    uint64_t middle = mantissa << zeros;
    uint64_t half_above = UINT64_C(1) << (zeros - 1);
    uint64_t half_below = mantissa == hidden_bit ? half_above / 2 : half_above;

    /* Takes the smallest scale that is large enough, starting from an estimate that is too low. */
    int index = ((SCALED_EXPONENT_MIN - 1 - exponent) * 1233 / 4096 - 1 - SCALE_POWER_MIN) / SCALE_POWER_STEP;
    while (exponent + scale_exponent(SCALE_POWER_MIN + SCALE_POWER_STEP * index) + 64 < SCALED_EXPONENT_MIN)
        index++;
    int power = SCALE_POWER_MIN + SCALE_POWER_STEP * index;
    uint64_t upper = high_product(middle + half_above, scales[index]) - 1;
    return (struct interval){.upper = upper,
                             .width = upper - (high_product(middle - half_below, scales[index]) + 1),
                             .distance = upper - high_product(middle, scales[index]),
                             .shift = -(exponent + scale_exponent(power) + 64),
                             .exponent = -power};
}

/* Lowers the last digit while that brings `digits` closer to the double and keeps it within the interval. `digits` lies
 * `rest` below the interval's upper bound, and its last digit is worth `unit`. */
static uint64_t closest_digits(uint64_t digits, uint64_t rest, uint64_t unit, const struct interval *in) {
    while (rest < in->distance && in->width - rest >= unit &&
           (rest + unit < in->distance || in->distance - rest > rest + unit - in->distance)) {
        digits--;
        rest += unit;
    }
    return digits;
}

/* A shortcut for num_decimal_of, which otherwise generates one digit at a time. A double of full precision needs many
 * digits, and one multiplication generates all but the last two or three. If this double needs fewer, nothing is
 * changed. One test detects that, because a remainder that has fallen below the interval's width stays below it. */
static void take_many_digits(struct interval *in, uint64_t *digits, uint64_t *rest) {
    int count = ((__builtin_clzll(in->width) - (64 - in->shift)) * 1233 >> 12) - 1;
    if (count < 2)
        return;
    uint64_t power = whole_powers_of_ten[count];
    uint128 product = (uint128)*rest * power;
    uint64_t new_rest = (uint64_t)product & ((UINT64_C(1) << in->shift) - 1);
    if (new_rest < in->width * power)
        return;
    *digits = *digits * power + (uint64_t)(product >> in->shift);
    *rest = new_rest;
    in->width *= power;
    in->distance *= power;
    in->exponent -= count;
}

/* Takes as few leading digits of the upper bound as stay within the interval. */
struct num_decimal num_decimal_of(double value) {
    if (fpclassify(value) == FP_ZERO)
        return (struct num_decimal){0, 0};
    struct interval in = scaled_interval(value);
    uint64_t one = UINT64_C(1) << in.shift;
    uint32_t whole = (uint32_t)(in.upper >> in.shift);
    uint64_t rest = in.upper & (one - 1);
    if (rest <= in.width) { /* the digits end before the binary point */
        uint64_t unit = one;
        while (whole >= 10 && rest + whole % 10 * unit <= in.width) {
            rest += whole % 10 * unit;
            whole /= 10;
            unit *= 10;
            in.exponent++;
        }
        return (struct num_decimal){closest_digits(whole, rest, unit, &in), in.exponent};
    }
    uint64_t digits = whole;
    take_many_digits(&in, &digits, &rest);
    do {
        rest *= 10;
        in.width *= 10;
        in.distance *= 10;
        in.exponent--;
        digits = digits * 10 + (rest >> in.shift);
        rest &= one - 1;
    } while (rest >= in.width);
    return (struct num_decimal){closest_digits(digits, rest, one, &in), in.exponent};
}

/* Formats a decimal as Redis 7.2 and later do. */
static size_t put_decimal(char *text, struct num_decimal d) {
    int count = (int)count_digits(d.digits);
    int magnitude = d.exponent + count - 1; /* of the first digit */
    int distance = magnitude < 0 ? -magnitude : magnitude;
    if (d.exponent >= 0 && distance < count + DOUBLE_PLAIN_ZEROS) {
        put_digits(text, (size_t)count, d.digits);
        memset(text + count, '0', (size_t)d.exponent);
        return (size_t)(count + d.exponent);
    }
    if (d.exponent < 0 && (d.exponent > -DOUBLE_PLAIN_DECIMALS || distance < DOUBLE_PLAIN_MAGNITUDE)) {
        int before_point = count + d.exponent;
        int zeros = before_point > 0 ? 0 : 1 - before_point; /* leading zeros */
        memset(text, '0', (size_t)zeros);
        put_digits(text + zeros, (size_t)count, d.digits);
        size_t point = before_point > 0 ? (size_t)before_point : 1;
        size_t len = (size_t)(zeros + count);
        memmove(text + point + 1, text + point, len - point);
        text[point] = '.';
        return len + 1;
    }
    put_digits(text, (size_t)count, d.digits);
    size_t len = (size_t)count;
    if (count > 1) {
        memmove(text + 2, text + 1, len - 1);
        text[1] = '.';
        len++;
    }
    text[len++] = 'e';
    text[len++] = magnitude < 0 ? '-' : '+';
    return len + num_from_uint(text + len, (uint64_t)distance);
}

size_t num_from_double_digits(char *text, double value) {
    if (isnan(value)) {
        memcpy(text, "nan", 3);
        return 3;
    }
    size_t sign = signbit(value) ? 1 : 0;
    if (sign)
        text[0] = '-';
    if (isinf(value)) {
        memcpy(text + sign, "inf", 3);
        return sign + 3;
    }
    return sign + put_decimal(text + sign, num_decimal_of(fabs(value)));
}

size_t num_from_double(char *text, double value) {
    double magnitude = fabs(value);
    if (!(magnitude <= TWO_TO_62) || magnitude != (double)(int64_t)magnitude)
        return num_from_double_digits(text, value);
    size_t sign = signbit(value) ? 1 : 0;
    if (sign)
        text[0] = '-';
    return sign + num_from_uint(text + sign, (uint64_t)magnitude);
}

size_t num_from_longdouble(char *text, long double value) {
    if (isinf(value))
        return num_from_double(text, (double)value);
    size_t len = num_fixed_format(text, value, 17);
    if (memchr(text, '.', len)) {
        while (text[len - 1] == '0')
            len--;
        len -= text[len - 1] == '.';
    }
    if (len == 2 && text[0] == '-' && text[1] == '0') {
        text[0] = '0';
        return 1;
    }
    return len;
}
