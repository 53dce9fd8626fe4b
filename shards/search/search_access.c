/* search_access.c: copies of ACL users for a query.
 *
 * Only key patterns travel between nodes, and no password. They are usually the same on all nodes, and one copy is then
 * enough. */
#include "shards/search/search_access.h"

#include "core/search/schema/search_args.h"
#include "shards/runtime/server.h"

/* Names the user of a query from an internal connection, to which no ACL applies. No real name has a space. */
#define NO_USER BYTES_LIT("internal connection")

struct acl_version search_access_version(const struct shard *shard, const struct request *request,
                                         const struct search_inquiry *inquiry) {
    if (inquiry == NULL)
        return acl_enforce_version(shard, request);
    const struct acl_user *user = acl_users_find(shard->host.users, inquiry->user);
    struct request as_user = {.user = user != NULL ? user->id : 0};
    return user != NULL ? acl_enforce_version(shard, &as_user) : (struct acl_version){0};
}

/* Adds a user that may read what the origin's patterns allow. */
static bool add_origin_user(struct search_access *access, const struct shard *shard, struct bytes patterns,
                            struct buf *why) {
    struct acl_rules rules = {.catalog = &shard->server->acl->catalog};
    struct acl_user *user = access->users[access->user_count++] = acl_user_new(BYTES_LIT("origin"), &rules);
    struct pack_reader reader = {.rest = patterns};
    struct buf rule = {0};
    BUF_PUT_LIT(&rule, "+@all");
    while (pack_require(&reader, acl_user_apply(user, &rules, buf_bytes(&rule)) == ACL_ERROR_NONE) &&
           reader.rest.len != 0) {
        rule.len = 0;
        BUF_PUT_LIT(&rule, "%R~");
        buf_put_bytes(&rule, pack_take_text(&reader));
    }
    buf_deinit(&rule);
    return !reader.has_failed || search_fail(why, "NOPERM Another node has sent invalid key patterns");
}

static bool check_asked_user(struct search_access *access, struct shard *shard, const struct request *request,
                             const struct search_inquiry *inquiry, struct buf *why) {
    const struct acl_user *user = acl_users_find(shard->host.users, inquiry->user);
    if (user == NULL || !user->is_on)
        return search_fail(
            why, "NOPERM User %.*s is missing or off on another node; a query needs it on every primary",
            SEARCH_SHOWN(inquiry->user));
    struct request as_user = {.user = user->id, .to = request->to};
    struct acl_request command = {ACL_CONTEXT_TOPLEVEL, request->command, request->argc, request->argv,
                                  request->db};
    if (!acl_enforce_check_nested(shard, &as_user, &command, why))
        return false;
    struct buf own = {0};
    acl_list_readable(user, &access->call, &own);
    bool is_same = bytes_equal(buf_bytes(&own), inquiry->patterns);
    buf_deinit(&own);
    return is_same || add_origin_user(access, shard, inquiry->patterns, why);
}

bool search_access_init(struct search_access *access, struct shard *shard, const struct request *request,
                        const struct search_inquiry *inquiry, struct buf *why) {
    access->version = search_access_version(shard, request, inquiry);
    access->call = (struct acl_call){request->command, request->argc, request->argv, request->db,
                                     shard->engine.db_count};
    if (inquiry != NULL && !bytes_equal(inquiry->user, NO_USER) &&
        !check_asked_user(access, shard, request, inquiry, why))
        return false;
    if (access->version.id == 0)
        return true;
    const struct acl_user *user = acl_users_find_id(shard->host.users, access->version.id);
    if (user == NULL)
        buf_put_bytes(why, reply_err_text(REPLY_ERR_NOAUTH));
    else if (!acl_may_read_all(user, &access->call))
        access->users[access->user_count++] = acl_user_copy(user);
    return user != NULL;
}

void search_access_deinit(struct search_access *access) {
    while (access->user_count != 0)
        acl_user_free(access->users[--access->user_count]);
}

/* A user that has been deleted meanwhile gets no patterns. Its query fails before the reply. */
void search_access_describe(const struct search_access *access, const struct shard *shard, struct buf *name,
                            struct buf *patterns) {
    if (access->version.id == 0) {
        buf_put_bytes(name, NO_USER);
        return;
    }
    const struct acl_user *user = acl_users_find_id(shard->host.users, access->version.id);
    if (user == NULL)
        return;
    buf_put_bytes(name, acl_user_name(user));
    acl_list_readable(access->user_count != 0 ? access->users[0] : user, &access->call, patterns);
}

bool search_access_allows_key(const struct search_access *access, struct bytes key) {
    for (unsigned i = 0; i < access->user_count; i++)
        if (!acl_may_read(access->users[i], &access->call, key))
            return false;
    return true;
}

bool search_access_allows_prefix(const struct search_access *access, struct bytes prefix) {
    for (unsigned i = 0; i < access->user_count; i++)
        if (!acl_may_use_prefix(access->users[i], &access->call, prefix, false))
            return false;
    return true;
}
