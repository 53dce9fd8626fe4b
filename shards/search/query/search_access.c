/* search_access.c: the key patterns of a query.
 *
 * Only key patterns travel between nodes, and no password. They are usually the same on all nodes, and one copy is then
 * enough.
 *
 * While a user is changed node by node, another node may deny a key that the initiator allows, which gives NOPERM. For
 * a label query, that error reveals that a denied series matches the filter. */
#include "shards/search/query/search_access.h"

#include "core/ds/glob.h"
#include "core/search/schema/search_args.h"
#include "shards/runtime/server.h"

/* Names the user of a query from an internal connection, to which no ACL applies. No real name has a space. */
#define NO_USER BYTES_LIT("internal connection")

struct acl_version search_access_version(const struct shard *shard, const struct request *request,
                                         const struct search_subquery *subquery) {
    if (subquery == NULL)
        return acl_enforce_version(shard, request);
    const struct acl_user *user = acl_users_find(shard->host.users, subquery->user);
    struct request as_user = {.user = user != NULL ? user->id : 0};
    return user != NULL ? acl_enforce_version(shard, &as_user) : (struct acl_version){0};
}

/* Sets one of the two lists of `access`. Returns false if the list is malformed. */
static bool add_patterns(struct search_access *access, struct bytes list, struct bytes *list_out) {
    *list_out = (struct bytes){0};
    struct pack_reader reader = {.rest = list};
    if (bytes_equal(pack_take_text(&(struct pack_reader){.rest = list}), BYTES_LIT("*")))
        return true;
    *list_out = list.len != 0 ? list : BYTES_LIT("");
    for (; reader.rest.len != 0; access->pattern_count++)
        (void)pack_take_text(&reader);
    return !reader.has_failed;
}

static bool check_asked_user(struct shard *shard, const struct request *request,
                             const struct search_subquery *subquery, struct buf *why) {
    const struct acl_user *user = acl_users_find(shard->host.users, subquery->user);
    if (user == NULL || !user->is_on)
        return search_fail(
            why, "NOPERM User %.*s is missing or off on another node; a query needs it on every primary",
            SEARCH_SHOWN(subquery->user));
    struct request as_user = {.user = user->id, .to = request->to};
    struct acl_request command = {ACL_CONTEXT_TOPLEVEL, request->command, request->argc, request->argv,
                                  request->db};
    return acl_enforce_check_nested(shard, &as_user, &command, why);
}

bool search_access_init(struct search_access *access, struct shard *shard, const struct request *request,
                        const struct search_subquery *subquery, struct buf *why) {
    access->version = search_access_version(shard, request, subquery);
    if (subquery != NULL && !bytes_equal(subquery->user, NO_USER) &&
        !check_asked_user(shard, request, subquery, why))
        return false;
    if (access->version.id == 0)
        return true;
    const struct acl_user *user = acl_users_find_id(shard->host.users, access->version.id);
    if (user == NULL) {
        buf_put_bytes(why, reply_err_text(REPLY_ERR_NOAUTH));
        return false;
    }
    struct acl_call call = {request->command, request->argc, request->argv, request->db,
                            shard->engine.db_count};
    acl_list_readable(user, &call, &access->own);
    struct bytes own = buf_bytes(&access->own), wanted = subquery != NULL ? subquery->patterns : own;
    if (!bytes_equal(own, wanted))
        must(add_patterns(access, own, &access->permitted));
    return add_patterns(access, wanted, &access->wanted) ||
           search_fail(why, "NOPERM Another node has sent invalid key patterns");
}

void search_access_deinit(struct search_access *access) {
    buf_deinit(&access->own);
    *access = (struct search_access){.version = access->version};
}

/* A user that has been deleted meanwhile gets no name. Its query fails before the reply. */
void search_access_put_user(const struct search_access *access, const struct shard *shard, struct buf *name) {
    if (access->version.id == 0) {
        buf_put_bytes(name, NO_USER);
        return;
    }
    const struct acl_user *user = acl_users_find_id(shard->host.users, access->version.id);
    if (user != NULL)
        buf_put_bytes(name, acl_user_name(user));
}

/* True if the list allows all keys, or has a pattern that passes the test. */
static bool is_in_list(struct bytes list, bool (*test)(struct bytes pattern, struct bytes text),
                       struct bytes text) {
    bool is_allowed = list.ptr == NULL;
    for (struct pack_reader reader = {.rest = list}; reader.rest.len != 0 && !is_allowed;)
        is_allowed = test(pack_take_text(&reader), text);
    return is_allowed;
}

static bool matches_key(struct bytes pattern, struct bytes key) {
    return glob_match(pattern, key, GLOB_CASE);
}

bool search_access_wants_key(const struct search_access *access, struct bytes key) {
    return is_in_list(access->wanted, matches_key, key);
}

bool search_access_permits_key(const struct search_access *access, struct bytes key) {
    return is_in_list(access->permitted, matches_key, key);
}

bool search_access_allows_prefix(const struct search_access *access, struct bytes prefix) {
    return is_in_list(access->wanted, acl_pattern_covers_prefix, prefix) &&
           is_in_list(access->permitted, acl_pattern_covers_prefix, prefix);
}
