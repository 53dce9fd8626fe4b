/* Tests the macros of min_max.h, dynarray.h and link.h. */
#include "core/base/dynarray.h"
#include "core/base/link.h"
#include "core/base/min_max.h"
#include "core/base/num.h"

#include <criterion/criterion.h>

Test(min_max, arguments_are_evaluated_once) {
    int a = 1, b = 5;
    cr_assert(MIN_OF(a++, b++) == 1);
    cr_assert(MAX_OF(a++, b++) == 6);
    cr_assert(CLAMP(a++, 4, b++) == 4);
    cr_assert(a == 4 && b == 8);
}

Test(min_max, the_wider_type_is_compared) {
    cr_assert(MIN_OF(UINT64_C(1) << 32, 7u) == 7);
    cr_assert(MAX_OF(INT64_MIN, -1) == -1);
    cr_assert(CLAMP(2.5, 0, 2) == 2.0);
}

struct triple {
    int64_t a, b, c;
};
struct triple_array DYNARRAY(struct triple);

Test(dynarray, items_survive_growth) {
    struct triple_array array = {0};
    for (int64_t i = 0; i < 100000; i++)
        DYNARRAY_PUSH(&array, (struct triple){i, -i, 2 * i});
    cr_assert(array.count == 100000 && array.capacity >= array.count);
    cr_assert(DYNARRAY_LAST(&array).b == -99999);
    int64_t expected = 100000;
    while (array.count > 0 && DYNARRAY_POP(&array).c == 2 * (expected - 1))
        expected--;
    cr_assert(expected == 0);
    DYNARRAY_DEINIT(&array);
    cr_assert(array.items == NULL && array.capacity == 0);
}

static struct triple push_many(struct triple_array *array) {
    memset(DYNARRAY_EXTEND(array, 1000), 0, 1000 * sizeof(struct triple));
    return (struct triple){.a = 7};
}

Test(dynarray, the_pushed_expression_may_grow_the_array) {
    struct triple_array array = {0};
    DYNARRAY_RESERVE(&array, 1);
    cr_assert(array.capacity == 1 && array.count == 0);
    DYNARRAY_PUSH(&array, push_many(&array));
    cr_assert(array.count == 1001 && array.items[1000].a == 7);
    DYNARRAY_DEINIT(&array);
}

Test(dynarray, dropping_from_the_front_keeps_the_order_of_the_rest) {
    struct DYNARRAY(int64_t) numbers = {0};
    DYNARRAY_DROP_FRONT(&numbers, 0);
    for (int64_t i = 0; i < 5; i++)
        DYNARRAY_PUSH(&numbers, i);
    DYNARRAY_DROP_FRONT(&numbers, 2);
    cr_assert(numbers.count == 3 && numbers.items[0] == 2 && numbers.items[1] == 3 && numbers.items[2] == 4);
    DYNARRAY_DROP_FRONT(&numbers, 3);
    cr_assert_eq(numbers.count, 0);
    DYNARRAY_DEINIT(&numbers);
}

struct digit {
    int value;
    struct link link;
};

static int number_of(const struct link *head) {
    int number = 0;
    LINK_FOR_EACH (const struct digit, digit, head, link)
        number = number * 10 + digit->value;
    return number;
}

Test(link, loops_visit_the_objects_in_order) {
    struct digit digits[] = {{.value = 1}, {.value = 2}, {.value = 3}, {.value = 4}};
    struct link head;
    link_init_head(&head);
    cr_assert(number_of(&head) == 0 && LINK_FIRST(struct digit, &head, link) == NULL);
    for (size_t i = 0; i < COUNT_OF(digits); i++)
        link_push_back(&head, &digits[i].link);
    cr_assert(number_of(&head) == 1234);
    LINK_FOR_EACH_SAFE (struct digit, digit, &head, link)
        if (digit->value % 2 == 0)
            link_remove(&digit->link);
    cr_assert(number_of(&head) == 13);
    int popped = 0;
    LINK_POP_EACH (struct digit, digit, &head, link)
        popped = popped * 10 + digit->value;
    cr_assert(popped == 13 && link_is_empty(&head));
}

Test(bytes, a_missing_last_field_differs_from_an_empty_one) {
    struct bytes rest = BYTES_LIT("+a,");
    cr_assert_not(bytes_take_prefix(&rest, "+a,b"));
    cr_assert(bytes_take_prefix(&rest, "+"));
    cr_assert(bytes_equal(bytes_take_field(&rest, ','), BYTES_LIT("a")));
    cr_assert_not_null(rest.ptr);
    for (int i = 0; i < 2; i++) {
        cr_assert_eq(bytes_take_field(&rest, ',').len, 0);
        cr_assert_null(rest.ptr);
    }
}

Test(bytes, a_number_outside_its_range_is_not_written) {
    int64_t value = 7;
    cr_assert_not(num_parse_range(NUM_TEXT(-1), 0, 5, &value));
    cr_assert_not(num_parse_range(NUM_TEXT(6), 0, 5, &value));
    cr_assert_eq(value, 7);
    cr_assert(num_parse_range(NUM_TEXT(INT64_MIN), INT64_MIN, INT64_MIN, &value));
    cr_assert_eq(value, INT64_MIN);
}
