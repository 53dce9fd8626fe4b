/* json_float.c: the option FPHA of JSON.SET, which rounds arrays of numbers to a floating-point type such as FP16.
 *
 * Redis stores such arrays in the narrow type, and prints each number with the fewest digits that identify it in that
 * type. Basalt stores the printed number, so that every reader and every saved copy sees the same one. */
#include "core/base/min_max.h"
#include "core/base/num_fixed.h"
#include "core/types/json/json.h"

#include <math.h>
#include <stdio.h>

enum { SINGLE_PRECISION = 24, DOUBLE_PRECISION = 53 };

const struct json_float_type *json_float_find(struct bytes name) {
    static const struct json_float_type types[] = {
        {"fp16", 11, -13, 16},
        {"bf16", 8, -125, 128},
        {"fp32", SINGLE_PRECISION, -125, 128},
        {"fp64", DOUBLE_PRECISION, -1021, 1024},
    };
    for (size_t i = 0; i < COUNT_OF(types); i++)
        if (bytes_is_word(name, types[i].name))
            return &types[i];
    return NULL;
}

/* Rounds to the type's precision: to nearest, ties to even. The result may be beyond the type's range. */
static double round_to(const struct json_float_type *type, double number) {
    int exponent;
    (void)frexp(number, &exponent);
    int unit = MAX_OF(exponent, type->exponent_min) - type->precision;
    return ldexp(nearbyint(ldexp(number, -unit)), unit);
}

static bool identifies(const struct json_float_type *type, double candidate, double rounded) {
    return !islessgreater(round_to(type, candidate), rounded);
}

/* Sets the token to the shortest decimal for `rounded`. Whole numbers are shortened only in single precision. */
static void shorten(const struct json_float_type *type, double rounded, char text[NUM_DOUBLE_TEXT_MAX],
                    struct json_token *token) {
    double magnitude = fabs(rounded);
    if (magnitude >= 1e-5 && magnitude < (type->precision == SINGLE_PRECISION ? 1e7 : 1e15)) {
        unsigned decimals = 0;
        for (double scale = 1; !identifies(type, token->number = nearbyint(rounded * scale) / scale, rounded);
             scale *= 10)
            decimals++;
        token->text = bytes_of(text, num_fixed_format(text, token->number, decimals != 0 ? decimals : 1));
        return;
    }
    for (int decimals = 0;; decimals++) {
        int len = snprintf(text, NUM_DOUBLE_TEXT_MAX, "%.*e", decimals, rounded);
        if (num_parse_double(bytes_of(text, (size_t)len), &token->number) &&
            identifies(type, token->number, rounded))
            return;
    }
}

bool json_float_add(void *ctx, const struct json_token *token) {
    struct json_float_filter *filter = ctx;
    char text[NUM_DOUBLE_TEXT_MAX];
    if (!filter->is_in_run || token->kind < JSON_TOKEN_INT || token->kind > JSON_TOKEN_DOUBLE) {
        filter->is_in_run = token->kind == JSON_TOKEN_ARRAY;
        return json_build_add(filter->build, token);
    }
    struct json_token changed = {.kind = JSON_TOKEN_DOUBLE, .number = token->number};
    if (filter->type->precision == DOUBLE_PRECISION) {
        changed.text = token->text;
    } else {
        double rounded = round_to(filter->type, token->number);
        if (fabs(rounded) >= ldexp(1, filter->type->exponent_max))
            return false;
        shorten(filter->type, rounded, text, &changed);
    }
    return json_build_add(filter->build, &changed);
}
