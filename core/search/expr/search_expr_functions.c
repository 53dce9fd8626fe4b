/* search_expr_functions.c: the functions of expressions.
 *
 * Before a function runs, the number and types of its arguments are checked against its row in the table at the end
 * of this file. Strings are treated as bytes, and a substring points into the original. Times are seconds since
 * 1970, in UTC. */
#include "core/search/expr/search_expr_internal.h"

#include <ctype.h>
#include <math.h>
#include <time.h>

enum {
    TIME_TEXT_MAX = 1024,
    LIBRARY_WORK = 200, /* of a conversion of a number or a time, or of a distance */
    MINUTE_SECONDS = 60,
    HOUR_SECONDS = 60 * MINUTE_SECONDS,
    DAY_SECONDS = 24 * HOUR_SECONDS,
};

#define TIME_SECONDS_MAX 0x1p55 /* keeps the year within the range of an int */

static struct bytes text_at(const struct search_call *call, unsigned nth) {
    return call->argv[nth].len != 0 ? bytes_of(call->argv[nth].text, call->argv[nth].len) : BYTES_LIT("");
}

/* Converts an argument to a number. Returns NaN if that is not possible. */
static double number_at(const struct search_call *call, unsigned nth) {
    double number;
    return search_value_to_number(call->argv[nth], &number) ? number : NAN;
}

static bool give_number(struct search_call *call, double number) {
    call->result = search_value_of_number(number);
    return true;
}

static bool give_copy(struct search_call *call, struct bytes text) {
    call->result = search_value_of_string(arena_copy(call->evaluation->context->arena, text));
    return true;
}

static bool fail(const struct search_call *call, const char *text) {
    return search_expr__fail(call->evaluation->context->why, "SEARCH_PARSE_ARGS %s", text);
}

static void count_library_work(const struct search_call *call) {
    budget_charge(call->evaluation->context->budget, LIBRARY_WORK);
}

/* ---- numbers ---- */

static bool run_math(struct search_call *call) {
    return give_number(call, call->function->calculate(number_at(call, 0)));
}

static bool run_to_number(struct search_call *call) {
    double number;
    if (search_value_to_number(call->argv[0], &number))
        return give_number(call, number);
    struct bytes text = call->argv[0].kind == SEARCH_VALUE_STRING ? text_at(call, 0) : BYTES_LIT("(null)");
    return search_expr__fail(call->evaluation->context->why,
                             "SEARCH_PARSE_ARGS to_number: cannot convert string '%.*s'",
                             search_expr__quoted_len(text.len), text.ptr);
}

/* Each of the two points is one string, or two numbers. */
static bool run_geodistance(struct search_call *call) {
    struct geohash_point points[2];
    bool is_first_pair = call->argc == 4 || (call->argc == 3 && !isnan(number_at(call, 0)));
    for (unsigned i = 0, at = 0; i < COUNT_OF(points); i++) {
        bool is_pair = i == 0 ? is_first_pair : call->argc - at == 2;
        if (is_pair)
            points[i] = (struct geohash_point){number_at(call, at), number_at(call, at + 1)};
        else if (call->argv[at].kind != SEARCH_VALUE_STRING)
            return give_number(call, NAN);
        else if (!search_value_to_point(call->argv[at], &points[i]))
            return fail(call, "Invalid geo string");
        at += 1u + is_pair;
    }
    count_library_work(call);
    return give_number(call, round(geohash_distance(points[0], points[1]) * 100) / 100);
}

/* ---- strings ---- */

static bool run_to_str(struct search_call *call) {
    char scratch[NUM_DOUBLE_SHORT_MAX];
    count_library_work(call);
    call->result = call->argv[0];
    return call->result.kind == SEARCH_VALUE_STRING ||
           give_copy(call, search_value_text(call->result, scratch));
}

static bool change_case(struct search_call *call, int (*change)(int c)) {
    if (call->argv[0].kind != SEARCH_VALUE_STRING)
        return true;
    struct bytes text = text_at(call, 0);
    if (!search_expr__spend(call->evaluation, text.len))
        return false;
    char *changed = arena_alloc(call->evaluation->context->arena, text.len);
    for (size_t i = 0; i < text.len; i++)
        changed[i] = (char)change((unsigned char)text.ptr[i]);
    call->result = search_value_of_string(bytes_of(changed, text.len));
    return true;
}

static bool run_lower(struct search_call *call) {
    return change_case(call, tolower);
}

static bool run_upper(struct search_call *call) {
    return change_case(call, toupper);
}

static bool run_strlen(struct search_call *call) {
    return give_number(call, call->argv[0].len);
}

static bool run_startswith(struct search_call *call) {
    struct bytes text = text_at(call, 0), prefix = text_at(call, 1);
    return search_expr__spend(call->evaluation, prefix.len) &&
           give_number(call, prefix.len <= text.len && memcmp(text.ptr, prefix.ptr, prefix.len) == 0);
}

/* Implements contains(), which counts the occurrences of a substring. Occurrences may overlap. */
static bool run_contains(struct search_call *call) {
    struct bytes text = text_at(call, 0), part = text_at(call, 1);
    const char *end = text.ptr + text.len;
    if (part.len == 0)
        return give_number(call, (double)text.len + 1);
    if (!search_expr__spend(call->evaluation, text.len))
        return false;
    double count = 0;
    for (const char *at = text.ptr; (at = memmem(at, (size_t)(end - at), part.ptr, part.len)) != NULL; at++) {
        if (!search_expr__spend(call->evaluation, part.len + 16))
            return false;
        count++;
    }
    return give_number(call, count);
}

/* A negative position counts from the end. */
static size_t position_in(size_t len, double position) {
    position = position <= -1 ? trunc(position) + (double)len : position;
    return (size_t)fmin(fmax(position, 0), (double)len);
}

static bool run_substr(struct search_call *call) {
    struct bytes text = text_at(call, 0);
    double offset = trunc(call->argv[1].number);
    size_t from = -offset > (double)text.len ? text.len : position_in(text.len, offset);
    call->result =
        search_value_of_string(bytes_of(text.ptr + from, position_in(text.len - from, call->argv[2].number)));
    return true;
}

static bool put_formatted(struct search_call *call, struct buf *out) {
    struct bytes format = text_at(call, 0);
    unsigned used = 1;
    for (size_t i = 0; i < format.len; i++) {
        if (format.ptr[i] != '%' || (++i < format.len && format.ptr[i] == '%')) {
            buf_put_char(out, format.ptr[i]);
            continue;
        }
        if (i == format.len)
            return fail(call, "Bad format string!");
        if (used == call->argc)
            return fail(call, "Not enough arguments for format");
        if (format.ptr[i] != 's')
            return fail(call, "Unknown format specifier passed");
        char scratch[NUM_DOUBLE_SHORT_MAX];
        struct search_value value = call->argv[used++];
        struct bytes text =
            value.kind == SEARCH_VALUE_NULL ? BYTES_LIT("(null)") : search_value_text(value, scratch);
        count_library_work(call);
        if (!search_expr__spend(call->evaluation, text.len))
            return false;
        buf_put_bytes(out, text);
    }
    return true;
}

static bool run_format(struct search_call *call) {
    struct buf out = {0};
    bool is_ok = search_expr__spend(call->evaluation, call->argv[0].len) && put_formatted(call, &out) &&
                 give_copy(call, buf_bytes(&out));
    buf_deinit(&out);
    return is_ok;
}

enum byte_role { BYTE_KEPT, BYTE_TRIMMED, BYTE_SEPARATOR };

/* Splits `text` by the enum byte_role of each byte, and leaves out empty items. Returns the number of items. With a
 * NULL `items_out`, it only counts them. */
static uint32_t split(struct bytes text, const uint8_t *roles, struct search_value *items_out) {
    uint32_t count = 0;
    for (size_t at = 0; at < text.len; at++) {
        if (roles[(uint8_t)text.ptr[at]] != BYTE_KEPT)
            continue;
        size_t from = at, end = at;
        for (; at < text.len && roles[(uint8_t)text.ptr[at]] != BYTE_SEPARATOR; at++)
            end = roles[(uint8_t)text.ptr[at]] == BYTE_KEPT ? at + 1 : end;
        if (items_out != NULL)
            items_out[count] = search_value_of_string(bytes_of(text.ptr + from, end - from));
        count++;
    }
    return count;
}

static bool run_split(struct search_call *call) {
    struct bytes text = text_at(call, 0);
    struct bytes separators = call->argc > 1 ? text_at(call, 1) : BYTES_LIT(",");
    struct bytes trimmed = call->argc > 2 ? text_at(call, 2) : BYTES_LIT(" ");
    if (!search_expr__spend(call->evaluation, 2 * text.len + separators.len + trimmed.len))
        return false;
    uint8_t roles[UINT8_MAX + 1] = {BYTE_KEPT};
    for (size_t i = 0; i < trimmed.len; i++)
        roles[(uint8_t)trimmed.ptr[i]] = BYTE_TRIMMED;
    for (size_t i = 0; i < separators.len; i++)
        roles[(uint8_t)separators.ptr[i]] = BYTE_SEPARATOR;
    size_t bytes = split(text, roles, NULL) * sizeof(struct search_value);
    if (!search_expr__spend(call->evaluation, bytes))
        return false;
    struct search_value *items = arena_alloc(call->evaluation->context->arena, bytes);
    call->result =
        (struct search_value){.kind = SEARCH_VALUE_ARRAY, .len = split(text, roles, items), .items = items};
    return true;
}

/* ---- times; a function gives null if it cannot convert its argument ---- */

static struct tm date_of(double seconds) {
    struct tm date = {0};
    (void)gmtime_r(&(time_t){(time_t)seconds}, &date);
    return date;
}

static double start_of_minute(double seconds) {
    return seconds - fmod(seconds, MINUTE_SECONDS);
}

static double start_of_hour(double seconds) {
    return seconds - fmod(seconds, HOUR_SECONDS);
}

static double start_of_day(double seconds) {
    return seconds - fmod(seconds, DAY_SECONDS);
}

static double day_of_week(double seconds) {
    return date_of(seconds).tm_wday;
}

static double day_of_month(double seconds) {
    return date_of(seconds).tm_mday;
}

static double day_of_year(double seconds) {
    return date_of(seconds).tm_yday;
}

static double start_of_month(double seconds) {
    return start_of_day(seconds) - (day_of_month(seconds) - 1) * DAY_SECONDS;
}

static double month_of_year(double seconds) {
    return date_of(seconds).tm_mon;
}

static double year_of(double seconds) {
    return date_of(seconds).tm_year + 1900;
}

static bool run_calendar(struct search_call *call) {
    double seconds = number_at(call, 0);
    count_library_work(call);
    if (seconds >= 0 && seconds <= TIME_SECONDS_MAX)
        return give_number(call, call->function->calculate(seconds));
    return true;
}

/* Copies `text` as a C string. Returns false if it is too long. */
static bool terminate(struct bytes text, char text_out[TIME_TEXT_MAX]) {
    *bytes_copy_short(text_out, text.len < TIME_TEXT_MAX ? text : BYTES_NONE) = '\0';
    return text.len < TIME_TEXT_MAX;
}

static bool run_timefmt(struct search_call *call) {
    char format[TIME_TEXT_MAX], text[TIME_TEXT_MAX];
    double seconds = number_at(call, 0);
    if (!(fabs(seconds) <= TIME_SECONDS_MAX) ||
        !terminate(call->argc > 1 ? text_at(call, 1) : BYTES_LIT("%FT%TZ"), format))
        return true;
    if (!search_expr__spend(call->evaluation, LIBRARY_WORK * strlen(format) / 2))
        return false;
    struct tm date = date_of(seconds);
    size_t len = strftime(text, sizeof text, format, &date);
    return len == 0 || give_copy(call, bytes_of(text, len));
}

static bool run_parsetime(struct search_call *call) {
    char format[TIME_TEXT_MAX], text[TIME_TEXT_MAX];
    struct tm date = {0};
    if (!terminate(text_at(call, 0), text) || !terminate(text_at(call, 1), format))
        return true;
    if (!search_expr__spend(call->evaluation, LIBRARY_WORK * strlen(format) / 2))
        return false;
    return strptime(text, format, &date) == NULL || give_number(call, (double)timegm(&date));
}

/* ---- the table ---- */

static const struct search_function functions[] = {
    {"exists", 1, 1, "", SEARCH_EXPR_EXISTS, NULL, NULL},
    {"case", 3, 3, "", SEARCH_EXPR_CASE, NULL, NULL},
    {"abs", 1, 1, "", SEARCH_EXPR_CALL, run_math, fabs},
    {"ceil", 1, 1, "", SEARCH_EXPR_CALL, run_math, ceil},
    {"exp", 1, 1, "", SEARCH_EXPR_CALL, run_math, exp},
    {"floor", 1, 1, "", SEARCH_EXPR_CALL, run_math, floor},
    {"log", 1, 1, "", SEARCH_EXPR_CALL, run_math, log},
    {"log2", 1, 1, "", SEARCH_EXPR_CALL, run_math, log2},
    {"sqrt", 1, 1, "", SEARCH_EXPR_CALL, run_math, sqrt},
    {"to_number", 1, 1, "", SEARCH_EXPR_CALL, run_to_number, NULL},
    {"geodistance", 2, 4, "", SEARCH_EXPR_CALL, run_geodistance, NULL},
    {"to_str", 1, 1, "", SEARCH_EXPR_CALL, run_to_str, NULL},
    {"lower", 1, 1, "", SEARCH_EXPR_CALL, run_lower, NULL},
    {"upper", 1, 1, "", SEARCH_EXPR_CALL, run_upper, NULL},
    {"strlen", 1, 1, "s", SEARCH_EXPR_CALL, run_strlen, NULL},
    {"startswith", 2, 2, "ss", SEARCH_EXPR_CALL, run_startswith, NULL},
    {"contains", 2, 2, "ss", SEARCH_EXPR_CALL, run_contains, NULL},
    {"substr", 3, 3, "snn", SEARCH_EXPR_CALL, run_substr, NULL},
    {"format", 1, UINT16_MAX, "s", SEARCH_EXPR_CALL, run_format, NULL},
    {"split", 1, 3, "sss", SEARCH_EXPR_CALL, run_split, NULL},
    {"timefmt", 1, 2, ".s", SEARCH_EXPR_CALL, run_timefmt, NULL},
    {"parsetime", 2, 2, "ss", SEARCH_EXPR_CALL, run_parsetime, NULL},
    {"minute", 1, 1, "", SEARCH_EXPR_CALL, run_calendar, start_of_minute},
    {"hour", 1, 1, "", SEARCH_EXPR_CALL, run_calendar, start_of_hour},
    {"day", 1, 1, "", SEARCH_EXPR_CALL, run_calendar, start_of_day},
    {"month", 1, 1, "", SEARCH_EXPR_CALL, run_calendar, start_of_month},
    {"dayofweek", 1, 1, "", SEARCH_EXPR_CALL, run_calendar, day_of_week},
    {"dayofmonth", 1, 1, "", SEARCH_EXPR_CALL, run_calendar, day_of_month},
    {"dayofyear", 1, 1, "", SEARCH_EXPR_CALL, run_calendar, day_of_year},
    {"monthofyear", 1, 1, "", SEARCH_EXPR_CALL, run_calendar, month_of_year},
    {"year", 1, 1, "", SEARCH_EXPR_CALL, run_calendar, year_of},
    {"matched_terms", 0, 1, "", SEARCH_EXPR_CALL, NULL, NULL},
};

const struct search_function *search_expr__find_function(struct bytes name) {
    for (size_t i = 0; i < COUNT_OF(functions); i++)
        if (bytes_is_word(name, functions[i].name))
            return &functions[i];
    return NULL;
}
