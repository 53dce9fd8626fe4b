/* Adds and removes names in random order. */
#include "shards/storage/script_store/function_index.h"

#include "core/base/attr.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { NAMES = 300, STEPS = 20000 };

Test(function_index, finds_exactly_the_added_names) {
    struct function_index index;
    function_index_init(&index);
    struct rng rng;
    char names[NAMES][16];
    bool is_there[NAMES] = {false};
    rng_init(&rng, 5);
    for (int i = 0; i < NAMES; i++)
        snprintf(names[i], sizeof names[i], "f%d", i);
    for (int step = 0; step < STEPS; step++) {
        uint64_t i = rng_below(&rng, NAMES);
        struct function_index_entry *entry = function_index_find(&index, bytes_cstr(names[i]), false);
        cr_assert_eq(entry != NULL, is_there[i], "step %d", step);
        if (entry) {
            cr_assert_eq(entry->function, (int)i);
            function_index_remove(&index, entry);
        } else {
            function_index_add(&index, bytes_cstr(names[i]), names, (int)i);
        }
        is_there[i] = !is_there[i];
    }
    function_index_deinit(&index);
}

Test(function_index, libraries_have_a_separate_namespace) {
    struct function_index index;
    function_index_init(&index);
    function_index_add(&index, BYTES_LIT("a"), &index, FUNCTION_INDEX_LIBRARY);
    cr_expect(function_index_find(&index, BYTES_LIT("a"), true) != NULL);
    cr_expect_null(function_index_find(&index, BYTES_LIT("A"), true));
    cr_expect_null(function_index_find(&index, BYTES_LIT("a"), false));
    function_index_add(&index, BYTES_LIT("a"), &index, 0);
    cr_expect_eq(function_index_find(&index, BYTES_LIT("A"), false)->function, 0);
    function_index_deinit(&index);
}
