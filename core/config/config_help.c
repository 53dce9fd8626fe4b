/* config_help.c: prints the command-line help. */
#include "core/config/config_internal.h"

void config_print_help(FILE *out) {
    fputs("Usage: basalt-server [FILE] [-] [--DIRECTIVE VALUE...]...\n"
          "       basalt-server FILE --sentinel    (or: basalt-sentinel FILE)\n"
          "       basalt-server --help | -h | --help-config | --version | -v\n"
          "\n"
          "FILE is a configuration file in redis.conf format; - reads one from standard\n"
          "input. Any directive can be given as an option, which overrides the file.\n"
          "--help-config lists the directives. Defaults: port 6379, one shard per CPU.\n"
          "\n"
          "Examples:\n"
          "  basalt-server /etc/basalt/basalt.conf\n"
          "  basalt-server --port 7000 --shards 4 --appendonly yes\n"
          "  basalt-server --save \"\" --maxmemory 4gb --maxmemory-policy allkeys-lru\n"
          "  echo 'maxmemory 100mb' | basalt-server -\n",
          out);
}

void config_print_directives(FILE *out) {
    fputs("Directives with an effect:\n", out);
    for (unsigned i = 0; i < config_id_end; i++)
        if (!(config__rows[i].flags & (CONFIG_ACCEPTED | CONFIG_ONLY_DEFAULT)))
            fprintf(out, "  --%s\n      %s\n", config__rows[i].name, config__rows[i].help);
}
