/* config_subnets.h: the value of priority-subnets, a list such as "10.0.0.0/8, 192.0.2.7 2001:db8::/32". Any thread. */
#pragma once

struct config_subnets;

/* True if one of the networks contains a peer's address, which has the form "192.0.2.7:5000" or "[::1]:5000". Any other
 * text is in no network. An IPv6 network contains no IPv4 address. */
bool config_subnets_has(const struct config_subnets *subnets, const char *address);
