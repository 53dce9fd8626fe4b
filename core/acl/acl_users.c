/* acl_users.c: keeps the users in two arrays, sorted by name and by id, for binary search. Each change copies both,
 * which takes a few microseconds for a thousand users. */
#include "core/acl/acl_users.h"

#include "core/base/mem.h"

static const struct bytes default_name = {"default", 7};

/* ---- searching ---- */

/* Returns the index of the first user whose name is >= `name`. */
static size_t lower_bound(const struct acl_users *users, struct bytes name) {
    size_t from = 0;
    size_t to = users->count;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (bytes_compare(acl_user_name(users->by_name[middle]), name) < 0)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

static size_t lower_bound_id(const struct acl_users *users, uint32_t id) {
    size_t from = 0;
    size_t to = users->count;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (users->by_id[middle]->id < id)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

const struct acl_user *acl_users_find(const struct acl_users *users, struct bytes name) {
    size_t at = lower_bound(users, name);
    return at < users->count && bytes_equal(acl_user_name(users->by_name[at]), name) ? users->by_name[at]
                                                                                     : NULL;
}

const struct acl_user *acl_users_find_id(const struct acl_users *users, uint32_t id) {
    size_t at = lower_bound_id(users, id);
    return at < users->count && users->by_id[at]->id == id ? users->by_id[at] : NULL;
}

const struct acl_user *acl_users_default(const struct acl_users *users) {
    const struct acl_user *user = acl_users_find(users, default_name);
    must(user != NULL);
    return user;
}

/* ---- lifecycle ---- */

static void release(struct acl_user *user) {
    if (--user->references == 0)
        acl_user_free(user);
}

struct acl_users *acl_users_new(const struct acl_users *before) {
    struct acl_users *users = mem_zalloc(sizeof *users);
    users->last_id = before ? before->last_id : 0;
    return users;
}

struct acl_users *acl_users_copy(const struct acl_users *users) {
    struct acl_users *copy = acl_users_new(users);
    size_t bytes = users->count * sizeof *users->by_name;
    copy->count = users->count;
    copy->by_name = mem_alloc(bytes);
    copy->by_id = mem_alloc(bytes);
    memcpy(copy->by_name, users->by_name, bytes);
    memcpy(copy->by_id, users->by_id, bytes);
    for (size_t i = 0; i < copy->count; i++)
        copy->by_name[i]->references++;
    return copy;
}

void acl_users_free(struct acl_users *users) {
    for (size_t i = 0; i < users->count; i++)
        release(users->by_name[i]);
    mem_free(users->by_name);
    mem_free(users->by_id);
    mem_free(users);
}

/* ---- modification ---- */

static void insert(struct acl_user **items, size_t count, size_t at, struct acl_user *user) {
    memmove(&items[at + 1], &items[at], (count - at) * sizeof *items);
    items[at] = user;
}

static void erase(struct acl_user **items, size_t count, size_t at) {
    memmove(&items[at], &items[at + 1], (count - at - 1) * sizeof *items);
}

void acl_users_put(struct acl_users *users, struct acl_user *user) {
    size_t at = lower_bound(users, acl_user_name(user));
    struct acl_user *old = at < users->count ? users->by_name[at] : NULL;
    acl_user_seal(user);
    user->references = 1;
    if (old && bytes_equal(acl_user_name(old), acl_user_name(user))) {
        user->id = old->id;
        users->by_name[at] = user;
        users->by_id[lower_bound_id(users, user->id)] = user;
        release(old);
        return;
    }
    if (user->id == 0)
        user->id = ++users->last_id;
    size_t bytes = (users->count + 1) * sizeof *users->by_name;
    users->by_name = mem_realloc(users->by_name, bytes);
    users->by_id = mem_realloc(users->by_id, bytes);
    insert(users->by_name, users->count, at, user);
    insert(users->by_id, users->count, lower_bound_id(users, user->id), user);
    users->count++;
}

void acl_users_put_default(struct acl_users *users, const struct acl_rules *rules, uint32_t id) {
    if (acl_users_find(users, default_name))
        return;
    struct acl_user *user = acl_user_new(default_name, rules);
    user->id = id;
    acl_user_allow_all(user, rules);
    acl_users_put(users, user);
}

bool acl_users_remove(struct acl_users *users, struct bytes name) {
    const struct acl_user *found = acl_users_find(users, name);
    if (!found)
        return false;
    size_t at = lower_bound(users, name);
    struct acl_user *user = users->by_name[at];
    erase(users->by_id, users->count, lower_bound_id(users, user->id));
    erase(users->by_name, users->count, at);
    users->count--;
    release(user);
    return true;
}

void acl_users_print_one(const struct acl_user *user, struct buf *text) {
    BUF_PUT_LIT(text, "user ");
    buf_put_bytes(text, acl_user_name(user));
    buf_put_char(text, ' ');
    buf_put_bytes(text, acl_user_rules(user));
}
