/* User tables: sharing between versions, stable ids, and ACL file parsing. */
#include "core/acl/acl_users.h"

#include <criterion/criterion.h>
#include <stdio.h>

static struct acl_catalog catalog;
static struct acl_rules rules;

static void setup(void) {
    acl_catalog_init(&catalog, false);
    rules = (struct acl_rules){.catalog = &catalog};
}

TestSuite(acl_users, .init = setup);

static struct acl_users *begin(void) {
    struct acl_users *users = acl_users_new(NULL);
    acl_users_put_default(users, &rules, 0);
    return users;
}

static void put(struct acl_users *users, const char *name) {
    acl_users_put(users, acl_user_new(ACL_USER, bytes_cstr(name), &rules));
}

Test(acl_users, the_default_user_has_all_permissions) {
    struct acl_users *users = begin();
    cr_assert_eq(users->counts[ACL_USER], 1);
    cr_assert(acl_users_default(users)->is_unlimited);
    cr_assert_str_eq(acl_users_default(users)->rules, "on nopass sanitize-payload ~* &* +@all");
    acl_users_free(users);
}

Test(acl_users, many_users_are_found_by_name_and_id) {
    struct acl_users *users = begin();
    char name[16];
    for (unsigned i = 0; i < 500; i++) {
        snprintf(name, sizeof name, "u%u", i * 7919 % 500);
        put(users, name);
    }
    cr_assert_eq(users->counts[ACL_USER], 501);
    for (unsigned i = 0; i < 500; i += 3) {
        snprintf(name, sizeof name, "u%u", i);
        cr_assert(acl_users_remove(users, ACL_USER, bytes_cstr(name)));
        cr_assert_not(acl_users_remove(users, ACL_USER, bytes_cstr(name)));
    }
    for (unsigned i = 0; i < 500; i++) {
        snprintf(name, sizeof name, "u%u", i);
        const struct acl_user *user = acl_users_find(users, bytes_cstr(name));
        cr_assert_eq(user == NULL, i % 3 == 0, "%s", name);
        cr_assert(!user || acl_users_find_id(users, user->id) == user, "%s", name);
    }
    cr_assert_null(acl_users_find_id(users, 0));
    cr_assert_null(acl_users_find_id(users, 9999));
    acl_users_free(users);
}

Test(acl_users, modifying_a_copy_leaves_the_original_unchanged) {
    struct acl_users *old = begin();
    put(old, "anna");
    put(old, "ben");
    uint32_t id = acl_users_find(old, BYTES_LIT("anna"))->id;
    struct acl_users *new = acl_users_copy(old);
    struct acl_user *user = acl_user_copy(acl_users_find(new, BYTES_LIT("anna")));
    cr_assert_eq(acl_user_apply(user, &rules, BYTES_LIT("on")), ACL_ERROR_NONE);
    acl_users_put(new, user);
    cr_assert(acl_users_remove(new, ACL_USER, BYTES_LIT("ben")));
    cr_assert_not(acl_users_find(old, BYTES_LIT("anna"))->is_on);
    cr_assert(acl_users_find(new, BYTES_LIT("anna"))->is_on);
    cr_assert_eq(acl_users_find(new, BYTES_LIT("anna"))->id, id);
    cr_assert_not_null(acl_users_find(old, BYTES_LIT("ben")));
    cr_assert_gt(new->version, old->version);
    acl_users_free(old);
    cr_assert_eq(acl_users_find_id(new, id), acl_users_find(new, BYTES_LIT("anna")));
    put(new, "ben");
    cr_assert_gt(acl_users_find(new, BYTES_LIT("ben"))->id, id + 1, "an id is not given twice");
    acl_users_free(new);
}

Test(acl_users, files_are_read) {
    struct acl_users *before = begin();
    struct buf errors;
    buf_init(&errors);
    put(before, "anna");
    struct acl_users *users =
        acl_users_read(BYTES_LIT("\n  user anna on  nopass (~a +get)\r\n\n # comment\nuser ben -@all"), "f",
                       &rules, before, &errors);
    cr_assert_not_null(users, "%.*s", (int)errors.len, errors.ptr);
    cr_assert_eq(users->counts[ACL_USER], 3);
    const struct acl_user *anna = acl_users_find(users, BYTES_LIT("anna"));
    cr_assert_str_eq(anna->rules,
                     "on nopass sanitize-payload resetchannels -@all (~a resetchannels -@all +get)");
    cr_assert_eq(anna->id, acl_users_find(before, BYTES_LIT("anna"))->id);
    cr_assert_eq(acl_users_default(users)->id, acl_users_default(before)->id);
    cr_assert(acl_users_default(users)->is_unlimited);
    acl_users_free(users);
    acl_users_free(before);
}

Test(acl_users, all_errors_in_a_file_are_reported_together) {
    static const struct {
        const char *text, *errors;
    } table[] = {
        {"comment", "f:1 should start with user keyword followed by the username. "},
        {"user", "f:1 should start with user keyword followed by the username. "},
        {"\nuser a\nuser a", "WARNING: Duplicate user 'a' found on line 3. "},
        {"user a\tb", "f:1: Syntax error. "},
        {"user a (~x", "f:1: Unmatched parenthesis in selector definition."},
        {"user a +x +y", "f:1: Error in applying operation '+x': Unknown command or category name in ACL. "
                         "f:1: Error in applying operation '+y': Unknown command or category name in ACL. "},
        {"user a secret1 secret2\nuser b x", "f:1: Syntax error. f:2: Syntax error. "},
    };
    for (size_t i = 0; i < COUNT_OF(table); i++) {
        struct buf errors;
        buf_init(&errors);
        cr_assert_null(acl_users_read(bytes_cstr(table[i].text), "f", &rules, NULL, &errors), "%s",
                       table[i].text);
        cr_expect(bytes_equal(buf_bytes(&errors), bytes_cstr(table[i].errors)), "%s: %.*s", table[i].text,
                  (int)errors.len, errors.ptr);
        buf_deinit(&errors);
    }
}

/* A user has one reference for each node that holds it, so the references show which nodes a change has copied. */
Test(acl_users, a_change_among_many_users_copies_few) {
    struct acl_users *old = begin();
    char name[16];
    for (unsigned i = 0; i < 10000; i++) {
        snprintf(name, sizeof name, "u%05u", i);
        put(old, name);
    }
    for (unsigned i = 0; i < 10000; i += 499) {
        struct acl_users *new = acl_users_copy(old);
        snprintf(name, sizeof name, "u%05u", i);
        if (i % 2 == 0)
            put(new, name);
        else
            cr_assert(acl_users_remove(new, ACL_USER, bytes_cstr(name)));
        unsigned copied = 0, count = 0;
        for (const struct acl_user *user = NULL, *next; (next = acl_users_next(old, ACL_USER, user)) != NULL;
             user = next) {
            cr_assert(user == NULL || strcmp(user->name, next->name) < 0);
            copied += next->references - 2;
            count++;
        }
        cr_assert(count == 10001 && copied < 100, "%u nodes were copied", copied);
        struct acl_user_ids ids = {0};
        acl_users_list_changed(old, new, &ids);
        cr_assert(ids.count == 1 && ids.items[0] == acl_users_find(old, bytes_cstr(name))->id);
        DYNARRAY_DEINIT(&ids);
        acl_users_free(new);
    }
    acl_users_free(old);
}
