/* blob_test.c: lists of blobs. */
#include "core/base/blob.h"

#include <criterion/criterion.h>

/* An MSET of large values looks each of them up, several times. */
Test(blob, a_list_finds_its_blobs_at_every_size_and_keeps_their_order) {
    struct blob_list list = {0}, copy = {0};
    cr_assert_null(blob_list_find(&list, "x"));
    for (size_t i = 0; i < 3000; i++) {
        struct bytes kept = blob_list_keep(&list, NULL, bytes_cstr("value"));
        struct blob *earlier = list.items[i / 2];
        cr_assert_eq(blob_list_find(&list, kept.ptr), list.items[i]);
        cr_assert_null(blob_list_find(&list, kept.ptr + 1));
        cr_assert_eq(blob_list_keep(&copy, &list, bytes_of(earlier->data, 5)).ptr, earlier->data);
        cr_assert_eq(blob_list_find(&copy, earlier->data), earlier); /* `copy` has each blob twice */
    }
    blob_list_deinit(&list);
    blob_list_deinit(&copy);
}
