/* ip_subnet.c: parses IP networks, and compares their prefixes. */
#include "core/io/ip_subnet.h"

#include "core/base/num.h"

#include <arpa/inet.h>

enum { SUBNET_V4_BITS = 32, SUBNET_V6_BITS = 128 };

/* Parses a plain address, as the network that contains only itself. */
static bool ip_subnet_read_address(struct bytes text, struct ip_subnet *subnet_out) {
    char copy[INET6_ADDRSTRLEN] = "";
    uint8_t bits = memchr(text.ptr, ':', text.len) != NULL ? SUBNET_V6_BITS : SUBNET_V4_BITS;
    *subnet_out = (struct ip_subnet){.address_bits = bits, .prefix_bits = bits};
    if (text.len >= sizeof copy || memchr(text.ptr, '\0', text.len) != NULL)
        return false;
    memcpy(copy, text.ptr, text.len);
    return inet_pton(bits == SUBNET_V6_BITS ? AF_INET6 : AF_INET, copy, subnet_out->address) == 1;
}

bool ip_subnet_parse(struct bytes text, struct ip_subnet *subnet_out) {
    const char *slash = memchr(text.ptr, '/', text.len);
    size_t len = slash != NULL ? (size_t)(slash - text.ptr) : text.len;
    if (!ip_subnet_read_address(bytes_of(text.ptr, len), subnet_out))
        return false;
    uint64_t bits = subnet_out->address_bits;
    if (slash != NULL && !num_parse_uint(bytes_of(slash + 1, text.len - len - 1), &bits))
        return false;
    subnet_out->prefix_bits = (uint8_t)bits;
    return bits <= subnet_out->address_bits;
}

bool ip_subnet_contains(const struct ip_subnet *subnet, const struct ip_subnet *peer) {
    unsigned whole = subnet->prefix_bits / 8U, rest = subnet->prefix_bits % 8U;
    return subnet->address_bits == peer->address_bits && memcmp(subnet->address, peer->address, whole) == 0 &&
           (rest == 0 || (subnet->address[whole] ^ peer->address[whole]) >> (8 - rest) == 0);
}
