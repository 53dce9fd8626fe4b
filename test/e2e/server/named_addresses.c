/* named_addresses.c: a library for LD_PRELOAD that stands in for the name server of the domain "test".
 *
 * The name "node.test", with or without a final dot, has the addresses in NODE_ADDRESSES, in that order. They are
 * separated by spaces. No other name of the domain exists. */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ADDRESSES_TEXT_SIZE = 512 };

int getaddrinfo(const char *name, const char *service, const struct addrinfo *req, struct addrinfo **pai) {
    typeof(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (name == NULL || strstr(name, ".test") == NULL || (req->ai_flags & AI_NUMERICHOST))
        return real(name, service, req, pai);
    if (strcmp(name, "node.test") != 0 && strcmp(name, "node.test.") != 0)
        return EAI_NONAME;
    char addresses[ADDRESSES_TEXT_SIZE];
    (void)snprintf(addresses, sizeof addresses, "%s", getenv("NODE_ADDRESSES"));
    struct addrinfo **end = pai; /* freeaddrinfo frees each item on its own, so the lists can be joined */
    char *rest = addresses;
    while (rest != NULL)
        if (real(strsep(&rest, " "), service, req, end) == 0)
            while (*end != NULL)
                end = &(*end)->ai_next;
    return end != pai ? 0 : EAI_NONAME;
}
