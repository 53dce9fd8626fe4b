/* link.h: sends pipelined commands to a node and matches the replies to their handlers. */
#pragma once

#include "cluster/sentinel/state.h"

/* The arguments of a command, as a NULL-terminated array of strings. */
#define SENTINEL_ARGS(...) ((const char *const[]){__VA_ARGS__, NULL})

/* Gives a closed sentinel link with one reference. */
struct sentinel_link *sentinel_link_new(struct sentinel *s);

/* Drops the node's reference and the replies it awaits. The last reference closes and frees the sentinel link. */
void sentinel_link_release(struct sentinel_link *link, const struct sentinel_node *node);

/* Connects a closed sentinel link of the node, and sends AUTH and CLIENT SETNAME. False: it is still closed. */
bool sentinel_link_open(struct sentinel_link *link, struct sentinel_node *node);

/* Closes the sentinel link, and lets the next probe open it at once. */
void sentinel_link_reopen(struct sentinel_link *link);

/* True if the sentinel link is open and below its limit of pending commands. Check once before each batch of
 * commands. */
bool sentinel_link_can_send(const struct sentinel_link *link);

/* Sends a command on an open sentinel link, applying the group's rename-command. A NULL handler ignores the reply. */
void sentinel_link_send(struct sentinel_link *link, struct sentinel_node *node, sentinel_reply_fn *on_reply,
                        const char *const *args);

/* Buffers the input and calls the handler of each complete reply. False: protocol or authentication error. */
bool sentinel_link_dispatch(struct sentinel_link *link, struct bytes data);
