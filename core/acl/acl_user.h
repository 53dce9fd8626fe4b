/* acl_user.h: a user: its name, whether and how it may log in, and what it may do.
 *
 * A user is made by copying another or anew, changed by rules, and sealed; from then on it never changes and any
 * thread may read it. ACL SETUSER puts a newer one in its place (acl_users.h). */
#pragma once

#include "core/acl/acl_selector.h"
#include "core/base/buf.h"
#include "core/base/sha256.h"

/* What rules depend on besides the user. */
struct acl_rules {
    const struct acl_catalog *catalog;
    bool
        has_all_channels_by_default; /* acl-pubsub-default allchannels: what is new or reset may use all channels */
};

enum acl_sanitize { ACL_SANITIZE_UNSET, ACL_SANITIZE_SKIP, ACL_SANITIZE_YES };

struct acl_password {
    char hex[SHA256_HEX_BYTES]; /* of its digest */
};

struct acl_user {
    uint32_t references; /* tables that hold it; only for who makes tables (acl_users.h) */
    uint32_t id;         /* from 1 on; the same for all that followed each other under one name */
    char *name;          /* with a NUL behind it */
    size_t name_len;
    bool is_on;
    bool is_nopass;
    uint8_t sanitize; /* enum acl_sanitize: noted and shown, as in Redis */
    struct acl_password *passwords;
    size_t password_count;
    struct acl_selector *selectors; /* the first is the root */
    size_t selector_count;

    /* made by acl_user_seal */
    bool is_unlimited; /* may run every command on every key and channel */
    char *rules;       /* in canonical form: what ACL LIST shows behind the name; with a NUL behind it */
    size_t rules_len;
};

/* Gives a user that is off and may do nothing. Copies the name. */
struct acl_user *acl_user_new(struct bytes name, const struct acl_rules *rules);

/* Gives an unsealed copy with the same id. */
struct acl_user *acl_user_copy(const struct acl_user *user);
void acl_user_free(struct acl_user *user);

/* Changes the user by one rule; after a fault it is as it was. */
enum acl_error acl_user_apply(struct acl_user *user, const struct acl_rules *rules,
                              struct bytes rule) ATTR_MUST_USE;

/* The root's `on nopass ~* &* +@all`, with which the default user begins. */
void acl_user_allow_all(struct acl_user *user, const struct acl_rules *rules);

/* requirepass: the only password from now on; an empty one lets everybody in. */
void acl_user_set_password(struct acl_user *user, struct bytes password);

/* Completes the user: it does not change any more. */
void acl_user_seal(struct acl_user *user, const struct acl_catalog *catalog);

/* May a client log in as this user, with this password? Takes the same time whatever is wrong with the password. */
bool acl_user_authenticate(const struct acl_user *user, struct bytes password);

static inline struct bytes acl_user_name(const struct acl_user *user) {
    return bytes_of(user->name, user->name_len);
}

static inline struct bytes acl_user_rules(const struct acl_user *user) {
    return bytes_of(user->rules, user->rules_len);
}

/* Applies words as a client or a file gives them, up to the first fault. False: `error_out` has the text of ACL
 * SETUSER, from "ERR" on. */
bool acl_user_apply_args(struct acl_user *user, const struct acl_rules *rules, const struct bytes *words,
                         size_t word_count, struct buf *error_out) ATTR_MUST_USE;
