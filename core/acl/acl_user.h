/* acl_user.h: an ACL user: name, credentials, selectors and roles.
 *
 * A user is created or copied, modified by rules, and then sealed. A sealed user is immutable and may be read from
 * any thread. ACL SETUSER replaces it with a modified copy (acl_users.h).
 *
 * A role (Valkey 9.2) is a named list of selectors. It is a struct acl_user of the kind ACL_ROLE, and has no
 * credentials and no roles. A user may do what one of its own selectors or one of its roles' selectors allows. */
#pragma once

#include "core/acl/acl_selector.h"
#include "core/base/buf.h"
#include "core/base/digest/sha256.h"
#include "core/base/dynarray.h"

struct acl_users;

/* In the order in which they are listed and loaded. Each kind has its own namespace. */
enum acl_kind { ACL_ROLE, ACL_USER, ACL_KIND_COUNT };

/* Server-wide context for applying rules. */
struct acl_rules {
    const struct acl_catalog *catalog;
    bool has_all_channels_by_default; /* acl-pubsub-default is allchannels */
    const struct acl_users *table;    /* has the roles that `role=` may name; NULL: there are none */
};

struct acl_password {
    char hex[SHA256_HEX_BYTES]; /* SHA-256 of the password */
};

struct acl_roles DYNARRAY(const struct acl_user *);

struct acl_user {
    uint32_t references; /* number of nodes of user tables that hold it; not atomic (acl_users.h) */
    uint32_t id;         /* starts at 1; preserved when the user is replaced by a modified copy */
    char *name;          /* NUL-terminated */
    size_t name_len;
    enum acl_kind kind;
    bool is_on;
    bool is_nopass;
    bool skips_sanitizing; /* stored and reported only: payloads are always validated */
    struct acl_password *passwords;
    size_t password_count;
    struct acl_selector *selectors; /* selectors[0] is the root selector */
    size_t selector_count;
    struct acl_roles roles; /* ordered by name; borrowed from the table that has the user, or is to get it */

    /* Computed by acl_user_seal. */
    bool is_unlimited; /* may run every command on every database, key and channel */
    char *rules;       /* as in ACL LIST, without the name; NUL-terminated */
    size_t rules_len;
};

/* Returns "role" or "user", the first word of a declaration in a file. */
const char *acl_kind_word(enum acl_kind kind);

/* Returns NULL if the name is valid, and otherwise the reason as a static string. A valid name can be saved in a file
 * and, if it is a role's, be listed after `role=`. */
const char *acl_name_check(enum acl_kind kind, struct bytes name);

/* Gives a new, disabled user, or a role, with no command or key permissions. Copies the name. */
struct acl_user *acl_user_new(enum acl_kind kind, struct bytes name, const struct acl_rules *rules);

/* Gives an unsealed copy with the same id, which borrows the same roles. */
struct acl_user *acl_user_copy(const struct acl_user *user);
void acl_user_free(struct acl_user *user);

/* Applies one rule to an unsealed user. On error the user is unchanged. */
enum acl_error acl_user_apply(struct acl_user *user, const struct acl_rules *rules,
                              struct bytes rule) ATTR_MUST_USE;

/* Applies `on nopass ~* &* +@all`, the initial rules of the default user. */
void acl_user_allow_all(struct acl_user *user, const struct acl_rules *rules);

/* Implements requirepass: replaces all passwords with this one, or sets nopass if it is empty. */
void acl_user_set_password(struct acl_user *user, struct bytes password);

/* Computes the derived fields. The user must not be modified afterwards. */
void acl_user_seal(struct acl_user *user);

/* True if this is one of the user's passwords. Hashes are compared in constant time. */
bool acl_user_has_password(const struct acl_user *user, struct bytes password);

/* True if the user is enabled and accepts this password. */
bool acl_user_authenticate(const struct acl_user *user, struct bytes password);

static inline struct bytes acl_user_name(const struct acl_user *user) {
    return bytes_of(user->name, user->name_len);
}

static inline struct bytes acl_user_rules(const struct acl_user *user) {
    return bytes_of(user->rules, user->rules_len);
}

/* Applies the rules in `args` in order. On the first error returns false and appends the reply of ACL SETUSER or ACL
 * SETROLE ("ERR ...") to `error_out`; earlier rules stay applied. */
bool acl_user_apply_args(struct acl_user *user, const struct acl_rules *rules, const struct bytes *args,
                         size_t arg_count, struct buf *error_out) ATTR_MUST_USE;
