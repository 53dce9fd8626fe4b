/* hello.h: hello messages, by which sentinels discover each other and spread the newest configuration. */
#pragma once

#include "cluster/sentinel/state.h"

/* Publishes our hello for the node's group on the node, whose sentinel link must be open. */
void sentinel_hello_send(struct sentinel_node *node);

/* Handles a hello. Ignores our own, malformed ones and those about unknown groups. May free peers, never data nodes. */
void sentinel_hello_receive(struct sentinel *s, struct bytes text);

/* Subscribes a data node's newly opened subscription link to the hello channel. */
void sentinel_hello_subscribe(struct sentinel_node *node);
