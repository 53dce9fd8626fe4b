/* held_lookups.c: a library for LD_PRELOAD that stands in for a name server that does not answer.
 *
 * A lookup of "held.test" creates the file that HELD_LOOKUP names, and fails once the test has deleted it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
    typeof(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (host == NULL || strcmp(host, "held.test") != 0 || (hints->ai_flags & AI_NUMERICHOST))
        return real(host, service, hints, found);
    const char *path = getenv("HELD_LOOKUP");
    close(open(path, O_CREAT | O_WRONLY, 0666));
    while (access(path, F_OK) == 0)
        usleep(10000);
    return EAI_AGAIN;
}
