/* redact.c: finds secrets according to the `secret` column of commands.def. */
#include "shards/request/stats/redact.h"

#include "core/config/config.h"

enum { MIGRATE_OPTIONS_AT = 6 };

static int after_auth(int argc, const struct bytes *argv) {
    for (int i = 1; i < argc; i++)
        if (bytes_is_word(argv[i], "AUTH"))
            return i + 1;
    return argc;
}

static int after_migrate_auth(int argc, const struct bytes *argv) {
    for (int i = MIGRATE_OPTIONS_AT; i < argc && !bytes_is_word(argv[i], "KEYS"); i++)
        if (bytes_is_word(argv[i], "AUTH") || bytes_is_word(argv[i], "AUTH2"))
            return i + 1;
    return argc;
}

static int sensitive_value(int argc, const struct bytes *argv) {
    for (int i = 2; i + 1 < argc; i += 2) {
        unsigned id = config_find(argv[i]);
        if (id != config_id_end && (config_flags(id) & CONFIG_SENSITIVE))
            return i + 1;
    }
    return argc;
}

int redact_from(const struct command *command, int argc, const struct bytes *argv) {
    switch (command->secret) {
    case SECRET_NONE: break;
    case SECRET_ARGUMENTS: return command->parent == COMMAND_NONE ? 1 : 2;
    case SECRET_AFTER_AUTH: return after_auth(argc, argv);
    case SECRET_MIGRATE: return after_migrate_auth(argc, argv);
    case SECRET_DIRECTIVES: return sensitive_value(argc, argv);
    }
    return argc;
}
