/* Expressions by example, their limits, and the order of values. */
#include "core/search/expr/search_expr.h"

#include <criterion/criterion.h>
#include <math.h>

struct example {
    const char *text, *result;
};

static const struct example values[] = {
    /* As RediSearch 8.0 replies. */
    {"1/3", "0.333333333333"},
    {"123456789012345678", "123456789012345680"},
    {"1e19", "1e+19"},
    {"1e-7", "1e-07"},
    {"1/0", "inf"},
    {"-0", "0"},
    {"-inf", "-inf"},
    {"5.5%2", "1.5"},
    {"-5%3", "-2"},
    {"2^3^2", "512"},
    {"-2^2", "4"},
    {"!1==2", "1"},
    {"1+!0", "2"},
    {"NULL", "null"},
    {"ABS(-1)", "1"},
    {"\"a\\\"b\"", "a\"b"},
    {"'a\\nb'", "a\\nb"},
    {"\"a\\\\b\"", "a\\b"},
    {"\"a\\ b\"", "a b"},
    {"1||@m", "1"},
    {"0&&@m", "0"},
    {"exists(@m)", "0"},
    {"exists(NULL)", "1"},
    {"exists(1)", "1"},
    {"exists(@n)", "1"},
    {"2&&'x'", "1"},
    {"!''", "1"},
    {"!'0'", "0"},
    {"!NULL", "1"},
    {"!(0/0)", "0"},
    {"!split('')", "1"},
    {"'10'<'9'", "1"},
    {"'10'<9", "0"},
    {"'a'==1", "0"},
    {"'a'!=1", "1"},
    {"''==0", "0"},
    {"NULL==NULL", "1"},
    {"NULL<1", "1"},
    {"NULL==''", "0"},
    {"NULL!=1", "1"},
    {"NULL<'a'", "1"},
    {"split('a,b')=='a'", "0"},
    {"abs('a')", "nan"},
    {"abs('-2')", "2"},
    {"abs(NULL)", "nan"},
    {"log(0)", "-inf"},
    {"upper('éa')", "éA"},
    {"lower('ÉA')", "Éa"},
    {"upper(@n)", "null"},
    {"strlen('é')", "2"},
    {"substr('hello',1,-1)", "ell"},
    {"substr('hello',0,-2)", "hel"},
    {"substr('hello',-2,5)", "lo"},
    {"substr('hello',-9,2)", ""},
    {"substr('hello',9,2)", ""},
    {"substr('hello',3,-4)", ""},
    {"substr('hello',1.9,1.9)", "e"},
    {"contains('aaa','aa')", "2"},
    {"contains('abc','')", "4"},
    {"startswith('abc','')", "1"},
    {"startswith('abc','A')", "0"},
    {"format('%s %s %s',1/3,1e15,NULL)", "0.333333333333 1000000000000000 (null)"},
    {"format('%s',split('a,b'))", ""},
    {"format('a%%')", "a%"},
    {"split(' a , b,,c, ,')", "[a][b][c]"},
    {"split('a;b c',' ;')", "[a][b][c]"},
    {"split('xax, b',',','x')", "[a][ b]"},
    {"split('a,b','')", "[a,b]"},
    {"to_number('1.50')", "1.5"},
    {"to_str(1/3)", "0.333333333333"},
    {"to_str(1e15)", "1000000000000000"},
    {"to_str(NULL)", ""},
    {"to_str(split('a'))", ""},
    {"timefmt(1700000000.9)", "2023-11-14T22:13:20Z"},
    {"timefmt(-1)", "1969-12-31T23:59:59Z"},
    {"timefmt('5','%Y %Z %z %s')", "1970 GMT +0000 5"},
    {"timefmt(1,'')", "null"},
    {"parsetime('2020','%Y')", "1577750400"},
    {"parsetime('2020-02-03x','%F')", "1580688000"},
    {"parsetime('x','%F')", "null"},
    {"parsetime('10:00','%H:%M')", "-2209039200"},
    {"parsetime('2020-02-03 +0100','%F %z')", "1580688000"},
    {"hour(1700000000)", "1699999200"},
    {"minute(1700000000.5)", "1699999980"},
    {"day(1700000000)", "1699920000"},
    {"month(1700000000)", "1698796800"},
    {"year(1700000000)", "2023"},
    {"dayofweek(1700000000)", "2"},
    {"dayofyear(1700000000)", "317"},
    {"dayofmonth(1700000000)", "14"},
    {"monthofyear(1700000000)", "10"},
    {"day(-1)", "null"},
    {"year(-1)", "null"},
    {"minute(-1)", "null"},
    {"day(1709290000)", "1709251200"},
    {"month(1709290000)", "1709251200"},
    {"geodistance(1,2,3,4)", "314371.93"},
    {"geodistance('1,2','3,4')", "314371.93"},
    {"geodistance('1 2',3,4)", "314371.93"},
    {"geodistance(1,2,'3, 4')", "314371.93"},
    {"geodistance(@g,3,4)", "314371.93"},
    {"geodistance('1','2','3','4')", "314371.93"},
    {"geodistance(1,99,3,4)", "10565890.37"},
    {"geodistance('1,99','3,4')", "10565890.37"},
    {"geodistance(NULL,'3,4')", "nan"},
    {"geodistance('a',1,2,3)", "nan"},
    /* Not compared with it, or deliberately different. */
    {"case(@n > 1,'a',@m)", "a"},
    {"case(NULL,@m,2)", "2"},
    {"@n-1+'2'*3", "10"},
    {"8 - 2 - 1", "5"},
    {"1 || 0 && 0", "1"},
    {"!0 && 0", "0"},
    {".5", "0.5"},
    {"!!5", "1"},
    {"0/0", "nan"},
    {"0/0==1", "0"},
    {"0/0!=1", "1"},
    {"@a\\-b", "7"},
    {"split('a,b')==split('a,c')", "0"},
    {"year(1e30)", "null"},
    {"timefmt(inf)", "null"},
    {"substr('abc',0/0,inf)", "abc"},
};

static const struct example errors[] = {
    {"INF", "Unknown symbol 'INF'"},
    {"-@n", "Syntax error"},
    {"1 2", "Syntax error"},
    {"(1", "Syntax error"},
    {"1+", "Syntax error"},
    {"1<2<3", "Syntax error"},
    {"1=1", "Syntax error"},
    {"null", "Unknown symbol 'null'"},
    {"foo", "Unknown symbol 'foo'"},
    {"foo(1)", "Unknown function name 'foo'"},
    {"abs(1,)", "Syntax error"},
    {"true", "Unknown symbol 'true'"},
    {"@m", "Could not find"},
    {"@m==1", "Could not find"},
    {"!@m", "Could not find"},
    {"@m||1", "Could not find"},
    {"abs(@m)", "Could not find"},
    {"upper(@m)", "Could not find"},
    {"format('%s',@m)", "Could not find"},
    {"'a'>1", "Error converting string"},
    {"1<'a'", "Error converting string"},
    {"split('a')>1", "Error converting string"},
    {"strlen(1)", "Invalid type"},
    {"strlen(NULL)", "Invalid type"},
    {"strlen(split('a'))", "Invalid type"},
    {"substr('a','1',1)", "Invalid type"},
    {"contains(1,'a')", "Invalid type"},
    {"format(1)", "Invalid type"},
    {"format()", "Function 'format' expects between 1 and 65535 arguments, but got 0"},
    {"format('%d')", "Not enough arguments for format"},
    {"split(1)", "Invalid type"},
    {"split('a',1)", "Invalid type"},
    {"to_number('a')", "to_number: cannot convert string 'a'"},
    {"to_number(NULL)", "to_number: cannot convert string '(null)'"},
    {"timefmt(1,1)", "Invalid type"},
    {"geodistance('x','3,4')", "Invalid geo string"},
    {"'a' + 1", "Invalid numeric value"},
    {"NULL * 1", "Invalid numeric value"},
    {"", "Syntax error"},
    {"@", "Syntax error"},
    {"'a", "Syntax error"},
    {"1 #", "Syntax error"},
    {"@other", "no column"},
    {"format('%')", "Bad format"},
    {"format('%d',1)", "Unknown format"},
    {"case(1,2)", "expects 3 arguments, but got 2"},
    {"matched_terms()", "matched_terms is not supported"},
};

static int find_column(void *ctx, struct bytes name, struct buf *why) {
    static const char *const names[] = {"n", "m", "g", "a-b", "large"};
    (void)ctx;
    for (size_t i = 0; i < COUNT_OF(names); i++)
        if (bytes_is_word(name, names[i]))
            return (int)i;
    BUF_PUT_LIT(why, "no column");
    return -1;
}

static void check(struct example example, bool is_valid) {
    static char large[SEARCH_EXPR_BYTES_MAX / 2 + 1];
    const struct search_value row[] = {search_value_of_number(5),
                                       {0},
                                       search_value_of_string(BYTES_LIT("1,2")),
                                       search_value_of_number(7),
                                       search_value_of_string(bytes_of(large, sizeof large))};
    struct arena arena = {0};
    struct buf out = {0};
    struct search_value value = {0};
    char scratch[NUM_DOUBLE_SHORT_MAX];
    struct search_expr_context context = {
        .row = row, .arena = &arena, .budget = BUDGET_FIXED(0), .why = &out};
    const struct search_expr *expr =
        search_expr_parse(bytes_cstr(example.text), (struct search_columns){find_column, NULL}, &arena, &out);
    bool is_ok = expr != NULL && search_expr_evaluate(expr, &context, &value);
    if (is_ok)
        buf_put_bytes(&out, value.kind == SEARCH_VALUE_NULL ? BYTES_LIT("null")
                                                            : search_value_text(value, scratch));
    for (uint32_t i = 0; value.kind == SEARCH_VALUE_ARRAY && i < value.len; i++)
        buf_printf(&out, "[%.*s]", (int)value.items[i].len, value.items[i].text);
    buf_put_char(&out, 0);
    bool is_expected = is_ok ? strcmp(out.ptr, example.result) == 0 : strstr(out.ptr, example.result) != NULL;
    cr_expect(is_ok == is_valid && is_expected, "%.80s gave %.200s", example.text, out.ptr);
    buf_deinit(&out);
    arena_deinit(&arena);
}

Test(search_expr, examples) {
    for (size_t i = 0; i < COUNT_OF(values); i++)
        check(values[i], true);
    for (size_t i = 0; i < COUNT_OF(errors); i++)
        check(errors[i], false);
}

static void check_repeated(const char *part, unsigned count, const char *result, bool is_valid) {
    struct buf text = {0};
    while (count-- > 0)
        buf_put_bytes(&text, bytes_cstr(part));
    buf_put(&text, "1", 2);
    check((struct example){text.ptr, result}, is_valid);
    buf_deinit(&text);
}

Test(search_expr, limits) {
    check_repeated("@n == 0 || ", 1000, "1", true);
    check_repeated("1 + ", SEARCH_EXPR_NODES_MAX, "too long", false);
    check_repeated("(", SEARCH_EXPR_DEPTH_MAX, "too deeply", false);
    check_repeated("1 ^ ", SEARCH_EXPR_DEPTH_MAX, "too deeply", false);
    check_repeated("@large == @large && ", 1, "1", true);
    check_repeated("@large == @large && ", 2, "more than", false);
    check((struct example){"format('%s%s', @large, @large)", "more than"}, false);
}

Test(search_value, order_and_hashes) {
    const struct search_value items[] = {search_value_of_string(BYTES_LIT("10")),
                                         search_value_of_string(BYTES_LIT("9"))};
    const struct search_value ascending[] = {
        {.kind = SEARCH_VALUE_ABSENT},
        {.kind = SEARCH_VALUE_NULL},
        search_value_of_number(-INFINITY),
        search_value_of_number(0),
        search_value_of_number(NAN),
        search_value_of_string(BYTES_NONE),
        items[0],
        items[1],
        {SEARCH_VALUE_ARRAY, 1, .items = items},
        {SEARCH_VALUE_ARRAY, 2, .items = items},
        {SEARCH_VALUE_ARRAY, 1, .items = items + 1},
    };
    struct arena arena = {0};
    for (size_t i = 0; i < COUNT_OF(ascending); i++) {
        struct search_value copy = search_value_copy(ascending[i], &arena);
        if (copy.kind == SEARCH_VALUE_NUMBER && !isinf(copy.number))
            copy.number = -copy.number;
        for (size_t j = 0; j < COUNT_OF(ascending); j++) {
            int order = search_value_compare(copy, ascending[j]);
            cr_assert((order < 0) == (i < j) && (order > 0) == (i > j), "%zu and %zu", i, j);
            cr_assert_eq(search_value_hash(copy, 1) == search_value_hash(ascending[j], 1), i == j);
        }
    }
    arena_deinit(&arena);
}
