/* acl_rule_iter.h: rules as they are written: words, where a selector in parentheses may be several.
 *
 *     (~a* +get) on     gives the rules `(~a* +get)` and `on` */
#pragma once

#include "core/base/buf.h"

struct acl_rule_iter {
    const struct bytes *words;
    size_t count;
    size_t next;
    struct buf joined; /* a selector of several words */
};

/* Borrows the words. */
void acl_rule_iter_init(struct acl_rule_iter *it, const struct bytes *words, size_t count);
void acl_rule_iter_deinit(struct acl_rule_iter *it);

/* Gives the next rule, valid until the next call; false at the end. */
bool acl_rule_iter_next(struct acl_rule_iter *it, struct bytes *rule_out);

/* The position of the word whose parenthesis is never closed; `count` if there is none. */
size_t acl_rule_find_unclosed(const struct bytes *words, size_t count);
