/* Fuzz target: ACL rules and ACL files. A rejected rule must change nothing, and a user's description must
 * round-trip. */
#include "core/acl/acl_check.h"
#include "core/acl/acl_users.h"
#include "core/base/mem.h"

static size_t split(struct bytes text, char at, struct bytes *lines) {
    size_t count = 0;
    size_t begin = 0;
    for (size_t i = 0; i <= text.len; i++) {
        if (i < text.len && text.ptr[i] != at)
            continue;
        lines[count++] = bytes_of(text.ptr + begin, i - begin);
        begin = i + 1;
    }
    return count;
}

static void seal(struct acl_user *user) {
    mem_free(user->rules);
    acl_user_seal(user);
}

/* Loading the description as an ACL file must reproduce it. */
static void check_file(const struct acl_user *user, const struct acl_rules *rules) {
    struct buf line, errors;
    buf_init(&line);
    buf_init(&errors);
    acl_users_print_one(user, &line);
    struct acl_users *users = acl_users_read(buf_bytes(&line), "f", rules, NULL, &errors);
    must(users != NULL);
    must(bytes_equal(acl_user_rules(acl_users_find(users, BYTES_LIT("u"))), acl_user_rules(user)));
    acl_users_free(users);
    buf_deinit(&line);
    buf_deinit(&errors);
}

static void check_commands(const struct acl_user *user) {
    static const struct bytes argv[] = {{"copy", 4}, {"a", 1}, {"b", 1}};
    int at;
    enum acl_verdict verdict =
        acl_check(user, &(struct acl_call){command_find(3, argv), 3, argv, 0, 16}, &at);
    must(!user->is_unlimited || verdict == ACL_ALLOWED);
    must((at != 0) == (verdict == ACL_DENIED_KEY));
    (void)!acl_user_authenticate(user, BYTES_LIT("x"));
    (void)!acl_may_subscribe(user, BYTES_LIT("x"), true);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static struct acl_catalog catalog;
    static bool has_catalog;
    if (!has_catalog)
        acl_catalog_init(&catalog, false);
    has_catalog = true;
    struct acl_rules rules = {.catalog = &catalog, .has_all_channels_by_default = size % 2 == 1};
    struct bytes text = bytes_of(data, size);
    struct bytes *lines = mem_alloc((size + 1) * sizeof *lines);
    size_t count = split(text, '\n', lines);
    struct acl_user *user = acl_user_new(BYTES_LIT("u"), &rules);
    acl_user_seal(user);
    for (size_t i = 0; i < count && i < 64; i++) {
        struct acl_user *before = acl_user_copy(user);
        enum acl_error error = acl_user_apply(user, &rules, lines[i]);
        seal(before);
        seal(user);
        must(error == ACL_ERROR_NONE || bytes_equal(acl_user_rules(before), acl_user_rules(user)));
        acl_user_free(before);
    }
    check_file(user, &rules);
    check_commands(user);
    acl_user_free(user);
    struct buf errors;
    buf_init(&errors);
    struct acl_users *users = acl_users_read(text, "f", &rules, NULL, &errors);
    must((users == NULL) == (errors.len != 0));
    if (users)
        acl_users_free(users);
    buf_deinit(&errors);
    mem_free(lines);
    return 0;
}
