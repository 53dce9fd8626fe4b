/* embedded.h: runs a real multi-threaded server inside a stress test, on a UNIX socket. */
#pragma once

#include "shards/frontend/clients/conn_balance.h"
#include "shards/runtime/server.h"
#include "shards/server/lifecycle/server_lifecycle.h"
#include "test/stress/stress.h"

#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

struct embedded {
    const char *socket;
    const char *backend;     /* ignored under TSan, which needs epoll */
    const char *more_config; /* lines of directives, or NULL */
    struct config config;
    struct server *server;
    pthread_t thread;
};

static inline void *embedded_serve(void *ctx) {
    struct embedded *h = ctx;
    must(server_run(h->server, -1) == 0);
    return NULL;
}

static inline void embedded_start(struct embedded *h, const char *shards, const char *appendonly) {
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
    must(!h->more_config || config_load_text(&h->config, bytes_cstr(h->more_config), &error));
    buf_deinit(&error);
    h->server = server_new(&h->config, "server", why, sizeof why);
    must(h->server != NULL);
    h->server->logger.fd = -1;
    for (unsigned i = 0; i < h->server->shard_count; i++) { /* connections move often, some of them by load */
        h->server->shards[i]->conn_balance->is_shuffling = i % 2 == 0;
        h->server->shards[i]->conn_balance->period_min_ms = 1;
    }
    must(pthread_create(&h->thread, NULL, embedded_serve, h) == 0);
}

static inline void embedded_stop(struct embedded *h) {
    server_stop(h->server);
    pthread_join(h->thread, NULL);
    server_free(h->server);
    config_deinit(&h->config);
}

/* Returns a connected socket, or -1 if the server is not listening. */
static inline int embedded_connect(const struct embedded *h) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%s", h->socket);
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd >= 0 && connect(fd, (struct sockaddr *)&address, sizeof address) != 0) {
        close(fd);
        fd = -1;
    }
    return fd;
}

/* Creates and enters a temporary directory from a mkdtemp template; formats the socket path. */
static inline void embedded_enter(char *dir, char *socket, size_t socket_size) {
    must(mkdtemp(dir) != NULL && chdir(dir) == 0);
    snprintf(socket, socket_size, "%s/socket", dir);
}

static inline int embedded_remove_one(const char *path, const struct stat *info, int type, struct FTW *at) {
    (void)info;
    (void)type;
    (void)at;
    return remove(path);
}

static inline void embedded_leave(const char *dir) {
    must(nftw(dir, embedded_remove_one, 16, FTW_DEPTH | FTW_PHYS) == 0);
}
