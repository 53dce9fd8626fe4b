/* placement.c: matches keys against the patterns of key-placement-prefixes. There is no backtracking, so a pattern
 * costs at most one pass over the key.
 *
 * PLACEMENT_STRIPED spreads every range of slots evenly. But a cluster node with N shards that owns only every Nth slot
 * uses one shard.
 *
 * A prefix acts as a hash tag would. Adding a real tag would rename the keys, and need a change in every producer
 * and worker. All keys of one prefix share one core, and each key is matched whenever it is routed. RDB files and
 * replicas do not depend on the setting. */
#include "core/base/placement.h"

const char *placement_check_prefixes(const char *prefixes) {
    if (strlen(prefixes) > PLACEMENT_PREFIXES_BYTES_MAX)
        return "key-placement-prefixes is longer than 255 bytes: use * to cover several prefixes with one "
               "pattern";
    for (const char *at = prefixes; *at != '\0'; at++) {
        if (*at < ' ' || *at > '~')
            return "key-placement-prefixes may contain only printable ASCII characters";
        if (*at == '*' && (at[1] == '\0' || at[1] == ' ' || at[1] == '*'))
            return "key-placement-prefixes needs a delimiter after each *, as in bull:*:";
    }
    return NULL;
}

void placement_set_prefixes(struct placement *p, const char *prefixes) {
    must(placement_check_prefixes(prefixes) == NULL);
    if (p->shard_count > 1)
        memcpy(p->prefixes, prefixes, strlen(prefixes) + 1);
}

/* The length of the prefix of `key` that matches the pattern, or 0. */
static size_t match_prefix(struct bytes pattern, struct bytes key) {
    size_t len = 0;
    for (size_t i = 0; i < pattern.len; i++) {
        if (pattern.ptr[i] == '*') {
            while (len < key.len && key.ptr[len] != pattern.ptr[i + 1])
                len++;
        } else if (len < key.len && key.ptr[len] == pattern.ptr[i]) {
            len++;
        } else {
            return 0;
        }
    }
    return len;
}

struct bytes placement_find_prefix(const struct placement *p, struct bytes key) {
    for (const char *at = p->prefixes; *at != '\0';) {
        struct bytes pattern = bytes_of(at, strcspn(at, " "));
        size_t len = match_prefix(pattern, key);
        if (len != 0)
            return keyhash_has_tag(key) ? key : bytes_of(key.ptr, len);
        at += pattern.len + (at[pattern.len] == ' ');
    }
    return key;
}
