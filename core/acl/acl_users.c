/* acl_users.c: keeps four persistent search trees: the users by name, the users by ID, the roles by name, and the
 * memberships. A membership is the pair of a role's ID and a user's ID, so the members of a role are neighbours.
 *
 * Every change of a user makes a new table while the shards still read the old one. So that this does not cost time in
 * proportion to the users, tables share their nodes: a change copies only the nodes on its path from the root.
 *
 *     before:    b          after c has changed:    b'
 *               / \                                / \
 *              a   c                              a   c'       both tables point to the same a
 *
 * The trees are treaps: each node has a pseudo-random priority, which keeps the expected depth logarithmic.
 *
 *   I1  node->references counts the tables and nodes that point to it. Only a node with one reference, reached through
 *       such nodes, is changed in place.
 *   I2  No node has a higher priority than its parent.
 *   I3  A table that has a user also has the very versions of the roles that the user points to, and a membership for
 *       each. A permission check therefore looks up no role, and a user needs no reference to its roles. */
#include "core/acl/acl_users.h"

#include "core/base/mem.h"

struct acl_users_node {
    struct acl_users_node *children[2]; /* the subtrees of the smaller and of the greater users */
    struct acl_user *user;              /* NULL in a membership */
    uint64_t id;                        /* the ID of the user, role or membership */
    uint32_t references;
};

/* What a search looks for: an ID, or a name if the ID is 0. */
struct probe {
    uint64_t id;
    struct bytes name;
};

static const struct bytes default_name = {"default", 7};

/* ---- searching ---- */

static int compare(struct probe probe, const struct acl_users_node *node) {
    return probe.id != 0 ? (probe.id > node->id) - (probe.id < node->id)
                         : bytes_compare(probe.name, acl_user_name(node->user));
}

static const struct acl_users_node *find(const struct acl_users_node *node, struct probe probe) {
    for (int order; node != NULL && (order = compare(probe, node)) != 0;)
        node = node->children[order > 0];
    return node;
}

const struct acl_user *acl_users_find_kind(const struct acl_users *users, enum acl_kind kind,
                                           struct bytes name) {
    const struct acl_users_node *node = find(users->by_name[kind], (struct probe){.name = name});
    return node != NULL ? node->user : NULL;
}

const struct acl_user *acl_users_find(const struct acl_users *users, struct bytes name) {
    return acl_users_find_kind(users, ACL_USER, name);
}

const struct acl_user *acl_users_find_id(const struct acl_users *users, uint32_t id) {
    const struct acl_users_node *node = id != 0 ? find(users->by_id, (struct probe){.id = id}) : NULL;
    return node != NULL ? node->user : NULL;
}

const struct acl_user *acl_users_default(const struct acl_users *users) {
    const struct acl_user *user = acl_users_find(users, default_name);
    must(user != NULL);
    return user;
}

/* Returns the first node after `probe`, or the first of all if `probe` is NULL. */
static const struct acl_users_node *find_after(const struct acl_users_node *node, const struct probe *probe) {
    const struct acl_users_node *next = NULL;
    while (node != NULL) {
        bool is_later = probe == NULL || compare(*probe, node) < 0;
        next = is_later ? node : next;
        node = node->children[!is_later];
    }
    return next;
}

const struct acl_user *acl_users_next(const struct acl_users *users, enum acl_kind kind,
                                      const struct acl_user *previous) {
    const struct acl_users_node *next = find_after(
        users->by_name[kind], previous != NULL ? &(struct probe){.name = acl_user_name(previous)} : NULL);
    return next != NULL ? next->user : NULL;
}

static struct probe membership_of(const struct acl_user *role, uint32_t user_id) {
    return (struct probe){.id = (uint64_t)role->id << 32 | user_id};
}

const struct acl_user *acl_users_next_member(const struct acl_users *users, const struct acl_user *role,
                                             const struct acl_user *previous) {
    struct probe after = membership_of(role, previous != NULL ? previous->id : 0);
    const struct acl_users_node *next = find_after(users->memberships, &after);
    return next != NULL && next->id >> 32 == role->id ? acl_users_find_id(users, (uint32_t)next->id) : NULL;
}

/* Appends the IDs of the changed users in a subtree of the old table. If the new table shares a node, nothing below
 * that node has changed. */
static void list_changed(const struct acl_users_node *node, const struct acl_users *after,
                         struct acl_user_ids *ids) {
    const struct acl_users_node *now =
        node != NULL ? find(after->by_id, (struct probe){.id = node->id}) : NULL;
    if (now == node)
        return;
    if (now == NULL || now->user != node->user)
        DYNARRAY_PUSH(ids, node->user->id);
    list_changed(node->children[0], after, ids);
    list_changed(node->children[1], after, ids);
}

void acl_users_list_changed(const struct acl_users *before, const struct acl_users *after,
                            struct acl_user_ids *ids) {
    list_changed(before->by_id, after, ids);
}

/* ---- lifecycle ---- */

static struct acl_users_node *retain(struct acl_users_node *node) {
    if (node != NULL)
        node->references++;
    return node;
}

static void release_user(struct acl_user *user) {
    if (user != NULL && --user->references == 0)
        acl_user_free(user);
}

static void release(struct acl_users_node *node) {
    if (node == NULL || --node->references != 0)
        return;
    release(node->children[0]);
    release(node->children[1]);
    release_user(node->user);
    mem_free(node);
}

struct acl_users *acl_users_new(const struct acl_users *before) {
    struct acl_users *users = mem_zalloc(sizeof *users);
    users->last_id = before ? before->last_id : 0;
    users->version = before ? before->version + 1 : 0;
    return users;
}

struct acl_users *acl_users_copy(const struct acl_users *users) {
    struct acl_users *copy = acl_users_new(users);
    for (enum acl_kind kind = 0; kind < ACL_KIND_COUNT; kind++) {
        copy->counts[kind] = users->counts[kind];
        copy->by_name[kind] = retain(users->by_name[kind]);
    }
    copy->memberships = retain(users->memberships);
    copy->by_id = retain(users->by_id);
    return copy;
}

void acl_users_free(struct acl_users *users) {
    for (enum acl_kind kind = 0; kind < ACL_KIND_COUNT; kind++)
        release(users->by_name[kind]);
    release(users->memberships);
    release(users->by_id);
    mem_free(users);
}

/* ---- modification; each function takes a reference to a tree, and gives one to the changed tree ---- */

/* Consecutive IDs get unrelated priorities. */
static uint64_t priority(const struct acl_users_node *node) {
    uint64_t mixed = node->id * UINT64_C(0x9e3779b97f4a7c15);
    return (mixed ^ mixed >> 32) * UINT64_C(0x9e3779b97f4a7c15);
}

static struct acl_users_node *new_node(uint64_t id, struct acl_user *user, struct acl_users_node *before,
                                       struct acl_users_node *after) {
    struct acl_users_node *node = mem_alloc(sizeof *node);
    *node = (struct acl_users_node){.children = {before, after}, .user = user, .id = id, .references = 1};
    if (user != NULL)
        user->references++;
    return node;
}

/* Takes a reference to `node`, and gives a node that may be changed: `node` itself if that was its only reference, and
 * otherwise a copy (I1). */
static struct acl_users_node *unshare(struct acl_users_node *node) {
    dcheck(node != NULL);
    if (node->references == 1)
        return node;
    node->references--;
    return new_node(node->id, node->user, retain(node->children[0]), retain(node->children[1]));
}

/* Adds the user, or replaces the one that `probe` finds, which has the same ID. If `user` is NULL, adds the membership
 * probe.id, which must be new. */
static struct acl_users_node *put(struct acl_users_node *node, struct probe probe, struct acl_user *user) {
    if (node == NULL)
        return new_node(user != NULL ? user->id : probe.id, user, NULL, NULL);
    node = unshare(node);
    int order = compare(probe, node);
    if (order == 0) {
        must(user != NULL);
        user->references++;
        release_user(node->user);
        node->user = user;
        return node;
    }
    bool side = order > 0;
    struct acl_users_node *child = node->children[side] = put(node->children[side], probe, user);
    if (priority(child) <= priority(node))
        return node;
    dcheck(child->references == 1);                /* I1 */
    node->children[side] = child->children[!side]; /* I2: a rotation */
    child->children[!side] = node;
    return child;
}

/* Joins two trees into one. All users of `before` must precede those of `after`. */
static struct acl_users_node *join(struct acl_users_node *before, struct acl_users_node *after) {
    if (before == NULL || after == NULL)
        return before != NULL ? before : after;
    if (priority(before) > priority(after)) { /* I2 */
        before = unshare(before);
        before->children[1] = join(before->children[1], after);
        return before;
    }
    after = unshare(after);
    after->children[0] = join(before, after->children[0]);
    return after;
}

/* Removes the node that `probe` finds, which must be in the tree. */
static struct acl_users_node *erase(struct acl_users_node *node, struct probe probe) {
    node = unshare(node);
    int order = compare(probe, node);
    if (order != 0) {
        node->children[order > 0] = erase(node->children[order > 0], probe);
        return node;
    }
    struct acl_users_node *rest = join(node->children[0], node->children[1]);
    release_user(node->user);
    mem_free(node);
    return rest;
}

/* ---- changing a table ---- */

static void erase_memberships(struct acl_users *users, const struct acl_user *user) {
    for (size_t i = 0; i < user->roles.count; i++)
        users->memberships = erase(users->memberships, membership_of(user->roles.items[i], user->id));
}

static void put_memberships(struct acl_users *users, const struct acl_user *user) {
    for (size_t i = 0; i < user->roles.count; i++) {
        const struct acl_user *role = user->roles.items[i];
        dcheck(role == acl_users_find_kind(users, ACL_ROLE, acl_user_name(role))); /* I3 */
        users->memberships = put(users->memberships, membership_of(role, user->id), NULL);
    }
}

/* Takes a sealed user or role that has its ID. This may free its previous version. */
static void put_sealed(struct acl_users *users, struct acl_user *user) {
    struct acl_users_node **by_name = &users->by_name[user->kind];
    *by_name = put(*by_name, (struct probe){.name = acl_user_name(user)}, user);
    if (user->kind == ACL_USER)
        users->by_id = put(users->by_id, (struct probe){.id = user->id}, user);
}

/* Replaces each member of the role with a copy that points to this version of the role (I3). */
static void replace_members(struct acl_users *users, const struct acl_user *role) {
    for (const struct acl_user *member = NULL;
         (member = acl_users_next_member(users, role, member)) != NULL;) {
        struct acl_user *copy = acl_user_copy(member);
        for (size_t i = 0; i < copy->roles.count; i++)
            if (copy->roles.items[i]->id == role->id)
                copy->roles.items[i] = role;
        acl_user_seal(copy);
        put_sealed(users, copy);
        member = copy;
    }
}

void acl_users_put(struct acl_users *users, struct acl_user *user) {
    const struct acl_user *old = acl_users_find_kind(users, user->kind, acl_user_name(user));
    acl_user_seal(user);
    if (old != NULL) {
        user->id = old->id;
        erase_memberships(users, old);
    } else if (user->id == 0) {
        user->id = ++users->last_id;
    }
    users->counts[user->kind] += old == NULL;
    if (user->kind == ACL_ROLE)
        replace_members(users, user);
    put_memberships(users, user);
    put_sealed(users, user);
}

void acl_users_put_default(struct acl_users *users, const struct acl_rules *rules, uint32_t id) {
    if (acl_users_find(users, default_name))
        return;
    struct acl_user *user = acl_user_new(ACL_USER, default_name, rules);
    user->id = id;
    acl_user_allow_all(user, rules);
    acl_users_put(users, user);
}

bool acl_users_remove(struct acl_users *users, enum acl_kind kind, struct bytes name) {
    const struct acl_user *found = acl_users_find_kind(users, kind, name);
    if (!found)
        return false;
    if (kind == ACL_USER)
        users->by_id = erase(users->by_id, (struct probe){.id = found->id});
    else
        must(acl_users_next_member(users, found, NULL) == NULL); /* I3 */
    erase_memberships(users, found);
    users->by_name[kind] = erase(users->by_name[kind], (struct probe){.name = name});
    users->counts[kind]--;
    return true;
}

void acl_users_print_one(const struct acl_user *user, struct buf *text) {
    buf_printf(text, "%s ", acl_kind_word(user->kind));
    buf_put_bytes(text, acl_user_name(user));
    buf_put_char(text, ' ');
    buf_put_bytes(text, acl_user_rules(user));
}

void acl_users_print(const struct acl_users *users, struct buf *text) {
    for (enum acl_kind kind = 0; kind < ACL_KIND_COUNT; kind++) {
        for (const struct acl_user *user = NULL; (user = acl_users_next(users, kind, user)) != NULL;) {
            acl_users_print_one(user, text);
            buf_put_char(text, '\n');
        }
    }
}
