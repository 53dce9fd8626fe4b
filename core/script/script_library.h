/* script_library.h: function libraries, as given to FUNCTION LOAD.
 *
 * A library starts with "#!lua name=mylib" and calls redis.register_function. It must be run once in every VM
 * that calls its functions. Thread: the VM's owner. */
#pragma once

#include "core/script/script_vm.h"

struct resp_parser;

struct script_function {
    struct bytes name;
    struct bytes description; /* ptr NULL: none */
    uint32_t flags;           /* enum script_flag */
    int function;             /* handle in the VM that ran the library */
};

struct script_library {
    struct script_function *functions; /* in the order in which they were registered */
    int count;
    int variables;     /* handle of their image (script_variables.h), after script_library_record; else 0 */
    size_t text_bytes; /* of the names and descriptions; the VM's memory limit applies to them separately */
};

/* Parses the shebang line. *skip_out is the offset of its line feed. *name_out borrows from `parser`, which
 * the caller owns. On failure returns false and appends a message without error code to `error`. */
bool script_library_name(struct bytes text, struct resp_parser *parser, struct bytes *name_out,
                         size_t *skip_out, struct buf *error);

/* True for a valid library or function name: one or more letters, digits or underscores. */
bool script_library_is_name(struct bytes name);

/* Runs a library and gives its functions; free them with script_library_drop. `run` is passed to must_stop;
 * with NULL the load cannot be interrupted. A VM whose load was interrupted must be freed. On failure returns
 * false, registers nothing and appends a message without error code to `error`. */
bool script_library_run(struct script_vm *vm, struct script_run *run, struct bytes code,
                        struct script_library *library_out, struct buf *error);

/* Sets library->variables. Call it before any of the functions has run. */
void script_library_record(struct script_vm *vm, struct script_library *library);

/* Frees the functions and, unless `vm` is NULL, releases their handles. */
void script_library_drop(struct script_vm *vm, struct script_library *library);
