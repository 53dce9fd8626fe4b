/* settings.h: the command line of basalt-model. */
#pragma once

#include <stdint.h>

struct settings {
    uint64_t shards;
    uint64_t transfer_ns;
    uint64_t connections; /* per shard */
    uint64_t pipeline;
    uint64_t keys;
    uint64_t value_bytes;
    uint64_t operations; /* measured */
    uint64_t seed;
    uint64_t profile; /* sites to print */
    const char *command;
    uint64_t queues; /* job queues, each with clients of its own */
    bool has_declared_jobs;
    bool has_shard_ports;
    bool has_affinity;
    uint64_t idle_connections; /* opened after each client's own */
    uint64_t balance_ms;       /* 0: as in the server */
    bool is_zipf;
    bool is_cache_full;
    bool has_aof;
    bool has_replica;
    bool has_basalt_replica;
    bool is_unordered;
    bool is_json;
    /* The server's directives, in the form of its own command line. */
    int server_argc;
    char **server_argv;
};

/* Prints the usage and exits on an error. Borrows argv. */
void settings_read(struct settings *settings, int argc, char **argv);
