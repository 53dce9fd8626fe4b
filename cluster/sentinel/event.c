/* event.c: formats events. Clients parse these texts, so they are part of the protocol. */
#include "cluster/sentinel/event.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/link.h"
#include "cluster/sentinel/scripts.h"

const char *sentinel_role_name(enum sentinel_role role) {
    static const char *const names[] = {
        [SENTINEL_PRIMARY] = "master", [SENTINEL_REPLICA] = "slave", [SENTINEL_PEER] = "sentinel"};
    return names[role];
}

void sentinel_put_node_name(const struct sentinel_node *node, struct buf *text) {
    const char *host = sentinel_address_host(node->group->sentinel, &node->address);
    if (node->role == SENTINEL_REPLICA)
        buf_printf(text, strchr(host, ':') ? "[%s]:%d" : "%s:%d", host, node->address.port);
    else
        buf_printf(text, "%s", node->role == SENTINEL_PEER ? node->id : node->group->name);
}

static void put_name_and_address(const struct sentinel_node *node, struct buf *text) {
    sentinel_put_node_name(node, text);
    buf_printf(text, " %s %d", sentinel_address_host(node->group->sentinel, &node->address),
               node->address.port);
}

/* Takes the text. */
static void emit(struct sentinel *s, const struct sentinel_group *group, enum loglevel level,
                 const char *type, struct buf *text) {
    s->env->event(s->ctx, level, type, buf_bytes(text));
    buf_put_char(text, '\0');
    if (level == LOGLEVEL_WARNING && group && group->notification_script)
        sentinel_scripts_add(s, SENTINEL_ARGS(group->notification_script, type, text->ptr));
    buf_deinit(text);
}

void sentinel_event(struct sentinel *s, const struct sentinel_group *group, const char *type,
                    const char *format, ...) {
    struct buf text = {0};
    va_list args;
    va_start(args, format);
    buf_vprintf(&text, format, args);
    va_end(args);
    emit(s, group, LOGLEVEL_WARNING, type, &text);
}

void sentinel_event_detail(const struct sentinel_node *node, enum loglevel level, const char *type,
                           const char *format, ...) {
    struct buf text = {0};
    va_list args;
    buf_printf(&text, "%s ", sentinel_role_name(node->role));
    put_name_and_address(node, &text);
    if (node->role != SENTINEL_PRIMARY) {
        BUF_PUT_LIT(&text, " @ ");
        put_name_and_address(node->group->primary, &text);
    }
    va_start(args, format);
    buf_vprintf(&text, format, args);
    va_end(args);
    emit(node->group->sentinel, node->group, level, type, &text);
}

void sentinel_event_warning(const struct sentinel_node *node, const char *type) {
    sentinel_event_detail(node, LOGLEVEL_WARNING, type, "%s", "");
}

void sentinel_event_notice(const struct sentinel_node *node, const char *type) {
    sentinel_event_detail(node, LOGLEVEL_NOTICE, type, "%s", "");
}
