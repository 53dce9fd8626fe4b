/* link.c: a minimal RESP2 client for sentinel links. Replies arrive in command order, so a queue of handlers matches
 * them to their commands. */
#include "cluster/sentinel/link.h"

#include "core/base/mem.h"
#include "core/resp/resp_auth.h"
#include "core/resp/resp_read.h"

#include <stdio.h>

enum { PENDING_PER_NODE_MAX = 100, REPLY_BYTES_MAX = 1 << 20 };

struct sentinel_link *sentinel_link_new(struct sentinel *s) {
    struct sentinel_link *link = mem_alloc(sizeof *link);
    *link =
        (struct sentinel_link){.sentinel = s, .refcount = 1, .ping_reply_at = s->now, .ping_ok_at = s->now};
    return link;
}

void sentinel_link_close(struct sentinel_link *link) {
    const struct sentinel *s = link->sentinel;
    if (!link->socket)
        return;
    s->env->close(s->ctx, link->socket);
    link->socket = NULL;
    link->is_established = false;
    buf_deinit(&link->input);
    DYNARRAY_DEINIT(&link->pending);
    if (!link->unanswered_at)
        link->unanswered_at = s->now;
}

void sentinel_link_reopen(struct sentinel_link *link) {
    sentinel_link_close(link);
    link->opened_at = 0;
}

void *sentinel_link_ctx(const struct sentinel_link *link) {
    return link->sentinel->ctx;
}

void sentinel_link_release(struct sentinel_link *link, const struct sentinel_node *node) {
    for (size_t i = 0; i < link->pending.count; i++)
        if (link->pending.items[i].node == node)
            link->pending.items[i] = (struct sentinel_pending){0};
    if (--link->refcount > 0)
        return;
    sentinel_link_close(link);
    mem_free(link);
}

bool sentinel_link_can_send(const struct sentinel_link *link) {
    return link->socket && link->pending.count < (size_t)PENDING_PER_NODE_MAX * link->refcount;
}

static const char *command_name(const struct sentinel_node *node, const char *name) {
    const struct sentinel_group *group = node->group;
    for (size_t i = 0; node->role != SENTINEL_PEER && i < group->rename_count; i++)
        if (bytes_is_word(bytes_cstr(name), group->renames[i].from))
            return group->renames[i].to;
    return name;
}

/* Takes `text`, which is one command. */
static void send_encoded(struct sentinel_link *link, struct sentinel_pending pending, struct buf *text) {
    must(link->socket);
    DYNARRAY_PUSH(&link->pending, pending);
    link->sentinel->env->send(link->sentinel->ctx, link->socket, buf_bytes(text));
    buf_deinit(text);
}

void sentinel_link_send(struct sentinel_link *link, struct sentinel_node *node, sentinel_reply_fn *on_reply,
                        const char *const *args) {
    struct buf text = {0};
    struct resp_out out = {.buf = &text, .proto = 2};
    size_t count = 1;
    resp_bulk_cstr(&out, command_name(node, args[0]));
    for (; args[count]; count++)
        resp_bulk_cstr(&out, args[count]);
    resp_defer_array(&out, 0, count);
    send_encoded(link, (struct sentinel_pending){node, on_reply}, &text);
}

static void authenticate(struct sentinel_link *link, struct sentinel_node *node) {
    const struct sentinel *s = link->sentinel;
    const char *user = node->group->auth_user;
    const char *password = node->group->auth_pass;
    if (node->role == SENTINEL_PEER) {
        user = s->peer_pass ? s->peer_user : NULL;
        password = s->peer_pass ? s->peer_pass : s->requirepass;
    }
    if (!password)
        return;
    struct buf text = {0};
    resp_auth_put(&text, command_name(node, "AUTH"), user ? bytes_cstr(user) : BYTES_NONE,
                  bytes_cstr(password));
    send_encoded(link, (struct sentinel_pending){node, NULL}, &text);
}

bool sentinel_link_open(struct sentinel_link *link, struct sentinel_node *node) {
    const struct sentinel *s = link->sentinel;
    char name[sizeof SENTINEL_LINK_PREFIX "01234567-pubsub"];
    must(!link->socket);
    link->opened_at = link->input_at = s->now;
    link->ping_sent_at = 0;
    if (!link->unanswered_at)
        link->unanswered_at = s->now;
    const struct sentinel_address *address = &node->address;
    struct sentinel_target to = {address->host, address->ip, address->port, s->tls_verify_hostnames};
    if (address->ip[0])
        link->socket = s->env->connect(s->ctx, link, &to, link->local_ip);
    if (!link->socket)
        return false;
    authenticate(link, node);
    snprintf(name, sizeof name, SENTINEL_LINK_PREFIX "%.8s-%s", s->id, link == node->link ? "cmd" : "pubsub");
    sentinel_link_send(link, node, NULL, SENTINEL_ARGS("CLIENT", "SETNAME", name));
    return true;
}

static bool dispatch_reply(struct sentinel_link *link, struct bytes reply) {
    struct sentinel_pending next = {link->subscriber, link->on_message};
    if (bytes_take_prefix(&reply, "-NOAUTH")) /* only a new connection authenticates again */
        return false;
    link->is_established |= !resp_reply_is_error(reply);
    if (link->pending.count != 0) {
        next = link->pending.items[0];
        DYNARRAY_DROP_FRONT(&link->pending, 1);
    } else if (!link->subscriber) {
        return false;
    }
    if (next.on_reply)
        next.on_reply(next.node, reply);
    must(link->socket);
    return true;
}

bool sentinel_link_dispatch(struct sentinel_link *link, struct bytes data) {
    size_t used = 0;
    link->input_at = link->sentinel->now;
    buf_put_bytes(&link->input, data);
    while (used < link->input.len) {
        const char *start = link->input.ptr + used;
        size_t len = resp_reply_skip(bytes_of(start, link->input.len - used));
        if (len == 0)
            break;
        if (len == RESP_REPLY_BROKEN || !dispatch_reply(link, bytes_of(start, len)))
            return false;
        used += len;
    }
    if (used)
        buf_consume(&link->input, used);
    return link->input.len <= REPLY_BYTES_MAX;
}
