/* connect.h: opens client sockets. Each function returns a connected descriptor or exits. */
#pragma once

#include <stdint.h>

/* TCP to host:port (an IPv4 or IPv6 address or a name), without Nagle's delay. */
int connect_tcp(const char *host, uint16_t port);

/* The UNIX socket at `path`. */
int connect_unix(const char *path);
