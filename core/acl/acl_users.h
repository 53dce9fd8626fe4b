/* acl_users.h: the immutable, copy-on-write table of all ACL users and roles.
 *
 * Each shard reads the last table it received. To change users, shard 0 builds a new table that shares the unchanged
 * users with the old one, and frees the old one once no shard uses it. Only shard 0 creates and frees tables, so
 * reference counts need no atomics. A copy takes constant time, and a lookup or a change O(log n) for n users. */
#pragma once

#include "core/acl/acl_user.h"
#include "core/base/dynarray.h"

struct acl_users_node;

struct acl_users {
    struct acl_users_node *by_name[ACL_KIND_COUNT], *by_id, *memberships; /* private */
    size_t counts[ACL_KIND_COUNT];
    uint32_t last_id; /* highest id ever assigned */
    uint64_t version; /* one more than that of the table from which it was made */
};

/* Gives an empty table that will not reuse any id assigned by `before` (may be NULL). */
struct acl_users *acl_users_new(const struct acl_users *before);

/* Gives a shallow copy that shares the users. */
struct acl_users *acl_users_copy(const struct acl_users *users);
void acl_users_free(struct acl_users *users);

/* Return a user, valid as long as the table, or NULL if there is no match. */
const struct acl_user *acl_users_find(const struct acl_users *users, struct bytes name);
const struct acl_user *acl_users_find_id(const struct acl_users *users, uint32_t id);

/* Like acl_users_find, for a user or a role. */
const struct acl_user *acl_users_find_kind(const struct acl_users *users, enum acl_kind kind,
                                           struct bytes name);

/* Returns the `default` user, which always exists. */
const struct acl_user *acl_users_default(const struct acl_users *users);

/* Iterates in the bytewise order of the names. Pass NULL to start; returns NULL at the end. */
const struct acl_user *acl_users_next(const struct acl_users *users, enum acl_kind kind,
                                      const struct acl_user *previous);

/* Iterates over the users that have a role of this table, in the order of their IDs. Pass NULL to start; returns NULL
 * at the end. Each step takes O(log n). */
const struct acl_user *acl_users_next_member(const struct acl_users *users, const struct acl_user *role,
                                             const struct acl_user *previous);

/* The IDs of some users. */
struct acl_user_ids DYNARRAY(uint32_t);

/* Appends the ID of each user of `before` that `after` has replaced or removed. If `after` is a changed
 * copy of `before`, this takes O(log^2 n) for each change. */
void acl_users_list_changed(const struct acl_users *before, const struct acl_users *after,
                            struct acl_user_ids *ids);

/* ---- building a table, before it is shared ---- */

/* Seals and takes `user`. It replaces any user of the same name and inherits that user's id. Otherwise it gets a new
 * id if its id is 0. Its roles must be those of this table.
 *
 * If `user` is a role, each user that has it is replaced too, by a copy with the new version of the role. */
void acl_users_put(struct acl_users *users, struct acl_user *user);

/* Adds a `default` user with all permissions and no password, unless one exists. Every table needs a default user
 * before it is used. */
void acl_users_put_default(struct acl_users *users, const struct acl_rules *rules, uint32_t id);

/* Returns false if there is no such user or role. A role must have no members. */
bool acl_users_remove(struct acl_users *users, enum acl_kind kind, struct bytes name);

/* ---- ACL file format ---- */

/* Appends "user NAME RULES" or "role NAME RULES", without a newline. */
void acl_users_print_one(const struct acl_user *user, struct buf *text);

/* Appends the contents of an ACL file: a line for each role, and then for each user. */
void acl_users_print(const struct acl_users *users, struct buf *text);

/* Parses the contents of an ACL file and gives a new table, adding `default` if it is missing. Users keep the ids
 * they have in `before` (may be NULL). On failure returns NULL and appends all errors to `errors_out` as one line.
 * `path` is used only in messages, and rules->table is not used. */
struct acl_users *acl_users_read(struct bytes text, const char *path, const struct acl_rules *rules,
                                 const struct acl_users *before, struct buf *errors_out);

/* For a text that acl_users_read accepts: appends a line for each line of the text that looks mistyped. */
void acl_users_put_doubts(struct bytes text, const char *path, struct buf *warnings_out);

/* Returns the number of the line that declares a user, or 0 if there is none. */
unsigned acl_users_find_line(struct bytes text, struct bytes name);
