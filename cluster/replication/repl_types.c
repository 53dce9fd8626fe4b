/* repl_types.c: repl-redis-modules has a few words, so it is searched for each effect on a module type.
 *
 * The modules that it names must be those of Redis 8.8 or later. The data of any other module goes only to Basalt
 * and to tools. Each Basalt server in a chain applies its own list. */
#include "cluster/replication/repl_types.h"

#include "core/command/command_absent.h"
#include "core/command/command_id.h"
#include "core/config/config.h"
#include "core/config/sections/replication.h"
#include "core/rdb/rdb_dump.h"
#include "core/rdb/rdb_file_reader.h"
#include "core/rdb/rdb_module.h"

static enum repl_level level_of_module(const struct config *config, const struct data_type_module *module) {
    const struct config_list *names = &config_replication(config)->repl_redis_modules;
    for (size_t i = 0; i < names->count; i++)
        if (bytes_equal_nocase(bytes_cstr(names->items[i]), bytes_cstr(module->name)))
            return REPL_LEVEL_REDIS_8_0;
    return REPL_LEVEL_BASALT;
}

enum repl_level repl_types_level_of_search(const struct config *config) {
    return level_of_module(config, &data_type_modules()[MODULE_SEARCH]);
}

enum repl_level repl_types_level(const struct config *config, enum value_type type) {
    static const uint8_t levels[VALUE_TYPE_COUNT] = {
#define TYPE(id, prefix, name, group, digest, level) [VALUE_##id] = level,
#include "core/types/types.def"
    };
    const struct data_type_module *module = data_type_get(type)->module;
    if (LIKELY(module == NULL))
        return (enum repl_level)levels[type];
    return level_of_module(config, module);
}

enum repl_level repl_types_level_of_call(const struct config *config, const struct command *command,
                                         const struct bytes *argv) {
    uint64_t id;
    if (command_has_type(command))
        return repl_types_level(config, (enum value_type)command->group);
    if (command->group == GROUP_SEARCH)
        return repl_types_level_of_search(config);
    bool is_restore = command->id == COMMAND_RESTORE || command->id == COMMAND_RESTORE_ASKING;
    if (!is_restore || !rdb_module_id_of_payload(argv[3], &id))
        return REPL_LEVEL_REDIS_7;
    enum value_type type = rdb_module_find(id);
    return type == VALUE_TYPE_COUNT ? REPL_LEVEL_BASALT : repl_types_level(config, type);
}

unsigned repl_types_lacked_modules(const struct config *config, enum repl_level level) {
    unsigned types = 0;
    for (enum value_type type = 0; type < VALUE_TYPE_COUNT; type++)
        if (data_type_get(type)->module != NULL && repl_types_level(config, type) > level)
            types |= 1u << type;
    return types;
}

bool repl_types_describe_absent(const struct command *command, int argc, const struct bytes *argv,
                                struct buf *text) {
    char why[RDB_MODULE_WHY_MAX];
    const char *type = command == NULL && argc > 1 ? command_absent_find_type(argv[0]) : NULL;
    bool is_restore = command != NULL && argc > 3 &&
                      (command->id == COMMAND_RESTORE || command->id == COMMAND_RESTORE_ASKING);
    if (type == NULL && !(is_restore && rdb_dump_is_absent(argv[3], why)))
        return false;
    BUF_PUT_LIT(text, "the value of key '");
    rdb_file_put_name(text, argv[1]);
    if (type != NULL)
        buf_printf(text, "' is a %s, a type that Basalt lacks", type);
    else
        buf_printf(text, "' %s", why);
    return true;
}
