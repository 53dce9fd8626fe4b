/* acl_describe.h: formats users in the canonical form of ACL LIST and ACL GETUSER.
 *
 * Each function appends to `text`. Parsing the output as rules reproduces the same permissions. */
#pragma once

#include "core/acl/acl_user.h"

/* "-@all +@read -get" */
void acl_describe_commands(const struct acl_selector *selector, const struct acl_catalog *catalog,
                           struct buf *text);

/* "~a* %R~b*"; "~*" for all keys */
void acl_describe_keys(const struct acl_selector *selector, struct buf *text);

/* "&a* &b"; "&*" for all channels */
void acl_describe_channels(const struct acl_selector *selector, struct buf *text);

/* "on nopass ~* &* +@all", without the name. */
void acl_describe_user(const struct acl_user *user, const struct acl_catalog *catalog, struct buf *text);
