/* event.h: events, which are logged and published. Warnings about a group also run its notification script. */
#pragma once

#include "cluster/sentinel/state.h"

/* A warning with free text. group may be NULL. */
void sentinel_event(struct sentinel *s, const struct sentinel_group *group, const char *type,
                    const char *format, ...) ATTR_PRINTF(4, 5);

/* An event with the text "<role> <name> <host> <port>", plus " @ <group> <host> <port>" unless it is the primary. */
void sentinel_event_warning(const struct sentinel_node *node, const char *type);
void sentinel_event_notice(const struct sentinel_node *node, const char *type);

/* Like sentinel_event_warning, at any level and with formatted text appended. */
void sentinel_event_detail(const struct sentinel_node *node, enum loglevel level, const char *type,
                           const char *format, ...) ATTR_PRINTF(4, 5);

/* The role's name on the wire: master, slave or sentinel. */
const char *sentinel_role_name(enum sentinel_role role);

/* Appends the group's name for a primary, host:port for a replica, and the id for a peer. */
void sentinel_put_node_name(const struct sentinel_node *node, struct buf *text);
