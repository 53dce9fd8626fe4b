/* A module type that has none of the optional value operations. This file replaces the table of data_type.c. */
#include "core/value/digest.h"
#include "core/value/entry_digest.h"
#include "core/value/entry_undo.h"
#include "core/value/frozen_entry.h"
#include "core/value/lazyfree.h"

#include <criterion/criterion.h>

enum { OBJECT_BYTES = 1 << 20 };

static void ops_free(void *object, [[maybe_unused]] uint8_t encoding) {
    mem_free(object);
}

static size_t ops_size([[maybe_unused]] const void *object, [[maybe_unused]] uint8_t encoding) {
    return OBJECT_BYTES;
}

static bool ops_defrag(void **object, [[maybe_unused]] uint8_t encoding,
                       [[maybe_unused]] struct value_cursor *cursor, struct mem_defrag *defrag) {
    *object = mem_defrag(defrag, *object);
    return true;
}

const struct data_type *data_type_get([[maybe_unused]] enum value_type type) {
    static const struct value_ops ops = {
        .free = ops_free, .bytes = ops_size, .free_effort = ops_size, .defrag = ops_defrag};
    static const struct data_type_module module = {"bare", 1};
    static const struct data_type row = {"bare-type", &ops, NULL, &module, 5};
    return &row;
}

static struct entry *bare_new(void) {
    return entry_new_object(BYTES_LIT("k"), VALUE_TYPE_COUNT - 1, 0, mem_zalloc(OBJECT_BYTES));
}

Test(data_type, a_value_without_a_slot_is_neither_frozen_nor_journaled) {
    struct entry *e = bare_new();
    struct cow_account *account = cow_account_new();
    cr_expect_not(frozen_entry_begin(&(struct frozen_entry){0}, e, account));
    cr_expect_not(entry_undo_begin(&(struct entry_undo){0}, e));
    cr_expect(entry_defrag(
        &e, &(struct value_cursor){0},
        &(struct mem_defrag){.mode = MEM_DEFRAG_ALL, .budget = BUDGET_FIXED(BUDGET_BLOCK_WORK)}));
    struct lazyfree lazyfree = {0};
    lazyfree_put(&lazyfree, e);
    lazyfree_deinit(&lazyfree);
    mem_free(account);
}

/* SHA1(SHA1(00 00 00 05)), as Redis gives for a module that has no digest callback. */
Test(data_type, a_value_without_a_digest_adds_only_its_type) {
    struct entry *e = bare_new();
    struct digest digest = {{0}};
    char hex[SHA1_HEX_BYTES];
    entry_digest(&digest, e);
    digest_hex(&digest, hex);
    cr_expect_arr_eq(hex, "865b1024b47cf7b38672487172782cb7502865bb", sizeof hex);
    entry_free(e);
}
