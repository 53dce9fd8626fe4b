/* hosted.h: a whole server inside a stress program, with its real threads, reached through a UNIX socket. */
#pragma once

#include "shards/runtime/server.h"
#include "shards/server/server_lifecycle.h"
#include "test/stress/stress.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

struct hosted {
    const char *socket;
    const char *backend; /* ThreadSanitizer cannot follow io_uring: there it is always epoll */
    struct config config;
    struct server *server;
    pthread_t thread;
};

static inline void *hosted_serve(void *ctx) {
    struct hosted *h = ctx;
    must(server_run(h->server) == 0);
    return NULL;
}

static inline void hosted_start(struct hosted *h, const char *shards, const char *appendonly) {
    char why[256] = "";
    char *argv[] = {"server",
                    "--port",
                    "0",
                    "--unixsocket",
                    (char *)(uintptr_t)h->socket,
                    "--shards",
                    (char *)(uintptr_t)shards,
                    "--appendonly",
                    (char *)(uintptr_t)appendonly,
                    "--io-backend",
                    STRESS_IS_TSAN ? "epoll" : (char *)(uintptr_t)h->backend};
    struct buf error = {0};
    config_init_defaults(&h->config);
    must(config_load_args(&h->config, COUNT_OF(argv), argv, stdin, &error) == CONFIG_ARGS_RUN);
    buf_deinit(&error);
    h->server = server_new(&h->config, "server", why, sizeof why);
    must(h->server != NULL);
    h->server->logger.fd = -1;
    must(pthread_create(&h->thread, NULL, hosted_serve, h) == 0);
}

static inline void hosted_stop(struct hosted *h) {
    server_stop(h->server);
    pthread_join(h->thread, NULL);
    server_free(h->server);
    config_deinit(&h->config);
}

/* A connection; -1: the server does not listen. */
static inline int hosted_connect(const struct hosted *h) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%s", h->socket);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, (struct sockaddr *)&address, sizeof address) != 0) {
        close(fd);
        fd = -1;
    }
    return fd;
}

/* Goes to a new folder for the server's files; writes the path of its socket. */
static inline void hosted_enter(char *folder, char *socket, size_t socket_size) {
    must(mkdtemp(folder) != NULL && chdir(folder) == 0);
    snprintf(socket, socket_size, "%s/socket", folder);
}

static inline int hosted_remove_one(const char *path, const struct stat *facts, int type, struct FTW *at) {
    (void)facts;
    (void)type;
    (void)at;
    return remove(path);
}

static inline void hosted_leave(const char *folder) {
    must(nftw(folder, hosted_remove_one, 16, FTW_DEPTH | FTW_PHYS) == 0);
}
