/* repl_types.h: which replicas have a data type. Thread: any.
 *
 * A type of Redis itself has its level in core/types/types.def. A replica does not announce its modules, so a module
 * type needs Basalt, unless repl-redis-modules names its module: then Redis 8 will do. */
#pragma once

#include "core/command/command.h"
#include "core/value/data_type.h"

struct buf;
struct config;

/* The oldest replica that has the type. */
enum repl_level repl_types_level(const struct config *config, enum value_type type);

/* The oldest replica that has search indexes. */
enum repl_level repl_types_level_of_search(const struct config *config);

/* The oldest replica that has the type that a command works on, or the module type that it restores. The arity must be
 * valid. */
enum repl_level repl_types_level_of_call(const struct config *config, const struct command *command,
                                         const struct bytes *argv);

/* The module types that a replica of this level lacks, as bits 1 << enum value_type. */
unsigned repl_types_lacked_modules(const struct config *config, enum repl_level level);

/* True if a primary's command stores a value of a type that Basalt lacks. Then appends a sentence that names the type
 * and the key, with a NUL after it. `command` is NULL if it is unknown. */
bool repl_types_describe_absent(const struct command *command, int argc, const struct bytes *argv,
                                struct buf *text);
