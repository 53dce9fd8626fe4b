/* address.h: node addresses, given as an IP address or a hostname. */
#pragma once

#include "cluster/sentinel/state.h"

/* False if the host or port is malformed. A hostname is looked up without blocking and may remain unresolved. */
bool sentinel_address_parse(const struct sentinel *s, struct bytes host, struct bytes port,
                            struct sentinel_address *address_out);

/* Parses an address from a data node's record. An unknown one gives all zeros. */
struct sentinel_address sentinel_address_of(const struct sentinel *s, const struct acceptor_address *named);

/* Updates the IP address. It keeps its value if the lookup fails or resolve-hostnames is off. */
void sentinel_address_resolve(const struct sentinel *s, struct sentinel_address *address, bool may_block);

/* True for the same port and either the same IP address or the same hostname. */
bool sentinel_address_equal(const struct sentinel_address *a, const struct sentinel_address *b);

/* The host that clients, peers and replicas are told, according to announce-hostnames. Points into the address. */
const char *sentinel_address_host(const struct sentinel *s, const struct sentinel_address *address);
