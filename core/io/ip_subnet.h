/* ip_subnet.h: an IPv4 or IPv6 network. Pure functions, for any thread. */
#pragma once

#include "core/base/attr.h"
#include "core/base/bytes.h"

#include <stdint.h>

struct ip_subnet {
    uint8_t address[16];  /* in network byte order; the bits after the prefix are ignored */
    uint8_t address_bits; /* 32 or 128 */
    uint8_t prefix_bits;
};

/* Parses "10.0.0.0/8" or "2001:db8::/32". An address without a prefix length is the network of that address alone. */
bool ip_subnet_parse(struct bytes text, struct ip_subnet *subnet_out) ATTR_MUST_USE;

/* True if the address of `peer` is in the network. Addresses of the other IP version never are. */
bool ip_subnet_contains(const struct ip_subnet *subnet, const struct ip_subnet *peer);
