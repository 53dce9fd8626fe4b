/* settings.c: a table of options. */
#include "bench/model/settings.h"

#include "bench/model/machine.h"
#include "core/base/min_max.h"
#include "core/base/num.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

enum { OPERATIONS_MIN = 100000, OPERATIONS_ROUNDS = 10 };

struct option {
    const char *name;
    enum { OPTION_NUMBER, OPTION_FLAG, OPTION_TEXT } kind;
    size_t offset;
    const char *help;
};

#define AT(field) offsetof(struct settings, field)

static const struct option options[] = {
    {"--shards", OPTION_NUMBER, AT(shards), "modelled cores (64)"},
    {"--transfer-ns", OPTION_NUMBER, AT(transfer_ns), "time to move a cache line (75)"},
    {"--connections", OPTION_NUMBER, AT(connections),
     "per shard (8); with 0, the calls of --queues are the operations"},
    {"--idle", OPTION_NUMBER, AT(idle_connections), "unused connections that each client opens too (0)"},
    {"--balance-ms", OPTION_NUMBER, AT(balance_ms), "a shorter period for balancing connections"},
    {"--pipeline", OPTION_NUMBER, AT(pipeline), "operations per request (16)"},
    {"--command", OPTION_TEXT, AT(command), "one operation, as for basalt-load ('SET __key__ __data__')"},
    {"--queues", OPTION_NUMBER, AT(queues),
     "job queues, to each of which four more clients add by script (0)"},
    {"--declared", OPTION_FLAG, AT(has_declared_jobs), "those scripts declare all their keys"},
    {"--keys", OPTION_NUMBER, AT(keys), "written once before the run (100000)"},
    {"--zipf", OPTION_FLAG, AT(is_zipf), "keys follow a Zipf distribution with exponent 0.99"},
    {"--value-bytes", OPTION_NUMBER, AT(value_bytes), "(32)"},
    {"--shard-ports", OPTION_FLAG, AT(has_shard_ports), "clients send each key to its owner's port"},
    {"--affinity", OPTION_FLAG, AT(has_affinity), "each client uses the keys of one shard, on the main port"},
    {"--full-cache", OPTION_FLAG, AT(is_cache_full), "allkeys-lru, with memory for half of the keys"},
    {"--aof", OPTION_FLAG, AT(has_aof), "appendfsync everysec"},
    {"--replica", OPTION_FLAG, AT(has_replica), "attach a replica that keeps up with any standard stream"},
    {"--basalt-replica", OPTION_FLAG, AT(has_basalt_replica), "attach a modelled server with as many cores"},
    {"--unordered", OPTION_FLAG, AT(is_unordered), "no order between the commands of a pipeline"},
    {"--operations", OPTION_NUMBER, AT(operations), "to measure (10 requests per client, at least 100000)"},
    {"--seed", OPTION_NUMBER, AT(seed), "(1)"},
    {"--profile", OPTION_NUMBER, AT(profile), "print this many source lines at which cores wait"},
    {"--json", OPTION_FLAG, AT(is_json), "print one JSON object"},
};

[[noreturn]] static void usage(void) {
    fputs("usage: basalt-model [OPTION...] [-- --DIRECTIVE VALUE...]\n", stderr);
    for (size_t i = 0; i < COUNT_OF(options); i++)
        fprintf(stderr, "  %-16s %-5s %s\n", options[i].name,
                (const char *[]){"N", "", "TEXT"}[options[i].kind], options[i].help);
    exit(2);
}

/* Returns the number of arguments used. `argv` ends with NULL. */
static int read_option(struct settings *settings, char **argv) {
    for (const struct option *option = options; option < options + COUNT_OF(options); option++) {
        void *field = (char *)settings + option->offset;
        if (strcmp(argv[0], option->name) != 0 || (option->kind != OPTION_FLAG && argv[1] == NULL))
            continue;
        switch (option->kind) {
        case OPTION_FLAG: *(bool *)field = true; return 1;
        case OPTION_TEXT: *(const char **)field = argv[1]; return 2;
        case OPTION_NUMBER:
            if (num_parse_uint(bytes_cstr(argv[1]), field))
                return 2;
        }
    }
    usage();
}

void settings_read(struct settings *s, int argc, char **argv) {
    *s = (struct settings){.shards = 64,
                           .transfer_ns = 75,
                           .connections = 8,
                           .pipeline = 16,
                           .keys = 100000,
                           .value_bytes = 32,
                           .seed = 1,
                           .command = "SET __key__ __data__"};
    int i = 1;
    while (i < argc && strcmp(argv[i], "--") != 0)
        i += read_option(s, argv + i);
    s->server_argc = argc - i;
    s->server_argv = argv + i;
    if (s->shards == 0 || s->shards * (1U + s->has_basalt_replica) > MACHINE_CORES_MAX ||
        s->connections + s->queues == 0 || s->pipeline == 0 || s->keys < 20 * s->shards ||
        s->keys > UINT32_MAX)
        usage();
    uint64_t rounds = OPERATIONS_ROUNDS * s->shards * s->connections * s->pipeline;
    if (s->operations == 0)
        s->operations = MAX_OF(rounds, OPERATIONS_MIN);
}
