/* acl_describe.h: formats users for ACL LIST and ACL GETUSER.
 *
 * Each function appends to `text`. Parsing the output as rules reproduces the same permissions. */
#pragma once

#include "core/acl/acl_user.h"

/* "-@all +@read -get": the rules as they were given, without those that a later one replaced */
void acl_describe_commands(const struct acl_selector *selector, struct buf *text);

/* "db=0,2"; "alldbs" for all databases; nothing for none */
void acl_describe_databases(const struct acl_selector *selector, struct buf *text);

/* "~a* %R~b*"; "~*" for all keys */
void acl_describe_keys(const struct acl_selector *selector, struct buf *text);

/* "&a* &b"; "&*" for all channels */
void acl_describe_channels(const struct acl_selector *selector, struct buf *text);

/* "on nopass sanitize-payload ~* &* +@all", without the name. */
void acl_describe_user(const struct acl_user *user, struct buf *text);
