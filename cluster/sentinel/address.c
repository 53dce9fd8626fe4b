/* address.c: parses, resolves and compares addresses. IP addresses are stored in canonical form, so they compare as
 * strings. */
#include "cluster/sentinel/address.h"

#include "cluster/sentinel/parse.h"

#include <arpa/inet.h>

bool sentinel_address_parse(const struct sentinel *s, struct bytes host, struct bytes port,
                            struct sentinel_address *address_out) {
    int64_t number;
    *address_out = (struct sentinel_address){0};
    if (!sentinel_is_token(host, SENTINEL_HOST_SIZE - 1) || !num_parse_range(port, 0, UINT16_MAX, &number))
        return false;
    memcpy(address_out->host, host.ptr, host.len);
    address_out->port = (int)number;
    sentinel_address_resolve(s, address_out, false);
    return true;
}

struct sentinel_address sentinel_address_of(const struct sentinel *s, const struct acceptor_address *named) {
    struct sentinel_address address;
    (void)sentinel_address_parse(s, bytes_cstr(named->host), NUM_TEXT(named->port), &address);
    return address;
}

void sentinel_address_resolve(const struct sentinel *s, struct sentinel_address *address, bool may_block) {
    struct in6_addr binary;
    int family = strchr(address->host, ':') ? AF_INET6 : AF_INET;
    if (inet_pton(family, address->host, &binary) == 1)
        inet_ntop(family, &binary, address->ip, sizeof address->ip);
    else if (s->resolve_hostnames)
        s->env->resolve(s->ctx, address->host, may_block, address->ip);
}

bool sentinel_address_equal(const struct sentinel_address *a, const struct sentinel_address *b) {
    return a->port == b->port &&
           ((a->ip[0] && strcmp(a->ip, b->ip) == 0) || bytes_is_word(bytes_cstr(a->host), b->host));
}

const char *sentinel_address_host(const struct sentinel *s, const struct sentinel_address *address) {
    return s->announce_hostnames || !address->ip[0] ? address->host : address->ip;
}
