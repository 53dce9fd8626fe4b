/* acl_rule_iter.h: iterates over the ACL rules in an argument list, joining a selector that spans several arguments.
 *
 * For example, the arguments `(~a*`, `+get)` and `on` yield the rules `(~a* +get)` and `on`. */
#pragma once

#include "core/base/buf.h"

struct acl_rule_iter {
    const struct bytes *args;
    size_t count;
    size_t next;
    struct buf joined; /* storage for a joined selector */
};

/* Borrows `args`. */
void acl_rule_iter_init(struct acl_rule_iter *it, const struct bytes *args, size_t count);
void acl_rule_iter_deinit(struct acl_rule_iter *it);

/* Sets *rule_out to the next rule, valid until the next call. Returns false at the end. */
bool acl_rule_iter_next(struct acl_rule_iter *it, struct bytes *rule_out);

/* Returns the index of an argument whose opening parenthesis is never closed, or `count` if there is none. */
size_t acl_rule_find_unclosed(const struct bytes *args, size_t count);
