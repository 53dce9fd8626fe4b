/* acl_rule_iter.c: a selector runs from an argument that starts with `(` to the next one that ends with `)`. */
#include "core/acl/acl_rule_iter.h"

static bool is_closing(struct bytes word) {
    return word.len && word.ptr[word.len - 1] == ')';
}

static bool is_opening(struct bytes word) {
    return word.len && word.ptr[0] == '(' && !is_closing(word);
}

void acl_rule_iter_init(struct acl_rule_iter *it, const struct bytes *args, size_t count) {
    *it = (struct acl_rule_iter){.args = args, .count = count};
}

void acl_rule_iter_deinit(struct acl_rule_iter *it) {
    buf_deinit(&it->joined);
}

bool acl_rule_iter_next(struct acl_rule_iter *it, struct bytes *rule_out) {
    if (it->next == it->count)
        return false;
    *rule_out = it->args[it->next++];
    if (!is_opening(*rule_out))
        return true;
    it->joined.len = 0;
    buf_put_bytes(&it->joined, *rule_out);
    while (it->next < it->count) {
        struct bytes word = it->args[it->next++];
        buf_put_char(&it->joined, ' ');
        buf_put_bytes(&it->joined, word);
        if (is_closing(word))
            break;
    }
    *rule_out = buf_bytes(&it->joined);
    return true;
}

size_t acl_rule_find_unclosed(const struct bytes *args, size_t count) {
    size_t open = count;
    for (size_t i = 0; i < count; i++) {
        if (open == count && is_opening(args[i]))
            open = i;
        else if (open < count && is_closing(args[i]))
            open = count;
    }
    return open;
}
